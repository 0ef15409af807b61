//! Decides which values are compared by keys, because their forms compare otherwise than their types.

use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::{Expr, lit};
use expressions::functions::keys::{ADDRESS, BLANK_PADDED, ByKey, DOCUMENT, OF_EXTENSION};
use model::extension_type::ExtensionType;
use typing::{ENUM, RECORD, SqlType};
use values::error::Result;
use values::pg_type as pg;

use super::Choice;
use crate::analyzer::Analyzer;
use crate::typed::Typed;

/// Calls a function of keys for values of a type, or for their arrays.
pub(crate) fn by_key(function: ByKey, mut arguments: Vec<Expr>, ty: &SqlType) -> Expr {
    add_hints(ty, &mut arguments);
    function.call(arguments)
}

pub(crate) fn key_of(value: Typed) -> Typed {
    Typed::of_form(by_key(ByKey::Key, vec![value.expr], &value.ty), DataType::Binary)
}

fn keyed_extension(ty: &SqlType) -> Option<ExtensionType> {
    ty.extension_type().filter(|own| own.has_keys())
}

/// Returns whether a type is or contains one whose equal values have several spellings, such as a range.
pub(crate) fn has_keyed_extension(ty: &SqlType) -> bool {
    keyed_extension(ty).is_some()
        || ty
            .element()
            .record_fields()
            .iter()
            .flatten()
            .any(|(_, field)| has_keyed_extension(field))
}

fn add_hints(ty: &SqlType, hints: &mut Vec<Expr>) {
    let ty = ty.element();
    if let Some(own) = keyed_extension(&ty) {
        hints.push(lit(format!("{OF_EXTENSION}{own}")));
    } else if ty.form == DataType::Utf8 {
        hints.push(lit(match ty.base {
            pg::JSONB => DOCUMENT,
            pg::INET | pg::CIDR => ADDRESS,
            pg::BPCHAR => BLANK_PADDED,
            _ => ty.labels.as_deref().unwrap_or_default(),
        }));
    }
    ty.record_fields().iter().flatten().for_each(|(_, field)| add_hints(field, hints));
}

impl Analyzer<'_> {
    /// Returns whether the values of a type need keys as elements of an array.
    pub(crate) fn has_element_keys(&self, ty: &SqlType) -> bool {
        match ty.element().form {
            DataType::Interval(_) => true,
            DataType::Utf8 if values::address::is_ip(ty.base) || keyed_extension(ty).is_some() => {
                true
            }
            DataType::Struct(_) if ty.fields.is_some() => true,
            DataType::Utf8 | DataType::Struct(_) => {
                matches!(ty.base, pg::BPCHAR | pg::JSONB | ENUM | RECORD)
            }
            _ => false,
        }
    }

    /// Returns whether a type is a record, an array, a range or the like that needs keys. Other
    /// values have faster ones.
    pub(crate) fn has_nested_keys(&self, ty: &SqlType) -> bool {
        (ty.form.is_nested() || keyed_extension(ty).is_some()) && self.has_element_keys(ty)
    }

    /// Gives values and arrays of one dimension a common type of elements, if those need keys.
    pub(crate) fn with_keyed_elements(&mut self, values: &[Typed]) -> Result<Option<Vec<Typed>>> {
        let fits = |value: &Typed| {
            value.ty.dimensions() < 2
                && value.ty.base == values[0].ty.base
                && self.has_element_keys(&value.ty)
        };
        if !values.iter().all(fits) {
            return Ok(None);
        }
        let elements =
            values.iter().map(|value| Typed::null_of(value.ty.element())).collect::<Result<_>>()?;
        let (_, element) = self.unify(elements, Choice::List("ARRAY"))?;
        let array = element.clone().array();
        values
            .iter()
            .map(|value| {
                self.convert(value.clone(), if value.ty.is_array() { &array } else { &element })
                    .map(Some)
            })
            .collect()
    }

    /// Replaces values, and the elements of arrays, by what they are compared by.
    pub(crate) fn element_keys(&mut self, values: Vec<Typed>) -> Result<Vec<Typed>> {
        let values = self.with_addresses(values)?;
        let values = self.with_extension_type(values)?;
        let mut values = self.with_tids(values)?;
        if values.iter().any(|value| value.ty.base == pg::BPCHAR) {
            let texts = |value: Typed| match value.ty.base {
                pg::BPCHAR | pg::VARCHAR => self.each_element(value, &|own, one| {
                    Ok(own.trimmed(one)?.with_type(own.usual(pg::TEXT)))
                }),
                _ => Ok(value),
            };
            values = values.into_iter().map(texts).collect::<Result<_>>()?;
        }
        let Some(values) = self.with_keyed_elements(&values)? else {
            let values = self.with_one_time_form(values)?;
            return self.numeric_keys(values);
        };
        let keys = |value: Typed| match value.ty.is_array() {
            true => Typed::of_form(
                by_key(ByKey::Elements, vec![value.expr], &value.ty),
                DataType::new_list(DataType::Binary, true),
            ),
            false => key_of(value),
        };
        Ok(values.into_iter().map(keys).collect())
    }

    /// Reads the texts beside a `tid` as such. A table that is made of a query holds a `ctid` as a text.
    pub(super) fn with_tids(&mut self, values: Vec<Typed>) -> Result<Vec<Typed>> {
        if values.iter().all(|value| value.ty.base != pg::TID) {
            return Ok(values);
        }
        let tid = self.usual(pg::TID);
        let read = |value: Typed| match value.ty.base {
            pg::TEXT | pg::VARCHAR => {
                self.each_element(value, &|own, text| own.convert(text, &tid))
            }
            _ => Ok(value),
        };
        values.into_iter().map(read).collect()
    }

    /// Makes all timestamps and their arrays wide, if one of them is.
    pub(crate) fn with_one_time_form(&mut self, values: Vec<Typed>) -> Result<Vec<Typed>> {
        use values::moment::{is_wide, wide_form};
        if !values.iter().any(|value| is_wide(&value.ty.element().form)) {
            return Ok(values);
        }
        let widened = |value: Typed| match value.ty.base {
            pg::TIMESTAMP | pg::TIMESTAMPTZ => {
                self.convert(value.clone(), &SqlType::of_form(wide_form(&value.ty.form)))
            }
            _ => Ok(value),
        };
        values.into_iter().map(widened).collect()
    }
}
