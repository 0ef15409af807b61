//! Comparisons of a field with a literal, as storage tests them.
//!
//! Invariant: every row that satisfies the comparison passes the test. Others may pass too: the filter stays
//! above the scan.

use cluster::{Comparison, Number};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use model::ValueType;

/// Doubles hold every integer below this one, 2^53.
const EXACT_INTEGERS: f64 = 9_007_199_254_740_992.0;
/// The digits of the longest 64-bit integer.
const INTEGER_DIGITS: i16 = 20;

/// Returns the test for `field op literal`.
pub(crate) fn compared(
    field: ValueType,
    op: Operator,
    literal: &ScalarValue,
) -> Option<(Comparison, Number)> {
    let number = match (literal, field) {
        (ScalarValue::Int64(Some(number)), ValueType::I64) => Number::I64(*number),
        (ScalarValue::UInt64(Some(number)), ValueType::U64) => Number::U64(*number),
        (ScalarValue::Float64(Some(number)), ValueType::F64) if !number.is_nan() => {
            Number::F64(number.to_bits())
        }
        _ => return None,
    };
    Some((comparison(op)?, number))
}

/// Returns the test for `CAST(field AS cast) op literal` on an integer field: `n > 90.5` becomes `n > 90`, and
/// `n < 90.5` becomes `n < 91`.
pub(super) fn compared_after_cast(
    (field, cast): (ValueType, &DataType),
    op: Operator,
    literal: &ScalarValue,
) -> Option<(Comparison, Number)> {
    if *cast != literal.data_type() {
        return None;
    }
    let comparison = comparison(op)?;
    let (floor, ceiling) = nearest_integers(literal)?;
    let bound = match comparison {
        Comparison::Eq | Comparison::Gt | Comparison::LtEq => floor,
        Comparison::GtEq | Comparison::Lt => ceiling,
    };
    let number = match field {
        ValueType::I64 => Number::I64(bound.try_into().ok()?),
        ValueType::U64 => Number::U64(bound.try_into().ok()?),
        ValueType::F64 | ValueType::Bool | ValueType::Str => return None,
    };
    Some((comparison, number))
}

/// Returns the floor and the ceiling of a literal; `None` if a cast to its type can fail, or can round an integer
/// to the literal.
fn nearest_integers(literal: &ScalarValue) -> Option<(i128, i128)> {
    match *literal {
        ScalarValue::Float64(Some(number)) => {
            // Arrow orders -0 before 0.
            let is_negative_zero = number == 0.0 && number.is_sign_negative();
            (number.abs() < EXACT_INTEGERS && !is_negative_zero)
                .then(|| (number.floor() as i128, number.ceil() as i128))
        }
        ScalarValue::Decimal128(Some(number), precision, scale)
            if i16::from(precision) - i16::from(scale) >= INTEGER_DIGITS =>
        {
            let one = 10_i128.checked_pow(scale.try_into().ok()?)?;
            let floor = number.div_euclid(one);
            Some((floor, floor + i128::from(number % one != 0)))
        }
        _ => None,
    }
}

fn comparison(op: Operator) -> Option<Comparison> {
    Some(match op {
        Operator::Eq => Comparison::Eq,
        Operator::Lt => Comparison::Lt,
        Operator::LtEq => Comparison::LtEq,
        Operator::Gt => Comparison::Gt,
        Operator::GtEq => Comparison::GtEq,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use std::cmp::Ordering;

    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;

    fn holds(comparison: Comparison, order: Ordering) -> bool {
        match comparison {
            Comparison::Eq => order.is_eq(),
            Comparison::Lt => order.is_lt(),
            Comparison::LtEq => order.is_le(),
            Comparison::Gt => order.is_gt(),
            Comparison::GtEq => order.is_ge(),
        }
    }

    #[test]
    fn integer_tests_agree_with_the_comparison_after_the_cast() {
        let mut random = StdRng::seed_from_u64(2);
        let operators = [Operator::Eq, Operator::Lt, Operator::LtEq, Operator::Gt, Operator::GtEq];
        let mut pushed = 0;
        for _ in 0..20_000 {
            let around = [0_i64, 90, -90, 1 << 53, -(1 << 53), 1 << 62][random.random_range(0..6)];
            let value = around + random.random_range(-3..=3_i64);
            let tenths = i128::from(around) * 10 + random.random_range(-30..=30_i128);
            let literal = match random.random_range(0..10) {
                0 => ScalarValue::from([-0.0, f64::NAN, f64::INFINITY][random.random_range(0..3)]),
                1..5 => ScalarValue::Decimal128(Some(tenths), 21, 1),
                _ => ScalarValue::from(tenths as f64 / 10.0),
            };
            let (op, cast) = (operators[random.random_range(0..5)], literal.data_type());
            let field =
                if value < 0 || random.random_bool(0.5) { ValueType::I64 } else { ValueType::U64 };
            let Some((test, number)) = compared_after_cast((field, &cast), op, &literal) else {
                continue;
            };
            pushed += 1;
            assert_eq!(number.value_type(), field);
            let bound: i128 = number.to_string().parse().unwrap();
            let passes = holds(test, i128::from(value).cmp(&bound));
            let order = ScalarValue::from(value).cast_to(&cast).unwrap().partial_cmp(&literal);
            let expected = holds(comparison(op).unwrap(), order.unwrap());
            assert!(passes == expected || (passes && op == Operator::Eq), "{value} {op} {literal}");
        }
        assert!(pushed > 10_000, "{pushed}");
    }

    #[test]
    fn a_cast_that_can_fail_is_not_pushed_down() {
        let literal = ScalarValue::Decimal128(Some(15), 3, 1);
        let cast = (ValueType::I64, &literal.data_type());
        assert_eq!(compared_after_cast(cast, Operator::Gt, &literal), None);
    }
}
