//! Finds the cut after which a slot goes on, also for an LSN that another cluster has given out.

use std::ops::Range;

use execution::storage_error::storage_error;
use meta::{CUTS_SKIPPED, Fork, Reader, ReaderState, ReaderUpdate};
use model::sqlstate;
use model::time::DAY_NS;
use runtime::database::slots::{Inheritance, Lsn, SlotNote};
use session::Session;
use values::error::{Error, Result};

/// For so long, writers are expected to repeat the keys that were lost with a primary.
const REPLACING_NS: i64 = DAY_NS;

pub(super) struct Start {
    pub(super) after: u64,
    /// The numbers that the next promotion has left out.
    pub(super) skipped: Range<u64>,
    /// Why the subscriber may differ from this cluster.
    pub(super) warning: Option<&'static str>,
    /// Up to this time, the subscriber may have the key of a new row.
    pub(super) replaces_until_ns: Option<i64>,
}

impl Start {
    pub(super) async fn find(session: &Session, slot: &Reader, lsn: Lsn) -> Result<Self> {
        if let ReaderState::Lost(reason) = &slot.state {
            let name = &slot.name.name;
            return Err(refusal(format!(
                "can no longer get changes from replication slot \"{name}\": {reason}"
            )));
        }
        let (log, mut note) = (feeds::log(session), SlotNote::of(slot));
        let all = log.readers().await.map_err(storage_error)?;
        let asked = lsn.whole_cut().unwrap_or(0);
        let (mut after, mut warning) = (asked.max(slot.position), None);
        if after > all.last_cut {
            return Err(refusal(format!("the start at {lsn} is beyond the log of this server")));
        }
        if let Some(fork) = all.forks.iter().find(|fork| fork.skipped_cuts().contains(&after)) {
            after = fork.last_cut;
            warning = Some("the subscriber may have changes that were lost with the old primary");
            note.replaces_until_ns = Some(session.now_ns().saturating_add(REPLACING_NS));
        } else if asked > 0 && slot.ahead == 0 && after - asked > CUTS_SKIPPED / 2 {
            warning = Some(
                "the subscriber comes from another cluster, and does not get the changes from before this slot was created",
            );
        }
        if !log.has_cut(slot, after).await.map_err(storage_error)? {
            return Err(refusal(format!("the start at {lsn} is not in the log of this server")));
        }
        if note.inherited == Some(Inheritance::Unread) || warning.is_some() {
            note.inherited = note.inherited.and(Some(Inheritance::Read));
            let note = Some(serde_json::json!(note).to_string());
            let update = ReaderUpdate { note, ..ReaderUpdate::default() };
            log.update_reader(slot, update).await.map_err(storage_error)?;
        }
        let next = all.forks.iter().find(|fork| fork.last_cut >= after);
        let skipped = next.map_or(0..0, Fork::skipped_cuts);
        Ok(Self { after, skipped, warning, replaces_until_ns: note.replaces_until_ns })
    }
}

fn refusal(message: String) -> Error {
    Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .hint("drop the slot, and subscribe again with a new copy")
}
