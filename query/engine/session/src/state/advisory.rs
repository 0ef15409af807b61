//! Functions that act on other sessions: `pg_advisory_lock` and its kin, `pg_blocking_pids`, `pg_notify`,
//! `pg_cancel_backend` and `pg_terminate_backend`.
//! Those that wait must do nothing with NULL: see `query/functions/expressions/src/rules/effects.rs`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster::{LockKey as Key, LockMode as Mode};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, ListArray, StringArray};
use datafusion::arrow::datatypes::{DataType, Int32Type, Int64Type};
use datafusion::common::Result;
use datafusion::execution::{FunctionRegistry, SessionState};
use datafusion::logical_expr::async_udf::{AsyncScalarUDF, AsyncScalarUDFImpl};
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature,
    Volatility,
};
use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use values::error::Error;

use catalog::settings::Settings;
use runtime::access::Identity;
use runtime::database::advisory_locks::{IfBusy, Owner, Until};
use runtime::database::backends::{Backend, Signal};
use runtime::database::notifications::Mailbox;
use runtime::database::row_locks::RowOwner;
use runtime::database::{QueryRuntime, messages};

/// How often `pg_terminate_backend` with a timeout asks whether the connection has ended.
const PROBE_PAUSE: Duration = Duration::from_millis(20);

/// What a function does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Action {
    /// Waits for a lock.
    Lock(Mode, Until),
    /// Takes a lock if it is free.
    Try(Mode, Until),
    Unlock(Mode),
    UnlockAll,
    /// Lists the sessions that one waits for.
    Blockers,
    Notify,
    Signal(Signal),
}

impl Action {
    fn arguments(self) -> Vec<TypeSignature> {
        // Some drivers write numbers in quotes.
        let numbers = |count: usize| {
            [DataType::Int64, DataType::Utf8].map(|of| TypeSignature::Exact(vec![of; count]))
        };
        match self {
            Self::UnlockAll => vec![TypeSignature::Nullary],
            Self::Notify => vec![TypeSignature::Exact(vec![DataType::Utf8, DataType::Utf8])],
            Self::Signal(Signal::Cancel) | Self::Blockers => numbers(1).into(),
            // One number of 64 bits or two of 32, as which literals come here too.
            _ => [numbers(1), numbers(2)].concat(),
        }
    }
}

const FUNCTIONS: [(&str, Action); 15] = [
    ("pg_advisory_lock", Action::Lock(Mode::Exclusive, Until::SessionEnds)),
    ("pg_advisory_lock_shared", Action::Lock(Mode::Shared, Until::SessionEnds)),
    ("pg_advisory_xact_lock", Action::Lock(Mode::Exclusive, Until::BlockEnds)),
    ("pg_advisory_xact_lock_shared", Action::Lock(Mode::Shared, Until::BlockEnds)),
    ("pg_try_advisory_lock", Action::Try(Mode::Exclusive, Until::SessionEnds)),
    ("pg_try_advisory_lock_shared", Action::Try(Mode::Shared, Until::SessionEnds)),
    ("pg_try_advisory_xact_lock", Action::Try(Mode::Exclusive, Until::BlockEnds)),
    ("pg_try_advisory_xact_lock_shared", Action::Try(Mode::Shared, Until::BlockEnds)),
    ("pg_advisory_unlock", Action::Unlock(Mode::Exclusive)),
    ("pg_advisory_unlock_shared", Action::Unlock(Mode::Shared)),
    ("pg_advisory_unlock_all", Action::UnlockAll),
    ("pg_blocking_pids", Action::Blockers),
    ("pg_notify", Action::Notify),
    ("pg_cancel_backend", Action::Signal(Signal::Cancel)),
    ("pg_terminate_backend", Action::Signal(Signal::Terminate)),
];

/// What the functions act on, compared by being the same session.
#[derive(Clone)]
pub struct Actor {
    pub owner: Arc<Owner>,
    pub(crate) rows: Arc<RowOwner>,
    pub mailbox: Arc<Mailbox>,
    pub settings: Arc<Mutex<Settings>>,
    pub(crate) backend: Arc<Backend>,
    database: Arc<QueryRuntime>,
}

impl Actor {
    pub(super) fn new(
        database: &Arc<QueryRuntime>,
        who: Identity,
        settings: &Arc<Mutex<Settings>>,
    ) -> Self {
        let backend = Arc::new(Backend::new(who));
        let locks = Arc::clone(database.cluster().advisory_locks());
        let owner = Arc::new(Owner::new(locks, Arc::clone(&backend)));
        Self {
            rows: Arc::new(RowOwner::new(
                Arc::clone(database.cluster()),
                Arc::clone(&owner),
                who.tenant,
            )),
            owner,
            mailbox: Arc::new(Mailbox::new(Arc::clone(database.listeners()), Arc::clone(&backend))),
            settings: Arc::clone(settings),
            backend,
            database: Arc::clone(database),
        }
    }
}

impl std::fmt::Debug for Actor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Actor").field(&self.backend.pid()).finish()
    }
}

impl PartialEq for Actor {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.owner, &other.owner)
    }
}

impl Eq for Actor {}

impl std::hash::Hash for Actor {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        Arc::as_ptr(&self.owner).hash(state);
    }
}

/// Registers the functions for a session.
pub(crate) fn register(state: &mut SessionState, actor: &Actor) -> Result<()> {
    for (name, action) in FUNCTIONS {
        let signature = Signature::one_of(action.arguments(), Volatility::Volatile);
        let function = Function { name, action, signature, actor: actor.clone() };
        let function = match action {
            Action::Lock(..) | Action::Try(..) | Action::Blockers | Action::Signal(_) => {
                AsyncScalarUDF::new(Arc::new(function)).into_scalar_udf()
            }
            _ => ScalarUDF::from(function),
        };
        state.register_udf(Arc::new(function))?;
    }
    Ok(())
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Function {
    name: &'static str,
    action: Action,
    signature: Signature,
    actor: Actor,
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &'static str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(match self.action {
            Action::Try(..) | Action::Unlock(_) | Action::Signal(_) => DataType::Boolean,
            Action::Blockers => DataType::new_list(DataType::Int32, true),
            // PostgreSQL's void, whose text is empty.
            _ => DataType::Utf8,
        })
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        self.check_allowed()?;
        let arrays = each_row(&args, self.action)?;
        let owner = &self.actor.owner;
        let answers: ArrayRef = match self.action {
            Action::UnlockAll => {
                owner.unlock_all(Until::SessionEnds);
                nothing(&arrays, args.number_rows)
            }
            Action::Notify => {
                self.notify(&arrays)?;
                nothing(&[], args.number_rows)
            }
            Action::Unlock(mode) => {
                let unlock = |key: Option<Key>| key.map(|key| owner.unlock(key, mode));
                let unlocked: BooleanArray = keys(&arrays)?.into_iter().map(unlock).collect();
                Arc::new(unlocked)
            }
            Action::Lock(..) | Action::Try(..) | Action::Blockers | Action::Signal(_) => {
                return Err(Error::internal(format!("{} is asynchronous", self.name)).into());
            }
        };
        Ok(ColumnarValue::Array(answers))
    }
}

impl AsyncScalarUDFImpl for Function {
    execution::invoke_by!(invoke);
}

impl Function {
    fn check_allowed(&self) -> Result<()> {
        if self.action == Action::Blockers || !self.actor.settings.lock().is_isolated {
            return Ok(());
        }
        let message = format!("an isolated request cannot call {}", self.name);
        Err(Error::new("25006", message).hint("run it as a query of your own").into())
    }

    async fn blockers_of(&self, pids: &ArrayRef) -> Result<ColumnarValue> {
        let locks = self.actor.database.cluster().table_locks();
        let waits = locks.waits(self.actor.backend.who.tenant).await.map_err(storage_error)?;
        let of_session = |pid: i64| {
            let own = waits.iter().filter(|wait| i64::from(wait.waiter) == pid);
            own.map(|wait| Some(wait.blocker)).collect::<BTreeSet<_>>()
        };
        let lists = pids.as_primitive::<Int64Type>().iter().map(|pid| pid.map(of_session));
        Ok(ColumnarValue::Array(Arc::new(ListArray::from_iter_primitive::<Int32Type, _, _>(lists))))
    }

    async fn signal_each(&self, arrays: &[ArrayRef], signal: Signal) -> Result<ColumnarValue> {
        let mut answers = Vec::new();
        for row in 0..arrays[0].len() {
            let number = |array: &ArrayRef| array.as_primitive::<Int64Type>().value(row);
            let (pid, timeout_ms) = (number(&arrays[0]), arrays.get(1).map_or(0, number));
            answers.push(match i32::try_from(pid) {
                _ if arrays.iter().any(|array| array.is_null(row)) => None,
                Ok(pid) => Some(self.signal(pid, signal, timeout_ms).await?),
                Err(_) => Some(false),
            });
        }
        Ok(ColumnarValue::Array(Arc::new(BooleanArray::from(answers))))
    }

    /// Returns whether the connection exists and, if there is a timeout, has ended within it.
    async fn signal(&self, pid: i32, signal: Signal, timeout_ms: i64) -> Result<bool> {
        let negative = |_| Error::new("22003", "\"timeout\" must not be negative");
        let timeout = Duration::from_millis(u64::try_from(timeout_ms).map_err(negative)?);
        let Actor { database, backend, .. } = &self.actor;
        let send = |signal| messages::signal(database, backend.who, pid, signal);
        let (exists, since) = (send(signal).await?, Instant::now());
        backend.check()?;
        while exists && !timeout.is_zero() && send(Signal::Probe).await? {
            if since.elapsed() >= timeout {
                return Ok(false);
            }
            sleep(PROBE_PAUSE).await;
        }
        Ok(exists)
    }

    fn notify(&self, arrays: &[ArrayRef]) -> Result<()> {
        let (channels, payloads) = (arrays[0].as_string::<i32>(), arrays[1].as_string::<i32>());
        let in_block = self.actor.settings.lock().is_in_block();
        for (channel, payload) in channels.iter().zip(payloads) {
            let (channel, payload) = (channel.unwrap_or_default(), payload.unwrap_or_default());
            self.actor.mailbox.tell(channel, payload, in_block)?;
        }
        Ok(())
    }

    fn invoke(&self, args: ScalarFunctionArgs) -> BoxFuture<'_, Result<ColumnarValue>> {
        Box::pin(async move {
            self.check_allowed()?;
            let arrays = each_row(&args, self.action)?;
            let (mode, until, if_busy) = match self.action {
                Action::Lock(mode, until) => {
                    (mode, until, IfBusy::Wait(self.actor.settings.lock().lock_timeout()))
                }
                Action::Try(mode, until) => (mode, until, IfBusy::GiveUp),
                Action::Blockers => return self.blockers_of(&arrays[0]).await,
                Action::Signal(signal) => return self.signal_each(&arrays, signal).await,
                _ => return self.invoke_with_args(args),
            };
            let mut taken = Vec::new();
            for key in keys(&arrays)? {
                taken.push(match key {
                    Some(key) => Some(self.actor.owner.lock(key, mode, until, if_busy).await?),
                    None => None,
                });
            }
            Ok(ColumnarValue::Array(match if_busy {
                IfBusy::Wait(_) => nothing(&arrays, args.number_rows),
                IfBusy::GiveUp => Arc::new(BooleanArray::from(taken)),
            }))
        })
    }
}

/// Returns the arguments of each row, also where they are the same: it is done anew for each.
fn each_row(args: &ScalarFunctionArgs, action: Action) -> Result<Vec<ArrayRef>> {
    let wanted = if action == Action::Notify { DataType::Utf8 } else { DataType::Int64 };
    args.args.iter().map(|arg| arg.cast_to(&wanted, None)?.to_array(args.number_rows)).collect()
}

/// Returns the void of each row; NULL where an argument is, for then nothing was done.
fn nothing(arrays: &[ArrayRef], rows: usize) -> ArrayRef {
    let is_null = |row| arrays.iter().any(|array| array.is_null(row));
    let texts: StringArray = (0..rows).map(|row| (!is_null(row)).then_some("")).collect();
    Arc::new(texts)
}

fn keys(arrays: &[ArrayRef]) -> Result<Vec<Option<Key>>> {
    let numbers: Vec<_> = arrays.iter().map(|array| array.as_primitive::<Int64Type>()).collect();
    let half = |number: i64| {
        i32::try_from(number).map_err(|_| Error::new("22003", "integer out of range"))
    };
    let key = |row: usize| {
        let all_there = numbers.iter().all(|array| array.is_valid(row));
        Ok(match numbers.as_slice() {
            _ if !all_there => None,
            [one] => Some(Key::One(one.value(row))),
            [first, second] => Some(Key::Pair(half(first.value(row))?, half(second.value(row))?)),
            _ => None,
        })
    };
    (0..arrays.first().map_or(0, |array| array.len())).map(key).collect()
}
