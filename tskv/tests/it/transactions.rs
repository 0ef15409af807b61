//! Held, prepared and committed changes in one vnode, through flushes, images and crashes.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::{NodeId, Points, TimeRange, TransactionId};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tskv::disk::{Disk, SimDisk, SimEvent, SimState, read_file};
use tskv::{
    CompactionRequest, Move, Outcome, Prepare, Resolve, Schemas, SeriesFilter, TableStatus,
    WriteId, encode_move, encode_prepare, encode_resolve, encode_transaction, encode_write,
    renumber,
};

use crate::store::{Listed, TABLE, TAG, TestDelete, TestVnode, TestWrite};

const CATALOG_VERSION: u64 = 7;

fn id(sequence: u64) -> WriteId {
    WriteId { session: 1, sequence }
}

fn part(number: u64) -> Prepare {
    let transaction = TransactionId { node: NodeId(2), session: 3, number };
    Prepare { transaction, is_last: true, is_exclusive: false }
}

fn prepare(sequence: u64, number: u64, changes: &[Bytes]) -> Bytes {
    encode_prepare(id(sequence), 0, part(number), changes)
}

fn resolve(sequence: u64, number: u64, is_committed: bool) -> Bytes {
    let transaction = part(number).transaction;
    encode_resolve(
        id(sequence),
        0,
        Resolve { transaction, is_committed, catalog_version: CATALOG_VERSION, commit: 0 },
    )
}

fn row(sequence: u64, tag: &str, time: i64) -> Bytes {
    let rows = vec![(Some(tag.to_owned()), time, vec![Some(sequence as i64)])];
    encode_write(id(sequence), 0, &[TestWrite { columns: vec![2], rows }.points()])
}

fn all(store: &TestVnode) -> Vec<Listed> {
    store.listed(TimeRange::ALL).unwrap()
}

/// Writes, moves and deletes, of old series and new ones.
fn changes(random: &mut StdRng, keyless: bool) -> Vec<Bytes> {
    let changes = (0..random.random_range(1..12)).map(|_| {
        let mut write = TestWrite::random(random);
        write.rows[0].0 = Some(format!("n{}", random.random_range(0..200)));
        let written = Points { keyless, ..write.points() };
        let deleted = Points { fields: Vec::new(), ..TestWrite::random(random).points() };
        match random.random_range(0..6) {
            0 => TestDelete::random(random).command(id(0)),
            1 => encode_move(id(0), 0, &Move { deleted: &deleted, written: &written }),
            _ => encode_write(id(0), 0, &[written]),
        }
    });
    changes.collect()
}

/// Reads in every way that a query may.
fn answers(store: &TestVnode, held: &[Bytes], keyless: bool) -> Vec<Vec<Listed>> {
    let scan = |times, terms| {
        let request = TestVnode::request(times, SeriesFilter { terms, tests: Vec::new() });
        store.vnode().scan_with(request, held).unwrap()
    };
    let list = |scan| TestVnode::list(scan).unwrap();
    let whole = scan(TimeRange::ALL, Vec::new());
    let rows = list(whole.clone());
    assert!(whole.exact().is_none_or(|exact| exact.rows == rows.len()));
    assert_eq!(whole.clone().split(3).into_iter().flat_map(list).collect::<Vec<_>>(), rows);
    let tags = (0..50).map(|number| Some(format!("n{number}"))).chain([Some("a".to_owned())]);
    let some = list(scan(TimeRange { min: -9, max: 9 }, vec![(TAG, tags.collect())]));
    vec![rows, some, if keyless { Vec::new() } else { list(whole.only_last_rows()) }]
}

#[test]
fn a_scan_with_held_changes_equals_a_scan_after_their_commit() {
    for seed in 0..4 {
        let (mut random, keyless) = (StdRng::seed_from_u64(seed), seed % 3 == 0);
        let [mut store, mut plain] =
            [(); 2].map(|()| TestVnode::open(&SimDisk::default()).unwrap());
        for step in 1..40 {
            let before = all(&store);
            // Another transaction's new series get the same temporary ids.
            answers(&store, &changes(&mut random, keyless), keyless);
            let held = changes(&mut random, keyless);
            let seen = answers(&store, &held, keyless);
            assert_eq!(all(&store), before, "seed {seed}: others see nothing");
            store.propose(encode_transaction(id(step), 0, CATALOG_VERSION, &held)).unwrap();
            assert_eq!(answers(&store, &[], keyless), seen, "seed {seed}, step {step}");
            for (sequence, change) in (step * 20..).zip(&held) {
                plain.propose(renumber(change, id(sequence), 0).unwrap()).unwrap();
            }
            assert_eq!(all(&plain), seen[0], "seed {seed}, step {step}");
            match random.random_range(0..6) {
                0 | 1 => store.flush().unwrap(),
                2 => store.compact(CompactionRequest::Whole).unwrap(),
                _ => {}
            }
        }
    }
}

#[test]
fn only_changes_that_conflict_with_a_prepared_transaction_are_refused() {
    let mut store = TestVnode::open(&SimDisk::default()).unwrap();
    let exclusive = encode_prepare(id(9), 0, Prepare { is_exclusive: true, ..part(3) }, &[]);
    let steps = [
        (prepare(1, 1, &[row(1, "a", 5)]), Outcome::Applied),
        (prepare(1, 1, &[row(1, "a", 5)]), Outcome::AppliedBefore),
        (row(2, "a", 5), Outcome::Busy),
        (prepare(3, 2, &[row(3, "a", 5)]), Outcome::Busy),
        (TestDelete::Matching(None, TimeRange::ALL).command(id(4)), Outcome::Busy),
        (exclusive.clone(), Outcome::Busy),
        (row(5, "a", 6), Outcome::Applied),
        (prepare(6, 2, &[row(6, "b", 5)]), Outcome::Applied),
        (resolve(7, 2, false), Outcome::Applied),
        (resolve(8, 1, true), Outcome::Applied),
        (row(2, "a", 5), Outcome::Applied),
        (exclusive, Outcome::Applied),
        (row(10, "c", 0), Outcome::Busy),
        (row(5, "a", 6), Outcome::AppliedBefore),
        (resolve(11, 1, true), Outcome::Applied),
    ];
    for (step, (command, outcome)) in steps.into_iter().enumerate() {
        assert_eq!(store.propose(command).unwrap(), outcome, "step {step}");
    }
    assert_eq!(all(&store).iter().map(|row| row.2[0]).collect::<Vec<_>>(), [Some(2), Some(5)]);
}

#[test]
fn the_end_of_a_bucket_counts_prepared_rows_and_refuses_later_ones() {
    let mut store = TestVnode::open(&SimDisk::default()).unwrap();
    store.propose(prepare(1, 1, &[row(0, "a", 50)])).unwrap();
    store.end(id(2), 10).unwrap();
    assert_eq!(store.vnode().last_time(), Some(50));
    assert_eq!(store.propose(prepare(3, 2, &[row(0, "b", 11)])).unwrap(), Outcome::Ended);
    store.propose(resolve(4, 1, true)).unwrap();
    assert_eq!(all(&store).len(), 1);
}

#[test]
fn the_new_series_of_prepared_parts_count_once() {
    let mut store = TestVnode::open(&SimDisk::default()).unwrap();
    store.propose(row(1, "a", 1)).unwrap();
    store.propose(prepare(2, 1, &[row(0, "a", 2), row(0, "b", 2)])).unwrap();
    let next = prepare(3, 1, &[row(0, "b", 3), row(0, "c", 3)]);
    assert_eq!(store.vnode().new_series(&next).unwrap(), 1);
    store.propose(next).unwrap();
    assert_eq!(store.vnode().prepared_series(), 2);
}

#[test]
fn an_image_replaces_the_prepared_transactions() {
    let disk = SimDisk::default();
    let (mut from, mut to) =
        (TestVnode::open(&SimDisk::default()).unwrap(), TestVnode::open(&disk).unwrap());
    for store in [&mut from, &mut to] {
        store.propose(prepare(1, 1, &[row(1, "a", 1)])).unwrap();
        store.flush().unwrap();
    }
    from.propose(resolve(2, 1, true)).unwrap();
    from.propose(prepare(3, 2, &[row(2, "b", 2)])).unwrap();
    from.flush().unwrap();
    from.compact(CompactionRequest::Whole).unwrap();
    to.take_image(&from).unwrap();
    assert_eq!(to.vnode().in_doubt(TABLE), [part(2).transaction]);
    assert_eq!((all(&to).len(), prepared_files(&disk).len()), (1, 1));
    let mut to = TestVnode::open(&disk).unwrap();
    to.propose(resolve(4, 2, true)).unwrap();
    to.flush().unwrap();
    assert_eq!((all(&to).len(), prepared_files(&disk).len()), (2, 0));
}

#[test]
fn rows_of_a_new_table_survive_compaction_under_an_older_catalog() {
    let disk = SimDisk::default();
    let open = |catalog_version| {
        TestVnode::open_with(
            &disk,
            1,
            Schemas::new(move |_| TableStatus::Dropped { catalog_version }),
        )
        .unwrap()
    };
    let mut store = open(CATALOG_VERSION - 1);
    store.propose(prepare(1, 1, &[row(1, "a", 1)])).unwrap();
    store.propose(resolve(2, 1, true)).unwrap();
    store.flush().unwrap();
    for (version, rows) in [(CATALOG_VERSION - 1, 1), (CATALOG_VERSION + 1, 0)] {
        store = open(version);
        store.compact(CompactionRequest::Whole).unwrap();
        assert_eq!(all(&store).len(), rows);
    }
}

#[test]
fn plain_writes_survive_compaction_until_the_catalog_is_known_to_be_newer() {
    let schemas = Schemas::new(|_| TableStatus::Dropped { catalog_version: CATALOG_VERSION });
    let mut store = TestVnode::open_with(&SimDisk::default(), 1, schemas).unwrap();
    store.propose(row(1, "a", 1)).unwrap();
    store.flush().unwrap();
    let flushed = store.vnode().flushed().unwrap().applied;
    for (index, rows) in [(flushed - 1, 1), (flushed, 0)] {
        store.vnode().trust_catalog_until(index);
        store.compact(CompactionRequest::Whole).unwrap();
        assert_eq!(all(&store).len(), rows);
    }
}

/// Returns the rows, and the rows once all that is prepared has committed.
fn present_and_promised(mut store: TestVnode) -> [Vec<Listed>; 2] {
    let present = all(&store);
    for transaction in store.vnode().prepared(Duration::ZERO) {
        store.propose(resolve(1_000 + transaction.number, transaction.number, true)).unwrap();
    }
    [present, all(&store)]
}

#[test]
fn no_crash_loses_a_prepared_transaction_or_applies_a_part_of_one() {
    for seed in 0..4 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut some = || changes(&mut random, seed % 2 == 0);
        let commands = [
            encode_transaction(id(1), 0, CATALOG_VERSION, &some()),
            encode_prepare(id(2), 0, Prepare { is_last: false, ..part(1) }, &some()),
            prepare(3, 1, &some()),
            resolve(4, 1, true),
            prepare(5, 2, &some()),
            resolve(6, 2, false),
        ];
        let after = |count: usize| {
            let mut store = TestVnode::open(&SimDisk::default()).unwrap();
            for command in commands.iter().take(count) {
                store.propose(command.clone()).unwrap();
            }
            present_and_promised(store)
        };
        let expected: Vec<_> = (0..commands.len() + 2).map(after).collect();
        let disk = SimDisk::default();
        let mut store = TestVnode::open(&disk).unwrap();
        for (count, command) in (1..).zip(commands) {
            assert_eq!(store.propose(command).unwrap(), Outcome::Applied);
            disk.mark(count);
            if random.random_bool(0.7) {
                store.flush().unwrap();
                store.compact(CompactionRequest::Whole).unwrap();
            }
        }
        let (mut state, mut acknowledged) = (SimState::default(), 0);
        for (at, event) in (0..).zip(disk.journal()) {
            state.apply(&event);
            if let SimEvent::Mark(count) = event {
                acknowledged = count as usize;
            }
            for survivor in 0..4 {
                let found = present_and_promised(
                    TestVnode::open(&state.crash(at << 8 | survivor)).unwrap(),
                );
                assert!(expected[acknowledged..][..2].contains(&found), "seed {seed}, event {at}");
            }
        }
    }
}

fn prepared_files(disk: &SimDisk) -> Vec<PathBuf> {
    let folder = Path::new("vnode/tsm");
    let names = disk.list(folder).unwrap().into_iter();
    names.filter(|name| name.ends_with(".prepared")).map(|name| folder.join(name)).collect()
}

#[test]
fn a_damaged_file_of_prepared_transactions_is_named() {
    let disk = SimDisk::default();
    let mut store = TestVnode::open(&disk).unwrap();
    store.propose(prepare(1, 1, &[row(1, "a", 1)])).unwrap();
    store.flush().unwrap();
    let path = prepared_files(&disk).remove(0);
    assert!(disk.flip(&path, 70, 1));
    assert!(TestVnode::open(&disk).is_err_and(|error| error.to_string().contains(".prepared")));
    let disk: Arc<dyn Disk> = Arc::new(disk);
    assert_eq!(tskv::inspect::verify(&disk, Path::new("vnode")).unwrap()[0].path, path);
}

#[test]
fn the_formats_of_transactions_are_those_of_the_fixtures() {
    let changes = [Bytes::from_static(include_bytes!("../fixtures/keyless_write.bin"))];
    let whole = encode_transaction(id(1), 0, CATALOG_VERSION, &changes);
    assert_eq!(whole[..], include_bytes!("../fixtures/transaction.bin")[..]);
    assert_eq!(prepare(2, 4, &changes)[..], include_bytes!("../fixtures/prepare.bin")[..]);
    assert_eq!(resolve(3, 4, true)[..], include_bytes!("../fixtures/resolve.bin")[..]);
    let disk = SimDisk::default();
    let mut store = TestVnode::open(&disk).unwrap();
    store.propose(prepare(2, 4, &changes)).unwrap();
    store.flush().unwrap();
    let file = read_file(&disk, &prepared_files(&disk)[0]).unwrap();
    assert_eq!(file[..], include_bytes!("../fixtures/one.prepared")[..]);
}

#[test]
fn a_large_transaction_waits_on_disk_and_is_applied_once_in_steps_through_restarts() {
    const PARTS: u64 = 20;
    let large = |number: u64| {
        let rows = vec![(Some(format!("s{number}")), 5, vec![Some(number as i64)])];
        let mut points = Points { keyless: true, ..TestWrite { columns: vec![2], rows }.points() };
        let values = Arc::new(arrow::array::StringArray::from(vec!["x".repeat(1 << 20)]));
        let (id, value_type) = (model::ColumnId(900), model::ValueType::Str);
        points.fields.push(model::points::PointsColumn { id, value_type, values });
        points
    };
    let (disk, other_disk) = (SimDisk::default(), SimDisk::default());
    let mut store = TestVnode::open(&disk).unwrap();
    for number in 1..=PARTS {
        let changes = [encode_write(id(0), 0, &[large(number)])];
        let part = Prepare { is_last: number == PARTS, ..part(1) };
        store.propose(encode_prepare(id(number), 0, part, &changes)).unwrap();
        if number % 6 == 0 {
            assert!(store.vnode().memcache_bytes() > 6 << 20);
            store.flush().unwrap();
            assert_eq!(store.vnode().memcache_bytes(), 0);
        }
    }
    assert_eq!(store.propose(resolve(50, 1, true)).unwrap(), Outcome::Busy);
    store.flush().unwrap();
    TestVnode::open(&other_disk).unwrap().take_image(&store).unwrap();
    drop(store);
    for disk in [disk, other_disk] {
        let mut store = TestVnode::open(&disk).unwrap();
        assert_eq!((all(&store).len(), store.vnode().in_doubt(TABLE).len()), (8, 1));
        assert_eq!(store.propose(row(51, "s1", 5)).unwrap(), Outcome::Busy, "an applied part");
        assert_eq!(store.propose(resolve(50, 1, true)).unwrap(), Outcome::Busy);
        assert_eq!(store.propose(resolve(52, 1, true)).unwrap(), Outcome::Applied);
        store.flush().unwrap();
        assert_eq!((all(&store).len() as u64, prepared_files(&disk).len()), (PARTS, 0));
    }
}

#[test]
fn a_vnode_is_committing_much_while_prepared_commands_fill_its_memcache() {
    let mut store = TestVnode::open(&SimDisk::default()).unwrap();
    let rows = |first: u64| Vec::from_iter((first..first + 100).map(|n| row(n, "a", n as i64)));
    store.propose(prepare(1, 1, &rows(0))).unwrap();
    assert!(store.vnode().is_committing_much());
    store.propose(resolve(2, 1, true)).unwrap();
    assert!(!store.vnode().is_committing_much());
    store.propose(prepare(3, 2, &[row(0, "b", 0)])).unwrap();
    assert!(!store.vnode().is_committing_much(), "a small transaction delays no flush");
}
