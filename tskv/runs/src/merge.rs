//! The merge of sorted runs: one serves flush, compaction and read.
//!
//! Invariant: of rows with the same key the newest run wins, column by column, among those that
//! wrote the column. Where the table has no key all rows are kept, the newest run's last.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use arrow::array::{
    Array, ArrayData, BooleanBufferBuilder, MutableArrayData, UInt32Array, make_array,
};
use arrow::compute::interleave;
use model::{ColumnId, ValueType};

use crate::run::{Run, RunColumn};

/// So many rows that lie together, and meet no others, are a run of their own: to copy them would take longer
/// than to work on one more run.
const SHARED_ROWS_MIN: usize = 4_096;
/// Pieces that have fewer rows on average are taken row by row: many series with a few rows in each run.
const COPIED_ROWS_MIN: usize = 8;

/// What a merge is to yield.
pub enum Columns<'a> {
    /// Every column any run has, in order of id.
    All,
    /// These, in this order; NULL where no run has one.
    These(&'a [(ColumnId, ValueType)]),
}

/// Rows of one series that lie together in one of the runs that are merged.
#[derive(Clone, Copy, Debug)]
pub struct Piece {
    /// The number of the series in the answer.
    pub series: u32,
    /// The number of the run.
    pub run: usize,
    pub start: usize,
    pub end: usize,
}

impl Piece {
    fn rows(&self) -> usize {
        self.end - self.start
    }
}

/// One row of one of the runs that are merged.
#[derive(Clone, Copy)]
struct Row {
    time: i64,
    run: usize,
    row: usize,
}

/// A part of a merge's answer.
enum Part {
    /// Rows that meet no others.
    Whole(Piece),
    /// Rows of one series with a key out of several runs: the answer takes one of each group of
    /// equal times, the newest last.
    Met { series: u32, rows: Vec<Row> },
}

/// Returns the rows of each key.
fn by_key(rows: &[Row]) -> impl Iterator<Item = &[Row]> {
    rows.chunk_by(|a, b| a.time == b.time)
}

fn are_keyless(runs: &[&Run]) -> bool {
    runs.iter().any(|run| run.keyless)
}

/// Merges runs, oldest first, into one. Rows are compared one by one only where runs overlap.
pub fn merge(runs: &[&Run], columns: &Columns<'_>) -> Run {
    let wanted = wanted_columns(runs, columns);
    if let [run] = runs {
        let columns = wanted.iter().map(|column| run.column_or_nulls(*column)).collect();
        return Run { columns, ..(*run).clone() };
    }
    if let Some(ordered) = in_key_order(runs) {
        return join(&ordered, &wanted);
    }
    assemble(runs, &parts(runs, all_pieces(runs)), &wanted)
}

/// Merges runs, oldest first, that have few rows of each series. It sorts rows by counting them,
/// which takes memory for each number from the lowest series to the highest.
pub fn merge_short(runs: &[&Run], wanted: &[(ColumnId, ValueType)]) -> Vec<Run> {
    let keys = join(runs, &[]);
    let Some((picks, series)) = counted_order(runs, &keys) else {
        return merge_pieces(runs, all_pieces(runs), wanted);
    };
    let times = picks.iter().map(|row| keys.times[*row as usize]).collect();
    let (parts, picks) = (whole_parts(runs), UInt32Array::from(picks));
    let columns = columns_or_nulls(wanted, keys.rows(), |column| {
        runs.iter().find_map(|run| run.column(column.0))?;
        Some(assemble_column(runs, &parts, keys.rows(), column).pick(&picks))
    });
    vec![Run { series: series.into(), times, columns, keyless: keys.keyless }]
}

/// Returns the rows of the joined keys of runs in order, and their series; `None` if a row replaces
/// another, or there is none.
fn counted_order(runs: &[&Run], keys: &Run) -> Option<(Vec<u32>, Vec<u32>)> {
    let lowest = *runs.iter().filter_map(|run| run.series.first()).min()?;
    let highest = *runs.iter().filter_map(|run| run.series.last()).max()?;
    // Where the next row of each series goes.
    let mut places = vec![0_u32; (highest - lowest) as usize + 1];
    keys.series.iter().for_each(|number| places[(number - lowest) as usize] += 1);
    let mut before = 0;
    for place in &mut places {
        before += std::mem::replace(place, before);
    }
    let mut picks = vec![0; keys.rows()];
    for (number, row) in keys.series.iter().zip(0_u32..) {
        let place = &mut places[(number - lowest) as usize];
        picks[*place as usize] = row;
        *place += 1;
    }
    let (mut series, times) = (Vec::with_capacity(keys.rows()), keys.times.as_ref());
    let time = |row: &u32| times[*row as usize];
    for (number, end) in (lowest..=highest).zip(places) {
        let own = &mut picks[series.len()..end as usize];
        series.resize(end as usize, number);
        if !own.is_sorted_by(|one, next| time(one) < time(next)) {
            own.sort_by_key(time);
            if !keys.keyless && own.windows(2).any(|two| time(&two[0]) == time(&two[1])) {
                return None;
            }
        }
    }
    Some((picks, series))
}

fn all_pieces(runs: &[&Run]) -> Vec<Piece> {
    let pieces = runs.iter().enumerate().flat_map(|(number, run)| {
        let rows = run.series_rows();
        rows.map(move |(series, start, end)| Piece { series, run: number, start, end })
    });
    pieces.collect()
}

/// Returns each run as one part. Columns are copied whatever the series.
fn whole_parts(runs: &[&Run]) -> Vec<Part> {
    let whole = |run: usize| Piece { series: 0, run, start: 0, end: runs[run].rows() };
    (0..runs.len()).map(whole).map(Part::Whole).collect()
}

/// Merges pieces of runs, oldest first, into runs that follow one another; each has the columns wanted, NULL
/// where it has none. Many rows that lie together and meet no others share the columns of the run they are in.
pub fn merge_pieces(
    runs: &[&Run],
    pieces: Vec<Piece>,
    wanted: &[(ColumnId, ValueType)],
) -> Vec<Run> {
    let parts = parts(runs, pieces);
    let (mut merged, mut together) = (Vec::new(), Vec::new());
    let (mut start, mut at) = (0, 0);
    while at < parts.len() {
        find_together(&parts[at..], &mut together);
        let next = at + together.len().max(1);
        if together.iter().map(Piece::rows).sum::<usize>() >= SHARED_ROWS_MIN {
            if start < at {
                merged.push(assemble(runs, &parts[start..at], wanted));
            }
            merged.push(shared(runs, &together, wanted));
            start = next;
        }
        at = next;
    }
    if start < parts.len() {
        merged.push(assemble(runs, &parts[start..], wanted));
    }
    merged
}

/// Returns the rows of runs one after another, without comparing any. Short runs are joined.
pub fn chain(runs: &[Run], wanted: &[(ColumnId, ValueType)]) -> Vec<Run> {
    let joined = |short: &[Run]| match short {
        [only] => merge(&[only], &Columns::These(wanted)),
        _ => join(&Vec::from_iter(short), wanted),
    };
    runs.chunk_by(|one, next| one.rows().max(next.rows()) < SHARED_ROWS_MIN).map(joined).collect()
}

/// Copies runs one after another.
fn join(runs: &[&Run], wanted: &[(ColumnId, ValueType)]) -> Run {
    let rows = runs.iter().map(|run| run.rows()).sum();
    let (mut series, mut times) = (Vec::with_capacity(rows), Vec::with_capacity(rows));
    for run in runs {
        series.extend_from_slice(&run.series);
        times.extend_from_slice(&run.times);
    }
    let columns = assemble_columns(runs, &whole_parts(runs), rows, wanted);
    Run { series: series.into(), times: times.into(), columns, keyless: are_keyless(runs) }
}

/// Sorts runs by their keys, if each ends before the next begins. Requests of different senders do.
fn in_key_order<'a>(runs: &[&'a Run]) -> Option<Vec<&'a Run>> {
    if runs.iter().any(|run| run.rows() == 0) {
        return None;
    }
    let mut ordered = runs.to_vec();
    ordered.sort_unstable_by_key(|run| run.key(0));
    ordered.is_sorted_by(|one, next| one.key(one.rows() - 1) < next.key(0)).then_some(ordered)
}

/// Puts pieces in order, and tells which of them meet.
fn parts(runs: &[&Run], pieces: Vec<Piece>) -> Vec<Part> {
    let keyless = are_keyless(runs);
    // Without a key, a run may go on with the time at which an older one ends, as row groups do.
    let place = |run: usize, row: usize| (runs[run].times[row], if keyless { run } else { 0 });
    let first = |piece: &Piece| place(piece.run, piece.start);
    let last = |piece: &Piece| place(piece.run, piece.end - 1);
    let mut pieces = pieces;
    pieces.sort_by_key(|piece| (piece.series, first(piece).0, piece.run));
    let mut parts = Vec::with_capacity(pieces.len());
    let mut start = 0;
    while start < pieces.len() {
        let (series, mut latest) = (pieces[start].series, last(&pieces[start]));
        let mut end = start + 1;
        while end < pieces.len() && pieces[end].series == series && first(&pieces[end]) <= latest {
            latest = latest.max(last(&pieces[end]));
            end += 1;
        }
        match &pieces[start..end] {
            [alone] => parts.push(Part::Whole(*alone)),
            met if interleave_stretches(runs, met, keyless, &mut parts) => {}
            met if keyless => {
                parts.extend(pieces_of(series, &met_rows(runs, met)).map(Part::Whole))
            }
            met => parts.push(Part::Met { series, rows: met_rows(runs, met) }),
        }
        start = end;
    }
    parts
}

/// Merges overlapping pieces of one series a stretch at a time, so that a few late rows do not
/// make it compare all others. Adds nothing and returns false if the stretches turn out short.
fn interleave_stretches(
    runs: &[&Run],
    met: &[Piece],
    keyless: bool,
    parts: &mut Vec<Part>,
) -> bool {
    let stretches_max = met.iter().map(Piece::rows).sum::<usize>() / COPIED_ROWS_MIN;
    if stretches_max < met.len() {
        return false;
    }
    // The rest of each piece, by the time of its first row and then by age.
    let head = |run: usize, start: usize, end: usize| {
        (start < end).then(|| Reverse((runs[run].times[start], run, start, end)))
    };
    let mut heads: BinaryHeap<_> =
        met.iter().filter_map(|piece| head(piece.run, piece.start, piece.end)).collect();
    let (series, parts_before) = (met[0].series, parts.len());
    while let Some(Reverse((time, run, start, end))) = heads.pop() {
        if parts.len() - parts_before > stretches_max {
            parts.truncate(parts_before);
            return false;
        }
        let count = heads.peek().map_or(end - start, |Reverse((next, next_run, ..))| {
            let takes_ties = keyless && run <= *next_run;
            runs[run].times[start..end]
                .partition_point(|own| own < next || takes_ties && own == next)
        });
        if count > 0 {
            parts.push(Part::Whole(Piece { series, run, start, end: start + count }));
        } else {
            let mut rows = vec![Row { time, run, row: start }];
            while let Some(&Reverse((next, run, row, end))) = heads.peek()
                && next == time
            {
                heads.pop();
                rows.push(Row { time, run, row });
                heads.extend(head(run, row + 1, end));
            }
            parts.push(Part::Met { series, rows });
        }
        heads.extend(head(run, start + count.max(1), end));
    }
    true
}

/// Finds the pieces, from the first part on, that lie together in one run; none where the first part meets others.
fn find_together(parts: &[Part], together: &mut Vec<Piece>) {
    together.clear();
    for part in parts {
        let Part::Whole(piece) = part else { break };
        if together.last().is_some_and(|last| (last.run, last.end) != (piece.run, piece.start)) {
            break;
        }
        together.push(*piece);
    }
}

/// Makes a run of pieces that lie together, which shares its columns.
fn shared(runs: &[&Run], pieces: &[Piece], wanted: &[(ColumnId, ValueType)]) -> Run {
    let (first, last) = (pieces[0], pieces[pieces.len() - 1]);
    let rows = runs[first.run].slice(first.start, last.end);
    let columns = columns_or_nulls(wanted, rows.rows(), |(id, _)| rows.column(id).cloned());
    if pieces.iter().all(|piece| runs[piece.run].series[piece.start] == piece.series) {
        return Run { columns, ..rows };
    }
    let mut series = Vec::with_capacity(rows.rows());
    for piece in pieces {
        series.resize(series.len() + piece.rows(), piece.series);
    }
    Run { series: series.into(), times: rows.times, columns, keyless: rows.keyless }
}

fn met_rows(runs: &[&Run], pieces: &[Piece]) -> Vec<Row> {
    let mut pieces = pieces.to_vec();
    pieces.sort_by_key(|piece| piece.run);
    let mut rows = Vec::with_capacity(pieces.iter().map(Piece::rows).sum());
    for piece in &pieces {
        let times = &runs[piece.run].times;
        let of_piece = (piece.start..piece.end).map(|row| (times[row], row));
        rows.extend(of_piece.map(|(time, row)| Row { time, run: piece.run, row }));
    }
    // Stable: rows of one time stay in the order of their runs, and sorted runs merge in linear time.
    rows.sort_by_key(|row| row.time);
    rows
}

/// Joins the rows that follow one another in their run.
fn pieces_of(series: u32, rows: &[Row]) -> impl Iterator<Item = Piece> {
    rows.chunk_by(|one, next| (one.run, one.row + 1) == (next.run, next.row)).map(move |rows| {
        Piece { series, run: rows[0].run, start: rows[0].row, end: rows[0].row + rows.len() }
    })
}

fn wanted_columns(runs: &[&Run], columns: &Columns<'_>) -> Vec<(ColumnId, ValueType)> {
    match columns {
        Columns::These(these) => these.to_vec(),
        Columns::All => {
            let all = runs.iter().flat_map(|run| &run.columns);
            let mut all: Vec<_> = all.map(|column| (column.id, column.value_type)).collect();
            all.sort_by_key(|(id, _)| *id);
            all.dedup_by_key(|(id, _)| *id);
            all
        }
    }
}

fn assemble(runs: &[&Run], parts: &[Part], wanted: &[(ColumnId, ValueType)]) -> Run {
    let most = |part: &Part| match part {
        Part::Whole(piece) => piece.rows(),
        Part::Met { rows, .. } => rows.len(),
    };
    let most = parts.iter().map(most).sum();
    let keyless = are_keyless(runs);
    let (mut series, mut times) = (Vec::with_capacity(most), Vec::with_capacity(most));
    for part in parts {
        match part {
            Part::Whole(piece) => {
                times.extend_from_slice(&runs[piece.run].times[piece.start..piece.end]);
                series.resize(times.len(), piece.series);
            }
            Part::Met { series: number, rows } => {
                times.extend(by_key(rows).map(|same| same[0].time));
                series.resize(times.len(), *number);
            }
        }
    }
    let columns = assemble_columns(runs, parts, times.len(), wanted);
    Run { series: series.into(), times: times.into(), columns, keyless }
}

fn assemble_columns(
    runs: &[&Run],
    parts: &[Part],
    rows: usize,
    wanted: &[(ColumnId, ValueType)],
) -> Vec<RunColumn> {
    let scattered = scattered_rows(parts, rows);
    columns_or_nulls(wanted, rows, |column| {
        runs.iter().find_map(|run| run.column(column.0))?;
        let gathered = scattered.as_ref().and_then(|rows| gather_column(runs, rows, column));
        Some(gathered.unwrap_or_else(|| assemble_column(runs, parts, rows, column)))
    })
}

/// Returns the columns wanted. Those that `find` lacks share their NULLs: a sparse table has thousands.
fn columns_or_nulls(
    wanted: &[(ColumnId, ValueType)],
    rows: usize,
    find: impl Fn((ColumnId, ValueType)) -> Option<RunColumn>,
) -> Vec<RunColumn> {
    let mut nulls: Vec<RunColumn> = Vec::new();
    let mut unwritten = |(id, value_type)| {
        let known = nulls.iter().position(|column| column.value_type == value_type);
        let index = known.unwrap_or_else(|| {
            nulls.push(RunColumn::unwritten((id, value_type), rows));
            nulls.len() - 1
        });
        RunColumn { id, ..nulls[index].clone() }
    };
    wanted.iter().map(|column| find(*column).unwrap_or_else(|| unwritten(*column))).collect()
}

/// Returns each row as (run, row), if the rows lie in short pieces and meet no others.
fn scattered_rows(parts: &[Part], rows: usize) -> Option<Vec<(usize, usize)>> {
    if rows >= parts.len() * COPIED_ROWS_MIN {
        return None;
    }
    let mut all = Vec::with_capacity(rows);
    for part in parts {
        let Part::Whole(piece) = part else { return None };
        all.extend((piece.start..piece.end).map(|row| (piece.run, row)));
    }
    Some(all)
}

/// Takes a column's values one by one; `None` unless every row of every run wrote it.
fn gather_column(
    runs: &[&Run],
    rows: &[(usize, usize)],
    (id, value_type): (ColumnId, ValueType),
) -> Option<RunColumn> {
    let sources = runs.iter().map(|run| {
        let column = run.column(id).filter(|column| column.written.is_none())?;
        Some(column.values.as_ref())
    });
    let values = interleave(&sources.collect::<Option<Vec<_>>>()?, rows).ok()?;
    Some(RunColumn { id, value_type, values, written: None })
}

fn assemble_column(
    runs: &[&Run],
    parts: &[Part],
    rows: usize,
    (id, value_type): (ColumnId, ValueType),
) -> RunColumn {
    let columns: Vec<Option<&RunColumn>> = runs.iter().map(|run| run.column(id)).collect();
    let sources: Vec<ArrayData> =
        columns.iter().flatten().map(|column| column.values.to_data()).collect();
    if sources.is_empty() {
        return RunColumn::unwritten((id, value_type), rows);
    }
    // Where every run writes every row there are no NULLs but those it writes.
    let leaves_out = columns.iter().any(|one| one.is_none_or(|column| column.written.is_some()));
    let mut picked = Picked {
        source_of: numbered(&columns),
        values: MutableArrayData::new(sources.iter().collect(), leaves_out, rows),
        written: BooleanBufferBuilder::new(rows),
        pending: None,
    };
    let wrote = |run: usize, row: usize| {
        columns[run].is_some_and(|column| column.written.as_ref().is_none_or(|w| w.value(row)))
    };
    for part in parts {
        match part {
            Part::Whole(piece) => {
                picked.take(piece.run, piece.start, piece.end);
                match columns[piece.run].map(|column| &column.written) {
                    Some(None) => picked.written.append_n(piece.rows(), true),
                    Some(Some(written)) => {
                        let slice = written.slice(piece.start, piece.rows());
                        picked.written.append_buffer(&slice);
                    }
                    None => picked.written.append_n(piece.rows(), false),
                }
            }
            Part::Met { rows, .. } => {
                for same in by_key(rows) {
                    let newest = same.iter().rev().find(|row| wrote(row.run, row.row));
                    picked.written.append(newest.is_some());
                    match newest {
                        Some(row) => picked.take(row.run, row.row, row.row + 1),
                        None => picked.null(),
                    }
                }
            }
        }
    }
    picked.finish(id, value_type)
}

/// Gives each run that has the column its place among the sources.
fn numbered(columns: &[Option<&RunColumn>]) -> Vec<Option<usize>> {
    let mut next = 0;
    let number = |column: &Option<&RunColumn>| {
        column.map(|_| {
            next += 1;
            next - 1
        })
    };
    columns.iter().map(number).collect()
}

/// A column under way; neighbouring rows of one source are copied together.
struct Picked<'a> {
    source_of: Vec<Option<usize>>,
    values: MutableArrayData<'a>,
    written: BooleanBufferBuilder,
    pending: Option<(usize, usize, usize)>,
}

impl Picked<'_> {
    fn take(&mut self, run: usize, start: usize, end: usize) {
        let Some(source) = self.source_of[run] else {
            self.settle();
            self.nulls(end - start);
            return;
        };
        if let Some((pending, _, until)) = &mut self.pending
            && (*pending, *until) == (source, start)
        {
            *until = end;
            return;
        }
        self.settle();
        self.pending = Some((source, start, end));
    }

    fn null(&mut self) {
        self.settle();
        self.nulls(1);
    }

    fn settle(&mut self) {
        if let Some((source, start, end)) = self.pending.take() {
            let extended = self.values.try_extend(source, start, end);
            extended.expect("merges are cut before their text passes 2 GiB");
        }
    }

    fn nulls(&mut self, count: usize) {
        self.values.try_extend_nulls(count).expect("NULLs have no text");
    }

    fn finish(mut self, id: ColumnId, value_type: ValueType) -> RunColumn {
        self.settle();
        let written = self.written.finish();
        RunColumn {
            id,
            value_type,
            values: make_array(self.values.freeze()),
            written: (written.count_set_bits() < written.len()).then_some(written),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;
    use std::sync::Arc;

    use super::*;
    use arrow::array::{AsArray, Int64Array};
    use arrow::datatypes::Int64Type;
    use model::points::PointsColumn;
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    fn column(id: u32, values: Vec<Option<i64>>) -> PointsColumn {
        let values = Arc::new(Int64Array::from(values));
        PointsColumn { id: ColumnId(id), value_type: ValueType::I64, values }
    }

    fn cells(run: &Run, id: u32) -> Vec<Option<i64>> {
        run.column(ColumnId(id)).unwrap().values.as_primitive::<Int64Type>().iter().collect()
    }

    #[test]
    fn the_last_write_wins_per_column_and_a_written_null_counts() {
        let old = Run::sort(
            vec![1, 0, 1],
            vec![5, 9, 5],
            &[column(1, vec![Some(1), Some(2), Some(3)]), column(2, vec![Some(7); 3])],
        );
        assert_eq!((old.series.to_vec(), cells(&old, 1)), (vec![0, 1], vec![Some(2), Some(3)]));
        let new = Run::sort(vec![1], vec![5], &[column(1, vec![None])]);
        let merged = merge(&[&old, &new], &Columns::All);
        assert_eq!(cells(&merged, 1), [Some(2), None]);
        assert_eq!(cells(&merged, 2), [Some(7), Some(7)]);
        assert!(merged.column(ColumnId(1)).unwrap().written.is_none());
    }

    #[test]
    fn a_column_that_nothing_wrote_stays_unwritten() {
        let a = Run::sort(vec![0], vec![1], &[column(1, vec![Some(1)])]);
        let b = Run::sort(vec![0], vec![2], &[column(2, vec![Some(2)])]);
        let merged = merge(&[&a, &b], &Columns::All);
        assert_eq!(cells(&merged, 2), [None, Some(2)]);
        let again = merge(&[&merged, &Run::default()], &Columns::All);
        let written = again.column(ColumnId(2)).unwrap().written.clone().unwrap();
        assert_eq!((written.value(0), written.value(1)), (false, true));
    }

    fn keyless(times: Vec<i64>, first_value: i64) -> Run {
        let (series, values) = (vec![0; times.len()], (first_value..).take(times.len()).map(Some));
        let unique = (0..).take(times.len()).collect();
        Run {
            times: times.into(),
            keyless: true,
            ..Run::sort(series, unique, &[column(1, values.collect())])
        }
    }

    #[test]
    fn rows_without_a_key_come_by_time_and_then_by_age() {
        let choices = [[1, 1], [1, 2], [1, 3], [2, 2], [2, 3], [3, 3]];
        for number in 0..choices.len().pow(3) {
            let times = [number % 6, number / 6 % 6, number / 36].map(|at| choices[at]);
            let runs = [0, 1, 2].map(|at| keyless(times[at].to_vec(), 2 * at as i64));
            let mut expected = Vec::from_iter(times.concat().into_iter().zip((0..).map(Some)));
            expected.sort_unstable();
            let merged = merge(&runs.each_ref(), &Columns::All);
            assert_eq!(
                Vec::from_iter(merged.times.iter().copied().zip(cells(&merged, 1))),
                expected
            );
        }
    }

    #[test]
    fn runs_without_a_key_are_not_copied_for_a_common_time_or_a_late_row() {
        let long = |from: i64| keyless((from..from + 9_050).map(|row| row / 100).collect(), from);
        let runs = [long(0), long(9_050), keyless(vec![135], -1)];
        let pieces = (0..3).map(|run| Piece { series: 0, run, start: 0, end: runs[run].rows() });
        let parts =
            merge_pieces(&runs.each_ref(), pieces.collect(), &[(ColumnId(1), ValueType::I64)]);
        assert_eq!(Vec::from_iter(parts.iter().map(Run::rows)), [9_050, 4_550, 1, 4_500]);
        assert_eq!(parts[1].times.as_ptr(), runs[1].times.as_ptr());
    }

    #[test]
    fn short_series_merge_by_counting_as_they_do_by_pieces() {
        let mut random = StdRng::seed_from_u64(1);
        let fields = [1, 2, 3].map(|id| (ColumnId(id), ValueType::I64));
        for round in 0..300 {
            // Rows share keys in some rounds, and are only late in others.
            let (keyless, times_max) = (round % 2 == 0, [4, 1 << 40][round / 2 % 2]);
            let runs = [0, 1, 2].map(|at| {
                let rows = random.random_range(1..30);
                let series = (0..rows).map(|_| random.random_range(5..20)).collect();
                let times = (0..rows).map(|_| random.random_range(0..times_max)).collect();
                let values = (0..rows).map(|row| (row % 5 > 0).then_some(100 * at + row)).collect();
                Run::arrived(series, times, &[column(1 + at as u32 % 2, values)], keyless)
            });
            let expected = merge(&runs.each_ref(), &Columns::These(&fields));
            let [found] = &*merge_short(&runs.each_ref(), &fields) else { panic!("one run") };
            assert_eq!((&found.series, &found.times), (&expected.series, &expected.times));
            for (found, expected) in found.columns.iter().zip(&expected.columns) {
                assert_eq!((&found.values, &found.written), (&expected.values, &expected.written));
            }
        }
    }

    #[test]
    fn pieces_that_share_columns_are_the_rows_of_the_merge() {
        let run = |parts: &[(u32, Range<i64>)], of: i64| {
            let (mut series, mut times) = (Vec::new(), Vec::new());
            for (number, part) in parts {
                times.extend(part.clone());
                series.resize(times.len(), *number);
            }
            let values = times.iter().map(|time| Some(10 * time + of)).collect();
            Run::sort(series, times, &[column(1, values)])
        };
        // Long and short stretches, of one series and of several, some of which meet.
        let runs = [
            run(&[(1, 0..9_000), (2, 0..6_000), (3, 0..9)], 0),
            run(&[(1, 9_000..9_100), (2, 5_999..12_000), (4, 7..9)], 1),
            run(&[(3, 9..8_000), (5, 0..8_000)], 2),
        ];
        let runs: Vec<&Run> = runs.iter().collect();
        let fields = [(ColumnId(1), ValueType::I64), (ColumnId(2), ValueType::F64)];
        let whole = merge(&runs, &Columns::These(&fields));
        let parts = merge_pieces(&runs, all_pieces(&runs), &fields);
        assert!(parts.len() > 3, "{} parts", parts.len());
        let keys = |run: &Run| (0..run.rows()).map(|row| run.key(row)).collect::<Vec<_>>();
        assert_eq!(parts.iter().flat_map(keys).collect::<Vec<_>>(), keys(&whole));
        assert_eq!(
            parts.iter().flat_map(|run| cells(run, 1)).collect::<Vec<_>>(),
            cells(&whole, 1)
        );
        assert!(parts.iter().all(|run| run.columns[1].values.null_count() == run.rows()));
    }
}
