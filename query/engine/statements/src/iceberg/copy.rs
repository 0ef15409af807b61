//! Brings the copy of one table up to date, by writing the days that have changed.
//!
//! Many days take several queries. Those that change meanwhile are then written again by one query,
//! until no other day has changed: the copy is the table at the moment of that query.
//! Invariant: the recorded position in the logs was taken before any column or row was read.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster::ReadMark;
use execution::storage_error::storage_error;
use execution::table::context::StoredRows;
use lake::{DataFile, Directory, Run, SourceTable};
use meta::{Command, DroppedTimes, ExpiryCommand};
use model::time::{DAY_NS, SECOND_NS, Span};
use model::{BucketId, ColumnId, ReplicaSetId, TableSchema, TimeRange, sqlstate};
use runtime::database::running::CopyProgress;
use serde::{Deserialize, Serialize};
use session::Session;
use session::state::hidden_rows::ReadingExpired;
use session::state::notice::Notice;
use values::declared::check_instants;
use values::error::{Error, Result};

use super::source::Source;
use super::{Options, check_kept_ttl, is_copy_of, lake_error, origin};

/// Up to this many days are read by one query, whatever their size.
const DAYS_FEW: usize = 8;
/// Otherwise a query reads about so many bytes of files, and at most so many days.
const QUERY_BYTES: u64 = 32 << 20;
const QUERY_DAYS_MAX: u64 = 32;
/// How often days are written again because others have changed meanwhile.
const ROUNDS_MAX: usize = 4;

/// How far a table was copied.
// FORMAT: docs/formats/iceberg.md, v1
#[derive(Default, Serialize, Deserialize)]
struct Progress {
    /// For a series table, the positions in the logs of its replica sets.
    mark: Option<ReadMark>,
    /// For an ordinary table, the position in the log of its table set, and its version.
    ordinary: Option<(Option<(ReplicaSetId, u64)>, u32)>,
    keeps_expired: bool,
    /// The TTL that the days were read under.
    ttl: Option<Span>,
    /// With `keep_expired`, the files up to this day hold rows that the table no longer has.
    expired_day: Option<i64>,
    /// No longer TTL brings back the rows up to this day, because their buckets are gone.
    lost_day: Option<i64>,
    /// The buckets that had rows at the last run, each with its last time.
    #[serde(default)]
    buckets: Vec<(BucketId, i64)>,
    /// Whether it was a hypertable or an ordinary table, whose columns keep their ids through a rewrite.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_defined: bool,
    /// The number of the table's last drop of chunks that the files were sorted by.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    last_drop: Option<u64>,
    /// The time before which dropped chunks were hidden.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    hidden_before_ns: Option<i64>,
    /// The times of the last drop that was announced. The ledger may go with its table before the next run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expiring: Option<TimeRange>,
}

struct Update<'a> {
    source: Source<'a>,
    run: Run,
    progress: Progress,
    /// The days before this one had wholly expired at the last run.
    expired_before: Option<i64>,
    /// Whether the last run has read this table, or one that was rewritten to it.
    is_same_table: bool,
    /// Whether hidden chunks have become visible again.
    hides_less: bool,
    /// Without `keep_expired`, the days whose rows a drop may have hidden, which no log tells.
    hidden_days: BTreeSet<i64>,
}

/// Returns the number of rows that were written.
pub(super) async fn update(
    session: &Arc<Session>,
    table: &TableSchema,
    directory: Directory,
    options: Options,
    counted: &CopyProgress,
) -> Result<u64> {
    let (url, cluster) = (directory.url().to_owned(), session.database().cluster());
    let mut run = directory.begin().await.map_err(lake_error)?;
    let mark = match table.is_series() && !table.has_integer_time() {
        true => Some(cluster.mark(table.database, table.id).await.map_err(storage_error)?),
        false => None,
    };
    // Rows before the mark may have columns that another node has just added.
    catch_up(session).await?;
    let source = Source::open(session, table, counted).await?;
    let is_own = is_copy_of(session, &source.database, &run.state.origin).await?;
    if !is_own && run.state.table.take().is_some() && !options.overwrite {
        let message = format!("{url} is the copy of another database or cluster");
        return Err(Error::new(sqlstate::DUPLICATE_TABLE, message)
            .hint("COPY_OPTIONS = (overwrite = true) takes it over"));
    }
    let progress = Option::<Progress>::deserialize(&run.state.progress);
    let progress = progress
        .map_err(|error| lake_error(lake::Error::Foreign { url, reason: error.to_string() }))?;
    let mut progress = progress.unwrap_or_default();
    let origin = origin(session.catalog().identity(), &source.database);
    if run.state.origin != origin {
        // These are positions in the replica sets of another cluster.
        (run.state.origin, progress.mark, progress.ordinary) = (origin, None, None);
    }
    progress.keeps_expired = options.keep_expired.unwrap_or(progress.keeps_expired);
    if progress.keeps_expired {
        check_instants(table, "keep_expired")?;
        check_kept_ttl(&source.database, 0)?;
    }
    let _expired =
        progress.keeps_expired.then(|| ReadingExpired::only(session, StoredRows::Undropped));
    let mut update = Update::begin(source, run, progress);
    if update.progress.keeps_expired && !update.is_same_table {
        let announced = Vec::from_iter(update.progress.expiring.take());
        Box::pin(update.run.expire(&announced)).await.map_err(lake_error)?;
    }
    update.progress.expiring = options.expiring.or(update.progress.expiring);
    match mark {
        Some(mark) if update.progress.keeps_expired => Box::pin(update.write_keeping(mark)).await?,
        Some(mark) => {
            let days = std::mem::take(&mut update.hidden_days);
            Box::pin(update.write_series(mark, days)).await?;
        }
        None => Box::pin(update.write_ordinary()).await?,
    }
    let Update { source, mut run, progress, .. } = update;
    source.check_unaltered()?;
    for field in run.retired_fields() {
        let message = format!(
            "the kept days in the copy of table \"{}\" have values that no column takes: they stay in the field \"{field}\"",
            table.name
        );
        session.notice(Notice::warning(sqlstate::WARNING, message));
    }
    run.state.progress = serde_json::to_value(progress).map_err(Error::internal)?;
    let now_ms = session.database().old_by_ns() / (SECOND_NS / 1_000);
    Box::pin(run.commit(now_ms)).await.map_err(lake_error)
}

async fn catch_up(session: &Session) -> Result<()> {
    match session.database().meta().catch_up().await {
        true => Ok(()),
        false => Err(Error::new(sqlstate::CANNOT_CONNECT_NOW, "the catalog has no leader")),
    }
}

impl<'a> Update<'a> {
    /// Gives the table's columns their fields, and forgets how far it was read if that no longer holds.
    fn begin(source: Source<'a>, mut run: Run, mut progress: Progress) -> Self {
        let (table, catalog) = (&source.table, source.session.database().catalog());
        let tenant = catalog.tenant_by_id(source.database.tenant);
        let is_rewritten = |old| tenant.is_some_and(|tenant| tenant.successor(old) == table.id);
        let has_same_id = run.state.table == Some(table.id);
        let is_same_table = has_same_id || run.state.table.is_some_and(is_rewritten);
        if !has_same_id {
            (progress.lost_day, progress.buckets) = (progress.expired_day, Vec::new());
        }
        let (ttl, hidden) =
            (source.database.options.ttl, source.database.expired.hidden_before(table.id));
        // A longer TTL shows rows again without any write.
        let has_longer_ttl = progress.ttl.replace(ttl).is_some_and(|before| before < ttl);
        let hides_less = std::mem::replace(&mut progress.hidden_before_ns, hidden) > hidden;
        let last_drop = source.database.expired.dropped(table.id).last().map(|one| one.number);
        let (mut ends_keeping, mut hidden_days) = (false, BTreeSet::new());
        if !progress.keeps_expired {
            ends_keeping = progress.expired_day.take().is_some();
            run.state.files.retain(|file| !file.is_expired());
            if std::mem::replace(&mut progress.last_drop, last_drop) != last_drop {
                let days =
                    run.state.files.iter().filter(|file| file.is_of_day()).map(|file| file.day);
                hidden_days.extend(days.filter(|day| Some(day.saturating_mul(DAY_NS)) < hidden));
            }
        } else {
            // A promoted standby may lack the last drops, and will use their numbers again.
            progress.last_drop = progress.last_drop.min(last_drop).filter(|_| is_same_table);
        }
        let was_defined = std::mem::replace(&mut progress.is_defined, table.definition().is_some());
        let keeps_ids = has_same_id || (is_same_table && was_defined && progress.is_defined);
        let next_column =
            ColumnId(table.definition().map_or(table.next_column, |one| one.next_column));
        let columns =
            SourceTable { id: table.id, columns: &source.columns, keeps_ids, next_column };
        if !run.set_columns(columns) || has_longer_ttl || hides_less || ends_keeping {
            (progress.mark, progress.ordinary) = (None, None);
        }
        Self {
            expired_before: progress.expired_day,
            source,
            run,
            progress,
            is_same_table,
            hides_less,
            hidden_days,
        }
    }

    /// Writes the changed days, after it has set the rows of dropped chunks aside.
    async fn write_keeping(&mut self, mark: ReadMark) -> Result<()> {
        let (runtime, database) =
            (self.source.session.database(), Arc::clone(&self.source.database));
        if !database.expired.has_keeping_copy && !runtime.catalog().is_read_only() {
            let note = Command::Expiry(ExpiryCommand::NoteKeepingCopy(database.id));
            runtime.meta().submit(&note).await.map_err(storage_error)?;
        }
        let (files, since) = (self.run.state.files.clone(), self.progress.mark.clone());
        let mut drops = self.new_drops();
        for _ in 0..ROUNDS_MAX {
            let ledger = runtime.catalog().database_by_id(database.id).cloned();
            let hidden = ledger.and_then(|one| one.expired.hidden_before(self.source.table.id));
            self.progress.hidden_before_ns = self.progress.hidden_before_ns.max(hidden);
            let times: Vec<_> = drops.iter().map(|one| one.times).collect();
            let days = Box::pin(self.run.expire(&times)).await.map_err(lake_error)?;
            Box::pin(self.write_series(mark.clone(), days)).await?;
            catch_up(self.source.session).await?;
            // A drop during the reading has taken rows that the replaced files had.
            let now = self.new_drops();
            if now == drops || files.is_empty() {
                self.progress.last_drop =
                    self.progress.last_drop.max(drops.last().map(|one| one.number));
                // Without a key, an equal row is the same one only if expired rows have come back.
                let are_back = self.hides_less || !self.is_same_table;
                let key = self
                    .source
                    .key()
                    .or_else(|| are_back.then(|| (0..self.source.columns.len()).collect()));
                let Some(key) = key else { return Ok(()) };
                return Box::pin(self.run.replace_expired(&key)).await.map_err(lake_error);
            }
            (self.run.state.files, self.progress.mark, drops) = (files.clone(), since.clone(), now);
        }
        let message = format!(
            "chunks of \"{}\" kept being dropped while it was copied",
            self.source.table.name
        );
        Err(Error::new(sqlstate::SERIALIZATION_FAILURE, message).hint("run the statement again"))
    }

    /// Returns the drops of chunks since the last run.
    fn new_drops(&self) -> Vec<DroppedTimes> {
        let catalog = self.source.session.database().catalog();
        let database = catalog.database_by_id(self.source.database.id);
        let all = database.into_iter().flat_map(|one| one.expired.dropped(self.source.table.id));
        all.filter(|one| Some(one.number) > self.progress.last_drop).copied().collect()
    }

    async fn write_ordinary(&mut self) -> Result<()> {
        let cluster = self.source.session.database().cluster();
        let set = cluster
            .catalog()
            .table_bucket(self.source.database.id)
            .map(|bucket| bucket.replica_sets[0].id);
        let position = match set {
            Some(set) => Some((set, cluster.acknowledged_index(set).await.map_err(storage_error)?)),
            None => None,
        };
        let now = Some((position, self.source.table.version));
        let is_view = cluster.catalog().table_by_id(self.source.table.id).is_none();
        // A view and an integer time have no days, and their rows are not in that replica set.
        if self.progress.ordinary != now || is_view || self.source.table.has_integer_time() {
            // A series table of this name may have left kept days, which the rows of these days do not change.
            if self.progress.keeps_expired {
                self.replace(&BTreeSet::new(), Vec::new());
            }
            let last_kept = self.progress.expired_day;
            self.run.state.files.retain(|file| {
                file.is_expired() || (file.is_of_day() && Some(file.day) <= last_kept)
            });
            let written = self.source.write_all(&self.run).await?;
            self.run.state.files.extend(written);
        }
        (self.progress.mark, self.progress.ordinary) = (None, now);
        Ok(())
    }

    /// Writes some days, and those that have changed up to a mark.
    async fn write_series(&mut self, mut mark: ReadMark, mut days: BTreeSet<i64>) -> Result<()> {
        let (session, table) = (self.source.session, Arc::clone(&self.source.table));
        let (cluster, since) = (session.database().cluster(), self.progress.mark.as_ref());
        days.extend(cluster.written_days(since, &mark).await.map_err(storage_error)?);
        if since.is_none() {
            self.run.state.files.retain(DataFile::is_of_day);
            days.extend(self.run.state.files.iter().map(|file| file.day));
        }
        if !days.is_empty() {
            self.progress.mark = Some(mark.clone());
        }
        self.replace(&BTreeSet::new(), Vec::new());
        for _ in 0..ROUNDS_MAX {
            if days.is_empty() {
                return Ok(());
            }
            let read_together = self.write_days(&days).await?;
            let next = cluster.mark(table.database, table.id).await.map_err(storage_error)?;
            days = cluster.written_days(Some(&mark), &next).await.map_err(storage_error)?;
            if days.is_subset(&read_together) {
                return Ok(());
            }
            mark = next;
        }
        let message = format!(
            "many days of table \"{}\" kept changing: its copy may show part of a transaction until the next run",
            table.name
        );
        session.notice(Notice::warning(sqlstate::WARNING, message));
        Ok(())
    }

    /// Replaces the files of some days. Returns those that the last query has read.
    async fn write_days(&mut self, days: &BTreeSet<i64>) -> Result<BTreeSet<i64>> {
        let wanted = match days.len() > DAYS_FEW {
            true => self.source.trim(days).await?,
            false => days.iter().copied().collect(),
        };
        let (mut files, mut last, mut rest) = (Vec::new(), &wanted[..0], &wanted[..]);
        let mut count = if rest.len() > DAYS_FEW { 1 } else { DAYS_FEW };
        while !rest.is_empty() {
            (last, rest) = rest.split_at(count.min(rest.len()));
            let written = self.source.write_days(&self.run, last).await?;
            let day_bytes = written.iter().map(|file| file.bytes).sum::<u64>() / last.len() as u64;
            count =
                ((QUERY_BYTES / day_bytes.max(1)).clamp(1, QUERY_DAYS_MAX) as usize).min(4 * count);
            files.extend(written);
        }
        self.replace(days, files);
        Ok(last.iter().copied().collect())
    }

    /// Puts files in the place of those of some days, and applies the TTL as it is after the reading.
    fn replace(&mut self, days: &BTreeSet<i64>, mut new: Vec<DataFile>) {
        let runtime = self.source.session.database();
        let catalog = runtime.catalog();
        let database =
            catalog.database_by_id(self.source.database.id).unwrap_or(&self.source.database);
        let expiring_day = database.first_kept(runtime.old_by_ns()).map(|ns| ns.div_euclid(DAY_NS));
        let (files, progress) = (&mut self.run.state.files, &mut self.progress);
        if progress.keeps_expired {
            let has_rows = |id| catalog.bucket(id).is_some_and(|bucket| bucket.thin.is_none());
            let lost = progress
                .buckets
                .iter()
                .filter(|(id, end)| !has_rows(*id) && *end < runtime.old_by_ns());
            progress.lost_day =
                progress.lost_day.max(lost.map(|(_, end)| end.div_euclid(DAY_NS)).max());
            progress.expired_day = progress.lost_day.max(expiring_day);
            let buckets = catalog.buckets(database.id, TimeRange::ALL).into_iter();
            progress.buckets =
                buckets.filter(|one| has_rows(one.id)).map(|one| (one.id, one.times.max)).collect();
        } else {
            (progress.lost_day, progress.buckets) = (None, Vec::new());
            files.retain(|file| Some(file.day) >= expiring_day);
        }
        let settled_before = self.expired_before.min(expiring_day);
        let last_hidden = expiring_day.filter(|_| progress.keeps_expired);
        let written: BTreeSet<i64> = new.iter().map(|file| file.day).collect();
        let stays = |day: i64| {
            // A TRUNCATE removes hidden rows too, but they have expired before it.
            let is_emptied = Some(day) <= last_hidden && !written.contains(&day);
            Some(day) <= progress.lost_day || Some(day) < settled_before || is_emptied
        };
        files.retain(|file| file.is_expired() || !days.contains(&file.day) || stays(file.day));
        let kept: BTreeSet<i64> =
            files.iter().filter(|file| !file.is_expired()).map(|file| file.day).collect();
        new.retain(|file| !kept.contains(&file.day));
        files.extend(new);
    }
}
