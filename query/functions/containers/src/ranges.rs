//! The functions and operators of ranges.
//!
//! One signature serves all kinds: it takes the OID of the type, and then strings. Those of elements
//! are their digits. The analyzer puts `__range_` before a name or a symbol, and knows the true types.

use expressions::overloads::Make::{Bool, Text};
use expressions::overloads::{Function, Row, function};
use model::calendar::DateOrder;
use model::extension_type::{ExtensionType, RangeKind};
use model::sqlstate::DATA_EXCEPTION;
use values::error::{Error, Result};
use values::extension_types::{canonical, of_oid};
use values::pg_type::{INT8, TEXT};
use values::range::{Cut, Element, Range};
use values::spatial::invalid;
use values::time_zone::Zone;

pub(crate) const ONE: &[i32] = &[INT8, TEXT];
pub(crate) const TWO: &[i32] = &[INT8, TEXT, TEXT];
const THREE: &[i32] = &[INT8, TEXT, TEXT, TEXT];

#[rustfmt::skip]
pub(crate) static ALL: &[Function] = &[
    function(&["__input"], THREE, Text(TEXT, input)),
    function(&["__range_of"], THREE, Text(TEXT, of_bounds)),
    function(&["__range_lower"], ONE, Text(TEXT, |row| bound(row, 0))),
    function(&["__range_upper"], ONE, Text(TEXT, |row| bound(row, 1))),
    function(&["__range_isempty"], ONE, Bool(|row| Ok(Some(range(row, 1)?.cuts().is_none())))),
    function(&["__range_lower_inc"], ONE, Bool(|row| Ok(Some(range(row, 1)?.includes(0))))),
    function(&["__range_upper_inc"], ONE, Bool(|row| Ok(Some(range(row, 1)?.includes(1))))),
    function(&["__range_lower_inf"], ONE, Bool(|row| Ok(Some(matches!(range(row, 1)?.cuts(), Some([Cut::Start, _])))))),
    function(&["__range_upper_inf"], ONE, Bool(|row| Ok(Some(matches!(range(row, 1)?.cuts(), Some([_, Cut::End])))))),
    function(&["__range_has"], TWO, Bool(has_element)),
    function(&["__range_contains", "__range_@>"], TWO, Bool(contains)),
    function(&["__range_overlaps", "__range_&&"], TWO, Bool(|row| relation(row, |[a, b], [c, d]| a < d && c < b))),
    function(&["__range_before", "__range_<<"], TWO, Bool(|row| relation(row, |[_, b], [c, _]| b <= c))),
    function(&["__range_after", "__range_>>"], TWO, Bool(|row| relation(row, |[a, _], [_, d]| d <= a))),
    function(&["__range_overleft", "__range_&<"], TWO, Bool(|row| relation(row, |[_, b], [_, d]| b <= d))),
    function(&["__range_overright", "__range_&>"], TWO, Bool(|row| relation(row, |[a, _], [c, _]| c <= a))),
    function(&["__range_adjacent", "__range_-|-"], TWO, Bool(|row| relation(row, |[a, b], [c, d]| b == c || d == a))),
    function(&["__range_merge"], TWO, Text(TEXT, merge)),
    function(&["__range_union", "__range_+"], TWO, Text(TEXT, union)),
    function(&["__range_intersect", "__range_*"], TWO, Text(TEXT, intersection)),
    function(&["__range_minus", "__range_-"], TWO, Text(TEXT, difference)),
];

fn own_type(row: &Row<'_>) -> Result<ExtensionType> {
    row.integer(0).try_into().ok().and_then(of_oid).ok_or_else(|| invalid("no type has this OID"))
}

pub(crate) fn kind(row: &Row<'_>) -> Result<RangeKind> {
    match own_type(row)? {
        ExtensionType::Range(kind) => Ok(kind),
        other => Err(invalid(format!("type {other} is no range"))),
    }
}

fn range(row: &Row<'_>, at: usize) -> Result<Range> {
    Range::of_stored(row.text(at), kind(row)?)
}

/// Reads a string of any of the types, with a zone and an order of dates.
fn input(row: &Row<'_>) -> Result<Option<String>> {
    let zone =
        Zone::named(row.text(2)).unwrap_or_default().with_date_order(DateOrder::named(row.text(3)));
    canonical(row.text(1), own_type(row)?, &zone).map(Some)
}

/// An empty string stands for no bound.
fn of_bounds(row: &Row<'_>) -> Result<Option<String>> {
    let &[open @ (b'[' | b'('), close @ (b']' | b')')] = row.text(3).as_bytes() else {
        return Err(Error::syntax("invalid range bound flags").hint("use [], [), (] or ()"));
    };
    let kind = kind(row)?;
    let bound =
        |at| (!row.text(at).is_empty()).then(|| Element::of_digits(row.text(at), kind)).transpose();
    Ok(Some(Range::new(kind, [bound(1)?, bound(2)?], [open == b'[', close == b']'])?.stored()))
}

fn bound(row: &Row<'_>, side: usize) -> Result<Option<String>> {
    Ok(range(row, 1)?.bound(side).map(|(element, _)| element.digits()))
}

fn has_element(row: &Row<'_>) -> Result<Option<bool>> {
    let before = Cut::At { element: Element::of_digits(row.text(2), kind(row)?)?, is_after: false };
    Ok(Some(range(row, 1)?.has_cut(&before)))
}

fn contains(row: &Row<'_>) -> Result<Option<bool>> {
    let (one, other) = (range(row, 1)?, range(row, 2)?);
    Ok(Some(other.cuts().is_none_or(|[c, d]| one.cuts().is_some_and(|[a, b]| a <= c && d <= b))))
}

/// Tests the cuts of two ranges. It is false if either is empty.
fn relation(row: &Row<'_>, holds: fn(&[Cut; 2], &[Cut; 2]) -> bool) -> Result<Option<bool>> {
    let (one, other) = (range(row, 1)?, range(row, 2)?);
    Ok(Some(one.cuts().zip(other.cuts()).is_some_and(|(one, other)| holds(one, other))))
}

fn merge(row: &Row<'_>) -> Result<Option<String>> {
    let (one, other) = (range(row, 1)?, range(row, 2)?);
    Ok(Some(match (one.cuts(), other.cuts()) {
        (Some([a, b]), Some([c, d])) => one.between(c.min(a), b.max(d)).stored(),
        (None, _) => other.stored(),
        (_, None) => one.stored(),
    }))
}

fn union(row: &Row<'_>) -> Result<Option<String>> {
    match relation(row, |[a, b], [c, d]| b < c || d < a)? {
        Some(true) => Err(not_contiguous("union")),
        _ => merge(row),
    }
}

fn intersection(row: &Row<'_>) -> Result<Option<String>> {
    let (one, other) = (range(row, 1)?, range(row, 2)?);
    Ok(Some(match (one.cuts(), other.cuts()) {
        (Some([a, b]), Some([c, d])) => one.between(c.max(a), b.min(d)).stored(),
        (None, _) => one.stored(),
        (_, None) => other.stored(),
    }))
}

fn difference(row: &Row<'_>) -> Result<Option<String>> {
    let (one, other) = (range(row, 1)?, range(row, 2)?);
    Ok(Some(match one.cuts().zip(other.cuts()) {
        Some(([a, b], [c, d])) if a < c && d < b => return Err(not_contiguous("difference")),
        Some(([a, b], [c, _])) if a < c => one.between(a, b.min(c)).stored(),
        Some(([a, b], [_, d])) => one.between(d.max(a), b).stored(),
        None => one.stored(),
    }))
}

fn not_contiguous(operation: &str) -> Error {
    Error::new(DATA_EXCEPTION, format!("result of range {operation} would not be contiguous"))
}
