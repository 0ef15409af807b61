//! The types openraft is parameterised with.

use bytes::Bytes;
use openraft::type_config::alias;

use crate::runtime::Runtime;

/// What one entry carries: commands proposed at about the same time, logged with one fsync.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Commands(pub(crate) Vec<Bytes>);

impl Commands {
    pub(crate) fn bytes(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }
}

impl std::fmt::Display for Commands {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} commands", self.0.len())
    }
}

/// The answers to the commands of one entry, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Replies(pub(crate) Vec<Bytes>);

openraft::declare_raft_types!(
    /// The parameters of every group.
    pub(crate) TypeConfig:
        D = Commands,
        R = Replies,
        AsyncRuntime = Runtime,
);

pub(crate) type Entry = alias::EntryOf<TypeConfig>;
pub(crate) type LeaderId = openraft::impls::leader_id_adv::LeaderId<u64, u64>;
pub(crate) type LogId = openraft::LogId<LeaderId>;
pub(crate) type Vote = openraft::Vote<LeaderId>;
pub(crate) type Membership = openraft::Membership<u64, openraft::BasicNode>;
pub(crate) type StoredMembership = openraft::StoredMembership<LeaderId, Membership>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<LeaderId, Membership>;
pub(crate) type Snapshot = openraft::Snapshot<LeaderId, Membership, Bytes>;
pub(crate) type Metrics = openraft::RaftMetrics<TypeConfig>;
pub(crate) type VoteRequest = openraft::raft::VoteRequest<TypeConfig>;
pub(crate) type VoteResponse = openraft::raft::VoteResponse<TypeConfig>;

/// From this size on, copying an entry may take longer than followers wait for a heartbeat.
pub(crate) const LARGE_BYTES: usize = 2 << 20;

/// Returns the size of the commands in some entries.
pub(crate) fn bytes_of(entries: &[Entry]) -> usize {
    let bytes = |entry: &Entry| match &entry.payload {
        openraft::EntryPayload::Normal(commands) => commands.bytes(),
        openraft::EntryPayload::Blank | openraft::EntryPayload::Membership(_) => 0,
    };
    entries.iter().map(bytes).sum()
}
