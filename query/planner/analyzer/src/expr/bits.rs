//! Literals, casts, operators and functions of `bit` and `bit varying`.
//!
//! Comparisons, `length`, `substring` and `overlay` are those of their texts.

use model::extension_type::ExtensionType;
use typing::SqlType;
use values::error::{Error, Result};
use values::pg_type::{BIT, INT4, INT8};

use super::ranges::untyped;
use crate::analyzer::Analyzer;
use crate::typed::Typed;

const FUNCTIONS: [&str; 5] = ["bit_count", "bit_length", "get_bit", "octet_length", "set_bit"];

impl Analyzer<'_> {
    /// Reads `B'…'` or `X'…'`.
    pub(super) fn bits_literal(&self, prefix: char, digits: &str) -> Result<Typed> {
        let bits = values::bits::parse(&format!("{prefix}{digits}"), ExtensionType::Bit(None))?;
        Ok(Typed::literal(bits.as_str()).with_type(self.usual(BIT)))
    }

    /// Converts a bit string to the other kind or to an integer; `None` for any other types.
    pub(super) fn convert_bits(&mut self, value: &Typed, to: &SqlType) -> Result<Option<Typed>> {
        let name = match to.oid() {
            _ if !value.ty.is_bits() => return Ok(None),
            _ if to.is_bits() => return Ok(Some(value.clone())),
            INT4 => "integer",
            INT8 => "bigint",
            _ => return Ok(None),
        };
        let number = self.of_bits(name, &[untyped(value)])?;
        self.convert(number, to).map(Some)
    }

    /// Casts to a type with a length, which cuts a value off or fills it.
    pub(super) fn cast_to_bits(
        &mut self,
        value: Typed,
        to: &SqlType,
        length: u32,
    ) -> Result<Typed> {
        let length = Typed::literal(i64::from(length));
        if to.is(BIT) && (value.ty.is(INT4) || value.ty.is(INT8)) {
            return self.of_bits("of_integer", &[value, length]);
        }
        let bits = untyped(&self.convert(value, to)?);
        self.of_bits(if to.is(BIT) { "fit_bit" } else { "fit_varbit" }, &[bits, length])
    }

    /// Computes an operator of bit strings; `None` for any other.
    pub(super) fn bits_operator(
        &mut self,
        left: &Typed,
        symbol: &str,
        right: &Typed,
    ) -> Result<Option<Typed>> {
        let fits = |value: &Typed| value.ty.is_bits() || value.ty.is_unknown();
        let is_count = right.ty.form.is_integer() || right.ty.is_unknown();
        let right = match symbol {
            _ if !fits(left) => return Ok(None),
            "<<" | ">>" if left.ty.is_bits() && is_count => self.as_count(right)?,
            "&" | "|" | "#" | "||" if fits(right) => self.as_bits(right)?,
            _ => return Ok(None),
        };
        let left = self.as_bits(left)?;
        self.of_bits(symbol, &[left, right]).map(Some)
    }

    /// Computes a function whose first argument is a bit string; `None` if it is that of a text.
    pub(super) fn bits_call(&mut self, name: &str, arguments: &[Typed]) -> Result<Option<Typed>> {
        if let ("strpos", [whole, part]) = (name, arguments) {
            let both = vec![untyped(whole), self.as_bits(part)?];
            return self.function(name, both).map(Some);
        }
        let (true, [bits, numbers @ ..]) = (FUNCTIONS.contains(&name), arguments) else {
            return Ok(None);
        };
        let mut all = vec![untyped(bits)];
        for number in numbers {
            all.push(self.as_count(number)?);
        }
        self.extension_call(&format!("__bits_{name}"), &all)
    }

    pub(super) fn inverted_bits(&mut self, bits: &Typed) -> Result<Typed> {
        self.of_bits("not", &[untyped(bits)])
    }

    fn as_bits(&mut self, value: &Typed) -> Result<Typed> {
        Ok(untyped(&self.convert(value.clone(), &self.usual(BIT))?))
    }

    /// Makes an `integer` of a value that has no type yet.
    fn as_count(&mut self, value: &Typed) -> Result<Typed> {
        match value.ty.is_unknown() {
            true => self.convert(value.clone(), &self.usual(INT4)),
            false => Ok(value.clone()),
        }
    }

    fn of_bits(&mut self, name: &str, arguments: &[Typed]) -> Result<Typed> {
        let found = self.extension_call(&format!("__bits_{name}"), arguments)?;
        found.ok_or_else(|| Error::internal(format!("bit strings have no function {name}")))
    }
}
