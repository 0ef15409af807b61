//! The table that takes the place of a view's aggregation in a plan.

use std::any::Any;
use std::sync::{Arc, Weak};

use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{Result, TableReference};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::execution::SessionState;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{
    Expr, LogicalPlan, LogicalPlanBuilder, Projection, TableProviderFilterPushDown, TableScan,
    TableType, lit,
};
use execution::cancellation::interruptible;
use execution::plan_nodes::PlannedPlan;
use execution::scan_by;
use execution::table::TskvTable;
use execution::table::time_bounds::TimeColumn;
use meta::View;
use model::TimeRange;
use ordinary_tables::read::{OrdinaryRows, join_keys, with_build_keys};
use values::error::Error;

use crate::aggregation::{Aggregation, column_at, filtered, with_columns};
use crate::definition::Definition;
use crate::scan::{Reading, Request, ViewScanExec};
use crate::sealed::Sealed;
use crate::window::{self, Window};

/// The rows of a view's aggregation.
#[derive(Debug)]
pub struct ViewRows {
    /// The view.
    pub view: Arc<View>,
    /// Its aggregation.
    pub aggregation: Aggregation,
    /// The table of its sealed states.
    pub sealed: Option<OrdinaryRows>,
    /// What its rows depend on, or the reason why they cannot be stored.
    pub definition: Result<Definition, String>,
    /// Whether the view has a store, and this query may read it.
    pub has_store: bool,
    /// The source, if it is a view.
    pub lower: Option<Arc<Self>>,
    pub(crate) schema: SchemaRef,
    this: Weak<Self>,
}

impl ViewRows {
    /// Makes the table. It reads a store if that is allowed, and possible.
    pub fn new(
        view: Arc<View>,
        aggregation: Aggregation,
        sealed: Option<OrdinaryRows>,
        definition: Result<Definition, String>,
        may_store: bool,
    ) -> Arc<Self> {
        let keys = aggregation.node.group_expr.len();
        let fields = aggregation.node.schema.fields().iter().enumerate().map(|(at, field)| {
            Field::clone(field)
                .with_nullable(field.is_nullable() || (at >= keys && sealed.is_some()))
                .with_name(format!("{}_{at}", if at < keys { "key" } else { "value" }))
        });
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let (has_store, lower) =
            (may_store && definition.is_ok(), Self::of_scan(&aggregation.source));
        Arc::new_cyclic(|this| Self {
            view,
            aggregation,
            sealed,
            definition,
            has_store,
            lower,
            schema,
            this: Weak::clone(this),
        })
    }

    /// Returns the table of a scan, if it is one of these.
    pub fn of_scan(scan: &TableScan) -> Option<Arc<Self>> {
        (source_as_provider(&scan.source).ok()? as Arc<dyn Any + Send + Sync>).downcast().ok()
    }

    /// Returns a scan of it, with the schema of the aggregation.
    ///
    /// # Errors
    /// None that is known.
    pub fn into_plan(self: Arc<Self>, database: &str) -> Result<LogicalPlan> {
        let name = TableReference::partial(database, self.view.name.as_str());
        let columns = self.aggregation.node.schema.columns().into_iter().enumerate();
        let scan = LogicalPlanBuilder::scan(name, provider_as_source(self), None)?.build()?;
        let named =
            columns.map(|(at, own)| column_at(&scan, at).alias_qualified(own.relation, own.name));
        Ok(LogicalPlan::Projection(Projection::try_new(named.collect(), Arc::new(scan))?))
    }

    pub(crate) fn storable(&self) -> Result<(&Definition, &Window)> {
        let both = self.definition.as_ref().ok().zip(self.aggregation.store_window());
        Ok(both.ok_or_else(|| Error::internal("a view with a store has windows"))?)
    }

    /// Returns a plan that computes some windows. The filters are those of a scan of this table.
    pub(crate) async fn computing(
        &self,
        windows: TimeRange,
        filters: &[Expr],
        state: &SessionState,
    ) -> Result<LogicalPlan> {
        let wanted = windows.intersect(&self.wanted_by(filters));
        let exact = match self.this.upgrade().filter(|_| self.sealed.is_some()) {
            Some(rows) => Sealed::exact_plan(rows, wanted, state).await?,
            None => self.aggregation.plan_for(wanted)?,
        };
        let condition = conjunction(filters.iter().cloned()).unwrap_or_else(|| lit(true));
        let mut condition = with_columns(condition, &|own| {
            Ok(column_at(&exact, self.schema.index_of(&own.name)?))
        })?;
        if let Some(&Window { key, .. }) = self.aggregation.store_window() {
            let (form, key) = (self.schema.field(key).data_type(), column_at(&exact, key));
            condition = match self.aggregation.is_null_window(windows) {
                true => key.is_null().and(condition),
                false => window::within(&key, form, windows).and(condition),
            };
        }
        filtered(exact, condition)
    }

    /// Returns a range with all windows that may pass the filters of a scan.
    pub(crate) fn wanted_by(&self, filters: &[Expr]) -> TimeRange {
        let Some(window) = self.aggregation.store_window() else { return TimeRange::ALL };
        let key = TimeColumn(&self.schema.fields()[window.key]);
        let bounds = filters.iter().filter_map(|filter| key.range(filter));
        bounds.fold(TimeRange::ALL, |all, range| all.intersect(&range))
    }

    /// Returns the table at the bottom, below any other views.
    pub fn series_table(&self) -> Option<TskvTable> {
        TskvTable::of_scan(&self.aggregation.source).or_else(|| self.lower.as_ref()?.series_table())
    }

    fn plan_scan<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        _limit: Option<usize>,
    ) -> PlannedPlan<'a> {
        Box::pin(async move {
            let (Some(state), Some(view), Some(table)) = (
                state.as_any().downcast_ref::<SessionState>(),
                self.this.upgrade(),
                self.series_table(),
            ) else {
                return Err(Error::internal("a view has a table, and a session has a state").into());
            };
            let columns =
                projection.cloned().unwrap_or_else(|| (0..self.schema.fields().len()).collect());
            let request = Arc::new(Request {
                id: rand::random(),
                view,
                columns,
                filters: filters.to_vec(),
                outer: state.config().get_extension(),
            });
            let (make_state, values) = (|| Ok(state.clone()), table.bound_values());
            let reading = Reading::of(state, &make_state)?;
            Ok(Arc::new(ViewScanExec::open(request, &reading, values, None).await?) as _)
        })
    }
}

impl TableProvider for ViewRows {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        let keys = self.aggregation.node.group_expr.len();
        let is_key = |name: &str| self.schema.index_of(name).is_ok_and(|at| at < keys);
        let support = |filter: &&Expr| {
            let columns = filter.column_refs();
            let is_of_keys =
                !columns.is_empty() && columns.iter().all(|column| is_key(&column.name));
            match is_of_keys && ordinary_tables::read::is_plain(filter) {
                true => TableProviderFilterPushDown::Inexact,
                false => TableProviderFilterPushDown::Unsupported,
            }
        };
        Ok(filters.iter().map(support).collect())
    }

    scan_by!(plan_scan);
}

/// Plans a query that runs within a statement.
pub(crate) fn physical_plan<'a>(state: &'a SessionState, plan: &'a LogicalPlan) -> PlannedPlan<'a> {
    Box::pin(async move {
        interruptible(with_build_keys(join_keys::physical_plan(state, plan).await?.plan)?)
    })
}
