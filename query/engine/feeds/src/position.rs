//! How far a subscription has come. Another CnosDB commits this with the rows; the reader's note
//! has the last position that a destination has acknowledged.
// FORMAT: docs/formats/feeds.md, v1

use cluster::ReadMark;
use meta::{Catalog, Reader};
use model::{DatabaseId, TableId};
use serde::{Deserialize, Serialize};

/// More copies become one of all tables.
const COPIES_MAX: usize = 128;

/// What was sent, and what is still to be copied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// Counts the deliveries.
    pub serial: i64,
    /// The log and the id of the reader that `cut` belongs to.
    pub history: u64,
    pub reader: u64,
    /// All changes up to this cut are sent, or covered by `copies`.
    pub cut: u64,
    /// The latest time of a cut that was read.
    pub cut_ns: i64,
    /// A later cut that is sent in parts, and the number of its next change.
    pub within: Option<(u64, u64)>,
    /// No series row before this time was sent, so no copy deletes there.
    pub oldest_ns: Option<i64>,
    pub copies: Vec<PendingCopy>,
    /// How often the log had a gap.
    pub gaps: u64,
    /// How many rejects it has caused.
    #[serde(default)]
    pub rejects: u64,
    /// When that number last grew. The view of problems reads it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejected_ns: Option<i64>,
    /// When its own database was last found to be restored or promoted; 0 if never.
    #[serde(default)]
    pub restored_ns: i64,
    /// Whether the ordinary tables without a key are copied or listed, with the ids of their rows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_row_ids: bool,
}

/// Tables that are to be copied in the order of their ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingCopy {
    pub reason: CopyReason,
    pub next: TableId,
    /// The earlier rows of table `next` are done.
    pub from_ns: i64,
    pub last: TableId,
}

/// Why tables are copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyReason {
    /// The destination has nothing of them.
    First,
    /// All their rows may differ there.
    Stale,
    /// They have a new name or new values, but no delete is missing.
    Redefined,
    /// The days that were written since the [`Checkpoint`] may differ.
    Gap,
}

/// The note of a subscription's reader.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Note {
    /// `None` until the creator of the reader has set it.
    pub position: Option<Position>,
    pub checkpoint: Option<Checkpoint>,
    /// The last reason why the destination may differ.
    pub warning: Option<String>,
}

/// A moment before which all changes were delivered.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Checkpoint {
    pub mark: ReadMark,
    /// The newest table then, and a hash of the definitions up to it. A rename leaves no trace in the mark.
    pub last_table: TableId,
    pub names_hash: u64,
}

impl Position {
    /// Returns that of a new reader.
    pub fn of(reader: &Reader, history: u64) -> Self {
        Self { history, reader: reader.id, cut: reader.position, ..Self::default() }
    }

    /// Adds a copy of all tables that a database has now. The rows of later ones are in the log.
    pub fn copy_all(&mut self, catalog: &Catalog, database: DatabaseId, reason: CopyReason) {
        self.copies.retain(|copy| copy.reason != reason);
        self.copies.push(PendingCopy {
            reason,
            next: TableId(0),
            from_ns: i64::MIN,
            last: last_table(catalog, database),
        });
    }

    /// Adds a copy of one table, unless it is to come anyway.
    pub fn copy_table(&mut self, table: TableId, reason: CopyReason) {
        let mut copy = PendingCopy { reason, next: table, from_ns: i64::MIN, last: table };
        if self.copies.contains(&copy)
            || (reason == CopyReason::Redefined && self.uncopied_from(table) == Some(i64::MIN))
        {
            return;
        }

        if self.copies.len() >= COPIES_MAX {
            for other in self.copies.extract_if(.., |other| other.reason == reason) {
                (copy.next, copy.last) = (copy.next.min(other.next), copy.last.max(other.last));
            }
        }
        self.copies.push(copy);
    }

    /// Returns whether a pending copy has a table.
    pub fn will_copy(&self, table: TableId) -> bool {
        self.copies.iter().any(|copy| (copy.next..=copy.last).contains(&table))
    }

    /// Returns the time from which a pending copy sends all rows of a table.
    pub fn uncopied_from(&self, table: TableId) -> Option<i64> {
        let covering = self.copies.iter().filter(|copy| {
            copy.reason != CopyReason::Gap && (copy.next..=copy.last).contains(&table)
        });
        covering.map(|copy| if copy.next == table { copy.from_ns } else { i64::MIN }).min()
    }
}

impl Note {
    /// Reads the note of a reader. One that cannot be read has no position, so everything is copied.
    pub fn of(reader: &Reader) -> Self {
        serde_json::from_str(&reader.note).unwrap_or_default()
    }

    /// Returns the text for the reader.
    pub fn encode(&self) -> String {
        serde_json::json!(self).to_string()
    }
}

/// Returns the highest id of a database's relations.
pub fn last_table(catalog: &Catalog, database: DatabaseId) -> TableId {
    catalog.relations(database).map(|table| table.id).max().unwrap_or_default()
}
