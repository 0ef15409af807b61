//! Warns of the dashboards that have a name which a rename has taken away.
//!
//! Dashboards are the console's rows, which follow no rename. The warning names no title,
//! because who renames a table need not be allowed to read them.

// FORMAT: docs/formats/dashboards.md, v2

use std::time::Duration;

use cluster::KeyRange;
use datafusion::arrow::array::AsArray;
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use execution::storage_error::storage_error;
use meta::{Database, MissedName};
use model::TableSchema;
use ordinary_tables::key::space_prefix;
use ordinary_tables::row::{StoredRow, decode_rows};
use serde_json::Value;
use values::error::Result;

use crate::state::Session;
use crate::state::routines::mentions;

/// The table in which the console keeps the dashboards of a database.
pub const DASHBOARDS_TABLE: &str = "cnosdb_dashboards";
/// How many dashboards of a database are searched, and for how long.
const DASHBOARDS_MAX: usize = 1_000;
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// The names that a statement has changed in one database.
pub(super) struct Renames {
    pub(super) database: String,
    /// Each with the name that it has now.
    pub(super) names: Vec<(MissedName, String)>,
}

impl Renames {
    /// Returns a warning for each name and each database whose dashboards have it. The rename has
    /// succeeded by now, so dashboards that cannot be read are left out.
    pub(super) async fn warnings(&self, session: &Session) -> Vec<String> {
        let (catalog, mut warnings) = (session.database().catalog(), Vec::new());
        for home in catalog.databases(session.identity().tenant) {
            let Some(table) = catalog.relation(home.id, DASHBOARDS_TABLE) else { continue };
            let read = tokio::time::timeout(READ_TIMEOUT, definitions(session, table));
            let Ok(Ok(dashboards)) = read.await else { continue };
            for (old, to) in &self.names {
                if dashboards.iter().any(|dashboard| self.is_used_by(dashboard, home, old)) {
                    warnings.push(format!(
                        "a dashboard of database \"{}\" keeps the old name, and does not follow to \"{to}\"",
                        home.name
                    ));
                }
            }
        }
        warnings
    }

    fn is_used_by(&self, dashboard: &Value, home: &Database, old: &MissedName) -> bool {
        [("charts", "text"), ("variables", "query")].into_iter().any(|(list, member)| {
            dashboard[list].as_array().into_iter().flatten().any(|part| {
                let query = part[member].as_str().unwrap_or_default();
                let database = part["database"].as_str().filter(|name| !name.is_empty());
                (database.unwrap_or(&home.name) == self.database || mentions(query, &self.database))
                    && mentions(query, &old.table)
                    && old.column.as_ref().is_none_or(|column| mentions(query, column))
            })
        })
    }
}

async fn definitions(session: &Session, table: &TableSchema) -> Result<Vec<Value>> {
    let Some(ordinary) = table.ordinary() else { return Ok(Vec::new()) };
    let Some((position, _)) = ordinary.column("definition") else { return Ok(Vec::new()) };
    let keys = KeyRange::prefix(&space_prefix(table.id, ordinary.rows));
    let cluster = session.database().cluster();
    let snapshot = cluster.table_snapshot(table.database, None).await.map_err(storage_error)?;
    let page = snapshot.scan(&keys, DASHBOARDS_MAX).await.map_err(storage_error)?;
    let rows = page.entries.into_iter().map(StoredRow::of_entry).collect::<Result<Vec<_>>>()?;
    let texts = cast(decode_rows(ordinary, &rows)?.column(position), &DataType::Utf8)?;
    let texts = texts.as_string::<i32>().iter().flatten();
    Ok(texts.filter_map(|text| serde_json::from_str(text).ok()).collect())
}
