//! The cuts after a position, with their catalogs and records. Any replica serves the records.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use meta::{
    Catalog, CatalogRow, CutEntry, CutPart, JournalCommand, LogScope, Reader, ReaderKind,
    ReaderState, VnodePlace,
};
use model::{DatabaseId, ErrorKind, ReplicaSetId};
use tokio::time::{Instant, sleep};
use tskv::records::{Record, decode_list};

use super::host::{self, LogRequest};
use super::{ChangeLog, POLL, describe_wait, reader_error, submit, unavailable};
use crate::Cluster;
use crate::error::{Error, Result};
use crate::rpc::Response;

/// The most bytes of records that are kept for later cuts.
const AHEAD_BYTES_MAX: usize = 4 << 20;
/// How long one replica may take, and all of them together.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(10);
const FETCH_TIMEOUT: Duration = Duration::from_secs(15);

/// Whole transactions, and the catalog that they are decoded with.
#[derive(Clone, Debug)]
pub struct Cut {
    /// Its number.
    pub number: u64,
    /// Nothing in it was committed later, nanoseconds.
    pub time_ns: i64,
    /// About how large the reader's records are.
    pub bytes: u64,
    /// The catalog before it.
    pub before: Arc<Catalog>,
    /// The catalog at its end.
    pub catalog: Arc<Catalog>,
    /// The rows that lead from the one to the other.
    pub rows: Vec<CatalogRow>,
    /// Whether somebody waits until it is archived.
    pub is_urgent: bool,
}

/// Records of a cut in one replica set, in order.
#[derive(Debug)]
pub struct SetRecords {
    /// The set's database.
    pub database: DatabaseId,
    /// The set.
    pub set: ReplicaSetId,
    /// The records.
    pub records: Vec<Record>,
}

/// Reads cuts. After an error it must be dropped.
#[derive(Debug)]
pub struct CutStream {
    cluster: Arc<Cluster>,
    reader: Reader,
    scope: LogScope,
    reached: u64,
    catalog: Arc<Catalog>,
    cuts: VecDeque<CutEntry>,
    /// What is left of the current cut.
    parts: BTreeMap<ReplicaSetId, CutPart>,
    commits: Range<u64>,
    dropped: Vec<ReplicaSetId>,
    /// Of some sets, the records that were fetched last, and their bytes.
    fetched: BTreeMap<ReplicaSetId, (Vec<Record>, usize)>,
}

impl ChangeLog {
    /// Returns whether a reader can go on after a cut that its destination names.
    pub async fn has_cut(&self, reader: &Reader, cut: u64) -> Result<bool> {
        match self.cluster.meta.catalog_at(reader, cut).await {
            Err(error) if error.kind() == ErrorKind::InvalidInput => Ok(false),
            found => found.map(|_| true).map_err(reader_error),
        }
    }

    /// Reads the cuts after one that is not before the reader's position.
    pub async fn read(&self, reader: &Reader, after: u64) -> Result<CutStream> {
        if reader.state == ReaderState::Starting {
            return Err(Error::ReaderLost(format!(
                "reader \"{}\" has not finished its start",
                reader.name.name
            )));
        }
        let catalog = self.cluster.meta.catalog_at(reader, after).await.map_err(reader_error)?;
        Ok(CutStream {
            cluster: Arc::clone(&self.cluster),
            reader: reader.clone(),
            scope: reader.scope(),
            reached: after,
            catalog: Arc::new(catalog),
            cuts: VecDeque::new(),
            parts: BTreeMap::new(),
            commits: 0..0,
            dropped: Vec::new(),
            fetched: BTreeMap::new(),
        })
    }
}

impl CutStream {
    /// Returns the last cut that was returned or passed over.
    pub fn reached(&self) -> u64 {
        self.reached
    }

    /// Returns the catalog at that cut.
    pub fn catalog(&self) -> Arc<Catalog> {
        Arc::clone(&self.catalog)
    }

    /// Returns the sets whose records were left out of this cut, because a later cut drops them.
    pub fn dropped_sets(&self) -> &[ReplicaSetId] {
        &self.dropped
    }

    /// Returns the next cut that concerns the reader; `None` if there is none within `wait`.
    pub async fn next_cut(&mut self, wait: Duration) -> Result<Option<Cut>> {
        let start = Instant::now();
        self.parts.clear();
        loop {
            while let Some(entry) = self.cuts.pop_front() {
                if let Some(cut) = self.enter(entry) {
                    return Ok(Some(cut));
                }
            }
            let cuts = self.cluster.meta.cuts_after(&self.reader, self.reached).await;
            self.cuts = cuts.map_err(reader_error)?.into();
            if self.cuts.is_empty() {
                if start.elapsed() >= wait {
                    return Ok(None);
                }
                sleep(POLL.min(wait)).await;
            }
        }
    }

    /// Returns the next records of that cut; `None` at its end.
    pub async fn next_records(&mut self) -> Result<Option<SetRecords>> {
        while let Some((set, part)) = self.parts.pop_first() {
            if part.after >= part.last {
                continue;
            }
            if self.fetched_after(set, part.after).is_empty() {
                let Some(records) = self.fetch(set, part.after).await? else {
                    self.dropped.push(set);
                    continue;
                };
                if self.fetched.values().map(|(_, bytes)| bytes).sum::<usize>() > AHEAD_BYTES_MAX {
                    self.fetched.clear();
                }
                let bytes = records.iter().map(Record::bytes).sum();
                self.fetched.insert(set, (records, bytes));
            }
            let fetched = self.fetched_after(set, part.after);
            let within = fetched.iter().take_while(|record| record.number <= part.last);
            let own = within.filter(|record| match record.commit {
                0 => record.number <= part.upto,
                commit => self.commits.contains(&commit),
            });
            let (records, after): (Vec<_>, _) =
                (own.cloned().collect(), part.after + fetched.len() as u64);
            self.parts.insert(set, CutPart { after, ..part });
            if !records.is_empty() {
                return Ok(Some(SetRecords { database: part.database, set, records }));
            }
        }
        Ok(None)
    }

    fn enter(&mut self, entry: CutEntry) -> Option<Cut> {
        let CutEntry { number, time_ns, commits, mut sets, rows, is_urgent, .. } = entry;
        let before = self.catalog();
        if !rows.is_empty() {
            self.catalog = Arc::new(before.with_rows(&rows));
        }
        let catalog = self.catalog();
        sets.retain(|set, part| {
            catalog.replica_set(*set).is_some() && self.scope.covers(&catalog, part.database)
        });
        let bytes = sets.values().map(|part| part.bytes).sum();
        (self.reached, self.parts, self.commits, self.dropped) =
            (number, sets, commits, Vec::new());
        // A standby needs each cut at which another reader may stand.
        let is_for_standby =
            self.reader.name.kind == ReaderKind::Archive && self.reader.databases.is_none();
        let matters = is_for_standby || is_urgent || !rows.is_empty() || !self.parts.is_empty();
        matters.then_some(Cut { number, time_ns, bytes, before, catalog, rows, is_urgent })
    }

    fn fetched_after(&self, set: ReplicaSetId, number: u64) -> &[Record] {
        let Some((records, _)) = self.fetched.get(&set) else { return &[] };
        let found = records.binary_search_by_key(&(number + 1), |record| record.number);
        found.map_or(&[], |start| &records[start..])
    }

    /// Returns `None` if the set was dropped.
    fn fetch(&self, set: ReplicaSetId, after: u64) -> BoxFuture<'_, Result<Option<Vec<Record>>>> {
        Box::pin(async move {
            let (cluster, start) = (&*self.cluster, Instant::now());
            cluster.meta.wait_for_version(self.catalog.version()).await?;
            loop {
                let (places, mut failure) = (replicas(cluster, set), None);
                for place in &places {
                    match read(cluster, *place, after).await {
                        Ok(records) => return Ok(Some(records)),
                        Err(error) if error.kind() == ErrorKind::Corrupt => {
                            tracing::warn!(vnode = %place.id, %error, "records cannot be read");
                        }
                        Err(error) => failure = Some(error),
                    }
                }
                match failure {
                    Some(error) if start.elapsed() >= FETCH_TIMEOUT => {
                        let wait = describe_wait(&cluster.catalog(), set);
                        return Err(unavailable(format!("{wait}: {error}")));
                    }
                    Some(_) => sleep(POLL).await,
                    None => return self.check_dropped(set).await.map(|()| None),
                }
            }
        })
    }

    /// Finds out why no replica has the records of a set. Only a drop is no error.
    async fn check_dropped(&self, set: ReplicaSetId) -> Result<()> {
        let meta = &self.cluster.meta;
        let readers = meta.readers().await?.readers;
        if readers
            .iter()
            .any(|one| one.reader.id == self.reader.id && one.reader.position >= self.reached)
        {
            return Err(unavailable("another task has moved the reader past this cut"));
        }
        if meta.catalog().replica_set(set).is_some() {
            let reason = format!("no replica of replica set {set} has its records");
            submit(&self.cluster, JournalCommand::LoseReader(self.reader.id, reason)).await?;
        }
        meta.catalog_at(&self.reader, self.reached).await.map(drop).map_err(reader_error)
    }
}

/// Returns the replicas of a set in the order in which they are asked.
fn replicas(cluster: &Cluster, set: ReplicaSetId) -> Vec<VnodePlace> {
    let mut places =
        cluster.catalog().replica_set(set).map(|(_, set)| set.vnodes.clone()).unwrap_or_default();
    places.retain(|place| place.state.counts());
    places
        .sort_by_key(|place| (place.node != cluster.node(), !cluster.vnodes.is_living(place.node)));
    places
}

async fn read(cluster: &Cluster, place: VnodePlace, after: u64) -> Result<Vec<Record>> {
    let request = LogRequest::Read { vnode: place.id, after };
    let records = match host::ask(cluster, place.node, request, REPLICA_TIMEOUT).await? {
        (Response::Done, list) => decode_list(&list).map_err(Error::internal)?,
        (Response::Busy, _) => {
            return Err(unavailable(format!("vnode {} is behind its replica set", place.id)));
        }
        (other, _) => return Err(other.into_error()),
    };
    if records.is_empty()
        || records.iter().zip(after + 1..).any(|(one, number)| one.number != number)
    {
        let message = format!("the records after number {after} are gone");
        return Err(Error::of_kind(ErrorKind::Corrupt, message));
    }
    Ok(records)
}
