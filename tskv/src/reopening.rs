//! The few bytes that a vnode keeps in memory between two openings in one process.
//!
//! A node closes vnodes to make room for others, also while a query over all of them opens its
//! scans. That query must neither take an opening for a commit, nor lose the files that it reads.

use std::sync::Arc;

use tokio::time::Instant;

use crate::version::WeakLineage;
use crate::vnode::Vnode;

/// The facts about a closed vnode that its files lack.
#[derive(Clone, Debug)]
pub struct Carryover {
    applied: u64,
    /// No transaction up to `applied` was applied later.
    last_commit: Option<Instant>,
    lineage: WeakLineage,
}

impl Carryover {
    /// Takes it from a vnode that is about to close.
    pub fn from_vnode(vnode: &Vnode) -> Self {
        let state = vnode.state.lock();
        Self {
            applied: state.progress.as_ref().map_or(0, |progress| progress.applied),
            last_commit: state.commits.last.newest(),
            lineage: state.version.lineage.downgrade(),
        }
    }

    /// Gives it to the same vnode, which was just opened and has applied nothing yet.
    pub fn restore(&self, vnode: &Vnode) {
        let mut state = vnode.state.lock();
        if state.progress.as_ref().is_some_and(|flushed| flushed.applied <= self.applied) {
            state.commits.last.date_loaded(self.last_commit);
        }
        if let Some(lineage) = self.lineage.upgrade() {
            Arc::make_mut(&mut state.version).lineage = lineage;
        }
    }
}

/// Returns whether closing a vnode would break off an upload, a checksum or a transfer.
pub fn has_pins(vnode: &Vnode) -> bool {
    let is_uploaded = vnode.cut.lock().strong_count() > 0;
    let is_compared = vnode.pinned_rows.lock().is_some();
    is_uploaded || is_compared || vnode.pinned_images.lock().iter().any(|image| image.is_read)
}
