//! Tells which rows of the source a view must leave out, because its sealed states may count them
//! already, or cannot take them. Queries, writers and expiry all ask the same *guards*.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::{BinaryArray, BooleanArray, Int64Array};
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Column;
use datafusion::execution::{FunctionRegistry, SendableRecordBatchStream};
use datafusion::logical_expr::{
    Aggregate, ColumnarValue, Expr, LogicalPlan, Projection, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility,
};
use execution::table::TskvTable;
use expressions::functions::stored::from_stored;
use futures::TryStreamExt;
use meta::LateRows;
use model::TimeRange;
use values::error::{Error, Result};

use super::Sealed;
use super::spans::{Naming, Spans};
use super::table::{Entry, Kind};
use crate::aggregation::filtered;
use crate::changes::BOTTOM;
use crate::window::{Window, numbers};

/// What becomes of a row of the source.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    Merges,
    /// It lies among rows that were sealed and not removed.
    Ahead,
    /// It lies within the sealed times of its series, so it may have been sent twice.
    Doubtful,
    /// Its window has a value that cannot merge.
    Closed,
    /// Its window is in the view's history.
    Frozen,
}

/// The spans that decide on the rows of some times.
#[derive(Debug)]
pub(super) struct Guards {
    /// The columns that they read, of which the first is the time.
    columns: Vec<Column>,
    series: Naming,
    /// The columns of the source that are group keys as they are.
    groups: Naming,
    window: Option<Window>,
    pub(super) times: Spans,
    windows: Spans,
    pub(super) ahead: Spans,
    frozen: TimeRange,
}

/// Where each row of a batch lies.
pub(super) struct Places {
    pub(super) times: Int64Array,
    /// The times again, if the view has no windows.
    pub(super) windows: Int64Array,
    pub(super) series: BinaryArray,
    pub(super) groups: BinaryArray,
}

impl Sealed {
    /// Counts the new rows of the series table that the view leaves out; over another view, those
    /// that it may. The `frozen` windows are those of its history.
    ///
    /// # Errors
    /// XX001 for damaged states; what the cluster says.
    pub async fn count_late(
        &self,
        rows: &RecordBatch,
        times: TimeRange,
        frozen: TimeRange,
    ) -> Result<usize> {
        if let Some(lower) = &self.rows.lower {
            let is_guarded = !self.guard_entries(lower.above(BOTTOM, times)).is_empty();
            return Ok(if is_guarded { rows.num_rows() } else { 0 });
        }
        let guards = self.guards(times, frozen).await?;
        let mut columns = Vec::new();
        for Column { name, .. } in &guards.columns {
            let form = self
                .rows
                .aggregation
                .source
                .projected_schema
                .field_with_unqualified_name(name)?
                .data_type();
            columns.push((name, from_stored(rows.column(rows.schema().index_of(name)?), form)?));
        }
        let rows = RecordBatch::try_from_iter(columns)?;
        Ok(guards.merging(&rows)?.false_count())
    }

    /// Returns whether it has sealed rows of some times ahead of their removal.
    pub fn has_rows_ahead(&self, times: TimeRange) -> bool {
        self.guard_entries(times).iter().any(|entry| entry.kind == Kind::Ahead)
    }

    /// Returns the rows of the source that are stored within some times. It never reads downsampled
    /// states, because their rows are sealed.
    pub(super) fn source(&self, times: TimeRange) -> Result<LogicalPlan> {
        Ok(self.rows.aggregation.clone().with_hidden_rows()?.source_within(times)?)
    }

    /// Reads the columns of such rows that guards need.
    pub(super) async fn guarded_columns(
        &self,
        guards: &Guards,
        times: TimeRange,
    ) -> Result<SendableRecordBatchStream> {
        self.run(LogicalPlan::Projection(Projection::try_new(
            guards.arguments(),
            Arc::new(self.source(times)?),
        )?))
        .await
    }

    /// Returns the first and the last time that the source has within some times.
    ///
    /// # Errors
    /// What the cluster says.
    pub async fn times_with_rows(&self, times: TimeRange) -> Result<TimeRange> {
        if times.is_empty() {
            return Ok(TimeRange::EMPTY);
        }
        let time = vec![Expr::Column(self.time_column()?)];
        let ends = vec![
            self.state().udaf("min")?.call(time.clone()),
            self.state().udaf("max")?.call(time),
        ];
        let plan = Aggregate::try_new(Arc::new(self.source(times)?), Vec::new(), ends)?;
        let found: Vec<_> = self.run(LogicalPlan::Aggregate(plan)).await?.try_collect().await?;
        let Some(row) = found.iter().find(|rows| rows.num_rows() > 0) else {
            return Ok(TimeRange::EMPTY);
        };
        let (first, last) = (numbers(row.column(0))?, numbers(row.column(1))?);
        let ends = first.iter().flatten().zip(last.iter().flatten()).next();
        Ok(ends.map_or(TimeRange::EMPTY, |(min, max)| TimeRange { min, max }))
    }

    /// Returns the guards of the rows that exist within some times. Mostly none are late, and then
    /// no span is read.
    pub(super) async fn guards_of_rows(&self, times: TimeRange) -> Result<Guards> {
        let entries = self.guard_entries(times).into_iter();
        let guarded = entries.fold(TimeRange::EMPTY, |all, entry| all.hull(&entry.times));
        self.guards(self.times_with_rows(guarded.intersect(&times)).await?, TimeRange::EMPTY).await
    }

    pub(super) async fn guards(&self, times: TimeRange, frozen: TimeRange) -> Result<Guards> {
        let (series, groups, entries) =
            (self.series_naming(), self.group_naming(), self.guard_entries(times));
        let mut columns = vec![self.time_column()?];
        for name in series.columns.iter().chain(&groups.columns) {
            if columns.iter().all(|known| known.name != *name) {
                columns.push(Column::new(columns[0].relation.clone(), name));
            }
        }
        let times = self.spans(&entries, Kind::Times, &series).await?;
        let windows = self.spans(&entries, Kind::Windows, &groups).await?;
        let ahead = self.spans(&entries, Kind::Ahead, &series).await?;
        Ok(Guards {
            columns,
            series,
            groups,
            window: self.window().cloned(),
            times,
            windows,
            ahead,
            frozen,
        })
    }

    pub(super) fn late_rows_option(&self) -> Option<LateRows> {
        self.rows.view.materialized.as_ref().and_then(|own| own.late_rows)
    }

    pub(super) fn guard_entries(&self, times: TimeRange) -> Vec<Entry> {
        let option = self.late_rows_option();
        // Below an additive view, the lower one keeps the spans of its dropped windows, and decides.
        let may_repeat = !self.rows.aggregation.is_additive;
        self.table.select(&|entry| {
            let is_guard = match entry.kind {
                Kind::Times => option.map_or(may_repeat, |option| option != LateRows::Merge),
                kind => matches!(kind, Kind::Windows | Kind::Ahead),
            };
            is_guard && !entry.times.intersect(&times).is_empty()
        })
    }

    pub(super) async fn spans(
        &self,
        entries: &[Entry],
        kind: Kind,
        naming: &Naming,
    ) -> Result<Spans> {
        let mut blocks = Vec::new();
        for entry in entries {
            if entry.kind == kind {
                blocks.push(self.table.block(entry).await?);
            }
        }
        Spans::of(&blocks, naming).ok_or_else(|| self.table.damaged("a block has other columns"))
    }

    fn time_column(&self) -> Result<Column> {
        let time = self.rows.aggregation.time_column();
        time.ok_or_else(|| Error::internal("a sealed source has a time"))
    }

    /// Returns the tags of the source. Those of a view are its group keys.
    pub(super) fn series_naming(&self) -> Naming {
        let Some(source) = TskvTable::of_scan(&self.rows.aggregation.source) else {
            let count =
                self.rows.lower.as_ref().map_or(0, |lower| lower.aggregation.node.group_expr.len());
            let keys = (0..count).filter_map(|key| self.rows.aggregation.lower_key(key));
            return self.naming_by(keys.map(|key| key.name().clone()).collect());
        };
        let table = source.definition();
        let columns: Vec<_> = table.tags().map(|tag| tag.name.clone()).collect();
        let places = (1..).zip(&table.columns).filter(|(_, column)| columns.contains(&column.name));
        let mark = match table.hypertable() {
            None => 0,
            Some(_) if !table.keyless => columns.len(),
            // `segmentby` may choose as many other columns.
            Some(_) => 128 + places.fold(0, |sum, (place, _)| (sum * 31 + place) % 127),
        };
        Naming { mark: mark as u8, columns }
    }

    pub(super) fn group_naming(&self) -> Naming {
        self.naming_by(self.key_columns().into_iter().flatten().collect())
    }

    /// Returns, for each group key, the column of the source that it is.
    pub(super) fn key_columns(&self) -> Vec<Option<String>> {
        let aggregation = &self.rows.aggregation;
        let column = |key| {
            Some(aggregation.key_at(key, aggregation.path.len()).ok()?.1.try_as_col()?.name.clone())
        };
        (0..aggregation.node.group_expr.len()).map(column).collect()
    }

    /// Keeps the columns whose equal values have equal texts, other than the time.
    fn naming_by(&self, mut columns: Vec<String>) -> Naming {
        let aggregation = &self.rows.aggregation;
        columns.retain(|name| {
            aggregation.source_schema().fields().find(name).is_some_and(|(_, field)| {
                let form = field.data_type();
                (form.is_string()
                    || form.is_integer()
                    || matches!(form, DataType::Boolean | DataType::Date32))
                    && Some(field) != aggregation.time()
            })
        });
        Naming { mark: columns.len() as u8, columns }
    }
}

impl Guards {
    pub(super) fn is_empty(&self) -> bool {
        self.times.is_empty()
            && self.windows.is_empty()
            && self.ahead.is_empty()
            && self.frozen.is_empty()
    }

    pub(super) fn places(&self, rows: &RecordBatch) -> Result<Places> {
        let time = rows.column(rows.schema().index_of(&self.columns[0].name)?);
        let times = numbers(time)?;
        let windows = self
            .window
            .as_ref()
            .map_or_else(|| Ok(times.clone()), |window| window.of_times(time))?;
        Ok(Places {
            times,
            windows,
            series: self.series.names(rows)?,
            groups: self.groups.names(rows)?,
        })
    }

    pub(super) fn fate(&self, places: &Places, row: usize) -> Fate {
        let (series, time, window) =
            (places.series.value(row), places.times.value(row), places.windows.value(row));
        if self.ahead.find(series, time).is_some() {
            Fate::Ahead
        } else if self.frozen.contains(window) {
            Fate::Frozen
        } else if self.windows.find(places.groups.value(row), window).is_some() {
            Fate::Closed
        } else if self.times.find(series, time).is_some() {
            Fate::Doubtful
        } else {
            Fate::Merges
        }
    }

    /// Returns those rows of the source that merge.
    pub(super) fn without_counted(self, source: LogicalPlan) -> Result<LogicalPlan> {
        if self.is_empty() {
            return Ok(source);
        }
        let (arguments, signature) =
            (self.arguments(), Signature::variadic_any(Volatility::Stable));
        Ok(filtered(source, ScalarUDF::from(Merges { guards: self, signature }).call(arguments))?)
    }

    fn arguments(&self) -> Vec<Expr> {
        self.columns.iter().cloned().map(Expr::Column).collect()
    }

    fn merging(&self, rows: &RecordBatch) -> Result<BooleanArray> {
        let places = self.places(rows)?;
        Ok((0..rows.num_rows()).map(|row| Some(self.fate(&places, row) == Fate::Merges)).collect())
    }
}

/// The condition that a row merges. It equals only itself.
#[derive(Debug)]
struct Merges {
    guards: Guards,
    signature: Signature,
}

impl PartialEq for Merges {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for Merges {}

impl Hash for Merges {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.guards.columns.hash(state);
    }
}

impl ScalarUDFImpl for Merges {
    fn name(&self) -> &'static str {
        "__is_unsealed"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> datafusion::common::Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn invoke_with_args(
        &self,
        call: ScalarFunctionArgs,
    ) -> datafusion::common::Result<ColumnarValue> {
        let names = self.guards.columns.iter().map(|column| &column.name);
        let rows =
            RecordBatch::try_from_iter(names.zip(ColumnarValue::values_to_arrays(&call.args)?))?;
        Ok(ColumnarValue::Array(Arc::new(self.guards.merging(&rows)?)))
    }
}
