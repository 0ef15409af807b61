//! Tables that are large for the cache of decoded values are cached in packed form, and read back the same.

use std::path::Path;
use std::sync::Arc;

use arrow::array::{
    ArrayRef, AsArray, BooleanArray, Float64Array, Int64Array, StringArray, UInt64Array,
};
use arrow::compute::{concat_batches, filter_record_batch};
use arrow::datatypes::{Field, Int64Type, Schema};
use arrow::record_batch::RecordBatch;
use model::points::PointsColumn;
use model::{ColumnId, Points, TimeRange, ValueType};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tskv::disk::{Disk, SimDisk};
use tskv::{
    CompactionRequest, Comparison, DecodedCache, Number, ScanColumn, ScanRequest, Schemas,
    SeriesFilter, ValueTest, WriteId, encode_write,
};

use crate::store::{TestVnode, TestWrite};

const ROWS: usize = 20_000;
/// Tables of more than 7/32 of this are packed, and a scan may add 7/64.
const CACHE_BYTES: usize = 4 << 20;

fn column(number: usize, values: ArrayRef) -> PointsColumn {
    let types = [ValueType::I64, ValueType::U64, ValueType::F64, ValueType::Str];
    let value_type = types.into_iter().find(|one| one.arrow() == *values.data_type()).unwrap();
    PointsColumn { id: ColumnId(number as u32 + 2), value_type, values }
}

/// Makes values at the limits of each width, floats with and without a packed form, and NULLs.
fn random_values(random: &mut StdRng) -> ArrayRef {
    let widths = [0, 0xff, 0x100, 0xffff, 0x1_0000, 0xffff_ffff, 0x1_0000_0000, i64::MAX];
    let width = widths[random.random_range(0..widths.len())];
    let min = [0, -100, i64::MIN, i64::MAX - width][random.random_range(0..4)];
    let null_share = [0.0, 0.0, 0.3][random.random_range(0..3)];
    let power = 10_f64.powi(random.random_range(0..8));
    let odd = [-0.0, f64::NAN, f64::INFINITY, 0.1 + 0.2, 3e9, 0.5][random.random_range(0..6)];
    let distances: Vec<Option<i64>> = (0..ROWS)
        .map(|_| {
            let distance = [0, width, random.random_range(0..=width)][random.random_range(0..3)];
            (!random.random_bool(null_share)).then_some(distance)
        })
        .collect();
    let integers = distances.iter().map(|by| by.map(|by| min + by));
    match random.random_range(0..7) {
        0 | 1 => Arc::new(integers.collect::<Int64Array>()),
        2 => Arc::new(integers.map(|n| n.map(i64::cast_unsigned)).collect::<UInt64Array>()),
        3 => Arc::new(integers.map(|n| n.map(|n| (n % 3).to_string())).collect::<StringArray>()),
        _ => {
            let mut float =
                |by: i64| if random.random_bool(0.000_05) { odd } else { (by - 99) as f64 / power };
            Arc::new(distances.iter().map(|by| by.map(&mut float)).collect::<Float64Array>())
        }
    }
}

/// Writes and compacts two series that share a row group. Their times ascend together.
fn stored(
    disk: &SimDisk,
    times: &[i64],
    fields: &[PointsColumn],
) -> (TestVnode, Arc<DecodedCache>) {
    let cache = Arc::new(DecodedCache::new(CACHE_BYTES));
    let mut store =
        TestVnode::open_caching(disk, 1, Schemas::unknown(), Arc::clone(&cache)).unwrap();
    let tag = |row: usize| Some(if row < 11_000 { "a" } else { "b" }.to_owned());
    let rows = times.iter().enumerate().map(|(row, time)| (tag(row), *time, Vec::new()));
    let keys = TestWrite { columns: Vec::new(), rows: rows.collect() }.points();
    let points = Points { fields: fields.to_vec(), ..keys };
    store.propose(encode_write(WriteId { session: 1, sequence: 1 }, 0, &[points])).unwrap();
    store.flush().unwrap();
    store.compact(CompactionRequest::Whole).unwrap();
    (store, cache)
}

fn scan(store: &TestVnode, times: TimeRange, fields: &[PointsColumn]) -> tskv::Result<RecordBatch> {
    scan_passing(store, times, fields, Vec::new())
}

fn scan_passing(
    store: &TestVnode,
    times: TimeRange,
    fields: &[PointsColumn],
    values: Vec<ValueTest>,
) -> tskv::Result<RecordBatch> {
    let mut columns = vec![ScanColumn::Time];
    let mut schema = vec![Field::new("time", model::schema::time_type(), false)];
    for field in fields {
        columns.push(ScanColumn::Field(field.id, field.value_type));
        schema.push(Field::new(format!("f{}", field.id.0), field.value_type.arrow(), true));
    }
    let schema = Arc::new(Schema::new(schema));
    let all = TestVnode::request(times, SeriesFilter::default());
    let mut scan =
        store.vnode().scan(ScanRequest { columns, values, schema: Arc::clone(&schema), ..all })?;
    let mut batches = Vec::new();
    while let Some(batch) = scan.next_batch()? {
        batches.push(batch);
    }
    Ok(concat_batches(&schema, &batches).unwrap())
}

#[test]
fn packed_values_and_times_read_back_bit_for_bit() {
    for seed in 0..12 {
        let mut random = StdRng::seed_from_u64(seed);
        let gap_share = [0.0, 0.01, 1.0][seed as usize % 3];
        let mut time = -50_000;
        let mut next_time = || {
            time += if random.random_bool(gap_share) { random.random_range(1..1_000) } else { 10 };
            time
        };
        let times: Vec<i64> = (0..ROWS).map(|_| next_time()).collect();
        let fields: Vec<_> =
            (0..8).map(|number| column(number, random_values(&mut random))).collect();
        let (store, _) = stored(&SimDisk::default(), &times, &fields);
        for _ in 0..60 {
            let rows = [1, 700, 9_000, ROWS][random.random_range(0..4)];
            let start = random.random_range(0..=ROWS - rows);
            let within = TimeRange { min: times[start], max: times[start + rows - 1] };
            let wanted: Vec<_> =
                fields.iter().filter(|_| random.random_bool(0.3)).cloned().collect();
            let found = scan(&store, within, &wanted).unwrap();
            assert_eq!(found.column(0).to_data().buffer::<i64>(0), &times[start..start + rows]);
            for (found, field) in found.columns()[1..].iter().zip(&wanted) {
                let is_same = found == &field.values.slice(start, rows);
                assert!(is_same, "seed {seed}, column {}, {rows} rows from {start}", field.id);
            }
        }
    }
}

#[test]
fn tests_of_packed_values_keep_every_row_that_passes_and_leave_out_most_others() {
    let mut random = StdRng::seed_from_u64(5);
    let waves = (0..ROWS as i64).map(|row| (row % 11 > 0 || row % 999 < 900).then_some(row % 999));
    let mut fields = vec![column(0, Arc::new(waves.collect::<Int64Array>()))];
    fields.extend((1..8).map(|number| column(number, random_values(&mut random))));
    let times: Vec<i64> = (0..ROWS as i64).collect();
    let (store, _) = stored(&SimDisk::default(), &times, &fields);
    for _ in 0..200 {
        let (min, above) = (random.random_range(0..ROWS as i64), random.random_range(0..1_000));
        let within = TimeRange { min, max: min + [50, 1_500, 12_000][random.random_range(0..3)] };
        let wanted = [fields[0].clone(), fields[random.random_range(1..8)].clone()];
        let test = ValueTest {
            column: fields[0].id,
            comparison: Comparison::Gt,
            number: Number::I64(above),
        };
        let passing = |rows: &RecordBatch| {
            let values = rows.column(1).as_primitive::<Int64Type>();
            filter_record_batch(rows, &BooleanArray::from_unary(values, |it| it > above)).unwrap()
        };
        let found = scan_passing(&store, within, &wanted, vec![test]).unwrap();
        let all = scan(&store, within, &wanted).unwrap();
        assert_eq!(passing(&found), passing(&all), "above {above} within {within:?}");
        assert!(above < 950 || all.num_rows() < 5_000 || found.num_rows() < all.num_rows() / 3);
    }
}

#[test]
fn a_table_of_small_numbers_is_cached_in_a_fifth_of_its_size() {
    let mut random = StdRng::seed_from_u64(3);
    let mut percents = |power: f64| -> ArrayRef {
        let percents = (0..ROWS).map(|_| f64::from(random.random_range(0..=100)) / power);
        Arc::new(Float64Array::from_iter_values(percents))
    };
    let fields: Vec<_> =
        (0..10).map(|number| column(number, percents([1.0, 100.0][number % 2]))).collect();
    let times: Vec<i64> = (0..ROWS as i64).map(|row| row * 10).collect();
    let disk = SimDisk::default();
    let (store, cache) = stored(&disk, &times, &fields);
    let all = scan(&store, TimeRange::ALL, &fields).unwrap();
    assert!((ROWS * 10..ROWS * 92 / 5).contains(&cache.bytes()), "{}", cache.bytes());
    // Later scans cannot have read the file: every page of it is damaged.
    for name in disk.list(Path::new("vnode/tsm")).unwrap() {
        let path = Path::new("vnode/tsm").join(name);
        let size = disk.open(&path).unwrap().size().unwrap() as usize;
        assert!((0..size).step_by(61).all(|offset| disk.flip(&path, offset, 1)));
    }
    assert_eq!(scan(&store, TimeRange::ALL, &fields).unwrap(), all);
    let few = TimeRange { min: times[5_000], max: times[5_099] };
    assert_eq!(scan(&store, few, &fields).unwrap(), all.slice(5_000, 100));
}
