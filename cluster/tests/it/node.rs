//! Writes routed over buckets and shards are read back, across flushes, restarts and drops.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use arrow::array::{AsArray, Int64Array};
use arrow::datatypes::{DataType, Field, Int64Type, Schema, TimestampNanosecondType};
use cluster::{Cluster, ClusterConfig, ClusterNode, Consistency, ReadOptions, Scans};
use meta::{Command, DatabaseChange, Formats, MetaNode, NewNode, NodeRoles};
use model::clock::SetClock;
use model::points::{PointsColumn, SeriesDictionary};
use model::time::{DAY_NS, HOUR_NS, Span};
use model::{ColumnId, DatabaseId, NodeId, Points, SeriesKey, TableId, TimeRange, ValueType};
use tskv::disk::OsDisk;
use tskv::wal::WalConfig;
use tskv::{ScanColumn, ScanRequest, SeriesFilter};

const TABLE: TableId = TableId(1);
const TAG: ColumnId = ColumnId(1);
const FIELD: ColumnId = ColumnId(2);

pub(crate) fn new_node() -> NewNode {
    NewNode {
        identity: "test".to_owned(),
        known_as: None,
        addr: String::new(),
        name: "test".to_owned(),
        zone: String::new(),
        roles: NodeRoles { meta: true, data: true, query: true },
        reads: Formats::OWN,
    }
}

pub(crate) struct TestNode {
    meta: MetaNode,
    node: ClusterNode,
    clock: Arc<SetClock>,
}

impl TestNode {
    /// Opens the node of a folder, or begins one there.
    pub(crate) async fn start(folder: &Path) -> Result<Self, String> {
        let meta = MetaNode::open_alone(&folder.join("meta"), NodeId(1)).await.map_err(text)?;
        let client = meta.client();
        client.submit(&Command::Bootstrap { verifier: None }).await.map_err(text)?;
        client.submit(&Command::RegisterNode(new_node())).await.map_err(text)?;
        client.submit(&Command::EnableFormats(Formats::OWN.catalog)).await.map_err(text)?;
        let config = ClusterConfig {
            data_dir: folder.to_path_buf(),
            node: NodeId(1),
            memcache_bytes_max: 1 << 20,
            flush_bytes: 1 << 18,
            series_cache_bytes: 1 << 20,
            decoded_cache_bytes: 1 << 20,
            wal_segments_max: 4,
            wal: WalConfig { segment_bytes: 1 << 16, ..WalConfig::default() },
            node_silence: Duration::from_secs(5),
            rebuild_after: Duration::from_secs(60),
            copies: cluster::CopyLimits::default(),
            shard_series_max: usize::MAX,
            balance_after: Duration::from_secs(60),
            compare_after: None,
            reserve_bytes_max: 0,
            bases: None,
            records_bytes_max: 0,
            hand_off_bytes_max: 1 << 20,
            hand_off_max: Duration::from_secs(60),
            open: cluster::OpenLimits::default(),
            idle_after: Duration::from_secs(300),
        };
        let clock = Arc::new(SetClock::new(0));
        let node = ClusterNode::open(
            config,
            client,
            (Arc::new(OsDisk), Arc::<SetClock>::clone(&clock)),
            None,
        )
        .await
        .map_err(text)?;
        Ok(Self { meta, node, clock })
    }

    pub(crate) async fn stop(self) {
        self.node.close().await;
        self.meta.close().await;
    }

    pub(crate) fn client(&self) -> meta::MetaClient {
        self.meta.client()
    }

    /// Returns the names of the tables there are.
    pub(crate) fn tables(&self) -> Vec<String> {
        let catalog = self.client().catalog();
        catalog.tables(self.database()).map(|table| table.name.clone()).collect()
    }

    pub(crate) fn database(&self) -> DatabaseId {
        let catalog = self.meta.client().catalog();
        let tenant = catalog.tenant("cnosdb").unwrap().id;
        catalog.database(tenant, "public").unwrap().id
    }

    pub(crate) fn cluster(&self) -> Arc<Cluster> {
        self.node.cluster()
    }

    pub(crate) async fn write(&self, rows: &[(u32, i64, i64)]) {
        self.cluster().write(self.database(), points(rows), Consistency::Quorum).await.unwrap();
    }

    /// Returns how often each time and value is there.
    pub(crate) async fn rows(&self) -> Result<BTreeMap<(i64, i64), usize>, String> {
        count_rows(self.scans(ReadOptions::default()).await?)
    }

    pub(crate) async fn scans(&self, options: ReadOptions<'_>) -> Result<Scans, String> {
        let schema = Schema::new(vec![
            Field::new("time", model::schema::time_type(), false),
            Field::new("f", DataType::Int64, true),
        ]);
        let request = ScanRequest {
            table: TABLE,
            columns: vec![ScanColumn::Time, ScanColumn::Field(FIELD, ValueType::I64)],
            schema: Arc::new(schema),
            times: TimeRange::ALL,
            filter: SeriesFilter::default(),
            values: Vec::new(),
            lookups: Vec::new(),
            order: vec![TAG],
        };
        self.cluster().scan_with(self.database(), &request, options).await.map_err(text)
    }
}

pub(crate) fn count_rows(scans: Scans) -> Result<BTreeMap<(i64, i64), usize>, String> {
    let mut rows = BTreeMap::new();
    for mut part in scans.parts {
        while let Some(batch) = part.scan.next_batch().map_err(text)? {
            let times = batch.column(0).as_primitive::<TimestampNanosecondType>();
            let values = batch.column(1).as_primitive::<Int64Type>();
            for row in 0..batch.num_rows() {
                *rows.entry((times.value(row), values.value(row))).or_default() += 1;
            }
        }
    }
    Ok(rows)
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

pub(crate) fn points(rows: &[(u32, i64, i64)]) -> Points {
    let mut series = SeriesDictionary::default();
    let row_series = rows.iter().map(|(host, _, _)| {
        let host = host.to_string();
        series.number(SeriesKey::encode(TABLE, [(TAG, Some(host.as_str()))].into_iter()).as_bytes())
    });
    let row_series = row_series.collect();
    let values = Int64Array::from_iter_values(rows.iter().map(|row| row.2));
    Points {
        table: TABLE,
        keyless: false,
        series: series.into_keys(),
        row_series,
        times: rows.iter().map(|row| row.1).collect(),
        fields: vec![PointsColumn {
            id: FIELD,
            value_type: ValueType::I64,
            values: Arc::new(values),
        }],
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_over_many_buckets_and_shards_come_back_once_after_flushes_and_restarts() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(folder.path()).await.unwrap();
    let database = node.database();
    for change in [DatabaseChange::Shards(3), DatabaseChange::VnodeDuration(DAY_NS)] {
        let alter = Command::AlterDatabase { database, change };
        node.meta.client().submit(&alter).await.unwrap();
    }
    let mut expected = BTreeMap::new();
    for round in 0..6_i64 {
        let rows: Vec<(u32, i64, i64)> = (0..4_000)
            .map(|n| (n % 50, i64::from(n) % 5 * DAY_NS + i64::from(n), i64::from(n) + round))
            .collect();
        node.write(&rows).await;
        expected = rows.iter().map(|(_, time, value)| ((*time, *value), 1)).collect();
        if round == 2 {
            node.cluster().flush_all().await.unwrap();
        }
        if round % 2 == 1 {
            node.stop().await;
            node = TestNode::start(folder.path()).await.unwrap();
        }
        assert_eq!(node.rows().await.unwrap(), expected, "round {round}");
    }
    node.cluster().flush_all().await.unwrap();
    assert_eq!(node.rows().await.unwrap(), expected);
    node.stop().await;
}

/// Drives a future until it is woken the given number of times, and drops it then.
async fn broken_off<F: Future>(future: F, after: u32) -> Option<F::Output> {
    let mut future = std::pin::pin!(future);
    let mut left = after;
    std::future::poll_fn(|context| {
        let Some(fewer) = left.checked_sub(1) else { return Poll::Ready(None) };
        left = fewer;
        future.as_mut().poll(context).map(Some)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_end_of_buckets_that_broke_off_anywhere_is_carried_on_by_who_writes() {
    let folder = tempfile::tempdir().unwrap();
    let node = TestNode::start(folder.path()).await.unwrap();
    let database = node.database();
    let change = DatabaseChange::Shards(3);
    node.meta.client().submit(&Command::AlterDatabase { database, change }).await.unwrap();
    let mut expected = BTreeMap::new();
    let mut has_ended = 0;
    for round in 0..12_i64 {
        // The rows are around the end that is asked for.
        let rows: Vec<_> = (0..30).map(|n| (n as u32, round * 100 + n, n)).collect();
        node.write(&rows[..20]).await;
        node.clock.set(round * 100 + 10);
        let cluster = node.cluster();
        let ended = broken_off(cluster.end_hot_buckets(None), round as u32).await;
        has_ended += u32::from(ended.is_some_and(|ended| !ended.unwrap().is_empty()));
        node.write(&rows[10..]).await;
        expected.extend(rows.iter().map(|(_, time, value)| ((*time, *value), 1)));
        assert_eq!(node.rows().await.unwrap(), expected, "round {round}");
    }
    assert!(has_ended > 0, "none was carried through");
    let catalog = node.meta.client().catalog();
    let buckets = catalog.buckets(database, TimeRange::ALL);
    assert!(buckets.len() > 3, "{} buckets", buckets.len());
    assert!(buckets.windows(2).all(|pair| pair[0].times.max < pair[1].times.min));
    assert!(buckets.iter().all(|bucket| bucket.ending.is_none() || bucket.times.max > 1_100));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_with_a_row_at_its_last_instant_cannot_end_before_and_takes_rows_on() {
    let folder = tempfile::tempdir().unwrap();
    let node = TestNode::start(folder.path()).await.unwrap();
    node.write(&[(1, 5, 0)]).await;
    let bucket_of = |time| node.meta.client().catalog().bucket_of(node.database(), time).cloned();
    let bucket = bucket_of(5).unwrap();
    node.write(&[(1, bucket.times.max, 1)]).await;
    node.clock.set(10);
    let ended = node.cluster().end_hot_buckets(None).await.unwrap();
    assert_eq!(ended[0].until, Some(bucket.times.max));
    node.write(&[(1, 20, 2)]).await;
    assert_eq!(bucket_of(20).unwrap().id, bucket.id);
    assert_eq!(node.rows().await.unwrap().len(), 3);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_load_of_many_buckets_goes_on_in_the_next_minute_and_leaves_some_to_others() {
    let folder = tempfile::tempdir().unwrap();
    let node = TestNode::start(folder.path()).await.unwrap();
    let database = node.database();
    let change = DatabaseChange::VnodeDuration(DAY_NS);
    node.meta.client().submit(&Command::AlterDatabase { database, change }).await.unwrap();
    let days = |days: std::ops::Range<i64>| {
        points(&days.map(|day| (1, day * DAY_NS, day)).collect::<Vec<_>>())
    };
    let (cluster, load, mut now, mut pauses) = (node.cluster(), days(0..250), 0, 0);
    while let Some(pause) = cluster.make_buckets(database, &load.times).await.unwrap() {
        assert!(pause <= Duration::from_secs(60), "{pause:?}");
        if pauses == 0 {
            cluster.write(database, days(1_000..1_010), Consistency::Quorum).await.unwrap();
            let refused = cluster.write(database, days(2_000..2_050), Consistency::Quorum).await;
            assert_eq!(refused.unwrap_err().kind(), model::ErrorKind::LimitReached);
        }
        pauses += 1;
        now += pause.as_nanos() as i64;
        node.clock.set(now);
    }
    assert_eq!(pauses, 1);
    cluster.write(database, load, Consistency::Quorum).await.unwrap();
    assert_eq!(node.rows().await.unwrap().len(), 260);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn writers_wait_for_memory_and_all_rows_arrive() {
    let folder = tempfile::tempdir().unwrap();
    let node = Arc::new(TestNode::start(folder.path()).await.unwrap());
    let writers = (0..4_i64).map(|writer| {
        let node = Arc::clone(&node);
        tokio::spawn(async move {
            for batch in 0..20_i64 {
                let rows: Vec<_> = (0..2_000_i64)
                    .map(|n| (n as u32 % 9, (batch * 4 + writer) * 2_000 + n, n))
                    .collect();
                node.write(&rows).await;
            }
        })
    });
    for writer in writers.collect::<Vec<_>>() {
        writer.await.unwrap();
    }
    assert_eq!(node.rows().await.unwrap().len(), 160_000);
    assert!(node.cluster().local_size().await.file_bytes > 0, "memory was freed by flushing");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compaction_that_is_asked_for_amid_another_covers_what_came_between() {
    let folder = tempfile::tempdir().unwrap();
    let node = TestNode::start(folder.path()).await.unwrap();
    let (database, cluster) = (node.database(), node.cluster());
    let rows = |round: i64| -> Vec<(u32, i64, i64)> {
        (0..1_000_i64).map(|n| (n as u32 % 9, round * 1_000 + n, n)).collect()
    };
    for round in 0..30_i64 {
        node.write(&rows(2 * round)).await;
        let first = tokio::spawn({
            let cluster = Arc::clone(&cluster);
            async move { cluster.compact(database, None).await }
        });
        node.write(&rows(2 * round + 1)).await;
        cluster.compact(database, None).await.unwrap();
        first.await.unwrap().unwrap();
    }
    assert_eq!(node.rows().await.unwrap().len(), 60_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_database_leaves_no_file_and_no_log_entry() {
    let folder = tempfile::tempdir().unwrap();
    let node = TestNode::start(folder.path()).await.unwrap();
    let client = node.meta.client();
    let tenant = client.catalog().tenant("cnosdb").unwrap().id;
    let options = client.catalog().database_by_id(node.database()).unwrap().options;
    let name = "d".to_owned();
    client.submit(&Command::CreateDatabase { tenant, name, options }).await.unwrap();
    let database = client.catalog().database(tenant, "d").unwrap().id;
    node.cluster().write(database, points(&[(1, 1, 1)]), Consistency::Quorum).await.unwrap();
    let path = folder.path().join(tenant.to_string()).join(database.to_string());
    let bucket = |path: &Path| std::fs::read_dir(path).map_or(0, Iterator::count);
    assert_eq!(bucket(&path), 1);
    client.submit(&Command::DropDatabase { database }).await.unwrap();
    node.stop().await;
    let node = TestNode::start(folder.path()).await.unwrap();
    let left = walk(&path);
    assert!(left.iter().all(|path| path.is_dir()), "{left:?}");
    node.stop().await;
}

/// Starts a node with a row on each of 20 days, which are more buckets than a scan opens at once. All are closed.
async fn with_closed_buckets(folder: &Path) -> TestNode {
    let node = TestNode::start(folder).await.unwrap();
    let (database, change) = (node.database(), DatabaseChange::VnodeDuration(DAY_NS));
    node.client().submit(&Command::AlterDatabase { database, change }).await.unwrap();
    node.write(&(0..20).map(|day| (1, day * DAY_NS, day)).collect::<Vec<_>>()).await;
    node.cluster().flush_all().await.unwrap();
    node.stop().await;
    TestNode::start(folder).await.unwrap()
}

/// Begins some work, and drops the bucket of the last day before the work reaches it.
async fn beside_a_drop<F: Future>(node: &TestNode, work: F) -> F::Output {
    let bucket = node.client().catalog().bucket_of(node.database(), 19 * DAY_NS).unwrap().id;
    let mut work = Box::pin(work);
    assert!(futures::poll!(&mut work).is_pending());
    node.client().submit(&Command::DropBucket { bucket }).await.unwrap();
    work.await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scan_goes_on_beside_a_bucket_that_expires_meanwhile() {
    let folder = tempfile::tempdir().unwrap();
    let node = with_closed_buckets(folder.path()).await;
    let rows = beside_a_drop(&node, node.rows()).await.unwrap();
    // Its snapshot has the bucket, unless the scan took so long that it began again.
    let days = |count| BTreeMap::from_iter((0..count).map(|day| ((day * DAY_NS, day), 1)));
    assert!(rows == days(20) || rows == days(19), "{rows:?}");
    assert_eq!(node.rows().await.unwrap(), days(19));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_lock_goes_on_without_a_bucket_that_expires_meanwhile() {
    let folder = tempfile::tempdir().unwrap();
    let node = with_closed_buckets(folder.path()).await;
    let cluster = node.cluster();
    let locked = cluster.lock_for_change(node.database(), TimeRange::ALL);
    drop(beside_a_drop(&node, locked).await.unwrap());
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compaction_goes_on_without_a_bucket_that_expires_meanwhile() {
    let folder = tempfile::tempdir().unwrap();
    let node = with_closed_buckets(folder.path()).await;
    beside_a_drop(&node, node.cluster().compact(node.database(), None)).await.unwrap();
    node.stop().await;
}

fn walk(path: &Path) -> Vec<std::path::PathBuf> {
    let Ok(entries) = std::fs::read_dir(path) else { return Vec::new() };
    let below = entries.flatten().map(|entry| entry.path());
    below.flat_map(|path| [vec![path.clone()], walk(&path)].concat()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_option_of_life_time_is_kept_with_the_database() {
    let folder = tempfile::tempdir().unwrap();
    let node = TestNode::start(folder.path()).await.unwrap();
    let database = node.database();
    let change = DatabaseChange::Ttl(Span::Ns(DAY_NS));
    node.meta.client().submit(&Command::AlterDatabase { database, change }).await.unwrap();
    node.clock.set(3 * DAY_NS);
    let catalog = node.meta.client().catalog();
    assert_eq!(catalog.database_by_id(database).unwrap().options.ttl, Span::Ns(DAY_NS));
    node.stop().await;
}

#[tokio::test]
async fn buckets_expire_by_the_old_ttl_until_the_grace_period_ends() {
    let folder = tempfile::tempdir().unwrap();
    let node = TestNode::start(folder.path()).await.unwrap();
    let (database, client) = (node.database(), node.client());
    let create = async |time: i64| {
        let command = Command::CreateBucket { database, time, nodes: Vec::new(), now: 0 };
        client.submit(&command).await.unwrap();
    };
    // Upkeep looks for expired buckets once a minute.
    let expires = async |time: i64| {
        let mut catalogs = client.watch();
        for _ in 0..100 {
            tokio::time::pause();
            tokio::time::advance(Duration::from_secs(61)).await;
            tokio::time::resume();
            let gone = catalogs.wait_for(|catalog| catalog.bucket_of(database, time).is_none());
            if tokio::time::timeout(Duration::from_millis(300), gone).await.is_ok() {
                return;
            }
        }
        panic!("the bucket of {time} stays");
    };
    create(-10 * DAY_NS).await;
    let change = DatabaseChange::Ttl(Span::Ns(400 * DAY_NS));
    client.submit(&Command::AlterDatabase { database, change }).await.unwrap();
    let grace = client
        .catalog()
        .database_by_id(database)
        .unwrap()
        .grace_for(Span::Ns(400 * DAY_NS), -12 * HOUR_NS);
    for change in [DatabaseChange::TtlGrace(grace), DatabaseChange::Ttl(Span::Ns(HOUR_NS))] {
        client.submit(&Command::AlterDatabase { database, change }).await.unwrap();
    }
    node.clock.set(2 * HOUR_NS);
    // The second round shows that the first is over.
    for _ in 0..2 {
        create(-800 * DAY_NS).await;
        expires(-800 * DAY_NS).await;
    }
    assert!(client.catalog().bucket_of(database, -10 * DAY_NS).is_some());
    node.clock.set(13 * HOUR_NS);
    expires(-10 * DAY_NS).await;
    node.stop().await;
}
