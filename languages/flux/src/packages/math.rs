//! The packages `math` and `bitwise`, with the special cases of Go's functions.

use std::f64::consts;

use crate::arguments::{Arguments, Builtin, builtin};
use crate::error::{Result, over_limit};
use crate::value::Value;

/// The time of a Bessel function grows with its order.
const BESSEL_ORDER_MAX: u64 = 1_000_000;
/// Beyond this, `erfc` is 0.
const ERROR_FUNCTION_END: f64 = 28.0;

pub(super) const FUNCTIONS: &[Builtin] = &[
    builtin("abs", "x", |call| one(call, f64::abs)),
    builtin("round", "x", |call| one(call, f64::round)),
    builtin("floor", "x", |call| one(call, f64::floor)),
    builtin("ceil", "x", |call| one(call, f64::ceil)),
    builtin("trunc", "x", |call| one(call, f64::trunc)),
    builtin("sqrt", "x", |call| one(call, f64::sqrt)),
    builtin("cbrt", "x", |call| one(call, f64::cbrt)),
    builtin("exp", "x", |call| one(call, f64::exp)),
    builtin("exp2", "x", |call| one(call, f64::exp2)),
    builtin("log10", "x", |call| one(call, f64::log10)),
    builtin("log2", "x", |call| one(call, f64::log2)),
    builtin("sin", "x", |call| one(call, f64::sin)),
    builtin("cos", "x", |call| one(call, f64::cos)),
    builtin("tan", "x", |call| one(call, f64::tan)),
    builtin("asin", "x", |call| one(call, f64::asin)),
    builtin("acos", "x", |call| one(call, f64::acos)),
    builtin("atan", "x", |call| one(call, f64::atan)),
    builtin("sinh", "x", |call| one(call, f64::sinh)),
    builtin("cosh", "x", |call| one(call, f64::cosh)),
    builtin("tanh", "x", |call| one(call, f64::tanh)),
    builtin("asinh", "x", |call| one(call, libm::asinh)),
    builtin("acosh", "x", |call| one(call, libm::acosh)),
    builtin("atanh", "x", |call| one(call, libm::atanh)),
    builtin("expm1", "x", |call| one(call, libm::expm1)),
    builtin("log1p", "x", |call| one(call, libm::log1p)),
    builtin("erf", "x", |call| one(call, libm::erf)),
    builtin("erfc", "x", |call| one(call, libm::erfc)),
    builtin("j0", "x", |call| one(call, libm::j0)),
    builtin("j1", "x", |call| one(call, libm::j1)),
    builtin("y0", "x", |call| one(call, libm::y0)),
    builtin("y1", "x", |call| one(call, libm::y1)),
    builtin("log", "x", |call| one(call, f64::ln)),
    builtin("gamma", "x", |call| one(call, libm::tgamma)),
    builtin("roundtoeven", "x", |call| one(call, f64::round_ties_even)),
    builtin("erfcinv", "x", |call| one(call, inverse_erfc)),
    builtin("erfinv", "x", |call| {
        one(call, |x| {
            if x.abs() < 0.5 {
                solve(|y| libm::erf(y) >= x.abs())
            } else {
                inverse_erfc(1.0 - x.abs())
            }
            .copysign(x)
        })
    }),
    builtin("logb", "x", |call| {
        one(call, |x| if x.is_finite() && x != 0.0 { libm::ilogb(x).into() } else { x.abs().ln() })
    }),
    builtin("pow", "x y", |call| two(call, f64::powf)),
    builtin("atan2", "y x", |call| two(call, f64::atan2)),
    builtin("copysign", "x y", |call| two(call, f64::copysign)),
    builtin("dim", "x y", |call| two(call, |x, y| if x - y <= 0.0 { 0.0 } else { x - y })),
    builtin("hypot", "p q", |call| two(call, f64::hypot)),
    builtin("mMax", "x y", |call| two(call, greater)),
    builtin("mMin", "x y", |call| two(call, |x, y| -greater(-x, -y))),
    builtin("mod", "x y", |call| two(call, |x, y| x % y)),
    builtin("nextafter", "x y", |call| two(call, libm::nextafter)),
    builtin("remainder", "x y", |call| two(call, libm::remainder)),
    builtin("jn", "n x", |call| bessel(call, libm::jn)),
    builtin("yn", "n x", |call| bessel(call, libm::yn)),
    builtin("NaN", "", |_| Ok(Value::Float(f64::NAN))),
    builtin("mInf", "sign", |call| {
        Ok(Value::Float(f64::INFINITY.copysign(call.get::<i64>("sign")? as f64)))
    }),
    builtin("isNaN", "f", |call| {
        Ok(float(call, "f")?.map_or(Value::Null, |value| Value::Bool(value.is_nan())))
    }),
    builtin("isInf", "f sign", |call| {
        let sign = call.get::<i64>("sign")? as f64;
        Ok(float(call, "f")?.map_or(Value::Null, |value| {
            Value::Bool(value.is_infinite() && value.signum() * sign >= 0.0)
        }))
    }),
    builtin("signbit", "x", |call| Ok(Value::Bool(call.get::<f64>("x")?.is_sign_negative()))),
    builtin("float64bits", "f", |call| Ok(Value::UInt(call.get::<f64>("f")?.to_bits()))),
    builtin("float64frombits", "b", |call| Ok(Value::Float(f64::from_bits(call.get("b")?)))),
    builtin("ilogb", "x", |call| {
        call.get("x")
            .map(|x: f64| Value::Int(if x.is_nan() { i32::MAX } else { libm::ilogb(x) }.into()))
    }),
    builtin("pow10", "n", |call| {
        Ok(format!("1e{}", call.get::<i64>("n")?).parse::<f64>().ok().into())
    }),
    builtin("ldexp", "frac exp", |call| {
        let exponent = call.get::<i64>("exp")?.clamp(i16::MIN.into(), i16::MAX.into());
        Ok(Value::Float(libm::ldexp(call.get("frac")?, exponent as i32)))
    }),
    builtin("frexp", "f", |call| {
        let (fraction, exponent) = libm::frexp(call.get("f")?);
        Ok(Value::record([("frac", Value::Float(fraction)), ("exp", Value::Int(exponent.into()))]))
    }),
    builtin("lgamma", "x", |call| {
        let (logarithm, sign) = libm::lgamma_r(call.get("x")?);
        Ok(Value::record([("lgamma", Value::Float(logarithm)), ("sign", Value::Int(sign.into()))]))
    }),
    builtin("modf", "f", |call| {
        call.get("f").map(|x: f64| {
            Value::record([("int", Value::Float(x.trunc())), ("frac", Value::Float(x.fract()))])
        })
    }),
    builtin("sincos", "x", |call| {
        call.get("x").map(|x: f64| {
            Value::record([("sin", Value::Float(x.sin())), ("cos", Value::Float(x.cos()))])
        })
    }),
];

pub(super) const BITWISE: &[Builtin] = &[
    builtin("sand", "a b", |call| bits(call, |a, b| a & b)),
    builtin("sor", "a b", |call| bits(call, |a, b| a | b)),
    builtin("sxor", "a b", |call| bits(call, |a, b| a ^ b)),
    builtin("sclear", "a b", |call| bits(call, |a, b| a & !b)),
    builtin("slshift", "a b", |call| bits(call, |a, b| a << b.clamp(0, 64))),
    builtin("srshift", "a b", |call| bits(call, |a, b| a >> b.clamp(0, 64))),
    builtin("snot", "a", |call| bits(call, |a, _| !a)),
    builtin("uand", "a b", |call| bits(call, |a, b| a & b)),
    builtin("uor", "a b", |call| bits(call, |a, b| a | b)),
    builtin("uxor", "a b", |call| bits(call, |a, b| a ^ b)),
    builtin("uclear", "a b", |call| bits(call, |a, b| a & !b)),
    builtin("ulshift", "a b", |call| bits(call, |a, b| a << b.clamp(0, 64))),
    builtin("urshift", "a b", |call| bits(call, |a, b| a >> b.clamp(0, 64))),
    builtin("unot", "a", |call| bits(call, |a, _| !a)),
];

pub(super) fn constant(name: &str) -> Option<Value> {
    Some(Value::Float(match name {
        "pi" => consts::PI,
        "e" => consts::E,
        "phi" => consts::GOLDEN_RATIO,
        "sqrt2" => consts::SQRT_2,
        "sqrte" => 1.648_721_270_700_128_2,
        "sqrtpi" => 1.772_453_850_905_516,
        "sqrtphi" => 1.272_019_649_514_069,
        "ln2" => consts::LN_2,
        "log2e" => consts::LOG2_E,
        "ln10" => consts::LN_10,
        "log10e" => consts::LOG10_E,
        "maxfloat" => f64::MAX,
        "smallestNonzeroFloat" => f64::from_bits(1),
        "maxint" => return Some(Value::Int(i64::MAX)),
        "minint" => return Some(Value::Int(i64::MIN)),
        "maxuint" => return Some(Value::UInt(u64::MAX)),
        _ => return None,
    }))
}

fn float(call: &Arguments<'_>, name: &str) -> Result<Option<f64>> {
    match call.find(name) {
        Some(Value::Null) => Ok(None),
        Some(Value::Float(value)) => Ok(Some(*value)),
        _ => call.get(name).map(Some),
    }
}

fn one(call: &Arguments<'_>, compute: fn(f64) -> f64) -> Result<Value> {
    Ok(float(call, "x")?.map(compute).into())
}

fn two(call: &Arguments<'_>, compute: fn(f64, f64) -> f64) -> Result<Value> {
    let (first, second) = call.builtin.parameters.split_once(' ').unwrap_or_default();
    Ok(float(call, first)?.zip(float(call, second)?).map(|(a, b)| compute(a, b)).into())
}

fn greater(x: f64, y: f64) -> f64 {
    if x.max(y) == f64::INFINITY { f64::INFINITY } else { libm::fmaximum(x, y) }
}

fn bessel(call: &Arguments<'_>, compute: fn(i32, f64) -> f64) -> Result<Value> {
    let order: i64 = call.get("n")?;
    if order.unsigned_abs() > BESSEL_ORDER_MAX {
        return over_limit(format!("n is beyond {BESSEL_ORDER_MAX}"));
    }
    call.ctx.meter.work(order.unsigned_abs() as usize)?;
    Ok(float(call, "x")?.map(|x| compute(order as i32, x)).into())
}

fn inverse_erfc(x: f64) -> f64 {
    match x {
        0.0 => f64::INFINITY,
        0.0..=1.0 => solve(|y| libm::erfc(y) <= x),
        1.0..=2.0 => -inverse_erfc(2.0 - x),
        _ => f64::NAN,
    }
}

/// Finds the least argument of an error function that is large enough, by bisecting its bits.
fn solve(is_enough: impl Fn(f64) -> bool) -> f64 {
    let (mut low, mut high) = (0, ERROR_FUNCTION_END.to_bits());
    while low < high {
        let middle = u64::midpoint(low, high);
        if is_enough(f64::from_bits(middle)) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    f64::from_bits(low)
}

/// The first letter of the function's name tells whether its integers are signed.
fn bits(call: &Arguments<'_>, compute: fn(i128, i128) -> i128) -> Result<Value> {
    let is_signed = call.builtin.name.starts_with('s');
    let read = |name| {
        if is_signed {
            call.get::<i64>(name).map(i128::from)
        } else {
            call.get::<u64>(name).map(i128::from)
        }
    };
    let result = compute(read("a")?, if call.builtin.parameters == "a" { 0 } else { read("b")? });
    Ok(if is_signed { Value::Int(result as i64) } else { Value::UInt(result as u64) })
}
