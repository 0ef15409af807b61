//! Binds an INSERT: its source, the defaults that it needs, ON CONFLICT and RETURNING.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{self, Expr};
use meta::Privileges;
use model::TableSchema;
use model::ordinary::OrdinaryColumn;
use sql::ast::{of_query, quoted, template};
use sql::parser::fold;
use sql::parser::insert::{self as parsed, overriding};
use sql::statement::Statement;
use sql::visit::{called_functions, visit_expressions};
use values::error::{Error, Result};
use writer::bound::{
    BoundAction, BoundDefault, BoundInsert, BoundValue, BoundValues, BoundWrite, InsertSource,
    InsertTargets, Overriding, Projection, Returning, Subplan,
};
use writer::{BoundTable, Table};

use super::assignments::{column_name, has_set};
use super::conflict::OnConflict;
use super::constants::is_subquery;
use super::projection::{item_value, numbered_items};
use super::sequence_order::{may_meet, use_of};
use super::subplans::ScalarQuery;
use super::{Binder, BoundStatement};
use crate::state::Session;
use crate::write::points::{Target, WriteContext};

/// How many expressions of VALUES one query computes.
const COMPUTED_AT_ONCE: usize = 200;

/// An INSERT whose names are resolved.
pub(super) struct Insert<'a> {
    pub(super) table: &'a Table<'a>,
    pub(super) statement: &'a ast::Insert,
    /// The columns that its values are for.
    pub(super) targets: Vec<usize>,
    pub(super) alias: ast::Ident,
    pub(super) on_conflict: Option<OnConflict<'a>>,
}

/// The values of an INSERT, before the computed ones are bound.
#[derive(Default)]
struct RowsOfValues<'a> {
    /// For each target, its value in each row.
    columns: Vec<Vec<BoundValue>>,
    rows_count: usize,
    computed: Vec<&'a Expr>,
}

impl Binder<'_> {
    pub(super) async fn bind_insert(
        &self,
        target: BoundTable,
        statement: &ast::Insert,
        privileges: Privileges,
    ) -> Result<BoundStatement> {
        let (bound, returning, strict_columns) = {
            let table = target.table()?;
            let insert = Insert::of(&table, statement, Some(self.session))?;
            let mut bound = self.bind_source(&insert)?;
            let returning = self.bind_clauses(&insert, &mut bound).await?;
            (bound, returning, self.strict_columns_of_insert(&insert))
        };
        let is_query = |source: &&ast::Query| {
            matches!(bound.source, InsertSource::Query { .. })
                && !matches!(*source.body, ast::SetExpr::Values(_))
        };
        let source = statement
            .source
            .as_deref()
            .filter(is_query)
            .map(|source| of_query(Box::new(source.clone())));
        let has_subquery = visit_expressions(&statement.on, is_subquery).is_break()
            || visit_expressions(&statement.returning, is_subquery).is_break();
        let target = target.with_strict_columns(strict_columns);
        let write =
            BoundWrite { target, privileges, action: BoundAction::Insert(bound), returning };
        let body = statement.source.as_deref().map(|source| &*source.body);
        Ok(BoundStatement {
            has_subquery,
            has_values: matches!(body, Some(ast::SetExpr::Values(_))),
            returned_names: statement.returning.iter().flatten().map(bare_column).collect(),
            ..BoundStatement::new(write, source)
        })
    }

    /// Adds ON CONFLICT to `bound`, and returns RETURNING.
    async fn bind_clauses(
        &self,
        insert: &Insert<'_>,
        bound: &mut BoundInsert,
    ) -> Result<Option<Returning>> {
        let Insert { table, statement, .. } = *insert;
        if let Some(conflict) = &insert.on_conflict {
            let own = bound.on_conflict.insert(self.bind_conflict(conflict, &insert.alias)?);
            if let Some(((assignments, _), update)) =
                conflict.update.as_ref().zip(own.update.as_mut())
            {
                self.order_for_returning(
                    table,
                    assignments,
                    statement.returning.as_deref(),
                    update,
                )?;
            }
        }
        let Some(items) = &statement.returning else { return Ok(None) };
        let schema = match table.schema.is_plain_series() {
            true => values::declared::schema(table.schema),
            false => Arc::clone(&table.columns),
        };
        Ok(Some(self.bind_returning(table, (insert.alias.clone(), schema), &[], items).await))
    }

    /// Binds the source and the defaults.
    fn bind_source(&self, insert: &Insert<'_>) -> Result<BoundInsert> {
        let Insert { table, statement, .. } = *insert;
        let targets = InsertTargets {
            columns: insert.targets.clone(),
            are_listed: !statement.columns.is_empty() || table.schema.is_plain_series(),
            overriding: overriding(statement).map(bind_overriding),
        };
        let lists = match (statement.source.as_deref(), insert.values()) {
            (None, _) => RowsOfValues { rows_count: 1, ..RowsOfValues::default() },
            (_, Some(values)) => self.bind_lists(table, &targets, values)?,
            (Some(source), None) => {
                let defaults = self.bind_defaults(table, &[])?;
                let needed = defaults.iter().enumerate();
                let needed = needed.filter(|(at, _)| !targets.columns.contains(at));
                let Some(arrays) =
                    self.bind_arrays(insert, source, &targets, needed.map(|one| one.1))
                else {
                    return Ok(self.bind_query_source(table, statement, source, targets, defaults));
                };
                let source = InsertSource::Arrays(arrays);
                return Ok(BoundInsert {
                    source,
                    defaults,
                    on_conflict: None,
                    writes_row_by_row: false,
                });
            }
        };
        self.bind_values_source(insert, &targets, lists)
    }

    fn bind_values_source(
        &self,
        insert: &Insert<'_>,
        targets: &InsertTargets,
        lists: RowsOfValues<'_>,
    ) -> Result<BoundInsert> {
        let Insert { table, statement, .. } = *insert;
        let mut writes_row_by_row = false;
        let mut values = BoundValues {
            columns: Vec::new(),
            rows_count: lists.rows_count,
            computed: Vec::new(),
            row_order: None,
        };
        for (cells, at) in lists.columns.into_iter().zip(&targets.columns) {
            if !cells.iter().all(is_default) && targets.takes_values(table, *at)? {
                values.columns.push((*at, cells));
            }
        }
        let defaults = self.bind_defaults(table, &values.columns)?;
        let has_with = statement.source.as_ref().is_some_and(|source| source.with.is_some());
        // Its WITH queries must not run again for each value.
        if !has_with {
            let (rows_count, computed) = (lists.rows_count, &lists.computed);
            let called = computed.iter().flat_map(|value| called_functions(*value)).collect();
            let sees_writes =
                self.insert_sees_writes(table, statement, called, &defaults, rows_count == 1);
            if (sees_writes || self.shows_sequence_order(insert, rows_count, computed, &defaults))
                && !computed.iter().copied().any(has_set)
            {
                values.row_order = Some(insert.row_order(rows_count));
                writes_row_by_row = sees_writes;
            }
        }
        let has_lookup =
            !has_with && lists.rows_count == 1 && self.has_only_lookup(&lists.computed);
        let count = if values.row_order.is_some() || has_lookup { 1 } else { COMPUTED_AT_ONCE };
        for part in lists.computed.chunks(count) {
            let expressions = if has_with { None } else { self.compile(&[], part) };
            if expressions.is_none() {
                part.iter()
                    .try_for_each(|value| self.session.refuse_aggregates(*value, "VALUES"))?;
            }
            let subplan: Arc<dyn Subplan> = match part {
                [Expr::Subquery(query)] if has_lookup => {
                    Arc::new(ScalarQuery(self.source_query(of_query(query.clone()))))
                }
                _ => self.source_query(insert.computing(part)),
            };
            values.computed.push(Projection { expressions, subplan });
        }
        let source = InsertSource::Values(values);
        Ok(BoundInsert { source, defaults, on_conflict: None, writes_row_by_row })
    }

    /// Returns whether one value is a subquery, and no other must share its snapshot. By itself that
    /// query gets a generic plan, which it does not as a part of a select list.
    fn has_only_lookup(&self, computed: &[&Expr]) -> bool {
        let (queries, others): (Vec<&Expr>, Vec<&Expr>) =
            computed.iter().partition(|value| matches!(value, Expr::Subquery(_)));
        queries.len() == 1 && self.compile(&[], &others).is_some()
    }

    fn bind_lists<'v>(
        &self,
        table: &Table<'_>,
        targets: &InsertTargets,
        values: &'v ast::Values,
    ) -> Result<RowsOfValues<'v>> {
        let width = values.rows.first().map_or(0, |row| row.content.len());
        if values.rows.iter().any(|row| row.content.len() != width) {
            return Err(Error::syntax("VALUES lists must all be the same length"));
        }
        targets.check_width(table, width)?;
        let rows_count = if width == 0 { 0 } else { values.rows.len() };
        let mut columns: Vec<_> = (0..width).map(|_| Vec::with_capacity(rows_count)).collect();
        let mut computed = Vec::new();
        for row in &values.rows {
            for ((expression, at), cells) in
                row.content.iter().zip(&targets.columns).zip(&mut columns)
            {
                let constant = self.bind_inserted_constant(expression, table, *at)?;
                cells.push(constant.unwrap_or_else(|| {
                    computed.push(expression);
                    BoundValue::Computed(computed.len() - 1)
                }));
            }
        }
        Ok(RowsOfValues { columns, rows_count, computed })
    }

    /// Binds the default of each column, unless `given` has a value for it in every row.
    fn bind_defaults(
        &self,
        table: &Table<'_>,
        given: &[(usize, Vec<BoundValue>)],
    ) -> Result<Vec<BoundDefault>> {
        let is_given = |at: usize| {
            given.iter().any(|(column, cells)| *column == at && !cells.iter().any(is_default))
        };
        let bind = |(at, column): (usize, &OrdinaryColumn)| match column.default.is_none()
            || is_given(at)
        {
            true => Ok(BoundDefault::NULL),
            false => self.bind_inserted_default(table, at),
        };
        table.definition.columns.iter().enumerate().map(bind).collect()
    }

    /// Returns whether sequences show in which order the rows of VALUES are computed.
    fn shows_sequence_order(
        &self,
        insert: &Insert<'_>,
        rows_count: usize,
        computed: &[&Expr],
        defaults: &[BoundDefault],
    ) -> bool {
        let (values, own) = (self.find_sequence_use(computed), use_of(defaults));
        let meets_defaults = (values.reads_current && !own.advanced.is_empty())
            || may_meet(&values.advanced, &own.advanced);
        match (rows_count, values.advanced.as_slice()) {
            _ if meets_defaults => true,
            (0 | 1, all) => (1..all.len()).any(|at| may_meet(&all[..at], &all[at..=at])),
            (_, all) => {
                BoundDefault::depend_on_order(defaults)
                    || (values.reads_current && !all.is_empty())
                    || self.shows_order(
                        insert.table,
                        &values,
                        &own,
                        insert.statement.returning.as_deref(),
                    )
            }
        }
    }
}

impl<'a> Insert<'a> {
    pub(super) fn of(
        table: &'a Table<'a>,
        statement: &'a ast::Insert,
        session: Option<&Session>,
    ) -> Result<Self> {
        let name = |name: &ast::ObjectName| column_name(table, name);
        let targets =
            table.listed(&statement.columns.iter().map(name).collect::<Result<Vec<_>>>()?)?;
        let alias = statement.table_alias.as_ref().map(|alias| alias.alias.clone());
        let alias = alias.unwrap_or_else(|| quoted(table.name()));
        let is_standard = table.schema.is_plain_series()
            || (statement.or.is_none() && !statement.ignore && !statement.overwrite);
        let on_conflict = match &statement.on {
            None if is_standard => None,
            Some(ast::OnInsert::OnConflict(on)) if is_standard => {
                Some(OnConflict::of(table, on, session)?)
            }
            _ => return Err(Error::unsupported("this form of INSERT").hint("use ON CONFLICT")),
        };
        Ok(Self { table, statement, targets, alias, on_conflict })
    }

    /// Returns the rows of VALUES, if they are the source as they stand.
    pub(super) fn values(&self) -> Option<&'a ast::Values> {
        match self.statement.source.as_deref().filter(|source| is_plain(source))?.body.as_ref() {
            ast::SetExpr::Values(values) => Some(values),
            _ => None,
        }
    }

    /// Returns [`BoundValues::row_order`].
    ///
    /// PostgreSQL computes a single row in the order of the table, and each of several rows in the
    /// order of its list, before the other defaults.
    fn row_order(&self, rows_count: usize) -> Vec<usize> {
        let first = if rows_count == 1 { &[][..] } else { &self.targets[..] };
        let others = (0..self.table.definition.columns.len()).filter(|at| !first.contains(at));
        first.iter().copied().chain(others).collect()
    }

    /// Returns the query of some expressions of VALUES.
    pub(super) fn computing(&self, expressions: &[&Expr]) -> Statement {
        let with = self.statement.source.as_ref().and_then(|source| source.with.clone());
        let mut query = ast::Query { with, ..template() };
        if let ast::SetExpr::Select(select) = query.body.as_mut() {
            select.projection = numbered_items(expressions.iter().copied());
        }
        of_query(Box::new(query))
    }
}

/// Returns whether a query has all rows of its body, as they come.
pub(super) fn is_plain(query: &ast::Query) -> bool {
    query.order_by.is_none() && query.limit_clause.is_none() && query.fetch.is_none()
}

pub(super) fn bind_overriding(written: parsed::Overriding) -> Overriding {
    match written {
        parsed::Overriding::SystemValue => Overriding::SystemValue,
        parsed::Overriding::UserValue => Overriding::UserValue,
    }
}

/// Returns the name of the column that an item of RETURNING is, if it has no qualifier.
fn bare_column(item: &ast::SelectItem) -> Option<String> {
    match item_value(item)? {
        Expr::Identifier(name) => Some(fold(name)),
        _ => None,
    }
}

fn is_default(value: &BoundValue) -> bool {
    matches!(value, BoundValue::Default)
}

/// Returns the columns that an INSERT into a series table names.
///
/// # Errors
/// 42703 and 42701 for a wrong name; 23502 if the time or a tag is left out that needs a value.
pub fn named_columns(
    session: &Session,
    table: &Arc<TableSchema>,
    insert: &ast::Insert,
) -> Result<Target> {
    let database = session.catalog().database_by_id(table.database).cloned();
    let database = database.ok_or_else(|| ordinary_tables::access::outdated(table))?;
    let names = insert.columns.iter().map(|column| {
        sql::ast::parts(column)?.pop().ok_or_else(|| Error::syntax("column name expected"))
    });
    let names = names.collect::<Result<Vec<_>>>()?;
    Target::new(database, Arc::clone(table), &names, WriteContext::default())
}
