//! Views as what lists tables sees them.

use std::str::FromStr;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::catalog::{Session as Planning, TableProvider};
use datafusion::logical_expr::{Expr, TableType};
use datafusion::physical_plan::ExecutionPlan;
use futures::future::BoxFuture;
use meta::View;
use model::time::{Span, exact_span};
use sql::marks;
use sql::simple_view::SimpleView;
use values::error::Error;

use crate::pg_catalog::exported::exported;

/// A view as what lists tables sees it: its columns, and the error of a scan.
#[derive(Debug)]
pub(crate) struct ViewShape(SchemaRef, Error);

impl ViewShape {
    pub(crate) fn of(view: &View) -> Self {
        Self(view_schema(view), Error::internal("a view was not put in the place of its name"))
    }

    /// Returns a snapshot without data. Another node may have just refreshed it, so its error asks for a newer catalog.
    pub(crate) fn unpopulated(name: &str, schema: SchemaRef) -> Self {
        let message = format!("materialized view \"{name}\" has not been populated");
        let error = Error::new(model::sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .because(model::Reason::OutdatedDefinition)
            .hint("Use the REFRESH MATERIALIZED VIEW command.");
        Self(schema, error)
    }

    fn plan_scan<'a>(
        &'a self,
        _: &'a dyn Planning,
        _: Option<&'a Vec<usize>>,
        _: &'a [Expr],
        _: Option<usize>,
    ) -> BoxFuture<'a, datafusion::common::Result<Arc<dyn ExecutionPlan>>> {
        Box::pin(async move { Err(self.1.clone().into()) })
    }
}

impl TableProvider for ViewShape {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.0)
    }

    fn table_type(&self) -> TableType {
        TableType::View
    }

    execution::scan_by!(plan_scan);
}

/// Returns the columns of a view.
pub(crate) fn view_schema(view: &View) -> SchemaRef {
    let field = |(name, data_type): &(String, String)| {
        Field::new(name, DataType::from_str(data_type).unwrap_or(DataType::Utf8), true)
    };
    Arc::new(Schema::new(view.columns.iter().map(field).collect::<Vec<_>>()))
}

/// Returns the options of a snapshot as names and values.
pub(crate) fn snapshot_options(catalog: &meta::Catalog, view: &View) -> Vec<(String, String)> {
    let every =
        catalog.refresh_schedule(view).map(|one| exact_span(Span::Ns(one.definition.every_ns)));
    let zone = view.snapshot.as_ref().and_then(|one| one.zone.clone());
    let all = [("refresh", every), ("timezone", zone)].into_iter();
    all.filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
}

/// Returns the list of options that makes a snapshot again.
pub fn snapshot_clause(catalog: &meta::Catalog, view: &View) -> Option<String> {
    view.snapshot.as_ref()?;
    let manual = catalog.refresh_schedule(view).is_none().then(|| "refresh = 'manual'".to_owned());
    let others = snapshot_options(catalog, view).into_iter();
    let others = others.map(|(name, value)| format!("{name} = {}", values::quoting::text(&value)));
    Some(format!("({})", manual.into_iter().chain(others).collect::<Vec<_>>().join(", ")))
}

/// Returns all options of a continuous view, with its zone unless that is UTC and no answer depends on it.
pub fn continuous_options(catalog: &meta::Catalog, view: &View) -> Vec<(String, String)> {
    let mut all = catalog.options_of_view(view);
    let zone =
        view.materialized.as_ref().and_then(|own| own.zone.clone()).filter(|zone| zone != "UTC");
    all.extend(zone.map(|zone| ("timezone".to_owned(), zone)));
    all.dedup();
    all
}

/// Returns the list of options that makes a continuous view again.
pub fn continuous_clause(catalog: &meta::Catalog, view: &View) -> Option<String> {
    view.materialized.as_ref()?;
    let policies = crate::pg_catalog::policies::statements(catalog, view.id);
    let policies = (!policies.is_empty()).then(|| ("policies".to_owned(), policies.join("; ")));
    let options = continuous_options(catalog, view).into_iter().chain(policies);
    let options: String = options
        .map(|(name, value)| format!(", {name} = {}", values::quoting::text(&value)))
        .collect();
    Some(format!("(timescaledb.continuous{options})"))
}

/// Returns a stored query as clients get it, which has a mark only if it is outdated.
pub fn shown_query(stored: &str) -> String {
    if marks::is_outdated(stored) {
        marks::always_marked(stored)
    } else {
        marks::unmarked(stored).to_owned()
    }
}

/// Returns a view in terms of its table, if it takes writes.
pub fn simple(catalog: &meta::Catalog, view: &View) -> Option<SimpleView> {
    SimpleView::of(catalog, view, returns_set)
}

/// Returns whether a built-in function of this name returns a set.
pub fn returns_set(name: &str) -> bool {
    exported().is_ok_and(|all| all.functions_named(name).iter().any(|one| one.returns_set))
}
