//! MERGE: one query joins the source with the table, each clause takes its share of the rows, and all are written.
//!
//! Invariant: a condition or a value is computed only for the rows that reach it, and before any is written.

mod narrowing;

use std::collections::HashSet;

use datafusion::arrow::array::Array;
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{self, Expr, TableFactor};
use futures::future::BoxFuture;
use model::TableSchema;
use model::routine::Event;
use ordinary_tables::read::{Selection, in_schema};
use ordinary_tables::row::{StoredRow, stored_rows};
use sql::assignments::is_default;
use sql::ast::{STORED, alias_of, quoted, select_from, table_as};
use sql::dialect_marks::read_marked;
use sql::parser::merge::{self as parsed, clauses};
use sql::statement::Statement;
use values::error::{Error, Result};

use crate::change::{Assignments, add_names, carried_items, divided, unchanged, unless_outdated};
use crate::compiled::truth_values;
use crate::insert::takes_values;
use crate::returning::numbered_items;
use crate::rows::{Found, Writer};
use crate::{Context, Relation, Table, TableDefinition, take_rows};

/// A MERGE whose names are resolved.
pub(super) struct Merge<'a> {
    table: &'a Table<'a>,
    pub(super) name: &'a ast::ObjectName,
    alias: ast::Ident,
    pub(super) source: ast::TableWithJoins,
    /// The names of the relations of the source.
    sources: Vec<ast::Ident>,
    on: &'a Expr,
    pub(super) clauses: Vec<Clause<'a>>,
}

pub(super) struct Clause<'a> {
    pub(super) is_matched: bool,
    pub(super) condition: Option<&'a Expr>,
    pub(super) action: Action,
}

pub(super) enum Action {
    Nothing,
    Delete,
    Update(Assignments),
    Insert(Assignments),
}

/// The rows that one clause updates or deletes.
struct Replacement<'a> {
    /// Empty for series.
    stored: Vec<StoredRow>,
    old: RecordBatch,
    new: Option<(RecordBatch, &'a Assignments)>,
}

/// Runs a MERGE. Returns how many rows it has inserted, updated and deleted.
///
/// # Errors
/// As [`super::run`]; 21000 if a row would be changed twice.
pub fn merge<'a>(
    ctx: &'a Context<'a>,
    table: &'a TableSchema,
    statement: &'a ast::Merge,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<u64>> {
    Box::pin(async move {
        let table = TableDefinition::of(table)?.with_children(ctx.catalog);
        let table = table.table();
        let merge = Merge::of(&table, statement)?;
        let (mut replaced, inserted) = Box::pin(merge.compute(ctx, params)).await?;
        merge.announce(ctx).await?;
        // Deletes free their keys first.
        replaced.sort_by_key(|one| one.new.is_some());
        let writer = match table.schema.is_series() {
            true => Box::pin(open_series(ctx, &table, &replaced)).await?,
            false => Box::pin(lock(ctx, &table, &replaced, &inserted)).await?,
        };
        Box::pin(write(writer, &table, &replaced, inserted)).await
    })
}

impl<'a> Merge<'a> {
    pub(super) fn of(table: &'a Table<'a>, statement: &'a ast::Merge) -> Result<Self> {
        let TableFactor::Table { name, alias, .. } = &statement.table else {
            return Err(Error::syntax("MERGE changes a table"));
        };
        let alias = alias.as_ref().map_or_else(|| quoted(table.name()), |alias| alias.name.clone());
        let mut source =
            ast::TableWithJoins { relation: statement.source.clone(), joins: Vec::new() };
        if let TableFactor::Derived { alias, .. } | TableFactor::UNNEST { alias, .. } =
            &mut source.relation
        {
            alias.get_or_insert_with(|| alias_of("unnest"));
        }
        let mut sources = Vec::new();
        add_names(&source, &mut sources);
        if sources.is_empty() {
            return Err(Error::syntax("the source of MERGE must have an alias"));
        }
        let resolved = |parsed::Clause { is_matched, condition, action }| {
            Ok(Clause { is_matched, condition, action: Action::of(table, action)? })
        };
        let clauses = clauses(statement)?.into_iter().map(resolved).collect::<Result<_>>()?;
        Ok(Self { table, name, alias, source, sources, on: &statement.on, clauses })
    }

    pub(super) fn joined(&self) -> ast::TableWithJoins {
        self.joined_with(self.source.relation.clone(), self.on.clone())
    }

    fn joined_with(&self, source: TableFactor, on: Expr) -> ast::TableWithJoins {
        let name = if self.table.schema.is_series() {
            self.name.clone()
        } else {
            Selection::All.name(self.table.schema.id)
        };
        let on = ast::JoinConstraint::On(on);
        let join_operator = match self.clauses.iter().all(|clause| clause.is_matched) {
            true => ast::JoinOperator::Inner(on),
            false => ast::JoinOperator::Left(on),
        };
        let join = ast::Join {
            relation: table_as(name, self.alias.clone()),
            global: false,
            join_operator,
        };
        ast::TableWithJoins { relation: source, joins: vec![join] }
    }

    /// Returns the query of the table's rows beside those of the source. Its first column is NULL without a match.
    pub(super) fn reading(&self, joined: ast::TableWithJoins) -> Statement {
        let own = self.table.definition.columns.iter().map(|column| column.name.as_str());
        let names = match self.table.schema.is_series() {
            true => [self.table.schema.time_name()].into_iter().chain(own).collect(),
            false => vec![STORED],
        };
        let columns: Vec<_> = names
            .into_iter()
            .map(|name| Expr::CompoundIdentifier(vec![self.alias.clone(), quoted(name)]))
            .collect();
        let mut items = numbered_items(&columns);
        items.extend(carried_items(&self.sources));
        select_from(joined, None, items)
    }

    /// Runs the statement triggers of all its clauses, whether or not a row reaches them.
    async fn announce(&self, ctx: &Context<'_>) -> Result<()> {
        let (mut events, mut assigned) = (Vec::new(), Vec::new());
        for clause in &self.clauses {
            match &clause.action {
                Action::Nothing => {}
                Action::Insert(_) => events.push(Event::Insert),
                Action::Delete => events.push(Event::Delete),
                Action::Update(all) => {
                    events.push(Event::Update);
                    assigned.extend(all.columns(self.table));
                }
            }
        }
        for event in [Event::Insert, Event::Update, Event::Delete] {
            if events.contains(&event) {
                ctx.announce(self.table, event, &assigned).await?;
            }
        }
        Ok(())
    }

    /// Returns the rows to update or delete, and those to insert.
    async fn compute(
        &self,
        ctx: &'a Context<'a>,
        params: &[ScalarValue],
    ) -> Result<(Vec<Replacement<'_>>, RecordBatch)> {
        let (table, found) = (self.table, Box::pin(self.read(ctx, params)).await?);
        let (mut matched, mut unmatched): (Vec<_>, Vec<_>) =
            (0..found.num_rows()).partition(|row| found.column(0).is_valid(*row));
        let (mut replaced, mut inserted) = (Vec::new(), Vec::new());
        for clause in &self.clauses {
            let left = if clause.is_matched { &mut matched } else { &mut unmatched };
            let mut rows = std::mem::take(left);
            if let Some(condition) = clause.condition {
                let (_, relations) =
                    unless_outdated(ctx, table, self.relations(clause, &found, &rows)).await?;
                let holds = truth_values(
                    &ctx.evaluate_in_order(relations, &[condition], params).await?[0],
                )?;
                let mut holds = holds.iter();
                (rows, *left) =
                    rows.iter().copied().partition(|_| holds.next() == Some(Some(true)));
            }
            let (stored, relations) =
                unless_outdated(ctx, table, self.relations(clause, &found, &rows)).await?;
            let old = relations[0].1.clone();
            match &clause.action {
                Action::Nothing => {}
                Action::Delete => replaced.push(Replacement { stored, old, new: None }),
                Action::Update(all) => {
                    let new = Some((ctx.updated(table, &all.0, relations, params).await?, all));
                    replaced.push(Replacement { stored, old, new });
                }
                Action::Insert(all) => {
                    let given = ctx.assigned(table, &all.0, relations, params).await?;
                    let new = ctx.with_defaults(table, given, rows.len()).await?;
                    inserted.push(ctx.finished(table, new, &all.0).await?);
                }
            }
        }
        Ok((replaced, concat_batches(&table.columns, &inserted)?))
    }

    /// Takes the relations of the source out of a query's rows, without the columns whose names are ambiguous.
    fn source_rows(&self, found: &RecordBatch) -> Result<Vec<Relation>> {
        let mut relations = divided(found, self.sources.clone())?;
        for (_, rows) in &mut relations {
            let schema = rows.schema();
            let is_unique = |at: &usize| {
                schema.fields().iter().filter(|one| one.name() == schema.field(*at).name()).count()
                    == 1
            };
            *rows = rows.project(&(0..rows.num_columns()).filter(is_unique).collect::<Vec<_>>())?;
        }
        Ok(relations)
    }

    /// Returns what a clause sees of some rows of the join. The table comes first, if they are matched.
    fn relations(
        &self,
        clause: &Clause<'_>,
        found: &RecordBatch,
        rows: &[usize],
    ) -> Result<(Vec<StoredRow>, Vec<Relation>)> {
        let found = take_rows(found, rows.iter().copied())?;
        let (mut stored, mut relations) = (Vec::new(), self.source_rows(&found)?);
        if clause.is_matched {
            let own = if self.table.schema.is_series() {
                in_schema(&self.table.columns, &found.columns()[1..], rows.len())?
            } else {
                stored = stored_rows(found.column(0))?;
                self.table.decode(&stored)?.rows
            };
            relations.insert(0, (self.alias.clone(), own));
        }
        Ok((stored, relations))
    }
}

impl Action {
    fn of(table: &Table<'_>, action: parsed::Action<'_>) -> Result<Self> {
        let (columns, overriding, values) = match action {
            parsed::Action::Nothing => return Ok(Self::Nothing),
            parsed::Action::Delete => return Ok(Self::Delete),
            parsed::Action::Update(all) => return Assignments::of(table, all).map(Self::Update),
            parsed::Action::Insert { columns, overriding, values } => (columns, overriding, values),
        };
        let (targets, mut given) = (table.listed(&columns)?, Vec::new());
        if values.len() > targets.len() {
            return Err(Error::syntax("INSERT has more expressions than target columns"));
        }
        if values.len() < columns.len() {
            return Err(Error::syntax("INSERT has more target columns than expressions"));
        }
        for (at, value) in targets.into_iter().zip(values) {
            if !is_default(value) && takes_values(table, at, overriding)? {
                given.push((at, table.bound_value(at, value.clone())?));
            }
        }
        for at in table.listed(&[])? {
            if let Some(default) = table.cast_column(at).and_then(|column| column.default.as_ref())
                && given.iter().all(|(other, _)| *other != at)
            {
                given.push((at, read_marked(default)?));
            }
        }
        Ok(Self::Insert(Assignments(given)))
    }
}

/// The store checks that the rows of series are still as the query saw them.
async fn open_series<'a>(
    ctx: &'a Context<'a>,
    table: &Table<'a>,
    replaced: &[Replacement<'_>],
) -> Result<Writer<'a>> {
    let old = concat_batches(&table.columns, replaced.iter().map(|one| &one.old))?;
    if ctx.stored_once(table, &old).await?.len() < old.num_rows() {
        return Err(affected_twice());
    }
    let mut writer = Writer::of(ctx, table).await?;
    writer.moves_as_new = true;
    Ok(writer)
}

async fn lock<'a>(
    ctx: &'a Context<'a>,
    table: &Table<'a>,
    replaced: &[Replacement<'_>],
    inserted: &RecordBatch,
) -> Result<Writer<'a>> {
    let stored: Vec<StoredRow> = replaced.iter().flat_map(|one| one.stored.clone()).collect();
    let (ids, mut seen): (Vec<_>, _) = (stored.iter().map(|row| row.id).collect(), HashSet::new());
    if ids.iter().any(|id| !seen.insert(*id) || ctx.is_written(table, *id)) {
        return Err(affected_twice());
    }
    let (keys, indexes): (_, Vec<_>) = (table.row_keys(&ids), table.unique_indexes().collect());
    ctx.lock(&keys).await?;
    ctx.lock_keys(table, &indexes, inserted).await?;
    ctx.lock_references(table, None, Some(inserted)).await?;
    for Replacement { old, new, .. } in replaced {
        let new = new.as_ref().map(|(rows, _)| rows);
        ctx.lock_references(table, Some(old), new).await?;
    }
    unchanged(ctx, table, (&keys, &stored)).await
}

async fn write<'a>(
    mut writer: Writer<'a>,
    table: &Table<'a>,
    replaced: &[Replacement<'_>],
    inserted: RecordBatch,
) -> Result<u64> {
    let mut count = 0;
    // Rows of series may swap their keys across clauses. Triggers must see each clause's own columns.
    let joins = table.schema.is_series() && table.definition.triggers.is_empty();
    for clauses in replaced.chunk_by(|one, next| joins && one.new.is_some() == next.new.is_some()) {
        let ids = clauses.iter().flat_map(|one| &one.stored).map(|row| row.id).collect();
        let rows = concat_batches(&table.columns, clauses.iter().map(|one| &one.old))?;
        let updates = || clauses.iter().filter_map(|one| one.new.as_ref());
        let new = concat_batches(&table.columns, updates().map(|(rows, _)| rows))?;
        writer.assigned = updates().flat_map(|(_, all)| all.columns(table)).collect();
        let new = clauses[0].new.is_some().then_some(&new);
        count += writer.replace_each(table, &Found { ids, rows }, new).await?.0.len();
    }
    count += writer.insert_each(table, inserted).await?.num_rows();
    writer.finish().await.map(|()| count as u64)
}

fn affected_twice() -> Error {
    Error::new("21000", "MERGE command cannot affect row a second time")
        .hint("Ensure that not more than one source row matches any one target row.")
}
