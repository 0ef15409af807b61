//! Operators, functions and aggregates of multiranges. Those of the outer bounds become those of a range.

use model::extension_type::{ExtensionType, RangeKind};
use typing::SqlType;
use values::error::{Error, Result};
use values::extension_types::oid;

use super::ranges::{kind_of, untyped};
use crate::analyzer::Analyzer;
use crate::calls::Clauses;
use crate::typed::Typed;

pub(crate) const AGGREGATES: [&str; 2] = ["range_agg", "range_intersect_agg"];
/// Separates the values that an implementation takes as one string.
const SEPARATOR: &str = "\n";

fn multirange_kind(ty: &SqlType) -> Option<RangeKind> {
    match ty.extension_type()? {
        ExtensionType::Multirange(kind) if !ty.is_array() => Some(kind),
        _ => None,
    }
}

impl Analyzer<'_> {
    /// Computes one of the [`AGGREGATES`]; `None` if its argument has no ranges.
    pub(super) fn range_aggregate(
        &mut self,
        name: &str,
        value: &Typed,
        clauses: &Clauses,
    ) -> Result<Option<Typed>> {
        let Some(kind) = kind_of(value).or(multirange_kind(&value.ty)) else { return Ok(None) };
        let lines =
            self.aggregate("string_agg", vec![untyped(value), Typed::literal(SEPARATOR)], clauses)?;
        if name == "range_agg" {
            return self.multirange_result("of", kind, &[lines]).map(Some);
        }
        let common = self.multirange_result("common", kind, &[lines])?;
        if kind_of(value).is_some() { self.hull(&common) } else { Ok(common) }.map(Some)
    }

    /// Computes a function of multiranges; `None` for any other.
    pub(super) fn multirange_call(
        &mut self,
        name: &str,
        arguments: &[Typed],
    ) -> Result<Option<Typed>> {
        let made = match (ExtensionType::named(name), arguments) {
            (Some(ExtensionType::Multirange(kind)), _) => Some(kind),
            (_, [range]) if name == "multirange" => kind_of(range),
            _ => None,
        };
        if let Some(kind) = made {
            return self.multirange_of(kind, arguments);
        }
        let [value] = arguments else { return Ok(None) };
        let Some(kind) = multirange_kind(&value.ty) else { return Ok(None) };
        match name {
            "range_merge" => self.hull(value).map(Some),
            "unnest" => {
                let ranges = self.of_multiranges("ranges", kind, arguments)?;
                let ty = self.usual(oid(ExtensionType::Range(kind))).array();
                self.function("unnest", vec![ranges.with_type(ty)]).map(Some)
            }
            _ => {
                let hull = self.hull(value)?;
                self.range_call(name, &[hull])
            }
        }
    }

    /// Computes an operator that has a multirange on either side; `None` for any other.
    pub(super) fn multirange_operator(
        &mut self,
        left: &Typed,
        symbol: &str,
        right: &Typed,
    ) -> Result<Option<Typed>> {
        let Some(kind) = multirange_kind(&left.ty).or(multirange_kind(&right.ty)) else {
            return Ok(None);
        };
        if symbol == "<@" {
            return self.multirange_operator(right, "@>", left);
        }
        let ty = self.usual(oid(ExtensionType::Multirange(kind)));
        let is_whole = |one: &Typed| one.ty.is_unknown() || one.ty.is(ty.base);
        let has_ranges = |one: &Typed| is_whole(one) || kind_of(one) == Some(kind);
        if symbol == "@>" && is_whole(left) && !has_ranges(right) && self.is_element(right, kind) {
            let digits = self.digits_of_element(right, kind)?;
            return self.of_multiranges("has", kind, &[left.clone(), digits]).map(Some);
        }
        if symbol == "||" || !has_ranges(left) || !has_ranges(right) {
            return Ok(None);
        }
        let both = [self.convert(left.clone(), &ty)?, self.convert(right.clone(), &ty)?];
        match symbol {
            "@>" | "&&" => self.of_multiranges(symbol, kind, &both).map(Some),
            "+" | "*" | "-" if is_whole(left) && is_whole(right) => {
                self.multirange_result(symbol, kind, &both).map(Some)
            }
            "<<" | ">>" | "&<" | "&>" | "-|-" => {
                let (left, right) = (self.hull(&both[0])?, self.hull(&both[1])?);
                self.range_operator(&left, symbol, &right)
            }
            _ => Ok(None),
        }
    }

    /// Converts a range to its multirange; `None` for other types.
    pub(super) fn convert_to_multirange(
        &mut self,
        value: &Typed,
        to: &SqlType,
    ) -> Result<Option<Typed>> {
        match kind_of(value).filter(|kind| multirange_kind(to) == Some(*kind)) {
            Some(kind) => self.multirange_of(kind, std::slice::from_ref(value)),
            None => Ok(None),
        }
    }

    fn multirange_of(&mut self, kind: RangeKind, ranges: &[Typed]) -> Result<Option<Typed>> {
        let (ty, mut parts) = (self.usual(oid(ExtensionType::Range(kind))), Vec::new());
        for range in ranges {
            if !range.ty.is_unknown() && !range.ty.is(ty.base) {
                return Ok(None);
            }
            parts.extend((!parts.is_empty()).then(|| Typed::literal(SEPARATOR)));
            parts.push(untyped(&self.convert(range.clone(), &ty)?));
        }
        let lines = match parts.as_slice() {
            [] => Typed::literal("empty"),
            [only] => only.clone(),
            _ => self.function("concat", parts)?,
        };
        self.multirange_result("of", kind, &[lines]).map(Some)
    }

    fn hull(&mut self, value: &Typed) -> Result<Typed> {
        let kind = multirange_kind(&value.ty).ok_or_else(|| Error::internal("not a multirange"))?;
        let hull = self.of_multiranges("hull", kind, std::slice::from_ref(value))?;
        Ok(hull.with_type(self.usual(oid(ExtensionType::Range(kind)))))
    }

    fn multirange_result(
        &mut self,
        name: &str,
        kind: RangeKind,
        values: &[Typed],
    ) -> Result<Typed> {
        let result = self.of_multiranges(name, kind, values)?;
        Ok(result.with_type(self.usual(oid(ExtensionType::Multirange(kind)))))
    }

    fn of_multiranges(&mut self, name: &str, kind: RangeKind, values: &[Typed]) -> Result<Typed> {
        let mut arguments = vec![Typed::literal(oid(ExtensionType::Range(kind)))];
        arguments.extend(values.iter().map(untyped));
        let found = self.extension_call(&format!("__multirange_{name}"), &arguments)?;
        found.ok_or_else(|| Error::internal(format!("multiranges have no function {name}")))
    }
}
