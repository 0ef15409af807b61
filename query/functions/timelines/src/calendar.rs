//! Finds the *edges* of a query: the times at which one of its windows ends and another begins.
//!
//! A *rounding* is an expression of the time that, between two cuts, never returns to a value that
//! it has left. If all roundings are equal at two times, no edge lies between these. So a bisection
//! finds the edges by the query's own functions, and needs no second account of zones or months.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, Int64Array, make_comparator};
use datafusion::arrow::compute::{SortOptions, cast};
use datafusion::arrow::datatypes::{DataType, SchemaRef, TimeUnit};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::physical_expr::PhysicalExpr;
use model::time::{DAY_NS, SECOND_NS};

use crate::options::first_after;

/// The most edges that one search finds.
const PAGE_EDGES_MAX: usize = 256;
/// The most results of searches that are kept.
const PAGES_MAX: usize = 4_096;
/// How much earlier than a whole second a double of the epoch may reach it.
const SLIVER_NS_MAX: i64 = 1_000;
/// Most edges are multiples of one of these.
const GRAINS_NS: [i64; 4] = [DAY_NS, 3_600 * SECOND_NS, 60 * SECOND_NS, SECOND_NS];

/// Returns the length of the unit in which a type counts time; `None` for integers.
pub fn tick_ns(form: &DataType) -> Option<i64> {
    match form {
        DataType::Date32 => Some(DAY_NS),
        DataType::Timestamp(TimeUnit::Second, _) => Some(SECOND_NS),
        DataType::Timestamp(TimeUnit::Millisecond, _) => Some(SECOND_NS / 1_000),
        DataType::Timestamp(TimeUnit::Microsecond, _) => Some(1_000),
        DataType::Timestamp(TimeUnit::Nanosecond, _) => Some(1),
        _ => None,
    }
}

/// Returns times as counts of that unit.
///
/// # Errors
/// A type that counts nothing.
pub fn ticks(times: &ArrayRef) -> Result<Int64Array> {
    Ok(cast(times, &DataType::Int64)?.as_primitive().clone())
}

/// The edges of one run of a query.
#[derive(Clone, Debug)]
pub struct Calendar {
    /// The time alone, which the roundings read.
    schema: SchemaRef,
    pub roundings: Vec<Arc<dyn PhysicalExpr>>,
    cuts: Vec<i64>,
    /// By the time after which they begin.
    pages: BTreeMap<i64, Page>,
}

/// All edges up to and with a time.
#[derive(Clone, Debug)]
struct Page {
    edges: Vec<i64>,
    end: i64,
}

impl Calendar {
    pub fn new(schema: SchemaRef, roundings: Vec<Arc<dyn PhysicalExpr>>, cuts: Vec<i64>) -> Self {
        Self { schema, roundings, cuts, pages: BTreeMap::new() }
    }

    /// Returns whether a cut lies after one time, and not after another.
    pub(crate) fn has_cut(&self, from: i64, to: i64) -> bool {
        first_after(&self.cuts, from).is_some_and(|cut| cut <= to)
    }

    /// Returns the first edge after a time. It may return `i64::MAX` for one beyond the horizon.
    pub(crate) fn edge_after(&mut self, mut time: i64, horizon: i64) -> Result<i64> {
        while time < horizon {
            match self.pages.range(..=time).next_back().filter(|(_, page)| time < page.end) {
                Some((_, page)) => match first_after(&page.edges, time) {
                    Some(edge) => return Ok(self.snapped(edge)),
                    None => time = page.end,
                },
                None => self.add_page(time, horizon)?,
            }
        }
        Ok(i64::MAX)
    }

    /// Moves an edge to the whole second that follows it at once. The epoch as a double reaches
    /// that second early, which would give the next window a sliver of each step.
    fn snapped(&self, edge: i64) -> i64 {
        let early_ns = SECOND_NS - edge.rem_euclid(SECOND_NS);
        let is_early =
            early_ns < SLIVER_NS_MAX && tick_ns(self.schema.field(0).data_type()) == Some(1);
        if is_early { edge + early_ns } else { edge }
    }

    fn add_page(&mut self, start: i64, horizon: i64) -> Result<()> {
        if self.pages.len() == PAGES_MAX {
            self.pages.clear();
        }
        let next_page =
            self.pages.range(start..).next().map_or(horizon, |(next, _)| horizon.min(*next));
        let page = match first_after(&self.cuts, start) {
            Some(cut) if cut - 1 == start => Page { edges: vec![cut], end: cut },
            cut => self.search(start, cut.map_or(next_page, |cut| next_page.min(cut - 1)))?,
        };
        self.pages.insert(start, page);
        Ok(())
    }

    /// Halves all spans that have an edge at once, until each has only two times.
    fn search(&self, start: i64, mut end: i64) -> Result<Page> {
        let mut spans = vec![[start, end]];
        loop {
            values::token::check()?;
            spans = self.with_edges(&spans)?;
            if let Some([rest, _]) = spans.get(PAGE_EDGES_MAX) {
                end = *rest;
                spans.truncate(PAGE_EDGES_MAX);
            }
            if spans.iter().all(|[low, high]| low + 1 == *high) {
                return Ok(Page { edges: spans.iter().map(|[_, high]| *high).collect(), end });
            }
            let halves = |&[low, high]: &[i64; 2]| {
                let middle = self.middle(low, high);
                [[low, middle], [middle, high]]
            };
            spans = spans.iter().flat_map(halves).filter(|[low, high]| low < high).collect();
        }
    }

    fn with_edges(&self, spans: &[[i64; 2]]) -> Result<Vec<[i64; 2]>> {
        let times = Int64Array::from(spans.as_flattened().to_vec());
        let times = cast(&times, self.schema.field(0).data_type())?;
        let (times, mut orders) =
            (RecordBatch::try_new(Arc::clone(&self.schema), vec![times])?, Vec::new());
        for rounding in &self.roundings {
            let values = rounding.evaluate(&times)?.into_array(times.num_rows())?;
            orders.push(make_comparator(&values, &values, SortOptions::default())?);
        }
        let has_edge = |at: &usize| orders.iter().any(|order| order(2 * at, 2 * at + 1).is_ne());
        Ok((0..spans.len()).filter(has_edge).map(|at| spans[at]).collect())
    }

    /// Returns where to divide a span. Round times come first, and save most of the steps.
    fn middle(&self, low: i64, high: i64) -> i64 {
        let (middle, tick_ns) = (low.midpoint(high), tick_ns(self.schema.field(0).data_type()));
        let grains = tick_ns.into_iter().flat_map(|tick_ns| GRAINS_NS.map(|ns| ns / tick_ns));
        let round = grains.filter(|grain| *grain > 1).find_map(|grain| {
            let below = middle.saturating_sub(middle.rem_euclid(grain));
            let within =
                [below, below.saturating_add(grain)].into_iter().find(|at| low < *at && *at < high);
            within.or((high % grain == 0).then_some(high - 1))
        });
        round.unwrap_or(middle)
    }
}
