//! Chooses the steps of a table's states before its rows are merged, from a sample of their times.

use model::windows::window_of;

use super::TableInput;
use crate::error::Result;

/// A step is chosen only if a window has this many rows on average, so that states take a few per cent of the disk.
pub(super) const WINDOW_ROWS_MIN: u64 = 256;
const MINUTE_NS: i64 = 60_000_000_000;
const DAY_NS: i64 = 1_440 * MINUTE_NS;
/// Each divides the next.
const STEPS_NS: [i64; 4] = [MINUTE_NS, 10 * MINUTE_NS, 60 * MINUTE_NS, DAY_NS];
/// Row groups whose keys are read.
const SAMPLED_GROUPS: usize = 16;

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
    // Of neighbouring rows of one series, how many lie in different windows.
    let (mut neighbours, mut apart) = (0, [0; STEPS_NS.len()]);
    for (file, group) in groups.iter().step_by(groups.len().div_ceil(SAMPLED_GROUPS)) {
        let run = file.read(group, &[])?;
        for (_, start, end) in run.series_rows() {
            neighbours += (end - start - 1) as u64;
            for (step, apart) in STEPS_NS.iter().zip(&mut apart) {
                *apart += windows_with_rows(&run.times[start..end], *step) - 1;
            }
        }
    }
    let dense = STEPS_NS.into_iter().zip(apart);
    let mut dense = dense.filter(|(_, apart)| apart * WINDOW_ROWS_MIN <= neighbours);
    Ok(match dense.next() {
        Some((DAY_NS, _)) => vec![DAY_NS],
        Some((step, _)) if neighbours > 0 => vec![step, DAY_NS],
        _ => Vec::new(),
    })
}

fn windows_with_rows(times: &[i64], step: i64) -> u64 {
    let (mut windows, mut end) = (0, None);
    for time in times {
        if end.is_none_or(|end| *time > end) {
            (windows, end) = (windows + 1, Some(window_of(*time, step).max));
        }
    }
    windows
}
