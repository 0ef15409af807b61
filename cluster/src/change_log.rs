//! The change log, as its readers use it: docs/internals/change-log.md.
//!
//! - `host`: what a node does for the records of its vnodes
//! - `rounds`: how cuts are made
//! - `stream`: the cuts after a position, with their records
//! - `snapshot`: the state of some databases at a cut
//! - `retention`: releasing what was read, and the limit on the rest
//! - `expiry`: when the TTL and retention policies wait for a reader
//! - `replay`: the records of another cluster as one commit
//! - `spool`: the records of a restore, on disk
//!
//! Invariant: a reader gets every change after its position, or is told that it is lost.

pub(crate) mod expiry;
pub(crate) mod host;
pub(crate) mod replay;
pub(crate) mod retention;
pub(crate) mod rounds;
pub(crate) mod snapshot;
pub(crate) mod spool;
pub(crate) mod stream;

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use meta::{
    Catalog, Command, JournalCommand, NewReader, Reader, ReaderKind, ReaderName, ReaderUpdate,
    Readers, Reply,
};
use model::{DatabaseId, ErrorKind, ReplicaSetId};
use tskv::RecordedChange;
use tskv::records::Record;

use crate::Cluster;
use crate::error::{Error, Result};
use rounds::Round;

/// How often the journal is asked for something that is awaited.
const POLL: Duration = Duration::from_millis(100);

/// The way to readers and cuts, from any node.
#[derive(Clone, Debug)]
pub struct ChangeLog {
    cluster: Arc<Cluster>,
}

/// Decodes a record.
pub fn changes_of(record: &Record) -> Result<Vec<RecordedChange>> {
    Ok(tskv::recorded_changes(record).map_err(tskv::Error::Command)?)
}

impl ChangeLog {
    /// Uses the log through a node.
    pub fn new(cluster: &Arc<Cluster>) -> Self {
        Self { cluster: Arc::clone(cluster) }
    }

    /// Creates a reader, at a cut that has all that was acknowledged before.
    ///
    /// # Errors
    /// A name that is taken; a replica set without a leader.
    pub fn create_reader(&self, reader: NewReader) -> BoxFuture<'_, Result<Reader>> {
        Box::pin(async move {
            let history = RandomState::new().hash_one(self.cluster.clock.now_ns());
            let reader = self.begin(JournalCommand::CreateReader { reader, history }).await?;
            let started = self.activate(&reader).await;
            if started.is_err() {
                submit(&self.cluster, JournalCommand::DropReader(reader.id)).await?;
            }
            started
        })
    }

    /// Lets a reader begin again at the present, under a new id.
    pub fn restart_reader<'a>(&'a self, name: &'a ReaderName) -> BoxFuture<'a, Result<Reader>> {
        Box::pin(async move {
            let reader = self.begin(JournalCommand::RestartReader(name.clone())).await?;
            let started = self.activate(&reader).await;
            if let Err(error) = &started {
                let reason = format!("it could not start again: {error}");
                submit(&self.cluster, JournalCommand::LoseReader(reader.id, reason)).await?;
            }
            started
        })
    }

    /// Stores the position, the note or the error of a reader.
    pub async fn update_reader(&self, reader: &Reader, update: ReaderUpdate) -> Result<()> {
        let updated = submit(&self.cluster, JournalCommand::UpdateReader(reader.id, update)).await;
        updated.map(drop).map_err(reader_error)
    }

    /// Removes a reader, and returns whether there was one.
    pub async fn drop_reader(&self, name: &ReaderName) -> Result<bool> {
        let Some(reader) = self.reader(name).await? else { return Ok(false) };
        submit(&self.cluster, JournalCommand::DropReader(reader.id)).await?;
        Ok(true)
    }

    /// Returns all readers.
    pub async fn readers(&self) -> Result<Readers> {
        Ok(self.cluster.meta.readers().await?)
    }

    /// Returns a reader by name.
    pub async fn reader(&self, name: &ReaderName) -> Result<Option<Reader>> {
        let mut readers = self.readers().await?.readers.into_iter().map(|one| one.reader);
        Ok(readers.find(|reader| reader.name == *name))
    }

    /// Returns a cut that has all that some databases acknowledged before the call.
    pub fn cut_now<'a>(&'a self, databases: &'a [DatabaseId]) -> BoxFuture<'a, Result<u64>> {
        self.cut_after(|_, id| databases.contains(&id), Round::default())
    }

    /// The same for the databases of a reader. Archives write this cut at once.
    pub fn urgent_cut(&self, reader: &Reader) -> BoxFuture<'_, Result<u64>> {
        let (scope, round) = (reader.scope(), Round { is_urgent: true, ..Round::default() });
        self.cut_after(move |catalog, id| scope.covers(catalog, id), round)
    }

    /// Waits until the archives of some databases have all that those acknowledged before the call.
    /// The caller limits the wait.
    pub fn wait_for_archives<'a>(
        &'a self,
        databases: &'a [DatabaseId],
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if self.archived_upto(databases).await?.is_none() {
                return Ok(());
            }
            let round = Round { is_urgent: true, ..Round::default() };
            let cut = self.cut_after(|_, id| databases.contains(&id), round).await?;
            while self.archived_upto(databases).await?.is_some_and(|position| position < cut) {
                tokio::time::sleep(POLL).await;
            }
            Ok(())
        })
    }

    /// Returns the bytes of this node's files of records, and their limit.
    pub fn kept_here(&self) -> (u64, u64) {
        let kept = self.cluster.records.kept().into_iter().map(|one| one.extent.file_bytes);
        (kept.sum(), retention::bytes_max(&self.cluster))
    }

    async fn archived_upto(&self, databases: &[DatabaseId]) -> Result<Option<u64>> {
        let (readers, catalog) = (self.readers().await?.readers, self.cluster.catalog());
        let archives = readers.iter().map(|one| &one.reader).filter(|reader| {
            reader.name.kind == ReaderKind::Archive
                && databases.iter().any(|id| reader.scope().covers(&catalog, *id))
        });
        Ok(archives.map(|reader| reader.position).min())
    }

    async fn begin(&self, command: JournalCommand) -> Result<Reader> {
        let reply = submit(&self.cluster, command).await?;
        let mut readers = self.readers().await?.readers.into_iter().map(|one| one.reader);
        let gone = || Error::ReaderLost("the reader or its databases were dropped".to_owned());
        readers.find(|reader| reply == Reply::Reader(reader.id)).ok_or_else(gone)
    }

    /// Each set records once it was asked, so all that it has left out is before the cut.
    async fn activate(&self, reader: &Reader) -> Result<Reader> {
        let scope = reader.scope();
        let position =
            self.cut_after(move |catalog, id| scope.covers(catalog, id), Round::default()).await?;
        self.update_reader(
            reader,
            ReaderUpdate { position: Some(position), ..ReaderUpdate::default() },
        )
        .await?;
        Ok(Reader { position, state: meta::ReaderState::Active, ..reader.clone() })
    }

    fn cut_after<'a>(
        &'a self,
        is_meant: impl Fn(&Catalog, DatabaseId) -> bool + Send + 'a,
        round: Round,
    ) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            let catalog = self.newest_catalog().await?;
            if !catalog.has_readers() {
                return Ok(self.readers().await?.last_cut);
            }
            cover(&self.cluster, &catalog, |id| is_meant(&catalog, id), round).await
        })
    }

    async fn newest_catalog(&self) -> Result<Arc<Catalog>> {
        let meta = &self.cluster.meta;
        if meta.wait_for_majority().await? > meta.catalog().version() && !meta.catch_up().await {
            return Err(unavailable("no meta member leads"));
        }
        Ok(meta.catalog())
    }
}

/// Refuses a change of rows in a cluster that is no primary.
pub(crate) fn check_writable(catalog: &Catalog) -> Result<()> {
    if catalog.is_read_only() { Err(Error::ReadOnly) } else { Ok(()) }
}

/// Returns a cut that has all that the replica sets of some databases have acknowledged.
fn cover<'a>(
    cluster: &'a Cluster,
    catalog: &Catalog,
    is_meant: impl Fn(DatabaseId) -> bool,
    round: Round,
) -> BoxFuture<'a, Result<u64>> {
    let sets = sets_of(catalog, |id| catalog.is_recorded(id) && is_meant(id));
    let spared = databases_of(catalog).filter(|id| !is_meant(*id)).collect();
    Box::pin(async move {
        let probes = rounds::probe_all(cluster, &sets, u64::MAX).await?;
        Round { spared, ..round }.covering(cluster, &probes).await
    })
}

fn sets_of(catalog: &Catalog, is_meant: impl Fn(DatabaseId) -> bool) -> BTreeSet<ReplicaSetId> {
    let sets = catalog.replica_sets().filter(|(bucket, _)| is_meant(bucket.database));
    sets.map(|(_, set)| set.id).collect()
}

fn databases_of(catalog: &Catalog) -> impl Iterator<Item = DatabaseId> {
    catalog.all_databases().map(|database| database.id)
}

/// Tells users what a reader waits for.
fn describe_wait(catalog: &Catalog, id: ReplicaSetId) -> String {
    let places = catalog.replica_set(id).into_iter().flat_map(|(_, set)| &set.vnodes);
    let nodes: Vec<_> = places.map(|place| format!("node {}", place.node)).collect();
    format!("replica set {id} on {} does not answer", nodes.join(", "))
}

async fn submit(cluster: &Cluster, command: JournalCommand) -> meta::Result<Reply> {
    cluster.meta.submit(&Command::Journal(command)).await
}

fn reader_error(error: meta::Error) -> Error {
    match error {
        meta::Error::Refused { kind: ErrorKind::NotFound, message, .. } => {
            Error::ReaderLost(message)
        }
        error => error.into(),
    }
}

fn unavailable(message: impl Into<String>) -> Error {
    Error::of_kind(ErrorKind::Unavailable, message)
}
