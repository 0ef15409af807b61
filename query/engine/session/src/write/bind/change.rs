//! Binds an UPDATE or DELETE, and chooses how it finds its rows and computes their values.

use std::ops::ControlFlow;
use std::sync::{Arc, LazyLock};

use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, Expr, SelectItem, TableFactor, VisitorMut,
};
use model::ordinary::OrdinaryTable;
use ordinary_tables::STORED_SCHEMA;
use sql::access_marks::AccessMark;
use sql::ast::{STORED, deleted_from, quoted, select_from_all, table_as};
use sql::current_of::cursor_in;
use sql::parser::fold;
use sql::statement::Statement;
use sql::visit::visit_mut;
use values::error::{Error, Result};
use writer::bound::{BoundAction, BoundChange, BoundWrite, KeyLookup};
use writer::series::is_key;
use writer::{BoundTable, Table};

use super::assignments::{Assignments, has_set};
use super::outline::privileges_of;
use super::projection::numbered_items;
use super::returning::{PlainColumns, add_names, can_be_carried, carried_items, plain_column};
use super::{Binder, BoundStatement, with_casts};

/// Stands for `CURRENT OF` where a statement is only described. A run has replaced that clause.
static NO_ROWS: LazyLock<Expr> = LazyLock::new(|| Expr::value(ast::Value::Boolean(false)));

/// What the session must know of an UPDATE or DELETE of series to lock its rows.
pub(crate) struct SeriesQueries {
    /// The query of the times of the rows.
    pub(crate) times: Statement,
    /// The query of all their columns.
    pub(crate) rows: Statement,
    /// Whether it is a DELETE without RETURNING and USING.
    pub(crate) is_plain_delete: bool,
    /// Whether it assigns the time.
    pub(crate) moves_in_time: bool,
}

/// An UPDATE or DELETE whose names are resolved.
pub(super) struct Change<'a> {
    pub(super) table: &'a Table<'a>,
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
    /// Tells the analyzer that its queries find the rows of a restricted write.
    mark: Option<AccessMark>,
}

impl Binder<'_> {
    pub(super) async fn bind_change(
        &self,
        mut target: BoundTable,
        statement: &Statement,
    ) -> Result<BoundStatement> {
        let (mut series_queries, mut is_narrow) = (None, false);
        let is_delete = matches!(statement, Statement::Delete(_));
        let write = self.session.restricted_write(target.schema().id);
        let mark = write.map(|write| AccessMark::Changed { write, is_delete });
        if target.schema().is_series() {
            let table = target.table()?;
            let change = Change { mark, ..Change::of(&table, statement)? };
            series_queries = Some(Arc::new(change.series_queries()?));
            // A value that reads a sequence is computed after the source, and may read any column.
            let values: Vec<_> = change.assigned().iter().map(|(_, value)| value).collect();
            let needs_rows = target.fires_triggers()
                || target.has_rules()
                || self.change_sees_writes(&table, &change)?
                || self.find_sequence_use(&values).reads_current;
            if let Some(definition) = change.narrow_definition().filter(|_| !needs_rows) {
                drop(change);
                drop(table);
                (target, is_narrow) = (target.narrowed(definition), true);
            }
        }
        let strict_columns;
        let (bound, source, returning) = {
            let table = target.table()?;
            let change = Change { is_narrow, mark, ..Change::of(&table, statement)? };
            let (bound, source) = self.bind_rows(&change)?;
            strict_columns = self.strict_columns_of_change(&change, statement);
            let rows = (change.alias.clone(), Arc::clone(&table.columns));
            let returning = match change.returning {
                Some(items) => {
                    Some(self.bind_returning(&table, rows, change.carried(), items).await)
                }
                None => None,
            };
            (bound, source, returning)
        };
        let target = target.with_strict_columns(strict_columns);
        let privileges = privileges_of(statement);
        let write =
            BoundWrite { target, privileges, action: BoundAction::Change(bound), returning };
        Ok(BoundStatement { series_queries, ..BoundStatement::new(write, Some(source)) })
    }

    /// Binds all but RETURNING, and returns the query of the source too.
    ///
    /// The values of SET are computed over the rows that were found, if they can be compiled or must
    /// be computed row by row. The source computes all others, where subqueries can become joins.
    fn bind_rows(&self, change: &Change<'_>) -> Result<(BoundChange, Statement)> {
        let (table, is_joined) = (change.table, !change.others.is_empty());
        let values = change
            .assignments
            .as_ref()
            .map(|assignments| self.bind_values(table, assignments, &[]));
        let (mut assignments, computed) = values.transpose()?.unzip();
        let mut computed = computed.unwrap_or_default();
        if let Some((written, bound)) = change.assignments.as_ref().zip(assignments.as_mut()) {
            self.order_for_returning(table, written, change.returning, bound)?;
        }
        let is_ordinary = !table.schema.is_series();
        let writes_row_by_row = self.change_sees_writes(table, change)?;
        if let Some(bound) =
            assignments.as_mut().filter(|_| !is_joined && !change.is_narrow && !computed.is_empty())
            && (is_ordinary || writes_row_by_row || bound.is_row_by_row)
        {
            let rows = (change.alias.clone(), Arc::clone(&table.columns));
            let projection = self.bind_projection(&[rows], &computed);
            if projection.expressions.is_some() || writes_row_by_row || bound.is_row_by_row {
                bound.computed = Some(projection);
                computed.clear();
            }
        }
        let (mut carried, mut carried_tables) = (Vec::new(), change.carried());
        if let Some(bound) =
            assignments.as_mut().filter(|bound| writes_row_by_row || bound.is_row_by_row)
            && is_joined
            && !change.is_narrow
            && !computed.is_empty()
            && change.others.iter().all(can_be_carried)
        {
            let mut names = vec![change.alias.clone()];
            change.others.iter().for_each(|other| add_names(other, &mut names));
            bound.computed = Some(self.bind_query_projection(names, &computed));
            carried_tables = change.others;
            computed.clear();
        }
        carried_tables.iter().for_each(|other| add_names(other, &mut carried));
        let mut query = change.reading(&computed, &carried);
        if is_ordinary {
            computed
                .iter()
                .try_for_each(|value| self.session.refuse_aggregates(*value, "UPDATE"))?;
            query = with_casts(query, &self.cast_types());
        }
        let bound = BoundChange {
            assignments,
            source: self.source_query(query.clone()),
            source_values_count: computed.len(),
            key: if is_ordinary && !is_joined && !writes_row_by_row && change.mark.is_none() {
                self.bind_key(change)
            } else {
                None
            },
            writes_row_by_row,
            repeats_rows: is_joined || computed.iter().copied().any(has_set),
            is_narrow: change.is_narrow,
        };
        Ok((bound, query))
    }

    /// Returns `None` unless WHERE only equates columns with constants, and a unique key is among them.
    fn bind_key(&self, change: &Change<'_>) -> Option<KeyLookup> {
        let (table, mut values, mut terms) = (change.table, Vec::new(), vec![change.selection?]);
        while let Some(term) = terms.pop() {
            match term {
                Expr::Nested(inner) => terms.push(inner),
                Expr::BinaryOp { left, op: BinaryOperator::And, right } => {
                    terms.extend([&**right, &**left])
                }
                Expr::BinaryOp { left, op: BinaryOperator::Eq, right } => {
                    let at = plain_column(table, &change.alias, left, false)?;
                    let column = &table.definition.columns[at];
                    if !KeyLookup::compares(&column.column_type)
                        || values.iter().any(|(earlier, _)| *earlier == at)
                    {
                        return None;
                    }
                    values.push((at, self.bind_constant(right, column).ok()??));
                }
                _ => return None,
            }
        }
        let key = table
            .definition
            .unique_index_within(|at| values.iter().any(|(column, _)| *column == at))?;
        let index = table.definition.indexes.iter().position(|index| index.id == key.id)?;
        Some(KeyLookup { index, values })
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
        let selection = selection.map(|own| if cursor_in(own).is_some() { &*NO_ROWS } else { own });
        let (relation, is_narrow) = (&target[0], false);
        Ok(Self {
            table,
            relation,
            alias,
            others,
            selection,
            assignments,
            returning,
            is_narrow,
            mark: None,
        })
    }

    pub(super) fn assigned(&self) -> &[(usize, Expr)] {
        self.assignments.as_ref().map_or(&[], |assignments| &assignments.0)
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
        let mut relation = table_as(name.into(), self.alias.clone());
        self.mark.iter().for_each(|mark| mark.put(&mut relation));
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

    /// Returns the other tables, if RETURNING may read them.
    fn carried(&self) -> &'a [ast::TableWithJoins] {
        let reads_others = |items| PlainColumns::of(self.table, &self.alias, items, true).is_none();
        if self.returning.is_some_and(reads_others) { self.others } else { &[] }
    }

    fn series_queries(&self) -> Result<SeriesQueries> {
        let time = self.table.column(self.table.schema.time_name())?;
        Ok(SeriesQueries {
            times: self.series_reading(&[], &[time], &[]),
            rows: self.reading(&[], &[]),
            is_plain_delete: self.assignments.is_none()
                && self.returning.is_none()
                && self.others.is_empty(),
            moves_in_time: self.assigns(time),
        })
    }

    /// Returns the definition of just the key and the assigned fields of series, if nothing needs
    /// whole rows.
    fn narrow_definition(&self) -> Option<OrdinaryTable> {
        let Table { schema, definition, .. } = self.table;
        if schema.keyless || self.returning.is_some() {
            return None;
        }
        let reads_other_fields = !definition.checks.is_empty()
            || !definition.foreign_keys.is_empty()
            || definition.columns.iter().any(|column| column.generated().is_some())
            || self.assigned().iter().any(|(at, _)| self.table.is_in_key(*at));
        if !definition.triggers.is_empty() || (self.assignments.is_some() && reads_other_fields) {
            return None;
        }
        let needed = (0..schema.columns.len())
            .filter(|at| is_key(&schema.columns[*at]) || self.assigns(*at));
        let columns = needed.map(|at| definition.columns[at].clone()).collect();
        Some(OrdinaryTable { columns, ..OrdinaryTable::default() })
    }

    fn assigns(&self, column: usize) -> bool {
        self.assigned().iter().any(|(at, _)| *at == column)
    }

    /// Returns the columns whose old values are needed.
    fn columns_read(&self) -> Vec<usize> {
        let all = 0..self.table.definition.columns.len();
        all.filter(|at| !(self.is_narrow && self.assigns(*at))).collect()
    }

    /// Returns the query of some new values, some columns, and all columns of some other tables.
    fn series_reading(
        &self,
        computed: &[&Expr],
        columns: &[usize],
        carried: &[ast::Ident],
    ) -> Statement {
        let column = |at: &usize| match quoted(&self.table.definition.columns[*at].name) {
            name if self.others.is_empty() => Expr::Identifier(name),
            name => Expr::CompoundIdentifier(vec![self.alias.clone(), name]),
        };
        let columns: Vec<_> = columns.iter().map(column).collect();
        let mut items = numbered_items(computed.iter().copied().chain(&columns));
        items.extend(carried_items(carried));
        let mut from = [std::slice::from_ref(self.relation), self.others].concat();
        self.mark.iter().for_each(|mark| mark.put(&mut from[0].relation));
        select_from_all(from, self.selection.cloned(), items)
    }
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
