//! UNION, INTERSECT and EXCEPT.

use std::sync::Arc;

use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::common::{DFSchema, JoinType, NullEquality};
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::{
    Expr, ExprFunctionExt, LogicalPlan, LogicalPlanBuilder, Projection, Union, Window,
};
use datafusion::sql::sqlparser::ast::{SetOperator, SetQuantifier};
use values::error::{Error, Result};

use super::equal_rows::{KeyedTypes, distinct, key_at};
use super::{Output, Rows, extended};
use crate::analyzer::Analyzer;
use crate::errors::refuse;
use crate::expr::Choice;
use crate::expr::extension_types::check_equality;
use crate::typed::Typed;

/// Returns the columns of some rows as values. A literal without a type stands there as it is.
pub(super) fn values_of(rows: &Rows) -> Vec<Typed> {
    let both = rows.values().into_iter().zip(&rows.columns);
    both.map(|(value, column)| column.untyped.clone().unwrap_or(value)).collect()
}

/// Returns some values of a plan under exactly these names.
pub(super) fn renamed(
    plan: LogicalPlan,
    values: Vec<Typed>,
    names: &[String],
) -> Result<LogicalPlan> {
    let is_same = |(value, (name, own)): (&Typed, (&String, datafusion::common::Column))| {
        value.expr.try_as_col() == Some(&own) && own.name == *name
    };
    let own = plan.schema().columns();
    if matches!(plan, LogicalPlan::Union(_))
        && own.len() == values.len()
        && values.iter().zip(names.iter().zip(own)).all(is_same)
    {
        return Ok(plan);
    }
    let exprs = values.into_iter().zip(names).map(|(value, name)| value.expr.alias(name)).collect();
    Ok(LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(plan))?))
}

/// Returns the values of both sides for all names that either has. A side that lacks one has NULL.
fn by_name(left: &Rows, right: &Rows) -> (Vec<String>, [Vec<Typed>; 2]) {
    let mut names: Vec<String> = left.columns.iter().map(|column| column.name.clone()).collect();
    for column in &right.columns {
        if !names.contains(&column.name) {
            names.push(column.name.clone());
        }
    }
    let of = |side: &Rows| {
        let values = values_of(side);
        let value = |name: &String| {
            side.columns
                .iter()
                .position(|column| column.name == *name)
                .map_or_else(Typed::null, |at| values[at].clone())
        };
        names.iter().map(value).collect()
    };
    let sides = [of(left), of(right)];
    (names, sides)
}

/// Returns whether duplicates stay, and whether columns are matched by their names.
fn meaning(quantifier: SetQuantifier) -> (bool, bool) {
    match quantifier {
        SetQuantifier::None | SetQuantifier::Distinct => (false, false),
        SetQuantifier::All => (true, false),
        SetQuantifier::ByName | SetQuantifier::DistinctByName => (false, true),
        SetQuantifier::AllByName => (true, true),
    }
}

impl Analyzer<'_> {
    pub(super) fn set_operation(
        &mut self,
        left: Rows,
        op: SetOperator,
        quantifier: SetQuantifier,
        right: Rows,
    ) -> Result<Rows> {
        let (is_all, is_by_name) = meaning(quantifier);
        let word = op.to_string();
        refuse(&[
            (is_by_name && op != SetOperator::Union, &format!("{word} BY NAME")),
            (op == SetOperator::Minus, "MINUS"),
        ])?;
        let (names, [first, second]) = match is_by_name {
            true => by_name(&left, &right),
            false => (
                left.columns.iter().map(|column| column.name.clone()).collect(),
                [values_of(&left), values_of(&right)],
            ),
        };
        if first.len() != second.len() {
            return Err(Error::syntax(format!(
                "each {word} query must have the same number of columns"
            )));
        }
        refuse(&[(first.is_empty(), "a set operation without columns")])?;
        let (mut sides, mut columns) = ([Vec::new(), Vec::new()], Vec::new());
        for (name, (first, second)) in names.into_iter().zip(first.into_iter().zip(second)) {
            let (both, ty) = self.unify(vec![first, second], Choice::SetOperation(&word))?;
            sides.iter_mut().zip(both).for_each(|(side, value)| side.push(value));
            columns.push(Output::new(name, ty));
        }
        // A chain of unions keeps the names of its first, and so needs no projection for each link.
        let own: Vec<String> = match &left.plan {
            LogicalPlan::Union(union) if !is_by_name => {
                union.schema.fields().iter().map(|field| field.name().clone()).collect()
            }
            _ => self.plan_names(&columns),
        };
        let compares = op != SetOperator::Union || !is_all;
        check_equality(columns.iter().filter(|_| compares).map(|column| &column.ty))?;
        let [first, second] = sides;
        let functions: Vec<_> = columns.iter().map(|column| self.keyed_type(&column.ty)).collect();
        let inputs = [renamed(left.plan, first, &own)?, renamed(right.plan, second, &own)?];
        let plan = match op {
            SetOperator::Union => union(inputs, is_all, &functions)?,
            _ => self.compared(inputs, op, is_all, &functions)?,
        };
        Ok(Rows { plan, columns })
    }

    /// Returns names for the columns of a plan that no relation of the statement has for its own.
    pub(super) fn plan_names(&mut self, columns: &[Output]) -> Vec<String> {
        let prefix = self.unique_name("set");
        columns
            .iter()
            .enumerate()
            .map(|(at, column)| format!("{prefix}_{at}_{}", column.name))
            .collect()
    }

    /// INTERSECT and EXCEPT. With ALL, each copy of a row is compared with its number.
    fn compared(
        &mut self,
        inputs: [LogicalPlan; 2],
        op: SetOperator,
        is_all: bool,
        functions: &KeyedTypes,
    ) -> Result<LogicalPlan> {
        let width = inputs[0].schema().fields().len();
        let mut side = |mut plan: LogicalPlan| -> Result<_> {
            let mut keys: Vec<usize> = (0..width).collect();
            for (at, column) in keys.iter_mut().zip(plan.schema().columns()) {
                if let Some(key) = key_at(*at, &Expr::Column(column), plan.schema(), functions) {
                    *at = plan.schema().fields().len();
                    plan = extended(plan, [key.alias(format!("key_{at}"))])?;
                }
            }
            if is_all {
                let all = plan.schema().columns();
                let number = row_number()
                    .partition_by(keys.iter().map(|at| Expr::Column(all[*at].clone())).collect())
                    .build()?;
                plan = LogicalPlan::Window(Window::try_new(
                    vec![number.alias("copy")],
                    Arc::new(plan),
                )?);
                keys.push(all.len());
            }
            let plan = Rows::aliased(plan, &self.unique_name("side"))?;
            let all = plan.schema().columns();
            Ok((plan, keys.iter().map(|at| all[*at].clone()).collect::<Vec<_>>()))
        };
        let [left, right] = inputs;
        let ((left, left_keys), (right, right_keys)) = (side(left)?, side(right)?);
        let kind =
            if op == SetOperator::Intersect { JoinType::LeftSemi } else { JoinType::LeftAnti };
        let plan = LogicalPlanBuilder::from(if is_all { left } else { distinct(left, functions)? })
            .join_detailed(
                right,
                kind,
                (left_keys, right_keys),
                None,
                NullEquality::NullEqualsNull,
            )?
            .build()?;
        let columns = plan.schema().columns().into_iter().take(width).map(Expr::Column).collect();
        Ok(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(plan))?))
    }
}

fn union(
    [left, right]: [LogicalPlan; 2],
    is_all: bool,
    functions: &KeyedTypes,
) -> Result<LogicalPlan> {
    let pairs = left.schema().fields().iter().zip(right.schema().fields());
    let fields = pairs.map(|(one, other)| {
        Field::new(one.name(), one.data_type().clone(), one.is_nullable() || other.is_nullable())
    });
    let schema = Arc::new(DFSchema::try_from(Schema::new(fields.collect::<Vec<_>>()))?);
    let mut inputs = match left {
        LogicalPlan::Union(union) => union.inputs,
        other => vec![Arc::new(other)],
    };
    inputs.push(Arc::new(right));
    let all = LogicalPlan::Union(Union { inputs, schema });
    if is_all { Ok(all) } else { distinct(all, functions) }
}
