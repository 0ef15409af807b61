//! `hashtext` and its like, with which programs make the keys of advisory locks and spread rows.
//!
//! The values are those of PostgreSQL on little-endian machines: a variant of Bob Jenkins' hash `lookup3`.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::ScalarUDF;

use crate::functions::by_row::{Definition, Make, Takes, function};

static ALL: [Definition; 3] = [
    Definition {
        name: "hashint8",
        takes: Takes::Types(&[DataType::Int64], 1),
        make: Make::Integer(|row| Ok(row.whole(0).map(hash_of_integer))),
    },
    Definition {
        name: "hashtext",
        takes: Takes::Texts(1, 1),
        make: Make::Integer(|row| Ok(Some(hash(row.text(0).as_bytes(), 0) as i32))),
    },
    Definition {
        name: "hashtextextended",
        takes: Takes::Types(&[DataType::Utf8, DataType::Int64], 2),
        make: Make::BigInt(|row| {
            let seed = row.whole(1).unwrap_or_default().cast_unsigned();
            Ok(Some(hash(row.text(0).as_bytes(), seed).cast_signed()))
        }),
    },
];

pub(super) fn scalar() -> impl Iterator<Item = Arc<ScalarUDF>> {
    ALL.iter().map(function)
}

/// A number has the same hash in each type of integer that holds it.
fn hash_of_integer(number: i64) -> i32 {
    let folded = (number ^ (number >> 32) ^ (number >> 63)) as u32;
    hash(&folded.to_le_bytes(), 0) as i32
}

type State = [u32; 3];

fn hash(bytes: &[u8], seed: u64) -> u64 {
    let mut state = [0x9e37_79b9_u32.wrapping_add(bytes.len() as u32).wrapping_add(3_923_095); 3];
    if seed != 0 {
        add(&mut state, [(seed >> 32) as u32, seed as u32, 0]);
        mix(&mut state);
    }
    let (blocks, rest) = bytes.as_chunks::<12>();
    for block in blocks {
        add(&mut state, words(block));
        mix(&mut state);
    }
    let mut last = [0; 12];
    last[..rest.len()].copy_from_slice(rest);
    let [a, b, c] = words(&last);
    // The lowest byte of the third word is reserved.
    add(&mut state, [a, b, c << 8]);
    finish(&mut state);
    (u64::from(state[1]) << 32) | u64::from(state[2])
}

fn words(block: &[u8; 12]) -> State {
    let (words, _) = block.as_chunks::<4>();
    [0, 1, 2].map(|at| u32::from_le_bytes(words[at]))
}

fn add(state: &mut State, words: State) {
    for (sum, word) in state.iter_mut().zip(words) {
        *sum = sum.wrapping_add(word);
    }
}

fn mix(state: &mut State) {
    for (round, bits) in [4, 6, 8, 16, 19, 4].into_iter().enumerate() {
        let (this, next, previous) = (round % 3, (round + 1) % 3, (round + 2) % 3);
        state[this] = state[this].wrapping_sub(state[previous]) ^ state[previous].rotate_left(bits);
        state[previous] = state[previous].wrapping_add(state[next]);
    }
}

fn finish(state: &mut State) {
    for (round, bits) in [14, 11, 25, 16, 4, 14, 24].into_iter().enumerate() {
        let (this, previous) = ((round + 2) % 3, state[(round + 1) % 3]);
        state[this] = (state[this] ^ previous).wrapping_sub(previous.rotate_left(bits));
    }
}
