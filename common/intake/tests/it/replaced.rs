//! The count of rows that replace each other, against a set of all rows.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::NullArray;
use intake::replaced::ReplacedRows;
use model::points::PointsColumn;
use model::{ColumnId, Points, TableId, ValueType};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

fn points(rows: &[(u32, i64)], fields: &[u32]) -> Points {
    let field = |id: &u32| PointsColumn {
        id: ColumnId(*id),
        value_type: ValueType::F64,
        values: Arc::new(NullArray::new(rows.len())),
    };
    Points {
        table: TableId(1),
        keyless: false,
        series: (0..3).map(|series| Box::from([series])).collect(),
        row_series: rows.iter().map(|(series, _)| *series).collect(),
        times: rows.iter().map(|(_, time)| *time).collect(),
        fields: fields.iter().map(field).collect(),
    }
}

#[test]
fn replaced_rows_are_counted_exactly_in_any_order() {
    for seed in 0..500 {
        let mut random = StdRng::seed_from_u64(seed);
        let (mut replaced, mut cells, mut count) = (ReplacedRows::default(), HashSet::new(), 0);
        for _ in 0..6 {
            let fields: &[u32] = [&[1][..], &[2], &[2, 1], &[3, 2]][random.random_range(0..4)];
            let (start, step) = (random.random_range(-60..60), random.random_range(-3..=3));
            let row = |at: i64| {
                let odd = [i64::MIN, i64::MAX, random.random_range(-90..90)];
                let time = odd.get(random.random_range(0..30)).copied();
                (random.random_range(0..=seed as u32 % 3), time.unwrap_or(start + at * step))
            };
            let rows: Vec<_> = (0..20).map(row).collect();
            replaced.add(&points(&rows, fields));
            for row in rows {
                let old = fields.iter().filter(|field| !cells.insert((row, **field))).count();
                count += usize::from(old > 0);
            }
        }
        let told = replaced.warning().map(|text| text.split(' ').next().unwrap().parse().unwrap());
        assert_eq!(told.unwrap_or(0_usize), count, "seed {seed}");
    }
}

#[test]
fn a_load_that_is_too_long_to_remember_gives_a_lower_bound() {
    for (is_regular, start) in [(true, "2 rows"), (false, "at least 1 row ")] {
        let time = |row: i64| if is_regular { row } else { row * row };
        let mut replaced = ReplacedRows::default();
        for batch in 0..50 {
            let rows: Vec<_> = (0..60_000).map(|row| (0, time(batch * 60_000 + row))).collect();
            replaced.add(&points(&rows, &[1]));
        }
        replaced.add(&points(&[(0, 1), (1, 5), (1, 5)], &[1]));
        assert!(replaced.warning().unwrap().starts_with(start), "{:?}", replaced.warning());
    }
}
