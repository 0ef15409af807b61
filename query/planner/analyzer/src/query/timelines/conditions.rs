//! The filters and joins above the readings: what each of their terms does to a series, and the
//! same nodes above other rows.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, Join, JoinType, LogicalPlan, ident};
use expressions::functions::asof_match::MATCH_FUNCTION;
use expressions::walk::Walk;
use timelines::node::OWN_COLUMNS;
use values::error::Result;

use super::readings::{Readings, Usage, terms_of};
use super::{projected, refusal};
use crate::analyzer::Analyzer;
use crate::query::select::filtered;
use crate::scope::{outer_columns, subquery_of};

/// A term of WHERE or ON.
pub(super) struct Term {
    /// The place of its node in the spine.
    pub(super) depth: usize,
    /// `None` once it is applied elsewhere.
    pub(super) expr: Option<Expr>,
    pub(super) usage: Usage,
    /// Whether a reading that fails it has no effect on the result.
    pub(super) is_filter: bool,
}

pub(super) struct Conditions<'r> {
    readings: &'r Readings<'r>,
    pub(super) terms: Vec<Term>,
    /// Whether an outer join makes rows without a reading.
    pub(super) has_optional_readings: bool,
    /// The columns that LATERAL subqueries read.
    lateral_columns: HashSet<Column>,
}

/// Adds the columns that an expression or its subqueries read.
fn add_columns(expr: &Expr, all: &mut HashSet<Column>) -> Result<()> {
    expr.apply(|part| {
        all.extend(part.try_as_col().cloned());
        all.extend(subquery_of(part).map(outer_columns).transpose()?.unwrap_or_default());
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}

/// Returns the terms of a condition in which comparisons take the place of each `range @> time`.
fn with_bounds_of_ranges(condition: Expr, analyzer: &mut Analyzer<'_>) -> Result<Vec<Expr>> {
    let rewritten = condition.transform_up(|part| {
        Ok(analyzer.containment_by_bounds(&part)?.map_or(Transformed::no(part), Transformed::yes))
    })?;
    Ok(split_conjunction_owned(rewritten.data))
}

impl<'r> Conditions<'r> {
    pub(super) fn of(readings: &'r Readings<'r>, analyzer: &mut Analyzer<'_>) -> Result<Self> {
        let mut own = Self {
            readings,
            terms: Vec::new(),
            has_optional_readings: false,
            lateral_columns: HashSet::new(),
        };
        for (depth, place) in readings.spine[..readings.item()].iter().enumerate() {
            let is_filter = match place.plan {
                LogicalPlan::Join(join) => own.add_join(join, depth)?,
                _ => true,
            };
            let mut terms = Vec::new();
            for term in terms_of(place.plan) {
                let usage = readings.usage_at(place, &term)?;
                terms.extend(match usage.has_time && usage.has_partners {
                    true => with_bounds_of_ranges(term, analyzer)?,
                    false => vec![term],
                });
            }
            for expr in terms {
                own.terms.push(Term {
                    depth,
                    usage: readings.usage_at(place, &expr)?,
                    expr: Some(expr),
                    is_filter,
                });
            }
        }
        Ok(own)
    }

    /// Returns whether the join drops the readings without a partner.
    fn add_join(&mut self, join: &Join, depth: usize) -> Result<bool> {
        let rows = &self.readings.spine[depth + 1];
        let is_match = |part: &Expr| {
            Ok(matches!(part, Expr::ScalarFunction(call) if call.name() == MATCH_FUNCTION))
        };
        if rows.side() == 1 && join.filter.as_ref().map_or(Ok(false), |on| on.exists(is_match))? {
            return Err(refusal(
                "read the right side of an ASOF JOIN",
                "put the readings on its left",
            ));
        }
        let outer = outer_columns(&join.right)?.into_iter();
        for column in outer.filter(|one| rows.side() == 0 && join.left.schema().has_column(one)) {
            let usage = self.readings.usage_at(rows, &Expr::Column(column.clone()))?;
            if usage.has_time {
                return Err(super::readings::unknown_bounds());
            }
            self.terms.push(Term {
                depth,
                expr: None,
                usage: Usage { has_partners: true, ..usage },
                is_filter: false,
            });
            self.lateral_columns.insert(column);
        }
        let is_optional =
            matches!((join.join_type, rows.side()), (JoinType::Left, 1) | (JoinType::Right, 0));
        self.has_optional_readings |= is_optional || join.join_type == JoinType::Full;
        Ok(is_optional || join.join_type == JoinType::Inner)
    }

    /// Returns the columns that the terms and some expressions above them need of the items of FROM.
    pub(super) fn needed_columns<'e>(
        &'e self,
        above: impl Iterator<Item = &'e Expr>,
    ) -> Result<HashSet<Column>> {
        let mut needed = self.lateral_columns.clone();
        for expr in above.chain(self.terms.iter().flat_map(|term| &term.expr)) {
            add_columns(expr, &mut needed)?;
        }
        for place in &self.readings.spine[..self.readings.item()] {
            let LogicalPlan::Projection(list) = place.plan else { continue };
            for (expr, column) in list.expr.iter().zip(list.schema.columns()) {
                if needed.contains(&column) {
                    add_columns(expr, &mut needed)?;
                }
            }
        }
        Ok(needed)
    }

    /// Returns the nodes with their present terms, and with other rows in the place of the readings.
    pub(super) fn above(&self, mut rows: LogicalPlan) -> Result<LogicalPlan> {
        let spine = &self.readings.spine;
        for depth in (0..self.readings.item()).rev() {
            let terms = self.terms.iter().filter(|term| term.depth == depth);
            let condition = conjunction(terms.filter_map(|term| term.expr.clone()));
            rows = match spine[depth].plan {
                LogicalPlan::Join(join) => {
                    let mut sides = [&join.left, &join.right].map(Arc::clone);
                    sides[spine[depth + 1].side()] = Arc::new(rows);
                    let [left, right] = sides;
                    let Join { join_type, join_constraint, null_equality, null_aware, .. } = *join;
                    LogicalPlan::Join(Join::try_new(
                        left,
                        right,
                        Vec::new(),
                        condition,
                        join_type,
                        join_constraint,
                        null_equality,
                        null_aware,
                    )?)
                }
                LogicalPlan::Projection(list) => {
                    let all = list.expr.iter().cloned().chain(OWN_COLUMNS.map(ident));
                    let is_known = |expr: &Expr| {
                        expr.column_refs().iter().all(|one| rows.schema().has_column(one))
                    };
                    let kept = all.filter(is_known).collect();
                    projected(rows, kept)?
                }
                _ => filtered(rows, condition)?,
            };
        }
        Ok(rows)
    }
}
