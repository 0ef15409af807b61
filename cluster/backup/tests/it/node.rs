//! A node with a table of series, a store in a folder, and what tests do with both.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{AsArray, Int64Array};
use arrow::datatypes::{Int64Type, TimestampNanosecondType};
use backup::{Backup, Job, List, NewTable, Restore, Store, Wanted};
use blob_store::NamedStore;
use cluster::{ClusterConfig, ClusterNode, Consistency, RowChange, Transaction, UncommittedChange};
use meta::{Command, Database, Formats, MetaNode, NewColumn, NewNode, NodeRoles, Table};
use model::points::{PointsColumn, SeriesDictionary};
use model::time::DAY_NS;
use model::{Codec, ColumnKind, NodeId, Points, SeriesKey, SystemClock, TimeRange, ValueType};
use tempfile::TempDir;
use tskv::disk::OsDisk;
use tskv::wal::WalConfig;
use tskv::{ScanColumn, ScanRequest, SeriesFilter};

/// Host, time and value.
pub(crate) type Row = (u32, i64, i64);

pub(crate) struct TestNode {
    pub(crate) folder: TempDir,
    pub(crate) job: Job,
    meta: MetaNode,
    node: ClusterNode,
}

pub(crate) async fn store_at(folder: &Path) -> Store {
    let named = NamedStore {
        url: folder.display().to_string(),
        connection: Arc::new(|| Ok(Vec::new())),
        key_file: None,
    };
    Store::new(named.locate().await.unwrap(), "test")
}

/// Returns the files below a folder, which need not be there.
pub(crate) fn files_below(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().map(|one| one.unwrap().path());
    let below = |path: PathBuf| if path.is_dir() { files_below(&path) } else { vec![path] };
    let mut files: Vec<PathBuf> = entries.flat_map(below).collect();
    files.sort();
    files
}

pub(crate) async fn newest(store: &Store) -> backup::Result<Backup> {
    let found = Backup::find(store, backup::Choice::Newest, &|_| true, &|_| true).await?;
    found.ok_or_else(|| backup::Error::NotFound("no backup".to_owned()))
}

impl TestNode {
    pub(crate) async fn new() -> Self {
        Self::open(tempfile::tempdir().unwrap()).await
    }

    async fn open(folder: TempDir) -> Self {
        let meta = MetaNode::open_alone(&folder.path().join("meta"), NodeId(1)).await.unwrap();
        let client = meta.client();
        let own = NewNode {
            identity: "test".to_owned(),
            known_as: None,
            addr: String::new(),
            name: "test".to_owned(),
            zone: String::new(),
            roles: NodeRoles { meta: true, data: true, query: true },
            reads: Formats::OWN,
        };
        client.submit(&Command::Bootstrap { verifier: None }).await.unwrap();
        client.submit(&Command::RegisterNode(own)).await.unwrap();
        client.submit(&Command::EnableFormats(Formats::OWN.catalog)).await.unwrap();
        let long = Duration::from_secs(600);
        let config = ClusterConfig {
            data_dir: folder.path().to_path_buf(),
            node: NodeId(1),
            memcache_bytes_max: 64 << 20,
            flush_bytes: 16 << 20,
            series_cache_bytes: 1 << 20,
            decoded_cache_bytes: 1 << 20,
            wal_segments_max: 16,
            wal: WalConfig { segment_bytes: 1 << 20, ..WalConfig::default() },
            node_silence: long,
            rebuild_after: long,
            copies: cluster::CopyLimits::default(),
            shard_series_max: usize::MAX,
            balance_after: long,
            compare_after: None,
            reserve_bytes_max: 0,
            bases: None,
            records_bytes_max: 0,
            hand_off_bytes_max: 1 << 20,
            hand_off_max: long,
            open: cluster::OpenLimits::default(),
            idle_after: long,
        };
        let node = ClusterNode::open(
            config,
            meta.client(),
            (Arc::new(OsDisk), Arc::new(SystemClock)),
            None,
        );
        let node = node.await.unwrap();
        let job =
            Job { cluster: node.cluster(), meta: client, cold: None, progress: Arc::default() };
        Self { folder, job, meta, node }
    }

    pub(crate) async fn stop(self) -> TempDir {
        drop(self.job);
        self.node.close().await;
        self.meta.close().await;
        self.folder
    }

    pub(crate) async fn restart(self) -> Self {
        Self::open(self.stop().await).await
    }

    pub(crate) fn database(&self, name: &str) -> Option<Arc<Database>> {
        let catalog = self.job.meta.catalog();
        catalog.database(catalog.tenant("cnosdb")?.id, name).cloned()
    }

    pub(crate) fn table(&self, (database, name): (&str, &str)) -> Arc<Table> {
        let database = self.database(database).unwrap().id;
        Arc::clone(self.job.meta.catalog().table(database, name).unwrap())
    }

    /// Creates a database with buckets of a day, and tables in it.
    pub(crate) async fn create(&self, name: &str, shards: u32, tables: &[&str]) {
        let public = self.database("public").unwrap();
        let mut options = public.options;
        (options.shards, options.vnode_duration_ns) = (shards, DAY_NS);
        let create =
            Command::CreateDatabase { tenant: public.tenant, name: name.to_owned(), options };
        self.job.meta.submit(&create).await.unwrap();
        let column = |name: &str, kind| {
            let (name, codec) = (name.to_owned(), Codec::Default);
            NewColumn {
                name,
                kind,
                not_null: false,
                codec,
                shape: None,
                declared: None,
                exact_type: None,
                default: None,
            }
        };
        for table in tables {
            let create = Command::CreateTable {
                database: self.database(name).unwrap().id,
                name: (*table).to_owned(),
                columns: vec![
                    column("host", ColumnKind::Tag),
                    column("value", ColumnKind::Field(ValueType::I64)),
                ],
                keyless: false,
                key_name: None,
            };
            self.job.meta.submit(&create).await.unwrap();
        }
    }

    pub(crate) async fn write(&self, table: (&str, &str), rows: &[Row]) {
        let table = self.table(table);
        let written =
            self.job.cluster.write(table.database, points(&table, rows), Consistency::Quorum);
        written.await.unwrap();
    }

    pub(crate) async fn commit(
        &self,
        table: (&str, &str),
        change: impl FnOnce(&Table) -> RowChange,
    ) {
        let table = self.table(table);
        let changes = vec![UncommittedChange { database: table.database, change: change(&table) }];
        self.job.cluster.commit(Transaction { changes, ..Transaction::default() }).await.unwrap();
    }

    /// Returns all rows, sorted.
    pub(crate) async fn rows(&self, table: (&str, &str)) -> Vec<Row> {
        let table = self.table(table);
        let (host, value) = (table.columns[1].id, table.columns[2].id);
        let request = ScanRequest {
            table: table.id,
            columns: vec![
                ScanColumn::Time,
                ScanColumn::Tag(host),
                ScanColumn::Field(value, ValueType::I64),
            ],
            schema: table.arrow(),
            times: TimeRange::ALL,
            filter: SeriesFilter::default(),
            values: Vec::new(),
            lookups: Vec::new(),
            order: vec![host],
        };
        let scans = self.job.cluster.scan_with(table.database, &request, Default::default()).await;
        let mut rows = Vec::new();
        for mut part in scans.unwrap().parts {
            while let Some(batch) = part.scan.next_batch().unwrap() {
                let times = batch.column(0).as_primitive::<TimestampNanosecondType>();
                let hosts = batch.column(1).as_string::<i32>();
                let values = batch.column(2).as_primitive::<Int64Type>();
                let row =
                    |at| (hosts.value(at).parse().unwrap(), times.value(at), values.value(at));
                rows.extend((0..batch.num_rows()).map(row));
            }
        }
        rows.sort_unstable();
        rows
    }

    pub(crate) async fn back_up(&self, store: &Store, database: Option<&str>) -> List {
        let database = database.map(|name| self.database(name).unwrap().id);
        backup::take(&self.job, store, &Wanted { database, ..Wanted::default() }).await.unwrap()
    }

    pub(crate) async fn stage(
        &self,
        backup: &Backup,
        from: &str,
        to: &str,
    ) -> backup::Result<Restore> {
        let excerpt = backup.database_as(backup.database("cnosdb", from).unwrap(), to);
        Restore::stage(&self.job, backup, excerpt, Some(self.database("public").unwrap().tenant))
            .await
    }

    pub(crate) async fn restore(
        &self,
        backup: &Backup,
        from: &str,
        to: &str,
    ) -> backup::Result<()> {
        self.stage(backup, from, to).await?.commit().await
    }

    pub(crate) async fn restore_all(&self, backup: &Backup) -> backup::Result<()> {
        Restore::stage(&self.job, backup, backup.catalog().clone(), None).await?.commit().await
    }

    pub(crate) async fn stage_table(
        &self,
        backup: &Backup,
        from: (&str, &str),
        to: (&str, &str),
    ) -> backup::Result<Restore> {
        let old = backup.table(backup.database("cnosdb", from.0).unwrap(), from.1).unwrap();
        let new = NewTable { database: self.database(to.0).unwrap().id, name: to.1.to_owned() };
        Restore::stage_table(&self.job, backup, old, &new).await
    }

    /// Returns the names of all tables by database, and the files that are staged.
    pub(crate) fn state(&self) -> (BTreeMap<String, Vec<String>>, Vec<PathBuf>) {
        let catalog = self.job.meta.catalog();
        let tables = |id| catalog.relations(id).map(|table| table.name.clone()).collect();
        let names = catalog.all_databases().map(|one| (one.name.clone(), tables(one.id))).collect();
        (names, files_below(&self.folder.path().join("restore")))
    }
}

pub(crate) fn points(table: &Table, rows: &[Row]) -> Points {
    let mut series = SeriesDictionary::default();
    let number = |(host, ..): &Row| {
        let host = host.to_string();
        let tags = [(table.columns[1].id, Some(host.as_str()))].into_iter();
        series.number(SeriesKey::encode(table.id, tags).as_bytes())
    };
    let row_series = rows.iter().map(number).collect();
    let values = Arc::new(Int64Array::from_iter_values(rows.iter().map(|row| row.2)));
    Points {
        table: table.id,
        keyless: false,
        series: series.into_keys(),
        row_series,
        times: rows.iter().map(|row| row.1).collect(),
        fields: vec![PointsColumn { id: table.columns[2].id, value_type: ValueType::I64, values }],
    }
}

/// Returns sorted rows of ten hosts, whose values do not compress.
pub(crate) fn sample(times: impl Iterator<Item = i64> + Clone, seed: u8) -> Vec<Row> {
    let value = |host: u32, time: i64| {
        model::series_key::hash_bytes(format!("{seed} {host} {time}").as_bytes()).cast_signed()
    };
    (0..10)
        .flat_map(|host| times.clone().map(move |time| (host, time, value(host, time))))
        .collect()
}
