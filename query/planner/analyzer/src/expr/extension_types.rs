//! Casts, operators and comparisons of `geometry`, `geography`, `cube`, `ltree` and `lquery`.

use model::extension_type::ShapeModifier;
use typing::SqlType;
use values::error::{Error, Result};
use values::pg_type::{self as pg, GEOGRAPHY, GEOMETRY, LTREE};

use super::addresses::is_text;
use crate::analyzer::Analyzer;
use crate::errors::{no_cast, no_operator};
use crate::typed::Typed;

fn is_of_extension(ty: &SqlType) -> bool {
    ty.extension_type().is_some() && !ty.is_array()
}

/// Refuses `<` and its like for these types, of which only paths have an order.
pub(super) fn check_order(values: &[Typed]) -> Result<()> {
    match values.iter().find(|value| is_of_extension(&value.ty) && !value.ty.is(LTREE)) {
        Some(value) => Err(Error::unsupported(format!("the order of type {}", value.ty.name()))
            .hint("compare coordinates or distances")),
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
        let name = match (value.ty.oid(), to.oid()) {
            _ if is_of_extension(to) => pg::name(to.base),
            (_, to) if is_text(to) || !is_of_extension(&value.ty) => return Ok(None),
            (GEOMETRY | GEOGRAPHY, pg::BYTEA) => "st_asewkb",
            (GEOMETRY, pg::JSON | pg::JSONB) => "geometry_to_json",
            _ => return Err(no_cast(&value.ty, to)),
        };
        let converted = self.extension_call(name, std::slice::from_ref(value))?;
        self.convert(converted.ok_or_else(|| no_cast(&value.ty, to))?, to).map(Some)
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
            return Ok(None);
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
        let convert = |value: Typed| match value.ty.base == common.base {
            true => Ok(value),
            false => self.each_element(value, &|own, one| own.convert(one, &common)),
        };
        values.into_iter().map(convert).collect()
    }

    /// Makes GeoJSON of the geometries among the arguments of a function that makes JSON.
    pub(crate) fn with_geojson(&mut self, name: &str, arguments: &mut [Typed]) -> Result<()> {
        if name.starts_with("json") || name.starts_with("to_json") {
            for shape in arguments.iter_mut().filter(|value| value.ty.is(GEOMETRY)) {
                *shape = self.cast_as(shape.clone(), self.usual(pg::JSON))?;
            }
        }
        Ok(())
    }
}
