//! Arrays, dictionaries and records, and tables that a script makes of its own values.

use std::collections::HashSet;
use std::rc::Rc;

use crate::arguments::{Arguments, Builtin, builtin};
use crate::convert;
use crate::csv::read;
use crate::error::{Result, invalid};
use crate::interpret::{call_closure, dictionary_key, holds};
use crate::table::Table;
use crate::tables::regroup::regroup;
use crate::tables::rows::Records;
use crate::time::saturate;
use crate::value::{Array, Dictionary, Record, Value};

pub(super) const ARRAY: &[Builtin] = &[
    builtin("from", "<-rows", from_rows),
    builtin("concat", "<-arr v", |call| {
        let (first, second): (Rc<Array>, Rc<Array>) = (call.get("arr")?, call.get("v")?);
        call.ctx.afford(first.values.len() + second.values.len(), size_of::<Value>())?;
        Ok(Value::array([&first.values[..], &second.values].concat()))
    }),
    builtin("map", "<-arr fn", |call| {
        let function = call.function("fn", &["x"])?;
        rebuild(call, &|value| {
            call_closure(call.ctx, &function, &[("x", value.clone())], None).map(Some)
        })
    }),
    builtin("filter", "<-arr fn", |call| {
        let predicate = call.function("fn", &["x"])?;
        rebuild(call, &|value| {
            Ok(holds(call.ctx, &predicate, "x", value.clone())?.then(|| value.clone()))
        })
    }),
    builtin("toBool", "<-arr", |call| cast(call, convert::to_bool)),
    builtin("toDuration", "<-arr", |call| cast(call, convert::to_duration)),
    builtin("toFloat", "<-arr", |call| cast(call, convert::to_float)),
    builtin("toInt", "<-arr", |call| cast(call, convert::to_int)),
    builtin("toString", "<-arr", |call| cast(call, convert::to_string)),
    builtin("toTime", "<-arr", |call| cast(call, convert::to_time)),
    builtin("toUInt", "<-arr", |call| cast(call, convert::to_uint)),
];

pub(super) const DICT: &[Builtin] = &[
    builtin("fromList", "pairs", |call| {
        let entries = call.get::<Vec<Rc<Record>>>("pairs")?.into_iter().map(|pair| {
            match (pair.get("key"), pair.get("value")) {
                (Some(key), Some(value)) => Ok((dictionary_key(key.clone())?, value.clone())),
                _ => invalid("each pair must have a key and a value"),
            }
        });
        Ok(Value::dictionary(entries.collect::<Result<_>>()?))
    }),
    builtin("get", "dict key default", |call| {
        let ((dictionary, key), default) = (keyed(call)?, call.get("default")?);
        let found = dictionary.entries.binary_search_by(|(own, _)| own.cmp(&key));
        Ok(found.map_or(default, |index| dictionary.entries[index].1.clone()))
    }),
    builtin("insert", "dict key value", |call| {
        let (dictionary, key) = keyed(call)?;
        Ok(Value::dictionary(
            [&dictionary.entries[..], &[(dictionary_key(key)?, call.get("value")?)]].concat(),
        ))
    }),
    builtin("remove", "dict key", |call| {
        let (dictionary, key) = keyed(call)?;
        Ok(Value::dictionary(
            dictionary.entries.iter().filter(|(own, _)| *own != key).cloned().collect(),
        ))
    }),
];

pub(super) const RECORD: &[Builtin] = &[builtin("get", "r key default", |call| {
    Ok(call
        .get::<Rc<Record>>("r")?
        .get(&call.text("key")?)
        .cloned()
        .unwrap_or(call.get("default")?))
})];

pub(super) const EXPERIMENTAL: &[Builtin] = &[builtin("objectKeys", "o", |call| {
    Ok(Value::array(
        call.get::<Rc<Record>>("o")?.names.iter().cloned().map(Value::String).collect(),
    ))
})];

pub(super) const CSV: &[Builtin] = &[builtin("from", "csv mode file url", from_csv)];

pub(super) const GENERATE: &[Builtin] = &[builtin("from", "count fn start stop", generate)];

fn rebuild(
    call: &Arguments<'_>,
    change: &dyn Fn(&Value) -> Result<Option<Value>>,
) -> Result<Value> {
    let array: Rc<Array> = call.get("arr")?;
    Ok(Value::array(
        array.values.iter().filter_map(|value| change(value).transpose()).collect::<Result<_>>()?,
    ))
}

fn cast(call: &Arguments<'_>, conversion: convert::Conversion) -> Result<Value> {
    rebuild(call, &|value| call.ctx.admit(conversion(value)?).map(Some))
}

fn keyed(call: &Arguments<'_>) -> Result<(Rc<Dictionary>, Value)> {
    let (dictionary, key): (Rc<Dictionary>, Value) = (call.get("dict")?, call.get("key")?);
    match dictionary.entries.first() {
        Some((own, _)) if !key.is_null() && own.kind() != key.kind() => invalid(format!(
            "expected {} but found {} (argument key)",
            own.type_name(),
            key.type_name()
        )),
        _ => Ok((dictionary, key)),
    }
}

fn from_rows(call: &Arguments<'_>) -> Result<Value> {
    let (rows, mut records) = (call.get::<Rc<Array>>("rows")?, Records::new(call.ctx));
    rows.values.iter().try_for_each(|row| records.push(row))?;
    call.literal(if rows.values.is_empty() { Vec::new() } else { vec![records.finish()?] })
}

fn from_csv(call: &Arguments<'_>) -> Result<Value> {
    if let Some(name) = ["file", "url"].into_iter().find(|name| call.find(name).is_some()) {
        return invalid(format!(
            "{name} is not supported; give the text as csv, or load the file with COPY"
        ));
    }
    let read = if call.choice("mode", &["annotations", "raw"])? == "raw" {
        read::raw
    } else {
        read::annotated
    };
    let tables = read(call.ctx, &call.text("csv")?)?;
    #[expect(clippy::mutable_key_type, reason = "cells hold no regular expressions")]
    let mut keys = HashSet::new();
    let has_one_key =
        |table: &Table| table.key_columns().all(|column| column.as_constant().is_some());
    if tables.iter().all(|table| has_one_key(table) && keys.insert(table.key())) {
        return call.literal(tables);
    }
    call.literal(regroup(call.ctx, tables.into_iter().map(Ok))?.collect::<Result<_>>()?)
}

fn generate(call: &Arguments<'_>) -> Result<Value> {
    let (count, function) = (call.positive("count")? as i64, call.function("fn", &["n"])?);
    let (start, stop) = (i128::from(call.time("start")?), i128::from(call.time("stop")?));
    let (mut records, names) =
        (Records::new(call.ctx), Rc::from(["_time".into(), "_value".into()]));
    for number in 0..count {
        let time =
            Value::Time(saturate(start + (stop - start) / i128::from(count) * i128::from(number)));
        let value = call.ctx.temporarily(|| {
            call_closure(call.ctx, &function, &[("n", Value::Int(number))], None)
        })?;
        records.push(&Value::Record(Rc::new(Record::new(Rc::clone(&names), vec![time, value]))))?;
    }
    call.literal(vec![records.finish()?])
}
