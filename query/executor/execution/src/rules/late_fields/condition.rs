//! The condition that storage asks about its rows: terms of a filter, and the bound of a top-k sort.
//!
//! Invariant: every row that the filter and the sort would keep passes. If a term fails, all rows of the batch
//! pass, and the filter above raises the error or not, as it would have.

use std::sync::Arc;

use cluster::{RowCondition, RowFilter, ScanColumn, ValueBound, ValueTest};
use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{
    BinaryExpr, Column, DynamicFilterPhysicalExpr, IsNullExpr, Literal, lit,
};
use datafusion::physical_expr::utils::{collect_columns, split_disjunction};
use datafusion::physical_expr::{PhysicalExpr, conjunction_opt};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::sorts::sort::SortExec;
use expressions::functions::stored::to_stored;
use model::{ColumnId, ValueType};

use crate::plan_nodes::{each_once, index_of};
use crate::scan::TskvScanExec;
use crate::scan::typed::typed_column;
use crate::table::value_tests;
use crate::window_states::with_columns;

/// Further terms are left to the filter, because each makes the condition deeper.
const TERMS_MAX: usize = 64;
/// Fewer fields of numbers are sooner decoded for all rows than found by their keys.
const LATE_NUMBERS_MIN: usize = 4;

type Term = Arc<dyn PhysicalExpr>;

/// The first key of a top-k sort, which is a column.
#[derive(Clone, Debug)]
pub(super) struct TopKey {
    column: usize,
    options: SortOptions,
    /// Whether further keys decide among equal values.
    has_ties: bool,
    /// The condition that the sort tightens while it runs.
    dynamic_filter: Term,
}

/// Its expressions are over the tested fields alone.
#[derive(Debug)]
struct ScanCondition {
    schema: SchemaRef,
    terms: Option<Term>,
    top_key: Option<(TopKey, (ColumnId, ValueType))>,
}

/// Returns the filter of a scan for conditions on its columns; `None` if it would spare too little.
pub(super) fn row_filter(
    scan: &TskvScanExec,
    mut terms: Vec<Term>,
    top_key: Option<TopKey>,
) -> Option<RowFilter> {
    let columns = &scan.request().columns;
    let field = |at: usize| match columns.get(at)? {
        ScanColumn::Field(id, value_type) => Some((*id, *value_type)),
        ScanColumn::Time | ScanColumn::Tag(_) => None,
    };
    let read_by = |term: &Term| Vec::from_iter(collect_columns(term).iter().map(Column::index));
    terms.retain(|term| read_by(term).into_iter().all(|at| field(at).is_some()));
    terms.truncate(TERMS_MAX);
    let top_key = top_key.and_then(|key| Some((field(key.column)?, key)));
    let sorted = top_key.as_ref().map(|(_, key)| key.column);
    let tested = each_once(terms.iter().flat_map(read_by).chain(sorted).collect());
    let others = (0..columns.len()).filter(|at| !tested.contains(at)).filter_map(field);
    let others: Vec<ValueType> = others.map(|(_, value_type)| value_type).collect();
    let is_wide = others.contains(&ValueType::Str) || others.len() >= LATE_NUMBERS_MIN;
    if tested.is_empty() || !(is_wide || top_key.is_some()) {
        return None;
    }
    // Tests of values leave out most rows by themselves, and a sort has no bound at first.
    let expects_few_rows = !terms.is_empty() && !scan.request().tests_fields();
    let place = |at: usize| tested.binary_search(&at).ok();
    let terms = conjunction_opt(terms).map(|all| {
        with_columns(all, |old| Some(Arc::new(Column::new(old.name(), place(old.index())?))))
    });
    let condition = ScanCondition {
        schema: Arc::new(scan.schema().project(&tested).ok()?),
        terms: terms.transpose().ok()?,
        top_key: top_key.and_then(|(field, key)| Some((key.moved(place)?, field))),
    };
    let fields = tested.iter().copied().filter_map(field).collect();
    Some(RowFilter::new(fields, Box::new(condition), expects_few_rows))
}

impl TopKey {
    pub(super) fn try_from_sort(sort: &SortExec) -> Option<Self> {
        let first = sort.expr().first();
        Some(Self {
            dynamic_filter: sort.dynamic_expressions_produced().pop()?,
            column: index_of(&first.expr)?,
            options: first.options,
            has_ties: sort.expr().len() > 1,
        })
    }

    /// Returns the key at the place that its column has among other columns.
    pub(super) fn moved(self, place: impl Fn(usize) -> Option<usize>) -> Option<Self> {
        Some(Self { column: place(self.column)?, ..self })
    }

    /// Returns the key of the last row that the sort holds, once it is full. That is NULL only if NULLs come first.
    fn threshold(&self) -> Option<ScalarValue> {
        let filter = self.dynamic_filter.downcast_ref::<DynamicFilterPhysicalExpr>()?;
        // It is `[key IS NULL OR] key > threshold OR …`, or `false OR …` if the last key is such a NULL.
        let current = filter.current().ok()?;
        let first = split_disjunction(&current).into_iter().find(|one| !one.is::<IsNullExpr>())?;
        if let Some(constant) = first.downcast_ref::<Literal>() {
            let is_false = *constant.value() == ScalarValue::Boolean(Some(false));
            return (is_false && self.options.nulls_first).then_some(ScalarValue::Null);
        }
        let both = first.downcast_ref::<BinaryExpr>()?;
        let threshold = both.right().downcast_ref::<Literal>()?.value();
        (*both.op() == self.operator(false) && !threshold.is_null()).then(|| threshold.clone())
    }

    fn operator(&self, with_ties: bool) -> Operator {
        match (self.options.descending, with_ties) {
            (true, false) => Operator::Gt,
            (true, true) => Operator::GtEq,
            (false, false) => Operator::Lt,
            (false, true) => Operator::LtEq,
        }
    }

    /// Returns what the key of a row must satisfy now.
    fn term(&self) -> Option<Term> {
        let (threshold, key) =
            (self.threshold()?, Arc::new(Column::new("key", self.column)) as Term);
        let is_null: Term = Arc::new(IsNullExpr::new(Arc::clone(&key)));
        if threshold.is_null() {
            return Some(if self.has_ties { is_null } else { lit(false) });
        }
        let is_before: Term =
            Arc::new(BinaryExpr::new(key, self.operator(self.has_ties), lit(threshold)));
        Some(match self.options.nulls_first {
            true => Arc::new(BinaryExpr::new(is_null, Operator::Or, is_before)),
            false => is_before,
        })
    }
}

impl RowCondition for ScanCondition {
    fn passing(&self, columns: &[ArrayRef]) -> Option<BooleanBuffer> {
        let sorted = self.top_key.as_ref().and_then(|(key, _)| key.term());
        // The bound comes first, because it is cheap and soon leaves few rows.
        let condition = conjunction_opt(sorted.into_iter().chain(self.terms.clone()))?;
        let typed = columns.iter().zip(self.schema.fields());
        let typed = typed.map(|(column, field)| typed_column(column, field.data_type()).ok());
        let batch = RecordBatch::try_new(Arc::clone(&self.schema), typed.collect::<Option<_>>()?);
        let batch = batch.ok()?;
        let results = condition.evaluate(&batch).ok()?.into_array(batch.num_rows()).ok()?;
        let results = results.as_boolean_opt()?;
        Some(match results.nulls() {
            Some(nulls) => results.values() & nulls.inner(),
            None => results.values().clone(),
        })
    }

    fn bound(&self) -> Option<ValueBound> {
        let (key, (column, value_type)) = self.top_key.as_ref()?;
        let threshold = key.threshold()?;
        // These types keep their order if they are stored as numbers.
        let shown = threshold.data_type();
        let is_time = matches!(shown, DataType::Date32 | DataType::Timestamp(..));
        if !(shown.is_numeric() || is_time) || !value_type.arrow().is_numeric() {
            return None;
        }
        let stored = to_stored(&threshold.to_array().ok()?, &value_type.arrow()).ok()?;
        let stored = ScalarValue::try_from_array(&stored, 0).ok()?;
        let (comparison, number) = value_tests::compared(*value_type, key.operator(true), &stored)?;
        let test = ValueTest { column: *column, comparison, number };
        Some(ValueBound { test, keeps_nulls: key.options.nulls_first })
    }
}
