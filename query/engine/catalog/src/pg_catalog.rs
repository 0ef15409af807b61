//! pg_catalog, which psql, drivers and tools read: PostgreSQL 15's tables with its columns and types.
//!
//! | module      | holds                                                                    |
//! |-------------|--------------------------------------------------------------------------|
//! | `exported`  | what PostgreSQL says of its own types, functions and system tables       |
//! | `objects`   | what a tenant has, under OIDs                                            |
//! | `cache`     | the objects and rows that sessions share                                 |
//! | `lookup`    | the rows of one name or OID                                              |
//! | `parts`     | the indexes, constraints and sequence of a relation                      |
//! | `definitions` | ordinary tables and sequences as relations                             |
//! | `dumped_types` | the types of columns with the comments that `pg_dump` gets            |
//! | `acl`       | roles and their grants, as access control lists                          |
//! | `instance`  | the roles, databases and default privileges of an instance               |
//! | `rows`      | rows of system tables, and how they become columns                       |
//! | `relations` | the tenant's rows of `pg_class`, `pg_attribute` …                        |
//! | `dependencies` | those of `pg_depend`                                                |
//! | `constraints` | the tenant's rows of `pg_index` and `pg_constraint`                    |
//! | `partitions` | partitioned tables and their partitions                                 |
//! | `policies`  | the rows of `pg_policy` and `pg_policies`                                |
//! | `sequences` | the rows of `pg_sequence` and `pg_sequences`                             |
//! | `listings`  | the tenant's rows of `pg_tables`, `pg_views`, `pg_indexes` …             |
//! | `server`    | users, settings, running statements, time zones                          |
//! | `statistics` | `pg_stat_statements`, `pg_stat_database`, `pg_stat_user_tables` …       |
//! | `row_counts` | `reltuples` and `n_live_tup`                                            |
//! | `extensions` | extensions and their types                                              |
//! | `prepared`  | the prepared statements of the session                                   |
//! | `sessions`  | advisory locks, idle connections                                         |
//! | `replication` | publications and replication slots                                     |
//! | `names`     | objects by name and by OID: what `regclass` and `regtype` mean           |
//! | `texts`     | the SQL text of views, constraints, indexes, defaults and triggers       |
//! | `types`     | types and functions as PostgreSQL writes them                            |
//!
//! Invariant: a session sees the objects of its own tenant alone. Rows of the catalog are made when a table is first read
//! and kept until the tenant's part of the catalog changes.

pub mod acl;
mod cache;
mod comments;
mod constraints;
mod definitions;
mod dependencies;
mod dumped_types;
pub mod enums;
pub mod exported;
mod extensions;
pub(crate) mod instance;
pub mod listings;
pub(crate) mod lookup;
pub mod names;
pub mod objects;
pub(crate) mod partitions;
pub mod parts;
pub mod policies;
pub mod prepared;
pub(crate) mod relations;
mod replication;
pub mod routines;
mod row_counts;
pub mod rows;
mod sequences;
pub(crate) mod server;
mod sessions;
pub mod statistics;
pub(crate) mod texts;
pub mod types;

use std::fmt::Debug;
use std::sync::{Arc, OnceLock};

use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::{SchemaProvider, TableProvider};
use datafusion::common::Result;
use datafusion::logical_expr::Expr;
use futures::future::BoxFuture;
use meta::Catalog;
use model::{DatabaseId, TableId, TableSchema};
use ordinary_tables::sequences::Sequences;
use parking_lot::Mutex;
use values::error::Error;
use values::time_zone::Zone;

use crate::deferred::Deferred;
use crate::pg_catalog::cache::CachedCatalog;
use crate::pg_catalog::exported::{PG_CATALOG_OID, exported};
use crate::pg_catalog::lookup::IndexedTable;
use crate::pg_catalog::names::CatalogNames;
use crate::pg_catalog::objects::{Objects, user_id, user_oid};
use crate::pg_catalog::rows::Rows;
use crate::pg_catalog::texts::Texts;
use crate::pg_catalog::texts::on_demand::{OnDemand, text_columns};
use crate::search_path::{SearchPath, UsablePath};
use crate::settings::role::{CurrentRole, Loan};
use crate::temporary::Temporary;
use runtime::access::{Identity, Need, check};
use runtime::database::QueryRuntime;
use runtime::database::session_memory::SessionMemory;
use runtime::database::statistics::TenantStatistics;
use runtime::database::transaction_ids::CurrentTransaction;

/// The tables of roles that are the same for every reader, and so can be cached. Those with passwords are not.
const ROLE_TABLES: [&str; 3] = ["pg_roles", "pg_user", "pg_auth_members"];

/// The settings of a session, for `pg_settings`.
pub trait ShownSettings: Debug + Send + Sync {
    /// Returns all settings with their values.
    fn shown(&self) -> Vec<(String, String)>;

    /// Returns the value that the client sent for a setting when it connected.
    fn initial(&self, name: &str) -> Option<String>;

    /// Returns the search path, with the schemas that do not exist.
    fn search_path(&self) -> SearchPath;

    /// Returns whether the client is `pg_dump`, which turns `synchronize_seqscans` off.
    fn is_dumping(&self) -> bool;

    /// Returns whether the session serves an HTTP request with `read_only` or `isolated`.
    fn refuses_effects(&self) -> bool;

    /// Returns the zone that instants are read and written in.
    fn zone(&self) -> Zone;
}

/// pg_catalog of one tenant, as one session sees it.
#[derive(Debug)]
pub struct SystemCatalog {
    pub database: Arc<QueryRuntime>,
    pub identity: Identity,
    /// The name the tenant was entered by.
    pub name: String,
    /// The database name of the connection, if it is another: drivers look for it in `pg_database`.
    pub alias: OnceLock<String>,
    pub temporary: Arc<Temporary>,
    /// Counts what the session keeps.
    pub memory: SessionMemory,
    /// Whether `DATABASE` means PostgreSQL's database in the tenant, and not a schema.
    pub has_separate_databases: bool,
    pub(crate) role: Mutex<CurrentRole>,
    pub prepared: prepared::PreparedTexts,
    pub transaction: Mutex<CurrentTransaction>,
    pub(crate) settings: Arc<dyn ShownSettings>,
    pub statistics: Arc<TenantStatistics>,
    pub(crate) measurements: Mutex<crate::sizes::Measurements>,
    usable_path: Mutex<Option<UsablePath>>,
    kept: Mutex<CachedCatalog>,
    deferred: Mutex<Option<Arc<Deferred>>>,
    /// The unfinished copies of tables that the session fills.
    copies: Mutex<Vec<TableId>>,
    pub(crate) chunks: Mutex<crate::timescale::ChunkOids>,
}

impl SystemCatalog {
    /// Makes the catalog of a tenant that is known under `name`.
    pub fn new(
        database: Arc<QueryRuntime>,
        identity: Identity,
        name: String,
        settings: Arc<dyn ShownSettings>,
    ) -> Self {
        Self {
            memory: SessionMemory::new(&database, identity.tenant),
            has_separate_databases: (database.catalog().tenant_by_id(identity.tenant))
                .is_some_and(|tenant| tenant.has_separate_databases()),
            statistics: database.statistics().of(&database.catalog(), identity.tenant),
            measurements: Mutex::default(),
            database,
            identity,
            name,
            alias: OnceLock::new(),
            temporary: Arc::new(Temporary::new(identity.tenant)),
            role: Mutex::default(),
            prepared: prepared::PreparedTexts::default(),
            settings,
            transaction: Mutex::default(),
            usable_path: Mutex::default(),
            kept: Mutex::default(),
            deferred: Mutex::default(),
            copies: Mutex::default(),
            chunks: Mutex::default(),
        }
    }

    /// Returns the catalog with the deferred changes of the session's transaction. If they conflict with changes of
    /// others they are left out, and the next statement fails.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.temporary.added_to(self.lasting_catalog())
    }

    /// Returns the user with the role that it has assumed.
    pub fn acting(&self) -> Identity {
        self.role.lock().applied_to(self.identity)
    }

    pub fn loan(&self) -> Loan {
        self.role.lock().loan
    }

    pub fn set_loan(&self, loan: Loan) {
        self.role.lock().loan = loan;
    }

    /// Returns what hands out the numbers of a sequence.
    pub fn sequences(&self, sequence: &TableSchema) -> &Arc<Sequences> {
        if sequence.id.is_temporary() {
            &self.temporary.sequences
        } else {
            self.database.sequences()
        }
    }

    fn lasting_catalog(&self) -> Arc<Catalog> {
        let shared = self.database.catalog();
        self.deferred().and_then(|deferred| deferred.applied_to(&shared).ok()).unwrap_or(shared)
    }

    /// Lets the session's queries read a copy that it is going to fill, to check its keys.
    pub fn own_copy(&self, id: TableId) {
        let (shared, mut copies) = (self.database.catalog(), self.copies.lock());
        copies.retain(|old| shared.table_by_id(*old).is_some_and(|old| old.is_copy()));
        copies.push(id);
    }

    /// Returns a relation, or one of the session's own copies.
    pub(crate) fn readable<'a>(
        &self,
        catalog: &'a Catalog,
        database: DatabaseId,
        name: &str,
    ) -> Option<&'a Arc<TableSchema>> {
        let found = catalog.relation_or_copy(database, name);
        found.filter(|table| !table.is_copy() || self.copies.lock().contains(&table.id))
    }

    /// Returns the search path, with only the schemas that exist and may be used.
    pub fn search_path(&self) -> SearchPath {
        let (path, catalog, who) =
            (self.settings.search_path(), self.lasting_catalog(), self.acting());
        let is_usable = |schema: &Arc<meta::Database>| {
            let need = Need::Use(meta::Securable::Schema(schema.id), meta::Privileges::USAGE);
            check(&catalog, who, need).is_ok()
        };
        UsablePath::get(&mut self.usable_path.lock(), path, (&catalog, who), |name| {
            catalog.database(self.identity.tenant, name).is_some_and(is_usable)
                || crate::SYSTEM_SCHEMAS.contains(&name.as_str())
                || [meta::TEMPORARY_SCHEMA, crate::timescale::SCHEMA].contains(&name.as_str())
        })
    }

    pub fn deferred(&self) -> Option<Arc<Deferred>> {
        self.deferred.lock().clone()
    }

    pub fn set_deferred(&self, deferred: Option<Arc<Deferred>>) {
        let new = deferred.as_ref().map(Arc::as_ptr);
        let old = std::mem::replace(&mut *self.deferred.lock(), deferred);
        if old.as_ref().map(Arc::as_ptr) != new {
            // A private catalog has the version of the shared one.
            *self.kept.lock() = CachedCatalog::default();
        }
    }

    /// Returns the schemas, PostgreSQL's own among them: OIDs and names.
    pub fn schemas(&self) -> Vec<(i32, String)> {
        let own = exported().map(|exported| exported.fields("pg_namespace", [0, 1]));
        let own = own.into_iter().flatten();
        let own = own.map(|[oid, name]| (oid.parse().unwrap_or_default(), name.into_owned()));
        let objects = self.objects();
        own.chain(objects.namespaces.iter().map(|one| (one.oid, one.name.clone()))).collect()
    }

    /// Returns the name of a role of the tenant.
    pub fn role(&self, oid: i32) -> Option<String> {
        let catalog = self.catalog();
        let instance = catalog.instance(self.identity.tenant)?;
        let predefined = instance.predefined().find(|(role, _)| user_oid(role.id()) == oid);
        let user = || catalog.user_by_id(user_id(oid)?).filter(|user| instance.has(user));
        predefined.map(|(_, name)| name.to_owned()).or_else(|| Some(user()?.name.clone()))
    }

    /// Returns the OID of a role of the tenant.
    pub fn role_named(&self, name: &str) -> Option<i32> {
        self.catalog().instance(self.identity.tenant)?.role_named(name).map(user_oid)
    }

    /// Returns the name of a database of the instance, as the session knows it.
    pub(crate) fn shown_name<'a>(&'a self, tenant: &'a meta::Tenant) -> &'a String {
        if tenant.id == self.identity.tenant { &self.name } else { &tenant.name }
    }

    /// Returns whether the tenant answers to a name.
    pub fn is_named(&self, name: &str) -> bool {
        let catalog = self.catalog();
        let own = catalog.tenant_by_id(self.identity.tenant);
        self.name == name
            || self.alias.get().is_some_and(|alias| alias == name)
            || own.is_some_and(|own| own.name == name)
    }

    /// Returns the names of objects by the present search path.
    pub(crate) fn names(self: &Arc<Self>) -> CatalogNames {
        CatalogNames { system: Arc::clone(self), path: self.search_path() }
    }

    /// Returns a table with its texts as the session is shown them.
    fn shown_table(self: &Arc<Self>, name: &str) -> Result<Option<Arc<dyn TableProvider>>, Error> {
        let (cached, exported) = (self.table_of(name)?, exported()?);
        let Some((text_columns, table)) =
            text_columns(name).zip(exported.table(PG_CATALOG_OID, name))
        else {
            return Ok(cached);
        };
        let objects = self.objects();
        let make_rows =
            Box::new(move |texts: &Texts<'_>, _: &[Expr]| -> Result<Vec<RecordBatch>> {
                let mut rows = Rows::new(table);
                listings::add(&mut rows, &table.name, &objects, exported, texts);
                Ok(exported.batch(table)?.into_iter().chain([rows.finish()?]).collect())
            });
        let (names, schema) = (self.names(), Arc::clone(&table.schema));
        Ok(Some(Arc::new(OnDemand { names, schema, text_columns, cached, make_rows })))
    }

    fn table_of(self: &Arc<Self>, name: &str) -> Result<Option<Arc<dyn TableProvider>>, Error> {
        let exported = exported()?;
        let Some(table) = exported.table(PG_CATALOG_OID, name) else { return Ok(None) };
        let batches = |own: Option<RecordBatch>, made: RecordBatch| {
            let all = own.into_iter().chain([made]).collect();
            Arc::new(IndexedTable::new(Arc::clone(&table.schema), all)) as Arc<dyn TableProvider>
        };
        let of_server = || -> Result<_, Error> {
            let mut rows = Rows::new(table);
            let is_found = statistics::add(&mut rows, name, self)
                || instance::add(&mut rows, name, self)?
                || server::add(&mut rows, name, self, exported);
            Ok(if is_found { Some(batches(None, rows.finish()?)) } else { None })
        };
        let lists_roles = ROLE_TABLES.contains(&name);
        if !lists_roles && let Some(rows) = of_server()? {
            return Ok(Some(rows));
        }
        let make = |objects: &Objects| {
            if lists_roles && let Some(rows) = of_server()? {
                return Ok(rows);
            }
            let (names, mut rows) = (self.names(), Rows::new(table));
            let texts = Texts::stored(&names);
            if !relations::add(&mut rows, name, objects, exported, &texts)? {
                listings::add(&mut rows, name, objects, exported, &texts);
            }
            Ok(batches(exported.batch(table)?, rows.finish()?))
        };
        self.cached_table(name, make).map(Some)
    }
}

/// Returns whether pg_catalog has a table or a view.
pub fn has_table(name: &str) -> bool {
    exported().is_ok_and(|exported| exported.table(PG_CATALOG_OID, name).is_some())
}

/// The schema of that name.
#[derive(Debug)]
pub(crate) struct PgCatalog(pub(crate) Arc<SystemCatalog>);

impl PgCatalog {
    fn find_table<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<Arc<dyn TableProvider>>>> {
        Box::pin(async move {
            if [replication::SLOTS, replication::CURRENT_LSN].contains(&name) {
                return Ok(Some(Arc::new(replication::positions(&self.0, name).await?)
                    as Arc<dyn TableProvider>));
            }
            if name == sessions::PG_LOCKS {
                return Ok(Some(Arc::new(sessions::locks(&self.0).await?)));
            }
            if name == sequences::PG_SEQUENCES {
                return Ok(Some(Arc::new(sequences::listed(&self.0).await?)));
            }
            Ok(self.0.shown_table(name)?.map(|rows| row_counts::added(&self.0, name, rows)))
        })
    }
}

impl SchemaProvider for PgCatalog {
    fn table_names(&self) -> Vec<String> {
        exported().map(|exported| exported.table_names(PG_CATALOG_OID)).unwrap_or_default()
    }

    execution::table_by!(find_table);

    fn table_exist(&self, name: &str) -> bool {
        has_table(name)
    }
}
