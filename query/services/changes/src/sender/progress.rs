//! The reader of a route, and its note. A run goes on where the destination says that it is, if the log
//! still continues from there. Otherwise there is a gap, and the days that may have changed are copied.

use std::sync::Arc;
use std::time::Duration;

use cluster::{ChangeLog, CutSnapshot, ReadMark};
use execution::storage_error::storage_error;
use feeds::definition::Route;
use feeds::listing::time_text;
use feeds::position::{Checkpoint, CopyReason, Note, Position, last_table};
use meta::{Catalog, Fork, NewReader, Reader, ReaderState, ReaderUpdate, Schedule};
use model::series_key::hash_bytes;
use model::{DatabaseId, TableId};
use runtime::database::QueryRuntime;
use session::Session;
use tokio::time::{Instant, sleep};
use values::error::{Error, Result};

use crate::body::Receipt;

const STORE_EVERY: Duration = Duration::from_secs(1);
/// A checkpoint wakes all replica sets of the database.
const CHECKPOINT_EVERY: Duration = Duration::from_secs(3_600);
/// A larger one does not fit the note.
const CHECKPOINT_BYTES_MAX: usize = 40 << 10;
/// How long CREATE SUBSCRIPTION may take to create a reader, and how often a run looks for it.
const CREATION_TIME_MAX: Duration = Duration::from_secs(20);
const CREATION_POLL: Duration = Duration::from_millis(100);

pub(super) struct Progress {
    runtime: Arc<QueryRuntime>,
    log: ChangeLog,
    database: DatabaseId,
    pub(super) reader: Reader,
    note: Note,
    stored_at: Instant,
    /// A checkpoint that counts once this cut is delivered.
    next_checkpoint: Option<(u64, Checkpoint)>,
    /// When the last one was taken, and at which serial.
    checkpointed: Option<(Instant, i64)>,
}

impl Progress {
    /// Finds the reader. After a restore there is none, and one without a position is created.
    pub(super) async fn load(session: &Session, record: &Schedule, route: &Route) -> Result<Self> {
        let (log, database) = (feeds::log(session), record.definition.database.unwrap_or_default());
        let age = Duration::from_nanos(session.now_ns().abs_diff(record.progress.passed));
        let deadline = Instant::now() + CREATION_TIME_MAX.saturating_sub(age);
        let reader = loop {
            match log.reader(&route.reader).await.map_err(storage_error)? {
                Some(reader) if !reader.note.is_empty() => break reader,
                _ if Instant::now() < deadline => sleep(CREATION_POLL).await,
                Some(reader) => break reader,
                None => {
                    let new = NewReader {
                        name: route.reader.clone(),
                        databases: Some([database].into()),
                        note: String::new(),
                    };
                    break log.create_reader(new).await.map_err(storage_error)?;
                }
            }
        };
        let runtime = Arc::clone(session.database());
        Ok(Self {
            runtime,
            log,
            database,
            reader,
            note: Note::default(),
            stored_at: Instant::now(),
            next_checkpoint: None,
            checkpointed: None,
        })
    }

    /// Returns where to go on. `receipt` is what a CnosDB has stored.
    pub(super) async fn resume(&mut self, receipt: Option<Receipt>) -> Result<Position> {
        let all = self.log.readers().await.map_err(storage_error)?;
        let found = all.readers.into_iter().find(|it| it.reader.name == self.reader.name);
        self.reader = found
            .ok_or_else(|| Error::new(model::sqlstate::UNDEFINED_OBJECT, "the reader was dropped"))?
            .reader;
        self.note = Note::of(&self.reader);
        let mut position = self.note.position.clone().unwrap_or_default();
        let receipt = receipt.filter(|receipt| receipt.serial != position.serial);
        // Then the destination has lost what it had acknowledged.
        let is_behind = receipt.as_ref().is_some_and(|it| it.serial < position.serial);
        if let Some(receipt) = receipt {
            position = position_of(&receipt, &position);
        }
        let fork = all.forks.iter().find(|fork| fork.history == position.history);
        if let Some(fork) = fork.filter(|_| !is_behind && self.note.position.is_some()) {
            position.history = all.history;
            return Box::pin(self.resume_after_switch(position, *fork)).await;
        }
        let is_active = self.reader.state == ReaderState::Active;
        let is_readable =
            is_active && position.reader == self.reader.id && position.cut >= self.reader.position;
        let is_restored = !is_behind
            && (self.note.position.is_none()
                || position.history != all.history
                || position.cut > all.last_cut
                || position.reader > self.reader.id
                || (is_readable && Box::pin(self.has_diverged(&position)).await?));
        if is_readable && !is_behind && !is_restored {
            return Ok(position);
        }
        if is_restored {
            position.restored_ns = self.runtime.now_ns();
        }
        self.note.checkpoint.take_if(|_| is_behind || is_restored);
        Box::pin(self.restart(position)).await
    }

    /// Goes on from a position that was reached on an earlier primary.
    async fn resume_after_switch(
        &mut self,
        mut position: Position,
        fork: Fork,
    ) -> Result<Position> {
        if position.within.map_or(position.cut, |(cut, _)| cut) > fork.last_cut {
            (position.cut, position.within) = (position.cut.min(fork.last_cut), None);
            position.restored_ns = self.runtime.now_ns();
            self.set_warning(
                "the destination may have changes that were lost with the old primary",
            );
        }
        // The rows of a cut have other numbers if only one of the clusters has merged it.
        let next = position.cut + 1;
        let is_readable = self.reader.state == ReaderState::Active
            && position.reader == self.reader.id
            && self.has_cut(position.cut).await?
            && match position.within {
                Some((cut, _)) => cut == next && self.has_cut(next).await?,
                None => true,
            };
        if !is_readable {
            return self.restart(position).await;
        }
        self.store(&position).await.map(|()| position)
    }

    async fn has_cut(&self, cut: u64) -> Result<bool> {
        self.log.has_cut(&self.reader, cut).await.map_err(storage_error)
    }

    /// Starts the reader again after a gap, with a copy of all tables.
    async fn restart(&mut self, position: Position) -> Result<Position> {
        self.set_warning("the log has a gap, so rows are copied again; deletes may be missing");
        self.reader = self.log.restart_reader(&self.reader.name).await.map_err(storage_error)?;
        let history = self.log.readers().await.map_err(storage_error)?.history;
        let Position { serial, oldest_ns, copies, gaps, rejects, restored_ns, .. } = position;
        let mut position = Position {
            serial,
            oldest_ns,
            copies,
            gaps: gaps + 1,
            rejects,
            restored_ns,
            ..Position::of(&self.reader, history)
        };
        if serial == 0 {
            position.copies.retain(|copy| copy.reason == CopyReason::First);
        }
        let reason = if serial == 0 && !position.copies.is_empty() {
            CopyReason::First
        } else {
            CopyReason::Gap
        };
        self.runtime.meta().wait_for_majority().await.map_err(storage_error)?;
        self.runtime.meta().catch_up().await;
        position.copy_all(&self.runtime.catalog(), self.database, reason);
        self.store(&position).await.map(|()| position)
    }

    /// Returns whether the cuts that the destination is ahead by are others than it got. That happens if
    /// an older copy of the data directory was put back.
    async fn has_diverged(&self, position: &Position) -> Result<bool> {
        let last = position.within.map_or(position.cut, |(cut, _)| cut);
        if !self.has_cut(last).await? {
            return Ok(true);
        }
        let mut stream =
            self.log.read(&self.reader, self.reader.position).await.map_err(storage_error)?;
        while stream.reached() < last
            && let Some(cut) = stream.next_cut(CREATION_POLL).await.map_err(storage_error)?
        {
            if cut.number <= last && cut.time_ns > position.cut_ns {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) async fn snapshot(&mut self) -> Result<CutSnapshot> {
        let snapshot = self.log.snapshot(&[self.database]).await.map_err(storage_error)?;
        if let Some(now) = self.log.reader(&self.reader.name).await.map_err(storage_error)? {
            self.reader.removals = now.removals;
        }
        let update = ReaderUpdate {
            ahead: Some(snapshot.cut),
            has_copied: Some(false),
            ..ReaderUpdate::default()
        };
        self.log.update_reader(&self.reader, update).await.map_err(storage_error).map(|()| snapshot)
    }

    /// Tells the log and SHOW SUBSCRIPTIONS why the destination may differ.
    pub(super) async fn warn(&mut self, message: &str) -> Result<()> {
        self.set_warning(message);
        let update = ReaderUpdate { note: Some(self.note.encode()), ..ReaderUpdate::default() };
        self.log.update_reader(&self.reader, update).await.map_err(storage_error)
    }

    fn set_warning(&mut self, message: &str) {
        tracing::warn!(reader = self.reader.name.name, "{message}");
        self.note.warning = Some(format!("{}: {message}", time_text(self.runtime.now_ns())));
    }

    /// Stores a position up to which everything is delivered, and clears the last error.
    pub(super) async fn store_if_due(&mut self, position: &Position) -> Result<()> {
        let is_news =
            self.note.position.as_ref() != Some(position) || self.reader.last_error.is_some();
        let has_checkpoint =
            self.next_checkpoint.as_ref().is_some_and(|(cut, _)| *cut <= position.cut);
        if has_checkpoint || (is_news && self.stored_at.elapsed() >= STORE_EVERY) {
            self.store(position).await
        } else {
            Ok(())
        }
    }

    async fn store(&mut self, position: &Position) -> Result<()> {
        if let Some((_, checkpoint)) = self.next_checkpoint.take_if(|(cut, _)| *cut <= position.cut)
        {
            self.note.checkpoint = Some(checkpoint);
        }
        self.note.position = Some(position.clone());
        let update = ReaderUpdate {
            position: Some(position.cut),
            note: Some(self.note.encode()),
            last_error: Some(None),
            has_copied: Some(position.copies.is_empty()),
            ..ReaderUpdate::default()
        };
        self.log.update_reader(&self.reader, update).await.map_err(storage_error)?;
        (self.reader.position, self.reader.last_error, self.stored_at) =
            (position.cut, None, Instant::now());
        Ok(())
    }

    /// Takes a checkpoint if one is due. No copy may be pending.
    pub(super) async fn renew_checkpoint(&mut self, position: &Position) -> Result<()> {
        if self.checkpointed.is_some_and(|(at, serial)| {
            at.elapsed() < CHECKPOINT_EVERY || serial == position.serial
        }) {
            return Ok(());
        }
        let catalog = self.runtime.catalog();
        let Some(table) = catalog.tables(self.database).next().map(|table| table.id) else {
            return Ok(());
        };
        self.checkpointed = Some((Instant::now(), position.serial));
        // Without it a gap only costs more, so a replica set that is down must not stop the others.
        let Ok(mark) = self.runtime.cluster().mark(self.database, table).await else {
            return Ok(());
        };
        if serde_json::json!(mark).to_string().len() <= CHECKPOINT_BYTES_MAX {
            let cut = self.log.cut_now(&[self.database]).await.map_err(storage_error)?;
            let last_table = last_table(&catalog, self.database);
            self.next_checkpoint = Some((
                cut,
                Checkpoint { mark, last_table, names_hash: self.names_hash(&catalog, last_table) },
            ));
        }
        Ok(())
    }

    /// Returns the mark after which the changes of a gap lie, if it says all about a table.
    pub(super) fn mark(&self, catalog: &Catalog, table: TableId) -> Option<ReadMark> {
        let it = self.note.checkpoint.as_ref()?;
        (table <= it.last_table && it.names_hash == self.names_hash(catalog, it.last_table))
            .then(|| it.mark.of_table(table))
    }

    fn names_hash(&self, catalog: &Catalog, last: TableId) -> u64 {
        let tables = catalog.tables(self.database).filter(|table| table.id <= last);
        tables.fold(0, |hash, table| {
            let columns: String = match table.hypertable() {
                Some(_) => {
                    table.columns.iter().flat_map(|column| [column.name.as_str(), "\0"]).collect()
                }
                // Line protocol adds columns often. That raises both numbers, and other DDL only one.
                None => table.version.wrapping_sub(table.next_column).to_string(),
            };
            hash ^ hash_bytes(format!("{} {} {columns}", table.id, table.name).as_bytes())
        })
    }
}

/// Returns the position in a receipt, with what only grows from the one in the note.
fn position_of(receipt: &Receipt, noted: &Position) -> Position {
    let stored: Position = serde_json::from_str(&receipt.position).unwrap_or_default();
    Position {
        serial: receipt.serial,
        gaps: noted.gaps.max(stored.gaps),
        rejects: receipt.rejects,
        oldest_ns: noted.oldest_ns.into_iter().chain(stored.oldest_ns).min(),
        restored_ns: noted.restored_ns.max(stored.restored_ns),
        ..stored
    }
}
