//! `hyperloglog`: estimates of distinct counts, by the sketch that window states have.

use model::wire::{Decoded, Reader, Write, malformed};
use values::error::Result;
use window_states::Distinct;

use crate::aggregate::{State, aggregate, check_same, rollup};
use crate::encoding::Encoded;
use crate::function::Type::{Integer, Key, Number, Summary};
use crate::function::{Function, Parameter, accessor};

const SUMMARY: Parameter = ("hyperloglog", Summary("hyperloglog"));
/// A size is rounded up to a power of two, of which 16 is the least.
const REGISTERS_MIN: usize = 9;
const REGISTERS_MAX: usize = 1 << 18;
const USUAL_REGISTERS: usize = 1 << 15;
const REGISTER_BASE_MAX: u8 = 48;
const HLL4_MODE_MAX: u8 = 2;
const SIZE: &str = "the size of hyperloglog";

pub(crate) fn functions() -> Vec<Function> {
    vec![
        aggregate("hyperloglog", &[("size", Integer), ("value", Key)], SUMMARY.1, |state, row| {
            add(state, row.size(0, REGISTERS_MIN..=REGISTERS_MAX)?, row.text(1))
        }),
        aggregate("approx_count_distinct", &[("value", Key)], SUMMARY.1, |state, row| {
            add(state, USUAL_REGISTERS, row.text(0))
        }),
        rollup::<Distinct>("rollup", SUMMARY),
        accessor("distinct_count", SUMMARY, Integer, Distinct::estimate),
        accessor("stderror", SUMMARY, Number, |sketch: &Distinct| {
            1.04 / f64::from(sketch.registers_log2()).exp2().sqrt()
        }),
    ]
}

fn add(state: &mut Option<Distinct>, registers: usize, key: &str) -> Result<()> {
    let registers_log2 = registers.next_power_of_two().ilog2() as u8;
    let sketch = state.get_or_insert_with(|| Distinct::with_registers_log2(registers_log2));
    sketch.add_bytes(key.as_bytes());
    check_same(SIZE, sketch.registers_log2(), registers_log2)
}

impl State for Distinct {
    fn merge(&mut self, other: Self) -> Result<()> {
        check_same(SIZE, self.registers_log2(), other.registers_log2())?;
        Self::merge(self, &other);
        Ok(())
    }
}

impl Encoded for Distinct {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_bytes(&self.to_bytes());
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        // The library adds the seventh byte to each register of four bits, without a check.
        match reader.bytes()? {
            bytes @ [_, _, _, _, _, _, ..=REGISTER_BASE_MAX, ..=HLL4_MODE_MAX, ..] => {
                Self::from_bytes(bytes)
            }
            _ => malformed("its registers are out of range"),
        }
    }

    fn heap_bytes(&self) -> usize {
        self.size_bytes()
    }
}
