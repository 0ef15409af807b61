//! The reader that writes the change log to a store, and takes a backup for each span.
//!
//! Invariant: its position moves only after an object is stored beside the one before. After any error it goes on from
//! what the store has, so two nodes that both write do no harm.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use blob_store::NamedStore;
use cluster::{ChangeLog, CutStream};
use futures::future::BoxFuture;
use meta::{
    Command, NewReader, PrimaryJournal, Progress, Reader, ReaderName, ReaderState, ReaderUpdate,
    RoleCommand, ScheduleKind,
};
use model::DatabaseId;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::draft::Draft;
use super::mirror::primary_journal;
use super::rejoin::is_at_fork;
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

/// How long a running archive waits for a store that has lost its log, as a share does while it is not mounted.
/// Then it begins a new log there.
const STORE_WAIT_MAX: Duration = Duration::from_secs(300);
const STORE_INTERVAL: Duration = Duration::from_millis(500);

/// How long an archive that is closed may take for its last changes.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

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

/// What an archive keeps in the note of its reader.
// FORMAT: docs/formats/log.md, v1
#[derive(Debug, Default, Serialize, Deserialize)]
struct Note {
    /// The note of an earlier id says nothing about the present span.
    reader: u64,
    store: String,
    object: u64,
    has_backup: bool,
    /// The cut of the span's first backup. A standby has no earlier records, so expiry reads this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    backup_cut: Option<u64>,
    /// Why the span has no backup.
    #[serde(skip)]
    backup_error: Option<String>,
}

struct Writer<'a> {
    archive: &'a Archive,
    job: &'a Job,
    changes: ChangeLog,
    reader: Reader,
    /// Held while it is stored.
    note: Mutex<Note>,
}

impl Archive {
    /// Writes the log. Returns once another writer has appended to it, or the cluster is fenced.
    pub fn run<'a>(&'a self, job: &'a Job, named: &'a NamedStore) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let changes = ChangeLog::new(&job.cluster);
            let (mut reader, is_new) = match changes.reader(&self.reader).await? {
                Some(reader) => (reader, false),
                None => (self.create_reader(job).await?, true),
            };
            let (log, last) = self.open_log(job, named, &reader).await?;
            let (history, mut last) = (log.history, last.unwrap_or_default());
            if last.ended_by.is_some() {
                return fence(job).await;
            }
            if reader.state != ReaderState::Active
                || last.reader != reader.id
                || !changes.has_cut(&reader, last.last_cut).await?
            {
                let continues_primary = last.number == 0 && is_at_fork(job, &reader).await?;
                if !is_new && !continues_primary {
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
            let known = Note::of(&reader).unwrap_or_default();
            let note =
                Note { reader: reader.id, store: self.store.clone(), object: last.number, ..known };
            // An earlier error stays until an object is stored.
            changes
                .update_reader(
                    &reader,
                    ReaderUpdate {
                        position: Some(last.last_cut),
                        last_error: None,
                        ..note.update()?
                    },
                )
                .await?;
            let writer = Writer { archive: self, job, changes, reader, note: Mutex::new(note) };
            tokio::select! {
                ended = Box::pin(writer.write_all(log, named, last)) => ended,
                failed = Box::pin(writer.keep_backed_up(named, history)) => failed,
            }
        })
    }

    /// Returns whether the store can restore all up to the position of an archive's reader.
    pub fn is_restorable(reader: &Reader) -> bool {
        reader.state == ReaderState::Active
            && !reader.is_ending
            && Note::of(reader).is_some_and(|note| note.has_backup)
    }

    /// Returns the archive of a reader whose schedule is gone; `None` if it has written nothing.
    pub fn of_reader(reader: &Reader) -> Option<Self> {
        let Note { store, .. } = serde_json::from_str(&reader.note).ok()?;
        let database = reader.databases.iter().flatten().next().copied();
        Some(Self { reader: reader.name.clone(), database, store, interval: IDLE_INTERVAL })
    }

    /// Makes the cluster read-only if a standby has ended the log.
    pub async fn look_for_fence(&self, job: &Job, named: &NamedStore) -> Result<()> {
        let changes = ChangeLog::new(&job.cluster);
        let Some(reader) = changes.reader(&self.reader).await? else { return Ok(()) };
        let (_, last) = self.open_log(job, named, &reader).await?;
        if last.is_some_and(|last| last.ended_by.is_some()) { fence(job).await } else { Ok(()) }
    }

    /// Stores the last changes and then a gap, so that nobody takes the log for a living one.
    pub async fn close(&self, job: &Job, named: &NamedStore, reader: &Reader) -> Result<()> {
        let changes = ChangeLog::new(&job.cluster);
        let archived = async {
            let cut = changes.urgent_cut(reader).await?;
            while changes.reader(&self.reader).await?.is_some_and(|now| now.position < cut) {
                sleep(CUT_WAIT).await;
            }
            Ok::<_, Error>(())
        };
        let drained = async {
            drop(futures::future::select(Box::pin(archived), Box::pin(self.run(job, named))).await);
        };
        if timeout(CLOSE_TIMEOUT, drained).await.is_err() {
            tracing::warn!(store = self.store, "the log ends without its last changes");
        }
        while let (log, Some(last)) = self.open_log(job, named, reader).await? {
            if last.ended_by.is_some() {
                return fence(job).await;
            }
            if log
                .append(&LogObject { reader: 0, span_start: last.number + 1, ..last.next() })
                .await?
            {
                break;
            }
        }
        Ok(())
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

    /// Returns its log, with the last object there.
    async fn open_log(
        &self,
        job: &Job,
        named: &NamedStore,
        reader: &Reader,
    ) -> Result<(Log, Option<LogObject>)> {
        let history = History::of(job.meta.readers().await?.history, &self.reader);
        let log = Log::new(&Store::named(named, &self.store).await?, history);
        let last = log.last(Note::of(reader).map_or(0, |note| note.object)).await?;
        Ok((log, last))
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
        // The first object comes soon, and clears an earlier error.
        let (mut opened_at, mut idle_interval) = (Instant::now(), self.archive.interval);
        loop {
            last = self.collect(&log, &last, &mut stream, idle_interval).await?;
            idle_interval = IDLE_INTERVAL;
            let previous = name_of(last.number - 1);
            let pieces = last.pieces.iter().filter_map(|piece| piece.name.as_deref());
            let needed: Vec<&str> = pieces.chain([previous.as_str()]).collect();
            if !log.has_all(&needed).await? {
                return self.wait_for_store(&log, &previous).await;
            }
            if !log.append(&last).await? {
                return Ok(());
            }
            if !log.has_all(&[&previous]).await? {
                return self.wait_for_store(&log, &previous).await;
            }
            self.advance(&last).await?;
            if opened_at.elapsed() >= IDLE_INTERVAL {
                (log.store, opened_at) =
                    (Store::named(named, &self.archive.store).await?, Instant::now());
            }
        }
    }

    /// Waits a while until the store has the last object of the log again. The unread changes stay meanwhile.
    async fn wait_for_store(&self, log: &Log, last: &str) -> Result<()> {
        let (start, store) = (Instant::now(), &self.archive.store);
        let error =
            format!("store \"{store}\" lacks the log that was written to it: is it mounted?");
        tracing::warn!(error, "the log is held up");
        self.archive.note_error(self.job, error).await?;
        while start.elapsed() < STORE_WAIT_MAX && !log.has_all(&[last]).await.unwrap_or(false) {
            sleep(STORE_INTERVAL).await;
        }
        Ok(())
    }

    /// Reads cuts until the next object is due.
    async fn collect(
        &self,
        log: &Log,
        last: &LogObject,
        stream: &mut CutStream,
        idle_interval: Duration,
    ) -> Result<LogObject> {
        let (mut draft, scope) = (Draft::after(last), self.reader.scope());
        let (start, mut looked_at) = (Instant::now(), Instant::now());
        let mut compared_at = start;
        loop {
            if let Some(cut) = stream.next_cut(CUT_WAIT).await? {
                draft.add(log, &scope, &cut, stream).await?;
                if cut.is_urgent || draft.is_full() {
                    break;
                }
            }
            let interval =
                if draft.object.cuts.is_empty() { idle_interval } else { self.archive.interval };
            if start.elapsed() >= interval || stream.reached() - last.last_cut >= CUTS_MAX {
                break;
            }
            // A standby keeps records until it hears that the readers have moved.
            if compared_at.elapsed() >= self.archive.interval {
                if self.journal().await? != last.journal {
                    break;
                }
                compared_at = Instant::now();
            }
            if looked_at.elapsed() >= FENCE_INTERVAL {
                if log.store.size(log.folder(), &name_of(draft.object.number)).await?.is_some() {
                    break;
                }
                looked_at = Instant::now();
            }
        }
        draft.object.last_cut = stream.reached();
        draft.object.journal = self.journal().await?;
        let now_ns = self.job.cluster.now_ns();
        let head = self.job.meta.journal_head(&BTreeMap::new()).await?;
        let is_stalled = head.stalled.iter().any(|id| scope.covers(&stream.catalog(), *id));
        // A reader does not reach a cut that lacks a set of its own.
        if head.last_cut == stream.reached() && head.committed == head.lacking && !is_stalled {
            draft.object.until_ns = draft.object.until_ns.max(now_ns);
        }
        draft.finish(log).await
    }

    async fn journal(&self) -> Result<Option<PrimaryJournal>> {
        match self.archive.database {
            Some(_) => Ok(None),
            None => primary_journal(self.job).await.map(Some),
        }
    }

    async fn advance(&self, last: &LogObject) -> Result<()> {
        let mut note = self.note.lock().await;
        note.object = last.number;
        let update = ReaderUpdate { position: Some(last.last_cut), ..note.update()? };
        Ok(self.changes.update_reader(&self.reader, update).await?)
    }

    /// Sees that the span has a backup. Without one, none of its times can be restored.
    async fn keep_backed_up(&self, named: &NamedStore, history: History) -> Result<()> {
        loop {
            let log = Log::new(&Store::named(named, &self.archive.store).await?, history);
            let found = self.back_up_if_needed(&log).await;
            let error =
                found.as_ref().err().map(|error| format!("the log has no backup yet: {error}"));
            let (has_backup, mut note) = (error.is_none(), self.note.lock().await);
            note.backup_cut = note.backup_cut.or(found.ok().flatten());
            if (note.has_backup, &note.backup_error) != (has_backup, &error) {
                (note.has_backup, note.backup_error) = (has_backup, error);
                self.changes.update_reader(&self.reader, note.update()?).await?;
            }
            drop(note);
            sleep(if has_backup { IDLE_INTERVAL } else { BACKUP_PAUSE }).await;
        }
    }

    /// Returns the cut at which a backup of the span joins the log.
    async fn back_up_if_needed(&self, log: &Log) -> Result<Option<u64>> {
        for name in list_names(&log.store).await?.iter().rev() {
            match read_list(&log.store, name).await.map(|list| list.log) {
                Ok(Some(start))
                    if (start.history, start.reader) == (log.history, self.reader.id) =>
                {
                    return Ok(Some(start.cut));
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
        let list = take(self.job, &log.store, &wanted).await?;
        self.record_first_run(list.time_ns).await;
        Ok(list.log.map(|start| start.cut))
    }

    /// Lets a schedule that has not run yet show the backup that was taken in its name.
    async fn record_first_run(&self, time_ns: i64) {
        let catalog = self.job.meta.catalog();
        let found = catalog.schedules().find(|one| {
            let own = &one.definition;
            (own.kind, own.database) == (ScheduleKind::Backup, self.archive.database)
                && own.name == self.archive.reader.name
        });
        let Some(schedule) = found.filter(|one| one.progress.succeeded.is_none()) else { return };
        let progress = Progress { succeeded: Some(time_ns), ..schedule.progress.clone() };
        let record = Command::RecordProgress(vec![(schedule.id, progress)]);
        if let Err(error) = self.job.meta.submit(&record).await {
            tracing::debug!(%error, "SHOW SCHEDULES does not show the first backup");
        }
    }
}

impl Note {
    /// Returns the note of the reader's present span.
    fn of(reader: &Reader) -> Option<Self> {
        serde_json::from_str(&reader.note).ok().filter(|note: &Self| note.reader == reader.id)
    }

    fn update(&self) -> Result<ReaderUpdate> {
        let note = Some(serde_json::to_string(self).map_err(Error::internal)?);
        Ok(ReaderUpdate {
            note,
            last_error: Some(self.backup_error.clone()),
            ..ReaderUpdate::default()
        })
    }
}

async fn fence(job: &Job) -> Result<()> {
    tracing::error!("a standby was promoted: this cluster is read-only now");
    job.meta.submit(&Command::Role(RoleCommand::Fence)).await?;
    Ok(())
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
            .find(|one| one.name == *name && !one.is_lost() && !one.is_ending);
        Ok(found
            .and_then(|reader| Some(Self { object: Note::of(&reader)?.object, reader, history })))
    }

    /// Joins the backup to the log, once its moment has passed.
    pub(crate) async fn join(self, job: &Job) -> Result<Option<LogStart>> {
        let (Self { reader, history, object }, changes) = (self, ChangeLog::new(&job.cluster));
        let cut = changes.urgent_cut(&reader).await?;
        let now = changes.reader(&reader.name).await?;
        let start =
            LogStart { history, reader: reader.id, object, cut, time_ns: job.cluster.now_ns() };
        Ok(now.filter(|now| now.id == reader.id && !now.is_lost() && !now.is_ending).map(|_| start))
    }
}
