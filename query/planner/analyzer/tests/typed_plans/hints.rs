//! The types that parameters get before the analysis.

use analyzer::{TypeHint, statement_hints};
use sql::parser::parse_one;
use values::pg_type as pg;

#[test]
fn hints_have_the_types_that_released_versions_describe() {
    let cases = [
        (
            "SELECT $1::int, $2::timestamptz, ($3)::text[]",
            vec![pg::INT4, pg::TIMESTAMPTZ, pg::TEXT_ARRAY],
        ),
        ("SELECT to_timestamp($1) LIMIT $2 OFFSET $3", vec![pg::FLOAT8, pg::INT8, pg::INT8]),
        (
            "SELECT $1::numeric(9, 2), $2::timestamp(3) with time zone",
            vec![pg::NUMERIC, pg::TIMESTAMPTZ],
        ),
        ("SELECT lower($1), $2 || 'x', CAST($3 AS uuid)", vec![0, pg::TEXT, pg::UUID]),
    ];
    for (text, expected) in cases {
        let hints = statement_hints(&parse_one(text).unwrap().unwrap(), false);
        let described = |hint: &TypeHint| hint.described_oid(&hint.form()?);
        let found: Vec<i32> = hints.iter().map(|hint| described(hint).unwrap_or(0)).collect();
        assert_eq!(found, expected, "{text}");
    }
}
