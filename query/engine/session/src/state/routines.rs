//! Lets a statement run the users' functions that its plans call. The interpreter is in a higher crate.

use std::any::{Any, TypeId};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use catalog::routines::{Answer, Calls, Invocation};
use futures::StreamExt;
use futures::future::BoxFuture;
use meta::{Privileges, Securable};
use model::generations::Generations;
use model::routine::{Routine, Volatility};
use model::{DatabaseId, TableId, TableSchema};
use parking_lot::Mutex;
use runtime::access::Need;
use runtime::database::session_memory::Lease;
use values::error::{Error, Result};

use crate::state::Session;
use crate::state::statement_view::StatementViews;

/// Runs a function or a trigger.
pub type Interpreter =
    for<'a> fn(&'a Arc<Session>, Invocation<'a>) -> BoxFuture<'a, Result<Answer>>;

/// What a session needs for users' functions.
#[derive(Default)]
pub struct Routines {
    pub interpreter: OnceLock<Interpreter>,
    pub calls: Calls,
    /// Whether the client's statement is a query, which commits the transaction that a function begins.
    pub may_begin: AtomicBool,
    /// How many transactions procedures and DO blocks have ended. After one, their statement must not start again.
    pub ends_count: AtomicUsize,
    nesting: Mutex<Nesting>,
    pub(crate) views: StatementViews,
    pub compiled: CompiledCode,
}

/// The most bodies, triggers and conversions that a session keeps compiled.
const COMPILED_MAX: usize = 512;

/// A cache of the interpreter, whose types this crate does not know.
pub struct CompiledCode(Mutex<Generations<u64, CompiledEntry>>);

#[derive(Clone)]
struct CompiledEntry {
    code: Arc<dyn Any + Send + Sync>,
    _memory: Arc<Lease>,
}

impl Default for CompiledCode {
    fn default() -> Self {
        Self(Mutex::new(Generations::new(COMPILED_MAX / 2)))
    }
}

impl CompiledCode {
    /// Returns cached code, or compiles it. The key only finds a candidate, and `is_current` must
    /// compare all that it was compiled from.
    pub fn get_or_compile<T: Any + Send + Sync>(
        &self,
        session: &Session,
        key: impl Hash,
        is_current: impl FnOnce(&T) -> bool,
        compile: impl FnOnce() -> Result<T>,
    ) -> Result<Arc<T>> {
        let mut hasher = DefaultHasher::new();
        (TypeId::of::<T>(), key).hash(&mut hasher);
        let cached =
            self.0.lock().get(&hasher.finish()).and_then(|entry| entry.code.downcast().ok());
        if let Some(code) = cached.filter(|code: &Arc<T>| is_current(code)) {
            return Ok(code);
        }
        let (code, memory) = with_lease(session, || compile().map(Arc::new))?;
        if let Some(memory) = memory {
            let entry = CompiledEntry { code: Arc::clone(&code) as _, _memory: Arc::new(memory) };
            self.0.lock().put(hasher.finish(), entry, 1);
        }
        Ok(code)
    }
}

/// Makes a value, and reserves its size if the session has memory to spare.
pub fn with_lease<T>(
    session: &Session,
    make: impl FnOnce() -> Result<T>,
) -> Result<(T, Option<Lease>)> {
    let (value, bytes) = heap::measure(make);
    Ok((value?, session.system.memory.lease_spare(bytes)))
}

/// What the running statements allow to the routines within them.
#[derive(Clone, Debug, Default)]
pub struct Nesting {
    pub caller: Caller,
    /// Whether all of them are CALL or DO, outside of a transaction block.
    pub may_commit: bool,
    /// The tables that a write among them relies on.
    pub in_use: Option<Arc<meta::Catalog>>,
    /// That of the innermost body; `None` for a procedure, a DO block and the client's statement.
    pub volatility: Option<Volatility>,
    /// Whether they are the scheduled run of a user's job.
    pub is_job: bool,
    /// A time of each chunk that the innermost statement has dropped. Its `show_chunks` still lists
    /// them, because the parts of a query run in any order.
    pub dropped_chunks: Arc<Mutex<Vec<(TableId, i64)>>>,
}

/// The kind of the innermost statement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Caller {
    Query,
    Call,
    #[default]
    Other,
}

/// Brings the nesting of before back when it is dropped.
#[must_use]
pub struct NestingGuard<'a>(&'a Routines, Nesting);

impl Drop for NestingGuard<'_> {
    fn drop(&mut self) {
        *self.0.nesting.lock() = std::mem::take(&mut self.1);
    }
}

impl Routines {
    pub fn nesting(&self) -> Nesting {
        self.nesting.lock().clone()
    }

    pub fn nest(&self, change: impl FnOnce(&mut Nesting)) -> NestingGuard<'_> {
        let before = self.nesting();
        change(&mut self.nesting.lock());
        NestingGuard(self, before)
    }
}

impl Session {
    /// Does the work of a statement, and meanwhile answers the calls of its plans.
    pub async fn serving_calls<T>(self: &Arc<Self>, work: BoxFuture<'_, Result<T>>) -> Result<T> {
        self.serving_calls_in(Ok(self), work).await
    }

    /// Opens a read-only session of another user, which runs functions for this one's statement.
    pub(crate) fn for_functions_of(&self, owner: &meta::User) -> Result<Arc<Self>> {
        let catalog = self.catalog();
        let tenant = catalog.tenant_by_id(self.identity.tenant);
        let tenant = tenant.ok_or_else(|| Error::internal("a session has its tenant"))?;
        let session = Self::of_owner(&self.database, owner, tenant, &self.database_name())?;
        session.set(sql::statement::READ_ONLY_DEFAULT, Some("on"))?;
        session.set("TimeZone", Some(&self.setting("TimeZone")?))?;
        *session.running_now.lock() = self.running_now();
        if let Some(interpreter) = self.routines.interpreter.get() {
            session.routines.interpreter.get_or_init(|| *interpreter);
        }
        Ok(Arc::new(session))
    }

    /// Does [`Self::serving_calls`] with the functions running in `runner`. If that is an error, so is each call.
    pub(crate) async fn serving_calls_in<T>(
        &self,
        runner: std::result::Result<&Arc<Self>, &Error>,
        mut work: BoxFuture<'_, Result<T>>,
    ) -> Result<T> {
        let mut level = self.routines.calls.enter()?;
        let _views = self.routines.views.enter();
        loop {
            let request = tokio::select! {
                biased;
                done = &mut work => return done,
                Some(request) = level.requests.next() => request,
            };
            let calls = Invocation::Calls(&request.callee, &request.arguments);
            let answer = runner.map_err(Error::clone)?.invoke(calls).await;
            // A plan with LIMIT may have stopped waiting, but half a function must not be committed.
            if let Err(Err(error)) = request.answer.send(answer) {
                return Err(error);
            }
        }
    }

    pub(crate) async fn invoke(self: &Arc<Self>, invocation: Invocation<'_>) -> Result<Answer> {
        let is_volatile = match &invocation {
            Invocation::Calls(callee, _) => callee.routine.volatility == Volatility::Volatile,
            Invocation::Trigger(_) => true,
        };
        // It sees what the statement has written so far.
        let _apart = is_volatile.then(|| self.enter_compound(None));
        let _views = self.routines.views.call(is_volatile);
        let interpreter = self.routines.interpreter.get();
        interpreter.ok_or_else(|| Error::unsupported("a trigger outside of SQL"))?(self, invocation)
            .await
    }

    /// Returns whether one of some functions may see the rows that its statement writes to a table.
    pub(crate) fn may_see_writes(&self, table: &TableSchema, functions: &[String]) -> bool {
        if functions.is_empty() {
            return false;
        }
        let catalog = self.catalog();
        let schemas = || catalog.schemas(self.identity.tenant);
        let mut routines = schemas().flat_map(|schema| &schema.routines);
        if !routines.any(|routine| is_volatile_among(routine, functions)) {
            return false;
        }
        // Also by dynamic SQL, by the name of a partition, or by the triggers of another table.
        let partitions = catalog.partitions_of(table);
        let triggered = schemas()
            .flat_map(|schema| catalog.relations(schema.id))
            .filter(|other| other.definition().is_some_and(|own| !own.triggers.is_empty()));
        let others = triggered.chain(&partitions).map(|other| other.name.as_str());
        ["execute", &table.name]
            .into_iter()
            .chain(others)
            .any(|word| self.may_read(functions, word))
    }

    /// Returns whether one of some functions is volatile, and its text names a table, or names a
    /// function or a view that does.
    pub fn may_read(&self, called: &[String], table: &str) -> bool {
        if called.is_empty() {
            return false;
        }
        let (catalog, tenant) = (self.catalog(), self.identity.tenant);
        let routines = || catalog.schemas(tenant).flat_map(|one| &one.routines);
        let is_called = |routine: &&Routine| is_volatile_among(routine, called);
        let mut texts: Vec<&String> = routines().filter(is_called).map(|one| &one.body).collect();
        if texts.is_empty() {
            return false;
        }
        let views = catalog
            .schemas(tenant)
            .flat_map(|one| catalog.views(one.id))
            .map(|view| (&view.name, &view.definition));
        let mut unread: Vec<_> =
            routines().map(|one| (&one.name, &one.body)).chain(views).collect();
        while let Some(text) = texts.pop() {
            if mentions(text, table) {
                return true;
            }
            texts.extend(
                unread.extract_if(.., |(name, _)| mentions(text, name)).map(|(_, text)| text),
            );
        }
        false
    }

    /// Refuses a function that the user may not run. One that the user names takes USAGE on its schema too.
    pub fn check_execute(
        &self,
        database: DatabaseId,
        routine: &Routine,
        is_named: bool,
    ) -> Result<()> {
        if database == DatabaseId::TEMPORARY {
            return Ok(());
        }
        if is_named {
            self.check(Need::Use(Securable::Schema(database), Privileges::USAGE))?;
        }
        self.check(Need::Use(Securable::Function(database, routine.number), Privileges::EXECUTE))
    }

    /// Opens a transaction for what a function writes, if its statement allows it.
    pub fn begin_for_routine(&self) {
        if self.routines.may_begin.load(Ordering::Relaxed) {
            self.begin_implicit();
        }
    }
}

fn is_volatile_among(routine: &Routine, called: &[String]) -> bool {
    routine.volatility == Volatility::Volatile && called.contains(&routine.name)
}

pub(crate) fn mentions(text: &str, name: &str) -> bool {
    let (text, name) = (text.to_lowercase(), name.to_lowercase());
    let is_letter = |c: char| c.is_alphanumeric() || c == '_';
    text.match_indices(&name).any(|(at, _)| {
        !text[..at].ends_with(is_letter) && !text[at + name.len()..].starts_with(is_letter)
    })
}
