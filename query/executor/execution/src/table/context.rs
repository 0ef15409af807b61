//! What the scans of one query share: the changes of its transaction, and one view of the commits of others.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use cluster::{ReadMark, ReadView, UncommittedChange};
use model::{DatabaseId, TableId, TimeRange};
use parking_lot::Mutex;

use crate::window_states::history::ScanNotice;

/// An extension of the session's configuration, made for each query.
#[derive(Debug)]
pub struct ScanContext {
    /// Has the scans see the same commits.
    pub view: Arc<ReadView>,
    /// `None` outside of a transaction.
    pub transaction: Option<TransactionScans>,
    /// What the scans have to tell the user.
    pub notices: ScanNotices,
    /// Which rows they yield.
    pub stored_rows: StoredRows,
    /// Whether the query's subqueries read the sealed states of its views in the snapshot of `view`.
    pub has_pinned_states: AtomicBool,
}

/// Which of the stored rows of a series table are read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StoredRows {
    /// Those that have not expired.
    #[default]
    Visible,
    /// All.
    All,
    /// Only the dropped ones that wait to be downsampled.
    Dropped,
    /// All others, also those past the TTL.
    Undropped,
}

/// The notices of a query's scans. A clone shares them.
#[derive(Clone, Debug, Default)]
pub struct ScanNotices(Arc<Mutex<Notices>>);

#[derive(Debug, Default)]
struct Notices {
    /// Those of scans whose plan may not be complete.
    open: Vec<ScanNotice>,
    /// Those that came while the query ran, and whether they were taken.
    late: BTreeMap<String, bool>,
}

impl ScanNotices {
    /// The most of each kind.
    const MAX: usize = 256;

    pub(crate) fn add(&self, notice: ScanNotice) {
        let open = &mut self.0.lock().open;
        if open.len() < Self::MAX {
            open.push(notice);
        }
    }

    /// Returns those of the scans that were opened since the last call, each text once.
    pub fn take(&self) -> BTreeSet<String> {
        self.0.lock().open.drain(..).filter_map(|notice| notice.lock().take()).collect()
    }

    /// Adds a notice while the query runs.
    pub fn add_late(&self, text: String) {
        let late = &mut self.0.lock().late;
        if late.len() < Self::MAX {
            late.entry(text).or_insert(false);
        }
    }

    /// Returns the notices that came while the query ran. No text is returned twice.
    pub fn take_late(&self) -> Vec<String> {
        let late = &mut self.0.lock().late;
        let new = late.iter_mut().filter_map(|(text, was_taken)| {
            (!std::mem::replace(was_taken, true)).then(|| text.clone())
        });
        new.collect()
    }
}

/// The part that a transaction has in the scans of a query.
#[derive(Clone, Debug)]
pub struct TransactionScans {
    /// Its changes up to the start of the query.
    pub held: Arc<Vec<UncommittedChange>>,
    /// Is told of each scan.
    pub observer: Arc<dyn ScanObserver>,
}

/// Records what a transaction reads.
pub trait ScanObserver: Debug + Send + Sync {
    /// Notes a scan before it gives rows.
    fn opened(&self, scan: OpenedScan);
}

/// What a scan covers.
#[derive(Clone, Debug)]
pub struct OpenedScan {
    /// The table's database.
    pub database: DatabaseId,
    /// The table.
    pub table: TableId,
    /// The times that are read.
    pub times: TimeRange,
    /// The writes that it sees; `None` if unknown.
    pub mark: Option<ReadMark>,
}
