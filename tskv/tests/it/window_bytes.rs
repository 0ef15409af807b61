//! What window states cost on disk, for hours of 10-second rows.

use std::sync::Arc;

use arrow::array::Float64Array;
use model::points::PointsColumn;
use model::time::SECOND_NS;
use model::windows::KeptStates;
use model::{Points, SeriesKey, TimeRange};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use tskv::{encode_close, encode_write};

use crate::store::TABLE;
use crate::window_model::{FIELDS, HOST};
use crate::windows::Replica;

const SERIES: usize = 2;
const ROWS: usize = 30 * 8_640;

/// Returns what states add to the bytes of the rows, and what downsampled hours keep of them, in per cent. `next` makes
/// a value of the one before.
fn costs(next: impl Fn(&mut StdRng, f64) -> f64) -> (f64, f64) {
    let mut random = StdRng::seed_from_u64(1);
    let mut replica = Replica::new(false);
    for series in 0..SERIES {
        let values = std::iter::successors(Some(50.0), |value| Some(next(&mut random, *value)));
        let values =
            Arc::new(Float64Array::from_iter_values(values.take(ROWS).collect::<Vec<_>>()));
        let key = SeriesKey::encode(TABLE, [(HOST, Some(&*series.to_string()))].into_iter());
        let points = Points {
            table: TABLE,
            keyless: false,
            series: vec![key.as_bytes().into()],
            row_series: vec![0; ROWS],
            times: (0..ROWS as i64).map(|row| row * 10 * SECOND_NS).collect(),
            fields: vec![PointsColumn { id: FIELDS[0].0, value_type: FIELDS[0].1, values }],
        };
        let id = replica.next_id();
        replica.store.propose(encode_write(id, 0, &[points])).unwrap();
    }
    let bytes = |replica: &Replica| {
        replica.compact();
        replica.store.vnode().size().file_bytes as f64
    };
    let rows = bytes(&replica);
    replica.wish(&[], &[]);
    let with_states = bytes(&replica);
    let kept =
        KeptStates { times: TimeRange::ALL, steps_ns: vec![3_600 * SECOND_NS], sets: vec![] };
    let id = replica.next_id();
    replica.store.propose(encode_close(id, 0, &kept)).unwrap();
    let costs = (100.0 * (with_states / rows - 1.0), 100.0 * bytes(&replica) / rows);
    println!("{:.3} bytes a value; per cent: {costs:.1?}", rows / (SERIES * ROWS) as f64);
    costs
}

fn are_below(limit: f64, (added, thin): (f64, f64)) -> bool {
    (0.5..limit).contains(&added) && thin < limit
}

#[test]
fn states_of_a_walk_by_whole_steps_take_about_6_per_cent() {
    let step = |random: &mut StdRng| *[-1.0, 0.0, 0.0, 0.0, 0.0, 1.0].choose(random).unwrap();
    assert!(are_below(6.5, costs(|random, value| (value + step(random)).clamp(0.0, 100.0))));
}

#[test]
fn states_of_a_walk_by_tenths_take_about_7_per_cent() {
    let step = |random: &mut StdRng| *[-1.0, 0.0, 0.0, 0.0, 0.0, 1.0].choose(random).unwrap();
    assert!(are_below(7.5, costs(|random, value| ((value * 10.0).round() + step(random)) / 10.0)));
}

#[test]
fn states_of_a_temperature_with_noise_take_about_2_per_cent() {
    assert!(are_below(
        2.5,
        costs(|random, _| f64::from(random.random_range(2_000..2_100)) / 100.0)
    ));
}
