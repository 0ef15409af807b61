//! `locf` and `interpolate` as expressions of columns that gap filling takes from the neighbours of a window.
//!
//! What a call looks up outside of the range is computed above the node, so a range without any row gets it too.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, ScalarValue};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, ExprSchemable, ident, lit, when};
use expressions::gap_fill::{INTERPOLATE, LOCF, Role, is_short_outage, line};
use expressions::walk::Walk;
use model::sqlstate::{FEATURE_NOT_SUPPORTED, GROUPING_ERROR, INVALID_PARAMETER_VALUE};
use values::error::{Error, Result};

use crate::expr::plain_cast;
use crate::query::select::Block;
use crate::typed::Typed;

/// The columns that the calls of a query need.
pub(super) struct Fills<'s> {
    /// That of the aggregation.
    schema: &'s DFSchema,
    window: Expr,
    /// Whether no line is drawn across a window whose value is NULL.
    is_timescale: bool,
    /// Whether the aggregation has rows for windows without readings, whose NULLs are gaps too.
    pub(super) has_empty_windows: bool,
    columns: Vec<(Role, Expr)>,
}

pub(super) fn as_call(expr: &Expr) -> Option<&ScalarFunction> {
    let Expr::ScalarFunction(call) = expr else { return None };
    [LOCF, INTERPOLATE].contains(&call.name()).then_some(call)
}

pub(super) fn is_given(argument: &Expr) -> bool {
    !argument.as_literal().is_some_and(ScalarValue::is_null)
}

/// Returns whether a call is one of `locf` that takes the next value instead of the last.
pub(super) fn is_backward(call: &ScalarFunction) -> bool {
    call.name() == LOCF && call.args.get(3) == Some(&lit(true))
}

fn name_of(at: usize) -> String {
    format!("__filled_{at}")
}

impl<'s> Fills<'s> {
    /// Takes the columns of the aggregation, and the place of its window.
    pub(super) fn new(schema: &'s DFSchema, at: usize, is_timescale: bool) -> Self {
        let window = Expr::Column(Column::from(schema.qualified_field(at)));
        Self { schema, window, is_timescale, has_empty_windows: false, columns: Vec::new() }
    }

    /// Returns the role of each column, and its value in the rows of the aggregation.
    pub(super) fn into_columns(self) -> (Vec<Role>, Vec<Expr>) {
        let named = |(at, (role, value)): (usize, (Role, Expr))| (role, value.alias(name_of(at)));
        self.columns.into_iter().enumerate().map(named).unzip()
    }

    pub(super) fn replace_calls(&mut self, block: &mut Block<'_>) -> Result<()> {
        let is_later = |part: &Expr| {
            Ok(matches!(part, Expr::WindowFunction(_) | Expr::Unnest(_)) || as_call(part).is_some())
        };
        for expr in block.exprs() {
            let replaced = std::mem::take(expr).transform_down(|part| {
                let Some(call) = as_call(&part) else { return Ok(Transformed::no(part)) };
                if call.args.iter().any(|argument| argument.exists(is_later).unwrap_or(true)) {
                    let message = "locf and interpolate cannot contain each other, a window function or a set-returning function";
                    let error = Error::new(GROUPING_ERROR, message);
                    return Err(error.hint("fill the gaps in a subquery").into());
                }
                let filled = self.filled(call)?;
                Ok(Transformed::new(filled, true, TreeNodeRecursion::Jump))
            });
            *expr = replaced?.data;
        }
        Ok(())
    }

    fn filled(&mut self, call: &ScalarFunction) -> Result<Expr> {
        let lacks_arguments = || Error::internal("a call of gap filling lacks arguments");
        let [value, options @ .., max_gap, lookback] = call.args.as_slice() else {
            return Err(lacks_arguments());
        };
        // The times of the values that the call finds before the range, and after it.
        let mut outer_times = [Expr::default(), Expr::default()];
        if is_given(lookback) && is_given(max_gap) {
            let time = self.window_with(value)?;
            outer_times =
                [Role::BeforeRange, Role::AfterRange].map(|role| self.column(role, &time));
        }
        let filled = match options {
            [_, fills_nulls, _] if is_backward(call) => {
                self.carried_back(value, fills_nulls, is_given(lookback))?
            }
            [_, fills_nulls, _] if is_given(lookback) => {
                let earlier = self.column(Role::BeforeRange, value);
                self.carried(value, &earlier, fills_nulls)?
            }
            [earlier, fills_nulls, _] => self.carried(value, earlier, fills_nulls)?,
            _ if is_given(lookback) => self.on_line_across_range(value)?,
            [start, low, end, high] => {
                outer_times = [self.as_window(start)?, self.as_window(end)?];
                self.on_line(value, [&outer_times[0], low], [&outer_times[1], high])?
            }
            _ => return Err(lacks_arguments()),
        };
        match max_gap.as_literal().filter(|length| !length.is_null()) {
            Some(length) => {
                Ok(when(self.is_short_outage(value, length, outer_times)?, filled).end()?)
            }
            None => Ok(filled),
        }
    }

    /// Returns the window of a row that has a value.
    fn window_with(&self, value: &Expr) -> Result<Expr> {
        Ok(when(value.clone().is_not_null(), self.window.clone()).end()?)
    }

    /// Returns whether the windows with a value on both sides of a row are at most `longest` apart.
    fn is_short_outage(
        &mut self,
        value: &Expr,
        longest: &ScalarValue,
        outer_times: [Expr; 2],
    ) -> Result<Expr> {
        let longest = match (longest, self.window.get_type(self.schema)?.is_integer()) {
            (ScalarValue::Int64(count), true) | (ScalarValue::DurationNanosecond(count), false) => {
                lit(ScalarValue::Int64(*count))
            }
            _ => {
                let message =
                    "max_gap must be an integer for windows of integers, and else an interval";
                return Err(Error::new(INVALID_PARAMETER_VALUE, message));
            }
        };
        let (time, mut arguments) = (self.window_with(value)?, vec![self.window.clone()]);
        for (role, outer) in [Role::PreviousValue, Role::NextValue].into_iter().zip(outer_times) {
            let within = self.column(role, &time);
            arguments.push(match is_given(&outer) {
                true => when(within.clone().is_null(), outer).otherwise(within)?,
                false => within,
            });
        }
        arguments.push(longest);
        Ok(is_short_outage().call(arguments))
    }

    fn column(&mut self, role: Role, value: &Expr) -> Expr {
        let column = (role, value.clone());
        let at = self.columns.iter().position(|known| *known == column).unwrap_or_else(|| {
            self.columns.push(column);
            self.columns.len() - 1
        });
        ident(name_of(at))
    }

    /// Reads `treat_null_as_missing`.
    fn fills_nulls(&self, argument: &Expr) -> Result<bool> {
        match argument {
            Expr::Literal(ScalarValue::Boolean(flag), _) => {
                Ok(*flag == Some(true) || self.has_empty_windows)
            }
            // The statement is only described.
            Expr::Placeholder(_) => Ok(false),
            _ => {
                let message = "invalid locf argument: treat_null_as_missing must be a BOOL literal";
                Err(Error::new(FEATURE_NOT_SUPPORTED, message))
            }
        }
    }

    fn carried_back(
        &mut self,
        value: &Expr,
        fills_nulls: &Expr,
        looks_ahead: bool,
    ) -> Result<Expr> {
        let (role, time) = match self.fills_nulls(fills_nulls)? {
            true => (Role::NextValue, self.window_with(value)?),
            false => (Role::Next, self.window.clone()),
        };
        let carried = self.column(role, value);
        if !looks_ahead {
            return Ok(carried);
        }
        let (is_missing, later) =
            (self.column(role, &time).is_null(), self.column(Role::AfterRange, value));
        Ok(when(is_missing, later).otherwise(carried)?)
    }

    fn carried(&mut self, value: &Expr, earlier: &Expr, fills_nulls: &Expr) -> Result<Expr> {
        let fills_nulls = self.fills_nulls(fills_nulls)?;
        let role = if fills_nulls { Role::PreviousValue } else { Role::Previous };
        let carried = self.column(role, value);
        if !is_given(earlier) {
            return Ok(carried);
        }
        let is_missing = match fills_nulls {
            // A row before the range does not get the earlier value.
            true if self.is_timescale => {
                let [own, within] = self.own_and_previous_window();
                carried.clone().is_null().and(own.is_null().or(within.is_not_null()))
            }
            true => carried.clone().is_null(),
            false => self.lacks_start(&carried),
        };
        Ok(when(is_missing, earlier.clone()).otherwise(carried)?)
    }

    /// Returns whether no row of the range has come yet, and no earlier one gives a value.
    fn lacks_start(&mut self, previous: &Expr) -> Expr {
        let [own, within] = self.own_and_previous_window();
        previous.clone().is_null().and(own.is_null()).and(within.is_null())
    }

    /// Returns the window if it has a row, and the last one with a row since the range has begun.
    fn own_and_previous_window(&mut self) -> [Expr; 2] {
        let window = self.window.clone();
        [Role::Null, Role::PreviousWithin].map(|role| self.column(role, &window))
    }

    fn on_line_across_range(&mut self, value: &Expr) -> Result<Expr> {
        let time = self.window_with(value)?;
        let [[start, low], [end, high]] = [Role::BeforeRange, Role::AfterRange]
            .map(|role| [self.column(role, &time), self.column(role, value)]);
        let line = self.on_line(value, [&start, &low], [&end, &high])?;
        // A range within one window has both points at the same time.
        let has_no_line = start.eq(end).and(self.column(Role::Null, value).is_null());
        Ok(when(has_no_line, low).otherwise(line)?)
    }

    fn on_line(&mut self, value: &Expr, earlier: [&Expr; 2], later: [&Expr; 2]) -> Result<Expr> {
        let window = self.window.clone();
        let (roles, time) = match self.is_timescale && !self.has_empty_windows {
            true => ([Role::Previous, Role::Next], window.clone()),
            false => (
                [Role::PreviousValue, Role::NextValue],
                when(value.clone().is_not_null(), window.clone()).end()?,
            ),
        };
        let mut arguments = vec![self.column(Role::Null, value), window];
        for (role, [outer_time, outer_value]) in roles.into_iter().zip([earlier, later]) {
            let (time, value) = (self.column(role, &time), self.column(role, value));
            if is_given(outer_time) {
                let is_missing = match role {
                    Role::Previous => self.lacks_start(&value),
                    _ => time.clone().is_null(),
                };
                for (own, outer) in [(time, outer_time), (value, outer_value)] {
                    arguments.push(when(is_missing.clone(), outer.clone()).otherwise(own)?);
                }
            } else {
                arguments.extend([time, value]);
            }
        }
        arguments.push(lit(self.is_timescale));
        Ok(line().call(arguments))
    }

    /// Gives the time of a point the form of the windows.
    fn as_window(&self, time: &Expr) -> Result<Expr> {
        if !is_given(time) {
            return Ok(time.clone());
        }
        let (own, form) = (time.get_type(self.schema)?, self.window.get_type(self.schema)?);
        let is_time = |form: &DataType| matches!(form, DataType::Timestamp(..) | DataType::Date32);
        if (own.is_integer() && form.is_integer()) || (is_time(&own) && is_time(&form)) {
            return Ok(plain_cast(Typed::of_form(time.clone(), own), &form));
        }
        let message =
            "first argument of interpolate returned record must match used timestamp datatype";
        Err(Error::new(INVALID_PARAMETER_VALUE, message))
    }
}
