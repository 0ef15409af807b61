//! Decimal floats as integers: where multiplying by a power of ten and back gives the same bits for every value.
//! The idea is that of ALP (Afroozeh, Kuffo, Boncz, 2023).

use model::wire::{Decoded, Reader, malformed};

const POWERS: [f64; 7] = [1.0, 10.0, 100.0, 1_000.0, 10_000.0, 100_000.0, 1_000_000.0];
/// Adding 1.5 · 2^52 to a float below [`BOUND`] rounds it, and leaves the integer in the low bits.
const ROUNDER: f64 = 6_755_399_441_055_744.0;
const BOUND: f64 = 2_251_799_813_685_248.0;
/// Values that are checked at once, without a branch.
const CHECKED_VALUES: usize = 64;

/// Finds the smallest exponent under which every value is a whole number that comes back exactly.
pub fn decimals(values: &[f64]) -> Option<(u8, Vec<i64>)> {
    let fits = |power: f64| {
        let misfit = move |value: &f64| {
            let whole = (value * power + ROUNDER) - ROUNDER;
            let back = if power == 1.0 { whole } else { whole / power };
            (back.to_bits() ^ value.to_bits()) | if whole.abs() < BOUND { 0 } else { u64::MAX }
        };
        values.chunks(CHECKED_VALUES).all(|some| some.iter().map(misfit).fold(0, |a, b| a | b) == 0)
    };
    let (exponent, power) = (0_u8..).zip(POWERS).find(|(_, power)| fits(*power))?;
    let bits = |value: &f64| (value * power + ROUNDER).to_bits().wrapping_sub(ROUNDER.to_bits());
    Some((exponent, values.iter().map(|value| bits(value).cast_signed()).collect()))
}

/// Returns the values that [`decimals`] made these numbers of.
///
/// # Errors
/// An exponent that it never returns.
pub fn from_decimals(exponent: u8, numbers: &[i64]) -> Decoded<Vec<f64>> {
    Ok(shifted(numbers.to_vec(), take_power(&mut Reader::new(&[exponent]))?))
}

/// Takes an exponent, and returns ten to its power.
pub(crate) fn take_power(reader: &mut Reader<'_>) -> Decoded<f64> {
    let exponent = reader.u8()?;
    match POWERS.get(usize::from(exponent)) {
        Some(power) => Ok(*power),
        None => malformed(format!("exponent {exponent}")),
    }
}

/// Divides numbers by a power of ten, in their own memory.
pub(crate) fn shifted(numbers: Vec<i64>, power: f64) -> Vec<f64> {
    if power == 1.0 {
        return numbers.into_iter().map(|number| number as f64).collect();
    }
    numbers.into_iter().map(|number| number as f64 / power).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_values_that_come_back_exactly_are_decimals() {
        assert_eq!(decimals(&[-3.0, 0.0, BOUND - 1.0]), Some((0, vec![-3, 0, (1 << 51) - 1])));
        assert_eq!(decimals(&[1.0 - BOUND]), Some((0, vec![1 - (1 << 51)])));
        let late = [vec![1.0; 100], vec![-0.25]].concat();
        let (exponent, numbers) = decimals(&late).unwrap();
        assert_eq!((exponent, from_decimals(exponent, &numbers).unwrap()), (2, late));
        for odd in [f64::NAN, f64::INFINITY, -0.0, 1e-7, BOUND, -BOUND, 0.1 + 0.2] {
            assert_eq!(decimals(&[1.0, odd]), None, "{odd}");
        }
    }
}
