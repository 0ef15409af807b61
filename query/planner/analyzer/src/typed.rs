//! An expression with its type.

use bigdecimal::BigDecimal;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, lit};
use datafusion::sql::sqlparser::tokenizer::Location;
use typing::{SqlType, UNKNOWN};
use values::error::Result;

#[derive(Clone, Debug)]
pub(crate) struct Typed {
    pub(crate) expr: Expr,
    pub(crate) ty: SqlType,
    pub(crate) origin: Origin,
}

/// Where a value comes from, as far as that decides how it becomes one of another type.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Origin {
    Computed,
    /// A literal in quotes, which is read as the type that its place gives it; where it begins, if it is in
    /// the statement's own text.
    Quoted(Option<Location>),
    /// A number that is written out, with all its digits.
    Number(Box<BigDecimal>),
    /// A parameter. Its value never decides a type: a statement is described before it has one.
    Parameter(usize),
}

impl Typed {
    pub(crate) fn new(expr: Expr, ty: SqlType) -> Self {
        Self { expr, ty, origin: Origin::Computed }
    }

    pub(crate) fn of_form(expr: Expr, form: DataType) -> Self {
        Self::new(expr, SqlType::of_form(form))
    }

    pub(crate) fn boolean(expr: Expr) -> Self {
        Self::of_form(expr, DataType::Boolean)
    }

    pub(crate) fn literal(value: impl Into<ScalarValue>) -> Self {
        let value = value.into();
        let form = value.data_type();
        Self::of_form(Expr::Literal(value, None), form)
    }

    pub(crate) fn quoted(text: &str) -> Self {
        Self {
            expr: lit(text),
            ty: SqlType::new(UNKNOWN, DataType::Utf8),
            origin: Origin::Quoted(None),
        }
    }

    pub(crate) fn null() -> Self {
        Self::literal(ScalarValue::Null)
    }

    pub(crate) fn null_of(ty: SqlType) -> Result<Self> {
        Ok(Self::new(Expr::Literal(ScalarValue::try_new_null(&ty.form)?, None), ty))
    }

    #[must_use]
    pub(crate) fn with_type(self, ty: SqlType) -> Self {
        Self { ty, ..self }
    }

    /// Returns the text of a constant that is one.
    pub(crate) fn text(&self) -> Option<&str> {
        self.expr.as_literal()?.try_as_str()?
    }

    /// Returns whether it is the constant NULL, of any type.
    pub(crate) fn is_null(&self) -> bool {
        self.expr.as_literal().is_some_and(ScalarValue::is_null)
    }

    /// Returns whether it is a literal, or stands for one.
    pub(crate) fn is_constant(&self) -> bool {
        matches!(self.expr, Expr::Literal(..) | Expr::Placeholder(_))
    }

    pub(crate) fn is_quoted(&self) -> bool {
        matches!(self.origin, Origin::Quoted(_))
    }

    /// Returns whether it is a parameter whose value is not known.
    pub(crate) fn is_slot(&self) -> bool {
        self.is_parameter() && self.expr.as_literal().is_none()
    }

    pub(crate) fn is_parameter(&self) -> bool {
        matches!(self.origin, Origin::Parameter(_))
    }
}
