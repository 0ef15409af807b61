//! PostgreSQL's operators and functions, read once from its catalog.

use std::collections::HashMap;
use std::sync::LazyLock;

use values::export::{number, rows, type_row};

use crate::UNKNOWN;
use crate::casts::{CastContext, find_cast};

/// `typcategory` of strings.
pub(crate) const STRINGS: u8 = b'S';

pub(crate) static SIGNATURES: LazyLock<Signatures> = LazyLock::new(Signatures::read);

/// An operator or a function.
pub(crate) struct Signature {
    pub(crate) arguments: Vec<i32>,
    pub(crate) returns: i32,
    /// The type of any number of last arguments, or 0.
    pub(crate) variadic: i32,
    /// How many of the last arguments may be left out.
    pub(crate) defaults: usize,
}

pub(crate) struct Signatures {
    pub(crate) operators: HashMap<&'static str, Vec<Signature>>,
    /// The operators, by the names of their functions.
    pub(crate) symbols: HashMap<&'static str, &'static str>,
    pub(crate) functions: HashMap<&'static str, Vec<Signature>>,
}

impl Signatures {
    fn read() -> Self {
        let mut operators: HashMap<_, Vec<_>> = HashMap::new();
        let (mut by_code, mut symbols) = (HashMap::new(), HashMap::new());
        for row in rows("pg_operator", 13) {
            by_code.insert(row[12], row[1]);
            let operands = [number(row[7]), number(row[8])];
            let arguments = operands.into_iter().filter(|oid| *oid != 0).collect();
            let signature =
                Signature { arguments, returns: number(row[9]), variadic: 0, defaults: 0 };
            operators.entry(row[1]).or_default().push(signature);
        }
        let mut functions: HashMap<_, Vec<_>> = HashMap::new();
        for row in rows("pg_proc", 20) {
            symbols.extend(by_code.get(row[0]).map(|symbol| (row[1], *symbol)));
            functions.entry(row[1]).or_default().push(Signature {
                arguments: row[19].split_whitespace().map(number).collect(),
                returns: number(row[18]),
                variadic: number(row[7]),
                defaults: row[17].parse().unwrap_or_default(),
            });
        }
        Self { operators, symbols, functions }
    }

    pub(crate) fn category(&self, oid: i32) -> u8 {
        type_row(oid).map_or(0, |row| row.category)
    }

    pub(crate) fn is_preferred(&self, oid: i32) -> bool {
        type_row(oid).is_some_and(|row| row.is_preferred)
    }

    /// Returns whether a value becomes one of another type without a written cast.
    pub(crate) fn is_implicit(&self, from: i32, to: i32) -> bool {
        from == UNKNOWN || find_cast(from, to, CastContext::Implicit).is_some()
    }
}
