//! information_schema: the views of the SQL standard (`standard`), and what is CnosDB's own.

mod constraints;
mod materialized;
mod roles;
mod routines;
mod standard;
mod usage;

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, StringArray};
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::{MemTable, SchemaProvider, TableProvider};
use datafusion::common::Result;
use datafusion::logical_expr::{Documentation, Expr};
use futures::future::BoxFuture;
use values::pg_type::VARCHAR;

use crate::descriptions::{self, OPTIONS, option_values};
use crate::information_schema::standard::Source;
use crate::pg_catalog::exported::exported;
use crate::pg_catalog::lookup::allowed_names;
use crate::pg_catalog::rows::{Rows, SystemTable};
use crate::pg_catalog::texts::Texts;
use crate::pg_catalog::texts::on_demand::{OnDemand, text_columns};
use crate::{PG_CATALOG, SessionCatalogs};
use runtime::access::{Need, check};
use runtime::database::running;

/// The tables that are no views of the standard.
const OWN: [&str; 8] = [
    "databases",
    "roles",
    "members",
    "database_privileges",
    "queries",
    "resource_status",
    "placement_policys",
    "materialized_views",
];

/// The views whose rows for a relation all have its own name as `table_name`.
const BY_TABLE_NAME: [&str; 9] = [
    "columns",
    "tables",
    "views",
    "table_privileges",
    "role_table_grants",
    "column_privileges",
    "role_column_grants",
    "table_constraints",
    "key_column_usage",
];

/// Columns that views of the standard have here besides.
const MORE: [(&str, &[(&str, i32)]); 2] = [
    ("columns", &[("column_type", VARCHAR), ("compression_codec", VARCHAR)]),
    (
        "routines",
        &[("function_type", VARCHAR), ("syntax_example", VARCHAR), ("description", VARCHAR)],
    ),
];

/// The schema of that name.
#[derive(Debug)]
pub(super) struct InformationSchema(pub(super) SessionCatalogs);

impl SchemaProvider for InformationSchema {
    fn table_names(&self) -> Vec<String> {
        let standard = exported().map(|exported| exported.table_names(exported.information_schema));
        let own = OWN.iter().map(|name| (*name).to_owned());
        own.chain(standard.unwrap_or_default()).collect()
    }

    execution::table_by!(find_table);

    fn table_exist(&self, name: &str) -> bool {
        let is_standard = exported()
            .is_ok_and(|exported| exported.table(exported.information_schema, name).is_some());
        is_standard || OWN.contains(&name)
    }
}

/// Builds a batch of texts.
pub(super) fn texts(names: &[&str], rows: &[Vec<String>]) -> Result<RecordBatch> {
    let fields: Vec<Field> =
        names.iter().map(|name| Field::new(*name, DataType::Utf8, true)).collect();
    let column = |at: usize| {
        Arc::new(StringArray::from_iter_values(rows.iter().map(|row| &row[at]))) as ArrayRef
    };
    let columns = (0..names.len()).map(column).collect();
    Ok(RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?)
}

impl InformationSchema {
    fn tenant_name(&self) -> String {
        self.0.names[0].clone()
    }

    /// Returns a view of the standard.
    fn standard(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>> {
        let exported = exported()?;
        let Some(table) = exported.table(exported.information_schema, name) else {
            return Ok(None);
        };
        let more = MORE.iter().find(|(view, _)| *view == name);
        let table = match more {
            Some((_, more)) => Arc::new(table.with(more)),
            None => Arc::clone(table),
        };
        let (names, schema) = (self.0.system.names(), Arc::clone(&table.schema));
        let text_columns = text_columns(name).unwrap_or_default();
        if text_columns.is_empty() && !BY_TABLE_NAME.contains(&name) {
            let rows = self.standard_rows(&table, &Texts::stored(&names), &[])?;
            return Ok(Some(Arc::new(MemTable::try_new(schema, vec![rows])?)));
        }
        let own = Self(self.0.clone());
        let make_rows = Box::new(move |texts: &Texts<'_>, filters: &[Expr]| {
            own.standard_rows(&table, texts, filters)
        });
        Ok(Some(Arc::new(OnDemand { names, schema, text_columns, cached: None, make_rows })))
    }

    fn standard_rows(
        &self,
        table: &SystemTable,
        texts: &Texts<'_>,
        filters: &[Expr],
    ) -> Result<Vec<RecordBatch>> {
        let (mut rows, name, exported) = (Rows::new(table), table.name.as_str(), exported()?);
        if name == "routines" {
            self.routines(&mut rows);
        }
        let source = Source {
            system: &self.0.system,
            texts,
            objects: &self.0.system.objects(),
            exported,
            own: &OWN,
            table_names: allowed_names(&table.schema, filters, "table_name")
                .filter(|_| BY_TABLE_NAME.contains(&name)),
        };
        source.add(&mut rows, name);
        Ok(vec![rows.finish()?])
    }

    /// The built-in functions, but for those that only stand for other SQL.
    fn routines(&self, rows: &mut Rows<'_>) {
        let state = self.0.database.template();
        let mut found: Vec<(&String, &str, Option<&Documentation>)> = Vec::new();
        for (name, function) in state.scalar_functions() {
            found.push((name, "SCALAR", function.documentation()));
        }
        for (name, function) in state.aggregate_functions() {
            found.push((name, "AGGREGATE", function.documentation()));
        }
        for (name, function) in state.window_functions() {
            found.push((name, "WINDOW", function.documentation()));
        }
        found.retain(|(name, ..)| !name.starts_with("__") && !name.contains('.'));
        found.sort_unstable_by_key(|(name, kind, _)| (*name, *kind));
        let tenant = self.tenant_name();
        for (name, kind, about) in found {
            rows.add([
                ("specific_catalog", (&tenant).into()),
                ("specific_schema", PG_CATALOG.into()),
                ("specific_name", name.into()),
                ("routine_catalog", (&tenant).into()),
                ("routine_schema", PG_CATALOG.into()),
                ("routine_name", name.into()),
                ("routine_type", "FUNCTION".into()),
                ("function_type", kind.into()),
                ("syntax_example", about.map_or("", |about| &about.syntax_example).into()),
                ("description", about.map_or("", |about| &about.description).into()),
            ]);
        }
    }

    fn databases(&self) -> Result<RecordBatch> {
        let catalog = self.0.system.catalog();
        let row = |database: &Arc<meta::Database>| {
            let mut row = vec![self.tenant_name(), database.name.clone()];
            row.extend(option_values(&catalog, database));
            row
        };
        let rows: Vec<Vec<String>> = catalog.databases(self.0.identity.tenant).map(row).collect();
        let names: Vec<&str> =
            ["tenant_name", "database_name"].into_iter().chain(OPTIONS).collect();
        texts(&names, &rows)
    }

    /// What administrators alone see.
    fn placement_policies(&self) -> Result<RecordBatch> {
        let catalog = self.0.system.catalog();
        let sees = check(&catalog, self.0.identity, Need::Administer).is_ok();
        let policies = catalog.policies().filter(|_| sees);
        let rows: Vec<Vec<String>> =
            policies.map(|policy| descriptions::policy_in_words(&catalog, policy)).collect();
        texts(&descriptions::POLICY_COLUMNS, &rows)
    }

    /// What waits to be dropped.
    fn resource_status(&self) -> Result<RecordBatch> {
        let catalog = self.0.system.catalog();
        let line = |name: &str, action: &str, at: i64| {
            let time = chrono::DateTime::from_timestamp_nanos(at);
            let time = time.format("%Y-%m-%d %H:%M:%S+00").to_string();
            let row = [time.as_str(), name, action, "0", "Schedule", ""];
            row.map(str::to_owned).to_vec()
        };
        let databases = catalog.named_databases(self.0.identity.tenant);
        let rows = databases.filter_map(|one| Some(line(&one.name, "DropDatabase", one.drop_at?)));
        let mut rows: Vec<Vec<String>> = rows.collect();
        if check(&catalog, self.0.identity, Need::Administer).is_ok() {
            let tenants = catalog.tenants();
            rows.extend(
                tenants.filter_map(|one| Some(line(&one.name, "DropTenant", one.drop_at?))),
            );
        }
        texts(&["time", "name", "action", "try_count", "status", "comment"], &rows)
    }

    fn find_table<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<Arc<dyn TableProvider>>>> {
        Box::pin(async move {
            let batches = match name {
                "databases" => vec![self.databases()?],
                "roles" => vec![self.roles()?],
                "enabled_roles" => vec![texts(&["role_name"], &self.enabled_roles())?],
                "members" => vec![self.members()?],
                "queries" => {
                    let lines = running::lines(&self.0.database, self.0.identity);
                    vec![texts(&running::COLUMNS, &lines)?]
                }
                "resource_status" => vec![self.resource_status()?],
                "placement_policys" => vec![self.placement_policies()?],
                "database_privileges" => vec![self.database_privileges()?],
                "materialized_views" => vec![materialized::rows(&self.0).await?],
                _ => return self.standard(name),
            };
            let table = MemTable::try_new(batches[0].schema(), vec![batches])?;
            Ok(Some(Arc::new(table)))
        })
    }
}
