//! Copies the chunks that are due, before the stream starts: all of a new hypertable, and later those
//! that have changed unsent.
//!
//! Each is noted with the position of its snapshot, so a copy resumes at the next chunk. It locks only
//! the chunk that it reads, so the publisher goes on compressing and dropping the others.

use std::sync::Arc;
use std::time::Duration;

use model::sqlstate::SERIALIZATION_FAILURE;
use tokio::time::Instant;
use values::error::Result;

use crate::checksums::Repair;
use crate::copy::needs_copy;
use crate::follow::chunks::Chunks;
use crate::follow::subscription::Subscription;
use crate::ledger::{ChunkEntry, ChunkState, Ledger, State};
use crate::plan::{Plan, Table};
use crate::postgres::chunks::{self, Files};
use crate::postgres::client::{Client, Mode, malformed};
use crate::postgres::pgoutput::Lsn;
use crate::postgres::transaction::Transaction;
use crate::target::Target;
use crate::times::Times;

/// A snapshot keeps the publisher from removing old rows, so it serves further chunks only so long.
const SNAPSHOT_AGE_MAX: Duration = Duration::from_secs(60);
/// How often a chunk may be rewritten between a snapshot and its copy.
const ATTEMPTS_MAX: usize = 10;

/// The publisher at a position of its log.
struct Moment {
    tx: Transaction,
    from: Lsn,
    /// Read before the snapshot, so that a later change of rows is also one of them.
    files: Files,
    taken: Instant,
}

struct ChunkCopy<'a> {
    subscription: &'a Subscription,
    target: &'a Arc<dyn Target>,
    plan: &'a Plan,
    queries: Client,
    /// Whether chunks are due already, which explains this start.
    was_asked_for: bool,
}

/// Brings the tables that have chunks or partitions into the state `loaded`, with no chunk due.
pub(super) async fn copy_due(
    subscription: &Subscription,
    target: &Arc<dyn Target>,
    plan: &Plan,
) -> Result<()> {
    if !plan.tables.iter().any(Table::has_parts) {
        return Ok(());
    }
    let queries = subscription.connect(Mode::Queries).await?;
    let mut was_asked_for = false;
    for table in plan.tables.iter().filter(|table| table.has_parts()) {
        let entries = Ledger(target.as_ref()).chunks(&table.name).await?;
        was_asked_for |= entries.values().any(|entry| entry.state == ChunkState::Due);
    }
    let mut copy = ChunkCopy { subscription, target, plan, queries, was_asked_for };
    for table in plan.tables.iter().filter(|table| table.has_parts()) {
        Box::pin(copy.copy_table(table)).await?;
    }
    copy.queries.close().await;
    Ok(())
}

impl ChunkCopy<'_> {
    async fn copy_table(&mut self, table: &Table) -> Result<()> {
        let ledger = Ledger(self.target.as_ref());
        let entry = ledger.entry(&table.name).await?;
        let entry = entry.ok_or_else(|| needs_copy(&table.name, "cnosdb_copies lacks its row"))?;
        let repair = Repair::begin(self.target, table, &entry).await?;
        let mut chunks = Chunks::open(self.target, table, &self.subscription.options).await?;
        let present = self.files(table).await?;
        self.target.run("BEGIN", &[]).await?;
        Box::pin(chunks.adopt(table, &present)).await?;
        repair.commit().await?;
        // The last run may have failed at rows that an unsent change has left here. Then no count
        // can wait for the stream.
        for times in chunks.survey(&present).await?.into_keys() {
            if !self.was_asked_for && chunks.is_proven(times) {
                chunks.mark(times, ChunkState::Due).await?;
            }
        }
        let mut last = None;
        for times in chunks.due() {
            let (moment, state) =
                Box::pin(self.copy_chunk(table, &repair, times, last.take())).await?;
            let files = moment.files.get(&times).cloned().unwrap_or_default();
            self.target.run("BEGIN", &[]).await?;
            chunks.store(times, ChunkEntry { state, from: moment.from, files }).await?;
            repair.commit().await?;
            last = Some(moment);
        }
        if let Some(moment) = last {
            moment.tx.close().await;
        }
        if entry.state == State::Loading {
            self.target.run("BEGIN", &[]).await?;
            repair.commit_as(State::Loaded).await?;
        }
        Ok(())
    }

    /// Makes some times equal to those of a moment, which it returns with their new state. It tries `last` first.
    async fn copy_chunk(
        &mut self,
        table: &Table,
        repair: &Repair<'_>,
        times: Times,
        mut last: Option<Moment>,
    ) -> Result<(Moment, ChunkState)> {
        if let Some(old) = last.take_if(|moment| moment.taken.elapsed() > SNAPSHOT_AGE_MAX) {
            old.tx.close().await;
        }
        let mut attempts_count = 0;
        loop {
            let mut moment = match last.take() {
                Some(moment) => moment,
                None => Box::pin(self.moment(table)).await?,
            };
            let keeps_dropped = table.is_hypertable && !self.subscription.options.everything;
            if keeps_dropped && moment.tx.chunks(table, times).await?.is_empty() {
                return Ok((moment, ChunkState::Kept));
            }
            attempts_count += 1;
            match Box::pin(make_equal(&mut moment.tx, table, repair, times)).await {
                Err(error)
                    if error.sqlstate == SERIALIZATION_FAILURE && attempts_count < ATTEMPTS_MAX =>
                {
                    self.target.run("ROLLBACK", &[]).await?;
                }
                outcome => return outcome.map(|()| (moment, ChunkState::Copied)),
            }
        }
    }

    async fn moment(&mut self, table: &Table) -> Result<Moment> {
        let files = self.files(table).await?;
        let mut client = self.subscription.connect(Mode::Replication).await?;
        let from = Subscription::begin_snapshot(&mut client).await?;
        let tx = Transaction::new(client, &self.subscription.endpoint, self.plan).await?;
        Ok(Moment { tx, from, files, taken: Instant::now() })
    }

    async fn files(&mut self, table: &Table) -> Result<Files> {
        let mut all = chunks::files(&mut self.queries, &[(table, &table.revision)]).await?;
        all.pop().ok_or_else(malformed)
    }
}

async fn make_equal(
    tx: &mut Transaction,
    table: &Table,
    repair: &Repair<'_>,
    times: Times,
) -> Result<()> {
    // The rollback releases the locks, and keeps the snapshot.
    tx.client.query("SAVEPOINT chunk").await?;
    if table.is_partitioned {
        tx.lock(&[table]).await?;
    }
    if repair.is_equal(tx, times).await? != Some(true) {
        repair.copy(tx, times).await?;
    }
    tx.client.query("ROLLBACK TO chunk; RELEASE chunk").await.map(drop)
}
