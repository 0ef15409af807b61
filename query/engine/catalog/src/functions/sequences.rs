//! `nextval`, `setval`, `currval` and `lastval`, and the numbers that a session was given.
//!
//! Those that wait must do nothing with NULL: see `query/functions/expressions/src/rules/effects.rs`.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, Int64Array};
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::common::Result as PlanResult;
use datafusion::execution::{FunctionRegistry, SessionState};
use datafusion::logical_expr::async_udf::{AsyncScalarUDF, AsyncScalarUDFImpl};
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature,
    Volatility,
};
use futures::future::BoxFuture;
use meta::Privileges;
use model::{TableId, TableSchema};
use parking_lot::Mutex;
use values::error::{Error, Result};
use values::named::ObjectNames;
use values::pg_type::REGCLASS;

use crate::SystemCatalog;
use crate::functions::SessionContext;
use crate::pg_catalog::objects::table_oid;
use crate::settings::Settings;
use runtime::access::{Identity, check_sequence};
use runtime::database::messages::{announce_setval, request_sequence_pause};

/// The sequences of one session.
#[derive(Debug)]
pub struct SessionSequences {
    system: Arc<SystemCatalog>,
    settings: Arc<Mutex<Settings>>,
    given: Mutex<Given>,
}

#[derive(Debug, Default)]
struct Given {
    of_each: HashMap<TableId, i64>,
    /// The sequence that gave a number last.
    last: Option<TableId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Action {
    Next,
    Set,
    Current,
    Last,
}

impl SessionSequences {
    /// Starts without numbers.
    pub fn new(system: Arc<SystemCatalog>, settings: Arc<Mutex<Settings>>) -> Arc<Self> {
        Arc::new(Self { system, settings, given: Mutex::default() })
    }

    /// Hands out numbers, and remembers the last for `currval` and `lastval`. It checks no privilege.
    pub async fn next(&self, sequence: &TableSchema, count: usize) -> Result<Vec<i64>> {
        let cluster = self.system.database.cluster();
        let request_pause =
            |duration: Duration| request_sequence_pause(cluster.relay(), sequence.id, duration);
        let numbers =
            self.system.sequences(sequence).take(cluster, sequence, count, &request_pause).await?;
        if let Some(last) = numbers.last() {
            let mut given = self.given.lock();
            given.of_each.insert(sequence.id, *last);
            given.last = Some(sequence.id);
        }
        Ok(numbers)
    }

    /// Lets [`Self::next`] hand out numbers again whose rows were undone before a client could see them.
    pub async fn take_back(&self, sequence: &TableSchema, numbers: &[i64]) {
        self.system.sequences(sequence).take_back(sequence, numbers).await;
    }

    /// Returns what `currval` gives for each sequence. The number of `lastval` comes last.
    pub fn current(&self) -> Vec<(TableId, i64)> {
        let given = self.given.lock();
        let mut numbers: Vec<_> = given.of_each.iter().map(|(id, number)| (*id, *number)).collect();
        numbers.sort_by_key(|(id, _)| Some(*id) == given.last);
        numbers
    }

    /// Makes `currval` and `lastval` answer as if these numbers had just been handed out.
    pub fn set_current(&self, numbers: &[(TableId, i64)]) {
        let mut given = self.given.lock();
        given.of_each.extend(numbers.iter().copied());
        given.last = numbers.last().map(|(id, _)| *id).or(given.last);
    }

    /// Forgets the numbers, as DISCARD does.
    pub fn discard(&self) {
        *self.given.lock() = Given::default();
    }

    /// Registers the functions.
    pub fn register(self: &Arc<Self>, state: &mut SessionState) -> PlanResult<()> {
        use TypeSignature::{Any, Nullary};
        let all = [
            // The second argument of `nextval` and `currval` is the planner's, and tells equal calls apart.
            ("nextval", Action::Next, vec![Any(1), Any(2)]),
            ("setval", Action::Set, vec![Any(2), Any(3)]),
            ("currval", Action::Current, vec![Any(1), Any(2)]),
            ("lastval", Action::Last, vec![Nullary]),
        ];
        for (name, action, arguments) in all {
            let signature = Signature::one_of(arguments, Volatility::Volatile);
            let function = Function {
                name,
                action,
                signature,
                sequences: Arc::clone(self),
                who: self.system.acting(),
            };
            state.register_udf(Arc::new(match action {
                Action::Last => ScalarUDF::from(function),
                // `currval` too, so that it comes after a `nextval` to its left.
                _ => AsyncScalarUDF::new(Arc::new(function)).into_scalar_udf(),
            }))?;
        }
        Ok(())
    }

    /// Finds a sequence by its name or OID, for who may use it so.
    fn find(
        &self,
        context: &SessionContext,
        name: &str,
        function: &Function,
    ) -> Result<Arc<TableSchema>> {
        let oid = name
            .parse()
            .ok()
            .map_or_else(|| context.names.oid(REGCLASS, name), |oid| Ok(Some(oid)))?;
        let catalog = context.names.system.catalog();
        let mut all = catalog
            .schemas(self.system.identity.tenant)
            .flat_map(|database| catalog.relations(database.id));
        let Some(found) = all.find(|relation| Some(table_oid(relation)) == oid) else {
            return Err(Error::new("42P01", format!("relation \"{name}\" does not exist")));
        };
        if found.sequence().is_none() {
            return Err(Error::new("42809", format!("\"{}\" is not a sequence", found.name)));
        }
        let is_read = function.action == Action::Current;
        let any_of = match function.action {
            Action::Next => Privileges::USAGE | Privileges::UPDATE,
            Action::Set => Privileges::UPDATE,
            Action::Current | Action::Last => Privileges::USAGE | Privileges::SELECT,
        };
        check_sequence(&catalog, function.who, found, any_of)?;
        if !is_read && !found.id.is_temporary() && self.settings.lock().is_read_only() {
            let message = format!("cannot execute {}() in a read-only transaction", function.name);
            return Err(Error::new("25006", message));
        }
        Ok(Arc::clone(found))
    }
}

#[derive(Debug)]
struct Function {
    name: &'static str,
    action: Action,
    signature: Signature,
    sequences: Arc<SessionSequences>,
    /// Who planned the call. A function of another user may run beside it.
    who: Identity,
}

impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        self.action == other.action && Arc::ptr_eq(&self.sequences, &other.sequences)
    }
}

impl Eq for Function {}

impl std::hash::Hash for Function {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.action.hash(state);
    }
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &'static str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> PlanResult<DataType> {
        Ok(DataType::Int64)
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> PlanResult<ColumnarValue> {
        if self.action != Action::Last {
            return Err(Error::unsupported(format!("{} at this place", self.name)).into());
        }
        let given = self.sequences.given.lock();
        let last = given.last.and_then(|sequence| given.of_each.get(&sequence).copied());
        drop(given);
        let last =
            last.ok_or_else(|| Error::new("55000", "lastval is not yet defined in this session"))?;
        Ok(ColumnarValue::Scalar(last.into()))
    }
}

impl AsyncScalarUDFImpl for Function {
    execution::invoke_by!(invoke);
}

impl Function {
    async fn each_row(&self, context: &SessionContext, arrays: &[ArrayRef]) -> Result<Int64Array> {
        let SessionSequences { system, given, .. } = &*self.sequences;
        let names: Vec<Option<&str>> = arrays[0].as_string::<i32>().iter().collect();
        let mut answers = Vec::with_capacity(names.len());
        for run in names.chunk_by(|one, next| one == next) {
            let Some(name) = run[0] else {
                answers.resize(answers.len() + run.len(), None);
                continue;
            };
            let sequence = self.sequences.find(context, name, self)?;
            if self.action == Action::Next {
                answers
                    .extend(self.sequences.next(&sequence, run.len()).await?.into_iter().map(Some));
                continue;
            }
            for row in answers.len()..answers.len() + run.len() {
                answers.push(if arrays.iter().any(|array| array.is_null(row)) {
                    None
                } else if self.action == Action::Current {
                    let message = || {
                        format!(
                            "currval of sequence \"{}\" is not yet defined in this session",
                            sequence.name
                        )
                    };
                    Some(
                        *given
                            .lock()
                            .of_each
                            .get(&sequence.id)
                            .ok_or_else(|| Error::new("55000", message()))?,
                    )
                } else {
                    let value = arrays[1].as_primitive::<Int64Type>().value(row);
                    let is_called =
                        arrays.get(2).is_none_or(|is_called| is_called.as_boolean().value(row));
                    system
                        .sequences(&sequence)
                        .set(system.database.cluster(), &sequence, value, is_called)
                        .await?;
                    announce_setval(&system.database, sequence.id).await;
                    given.lock().of_each.extend(is_called.then_some((sequence.id, value)));
                    Some(value)
                });
            }
        }
        Ok(answers.into())
    }

    fn invoke(&self, args: ScalarFunctionArgs) -> BoxFuture<'_, PlanResult<ColumnarValue>> {
        Box::pin(async move {
            let types = [DataType::Utf8, DataType::Int64, DataType::Boolean];
            let arrays = args
                .args
                .iter()
                .zip(&types)
                .map(|(arg, of)| arg.cast_to(of, None)?.to_array(args.number_rows));
            let arrays = arrays.collect::<PlanResult<Vec<_>>>()?;
            let context = args.config_options.extensions.get::<SessionContext>().cloned();
            let context = context.ok_or_else(|| Error::internal("a query has its session"))?;
            Ok(ColumnarValue::Array(Arc::new(self.each_row(&context, &arrays).await?)))
        })
    }
}
