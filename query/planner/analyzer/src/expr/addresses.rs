//! Casts, operators, functions and the order of `inet`, `cidr` and `macaddr`.
//!
//! Series tables hold addresses as strings, so a string is read as an address wherever one is expected.

use expressions::functions::arrays::WITHOUT;
use typing::{CastContext, CastMethod, SqlType, find_cast};
use values::address::{canonical, is_address, is_ip};
use values::error::Result;
use values::pg_type::{self as pg, BOOL, CIDR, INET, INT4, INT8, MACADDR, TEXT};

use crate::analyzer::Analyzer;
use crate::errors::no_cast;
use crate::typed::Typed;

/// A function or an operator, the types of its arguments, its implementation and the type of its result.
const CALLS: [(&str, &[i32], &str, i32); 21] = [
    ("abbrev", &[CIDR], "__cidr_abbrev", TEXT),
    ("abbrev", &[INET], "__inet", TEXT),
    ("broadcast", &[INET], "__inet_broadcast", INET),
    ("family", &[INET], "__inet_family", INT4),
    ("host", &[INET], "__inet_host", TEXT),
    ("hostmask", &[INET], "__inet_hostmask", INET),
    ("inet_merge", &[INET, INET], "__inet_merge", CIDR),
    ("inet_same_family", &[INET, INET], "__inet_same_family", BOOL),
    ("masklen", &[INET], "__inet_masklen", INT4),
    ("netmask", &[INET], "__inet_netmask", INET),
    ("network", &[INET], "__inet_network", CIDR),
    ("set_masklen", &[INET, INT8], "__inet_set_masklen", INET),
    (">>", &[INET, INET], "__inet_contains_strictly", BOOL),
    (">>=", &[INET, INET], "__inet_contains", BOOL),
    ("&&", &[INET, INET], "__inet_overlaps", BOOL),
    ("&", &[INET, INET], "__inet_and", INET),
    ("|", &[INET, INET], "__inet_or", INET),
    ("~", &[INET], "__inet_not", INET),
    ("+", &[INET, INT8], "__inet_plus", INET),
    ("-", &[INET, INET], "__inet_difference", INT8),
    ("-", &[INET, INT8], "__inet_minus", INET),
];

pub(super) fn is_text(type_oid: i32) -> bool {
    matches!(type_oid, TEXT | pg::VARCHAR | pg::BPCHAR | pg::NAME)
}

/// Returns whether the literals beside a `cidr` are networks, so that an index of it can find them.
pub(super) fn are_networks(values: &[Typed]) -> bool {
    values.iter().filter_map(Typed::text).all(|text| canonical(text, CIDR).is_ok())
}

impl Analyzer<'_> {
    /// Converts a value to or from an address; `None` if neither type is one.
    pub(super) fn convert_address(&self, value: &Typed, to: &SqlType) -> Result<Option<Typed>> {
        let from = if value.ty.is_unknown() { TEXT } else { value.ty.oid() };
        if !is_address(from) && !is_address(to.oid()) {
            return Ok(None);
        }
        let method = find_cast(from, to.oid(), CastContext::Explicit);
        let name = match (method.ok_or_else(|| no_cast(&value.ty, to))?, to.oid()) {
            (CastMethod::TakeNetwork, _) => "__inet_network",
            (CastMethod::ShowPrefix, _) => "__inet_text",
            (_, INET) => "__inet",
            (_, CIDR) => "__cidr",
            (_, MACADDR) => "__macaddr",
            _ => return Ok(None),
        };
        self.implementation(name, vec![value.clone()]).map(Some)
    }

    /// Gives addresses, their arrays and the strings beside them one type of elements.
    pub(super) fn with_addresses(&mut self, values: Vec<Typed>) -> Result<Vec<Typed>> {
        let has = |oid: &i32| values.iter().any(|value| value.ty.base == *oid);
        let common = match [INET, CIDR, MACADDR].into_iter().find(has) {
            None => return Ok(values),
            Some(CIDR) if has(&TEXT) => self.usual(INET),
            Some(oid) => self.usual(oid),
        };
        let convert = |value: Typed| match value.ty.base == common.base {
            true => Ok(value),
            false => self.each_element(value, &|own, one| own.convert(one, &common)),
        };
        values.into_iter().map(convert).collect()
    }

    /// Does [`Self::with_addresses`] for the arguments of a function of arrays and their elements.
    pub(crate) fn with_address_elements(
        &mut self,
        name: &str,
        arguments: &mut [Typed],
    ) -> Result<()> {
        let count = match name {
            "array_append" | "array_cat" | "array_position" | "array_positions"
            | "array_prepend" | WITHOUT | "||" => 2,
            "array_replace_all" => 3,
            _ => return Ok(()),
        };
        if let Some(values) = arguments.get_mut(..count)
            && values.iter().any(|one| one.ty.is_array() && is_address(one.ty.base))
            && !values.iter().any(|one| one.ty.is_unknown())
        {
            values.swap_with_slice(&mut self.with_addresses(values.to_vec())?);
        }
        Ok(())
    }

    /// Returns a string that sorts as an `inet` or a `cidr` does.
    pub(crate) fn address_key(&self, address: Typed) -> Result<Typed> {
        self.implementation("__inet_key", vec![address])
    }

    /// Undoes [`Self::address_key`] for a key or an array of keys.
    pub(crate) fn address_of_key(&mut self, keys: Typed, ty: &SqlType) -> Result<Typed> {
        self.each_element(keys, &|own, key| {
            let address = own.implementation("__inet_of_key", vec![key])?;
            own.convert(address.with_type(own.usual(INET)), ty)
        })
    }

    /// Computes an operator of addresses; `None` for any other.
    pub(super) fn address_operator(
        &mut self,
        left: &Typed,
        symbol: &str,
        right: &Typed,
    ) -> Result<Option<Typed>> {
        let is_containment = matches!(symbol, "<<" | "<<=" | ">>" | ">>=" | "&&");
        if ![left, right].iter().any(|one| one.ty.is_ip() || (is_containment && one.ty.is(TEXT))) {
            return Ok(None);
        }
        let (symbol, operands) = match symbol {
            "<<" => (">>", [right, left]),
            "<<=" => (">>=", [right, left]),
            "+" if right.ty.is_ip() => (symbol, [right, left]),
            _ => (symbol, [left, right]),
        };
        self.address_call(symbol, &operands.map(Typed::clone))
    }

    /// Computes a function of addresses; `None` for any other.
    pub(crate) fn address_call(
        &mut self,
        name: &str,
        arguments: &[Typed],
    ) -> Result<Option<Typed>> {
        if matches!((name, arguments), ("trunc", [mac]) if mac.ty.is(MACADDR)) {
            return self
                .expand("(left($1::text, 9) || '00:00:00')::macaddr", arguments.to_vec())
                .map(Some);
        }
        let fits = |(value, &wanted): (&Typed, &i32)| match wanted {
            CIDR => value.ty.is(CIDR),
            _ if value.ty.is_unknown() => true,
            INT8 => value.ty.form.is_integer(),
            // Series tables hold addresses as strings.
            _ => value.ty.is_ip() || value.ty.is(TEXT),
        };
        let found = CALLS.iter().find(|(known, types, ..)| {
            *known == name
                && types.len() == arguments.len()
                && arguments.iter().zip(*types).all(fits)
        });
        let Some(&(_, types, function, returns)) = found else { return Ok(None) };
        let mut typed = Vec::new();
        for (value, &oid) in arguments.iter().cloned().zip(types) {
            typed.push(if is_ip(value.ty.base) {
                value
            } else {
                self.convert(value, &self.usual(oid))?
            });
        }
        let result = self.implementation(function, typed)?.with_type(self.usual(returns));
        if name == "set_masklen" && arguments[0].ty.is(CIDR) {
            return self.convert(result, &self.usual(CIDR)).map(Some);
        }
        Ok(Some(result))
    }
}
