//! OVER and WINDOW: the partitions, the order and the frame of a window function.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::{WindowFunction, WindowFunctionParams};
use datafusion::logical_expr::function::WindowUDFFieldArgs;
use datafusion::logical_expr::{
    AggregateUDF, Case, Expr, ReversedUDAF, SetMonotonicity, SortExpr, WindowFrame,
    WindowFrameBound, WindowFrameUnits, WindowFunctionDefinition, cast, lit,
};
use datafusion::sql::sqlparser::ast;
use expressions::functions::moving::FILTERED_BY_CASE;
use expressions::functions::without_shortcuts;
use expressions::rules::checked_arithmetic::length_of;
use expressions::walk::Walk;
use model::sqlstate::{
    INVALID_COLUMN_REFERENCE, INVALID_PRECEDING_OR_FOLLOWING_SIZE, NULL_VALUE_NOT_ALLOWED,
    UNDEFINED_OBJECT, WINDOWING_ERROR, WRONG_OBJECT_TYPE,
};
use sql::exclusion::Exclusion;
use sql::parser::fold;
use typing::SqlType;
use values::error::{Error, Result};
use values::moment::{is_wide, narrow_form};
use values::pg_type as pg;

use super::Clauses;
use super::frames::{ComputedRange, frame_between, without_overflow, written_number};
use super::implementations::{fit, refusal, unfit};
use super::sets::has_set;
use crate::analyzer::Analyzer;
use crate::errors::{Located, refuse, wrong_argument};
use crate::expr::{Choice, plain_cast};
use crate::query::order::SortKey;
use crate::typed::Typed;

/// The form of the length of an interval, by which intervals are ordered.
pub(super) const LENGTH: DataType = DataType::Decimal128(38, 0);

#[derive(Clone)]
pub(crate) struct Window {
    pub(super) partitions: Vec<Expr>,
    pub(super) order: Vec<SortExpr>,
    pub(super) frame: WindowFrame,
    pub(super) exclusion: Option<Exclusion>,
    /// What the peers of a row have in common, if the frame has an exclusion.
    pub(super) peer_keys: Vec<Expr>,
    /// The bounds of a RANGE that DataFusion cannot compute. They take the place of `frame`.
    pub(super) computed: Option<ComputedRange>,
}

type Definitions = [(String, ast::WindowSpec)];

fn invalid(message: impl Into<String>) -> Error {
    Error::new(WINDOWING_ERROR, message)
}

fn named<'d>(definitions: &'d Definitions, name: &ast::Ident) -> Result<&'d ast::WindowSpec> {
    let folded = fold(name);
    let found = definitions.iter().find(|(known, _)| *known == folded).map(|(_, window)| window);
    found
        .ok_or_else(|| Error::new(UNDEFINED_OBJECT, format!("window \"{folded}\" does not exist")))
        .at_location(|| name.span.start, false)
}

/// Adds to a window the clauses of the one that it names.
fn extended(definitions: &Definitions, window: &ast::WindowSpec) -> Result<ast::WindowSpec> {
    let mut window = window.clone();
    // A name that carries an exclusion stays.
    let name = match window.window_name.as_ref().and_then(Exclusion::in_name) {
        Some((_, name)) => name,
        None => window.window_name.take(),
    };
    let Some(name) = name else { return Ok(window) };
    let (base, name) = (named(definitions, &name)?, fold(&name));
    check_extension(&window, base, &name)?;
    window.partition_by.clone_from(&base.partition_by);
    if window.order_by.is_empty() {
        window.order_by.clone_from(&base.order_by);
    }
    Ok(window)
}

/// Refuses the clauses that PostgreSQL does not let a window add to a named one.
fn check_extension(window: &ast::WindowSpec, base: &ast::WindowSpec, name: &str) -> Result<()> {
    if !window.partition_by.is_empty() {
        return Err(invalid(format!("cannot override PARTITION BY clause of window \"{name}\"")));
    }
    if !window.order_by.is_empty() && !base.order_by.is_empty() {
        return Err(invalid(format!("cannot override ORDER BY clause of window \"{name}\"")));
    }
    if base.window_frame.is_some() {
        return Err(invalid(format!(
            "cannot copy window \"{name}\" because it has a frame clause"
        ))
        .hint("write OVER without parentheses"));
    }
    Ok(())
}

/// Returns the definitions of a WINDOW clause, each written out.
pub(crate) fn named_windows(
    written: &[ast::NamedWindowDefinition],
) -> Result<Vec<(String, ast::WindowSpec)>> {
    let mut definitions = Vec::new();
    for ast::NamedWindowDefinition(name, window) in written {
        if named(&definitions, name).is_ok() {
            return Err(invalid(format!("window \"{}\" is already defined", fold(name))));
        }
        let window = match window {
            ast::NamedWindowExpr::NamedWindow(other) => named(&definitions, other)?.clone(),
            ast::NamedWindowExpr::WindowSpec(window) => extended(&definitions, window)?,
        };
        definitions.push((fold(name), window));
    }
    Ok(definitions)
}

fn for_window(function: &Arc<AggregateUDF>) -> Arc<AggregateUDF> {
    let is_plain = !matches!(function.reverse_udf(), ReversedUDAF::Reversed(_))
        && function.inner().set_monotonicity(&DataType::UInt64) == SetMonotonicity::NotMonotonic;
    if is_plain { Arc::clone(function) } else { without_shortcuts(Arc::clone(function)) }
}

/// Returns the FILTER of a call, unless it can be moved into the argument.
fn remaining_filter(function: &str, args: &mut [Expr], clauses: &Clauses) -> Option<Box<Expr>> {
    let filter = Box::new(clauses.filter.clone()?);
    let ([argument], true) = (args, FILTERED_BY_CASE.contains(&function)) else {
        return Some(filter);
    };
    *argument = Expr::Case(Case::new(None, vec![(filter, Box::new(argument.clone()))], None));
    None
}

fn has_window(expr: &Expr) -> bool {
    expr.exists(|part| Ok(matches!(part, Expr::WindowFunction(_)))).unwrap_or(false)
}

pub(super) fn check_bounds(
    start: &ast::WindowFrameBound,
    end: &ast::WindowFrameBound,
) -> Result<()> {
    use ast::WindowFrameBound::{CurrentRow, Following, Preceding};
    Err(invalid(match (start, end) {
        (Following(None), _) => "frame start cannot be UNBOUNDED FOLLOWING",
        (_, Preceding(None)) => "frame end cannot be UNBOUNDED PRECEDING",
        (CurrentRow, Preceding(_)) => "frame starting from current row cannot have preceding rows",
        (Following(_), Preceding(_) | CurrentRow) => {
            "frame starting from following row cannot have preceding rows"
        }
        _ => return Ok(()),
    }))
}

fn usual_frame(keys: &[SortKey]) -> ast::WindowFrame {
    ast::WindowFrame {
        units: if keys.is_empty() {
            ast::WindowFrameUnits::Rows
        } else {
            ast::WindowFrameUnits::Range
        },
        start_bound: ast::WindowFrameBound::Preceding(None),
        end_bound: keys.is_empty().then_some(ast::WindowFrameBound::Following(None)),
    }
}

fn float(value: &ScalarValue) -> Option<f64> {
    match value {
        ScalarValue::Float32(value) => value.map(f64::from),
        ScalarValue::Float64(value) => *value,
        _ => None,
    }
}

fn has_offset(bound: &ast::WindowFrameBound) -> bool {
    matches!(
        bound,
        ast::WindowFrameBound::Preceding(Some(_)) | ast::WindowFrameBound::Following(Some(_))
    )
}

impl Analyzer<'_> {
    pub(super) fn window(&mut self, over: &ast::WindowType) -> Result<Window> {
        let level = self.level()?;
        // A definition that used itself would be analyzed without end.
        if std::mem::replace(&mut level.is_in_window, true) {
            return Err(invalid("window functions are not allowed in window definitions"));
        }
        let written = match over {
            ast::WindowType::NamedWindow(name) => named(&level.windows, name)?.clone(),
            ast::WindowType::WindowSpec(window) => extended(&level.windows, window)?,
        };
        let window = self.written_window(&written)?;
        self.level()?.is_in_window = false;
        Ok(window)
    }

    fn written_window(&mut self, window: &ast::WindowSpec) -> Result<Window> {
        let ast::WindowSpec { window_name, partition_by, order_by, window_frame } = window;
        let mut partitions = Vec::new();
        for key in self.exprs(partition_by)?.into_iter().filter(|key| !key.is_constant()) {
            partitions.push(self.equality_key(key)?.expr);
        }
        let mut keys = self.sort_keys(order_by)?;
        if partitions.iter().chain(keys.iter().map(|key| &key.value.expr)).any(has_window) {
            return Err(invalid("window functions are not allowed in window definitions"));
        }
        let exclusion =
            window_name.as_ref().and_then(Exclusion::in_name).map(|(exclusion, _)| exclusion);
        let peers = keys.iter().filter(|_| exclusion.is_some());
        let peer_keys = peers
            .map(|key| Ok(self.equality_key(key.value.clone())?.expr))
            .collect::<Result<_>>()?;
        let usual = usual_frame(&keys);
        let written = window_frame.as_ref().unwrap_or(&usual);
        let computed = self.computed_range(written, &keys)?;
        let frame = match computed {
            Some(_) => ComputedRange::outer_frame(),
            None => self.frame(written, &mut keys)?,
        };
        let mut order = self.sorts(keys)?;
        if frame.units == WindowFrameUnits::Range && order.is_empty() {
            order.push(lit(1_u64).sort(true, false));
        }
        Ok(Window { partitions, order, frame, exclusion, peer_keys, computed })
    }

    /// Analyzes a frame, and gives the key of a RANGE the form in which its bounds are computed.
    fn frame(&mut self, written: &ast::WindowFrame, keys: &mut [SortKey]) -> Result<WindowFrame> {
        let ast::WindowFrame { units, start_bound, end_bound } = written;
        let end_bound = end_bound.as_ref().unwrap_or(&ast::WindowFrameBound::CurrentRow);
        check_bounds(start_bound, end_bound)?;
        let (units, has_offset) =
            (WindowFrameUnits::from(*units), has_offset(start_bound) || has_offset(end_bound));
        if let ([key], WindowFrameUnits::Range) = (&mut *keys, units) {
            key.value = self.range_key(key.value.clone(), [start_bound, end_bound])?;
        }
        let key = keys.first().map(|key| key.value.ty.clone());
        let offsets = match (units, &key) {
            (WindowFrameUnits::Groups, None) => {
                return Err(invalid("GROUPS mode requires an ORDER BY clause"));
            }
            (WindowFrameUnits::Range, _) if has_offset && keys.len() != 1 => {
                return Err(invalid(
                    "RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column",
                ));
            }
            (WindowFrameUnits::Range, Some(key)) if key.form.is_temporal() => {
                self.usual(pg::INTERVAL)
            }
            (WindowFrameUnits::Range, Some(key)) if key.form.is_numeric() || !has_offset => {
                self.equality_key(keys[0].value.clone())?.ty
            }
            (WindowFrameUnits::Range, Some(key)) => {
                return Err(Error::unsupported(format!(
                    "RANGE with offset PRECEDING/FOLLOWING for column type {}",
                    key.name()
                )));
            }
            _ => SqlType::of_form(DataType::UInt64),
        };
        let has_even_days =
            self.zone.is_utc() || key.as_ref().is_none_or(|key| key.base != pg::TIMESTAMPTZ);
        let by_length =
            units == WindowFrameUnits::Range && key.is_some_and(|key| key.oid() == pg::INTERVAL);
        if by_length {
            let span = plain_cast(keys[0].value.clone(), &offsets.form);
            keys[0].value = Typed::of_form(length_of(span), LENGTH);
        }
        let mut bound = |bound| self.bound(bound, units, &offsets, by_length);
        let frame = frame_between(units, [bound(start_bound)?, bound(end_bound)?], has_even_days)?;
        match keys {
            [key]
                if has_offset
                    && frame.units == WindowFrameUnits::Range
                    && key.value.ty.form.is_integer() =>
            {
                without_overflow(frame, &mut key.value)
            }
            _ => Ok(frame),
        }
    }

    fn range_key(&mut self, mut key: Typed, bounds: [&ast::WindowFrameBound; 2]) -> Result<Typed> {
        use ast::WindowFrameBound::{Following, Preceding};
        // A frame between months and days may end before it starts, which only one of timestamps can do.
        if let [Preceding(Some(one)), Preceding(Some(other))]
        | [Following(Some(one)), Following(Some(other))] = bounds
            && key.ty.form == DataType::Date32
        {
            let interval = self.usual(pg::INTERVAL);
            let one = self.offset(one, WindowFrameUnits::Range, &interval)?;
            let other = self.offset(other, WindowFrameUnits::Range, &interval)?;
            if let (
                ScalarValue::IntervalMonthDayNano(Some(one)),
                ScalarValue::IntervalMonthDayNano(Some(other)),
            ) = (one, other)
                && one.months != other.months
                && one.days.abs_diff(other.days) > 28
            {
                key = self.convert(key, &self.usual(pg::TIMESTAMP))?;
            }
        }
        bounds.into_iter().try_fold(key, |key, bound| self.widened_key(key, bound))
    }

    /// Gives the key of a RANGE a form in which a bound neither wraps around nor is rounded.
    fn widened_key(&mut self, key: Typed, bound: &ast::WindowFrameBound) -> Result<Typed> {
        use ast::WindowFrameBound::{Following, Preceding};
        let (Preceding(Some(tree)) | Following(Some(tree))) = bound else { return Ok(key) };
        let mut offset = |oid| {
            let ty = self.usual(oid);
            self.offset(tree, WindowFrameUnits::Range, &ty).at(tree.as_ref())
        };
        let form = match key.ty.form {
            DataType::Time64(_) => return self.convert(key, &self.usual(pg::INTERVAL)),
            DataType::Int8 | DataType::Int16 | DataType::Int32 => DataType::Int64,
            DataType::Float32 => DataType::Float64,
            DataType::Date32 => match offset(pg::INTERVAL)? {
                ScalarValue::IntervalMonthDayNano(Some(span)) if span.nanoseconds != 0 => {
                    self.usual(pg::TIMESTAMP).form
                }
                _ => {
                    return self.time_call(
                        expressions::wide_times::Kernel::Finite,
                        vec![key.expr],
                        DataType::Date32,
                    );
                }
            },
            ref form if is_wide(form) => narrow_form(form),
            DataType::Decimal128(_, scale) => {
                let text = offset(pg::FLOAT8)?.to_string();
                let needed =
                    text.split_once('.').map_or(0, |(_, fraction)| fraction.len().min(38) as i8);
                DataType::Decimal128(38, scale.max(needed))
            }
            _ => return Ok(key),
        };
        Ok(Typed::of_form(plain_cast(key, &form), form))
    }

    fn bound(
        &mut self,
        bound: &ast::WindowFrameBound,
        units: WindowFrameUnits,
        ty: &SqlType,
        by_length: bool,
    ) -> Result<WindowFrameBound> {
        let (make, tree): (fn(ScalarValue) -> WindowFrameBound, _) = match bound {
            ast::WindowFrameBound::CurrentRow => return Ok(WindowFrameBound::CurrentRow),
            ast::WindowFrameBound::Preceding(tree) => (WindowFrameBound::Preceding, tree),
            ast::WindowFrameBound::Following(tree) => (WindowFrameBound::Following, tree),
        };
        let form = if by_length { &LENGTH } else { &ty.form };
        let Some(tree) = tree else { return Ok(make(ScalarValue::try_new_null(form)?)) };
        let offset = self.offset(tree, units, ty).at(tree.as_ref())?;
        let offset = if by_length {
            self.constant(&length_of(lit(offset)))?.unwrap_or(ScalarValue::Null)
        } else {
            offset
        };
        // An offset that the form cannot hold reaches beyond every value.
        Ok(make(offset.cast_to(form).or_else(|_| ScalarValue::try_new_null(form))?))
    }

    pub(super) fn offset(
        &mut self,
        tree: &ast::Expr,
        units: WindowFrameUnits,
        ty: &SqlType,
    ) -> Result<ScalarValue> {
        let is_span = ty.oid() == pg::INTERVAL;
        let value = self.expr(if is_span { tree } else { written_number(tree) })?;
        let read_as = if ty.form.is_integer() { self.usual(pg::INT8) } else { ty.clone() };
        if is_span && value.ty.is_number() {
            let what = format!(
                "RANGE with offset PRECEDING/FOLLOWING of times and offset type {}",
                value.ty.name()
            );
            return Err(Error::unsupported(what).hint("write an interval, such as '1 hour'"));
        }
        if !value.ty.is_unknown()
            && (if is_span { value.ty.oid() != pg::INTERVAL } else { !value.ty.is_number() })
        {
            return Err(wrong_argument(&units.to_string(), &read_as.name(), &value.ty));
        }
        refuse(&[(
            units == WindowFrameUnits::Range
                && ty.form.is_integer()
                && (value.ty.form.is_floating() || value.ty.base == pg::NUMERIC),
            "a fraction as the offset of a frame of integers",
        )])?;
        let value = self.convert(value, &read_as)?;
        if value.expr.any_column_refs() {
            return Err(Error::new(
                INVALID_COLUMN_REFERENCE,
                format!("argument of {units} must not contain variables"),
            ));
        }
        let zero = ScalarValue::new_zero(&value.ty.form)?;
        let is_unknown_yet = value.expr.exists(|part| Ok(matches!(part, Expr::Placeholder(_))))?;
        self.is_specific |= is_unknown_yet;
        let offset = self.constant(&value.expr)?.or_else(|| is_unknown_yet.then(|| zero.clone()));
        match offset
            .ok_or_else(|| Error::unsupported("an offset of a frame that is no constant"))?
        {
            offset if offset.is_null() => {
                Err(Error::new(NULL_VALUE_NOT_ALLOWED, "frame offset must not be null"))
            }
            offset if offset < zero || float(&offset).is_some_and(f64::is_nan) => Err(Error::new(
                INVALID_PRECEDING_OR_FOLLOWING_SIZE,
                "invalid preceding or following size in window function",
            )),
            offset => Ok(offset),
        }
    }

    /// `lag` or `lead` with a default that DataFusion's does not take: one that is computed, or of a wider type.
    pub(super) fn shifted_or(
        &mut self,
        name: &str,
        [value, offset, otherwise]: [Typed; 3],
        clauses: &Clauses,
    ) -> Result<Typed> {
        refuse(&[(clauses.nulls.is_some(), "IGNORE NULLS or RESPECT NULLS with this default")])?;
        let has_row = self.aggregate(name, vec![Typed::literal(true), offset.clone()], clauses)?;
        let shifted = self.aggregate(name, vec![value, offset], clauses)?;
        let (both, ty) = self.unify(vec![shifted, otherwise], Choice::List(name))?;
        let mut both = both.into_iter().map(|value| Box::new(value.expr));
        let branch = both.next().map(|shifted| (Box::new(has_row.expr), shifted));
        Ok(Typed::new(Expr::Case(Case::new(None, branch.into_iter().collect(), both.next())), ty))
    }

    /// Refuses a window function at this place, or with such arguments.
    pub(super) fn check_window_call(
        &mut self,
        arguments: &[Typed],
        clauses: &Clauses,
    ) -> Result<()> {
        let clause = self.level()?.clause;
        if !clause.allows_windows() {
            return Err(invalid(format!("window functions are not allowed in {}", clause.name())));
        }
        if arguments.iter().any(|argument| has_window(&argument.expr)) {
            return Err(invalid("window function calls cannot be nested"));
        }
        refuse(&[
            (!clauses.order.is_empty(), "ORDER BY among the arguments of a window function"),
            (
                arguments.iter().any(|argument| has_set(&argument.expr)),
                "a set-returning function within a window function",
            ),
        ])
    }

    pub(super) fn window_function(
        &mut self,
        name: &str,
        arguments: Vec<Typed>,
        clauses: &Clauses,
        window: &Window,
    ) -> Result<Typed> {
        self.check_window_call(&arguments, clauses)?;
        match self.by_row(name, &arguments, clauses, window)? {
            Some(value) => Ok(value),
            None => self.library_window(name, arguments, clauses, window),
        }
    }

    fn library_window(
        &mut self,
        name: &str,
        arguments: Vec<Typed>,
        clauses: &Clauses,
        window: &Window,
    ) -> Result<Typed> {
        let (fun, mut args, field) = match (
            self.state.window_functions().get(name),
            self.state.aggregate_functions().get(name),
        ) {
            (Some(function), _) => {
                refuse(&[(
                    clauses.filter.is_some() || clauses.is_distinct,
                    "FILTER or DISTINCT of a window function that is no aggregate",
                )])?;
                let (args, fields) = fit(function.as_ref(), arguments)?;
                (
                    WindowFunctionDefinition::WindowUDF(Arc::clone(function)),
                    args,
                    function.field(WindowUDFFieldArgs::new(&fields, name)),
                )
            }
            (None, Some(function)) => {
                let (args, fields) = fit(function.as_ref(), arguments)?;
                (
                    WindowFunctionDefinition::AggregateUDF(for_window(function)),
                    args,
                    function.return_field(&fields),
                )
            }
            (None, None) if self.state.scalar_functions().contains_key(name) => {
                let message = format!(
                    "OVER specified, but {name} is not a window function nor an aggregate function"
                );
                return Err(Error::new(WRONG_OBJECT_TYPE, message));
            }
            (None, None) => return Err(unfit(name)),
        };
        let ty = SqlType::of_field(field.map_err(|error| refusal(name, error))?.as_ref());
        let Window {
            partitions: partition_by,
            order: order_by,
            frame: window_frame,
            exclusion: _,
            peer_keys: _,
            computed: _,
        } = window.clone();
        let (filter, null_treatment, distinct) =
            (remaining_filter(fun.name(), &mut args, clauses), clauses.nulls, clauses.is_distinct);
        let params = WindowFunctionParams {
            args,
            partition_by,
            order_by,
            window_frame,
            filter,
            null_treatment,
            distinct,
        };
        let call = Expr::from(WindowFunction { fun, params });
        // PostgreSQL's numbers of rows have a sign.
        Ok(match name {
            "row_number" | "rank" | "dense_rank" | "ntile" => {
                Typed::of_form(cast(call, DataType::Int64), DataType::Int64)
            }
            _ => Typed::new(call, ty),
        })
    }
}
