//! A table and its rows as UPDATE and DELETE name them, and the queries that read these rows.

use std::sync::Arc;

use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use model::{Column, ColumnKind, DatabaseId, TableSchema, TimeRange};
use sql::assignments::{is_default, pairs};
use sql::ast::makes_rows;
use sql::ast::{cast_to, parts, quoted, select_from_all};
use sql::statement::Statement;
use values::error::{Error, Result};
use values::time_zone::Zone;

use crate::state::Session;
use crate::write::defaults;
use crate::write::hypertable::{check_assignments, check_generated};
use crate::write::insert::with_all_digits;
use crate::write::points::{Target, WriteContext, time_value};
use runtime::access::Object;

/// A table, as a statement that changes rows names it, and which of its rows.
#[derive(Clone)]
pub(super) struct Changed<'a> {
    pub(super) relation: &'a ast::TableWithJoins,
    /// What FROM or USING names beside it.
    pub(super) others: &'a [ast::TableWithJoins],
    pub(super) selection: Option<&'a ast::Expr>,
    pub(super) returning: Option<&'a [ast::SelectItem]>,
    pub(super) database: Arc<meta::Database>,
    pub(super) table: Arc<TableSchema>,
    /// In which assigned times are read.
    pub(super) zone: Zone,
}

/// What an UPDATE assigns.
#[derive(Default)]
pub struct Assignments {
    /// Column name and the expression assigned to it.
    pub all: Vec<(String, ast::Expr)>,
    has_tags: bool,
    pub(super) has_time: bool,
}

impl Session {
    pub(super) fn delete_target<'a>(&self, delete: &'a ast::Delete) -> Result<Changed<'a>> {
        for (refused, what) in [
            (!delete.tables.is_empty(), "DELETE of several tables"),
            (!delete.order_by.is_empty() || delete.limit.is_some(), "DELETE ... LIMIT"),
        ] {
            if refused {
                return Err(Error::unsupported(what));
            }
        }
        let (ast::FromTable::WithFromKeyword(from) | ast::FromTable::WithoutKeyword(from)) =
            &delete.from;
        let [relation] = from.as_slice() else {
            return Err(Error::unsupported("DELETE of several tables"));
        };
        let others = delete.using.as_deref().unwrap_or_default();
        let (selection, returning) = (delete.selection.as_ref(), delete.returning.as_deref());
        self.changed((relation, others), selection, returning)
    }

    pub(super) fn update_target<'a>(&self, update: &'a ast::Update) -> Result<Changed<'a>> {
        if !update.order_by.is_empty() || update.limit.is_some() {
            return Err(Error::unsupported("UPDATE ... LIMIT"));
        }
        let others = match &update.from {
            None => &[][..],
            Some(ast::UpdateTableFromKind::AfterSet(others)) => others.as_slice(),
            Some(ast::UpdateTableFromKind::BeforeSet(_)) => {
                return Err(Error::syntax("FROM stands behind SET"));
            }
        };
        let (selection, returning) = (update.selection.as_ref(), update.returning.as_deref());
        self.changed((&update.table, others), selection, returning)
    }

    fn changed<'a>(
        &self,
        (relation, others): (&'a ast::TableWithJoins, &'a [ast::TableWithJoins]),
        selection: Option<&'a ast::Expr>,
        returning: Option<&'a [ast::SelectItem]>,
    ) -> Result<Changed<'a>> {
        let ast::TableFactor::Table { name, .. } = &relation.relation else {
            return Err(Error::unsupported("a change of anything but a table"));
        };
        if !relation.joins.is_empty() {
            return Err(Error::unsupported("a change of a join"));
        }
        let (database, table) = self.user_table(&parts(name)?)?;
        Ok(Changed { relation, others, selection, returning, database, table, zone: self.zone() })
    }
}

/// Returns what a statement calls a table.
pub(super) fn name_of(relation: &ast::TableWithJoins) -> Option<ast::Ident> {
    match &relation.relation {
        ast::TableFactor::Table { alias: Some(alias), .. }
        | ast::TableFactor::Derived { alias: Some(alias), .. } => Some(alias.name.clone()),
        ast::TableFactor::Table { name, .. } => {
            name.0.last().and_then(|part| part.as_ident()).cloned()
        }
        _ => None,
    }
}

impl Changed<'_> {
    pub(super) fn object(&self) -> Object {
        Object::table(self.database.id, self.table.id)
    }

    /// Returns the table as locks name it.
    pub(super) fn table(&self) -> (DatabaseId, &TableSchema) {
        (self.database.id, &self.table)
    }

    /// Returns whether all columns of the rows are wanted, or the rows may come several times.
    pub(super) fn needs_whole_rows(&self) -> bool {
        self.returning.is_some() || !self.others.is_empty()
    }

    pub(super) fn assignments(&self, update: &ast::Update) -> Result<Assignments> {
        Assignments::of(&self.table, &update.assignments, |_, _| false)
    }

    /// Returns what the statement calls the table.
    pub(super) fn name(&self) -> ast::Ident {
        name_of(self.relation).unwrap_or_else(|| quoted(&self.table.name))
    }

    /// Returns all columns.
    pub(super) fn columns(&self) -> Vec<String> {
        self.table.columns.iter().map(|column| column.name.clone()).collect()
    }

    /// Returns the columns that identify a row.
    pub(super) fn key(&self) -> Vec<String> {
        let tags = self.table.tags().map(|tag| tag.name.clone());
        std::iter::once(self.table.time_name().to_owned()).chain(tags).collect()
    }

    pub(super) fn target(&self, names: &[String]) -> Result<Target> {
        Target::new(
            Arc::clone(&self.database),
            Arc::clone(&self.table),
            names,
            WriteContext { zone: self.zone.clone(), ..WriteContext::default() },
        )
    }

    pub(super) fn key_target(&self) -> Result<Target> {
        self.target(&self.key())
    }

    /// Returns the query of some columns of the rows; of their times where none are named.
    pub(super) fn rows(&self, names: &[String]) -> Statement {
        let time = [self.table.time_name().to_owned()];
        let names = if names.is_empty() { &time } else { names };
        self.rows_with(names, &Assignments::default())
    }

    /// Returns the query of some columns of the rows, those assigned as they will be.
    pub(super) fn rows_with(&self, names: &[String], assignments: &Assignments) -> Statement {
        self.query(self.items(names, assignments, names.len()))
    }

    /// Returns the query of some columns, the first `assigned` as they will be; then of those of the other table that
    /// RETURNING may read.
    pub(super) fn rows_beside(
        &self,
        names: &[String],
        assignments: Option<&Assignments>,
        assigned: usize,
    ) -> Result<Statement> {
        let mut items = self.items(names, assignments.unwrap_or(&Assignments::default()), assigned);
        items.extend(self.other_returned()?.map(|other| {
            let kind = ast::SelectItemQualifiedWildcardKind::ObjectName(vec![other].into());
            ast::SelectItem::QualifiedWildcard(kind, ast::WildcardAdditionalOptions::default())
        }));
        Ok(self.query(items))
    }

    /// Returns the query of some columns of all rows of some times, and its parameters.
    pub(super) fn all_within(
        &self,
        names: &[String],
        times: TimeRange,
    ) -> (Statement, [ScalarValue; 2]) {
        let within = within_parameters(self.table.time_name());
        let all = Changed { selection: Some(&within), others: &[], ..self.clone() };
        (all.rows(names), [times.min, times.max].map(|time| time_value(&self.table, time)))
    }

    /// Returns the query of some expressions over the rows.
    pub(super) fn query(&self, items: Vec<ast::SelectItem>) -> Statement {
        let mut relations = vec![self.relation.clone()];
        relations.extend_from_slice(self.others);
        select_from_all(relations, self.selection.cloned(), items)
    }

    fn items(
        &self,
        names: &[String],
        assignments: &Assignments,
        assigned: usize,
    ) -> Vec<ast::SelectItem> {
        let own_name = (!self.others.is_empty()).then(|| self.name());
        let item = |(at, name): (usize, &String)| {
            let found = assignments.all.iter().find(|(other, _)| at < assigned && other == name);
            let expr = match (found, &own_name) {
                (Some((_, expr)), _) => expr.clone(),
                // Other tables may have such a column too.
                (None, Some(table)) => {
                    ast::Expr::CompoundIdentifier(vec![table.clone(), quoted(name)])
                }
                (None, None) => ast::Expr::Identifier(quoted(name)),
            };
            ast::SelectItem::ExprWithAlias { expr, alias: ast::Ident::new(format!("c{at}")) }
        };
        names.iter().enumerate().map(item).collect()
    }
}

impl Assignments {
    /// Reads what SET assigns. Where a key column gets the value that it has, as `keeps` tells, nothing is assigned.
    ///
    /// # Errors
    /// 42703 for a column that is not there, 42601 for one that is named twice.
    pub fn of(
        table: &TableSchema,
        assignments: &[ast::Assignment],
        keeps: impl Fn(&str, &ast::Expr) -> bool,
    ) -> Result<Self> {
        let mut found = Self::default();
        for (name, value) in &pairs(assignments)? {
            let name = parts(name)?.pop().unwrap_or_default();
            if matches!(value, ast::Expr::Function(call) if makes_rows(call)) {
                return Err(Error::unsupported("a function that chooses rows, in UPDATE"));
            }
            if found.names(&name) {
                let message = format!("multiple assignments to same column \"{name}\"");
                return Err(Error::new("42601", message));
            }
            let Some(column) = table.column(&name) else {
                let table = &table.name;
                let message = format!("column \"{name}\" of relation \"{table}\" does not exist");
                return Err(Error::new("42703", message));
            };
            match column.kind {
                ColumnKind::Time | ColumnKind::Tag if keeps(&name, value) => continue,
                ColumnKind::Time => found.has_time = true,
                ColumnKind::Tag => found.has_tags = true,
                ColumnKind::Field(_) => {}
            }
            check_generated(table, &name, is_default(value))?;
            found.all.push((name, assigned(value, column)?));
        }
        check_assignments(table, &found).map(|()| found)
    }

    pub(super) fn names(&self, column: &str) -> bool {
        self.all.iter().any(|(name, _)| name == column)
    }

    /// Returns whether rows get another time or series.
    pub(crate) fn moves(&self) -> bool {
        self.has_time || self.has_tags
    }
}

/// Returns `time >= $1 AND time <= $2`.
fn within_parameters(time: &str) -> ast::Expr {
    let compared = |op, name: &str| ast::Expr::BinaryOp {
        left: Box::new(ast::Expr::Identifier(ast::Ident::with_quote('"', time))),
        op,
        right: Box::new(ast::Expr::value(ast::Value::Placeholder(name.to_owned()))),
    };
    ast::Expr::BinaryOp {
        left: Box::new(compared(ast::BinaryOperator::GtEq, "$1")),
        op: ast::BinaryOperator::And,
        right: Box::new(compared(ast::BinaryOperator::LtEq, "$2")),
    }
}

/// Returns what a column is to get: its default for DEFAULT, a parameter in the column's type.
fn assigned(value: &ast::Expr, column: &Column) -> Result<ast::Expr> {
    let is_parameter = matches!(value, ast::Expr::Value(value)
        if matches!(value.value, ast::Value::Placeholder(_)));
    let data_type = values::declared::field(column).data_type().clone();
    match value {
        value if is_default(value) => Ok(with_all_digits(&defaults::expression(column)?, column)),
        value if column.exact_type.is_some() => Ok(with_all_digits(value, column)),
        value if is_parameter => {
            let sql_type = values::types::sql_type(&data_type);
            Ok(sql_type.map_or_else(|| value.clone(), |of| cast_to(value.clone(), of)))
        }
        value => Ok(value.clone()),
    }
}
