//! A scan with a row filter yields every row that passes, whole, and decodes the other fields for few rows.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};

use arrow::array::{ArrayRef, AsArray};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::Int64Type;
use model::{ColumnId, Points, TimeRange, ValueType};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tskv::disk::SimDisk;
use tskv::{
    CompactionRequest, Comparison, DecodedCache, Number, RowCondition, RowFilter, Schemas,
    SeriesFilter, ValueBound, ValueTest, WriteId, encode_write,
};

use crate::store::{FIELDS, Listed, TestDelete, TestVnode, TestWrite};

const VALUES: i64 = 100_000;
const TESTED: ColumnId = ColumnId(FIELDS[0]);

type Values = Vec<Option<i64>>;

/// Keeps the rows whose first field is at least a number, and whose second one, if it is tested, is odd.
#[derive(Clone, Debug, Default)]
struct AtLeast {
    least: i64,
    keeps_nulls: bool,
    tells_bound: bool,
    fails: bool,
    seen: Arc<Mutex<HashSet<Values>>>,
}

impl AtLeast {
    fn keeps(&self, values: &[Option<i64>]) -> bool {
        values[0].map_or(self.keeps_nulls, |value| value >= self.least)
            && values.get(1).is_none_or(|value| value.is_some_and(|value| value % 2 == 1))
    }
}

impl RowCondition for AtLeast {
    fn passing(&self, columns: &[ArrayRef]) -> Option<BooleanBuffer> {
        let columns: Vec<Values> =
            columns.iter().map(|one| one.as_primitive::<Int64Type>().iter().collect()).collect();
        let mut seen = self.seen.lock().unwrap();
        let passes = |row: usize| {
            let values: Values = columns.iter().map(|column| column[row]).collect();
            let is_kept = self.keeps(&values);
            seen.insert(values);
            is_kept
        };
        (!self.fails).then_some(BooleanBuffer::collect_bool(columns[0].len(), passes))
    }

    fn bound(&self) -> Option<ValueBound> {
        let (comparison, number) = (Comparison::GtEq, Number::I64(self.least));
        let test = ValueTest { column: TESTED, comparison, number };
        self.tells_bound.then_some(ValueBound { test, keeps_nulls: self.keeps_nulls })
    }
}

fn filtered(store: &TestVnode, times: TimeRange, condition: &AtLeast, width: usize) -> Vec<Listed> {
    let fields = FIELDS[..width].iter().map(|id| (ColumnId(*id), ValueType::I64)).collect();
    let mut scan = store.vnode().scan(TestVnode::request(times, SeriesFilter::default())).unwrap();
    scan.filter_rows(Arc::new(RowFilter::new(fields, Box::new(condition.clone()), true)));
    TestVnode::list(scan).unwrap()
}

fn open(cache: &Arc<DecodedCache>) -> TestVnode {
    TestVnode::open_caching(&SimDisk::default(), 1, Schemas::unknown(), Arc::clone(cache)).unwrap()
}

/// Makes up rows of a stretch of time. Later writes often name only some of the fields.
fn random_write(random: &mut StdRng, series_count: u32, is_first: bool) -> TestWrite {
    let mut columns = FIELDS.to_vec();
    columns.retain(|_| is_first || random.random_bool(0.7));
    let (length, null_share) = (12_000 / i64::from(series_count), random.random_range(0..2));
    let start = if is_first { 0 } else { random.random_range(0..2 * length) };
    let rows = (0..if is_first { 12_000 } else { 1_500 }).map(|_| {
        let value = |_: &u32| {
            let is_null = random.random_bool(f64::from(null_share) * 0.002);
            (!is_null).then(|| random.random_range(0..VALUES))
        };
        let values = columns.iter().map(value).collect();
        let tag = random.random_range(0..series_count).to_string();
        (Some(tag), start + random.random_range(0..length), values)
    });
    let rows = rows.collect();
    TestWrite { columns, rows }
}

/// Compares filtered scans with a plain one. Returns how many of them left out most rows.
fn compare(random: &mut StdRng, store: &TestVnode, seed: u64) -> usize {
    let times = [TimeRange::ALL, TimeRange { min: 7, max: 2_500 }][random.random_range(0..2)];
    let all = store.listed(times).unwrap();
    let mut short_count = 0;
    for _ in 0..4 {
        let condition = AtLeast {
            least: VALUES - [0, 30, 300, 300, 20_000][random.random_range(0..5)],
            keeps_nulls: random.random_bool(0.3),
            tells_bound: random.random_bool(0.4),
            ..AtLeast::default()
        };
        let width = random.random_range(1..=2);
        let found = filtered(store, times, &condition, width);
        let passes = |row: &&Listed| condition.keeps(&row.2[..width]);
        let is_same = found.iter().filter(passes).eq(all.iter().filter(passes));
        assert!(is_same, "seed {seed}: other rows pass at least {}", condition.least);
        let mut rest = all.iter();
        assert!(found.iter().all(|row| rest.any(|one| one == row)), "seed {seed}: a wrong row");
        let current: HashSet<&[Option<i64>]> = all.iter().map(|row| &row.2[..width]).collect();
        let seen = condition.seen.lock().unwrap();
        assert!(seen.iter().all(|row| current.contains(&row[..])), "seed {seed}: an old row");
        short_count += usize::from(found.len() < all.len() / 20);
    }
    short_count
}

#[test]
fn filtered_scans_keep_the_rows_that_pass_through_updates_deletes_and_flushes() {
    let mut short_count = 0;
    for seed in 0..12 {
        let mut random = StdRng::seed_from_u64(seed);
        let (keyless, series_count) = (seed % 2 == 1, [1, 5, 400][seed as usize % 3]);
        // The small cache packs its columns.
        let mut store = open(&Arc::new(DecodedCache::new([1 << 20, 64 << 20][seed as usize / 6])));
        for sequence in 1..=6 {
            let id = WriteId { session: 1, sequence };
            if sequence > 1 && random.random_bool(0.25) {
                let min = random.random_range(0..12_000 / i64::from(series_count));
                let times = TimeRange { min, max: min + min / 3 };
                store.delete(id, &TestDelete::Matching(Some(Some("0".to_owned())), times)).unwrap();
            } else {
                let points = random_write(&mut random, series_count, sequence == 1).points();
                store.propose(encode_write(id, 0, &[Points { keyless, ..points }])).unwrap();
            }
            if sequence == 1 || random.random_bool(0.6) {
                store.flush().unwrap();
            }
            if random.random_bool(0.2) {
                store.compact(CompactionRequest::Whole).unwrap();
            }
            short_count += compare(&mut random, &store, seed);
        }
    }
    assert!(short_count > 100, "{short_count} of 288 scans left out most rows");
}

/// Returns a store with the values 0, 1, 2 and so on, and a newer version of each hundredth row in another file.
fn overlapping_files(cache: &Arc<DecodedCache>) -> TestVnode {
    let mut store = open(cache);
    for (sequence, step) in [(1, 1), (2, 100)] {
        let row = |time: i64| (None, time, vec![Some(time), Some(step), Some(time)]);
        let rows = (0..VALUES).step_by(step as usize).map(row).collect();
        let write = TestWrite { columns: FIELDS.to_vec(), rows };
        store.write(WriteId { session: 1, sequence }, &write).unwrap();
        store.flush().unwrap();
    }
    store
}

#[test]
fn other_fields_are_decoded_only_for_the_row_groups_of_rows_that_pass() {
    let cache = Arc::new(DecodedCache::new(256 << 20));
    let store = overlapping_files(&cache);
    let condition = AtLeast { least: VALUES - 100, ..AtLeast::default() };
    let found = filtered(&store, TimeRange::ALL, &condition, 1);
    assert_eq!(found.len(), 100);
    assert_eq!(found[0].2[1], Some(100), "the newer version wins");
    // The cache has what was decoded: 12 bytes for a key, and 8 for a value.
    let values_decoded = || (cache.bytes() - 12 * VALUES as usize) / 8;
    assert!(values_decoded() < VALUES as usize * 13 / 10, "{}", values_decoded());
    store.listed(TimeRange::ALL).unwrap();
    assert!(values_decoded() >= VALUES as usize * 3, "{}", values_decoded());
}

#[test]
fn a_bound_skips_row_groups_by_their_extremes() {
    let cache = Arc::new(DecodedCache::new(256 << 20));
    let store = overlapping_files(&cache);
    store.compact(CompactionRequest::Whole).unwrap();
    let condition =
        AtLeast { least: VALUES - 100, keeps_nulls: true, tells_bound: true, ..AtLeast::default() };
    assert_eq!(filtered(&store, TimeRange::ALL, &condition, 1).len(), 100);
    assert!(cache.bytes() < 12 * VALUES as usize / 3, "{} bytes were decoded", cache.bytes());
}

#[test]
fn a_condition_that_fails_keeps_all_rows() {
    let store = overlapping_files(&Arc::default());
    let condition = AtLeast { least: VALUES, fails: true, ..AtLeast::default() };
    assert_eq!(filtered(&store, TimeRange::ALL, &condition, 1).len(), VALUES as usize);
}
