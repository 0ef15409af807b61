//! Converts arrays. Arrow casts forms alone, so most arrays are converted element by element, as single values are.

use datafusion::logical_expr::{Volatility, ident};
use expressions::functions::each_element::{self, ELEMENT};
use typing::{ENUM, RECORD, SqlType};
use values::error::Result;
use values::named::{is_reg, reads_otherwise};
use values::numeric::arrays::can_cast;
use values::pg_type as pg;

use super::conversions::{plain_cast, with_elements};
use super::numerics::free_cast;
use crate::analyzer::Analyzer;
use crate::errors::no_cast;
use crate::typed::Typed;

impl Analyzer<'_> {
    pub(super) fn convert_array(&mut self, value: Typed, to: &SqlType) -> Result<Typed> {
        let (from, element) = (value.ty.element(), to.element());
        let ty = SqlType { form: with_elements(&value.ty, &element.form), ..to.clone() };
        if from.base == element.base && from.labels == element.labels && from.form == element.form {
            return Ok(Typed::new(value.expr, SqlType { form: value.ty.form, ..ty }));
        }
        if let Some(items) = Self::items(&value).filter(|items| !items.is_empty()) {
            let item = ty.item().unwrap_or(element);
            let items =
                items.into_iter().map(|one| self.convert(one, &item)).collect::<Result<_>>()?;
            return self.array_of(items, item);
        }
        if value.expr.as_literal().is_none() && self.converts_each(&from, &element) {
            let each = self.each_element(value, &|own, one| own.convert_exactly(one, &element))?;
            return Ok(each.with_type(ty));
        }
        // The elements of a value would each be checked and spelled.
        if !(from.form.is_integer() || (from.form.is_string() && element.base == pg::VARCHAR)) {
            self.need_value(&value);
        }
        if !can_cast(&value.ty.form, &ty.form) {
            return Err(no_cast(&value.ty, to));
        }
        // Unlike Arrow's cast, ours matches the fields of records by their places.
        let cast = if ty.fields.is_some() { free_cast } else { plain_cast };
        Ok(Typed::new(cast(value, &ty.form), ty))
    }

    /// Returns whether elements need more than Arrow's cast.
    pub(super) fn converts_each(&self, from: &SqlType, to: &SqlType) -> bool {
        let is_text = from.form.is_string();
        if from.is_unknown() || (from.base == to.base && from.labels == to.labels) {
            return false;
        }
        if matches!(to.base, ENUM | pg::TID)
            || pg::is_always_told(from.base)
            || pg::is_always_told(to.base)
            || (is_text && is_reg(to.base))
            || (reads_otherwise(from.base) && to.form.is_string())
        {
            return true;
        }
        let keeps_values = (from.form.is_integer() && to.is_number())
            || (is_text && matches!(to.base, pg::TEXT | pg::VARCHAR) && !self.has_blanks(from));
        !keeps_values && to.base != RECORD
    }

    /// Returns the array of what `make` gives for each element; of any other value, what it gives for that.
    pub(crate) fn each_element(
        &mut self,
        array: Typed,
        make: &dyn Fn(&mut Self, Typed) -> Result<Typed>,
    ) -> Result<Typed> {
        if !array.ty.is_array() {
            return make(self, array);
        }
        if let Some(items) = Self::items(&array).filter(|items| !items.is_empty()) {
            let items = items
                .into_iter()
                .map(|item| self.each_element(item, make))
                .collect::<Result<_>>()?;
            return self.array(items);
        }
        let from = array.ty.element();
        let body = make(self, Typed::new(ident(ELEMENT), from.clone()))?;
        let lists = with_elements(&array.ty, &from.form);
        let ty = SqlType { form: with_elements(&array.ty, &body.ty.form), ..body.ty };
        let function = each_element::function(body.expr, from.form, self.state)?;
        // It holds the objects and the time of this statement.
        self.is_specific |= function.signature().volatility != Volatility::Immutable;
        Ok(Typed::new(function.call(vec![plain_cast(array, &lists)]), ty))
    }

    /// Replaces a `regclass`, a `tid`, a `char(n)` or the like by its text, also within an array, for a
    /// function that writes it.
    pub(crate) fn with_object_texts(&mut self, value: Typed) -> Result<Typed> {
        match reads_otherwise(value.ty.base) && !value.ty.is_vector() {
            true => self.each_element(value, &Self::text_of),
            false => self.padded(value),
        }
    }
}
