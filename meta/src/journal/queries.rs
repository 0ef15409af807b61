//! Reads of the journal. No node caches it, so the catalog's leader answers them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::{DatabaseId, ReplicaSetId};
use serde::{Deserialize, Serialize};

use super::cuts::merged;
use super::{CutEntry, Fork, Journal, Reader};
use crate::catalog::{Catalog, CatalogRow};
use crate::client::MetaClient;
use crate::error::{Error, Result};
use crate::service::{COMMAND_TIMEOUT, Request, Response};

/// An answer ends with the cut that brings it to so many sets and rows.
const PAGE_ITEMS: usize = 2_048;
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// What a round starts from.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JournalHead {
    /// The number of the last cut.
    pub last_cut: u64,
    /// The number of the last commit.
    pub last_commit: u64,
    /// The sets of the commits that are in no cut yet.
    pub committed: BTreeSet<ReplicaSetId>,
    /// Those of the reported sets whose last record is in no cut yet.
    pub uncut: BTreeSet<ReplicaSetId>,
    /// Whether the catalog was changed since the last cut.
    pub has_rows: bool,
    /// Those of the committed sets that did not answer for the last cut.
    pub lacking: BTreeSet<ReplicaSetId>,
    /// The databases of which cuts are known to lack acknowledged changes.
    pub stalled: BTreeSet<DatabaseId>,
    /// A version of the catalog that knows all these sets.
    pub catalog_version: u64,
}

/// All readers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Readers {
    /// Tells these cuts from those of other clusters; 0 before the first reader.
    pub history: u64,
    /// The number of the last cut.
    pub last_cut: u64,
    /// The readers, oldest first.
    pub readers: Vec<ReaderReport>,
    /// The promotions that have led to this history, oldest first.
    #[serde(default)]
    pub forks: Vec<Fork>,
    /// On a standby, the identity of its primary, if it is known.
    #[serde(default)]
    pub primary: Option<u64>,
}

/// A reader and its lag.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReaderReport {
    /// The reader.
    pub reader: Reader,
    /// The bytes of the records that it has not read, before compression and replication.
    pub kept_bytes: u64,
    /// The time of the first cut with such records.
    pub oldest_unread_ns: Option<i64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum JournalQuery {
    /// With the last record of each reported set.
    Head(BTreeMap<ReplicaSetId, u64>),
    Readers,
    ReadUpto(Vec<ReplicaSetId>),
    Cuts {
        reader: u64,
        after: u64,
    },
    FormerRows {
        reader: u64,
        after: u64,
        /// Asks instead for each state of the tables of a database, from the reader's position on.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        of_tables: Option<DatabaseId>,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum JournalAnswer {
    Head(JournalHead),
    Readers(Readers),
    ReadUpto(Vec<u64>),
    Cuts(Vec<CutEntry>),
    FormerRows(Vec<CatalogRow>),
}

impl Journal {
    pub(crate) fn answer(&self, catalog: &Catalog, query: &JournalQuery) -> Result<JournalAnswer> {
        Ok(match query {
            JournalQuery::Head(reported) => JournalAnswer::Head(self.head_for(catalog, reported)),
            JournalQuery::Readers => JournalAnswer::Readers(Readers {
                history: self.head.history,
                forks: self.head.forks.clone(),
                primary: catalog.standby().map(|_| self.head.primary).filter(|one| *one != 0),
                last_cut: self.head.last_cut,
                readers: self.readers.values().map(|one| self.report(catalog, one)).collect(),
            }),
            JournalQuery::ReadUpto(sets) => JournalAnswer::ReadUpto(
                sets.iter().map(|set| self.read_upto(catalog, *set)).collect(),
            ),
            JournalQuery::Cuts { reader, after } => {
                JournalAnswer::Cuts(self.page(*reader, *after)?)
            }
            JournalQuery::FormerRows { reader, of_tables: Some(database), .. } => {
                let cuts = self.cuts_after(self.live_reader(*reader)?.position);
                let rows = cuts.flat_map(|cut| &cut.former).chain(self.former.values());
                let is_wanted = |row: &&CatalogRow| {
                    let table = row.table().and_then(|(id, _)| catalog.table_by_id(id));
                    table.is_some_and(|table| table.database == *database && table.is_series())
                };
                JournalAnswer::FormerRows(rows.filter(is_wanted).cloned().collect())
            }
            JournalQuery::FormerRows { reader, after, of_tables: None } => {
                self.check_boundary(self.live_reader(*reader)?, *after)?;
                let in_cuts = self.cuts_after(*after).rev().flat_map(|cut| &cut.former);
                JournalAnswer::FormerRows(CatalogRow::latest(
                    self.former.values().chain(in_cuts).cloned(),
                ))
            }
        })
    }

    fn head_for(&self, catalog: &Catalog, reported: &BTreeMap<ReplicaSetId, u64>) -> JournalHead {
        let is_uncut = |set: &ReplicaSetId| {
            super::recorded_database(catalog, *set).is_some()
                && self.frontiers.get(set).map_or(0, |bounds| bounds.upto) < reported[set]
        };
        JournalHead {
            last_cut: self.head.last_cut,
            last_commit: self.head.last_commit,
            committed: self.head.committed.keys().copied().collect(),
            uncut: reported.keys().copied().filter(is_uncut).collect(),
            lacking: self.head.lacking.clone(),
            stalled: self.head.stalled.clone(),
            has_rows: !self.former.is_empty(),
            catalog_version: catalog.version(),
        }
    }

    fn page(&self, reader: u64, after: u64) -> Result<Vec<CutEntry>> {
        let (reader, mut items) = (self.live_reader(reader)?, 0);
        self.check_boundary(reader, after)?;
        let (end, mut page, mut hidden) = (self.window_end(reader), Vec::new(), Vec::new());
        for cut in self.cuts_after(after).take_while(|cut| cut.number < end) {
            if !cut.is_shown_to(reader) {
                hidden.push(cut);
                continue;
            }
            let whole = hidden.drain(..).rfold(cut.clone(), |later, cut| merged(cut, &later));
            items += 1 + whole.sets.len() + whole.rows.len();
            page.push(CutEntry { former: Vec::new(), ..whole });
            if items >= PAGE_ITEMS {
                break;
            }
        }
        Ok(page)
    }

    fn report(&self, catalog: &Catalog, reader: &Reader) -> ReaderReport {
        let (scope, mut kept_bytes, mut oldest_unread_ns) = (reader.scope(), 0, None);
        for cut in self.cuts_after(reader.position).take_while(|_| !reader.is_lost()) {
            for part in cut.sets.values().filter(|part| scope.covers(catalog, part.database)) {
                kept_bytes += part.bytes;
                oldest_unread_ns.get_or_insert(cut.time_ns);
            }
        }
        let mut reader = reader.clone();
        let is_stalled = !reader.is_lost() && reader.reads_any(catalog, &self.head.stalled);
        if let Some((since_ns, reason)) = self.head.stall.as_ref().filter(|_| is_stalled) {
            reader.last_error.get_or_insert_with(|| reason.clone());
            oldest_unread_ns = oldest_unread_ns.into_iter().chain([*since_ns]).min();
        }
        ReaderReport { reader, kept_bytes, oldest_unread_ns }
    }
}

impl MetaClient {
    /// Starts a round, given the last record of some sets. The cache then knows all named sets.
    pub async fn journal_head(
        &self,
        reported: &BTreeMap<ReplicaSetId, u64>,
    ) -> Result<JournalHead> {
        let JournalAnswer::Head(head) =
            self.ask_journal(JournalQuery::Head(reported.clone())).await?
        else {
            return Err(unexpected());
        };
        self.wait_for_version(head.catalog_version).await?;
        Ok(head)
    }

    /// Returns all readers.
    pub async fn readers(&self) -> Result<Readers> {
        // The leader may be of a release that has no journal.
        if self.catalog().log_epoch() == 0 {
            return Ok(Readers::default());
        }
        match self.ask_journal(JournalQuery::Readers).await? {
            JournalAnswer::Readers(readers) => Ok(readers),
            _ => Err(unexpected()),
        }
    }

    /// Returns for each set up to which number no reader needs the records that it has now.
    pub async fn records_read(&self, sets: Vec<ReplicaSetId>) -> Result<Vec<u64>> {
        match self.ask_journal(JournalQuery::ReadUpto(sets)).await? {
            JournalAnswer::ReadUpto(numbers) => Ok(numbers),
            _ => Err(unexpected()),
        }
    }

    /// Returns the next cuts of a reader. Fails with `NotFound` if it is lost.
    pub async fn cuts_after(&self, reader: &Reader, after: u64) -> Result<Vec<CutEntry>> {
        match self.ask_journal(JournalQuery::Cuts { reader: reader.id, after }).await? {
            JournalAnswer::Cuts(cuts) => Ok(cuts),
            _ => Err(unexpected()),
        }
    }

    /// Returns the catalog at the end of a cut that a reader has not passed.
    pub async fn catalog_at(&self, reader: &Reader, cut: u64) -> Result<Catalog> {
        // Any catalog between the cut and the answer will do.
        self.journal_head(&BTreeMap::new()).await?;
        let catalog = self.catalog();
        Ok(catalog.with_rows(&self.former_rows(reader, cut, None).await?))
    }

    /// Returns each earlier state of the series tables of a database that a reader has yet to pass.
    ///
    /// # Errors
    /// A reader that is lost or dropped.
    pub async fn unread_tables(
        &self,
        reader: &Reader,
        database: DatabaseId,
    ) -> Result<Vec<CatalogRow>> {
        self.former_rows(reader, reader.position, Some(database)).await
    }

    async fn former_rows(
        &self,
        reader: &Reader,
        after: u64,
        of_tables: Option<DatabaseId>,
    ) -> Result<Vec<CatalogRow>> {
        match self
            .ask_journal(JournalQuery::FormerRows { reader: reader.id, after, of_tables })
            .await?
        {
            JournalAnswer::FormerRows(rows) => Ok(rows),
            _ => Err(unexpected()),
        }
    }

    fn ask_journal(
        &self,
        query: JournalQuery,
    ) -> futures::future::BoxFuture<'_, Result<JournalAnswer>> {
        Box::pin(async move {
            let asked = async {
                loop {
                    match self
                        .ask(Request::Journal { query: query.clone(), passed_on: false })
                        .await
                    {
                        Ok(Response::Journal(answer)) => return answer,
                        _ => tokio::time::sleep(RETRY_DELAY).await,
                    }
                }
            };
            let answer = tokio::time::timeout(COMMAND_TIMEOUT, asked).await;
            answer.map_err(|_| Error::Unavailable("no meta member leads".to_owned()))?
        })
    }
}

fn unexpected() -> Error {
    Error::Corrupt("unexpected reply to a read of the journal".to_owned())
}
