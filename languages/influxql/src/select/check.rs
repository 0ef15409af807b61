//! Checks what may stand together in a SELECT, without a schema, and brings it into a normal form:
//! constants folded, `time` out of the fields and the condition, `DISTINCT x` as a call.

use super::fold::Fold;
use super::functions::{Function, arity};
use super::reduce::Reducer;
use crate::condition::{TimeRange, split_condition};
use crate::constants::Folder;
use crate::error::{Result, invalid};
use crate::expression::{Call, Expr};
use crate::math::Math;
use crate::statement::{Field, Fill, Measurement, Select, Source};
use crate::time::SECOND;

/// Go truncates times relative to the year 1, which shows in offsets of windows that are given as times.
const YEAR_1_TO_1970: i128 = 62_135_596_800 * SECOND as i128;

/// A SELECT that was checked.
#[derive(Debug)]
pub(super) struct Query<'a> {
    /// The statement, for the clauses that need no check.
    pub(super) select: &'a Select,
    pub(super) fields: Vec<Field>,
    pub(super) time_name: String,
    pub(super) measurements: Vec<&'a Measurement>,
    pub(super) subqueries: Vec<Query<'a>>,
    pub(super) times: TimeRange,
    pub(super) condition: Option<Expr>,
    /// GROUP BY without `time()`.
    pub(super) dimensions: Vec<Expr>,
    pub(super) interval: i64,
    pub(super) offset: i64,
    /// The number of windows before the time range that transformations may read.
    pub(super) lookback: usize,
}

/// What a query passes on to its subqueries.
#[derive(Clone, Copy)]
struct Outer {
    ascending: bool,
    has_interval: bool,
}

/// What the fields of a query contain.
#[derive(Default)]
struct Usage {
    calls: usize,
    has_variables: bool,
    has_aggregate: bool,
    has_distinct: bool,
    ranking: Option<String>,
    lookback: usize,
}

struct FieldCheck<'a> {
    select: &'a Select,
    has_own_interval: bool,
    has_interval: bool,
    allows_wildcards: bool,
    usage: Usage,
}

pub(super) fn check(select: &Select, now: i64) -> Result<Query<'_>> {
    check_within(select, now, None)
}

fn check_within(select: &Select, now: i64, outer: Option<Outer>) -> Result<Query<'_>> {
    let condition = split_condition(select.condition.as_ref(), now, select.zone.as_ref())?;
    condition.rest.as_ref().map_or(Ok(()), check_condition)?;
    let mut query = Query {
        select,
        fields: Vec::new(),
        time_name: "time".to_owned(),
        measurements: Vec::new(),
        subqueries: Vec::new(),
        times: condition.times,
        condition: condition.rest,
        dimensions: Vec::new(),
        interval: 0,
        offset: 0,
        lookback: 0,
    };
    select.dimensions.iter().try_for_each(|dimension| query.add_dimension(dimension, now))?;
    let ascending = select.order.map(|order| order.ascending);
    if outer.zip(ascending).is_some_and(|(outer, ascending)| outer.ascending != ascending) {
        return invalid("subqueries must be ordered in the same direction as the query itself");
    }
    let inner = Outer {
        ascending: ascending.or(outer.map(|outer| outer.ascending)).unwrap_or(true),
        has_interval: query.interval != 0 || outer.is_some_and(|outer| outer.has_interval),
    };
    let mut check = FieldCheck {
        select,
        has_own_interval: query.interval != 0,
        has_interval: inner.has_interval,
        allows_wildcards: true,
        usage: Usage::default(),
    };
    for field in &select.fields {
        query.add_field(field, &mut check)?;
    }
    if query.fields.is_empty() {
        return invalid("at least 1 non-time field must be queried");
    }
    let drops_nulls = outer.is_some() && query.interval != 0 && select.fill == Fill::Null;
    check.combination(if drops_nulls { &Fill::None } else { &select.fill })?;
    query.lookback = check.usage.lookback;
    query.interval = query.interval.max(0);
    for source in &select.sources {
        match source {
            Source::Measurement(measurement) => query.measurements.push(measurement),
            Source::Subquery(select) => {
                query.subqueries.push(check_within(select, now, Some(inner))?)
            }
        }
    }
    Ok(query)
}

fn check_condition(expr: &Expr) -> Result<()> {
    match expr {
        Expr::Binary(left, _, right) => check_condition(left).and_then(|()| check_condition(right)),
        Expr::Paren(inner) => check_condition(inner),
        Expr::Call(call) => match Math::named(&call.name) {
            Some(math) => arity(call, math.arity(), math.arity())
                .and_then(|()| call.arguments.iter().try_for_each(check_condition)),
            None => invalid(format!("invalid function call in condition: {call}")),
        },
        _ => Ok(()),
    }
}

impl Query<'_> {
    fn add_field(&mut self, field: &Field, check: &mut FieldCheck<'_>) -> Result<()> {
        if matches!(&field.expr, Expr::Variable(variable) if variable.name == "time") {
            if !field.alias.is_empty() {
                self.time_name.clone_from(&field.alias);
            }
            return Ok(());
        }
        let mut expr = Folder { now: None, zone: None }.fold(&field.expr);
        expr.walk_mut(&mut |expr| {
            if let Expr::Distinct(name) = expr {
                let arguments = vec![Expr::variable(name)];
                *expr = Expr::Call(Call { name: "distinct".to_owned(), arguments });
            }
        });
        check.allows_wildcards = true;
        check.expression(&expr)?;
        self.fields.push(Field { expr, alias: field.alias.clone() });
        Ok(())
    }

    fn add_dimension(&mut self, dimension: &Expr, now: i64) -> Result<()> {
        match (Folder { now: None, zone: None }).fold(dimension) {
            Expr::Variable(variable) if variable.name.eq_ignore_ascii_case("time") => {
                invalid("time() is a function and expects at least one argument")
            }
            tags @ (Expr::Variable(_) | Expr::Wildcard(_) | Expr::Regex(_)) => {
                self.dimensions.push(tags);
                Ok(())
            }
            Expr::Call(call) if call.name == "time" => self.set_windows(&call.arguments, now),
            Expr::Call(_) => invalid("only time() calls allowed in dimensions"),
            _ => invalid("only time and tag dimensions allowed"),
        }
    }

    fn set_windows(&mut self, arguments: &[Expr], now: i64) -> Result<()> {
        let interval = match arguments {
            [Expr::Duration(interval)] | [Expr::Duration(interval), _] => *interval,
            [_] | [_, _] => return invalid("time dimension must have duration argument"),
            _ => return invalid("time dimension expected 1 or 2 arguments"),
        };
        if std::mem::replace(&mut self.interval, interval) != 0 {
            return invalid("multiple time dimensions not allowed");
        }
        let offset = match arguments.get(1) {
            None => 0,
            Some(Expr::Duration(offset)) => i128::from(*offset),
            Some(Expr::Time(time)) => time + YEAR_1_TO_1970,
            Some(Expr::Call(call)) if call.name != "now" => {
                return invalid("time dimension offset function must be now()");
            }
            Some(Expr::Call(call)) if !call.arguments.is_empty() => {
                return invalid("time dimension offset now() function requires no arguments");
            }
            Some(Expr::Call(_)) => i128::from(now) + YEAR_1_TO_1970,
            Some(text @ Expr::String(time)) if crate::time::looks_like_time(time) => {
                return invalid(format!("invalid time dimension offset: {text}"));
            }
            Some(_) => return invalid("time dimension offset must be duration or now()"),
        };
        self.offset = offset.checked_rem(interval.into()).unwrap_or(0) as i64;
        Ok(())
    }
}

impl FieldCheck<'_> {
    fn expression(&mut self, expr: &Expr) -> Result<()> {
        match expr {
            Expr::Wildcard(_) if !self.allows_wildcards => {
                invalid("unable to use wildcard in a binary expression")
            }
            Expr::Regex(_) if !self.allows_wildcards => {
                invalid("unable to use regex in a binary expression")
            }
            Expr::Variable(_) | Expr::Wildcard(_) | Expr::Regex(_) => {
                self.usage.has_variables = true;
                Ok(())
            }
            Expr::Paren(inner) => self.expression(inner),
            Expr::Binary(left, _, right) if left.is_literal() && right.is_literal() => {
                invalid("cannot perform a binary expression on two literals")
            }
            Expr::Binary(left, _, right) => {
                self.allows_wildcards = false;
                self.operands([&**left, &**right])
            }
            Expr::Call(call) => match Math::named(&call.name) {
                Some(math) => {
                    arity(call, math.arity(), math.arity())?;
                    self.operands(&call.arguments)
                }
                None => {
                    self.usage.calls += 1;
                    self.usage.has_distinct |= call.name == "distinct";
                    self.call(call)
                }
            },
            _ => invalid("field must contain at least one variable"),
        }
    }

    fn operands<'e>(&mut self, operands: impl IntoIterator<Item = &'e Expr>) -> Result<()> {
        let mut operands = operands.into_iter().filter(|operand| !operand.is_literal());
        operands.try_for_each(|operand| self.expression(operand))
    }

    fn call(&mut self, call: &Call) -> Result<()> {
        let name = &call.name;
        if let (Some(earlier), "top" | "bottom") = (&self.usage.ranking, name.as_str()) {
            return not_combined(earlier);
        }
        let function = Function::of(call)?;
        self.usage.has_aggregate |= !function.is_selector();
        if let Function::Transform(transform) = &function {
            self.usage.lookback = self.usage.lookback.max(transform.lookback());
        }
        match (function, &call.arguments[0]) {
            (Function::Reduce(Reducer::Rank { count, .. }), _) => self.ranking(call, count),
            (Function::Transform(_) | Function::Forecast(_), Expr::Call(_))
                if !self.has_interval =>
            {
                invalid(format!("{name} aggregate requires a GROUP BY interval"))
            }
            (
                Function::Fold(Fold::Count) | Function::Transform(_) | Function::Forecast(_),
                Expr::Call(inner),
            ) if inner.name == "distinct" => self.call(inner),
            (Function::Transform(_) | Function::Forecast(_), inner @ Expr::Call(_)) => {
                self.expression(inner)
            }
            (Function::Forecast(_), _) => {
                invalid(format!("must use aggregate function with {name}"))
            }
            (Function::Transform(_), _) if self.has_own_interval => {
                invalid(format!("aggregate function required inside the call to {name}"))
            }
            (_, Expr::Variable(_)) => Ok(()),
            (_, Expr::Wildcard(_) | Expr::Regex(_)) if self.allows_wildcards => {
                self.usage.has_aggregate = true;
                Ok(())
            }
            (_, Expr::Wildcard(_)) => {
                invalid(format!("unsupported expression with wildcard: {name}()"))
            }
            (_, Expr::Regex(_)) => {
                invalid(format!("unsupported expression with regex field: {name}()"))
            }
            _ => invalid(format!("expected field argument in {name}()")),
        }
    }

    fn ranking(&mut self, call: &Call, count: usize) -> Result<()> {
        let (name, limit) = (&call.name, self.select.limit);
        if limit > 0 && count > limit {
            return invalid(format!(
                "limit ({count}) in {name} function can not be larger than the LIMIT ({limit}) in the select statement"
            ));
        }
        let variables = &call.arguments[..call.arguments.len() - 1];
        match variables.iter().enumerate().find(|(_, expr)| !matches!(expr, Expr::Variable(_))) {
            Some((0, other)) => {
                invalid(format!("expected first argument to be a field in {name}(), found {other}"))
            }
            Some((_, other)) => {
                invalid(format!("only fields or tags are allowed in {name}(), found {other}"))
            }
            None => {
                self.usage.has_variables |= variables.len() > 1 && self.select.target.is_none();
                self.usage.ranking = Some(name.clone());
                Ok(())
            }
        }
    }

    fn combination(&self, fill: &Fill) -> Result<()> {
        let usage = &self.usage;
        invalid(match (usage.calls, fill) {
            (2.., _) if let Some(ranking) = &usage.ranking => return not_combined(ranking),
            (0, Fill::None) => "fill(none) must be used with a function",
            (0, Fill::Linear) => "fill(linear) must be used with a function",
            (0, _) if self.has_own_interval => "GROUP BY requires at least one aggregate function",
            _ if usage.has_distinct && (usage.calls != 1 || usage.has_variables) => {
                "aggregate function distinct() cannot be combined with other functions or fields"
            }
            _ if usage.has_variables && usage.has_aggregate => {
                "mixing aggregate and non-aggregate queries is not supported"
            }
            (2.., _) if usage.has_variables => {
                "mixing multiple selector functions with tags or fields is not supported"
            }
            _ => return Ok(()),
        })
    }
}

fn not_combined(ranking: &str) -> Result<()> {
    invalid(format!("selector function {ranking}() cannot be combined with other functions"))
}
