//! Window states against a plain list of rows, and which of them flush and compaction write.
//!
//! `CNOSDB_WINDOW_SEEDS` sets how many workloads are run, each with 200 queries (docs/contribute/long-runs.md).

use std::path::Path;
use std::sync::Arc;

use model::time::{DAY_NS, HOUR_NS, SECOND_NS};
use model::windows::{SketchKind, WindowSet, WindowWishes};
use model::{Codec, Column, ColumnId, ColumnKind, DatabaseId, TableSchema, TimeRange};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tskv::disk::{Disk, SimDisk, SimEvent, SimState, read_file};
use tskv::{CompactionRequest, Outcome, Schemas, StatePart, TableStatus, WriteId};

use crate::store::{TABLE, TestVnode};
use crate::window_model::{
    Change, FIELDS, Model, Query, REGION, Row, SERIES, Value, assert_same, random_set,
};

/// A vnode, the catalog that it asks, and the rows that it should have.
pub(crate) struct Replica {
    pub(crate) disk: SimDisk,
    pub(crate) store: TestVnode,
    pub(crate) model: Model,
    catalog: Arc<Mutex<Catalog>>,
    sequence: u64,
}

#[derive(Clone, Default)]
struct Catalog {
    wishes: Option<WindowWishes>,
    dropped_field: Option<ColumnId>,
    is_dropped: bool,
}

impl Catalog {
    fn fate(&self) -> TableStatus {
        if self.is_dropped {
            return TableStatus::Dropped { catalog_version: 1 };
        }
        let fields = FIELDS.iter().filter(|(id, _)| Some(*id) != self.dropped_field);
        let columns = fields.map(|(id, of)| Column {
            id: *id,
            name: id.to_string(),
            kind: ColumnKind::Field(*of),
            not_null: false,
            codec: Codec::Default,
            shape: None,
            declared: None,
            exact_type: None,
            default: None,
        });
        TableStatus::Live(Arc::new(TableSchema {
            id: TABLE,
            database: DatabaseId(1),
            name: "t".to_owned(),
            version: 1,
            next_column: 8,
            columns: columns.collect(),
            keyless: false,
            relation: None,
            key_name: None,
            placed_as: None,
            first_id: None,
            rules: Default::default(),
            comments: Vec::new(),
        }))
    }
}

impl Replica {
    pub(crate) fn new(keyless: bool) -> Self {
        let mut replica = Self::open(SimDisk::default()).unwrap();
        replica.model.keyless = keyless;
        replica
    }

    /// Opens what is on a disk, with a catalog that has no wishes and an empty model.
    pub(crate) fn open(disk: SimDisk) -> Result<Self, tskv::Error> {
        let catalog = Arc::default();
        let store = Self::store(&disk, &catalog)?;
        Ok(Self { disk, store, model: Model::default(), catalog, sequence: 0 })
    }

    fn store(disk: &SimDisk, catalog: &Arc<Mutex<Catalog>>) -> Result<TestVnode, tskv::Error> {
        let (for_tables, for_windows) = (Arc::clone(catalog), Arc::clone(catalog));
        let schemas = Schemas::new(move |_| for_tables.lock().fate())
            .with_windows(move |_| for_windows.lock().wishes.clone());
        TestVnode::open_with(disk, 1, schemas)
    }

    pub(crate) fn restart(&mut self) {
        self.store = Self::store(&self.disk, &self.catalog).unwrap();
    }

    pub(crate) fn wish(&self, steps_ns: &[i64], sets: &[WindowSet]) {
        let wishes = WindowWishes { automatic: true, steps_ns: steps_ns.into(), sets: sets.into() };
        self.catalog.lock().wishes = Some(wishes);
    }

    pub(crate) fn drop_table(&self) {
        self.catalog.lock().is_dropped = true;
    }

    pub(crate) fn next_id(&mut self) -> WriteId {
        self.sequence += 1;
        WriteId { session: 1, sequence: self.sequence }
    }

    /// Proposes a change, and makes it in the model if it is applied.
    pub(crate) fn change(&mut self, change: &Change) -> Outcome {
        let command = change.command(self.next_id(), self.model.keyless);
        let outcome = self.store.propose(command).unwrap();
        if outcome == Outcome::Applied {
            self.model.apply(change);
        }
        outcome
    }

    pub(crate) fn write(&mut self, rows: Vec<Row>) {
        assert_eq!(
            self.change(&Change::Write((0..FIELDS.len()).collect(), rows)),
            Outcome::Applied
        );
    }

    pub(crate) fn compact(&self) {
        self.store.flush().unwrap();
        self.store.compact(CompactionRequest::Whole).unwrap();
    }

    /// Now and then flushes, compacts or restarts.
    pub(crate) fn keep_house(&mut self, random: &mut StdRng) {
        match random.random_range(0..10) {
            0..=4 => {
                self.store.flush().unwrap();
                self.store.compact(CompactionRequest::Due).unwrap();
            }
            5 => self.compact(),
            6 => self.restart(),
            _ => {}
        }
    }

    /// Checks an answer, and returns how many of its rows were not taken from stored states.
    pub(crate) fn rows_read(&self, query: &Query) -> usize {
        let (found, state_rows) = query.ask(self.store.vnode(), &[], 1).unwrap();
        assert_same(&found, &self.model.answer(query), &format!("{query:?}"));
        found.values().map(|state| state.2 as usize).sum::<usize>() - state_rows
    }

    fn states_read(&self, query: &Query) -> usize {
        let mut scan = query.scan(self.store.vnode(), &[]).unwrap().only_states(&query.request);
        while scan.next_batch().unwrap().is_some() {}
        scan.counts().states
    }

    fn is_due(&self, wish: CompactionRequest) -> bool {
        self.store.vnode().compaction_is_due(wish)
    }
}

pub(crate) fn seeds(default: u64) -> u64 {
    std::env::var("CNOSDB_WINDOW_SEEDS").ok().and_then(|n| n.parse().ok()).unwrap_or(default)
}

/// Returns a row of each of the first series at each of some times.
pub(crate) fn regular(series: usize, times: impl Iterator<Item = i64> + Clone) -> Vec<Row> {
    let mut random = StdRng::seed_from_u64(1);
    let keys = (0..series).flat_map(|series| times.clone().map(move |time| (series, time)));
    keys.map(|(series, time)| Row::random(&mut random, series, time)).collect()
}

/// Runs changes and queries. Returns the rows that all answers stood for, and those of them in stored states.
fn run(seed: u64, span: i64, (rounds, queries): (usize, usize), steps: &[i64]) -> (u64, u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let mut replica = Replica::new(seed % 3 == 2);
    let (mut rows, mut in_states) = (0, 0);
    let asked: Vec<i64> = steps.iter().flat_map(|step| [*step, step * 2, step * 7]).collect();
    for round in 0..rounds {
        if round == 0 || random.random_bool(0.1) {
            let named: Vec<i64> =
                steps.iter().copied().filter(|_| random.random_bool(0.7)).collect();
            let sets = (0..random.random_range(0..3)).map(|_| random_set(&mut random, steps));
            replica.wish(&named, &sets.collect::<Vec<_>>());
        }
        if round == 0 {
            replica.write(Change::load(&mut random, TimeRange { min: -span, max: span / 2 }));
            replica.compact();
        }
        replica.change(&Change::random(&mut random, span));
        replica.keep_house(&mut random);
        for _ in 0..queries {
            let query = Query::random(&mut random, span, &asked);
            let held = random.random_bool(0.1).then(|| Change::random(&mut random, span));
            let with_held = held.as_ref().map(|change| {
                let mut model = replica.model.clone();
                model.apply(change);
                model
            });
            let id = WriteId { session: 0, sequence: 0 };
            let held = Vec::from_iter(held.map(|change| change.command(id, replica.model.keyless)));
            let parts = random.random_range(1..5);
            let (found, state_rows) = query.ask(replica.store.vnode(), &held, parts).unwrap();
            let expected = with_held.as_ref().unwrap_or(&replica.model).answer(&query);
            assert_same(&found, &expected, &format!("seed {seed}, round {round}: {query:?}"));
            rows += found.values().map(|state| state.2).sum::<u64>();
            in_states += state_rows as u64;
        }
    }
    replica.store.vnode().verify().unwrap();
    (rows, in_states)
}

#[test]
fn states_equal_those_of_the_rows_between_late_rows_updates_deletes_and_compactions() {
    let runs = (0..seeds(9)).map(|seed| run(seed, 60, (40, 5), &[5, 7, 20]));
    let (rows, in_states) = runs.fold((0, 0), |all, more| (all.0 + more.0, all.1 + more.1));
    println!("{in_states} of {rows} rows were answered by stored states");
    assert!(in_states > rows / 5, "{in_states} of {rows}");
}

#[test]
fn long_series_are_read_and_written_in_several_groups_and_units() {
    for seed in 0..seeds(9).div_ceil(50) {
        assert!(run(seed, 2_000, (4, 3), &[2, 6]).1 > 0);
    }
    let set = WindowSet {
        step_ns: 2,
        tags: vec![REGION],
        fields: FIELDS[..1].into(),
        sketches: vec![(FIELDS[0].0, SketchKind::Percentiles)],
    };
    let mut replica = Replica::new(false);
    replica.wish(&[1], &[set]);
    replica.write(regular(4, 0..9_000));
    replica.compact();
    let mut query = Query { tags: vec![REGION], ..Query::all(Some(4)) };
    query.request.parts =
        vec![(FIELDS[0].0, FIELDS[0].1, StatePart::Sketch(SketchKind::Percentiles))];
    assert_eq!((replica.rows_read(&query), replica.states_read(&query)), (0, 3 * 4_500));
    assert_eq!(replica.rows_read(&Query::all(Some(1_001))), 0);
}

#[test]
fn a_long_series_in_memory_is_folded_a_part_at_a_time() {
    let mut replica = Replica::new(false);
    replica.write(regular(1, 0..4_000));
    let mut query = Query::all(Some(1));
    query.request.parts = vec![(FIELDS[1].0, FIELDS[1].1, StatePart::Sketch(SketchKind::Distinct))];
    let mut scan = query.scan(replica.store.vnode(), &[]).unwrap().only_states(&query.request);
    assert!(scan.next_batch().unwrap().unwrap().num_rows() <= 2_048);
    assert_eq!(replica.rows_read(&query), 4_000);
}

#[test]
fn a_narrowed_scan_of_states_leaves_out_the_other_times() {
    let mut replica = Replica::new(false);
    replica.wish(&[10], &[]);
    replica.write(regular(1, 0..100));
    replica.compact();
    let query = Query::all(Some(10));
    let mut scan = query.scan(replica.store.vnode(), &[]).unwrap().only_states(&query.request);
    scan.narrow(TimeRange { min: 75, max: 200 });
    assert_eq!(scan.next_batch().unwrap().unwrap().num_rows(), 3);
    assert_eq!(scan.counts().state_rows, 20);
}

#[test]
fn only_the_windows_that_a_change_touches_are_read_as_rows() {
    let mut replica = Replica::new(false);
    replica.wish(&[10, 100], &[]);
    replica.write(regular(2, (0..1_000).map(|time| time * 2)));
    replica.compact();
    let query = Query::all(Some(100));
    assert_eq!((replica.rows_read(&query), replica.states_read(&query)), (0, 40));
    // A late row beside a new one: their row group spans most of the past.
    replica.write(regular(1, [15, 5_000].into_iter()));
    assert_eq!(replica.rows_read(&query), 2, "in memory");
    replica.store.flush().unwrap();
    assert_eq!(replica.rows_read(&query), 0, "in a file");
    replica.write(regular(1, [40].into_iter()));
    assert_eq!(replica.rows_read(&query), 5, "a replaced row in memory");
    replica.store.flush().unwrap();
    assert_eq!(replica.rows_read(&query), 5, "a replaced row in a file");
    replica.change(&Change::DeleteRows(regular(1, [500].into_iter())));
    assert_eq!(replica.rows_read(&query), 5 + 4, "and a delete");
    replica.compact();
    assert_eq!(replica.rows_read(&query), 0);
    let cut = Query { times: TimeRange { min: 306, max: 1_903 }, ..query };
    assert_eq!(replica.rows_read(&cut), 2 * (2 + 2), "finer windows cover the edges");
}

#[test]
fn steps_follow_the_density_of_the_rows() {
    // The distance of rows, and the finest step that is then stored.
    let cases = [(SECOND_NS / 5, Some(60 * SECOND_NS)), (SECOND_NS, Some(600 * SECOND_NS))];
    let more = [(10 * SECOND_NS, Some(HOUR_NS)), (60 * SECOND_NS, Some(DAY_NS)), (HOUR_NS, None)];
    for (distance, finest) in cases.into_iter().chain(more) {
        let mut replica = Replica::new(false);
        replica.wish(&[], &[]);
        replica.write(regular(1, (0..1_500).map(|row| row * distance)));
        replica.compact();
        for step in [60 * SECOND_NS, 600 * SECOND_NS, HOUR_NS, DAY_NS] {
            let is_stored = replica.states_read(&Query::all(Some(step))) > 0;
            assert_eq!(is_stored, finest.is_some_and(|finest| finest <= step), "{distance} {step}");
        }
        assert!(!replica.is_due(CompactionRequest::Whole), "also without a step the file is done");
    }
}

#[test]
fn steps_do_not_depend_on_where_flushes_cut_the_rows() {
    // Files that each lie within ten minutes, and files that each cross an hour.
    for (first, distance) in [(0, 60), (330, 360)] {
        let mut replica = Replica::new(false);
        replica.wish(&[], &[]);
        for start in (0..6).map(|file| first + file * distance) {
            replica.write(regular(1, (start..start + 60).map(|row| row * 10 * SECOND_NS)));
            replica.store.flush().unwrap();
        }
        replica.compact();
        let is_stored = |step| replica.states_read(&Query::all(Some(step))) > 0;
        assert!(is_stored(HOUR_NS) && !is_stored(600 * SECOND_NS), "{first}");
    }
}

#[test]
fn a_quiet_vnode_is_compacted_once_for_each_change_of_the_wishes() {
    let mut replica = Replica::new(false);
    replica.write(regular(2, (0..720).map(|row| row * 10 * SECOND_NS)));
    replica.compact();
    let query = Query::all(Some(HOUR_NS));
    assert!(!replica.is_due(CompactionRequest::Idle), "as long as some node cannot read states");
    let set = WindowSet { step_ns: HOUR_NS, tags: vec![], fields: FIELDS.into(), sketches: vec![] };
    let on = WindowWishes { automatic: true, ..WindowWishes::default() };
    let with_set = WindowWishes { sets: vec![set], ..on.clone() };
    let query = Query { tags: vec![], ..query };
    assert_eq!(replica.states_read(&query), 0);
    for (wishes, states) in [(on, 4), (with_set, 2), (WindowWishes::default(), 0)] {
        replica.catalog.lock().wishes = Some(wishes);
        assert!(replica.is_due(CompactionRequest::Idle) && !replica.is_due(CompactionRequest::Due));
        replica.store.compact(CompactionRequest::Idle).unwrap();
        assert!(!replica.is_due(CompactionRequest::Whole));
        assert_eq!(replica.states_read(&query), states);
        let scan = query.scan(replica.store.vnode(), &[]).unwrap();
        assert_eq!(scan.rows_in_states(&query.request), 1_440 - replica.rows_read(&query));
    }
}

#[test]
fn a_field_that_was_added_later_is_null_and_a_dropped_one_is_not_kept() {
    let mut replica = Replica::new(false);
    replica.wish(&[10], &[]);
    replica.change(&Change::Write(vec![0, 1], regular(SERIES, 0..50)));
    replica.catalog.lock().dropped_field = Some(FIELDS[1].0);
    replica.compact();
    replica.model.rows.values_mut().flatten().for_each(|row| row.values[1] = None);
    assert_eq!(replica.rows_read(&Query::all(Some(10))), 0);
}

#[test]
fn sums_of_integers_do_not_overflow() {
    let mut replica = Replica::new(false);
    replica.wish(&[10, 100], &[]);
    let mut rows = regular(2, 0..300);
    for row in &mut rows {
        let extreme = if row.series == 0 { i64::MAX } else { i64::MIN };
        row.values[1] = Some(Value::Number(extreme.into()));
        row.values[2] = Some(Value::Number(u64::MAX.into()));
    }
    replica.write(rows);
    replica.compact();
    assert_eq!(replica.rows_read(&Query::all(Some(10))) + replica.rows_read(&Query::all(None)), 0);
}

#[test]
fn flushes_write_states_although_one_row_in_a_hundred_is_late() {
    let mut replica = Replica::new(false);
    replica.wish(&[], &[]);
    for flush in 0..5 {
        let fresh = (flush * 1_000..(flush + 1) * 1_000).map(|row| row * 10 * SECOND_NS);
        replica.write(regular(1, fresh.chain((1..=10).map(|day| flush - day * DAY_NS))));
        replica.store.flush().unwrap();
        replica.store.compact(CompactionRequest::Due).unwrap();
        assert_eq!(replica.rows_read(&Query::all(Some(HOUR_NS))), 0, "flush {flush}");
    }
    // The keys were compared by the first query.
    let query = Query::all(Some(DAY_NS));
    let mut scan = query.scan(replica.store.vnode(), &[]).unwrap().only_states(&query.request);
    while scan.next_batch().unwrap().is_some() {}
    assert_eq!(scan.counts().groups, 0);
}

#[test]
fn states_stay_right_under_many_small_changes_and_rare_flushes() {
    for seed in 0..seeds(4) {
        let (mut random, mut replica) = (StdRng::seed_from_u64(seed), Replica::new(seed % 2 == 1));
        replica.wish(&[5, 20], &[random_set(&mut random, &[20])]);
        replica.write(regular(SERIES, (-100..100).map(|time| time * 3)));
        replica.compact();
        for round in 0..240 {
            let (series, time) = (random.random_range(0..SERIES), random.random_range(-300..300));
            let rows = vec![Row::random(&mut random, series, time)];
            replica.change(&match random.random_range(0..5) {
                0 => Change::random_delete(&mut random, 300, 2),
                1 => Change::DeleteRows(rows),
                _ => Change::Write(vec![0, round % 4 + 1], rows),
            });
            match round % 48 {
                0 => replica.store.flush().unwrap(),
                24 => replica.restart(),
                _ => replica.store.compact(CompactionRequest::Due).unwrap(),
            }
            if round % 4 == 0 {
                replica.rows_read(&Query::random(&mut random, 300, &[5, 20, 60]));
            }
        }
        // Those of the rows and those of the ranges, for each flush.
        assert!(replica.store.vnode().size().tombstones <= 2 * 5);
    }
}

#[test]
fn long_runs_in_memory_count_once_beside_stored_states() {
    for seed in 0..seeds(4) {
        let (mut random, mut replica) = (StdRng::seed_from_u64(seed), Replica::new(seed % 2 == 1));
        replica.wish(&[5, 20], &[]);
        replica.write(regular(SERIES, (-100..0).map(|time| time * 3)));
        replica.compact();
        for round in 0..12 {
            // They interleave with earlier rows, and replace some.
            let (first, step) = (random.random_range(-300..200), random.random_range(1..5));
            let times = (0..24).map(move |row| first + row * step);
            replica.change(&Change::Write(vec![0, round % 4 + 1], regular(SERIES, times)));
            if round % 5 == 4 {
                replica.change(&Change::random_delete(&mut random, 300, 2));
            }
            for _ in 0..4 {
                replica.rows_read(&Query::random(&mut random, 300, &[5, 20, 60]));
            }
        }
    }
}

#[test]
fn many_single_deletes_ask_for_a_flush_and_a_merge_applies_them_to_the_old_file() {
    let mut replica = Replica::new(false);
    replica.write(regular(1, 0..2_000));
    replica.compact();
    for time in 0..1_024 {
        assert!(!replica.store.vnode().has_costly_memcache());
        replica.change(&Change::DeleteRows(regular(1, time..=time)));
    }
    assert!(replica.store.vnode().has_costly_memcache());
    for time in 2_000..2_004 {
        replica.write(regular(1, time..=time));
        replica.store.flush().unwrap();
        replica.store.compact(CompactionRequest::Due).unwrap();
    }
    assert!(!replica.store.vnode().has_costly_memcache());
    assert_eq!(replica.store.vnode().size().tombstones, 0);
    assert_eq!(replica.rows_read(&Query::all(None)), 980);
}

/// Scans until something holds, and returns how often; `None` if it does not after many scans.
fn scans_until(replica: &Replica, query: &Query, holds: impl Fn() -> bool) -> Option<usize> {
    (0..1_000).find(|_| {
        let held = holds();
        replica.states_read(query);
        held
    })
}

/// Returns a compacted file of one series with states of 100 rows each, and a query that they answer.
fn compacted_series() -> (Replica, Query) {
    let mut replica = Replica::new(false);
    replica.wish(&[100], &[]);
    replica.change(&Change::Write(vec![0], regular(1, 0..4_000)));
    replica.compact();
    let mut query = Query::all(Some(1_000));
    query.request.parts.truncate(1);
    (replica, query)
}

#[test]
fn scans_that_fold_many_rows_in_memory_ask_for_one_flush() {
    let (mut replica, query) = compacted_series();
    replica.change(&Change::Write(vec![0], regular(1, 4_000..12_000)));
    let is_costly = |replica: &Replica| replica.store.vnode().has_costly_memcache();
    assert!(scans_until(&replica, &query, || is_costly(&replica)).unwrap() > 10);
    replica.store.flush().unwrap();
    assert_eq!(replica.rows_read(&query), 0);
    replica.change(&Change::Write(vec![0], regular(1, 12_000..12_001)));
    assert!(!is_costly(&replica) && !replica.is_due(CompactionRequest::Due));
}

#[test]
fn scans_ask_for_nothing_that_would_not_help_them() {
    let (mut replica, mut query) = compacted_series();
    // Too few rows for states, some of them in a file that a pause would merge.
    for first in [4_000, 4_200] {
        replica.store.flush().unwrap();
        for time in first..first + 200 {
            replica.change(&Change::Write(vec![0], regular(1, time..=time)));
        }
    }
    assert!(replica.is_due(CompactionRequest::Idle));
    query.times.min = 1;
    let asks =
        || replica.store.vnode().has_costly_memcache() || replica.is_due(CompactionRequest::Due);
    assert_eq!(scans_until(&replica, &query, asks), None);
}

#[test]
fn scans_of_replaced_or_deleted_rows_ask_for_a_flush_and_then_for_a_merge() {
    let hit = || regular(1, (0..40).map(|window| window * 100));
    let (mut replica, query) = compacted_series();
    replica.change(&Change::Write(vec![0], hit()));
    for change in [None, Some(Change::DeleteRows(hit()))] {
        if let Some(change) = change {
            replica.change(&change);
        }
        let is_costly = || replica.store.vnode().has_costly_memcache();
        assert!(scans_until(&replica, &query, is_costly).unwrap() > 10);
        replica.store.flush().unwrap();
        assert!(replica.rows_read(&query) > 3_000);
        assert!(
            scans_until(&replica, &query, || replica.is_due(CompactionRequest::Due)) > Some(10)
        );
        replica.store.compact(CompactionRequest::Due).unwrap();
        assert_eq!(replica.rows_read(&query), 0);
    }
}

#[test]
fn a_single_delete_after_a_pause_leaves_a_large_file_alone() {
    for request in [CompactionRequest::Idle, CompactionRequest::Past] {
        let mut replica = Replica::new(false);
        replica.write(regular(1, 0..3_500));
        replica.compact();
        for time in 1..=4 {
            replica.change(&Change::DeleteRows(regular(1, time..=time)));
            replica.store.flush().unwrap();
            assert_eq!(replica.is_due(request), time == 4, "after {time} deletes");
        }
        replica.store.compact(request).unwrap();
        assert_eq!(replica.store.vnode().size().tombstones, 0);
        assert_eq!(replica.rows_read(&Query::all(None)), 3_496);
    }
}

/// Flushes rows, then late and replacing ones with deletes of ranges. A mark precedes the second flush.
fn flushed_twice() -> Replica {
    let mut replica = Replica::new(false);
    replica.wish(&[10], &[]);
    replica.change(&Change::Write(vec![0], regular(2, (0..12).map(|time| time * 4))));
    replica.store.flush().unwrap();
    replica.change(&Change::Write(vec![0], regular(1, [3, 12, 60].into_iter())));
    replica.change(&Change::Delete(None, TimeRange { min: 20, max: 22 }));
    replica.change(&Change::Delete(Some((REGION, Some("west"))), TimeRange { min: 30, max: 33 }));
    replica.disk.mark(1);
    replica.store.flush().unwrap();
    replica
}

#[test]
fn no_crash_during_a_flush_changes_the_states() {
    let (replica, query) = (flushed_twice(), Query::all(Some(10)));
    let (mut state, mut has_all_changes) = (SimState::default(), false);
    for event in replica.disk.journal() {
        state.apply(&event);
        has_all_changes |= matches!(event, SimEvent::Mark(_));
        for survivor in (0..4).filter(|_| has_all_changes) {
            let mut recovered = Replica::open(state.crash(survivor)).unwrap();
            recovered.model = replica.model.clone();
            assert!(recovered.rows_read(&query) < replica.model.rows.len());
        }
    }
}

#[test]
fn a_flipped_byte_of_flushed_states_or_deleted_ranges_is_detected_or_harmless() {
    let (replica, query, folder) = (flushed_twice(), Query::all(Some(10)), Path::new("vnode/tsm"));
    let expected = replica.model.answer(&query);
    for path in replica.disk.list(folder).unwrap().into_iter().map(|name| folder.join(name)) {
        for offset in 0..read_file(&replica.disk, &path).unwrap().len() {
            let hurt = replica.disk.state().crash(0);
            assert!(hurt.flip(&path, offset, 1 << (offset % 8)));
            match Replica::open(hurt).and_then(|hurt| query.ask(hurt.store.vnode(), &[], 1)) {
                Ok((found, _)) => assert_same(&found, &expected, &format!("{path:?} at {offset}")),
                Err(error) => assert!(matches!(error, tskv::Error::Corrupt { .. }), "{error}"),
            }
        }
    }
}
