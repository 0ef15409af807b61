//! Leaves out the rows of a hypertable that the database's TTL has passed, for which COPY would fail.

use values::time_zone::{Zone, parse_zoned_timestamp};

use crate::target::{Row, Target};

/// Rows that expire so soon are left out too, because they might do so while they are stored.
const MARGIN_NS: i64 = 10_000_000_000;

/// Tells the expired rows of one table.
pub(crate) struct Expiry {
    time_column: usize,
    oldest_ns: i64,
    zone: Zone,
}

impl Expiry {
    /// Returns `None` if the table's rows do not expire.
    pub(crate) fn of(target: &dyn Target, table: &str, columns: &[String]) -> Option<Self> {
        let oldest_ns = target.oldest_kept_ns()?.saturating_add(MARGIN_NS);
        let table = target.relation(table).filter(|table| table.is_series())?;
        let time_column = columns.iter().position(|column| column == table.time_name())?;
        Some(Self { time_column, oldest_ns, zone: Zone::default() })
    }

    pub(crate) fn has_passed(&self, row: &Row) -> bool {
        self.is_expired(row.get(self.time_column).and_then(Option::as_deref))
    }

    /// Removes the expired ones from rows in COPY's text format.
    pub(crate) fn remove_from(&self, rows: &mut Vec<u8>) {
        let (mut start, mut kept_bytes) = (0, 0);
        while let Some(size) = rows[start..].iter().position(|byte| *byte == b'\n') {
            let time = rows[start..start + size].split(|byte| *byte == b'\t').nth(self.time_column);
            if !self.is_expired(time.and_then(|time| str::from_utf8(time).ok())) {
                rows.copy_within(start..=start + size, kept_bytes);
                kept_bytes += size + 1;
            }
            start += size + 1;
        }
        rows.drain(kept_bytes..start);
    }

    /// COPY reports a time that is invalid.
    fn is_expired(&self, time: Option<&str>) -> bool {
        time.and_then(|time| parse_zoned_timestamp(time, &self.zone, self.oldest_ns))
            .is_some_and(|time_ns| time_ns < self.oldest_ns)
    }
}
