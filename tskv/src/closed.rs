//! Closed vnodes: they take no more rows, and keep window states instead of those they have.
//!
//! The `close` command names the states that stay, so replicas agree without the catalog. Once a flush has recorded it,
//! a compaction replaces all files by one thin file, with one version edit like any other.
//! State rows are states already, so it takes them, and keeps them as rows.
//! Invariant: what is applied after `close` removes whole states only, so it has the same effect before and after that.

use std::sync::Arc;

use model::ColumnId;
use model::windows::KeptStates;

use crate::command::Change;
use crate::version::Version;
use crate::vnode::Vnode;
use crate::windows::are_same;

impl Vnode {
    /// Returns which states stay, if the vnode is closed.
    pub fn kept_states(&self) -> Option<Arc<KeptStates>> {
        self.state.lock().closed.clone()
    }

    /// Returns whether it is closed and its files hold the kept states and nothing else.
    pub fn is_thin(&self) -> bool {
        let state = self.state.lock();
        state.closed == state.version.closed && state.version.is_thin()
    }
}

impl Version {
    /// Returns whether it is closed and its files hold the kept states and nothing else.
    pub(crate) fn is_thin(&self) -> bool {
        let Some(kept) = &self.closed else { return false };
        self.files.iter().all(|one| {
            let mut tables = one.file.table_states().iter();
            one.file.is_thin()
                && tables.all(|states| are_same(&states.wishes(), &kept.of(states.table)))
        })
    }
}

impl Change {
    /// Returns whether a closed vnode applies it.
    pub(crate) fn suits(&self, kept: &KeptStates) -> bool {
        match self {
            Self::DeleteMatching { table, .. } if table.is_of_state_rows() => true,
            Self::Write(batches) if !batches.is_empty() => {
                batches.iter().all(|points| points.table.is_of_state_rows())
            }
            Self::DeleteMatching { table, filter, times } => {
                let tags: Vec<ColumnId> = filter.terms.iter().map(|(tag, _)| *tag).collect();
                kept.allows_delete(*table, &tags, *times)
            }
            Self::Transaction { changes, .. } | Self::Prepare { changes, .. } => {
                changes.iter().all(|change| change.suits(kept))
            }
            Self::Checksum | Self::End { .. } | Self::Close(_) | Self::Resolve(_) => true,
            Self::SwitchLog(_) | Self::Expire { .. } | Self::Copied { .. } => true,
            Self::Retire { .. } => true,
            Self::Write(_)
            | Self::DeleteRows(_)
            | Self::Move { .. }
            | Self::Rows(_)
            | Self::Fill { .. } => false,
        }
    }
}
