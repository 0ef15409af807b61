//! `generate`: fills a table with series as they are described, and tells the rate: for a first look, for sizing, for load.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use chrono::{DateTime, Utc};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::Instant;

use crate::client::Client;
use crate::output::print_line;

/// Rows are sent in pieces of so many bytes.
const PIECE_BYTES: usize = 256 << 10;
/// How many steps a late row comes after its time, at most.
const LATE_STEPS_MAX: usize = 360;
/// A century.
const MILLIS_MAX: u64 = 36_525 * 86_400_000;
/// The most values in a row.
const FIELDS_MAX: usize = 1_000;

/// What is generated.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Generate {
    /// The table; it is made where it is missing.
    #[arg(default_value = "generated")]
    table: String,
    /// Series, told apart by the tag `series`.
    #[arg(long, default_value_t = 100)]
    series: usize,
    /// Values in each row.
    #[arg(long, default_value_t = 5)]
    fields: usize,
    /// Time between two rows of a series: 500ms, 10s, 5m, 1h.
    #[arg(long, default_value = "10s", value_parser = duration)]
    interval: Duration,
    /// Time from the first row to the last.
    #[arg(long, default_value = "1d", value_parser = duration)]
    span: Duration,
    /// Share of the rows that are missing, 0 to 1.
    #[arg(long, default_value_t = 0.0, value_parser = share)]
    gaps: f64,
    /// Share of the rows that come late, 0 to 1.
    #[arg(long, default_value_t = 0.0, value_parser = share)]
    late: f64,
    /// Connections that write at a time.
    #[arg(long, default_value_t = 2)]
    connections: usize,
    /// Where the random numbers begin: the same number gives the same values.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

/// Reads a number with a unit.
fn duration(text: &str) -> Result<Duration, String> {
    let digits = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let unit = match unit {
        "ms" => 1,
        "s" => 1_000,
        "m" | "min" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        _ => return Err("write 500ms, 10s, 5m, 1h or 7d".to_owned()),
    };
    let millis = number.parse::<u64>().ok().and_then(|number| number.checked_mul(unit));
    let found = millis.filter(|millis| (1..=MILLIS_MAX).contains(millis));
    let found = found.map(Duration::from_millis);
    found.ok_or_else(|| "a duration above zero, of a century at most, is expected".to_owned())
}

fn share(text: &str) -> Result<f64, String> {
    let share = text.parse().ok().filter(|share| (0.0..=1.0).contains(share));
    share.ok_or_else(|| "a number from 0 to 1 is expected".to_owned())
}

/// Fills the table, and prints how fast.
pub(crate) async fn run(client: Client, wanted: Generate) -> Result<(), String> {
    if !(1..=FIELDS_MAX).contains(&wanted.fields) || wanted.series == 0 || wanted.connections == 0 {
        return Err(format!("at least one series and connection, and 1 to {FIELDS_MAX} fields"));
    }
    let fields: Vec<String> = (1..=wanted.fields).map(|at| format!("value_{at}")).collect();
    let columns: Vec<String> = fields.iter().map(|field| format!("{field} DOUBLE")).collect();
    let (table, columns) = (&wanted.table, columns.join(", "));
    client.run(&format!("CREATE TABLE IF NOT EXISTS {table} ({columns}, TAGS(series))")).await?;
    let statement = format!("COPY {table} (time, series, {}) FROM STDIN", fields.join(", "));
    let end = Utc::now();
    let begun = Instant::now();
    let mut writers = Vec::new();
    for part in 0..wanted.connections.min(wanted.series) {
        let writer = client.reconnect(&client.dbname).await?;
        let rows = Rows::new(&wanted, part, end);
        let statement = statement.clone();
        writers
            .push(tokio::spawn(async move { writer.copy_pieces(&statement, rows.map(Ok)).await }));
    }
    let mut rows = 0;
    for writer in writers {
        rows += writer.await.map_err(|error| error.to_string())??;
    }
    let seconds = begun.elapsed().as_secs_f64().max(0.001);
    let per_second = rows as f64 / seconds;
    print_line(format_args!(
        "{rows} rows of {} values in {seconds:.1} s: {per_second:.0} rows/s, {:.0} values/s",
        wanted.fields,
        per_second * wanted.fields as f64
    ));
    Ok(())
}

/// The rows of some of the series, in order of time but for late ones, as COPY reads them.
struct Rows {
    wanted: Generate,
    random: StdRng,
    /// The numbers of the series, and where their values are.
    series: Vec<(usize, Vec<f64>)>,
    step: usize,
    steps: usize,
    begin: DateTime<Utc>,
    /// Rows that come late, by the step at which they do.
    late: VecDeque<(usize, String)>,
}

impl Rows {
    fn new(wanted: &Generate, part: usize, end: DateTime<Utc>) -> Self {
        let mut random = StdRng::seed_from_u64(wanted.seed.wrapping_add(part as u64));
        let parts = wanted.connections.min(wanted.series);
        let numbers = (part..wanted.series).step_by(parts);
        let series = numbers.map(|number| {
            (number, (0..wanted.fields).map(|_| random.random_range(0.0..100.0)).collect())
        });
        let series = series.collect();
        let steps = wanted.span.as_millis().div_ceil(wanted.interval.as_millis()) as usize;
        let begin = end - wanted.span;
        let late = VecDeque::new();
        Self { wanted: wanted.clone(), random, series, step: 0, steps, begin, late }
    }

    /// Writes the rows of one time.
    fn write_step(&mut self, out: &mut String) {
        let since = self.wanted.interval * self.step as u32;
        let time = (self.begin + since).format("%Y-%m-%d %H:%M:%S%.3f+00").to_string();
        for (number, values) in &mut self.series {
            let mut row = format!("{time}\tseries_{number}");
            for value in values {
                // A walk that stays where it began.
                *value += self.random.random_range(-1.0..1.0) + (50.0 - *value) * 0.001;
                row.push_str(&format!("\t{value:.2}"));
            }
            row.push('\n');
            if self.random.random_bool(self.wanted.gaps) {
                continue;
            }
            if self.random.random_bool(self.wanted.late) {
                let due = self.step + self.random.random_range(1..=LATE_STEPS_MAX);
                let at = self.late.partition_point(|(other, _)| *other <= due);
                self.late.insert(at, (due, row));
            } else {
                out.push_str(&row);
            }
        }
        self.step += 1;
        while self.late.front().is_some_and(|(due, _)| *due <= self.step || self.step == self.steps)
        {
            if let Some((_, row)) = self.late.pop_front() {
                out.push_str(&row);
            }
        }
    }
}

impl Iterator for Rows {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let mut piece = String::with_capacity(PIECE_BYTES + PIECE_BYTES / 4);
        while piece.len() < PIECE_BYTES && self.step < self.steps {
            self.write_step(&mut piece);
        }
        (!piece.is_empty()).then(|| piece.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(gaps: f64, late: f64) -> Vec<String> {
        let wanted = Generate {
            table: "t".to_owned(),
            series: 3,
            fields: 2,
            interval: Duration::from_secs(10),
            span: Duration::from_secs(1_000),
            gaps,
            late,
            connections: 2,
            seed: 1,
        };
        let all = (0..2).flat_map(|part| Rows::new(&wanted, part, DateTime::UNIX_EPOCH));
        let text: Vec<u8> = all.flatten().collect();
        String::from_utf8(text).unwrap().lines().map(str::to_owned).collect()
    }

    #[test]
    fn each_series_has_a_row_a_step_and_late_ones_come_all_the_same() {
        let whole = rows(0.0, 0.0);
        assert_eq!(whole.len(), 300);
        assert_eq!(whole[0].split('\t').count(), 4);
        let mut late = rows(0.0, 0.3);
        assert_eq!(late.len(), 300);
        assert!(!late.is_sorted_by_key(|row| row[..23].to_owned()));
        late.sort();
        late.dedup_by_key(|row| row.split('\t').take(2).collect::<String>());
        assert_eq!(late.len(), 300);
        assert!((200..290).contains(&rows(0.2, 0.0).len()));
    }

    #[test]
    fn durations_have_units() {
        assert_eq!(duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(duration("7d"), Ok(Duration::from_secs(7 * 86_400)));
        assert!(duration("5").is_err() && duration("0s").is_err());
    }
}
