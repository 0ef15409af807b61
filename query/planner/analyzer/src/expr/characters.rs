//! The blanks of `char(n)` and the length of `name`.
//!
//! Columns and casts hold a `char(n)` without its last blanks, and its type has `n`. It gets them
//! where they can be seen, or where it meets values of another width.

use datafusion::logical_expr::lit;
use expressions::functions::characters::{NAME, PADDED};
use typing::{BPCHAR, Detail, SqlType};
use values::error::Result;
use values::quoting::truncated;

use super::plain_cast;
use crate::analyzer::Analyzer;
use crate::typed::Typed;

impl Analyzer<'_> {
    /// Returns a string without the blanks at its end.
    pub(super) fn trimmed(&self, value: Typed) -> Result<Typed> {
        let expr = match value.text() {
            Some(text) => lit(text.trim_end_matches(' ')),
            None => plain_cast(self.implementation("rtrim", vec![value.clone()])?, &value.ty.form),
        };
        Ok(Typed::new(expr, value.ty))
    }

    /// Returns whether a type is a `char` whose values hold their blanks.
    pub(crate) fn has_blanks(&self, ty: &SqlType) -> bool {
        !self.is_in_template() && ty.oid() == BPCHAR && ty.detail == Detail::None
    }

    /// Gives a `char(n)` its blanks, also within an array. Any other value stays as it is.
    pub(crate) fn padded(&mut self, value: Typed) -> Result<Typed> {
        let (Detail::Width(width), false) = (value.ty.detail, self.is_in_template()) else {
            return Ok(value);
        };
        self.each_element(value, &|own, one| {
            let both = vec![one, Typed::literal(i64::from(width))];
            Ok(own.implementation(PADDED, both)?.with_type(own.usual(BPCHAR)))
        })
    }

    /// Makes a `char`, or an array of them, one with the width of a type, or with its own blanks.
    pub(super) fn with_width(&mut self, value: Typed, to: &SqlType) -> Result<Typed> {
        if value.ty.detail == to.detail || value.is_null() {
            return Ok(value);
        }
        let Detail::Width(width) = to.detail else { return self.padded(value) };
        self.each_element(value, &|own, one| own.cut(one, width, to.element()))
    }

    /// Casts a string to `varchar(n)` or `char(n)`.
    pub(super) fn cut(&self, value: Typed, width: u32, ty: SqlType) -> Result<Typed> {
        let start = self.implementation("left", vec![value, Typed::literal(i64::from(width))])?;
        let start = plain_cast(start, &ty.form);
        Ok(match ty.base == BPCHAR {
            true => self.trimmed(Typed::new(start, ty.with_detail(Detail::Width(width))))?,
            false => Typed::new(start, ty),
        })
    }

    /// Prepares the arguments of one of PostgreSQL's functions. Those of type `text` are converted already.
    pub(crate) fn with_blanks(&mut self, name: &str, arguments: Vec<Typed>) -> Result<Vec<Typed>> {
        let prepare = |value: Typed| match name {
            _ if value.ty.base != BPCHAR => Ok(value),
            "char_length" | "character_length" | "length" => self.text_of(value),
            // With DISTINCT, the argument must be the very key of ORDER BY.
            "array_agg" | "count" | "json_agg" | "jsonb_agg" | "max" | "min" => Ok(value),
            _ => self.padded(value),
        };
        arguments.into_iter().map(prepare).collect()
    }

    /// Truncates a value that has become a `name`, unless it names an object that exists.
    pub(super) fn as_name(&mut self, mut value: Typed) -> Result<Typed> {
        self.is_specific |= value.is_parameter();
        if !value.is_constant() {
            value.expr = self.implementation(NAME, vec![value.clone()])?.expr;
        } else if let Some(long) = value.text().filter(|text| truncated(text) != *text) {
            self.is_specific = true;
            if !self.catalog.has_long_name(long) {
                value.expr = lit(truncated(long));
            }
        }
        Ok(value)
    }
}
