//! Views as what lists tables sees them.

use std::str::FromStr;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::catalog::{Session as Planning, TableProvider};
use datafusion::logical_expr::{Expr, TableType};
use datafusion::physical_plan::ExecutionPlan;
use futures::future::BoxFuture;
use meta::View;
use sql::simple_view::SimpleView;
use values::error::Error;

use crate::pg_catalog::exported::exported;

/// A view as what lists tables sees it: its columns, and no rows.
#[derive(Debug)]
pub(crate) struct ViewShape(SchemaRef);

impl ViewShape {
    pub(crate) fn of(view: &View) -> Self {
        Self(view_schema(view))
    }

    fn plan_scan<'a>(
        &'a self,
        _: &'a dyn Planning,
        _: Option<&'a Vec<usize>>,
        _: &'a [Expr],
        _: Option<usize>,
    ) -> BoxFuture<'a, datafusion::common::Result<Arc<dyn ExecutionPlan>>> {
        Box::pin(async move {
            Err(Error::internal("a view was not put in the place of its name").into())
        })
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

/// Returns a view in terms of its table, if it takes writes.
pub fn simple(catalog: &meta::Catalog, view: &View) -> Option<SimpleView> {
    SimpleView::of(catalog, view, |name| {
        exported().is_ok_and(|all| all.functions_named(name).iter().any(|one| one.returns_set))
    })
}
