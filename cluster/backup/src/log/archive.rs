//! The reader that writes the change log to a store, and takes a backup for each span.
//!
//! Invariant: its position moves only after an object is stored. After any error it goes on from
//! what the store has, so two nodes that both write do no harm.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use blob_store::NamedStore;
use cluster::{ChangeLog, CutStream};
use meta::{Command, NewReader, Reader, ReaderName, ReaderState, ReaderUpdate, RoleCommand};
use model::DatabaseId;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::draft::Draft;
use super::{History, Log, LogObject, LogStart, name_of};
use crate::Job;
use crate::error::{Error, Result};
use crate::list::{list_names, read_list};
use crate::store::Store;
use crate::take::{Wanted, take};

/// An idle cluster writes one object in this time. The key file is read again as often.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// How often the store is asked for an end marker between two objects.
const FENCE_INTERVAL: Duration = Duration::from_secs(5);
const CUT_WAIT: Duration = Duration::from_millis(100);
/// An object ends after this many cuts: a reader gets only 1,000 after its position.
const CUTS_MAX: u64 = 500;
/// The pause after a failed first backup, and how long that waits for another in the store.
const BACKUP_PAUSE: Duration = Duration::from_secs(5);

/// What `BACKUP … LOG` has defined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Archive {
    /// Its reader, which has the name of its schedule.
    pub reader: ReaderName,
    /// `None`: everything.
    pub database: Option<DatabaseId>,
    /// The name of its store in the settings.
    pub store: String,
    /// How often changes are written.
    pub interval: Duration,
}

struct Writer<'a> {
    archive: &'a Archive,
    job: &'a Job,
    changes: ChangeLog,
    reader: Reader,
    /// Why this span has no backup yet.
    backup_error: Mutex<Option<String>>,
}

impl Archive {
    /// Writes the log. Returns once another writer has appended to it, or the cluster is fenced.
    pub async fn run(&self, job: &Job, named: &NamedStore) -> Result<()> {
        let changes = ChangeLog::new(&job.cluster);
        let (mut reader, is_new) = match changes.reader(&self.reader).await? {
            Some(reader) => (reader, false),
            None => (self.create_reader(job).await?, true),
        };
        let history = History::of(changes.readers().await?.history, &self.reader);
        let log = Log::new(&Store::named(named, &self.store).await?, history);
        let mut last = log.last(noted_object(&reader).unwrap_or(0)).await?.unwrap_or_default();
        if last.ended_by.is_some() {
            tracing::error!(
                store = self.store,
                "a standby was promoted: this cluster is read-only now"
            );
            job.meta.submit(&Command::Role(RoleCommand::Fence)).await?;
            return Ok(());
        }
        if reader.state != ReaderState::Active
            || last.reader != reader.id
            || last.last_cut < reader.position
        {
            if !is_new {
                reader = changes.restart_reader(&self.reader).await?;
            }
            if last.number > 0 {
                tracing::warn!(
                    store = self.store,
                    "the log has a gap, and goes on with a new backup"
                );
            }
            let (number, until_ns) = (last.number + 1, job.cluster.now_ns());
            last = LogObject {
                number,
                reader: reader.id,
                span_start: number,
                last_cut: reader.position,
                until_ns,
                ..LogObject::default()
            };
            if !log.append(&last).await? {
                return Ok(());
            }
        }
        let writer = Writer { archive: self, job, changes, reader, backup_error: Mutex::default() };
        writer.advance(&last).await?;
        let first_backup = async {
            Box::pin(writer.back_up(&log)).await;
            std::future::pending().await
        };
        tokio::select! {
            ended = Box::pin(writer.write_all(log.clone(), named, last)) => ended,
            never = first_backup => never,
        }
    }

    /// Lets `SHOW READERS` say why it does not go on.
    pub async fn note_error(&self, job: &Job, error: String) -> Result<()> {
        let (changes, error) = (ChangeLog::new(&job.cluster), Some(error));
        let reader = match changes.reader(&self.reader).await? {
            Some(reader) => reader,
            None => self.create_reader(job).await?,
        };
        if reader.last_error != error && !reader.is_lost() {
            changes
                .update_reader(
                    &reader,
                    ReaderUpdate { last_error: Some(error), ..ReaderUpdate::default() },
                )
                .await?;
        }
        Ok(())
    }

    async fn create_reader(&self, job: &Job) -> Result<Reader> {
        let databases = self.database.map(|id| BTreeSet::from([id]));
        let new = NewReader { name: self.reader.clone(), databases, note: String::new() };
        Ok(ChangeLog::new(&job.cluster).create_reader(new).await?)
    }
}

impl Writer<'_> {
    async fn write_all(&self, mut log: Log, named: &NamedStore, mut last: LogObject) -> Result<()> {
        let mut stream = self.changes.read(&self.reader, last.last_cut).await?;
        let mut opened_at = Instant::now();
        loop {
            last = self.collect(&log, &last, &mut stream).await?;
            if !log.append(&last).await? {
                return Ok(());
            }
            self.advance(&last).await?;
            if opened_at.elapsed() >= IDLE_INTERVAL {
                (log.store, opened_at) =
                    (Store::named(named, &self.archive.store).await?, Instant::now());
            }
        }
    }

    /// Reads cuts until the next object is due.
    async fn collect(
        &self,
        log: &Log,
        last: &LogObject,
        stream: &mut CutStream,
    ) -> Result<LogObject> {
        let (mut draft, scope) = (Draft::after(last), self.reader.scope());
        let (start, mut looked_at) = (Instant::now(), Instant::now());
        loop {
            if let Some(cut) = stream.next_cut(CUT_WAIT).await? {
                draft.add(log, &scope, &cut, stream).await?;
                if cut.is_urgent || draft.is_full() {
                    break;
                }
            }
            let interval =
                if draft.object.cuts.is_empty() { IDLE_INTERVAL } else { self.archive.interval };
            if start.elapsed() >= interval || stream.reached() - last.last_cut >= CUTS_MAX {
                break;
            }
            if looked_at.elapsed() >= FENCE_INTERVAL {
                if log.store.size(log.folder(), &name_of(draft.object.number)).await?.is_some() {
                    break;
                }
                looked_at = Instant::now();
            }
        }
        draft.object.last_cut = stream.reached();
        let now_ns = self.job.cluster.now_ns();
        let head = self.job.meta.journal_head(&BTreeMap::new()).await?;
        if head.last_cut == stream.reached() && head.committed.is_empty() {
            draft.object.until_ns = draft.object.until_ns.max(now_ns);
        }
        draft.finish(log).await
    }

    async fn advance(&self, last: &LogObject) -> Result<()> {
        let update = ReaderUpdate {
            position: Some(last.last_cut),
            note: Some(format!("{} {}", self.reader.id, last.number)),
            last_error: Some(self.backup_error.lock().clone()),
            ahead: None,
        };
        Ok(self.changes.update_reader(&self.reader, update).await?)
    }

    /// Returns once the span has a backup. Without one, none of its times can be restored.
    async fn back_up(&self, log: &Log) {
        loop {
            let failure = self.back_up_if_needed(log).await.err();
            let failure = failure.map(|error| format!("the log has no backup yet: {error}"));
            let before = std::mem::replace(&mut *self.backup_error.lock(), failure.clone());
            let update =
                ReaderUpdate { last_error: Some(failure.clone()), ..ReaderUpdate::default() };
            if before != failure
                && let Err(error) = self.changes.update_reader(&self.reader, update).await
            {
                tracing::debug!(%error, "the error of an archive is noted with its next object");
            }
            if failure.is_none() {
                return;
            }
            sleep(BACKUP_PAUSE).await;
        }
    }

    async fn back_up_if_needed(&self, log: &Log) -> Result<()> {
        for name in list_names(&log.store).await?.iter().rev() {
            match read_list(&log.store, name).await.map(|list| list.log) {
                Ok(Some(start))
                    if (start.history, start.reader) == (log.history, self.reader.id) =>
                {
                    return Ok(());
                }
                Err(error @ Error::Store(_)) => return Err(error),
                _ => {}
            }
        }
        let Archive { reader, database, .. } = self.archive.clone();
        let wanted = Wanted {
            database,
            schedule: Some(reader.name.clone()),
            patience: BACKUP_PAUSE,
            archive: Some(reader),
        };
        take(self.job, &log.store, &wanted).await.map(drop)
    }
}

/// Returns the last object that a reader is known to have written under its present id.
fn noted_object(reader: &Reader) -> Option<u64> {
    reader.note.strip_prefix(&format!("{} ", reader.id))?.parse().ok()
}

/// An archive as it was before a backup began.
pub(crate) struct ArchivePosition {
    pub(crate) reader: Reader,
    history: History,
    object: u64,
}

impl ArchivePosition {
    /// Returns `None` if the archive has not begun a span: it then takes a backup of its own.
    pub(crate) async fn of(job: &Job, name: Option<&ReaderName>) -> Result<Option<Self>> {
        let Some(name) = name else { return Ok(None) };
        let all = job.meta.readers().await?;
        let history = History::of(all.history, name);
        let found = all
            .readers
            .into_iter()
            .map(|one| one.reader)
            .find(|one| one.name == *name && !one.is_lost());
        Ok(found.and_then(|reader| Some(Self { object: noted_object(&reader)?, reader, history })))
    }

    /// Joins the backup to the log, once its moment has passed.
    pub(crate) async fn join(self, job: &Job) -> Result<Option<LogStart>> {
        let (Self { reader, history, object }, changes) = (self, ChangeLog::new(&job.cluster));
        let cut = changes.urgent_cut(&reader).await?;
        let now = changes.reader(&reader.name).await?;
        let start =
            LogStart { history, reader: reader.id, object, cut, time_ns: job.cluster.now_ns() };
        Ok(now.filter(|now| now.id == reader.id && !now.is_lost()).map(|_| start))
    }
}
