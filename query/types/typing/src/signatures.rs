//! PostgreSQL's types, implicit casts, operators and functions, read once from its catalog.

use std::collections::{HashMap, HashSet};
use std::sync::LazyLock;

use crate::export::rows;
use crate::types::{ENUM, ENUM_ARRAY, UNKNOWN};

/// `typcategory` of arrays, and of texts.
const ARRAYS: u8 = b'A';
pub(crate) const STRINGS: u8 = b'S';

pub(crate) static SIGNATURES: LazyLock<Signatures> = LazyLock::new(Signatures::read);

/// A row of `pg_type`.
struct Type {
    name: &'static str,
    category: u8,
    is_preferred: bool,
    element: i32,
    array: i32,
}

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
    types: HashMap<i32, Type>,
    implicit_casts: HashSet<(i32, i32)>,
    pub(crate) operators: HashMap<&'static str, Vec<Signature>>,
    pub(crate) functions: HashMap<&'static str, Vec<Signature>>,
}

/// Returns the OID of one of PostgreSQL's own types by its name in `pg_type`, such as `int4`.
pub fn type_named(name: &str) -> Option<i32> {
    SIGNATURES.types.iter().find(|(oid, row)| row.name == name && **oid > 0).map(|(oid, _)| *oid)
}

fn number(field: &str) -> i32 {
    field.parse().unwrap_or_default()
}

impl Signatures {
    fn read() -> Self {
        let mut types = HashMap::new();
        for row in rows("pg_type", 15) {
            let (category, is_preferred) = (row[7].as_bytes()[0], row[8] == "t");
            let (name, element, array) = (row[1], number(row[13]), number(row[14]));
            types.insert(number(row[0]), Type { name, category, is_preferred, element, array });
        }
        let own = |name, category, element, array| Type {
            name,
            category,
            is_preferred: false,
            element,
            array,
        };
        types.insert(ENUM, own("enum", b'E', 0, ENUM_ARRAY));
        types.insert(ENUM_ARRAY, own("_enum", ARRAYS, ENUM, 0));

        let implicit = rows("pg_cast", 5).filter(|row| row[4] == "i");
        let implicit_casts = implicit.map(|row| (number(row[1]), number(row[2]))).collect();

        let mut operators: HashMap<_, Vec<_>> = HashMap::new();
        for row in rows("pg_operator", 10) {
            let operands = [number(row[7]), number(row[8])];
            let arguments = operands.into_iter().filter(|oid| *oid != 0).collect();
            let signature =
                Signature { arguments, returns: number(row[9]), variadic: 0, defaults: 0 };
            operators.entry(row[1]).or_default().push(signature);
        }
        let mut functions: HashMap<_, Vec<_>> = HashMap::new();
        for row in rows("pg_proc", 20) {
            functions.entry(row[1]).or_default().push(Signature {
                arguments: row[19].split_whitespace().map(number).collect(),
                returns: number(row[18]),
                variadic: number(row[7]),
                defaults: row[17].parse().unwrap_or_default(),
            });
        }
        Self { types, implicit_casts, operators, functions }
    }

    pub(crate) fn name(&self, oid: i32) -> &'static str {
        self.types.get(&oid).map_or("unknown", |row| row.name)
    }

    pub(crate) fn category(&self, oid: i32) -> u8 {
        self.types.get(&oid).map_or(0, |row| row.category)
    }

    pub(crate) fn is_preferred(&self, oid: i32) -> bool {
        self.types.get(&oid).is_some_and(|row| row.is_preferred)
    }

    /// Returns the type of the elements of an array type.
    pub(crate) fn element(&self, oid: i32) -> Option<i32> {
        self.types
            .get(&oid)
            .filter(|row| row.category == ARRAYS || row.name == "_record")
            .map(|row| row.element)
    }

    pub(crate) fn array(&self, oid: i32) -> Option<i32> {
        self.types.get(&oid).map(|row| row.array).filter(|array| *array != 0)
    }

    /// Returns whether a value becomes one of another type without a written cast.
    pub(crate) fn is_implicit(&self, from: i32, to: i32) -> bool {
        if from == to || from == UNKNOWN || self.implicit_casts.contains(&(from, to)) {
            return true;
        }
        match (self.element(from), self.element(to)) {
            // Nothing becomes an `oidvector`.
            (Some(from), Some(element)) if self.array(element) == Some(to) => {
                self.is_implicit(from, element)
            }
            _ => false,
        }
    }
}
