//! Restores one table into a living database. Its buckets are not those of the backup, so the rows are copied: each vnode
//! of the backup is opened on this node in turn.
//!
//! A series table is filled as a hidden copy, because compaction removes rows of a table that the catalog lacks.

mod ordinary;

use std::sync::Arc;

use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::TimestampNanosecondType;
use cluster::{Consistency, RunningJob, Scan, Sieve};
use futures::future::{BoxFuture, OptionFuture};
use meta::{AlterTable, Command, JobKind, NewColumn, Reply, Table};
use model::points::{PointsColumn, SeriesDictionary, array_bytes};
use model::schema::SeriesRules;
use model::time::Span;
use model::{Column, ColumnKind, DatabaseId, ErrorKind, Points, SeriesKey, TimeRange};
use tskv::{ScanColumn, ScanRequest, SeriesFilter, Vnode};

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
            job.check_upgraded().await?;
            if old.is_partition() {
                let message = "a partition has no rows of its own: restore its partitioned table";
                return Err(Error::of_cluster(ErrorKind::InvalidInput, message));
            }
            if old.has_integer_time()
                && !job.cluster.enable_formats(meta::Formats::INTEGER_TIMES).await
            {
                return Err(Error::NotUpgraded);
            }
            if let Some(version) = formats_of_rules(old)
                && !job.cluster.enable_formats(version).await
            {
                return Err(Error::NotUpgraded);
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
                Box::pin(fetching.copy_series(&images, (old, new), &mut notices, &mut copying))
                    .await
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

/// Returns the version that the rules and options of a table need, if older nodes would lose them.
fn formats_of_rules(table: &Table) -> Option<u32> {
    let of_series = table.declared_series().map(|_| meta::Formats::DECLARED_SERIES);
    of_series.or(has_newer_rules(table).then_some(meta::Formats::TABLE_RULES))
}

/// Returns whether a table needs `Formats::TABLE_RULES`.
pub(super) fn has_newer_rules(table: &Table) -> bool {
    let Some(defined) = table.hypertable().map(|table| &table.definition) else {
        return !table.rules.is_empty();
    };
    !defined.triggers.is_empty() || defined.columns.iter().any(|one| one.generated().is_some())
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
        images: &[&SetImage],
        (old, new): (&Table, &NewTable),
        notices: &mut Vec<String>,
        copying: &mut Option<RunningJob>,
    ) -> Result<Vec<Command>> {
        let Job { meta, cluster, .. } = self.job;
        let (id, create) = if old.hypertable().is_some() {
            self.create_hypertable(old, new, notices).await?
        } else {
            let id = self.reserve_id().await?;
            let provisional = cluster.copy_name(id);
            (id, Command::WithId { id, create: Box::new(create(old, new.database, provisional)) })
        };
        let begun =
            cluster.begin_job(id, JobKind::Restore, (new.database, &new.name), Some(create));
        let copying = &*copying.insert(begun.await?);
        let catalog = meta.catalog();
        let made = catalog.table_by_id(id).zip(catalog.database_by_id(new.database));
        let dropped = || Error::of_cluster(ErrorKind::Conflict, "the new table was dropped");
        let (table, database) = made.ok_or_else(dropped)?;
        let mut times = TimeRange::ALL;
        if let Span::Ns(ttl) = database.options.ttl {
            times.min = cluster.old_by_ns().saturating_sub(ttl);
        }
        let source =
            self.backup.contents.catalog.databases.iter().find(|one| one.id == old.database);
        // Of the dropped chunks that waited to be downsampled, only the late rows are restored.
        let hidden_before = source.and_then(|one| one.expired.hidden_before(old.id));
        let end = hidden_before.unwrap_or(i64::MIN);
        let late_times = TimeRange { max: end.saturating_sub(1), ..times };
        let late = source
            .filter(|one| one.expired.has_late_rows(old.id) && !late_times.is_empty())
            .map(|one| Sieve::of_late_rows(one.expired.dropped(old.id)));
        times.min = times.min.max(end);
        let copied = async {
            for image in images {
                let (vnode, request) = (self.open(image).await?, scan_of(old, times));
                if (vnode.kept_states().is_some() || hidden_before.is_some()) && notices.is_empty()
                {
                    let notice =
                        "downsampled windows are not restored with a table: restore its database";
                    notices.push(notice.to_owned());
                }
                if let Some(sieve) = &late {
                    let scan = open_scan(&vnode, sieve.request(&request, late_times)).await?;
                    self.copy_rows(sieve.apply(scan), table, copying).await?;
                }
                self.copy_rows(open_scan(&vnode, request).await?, table, copying).await?;
            }
            Ok::<_, Error>(())
        };
        copying.stage(Box::pin(copied)).await??;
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
        commands.extend(copying.finish());
        Ok(commands)
    }

    /// Returns the command that gives the copy of a series table its checks, under new ids.
    async fn restored_rules(&self, old: &Table, copy: model::TableId) -> Result<Option<Command>> {
        // Its policy would drop the very rows that are restored.
        let mut rules = SeriesRules { drop_after: None, ..old.rules.clone() };
        for check in &mut rules.checks {
            check.id = self.reserve_id().await?;
        }
        let rules = Some(rules).filter(|rules| !rules.is_empty());
        Ok(rules.map(|rules| Command::AlterTable { table: copy, change: AlterTable::Rules(rules) }))
    }

    async fn reserve_id(&self) -> Result<model::TableId> {
        match self.job.meta.submit(&Command::ReserveTable).await? {
            Reply::Table(id) => Ok(id),
            _ => Err(Error::internal("the catalog reserved no id")),
        }
    }

    /// Reads the next rows while those before them are written.
    async fn copy_rows(&self, scan: Scan, table: &Arc<Table>, copying: &RunningJob) -> Result<()> {
        let read = |mut scan: Box<Scan>| {
            let table = Arc::clone(table);
            blocking(move || (next_points(&mut scan, &table), scan))
        };
        let (mut next, mut scan) = read(Box::new(scan)).await?;
        loop {
            let (batches, bytes) = next?;
            if batches.is_empty() {
                return Ok(());
            }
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
