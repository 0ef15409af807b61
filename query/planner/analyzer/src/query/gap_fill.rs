//! Gap filling: an aggregation by `time_bucket_gapfill` or its like gets the node that adds the missing windows.
//!
//! The node stands below HAVING and the window functions, so they see the added rows, and the values of `locf` and
//! `interpolate`.

mod bounds;
mod conditions;
mod fills;
mod lookback;
mod unfilled;

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    Aggregate, Expr, ExprSchemable, Extension, LogicalPlan, LogicalPlanBuilder, Operator,
    Volatility,
};
use datafusion::sql::sqlparser::ast;
use expressions::functions::time_window::{DATE_BIN_GAPFILL, Stride, TIME_WINDOW_GAPFILL};
use expressions::gap_fill::{Bounds, GapFill, Role, TIME_BUCKET_GAPFILL, Windows, null_argument};
use expressions::walk::Walk;
use model::sqlstate::INVALID_PARAMETER_VALUE;
use sql::visit::visit_expressions;
use values::error::{Error, Result};

use self::bounds::{Derived, is_computable};
use self::fills::Fills;
use self::lookback::Lookback;
use super::extended;
use super::select::Block;
use crate::analyzer::Analyzer;
use crate::calls::{FILLED_WALL_CLOCK_BIN, function_name};
use crate::scope::subquery_of;

/// What a user is told whose conditions may state a bound that the windows do not get.
const UNKNOWN_BOUND: &str = "gap filling cannot derive its range from a condition on the time, so it begins or ends \
    with the data: compare the time itself with constants, or give the call a start and a finish";

/// The arguments of a call that asks for gap filling.
struct Arguments<'e> {
    /// Whether the call has TimescaleDB's rules instead of CnosDB's.
    is_timescale: bool,
    time: &'e Expr,
    width: &'e Expr,
    slide: Option<&'e Expr>,
    origin: Option<&'e Expr>,
    zone: Option<&'e Expr>,
    /// The first time that is filled, and the first that is not.
    range: [Option<&'e Expr>; 2],
}

impl<'e> Arguments<'e> {
    fn of(call: &'e ScalarFunction) -> Result<Self> {
        let ([first, second, ..], at) = (call.args.as_slice(), |at: usize| call.args.get(at))
        else {
            return Err(Error::internal("gap filling has a time and a width"));
        };
        let (time, width) = (second, first);
        let (is_timescale, range) = (call.name() == TIME_BUCKET_GAPFILL, [None; 2]);
        let plain =
            Self { is_timescale, time, width, slide: None, origin: None, zone: None, range };
        Ok(match call.name() {
            DATE_BIN_GAPFILL => Self { origin: at(2), zone: at(3), range: [at(4), at(5)], ..plain },
            TIME_BUCKET_GAPFILL => Self { zone: at(2), range: [at(3), at(4)], ..plain },
            _ => Self { time: first, width: second, slide: at(2), origin: at(3), ..plain },
        })
    }

    /// Returns whether the shape of the windows needs parameters that have no values yet.
    fn lack_parameters(&self) -> bool {
        let shapes = [Some(self.width), self.slide, self.origin, self.zone];
        let is_open = |part: &Expr| Ok(matches!(part, Expr::Placeholder(_)));
        shapes.into_iter().flatten().any(|shape| shape.exists(is_open).unwrap_or(false))
    }
}

/// Returns the call that a key of GROUP BY is, if it asks for gap filling.
pub(super) fn gap_fill_call(key: &Expr) -> Option<&ScalarFunction> {
    const NAMES: [&str; 3] = [TIME_WINDOW_GAPFILL, DATE_BIN_GAPFILL, TIME_BUCKET_GAPFILL];
    match key {
        Expr::Alias(alias) => gap_fill_call(&alias.expr),
        Expr::ScalarFunction(call) if NAMES.contains(&call.name()) => Some(call),
        _ => None,
    }
}

/// Returns whether a SELECT fills gaps by CnosDB's rules. The type of `interpolate` depends on that,
/// and it may stand before the call that decides.
pub(super) fn has_own_windows(select: &ast::Select) -> bool {
    const NAMES: [&str; 3] = [TIME_WINDOW_GAPFILL, DATE_BIN_GAPFILL, FILLED_WALL_CLOCK_BIN];
    let keys = match &select.group_by {
        ast::GroupByExpr::Expressions(keys, _) if keys.is_empty() => return false,
        ast::GroupByExpr::Expressions(keys, _) => keys.as_slice(),
        ast::GroupByExpr::All(_) => &[],
    };
    let find = |part: &ast::Expr| match part {
        ast::Expr::Function(call)
            if function_name(&call.name).is_ok_and(|name| NAMES.contains(&name.as_str())) =>
        {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    };
    select.projection.iter().any(|item| visit_expressions(item, find).is_break())
        || keys.iter().any(|key| visit_expressions(key, find).is_break())
}

/// Returns the value of a subquery that has only a select list, or else the expression itself.
fn without_select(expr: &Expr) -> &Expr {
    if let Expr::ScalarSubquery(inner) = expr
        && let LogicalPlan::Projection(list) = inner.subquery.as_ref()
        && matches!(list.input.as_ref(), LogicalPlan::EmptyRelation(from) if from.produce_one_row)
        && let [value] = list.expr.as_slice()
    {
        return value;
    }
    expr
}

/// Returns whether a plan has a user's function or a constant CASE, from which only TimescaleDB derives bounds.
fn may_hide_bound(plan: &LogicalPlan) -> bool {
    let hides = |part: &Expr| {
        Ok(match part {
            Expr::ScalarFunction(call) => call.func.as_async().is_some(),
            Expr::ScalarSubquery(inner) => may_hide_bound(&inner.subquery),
            Expr::Case(case) => case.when_then_expr.iter().all(|(when, _)| !when.any_column_refs()),
            _ => false,
        })
    };
    plan.exists(|node| Ok(node.expressions().iter().any(|expr| expr.exists(hides).unwrap_or(true))))
        .unwrap_or(true)
}

/// Returns whether a parameter without a value switches a condition on or off, as in `$1 IS NULL OR time >= $1`.
fn has_open_switch(plan: &LogicalPlan) -> Result<bool> {
    let is_switch = |part: &Expr| {
        Ok(is_constant_condition(part)
            && part.exists(|one| Ok(matches!(one, Expr::Placeholder(_))))?)
    };
    Ok(plan.exists(|node| match node {
        LogicalPlan::Filter(filter) => filter.predicate.exists(is_switch),
        _ => Ok(false),
    })?)
}

fn is_constant_condition(expr: &Expr) -> bool {
    !expr.any_column_refs()
        && expr.get_type(&DFSchema::empty()).is_ok_and(|form| form == DataType::Boolean)
}

/// Returns whether an expression calls a function whose result may change from one run of a plan to the next.
fn varies(expr: &Expr) -> bool {
    let is_mutable = |part: &Expr| {
        Ok(
            matches!(part, Expr::ScalarFunction(call) if call.func.signature().volatility != Volatility::Immutable),
        )
    };
    expr.exists(is_mutable).unwrap_or(true)
}

/// Puts a start or a finish that the call gives in the place of that end of some bounds.
fn with_end(bounds: Bounds, given: Operator, value: Expr) -> Bounds {
    let is_start = given == Operator::GtEq;
    let others = bounds.map(&mut |op, value| match op {
        Operator::Eq if is_start => Bounds::Compared(Operator::LtEq, value),
        Operator::Eq => Bounds::Compared(Operator::GtEq, value),
        _ if matches!(op, Operator::Gt | Operator::GtEq) == is_start => Bounds::NONE,
        _ => Bounds::Compared(op, value),
    });
    Bounds::all(vec![others, Bounds::Compared(given, value)])
}

impl Analyzer<'_> {
    /// Returns whether `locf` and `interpolate` have CnosDB's rules here, instead of TimescaleDB's.
    pub(crate) fn has_own_windows(&self) -> bool {
        self.context.levels.last().is_some_and(|level| level.has_own_windows)
    }

    /// Fills the gaps of an aggregation, if one of its keys asks for that.
    pub(super) fn with_gaps_filled(
        &mut self,
        plan: LogicalPlan,
        block: &mut Block<'_>,
    ) -> Result<LogicalPlan> {
        let LogicalPlan::Aggregate(node) = &plan else { return Ok(plan) };
        let keys = node.group_expr.iter().enumerate();
        let calls: Vec<_> = keys.filter_map(|(at, key)| Some((at, gap_fill_call(key)?))).collect();
        let (at, call) = match calls[..] {
            [] => return self.check_unfilled_keys(node).map(|()| plan),
            [only] => only,
            _ => return Err(Error::unsupported("gap filling of several windows at once")),
        };
        let arguments = Arguments::of(call)?;
        if arguments.lack_parameters() || has_open_switch(&node.input)? {
            // Without the values of its parameters a statement is only described, and the calls have the right types.
            self.is_specific = true;
            return Ok(plan);
        }
        let field = node.schema.field(at);
        let windows = self.filled_windows(&arguments, field.data_type().clone())?;
        let (bounds, warning) = self.filled_range(&node.input, &arguments)?;
        let lacks_end = !(bounds.is_closed() || (warning.is_some() && may_hide_bound(&node.input)));
        if lacks_end && arguments.is_timescale {
            let message = "time_bucket_gapfill cannot infer its start or its finish from WHERE";
            let hint = "bound the time itself on both sides, give it a start and a finish, or use \
                date_bin_gapfill, which takes a missing end from the data";
            return Err(Error::new(INVALID_PARAMETER_VALUE, message).hint(hint));
        }
        let mut keys = node.group_expr.clone();
        keys[at] = windows.start_of(arguments.time.clone()).alias(field.name());
        let mut roles = vec![Role::Key; keys.len()];
        roles[at] = Role::Time;
        let mut rows = Arc::clone(&node.input);
        if let Some(lookback) = Lookback::of(block)? {
            let (wider, side) = self.with_lookback(&rows, &arguments, &lookback)?;
            rows = Arc::new(wider);
            keys.push(side.alias(self.unique_name("?side?")));
            roles.push(Role::Side);
        }
        roles.resize(keys.len() + node.aggr_expr.len(), Role::Null);
        let groups = Aggregate::try_new(rows, keys, node.aggr_expr.clone())?;
        let mut input = LogicalPlan::Aggregate(groups);
        let mut fills = Fills::new(input.schema(), at, arguments.is_timescale);
        fills.has_empty_windows = super::timelines::has_timelines(node);
        fills.replace_calls(block)?;
        let (filled_roles, values) = fills.into_columns();
        if !values.is_empty() {
            input = extended(input, values)?;
            roles.extend(filled_roles);
        }
        let node = Arc::new(GapFill::new(input, roles, windows, bounds, warning)?);
        Ok(LogicalPlan::Extension(Extension { node }))
    }

    fn filled_windows(&self, arguments: &Arguments<'_>, shown: DataType) -> Result<Windows> {
        let constant = |expr: &Expr| {
            let bare = expr
                .clone()
                .transform_up(|part| Ok(Transformed::yes(without_select(&part).clone().unalias())));
            self.evaluated(&bare?.data)?.ok_or_else(|| {
                Error::syntax("gap filling takes constants for its width, origin and zone")
                    .hint("compute them first, and pass them as parameters")
            })
        };
        let is_timescale = arguments.is_timescale;
        let width = constant(arguments.width)?;
        if shown.is_integer() {
            return Ok(Windows::new(vec![width], shown, is_timescale)?);
        }
        let stride = |span: &ScalarValue| match span {
            ScalarValue::IntervalMonthDayNano(Some(span)) => Ok(Stride::of(*span)?),
            _ => Err(Error::syntax("a window's width and slide are constants")),
        };
        if let Some(slide) = arguments.slide
            && stride(&width)? != stride(&constant(slide)?)?
        {
            return Err(Error::unsupported("gap filling of windows that overlap"));
        }
        let zone = arguments.zone.map(constant).transpose()?;
        // A zone that is not given has no type.
        if is_timescale && zone.as_ref().is_some_and(|zone| zone.try_as_str() == Some(None)) {
            return Err(null_argument("timezone").hint("name a zone, or leave the argument out"));
        }
        let zone = zone.filter(|zone| !zone.is_null());
        let origin = match arguments.origin.map(constant).transpose()? {
            Some(origin) if !origin.is_null() => origin,
            Some(_) if zone.is_none() => {
                return Err(Error::syntax("a window's origin is a constant"));
            }
            _ if is_timescale => ScalarValue::TimestampNanosecond(None, None),
            // 1970 begins one window, by the clocks of the zone.
            _ => ScalarValue::TimestampNanosecond(Some(0), None),
        };
        let (zone, offset) =
            (zone.unwrap_or_else(|| "UTC".into()), ScalarValue::IntervalMonthDayNano(None));
        let mut shape = vec![width, zone, origin, offset];
        shape.extend(is_timescale.then_some(ScalarValue::Utf8(None)));
        Ok(Windows::new(shape, shown, is_timescale)?)
    }

    /// Returns the bounds of the windows, and a warning if a condition may state more of them.
    fn filled_range(
        &self,
        input: &LogicalPlan,
        arguments: &Arguments<'_>,
    ) -> Result<(Bounds, Option<String>)> {
        let Derived { mut bounds, is_complete } =
            bounds::derive(input, arguments.time, &self.zone, arguments.is_timescale, &|expr| {
                self.truth_of(expr)
            });
        for (given, op) in arguments.range.into_iter().zip([Operator::GtEq, Operator::Lt]) {
            let Some(given) = given else { continue };
            if !is_computable(given) {
                return Err(Error::syntax(
                    "the start and the finish of gap filling name no column",
                ));
            }
            // In TimescaleDB only a constant NULL stands for a missing argument.
            if (arguments.is_timescale && varies(given))
                || !self.evaluated(given)?.is_some_and(|value| value.is_null())
            {
                bounds = with_end(bounds, op, given.clone());
            }
        }
        let warning = (!is_complete && !bounds.is_closed()).then(|| UNKNOWN_BOUND.to_owned());
        Ok((bounds, warning))
    }

    fn truth_of(&self, expr: &Expr) -> Option<bool> {
        if !is_constant_condition(expr) || varies(expr) {
            return None;
        }
        bool::try_from(self.evaluated(expr).ok()??).ok()
    }

    /// Computes an expression with the kernels that a query would get; `None` if it needs rows or parameters.
    pub(crate) fn evaluated(&self, expr: &Expr) -> Result<Option<ScalarValue>> {
        let needs_rows = |part: &Expr| {
            Ok(matches!(
                part,
                Expr::Column(_) | Expr::OuterReferenceColumn(..) | Expr::Placeholder(_)
            ) || subquery_of(part).is_some())
        };
        if expr.exists(needs_rows)? || expr.is_volatile() {
            return Ok(None);
        }
        let row = extended(LogicalPlanBuilder::empty(true).build()?, [expr.clone()])?;
        let options = self.state.config_options();
        let row = self.state.analyzer().execute_and_check(row, options, |_, _| {})?;
        row.expressions().pop().map_or(Ok(None), |value| self.constant(&value.unalias()))
    }
}
