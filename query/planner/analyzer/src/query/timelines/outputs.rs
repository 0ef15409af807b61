//! The columns of an aggregation that has markers, and the aggregation of pieces that replaces it.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::metadata::FieldMetadata;
use datafusion::execution::FunctionRegistry;
use datafusion::functions::core::expr_fn::get_field;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Aggregate, Expr, ExprFunctionExt, LogicalPlan, ident, lit, when};
use expressions::functions::keys::FIRST_OF_EQUAL;
use timelines::aggregate::{EVENTS_MARKER, MARKER};
use timelines::events::EVENT_TIME;
use timelines::node::{EVENT, MEASURE};
use timelines::options::misuse;
use values::error::Result;

use super::readings::written_out;
use super::spread::Measure;
use super::{column_at, projected, united};

/// The column that tells the rows with other aggregates from the pieces.
const IS_GROUP: &str = "?is group?";

/// A call that stands for the sum of a column of the pieces, or for the list of their events.
pub(super) struct Marker {
    pub(super) time: Expr,
    pub(super) series: Expr,
    pub(super) measure: Measure,
    pub(super) column: String,
    /// The terms of its FILTER.
    pub(super) terms: Vec<Expr>,
    /// Whether these choose steps by their first reading, and not readings; `None` if the call does not say.
    pub(super) by_step: Option<bool>,
}

pub(super) enum Output {
    Key(Expr),
    /// An aggregate that picks one of the equal values of a key, such as 1.0 and 1.00.
    Spelling(AggregateFunction),
    Sum(Box<Marker>),
    Other(AggregateFunction),
}

pub(super) fn is_marker(call: &Expr) -> bool {
    match call {
        Expr::Alias(alias) => is_marker(&alias.expr),
        Expr::AggregateFunction(call) => [MARKER, EVENTS_MARKER].contains(&call.func.name()),
        _ => false,
    }
}

impl Output {
    pub(super) fn all_of(node: &Aggregate) -> Result<Vec<Self>> {
        let keys = node.group_expr.iter().map(|key| Ok(Self::Key(written_out(key))));
        keys.chain(node.aggr_expr.iter().map(Self::of_call)).collect()
    }

    fn of_call(named: &Expr) -> Result<Self> {
        let Expr::AggregateFunction(call) = written_out(named) else {
            return Err(misuse());
        };
        if !is_marker(named) {
            let is_spelling =
                matches!(named, Expr::Alias(alias) if alias.name.starts_with(FIRST_OF_EQUAL));
            return Ok(if is_spelling { Self::Spelling(call) } else { Self::Other(call) });
        }
        let terms =
            call.params.filter.iter().flat_map(|all| split_conjunction(all)).cloned().collect();
        match call.params.args.try_into() {
            Ok::<[Expr; 7], _>(
                [
                    time,
                    value,
                    Expr::Literal(rule, _),
                    Expr::Literal(column, _),
                    until,
                    series,
                    by_step,
                ],
            ) => {
                let measure = Measure { value, rule, until };
                Ok(Self::Sum(Box::new(Marker {
                    time,
                    series,
                    measure,
                    column: column.to_string(),
                    terms,
                    by_step: by_step
                        .as_literal()
                        .and_then(|flag| bool::try_from(flag.clone()).ok()),
                })))
            }
            _ => Err(misuse()),
        }
    }

    pub(super) fn lists_events(&self) -> bool {
        matches!(self, Self::Sum(marker) if marker.column == EVENT)
    }

    /// Returns the share of a row that adds nothing to it, given the type of its result.
    fn no_share(&self, result: &DataType) -> Result<Expr> {
        let form = match result {
            DataType::List(event) if self.lists_events() => event.data_type(),
            other => other,
        };
        Ok(lit(ScalarValue::try_new_null(form)?))
    }

    /// Returns the expressions that are computed for each piece.
    pub(super) fn of_pieces(&self) -> &[Expr] {
        match self {
            Self::Key(key) => std::slice::from_ref(key),
            Self::Spelling(call) => &call.params.args,
            Self::Sum(marker) => &marker.terms,
            Self::Other(_) => &[],
        }
    }
}

fn share_name(at: usize) -> String {
    format!("?share {at}?")
}

fn events_in_order(at: usize, functions: &dyn FunctionRegistry) -> Result<Expr> {
    let event = ident(share_name(at));
    let order = vec![get_field(event.clone(), EVENT_TIME).sort(true, false)];
    let all = functions.udaf("array_agg")?.call(vec![event.clone()]);
    Ok(all.order_by(order).filter(event.is_not_null()).build()?)
}

/// Returns a plan with the columns of an aggregation. `shares` has what a row of `pieces` adds to
/// each of them; `None` for an aggregate that needs a pass of its own over the rows.
pub(super) fn merged(
    node: &Aggregate,
    outputs: &[Output],
    pieces: LogicalPlan,
    shares: Vec<Option<Expr>>,
    functions: &dyn FunctionRegistry,
) -> Result<LogicalPlan> {
    let part = |rows: LogicalPlan, shares: Vec<Option<Expr>>, is_group: Expr| {
        let list = shares.into_iter().enumerate().map(|(at, share)| {
            let nothing = || outputs[at].no_share(node.schema.field(at).data_type());
            Ok(share.map_or_else(nothing, Ok)?.alias(share_name(at)))
        });
        projected(rows, list.chain([Ok(is_group.alias(IS_GROUP))]).collect::<Result<_>>()?)
    };
    let rows = if shares.contains(&None) {
        let calls = node.aggr_expr.iter().filter(|call| !is_marker(call)).cloned().collect();
        let others = Aggregate::try_new(Arc::clone(&node.input), node.group_expr.clone(), calls)?;
        let own = node
            .schema
            .columns()
            .into_iter()
            .map(|one| others.schema.has_column(&one).then_some(Expr::Column(one)))
            .collect();
        united(vec![
            part(LogicalPlan::Aggregate(others), own, lit(true))?,
            part(pieces, shares, lit(false))?,
        ])?
    } else {
        part(pieces, shares, ident(MEASURE).is_null())?
    };
    let (mut keys, mut calls) = (Vec::new(), Vec::new());
    for (at, (output, field)) in outputs.iter().zip(node.schema.fields()).enumerate() {
        let (share, form) = (vec![ident(share_name(at))], field.data_type());
        let call = match output {
            Output::Key(_) => {
                keys.extend(share);
                continue;
            }
            Output::Spelling(call) => call.func.call(share),
            Output::Sum(_) if output.lists_events() => events_in_order(at, functions)?,
            Output::Sum(_) => functions.udaf("sum")?.call(share),
            // One row of a group has the value, and `max` is the fastest way to it.
            Output::Other(_) if form.is_integer() || *form == DataType::Float64 => {
                functions.udaf("max")?.call(share)
            }
            Output::Other(_) => {
                functions.udaf("first_value")?.call(share).filter(ident(IS_GROUP)).build()?
            }
        };
        calls.push(call.alias(format!("?total {at}?")));
    }
    let (totals, mut list) =
        (LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(rows), keys, calls)?), Vec::new());
    for (at, (output, (relation, field))) in outputs.iter().zip(node.schema.iter()).enumerate() {
        let mut total = column_at(&totals, at);
        if let Output::Other(call) = output
            && let Ok(of_no_rows) = call.func.default_value(field.data_type())
            && !of_no_rows.is_null()
        {
            total = when(total.clone().is_null(), lit(of_no_rows)).otherwise(total)?;
        }
        let metadata = Some(FieldMetadata::new_from_field(field)).filter(|all| !all.is_empty());
        list.push(total.alias_qualified_with_metadata(relation.cloned(), field.name(), metadata));
    }
    projected(totals, list)
}
