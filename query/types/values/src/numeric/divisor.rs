//! Divides many integers by one numeric, as in `n / 10.0`, without estimating the scale of each quotient.
//!
//! Invariant: a quotient has the digits and the scale that [`Short::over`] gives.

use super::short::{Short, power, quotient};

/// The most digits of a 64-bit integer in base 10,000.
const WEIGHTS_COUNT: usize = 5;

/// A divisor with the scales of its quotients.
#[derive(Debug)]
pub struct Divisor {
    size: u128,
    is_negative: bool,
    /// The sizes of dividends at which the scale changes: their first digit exceeds that of the divisor.
    steps: [u128; WEIGHTS_COUNT],
    /// For the dividends below the first step, and from each step on.
    reciprocals: Vec<Reciprocal>,
}

/// The digits of one over the divisor at some scale, and the remainder of that division.
#[derive(Clone, Copy, Debug)]
struct Reciprocal {
    scale: i32,
    digits: u128,
    remainder: u128,
}

impl Divisor {
    /// Returns `None` for zero, and for a divisor with too many digits.
    pub fn new(divisor: Short) -> Option<Self> {
        let size = u128::from(u64::try_from(divisor.digits.unsigned_abs()).ok()?);
        let first_step = divisor.first_digit(divisor.weight())? + 1;
        let steps = std::array::from_fn(|weight| first_step * 10_000_u128.pow(weight as u32));
        let reciprocal = |least: u128| {
            let scale = Short::signed(least, false, 0)?.over(divisor)?.scale;
            let one = power(scale + divisor.scale)?;
            Some(Reciprocal { scale, digits: one / size, remainder: one % size })
        };
        let reciprocals: Vec<_> = [0].into_iter().chain(steps).map_while(reciprocal).collect();
        let is_negative = divisor.digits < 0;
        (!reciprocals.is_empty()).then_some(Self { size, is_negative, steps, reciprocals })
    }

    /// Returns `None` unless the dividend is an integer of 64 bits, and its quotient is short.
    #[inline]
    pub fn divide(&self, dividend: Short) -> Option<Short> {
        let integer = i64::try_from(dividend.digits).ok().filter(|_| dividend.scale == 0)?;
        let size = u128::from(integer.unsigned_abs());
        let step = self.steps.iter().filter(|step| size >= **step).count();
        let Reciprocal { scale, digits, remainder } = *self.reciprocals.get(step)?;
        let rounded = match remainder {
            0 => 0,
            _ => quotient(size * remainder + self.size / 2, self.size)?,
        };
        let size = size.checked_mul(digits)?.checked_add(rounded)?;
        Short::signed(size, (integer < 0) != self.is_negative, scale)
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;

    #[test]
    fn quotients_are_those_of_a_plain_division() {
        let mut random = StdRng::seed_from_u64(1);
        let divisors =
            ["10.0", "60.0", "-3", "0.001", "9999", "10000", "1024.00", "3.14159", "86400000"];
        for text in divisors {
            let by = Short::parse(text).unwrap();
            let divisor = Divisor::new(by).unwrap();
            let steps = divisor.steps.into_iter().filter_map(|step| i64::try_from(step).ok());
            let edges =
                steps.flat_map(|step| [step - 1, step, -step]).chain([0, i64::MIN, i64::MAX]);
            let drawn = (0..2_000).map(|turn| random.random::<i64>() >> (turn % 64));
            for integer in edges.chain(drawn) {
                let dividend = Short::new(integer.into(), 0).unwrap();
                let parts = |value: Option<Short>| value.map(|value| (value.digits, value.scale));
                let (found, expected) = (divisor.divide(dividend), dividend.over(by));
                assert_eq!(parts(found), parts(expected), "{integer} / {text}");
            }
        }
    }

    #[test]
    fn zero_is_no_divisor_and_a_fraction_no_dividend() {
        let short = |text| Short::parse(text).unwrap();
        assert!(Divisor::new(short("0.0")).is_none());
        assert!(Divisor::new(short("2")).unwrap().divide(short("1.5")).is_none());
    }
}
