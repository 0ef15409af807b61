//! The statement context: all that decides what a statement means, besides its text.
//!
//! This is the one staleness check. A bound statement is valid for as long as its session returns
//! the context in which it was bound. DDL, GRANT, REVOKE, SET and a change of role give another.
//! What other tenants define does not.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, OnceLock, Weak};

use catalog::functions::session_functions;
use catalog::pg_catalog::names::CatalogNames;
use catalog::settings::changed::BindingSettings;
use catalog::settings::role::Loan;
use datafusion::execution::TaskContext;
use datafusion::logical_expr::ScalarUDF;
use datafusion::prelude::SessionConfig;
use meta::{Catalog, TenantVersion};
use parking_lot::Mutex;
use runtime::access::Identity;
use runtime::database::plans::PlanScope;
use runtime::database::running::Client;

use crate::state::Session;

/// A session alternates between contexts, because routines and writes borrow privileges.
const CONTEXTS_MAX: usize = 16;

/// An immutable view of a session, with the values that statements derive from it.
pub struct StatementContext {
    /// It includes the session's temporary objects and uncommitted definitions.
    pub(crate) version: TenantVersion,
    mode: BindingMode,
    settings: BindingSettings,
    /// The resolved search path.
    pub(crate) names: Arc<CatalogNames>,
    /// The sessions with which it shares plans; `None` if it caches none.
    pub(crate) plan_scope: Option<Arc<PlanScope>>,
    client: OnceLock<Arc<Client>>,
    task: OnceLock<Arc<TaskContext>>,
    functions: OnceLock<Vec<Arc<ScalarUDF>>>,
}

/// The part of a context that may change within a statement.
#[derive(Clone, Copy, PartialEq, Eq)]
struct BindingMode {
    identity: Identity,
    loan: Loan,
    keeps_order: bool,
    is_dump: bool,
}

/// The latest contexts of a session.
#[derive(Default)]
pub(crate) struct RecentContexts(Mutex<ContextsOfCatalog>);

#[derive(Default)]
struct ContextsOfCatalog {
    /// The last catalog in which they were valid.
    catalog: Weak<Catalog>,
    /// The newest first.
    contexts: VecDeque<Arc<StatementContext>>,
}

/// A value that is valid in one context.
pub struct ContextCell<T>(Mutex<Option<(Weak<StatementContext>, T)>>);

impl<T> Default for ContextCell<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T: Clone> ContextCell<T> {
    /// Returns the value, unless it is stale.
    pub fn get(&self, context: &Arc<StatementContext>) -> Option<T> {
        let content = self.0.lock();
        let (bound_in, value) = content.as_ref()?;
        std::ptr::eq(bound_in.as_ptr(), Arc::as_ptr(context)).then(|| value.clone())
    }

    /// Replaces the value. The context must have been taken before the value was computed.
    pub fn set(&self, context: &Arc<StatementContext>, value: T) {
        *self.0.lock() = Some((Arc::downgrade(context), value));
    }
}

impl StatementContext {
    fn new(session: &Session, catalog: &Arc<Catalog>, mode: BindingMode) -> Self {
        let settings = session.settings.lock().for_binding().clone();
        let names = session.names();
        Self {
            version: catalog.tenant_version(mode.identity.tenant),
            mode,
            settings,
            plan_scope: plan_scope(session, catalog, mode, &names).map(Arc::new),
            names,
            client: OnceLock::new(),
            task: OnceLock::new(),
            functions: OnceLock::new(),
        }
    }

    /// Returns the environment in which cached plans run.
    pub(crate) fn task(&self, session: &Session) -> Arc<TaskContext> {
        Arc::clone(self.task.get_or_init(|| task_context(session, session.config())))
    }

    /// Returns the same for a plan that calls users' functions, which the running statement answers.
    pub(crate) fn task_with_calls(&self, session: &Session) -> Arc<TaskContext> {
        task_context(session, self.config_with_calls(session))
    }

    /// Returns the settings of that environment.
    pub(crate) fn config_with_calls(&self, session: &Session) -> SessionConfig {
        let mut config = self.task(session).session_config().clone();
        config.options_mut().extensions.insert(session.routines.calls.plan_calls());
        config
    }

    /// Returns the session's own instance of a function such as `current_user`.
    pub(crate) fn function(&self, session: &Session, name: &str) -> Option<&Arc<ScalarUDF>> {
        let create = || session_functions(&session.own_names()).unwrap_or_default();
        self.functions.get_or_init(create).iter().find(|function| function.name() == name)
    }
}

impl Session {
    /// Returns the version of the objects that the session sees.
    pub fn catalog_version(&self) -> TenantVersion {
        self.catalog().tenant_version(self.system.identity.tenant)
    }

    /// Returns the record under which the session's statements are listed and counted.
    pub fn client(&self) -> Arc<Client> {
        let create = || Client {
            user: self.user.clone(),
            tenant: self.tenant_name(),
            database: self.database_name(),
            usage: self.usage(),
        };
        Arc::clone(self.statement_context().client.get_or_init(|| Arc::new(create())))
    }

    /// Returns the present context. It is the same object for as long as nothing in it changes.
    pub fn statement_context(&self) -> Arc<StatementContext> {
        let (keeps_order, is_dump) = {
            let transaction = self.transaction.lock();
            (transaction.keeps_order, transaction.dump_catalog.is_some())
        };
        let (identity, loan) = (self.identity(), self.system.loan());
        let mode = BindingMode { identity, loan, keeps_order, is_dump };
        let (catalog, mut guard) = (self.catalog(), self.contexts.0.lock());
        let ContextsOfCatalog { catalog: valid_in, contexts: recent } = &mut *guard;
        if !std::ptr::eq(valid_in.as_ptr(), Arc::as_ptr(&catalog)) {
            let version = catalog.tenant_version(identity.tenant);
            recent.retain(|context| context.version == version);
            *valid_in = Arc::downgrade(&catalog);
        }
        let is_present = |context: &&Arc<StatementContext>| {
            context.mode == mode && context.settings == *self.settings.lock().for_binding()
        };
        if let Some(context) = recent.iter().find(is_present) {
            return Arc::clone(context);
        }
        let context = Arc::new(StatementContext::new(self, &catalog, mode));
        recent.truncate(CONTEXTS_MAX - 1);
        recent.push_front(Arc::clone(&context));
        context
    }
}

fn plan_scope(
    session: &Session,
    catalog: &Catalog,
    mode: BindingMode,
    names: &CatalogNames,
) -> Option<PlanScope> {
    // A scope does not tell whose privileges a view has lent.
    if mode.is_dump || mode.loan.view.is_some() || !session.settings.lock().caches_plans() {
        return None;
    }
    // A plan with policies must not run where they are an error.
    if !session.settings.lock().applies_policies() {
        return None;
    }
    let has_own_catalog = !std::ptr::eq(catalog, Arc::as_ptr(&session.database.catalog()));
    let zone = session.zone();
    let user = session.settings.lock().session_user().to_owned();
    Some(PlanScope {
        identity: mode.identity,
        user,
        tenant: session.tenant_name(),
        extensions: catalog.tenant_by_id(mode.identity.tenant)?.extensions.clone(),
        search_path: names.path.named().to_vec(),
        zone: zone.name().to_owned(),
        date_order: zone.date_order().name(),
        interval_style: zone.interval_style(),
        bytea_output: zone.bytea_output(),
        keeps_order: mode.keeps_order,
        private_to: has_own_catalog.then(|| session.pid()),
    })
}

/// The functions of a plan are in it, so none is looked up by its name.
fn task_context(session: &Session, config: SessionConfig) -> Arc<TaskContext> {
    Arc::new(TaskContext::new(
        None,
        session.database.template().session_id().to_owned(),
        config,
        HashMap::new(),
        HashMap::new(),
        HashMap::new(),
        HashMap::new(),
        session.runtime(),
    ))
}
