//! Divides many integers by one numeric, as in `n / 10.0`, without estimating the scale of each quotient.
//!
//! Invariant: a quotient has the digits and the scale that [`Short::over`] gives, and a sum those that
//! [`Short::plus`] gives of the quotients.

use super::short::{Short, power, product, quotient};

/// The most digits of a 64-bit integer in base 10,000.
const WEIGHTS_COUNT: usize = 5;

/// A divisor with the scales of its quotients.
#[derive(Debug)]
pub struct Divisor {
    size: u64,
    is_negative: bool,
    /// 2^64 over the size, rounded up. Multiplying by it takes the place of a division.
    inverse: u64,
    /// The size of dividends below which that is exact.
    inverse_limit: u64,
    /// The sizes of dividends at which the scale changes: their first digit exceeds that of the divisor.
    steps: [u64; WEIGHTS_COUNT],
    /// For the dividends below the first step, and from each step on.
    reciprocals: Vec<Reciprocal>,
}

/// The digits of one over the divisor at some scale, and the remainder of that division.
#[derive(Clone, Copy, Debug)]
struct Reciprocal {
    scale: i32,
    digits: u128,
    remainder: u64,
}

impl Divisor {
    /// Returns `None` for zero, and for a divisor with too many digits.
    pub fn new(divisor: Short) -> Option<Self> {
        let size = u64::try_from(divisor.digits.unsigned_abs()).ok()?;
        let first_step = divisor.first_digit(divisor.weight())? + 1;
        let step = |weight| first_step * 10_000_u128.pow(weight as u32);
        let steps = std::array::from_fn(|weight| u64::try_from(step(weight)).unwrap_or(u64::MAX));
        let reciprocal = |least: u64| {
            let scale = Short::signed(least.into(), false, 0)?.over(divisor)?.scale;
            let one = power(scale + divisor.scale)?;
            let (digits, remainder) = (one / u128::from(size), (one % u128::from(size)) as u64);
            Some(Reciprocal { scale, digits, remainder })
        };
        let reciprocals: Vec<_> = [0].into_iter().chain(steps).map_while(reciprocal).collect();
        let is_negative = divisor.digits < 0;
        if reciprocals.is_empty() {
            return None;
        }
        // The error of the inverse is below the size, and must stay below 2^64 in the product.
        let inverse = (u64::MAX / size).saturating_add(1);
        let inverse_limit = u64::MAX / size / size;
        Some(Self { size, is_negative, inverse, inverse_limit, steps, reciprocals })
    }

    /// Returns `None` unless the dividend is an integer of 64 bits, and its quotient is short.
    #[inline]
    pub fn divide(&self, dividend: Short) -> Option<Short> {
        let integer = i64::try_from(dividend.digits).ok().filter(|_| dividend.scale == 0)?;
        let size = integer.unsigned_abs();
        let reciprocal = self.reciprocals.get(self.step_of(size))?;
        let scaled = u128::from(size) * u128::from(reciprocal.remainder);
        let rest = match scaled {
            0 => 0,
            _ => quotient(scaled + u128::from(self.size / 2), self.size.into())?.cast_signed(),
        };
        self.combine(reciprocal, integer.into(), if integer < 0 { -rest } else { rest })
    }

    /// Returns whether no quotient of a 64-bit integer is rounded, as with 10.0 and unlike 3.0.
    pub fn is_exact(&self) -> bool {
        self.reciprocals.get(WEIGHTS_COUNT).is_some_and(|coarsest| coarsest.remainder == 0)
    }

    /// Adds the quotients of integers. Returns `None` if there is no integer, or the sum is not short.
    ///
    /// A quotient is the integer times the digits of a reciprocal, plus a *rest*: the integer times
    /// the remainder, over the divisor and rounded. So integers and rests can be added first.
    pub fn sum_quotients(&self, integers: &[i64]) -> Option<Short> {
        let quotient_of = |integer: i64| self.divide(Short::new(integer.into(), 0)?);
        if let [integer] = integers {
            return quotient_of(*integer);
        }
        let (mut total, mut least, mut greatest) = (0, u64::MAX, 0);
        for integer in integers {
            total += i128::from(*integer);
            least = least.min(integer.unsigned_abs());
            greatest = greatest.max(integer.unsigned_abs());
        }
        let steps = self.step_of(least)..=self.step_of(greatest);
        let reciprocals = self.reciprocals.get(steps.clone())?;
        // A quotient that is exact at the least scale is so at the greatest, which the sum has.
        if reciprocals.last()?.remainder == 0 {
            return self.combine(&reciprocals[0], total, 0);
        }
        if greatest >= self.inverse_limit.min(i64::MAX.cast_unsigned() / integers.len() as u64) {
            return integers.iter().try_fold(Short::default(), |sum, n| sum.plus(quotient_of(*n)?));
        }
        let sums = self.sum_by_step(integers);
        let mut parts = reciprocals.iter().zip(&sums[steps]);
        parts.try_fold(Short::default(), |sum, (reciprocal, &(total, rest))| {
            sum.plus(self.combine(reciprocal, total.into(), rest.into())?)
        })
    }

    /// Adds integers and their rests for each reciprocal. The sizes are below `inverse_limit`, and
    /// their sum fits into 63 bits. No rest is larger than its integer.
    fn sum_by_step(&self, integers: &[i64]) -> [(i64, i64); WEIGHTS_COUNT + 1] {
        let remainders: [u64; WEIGHTS_COUNT + 1] =
            std::array::from_fn(|step| self.reciprocals.get(step).map_or(0, |one| one.remainder));
        let mut sums = [(0, 0); WEIGHTS_COUNT + 1];
        for &integer in integers {
            let (size, step) = (integer.unsigned_abs(), self.step_of(integer.unsigned_abs()));
            let scaled = size * remainders[step] + self.size / 2;
            let rest = ((u128::from(scaled) * u128::from(self.inverse)) >> u64::BITS) as i64;
            sums[step].0 += integer;
            sums[step].1 += if integer < 0 { -rest } else { rest };
        }
        sums
    }

    /// Returns the number of the reciprocal for dividends of a size.
    #[inline]
    fn step_of(&self, size: u64) -> usize {
        self.steps.iter().filter(|step| size >= **step).count()
    }

    /// Returns the sum of quotients with one reciprocal, from the sums of their integers and rests.
    #[inline]
    fn combine(&self, reciprocal: &Reciprocal, total: i128, rest: i128) -> Option<Short> {
        let digits = product(total, reciprocal.digits.cast_signed())?.checked_add(rest)?;
        let sum = Short::new(digits, reciprocal.scale)?;
        Some(if self.is_negative { sum.negated() } else { sum })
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
    fn sums_are_those_of_the_quotients() {
        let mut random = StdRng::seed_from_u64(2);
        for text in ["10.0", "60.0", "-3", "0.001", "9999", "1024.00", "-0.25", "86400000"] {
            let by = Short::parse(text).unwrap();
            let divisor = Divisor::new(by).unwrap();
            for turn in 0..2_000 {
                let mut draw =
                    |_| random.random::<i64>() >> random.random_range(turn % 48 + 16..64);
                let integers: Vec<i64> = (0..=turn % 7).map(&mut draw).collect();
                let expected = integers.iter().try_fold(Short::default(), |sum, integer| {
                    sum.plus(Short::new((*integer).into(), 0)?.over(by)?)
                });
                let Some(expected) = expected else { continue };
                let found = divisor.sum_quotients(&integers).unwrap();
                assert_eq!((found.digits, found.scale), (expected.digits, expected.scale));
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
