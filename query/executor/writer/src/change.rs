//! UPDATE and DELETE: a key or a query finds the rows, and formulas or that query compute their new
//! values. Then they are locked and written.
//!
//! Invariant: a row is written only if it is still as the query saw it.

pub(super) mod series;

use std::collections::HashSet;
use std::ops::ControlFlow;

use bytes::Bytes;
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem, TableFactor, VisitorMut};
use model::ordinary::ColumnDefault;
use ordinary_tables::STORED_SCHEMA;
use ordinary_tables::row::{StoredRow, stored_rows};
use sql::assignments::{is_default, pairs};
use sql::ast::{STORED, quoted, select_from_all, table_as};
use sql::parameters::with_types;
use sql::parser::fold;
use sql::statement::Statement;
use sql::visit::visit_mut;
use values::error::{Error, Result};

use crate::by_key::KeyCondition;
use crate::given::Given;
use crate::returning::{PlainColumns, numbered_items};
use crate::rows::{Found, Writer};
use crate::triggers::changed_meanwhile;
use crate::violations::generated_always;
use crate::{ChangedRows, Context, Relation, Table, parameter_types, stale, take_rows};

/// What the names of the columns begin with that divide the other tables' columns in the query.
const DIVIDER: &str = "?table?";

/// The columns of SET, by position, and what each gets.
pub(super) struct Assignments(pub(super) Vec<(usize, Expr)>);

/// An UPDATE or DELETE whose names are resolved.
pub(super) struct Change<'a> {
    table: &'a Table<'a>,
    /// The table as the statement writes it.
    relation: &'a ast::TableWithJoins,
    pub(super) alias: ast::Ident,
    /// The tables of FROM or USING.
    pub(super) others: &'a [ast::TableWithJoins],
    selection: Option<&'a Expr>,
    /// `None` for a DELETE.
    pub(super) assignments: Option<Assignments>,
    pub(super) returning: Option<&'a [SelectItem]>,
    /// Whether `table` has only the key and the assigned fields of a series table.
    is_narrow: bool,
}

/// The assignments of SET, by what gives their values.
#[derive(Default)]
struct SetValues<'a> {
    constants: Vec<(usize, Given<'a>)>,
    /// The positions of the other columns, and their expressions.
    targets: Vec<usize>,
    computed: Vec<&'a Expr>,
}

/// The rows that a statement changes.
struct Matches<'a> {
    stored: Vec<StoredRow>,
    old: Found,
    /// The computed values of SET.
    values: Vec<ArrayRef>,
    /// The rows of other tables that RETURNING reads.
    others: Vec<Relation>,
    /// Present if the rows were locked before they were read.
    writer: Option<Writer<'a>>,
}

pub(super) async fn change<'a>(
    ctx: &'a Context<'a>,
    table: &'a Table<'a>,
    statement: &'a Statement,
    params: &[ScalarValue],
) -> Result<ChangedRows> {
    let change = Change::of(table, statement)?;
    let narrow = change.narrow_definition().filter(|_| !table.may_orphan);
    let Some(definition) = narrow else { return change.run(ctx, params).await };
    let table = Table::new(table.schema, &definition);
    Change { is_narrow: true, ..Change::of(&table, statement)? }.run(ctx, params).await
}

pub(super) fn deleted_from(delete: &ast::Delete) -> &[ast::TableWithJoins] {
    let (ast::FromTable::WithFromKeyword(from) | ast::FromTable::WithoutKeyword(from)) =
        &delete.from;
    from
}

impl Assignments {
    pub(super) fn columns(&self, table: &Table<'_>) -> Vec<model::ColumnId> {
        self.0.iter().map(|(at, _)| table.definition.columns[*at].id).collect()
    }

    pub(super) fn of(table: &Table<'_>, assignments: &[ast::Assignment]) -> Result<Self> {
        let mut all: Vec<(usize, Expr)> = Vec::new();
        for (name, value) in pairs(assignments)? {
            if let [column, field] = sql::ast::parts(&name)?.as_slice()
                && let Some((at, own)) = table.definition.column(column)
                && own.column_type.enum_type().is_some_and(|own| own.fields().is_some())
            {
                let earlier = all.iter().position(|(other, _)| *other == at);
                let record =
                    earlier.map_or_else(|| Expr::Identifier(quoted(column)), |at| all.remove(at).1);
                all.push((at, sql::assignments::with_field(record, field, value)));
                continue;
            }
            let at = table.column(&table.column_name(&name)?)?;
            let column = &table.definition.columns[at];
            if all.iter().any(|(other, _)| *other == at) {
                return Err(Error::syntax(format!(
                    "multiple assignments to same column \"{}\"",
                    column.name
                )));
            }
            if matches!(
                column.default,
                Some(ColumnDefault::Identity { is_always: true, .. } | ColumnDefault::Generated(_))
            ) && !is_default(&value)
            {
                let message = format!("column \"{}\" can only be updated to DEFAULT", column.name);
                return Err(generated_always(column, message));
            }
            all.push((at, table.bound_value(at, value)?));
        }
        Ok(Self(all))
    }
}

impl<'a> Change<'a> {
    pub(super) fn of(table: &'a Table<'a>, statement: &'a Statement) -> Result<Self> {
        use ast::UpdateTableFromKind::{AfterSet, BeforeSet};
        let (target, change) = match statement {
            Statement::Update(update)
                if update.or.is_none() && update.order_by.is_empty() && update.limit.is_none() =>
            {
                let others =
                    update.from.as_ref().map(|(AfterSet(from) | BeforeSet(from))| from.as_slice());
                let assignments = Some(Assignments::of(table, &update.assignments)?);
                (
                    std::slice::from_ref(&update.table),
                    (others, &update.selection, assignments, &update.returning),
                )
            }
            Statement::Delete(delete)
                if delete.tables.is_empty()
                    && delete.order_by.is_empty()
                    && delete.limit.is_none() =>
            {
                (
                    deleted_from(delete),
                    (delete.using.as_deref(), &delete.selection, None, &delete.returning),
                )
            }
            _ => {
                let error = Error::unsupported("ORDER BY or LIMIT in UPDATE or DELETE");
                return Err(error.hint("choose the rows with WHERE id IN (SELECT …)"));
            }
        };
        let alias = match target {
            [ast::TableWithJoins { relation: TableFactor::Table { alias, .. }, joins }]
                if joins.is_empty() =>
            {
                alias
            }
            _ => {
                return Err(Error::unsupported("a change of a join")
                    .hint("use UPDATE … FROM or DELETE … USING"));
            }
        };
        let alias = alias.as_ref().map_or_else(|| quoted(table.name()), |alias| alias.name.clone());
        let (others, selection, assignments, returning) = change;
        let (others, selection, returning) =
            (others.unwrap_or_default(), selection.as_ref(), returning.as_deref());
        let (relation, is_narrow) = (&target[0], false);
        Ok(Self { table, relation, alias, others, selection, assignments, returning, is_narrow })
    }

    pub(super) fn assigned(&self) -> &[(usize, Expr)] {
        self.assignments.as_ref().map_or(&[], |assignments| &assignments.0)
    }

    async fn run(self, ctx: &'a Context<'a>, params: &[ScalarValue]) -> Result<ChangedRows> {
        let (table, mut set) = (self.table, SetValues::default());
        for (at, expression) in self.assigned() {
            match ctx.given_to(table, *at, expression, params)? {
                Given::Computed(_) => {
                    set.targets.push(*at);
                    set.computed.push(expression);
                }
                value => set.constants.push((*at, value)),
            }
        }
        if table.schema.is_series() {
            return Box::pin(self.run_on_series(ctx, &set, params)).await;
        }
        if let Some(assignments) = &self.assignments
            && self.others.is_empty()
            && ctx.host.calls_reader_of(table.schema, &set.computed)
        {
            return Box::pin(self.row_by_row(ctx, assignments, params)).await;
        }
        let mut matches = match Box::pin(self.by_formulas(ctx, &set.computed, params)).await? {
            Some(matches) => matches,
            None => Box::pin(self.by_query(ctx, &set.computed, params)).await?,
        };
        if table.has_statement_triggers() {
            ctx.announce_change(table, self.assignments.as_ref()).await?;
            // They may have changed the rows.
            matches.writer = None;
        }
        let new = unless_outdated(ctx, table, self.new_rows(ctx, &set, &matches).await).await?;
        let Matches { stored, old, writer, .. } = &mut matches;
        if !stored.is_empty() {
            let (keys, kept) =
                (table.row_keys(&old.ids), self.assignments.is_some().then_some(&new));
            if writer.is_none() {
                ctx.lock(&keys).await?;
                *writer = Some(unchanged(ctx, table, (&keys, stored)).await?);
            }
            // Only now: the keys of rows that have changed meanwhile are not worth a wait.
            if ctx.lock_references(table, Some(&old.rows), kept).await? {
                *writer = Some(unchanged(ctx, table, (&keys, stored)).await?);
            }
        }
        self.write(ctx, matches, new, params).await
    }

    /// Returns the rows as the statement leaves them; deleted ones as they are.
    async fn new_rows(
        &self,
        ctx: &Context<'_>,
        set: &SetValues<'_>,
        matches: &Matches<'_>,
    ) -> Result<RecordBatch> {
        let (table, old) = (self.table, &matches.old.rows);
        let Some(assignments) = &self.assignments else { return Ok(old.clone()) };
        let (mut columns, count) = (old.columns().to_vec(), old.num_rows());
        for (at, values) in set.targets.iter().zip(&matches.values) {
            columns[*at] = ctx.assign(table, *at, values)?;
        }
        for (at, value) in &set.constants {
            columns[*at] = ctx.filled(value, &table.definition.columns[*at], count).await?;
        }
        ctx.finished(table, table.batch(columns, count)?, &assignments.0).await
    }

    /// Writes each row before it computes the next, so that a volatile function sees the earlier ones.
    async fn row_by_row(
        &self,
        ctx: &'a Context<'a>,
        assignments: &Assignments,
        params: &[ScalarValue],
    ) -> Result<ChangedRows> {
        let (table, Matches { stored, old, .. }) =
            (self.table, self.by_query(ctx, &[], params).await?);
        ctx.announce_change(table, Some(assignments)).await?;
        let (keys, mut written) = (table.row_keys(&old.ids), Vec::new());
        ctx.lock(&keys).await?;
        let mut writer = unchanged(ctx, table, (&keys, &stored)).await?;
        writer.assigned = assignments.columns(table);
        for (row, seen) in stored.iter().enumerate() {
            let one = Found { ids: vec![seen.id], rows: old.rows.slice(row, 1) };
            let new = ctx
                .updated(
                    table,
                    &assignments.0,
                    vec![(self.alias.clone(), one.rows.clone())],
                    params,
                )
                .await?;
            if writer
                .access
                .written(&keys[row])
                .is_some_and(|(_, now)| now.as_ref() != Some(&seen.value))
            {
                return Err(changed_meanwhile("a function"));
            }
            written.push(writer.replace_each(table, &one, Some(&new)).await?.1);
        }
        let new = concat_batches(&table.columns, &written)?;
        let mut outcome = ChangedRows { count: new.num_rows() as u64, returned: None };
        if let Some(items) = self.returning {
            outcome.returned =
                Some(ctx.returned(table, vec![(self.alias.clone(), new)], items, params).await?);
        }
        writer.finish().await.map(|()| outcome)
    }

    async fn write(
        &self,
        ctx: &'a Context<'a>,
        matches: Matches<'a>,
        mut new: RecordBatch,
        params: &[ScalarValue],
    ) -> Result<ChangedRows> {
        let (table, Matches { mut old, mut others, mut writer, .. }) = (self.table, matches);
        if let Some((writer, all)) = writer.as_mut().zip(self.assignments.as_ref()) {
            writer.assigned = all.columns(table);
        }
        if let Some(writer) = writer.as_mut().filter(|_| !table.definition.triggers.is_empty()) {
            let (positions, written) = Box::pin(writer.replace_each(
                table,
                &old,
                self.assignments.is_some().then_some(&new),
            ))
            .await?;
            for (_, rows) in &mut others {
                *rows = take_rows(rows, positions.iter().copied())?;
            }
            // None is left to write.
            (new, old) = (written, old.take(&[])?);
        }
        let kept = self.assignments.is_some().then_some(&new);
        let mut outcome = ChangedRows { count: new.num_rows() as u64, returned: None };
        // First, because the subqueries of RETURNING do not see what the statement writes.
        if let Some(items) = self.returning {
            let mut relations = vec![(self.alias.clone(), new.clone())];
            relations.extend(others);
            outcome.returned = Some(ctx.returned(table, relations, items, params).await?);
        }
        if let Some(mut writer) = writer {
            writer.replace(table, &old, kept).await?;
            writer.finish().await?;
        }
        Ok(outcome)
    }

    /// Finds the rows first and computes their values afterwards, so that the query, if there is one,
    /// keeps its plan. `None` if the values need a query, or fail.
    async fn by_formulas(
        &self,
        ctx: &'a Context<'a>,
        computed: &[&Expr],
        params: &[ScalarValue],
    ) -> Result<Option<Matches<'a>>> {
        let table = self.table;
        if !self.others.is_empty() || !ctx.host.may_skip_query(table.schema) {
            return Ok(None);
        }
        let relation = |found: &Found| [(self.alias.clone(), found.rows.clone())];
        let found = |stored, old, writer| Matches {
            stored,
            old,
            values: Vec::new(),
            others: Vec::new(),
            writer,
        };
        let key = self
            .selection
            .and_then(|selection| KeyCondition::of(ctx, table, &self.alias, selection, params));
        let matches = match key {
            None => {
                // A trial without rows spares a second query.
                if ctx
                    .by_formulas(&relation(&table.decode(&[])?), computed, params)
                    .await?
                    .is_none()
                {
                    return Ok(None);
                }
                self.by_query(ctx, &[], params).await?
            }
            Some(key) => match key.lock_row(ctx, table).await? {
                Some((row, old, writer)) => found(vec![row], old, Some(writer)),
                None => found(Vec::new(), table.decode(&[])?, None),
            },
        };
        let values = ctx.by_formulas(&relation(&matches.old), computed, params).await?;
        Ok(values.map(|values| Matches { values, ..matches }))
    }

    async fn by_query(
        &self,
        ctx: &'a Context<'a>,
        computed: &[&Expr],
        params: &[ScalarValue],
    ) -> Result<Matches<'a>> {
        match ctx.host.refuse_aggregates(computed, "UPDATE") {
            Err(error)
                if error.sqlstate == model::sqlstate::WINDOWING_ERROR
                    && self.table.definition.is_lenient() => {}
            checked => checked?,
        }
        let carried = self.carried();
        let query = with_parameter_types(self.reading(computed, &carried), params);
        let found = ctx.collect(&query, params).await?;
        let (stored, found) =
            distinct(found, computed.len(), |row| !ctx.is_written(self.table, row.id))?;
        let old = unless_outdated(ctx, self.table, self.table.decode(&stored)).await?;
        let values = found.columns()[..computed.len()].to_vec();
        Ok(Matches { stored, old, values, others: divided(&found, carried)?, writer: None })
    }

    /// Returns the query of some new values, each stored row, and all columns of some other tables.
    pub(super) fn reading(&self, computed: &[&Expr], carried: &[ast::Ident]) -> Statement {
        if self.table.schema.is_series() {
            return self.series_reading(computed, &self.columns_read(), carried);
        }
        let mut items = numbered_items(computed.iter().copied());
        items.push(SelectItem::UnnamedExpr(Expr::CompoundIdentifier(vec![
            self.alias.clone(),
            quoted(STORED),
        ])));
        items.extend(carried_items(carried));
        let name = vec![quoted(STORED_SCHEMA), quoted(&self.table.schema.id.0.to_string())];
        let relation = table_as(name.into(), self.alias.clone());
        let mut from = vec![ast::TableWithJoins { relation, joins: Vec::new() }];
        from.extend_from_slice(self.others);
        let mut query = select_from_all(from, self.selection.cloned(), items);
        if let Statement::Query(query) = &mut query
            && let datafusion::sql::parser::Statement::Statement(query) = query.as_mut()
        {
            let walked = visit_mut(query.as_mut(), &mut WithoutDatabase(fold(&self.alias)));
            debug_assert!(walked.is_continue(), "nothing stops the walk");
        }
        query
    }

    /// Returns the names of the other tables, if RETURNING may read them.
    fn carried(&self) -> Vec<ast::Ident> {
        let mut names = Vec::new();
        if self
            .returning
            .is_some_and(|items| PlainColumns::of(self.table, &self.alias, items, true).is_none())
        {
            self.others.iter().for_each(|other| add_names(other, &mut names));
        }
        names
    }
}

/// Starts the statement again if it fails because its query has read a newer definition.
pub(super) async fn unless_outdated<'a, T>(
    ctx: &'a Context<'a>,
    table: &Table<'_>,
    result: Result<T>,
) -> Result<T> {
    if result.is_err() && !table.schema.is_series() {
        unchanged(ctx, table, (&[], &[])).await?;
    }
    result
}

/// Takes a snapshot in which the rows of these keys are still as a query saw them.
pub(super) async fn unchanged<'a>(
    ctx: &'a Context<'a>,
    table: &Table<'_>,
    (keys, seen): (&[Bytes], &[StoredRow]),
) -> Result<Writer<'a>> {
    let mut writer = Writer::open(ctx, table.schema.database).await?;
    writer.enter(table).await?;
    let values = writer.access.get(keys).await?;
    if values.iter().zip(seen).any(|(now, seen)| now.as_ref() != Some(&seen.value)) {
        return Err(stale());
    }
    Ok(writer)
}

/// Shortens `database.table.column`: the query reads the changed table under an alias.
struct WithoutDatabase(String);

impl VisitorMut for WithoutDatabase {
    type Break = ();

    fn post_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<()> {
        if let Expr::CompoundIdentifier(names) = expression
            && let [_, .., table, _] = names.as_slice()
            && fold(table) == self.0
        {
            names.drain(..names.len() - 2);
        }
        ControlFlow::Continue(())
    }
}

pub(super) fn add_names(tables: &ast::TableWithJoins, names: &mut Vec<ast::Ident>) {
    for factor in
        std::iter::once(&tables.relation).chain(tables.joins.iter().map(|join| &join.relation))
    {
        match factor {
            TableFactor::Table { alias: Some(alias), .. }
            | TableFactor::Derived { alias: Some(alias), .. }
            | TableFactor::Function { alias: Some(alias), .. }
            | TableFactor::Pivot { alias: Some(alias), .. }
            | TableFactor::Unpivot { alias: Some(alias), .. }
            | TableFactor::UNNEST { alias: Some(alias), .. }
            | TableFactor::NestedJoin { alias: Some(alias), .. } => names.push(alias.name.clone()),
            TableFactor::Table { name, .. } => {
                names.extend(name.0.last().and_then(|part| part.as_ident()).cloned())
            }
            TableFactor::NestedJoin { table_with_joins, .. } => add_names(table_with_joins, names),
            _ => {}
        }
    }
}

/// Casts the parameters of a query to the types of their values.
pub fn with_parameter_types(query: Statement, params: &[ScalarValue]) -> Statement {
    let Statement::Query(query) = query else { return query };
    Statement::Query(with_types(query.as_ref().clone(), &parameter_types(params)).into())
}

/// Keeps the first match of each row: a join may find one several times.
fn distinct(
    found: RecordBatch,
    stored_at: usize,
    is_free: impl Fn(&StoredRow) -> bool,
) -> Result<(Vec<StoredRow>, RecordBatch)> {
    let mut seen = HashSet::with_capacity(found.num_rows());
    let stored = stored_rows(found.column(stored_at))?.into_iter().enumerate();
    let (rows, stored): (Vec<usize>, Vec<StoredRow>) =
        stored.filter(|(_, row)| seen.insert(row.id) && is_free(row)).unzip();
    let found = if rows.len() == found.num_rows() { found } else { take_rows(&found, rows)? };
    Ok((stored, found))
}

/// Returns the items of a query that [`divided`] takes out again.
pub(super) fn carried_items(names: &[ast::Ident]) -> impl Iterator<Item = SelectItem> {
    names.iter().enumerate().flat_map(|(at, name)| {
        let (expr, alias) =
            (Expr::value(ast::Value::Boolean(true)), quoted(&format!("{DIVIDER}{at}")));
        let name = ast::SelectItemQualifiedWildcardKind::ObjectName(vec![name.clone()].into());
        [
            SelectItem::ExprWithAlias { expr, alias },
            SelectItem::QualifiedWildcard(name, Default::default()),
        ]
    })
}

/// Takes the columns of the other tables out of the query's rows.
pub(super) fn divided(found: &RecordBatch, names: Vec<ast::Ident>) -> Result<Vec<Relation>> {
    let schema = found.schema();
    let positions: Vec<usize> = (0..found.num_columns()).collect();
    let parts = positions.split(|at| schema.field(*at).name().starts_with(DIVIDER)).skip(1);
    names.into_iter().zip(parts).map(|(name, part)| Ok((name, found.project(part)?))).collect()
}
