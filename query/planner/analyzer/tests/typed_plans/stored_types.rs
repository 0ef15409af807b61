//! Types on their way from a column through a field and a query, and back to a column.

use model::ordinary::{ColumnType, OrdinaryColumn};
use typing::{Detail, SqlType};
use values::pg_type as pg;

use crate::catalog::{Tables, column, mood};

/// Returns a column of each type, and one of its arrays.
fn all_columns() -> Vec<OrdinaryColumn> {
    use ColumnType::{
        Array, Bool, Bytes, Char, Date, Enum, F32, F64, FreeNumeric, I16, I32, I64, Interval, Json,
        Jsonb, Numeric, Text, Time, Timestamp, TimestampTz, Uuid, Varchar, WideTimestamp,
        WideTimestampTz,
    };
    let times = [Time, Timestamp, TimestampTz, WideTimestamp, WideTimestampTz];
    let mut types = vec![Bool, I16, I32, I64, F32, F64, Bytes, Date, Interval, Uuid, Json, Jsonb];
    types.extend([Text, Varchar(None), Varchar(Some(3)), Char(3), Enum(Box::new(mood()))]);
    types.extend([None, Some((5, 2)), Some((38, 10))].map(Numeric));
    types.extend([None, Some((1000, 2)), Some((3, -1000))].map(FreeNumeric));
    types.extend(times.clone());
    let plain = types.into_iter().map(|one| (one, None));
    let both = |(one, second_digits): (ColumnType, _)| {
        [Array(Box::new(one.clone())), one]
            .map(|stored| OrdinaryColumn { second_digits, ..column("c", stored) })
    };
    plain.chain(times.map(|one| (one, Some(0)))).flat_map(both).collect()
}

#[test]
fn a_field_gives_back_every_type() {
    let mut types: Vec<SqlType> = all_columns().iter().map(SqlType::of_definition).collect();
    types.extend((0..10_000).filter_map(|oid| SqlType::of_oid(oid, "+01:00")));
    types.push(SqlType::of(pg::TEXT).with_detail(Detail::LogPosition));
    types.push(SqlType::of(pg::INT2_ARRAY).with_detail(Detail::FromZero));
    for ty in types {
        let back = SqlType::of_field(&ty.field("c"));
        assert_eq!(back, ty);
    }
}

#[test]
fn a_query_gives_back_every_stored_type() {
    let mut tables = Tables::usual();
    let query = "WITH w AS (SELECT c FROM t) SELECT c FROM w UNION ALL SELECT (SELECT c FROM t)";
    for column in all_columns() {
        tables.columns.insert("t", vec![column.clone()]);
        let analyzed = tables.analyze(query).unwrap();
        let ty = SqlType::of_field(analyzed.columns.field(0));
        assert_eq!(ty.modifier, SqlType::of_definition(&column).modifier, "{column:?}");
        assert_eq!(ty.stored(&[mood()]), Some(column.column_type));
    }
}
