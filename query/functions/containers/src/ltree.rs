//! The functions and operators of `ltree`, which places assets in a hierarchy.

use std::ops::Range;

use expressions::overloads::Make::{Bool, Integer, Text};
use expressions::overloads::{Function, Row, function};
use values::error::Result;
use values::ltree::{Pattern, check, labels};
use values::pg_type::{INT8, LQUERY, LTREE, TEXT};
use values::spatial::invalid;

const TWO: &[i32] = &[LTREE; 2];

#[rustfmt::skip]
pub(crate) static ALL: &[Function] = &[
    function(&["ltree", "text2ltree"], &[TEXT], Text(LTREE, |row| checked(row.text(0).to_owned()))),
    function(&["ltree2text"], &[LTREE], Text(TEXT, |row| Ok(Some(row.text(0).to_owned())))),
    function(&["lquery"], &[TEXT], Text(LQUERY, |row| {
        Pattern::parse(row.text(0)).map(|_| Some(row.text(0).to_owned()))
    })),
    function(&["ltree_addltree", "ltree_addtext", "ltree_textadd", "||"], TWO, Text(LTREE, |row| {
        checked([labels(row.text(0)), labels(row.text(1))].concat().join("."))
    })),
    function(&["ltree_isparent", "@>"], TWO, Bool(|row| Ok(Some(descends([row.text(1), row.text(0)]))))),
    function(&["ltree_risparent", "<@"], TWO, Bool(|row| Ok(Some(descends([row.text(0), row.text(1)]))))),
    function(&["ltq_regex", "~"], &[LTREE, LQUERY], Bool(|row| {
        Pattern::parse(row.text(1))?.matches(row.text(0)).map(Some)
    })),
    function(&["ltq_rregex", "~"], &[LQUERY, LTREE], Bool(|row| {
        Pattern::parse(row.text(0))?.matches(row.text(1)).map(Some)
    })),
    function(&["nlevel"], &[LTREE], Integer(|row| Ok(Some(labels(row.text(0)).len() as i32)))),
    function(&["index"], &[LTREE, LTREE, INT8], Integer(index)).optional("offset"),
    function(&["subpath"], &[LTREE, INT8, INT8], Text(LTREE, subpath)).optional("len"),
    function(&["subltree"], &[LTREE, INT8, INT8], Text(LTREE, |row| {
        part(&labels(row.text(0)), row.integer(1)..row.integer(2))
    })),
];

fn checked(path: String) -> Result<Option<String>> {
    check(&path).map(|()| Some(path))
}

fn descends([path, ancestor]: [&str; 2]) -> bool {
    let rest = path.strip_prefix(ancestor);
    rest.is_some_and(|rest| ancestor.is_empty() || rest.is_empty() || rest.starts_with('.'))
}

/// A negative offset counts from the end.
fn place(offset: i64, labels: &[&str]) -> i64 {
    if offset < 0 { offset + labels.len() as i64 } else { offset }
}

fn index(row: &Row<'_>) -> Result<Option<i32>> {
    let (path, sought) = (labels(row.text(0)), labels(row.text(1)));
    for at in place(row.integer_or(2, 0), &path).max(0) as usize..path.len() {
        values::token::check()?;
        if !sought.is_empty() && path[at..].starts_with(&sought) {
            return Ok(Some(at as i32));
        }
    }
    Ok(Some(-1))
}

fn subpath(row: &Row<'_>) -> Result<Option<String>> {
    let path = labels(row.text(0));
    let (start, length) = (place(row.integer(1), &path), row.integer_or(2, i64::MAX));
    part(&path, start..if length < 0 { place(length, &path) } else { start.saturating_add(length) })
}

fn part(path: &[&str], Range { start, end }: Range<i64>) -> Result<Option<String>> {
    if !(0..path.len() as i64).contains(&start) || end < start {
        return Err(invalid(format!("invalid positions in a path of {} labels", path.len())));
    }
    Ok(Some(path[start as usize..path.len().min(end as usize)].join(".")))
}
