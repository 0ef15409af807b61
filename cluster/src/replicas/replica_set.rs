//! A replica set's member: the node's log as its Raft log, a vnode as its state machine.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use model::TableId;
use replication::{Completion, EntryId, Image, LogStore, Machine, Pieces, Proposed};
use tokio::sync::Mutex;
use tskv::wal::VnodeLog;
use tskv::{Blocking, Candidate, CommitStep, Outcome, Progress, Vnode, commit_step};

use crate::replicas::copies::FetchPacer;
use crate::replicas::versions::{Turn, Versions, VnodeStamps};

/// A vnode's part of the node's log, as replication wants it.
#[derive(Clone, Debug)]
pub struct VnodeLogStore(pub VnodeLog);

/// A vnode, as replication wants it.
#[derive(Debug)]
pub struct VnodeMachine {
    vnode: Arc<Vnode>,
    log: VnodeLog,
    /// Whether there are others who may want an image.
    gives_images: bool,
    /// Held while an image is fetched: two would write the same files.
    fetching: Mutex<()>,
    pacer: Arc<FetchPacer>,
    /// Its part in snapshots; `None` if it is not of a node.
    stamps: Option<(Arc<Versions>, Arc<VnodeStamps>)>,
}

fn other(error: impl Into<tskv::Error>) -> io::Error {
    io::Error::other(error.into())
}

impl LogStore for VnodeLogStore {
    fn purged(&self) -> io::Result<Option<Bytes>> {
        Ok(self.0.purged().map(|(_, log_id)| log_id))
    }

    fn last(&self) -> io::Result<Option<Bytes>> {
        let Some(last) = self.0.last_index() else { return Ok(None) };
        Ok(self.0.read(last, last + 1, usize::MAX).map_err(other)?.pop())
    }

    fn read(&self, start: u64, end: u64, bytes_max: usize) -> io::Result<Vec<Bytes>> {
        self.0.read(start, end, bytes_max).map_err(other)
    }

    fn vote(&self) -> io::Result<Option<Bytes>> {
        Ok(self.0.vote())
    }

    fn committed(&self) -> io::Result<Option<Bytes>> {
        Ok(self.0.committed())
    }

    fn append(
        &self,
        entries: Vec<(u64, Bytes)>,
        done: Completion,
    ) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            let done = Box::new(move |outcome: tskv::wal::Result<()>| done(outcome.map_err(other)));
            self.0.append(entries, done).await;
            Ok(())
        })
    }

    fn save_vote(&self, vote: Bytes) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move { self.0.save_vote(vote).await.map_err(other) })
    }

    fn save_committed(&self, committed: Bytes) -> io::Result<()> {
        self.0.note_committed(committed);
        Ok(())
    }

    fn truncate(&self, from: u64) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move { self.0.truncate(from).await.map_err(other) })
    }

    fn purge(&self, upto: u64, log_id: Bytes) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move { self.0.purge(upto, log_id).await.map_err(other) })
    }
}

impl VnodeMachine {
    /// Joins a vnode with its log.
    pub fn new(vnode: Arc<Vnode>, log: VnodeLog, gives_images: bool) -> Self {
        let (fetching, pacer, stamps) = Default::default();
        Self { vnode, log, gives_images, fetching, pacer, stamps }
    }

    pub(crate) fn paced_by(self, pacer: Arc<FetchPacer>) -> Self {
        Self { pacer, ..self }
    }

    pub(crate) fn stamped_by(self, versions: Arc<Versions>, stamps: Arc<VnodeStamps>) -> Self {
        Self { stamps: Some((versions, stamps)), ..self }
    }

    /// Waits until snapshots allow a change of the vnode.
    async fn admit(&self, entry: EntryId, has_commands: bool) -> Option<Turn<'_>> {
        let (versions, stamps) = self.stamps.as_ref()?;
        Some(versions.admit((stamps, &self.vnode), entry, has_commands).await)
    }

    /// Tells snapshots whether a large transaction is in doubt, or will be after some commands.
    fn note_prepared(&self, coming: &[Bytes]) {
        if let Some((versions, stamps)) = &self.stamps {
            let is_coming = coming.iter().any(|command| self.vnode.completes_large(command));
            versions.note_large_commit(stamps, is_coming || self.vnode.has_large_in_doubt());
        }
    }

    /// Runs what blocks on the disk.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Vnode) -> tskv::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        if !self.vnode.blocks() {
            return work(&self.vnode).map_err(other);
        }
        let vnode = Arc::clone(&self.vnode);
        let done = tokio::task::spawn_blocking(move || work(&vnode)).await;
        done.map_err(io::Error::other)?.map_err(other)
    }
}

fn image(progress: Option<Progress>) -> Image {
    Image { raft_state: progress.map(|progress| progress.raft_state), data: Bytes::new() }
}

fn reply(outcome: Outcome) -> Bytes {
    Bytes::copy_from_slice(&[outcome.code()])
}

/// Returns the precondition of a command that must write only new rows in some tables, if there are any.
pub(crate) fn only_new_rows(tables: &[TableId]) -> Option<Bytes> {
    (!tables.is_empty()).then(|| tables.iter().flat_map(|table| table.0.to_le_bytes()).collect())
}

fn candidate(Proposed { command, precondition }: Proposed) -> Candidate {
    let (ids, _) = precondition.as_deref().unwrap_or_default().as_chunks();
    Candidate { command, new_rows: ids.iter().map(|id| TableId(u32::from_le_bytes(*id))).collect() }
}

impl Machine for VnodeMachine {
    fn applied(&self) -> io::Result<Option<Bytes>> {
        Ok(self.vnode.progress().map(|progress| progress.raft_state))
    }

    async fn apply(
        &self,
        index: u64,
        raft_state: Bytes,
        commands: Vec<Bytes>,
    ) -> io::Result<Vec<Bytes>> {
        let entry = EntryId::of_state(&raft_state).map_err(io::Error::other)?;
        let has_two_phases = commands.iter().any(|command| {
            matches!(commit_step(command), Some(CommitStep::Prepare | CommitStep::Resolve))
        });
        if has_two_phases {
            self.note_prepared(&commands);
        }
        let _turn = self.admit(entry, !commands.is_empty()).await;
        let progress = Progress { applied: index, raft_state };
        let brief = AssertUnwindSafe(|| self.vnode.apply_if_brief(&progress, &commands));
        let outcomes = match catch_unwind(brief).map_err(|_| io::Error::other("apply panicked"))? {
            Some(outcomes) => outcomes.map_err(other),
            None => self.blocking(move |vnode| vnode.apply(progress, &commands)).await,
        };
        self.log.evict(index);
        if has_two_phases {
            self.note_prepared(&[]);
        }
        Ok(outcomes?.into_iter().map(reply).collect())
    }

    async fn test_preconditions(&self, entry: Vec<Proposed>) -> io::Result<Vec<Option<Bytes>>> {
        let entry: Vec<Candidate> = entry.into_iter().map(candidate).collect();
        let mut refusals = self.vnode.test_keys(&entry, Blocking::Refused).map_err(other)?;
        if refusals.is_none() {
            refusals =
                self.blocking(move |vnode| vnode.test_keys(&entry, Blocking::Allowed)).await?;
        }
        let refusals = refusals.ok_or_else(|| io::Error::other("a test of keys has no verdict"))?;
        Ok(refusals.into_iter().map(|outcome| outcome.map(reply)).collect())
    }

    async fn snapshot(&self) -> io::Result<Image> {
        Ok(image(self.blocking(Vnode::flush).await?))
    }

    fn last_snapshot(&self) -> io::Result<Option<Image>> {
        if self.gives_images {
            let given = self.vnode.image().map_err(other)?;
            return Ok(given.map(|(progress, data)| Image { data, ..image(Some(progress)) }));
        }
        let flushed = self.vnode.flushed();
        Ok(flushed.is_some().then(|| image(flushed)))
    }

    async fn fetch(&self, image: &Image, from: Pieces) -> io::Result<()> {
        let _alone = self.fetching.lock().await;
        let manifest = image.data.clone();
        tracing::info!(vnode = %self.vnode.id(), "an image is fetched");
        loop {
            let wanted = manifest.clone();
            let piece = self.blocking(move |vnode| vnode.missing_piece(&wanted)).await?;
            let Some(piece) = piece else {
                // Before raft hears of it: a failed installation would stop the group.
                return self.blocking(move |vnode| vnode.check_image(&manifest)).await;
            };
            self.pacer.admit(piece.len).await;
            let bytes = from.read(&piece.part, piece.offset, piece.len).await?;
            let wanted = manifest.clone();
            self.blocking(move |vnode| vnode.keep_piece(&wanted, &piece, &bytes)).await?;
        }
    }

    async fn read_piece(&self, part: &str, offset: u64, len: u32) -> io::Result<Bytes> {
        let part = part.to_owned();
        self.blocking(move |vnode| vnode.read_piece(&part, offset, len)).await
    }

    async fn install(&self, image: Image) -> io::Result<()> {
        let Image { raft_state, data } = image;
        let raft_state = raft_state.unwrap_or_default();
        // Whoever has led its last entry, an image has entries of other leaders.
        let last = EntryId::of_state(&raft_state).unwrap_or_default();
        let _turn = self.admit(EntryId { term: u64::MAX, leader: u64::MAX, ..last }, true).await;
        self.blocking(move |vnode| vnode.install_image(&data, raft_state)).await?;
        self.note_prepared(&[]);
        tracing::info!(vnode = %self.vnode.id(), "an image replaced what was here");
        Ok(())
    }
}
