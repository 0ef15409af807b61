//! Binds a MERGE: the join of its source with its table, and its clauses over the rows of that.

mod narrowing;

use std::sync::Arc;

use datafusion::arrow::datatypes::Schema;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem, TableFactor};
use model::TableSchema;
use ordinary_tables::read::Selection;
use sql::access_marks::RestrictedWrite;
use sql::assignments::is_default;
use sql::ast::{STORED, alias_of, quoted, select_from, table_as};
use sql::marks::read_marked;
use sql::parser::merge::{self as parsed, clauses};
use sql::statement::Statement;
use values::error::{Error, Result};
use writer::bound::{BoundAction, BoundMerge, BoundWrite, InsertTargets, MergeAction, MergeClause};
use writer::{BoundTable, Table, merge_sources};

use super::assignments::{Assignments, column_value};
use super::insert::bind_overriding;
use super::outline::privileges_of_merge;
use super::projection::{NamedSchema, numbered_items};
use super::returning::{add_names, carried_items};
use super::row_rules::RuleBinder;
use super::{Binder, BoundStatement, with_casts};

/// A MERGE whose names are resolved.
pub(super) struct Merge<'a> {
    pub(super) table: &'a Table<'a>,
    pub(super) name: &'a ast::ObjectName,
    alias: ast::Ident,
    /// The names of the relations of the source.
    sources: Vec<ast::Ident>,
    pub(super) join: Join,
    pub(super) clauses: Vec<Clause<'a>>,
}

/// The query of [`BoundMerge::join`].
#[derive(Clone)]
pub(super) struct Join {
    pub(super) source: ast::TableWithJoins,
    target: TableFactor,
    on: Expr,
    keeps_unmatched: bool,
    items: Vec<SelectItem>,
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

impl Binder<'_> {
    /// Binds a MERGE. The caller checks privileges.
    pub(crate) async fn bind_merge(
        &self,
        table: Arc<TableSchema>,
        statement: &ast::Merge,
    ) -> Result<BoundStatement> {
        let (catalog, user) = (self.session.catalog(), self.session.identity().user);
        let write = RestrictedWrite { table: table.id, user, view: None, reads_rows: true };
        let target = BoundTable::with_triggers(table, &catalog);
        let rules = RuleBinder::new(self.session, &target.table()?, write).bind_merge()?;
        let target = target.with_rules(rules);
        let strict_columns;
        let (bound, query) = {
            let table = target.table()?;
            let merge = Box::new(Merge::of(&table, statement)?);
            strict_columns = self.strict_columns_of_merge(&merge, statement);
            let source = select_from(
                merge.join.source.clone(),
                None,
                carried_items(&merge.sources).collect(),
            );
            let source = with_casts(source, &self.cast_types());
            let mut relations = vec![(merge.alias.clone(), Arc::clone(&table.columns))];
            relations.extend(self.describe_source(&merge.sources, source.clone()).await?);
            let clauses =
                merge.clauses.iter().map(|clause| self.bind_clause(&table, clause, &relations));
            let clauses = clauses.collect::<Result<_>>()?;
            let query = with_casts(merge.join.query(), &self.cast_types());
            let join = self
                .bind_narrowed_join(&merge, source)
                .unwrap_or_else(|| self.source_query(query.clone()));
            (BoundMerge { join, clauses }, query)
        };
        let target = target.with_strict_columns(strict_columns);
        let privileges = privileges_of_merge(statement)?;
        let write =
            BoundWrite { target, privileges, action: BoundAction::Merge(bound), returning: None };
        Ok(BoundStatement::new(write, Some(query)))
    }

    /// Returns the relations of the source. If their columns depend on the values of parameters, they
    /// have none here, and subplans compute the clauses.
    async fn describe_source(
        &self,
        names: &[ast::Ident],
        query: Statement,
    ) -> Result<Vec<NamedSchema>> {
        let state = Box::new(self.session.state()?);
        let schemas: Vec<_> = match self.analyze(&state, query).await {
            Ok(analyzed) => merge_sources(&RecordBatch::new_empty(analyzed.columns))?
                .iter()
                .map(RecordBatch::schema)
                .collect(),
            Err(_) => names.iter().map(|_| Arc::new(Schema::empty())).collect(),
        };
        Ok(names.iter().cloned().zip(schemas).collect())
    }

    /// Adds the omitted defaults to inserted values that read a sequence, so that all are computed in
    /// the order of the columns.
    fn with_ordered_defaults(
        &self,
        table: &Table<'_>,
        values: &Assignments,
    ) -> Option<Assignments> {
        let expressions: Vec<_> = values.0.iter().map(|(_, value)| value).collect();
        if table.schema.is_plain_series() || !self.find_sequence_use(&expressions).reads_current {
            return None;
        }
        let omitted = (0..table.definition.columns.len())
            .filter(|at| values.0.iter().all(|(given, _)| given != at));
        let defaults = omitted.map(|at| (at, Expr::Identifier(ast::Ident::new("DEFAULT"))));
        Some(Assignments(values.0.iter().cloned().chain(defaults).collect()))
    }

    /// `relations` are the table and those of the source.
    fn bind_clause(
        &self,
        table: &Table<'_>,
        clause: &Clause<'_>,
        relations: &[NamedSchema],
    ) -> Result<MergeClause> {
        let relations = if clause.is_matched { relations } else { &relations[1..] };
        let action = match &clause.action {
            Action::Nothing => MergeAction::Nothing,
            Action::Delete => MergeAction::Delete,
            Action::Update(values) => {
                MergeAction::Update(self.bind_assignments(table, values, relations)?)
            }
            Action::Insert(values) => {
                let completed = self.with_ordered_defaults(table, values);
                MergeAction::Insert(self.bind_assignments(
                    table,
                    completed.as_ref().unwrap_or(values),
                    relations,
                )?)
            }
        };
        let condition =
            clause.condition.map(|condition| self.bind_projection(relations, &[condition]));
        Ok(MergeClause { is_matched: clause.is_matched, condition, action })
    }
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
        let clauses = clauses(statement)?.into_iter().map(resolved).collect::<Result<Vec<_>>>()?;

        let (target, columns) = match table.schema.is_series() {
            true => {
                let columns = table.definition.columns.iter().map(|column| column.name.as_str());
                (name.clone(), [table.schema.time_name()].into_iter().chain(columns).collect())
            }
            false => (Selection::All.name(table.schema.id), vec![STORED]),
        };
        let columns: Vec<_> = columns
            .into_iter()
            .map(|name| Expr::CompoundIdentifier(vec![alias.clone(), quoted(name)]))
            .collect();
        let mut items = numbered_items(&columns);
        items.extend(carried_items(&sources));
        let keeps_unmatched = clauses.iter().any(|clause| !clause.is_matched);
        let join = Join {
            source,
            target: table_as(target, alias.clone()),
            on: (*statement.on).clone(),
            keeps_unmatched,
            items,
        };
        Ok(Self { table, name, alias, sources, join, clauses })
    }
}

impl Join {
    pub(super) fn tables(&self) -> ast::TableWithJoins {
        self.tables_with(self.source.relation.clone(), self.on.clone())
    }

    pub(super) fn query(&self) -> Statement {
        select_from(self.tables(), None, self.items.clone())
    }

    fn tables_with(&self, source: TableFactor, on: Expr) -> ast::TableWithJoins {
        let on = ast::JoinConstraint::On(on);
        let join_operator = if self.keeps_unmatched {
            ast::JoinOperator::Left(on)
        } else {
            ast::JoinOperator::Inner(on)
        };
        let join = ast::Join { relation: self.target.clone(), global: false, join_operator };
        ast::TableWithJoins { relation: source, joins: vec![join] }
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
        let targets = InsertTargets {
            columns: targets,
            are_listed: !columns.is_empty(),
            overriding: overriding.map(bind_overriding),
        };
        // The parser writes DEFAULT VALUES as one DEFAULT, for which a table may have no column.
        let is_only_default = matches!(values, [only] if is_default(only));
        if !is_only_default || !targets.columns.is_empty() {
            targets.check_width(table, values.len())?;
        }
        for (&at, value) in targets.columns.iter().zip(values) {
            if !is_default(value) && targets.takes_values(table, at)? {
                given.push((at, column_value(table, at, value.clone())?));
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
