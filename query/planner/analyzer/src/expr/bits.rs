//! `text::bit(n)::integer`, the one use of the type `bit` that there is.

use datafusion::sql::sqlparser::ast;
use typing::SqlType;
use values::error::Result;
use values::pg_type::{INT4, INT8};

use crate::analyzer::Analyzer;
use crate::typed::Typed;

impl Analyzer<'_> {
    /// Returns the number of an operand, if that casts a string to no more bits than an integer type has.
    pub(super) fn integer_of_bits(
        &mut self,
        mut tree: &ast::Expr,
        to: &SqlType,
    ) -> Result<Option<Typed>> {
        while let ast::Expr::Nested(inner) = tree {
            tree = inner;
        }
        let ast::Expr::Cast {
            expr,
            data_type: ast::DataType::Bit(Some(count)),
            kind: _,
            array: false,
            format: None,
        } = tree
        else {
            return Ok(None);
        };
        let width = match count {
            1..=32 if to.is(INT4) => "32",
            1..=64 if to.is(INT8) => "64",
            _ => return Ok(None),
        };
        let text = self.expr(expr)?;
        if !text.ty.form.is_string() && !text.ty.is_unknown() {
            return Ok(None);
        }
        let arguments = vec![text, Typed::quoted(&count.to_string()), Typed::quoted(width)];
        self.expand("__integer_of_bits($1::text, $2::bigint, $3::bigint)", arguments).map(Some)
    }
}
