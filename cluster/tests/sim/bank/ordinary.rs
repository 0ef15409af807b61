//! Accounts and a ledger in ordinary tables, changed under conditions instead of locks.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cluster::{Cluster, Condition, KeyRange, RowChanges, TableSnapshot, fence_key};
use model::TableId;
use rand::Rng;
use rand::rngs::StdRng;

use super::{ACCOUNTS, DATABASE};

pub(super) const TABLE: TableId = TableId(1 << 20);
const BALANCES: u32 = 0;
const LEDGER: u32 = 1;

pub(super) fn key(space: u32, number: i64) -> Bytes {
    [TABLE.0, space, number as u32].map(u32::to_be_bytes).concat().into()
}

fn pair(first: i64, second: i64) -> Option<Bytes> {
    Some([first, second].map(i64::to_be_bytes).concat().into())
}

fn numbers(value: &[u8]) -> (i64, i64) {
    let number = |bytes: &[u8]| i64::from_be_bytes(bytes.try_into().unwrap());
    (number(&value[..8]), number(&value[8..]))
}

/// Moves 1 between two accounts. `is_mixed`: the transaction also writes to the ledger of series.
pub(super) async fn transfer(
    cluster: &Cluster,
    (number, is_mixed): (i64, bool),
    random: &mut StdRng,
) -> cluster::Result<RowChanges> {
    let from = random.random_range(0..ACCOUNTS);
    let to = (from + random.random_range(1..ACCOUNTS)) % ACCOUNTS;
    let keys = [key(BALANCES, from), key(BALANCES, to)];
    let values = cluster.table_snapshot(DATABASE, None).await?.get(&keys).await?;
    let mut changes = RowChanges::default();
    changes.conditions.push(Condition::key(&fence_key(TABLE), None));
    for ((key, old), amount) in keys.into_iter().zip(values).zip([-1, 1]) {
        changes.conditions.push(Condition::key(&key, old.as_deref()));
        // With the number no value returns. Only the simulated network repeats a request without its sender knowing.
        changes.writes.push((key, pair(old.map_or(0, |old| numbers(&old).0) + amount, number)));
    }
    changes.writes.push((key(LEDGER, number), pair(from * ACCOUNTS + to, is_mixed.into())));
    Ok(changes)
}

/// Asserts that the balances agree with the ledger. Returns its transactions, and the mixed ones among them.
pub(super) async fn audit(
    snapshot: &TableSnapshot,
) -> cluster::Result<(BTreeSet<i64>, BTreeSet<i64>)> {
    let (mut range, mut keys) = (KeyRange::prefix(&TABLE.0.to_be_bytes()), BTreeMap::new());
    loop {
        let page = snapshot.scan(&range, 30).await?;
        for (key, value) in page.entries {
            range = range.after(&key);
            keys.insert(key, value);
        }
        if page.is_last {
            return Ok(audit_keys(&keys));
        }
    }
}

pub(super) fn audit_keys(keys: &BTreeMap<Bytes, Bytes>) -> (BTreeSet<i64>, BTreeSet<i64>) {
    let (mut left, mut all, mut mixed) = (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
    for (key, value) in keys {
        let number = i64::from(u32::from_be_bytes(key[8..].try_into().unwrap()));
        let (first, second) = numbers(value);
        if u32::from(key[7]) == BALANCES {
            left.insert(number, first);
        } else {
            *left.entry(first / ACCOUNTS).or_default() += 1;
            *left.entry(first % ACCOUNTS).or_default() -= 1;
            all.insert(number);
            mixed.extend((second == 1).then_some(number));
        }
    }
    assert!(left.values().all(|left| *left == 0), "balances without ledger: {left:?}");
    (all, mixed)
}
