//! Chooses the steps of a table's states from a sample of their times.

use model::time::{DAY_NS, MINUTE_NS};
use runs::Run;

use super::TableInput;
use crate::error::Result;
use crate::tsm::RowGroup;

/// A step is chosen only if a window has this many rows on average, so that states take a few per cent of the disk.
pub(super) const WINDOW_ROWS_MIN: u64 = 256;
/// Each divides the next.
const STEPS_NS: [i64; 4] = [MINUTE_NS, 10 * MINUTE_NS, 60 * MINUTE_NS, DAY_NS];
/// The keys of this many row groups are read at most, and only of one in so many.
const SAMPLED_GROUPS: usize = 16;
const SAMPLED_SHARE: usize = 8;
/// A run is sampled in pieces of so many rows.
const SAMPLED_ROWS: usize = 512;
/// The earliest rows of a series in a file are not sampled, one in so many. Late rows lie there,
/// and are so far apart that one in a hundred would deny states to all others.
const LATE_SHARE: usize = 16;

/// The distances between sampled neighbours. Distances count, not boundaries of windows: all series
/// of a short file cross one, or none does.
#[derive(Default)]
struct Spacing {
    neighbours: u64,
    /// For each step, the expected number of windows times the step.
    windows: [u128; STEPS_NS.len()],
}

impl Spacing {
    fn add(&mut self, times: &[i64]) {
        for pair in times.windows(2) {
            self.neighbours += 1;
            for (step, windows) in STEPS_NS.iter().zip(&mut self.windows) {
                *windows += u128::from(pair[1].abs_diff(pair[0]).min(step.cast_unsigned()));
            }
        }
    }

    fn steps(&self) -> Vec<i64> {
        let is_dense = |(step, windows): &(i64, u128)| {
            windows * u128::from(WINDOW_ROWS_MIN) <= u128::from(self.neighbours) * *step as u128
        };
        match STEPS_NS.into_iter().zip(self.windows).find(is_dense) {
            Some((DAY_NS, _)) => vec![DAY_NS],
            Some((step, _)) if self.neighbours > 0 => vec![step, DAY_NS],
            _ => Vec::new(),
        }
    }
}

/// Like [`automatic`], for the merged rows of a flush.
pub(super) fn automatic_for_run(run: &Run) -> Vec<i64> {
    let series_max = run.rows() / WINDOW_ROWS_MIN as usize;
    let series: Vec<_> = run.series_rows().take(series_max + 1).collect();
    if series.len() > series_max {
        return Vec::new();
    }
    let pieces = series.into_iter().flat_map(|(_, start, end)| {
        run.times[start + (end - start) / LATE_SHARE..end].chunks(SAMPLED_ROWS)
    });
    let mut spacing = Spacing::default();
    pieces.step_by(SAMPLED_SHARE).for_each(|times| spacing.add(times));
    spacing.steps()
}

/// Returns the shortest step whose windows have enough rows, and the day besides; none if the day has too few.
pub(super) fn automatic(input: &TableInput<'_>) -> Result<Vec<i64>> {
    let files = input.pinned.version.files.iter().map(|one| &one.file);
    let groups = files.flat_map(|file| {
        file.groups()[file.groups_of(input.table)].iter().map(move |group| (file, group))
    });
    let groups: Vec<_> = groups.collect();
    let rows: u64 = groups.iter().map(|(_, group)| u64::from(group.rows)).sum();
    let series: u64 = groups.iter().map(|(_, group)| u64::from(group.series_count)).sum();
    if rows < WINDOW_ROWS_MIN * series.clamp(1, input.series.len().max(1) as u64) {
        return Ok(Vec::new());
    }
    let mut spacing = Spacing::default();
    let count = groups.len().div_ceil(SAMPLED_SHARE).min(SAMPLED_GROUPS) as u64;
    for (file, group) in sample(&groups, rows.div_ceil(count)) {
        let run = file.read(group, &[])?;
        let of_table = &file.groups()[file.groups_of(input.table)];
        for (id, start, end) in run.series_rows() {
            // A long series goes on in the row groups before and after this one.
            let others = of_table[of_table.partition_point(|other| other.series.1 < id)..]
                .iter()
                .take_while(|other| other.series.0 <= id);
            let (mut series_rows, mut rows_before) = (0, 0);
            for other in others {
                if std::ptr::eq(other, *group) {
                    (rows_before, series_rows) = (series_rows, series_rows + end - start);
                } else {
                    series_rows += (other.rows / other.series_count.max(1)) as usize;
                }
            }
            let skipped = (series_rows / LATE_SHARE).saturating_sub(rows_before);
            spacing.add(&run.times[(start + skipped).min(end)..end]);
        }
    }
    Ok(spacing.steps())
}

/// Returns the groups that hold one row in every so many, so that a few small files do not decide for a large one.
fn sample<'a, F>(
    groups: &'a [(F, &RowGroup)],
    every: u64,
) -> impl Iterator<Item = &'a (F, &'a RowGroup)> {
    let mut rows = every / 2;
    groups.iter().filter(move |(_, group)| {
        let before = rows;
        rows += u64::from(group.rows);
        before / every < rows / every
    })
}
