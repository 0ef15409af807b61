//! The numbers that `txid_current()` gives to transactions. They identify nothing in storage.
//!
//! A number is made of the clock and the node, so nodes need not agree on it.

use model::NodeId;
use model::time::SECOND_NS;
use parking_lot::Mutex;

/// The start of 2020. The numbers last for 140 years from then.
const EPOCH_NS: i64 = 1_577_836_800 * SECOND_NS;
/// How many successive nodes have numbers of their own.
const NODES_COUNT: i64 = 1 << 10;

/// The microsecond of the last number of a node.
#[derive(Debug, Default)]
pub struct TransactionIds(Mutex<i64>);

impl TransactionIds {
    /// Returns a number above all earlier ones of this node.
    pub fn take(&self, node: NodeId, now_ns: i64) -> i64 {
        let mut last_us = self.0.lock();
        *last_us = (*last_us + 1).max((now_ns - EPOCH_NS) / 1_000);
        let number = *last_us * NODES_COUNT + node.0.cast_signed() % NODES_COUNT;
        // Bit 31 stays clear: tools cast the lower half to `xid`, which has a sign here.
        ((number >> 31) << 32) | (number & i64::from(i32::MAX))
    }
}

/// The number of a session's transaction, once it was asked for.
#[derive(Debug, Default)]
pub struct CurrentTransaction {
    pub id: Option<i64>,
    /// The name under which other sessions can import its snapshot.
    pub snapshot: Option<String>,
    /// Whether a client was told that name.
    pub has_exported: bool,
    /// The catalog and the time in nanoseconds at which a dump began.
    pub dump_start: Option<(std::sync::Arc<meta::Catalog>, i64)>,
    was_in_block: bool,
}

impl CurrentTransaction {
    /// Forgets the number unless a client's statement shares a block with the one before.
    pub fn begin_statement(&mut self, is_in_block: bool) {
        self.id = self.id.filter(|_| self.was_in_block && is_in_block);
        self.was_in_block = is_in_block;
    }
}
