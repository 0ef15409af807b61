//! *Spans*: ranges of times or of windows for each series, with the number of their rows.
//!
//! A series is named by its values as text, so the name survives renames and wider types.
// FORMAT: docs/formats/sealed.md, v1

use std::cmp::Ordering;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BinaryArray, BinaryBuilder, Int64Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::arrow::record_batch::RecordBatch;
use model::TimeRange;
use values::error::Result;

use crate::block::ROWS_MAX;

/// No text has this byte.
const NULL: &[u8] = &[0xFF];

/// The columns whose values name a series.
#[derive(Clone, Debug, Default)]
pub(super) struct Naming {
    pub(super) columns: Vec<String>,
    /// The first byte of each name. A span with another one was named by other columns.
    pub(super) mark: u8,
}

impl Naming {
    /// Returns the name that a series has if only some of the columns name it.
    pub(super) fn narrowed(&self, name: &[u8], to: &Self) -> Vec<u8> {
        let values = name.get(1..).unwrap_or_default().split_inclusive(|byte| *byte == 0);
        let named = self.columns.iter().zip(values);
        let mut kept: Vec<_> = named
            .filter(|(column, _)| to.columns.contains(column))
            .map(|(_, value)| value)
            .collect();
        while kept.last().is_some_and(|value| value.starts_with(NULL)) {
            kept.pop();
        }
        [vec![to.mark], kept.concat()].concat()
    }

    /// Returns the name of the series of each row.
    pub(super) fn names(&self, rows: &RecordBatch) -> Result<BinaryArray> {
        let columns = self.columns.iter().filter_map(|name| rows.column_by_name(name));
        let texts =
            columns.map(|column| Ok(cast(column, &DataType::Utf8)?.as_string::<i32>().clone()));
        let texts = texts.collect::<Result<Vec<_>>>()?;
        let (mut all, mut name) = (BinaryBuilder::new(), vec![self.mark]);
        for row in 0..rows.num_rows() {
            name.truncate(1);
            // The last NULLs add nothing, so that a further tag of the table changes no name.
            let count = texts.iter().rposition(|texts| texts.is_valid(row)).map_or(0, |at| at + 1);
            for texts in &texts[..count] {
                name.extend_from_slice(if texts.is_valid(row) {
                    texts.value(row).as_bytes()
                } else {
                    NULL
                });
                name.push(0);
            }
            all.append_value(&name);
        }
        Ok(all.finish())
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) range: TimeRange,
    pub(super) row_count: i64,
}

impl Span {
    fn join(&mut self, other: &Self) {
        self.range = self.range.hull(&other.range);
        self.row_count = self.row_count.saturating_add(other.row_count);
    }
}

/// Spans to look up. Those of a series are in order and apart. The empty name stands for all series.
#[derive(Debug, Default)]
pub(super) struct Spans(HashMap<Vec<u8>, Vec<Span>>);

impl Spans {
    /// Returns the spans of some blocks; `None` if one has other columns.
    pub(super) fn of(blocks: &[RecordBatch], naming: &Naming) -> Option<Self> {
        let mut all = HashMap::<_, Vec<Span>>::new();
        for block in blocks {
            let numbers = |name: &str| block.column_by_name(name)?.as_primitive_opt::<Int64Type>();
            let (first, last, counts) = (numbers("first")?, numbers("last")?, numbers("rows")?);
            for (at, name) in
                block.column_by_name("series")?.as_binary_opt::<i32>()?.iter().enumerate()
            {
                let name =
                    name.filter(|name| name.first() == Some(&naming.mark)).unwrap_or_default();
                let range = TimeRange { min: first.value(at), max: last.value(at) };
                all.entry(name.to_vec())
                    .or_default()
                    .push(Span { range, row_count: counts.value(at) });
            }
        }
        for spans in all.values_mut() {
            spans.sort_unstable_by_key(|span| span.range.min);
            spans.dedup_by(|next, last| {
                last.range.overlaps(&next.range).then(|| last.join(next)).is_some()
            });
        }
        Some(Self(all))
    }

    /// Returns what is left without some ranges of each series, which are in order and apart.
    /// Returns `None` if that is all. A span that is cut no longer knows the number of its rows.
    pub(super) fn without<'a>(
        self,
        cuts_of: &dyn Fn(&[u8]) -> &'a [TimeRange],
    ) -> Option<SpanBuilder> {
        let (mut rest, mut is_cut) = (SpanBuilder::default(), false);
        for (series, spans) in self.0 {
            let (cuts, mut parts) = (cuts_of(&series), Vec::new());
            for mut span in spans {
                let whole = span.range;
                for cut in cuts.iter().filter(|cut| cut.overlaps(&whole)) {
                    let [before, after] = crate::ranges::around(*cut)
                        .map(|side| Span { range: side.intersect(&span.range), row_count: 0 });
                    parts.push(before);
                    (span, is_cut) = (after, true);
                }
                parts.push(span);
            }
            parts.retain(|span| !span.range.is_empty());
            rest.0.insert(series, parts.into_iter().map(|span| (span.range.min, span)).collect());
        }
        is_cut.then_some(rest)
    }

    /// Returns each span with its series.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], &Span)> {
        self.0
            .iter()
            .flat_map(|(series, spans)| spans.iter().map(move |span| (series.as_slice(), span)))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn find(&self, series: &[u8], position: i64) -> Option<&Span> {
        [series, &[]].into_iter().find_map(|name| {
            let spans = self.0.get(name)?;
            spans
                .get(spans.partition_point(|span| span.range.max < position))
                .filter(|span| span.range.contains(position))
        })
    }
}

/// Collects spans from rows. A series gets one for each *part*, which is an interval or an older span.
#[derive(Default)]
pub(super) struct SpanBuilder(HashMap<Vec<u8>, BTreeMap<i64, Span>>);

impl SpanBuilder {
    pub(super) fn add(&mut self, series: &[u8], part: i64, position: i64) {
        let span = Span { range: TimeRange { min: position, max: position }, row_count: 1 };
        if let Some(parts) = self.0.get_mut(series) {
            parts.entry(part).and_modify(|known| known.join(&span)).or_insert(span);
        } else {
            self.0.insert(series.to_vec(), BTreeMap::from([(part, span)]));
        }
    }

    /// Joins the spans of neighbouring parts, if they are at most so far apart.
    pub(super) fn join_near(&mut self, distance: u64) {
        for parts in self.0.values_mut() {
            let mut all = Vec::from_iter(std::mem::take(parts));
            all.dedup_by(|(_, next), (_, last)| {
                (next.range.min.abs_diff(last.range.max) <= distance)
                    .then(|| last.join(next))
                    .is_some()
            });
            parts.extend(all);
        }
    }

    pub(super) fn row_count(&self, series: &[u8], part: i64) -> i64 {
        self.0.get(series).and_then(|parts| parts.get(&part)).map_or(0, |span| span.row_count)
    }

    /// Compares the rows of the part that starts with a span to those of the span, if both have the
    /// same ends and a count.
    pub(super) fn repeats(&self, series: &[u8], span: &Span) -> Option<Ordering> {
        let found = self.0.get(series)?.get(&span.range.min)?;
        (found.range == span.range && span.row_count > 0)
            .then(|| found.row_count.cmp(&span.row_count))
    }

    /// Sets the count of some spans to 0, so that their rows never agree with it.
    pub(super) fn forget_counts(&mut self, is_unknown: &dyn Fn(&[u8], i64) -> bool) {
        for (series, parts) in &mut self.0 {
            parts
                .iter_mut()
                .filter(|(part, _)| is_unknown(series, **part))
                .for_each(|(_, span)| span.row_count = 0);
        }
    }

    /// Returns the blocks, each with a range that holds its spans.
    pub(super) fn blocks(&self) -> Result<Vec<(TimeRange, RecordBatch)>> {
        let all = self
            .0
            .iter()
            .flat_map(|(series, parts)| parts.iter().map(move |(part, span)| (part, series, span)));
        let mut all: Vec<_> = all.collect();
        all.sort_unstable_by_key(|(part, series, _)| (*part, *series));
        let blocks = all.chunks(ROWS_MAX).map(|rows| {
            let spans = || rows.iter().map(|(_, _, span)| *span);
            let numbers = |of: fn(&Span) -> i64| {
                Arc::new(Int64Array::from_iter_values(spans().map(of))) as ArrayRef
            };
            let block = RecordBatch::try_from_iter([
                (
                    "series",
                    Arc::new(BinaryArray::from_iter_values(
                        rows.iter().map(|(_, series, _)| series),
                    )) as ArrayRef,
                ),
                ("first", numbers(|span| span.range.min)),
                ("last", numbers(|span| span.range.max)),
                ("rows", numbers(|span| span.row_count)),
            ])?;
            Ok((spans().fold(TimeRange::EMPTY, |all, span| all.hull(&span.range)), block))
        });
        blocks.collect()
    }
}
