//! Trigonometric functions in degrees: exact where the result is, as `sind(30)` is half.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::ScalarUDF;

use crate::functions::by_row::{Definition, Make, Row, Takes, function};
use values::error::{Error, Result};

static ALL: [Definition; 8] = [
    of_one("sind", |row| of_angle(row, sine)),
    of_one("cosd", |row| of_angle(row, cosine)),
    of_one("tand", |row| of_angle(row, |angle| sine(angle) / (cosine(angle) + 0.0))),
    of_one("cotd", |row| of_angle(row, |angle| cosine(angle) / sine(angle))),
    of_one("asind", |row| of_ratio(row, arc_sine)),
    of_one("acosd", |row| of_ratio(row, |ratio| 90.0 - arc_sine(ratio))),
    of_one("atand", |row| Ok(Some(arc_tangent(row.number(0), 1.0)))),
    Definition {
        name: "atan2d",
        takes: Takes::Types(&[DataType::Float64, DataType::Float64], 2),
        make: Make::Double(|row| Ok(Some(arc_tangent(row.number(0), row.number(1))))),
    },
];

pub(super) fn scalar() -> impl Iterator<Item = Arc<ScalarUDF>> {
    ALL.iter().map(function)
}

const fn of_one(name: &'static str, make: fn(&Row<'_>) -> Result<Option<f64>>) -> Definition {
    Definition { name, takes: Takes::Types(&[DataType::Float64], 1), make: Make::Double(make) }
}

fn of_angle(row: &Row<'_>, compute: fn(f64) -> f64) -> Result<Option<f64>> {
    let angle = row.number(0);
    if angle.is_infinite() {
        return Err(Error::new("22003", "input is out of range"));
    }
    // Adding zero takes the sign off -0.
    Ok(Some(compute(angle % 360.0) + 0.0))
}

fn of_ratio(row: &Row<'_>, compute: fn(f64) -> f64) -> Result<Option<f64>> {
    let ratio = row.number(0);
    if ratio.abs() > 1.0 {
        return Err(Error::new("22003", "input is out of range"));
    }
    Ok(Some(compute(ratio)))
}

/// The sine of an angle between -360 and 360.
fn sine(angle: f64) -> f64 {
    if angle < 0.0 {
        return -sine(-angle);
    }
    match angle {
        _ if angle > 180.0 => -sine(360.0 - angle),
        _ if angle > 90.0 => sine(180.0 - angle),
        // In proportion to angles whose sine is known.
        _ if angle <= 30.0 => angle.to_radians().sin() / 30_f64.to_radians().sin() / 2.0,
        _ => {
            let from_one = 1.0 - (90.0 - angle).to_radians().cos();
            1.0 - from_one / (1.0 - 60_f64.to_radians().cos()) / 2.0
        }
    }
}

fn cosine(angle: f64) -> f64 {
    sine(90.0 - angle.abs())
}

fn arc_sine(ratio: f64) -> f64 {
    if ratio < 0.0 {
        return -arc_sine(-ratio);
    }
    if ratio <= 0.5 {
        ratio.asin() / 0.5_f64.asin() * 30.0
    } else {
        90.0 - ratio.acos() / 0.5_f64.acos() * 60.0
    }
}

fn arc_tangent(y: f64, x: f64) -> f64 {
    y.atan2(x) / 1_f64.atan() * 45.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn angles_whose_values_are_known_are_exact() {
        for (angle, expected) in
            [(0.0, 0.0), (30.0, 0.5), (90.0, 1.0), (150.0, 0.5), (-30.0, -0.5), (330.0, -0.5)]
        {
            assert_eq!(sine(angle), expected, "{angle}");
        }
        for (angle, expected) in
            [(0.0, 1.0), (60.0, 0.5), (90.0, 0.0), (120.0, -0.5), (270.0, 0.0), (300.0, 0.5)]
        {
            assert_eq!(cosine(angle), expected, "{angle}");
        }
        assert_eq!((arc_sine(0.5), arc_sine(-1.0), arc_tangent(1.0, 1.0)), (30.0, -90.0, 45.0));
    }
}
