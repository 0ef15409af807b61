//! Plans the functions of a query as trees of steps over points.

use super::check::Query;
use super::expand::{ranked_tags, type_of};
use super::fill::Filler;
use super::fold::Fold;
use super::forecast::Forecast;
use super::functions::Function;
use super::plan::{Input, Planner, Scope, Wanted};
use super::points::{cast, zero};
use super::reduce::Reducer;
use super::transform::Transform;
use super::windows::Windows;
use crate::error::{Result, invalid};
use crate::expression::{DataType, Expr, Operator, Variable};
use crate::statement::Fill;
use crate::value::Value;

pub(super) enum Node {
    /// The values of a field, or whole rows.
    Points(Input),
    /// One point for each window that has values.
    Folded(Fold, Input, Windows),
    /// Two folds of the same values, joined by an operator.
    Combined(Box<Node>, Operator, Box<Node>),
    /// Joins groups, keeping the tags at these places.
    Regrouped(Box<Node>, Vec<usize>),
    /// A step on the points of each group.
    Step(Box<Node>, Step, Windows),
}

pub(super) enum Step {
    Reduce(Reducer),
    /// Gives points the times of their windows, and fills the other windows.
    Align(Filler),
    Transform(Transform),
    Integral {
        unit: i64,
    },
    Forecast(Forecast),
}

/// Where a function stands.
#[derive(Clone, Copy)]
struct Site<'a, 'b> {
    query: &'a Query<'a>,
    scope: &'b Scope,
    auxiliary: &'b [Variable],
    /// Whether it is the query's only function, and a selector.
    is_lone_selector: bool,
}

impl Node {
    fn then(self, step: Step, scope: &Scope) -> Self {
        Self::Step(Box::new(self), step, scope.windows.clone())
    }

    fn is_fed(&self) -> bool {
        match self {
            Self::Points(input) | Self::Folded(_, input, _) => {
                !input.tables.is_empty() || !input.subqueries.is_empty()
            }
            Self::Combined(inner, ..) | Self::Regrouped(inner, _) | Self::Step(inner, ..) => {
                inner.is_fed()
            }
        }
    }

    pub(super) fn forecasts(&self) -> bool {
        matches!(self, Self::Step(inner, step, _) if matches!(step, Step::Forecast(_)) || inner.forecasts())
    }

    /// Returns whether points come in order of time across groups, rather than window by window.
    pub(super) fn is_by_time(&self) -> bool {
        match self {
            Self::Points(_) => true,
            Self::Step(inner, Step::Transform(_), _) => inner.is_by_time(),
            _ => false,
        }
    }
}

impl<'a> Planner<'a> {
    /// Plans a query's functions, or its rows if it has none.
    pub(super) fn calls(
        &mut self,
        query: &'a Query<'a>,
        scope: &Scope,
        calls: &[Expr],
        auxiliary: &[Variable],
    ) -> Result<Vec<(Node, DataType)>> {
        if calls.is_empty() {
            if auxiliary.iter().all(|variable| variable.data_type == DataType::Unknown) {
                return Ok(Vec::new());
            }
            let wanted = Wanted { argument: None, auxiliary, fold: None, needs_rows: true };
            return Ok(vec![(Node::Points(self.input(query, scope, wanted)?), DataType::Unknown)]);
        }
        let is_lone_selector = matches!(calls, [Expr::Call(call)] if Function::of(call).is_ok_and(|one| one.is_selector()));
        let site = Site { query, scope, auxiliary, is_lone_selector };
        let plan = |call: &Expr| match type_of(call).unwrap_or(DataType::Unknown) {
            DataType::Unknown => Ok((Node::Points(Input::default()), DataType::Unknown)),
            data_type => Ok((self.call(call, site)?, data_type)),
        };
        calls.iter().map(plan).collect()
    }

    fn call(&mut self, expr: &Expr, site: Site<'a, '_>) -> Result<Node> {
        let Expr::Call(call) = expr else { return self.points(expr, None, true, site) };
        let Ok(function) = Function::of(call) else {
            return invalid(format!("unsupported call: {}", call.name));
        };
        let (argument, scope) = (&call.arguments[0], site.scope);
        let mut unlimited = scope.clone();
        unlimited.limit = None;
        let whole = Site { scope: &unlimited, ..site };
        let keeps_time = site.is_lone_selector && scope.windows.interval == 0;
        let node = match function {
            Function::Fold(Fold::Count) if matches!(argument, Expr::Call(_)) => {
                self.call(argument, whole)?.then(Step::Reduce(Reducer::Count), scope)
            }
            Function::Fold(fold) => self.points(argument, Some(fold), keeps_time, site)?,
            Function::Mean => {
                self.combined(argument, (Fold::Sum, Operator::Divide, Fold::Count), site)?
            }
            Function::Spread => {
                self.combined(argument, (Fold::Max, Operator::Subtract, Fold::Min), site)?
            }
            Function::Reduce(reducer @ Reducer::Rank { highest, .. })
                if call.arguments.len() > 2 =>
            {
                self.extremes_by_tags(expr, argument, highest, whole)?
                    .then(Step::Reduce(reducer), scope)
            }
            Function::Reduce(reducer) => {
                let needs_rows = !site.auxiliary.is_empty();
                self.points(argument, None, needs_rows, whole)?.then(Step::Reduce(reducer), scope)
            }
            Function::Integral { unit } => {
                self.call(argument, whole)?.then(Step::Integral { unit }, scope)
            }
            Function::Forecast(forecast) => {
                self.call(argument, whole)?.then(Step::Forecast(forecast), scope)
            }
            Function::Transform(transform) => {
                let earlier = usize::from(!matches!(transform, Transform::CumulativeSum));
                let widened = self.widened(&unlimited, earlier);
                self.call(argument, Site { scope: &widened, ..site })?
                    .then(Step::Transform(transform), scope)
            }
        };
        let argument_type = type_of(argument).unwrap_or(DataType::Unknown);
        if node.is_fed() && !function.accepts(argument_type) {
            return unsupported(&call.name, argument_type);
        }
        let fill = match function {
            Function::Reduce(Reducer::Distinct) => Fill::None,
            Function::Reduce(Reducer::Rank { .. } | Reducer::Sample(_))
            | Function::Integral { .. }
            | Function::Transform(_)
            | Function::Forecast(_) => return Ok(node),
            _ if keeps_time => return Ok(node),
            Function::Fold(Fold::Count) if scope.fill == Fill::Null => {
                Fill::Number(Value::Integer(0))
            }
            _ => typed(&scope.fill, function.result_type(argument_type)),
        };
        Ok(node.then(Step::Align(Filler { fill, limit: scope.limit }), scope))
    }

    fn points(
        &mut self,
        argument: &Expr,
        fold: Option<Fold>,
        needs_rows: bool,
        site: Site<'a, '_>,
    ) -> Result<Node> {
        let Expr::Variable(variable) = argument else {
            return invalid(format!("invalid expression type: {}", argument.go_type()));
        };
        let wanted =
            Wanted { argument: Some(variable), auxiliary: site.auxiliary, fold, needs_rows };
        let input = self.input(site.query, site.scope, wanted)?;
        Ok(match fold {
            Some(fold) => Node::Folded(fold, input, site.scope.windows.clone()),
            None => Node::Points(input),
        })
    }

    fn combined(
        &mut self,
        argument: &Expr,
        (left, operator, right): (Fold, Operator, Fold),
        site: Site<'a, '_>,
    ) -> Result<Node> {
        let left = self.points(argument, Some(left), false, site)?;
        let right = self.points(argument, Some(right), false, site)?;
        Ok(Node::Combined(Box::new(left), operator, Box::new(right)))
    }

    /// Plans the candidates of `top(field, tag, …)`: the extreme of each value of the tags.
    fn extremes_by_tags(
        &mut self,
        call: &Expr,
        argument: &Expr,
        highest: bool,
        site: Site<'a, '_>,
    ) -> Result<Node> {
        let mut finer = site.scope.clone();
        for tag in ranked_tags(call) {
            if let Expr::Variable(tag) = tag
                && let Err(place) = finer.tags.binary_search(&tag.name)
            {
                finer.tags.insert(place, tag.name.clone());
            }
        }
        let fold = if highest { Fold::Max } else { Fold::Min };
        let extremes = self.points(argument, Some(fold), true, Site { scope: &finer, ..site })?;
        let kept = site.scope.tags.iter().filter_map(|tag| finer.tags.binary_search(tag).ok());
        Ok(Node::Regrouped(Box::new(extremes), kept.collect()))
    }
}

/// Gives the number of a fill the type of a function.
fn typed(fill: &Fill, data_type: DataType) -> Fill {
    match fill {
        Fill::Number(number) if data_type.is_number() => {
            Fill::Number(cast(number.clone(), data_type))
        }
        Fill::Number(_) => Fill::Number(zero(data_type)),
        other => other.clone(),
    }
}

fn unsupported<T>(name: &str, data_type: DataType) -> Result<T> {
    let name = match name.trim_start_matches("non_negative_") {
        "holt_winters" | "holt_winters_with_fit" => "elapsed".to_owned(),
        name => name.replace('_', " "),
    };
    let kind = if data_type == DataType::Boolean { "boolean" } else { "string" };
    invalid(format!("unsupported {name} iterator type: *query.{kind}InterruptIterator"))
}
