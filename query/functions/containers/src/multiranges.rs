//! The functions and operators of multiranges, called as those of [`crate::ranges`] are.
//!
//! A range may stand for a multirange. What depends only on the outer bounds is computed of the hull.

use expressions::overloads::Make::{Bool, Text, Texts};
use expressions::overloads::{Function, Row, function};
use values::error::{Error, Result};
use values::multirange::Multirange;
use values::pg_type::TEXT;
use values::range::{Cut, Element};

use crate::ranges::{ONE, TWO, kind};

#[rustfmt::skip]
pub(crate) static ALL: &[Function] = &[
    function(&["__multirange_of"], ONE, Text(TEXT, union_of_lines)),
    function(&["__multirange_common"], ONE, Text(TEXT, intersection_of_lines)),
    function(&["__multirange_hull"], ONE, Text(TEXT, |row| Ok(Some(operand(row, 1)?.hull().stored())))),
    function(&["__multirange_ranges"], ONE, Texts(|row| Ok(Some(operand(row, 1)?.ranges().iter().map(|range| Some(range.stored())).collect())))),
    function(&["__multirange_has"], TWO, Bool(has_element)),
    function(&["__multirange_contains", "__multirange_@>"], TWO, Bool(|row| Ok(Some(operand(row, 2)?.difference(&operand(row, 1)?).ranges().is_empty())))),
    function(&["__multirange_overlaps", "__multirange_&&"], TWO, Bool(|row| Ok(Some(!combined(row, Multirange::intersection)?.ranges().is_empty())))),
    function(&["__multirange_union", "__multirange_+"], TWO, Text(TEXT, |row| Ok(Some(combined(row, Multirange::union)?.stored())))),
    function(&["__multirange_intersect", "__multirange_*"], TWO, Text(TEXT, |row| Ok(Some(combined(row, Multirange::intersection)?.stored())))),
    function(&["__multirange_minus", "__multirange_-"], TWO, Text(TEXT, |row| Ok(Some(combined(row, Multirange::difference)?.stored())))),
];

fn operand(row: &Row<'_>, at: usize) -> Result<Multirange> {
    Multirange::of_stored(row.text(at), kind(row)?)
}

fn combined(
    row: &Row<'_>,
    combine: fn(&Multirange, &Multirange) -> Multirange,
) -> Result<Multirange> {
    Ok(combine(&operand(row, 1)?, &operand(row, 2)?))
}

/// Reads a value from each line. An empty line stands for NULL.
fn lines(row: &Row<'_>) -> Result<Vec<Multirange>> {
    let read = |line: &str| match line {
        "" => Err(Error::new("22004", "multirange values cannot contain null members")),
        stored => Multirange::of_stored(stored, kind(row)?),
    };
    row.text(1).split('\n').map(read).collect()
}

fn union_of_lines(row: &Row<'_>) -> Result<Option<String>> {
    let ranges = lines(row)?.iter().flat_map(Multirange::ranges).cloned().collect();
    Ok(Some(Multirange::new(kind(row)?, ranges).stored()))
}

fn intersection_of_lines(row: &Row<'_>) -> Result<Option<String>> {
    let common = lines(row)?.into_iter().reduce(|common, next| common.intersection(&next));
    Ok(common.map(|common| common.stored()))
}

fn has_element(row: &Row<'_>) -> Result<Option<bool>> {
    let before = Cut::At { element: Element::of_digits(row.text(2), kind(row)?)?, is_after: false };
    Ok(Some(operand(row, 1)?.ranges().iter().any(|range| range.has_cut(&before))))
}
