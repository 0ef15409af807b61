//! External tables: files that are read as a table is, and never written.
//!
//! A time without an offset is read in the zone that the table was made in. A query then gets each instant in the zone
//! of its own session, because functions compute in the zone of a column's type.

use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session as Planning, TableProvider};
use datafusion::common::tree_node::Transformed;
use datafusion::datasource::listing::ListingTable;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType, cast};
use execution::plan_nodes::PlannedPlan;
use execution::scan_by;
use expressions::walk::Walk;
use meta::View;
use serde_json::Value;
use sql::statement::FileOptions;
use values::error::{Error, Result};
use values::time_zone::Zone;

use crate::views::view_schema;
use runtime::access::Identity;
use runtime::database::QueryRuntime;
use runtime::files::format::FileForm;
use runtime::files::listing::columns::{from_catalog, in_zone};
use runtime::files::listing::{Listing, for_query};
use runtime::files::location::locate;

/// An external table of the catalog, or the files that a query reads by a function such as `read_csv`.
#[derive(Debug)]
pub struct ExternalTable {
    /// The columns as the session sees them.
    schema: SchemaRef,
    /// The columns as the files are read.
    stored: SchemaRef,
    /// The name its store is registered by; `None` if it lasts for one statement.
    name: Option<String>,
    database: Arc<QueryRuntime>,
    who: Identity,
    parts: ExternalParts,
}

/// What the catalog holds of an external table.
#[derive(Debug)]
pub struct ExternalParts {
    /// Where its files are.
    pub url: String,
    /// How they are written.
    pub format: FileOptions,
    /// The columns that the names of their folders hold.
    pub partitions: Vec<String>,
    /// How the store is reached; no keys.
    pub options: FileOptions,
}

/// Reads what the catalog holds of an external table.
pub fn external_parts(view: &View) -> Result<ExternalParts> {
    let broken = || Error::new("XX001", format!("table \"{}\" cannot be read", view.name));
    let kept: Value = serde_json::from_str(&view.definition).map_err(|_| broken())?;
    let url = kept.get("location").and_then(Value::as_str).ok_or_else(broken)?;
    let list = |name: &str| kept.get(name).cloned().ok_or_else(broken);
    Ok(ExternalParts {
        url: url.to_owned(),
        format: serde_json::from_value(list("format")?).map_err(|_| broken())?,
        partitions: serde_json::from_value(list("partitions")?).map_err(|_| broken())?,
        options: serde_json::from_value(list("options")?).map_err(|_| broken())?,
    })
}

impl ExternalTable {
    /// Makes a table of what the catalog holds.
    pub(crate) fn of(
        database: &Arc<QueryRuntime>,
        who: Identity,
        view: &View,
        zone: &Zone,
    ) -> Result<Self> {
        let stored = from_catalog(&view_schema(view));
        Ok(Self {
            schema: in_zone(&stored, zone.arrow()),
            stored,
            name: Some(format!("table{}", view.id)),
            database: Arc::clone(database),
            who,
            parts: external_parts(view)?,
        })
    }

    /// Makes a table that lasts for one statement.
    pub fn unnamed(
        database: &Arc<QueryRuntime>,
        who: Identity,
        schema: SchemaRef,
        parts: ExternalParts,
    ) -> Self {
        let stored = Arc::clone(&schema);
        Self { schema, stored, name: None, database: Arc::clone(database), who, parts }
    }

    async fn open(&self, state: &dyn Planning) -> Result<ListingTable> {
        let ExternalParts { url, format, partitions, options } = &self.parts;
        let form = FileForm::of(format, url)?;
        let location = locate(&self.database, self.who, url, options).await?;
        let listing = Listing { location, form, partitions: partitions.clone() };
        match &self.name {
            Some(name) => listing.open(state, name, Some(&self.stored)).await,
            None => listing.open_once(state, Some(&self.stored)).await,
        }
    }
}

impl TableProvider for ExternalTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> datafusion::common::Result<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    scan_by!(plan_scan);
}

impl ExternalTable {
    fn plan_scan<'a>(
        &'a self,
        state: &'a dyn Planning,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        limit: Option<usize>,
    ) -> PlannedPlan<'a> {
        Box::pin(async move {
            let files = self.open(state).await?;
            // The files' own order of columns may be another.
            let columns = files.schema();
            let wanted = match projection {
                Some(places) => places.clone(),
                None => (0..self.schema.fields().len()).collect(),
            };
            let places = wanted.iter().map(|at| columns.index_of(self.schema.field(*at).name()));
            let places = places.collect::<std::result::Result<Vec<_>, _>>()?;
            let filters = filters.iter().map(|filter| self.of_stored_columns(filter.clone()));
            let filters = filters.collect::<datafusion::common::Result<Vec<_>>>()?;
            for_query(files.scan(state, Some(&places), &filters, limit).await?, &self.schema, state)
        })
    }

    /// Rewrites a filter so that it can be tested on the values of folders, which have the stored types.
    fn of_stored_columns(&self, filter: Expr) -> datafusion::common::Result<Expr> {
        let rewritten = filter.transform_up(|part| {
            let index =
                part.try_as_col().and_then(|column| self.schema.index_of(&column.name).ok());
            let differs = |index: &usize| self.schema.field(*index) != self.stored.field(*index);
            Ok(match index.filter(differs) {
                Some(index) => {
                    Transformed::yes(cast(part, self.schema.field(index).data_type().clone()))
                }
                None => Transformed::no(part),
            })
        })?;
        Ok(rewritten.data)
    }
}
