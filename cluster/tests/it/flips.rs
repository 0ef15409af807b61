//! A flipped bit anywhere in a data directory is noticed or harmless: no wrong row, no panic, no hang.
//!
//! `CNOSDB_FLIPS` sets how many, `CNOSDB_FLIPS_SEED` which (docs/contribute/testing.md).

#[path = "../../../tests/src/flips.rs"]
#[expect(unreachable_pub, reason = "the tests of the server use it too")]
mod flipped;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use cluster::{RowChange, Transaction, UncommittedChange};
use meta::{Command, NewColumn};
use model::{Codec, ColumnKind, TimeRange, ValueType};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::node::{TestNode, points};

/// A damaged node has so long to say so.
const TIMEOUT: Duration = Duration::from_secs(60);

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().and_then(|n| n.parse().ok()).unwrap_or(default)
}

type Rows = BTreeMap<(i64, i64), usize>;

/// Fills a folder: databases and tables, rows in files, deleted ones, rows in the log alone; all of it stopped well.
async fn fill(folder: &Path) -> (Vec<String>, Rows) {
    let node = TestNode::start(folder).await.unwrap();
    let database = node.database();
    for name in ["m", "n", "o"] {
        let column = NewColumn {
            name: "f".to_owned(),
            kind: ColumnKind::Field(ValueType::I64),
            not_null: false,
            codec: Codec::Default,
            shape: None,
            declared: None,
            exact_type: None,
            default: None,
        };
        let create = Command::CreateTable {
            database,
            name: name.to_owned(),
            columns: vec![column],
            keyless: false,
            key_name: None,
        };
        node.client().submit(&create).await.unwrap();
    }
    for round in 0..4_i64 {
        let rows: Vec<_> =
            (0..500).map(|n| (n as u32 % 7, round * 400 + n, n * n + round)).collect();
        node.write(&rows).await;
        if round < 3 {
            node.cluster().flush_all().await.unwrap();
        }
        if round == 1 {
            let within = TimeRange { min: 100, max: 130 };
            let lock = node.cluster().lock_for_change(database, within).await.unwrap();
            let deleted = points(&[(1, 106, 0), (2, 107, 0)]);
            let change = RowChange::DeleteRows(without_fields(deleted).into());
            let changes = vec![UncommittedChange { database: node.database(), change }];
            let transaction = Transaction { changes, lock: Some(lock), ..Transaction::default() };
            node.cluster().commit(transaction).await.unwrap();
        }
    }
    let told = (node.tables(), node.rows().await.unwrap());
    node.stop().await;
    told
}

fn without_fields(points: model::Points) -> model::Points {
    model::Points { fields: Vec::new(), ..points }
}

/// Opens a damaged folder. Returns what was found where nothing was said to be damaged.
async fn read(folder: &Path) -> Option<(Vec<String>, Rows)> {
    let node = TestNode::start(folder).await.ok()?;
    let rows = node.rows().await;
    let tables = node.tables();
    node.stop().await;
    Some((tables, rows.ok()?))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flipped_bit_anywhere_is_noticed_or_harmless() {
    let folder = tempfile::tempdir().unwrap();
    let told = fill(folder.path()).await;
    assert!(told.0.len() == 3 && told.1.len() > 1_500, "{} rows", told.1.len());
    let seed = number("CNOSDB_FLIPS_SEED", 1);
    let mut random = StdRng::seed_from_u64(seed);
    let mut noticed = 0;
    let flips = number("CNOSDB_FLIPS", 300);
    for number in 0..flips {
        let hurt = tempfile::tempdir().unwrap();
        flipped::copy(folder.path(), hurt.path());
        let what = flipped::flip(hurt.path(), |below| random.random_range(0..below));
        let path = hurt.path().to_path_buf();
        let read = tokio::spawn(async move { read(&path).await });
        let found = tokio::time::timeout(TIMEOUT, read).await;
        match found.unwrap_or_else(|_| panic!("flip {number} of seed {seed}: {what}: a hang")) {
            Ok(None) => noticed += 1,
            Ok(Some(found)) => {
                assert!(found == told, "flip {number} of seed {seed}: {what}: wrong")
            }
            Err(panic) => panic!("flip {number} of seed {seed}: {what}: {panic}"),
        }
    }
    println!("{noticed} of {flips} were noticed");
    assert!(noticed > flips / 4, "{noticed} of {flips} were noticed");
}
