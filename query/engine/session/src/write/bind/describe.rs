//! The parameters and columns of an INSERT, UPDATE or DELETE, before it runs.
//!
//! A parameter that stands alone for a column has its type. The caller plans queries for the others.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::arrow::datatypes::{DataType, Field, SchemaRef};
use datafusion::sql::sqlparser::ast::{self, Expr};
use model::TableSchema;
use model::ordinary::ColumnType;
use sql::assignments::is_default;
use sql::ast::{of_query, quoted, select_from_all, table_as, target_name};
use sql::statement::Statement;
use sql::visit::{SyntaxNode, visit_expressions};
use values::error::{Error, Result};
use values::parameter::placeholder;
use values::pg_type as pg;
use values::sql_type::SqlType;
use values::types::{NUMERIC, is_declared_numeric};
use writer::{Table, TableDefinition};

use super::assignments::Assignments;
use super::change::Change;
use super::conflict::EXCLUDED;
use super::insert::Insert;
use super::merge::{Action, Merge};
use super::projection::numbered_items;
use super::returning::PlainColumns;

/// What is known of a statement, and the queries that tell the rest.
#[derive(Debug, Default)]
pub struct Description {
    /// The type of each parameter, so far.
    pub parameters: Vec<Option<DataType>>,
    /// The OIDs of the types that Arrow does not tell.
    pub oids: Vec<Option<i32>>,
    /// The undeclared parameters that stand alone for a column, each with that column.
    pub targets: Vec<(usize, Field)>,
    /// Whether a parameter stands in several places.
    pub repeats_parameter: bool,
    /// Queries in which other parameters stand.
    pub readings: Vec<Statement>,
    /// The columns of RETURNING, if they are plain.
    pub columns: Option<SchemaRef>,
    /// Else the query that has them.
    pub returned: Option<Statement>,
}

/// Gathers a description.
struct Describer<'a> {
    table: &'a Table<'a>,
    name: &'a ast::ObjectName,
    description: Description,
    /// The parameters that stand alone, with the type of their column.
    alone: Vec<(usize, &'a ColumnType)>,
    /// Whether queries tell all types, as clients of series expect.
    is_planned: bool,
}

/// Describes a statement that changes a table. `declared` are the types that are known already.
///
/// # Errors
/// Columns and constraints that the table does not have.
pub fn describe(
    table: &TableSchema,
    statement: &Statement,
    declared: &[Option<DataType>],
) -> Result<Description> {
    let table = TableDefinition::of(table)?;
    let table = table.table();
    let name =
        target_name(statement).ok_or_else(|| Error::internal("a change of rows was expected"))?;
    let description = Description::new(statement, declared);
    let is_insert = matches!(statement, Statement::Insert(_));
    let is_planned = table.schema.is_plain_series() || (table.schema.is_series() && !is_insert);
    let mut describer =
        Describer { table: &table, name, description, alone: Vec::new(), is_planned };
    match statement {
        Statement::Insert(insert) => describer.insert(insert)?,
        other => describer.change(&Change::of(&table, other)?),
    }
    Ok(describer.finish())
}

/// Describes a MERGE.
///
/// # Errors
/// As [`describe`].
pub fn describe_merge(
    table: &TableSchema,
    statement: &ast::Merge,
    declared: &[Option<DataType>],
) -> Result<Description> {
    let table = TableDefinition::of(table)?;
    let table = table.table();
    let merge = Merge::of(&table, statement)?;
    let description = Description::new(statement, declared);
    let mut describer = Describer {
        table: &table,
        name: merge.name,
        description,
        alone: Vec::new(),
        is_planned: false,
    };
    describer.description.readings.push(merge.join.query());
    for clause in &merge.clauses {
        let computed = match &clause.action {
            Action::Update(all) | Action::Insert(all) => {
                describer.note(all.0.iter().map(|(at, value)| (*at, value)))
            }
            Action::Delete | Action::Nothing => Vec::new(),
        };
        let items = numbered_items(computed.into_iter().chain([&Expr::value(ast::Value::Null)]));
        let from = if clause.is_matched { merge.join.tables() } else { merge.join.source.clone() };
        describer.description.readings.push(select_from_all(
            vec![from],
            clause.condition.cloned(),
            items,
        ));
    }
    Ok(describer.finish())
}

impl Description {
    fn new(statement: &impl SyntaxNode, declared: &[Option<DataType>]) -> Self {
        let places = mentioned(statement);
        let count = places.iter().max().map_or(0, |last| last + 1);
        let repeats_parameter = BTreeSet::from_iter(&places).len() < places.len();
        let mut parameters = declared.to_vec();
        parameters.resize(count.max(declared.len()), None);
        Self {
            oids: vec![None; parameters.len()],
            parameters,
            repeats_parameter,
            ..Self::default()
        }
    }

    /// Returns all queries in which the expressions of the statement stand.
    pub fn into_queries(self) -> Vec<Statement> {
        self.readings.into_iter().chain(self.returned).collect()
    }

    /// Takes over the types that planning has found for the parameters of one of the queries.
    pub fn learn(&mut self, query: &Statement, found: &[DataType]) {
        for at in mentioned(query) {
            if let (Some(known), Some(found)) = (self.parameters.get_mut(at), found.get(at))
                && known.as_ref().is_none_or(is_declared_numeric)
                && *found != DataType::Utf8
            {
                *known = Some(found.clone());
            }
        }
    }
}

impl<'a> Describer<'a> {
    fn insert(&mut self, statement: &'a ast::Insert) -> Result<()> {
        let insert = Insert::of(self.table, statement, None)?;
        match (insert.values(), &statement.source) {
            (Some(values), _) => {
                let cells = values
                    .rows
                    .iter()
                    .flat_map(|row| insert.targets.iter().copied().zip(&row.content));
                let mut computed = self.note(cells);
                computed.retain(|expression| {
                    mentioned(*expression)
                        .iter()
                        .any(|at| self.description.parameters[*at].is_none())
                });
                self.description
                    .readings
                    .extend((!computed.is_empty()).then(|| insert.computing(&computed)));
            }
            (None, Some(source)) => {
                let items = source
                    .body
                    .as_select()
                    .map(|select| select.projection.as_slice())
                    .unwrap_or_default();
                let items = items.iter().map_while(|item| match item {
                    ast::SelectItem::UnnamedExpr(expr)
                    | ast::SelectItem::ExprWithAlias { expr, .. } => Some(expr),
                    _ => None,
                });
                self.note(insert.targets.iter().copied().zip(items));
                self.description.readings.extend(
                    (!mentioned(source.as_ref()).is_empty()).then(|| of_query(source.clone())),
                );
            }
            (None, None) => {}
        }
        if let Some((Assignments(assignments), selection)) =
            insert.on_conflict.as_ref().and_then(|on| on.update.as_ref())
        {
            let mut computed = self.note(assignments.iter().map(|(at, value)| (*at, value)));
            computed.retain(|expression| !mentioned(*expression).is_empty());
            let selection = selection.filter(|condition| !mentioned(*condition).is_empty());
            // There a parameter that stands alone is a truth value.
            let condition = selection.cloned();
            computed.extend(selection);
            if !computed.is_empty() {
                let from = vec![self.relation(&insert.alias), self.relation(&quoted(EXCLUDED))];
                self.description.readings.push(select_from_all(
                    from,
                    condition,
                    numbered_items(computed),
                ));
            }
        }
        self.returning(&insert.alias, statement.returning.as_deref(), &[]);
        Ok(())
    }

    fn change(&mut self, change: &Change<'_>) {
        let computed = self.note(change.assigned().iter().map(|(at, value)| (*at, value)));
        self.description.readings.push(change.reading(&computed, &[]));
        self.returning(&change.alias, change.returning, change.others);
    }

    /// Notes the parameters that stand alone for a column. Returns the other expressions.
    fn note<'e>(&mut self, values: impl Iterator<Item = (usize, &'e Expr)>) -> Vec<&'e Expr> {
        let mut others = Vec::new();
        for (column, expression) in values.filter(|(_, expression)| !is_default(expression)) {
            let mut bare = expression;
            while let Expr::Nested(inner) = bare {
                bare = inner;
            }
            if let Some(at) =
                parameter(bare).filter(|at| self.description.parameters[*at].is_none())
            {
                self.description.targets.push((at, self.table.columns.field(column).clone()));
            }
            match parameter(bare).filter(|_| !self.is_planned) {
                Some(at) => {
                    let column = &self.table.definition.columns[column];
                    self.alone.push(match &column.column_type {
                        ColumnType::Native(DataType::Timestamp(_, None)) => {
                            (at, &ColumnType::Timestamp)
                        }
                        ColumnType::Native(DataType::Timestamp(..)) => {
                            (at, &ColumnType::TimestampTz)
                        }
                        own => (at, own),
                    });
                }
                None => others.push(expression),
            }
        }
        others
    }

    fn returning(
        &mut self,
        alias: &ast::Ident,
        items: Option<&[ast::SelectItem]>,
        others: &[ast::TableWithJoins],
    ) {
        let Some(items) = items else { return };
        match PlainColumns::of(self.table, alias, items, !others.is_empty())
            .filter(|_| !self.is_planned)
        {
            Some(plain) => self.description.columns = Some(plain.schema),
            None => {
                let from = [&[self.relation(alias)], others].concat();
                self.description.returned = Some(select_from_all(from, None, items.to_vec()));
            }
        }
    }

    fn relation(&self, alias: &ast::Ident) -> ast::TableWithJoins {
        ast::TableWithJoins {
            relation: table_as(self.name.clone(), alias.clone()),
            joins: Vec::new(),
        }
    }

    fn finish(self) -> Description {
        let Self { mut description, alone, .. } = self;
        let planned: BTreeSet<usize> =
            description.readings.iter().chain(&description.returned).flat_map(mentioned).collect();
        for (at, column_type) in alone {
            let known = &mut description.parameters[at];
            let is_numeric = known.as_ref() == Some(&NUMERIC);
            let (wanted, cast) = parameter_type(column_type);
            if known.is_some() && !is_numeric {
                continue;
            }
            description.oids[at] = cast.filter(|_| !is_numeric);
            *known = Some(match (is_numeric || cast == Some(pg::NUMERIC), planned.contains(&at)) {
                (false, _) => wanted,
                (true, true) => NUMERIC,
                (true, false) if wanted.is_integer() => wanted,
                // Its text has every digit.
                (true, false) => DataType::Utf8,
            });
        }
        description
    }
}

/// Returns what a parameter for a column is read as, and the OID of its type if that is another.
fn parameter_type(column_type: &ColumnType) -> (DataType, Option<i32>) {
    let (ty, strings) = (SqlType::of_stored(column_type), DataType::new_list(DataType::Utf8, true));
    match ty.oid() {
        _ if matches!(column_type, ColumnType::Native(_)) => (ty.form, None),
        oid @ (pg::NUMERIC | pg::VARCHAR | pg::UUID | pg::JSON | pg::JSONB | pg::TIME) => {
            (DataType::Utf8, Some(oid))
        }
        oid @ pg::NUMERIC_ARRAY => (strings, Some(oid)),
        _ if ty.base == pg::TIME => (strings, None),
        oid if ty.base == pg::OID || pg::is_always_told(ty.base) => (ty.form, Some(oid)),
        _ => (ty.form, None),
    }
}

/// Returns the position of the parameter that an expression is.
pub(super) fn parameter(expression: &Expr) -> Option<usize> {
    let Expr::Value(value) = expression else { return None };
    let ast::Value::Placeholder(name) = &value.value else { return None };
    placeholder(name).map(|number| number - 1)
}

/// Returns the positions of the parameters within a node.
pub(super) fn mentioned(node: &impl SyntaxNode) -> Vec<usize> {
    let mut found = Vec::new();
    let ControlFlow::<Infallible>::Continue(()) = visit_expressions(node, |expression| {
        found.extend(parameter(expression));
        ControlFlow::Continue(())
    });
    found
}
