//! Casts: those that the user wrote, and those that a signature or a common type implies.

use datafusion::sql::sqlparser::ast;
use sql::ast::bare;
use typing::{ANY, SqlType, TypeModifier, UNKNOWN};
use values::pg_type as pg;

use crate::deparser::{Deparser, require};
use crate::layout::text;
use crate::literals::spelled;
use crate::types::{common, is_supported};
use crate::value::{Shape, Value, types_of};

impl Deparser<'_> {
    pub(crate) fn type_name(&self, ty: &SqlType) -> Option<String> {
        require(is_supported(ty))?;
        Some(self.catalog.type_name(ty)? + if ty.is_array() { "[]" } else { "" })
    }

    pub(crate) fn written_type(&self, written: &ast::DataType) -> Option<SqlType> {
        let text = sql::written::exact_text(written);
        let ty = self.catalog.type_named(&text).filter(|_| !text.ends_with("[][]"))?;
        let list = text.split(['(', ')']).nth(1).into_iter().flat_map(|list| list.split(','));
        let numbers: Vec<i32> = list.map(|one| one.trim().parse().ok()).collect::<Option<_>>()?;
        let modifier = match (ty.base, numbers.as_slice()) {
            (pg::BPCHAR, []) if text.starts_with("CHAR") => TypeModifier::Length(1),
            (pg::BIT, []) if text.starts_with("BIT") => TypeModifier::Bits(1),
            (_, []) => ty.modifier,
            (pg::BIT | pg::VARBIT, [length]) => TypeModifier::Bits(u32::try_from(*length).ok()?),
            (pg::BPCHAR | pg::VARCHAR, [length]) => TypeModifier::Length(*length),
            (pg::NUMERIC, [precision @ ..=1_000]) => TypeModifier::Digits(*precision, 0),
            (pg::NUMERIC, [precision @ ..=1_000, scale]) => {
                TypeModifier::Digits(*precision, *scale)
            }
            (pg::TIME | pg::TIMESTAMP | pg::TIMESTAMPTZ, [digits]) => {
                TypeModifier::SecondDigits(*digits)
            }
            _ => return None,
        };
        Some(SqlType { modifier, ..ty })
    }

    pub(crate) fn written_cast(&mut self, tree: &ast::Expr, to: &SqlType) -> Option<Value> {
        match bare(tree) {
            ast::Expr::Array(ast::Array { elem, named: _ }) if to.is_array() => {
                self.array_of(elem, to)
            }
            other => {
                let value = self.expr(other)?;
                self.cast(value, to)
            }
        }
    }

    /// Writes a cast, unless it changes nothing.
    pub(crate) fn cast(&self, value: Value, to: &SqlType) -> Option<Value> {
        let (value, has_modifier) = (self.assigned(value, to)?, to.modifier != TypeModifier::None);
        match &value.shape {
            Shape::Constant(constant) if has_modifier && value.ty == to.unmodified() => {
                let text =
                    text![spelled(constant.as_deref(), &value.ty).0, "::", self.type_name(to)?];
                Some(Value::new(text, to.clone(), Shape::Conversion))
            }
            _ if value.ty == *to => Some(value),
            _ => self.conversion(value, to),
        }
    }

    fn conversion(&self, value: Value, to: &SqlType) -> Option<Value> {
        let is_call = !to.is_array()
            && (to.modifier != TypeModifier::None
                || value.ty.base != to.base
                    && self.catalog.has_cast_function([value.ty.base, to.base]));
        let is_open = value.shape.is_enclosed_in(&Shape::Conversion);
        let shape = match (is_call, is_open) {
            (true, _) => Shape::Conversion,
            (false, true) => Shape::Open,
            (false, false) => Shape::Closed,
        };
        let operand = value.text.enclosed_if(is_open || !self.style.is_pretty);
        Some(Value::new(text![operand, "::", self.type_name(to)?], to.clone(), shape))
    }

    /// Gives an untyped literal a type. Other values are converted without a written cast.
    pub(crate) fn assigned(&self, value: Value, to: &SqlType) -> Option<Value> {
        match &value.shape {
            Shape::Constant(text) if value.ty.is(UNKNOWN) => {
                self.constant(text.as_deref(), &to.unmodified())
            }
            _ => Some(value),
        }
    }

    /// Writes the implicit cast to the type of a place.
    pub(crate) fn coerced(&self, value: Value, to: &SqlType) -> Option<Value> {
        let to = to.unmodified();
        if to.is(ANY) || value.ty.unmodified() == to {
            return Some(value);
        }
        self.cast(value, &to)
    }

    /// Brings values to their common type.
    pub(crate) fn unified(&self, values: Vec<Value>) -> Option<(Vec<Value>, SqlType)> {
        let ty = common(&types_of(&values))?;
        Some((values.into_iter().map(|value| self.coerced(value, &ty)).collect::<Option<_>>()?, ty))
    }
}
