//! Which arguments a function of the Toolkit takes, and how they get the types of its parameters.
//!
//! There are no range types, so a `tstzrange` exists only where it is written as the bounds of a
//! counter.

use datafusion::sql::sqlparser::ast;
use model::sqlstate::INVALID_TEXT_REPRESENTATION;
use toolkit::{Function, Type, overloads, summary_kind};
use typing::SqlType;
use values::error::{Error, Result};
use values::pg_type as pg;

use crate::analyzer::Analyzer;
use crate::typed::Typed;

const RANGE: &str = "tstzrange";

/// Returns whether a function takes arguments that stand in their places.
pub(super) fn fit(function: &Function, arguments: &[Typed]) -> bool {
    arguments.len() == function.types.len()
        && arguments.iter().zip(&function.types).all(|(value, ty)| match ty {
            Type::Summary(_) if value.ty.is_unknown() => value.is_null(),
            _ => takes(*ty, &value.ty),
        })
}

fn takes(wanted: Type, ty: &SqlType) -> bool {
    match wanted {
        _ if ty.is_unknown() => true,
        Type::Key | Type::Any => true,
        Type::Integer => ty.form.is_integer(),
        Type::Number => ty.is_number(),
        Type::Text => ty.form.is_string(),
        Type::Time => matches!(ty.oid(), pg::TIMESTAMPTZ | pg::TIMESTAMP | pg::DATE),
        Type::Interval | Type::End => ty.oid() == pg::INTERVAL,
        Type::Bounds => takes(Type::Array(&Type::Time), ty),
        Type::Summary(kind) => summary_kind(&ty.form) == Some(kind),
        Type::Array(wanted) => ty.item().is_some_and(|item| takes(*wanted, &item)),
        Type::Boolean | Type::Record(_) | Type::Set(_) => false,
    }
}

fn malformed_range() -> Error {
    Error::new(INVALID_TEXT_REPRESENTATION, "malformed range of times")
        .hint("write '[start, end)' or tstzrange(start, end)")
}

impl Analyzer<'_> {
    pub(super) fn toolkit_arguments(
        &mut self,
        function: &Function,
        written: Vec<Typed>,
    ) -> Result<Vec<Typed>> {
        let mut arguments: Vec<Typed> = Vec::new();
        for (value, ty) in written.into_iter().zip(&function.types) {
            let wanted = SqlType::of_form(ty.form(self.zone.arrow()));
            let value = match (ty, arguments.last()) {
                _ if value.is_null() && !value.is_parameter() => Typed::null_of(wanted.clone())?,
                (Type::End, Some(start)) => {
                    let interval = self.convert(value, &self.usual(pg::INTERVAL))?;
                    let start = self.copy(start)?;
                    self.operator(start, "+", interval)?
                }
                (Type::Bounds, _) if value.is_parameter() => {
                    return Err(Error::unsupported("a range as a parameter")
                        .hint("write tstzrange($1, $2)"));
                }
                (Type::Bounds, _) if value.is_quoted() => {
                    self.range_literal(value.text().unwrap_or_default())?
                }
                (Type::Key, _) => self.distinct_key(value)?,
                (Type::Any, _) => self.cast(value, &ast::DataType::Text)?,
                _ => value,
            };
            arguments.push(match value.ty.form == wanted.form && !value.ty.is_unknown() {
                true => value,
                false => self.convert_exactly(value, &wanted)?,
            });
        }
        Ok(arguments)
    }

    /// Analyzes an argument that is written as a `tstzrange`, if the function takes bounds.
    pub(crate) fn written_bounds(
        &mut self,
        called: &str,
        tree: &ast::Expr,
    ) -> Result<Option<Typed>> {
        if !overloads(called).iter().any(|function| function.types.contains(&Type::Bounds)) {
            return Ok(None);
        }
        match crate::expr::bare(tree) {
            ast::Expr::Cast { expr, data_type, kind: _, array: _, format: None }
                if data_type.to_string().eq_ignore_ascii_case(RANGE) =>
            {
                self.expr(expr).map(Some)
            }
            ast::Expr::Function(call) => {
                let found = sql::ast::call(call).filter(|(name, _)| name == RANGE);
                let (ends, brackets) = match found.as_ref().map(|(_, all)| all.as_slice()) {
                    Some(&[start, end]) => ([start, end], Some("[)")),
                    Some(&[start, end, brackets]) => {
                        ([start, end], sql::ast::literal_text(brackets))
                    }
                    _ => return Ok(None),
                };
                let ends = self.exprs(ends)?;
                self.half_open_range(ends, brackets.unwrap_or_default()).map(Some)
            }
            _ => Ok(None),
        }
    }

    fn range_literal(&mut self, text: &str) -> Result<Typed> {
        let mut inner = text.trim().chars();
        let brackets: String = [inner.next(), inner.next_back()].into_iter().flatten().collect();
        let (start, end) = inner.as_str().split_once(',').ok_or_else(malformed_range)?;
        let ends = [start, end].map(|end| match end.trim().trim_matches('"') {
            "" => Typed::null(),
            time => Typed::quoted(time),
        });
        self.half_open_range(ends.into(), &brackets)
    }

    /// Returns the array of the first time in a range and the first after it.
    fn half_open_range(&mut self, ends: Vec<Typed>, brackets: &str) -> Result<Typed> {
        let text = match brackets {
            "[)" => "ARRAY[$1, $2]",
            "[]" => "ARRAY[$1, $2 + interval '1 microsecond']",
            "()" => "ARRAY[$1 + interval '1 microsecond', $2]",
            "(]" => "ARRAY[$1 + interval '1 microsecond', $2 + interval '1 microsecond']",
            _ => return Err(malformed_range()),
        };
        let time = SqlType::of_form(Type::Time.form(self.zone.arrow()));
        let ends = ends.into_iter().map(|end| self.convert_exactly(end, &time));
        let ends = ends.collect::<Result<_>>()?;
        self.expand(text, ends)
    }

    /// Returns a text that equal values share, whatever the session's zone.
    // FORMAT: docs/formats/summaries.md, v1
    fn distinct_key(&mut self, value: Typed) -> Result<Typed> {
        let text = match value.ty.oid() {
            pg::NUMERIC if !value.ty.form.is_integer() => "trim_scale($1)::text",
            // Adding zero removes the sign of a zero.
            pg::FLOAT4 | pg::FLOAT8 => "($1::float8 + 0.0::float8)::text",
            pg::TIMESTAMPTZ => "($1 AT TIME ZONE 'UTC')::text",
            pg::INTERVAL => "date_part('epoch', $1)::text",
            pg::BYTEA => "encode($1, 'hex')",
            _ => "$1::text",
        };
        self.expand(text, vec![value])
    }
}
