//! The table of casts: in which contexts a value of one type becomes one of another, and how.
//!
//! Its entries are PostgreSQL's `pg_cast`, those of the extensions, the casts through a value's
//! text, and the assignments that PostgreSQL lacks. It converts nothing itself: the
//! analyzer makes an expression of a method, and the writer applies it to an array.

use std::collections::HashMap;
use std::sync::LazyLock;

use datafusion::arrow::datatypes::DataType;
use values::enums;
use values::export::{array_of, element_of, number, rows, type_row};
use values::pg_type::{
    BIT, BOOL, BPCHAR, BYTEA, CIDR, CITEXT, DATE, FLOAT4, FLOAT8, GEOGRAPHY, GEOMETRY, INET, INT2,
    INT4, INT8, INTERVAL, JSON, JSONB, NUMERIC, OID, TEXT, TIME, TIMESTAMP, TIMESTAMPTZ, UUID,
    VARBIT, VARCHAR, arrow_type,
};

use crate::signatures::STRINGS;
use crate::{ENUM, SqlType};

/// Where a cast happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CastContext {
    /// An operand, an argument, or one of several values with a common type.
    Implicit,
    /// A default, a generated column or a change of a column's type, when it is defined.
    Assignment,
    /// A value that is written to a column. More is allowed here than in PostgreSQL.
    Write,
    /// A written cast.
    Explicit,
}

/// How a cast gets its result. That of an array is the method of its elements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CastMethod {
    /// The value keeps its meaning. A string gets the text that clients are sent.
    Convert,
    /// A `boolean` becomes `true` or `false`, although clients are sent `t` or `f`.
    SpellBoolean,
    /// A `bpchar` loses its padding.
    TrimPadding,
    /// An `inet` always shows its prefix, also `/32`.
    ShowPrefix,
    /// An `inet` loses the bits behind its prefix.
    TakeNetwork,
}

/// `typcategory` of numbers and OIDs.
const NUMBERS: u8 = b'N';

const OF_EXTENSIONS: [(i32, i32, CastContext); 6] = [
    (CITEXT, TEXT, CastContext::Implicit),
    (CITEXT, VARCHAR, CastContext::Implicit),
    (GEOMETRY, GEOGRAPHY, CastContext::Implicit),
    (BYTEA, GEOMETRY, CastContext::Assignment),
    (BYTEA, GEOGRAPHY, CastContext::Assignment),
    (TEXT, GEOMETRY, CastContext::Assignment),
];

/// Casts that PostgreSQL lacks. A `bigint unsigned` is a `numeric`.
const FURTHER: [(i32, i32, CastContext); 4] = [
    (BPCHAR, GEOMETRY, CastContext::Assignment),
    (VARCHAR, GEOMETRY, CastContext::Assignment),
    (OID, INT2, CastContext::Assignment),
    (NUMERIC, OID, CastContext::Write),
];

/// The narrowest context of each listed cast.
static LISTED: LazyLock<HashMap<(i32, i32), CastContext>> = LazyLock::new(|| {
    let of_postgresql = rows("pg_cast", 5).map(|row| {
        let context = match row[4] {
            "i" => CastContext::Implicit,
            "a" => CastContext::Assignment,
            _ => CastContext::Explicit,
        };
        (number(row[1]), number(row[2]), context)
    });
    let all = of_postgresql.chain(OF_EXTENSIONS).chain(FURTHER);
    all.map(|(from, to, context)| ((from, to), context)).collect()
});

/// Finds the cast between the types of two OIDs; `None` if a context has none.
pub fn find_cast(from: i32, to: i32, context: CastContext) -> Option<CastMethod> {
    if from == to {
        return Some(CastMethod::Convert);
    }
    // Nothing becomes an `oidvector`.
    if let (Some(item), Some(element)) = (element_of(from), element_of(to))
        && array_of(element) == Some(to)
    {
        return find_cast(item, element, context);
    }
    let is_allowed = LISTED.get(&(from, to)).is_some_and(|narrowest| *narrowest <= context)
        || match context {
            CastContext::Implicit => false,
            CastContext::Assignment => is_string(to),
            CastContext::Write => is_string(to) || is_written_by_form(from, to),
            CastContext::Explicit => is_string(to) || is_string(from),
        };
    is_allowed.then(|| method(from, to))
}

/// Returns whether a client must write the cast, to assign or to compare a value: that of a string
/// to a number, a boolean or a time, and that between two enums.
pub fn needs_written_cast(from: &SqlType, to: &SqlType) -> bool {
    if from.is_array() || to.is_array() {
        return false;
    }
    if let (Some(own), Some(other)) = (&from.labels, &to.labels) {
        return enums::name(own) != enums::name(other);
    }
    matches!(from.base, TEXT | VARCHAR | BPCHAR | JSON | JSONB | UUID | ENUM)
        && (matches!(to.base, INT2 | INT4 | INT8 | FLOAT4 | FLOAT8 | NUMERIC | BOOL)
            || matches!(to.base, DATE | TIME | TIMESTAMP | TIMESTAMPTZ | INTERVAL))
}

fn method(from: i32, to: i32) -> CastMethod {
    match from {
        BOOL if is_string(to) => CastMethod::SpellBoolean,
        BPCHAR if is_string(to) => CastMethod::TrimPadding,
        INET if is_string(to) => CastMethod::ShowPrefix,
        INET if to == CIDR => CastMethod::TakeNetwork,
        _ => CastMethod::Convert,
    }
}

/// Returns whether a value can be written by its physical type. Any string is read as a quoted
/// literal, also a `uuid`, a `jsonb` or an enum, and an OID counts as an integer.
fn is_written_by_form(from: i32, to: i32) -> bool {
    match arrow_type(from) {
        DataType::Utf8 => !matches!(from, BIT | VARBIT),
        form => form.is_integer() && has_category(to, NUMBERS),
    }
}

fn is_string(oid: i32) -> bool {
    has_category(oid, STRINGS)
}

fn has_category(oid: i32, category: u8) -> bool {
    type_row(oid).is_some_and(|row| row.category == category)
}

#[cfg(test)]
mod tests {
    use values::pg_type::{INT4_ARRAY, INT8_ARRAY, TEXT_ARRAY};

    use super::CastContext::{Assignment, Explicit, Implicit, Write};
    use super::*;

    #[test]
    fn each_context_allows_its_own_casts() {
        let cases: [(i32, i32, &[CastContext]); 9] = [
            (INT4, INT8, &[Implicit, Assignment, Write, Explicit]),
            (INT4_ARRAY, INT8_ARRAY, &[Implicit, Assignment, Write, Explicit]),
            (FLOAT8, INT4, &[Assignment, Write, Explicit]),
            (UUID, CITEXT, &[Assignment, Write, Explicit]),
            (TEXT, INT4, &[Write, Explicit]),
            (JSONB, UUID, &[Write]),
            (OID, FLOAT8, &[Write]),
            (BOOL, INT4, &[Explicit]),
            (INT4, UUID, &[]),
        ];
        for (from, to, expected) in cases {
            let mut allowed = vec![Implicit, Assignment, Write, Explicit];
            allowed.retain(|context| find_cast(from, to, *context).is_some());
            assert_eq!(allowed, expected, "{from} to {to}");
        }
    }

    #[test]
    fn an_array_has_the_method_of_its_elements_unless_it_becomes_one_string() {
        let addresses = array_of(INET).unwrap();
        assert_eq!(find_cast(addresses, TEXT_ARRAY, Write), Some(CastMethod::ShowPrefix));
        assert_eq!(find_cast(addresses, TEXT, Write), Some(CastMethod::Convert));
    }
}
