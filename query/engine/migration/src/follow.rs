//! Follows a publication of PostgreSQL.
//!
//! Invariants: a batch is whole transactions of the publisher, and commits here as one, with its
//! position. The slot is told only positions that are committed here. Each table skips the
//! transactions that its own copy has, so tables and chunks may be copied at different times.
//! No change that follows an `ALTER TABLE` commits before the revisions of the tables are checked.

mod changes;
mod chunk_copy;
mod chunks;
mod keyless;
pub(crate) mod subscription;
mod table;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::{Instant, timeout, timeout_at};
use values::error::Result;

use self::subscription::Subscription;
use self::table::FollowedTable;
use crate::endpoint::silent_for;
use crate::ledger::Ledger;
use crate::postgres::chunks::files;
use crate::postgres::client::{Client, Mode, malformed};
use crate::postgres::pgoutput::{self, Change, Lsn, Message, Relation};
use crate::postgres::timescale::hypertable_of;
use crate::postgres::{log_end, revision, wait_until_visible};
use crate::target::Target;

/// A batch ends with the first transaction that exceeds one of these.
const BATCH_TIME: Duration = Duration::from_millis(200);
const BATCH_BYTES: usize = 8 << 20;
/// Changes are in memory so many times: as values, and as the text of a statement.
const MEMORY_FACTOR: usize = 2;
const RESERVATION_STEP: usize = 256 << 10;
/// How often the publisher is asked for a sign of life, and a position without changes is stored.
/// Revisions are checked at least as often, while the log grows.
const STATUS_INTERVAL: Duration = Duration::from_secs(5);
const SILENCE_MAX: Duration = Duration::from_secs(120);
/// How long one survey of chunks goes on counting, while the stream waits.
const COUNT_TIME: Duration = Duration::from_secs(2);

/// Transactions that are written and not committed yet.
#[derive(Debug)]
pub struct Batch {
    /// The position after them.
    pub position: String,
    /// How many rows they have changed.
    pub changes_count: u64,
    /// The publisher's log after the position.
    pub lag_bytes: u64,
}

/// A running stream of changes. Its user repeats: `wait`, BEGIN, `write_batch`, COMMIT, `confirm`.
pub struct Follower<'a> {
    subscription: &'a Subscription,
    target: Arc<dyn Target>,
    stream: Client,
    queries: Client,
    tables: BTreeMap<u32, FollowedTable>,
    relations: HashMap<u32, Arc<Relation>>,
    /// The schema and the name of each relation.
    names: HashMap<u32, [String; 2]>,
    /// For other relations than `tables`: the hypertable of a chunk, or none if it is not followed.
    parents: HashMap<u32, Option<u32>>,
    /// The commit of the transaction that is being received.
    open: Option<Lsn>,
    transaction_id: u32,
    /// How many of TimescaleDB's compressions and decompressions that transaction is within.
    moves_count: usize,
    received: Lsn,
    stored: Lsn,
    /// Whether the publisher has a table, a column or a chunk that needs a new start.
    is_outdated: bool,
    /// The transactions of this batch that have described a relation, as the first after an `ALTER TABLE` does.
    describing: BTreeSet<u32>,
    /// Whether the last batch has checked the revisions. If not, another one follows, also an empty one.
    is_checked: bool,
    /// Whether the ledger had chunks at the start. It has if a table has chunks or partitions.
    notes_chunks: bool,
    check_due: Instant,
    survey_due: Instant,
    status_due: Instant,
    unanswered: Duration,
}

impl<'a> Follower<'a> {
    /// Copies the tables that are missing, and starts the stream after a committed position.
    pub fn start(
        subscription: &'a Subscription,
        target: Arc<dyn Target>,
        position: String,
    ) -> BoxFuture<'a, Result<Self>> {
        Box::pin(async move {
            let stored = Lsn::parse(&position)?;
            let mut tables = BTreeMap::new();
            for table in Box::pin(subscription.copy_missing(&target)).await?.tables {
                tables.insert(
                    table.oid,
                    FollowedTable::open(&target, table, &subscription.options).await?,
                );
            }
            let mut queries = subscription.connect(Mode::Queries).await?;
            Ok(Self {
                subscription,
                stream: subscription.stream(stored, &mut queries).await?,
                notes_chunks: Ledger(target.as_ref()).has_chunks(),
                target,
                queries,
                tables,
                relations: HashMap::new(),
                names: HashMap::new(),
                parents: HashMap::new(),
                open: None,
                transaction_id: 0,
                moves_count: 0,
                received: stored,
                stored,
                is_outdated: false,
                describing: BTreeSet::new(),
                is_checked: false,
                check_due: Instant::now(),
                survey_due: Instant::now() + STATUS_INTERVAL,
                status_due: Instant::now(),
                unanswered: Duration::ZERO,
            })
        })
    }

    /// Waits until a transaction begins, or the position is worth storing: the publisher's log also
    /// grows by changes that are not published.
    pub fn wait(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let mut deadline = Instant::now() + STATUS_INTERVAL;
            let has_parts = self.tables.values().any(|table| table.published.has_parts());
            while self.open.is_none() && !self.is_outdated {
                if Instant::now() >= deadline {
                    if self.received > self.stored || !self.is_checked || has_parts {
                        break;
                    }
                    deadline = Instant::now() + STATUS_INTERVAL;
                }
                if self.receive(deadline).await?.is_some() {
                    return Err(malformed());
                }
            }
            Ok(())
        })
    }

    /// Writes transactions into the target's open one. After `None`, roll back and start again.
    pub fn write_batch(&mut self) -> BoxFuture<'_, Result<Option<Batch>>> {
        Box::pin(async move {
            if self.is_outdated {
                return Ok(None);
            }
            let (mut deadline, mut bytes, mut changes_count) = (Instant::now() + BATCH_TIME, 0, 0);
            while self.open.is_some() || Instant::now() < deadline {
                match self
                    .receive(if self.open.is_some() { self.status_due } else { deadline })
                    .await?
                {
                    Some(Message::Change(oid, change)) => {
                        let reserved = usize::next_multiple_of(bytes, RESERVATION_STEP);
                        bytes += self.change(oid, change).await?;
                        if bytes > reserved {
                            self.target.reserve(
                                bytes.next_multiple_of(RESERVATION_STEP) * MEMORY_FACTOR,
                            )?;
                        }
                        changes_count += 1;
                    }
                    Some(Message::Truncate(oids)) => self.truncate(&oids).await?,
                    _ => {}
                }
                if self.is_outdated {
                    return self.target.reserve(0).map(|()| None);
                }
                if bytes >= BATCH_BYTES {
                    self.flush().await?;
                    (deadline, bytes) = (Instant::now(), 0);
                }
            }
            self.check_revisions().await?;
            self.flush().await?;
            Box::pin(self.check_chunks()).await?;
            let lag_bytes = log_end(&mut self.queries).await?.0.saturating_sub(self.received.0);
            Ok(Some(Batch { position: self.received.to_string(), changes_count, lag_bytes }))
        })
    }

    /// Tells the publisher that the last batch is committed.
    pub async fn confirm(&mut self) -> Result<()> {
        self.stored = self.received;
        self.send_status().await
    }

    async fn check_revisions(&mut self) -> Result<()> {
        self.is_checked = !self.describing.is_empty() || Instant::now() >= self.check_due;
        if !self.is_checked {
            return Ok(());
        }
        for transaction_id in std::mem::take(&mut self.describing) {
            wait_until_visible(&mut self.queries, transaction_id).await?;
        }
        let oids: Vec<_> = self.tables.keys().copied().collect();
        let publications = &self.subscription.publications;
        for (oid, now) in revision::read(&mut self.queries, &oids, publications).await? {
            self.tables.get_mut(&oid).ok_or_else(malformed)?.revise(now).await?;
        }
        self.check_due = Instant::now() + STATUS_INTERVAL;
        Ok(())
    }

    /// Looks for unsent changes of chunks and partitions. The next batch copies what they have made due.
    async fn check_chunks(&mut self) -> Result<()> {
        if !self.notes_chunks {
            return Ok(());
        }
        let has_unseen = self.tables.values().any(|table| table.chunks.has_unseen());
        if has_unseen || Instant::now() >= self.survey_due {
            let tables: Vec<_> =
                self.tables.values().map(|one| (&one.published, &one.revision)).collect();
            let present = files(&mut self.queries, &tables).await?;
            let deadline = Instant::now() + COUNT_TIME;
            for (table, files) in self.tables.values_mut().zip(present) {
                let doubtful = table.chunks.survey(&files).await?;
                table.chunks.count(&mut self.queries, &table.published, doubtful, deadline).await?;
            }
            self.survey_due = Instant::now() + STATUS_INTERVAL;
        }
        for table in self.tables.values_mut() {
            table.chunks.compare(&mut self.queries, &table.published, self.received).await?;
            self.is_outdated |= table.chunks.has_due();
        }
        Ok(())
    }

    async fn send_status(&mut self) -> Result<()> {
        let wants_reply = Instant::now() >= self.status_due;
        if wants_reply {
            self.status_due = Instant::now() + STATUS_INTERVAL;
            self.unanswered += STATUS_INTERVAL;
        }
        if self.unanswered > SILENCE_MAX {
            return Err(silent_for(SILENCE_MAX));
        }
        self.stream.write_stream(&pgoutput::status(self.received, self.stored, wants_reply)).await
    }

    /// Takes at most one message. Returns it if it changes rows.
    async fn receive(&mut self, deadline: Instant) -> Result<Option<Message>> {
        if Instant::now() >= self.status_due {
            self.send_status().await?;
        }
        let Ok(fields) = timeout_at(deadline, self.stream.read_stream()).await else {
            return Ok(None);
        };
        self.unanswered = Duration::ZERO;
        match pgoutput::decode(fields?)? {
            Message::Keepalive { sent, wants_reply } => {
                if self.open.is_none() {
                    self.received = self.received.max(sent);
                }
                if wants_reply {
                    self.send_status().await?;
                }
            }
            Message::Begin { commit, id } => {
                (self.open, self.transaction_id, self.moves_count) = (Some(commit), id, 0);
            }
            Message::Commit { end } => (self.open, self.received) = (None, self.received.max(end)),
            Message::MoveStart => self.moves_count += 1,
            Message::MoveEnd => self.moves_count = self.moves_count.saturating_sub(1),
            Message::Change(..) if self.moves_count > 0 => {}
            Message::Relation(oid, name, relation) => {
                self.names.insert(oid, name);
                self.relations.insert(oid, Arc::new(relation));
                self.parents.remove(&oid);
                self.describing.insert(self.transaction_id);
            }
            Message::Ignored => {}
            change => return Ok(Some(change)),
        }
        Ok(None)
    }

    async fn change(&mut self, oid: u32, change: Change) -> Result<usize> {
        let commit = self.open.ok_or_else(malformed)?;
        let Some(owner) = self.owner_of(oid).await? else { return Ok(0) };
        let relation = self.relations.get(&oid).ok_or_else(malformed)?;
        let Some(table) = self.tables.get_mut(&owner).filter(|table| commit >= table.from) else {
            return Ok(0);
        };
        if table.lacks_definition(relation) {
            wait_until_visible(&mut self.queries, self.transaction_id).await?;
            let plan = Box::pin(self.subscription.plan(&mut self.queries)).await?;
            if !plan.tables.iter().any(|now| now.oid == owner && table.has_columns_of(now)) {
                self.is_outdated = true;
                return Ok(0);
            }
        }
        table.add(oid, relation, commit, change).await
    }

    /// Ignores chunks: TimescaleDB truncates one when it compresses it. A survey finds the others.
    async fn truncate(&mut self, oids: &[u32]) -> Result<()> {
        for oid in oids {
            if let Some(table) = self.tables.get_mut(oid)
                && self.open >= Some(table.from)
            {
                table.truncate().await?;
            }
        }
        Ok(())
    }

    /// Returns the table that gets the rows of a relation.
    async fn owner_of(&mut self, oid: u32) -> Result<Option<u32>> {
        if self.tables.contains_key(&oid) {
            return Ok(Some(oid));
        }
        if let Some(parent) = self.parents.get(&oid) {
            return Ok(*parent);
        }
        wait_until_visible(&mut self.queries, self.transaction_id).await?;
        let name = self.names.get(&oid).ok_or_else(malformed)?;
        let mut parent = None;
        if self.tables.values().any(|table| table.published.is_hypertable) {
            parent = hypertable_of(&mut self.queries, oid, name).await?;
        }
        if parent.is_none_or(|parent| !self.tables.contains_key(&parent)) {
            let plan = Box::pin(self.subscription.plan(&mut self.queries)).await?;
            self.is_outdated =
                plan.tables.iter().any(|table| !self.tables.contains_key(&table.oid));
        }
        self.parents.insert(oid, parent);
        Ok(parent)
    }

    /// Writes the changes. The publisher would end a stream that is silent meanwhile.
    async fn flush(&mut self) -> Result<()> {
        let status = pgoutput::status(self.received, self.stored, false);
        for table in self.tables.values_mut() {
            let mut written = Box::pin(table.flush());
            loop {
                match timeout(STATUS_INTERVAL, &mut written).await {
                    Ok(outcome) => break outcome?,
                    Err(_) => self.stream.write_stream(&status).await?,
                }
            }
        }
        self.target.reserve(0)
    }
}
