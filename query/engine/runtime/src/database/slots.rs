//! What the sessions of a node share about replication slots: their LSNs, notes and exported snapshots.

use std::collections::HashMap;
use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Weak};

use cluster::{LockKey, ReadView};
use model::series_key::hash_bytes;
use model::{NodeId, TenantId, UserId, sqlstate};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use values::error::{Error, Result};

/// The only output plugin.
pub const PLUGIN: &str = "pgoutput";
/// Marks the LSNs that do not tell where their transaction began.
const DETACHED: u64 = 1 << 31;

/// A position in PostgreSQL's terms. Cut n has the LSNs above n × 2³², and ends at (n + 1) × 2³².
// FORMAT: docs/formats/feeds.md, v1
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lsn(pub u64);

/// What a slot keeps in its reader.
// FORMAT: docs/formats/feeds.md, v1
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct SlotNote {
    pub owner: UserId,
    /// The database name that its creator connected with. Debezium looks for it.
    pub database: String,
    /// The node of a temporary slot's connection, and when that node started.
    pub temporary: Option<(NodeId, i64)>,
    /// Up to this time an inserted row replaces its key, which a lost primary may have sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces_until_ns: Option<i64>,
    /// Set if it comes from an earlier primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherited: Option<Inheritance>,
}

/// Whether a client has read a slot since the promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Inheritance {
    Unread,
    Read,
}

/// The snapshots that other sessions can import, for as long as their exporters hold them.
#[derive(Default)]
pub struct ExportedSnapshots(Mutex<HashMap<(TenantId, u64), Weak<ReadView>>>);

impl Lsn {
    /// Returns the end of a cut.
    pub fn after(cut: u64) -> Self {
        Self((cut + 1) << 32)
    }

    /// Returns an LSN within a transaction that is one cut.
    pub fn within(cut: u64, offset: u64) -> Self {
        Self((cut << 32) + offset.clamp(1, DETACHED - 2))
    }

    /// Returns its counterpart in a transaction that also has earlier cuts.
    #[must_use]
    pub fn detached(self) -> Self {
        Self(self.0 | DETACHED)
    }

    /// Returns the last cut that a client at this LSN has in full, if that is known.
    pub fn whole_cut(self) -> Option<u64> {
        (self.0 >> 32).checked_sub(1).filter(|_| self.0 & DETACHED == 0)
    }

    /// Reads `X/Y`.
    pub fn parse(text: &str) -> Option<Self> {
        let half = |text| u32::from_str_radix(text, 16).ok().map(u64::from);
        let (high, low) = text.split_once('/')?;
        Some(Self((half(high)? << 32) | half(low)?))
    }
}

impl fmt::Display for Lsn {
    /// Writes all digits, so that the texts compare as the LSNs do.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08X}/{:08X}", self.0 >> 32, self.0 as u32)
    }
}

impl SlotNote {
    /// Reads the note of a slot. One that cannot be read belongs to nobody.
    pub fn of(slot: &meta::Reader) -> Self {
        serde_json::from_str(&slot.note).unwrap_or_default()
    }
}

impl ExportedSnapshots {
    /// Returns the name for SET TRANSACTION SNAPSHOT.
    pub fn export(&self, tenant: TenantId, snapshot: &Arc<ReadView>) -> String {
        let (mut all, number) = (self.0.lock(), RandomState::new().hash_one(tenant));
        all.retain(|_, other| other.strong_count() > 0);
        all.insert((tenant, number), Arc::downgrade(snapshot));
        format!("SLOT-{number:016X}")
    }

    /// Finds a snapshot by the number in its name.
    pub fn import(&self, tenant: TenantId, number: u64) -> Result<Arc<ReadView>> {
        self.0.lock().get(&(tenant, number)).and_then(Weak::upgrade).ok_or_else(|| {
            Error::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid snapshot identifier: \"SLOT-{number:016X}\""))
                .hint("import it on the node that exported it, while its transaction lasts or before a slot's next command")
        })
    }
}

impl fmt::Debug for ExportedSnapshots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ExportedSnapshots")
    }
}

/// Returns the lock that the user of a slot holds. No function of SQL can take it.
pub fn lock_key(slot: &str) -> LockKey {
    LockKey::Row(hash_bytes(slot.as_bytes()))
}
