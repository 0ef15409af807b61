//! One client's state: who it is, where it is, what it set.

pub(crate) mod advisory;
mod backend;
mod confirmed_catalog;
pub(crate) mod connect;
pub mod context;
pub mod cursor;
mod dump;
pub mod hidden_rows;
mod identifiers;
pub mod loans;
mod lookup;
pub mod notice;
pub(crate) mod outliving_views;
pub mod prepared;
pub mod recent_statements;
pub mod routines;
pub(crate) mod row_locks;
pub(crate) mod statement_view;
pub mod table_locks;
pub mod transaction;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};
use std::time::Duration;

use chrono::DateTime;
use cluster::Consistency;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::execution::{SessionState, SessionStateBuilder};
use datafusion::prelude::SessionConfig;
use execution::table::BoundValues;
use execution::table::context::ScanNotices;
use expressions::functions::statement_time::StatementTime;
use intake::encoding::Encoding;
use meta::Catalog;
use metric_scans::Scope;
use model::schema::TIME_ZONE;
use parking_lot::Mutex;
use values::date_style::DateStyle;
use values::error::{Error, Result};
use values::named::{ObjectNames, SessionObjects};
use values::time_zone::Zone;
use writer::Compiled;

use crate::state::advisory::Actor;
use crate::state::notice::Notice;
use crate::state::prepared::PreparedStatements;
use crate::state::transaction::Transaction;
use catalog::SessionCatalogs;
use catalog::functions::sequences::SessionSequences;
use catalog::functions::{SessionContext, SessionNames, register_functions};
use catalog::held_rows::{HeldRows, HeldTable};
use catalog::pg_catalog::SystemCatalog;
use catalog::pg_catalog::names::CatalogNames;
use catalog::settings::Settings;
use catalog::temporary::Temporary;
use runtime::access::{Identity, Need, check};
use runtime::database::QueryRuntime;
use runtime::database::advisory_locks::Until;
use runtime::database::backends::CancelHandle;
use runtime::database::notifications::Notification;
use runtime::database::quotas::Admission;
use runtime::database::running::{CopyProgress, Running};
use runtime::database::usage::{Counters, RouteUsage, UsageKey, WriteUsage};

/// A connected client.
pub struct Session {
    pub database: Arc<QueryRuntime>,
    identity: Identity,
    pub user: String,
    /// The name the tenant was entered by.
    tenant: String,
    /// Whether that name is of a maintenance database such as `template1`, which does not exist,
    /// so that the first database of the user's instance stands in for it.
    pub is_stand_in: bool,
    /// The database that the client took for one of PostgreSQL's, until it runs USE.
    mistaken_database: Mutex<Option<String>>,
    pub settings: Arc<Mutex<Settings>>,
    pub system: Arc<SystemCatalog>,
    pub temporary: Arc<Temporary>,
    held_rows: Arc<HeldRows>,
    pub running_now: Mutex<Weak<Running>>,
    notices: Mutex<Vec<Notice>>,
    pub transaction: Mutex<Transaction>,
    pub(crate) told: notice::ToldTopics,
    pub kept: PreparedStatements,
    contexts: context::RecentContexts,
    /// What it agrees on with other sessions.
    pub actor: Actor,
    pub sequences: Arc<SessionSequences>,
    pub routines: routines::Routines,
    pub(crate) compiled: Compiled,
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session").field("user", &self.user).finish_non_exhaustive()
    }
}

impl Drop for Session {
    /// The options of a cached plan may keep the session's catalog alive, but must not keep its rows.
    fn drop(&mut self) {
        self.temporary.clear();
        self.system.prepared.remove(None);
    }
}

/// How a session is entered.
pub(crate) struct Entry {
    pub identity: Identity,
    pub user: String,
    pub tenant: String,
    pub is_stand_in: bool,
    /// `None` if the client has named only the tenant.
    pub database: Option<String>,
}

impl Session {
    pub(crate) fn new(database: Arc<QueryRuntime>, entry: Entry) -> Result<Self> {
        let Entry { identity, user, tenant, is_stand_in, database: schema } = entry;
        let is_superuser = runtime::access::acts_as_superuser(&database.catalog(), identity);
        let mut settings = Settings::of(&user, is_superuser);
        settings.set_hot_standby(database.catalog().is_read_only());
        let path =
            schema.as_deref().map_or_else(|| "\"$user\", public".into(), values::quoting::name);
        settings.set("search_path", Some(&path))?;
        settings.keep_initial_path();
        let settings = Arc::new(Mutex::new(settings));
        let (shared, shown) = (Arc::clone(&database), Arc::clone(&settings));
        let system = Arc::new(SystemCatalog::new(shared, identity, tenant.clone(), shown));
        settings.lock().belong_to(&system);
        let actor = Actor::new(&database, identity, &settings);
        Ok(Self {
            sequences: SessionSequences::new(Arc::clone(&system), Arc::clone(&settings)),
            database,
            identity,
            user,
            tenant,
            is_stand_in,
            mistaken_database: Mutex::default(),
            settings,
            temporary: Arc::clone(&system.temporary),
            held_rows: Arc::default(),
            system,
            running_now: Mutex::default(),
            notices: Mutex::default(),
            transaction: Mutex::default(),
            told: notice::ToldTopics::default(),
            kept: PreparedStatements::default(),
            contexts: context::RecentContexts::default(),
            routines: routines::Routines::default(),
            compiled: Compiled::default(),
            actor,
        })
    }

    /// Returns whether it restores a dump of 0.5.0 or before.
    pub fn restores_old_dump(&self) -> bool {
        self.settings.lock().restores_old_dump()
    }

    /// Returns what stops this session's statements.
    pub fn cancel_handle(&self) -> CancelHandle {
        self.actor.backend.running.clone()
    }

    /// Returns what was to be said since the last call.
    pub fn take_notices(&self) -> Vec<Notice> {
        std::mem::take(&mut self.notices.lock())
    }

    /// Returns the settings that changed since the last call and that clients follow.
    pub fn take_reports(&self) -> Vec<(String, String)> {
        self.settings.lock().take_reports()
    }

    /// Returns the settings every client is told when it connects.
    pub fn reported_settings(&self) -> Vec<(String, String)> {
        self.settings.lock().reported()
    }

    /// Changes a setting as a client does when it connects: RESET returns to the value.
    ///
    /// # Errors
    /// As [`Self::set`].
    pub fn set_initial(&self, name: &str, value: &str) -> Result<()> {
        self.settings.lock().set_initial(name, value)
    }

    /// Changes a setting; `None` resets it.
    ///
    /// # Errors
    /// An unknown name, a value that does not fit.
    pub fn set(&self, name: &str, value: Option<&str>) -> Result<()> {
        self.settings.lock().set(name, value)
    }

    /// Returns how long the client may be silent now, and what it is told then; `None` is for ever.
    pub fn idle_timeout(&self) -> Option<(Duration, Error)> {
        let settings = self.settings.lock();
        let (sqlstate, message) = match settings.is_in_block() {
            true => ("25P03", "terminating connection due to idle-in-transaction timeout"),
            false => ("57P05", "terminating connection due to idle-session timeout"),
        };
        settings.idle_timeout().map(|limit| (limit, Error::new(sqlstate, message)))
    }

    /// Returns the encoding that the client reads and writes.
    pub fn client_encoding(&self) -> Encoding {
        self.settings.lock().client_encoding()
    }

    /// Returns whether the client is sent nine digits of a second, not six.
    pub fn sends_nanoseconds(&self) -> bool {
        self.settings.lock().sends_nanoseconds()
    }

    /// Waits until [`Session::take_notifications`] may have something to tell.
    pub async fn notified(&self) {
        self.actor.mailbox.wait().await;
    }

    /// Ends the statements that came together, outside of a block. Returns what the session has heard on the
    /// channels that it listens on.
    pub fn take_notifications(&self) -> Vec<Notification> {
        self.actor.rows.unlock_after(0);
        self.actor.owner.unlock_all(Until::BlockEnds);
        let dropped = self.actor.mailbox.take_dropped_count();
        if dropped > 0 {
            let message = format!(
                "{dropped} notifications from other nodes were dropped because too many were unread"
            );
            self.notice(Notice::warning("54000", message));
        }
        let mut heard = self.actor.mailbox.take_heard();
        // A listener sends no statement, with which it would meet the loss of its privileges.
        if !heard.is_empty() && check(&self.database.catalog(), self.identity(), Need::See).is_err()
        {
            heard.clear();
        }
        heard
    }

    /// Returns what writes wait for.
    pub fn consistency(&self) -> Consistency {
        self.settings.lock().consistency()
    }

    /// Returns the columns of a cursor, which is a portal to clients.
    pub fn cursor_columns(&self, name: &str) -> Option<SchemaRef> {
        self.kept.cursor_columns(name)
    }

    /// Returns the counters of what this session uses of its database.
    pub fn usage(&self) -> Arc<Counters> {
        self.counters(None)
    }

    /// Returns what counts the rows that this session stores.
    pub(crate) fn write_usage(&self) -> WriteUsage {
        let Identity { tenant, user, .. } = self.identity;
        WriteUsage { usage: self.database.usage().clone(), tenant, user }
    }

    /// Returns the counters of what this session uses over a route of HTTP.
    pub fn route_usage(&self, route: &'static str) -> RouteUsage {
        RouteUsage(self.counters(Some(route.into())))
    }

    fn counters(&self, route: Option<Arc<str>>) -> Arc<Counters> {
        let catalog = self.catalog();
        let Identity { tenant, user, .. } = self.identity;
        let database = catalog.database(tenant, &self.database_name()).map(|one| one.id);
        self.database.usage().of(UsageKey { tenant, database, user, route })
    }

    /// Asks in the name of the tenant for what its limits let it have.
    pub fn admission(&self) -> Admission {
        Admission::new(&self.database, self.quota_id())
    }

    /// Returns true once: programs that count time from 0 would get a notice for every row.
    pub(crate) fn is_first_number_in_1970(&self) -> bool {
        self.told.add(notice::Topic::NumberIn1970)
    }

    /// Fills in the options of reading that a statement leaves to the settings.
    pub fn complete_options(&self, options: &mut intake::options::Options) {
        self.settings.lock().complete_options(options);
    }

    /// Returns the zone that instants are read and written in.
    pub fn zone(&self) -> Zone {
        self.settings.lock().zone()
    }

    pub fn setting(&self, name: &str) -> Result<String> {
        self.settings.lock().get(name)
    }

    /// Returns a setting with a dot in its name, if the session has set it.
    pub fn own_setting(&self, name: &str) -> Option<String> {
        self.settings.lock().own(name)
    }

    pub fn notice(&self, notice: Notice) {
        if self.settings.lock().hears_of(notice.severity) {
            self.notices.lock().push(notice);
        }
    }

    pub fn notices_count(&self) -> usize {
        self.notices.lock().len()
    }

    /// Drops the notices of a statement that starts again.
    pub fn truncate_notices(&self, count: usize) {
        self.notices.lock().truncate(count);
    }

    /// Returns the statement that runs.
    pub fn running_now(&self) -> Weak<Running> {
        Weak::clone(&self.running_now.lock())
    }

    pub fn database(&self) -> &Arc<QueryRuntime> {
        &self.database
    }

    pub fn identity(&self) -> Identity {
        self.system.acting()
    }

    /// Returns the database's clock, nanoseconds since the epoch.
    pub fn now_ns(&self) -> i64 {
        self.stopped_clock().unwrap_or_else(|| self.database.now_ns())
    }

    fn stopped_clock(&self) -> Option<i64> {
        let transaction = self.transaction.lock();
        transaction.checks.fixed_now_ns().or(transaction.parts_now_ns)
    }

    /// Returns the time of a statement that must see the same clock when COMMIT runs it again.
    pub fn fixed_now_ns(&self) -> Option<i64> {
        self.transaction.lock().checks.fixed_now_ns()
    }

    /// Returns the catalog, with the changes of this session's transaction.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.system.catalog()
    }

    pub fn user_name(&self) -> &str {
        &self.user
    }

    pub fn tenant_name(&self) -> String {
        self.tenant.clone()
    }

    pub fn check(&self, need: Need) -> Result<()> {
        let who = self.identity();
        check(&self.catalog(), who, need)?;
        self.check_place_is_meant(need)?;
        // A privilege on an object is checked once, and may come from the transaction itself.
        if need == Need::Administer {
            self.transaction.lock().note_need(who, need);
        }
        Ok(())
    }

    /// Checks the need of dropping an object. The owner of its database may do that too.
    pub fn check_drop(&self, need: Need, database: model::DatabaseId) -> Result<()> {
        self.check(need).or_else(|error| self.check(Need::own_schema(database)).map_err(|_| error))
    }

    /// Returns whether `DATABASE` means PostgreSQL's database in this tenant, and not a schema.
    pub fn has_separate_databases(&self) -> bool {
        self.system.has_separate_databases
    }

    /// Returns the tenant whose limits hold for the session.
    pub fn quota_id(&self) -> model::TenantId {
        self.database.catalog().quota_id(self.identity.tenant)
    }

    /// Returns the tenant that a connection of the settings must be open to. Others of its instance choose their own names.
    pub fn configured_tenant(&self) -> String {
        let catalog = self.catalog();
        let first = catalog.quota_tenant(self.identity.tenant);
        first.map_or(&self.tenant, |first| &first.name).clone()
    }

    /// Prepares the session for a definition of a temporary object.
    pub fn open_temporary(&self) {
        self.temporary.open(
            self.user_database(&self.database_name()).map(|home| home.id).unwrap_or_default(),
        );
        self.temporary.rows.open(&self.runtime().memory_pool);
    }

    /// Makes a table of rows, for further queries of the statement.
    pub fn hold(&self, rows: RecordBatch) -> Result<HeldTable> {
        self.held_rows.hold(rows, &self.runtime().memory_pool)
    }

    pub fn tenant_names(&self) -> Vec<String> {
        let catalog = self.catalog();
        let own = catalog.tenant_by_id(self.identity.tenant).map(|tenant| tenant.name.clone());
        let mut names = vec![self.tenant.clone()];
        names.extend(own.filter(|own| *own != self.tenant));
        names
    }

    /// Returns what queries run in, with the tenant's share of memory.
    pub fn runtime(&self) -> Arc<RuntimeEnv> {
        let shared = self.database.template().runtime_env();
        match self.catalog().quota_tenant(self.identity.tenant) {
            Some(tenant) => self.database.quotas().runtime(shared, tenant),
            None => Arc::clone(shared),
        }
    }

    /// Returns what a request of PromQL may read.
    pub fn promql_scope(&self) -> Scope {
        let from = self.settings.lock().read_from();
        Scope {
            instance: Arc::clone(&self.database),
            catalog: self.catalog(),
            identity: self.identity(),
            database_name: self.database_name(),
            from,
            pool: Arc::clone(&self.runtime().memory_pool),
            notices: ScanNotices::default(),
        }
    }

    /// Makes the planner's state for one statement.
    pub fn state(&self) -> Result<SessionState> {
        self.state_with(&BoundValues::default())
    }

    /// Returns what finds objects of the catalog by name and by OID.
    pub fn names(&self) -> Arc<CatalogNames> {
        Arc::new(CatalogNames { system: Arc::clone(&self.system), path: self.system.search_path() })
    }

    /// Returns how the session's queries are run.
    pub(crate) fn config(&self) -> SessionConfig {
        let config = self.database.template().config().clone();
        let mut config = config.with_default_catalog_and_schema(&self.tenant, self.database_name());
        let names = self.names();
        let options = config.options_mut();
        options.execution.time_zone = Some(self.zone().arrow().to_owned());
        // A folder is read with all folders below it, as COPY INTO reads it.
        options.execution.listing_table_ignore_subdirectory = false;
        if let Some(order) = self.settings.lock().date_order() {
            options.extensions.insert(DateStyle(order));
        }
        if !self.settings.lock().optimizes() {
            options.extensions.insert(expressions::rules::Unoptimized);
        }
        options.extensions.insert(SessionObjects(Arc::clone(&names) as Arc<dyn ObjectNames>));
        options.extensions.insert(SessionContext { names, pid: self.pid() });
        config
    }

    /// Returns the tables that a statement sees.
    pub(crate) fn catalogs(&self, bound: &BoundValues) -> SessionCatalogs {
        SessionCatalogs {
            database: Arc::clone(&self.database),
            identity: self.identity(),
            names: self.tenant_names(),
            system: Arc::clone(&self.system),
            temporary_rows: self.compound().map_or_else(
                || self.temporary.rows.snapshot(),
                |whole| Arc::clone(&whole.temporary_rows),
            ),
            held_rows: Arc::clone(&self.held_rows),
            zone: self.zone(),
            bound: bound.clone(),
        }
    }

    /// Makes the planner's state for a statement whose parameters stand for values.
    pub(crate) fn state_with(&self, bound: &BoundValues) -> Result<SessionState> {
        let zone = self.zone();
        let began_ns = zone.now_ns();
        let catalogs = self.catalogs(bound);
        let (template, config) = (self.database.template(), self.config());
        let (runtime, catalogs) = (self.runtime(), Arc::new(catalogs));
        let as_template =
            Arc::ptr_eq(&runtime, template.runtime_env()) && zone.arrow() == TIME_ZONE;
        let mut state = if as_template {
            // A builder registers each function anew; it must where the zone differs, for now() and the like.
            let mut state = template.clone();
            *state.config_mut() = config;
            state.register_catalog_list(catalogs);
            state
        } else {
            let builder = SessionStateBuilder::new_from_existing(template.clone());
            builder
                .with_runtime_env(runtime)
                .with_config(config)
                .with_catalog_list(catalogs)
                .build()
        };
        register_functions(&mut state, &self.own_names())?;
        advisory::register(&mut state, &self.actor)?;
        self.sequences.register(&mut state)?;
        metric_scans::register(&mut state, self.promql_scope(), zone);
        state.config_mut().set_extension(self.row_scans());
        if self.transaction.lock().keeps_order {
            state.config_mut().options_mut().optimizer.enable_round_robin_repartition = false;
        }
        state.mark_start_execution();
        // As PostgreSQL's clock: its drivers read no finer.
        let now = &mut state.execution_props_mut().query_execution_start_time;
        *now = self.stopped_clock().map(DateTime::from_timestamp_nanos).or(*now);
        *now = now.and_then(|now| DateTime::from_timestamp_micros(now.timestamp_micros()));
        if let Some(began_ns) = began_ns {
            let own = now
                .replace(DateTime::from_timestamp_nanos(began_ns))
                .and_then(|own| own.timestamp_nanos_opt());
            state
                .config_mut()
                .options_mut()
                .extensions
                .insert(StatementTime(own.unwrap_or(began_ns)));
        }
        Ok(state)
    }

    /// Returns the answers of `current_user` and its like.
    fn own_names(&self) -> SessionNames {
        let user = self.settings.lock().session_user().to_owned();
        SessionNames {
            tenant: self.tenant.clone(),
            schema: self.system.search_path().current().map(str::to_owned),
            user,
            settings: Arc::clone(&self.settings),
        }
    }

    /// Begins to tell how far the copy is that this session runs; `bytes_total` is 0 where nobody knows.
    pub fn begin_copy(
        &self,
        (command, kind): (&'static str, &'static str),
        bytes_total: u64,
    ) -> Arc<CopyProgress> {
        let (bytes, rows) = (AtomicU64::new(0), AtomicU64::new(0));
        let made = Arc::new(CopyProgress { command, kind, bytes_total, bytes, rows });
        let running = self.running_now().upgrade();
        let kept =
            running.map(|running| Arc::clone(running.copy.get_or_init(|| Arc::clone(&made))));
        kept.unwrap_or(made)
    }

    /// Refuses who may not watch the whole installation.
    ///
    /// # Errors
    /// 42501.
    pub fn check_watches(&self) -> Result<()> {
        self.check(Need::Administer)
    }

    /// Writes a statement and its outcome to the audit log.
    pub fn audit_event(&self, what: &str, outcome: &str) {
        let event = serde_json::json!({
            "event": "statement",
            "user": self.user_name(),
            "tenant": self.tenant_name(),
            "database": self.database_name(),
            "what": what,
            "outcome": outcome,
        });
        self.database.audit().write(self.now_ns(), &event);
    }
}
