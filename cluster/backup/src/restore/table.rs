//! Restores one table into a living database. Its buckets are not those of the backup, so the rows are copied: each vnode
//! of the backup is opened on this node in turn.
//!
//! A series table is filled as a hidden copy, because compaction removes rows of a table that the catalog lacks.

mod history;
mod ordinary;

use std::sync::Arc;

use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::TimestampNanosecondType;
use cluster::{Consistency, RunningJob, Scan, Sieve};
use futures::future::{BoxFuture, OptionFuture};
use meta::{AlterTable, Command, JobKind, NewColumn, Reply, Table};
use model::points::{PointsColumn, SeriesDictionary, array_bytes};
use model::schema::SeriesRules;
use model::{Column, ColumnKind, DatabaseId, ErrorKind, Points, SeriesKey, TableId, TimeRange};
use tskv::{ScanColumn, ScanRequest, SeriesFilter, TableIds, Vnode};

use self::history::HistoryCopy;
use super::{Fetching, Restore};
use crate::contents::{Backup, SetImage, bytes_of};
use crate::error::{Error, Result};
use crate::{Job, blocking};

/// About so many bytes of rows are written at once.
const WRITE_BYTES: usize = 2 << 20;

/// Where a table is restored.
#[derive(Clone, Debug)]
pub struct NewTable {
    /// The living database.
    pub database: DatabaseId,
    /// A name that is free there.
    pub name: String,
}

/// The definition of the hidden copy of a series table.
struct SeriesCopy {
    id: TableId,
    create: Command,
    /// The new ids of its sequences.
    sequences: TableIds,
    /// What adds those, once it has its name.
    completion: Vec<Command>,
}

impl Restore {
    /// Stages a copy of one of a backup's tables.
    ///
    /// # Errors
    /// `Damaged`, before anything is written; a name that is taken; what the store or a node says.
    pub fn stage_table<'a>(
        job: &'a Job,
        backup: &'a Backup,
        old: &'a Table,
        new: &'a NewTable,
    ) -> BoxFuture<'a, Result<Self>> {
        Box::pin(async move {
            if old.is_partition() {
                let message = "a partition has no rows of its own: restore its partitioned table";
                return Err(Error::of_cluster(ErrorKind::InvalidInput, message));
            }
            let buckets = backup.contents.catalog.buckets.iter();
            let buckets = buckets.filter(|one| {
                one.database == old.database && one.holds_tables() != old.is_series()
            });
            let sets = buckets.flat_map(|bucket| &bucket.replica_sets);
            let images: Vec<&SetImage> = sets.map(|set| &backup.contents.sets[&set.id]).collect();
            job.meta.refresh().await;
            if old.is_series() && old.hypertable().is_none() {
                job.meta.catalog().with(&create(old, new.database, new.name.clone()))?;
            }
            let chunks = || images.iter().flat_map(|image| image.chunks());
            backup.verify_chunks(chunks().copied().collect(), &job.progress).await?;
            job.progress.begin("copying rows", bytes_of(chunks()));
            let (staging, mut notices) = (job.cluster.begin_staging().await?, Vec::new());
            let fetching = Fetching::new(job, backup, &staging);
            let mut copying = None;
            let commands = if old.is_series() {
                Box::pin(fetching.copy_series(old, new, &mut notices, &mut copying)).await
            } else {
                Box::pin(fetching.copy_ordinary(images.first().copied(), (old, new), &mut notices))
                    .await
            };
            match Self::of(staging, commands, notices).await {
                Ok(restore) => Ok(Self { copying, ..restore }),
                Err(error) => {
                    OptionFuture::from(copying.map(RunningJob::end)).await;
                    Err(error)
                }
            }
        })
    }
}

fn create(old: &Table, database: DatabaseId, name: String) -> Command {
    let columns = old.columns.iter().cloned().map(NewColumn::from).collect();
    Command::CreateTable { database, name, columns, keyless: old.keyless, key_name: None }
}

impl Fetching<'_> {
    async fn open(&self, image: &SetImage) -> Result<Arc<Vnode>> {
        let vnode = self.replayed(image).await?;
        self.staging.remove_scratch(vnode.id()).await?;
        Ok(vnode)
    }

    /// Returns the commands that give the filled table its name, and leaves its job in `copying`.
    async fn copy_series(
        &self,
        old: &Table,
        new: &NewTable,
        notices: &mut Vec<String>,
        copying: &mut Option<RunningJob>,
    ) -> Result<Vec<Command>> {
        let Job { meta, cluster, .. } = self.job;
        let SeriesCopy { id, create, sequences, completion } = if old.hypertable().is_some() {
            self.define_hypertable(old, new, notices).await?
        } else {
            let id = self.reserve_id().await?;
            let create = Box::new(create(old, new.database, cluster.copy_name(id)));
            SeriesCopy {
                id,
                create: Command::WithId { id, create },
                sequences: TableIds::new(),
                completion: Vec::new(),
            }
        };
        let begun =
            cluster.begin_job(id, JobKind::Restore, (new.database, &new.name), Some(create));
        let copying = &*copying.insert(begun.await?);
        let catalog = meta.catalog();
        let dropped = || Error::of_cluster(ErrorKind::Conflict, "the new table was dropped");
        let table = catalog.table_by_id(id).ok_or_else(dropped)?;
        copying.stage(Box::pin(self.copy_buckets(old, table, copying, notices))).await??;
        self.copy_sequences(old, new.database, &sequences).await?;
        let mut commands = vec![
            Command::ExpectTable { table: id, version: table.version },
            Command::AlterTable { table: id, change: AlterTable::Rename(new.name.clone()) },
        ];
        commands.extend(old.declared().map(|table| Command::MarkUndecided {
            database: new.database,
            name: new.name.clone(),
            table: Box::new(table.clone()),
        }));
        commands.extend(self.restored_rules(old, id).await?);
        commands.extend(completion);
        commands.push(copying.finish());
        Ok(commands)
    }

    /// Copies bucket by bucket. Each that is due goes to its cold store before the next one is read.
    async fn copy_buckets(
        &self,
        old: &Table,
        table: &Arc<Table>,
        copying: &RunningJob,
        notices: &mut Vec<String>,
    ) -> Result<()> {
        let contents = &self.backup.contents;
        let mut buckets = Vec::from_iter(&contents.catalog.buckets);
        buckets.retain(|one| one.database == old.database && !one.holds_tables());
        buckets.sort_unstable_by_key(|one| one.times.min);
        let (mut unsettled_from, mut bytes) = (i64::MIN, 0);
        let into = self.job.meta.catalog().database_by_id(table.database).cloned();
        // It is fixed, so that each row is copied either as it is or within a state.
        let ttl_start = into.map_or(i64::MIN, |one| one.ttl_start(self.job.cluster.old_by_ns()));
        let mut history = HistoryCopy {
            fetching: self,
            old: Arc::new(old.clone()),
            table,
            ttl_start,
            left_out: None,
        };
        for bucket in buckets {
            for set in &bucket.replica_sets {
                let vnode = self.open(&contents.sets[&set.id]).await?;
                bytes += self.copy_vnode(&vnode, old, table, ttl_start, copying).await?;
                Box::pin(history.copy(&vnode, bucket)).await?;
            }
            let copied = TimeRange { min: unsettled_from, max: bucket.times.max };
            let mut filled = self.job.meta.catalog().buckets(table.database, copied);
            filled.retain(|one| one.times.max <= copied.max);
            if let Some((cold, last)) = self.job.cold.as_ref().zip(filled.last()) {
                unsettled_from = last.times.max.saturating_add(1);
                cold.settle_copied(filled, std::mem::take(&mut bytes)).await;
            }
        }
        notices.extend(
            history
                .left_out
                .map(|reason| format!("downsampled windows are not restored, because {reason}")),
        );
        Ok(())
    }

    /// Returns about how many bytes the copied rows take in memory.
    async fn copy_vnode(
        &self,
        vnode: &Arc<Vnode>,
        old: &Table,
        table: &Arc<Table>,
        ttl_start: i64,
        copying: &RunningJob,
    ) -> Result<u64> {
        // The rows that a closed vnode still has count in its states.
        if vnode.kept_states().is_some() {
            return Ok(0);
        }
        let (times, mut bytes) = (TimeRange { min: ttl_start, ..TimeRange::ALL }, 0);
        let source =
            self.backup.contents.catalog.databases.iter().find(|one| one.id == old.database);
        // Of the dropped chunks that waited to be downsampled, only the late rows are restored.
        let end = source.and_then(|one| one.expired.hidden_before(old.id)).unwrap_or(i64::MIN);
        let late_times = TimeRange { max: end.saturating_sub(1), ..times };
        let request = scan_of(old, TimeRange { min: times.min.max(end), ..times });
        if let Some(source) =
            source.filter(|one| one.expired.has_late_rows(old.id) && !late_times.is_empty())
        {
            let sieve = Sieve::of_late_rows(source.expired.dropped(old.id));
            let scan = open_scan(vnode, sieve.request(&request, late_times)).await?;
            bytes += self.copy_rows(sieve.apply(scan), table, copying).await?;
        }
        Ok(bytes + self.copy_rows(open_scan(vnode, request).await?, table, copying).await?)
    }

    /// Returns the command that gives the copy of a series table its checks, under new ids.
    async fn restored_rules(&self, old: &Table, copy: TableId) -> Result<Option<Command>> {
        // Its policy would drop the very rows that are restored.
        let mut rules = SeriesRules { drop_after: None, ..old.rules.clone() };
        for check in &mut rules.checks {
            check.id = self.reserve_id().await?;
        }
        let rules = Some(rules).filter(|rules| !rules.is_empty());
        Ok(rules.map(|rules| Command::AlterTable { table: copy, change: AlterTable::Rules(rules) }))
    }

    async fn reserve_id(&self) -> Result<TableId> {
        match self.job.meta.submit(&Command::ReserveTable).await? {
            Reply::Table(id) => Ok(id),
            _ => Err(Error::internal("the catalog reserved no id")),
        }
    }

    /// Reads the next rows while those before them are written. Returns their size in memory.
    async fn copy_rows(&self, scan: Scan, table: &Arc<Table>, copying: &RunningJob) -> Result<u64> {
        let mut all_bytes = 0;
        let read = |mut scan: Box<Scan>| {
            let table = Arc::clone(table);
            blocking(move || (next_points(&mut scan, &table), scan))
        };
        let (mut next, mut scan) = read(Box::new(scan)).await?;
        loop {
            let (batches, bytes) = next?;
            if batches.is_empty() {
                return Ok(all_bytes);
            }
            all_bytes += bytes as u64;
            copying.add_rows(batches.iter().map(Points::rows).sum());
            let (more, written) = tokio::join!(read(scan), self.write_rows(table, batches, bytes));
            (next, scan) = written.and(more)?;
        }
    }

    async fn write_rows(&self, table: &Table, batches: Vec<Points>, bytes: usize) -> Result<()> {
        let cluster = &self.job.cluster;
        for points in &batches {
            while let Some(pause) = cluster.make_buckets(table.database, &points.times).await? {
                tokio::time::sleep(pause).await;
            }
        }
        if bytes <= 4 * WRITE_BYTES {
            cluster.write_tables(table.database, batches, Consistency::Quorum).await?;
            return Ok(());
        }
        // Long texts: a log entry must hold each part.
        for points in batches {
            let rows_max = (points.rows() * WRITE_BYTES / bytes).max(1);
            for part in points.split(rows_max) {
                cluster.write(table.database, part, Consistency::Quorum).await?;
            }
        }
        Ok(())
    }
}

async fn open_scan(vnode: &Arc<Vnode>, request: ScanRequest) -> Result<Scan> {
    let vnode = Arc::clone(vnode);
    Ok(Scan::Here(Box::new(blocking(move || vnode.scan(request)).await??)))
}

/// Asks for all columns, in their order.
fn scan_of(table: &Table, times: TimeRange) -> ScanRequest {
    let column = |column: &Column| match column.kind {
        ColumnKind::Time => ScanColumn::Time,
        ColumnKind::Tag => ScanColumn::Tag(column.id),
        ColumnKind::Field(value_type) => ScanColumn::Field(column.id, value_type),
    };
    ScanRequest {
        table: table.id,
        columns: table.columns.iter().map(column).collect(),
        schema: table.arrow(),
        times,
        filter: SeriesFilter::default(),
        values: Vec::new(),
        lookups: Vec::new(),
        order: table.tags().map(|tag| tag.id).collect(),
    }
}

/// Returns the next rows and about how many bytes they take. Blocks on the disk.
fn next_points(scan: &mut Scan, table: &Table) -> Result<(Vec<Points>, usize)> {
    let (mut batches, mut bytes) = (Vec::new(), 0);
    while bytes < WRITE_BYTES
        && let Some(batch) = scan.next_batch()?
    {
        let points =
            points_of(&batch, table).ok_or_else(|| Error::internal("a column is missing"))?;
        bytes += points.rows() * size_of::<(u32, i64)>();
        bytes += points.series.iter().map(|key| key.len()).sum::<usize>();
        bytes += points.fields.iter().map(|field| array_bytes(&field.values)).sum::<usize>();
        batches.push(points);
    }
    Ok((batches, bytes))
}

/// Makes rows of the new table, whose columns have the same names and other ids.
fn points_of(batch: &RecordBatch, table: &Table) -> Option<Points> {
    let values = |column: &Column| batch.column_by_name(&column.name);
    let tags = table.tags().map(|tag| Some((tag.id, values(tag)?.as_string_opt::<i32>()?)));
    let tags = tags.collect::<Option<Vec<_>>>()?;
    let (mut series, mut key) = (SeriesDictionary::default(), Vec::new());
    let number = |row: usize| {
        let tags =
            tags.iter().map(|(id, texts)| (*id, texts.is_valid(row).then(|| texts.value(row))));
        key.clear();
        SeriesKey::encode_into(&mut key, table.id, tags);
        series.number(&key)
    };
    let row_series = (0..batch.num_rows()).map(number).collect();
    let fields = table.fields().map(|(column, value_type)| {
        Some(PointsColumn { id: column.id, value_type, values: Arc::clone(values(column)?) })
    });
    let times =
        batch.column_by_name(table.time_name())?.as_primitive_opt::<TimestampNanosecondType>()?;
    Some(Points {
        table: table.id,
        keyless: table.keyless,
        series: series.into_keys(),
        row_series,
        times: times.values().to_vec(),
        fields: fields.collect::<Option<_>>()?,
    })
}
