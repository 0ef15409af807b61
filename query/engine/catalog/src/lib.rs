//! Databases and tables as DataFusion sees them: catalog = tenant, schema = database.
//!
//! `database_schema` gives tables, views and external tables, `information_schema` and `pg_catalog` what describes them.
//! `settings` lists the settings of a session, and `functions` has the SQL functions that read these and the catalog.
//! Invariant: a session's catalog list holds its own tenant and nothing else.

pub(crate) mod database_schema;
pub mod deferred;
pub mod descriptions;
pub mod downsampled;
pub mod external;
pub mod functions;
pub mod held_rows;
mod information_schema;
pub mod pg_catalog;
mod postgis;
pub mod routines;
pub mod search_path;
pub mod settings;
pub mod sizes;
mod system_schemas;
pub mod temporary;
pub mod timescale;
pub mod uses;
pub mod views;

use std::sync::Arc;

use datafusion::catalog::{CatalogProvider, CatalogProviderList, SchemaProvider};
use execution::table::BoundValues;
use ordinary_tables::temporary::TemporaryRows;
use sql::parser::PG_CATALOG;
use values::time_zone::Zone;

use crate::held_rows::HeldRows;
use runtime::access::Identity;
use runtime::database::QueryRuntime;
use system_schemas::{CLUSTER_SCHEMA, USAGE_SCHEMA};

pub use database_schema::{confined, in_zone, read_by};
pub use pg_catalog::SystemCatalog;

pub(crate) const INFORMATION_SCHEMA: &str = "information_schema";

/// The schemas that are there without being databases.
pub const SYSTEM_SCHEMAS: [&str; 4] =
    [INFORMATION_SCHEMA, PG_CATALOG, USAGE_SCHEMA, CLUSTER_SCHEMA];

/// The catalogs a session sees: its tenant, under the name it connected by and its own.
#[derive(Clone, Debug)]
pub struct SessionCatalogs {
    pub database: Arc<QueryRuntime>,
    pub identity: Identity,
    /// The names the tenant answers to, the one of the connection first.
    pub names: Vec<String>,
    pub system: Arc<SystemCatalog>,
    /// The rows of temporary tables, as the query sees them.
    pub temporary_rows: Arc<TemporaryRows>,
    pub held_rows: Arc<HeldRows>,
    /// The zone that times of tables are given in.
    pub zone: Zone,
    /// What the parameters of the query stand for.
    pub bound: BoundValues,
}

impl SessionCatalogs {
    fn pg_catalog(&self) -> pg_catalog::PgCatalog {
        pg_catalog::PgCatalog(Arc::clone(&self.system))
    }
}

impl CatalogProviderList for SessionCatalogs {
    fn register_catalog(
        &self,
        _name: String,
        _catalog: Arc<dyn CatalogProvider>,
    ) -> Option<Arc<dyn CatalogProvider>> {
        None
    }

    fn catalog_names(&self) -> Vec<String> {
        self.names.iter().take(1).cloned().collect()
    }

    fn catalog(&self, name: &str) -> Option<Arc<dyn CatalogProvider>> {
        let known = self.names.iter().any(|known| known == name);
        known.then(|| Arc::new(TenantCatalog(self.clone())) as Arc<dyn CatalogProvider>)
    }
}

/// A tenant.
#[derive(Debug)]
struct TenantCatalog(SessionCatalogs);

impl CatalogProvider for TenantCatalog {
    fn schema_names(&self) -> Vec<String> {
        let catalog = self.0.system.catalog();
        let databases = catalog.databases(self.0.identity.tenant);
        let mut names: Vec<String> = databases.map(|database| database.name.clone()).collect();
        names.extend(SYSTEM_SCHEMAS.map(str::to_owned));
        names
    }

    fn schema(&self, name: &str) -> Option<Arc<dyn SchemaProvider>> {
        match name {
            INFORMATION_SCHEMA => {
                Some(Arc::new(information_schema::InformationSchema(self.0.clone())))
            }
            USAGE_SCHEMA => Some(Arc::new(system_schemas::UsageSchema(self.0.clone()))),
            CLUSTER_SCHEMA => Some(Arc::new(system_schemas::ClusterSchema(self.0.clone()))),
            sql::ast::HELD_SCHEMA => Some(Arc::clone(&self.0.held_rows) as Arc<dyn SchemaProvider>),
            meta::TEMPORARY_SCHEMA if self.0.system.temporary.objects().is_none() => {
                Some(Arc::new(HeldRows::default()))
            }
            ordinary_tables::STORED_SCHEMA => {
                Some(Arc::new(database_schema::StoredSchema(self.0.clone())))
            }
            PG_CATALOG => Some(Arc::new(self.0.pg_catalog())),
            _ => {
                let catalog = self.0.system.catalog();
                // A database of that name hides the views.
                let Some(database) = catalog.schema(self.0.identity.tenant, name) else {
                    return Some(Arc::new(timescale::views::TimescaleSchema::named(
                        &self.0, name,
                    )?));
                };
                Some(Arc::new(database_schema::DatabaseSchema {
                    catalogs: self.0.clone(),
                    database: Arc::clone(database),
                }))
            }
        }
    }
}
