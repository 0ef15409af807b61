//! Casts, operators and comparisons of the types of extensions, and of those that are held like them.

use model::extension_type::{ExtensionType, ShapeModifier};
use model::sqlstate::UNDEFINED_FUNCTION;
use typing::SqlType;
use values::error::{Error, Result};
use values::pg_type::{self as pg, GEOGRAPHY, GEOMETRY, LTREE};

use super::addresses::is_text;
use super::multiranges;
use crate::analyzer::Analyzer;
use crate::calls::Clauses;
use crate::errors::{no_cast, no_operator, refuse};
use crate::typed::Typed;

fn is_of_extension(ty: &SqlType) -> bool {
    // A `citext` has the casts and the operators of a text.
    ty.extension_type().is_some() && !ty.is_array() && ty.base != pg::CITEXT
}

/// Refuses to compare, group, sort or tell apart the values of a type that has no equality.
pub(crate) fn check_equality<'t>(types: impl IntoIterator<Item = &'t SqlType>) -> Result<()> {
    let Some(ty) = types.into_iter().find(|ty| ty.base == pg::POINT) else { return Ok(()) };
    let message = format!("could not identify an equality operator for type {}", ty.name());
    Err(Error::new(UNDEFINED_FUNCTION, message).hint("use its coordinates, or cast it to text"))
}

/// Refuses `<` and its like for those of these types that have no order.
pub(super) fn check_order(values: &[Typed]) -> Result<()> {
    let has_order = |ty: &SqlType| {
        ty.is(LTREE) || ty.is_bits() || ty.extension_type().is_some_and(ExtensionType::has_keys)
    };
    match values.iter().find(|value| is_of_extension(&value.ty) && !has_order(&value.ty)) {
        Some(value) => Err(Error::unsupported(format!("the order of type {}", value.ty.name()))
            .hint("compare its parts or its text")),
        None => Ok(()),
    }
}

impl Analyzer<'_> {
    /// Converts a value to or from one of these types; `None` if its string stays as it is.
    pub(super) fn convert_extension(
        &mut self,
        value: &Typed,
        to: &SqlType,
    ) -> Result<Option<Typed>> {
        if let Some(converted) = self.convert_time_tz(value, to)? {
            return Ok(Some(converted));
        }
        if let Some(converted) = self.convert_to_multirange(value, to)? {
            return Ok(Some(converted));
        }
        if let Some(converted) = self.convert_bits(value, to)? {
            return Ok(Some(converted));
        }
        let has_input = to
            .extension_type()
            .is_some_and(|own| own.is_built_in() || own == ExtensionType::Hstore);
        let name = match (value.ty.oid(), to.oid()) {
            (from, _)
                if has_input && !to.is_array() && (is_text(from) || value.ty.is_unknown()) =>
            {
                let [zone, order] =
                    [self.zone.name(), self.zone.date_order().name()].map(Typed::literal);
                return self.extension_call(
                    "__input",
                    &[Typed::literal(to.base), value.clone(), zone, order],
                );
            }
            (pg::HSTORE, pg::JSON | pg::JSONB) => "hstore_to_json",
            _ if is_of_extension(to) => pg::name(to.base),
            (_, to) if is_text(to) || !is_of_extension(&value.ty) => return Ok(None),
            (GEOMETRY | GEOGRAPHY, pg::BYTEA) => "st_asewkb",
            (GEOMETRY, pg::JSON | pg::JSONB) => "geometry_to_json",
            _ => return Err(no_cast(&value.ty, to)),
        };
        let converted = self.extension_call(name, std::slice::from_ref(value))?;
        self.convert(converted.ok_or_else(|| no_cast(&value.ty, to))?, to).map(Some)
    }

    /// Computes the calls with these types that have no signature of their own; `None` for any other.
    pub(crate) fn derived_extension_call(
        &mut self,
        name: &str,
        arguments: &[Typed],
        clauses: &Clauses,
    ) -> Result<Option<Typed>> {
        match (name, arguments) {
            (_, [first, ..]) if first.ty.is(pg::CITEXT) => {
                self.citext_call(name, arguments, clauses)
            }
            ("min" | "max", [value])
                if value.ty.extension_type().is_some_and(ExtensionType::has_keys) =>
            {
                self.outermost_by_key(name, value, clauses).map(Some)
            }
            (_, [value]) if multiranges::AGGREGATES.contains(&name) => {
                self.range_aggregate(name, value, clauses)
            }
            _ if clauses.has_any() => Ok(None),
            ("skeys" | "svals" | "each", [pairs])
                if pairs.ty.is(pg::HSTORE) || pairs.is_quoted() =>
            {
                let array = match name {
                    "skeys" => "akeys($1)",
                    "svals" => "avals($1)",
                    _ => "hstore_to_json($1)",
                };
                let array = self.expand(array, vec![pairs.clone()])?;
                self.function(if name == "each" { "json_each_text" } else { "unnest" }, vec![array])
                    .map(Some)
            }
            (_, [bits, ..]) if bits.ty.is_bits() => self.bits_call(name, arguments),
            (_, [_, time]) if time.ty.is(pg::TIMETZ) => self.time_tz_call(name, arguments),
            _ => match self.multirange_call(name, arguments)? {
                None => self.range_call(name, arguments),
                found => Ok(found),
            },
        }
    }

    pub(super) fn outermost_by_key(
        &mut self,
        name: &str,
        value: &Typed,
        clauses: &Clauses,
    ) -> Result<Typed> {
        refuse(&[(
            clauses.window.is_some(),
            &format!("{name} of {} over a window", value.ty.name()),
        )])?;
        Ok(self.outermost_array(name, value, clauses)?.with_type(value.ty.clone()))
    }

    /// Checks a shape against the modifier of a cast.
    pub(super) fn fit_shape(&mut self, value: Typed, modifier: ShapeModifier) -> Result<Typed> {
        self.extension_call(pg::name(value.ty.base), &[value, Typed::literal(modifier.number())])?
            .ok_or_else(|| Error::internal("only shapes have such a modifier"))
    }

    /// Computes an operator of these types; `None` for any other.
    pub(super) fn extension_operator(
        &mut self,
        left: &Typed,
        symbol: &str,
        right: &Typed,
    ) -> Result<Option<Typed>> {
        if !is_of_extension(&left.ty) && !is_of_extension(&right.ty) {
            return if symbol == "@@" {
                self.text_search_operator(left, symbol, right)
            } else {
                Ok(None)
            };
        }
        if (left.ty.is_bits() || right.ty.is_bits())
            && let Some(value) = self.bits_operator(left, symbol, right)?
        {
            return Ok(Some(value));
        }
        if let Some(value) = self.multirange_operator(left, symbol, right)? {
            return Ok(Some(value));
        }
        if let Some(value) = self.range_operator(left, symbol, right)? {
            return Ok(Some(value));
        }
        if let Some(value) = self.text_search_operator(left, symbol, right)? {
            return Ok(Some(value));
        }
        if let Some(value) = self.time_tz_operator(left, symbol, right)? {
            return Ok(Some(value));
        }
        match self.extension_call(symbol, &[left.clone(), right.clone()])? {
            None if symbol != "||" => Err(no_operator(Some(&left.ty), symbol, &right.ty)),
            found => Ok(found),
        }
    }

    /// Gives the values or elements of a comparison one of these types, if any has one.
    pub(super) fn with_extension_type(&mut self, values: Vec<Typed>) -> Result<Vec<Typed>> {
        let types = values
            .iter()
            .map(|value| &value.ty)
            .filter(|ty| ty.extension_type().is_some())
            .map(SqlType::element);
        let Some(common) = types.max_by_key(|ty| ty.is(GEOGRAPHY)) else {
            return Ok(values);
        };
        let is_untyped =
            |one: &Typed| one.is_parameter() && (one.ty.is_unknown() || one.ty.is_array());
        // Beside another type of strings, the case of a `citext` counts.
        let is_mixed = common.is(pg::CITEXT)
            && values.iter().any(|one| one.ty.base != pg::CITEXT && !is_untyped(one));
        let common = if is_mixed { self.usual(pg::TEXT) } else { common };
        let convert = |value: Typed| match value.ty.base == common.base {
            true => Ok(value),
            false => self.each_element(value, &|own, one| own.convert(one, &common)),
        };
        values.into_iter().map(convert).collect()
    }

    /// Makes documents of the geometries and hstores among the arguments of a function that makes JSON.
    pub(crate) fn with_geojson(&mut self, name: &str, arguments: &mut [Typed]) -> Result<()> {
        if name.starts_with("json") || name.starts_with("to_json") {
            for shape in arguments
                .iter_mut()
                .filter(|value| value.ty.is(GEOMETRY) || value.ty.is(pg::HSTORE))
            {
                *shape = self.cast_as(shape.clone(), self.usual(pg::JSON))?;
            }
        }
        Ok(())
    }
}
