//! The lists of measurements, fields and tags. They are plain pipelines, which `reads` recognizes.

use std::rc::Rc;

use crate::arguments::{Arguments, Builtin, FromValue, builtin};
use crate::column::Column;
use crate::error::Result;
use crate::plan::{Step, Stream};
use crate::syntax::{Expr, ExprKind, Lambda, Operator, Parameter};
use crate::table::Table;
use crate::tables::{storage, window};
use crate::time::Duration;
use crate::value::Value;

const DEFAULT_DAYS: i64 = 30;

pub(super) const FUNCTIONS: &[Builtin] = &[
    builtin("measurements", "bucket start stop", |call| values(call, "_measurement")),
    builtin("fieldKeys", "bucket predicate start stop", |call| values(call, "_field")),
    builtin("measurementFieldKeys", "bucket measurement start stop", |call| values(call, "_field")),
    builtin("tagValues", "bucket tag predicate start stop", |call| {
        values(call, &call.text("tag")?)
    }),
    builtin("measurementTagValues", "bucket measurement tag start stop", |call| {
        values(call, &call.text("tag")?)
    }),
    builtin("tagKeys", "bucket predicate start stop", keys),
    builtin("measurementTagKeys", "bucket measurement start stop", keys),
    builtin("fieldsAsCols", "<-tables", |call| {
        let arguments = [
            ("rowKey", Value::strings(["_time"])),
            ("columnKey", Value::strings(["_field"])),
            ("valueColumn", "_value".into()),
        ];
        call.pipe(call.get("tables")?, "pivot", &arguments)
    }),
];

pub(super) const CARDINALITY: &[Builtin] = &[builtin(
    "cardinality",
    "bucket bucketID org orgID host token start stop predicate",
    cardinality,
)];

fn series(call: &Arguments<'_>) -> Result<Value> {
    let start = call.or("start", Value::Duration(Duration::DAY.times(-DEFAULT_DAYS)))?;
    let stop = call.or("stop", Value::Duration(Duration::ZERO))?;
    let series = call.pipe(storage::from(call)?, "range", &[("start", start), ("stop", stop)])?;
    let predicate = if call.builtin.parameters.contains("measurement") {
        Some(is_measurement(call)?)
    } else {
        call.optional("predicate")?
    };
    match predicate {
        Some(predicate) => call.pipe(series, "filter", &[("fn", predicate)]),
        None => Ok(series),
    }
}

/// Makes `(r) => r._measurement == "…"`.
fn is_measurement(call: &Arguments<'_>) -> Result<Value> {
    let node = |kind, height| Box::new(Expr { kind, position: call.position, height });
    let column =
        node(ExprKind::Member(node(ExprKind::Name("r".into()), 1), "_measurement".into()), 2);
    let name = node(ExprKind::Literal(Value::String(call.get("measurement")?)), 1);
    let parameters = vec![Parameter { name: "r".into(), default: None, is_piped: false }];
    let result = *node(ExprKind::Binary(Operator::Equal, column, name), 3);
    Ok(Value::closure(
        Rc::new(Lambda { parameters, statements: Vec::new(), result, free_names: Vec::new() }),
        Vec::new(),
    ))
}

fn values(call: &Arguments<'_>, tag: &str) -> Result<Value> {
    let kept = call.pipe(series(call)?, "keep", &[("columns", Value::strings([tag]))])?;
    call.pipe(call.pipe(kept, "group", &[])?, "distinct", &[("column", tag.into())])
}

fn keys(call: &Arguments<'_>) -> Result<Value> {
    let kept = call.pipe(
        call.pipe(series(call)?, "keys", &[])?,
        "keep",
        &[("columns", Value::strings(["_value"]))],
    )?;
    let names = Stream::from_value(&call.pipe(kept, "distinct", &[])?)?;
    let in_order = |table: Result<Table>| {
        let table = table?;
        let (names, mut rows) = (table.column("_value")?, (0..table.rows).collect::<Vec<_>>());
        let first = ["_start", "_stop", "_field", "_measurement"].map(Value::from);
        rows.sort_by_key(|row| {
            (first.iter().take_while(|name| **name != names.get(*row)).count(), names.get(*row))
        });
        Ok(table.take(&rows))
    };
    Ok(call
        .transform(Step::Other, names, move |_, tables| Ok(Box::new(tables.map(in_order))))?
        .into())
}

fn cardinality(call: &Arguments<'_>) -> Result<Value> {
    let series = Stream::from_value(&call.pipe(series(call)?, "keys", &[])?)?;
    let bounds = series.bounds;
    let plan = call.transform(Step::Other, series, move |_, mut tables| {
        let count = tables.try_fold(0, |count, table| table.map(|_| count + 1))?;
        let columns = bounds
            .into_iter()
            .flat_map(window::bound_columns)
            .chain([Column::constant("_value", Value::Int(count))]);
        Ok(Box::new([Ok(Table { columns: columns.collect(), rows: 1 })].into_iter()))
    });
    Ok(plan?.into())
}
