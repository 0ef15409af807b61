//! Units with the prefixes of the SI, so that `950 W` and `1.20 kW` become numbers of one column.

const BASES: [&str; 20] = [
    "W", "Wh", "VA", "VAh", "var", "varh", "V", "A", "Ah", "J", "Hz", "Pa", "bar", "g", "m", "l",
    "L", "s", "B", "Ω",
];
/// Each with its power of ten. Micro is written with two characters that look the same.
const PREFIXES: [(&str, i32); 13] = [
    ("p", -12),
    ("n", -9),
    ("\u{b5}", -6),
    ("\u{3bc}", -6),
    ("u", -6),
    ("m", -3),
    ("c", -2),
    ("", 0),
    ("h", 2),
    ("k", 3),
    ("M", 6),
    ("G", 9),
    ("T", 12),
];

/// A unit such as `kWh`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Unit {
    base: &'static str,
    prefix: &'static str,
    exponent: i32,
}

impl Unit {
    pub(super) fn named(name: &str) -> Option<Self> {
        BASES.into_iter().find_map(|base| {
            let written = name.strip_suffix(base)?;
            let (prefix, exponent) = PREFIXES.into_iter().find(|(prefix, _)| *prefix == written)?;
            Some(Self { base, prefix, exponent })
        })
    }

    /// Splits `1.20 kW` into its number, as it is written, and its unit.
    pub(super) fn split(text: &str) -> Option<(&str, Self)> {
        let (number, name) = text.split_at(text.rfind(|sign: char| sign.is_ascii_digit())? + 1);
        Some((number, Self::named(name.trim())?))
    }

    pub(super) fn name(self) -> String {
        [self.prefix, self.base].concat()
    }

    /// Returns whether only a prefix may tell the two apart.
    pub(super) fn is_like(self, other: Self) -> bool {
        self.base == other.base
    }

    /// Converts a plain number of another unit to this one.
    pub(super) fn convert(self, number: &str, from: Self) -> Option<String> {
        let (digits, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
        let exponent = exponent.parse::<i32>().ok()?.checked_add(from.exponent - self.exponent)?;
        // A product would make 1004.9999999999999 of 1.005 kW.
        let value: f64 = format!("{digits}e{exponent}").parse().ok()?;
        (self.is_like(from) && value.is_finite()).then(|| value.to_string())
    }
}
