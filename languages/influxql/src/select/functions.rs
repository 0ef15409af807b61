//! The functions that work on many points: their names, their constant arguments and their types.

use super::fold::Fold;
use super::forecast::Forecast;
use super::indicators::{Indicator, IndicatorKind, Warmup};
use super::reduce::Reducer;
use super::transform::Transform;
use crate::error::{Result, invalid};
use crate::expression::{Call, DataType, Expr};
use crate::time::{SECOND, format_duration};

#[derive(Clone, Copy, Debug)]
pub(super) enum Function {
    Fold(Fold),
    Mean,
    Spread,
    Reduce(Reducer),
    Integral { unit: i64 },
    Transform(Transform),
    Forecast(Forecast),
}

impl Function {
    /// Checks a call's name, the number of its arguments, and all of them but the first.
    pub(super) fn of(call: &Call) -> Result<Self> {
        let name = call.name.as_str();
        let simple = match name {
            "count" => Self::Fold(Fold::Count),
            "sum" => Self::Fold(Fold::Sum),
            "min" => Self::Fold(Fold::Min),
            "max" => Self::Fold(Fold::Max),
            "first" => Self::Fold(Fold::First),
            "last" => Self::Fold(Fold::Last),
            "mean" => Self::Mean,
            "spread" => Self::Spread,
            "median" => Self::Reduce(Reducer::Median),
            "mode" => Self::Reduce(Reducer::Mode),
            "stddev" => Self::Reduce(Reducer::Deviation),
            "cumulative_sum" => Self::Transform(Transform::CumulativeSum),
            "difference" | "non_negative_difference" => {
                Self::Transform(Transform::Difference { non_negative: name != "difference" })
            }
            "distinct" | "percentile" | "sample" => return reducer(call).map(Self::Reduce),
            "top" | "bottom" => return ranking(call).map(Self::Reduce),
            "integral" => return Ok(Self::Integral { unit: unit(call)?.unwrap_or(SECOND) }),
            "holt_winters" | "holt_winters_with_fit" => return forecast(call).map(Self::Forecast),
            _ => return transform(call).map(Self::Transform),
        };
        arity(call, 1, 1).map(|()| simple)
    }

    /// Returns whether the function picks points, which keep their times and rows.
    pub(super) fn is_selector(&self) -> bool {
        matches!(
            self,
            Self::Fold(Fold::Min | Fold::Max | Fold::First | Fold::Last)
                | Self::Reduce(Reducer::Percentile(_) | Reducer::Sample(_) | Reducer::Rank { .. })
        )
    }

    /// Returns whether the function takes values of a type.
    pub(super) fn accepts(&self, data_type: DataType) -> bool {
        match self {
            Self::Fold(Fold::Count | Fold::First | Fold::Last)
            | Self::Reduce(Reducer::Distinct | Reducer::Mode | Reducer::Sample(_))
            | Self::Transform(Transform::Elapsed { .. }) => true,
            Self::Fold(Fold::Min | Fold::Max) if data_type == DataType::Boolean => true,
            _ => data_type.is_number(),
        }
    }

    pub(super) fn result_type(&self, argument: DataType) -> DataType {
        match self {
            Self::Fold(Fold::Count) | Self::Transform(Transform::Elapsed { .. }) => {
                DataType::Integer
            }
            Self::Transform(Transform::CumulativeSum | Transform::Difference { .. }) => argument,
            Self::Mean
            | Self::Reduce(Reducer::Median | Reducer::Deviation)
            | Self::Integral { .. }
            | Self::Transform(_)
            | Self::Forecast(_) => DataType::Float,
            _ => argument,
        }
    }
}

pub(super) fn arity(call: &Call, min: usize, max: usize) -> Result<()> {
    let (name, got) = (&call.name, call.arguments.len());
    let expected = match max {
        _ if (min..=max).contains(&got) => return Ok(()),
        usize::MAX => format!("at least {min}"),
        _ if min == max => min.to_string(),
        _ => format!("at least {min} but no more than {max}"),
    };
    invalid(format!("invalid number of arguments for {name}, expected {expected}, got {got}"))
}

fn count(value: i64) -> usize {
    usize::try_from(value).unwrap_or(usize::MAX)
}

fn reducer(call: &Call) -> Result<Reducer> {
    if call.name == "distinct" {
        return match call.arguments.as_slice() {
            [] => invalid("distinct function requires at least one argument"),
            [Expr::Variable(_)] => Ok(Reducer::Distinct),
            [_] => invalid("expected field argument in distinct()"),
            _ => invalid("distinct function can only have one argument"),
        };
    }
    arity(call, 2, 2)?;
    match (call.name.as_str(), &call.arguments[1]) {
        ("sample", Expr::Integer(size @ 1..)) => Ok(Reducer::Sample(count(*size))),
        ("sample", Expr::Integer(size)) => {
            invalid(format!("sample window must be greater than 1, got {size}"))
        }
        ("sample", _) => invalid("expected integer argument in sample()"),
        (_, Expr::Integer(percent)) => Ok(Reducer::Percentile(*percent as f64)),
        (_, Expr::Float(percent)) => Ok(Reducer::Percentile(*percent)),
        _ => invalid("expected float argument in percentile()"),
    }
}

fn ranking(call: &Call) -> Result<Reducer> {
    arity(call, 2, usize::MAX)?;
    let name = &call.name;
    match &call.arguments[call.arguments.len() - 1] {
        Expr::Integer(limit @ 1..) => {
            Ok(Reducer::Rank { count: count(*limit), highest: name == "top" })
        }
        Expr::Integer(limit) => {
            invalid(format!("limit ({limit}) in {name} function must be at least 1"))
        }
        other => invalid(format!("expected integer as last argument in {name}(), found {other}")),
    }
}

/// Returns the optional second argument, which is a duration.
fn unit(call: &Call) -> Result<Option<i64>> {
    arity(call, 1, 2)?;
    match call.arguments.get(1) {
        None => Ok(None),
        Some(Expr::Duration(unit @ 1..)) => Ok(Some(*unit)),
        Some(Expr::Duration(unit)) => {
            invalid(format!("duration argument must be positive, got {}", format_duration(*unit)))
        }
        Some(_) if call.name == "integral" => invalid("second argument must be a duration"),
        Some(other) => invalid(format!(
            "second argument to {} must be a duration, got {}",
            call.name,
            other.go_type()
        )),
    }
}

fn transform(call: &Call) -> Result<Transform> {
    let kind = match call.name.as_str() {
        name @ ("derivative" | "non_negative_derivative") => {
            return Ok(Transform::Derivative {
                unit: unit(call)?,
                non_negative: name != "derivative",
            });
        }
        "elapsed" => return Ok(Transform::Elapsed { unit: unit(call)?.unwrap_or(1) }),
        "moving_average" => {
            arity(call, 2, 2)?;
            return match &call.arguments[1] {
                Expr::Integer(length @ 2..) => Ok(Transform::MovingAverage(count(*length))),
                Expr::Integer(length) => {
                    invalid(format!("moving_average window must be greater than 1, got {length}"))
                }
                other => invalid(format!(
                    "second argument for moving_average must be an integer, got {}",
                    other.go_type()
                )),
            };
        }
        "exponential_moving_average" => IndicatorKind::Average,
        "double_exponential_moving_average" => IndicatorKind::DoubleAverage,
        "triple_exponential_moving_average" => IndicatorKind::TripleAverage,
        "triple_exponential_derivative" => IndicatorKind::TripleDerivative,
        "relative_strength_index" => IndicatorKind::RelativeStrength,
        "chande_momentum_oscillator" => IndicatorKind::Momentum,
        "kaufmans_efficiency_ratio" => IndicatorKind::Efficiency,
        "kaufmans_adaptive_moving_average" => IndicatorKind::AdaptiveAverage,
        name => return invalid(format!("undefined function {name}()")),
    };
    indicator(call, kind).map(Transform::Indicator)
}

fn indicator(call: &Call, kind: IndicatorKind) -> Result<Indicator> {
    let is_kaufmans = matches!(kind, IndicatorKind::Efficiency | IndicatorKind::AdaptiveAverage);
    arity(call, 2, if is_kaufmans { 3 } else { 4 })?;
    let name = &call.name;
    let period = match call.arguments[1] {
        Expr::Integer(period @ 1..) => count(period),
        Expr::Integer(_) => {
            return invalid(format!("{name} period must be greater than or equal to 1"));
        }
        _ => return invalid(format!("{name} period must be an integer")),
    };
    let least = i64::from(kind == IndicatorKind::TripleDerivative);
    let hold = match call.arguments.get(2) {
        None | Some(Expr::Integer(-1)) => None,
        Some(Expr::Integer(hold)) if *hold >= least => Some(count(*hold)),
        Some(Expr::Integer(_)) => {
            return invalid(format!("{name} hold period must be greater than or equal to {least}"));
        }
        Some(_) => return invalid(format!("{name} hold period must be an integer")),
    };
    let is_momentum = kind == IndicatorKind::Momentum;
    let warmup = match call.arguments.get(3) {
        None if is_momentum => Warmup::None,
        None => Warmup::Exponential,
        Some(Expr::String(text)) => match text.as_str() {
            "none" if is_momentum => Warmup::None,
            "exponential" => Warmup::Exponential,
            "simple" => Warmup::Simple,
            _ => {
                let none = if is_momentum { "'none' " } else { "" };
                return invalid(format!(
                    "{name} warmup type must be one of: {none}'exponential' 'simple'"
                ));
            }
        },
        Some(_) => return invalid(format!("{name} warmup type must be a string")),
    };
    Ok(Indicator { kind, period, hold, warmup })
}

fn forecast(call: &Call) -> Result<Forecast> {
    arity(call, 3, 3)?;
    let name = &call.name;
    let horizon = match call.arguments[1] {
        Expr::Integer(horizon @ 1..) => count(horizon),
        Expr::Integer(horizon) => {
            return invalid(format!("second arg to {name} must be greater than 0, got {horizon}"));
        }
        _ => return invalid(format!("expected integer argument as second arg in {name}")),
    };
    let season = match call.arguments[2] {
        Expr::Integer(0 | 1) => 0,
        Expr::Integer(season @ 2..) => count(season),
        Expr::Integer(season) => {
            return invalid(format!("third arg to {name} cannot be negative, got {season}"));
        }
        _ => return invalid(format!("expected integer argument as third arg in {name}")),
    };
    Ok(Forecast { horizon, season, with_fit: name == "holt_winters_with_fit" })
}
