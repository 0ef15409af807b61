//! `int2vector` and `oidvector`, the catalog's arrays whose subscripts begin at 0 and that read as `1 2`.

use typing::SqlType;
use values::error::{Error, Result};

use crate::analyzer::Analyzer;
use crate::errors::no_cast;
use crate::typed::Typed;

impl Analyzer<'_> {
    /// Casts a string or an array.
    pub(super) fn cast_to_vector(&mut self, value: Typed, to: &SqlType) -> Result<Typed> {
        let array = match value.text().filter(|_| !value.is_parameter()) {
            Some(text) => {
                let numbers = text.split_whitespace().map(|one| self.input(one, &to.element()));
                let numbers = numbers.collect::<Result<_>>()?;
                self.array_of(numbers, to.element())?
            }
            None if value.ty.is_array() => value,
            None if value.ty.form.is_string() || value.ty.is_unknown() => self
                .expand(r"array_remove(regexp_split_to_array($1::text, '\s+'), '')", vec![value])?,
            None => return Err(no_cast(&value.ty, to)),
        };
        let array = self.cast_as(array, to.element().array())?;
        Ok(Typed::new(array.expr, SqlType::new(to.base, array.ty.form)))
    }

    /// Computes a function of the subscripts of a vector, or of an array of vectors; `None` for any other.
    pub(crate) fn vector_call(&mut self, name: &str, arguments: &[Typed]) -> Result<Option<Typed>> {
        let Some(Typed { ty, .. }) = arguments.first() else { return Ok(None) };
        let text = match (name, arguments.len()) {
            ("cardinality", 1) if ty.has_vectors() => "own.array_length($1)::integer",
            ("array_ndims", 1) if ty.has_vectors() => "array_lower($1, 1)",
            ("array_dims", 1) if ty.has_vectors() => "'[1:' || array_upper($1, 1) || ']'",
            _ if !ty.is_from_zero() => return Ok(None),
            ("array_lower", 2) => "(array_length($1, $2) * 0)::integer",
            ("array_upper", 2) => "(array_length($1, $2) - 1)::integer",
            ("array_dims", 1) => "'[0:' || array_upper($1, 1) || ']'",
            ("array_position", _) if self.is_in_template() => return Ok(None),
            ("array_position", 2) => "(array_position($1, $2) - 1)::integer",
            ("array_position", 3) => "(array_position($1, $2, $3 + 1) - 1)::integer",
            ("array_positions", _) => {
                return Err(Error::unsupported("array_positions of a vector"));
            }
            _ => return Ok(None),
        };
        self.expand(text, arguments.to_vec()).map(Some)
    }
}
