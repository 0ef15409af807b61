//! A prepared transaction as a snapshot of its vnode has it: the reader finds out later whether it counts.
//!
//! None of this is replicated state, and apply decides nothing by it.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use model::{TableId, TransactionId};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::command::{Change, Command};
use crate::error::{Error, Result};

/// The place of a commit in the order of all commits, as its coordinator tells it.
// FORMAT: docs/formats/rpc.md, v4
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitStamp {
    /// The highest stamp of its `prepare` entries.
    pub stamp: u64,
    /// The sessions of the nodes that have stamped those entries.
    pub sessions: BTreeSet<u64>,
    /// If it changes the catalog: a version that lacks the change, and one that has it.
    pub catalog_versions: Option<(u64, u64)>,
}

/// How a prepared transaction has ended.
#[derive(Debug, PartialEq, Eq)]
pub enum Ending {
    /// It changes nothing.
    Aborted,
    /// It has committed.
    Committed(CommitStamp),
    /// It may have committed, but this replica was not told when.
    Untold,
}

/// A transaction whose last part was prepared, and that was not resolved yet.
#[derive(Clone, Debug)]
pub struct InDoubt {
    /// The transaction.
    pub transaction: TransactionId,
    pub(super) tables: BTreeSet<TableId>,
    /// Its `prepare` commands; `None` if it is large.
    pub(super) parts: Option<Vec<Bytes>>,
    pub(super) ending: Arc<EndingCell>,
}

/// Passes an ending from the vnode to its snapshots.
#[derive(Debug, Default)]
pub(super) struct EndingCell {
    ending: OnceLock<Ending>,
    told: Notify,
}

impl EndingCell {
    /// The first ending counts.
    pub(super) fn tell(&self, ending: Ending) {
        if self.ending.set(ending).is_ok() {
            self.told.notify_waiters();
        }
    }
}

impl InDoubt {
    /// Waits until it has ended.
    pub async fn ending(&self) -> &Ending {
        loop {
            let told = self.ending.told.notified();
            if let Some(ending) = self.ending.ending.get() {
                return ending;
            }
            told.await;
        }
    }

    /// Returns the bytes that a scan decodes to show it; `None` if it is large.
    pub fn bytes(&self) -> Option<usize> {
        Some(self.parts.as_ref()?.iter().map(Bytes::len).sum())
    }

    pub(crate) fn changes_table(&self, table: TableId) -> bool {
        self.tables.contains(&table)
    }

    /// Decodes its changes, in their order.
    pub(crate) fn changes(&self) -> Result<Vec<Change>> {
        let large = || Error::Stopped("a large commit was applied during the scan".to_owned());
        let mut all = Vec::new();
        for part in self.parts.as_ref().ok_or_else(large)? {
            let command = Command::decode(part).map_err(Error::Command)?;
            if let Change::Prepare { changes, .. } = command.change {
                all.extend(changes);
            }
        }
        Ok(all)
    }
}
