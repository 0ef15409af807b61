//! The USING clauses of a change of types, which compute some columns from the old row.

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, DataType, ExactNumberInfo, Expr, SelectItem, SetExpr, Value,
};
use model::{ColumnId, TableSchema};
use sql::ast::{of_query, quoted};
use sql::fragment::Fragment;
use sql::marks::split_mark;
use sql::parser::fold;
use sql::statement::Statement;
use values::error::Result;

/// The expression of each column that a change of a table converts.
#[derive(Clone, Copy, Debug)]
pub struct UsingClauses<'a>(&'a [(ColumnId, Expr)]);

impl<'a> UsingClauses<'a> {
    /// Those of a change that converts no column.
    pub const NONE: Self = Self(&[]);

    /// Wraps the list of [`super::RowsChange::Keep`].
    pub fn new(expressions: &'a [(ColumnId, Expr)]) -> Self {
        Self(expressions)
    }

    /// Returns whether no column is converted.
    pub fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether a column is converted.
    pub fn converts(self, column: ColumnId) -> bool {
        self.expression(column).is_some()
    }

    /// Returns whether a column surely gets the value that it had under its old name, with so many
    /// decimal places.
    pub fn keeps_value(self, column: ColumnId, old_name: &str, scale: Option<u32>) -> bool {
        self.expression(column).is_none_or(|value| is_identity(value, old_name, scale))
    }

    /// Returns the query that makes the rows of a new definition. `from` has those of the old one.
    ///
    /// # Errors
    /// 42601 if `from` is no item of FROM.
    pub fn select(
        self,
        from: &Fragment,
        old: &TableSchema,
        new: &TableSchema,
    ) -> Result<Statement> {
        let defined = new.as_defined().unwrap_or_default();
        let columns = defined.columns.iter().map(|column| (column.id, column.name.as_str()));
        let item = |(column, name): (ColumnId, &str)| {
            let alias = quoted(name);
            let stored = || old.column(name).map(|_| Expr::Identifier(alias.clone()));
            let expr = self.expression(column).cloned().or_else(stored)?;
            Some(SelectItem::ExprWithAlias { expr, alias })
        };
        let mut query = from.clause("SELECT 1 FROM {0}").query()?;
        if let SetExpr::Select(select) = query.body.as_mut() {
            select.projection = columns.filter_map(item).collect();
        }
        Ok(of_query(query))
    }

    fn expression(self, column: ColumnId) -> Option<&'a Expr> {
        self.0.iter().find(|(id, _)| *id == column).map(|(_, value)| value)
    }
}

/// Returns whether an expression surely has the value of a column with so many decimal places.
fn is_identity(value: &Expr, column: &str, scale: Option<u32>) -> bool {
    use BinaryOperator::{Minus, Multiply, Plus};
    match split_mark(value).1 {
        Expr::Identifier(name) => fold(name) == column,
        Expr::Nested(inner) => is_identity(inner, column, scale),
        Expr::Cast { expr, data_type, .. } => {
            keeps_places(data_type, scale) && is_identity(expr, column, scale)
        }
        Expr::BinaryOp { left, op: op @ (Plus | Minus | Multiply), right } => {
            let Expr::Value(constant) = right.as_ref() else { return false };
            let neutral = if *op == Multiply { "1" } else { "0" };
            matches!(&constant.value, Value::Number(number, _) if number.trim_end_matches(".0") == neutral)
                && is_identity(left, column, scale)
        }
        _ => false,
    }
}

/// Returns whether a cast rounds no number with so many decimal places.
fn keeps_places(to: &DataType, scale: Option<u32>) -> bool {
    use DataType::{
        BigInt, Decimal, Double, DoublePrecision, Float8, Int, Int4, Int8, Integer, Numeric,
    };
    use ExactNumberInfo::PrecisionAndScale;
    match to {
        Double(_) | DoublePrecision | Float8 => true,
        Numeric(PrecisionAndScale(_, places)) | Decimal(PrecisionAndScale(_, places)) => {
            scale.is_some_and(|scale| i64::from(scale) <= *places)
        }
        Int(_) | Int4(_) | Int8(_) | Integer(_) | BigInt(_) | Numeric(_) | Decimal(_) => {
            scale == Some(0)
        }
        _ => false,
    }
}
