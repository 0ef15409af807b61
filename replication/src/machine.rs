//! The seam to a state machine, and openraft's view of it.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use futures::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use tokio::sync::mpsc;

use crate::codec;
use crate::network::Pieces;
use crate::types::{LogId, Replies, Snapshot, SnapshotMeta, StoredMembership, TypeConfig};

/// After applying so many bytes of commands in a row, a member lets the thread's other tasks run. A
/// machine may apply small entries without ever waiting, and a replay has thousands of them.
const APPLIED_BYTES_PER_TURN: usize = 64 << 10;

/// openraft's handle of a member.
pub(crate) type Raft = openraft::Raft<TypeConfig, RaftMachine>;

/// A full copy of a machine's data, and the raft state it stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    /// As given to [`Machine::apply`]; `None` where nothing was applied yet.
    pub raft_state: Option<Bytes>,
    /// The data, in the machine's own format.
    pub data: Bytes,
}

/// A command of the next entry, which its leader may still leave out.
#[derive(Clone, Debug)]
pub struct Proposed {
    /// The command.
    pub command: Bytes,
    /// As in [`crate::Bounds`].
    pub precondition: Option<Bytes>,
}

/// What a group replicates.
pub trait Machine: Send + Sync + 'static {
    /// Returns the raft state given to the last `apply`.
    fn applied(&self) -> io::Result<Option<Bytes>>;
    /// Applies the commands of the entry at `index` and keeps `raft_state` with what they change.
    /// Returns one reply a command. An error stops the group.
    fn apply(
        &self,
        index: u64,
        raft_state: Bytes,
        commands: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<Vec<Bytes>>> + Send;
    /// Makes durable all that was applied, so that the log up to there may be purged.
    fn snapshot(&self) -> impl Future<Output = io::Result<Image>> + Send;
    /// Returns what the last `snapshot` or `install` made durable.
    fn last_snapshot(&self) -> io::Result<Option<Image>>;
    /// Replaces all data; the files the image names were fetched.
    fn install(&self, image: Image) -> impl Future<Output = io::Result<()>> + Send;

    /// Tests the preconditions of the next entry's commands, in their order. It is called on the leader, once all
    /// earlier entries are applied. Returns a reply for each command that must stay out of the log.
    fn test_preconditions(
        &self,
        _entry: Vec<Proposed>,
    ) -> impl Future<Output = io::Result<Vec<Option<Bytes>>>> + Send {
        async { Err(io::Error::new(io::ErrorKind::Unsupported, "commands have no preconditions")) }
    }

    /// Brings here the files that an image names, before it is installed. What was fetched already,
    /// by an attempt that broke off, is not fetched again. An image that is all data names none.
    fn fetch(&self, _image: &Image, _from: Pieces) -> impl Future<Output = io::Result<()>> + Send {
        async { Ok(()) }
    }

    /// Returns a piece of a file that `last_snapshot` named lately.
    fn read_piece(
        &self,
        part: &str,
        _offset: u64,
        _len: u32,
    ) -> impl Future<Output = io::Result<Bytes>> + Send {
        let message = format!("an image has no file {part}");
        async { Err(io::Error::new(io::ErrorKind::NotFound, message)) }
    }
}

/// A [`Machine`] as a trait object, so that all groups have one type.
pub(crate) trait DynMachine: Send + Sync {
    fn applied(&self) -> io::Result<Option<Bytes>>;
    fn apply(
        &self,
        index: u64,
        raft_state: Bytes,
        commands: Vec<Bytes>,
    ) -> BoxFuture<'_, io::Result<Vec<Bytes>>>;
    fn snapshot(&self) -> BoxFuture<'_, io::Result<Image>>;
    fn last_snapshot(&self) -> io::Result<Option<Image>>;
    fn install(&self, image: Image) -> BoxFuture<'_, io::Result<()>>;
    fn test_preconditions(
        &self,
        entry: Vec<Proposed>,
    ) -> BoxFuture<'_, io::Result<Vec<Option<Bytes>>>>;
    fn fetch<'a>(&'a self, image: &'a Image, from: Pieces) -> BoxFuture<'a, io::Result<()>>;
    fn read_piece<'a>(
        &'a self,
        part: &'a str,
        offset: u64,
        len: u32,
    ) -> BoxFuture<'a, io::Result<Bytes>>;
}

impl<M: Machine> DynMachine for M {
    fn applied(&self) -> io::Result<Option<Bytes>> {
        Machine::applied(self)
    }

    fn apply(
        &self,
        index: u64,
        raft_state: Bytes,
        commands: Vec<Bytes>,
    ) -> BoxFuture<'_, io::Result<Vec<Bytes>>> {
        Machine::apply(self, index, raft_state, commands).boxed()
    }

    fn snapshot(&self) -> BoxFuture<'_, io::Result<Image>> {
        Machine::snapshot(self).boxed()
    }

    fn last_snapshot(&self) -> io::Result<Option<Image>> {
        Machine::last_snapshot(self)
    }

    fn install(&self, image: Image) -> BoxFuture<'_, io::Result<()>> {
        Machine::install(self, image).boxed()
    }

    fn test_preconditions(
        &self,
        entry: Vec<Proposed>,
    ) -> BoxFuture<'_, io::Result<Vec<Option<Bytes>>>> {
        Machine::test_preconditions(self, entry).boxed()
    }

    fn fetch<'a>(&'a self, image: &'a Image, from: Pieces) -> BoxFuture<'a, io::Result<()>> {
        Machine::fetch(self, image, from).boxed()
    }

    fn read_piece<'a>(
        &'a self,
        part: &'a str,
        offset: u64,
        len: u32,
    ) -> BoxFuture<'a, io::Result<Bytes>> {
        Machine::read_piece(self, part, offset, len).boxed()
    }
}

/// openraft's view of a [`Machine`].
#[derive(Clone)]
pub(crate) struct RaftMachine {
    machine: Arc<dyn DynMachine>,
    membership: StoredMembership,
    /// Dropped with the last view of the machine, so that closing the group can wait for it.
    _in_use: mpsc::Sender<()>,
}

impl RaftMachine {
    pub(crate) fn new(machine: Arc<dyn DynMachine>, in_use: mpsc::Sender<()>) -> Self {
        Self { machine, membership: StoredMembership::default(), _in_use: in_use }
    }
}

fn state_of(bytes: Option<&Bytes>) -> io::Result<(Option<LogId>, StoredMembership)> {
    let state = bytes.map(|bytes| codec::decode_state(bytes)).transpose();
    Ok(state.map_err(io::Error::other)?.unwrap_or_default())
}

fn snapshot_of(image: Image) -> io::Result<Snapshot> {
    let (last_log_id, last_membership) = state_of(image.raft_state.as_ref())?;
    Ok(Snapshot { meta: SnapshotMeta { last_log_id, last_membership }, snapshot: image.data })
}

impl RaftStateMachine<TypeConfig> for RaftMachine {
    type SnapshotData = Bytes;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let state = state_of(self.machine.applied()?.as_ref())?;
        self.membership = state.1.clone();
        Ok(state)
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut applied_bytes = 0;
        while let Some((entry, responder)) = entries.try_next().await? {
            if applied_bytes >= APPLIED_BYTES_PER_TURN {
                applied_bytes = 0;
                tokio::task::yield_now().await;
            }
            let commands = match entry.payload {
                EntryPayload::Blank => Vec::new(),
                EntryPayload::Normal(commands) => commands.0,
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership);
                    Vec::new()
                }
            };
            applied_bytes += commands.iter().map(Bytes::len).sum::<usize>();
            let state = codec::encode_state(Some(entry.log_id), &self.membership);
            let replies = self.machine.apply(entry.log_id.index, state, commands).await?;
            if let Some(responder) = responder {
                responder.send(Replies(replies));
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: Bytes) -> io::Result<()> {
        self.membership = meta.last_membership.clone();
        let raft_state = Some(codec::encode_state(meta.last_log_id, &meta.last_membership));
        self.machine.install(Image { raft_state, data }).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.machine.last_snapshot()?.map(snapshot_of).transpose()
    }
}

impl RaftSnapshotBuilder<TypeConfig> for RaftMachine {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        snapshot_of(self.machine.snapshot().await?)
    }
}
