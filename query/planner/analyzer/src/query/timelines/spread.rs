//! The plan from readings to their pieces: summaries by series and window, those of the rows before
//! and after the range, and the node that joins them.

use std::sync::Arc;

use datafusion::common::ScalarValue;
use datafusion::execution::FunctionRegistry;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Aggregate, Expr, Extension, LogicalPlan, ident, lit, when};
use timelines::aggregate::READINGS;
use timelines::node::{MEASURE, Reports, Spread, Spreading, TIME};
use timelines::options::{Input, Side};
use values::error::Result;

use super::readings::{Readings, replaced};
use super::roundings::Roundings;
use super::{column_at, null_like, projected, push_new, united};
use crate::query::select::filtered;

/// What one summary is made of.
#[derive(Clone, PartialEq)]
pub(super) struct Measure {
    pub(super) value: Expr,
    pub(super) rule: ScalarValue,
    pub(super) until: Expr,
}

/// The conditions on the time, and all roundings. They read the column [`TIME`].
#[derive(Default)]
pub(super) struct Times {
    lower: Vec<Expr>,
    upper: Vec<Expr>,
    other_terms: Vec<Expr>,
    pub(super) roundings: Vec<Expr>,
}

/// The aggregation below the node. Its expressions read `rows`.
pub(super) struct Summaries {
    pub(super) rows: LogicalPlan,
    /// The keys that tell series apart, and those between whose values a series may move.
    pub(super) series_keys: Vec<Expr>,
    pub(super) moving_keys: Vec<Expr>,
    /// The columns of the readings that the latter read.
    pub(super) moving_columns: Vec<String>,
    /// Whether a series may return to a value of theirs.
    pub(super) may_return: bool,
    /// The aggregates that only spell a key, which each piece needs too.
    pub(super) spellings: Vec<Expr>,
    /// The query's other aggregates, if it has the same groups.
    pub(super) others: Vec<Expr>,
    pub(super) measures: Vec<Measure>,
    reports: Reports,
}

impl Times {
    pub(super) fn add_term(&mut self, term: Expr, roundings: &mut Roundings<'_, '_>) -> Result<()> {
        if let Some([lower, upper]) = roundings.bounds(&term) {
            self.lower.extend(lower);
            self.upper.extend(upper);
        } else {
            roundings.collect(&term, &mut self.roundings)?;
            self.other_terms.push(term);
        }
        Ok(())
    }

    fn bounds(&self) -> impl Iterator<Item = Expr> {
        self.lower.iter().chain(&self.upper).cloned()
    }

    /// Returns the roundings of the calendar. Outside of the range they are constant.
    fn edges(&self, roundings: &mut Roundings<'_, '_>) -> Result<Vec<Expr>> {
        let Some(range) = conjunction(self.bounds()) else { return Ok(self.roundings.clone()) };
        let (range, mut edges) =
            (roundings.for_pieces(range, &|part| Ok(part.clone()))?, Vec::new());
        roundings.collect(&range, &mut edges)?;
        for rounding in &self.roundings {
            edges.push(when(range.clone(), rounding.clone()).end()?);
        }
        Ok(edges)
    }

    /// Returns which groups and pieces the query wants.
    fn condition(&self, roundings: &mut Roundings<'_, '_>) -> Result<Option<Expr>> {
        let Some(of_rows) = conjunction(self.bounds().chain(self.other_terms.clone())) else {
            return Ok(None);
        };
        let of_pieces = roundings.for_pieces(of_rows.clone(), &|part| Ok(part.clone()))?;
        Ok(Some(match of_pieces == of_rows {
            true => of_rows,
            false => when(ident(MEASURE).is_null(), of_rows).otherwise(of_pieces)?,
        }))
    }
}

fn column_name(at: usize) -> String {
    format!("?summed {at}?")
}

impl Summaries {
    pub(super) fn of(rows: LogicalPlan, measures: Vec<Measure>, reports: Reports) -> Self {
        let [series_keys, moving_keys, spellings, others] = [const { Vec::new() }; 4];
        let (moving_columns, may_return) = (Vec::new(), false);
        Self {
            rows,
            series_keys,
            moving_keys,
            moving_columns,
            may_return,
            spellings,
            others,
            measures,
            reports,
        }
    }

    /// Adds a key. If a series may move between its values, `moves_by` has the columns that it reads.
    pub(super) fn add_key(&mut self, key: Expr, moves_by: Option<Vec<String>>) {
        let keys = if moves_by.is_some() { &mut self.moving_keys } else { &mut self.series_keys };
        push_new(keys, key);
        self.moving_columns.extend(moves_by.into_iter().flatten());
    }

    fn keys(&self) -> impl Iterator<Item = &Expr> {
        self.series_keys.iter().chain(&self.moving_keys)
    }

    /// Returns the column of the pieces that has a key or an aggregate.
    pub(super) fn column_of(&self, expr: &Expr) -> Option<Expr> {
        let mut all = self.keys().chain(&self.spellings).chain(&self.others);
        all.position(|one| one == expr).map(|at| ident(column_name(at)))
    }

    /// Returns the groups and the pieces that pass the conditions on the time.
    pub(super) fn spread(
        &self,
        readings: &Readings<'_>,
        times: &Times,
        roundings: &mut Roundings<'_, '_>,
    ) -> Result<LogicalPlan> {
        let (edges, cuts) = (times.edges(roundings)?, roundings.cuts());
        let of_rows = |expr| replaced(expr, &ident(TIME), &readings.time);
        let summed_up = |condition: Option<Expr>, windows: Vec<Expr>, input| {
            let rows = filtered(self.rows.clone(), condition.map(of_rows).transpose()?)?;
            let windows = windows.into_iter().map(of_rows).collect::<Result<_>>()?;
            self.aggregated(rows, windows, readings, &input, roundings.analyzer.state)
        };
        let moves_by = (!self.moving_keys.is_empty()).then(|| self.moving_columns.clone());
        let may_return = self.may_return && moves_by.is_some();
        let of_any_rows = Input { moves_by, may_return, ..Input::default() };
        let (within, windows) =
            (Input { cuts: cuts.clone(), ..of_any_rows.clone() }, times.roundings.clone());
        let mut parts = Vec::new();
        // A view stores and seals one aggregation, which must therefore have all rows.
        if roundings.analyzer.context.is_materialized {
            parts.push(summed_up(
                None,
                windows.into_iter().chain(times.bounds()).collect(),
                within,
            )?);
        } else {
            parts.push(summed_up(conjunction(times.bounds()), windows, within)?);
            let before = conjunction(times.lower.clone()).map(|lower| !lower);
            let after = conjunction(times.upper.clone())
                .map(|upper| times.lower.iter().cloned().fold(!upper, Expr::and));
            for (condition, side) in [(before, Side::Before), (after, Side::After)] {
                if condition.is_some() {
                    parts.push(summed_up(
                        condition,
                        Vec::new(),
                        Input { side: Some(side), ..of_any_rows.clone() },
                    )?);
                }
            }
        }
        let how = Spreading {
            keys_count: self.keys().count() + self.spellings.len(),
            series_keys_count: self.series_keys.len(),
            measures: self
                .measures
                .iter()
                .map(|one| (one.rule.clone(), one.until.clone()))
                .collect(),
            roundings: edges,
            cuts,
            reports: self.reports,
        };
        let node = Arc::new(Spread::new(united(parts)?, how)?);
        filtered(LogicalPlan::Extension(Extension { node }), times.condition(roundings)?)
    }

    /// Returns the summaries of some rows, in the columns that the node takes.
    fn aggregated(
        &self,
        rows: LogicalPlan,
        windows: Vec<Expr>,
        readings: &Readings<'_>,
        input: &Input,
        functions: &dyn FunctionRegistry,
    ) -> Result<LogicalPlan> {
        let (summary, first_time) =
            (functions.udaf(READINGS)?, functions.udaf("min")?.call(vec![readings.time.clone()]));
        let series = readings
            .series
            .iter()
            .filter(|one| one.any_column_refs() && !self.series_keys.contains(one))
            .map(|tag| match readings.occurrence.as_ref() == Some(tag) {
                true => lit(timelines::summary::FIRST_OCCURRENCE),
                false => tag.clone(),
            });
        let summaries =
            Vec::from_iter(self.measures.iter().map(|Measure { value, rule, until: _ }| {
                let own = [
                    readings.time.clone(),
                    value.clone(),
                    lit(rule.clone()),
                    lit(input.constant()),
                ];
                summary.call(own.into_iter().chain(series.clone()).collect())
            }));
        let of_range = Vec::from_iter(self.others.iter().chain([&first_time]));
        let (mut computed, schema) =
            (Vec::from_iter(self.keys().cloned()), Arc::clone(rows.schema()));
        windows.into_iter().for_each(|window| push_new(&mut computed, window));
        let keys_count = computed.len();
        let wanted = of_range.iter().copied().filter(|_| input.side.is_none());
        for call in self.spellings.iter().chain(wanted).chain(&summaries) {
            push_new(&mut computed, call.clone());
        }
        let mut keys = Vec::from_iter(computed.iter().enumerate().map(|(at, expr)| match expr {
            Expr::Column(_) => expr.clone(),
            _ => expr.clone().alias(format!("?part {at}?")),
        }));
        let calls = keys.split_off(keys_count);
        let groups = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(rows), keys, calls)?);
        let wanted =
            Vec::from_iter(self.keys().chain(&self.spellings).chain(of_range).chain(&summaries));
        let mut list = Vec::new();
        for (at, expr) in wanted.iter().enumerate() {
            let value = match computed.iter().position(|one| one == *expr) {
                Some(place) => column_at(&groups, place),
                None => null_like(expr, &schema)?,
            };
            let is_time = at + 1 + summaries.len() == wanted.len();
            list.push(value.alias(if is_time { TIME.to_owned() } else { column_name(at) }));
        }
        projected(groups, list)
    }
}
