//! The functions and operators of `hstore`.

use std::collections::HashSet;

use expressions::functions::size_limits::check_batch;
use expressions::overloads::Make::{Bool, Text, Texts};
use expressions::overloads::{Function, Row, function};
use model::sqlstate::{ARRAY_SUBSCRIPT_ERROR, NULL_VALUE_NOT_ALLOWED};
use values::error::{Error, Result};
use values::hstore::{Hstore, Pair};
use values::pg_type::{HSTORE, JSON, JSONB, TEXT, TEXT_ARRAY};

const ONE: &[i32] = &[HSTORE];
const TWO: &[i32] = &[HSTORE; 2];
const KEY: &[i32] = &[HSTORE, TEXT];
const KEYS: &[i32] = &[HSTORE, TEXT_ARRAY];

#[rustfmt::skip]
pub(crate) static ALL: &[Function] = &[
    function(&["hstore"], &[TEXT_ARRAY; 2], Text(HSTORE, |row| zipped(row.texts(0), row.texts(1)))),
    function(&["hstore"], &[TEXT_ARRAY], Text(HSTORE, |row| {
        let each_second = |first| row.texts(0).into_iter().skip(first).step_by(2).collect();
        zipped(each_second(0), each_second(1))
    })),
    function(&["fetchval", "->", "[]"], KEY, Text(TEXT, |row| Ok(value(&read(row, 0)?, row.text(1))))),
    function(&["slice_array", "->"], KEYS, Texts(values_of_keys)),
    function(&["exist", "?"], KEY, Bool(|row| Ok(Some(read(row, 0)?.get(row.text(1)).is_some())))),
    function(&["defined"], KEY, Bool(|row| Ok(Some(value(&read(row, 0)?, row.text(1)).is_some())))),
    function(&["exists_any", "?|"], KEYS, Bool(|row| {
        read(row, 0).map(|all| Some(keys(row).iter().any(|key| all.get(key).is_some())))
    })),
    function(&["exists_all", "?&"], KEYS, Bool(|row| {
        read(row, 0).map(|all| Some(keys(row).iter().all(|key| all.get(key).is_some())))
    })),
    function(&["hs_contains", "@>"], TWO, Bool(|row| Ok(Some(contains(&read(row, 0)?, read(row, 1)?))))),
    function(&["hs_contained", "<@"], TWO, Bool(|row| Ok(Some(contains(&read(row, 1)?, read(row, 0)?))))),
    function(&["hs_concat", "||"], TWO, Text(HSTORE, |row| {
        Ok(Some(Hstore::from_iter(read(row, 1)?.into_pairs().chain(read(row, 0)?.into_pairs())).text()))
    })),
    // A literal is a key to `delete`, but an hstore to `-`.
    function(&["__without_pairs", "-"], TWO, Text(HSTORE, without_pairs)),
    function(&["delete", "-"], KEY, Text(HSTORE, |row| only(row, |(key, _)| key != row.text(1)))),
    function(&["delete"], TWO, Text(HSTORE, without_pairs)),
    function(&["delete", "-"], KEYS, Text(HSTORE, |row| {
        let keys = keys(row);
        only(row, |(key, _)| !keys.contains(key))
    })),
    function(&["slice"], KEYS, Text(HSTORE, |row| {
        let keys = keys(row);
        only(row, |(key, _)| keys.contains(key))
    })),
    function(&["akeys"], ONE, Texts(|row| Ok(Some(read(row, 0)?.into_pairs().map(|(key, _)| Some(key)).collect())))),
    function(&["avals"], ONE, Texts(|row| Ok(Some(read(row, 0)?.into_pairs().map(|(_, value)| value).collect())))),
    function(&["hstore_to_array"], ONE, Texts(|row| {
        Ok(Some(read(row, 0)?.into_pairs().flat_map(|(key, value)| [Some(key), value]).collect()))
    })),
    function(&["hstore_to_json"], ONE, Text(JSON, |row| Ok(Some(read(row, 0)?.json())))),
    function(&["hstore_to_jsonb"], ONE, Text(JSONB, |row| values::json::canonical(&read(row, 0)?.json()).map(Some))),
];

fn read(row: &Row<'_>, at: usize) -> Result<Hstore> {
    Hstore::parse(row.text(at))
}

fn keys(row: &Row<'_>) -> HashSet<String> {
    row.texts(1).into_iter().flatten().collect()
}

fn value(all: &Hstore, key: &str) -> Option<String> {
    all.get(key)?.1.clone()
}

fn values_of_keys(row: &Row<'_>) -> Result<Option<Vec<Option<String>>>> {
    let (all, mut bytes) = (read(row, 0)?, 0);
    let each = row.texts(1).into_iter().map(|key| {
        let value = key.and_then(|key| value(&all, &key));
        bytes += value.as_ref().map_or(0, String::len);
        check_batch(bytes, bytes).map(|()| value)
    });
    each.collect::<Result<_>>().map(Some)
}

fn contains(all: &Hstore, some: Hstore) -> bool {
    some.into_pairs().all(|pair| all.get(&pair.0) == Some(&pair))
}

fn only(row: &Row<'_>, stays: impl FnMut(&Pair) -> bool) -> Result<Option<String>> {
    Ok(Some(Hstore::from_iter(read(row, 0)?.into_pairs().filter(stays)).text()))
}

fn without_pairs(row: &Row<'_>) -> Result<Option<String>> {
    let other = read(row, 1)?;
    only(row, |pair| other.get(&pair.0) != Some(pair))
}

fn zipped(keys: Vec<Option<String>>, values: Vec<Option<String>>) -> Result<Option<String>> {
    if keys.len() != values.len() {
        return Err(Error::new(ARRAY_SUBSCRIPT_ERROR, "an hstore needs as many values as keys"));
    }
    let all: Option<Hstore> =
        keys.into_iter().zip(values).map(|(key, value)| Some((key?, value))).collect();
    let null_key = || Error::new(NULL_VALUE_NOT_ALLOWED, "null value not allowed for hstore key");
    Ok(Some(all.ok_or_else(null_key)?.text()))
}
