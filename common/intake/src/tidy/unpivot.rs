//! Turns a table with a column for each period of the day into one with a row for each.
//!
//! `Day;00:00-01:00;01:00-02:00` becomes `Day;Time of day;Value`. The other columns are repeated.

use std::collections::VecDeque;

use model::input_error::{Error, Result};
use model::sqlstate;

use super::block::Block;
use super::headings::is_among;
use super::source::Row;
use super::time::{hour_start, is_clock};
use crate::margins::is_total;
use crate::report::Report;

/// What may stand before the number of an hour in a heading.
const HOUR_WORDS: &str = "h he hr hour stunde hora heure ora uur";
/// So many columns of periods get a warning without the option.
const SUGGESTED_PERIODS_MIN: usize = 12;

/// Makes the rows of the periods.
pub(super) struct Unpivot {
    /// The columns that each row repeats.
    kept: Vec<usize>,
    periods: Periods,
    /// The number of headings in the file.
    width: usize,
    /// The column of the file that has a date in each row.
    anchor: usize,
    rows: VecDeque<Row>,
}

/// The columns whose headings are periods.
struct Periods {
    /// The heading of the column that gets them.
    heading: &'static str,
    /// Each with the time of day or the hour that it stands for.
    columns: Vec<(usize, String)>,
}

/// Returns whether a table seems to have a column for each period of the day.
pub(super) fn has_periods(headings: &[String]) -> bool {
    Periods::find(headings).is_some_and(|found| found.columns.len() >= SUGGESTED_PERIODS_MIN)
}

impl Unpivot {
    /// Makes a block describe the new rows.
    pub(super) fn new(block: &mut Block, report: &mut Report) -> Result<Self> {
        let mut periods = Periods::find(&block.headings).ok_or_else(no_periods)?;
        periods.pass_midnight(report);
        let (width, first) = (block.headings.len(), periods.columns[0].0);
        let others = (0..width).filter(|at| periods.columns.iter().all(|(own, _)| own != at));
        let (totals, kept): (Vec<usize>, Vec<usize>) =
            others.partition(|at| is_total(&block.headings[*at]));
        for at in totals {
            report.note(format!("\"{}\" sums up the periods, and is skipped", block.headings[at]));
        }
        let anchor = block.anchor.and_then(|anchor| kept.iter().position(|at| *at == anchor));
        let pick = |all: &[String], added: [&str; 2]| -> Vec<String> {
            kept.iter().map(|at| all[*at].clone()).chain(added.map(str::to_owned)).collect()
        };
        block.headings = pick(&block.headings, [periods.heading, "Value"]);
        block.units = pick(&block.units, ["", &block.units[first]]);
        let own_anchor = block.anchor.unwrap_or(0);
        (block.width, block.anchor) = (block.headings.len(), Some(anchor.unwrap_or(0)));
        Ok(Self { kept, periods, width, anchor: own_anchor, rows: VecDeque::new() })
    }

    /// Takes a row of the file. An empty cell gives no row, as in the hour that clocks skip.
    pub(super) fn push(&mut self, row: &Row) {
        let cell = |at: usize| row.cells.get(at).cloned().flatten();
        let make = |(at, period): &(usize, String)| {
            let mut cells: Vec<_> = self.kept.iter().map(|at| cell(*at)).collect();
            cells.extend([Some(period.clone()), cell(*at)]);
            // Values without a heading get the row refused.
            cells.extend((self.width..row.cells.len()).map(cell));
            Row { line: row.line, cells, commas: Vec::new() }
        };
        let has_date = row.text(self.anchor).contains(char::is_numeric);
        let filled =
            self.periods.columns.iter().filter(|one| has_date && !row.text(one.0).is_empty());
        let mut rows: Vec<Row> = filled.map(make).collect();
        // A note or a total stays one line, so that it is reported as in any file.
        if rows.is_empty() {
            rows.push(make(&self.periods.columns[0]));
        }
        self.rows.extend(rows);
    }

    pub(super) fn pop(&mut self) -> Option<Row> {
        self.rows.pop_front()
    }
}

/// Returns the error of the option `unpivot` for a file that has no such columns.
pub(super) fn no_periods() -> Error {
    let message = "unpivot needs a table whose headings are times of day or the hours of a day";
    Error::new(sqlstate::INVALID_PARAMETER_VALUE, message).hint(
        "headings may be like 00:15, 00:00-01:00, 00-01 or H1; the option skip says where they are",
    )
}

impl Periods {
    /// Reads a last `00:00` as the end of the day, and warns of other periods after midnight.
    fn pass_midnight(&mut self, report: &mut Report) {
        let hour = |clock: &str| clock.split(':').next().and_then(|hour| hour.parse::<u8>().ok());
        let is_wrapped = |pair: &[(usize, String)]| {
            hour(&pair[0].1) >= Some(18) && hour(&pair[1].1).is_some_and(|hour| hour <= 1)
        };
        let Some(before) = self.columns.windows(2).position(is_wrapped) else { return };
        let is_last = before + 2 == self.columns.len();
        let clock = &mut self.columns[before + 1].1;
        if is_last && clock.chars().all(|sign| matches!(sign, '0' | ':')) {
            "24:00".clone_into(clock);
        } else {
            report.warn(format!(
                "the periods from \"{clock}\" on follow later ones, but get the date of their line; if they are of the next day, add a day to their times"
            ));
        }
    }

    fn find(headings: &[String]) -> Option<Self> {
        let matching = |read: fn(&str) -> Option<String>| -> Vec<(usize, String)> {
            headings.iter().enumerate().filter_map(|(at, one)| Some((at, read(one)?))).collect()
        };
        let columns = matching(|heading| {
            hour_start(heading).or_else(|| is_clock(heading).then(|| heading.to_owned()))
        });
        if columns.len() > 1 {
            return Some(Self { heading: "Time of day", columns });
        }
        // More or fewer numbers may be the days of a month, or channels.
        let columns = matching(hour_number);
        (24..=25).contains(&columns.len()).then_some(Self { heading: "Hour", columns })
    }
}

/// Reads `7`, `H07` and `Hour 7`.
fn hour_number(heading: &str) -> Option<String> {
    let word = heading.trim_end_matches(|sign: char| sign.is_ascii_digit());
    let hour: u8 = heading[word.len()..].parse().ok()?;
    let word = word.trim_end_matches([' ', '_']).to_lowercase();
    (word.is_empty() || is_among(&word, HOUR_WORDS)).then(|| hour.to_string())
}
