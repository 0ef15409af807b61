//! Ordinary tables in a vnode: conditions, prepared transactions, crashes, images, compaction and tools.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use model::ordinary::{OrdinaryTable, Relation, SpaceId};
use model::{DatabaseId, NodeId, TableId, TableSchema, TransactionId};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use rowstore::{Condition, Digest, KeyRange, RowChanges, fence_key, fence_value};
use tskv::disk::{Disk, SimDisk, SimEvent, SimState, write_new_file};
use tskv::repair::{Action, repair};
use tskv::{
    CompactionRequest, Outcome, Prepare, Resolve, RowCommit, Schemas, TableStatus, WriteId,
    adds_rows, encode_checksum, encode_prepare, encode_resolve, encode_rows, encode_transaction,
    inspect, row_commit,
};

use crate::store::TestVnode;

const TABLE: TableId = TableId(3);

type Map = BTreeMap<Bytes, Bytes>;
type Writes = Vec<(Bytes, Option<Bytes>)>;

fn key(space: u32, number: u32) -> Bytes {
    [TABLE.0, space, number].map(u32::to_be_bytes).concat().into()
}

fn put(key: Bytes, value: &'static str) -> (Bytes, Option<Bytes>) {
    (key, Some(value.into()))
}

fn fence(epoch: u32) -> (Bytes, Option<Bytes>) {
    (fence_key(TABLE), Some(fence_value(epoch)))
}

fn expect((key, value): (Bytes, Option<Bytes>)) -> Condition {
    Condition::key(&key, value.as_deref())
}

fn rows(conditions: Vec<Condition>, writes: Writes) -> Bytes {
    encode_rows(&RowChanges { conditions, writes }.split(usize::MAX)[0])
}

fn id(sequence: u64) -> WriteId {
    WriteId { session: 1, sequence }
}

fn commit(sequence: u64, conditions: Vec<Condition>, writes: Writes) -> Bytes {
    encode_transaction(id(sequence), 0, 1, &[rows(conditions, writes)])
}

fn transaction(number: u64) -> TransactionId {
    TransactionId { node: NodeId(1), session: 1, number }
}

fn prepare(sequence: u64, conditions: Vec<Condition>, writes: Writes) -> Bytes {
    let part = Prepare { transaction: transaction(sequence), is_last: true, is_exclusive: false };
    encode_prepare(id(sequence), 0, part, &[rows(conditions, writes)])
}

fn resolve(sequence: u64, prepared: u64, is_committed: bool) -> Bytes {
    let resolve =
        Resolve { transaction: transaction(prepared), is_committed, catalog_version: 1, commit: 0 };
    encode_resolve(id(sequence), 0, resolve)
}

fn read(store: &TestVnode) -> Map {
    let page = store.vnode().row_snapshot().0.scan(&KeyRange::ALL, usize::MAX).unwrap();
    assert!(page.is_last);
    page.entries.into_iter().collect()
}

/// What a vnode must do with commands.
#[derive(Clone, Debug, Default, PartialEq)]
struct Model {
    map: Map,
    prepared: BTreeMap<u64, RowChanges>,
}

impl Model {
    /// Makes a random command and applies it. Returns it with its outcome.
    fn step(&mut self, sequence: u64, random: &mut StdRng) -> (Bytes, Outcome) {
        if random.random_bool(0.3)
            && let Some((number, changes)) = self.prepared.pop_first()
        {
            let is_committed = random.random_bool(0.7);
            self.write(if is_committed { changes.writes } else { Vec::new() });
            return (resolve(sequence, number, is_committed), Outcome::Applied);
        }
        let changes = self.random_changes(random);
        let hits = |one: &RowChanges, other: &RowChanges| {
            one.writes.iter().any(|(key, _)| {
                other.conditions.iter().any(|condition| condition.range.contains(key))
                    || other.writes.iter().any(|(written, _)| written == key)
            })
        };
        let is_busy = self.prepared.values().any(|one| hits(one, &changes) || hits(&changes, one));
        let holds = changes.conditions.iter().all(|one| self.digest(&one.range) == one.digest);
        let is_prepare = random.random_bool(0.3);
        let encode = if is_prepare { prepare } else { commit };
        let command = encode(sequence, changes.conditions.clone(), changes.writes.clone());
        match (is_busy, holds) {
            (true, _) => return (command, Outcome::Busy),
            (_, false) => return (command, Outcome::ConditionFailed),
            _ if is_prepare => drop(self.prepared.insert(sequence, changes)),
            _ => self.write(changes.writes),
        }
        (command, Outcome::Applied)
    }

    fn random_changes(&self, random: &mut StdRng) -> RowChanges {
        let mut changes = RowChanges::default();
        for _ in 0..random.random_range(0..3) {
            let first = random.random_range(0..30);
            let range = match random.random_range(0..5) {
                0..3 => KeyRange::key(&key(0, first)),
                more => KeyRange { start: key(0, first), end: key(0, first + more) },
            };
            let digest =
                if random.random_bool(0.7) { self.digest(&range) } else { Digest::default() };
            changes.conditions.push(Condition { range, digest });
        }
        for _ in 0..random.random_range(0..5) {
            let value = random.random_bool(0.7).then(|| vec![random.random(); 40].into());
            changes.writes.push((key(0, random.random_range(0..30)), value));
        }
        changes
    }

    fn digest(&self, range: &KeyRange) -> Digest {
        let mut digest = Digest::default();
        let entries = self.map.iter().filter(|(key, _)| range.contains(key));
        entries.for_each(|(key, value)| digest.add(key, value));
        digest
    }

    fn write(&mut self, writes: Writes) {
        for (key, value) in writes {
            match value {
                Some(value) => self.map.insert(key, value),
                None => self.map.remove(&key),
            };
        }
    }

    fn is_in(&self, store: &TestVnode) -> bool {
        let prepared = store.vnode().prepared(std::time::Duration::ZERO);
        read(store) == self.map && prepared.iter().map(|id| &id.number).eq(self.prepared.keys())
    }
}

/// Flushes, compacts or restarts now and then.
fn disturb(store: &mut TestVnode, disk: &SimDisk, random: &mut StdRng) {
    match random.random_range(0..12) {
        0..4 => store.flush().unwrap(),
        4 | 5 => store.compact(CompactionRequest::Due).unwrap(),
        6 if random.random_bool(0.5) => store.compact(CompactionRequest::Whole).unwrap(),
        7 => *store = TestVnode::open(disk).unwrap(),
        _ => {}
    }
}

#[test]
fn replicas_agree_on_every_outcome_whatever_they_flush_compact_or_take_from_images() {
    let mut outcomes = BTreeMap::new();
    for seed in 0..40 {
        let (mut random, mut model) = (StdRng::seed_from_u64(seed), Model::default());
        let disks = [SimDisk::default(), SimDisk::default()];
        let mut stores = disks.each_ref().map(|disk| TestVnode::open(disk).unwrap());
        for sequence in 1..80 {
            let (command, outcome) = model.step(sequence, &mut random);
            *outcomes.entry(outcome.code()).or_insert(0) += 1;
            // The second replica misses some commands, and then takes an image.
            let replicas = if (30..=40).contains(&sequence) { 1 } else { 2 };
            for (store, disk) in stores.iter_mut().zip(&disks).take(replicas) {
                assert_eq!(store.propose(command.clone()).unwrap(), outcome, "seed {seed}");
                disturb(store, disk, &mut random);
                assert!(model.is_in(store), "seed {seed}, command {sequence}");
            }
            if let (40, [ahead, behind]) = (sequence, &mut stores) {
                ahead.flush().unwrap();
                behind.take_image(ahead).unwrap();
            }
        }
    }
    assert!(outcomes.len() == 3 && outcomes.values().all(|count| *count > 100), "{outcomes:?}");
}

#[test]
fn no_crash_loses_or_invents_rows_or_prepared_transactions() {
    for seed in 0..8 {
        let (mut random, disk) = (StdRng::seed_from_u64(seed), SimDisk::default());
        let (mut store, mut models) = (TestVnode::open(&disk).unwrap(), vec![Model::default()]);
        for sequence in 1..20 {
            let mut model = models[models.len() - 1].clone();
            store.propose(model.step(sequence, &mut random).0).unwrap();
            models.push(model);
            disk.mark(sequence);
            disturb(&mut store, &disk, &mut random);
        }
        let (mut state, mut acknowledged) = (SimState::default(), 0);
        for (at, event) in disk.journal().iter().enumerate() {
            state.apply(event);
            if let SimEvent::Mark(mark) = event {
                acknowledged = *mark as usize;
            }
            for survivor in 0..4 {
                let store = TestVnode::open(&state.crash((at as u64) << 8 | survivor)).unwrap();
                let mut allowed = models[acknowledged..].iter().take(2);
                assert!(allowed.any(|model| model.is_in(&store)), "seed {seed}, event {at}");
            }
        }
    }
}

#[test]
fn all_conditions_of_a_command_are_tested_before_any_of_its_writes() {
    let mut store = TestVnode::open(&SimDisk::default()).unwrap();
    let write = rows(Vec::new(), vec![put(key(0, 1), "new")]);
    for (sequence, value, outcome) in
        [(1, Some("new".into()), Outcome::ConditionFailed), (2, None, Outcome::Applied)]
    {
        assert!(read(&store).is_empty());
        let changes = [write.clone(), rows(vec![expect((key(0, 1), value))], Vec::new())];
        assert_eq!(
            store.propose(encode_transaction(id(sequence), 0, 1, &changes)).unwrap(),
            outcome
        );
    }
}

#[test]
fn a_refused_command_is_not_noted_and_an_applied_one_is_not_tested_again() {
    let mut store = TestVnode::open(&SimDisk::default()).unwrap();
    let update = commit(1, vec![expect(put(key(0, 1), "old"))], vec![put(key(0, 1), "new")]);
    assert_eq!(store.propose(update.clone()).unwrap(), Outcome::ConditionFailed);
    store.propose(commit(2, Vec::new(), vec![put(key(0, 1), "old")])).unwrap();
    assert_eq!(store.propose(update.clone()).unwrap(), Outcome::Applied);
    assert_eq!(store.propose(update).unwrap(), Outcome::AppliedBefore);
}

#[test]
fn readers_wait_only_for_prepared_writes() {
    let mut store = TestVnode::open(&SimDisk::default()).unwrap();
    store.propose(prepare(1, vec![expect((key(0, 1), None))], Vec::new())).unwrap();
    store.propose(prepare(2, Vec::new(), vec![put(key(0, 2), "x")])).unwrap();
    assert_eq!(store.vnode().rows_in_doubt(), [transaction(2)]);
}

#[test]
fn a_leader_tells_deletes_and_sequences_from_rows_without_decoding() {
    let kinds = |writes| {
        let command = commit(1, Vec::new(), writes);
        (adds_rows(&command), row_commit(&command).unwrap())
    };
    assert_eq!(kinds(vec![fence(1), put(key(0, 1), "x")]), (true, RowCommit::Tables));
    assert_eq!(kinds(vec![(key(0, 1), None)]), (false, RowCommit::Tables));
    assert_eq!(kinds(vec![fence(1)]), (false, RowCommit::ControlKeys));
}

#[test]
fn rows_count_as_memory_until_they_are_flushed() {
    let mut store = TestVnode::open(&SimDisk::default()).unwrap();
    store.propose(commit(1, Vec::new(), vec![(key(0, 1), Some(vec![0; 9_000].into()))])).unwrap();
    let table_bytes = |store: &TestVnode| -> u64 {
        let census = tskv::census::of_vnode(store.vnode()).unwrap();
        census.iter().filter(|(key, _)| key.0 == TABLE).map(|(_, size)| size.total_bytes()).sum()
    };
    assert!(store.vnode().memcache_bytes() > 9_000 && table_bytes(&store) > 9_000);
    store.flush().unwrap();
    let size = store.vnode().size();
    assert_eq!((size.memcache_bytes, size.files), (0, 1));
    assert!((1..=size.file_bytes).contains(&table_bytes(&store)));
}

/// The table at an epoch; each epoch has its rows in the space of that number.
fn defined(epoch: u32) -> TableStatus {
    let (rows, next_space) = (SpaceId(epoch), epoch + 1);
    let table = OrdinaryTable { epoch, rows, next_space, ..OrdinaryTable::default() };
    TableStatus::Live(Arc::new(TableSchema {
        id: TABLE,
        database: DatabaseId(1),
        name: "t".to_owned(),
        version: 1,
        next_column: 1,
        columns: Vec::new(),
        keyless: false,
        relation: Some(Box::new(Relation::Table(table))),
        key_name: None,
        placed_as: None,
        first_id: None,
        rules: Default::default(),
        comments: Vec::new(),
    }))
}

#[test]
fn keys_are_dropped_only_once_the_flushed_fence_has_left_them() {
    let dropped = TableStatus::Dropped { catalog_version: 9 };
    for (later, later_fence) in [(defined(2), fence(2)), (dropped, (fence_key(TABLE), None))] {
        let (disk, catalog) = (SimDisk::default(), Arc::new(Mutex::new(defined(1))));
        let seen = Arc::clone(&catalog);
        let schemas = Schemas::new(move |_| seen.lock().clone());
        let mut store = TestVnode::open_with(&disk, 1, schemas.clone()).unwrap();
        store.propose(commit(1, Vec::new(), vec![fence(1), put(key(1, 1), "x")])).unwrap();
        store.flush().unwrap();
        // The catalog is ahead of this replica's log.
        *catalog.lock() = later;
        store.compact(CompactionRequest::Whole).unwrap();
        let other = (Bytes::from_static(b"\0\0\0\0other"), Some("witness".into()));
        let conditions = vec![expect(fence(1)), expect(put(key(1, 1), "x"))];
        let reader = commit(2, conditions, vec![other.clone()]);
        assert_eq!(store.propose(reader).unwrap(), Outcome::Applied);
        // The new fence is only in memory, and a replay tests the reader again.
        store.propose(commit(3, vec![expect(fence(1))], vec![later_fence])).unwrap();
        store.compact(CompactionRequest::Whole).unwrap();
        store = TestVnode::open_with(&disk, 1, schemas).unwrap();
        assert!(read(&store).contains_key(&other.0) && read(&store).contains_key(&key(1, 1)));
        let checksum = |store: &mut TestVnode, sequence| {
            store.propose(encode_checksum(id(sequence), 0)).unwrap();
            store.vnode().checksum().unwrap().map(|sum| (sum.rows, sum.hash))
        };
        let before = checksum(&mut store, 4);
        store.flush().unwrap();
        assert!(store.vnode().compaction_is_due(CompactionRequest::Whole));
        store.compact(CompactionRequest::Whole).unwrap();
        assert!(read(&store).contains_key(&other.0) && !read(&store).contains_key(&key(1, 1)));
        assert!(!store.vnode().compaction_is_due(CompactionRequest::Whole));
        assert_eq!(checksum(&mut store, 5), before);
        store.propose(commit(6, Vec::new(), vec![put(other.0, "changed")])).unwrap();
        assert_ne!(checksum(&mut store, 7), before);
    }
}

#[test]
fn a_merge_of_row_files_asks_for_room_unless_it_removes_keys() {
    let catalog = Arc::new(Mutex::new(defined(1)));
    let seen = Arc::clone(&catalog);
    let schemas = Schemas::new(move |_| seen.lock().clone());
    let mut store = TestVnode::open_with(&SimDisk::default(), 1, schemas).unwrap();
    for round in 1..=3 {
        store
            .propose(commit(round.into(), Vec::new(), vec![fence(1), put(key(1, round), "x")]))
            .unwrap();
        store.flush().unwrap();
    }
    let vnode = store.vnode();
    assert_eq!(vnode.bytes_to_rewrite(CompactionRequest::Whole), vnode.size().file_bytes);
    *catalog.lock() = defined(2);
    store.propose(commit(4, Vec::new(), vec![fence(2)])).unwrap();
    store.flush().unwrap();
    assert!(store.vnode().compaction_is_due(CompactionRequest::Whole));
    assert_eq!(store.vnode().bytes_to_rewrite(CompactionRequest::Whole), 0);
}

#[test]
fn files_stay_few_and_deleted_rows_free_their_space() {
    let mut store = TestVnode::open(&SimDisk::default()).unwrap();
    for round in 0..128 {
        let value = (round < 64).then(|| key(9, round));
        let writes = (0..20).map(|number| (key(0, round % 64 * 20 + number), value.clone()));
        store.propose(commit(u64::from(round) + 1, Vec::new(), writes.collect())).unwrap();
        store.flush().unwrap();
        store.compact(CompactionRequest::Due).unwrap();
        assert!(store.vnode().size().files <= 9, "round {round}");
    }
    assert!(read(&store).is_empty());
    assert!(store.vnode().size().file_bytes < 1_000, "{:?}", store.vnode().size());
}

#[test]
fn a_damaged_file_is_reported_and_never_taken_away() {
    let (disk, vnode) = (SimDisk::default(), Path::new("vnode"));
    let mut store = TestVnode::open(&disk).unwrap();
    store.propose(commit(1, Vec::new(), vec![fence(1), put(key(0, 1), "x")])).unwrap();
    store.flush().unwrap();
    let names = disk.list(&vnode.join("tsm")).unwrap();
    let path = vnode.join("tsm").join(&names[0]);
    assert_eq!(inspect::rows(&disk, &path).unwrap().rows[1], ["3", "0", "1", "0", "13"]);
    write_new_file(&disk, &vnode.join("tsm/00000000000000ff.rows"), b"orphan").unwrap();
    let mut store = TestVnode::open(&disk).unwrap();
    assert_eq!(disk.list(&vnode.join("tsm")).unwrap(), names);
    assert!(disk.flip(&path, 5, 1));
    assert!(store.vnode().verify().is_err());
    assert!(store.propose(commit(2, vec![expect(fence(1))], Vec::new())).is_err());
    assert!(store.vnode().is_damaged() && store.flush().is_err());
    let repairs = repair(&(Arc::new(disk) as Arc<dyn Disk>), vnode, false).unwrap();
    assert_eq!((repairs.len(), &repairs[0].damage.path), (1, &path));
    assert_eq!(repairs[0].action, Action::Left);
}

#[test]
fn only_a_commit_of_few_single_keys_is_brief() {
    let store = TestVnode::open(&SimDisk::default()).unwrap();
    let progress = tskv::Progress { applied: 1, raft_state: "state".into() };
    let apply = |command| store.vnode().apply_if_brief(&progress, &[command]).map(Result::unwrap);
    let range = Condition { range: KeyRange::ALL, digest: Digest::default() };
    assert_eq!(apply(commit(1, vec![range], vec![fence(1)])), None);
    assert_eq!(apply(commit(1, Vec::new(), (0..9).map(|at| put(key(1, at), "a")).collect())), None);
    assert_eq!(apply(commit(1, Vec::new(), vec![fence(1)])), Some(vec![Outcome::Applied]));
}
