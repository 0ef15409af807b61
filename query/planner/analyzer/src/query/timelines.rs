//! Plans an aggregation whose calls see across the edges of windows. See docs/internals/timelines.md.
//!
//! Each series is cut into *pieces*, within which no key and no condition changes. The query then
//! groups these pieces as it would group rows, and adds them up.
//!
//! `readings` finds the series, `conditions` the terms above them, and `roundings` the places to
//! cut. `spread` plans the pieces, and `outputs` their sums.

mod conditions;
mod outputs;
mod readings;
mod roundings;
mod spread;

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, ScalarValue};
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{
    Aggregate, Expr, ExprSchemable, LogicalPlan, Operator, Projection, Union, ident, lit, when,
};
use expressions::walk::Walk;
use model::sqlstate::FEATURE_NOT_SUPPORTED;
use timelines::node::{MEASURE, OWN_COLUMNS, Reports};
use values::error::{Error, Result};

use self::conditions::Conditions;
use self::outputs::{Marker, Output, is_marker};
use self::readings::{Naming, Readings, Usage};
use self::roundings::Roundings;
use self::spread::{Measure, Summaries, Times};
use super::select::filtered;
use crate::analyzer::Analyzer;

const CHOOSES_READINGS: &str = "FILTER chooses readings, so a step runs from one chosen reading to the \
    next, across all others: for the steps that begin in a state add by_step => true, or else by_step => false";
const WHERE_CHOOSES_READINGS: &str = "WHERE chooses readings, so a step runs from one chosen reading to \
    the next, across all others: for the steps that begin in a state move the condition into a FILTER and \
    add by_step => true, or else add by_step => false";

/// Returns whether an aggregation has such a call.
pub(super) fn has_timelines(node: &Aggregate) -> bool {
    node.aggr_expr.iter().any(is_marker)
}

impl Analyzer<'_> {
    /// Replaces the aggregations of a plan that have such calls.
    pub(super) fn with_timelines(&mut self, plan: LogicalPlan) -> Result<LogicalPlan> {
        // The plan depends on the tags of a table, and on the values of parameters.
        self.is_specific = true;
        let replace = |node| match &node {
            LogicalPlan::Aggregate(own) if has_timelines(own) => {
                Ok(Transformed::yes(self.across_windows(own)?))
            }
            _ => Ok(Transformed::no(node)),
        };
        Ok(plan.transform_up(replace)?.data)
    }

    fn across_windows(&mut self, node: &Aggregate) -> Result<LogicalPlan> {
        if matches!(node.group_expr.first(), Some(Expr::GroupingSet(_))) {
            return Err(refusal(
                "have ROLLUP, CUBE or GROUPING SETS",
                "add up their results in a query around them",
            ));
        }
        // The input is planned up to four times.
        self.repeat_nodes(3 * self.size_of(&node.input)?)?;
        let (mut outputs, state) = (Output::all_of(node)?, self.state);
        let mut sources = Vec::from_iter(markers(&mut outputs).map(|one| (&one.time, &one.series)));
        sources.dedup();
        let [(time, series)] = sources[..] else {
            return Err(refusal(
                "differ in their time or their series",
                "give all calls of a query the same ones",
            ));
        };
        let readings = Readings::of(&node.input, time, series, self.catalog)?;
        let lifted = readings.with_inner_ranges_lifted(&self.view_plans)?;
        let readings = match &lifted {
            Some(input) => Readings::of(input, time, series, self.catalog)?,
            None => readings,
        };
        readings.check_subqueries()?;
        let mut planner = Planner {
            conditions: Conditions::of(&readings, self)?,
            roundings: Roundings::new(self, &readings)?,
            readings: &readings,
            outputs,
            times: Times::default(),
            measured_fields: Vec::new(),
            step_terms: Vec::new(),
        };
        let (pieces, shares) = planner.pieces()?;
        outputs::merged(node, &planner.outputs, pieces, shares, state)
    }

    fn size_of(&self, plan: &LogicalPlan) -> Result<usize> {
        let mut size = 0;
        plan.exists(|_| {
            size += crate::analyzer::QUERY_NODES;
            Ok(false)
        })?;
        Ok(size)
    }
}

/// Pieces, and what each of them adds to each output.
type Pieces = (LogicalPlan, Vec<Option<Expr>>);

struct Planner<'r, 'a> {
    readings: &'r Readings<'r>,
    conditions: Conditions<'r>,
    roundings: Roundings<'r, 'a>,
    outputs: Vec<Output>,
    times: Times,
    /// The traced columns that choose steps, or are the only input of a value. They name no series.
    measured_fields: Vec<Column>,
    /// The terms of a FILTER that choose steps. Each is a key of the summaries.
    step_terms: Vec<Expr>,
}

impl Planner<'_, '_> {
    fn pieces(&mut self) -> Result<Pieces> {
        self.warn_of_mixed_series()?;
        self.warn_of_chosen_states();
        let mut joins_pieces = self.conditions.has_optional_readings;
        for expr in self.outputs.iter().flat_map(Output::of_pieces) {
            let usage = self.readings.usage(expr)?;
            self.roundings.collect(&usage.expr, &mut self.times.roundings)?;
            joins_pieces |= usage.has_time && !usage.is_of_time_alone();
        }
        for term in &self.conditions.terms {
            if term.is_filter && term.usage.is_of_time_alone() {
                self.times.add_term(term.usage.expr.clone(), &mut self.roundings)?;
            } else if term.usage.has_time {
                self.roundings.collect(&term.usage.expr, &mut self.times.roundings)?;
                joins_pieces = true;
            }
        }
        let measures = self.measures(joins_pieces)?;
        if joins_pieces {
            self.joined_pieces(measures)
        } else {
            self.pieces_of_joined_rows(measures)
        }
    }

    /// Warns if nothing names the series, though a column might.
    fn warn_of_mixed_series(&mut self) -> Result<()> {
        let mut explained = Vec::new();
        for output in &self.outputs {
            match output {
                Output::Key(key @ Expr::Column(_)) => {
                    explained.extend(self.readings.usage(key)?.fields)
                }
                Output::Sum(marker) => {
                    let of_steps = marker.terms.iter().filter(|_| marker.by_step == Some(true));
                    for expr in of_steps.chain([&marker.measure.value]) {
                        explained.extend(self.readings.usage(expr).unwrap_or_default().fields);
                    }
                }
                _ => {}
            }
        }
        for usage in self.conditions.terms.iter().map(|term| &term.usage) {
            if matches!(&usage.expr, Expr::BinaryExpr(both) if both.op == Operator::Eq)
                && !usage.has_partners
            {
                explained.extend_from_slice(&usage.fields);
            }
        }
        if let Some(name) = self.readings.overlooked_column(&explained) {
            self.roundings.analyzer.warning = Some(format!(
                "the table has no tags, so the rows of a group count as one series, whatever their \"{name}\": \
                name the series with series => column, or write series => 1 if there is only one"
            ));
        }
        Ok(())
    }

    /// Warns if WHERE reads a column that may be a state. Beside the argument `series`, such a
    /// column more often chooses the device.
    fn warn_of_chosen_states(&mut self) {
        let (readings, mut measured, mut is_meant) = (self.readings, Vec::new(), false);
        for marker in markers(&mut self.outputs) {
            measured.extend(readings.usage(&marker.measure.value).unwrap_or_default().fields);
            is_meant |= marker.by_step == Some(false);
        }
        let reads_state = self.conditions.terms.iter().any(|term| {
            term.is_filter
                && !term.usage.has_partners
                && !matches!(term.expr, Some(Expr::IsNotNull(_)))
                && term.usage.fields.iter().any(|field| !measured.contains(field))
        });
        let has_series = readings.naming != Naming::Given && !readings.series.is_empty();
        if reads_state && has_series && !is_meant {
            self.roundings.analyzer.warning = Some(WHERE_CHOOSES_READINGS.to_owned());
        }
    }

    /// Returns the distinct measures. The terms of a FILTER that choose readings become part of a value.
    fn measures(&mut self, joins_pieces: bool) -> Result<Vec<Measure>> {
        let (readings, mut measures) = (self.readings, Vec::new());
        for Marker { measure, terms, by_step, .. } in markers(&mut self.outputs) {
            if measure.value.exists(|part| Ok(*part == readings.time))? {
                let hint = "a value holds until the next reading: choose times with FILTER (WHERE …), or with GROUP BY";
                return Err(refusal("take a value or a condition that names the time", hint));
            }
            let mut fields = readings.usage(&measure.value).unwrap_or_default().fields;
            fields.dedup();
            self.measured_fields.extend(fields.first().filter(|_| fields.len() == 1).cloned());
            for term in std::mem::take(terms) {
                let usage = readings.usage(&term)?;
                if usage.has_time || (usage.has_partners && joins_pieces) {
                    terms.push(
                        self.roundings.for_pieces(term, &|part| Ok(readings.usage(part)?.expr))?,
                    );
                } else if *by_step == Some(true) {
                    self.measured_fields.extend(usage.fields);
                    push_new(&mut self.step_terms, term.clone());
                    terms.push(term);
                } else {
                    let reads_state = usage.fields.iter().any(|field| !fields.contains(field))
                        && !matches!(term, Expr::IsNotNull(_));
                    if by_step.is_none() && reads_state && !readings.series.is_empty() {
                        self.roundings.analyzer.warning = Some(CHOOSES_READINGS.to_owned());
                    }
                    measure.value = when(term, measure.value.clone()).end()?;
                }
            }
            push_new(&mut measures, measure.clone());
        }
        Ok(measures)
    }

    /// Returns the columns of the readings that a key reads, if a series may have several values of
    /// that key. Without tags, the keys name the series.
    fn moves_by(&self, key: &Usage) -> Option<Vec<String>> {
        let terms = self.conditions.terms.iter().map(|term| &term.usage);
        let links = terms.filter(|term| term.has_partners && key.has_partners);
        let fields = Vec::from_iter(links.chain([key]).flat_map(|usage| &usage.fields).cloned());
        let may_move = fields
            .iter()
            .any(|field| !self.readings.series.is_empty() || self.measured_fields.contains(field));
        may_move.then(|| self.readings.names_of(&fields))
    }

    fn is_by_step(&self) -> bool {
        self.outputs
            .iter()
            .any(|one| matches!(one, Output::Sum(call) if call.by_step == Some(true)))
    }

    /// Returns whether a series may return to a group of some summaries, whose rows lie at a depth of FROM.
    fn may_return(&self, summaries: &Summaries, depth: usize) -> bool {
        let catalog = self.roundings.analyzer.catalog;
        self.is_by_step() || self.readings.may_return(&summaries.moving_columns, depth, catalog)
    }

    fn reports(&self) -> Reports {
        Reports {
            lists_events: self.outputs.iter().any(Output::lists_events),
            warns_of_moves: self.readings.naming != Naming::Declared && !self.is_by_step(),
            warns_of_turns: self.readings.naming == Naming::Inferred,
        }
    }

    /// The usual plan: no join asks for the time, so all of FROM lies below the summaries.
    fn pieces_of_joined_rows(&mut self, measures: Vec<Measure>) -> Result<Pieces> {
        let readings = self.readings;
        self.conditions.terms.retain(|term| !term.usage.has_time);
        let rows = self.conditions.above(readings.spine[readings.item()].plan.clone())?;
        let (mut summaries, mut windows) =
            (Summaries::of(rows, measures, self.reports()), Vec::new());
        for output in &self.outputs {
            let usage = output
                .of_pieces()
                .first()
                .map(|expr| readings.usage(expr))
                .transpose()?
                .unwrap_or_default();
            match output {
                Output::Key(_) | Output::Spelling(_) if usage.has_time => windows.push(usage.expr),
                Output::Key(key) => summaries.add_key(key.clone(), self.moves_by(&usage)),
                Output::Spelling(call) => {
                    summaries.spellings.push(Expr::AggregateFunction(call.clone()))
                }
                Output::Other(call) => summaries.others.push(Expr::AggregateFunction(call.clone())),
                Output::Sum(_) => {}
            }
        }
        for term in &self.step_terms {
            summaries.add_key(term.clone(), self.moves_by(&readings.usage(term)?));
        }
        summaries.may_return = self.may_return(&summaries, 0);
        let has_same_groups = self.step_terms.is_empty()
            && self.times.roundings.iter().all(|rounding| windows.contains(rounding));
        if !has_same_groups {
            summaries.others.clear();
        }
        let of_piece = |expr: &Expr| {
            summaries.column_of(expr).map_or_else(|| Ok(readings.usage(expr)?.expr), Ok)
        };
        let shares = self.shares(&summaries, &of_piece)?;
        Ok((summaries.spread(readings, &self.times, &mut self.roundings)?, shares))
    }

    /// The plan for periods in a table: the pieces take the place of the readings in FROM.
    fn joined_pieces(&mut self, measures: Vec<Measure>) -> Result<Pieces> {
        let (readings, mut filters) = (self.readings, Vec::new());
        let item = &readings.spine[readings.item()];
        let is_own =
            |expr: &Expr| expr.column_refs().iter().all(|one| item.plan.schema().has_column(one));
        if !measures
            .iter()
            .map(|one| &one.value)
            .chain([&readings.time])
            .chain(&readings.series)
            .all(is_own)
        {
            return Err(refusal(
                "take values or series from another table, beside an outer join or a join on the time",
                "group by its column, and multiply the result",
            ));
        }
        for term in &mut self.conditions.terms {
            let Some(expr) = term.expr.take() else { continue };
            let chooses_readings =
                term.is_filter && !term.usage.has_time && !term.usage.fields.is_empty();
            term.expr = Some(if chooses_readings && is_own(&expr) {
                filters.push(expr);
                readings.time.clone().is_not_null()
            } else {
                let place = &readings.spine[term.depth];
                self.roundings.for_pieces(expr, &|part| Ok(readings.usage_at(place, part)?.expr))?
            });
        }
        let needed =
            self.conditions.needed_columns(self.outputs.iter().flat_map(Output::of_pieces))?;
        let rows = filtered(item.plan.clone(), conjunction(filters))?;
        let mut summaries = Summaries::of(rows, measures, self.reports());
        let mut columns = Vec::new();
        for column in item.plan.schema().columns().into_iter().filter(|one| needed.contains(one)) {
            let own = Expr::Column(column.clone());
            let usage = readings
                .usage_at(item, &own)
                .ok()
                .filter(|one| !one.has_time || one.is_of_time_alone());
            let usage = usage.ok_or_else(|| {
                refusal("join by this time", "make it a column of its own in a subquery")
            })?;
            if !usage.has_time {
                summaries.add_key(own.clone(), self.moves_by(&usage));
            }
            columns.push((column, own, usage.expr));
        }
        summaries.may_return = self.may_return(&summaries, readings.item());
        let list = columns.into_iter().map(|(column, own, of_time)| {
            summaries
                .column_of(&own)
                .unwrap_or(of_time)
                .alias_qualified(column.relation, column.name)
        });
        let list = list.chain(OWN_COLUMNS.map(ident)).collect();
        let pieces =
            projected(summaries.spread(readings, &self.times, &mut self.roundings)?, list)?;
        Ok((self.conditions.above(pieces)?, self.shares(&summaries, &|expr| Ok(expr.clone()))?))
    }

    /// Returns what a piece adds to each output. `of_piece` translates an expression of the rows.
    fn shares(
        &self,
        summaries: &Summaries,
        of_piece: &dyn Fn(&Expr) -> Result<Expr>,
    ) -> Result<Vec<Option<Expr>>> {
        let share = |output: &Output| match output {
            Output::Key(key) => of_piece(key).map(Some),
            Output::Spelling(call) | Output::Other(call) => {
                let summed = summaries.column_of(&Expr::AggregateFunction(call.clone()));
                summed.map(Ok).or_else(|| output.of_pieces().first().map(of_piece)).transpose()
            }
            Output::Sum(marker) => {
                let number =
                    summaries.measures.iter().take_while(|one| **one != marker.measure).count();
                let terms = marker.terms.iter().map(of_piece).collect::<Result<Vec<_>>>()?;
                let counts =
                    terms.into_iter().fold(ident(MEASURE).eq(lit(number as u64)), Expr::and);
                Ok(Some(when(counts, ident(&marker.column)).end()?))
            }
        };
        self.outputs.iter().map(share).collect()
    }
}

fn markers(outputs: &mut [Output]) -> impl Iterator<Item = &mut Marker> {
    outputs
        .iter_mut()
        .filter_map(|one| if let Output::Sum(marker) = one { Some(&mut **marker) } else { None })
}

fn refusal(what: &str, remedy: &str) -> Error {
    let message = format!("consumption and the time-weighted aggregates cannot {what}");
    Error::new(FEATURE_NOT_SUPPORTED, message).hint(remedy)
}

fn push_new<T: PartialEq>(all: &mut Vec<T>, one: T) {
    if !all.contains(&one) {
        all.push(one);
    }
}

fn column_at(plan: &LogicalPlan, at: usize) -> Expr {
    Expr::Column(plan.schema().qualified_field(at).into())
}

fn null_like(expr: &Expr, schema: &DFSchema) -> Result<Expr> {
    Ok(lit(ScalarValue::try_new_null(&expr.get_type(schema)?)?))
}

fn projected(input: LogicalPlan, list: Vec<Expr>) -> Result<LogicalPlan> {
    Ok(LogicalPlan::Projection(Projection::try_new(list, Arc::new(input))?))
}

fn united(mut parts: Vec<LogicalPlan>) -> Result<LogicalPlan> {
    match parts.len() {
        1 => Ok(parts.remove(0)),
        _ => Ok(LogicalPlan::Union(Union::try_new_with_loose_types(
            parts.into_iter().map(Arc::new).collect(),
        )?)),
    }
}
