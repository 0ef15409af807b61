//! External tables: files that are read as a table is, and never written.

use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session as Planning, TableProvider};
use datafusion::datasource::listing::ListingTable;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use execution::plan_nodes::PlannedPlan;
use execution::scan_by;
use meta::View;
use serde_json::Value;
use sql::statement::FileOptions;
use values::error::{Error, Result};

use crate::views::view_schema;
use runtime::access::Identity;
use runtime::database::QueryRuntime;
use runtime::files::format::FileForm;
use runtime::files::listing::Listing;
use runtime::files::location::locate;

/// An external table of the catalog, or the files that a query reads by a function such as `read_csv`.
#[derive(Debug)]
pub struct ExternalTable {
    schema: SchemaRef,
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
    pub(crate) fn of(database: &Arc<QueryRuntime>, who: Identity, view: &View) -> Result<Self> {
        Ok(Self {
            schema: view_schema(view),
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
        Self { schema, name: None, database: Arc::clone(database), who, parts }
    }

    async fn open(&self, state: &dyn Planning) -> Result<ListingTable> {
        let ExternalParts { url, format, partitions, options } = &self.parts;
        let form = FileForm::of(format, url)?;
        let location = locate(&self.database, self.who, url, options).await?;
        let listing = Listing { location, form, partitions: partitions.clone() };
        match &self.name {
            Some(name) => listing.open(state, name, Some(&self.schema)).await,
            None => listing.open_once(state, Some(&self.schema)).await,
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
            files.scan(state, Some(&places), filters, limit).await
        })
    }
}
