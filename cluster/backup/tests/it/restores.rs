//! What a backup holds, what it sends, and what comes back.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use backup::{Backup, Job, Progress, Wanted};
use bytes::Bytes;
use cluster::{RowChange, RowChanges, Transaction};
use meta::Command;
use model::ordinary::{OrdinaryTable, Relation};
use model::series_key::hash_bytes;
use model::time::DAY_NS;
use model::{TableId, TimeRange};
use tskv::SeriesFilter;

use crate::node::{Row, TestNode, files_below, newest, points, sample, store_at};

const CPU: (&str, &str) = ("d", "cpu");

fn three_days() -> impl Iterator<Item = i64> + Clone {
    (0..60).map(|step| step * DAY_NS / 20)
}

/// Fills `d.cpu` with files, tombstones and rows in memory, beside rows of a dropped table.
async fn filled() -> (TestNode, Vec<Row>) {
    let node = TestNode::new().await;
    node.create("d", 3, &["dropped", "cpu"]).await;
    node.write(("d", "dropped"), &sample(three_days(), 0)).await;
    node.write(CPU, &sample(three_days(), 1)).await;
    node.job.cluster.flush_all().await.unwrap();
    let dropped = Command::DropTable { table: node.table(("d", "dropped")).id };
    node.job.meta.submit(&dropped).await.unwrap();
    let (filter, times) = (SeriesFilter::default(), TimeRange { min: DAY_NS / 2, max: DAY_NS + 5 });
    node.commit(CPU, |cpu| RowChange::DeleteMatching { table: cpu.id, filter, times }).await;
    node.write(CPU, &[(3, 0, 7), (77, 2 * DAY_NS, 8)]).await;
    let rows = node.rows(CPU).await;
    assert_eq!(rows.len(), 491);
    (node, rows)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_restored_beside_its_original_has_its_rows_and_takes_upserts() {
    let ((node, rows), folder) = (filled().await, tempfile::tempdir().unwrap());
    let store = store_at(folder.path()).await;
    node.back_up(&store, Some("d")).await;
    node.write(CPU, &[(1, 1, 1)]).await;
    let backup = newest(&store).await.unwrap();
    let taken = node.restore(&backup, "d", "d").await.unwrap_err();
    assert_eq!(taken.to_string(), "database \"d\" already exists");
    node.restore(&backup, "d", "copy").await.unwrap();
    // The copy of a copy has its series in the shards of the original, too.
    node.back_up(&store, Some("copy")).await;
    node.restore(&newest(&store).await.unwrap(), "copy", "second").await.unwrap();
    let node = node.restart().await;
    let changed: Vec<Row> = rows.iter().map(|(host, time, _)| (*host, *time, 5)).collect();
    for copy in [("copy", "cpu"), ("second", "cpu")] {
        assert_eq!(node.rows(copy).await, rows);
        node.write(copy, &changed).await;
        node.job.cluster.compact(node.table(copy).database, None).await.unwrap();
        assert_eq!(node.rows(copy).await, changed);
    }
    assert_eq!(node.rows(CPU).await.len(), rows.len() + 1);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn everything_is_restored_into_an_empty_cluster_only() {
    let ((node, rows), folder) = (filled().await, tempfile::tempdir().unwrap());
    let store = store_at(folder.path()).await;
    node.back_up(&store, None).await;
    let backup = newest(&store).await.unwrap();
    let refused = node.restore_all(&backup).await.unwrap_err().to_string();
    assert!(refused.contains("needs an empty cluster"), "{refused}");
    let (fresh, used) = (TestNode::new().await, TestNode::new().await);
    used.create("gone", 1, &["a", "b"]).await;
    let gone = Command::DropDatabase { database: used.database("gone").unwrap().id };
    used.job.meta.submit(&gone).await.unwrap();
    for (target, keeps_ids) in [(fresh, true), (used, false)] {
        target.restore_all(&backup).await.unwrap();
        assert_eq!(target.table(CPU).id == node.table(CPU).id, keeps_ids);
        // Its sessions have the numbers of the original's, whose writes must not count as repeated.
        target.write(CPU, &[(3, 0, 9)]).await;
        let changed = |row: &Row| if *row == (3, 0, 7) { (3, 0, 9) } else { *row };
        let target = target.restart().await;
        assert_eq!(target.rows(CPU).await, rows.iter().map(changed).collect::<Vec<_>>());
        target.stop().await;
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_is_restored_into_a_database_with_other_shards() {
    let ((node, rows), folder) = (filled().await, tempfile::tempdir().unwrap());
    let store = store_at(folder.path()).await;
    node.back_up(&store, None).await;
    let backup = newest(&store).await.unwrap();
    assert!(node.stage_table(&backup, CPU, CPU).await.is_err());
    let staged = node.stage_table(&backup, CPU, ("public", "before")).await.unwrap();
    staged.commit().await.unwrap();
    assert_eq!(node.rows(("public", "before")).await, rows);
    assert_eq!(node.state().0["public"], ["before"]);
    assert!(node.state().1.is_empty());
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ordinary_table_in_a_file_of_several_chunks_comes_back() {
    let (node, folder) = (TestNode::new().await, tempfile::tempdir().unwrap());
    let (Job { cluster, meta, .. }, public) = (&node.job, node.database("public").unwrap().id);
    meta.submit(&Command::ReserveIds { count: 1 }).await.unwrap();
    let (id, name) = (TableId(1), "t".to_owned());
    let relation = Box::new(Relation::Table(OrdinaryTable::default()));
    let key =
        |table: TableId, row: u32| Bytes::from([table.0, 0, row].map(u32::to_be_bytes).concat());
    let noise = |row: u32| -> Bytes {
        let word = |at: u32| hash_bytes(&(u64::from(row) << 32 | u64::from(at)).to_le_bytes());
        (0..1 << 14).flat_map(|at| word(at).to_le_bytes()).collect()
    };
    let values: Vec<Option<Bytes>> = (0..72).map(noise).map(Some).collect();
    let writes = (0..).map(|row| key(id, row)).zip(values.clone()).collect();
    let create = Transaction {
        rows: vec![(public, RowChanges { writes, ..RowChanges::default() })],
        catalog: vec![Command::CreateRelation { id, database: public, name, relation }],
        ..Transaction::default()
    };
    cluster.commit(create).await.unwrap();
    let store = store_at(folder.path()).await;
    assert!(node.back_up(&store, None).await.bytes > 9 << 20);
    let backup = newest(&store).await.unwrap();
    node.restore(&backup, "public", "copy").await.unwrap();
    node.stage_table(&backup, ("public", "t"), ("public", "u"))
        .await
        .unwrap()
        .commit()
        .await
        .unwrap();
    for (database, name) in [("copy", "t"), ("public", "u")] {
        let database = node.database(database).unwrap().id;
        let table = meta.catalog().relation(database, name).unwrap().id;
        let snapshot = cluster.table_snapshot(database, None).await.unwrap();
        let keys: Vec<Bytes> = (0..72).map(|row| key(table, row)).collect();
        assert!(snapshot.get(&keys).await.unwrap() == values);
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_that_is_dropped_or_cut_off_by_a_restart_leaves_nothing() {
    let ((mut node, _), folder) = (filled().await, tempfile::tempdir().unwrap());
    let store = store_at(folder.path()).await;
    node.back_up(&store, None).await;
    let (backup, before) = (newest(&store).await.unwrap(), node.state());
    for restarts in [false, true] {
        let database = node.stage(&backup, "d", "copy").await.unwrap();
        let table = node.stage_table(&backup, CPU, ("d", "copy")).await.unwrap();
        assert_ne!(node.state(), before);
        if restarts {
            std::mem::forget((database, table));
            node = node.restart().await;
        } else {
            drop((database, table));
        }
        let mut ticks = tokio::time::interval(Duration::from_millis(20));
        let catalog_is_back = || node.job.meta.catalog().all_databases().count() == 2;
        let cleaned = async {
            while !catalog_is_back() || node.state() != before {
                ticks.tick().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), cleaned).await.unwrap();
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_under_transactions_hold_whole_ones_up_to_their_moment() {
    let (node, folder) = (TestNode::new().await, tempfile::tempdir().unwrap());
    node.create("d", 3, &["cpu"]).await;
    let store = store_at(folder.path()).await;
    // Each transaction writes ten hosts on two days; a new day comes now and then.
    let rows_of =
        |number: i64| sample([number, number + (1 + number / 40) * DAY_NS].into_iter(), 0);
    let (acknowledged, is_done) = (AtomicI64::new(0), AtomicBool::new(false));
    let writer = async {
        while !is_done.load(Ordering::Acquire) {
            let rows = rows_of(acknowledged.load(Ordering::Acquire));
            node.commit(CPU, |cpu| RowChange::Write(Arc::new(points(cpu, &rows)))).await;
            acknowledged.fetch_add(1, Ordering::AcqRel);
        }
    };
    let backups = async {
        let mut taken = Vec::new();
        for _ in 0..6 {
            let before = acknowledged.load(Ordering::Acquire);
            let list = node.back_up(&store, Some("d")).await;
            taken.push((list, before..=acknowledged.load(Ordering::Acquire) + 1));
        }
        is_done.store(true, Ordering::Release);
        taken
    };
    let ((), taken) = tokio::join!(writer, backups);
    for (at, (list, possible)) in taken.into_iter().enumerate() {
        let name = format!("copy{at}");
        node.restore(&Backup::open(&store, list).await.unwrap(), "d", &name).await.unwrap();
        let rows = node.rows((&name, "cpu")).await;
        let count = rows.len() as i64 / 20;
        let mut whole: Vec<Row> = (0..count).flat_map(rows_of).collect();
        whole.sort_unstable();
        assert!(possible.contains(&count) && rows == whole, "{} rows, {possible:?}", rows.len());
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_backup_sends_what_is_new_and_outlives_the_first() {
    let (node, folder) = (TestNode::new().await, tempfile::tempdir().unwrap());
    node.create("d", 1, &["cpu"]).await;
    let store = store_at(folder.path()).await;
    node.write(CPU, &sample(0..5_000, 0)).await;
    let first = node.back_up(&store, Some("d")).await;
    node.write(CPU, &sample(5_000..5_050, 0)).await;
    let second = node.back_up(&store, Some("d")).await;
    assert!(second.sent_bytes * 100 <= 3 * first.sent_bytes, "{second:?} after {first:?}");
    let progress = Progress::default();
    let freed = backup::remove(&store, &first.name, &progress).await.unwrap().freed_bytes;
    assert!(0 < freed && freed < second.sent_bytes);
    node.restore(&newest(&store).await.unwrap(), "d", "copy").await.unwrap();
    assert_eq!(node.rows(("copy", "cpu")).await, sample(0..5_050, 0));
    backup::remove(&store, &second.name, &progress).await.unwrap();
    assert_eq!(files_below(folder.path()).len(), 1, "only the lease stays");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_removes_only_its_own_old_backups() {
    let ((node, _), folder) = (filled().await, tempfile::tempdir().unwrap());
    let (store, mut lists) = (store_at(folder.path()).await, Vec::new());
    for schedule in [Some("daily"), None, Some("other"), Some("daily"), Some("daily")] {
        let wanted = Wanted { schedule: schedule.map(str::to_owned), ..Wanted::default() };
        lists.push(backup::take(&node.job, &store, &wanted).await.unwrap());
    }
    for (before_ns, left) in [(lists[3].time_ns, vec![1, 2, 3, 4]), (i64::MAX, vec![1, 2, 4])] {
        let progress = Progress::default();
        backup::remove_old(&store, (&lists[4], before_ns), Duration::ZERO, &progress)
            .await
            .unwrap();
        let left: Vec<String> = left.into_iter().map(|at| lists[at].name.clone()).collect();
        assert_eq!(backup::list_names(&store).await.unwrap(), left);
        newest(&store).await.unwrap().verify(&progress).await.unwrap();
    }
    node.stop().await;
}
