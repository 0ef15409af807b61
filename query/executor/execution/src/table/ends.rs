//! What a table tells the rules and operators that read only the ends of its series.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster::Ends;
use datafusion::arrow::datatypes::DataType;
use datafusion::catalog::TableProvider;
use datafusion::common::{Column, Result, ScalarValue};
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::{Expr, TableScan};
use model::{ColumnId, ColumnKind, TableId, TableSchema, ValueType};

use super::{ReadTable, TableRead, TskvTable, declared};
use crate::demand::{Demand, OrderedTable, Source, count_of};
use crate::scan::TskvScanExec;

/// If a query needs more rows of each series, it reads all of them.
pub(crate) const END_ROWS_MAX: u32 = 4_096;

/// Two seeks in a series take about as long as reading so many of its rows.
const ROWS_FOR_BOTH_ENDS: usize = 256;

/// The rows of a table that can matter to a query.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct NeededEnds {
    pub(crate) ends: Ends,
    /// A constant or a parameter that replaces the count of `ends`.
    pub(crate) count: Option<Expr>,
    /// Whether the rows at the other end are needed too. The scan may then yield a row twice.
    pub(crate) has_both_ends: bool,
    pub(crate) gain: Gain,
    /// The tags for each of whose values the rows are needed.
    pub(crate) key_tags: Vec<ColumnId>,
}

impl NeededEnds {
    /// Returns how many rows are needed, unless they are too many for a seek.
    pub(super) fn row_count(&self, values: &[ScalarValue]) -> Option<u32> {
        let count = self.count.as_ref().map_or(Some(self.ends.count), |it| count_of(it, values))?;
        (1..=END_ROWS_MAX).contains(&count).then_some(count)
    }
}

/// The scans for which a seek is the fastest way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Gain {
    Always,
    /// Those for which it needs no cold store, because statistics and window states need none.
    WithoutStore,
    /// The same, unless exact statistics answer the query.
    UnlessKnown,
    /// Those of cold rows, because the last rows of series need no store.
    IfCold,
    /// These too, and those of few series below a join, which would take all their rows.
    IfColdOrFewSeries,
}

impl OrderedTable for TskvTable {
    fn rows_id(&self) -> Option<TableId> {
        Some(self.definition().id)
    }

    fn tests_filters(&self) -> bool {
        false
    }

    /// It keeps the first ends that it gets, because the query of a summary's neighbours relies on them.
    fn serving(&self, demands: &[Demand]) -> Option<Arc<dyn TableProvider>> {
        let mut demands = demands.iter().filter(|_| self.table.ends.is_none());
        let needed = demands.find_map(|demand| self.needed_ends(demand.clone()))?;
        Some(Arc::new(self.clone().with_ends(Some(needed))))
    }
}

impl TskvTable {
    /// Returns the seek for a demand. Series are an index on the tags, perhaps one field, and the time.
    fn needed_ends(&self, mut demand: Demand) -> Option<NeededEnds> {
        let is_time = |expr: &Expr| expr.try_as_col().is_some_and(|it| it.name == self.time_name());
        for order in demand.orders.iter_mut().filter(|order| !order.keys.is_empty()) {
            let time = order.keys.iter().position(|key| is_time(&key.expr))?;
            demand.groups.extend(order.keys.drain(..time).map(|key| key.expr));
            order.with_ties |= order.keys.len() > 1;
        }
        let Demand { source, groups, orders, count, count_input, .. } = demand.settled(&is_time)?;
        let goes = |asc| orders.iter().any(|it| it.keys.first().is_some_and(|key| key.asc == asc));
        let (has_time, has_both_ends) = (goes(true) || goes(false), goes(true) && goes(false));
        let has_ties = orders.iter().any(|order| order.with_ties);
        // Both ends can be had for extremes, which depend neither on ties nor on how often a row comes.
        if has_ties && (has_both_ends || orders.iter().any(|order| order.keys.is_empty())) {
            return None;
        }
        let time_type = self.table.schema.field_with_name(self.time_name()).ok()?.data_type();
        let gain = match source {
            Source::Limit | Source::Step => return None,
            Source::Sort { .. } if !has_time => return None,
            Source::Sort { is_joined: true } => Gain::IfColdOrFewSeries,
            Source::Sort { is_joined: false } => Gain::IfCold,
            Source::Totals if !has_ties && matches!(time_type, DataType::Timestamp(..)) => {
                Gain::UnlessKnown
            }
            Source::Totals | Source::Groups => Gain::WithoutStore,
            Source::Other => Gain::Always,
        };
        let names: BTreeSet<_> =
            groups.iter().flat_map(Expr::column_refs).map(Column::name).collect();
        let columns = names.into_iter().map(|name| self.definition().column(name));
        let columns = columns.collect::<Option<Vec<_>>>()?.into_iter();
        let (tags, others): (Vec<_>, Vec<_>) = columns.partition(|it| it.kind == ColumnKind::Tag);
        let by = match others[..] {
            [] => None,
            // Any field may be asked for its distinct values; only an index suggests that it is a key.
            [field] => Some(
                self.dividing_field(&field.name).filter(|id| has_time || self.has_index(*id))?,
            ),
            _ => return None,
        };
        let ends = Ends { is_backward: !goes(true), count: count.try_into().ok()?, has_ties, by };
        let key_tags = tags.iter().map(|tag| tag.id).collect();
        Some(NeededEnds { ends, count: count_input, has_both_ends, gain, key_tags })
    }

    /// Returns the table of a scan, if it is a series table.
    pub fn of_scan(scan: &TableScan) -> Option<Self> {
        source_as_provider(&scan.source).ok()?.downcast_ref::<Self>().cloned()
    }

    /// Returns what the catalog has of it.
    pub fn definition(&self) -> &TableSchema {
        &self.table.table
    }

    pub(crate) fn with_ends(self, ends: Option<NeededEnds>) -> Self {
        Self { table: ReadTable { ends, ..self.table }, ..self }
    }

    /// Returns the id of a field whose values may repeat, so that each can have ends of its own.
    pub(crate) fn dividing_field(&self, name: &str) -> Option<ColumnId> {
        let column = self.definition().column(name)?;
        matches!(column.kind, ColumnKind::Field(of) if of != ValueType::F64).then_some(column.id)
    }

    fn has_index(&self, field: ColumnId) -> bool {
        self.definition().hypertable().is_some_and(|one| one.indexed_fields().contains(&field))
    }

    /// Returns a value as a tag stores it.
    pub(crate) fn tag_text(&self, name: &str, value: &ScalarValue) -> Option<String> {
        declared::spelling(self.definition().column(name)?, value)
    }
}

impl TableRead {
    /// Restricts a scan that was just opened to the ends that the query needs.
    pub(super) fn seek_ends(
        &self,
        scan: TskvScanExec,
        values: &[ScalarValue],
    ) -> Result<TskvScanExec> {
        let has_both_ends = self.table.ends.as_ref().is_some_and(|needed| needed.has_both_ends);
        match self.ends_for(&scan, values) {
            Some(ends) if has_both_ends => scan.seeking_both_ends(ends),
            Some(ends) => Ok(scan.seeking(ends.into())),
            None => Ok(scan),
        }
    }

    fn ends_for(&self, scan: &TskvScanExec, values: &[ScalarValue]) -> Option<Ends> {
        let needed @ NeededEnds { ends, gain, .. } = self.table.ends.as_ref()?;
        let count = needed.row_count(values)?;
        let has_ties = ends.has_ties && self.table.table.keyless;
        let ends = Ends { count, has_ties, ..*ends };
        let needs_store = scan.is_cold && ends != Ends::LAST_ROW;
        let spares_most_rows = || {
            let rows = scan.series().saturating_mul(count as usize);
            ends.by.is_none() && rows <= END_ROWS_MAX as usize && 4 * rows < scan.rows_expected()
        };
        let gains = match gain {
            _ if self.limit.is_some() || (ends.by.is_some() && scan.reads_little()) => false,
            _ if needed.has_both_ends => {
                ends.by.is_none()
                    && !scan.is_cold
                    && !scan.is_known()
                    && scan.rows_unknown() > scan.series().saturating_mul(ROWS_FOR_BOTH_ENDS)
                    && scan.times_held().is_some()
            }
            Gain::Always => true,
            Gain::WithoutStore => !needs_store,
            Gain::UnlessKnown => !needs_store && !scan.is_known(),
            Gain::IfCold => !needs_store && scan.is_cold,
            Gain::IfColdOrFewSeries => !needs_store && (scan.is_cold || spares_most_rows()),
        };
        gains.then_some(ends)
    }
}
