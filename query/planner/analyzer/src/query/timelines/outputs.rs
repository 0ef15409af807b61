//! The columns of an aggregation that has markers, and the aggregation of pieces that replaces it.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::metadata::FieldMetadata;
use datafusion::execution::FunctionRegistry;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Aggregate, Expr, ExprFunctionExt, LogicalPlan, ident, lit, when};
use expressions::functions::keys::FIRST_OF_EQUAL;
use timelines::aggregate::MARKER;
use timelines::node::MEASURE;
use timelines::options::misuse;
use values::error::Result;

use super::readings::written_out;
use super::spread::Measure;
use super::{column_at, null_like, projected, united};

/// The column that tells the rows with other aggregates from the pieces.
const IS_GROUP: &str = "?is group?";

/// A call that stands for the sum of a column of the pieces.
pub(super) struct Marker {
    pub(super) time: Expr,
    pub(super) series: Expr,
    pub(super) measure: Measure,
    pub(super) column: String,
    /// The terms of its FILTER.
    pub(super) terms: Vec<Expr>,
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
        other => matches!(other, Expr::AggregateFunction(call) if call.func.name() == MARKER),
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
            Ok::<[Expr; 6], _>(
                [time, value, Expr::Literal(rule, _), Expr::Literal(column, _), until, series],
            ) => {
                let measure = Measure { value, rule, until };
                Ok(Self::Sum(Box::new(Marker {
                    time,
                    series,
                    measure,
                    column: column.to_string(),
                    terms,
                })))
            }
            _ => Err(misuse()),
        }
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
        let columns = shares.into_iter().zip(node.schema.columns()).enumerate();
        let list = columns.map(|(at, (share, own))| {
            Ok(share
                .map_or_else(|| null_like(&Expr::Column(own), &node.schema), Ok)?
                .alias(share_name(at)))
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
