//! What the scans of one query share: the changes of its transaction, and one view of the commits of others.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;

use cluster::{HeldChange, ReadMark, ReadView};
use model::{DatabaseId, TableId, TimeRange};
use parking_lot::Mutex;

use crate::window_states::history::ScanNotice;

/// An extension of the session's configuration, made for each query.
#[derive(Debug)]
pub struct ScanContext {
    /// Keeps the scans from seeing a part of another transaction.
    pub view: ReadView,
    /// `None` outside of a transaction.
    pub transaction: Option<TransactionScans>,
    /// What the scans have to tell the user.
    pub notices: ScanNotices,
}

/// The notices of a query's scans.
#[derive(Debug, Default)]
pub struct ScanNotices(Mutex<Vec<ScanNotice>>);

impl ScanNotices {
    /// A subquery may open scans for each outer row.
    const MAX: usize = 256;

    pub(crate) fn add(&self, notice: ScanNotice) {
        let mut notices = self.0.lock();
        if notices.len() < Self::MAX {
            notices.push(notice);
        }
    }

    /// Returns those of the scans that were opened since the last call, each text once.
    pub fn take(&self) -> BTreeSet<String> {
        self.0.lock().drain(..).filter_map(|notice| notice.lock().take()).collect()
    }
}

/// The part that a transaction has in the scans of a query.
#[derive(Clone, Debug)]
pub struct TransactionScans {
    /// Its changes up to the start of the query.
    pub held: Arc<Vec<HeldChange>>,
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
