//! How a plan calls a user's function: it sends the arguments to its statement, which runs the body.
//!
//! So calls run one at a time whatever the partitions of the plan, and end with their statement.
//! Results travel as text, which the plan casts to the form that it has chosen for their type.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, ListBuilder, StringArray, StringBuilder};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result as PlanResult;
use datafusion::logical_expr::async_udf::{AsyncScalarUDF, AsyncScalarUDFImpl};
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use expressions::registry::{self, ROUTINE_PREFIX};
use futures::SinkExt;
use futures::channel::{mpsc, oneshot};
use futures::future::BoxFuture;
use model::ordinary::OrdinaryColumn;
use model::routine::{Mode, Routine, VOID};
use model::user_type::UserType;
use model::{DatabaseId, sqlstate};
use parking_lot::Mutex;
use values::error::{Error, Result};
use values::quoting;
use writer::Firing;

/// How many statements may run within each other.
const DEPTH_MAX: usize = 64;

/// A row of a function's result.
pub type TextRow = Vec<Option<String>>;

/// A function, with the name and the type of each column of its result.
#[derive(Debug)]
pub struct Callee {
    pub routine: Routine,
    pub database: DatabaseId,
    pub columns: Vec<(String, String)>,
    /// The same for each type of its inputs that is the row of a table.
    pub row_types: HashMap<String, Vec<(String, String)>>,
}

/// What the interpreter is asked to run.
pub enum Invocation<'a> {
    Calls(&'a Callee, &'a [ArrayRef]),
    Trigger(&'a Firing<'a>),
}

/// What it answers.
pub enum Answer {
    /// The rows of each call.
    Results(Vec<Vec<TextRow>>),
    Row(Option<Vec<ArrayRef>>),
}

/// Calls that a plan waits for.
pub struct Request {
    pub callee: Arc<Callee>,
    pub arguments: Vec<ArrayRef>,
    pub answer: oneshot::Sender<Result<Answer>>,
}

/// The statements that run within each other in a session, and whether a plan of each has calls.
#[derive(Default)]
pub struct Calls(Mutex<Vec<(mpsc::Sender<Request>, bool)>>);

/// The statement that answers the calls of a cached plan, among the options of one run.
#[derive(Clone, Debug)]
pub struct CallingStatement(Option<mpsc::Sender<Request>>);

values::session_option!(CallingStatement, "calling_statement");

/// The place of a running statement among these.
pub struct Level<'a> {
    calls: &'a Calls,
    pub requests: mpsc::Receiver<Request>,
}

impl Drop for Level<'_> {
    fn drop(&mut self) {
        self.calls.0.lock().pop();
    }
}

/// Returns whether a function of a plan is a user's.
pub fn is_routine(function: &ScalarUDF) -> bool {
    registry::routine_name(function).is_some()
}

/// Returns about how much memory a row takes.
pub fn row_bytes(row: &[Option<String>]) -> usize {
    size_of::<TextRow>() + size_of_val(row) + row.iter().flatten().map(String::len).sum::<usize>()
}

/// Finds a users' type in the signature of a function of a database. A signature is stored without
/// schemas, so a bare name means the type of that database, or else the only one of the tenant.
pub fn signature_type<'a>(
    catalog: &'a meta::Catalog,
    database: DatabaseId,
    type_name: &str,
) -> Option<(&'a meta::Database, &'a UserType)> {
    let type_name = Some(type_name.trim_end_matches("[]")).filter(|name| name.ends_with('"'))?;
    let within = |home: &'a Arc<meta::Database>| {
        let bare = type_name.strip_prefix(&(quoting::name(&home.name) + ".")).unwrap_or(type_name);
        Some((&**home, home.enums.iter().find(|one| quoting::name(&one.name) == bare)?))
    };
    let own = catalog.database_by_id(database)?;
    within(own).or_else(|| {
        let mut all = catalog.databases(own.tenant).filter_map(within);
        all.next().filter(|_| {
            all.next().is_none() && table_columns(catalog, database, type_name).is_none()
        })
    })
}

/// Gives the domains and composite types of a function their schemas, whatever its caller's path is.
fn qualified(catalog: &meta::Catalog, database: DatabaseId, routine: &Routine) -> Routine {
    let mut own = routine.clone();
    for name in own.arguments.iter_mut().map(|one| &mut one.type_name).chain([&mut own.returns]) {
        if let Some((home, found)) = signature_type(catalog, database, name)
            && found.body.is_some()
            && home.id != DatabaseId::TEMPORARY
        {
            let brackets = &name[name.trim_end_matches("[]").len()..];
            *name = quoting::dotted(&[home.name.clone(), found.name.clone()]) + brackets;
        }
    }
    own
}

/// Returns the columns of the table that a type in a signature names.
pub fn table_columns<'a>(
    catalog: &'a meta::Catalog,
    database: DatabaseId,
    type_name: &str,
) -> Option<&'a [OrdinaryColumn]> {
    let name = type_name.strip_prefix('"')?.strip_suffix('"')?.replace("\"\"", "\"");
    Some(&catalog.relation(database, &name)?.definition()?.columns)
}

/// Returns the name and the type of each column of the table or the composite type that a
/// stored type names.
fn row_type(
    catalog: &meta::Catalog,
    database: DatabaseId,
    type_name: &str,
) -> Option<Vec<(String, String)>> {
    if let Some(columns) = table_columns(catalog, database, type_name) {
        return Some(columns.iter().map(|one| (one.name.clone(), one.type_sql())).collect());
    }
    let (home, found) =
        signature_type(catalog, database, type_name).filter(|_| !type_name.ends_with("[]"))?;
    let field = |mut one: OrdinaryColumn| {
        if home.id != DatabaseId::TEMPORARY {
            one.user_types_mut().for_each(|inner| inner.database = Some(home.name.clone()));
        }
        (one.name.clone(), one.type_sql())
    };
    Some(found.fields()?.iter().cloned().map(field).collect())
}

impl Callee {
    /// Finds the columns of a function of a database.
    pub fn of(catalog: &meta::Catalog, database: DatabaseId, routine: &Routine) -> Self {
        let routine = qualified(catalog, database, routine);
        let named = |(at, one): (usize, &model::routine::Argument)| {
            (
                if one.name.is_empty() { format!("column{}", at + 1) } else { one.name.clone() },
                one.type_name.clone(),
            )
        };
        let mut columns: Vec<_> = routine.outputs().enumerate().map(named).collect();
        if let Some(fields) = row_type(catalog, database, &routine.returns) {
            columns = fields;
        } else if columns.is_empty() {
            columns.push((
                String::new(),
                if routine.returns == VOID { "text" } else { &routine.returns }.to_owned(),
            ));
        }
        let inputs = routine.arguments.iter().filter(|one| one.mode == Mode::In);
        let row_types = inputs.filter_map(|one| {
            Some((one.type_name.clone(), row_type(catalog, database, &one.type_name)?))
        });
        Self { row_types: row_types.collect(), routine, database, columns }
    }
}

impl Calls {
    /// Begins a statement.
    pub fn enter(&self) -> Result<Level<'_>> {
        let (mut levels, (sender, requests)) = (self.0.lock(), mpsc::channel(0));
        if levels.len() == DEPTH_MAX {
            return Err(Error::new(
                sqlstate::STATEMENT_TOO_COMPLEX,
                format!("functions and triggers are nested more than {DEPTH_MAX} deep"),
            ));
        }
        levels.push((sender, false));
        Ok(Level { calls: self, requests })
    }

    /// Returns whether the innermost statement has planned a call.
    pub fn are_planned(&self) -> bool {
        self.0.lock().last().is_some_and(|(_, is_used)| *is_used)
    }

    /// Returns the innermost statement, and notes that a plan of it has calls.
    pub fn plan_calls(&self) -> CallingStatement {
        CallingStatement(self.0.lock().last_mut().map(|(sender, is_used)| {
            *is_used = true;
            sender.clone()
        }))
    }

    /// Returns a function for the innermost statement. It gives a string, or `as_rows` an array of rows of strings.
    pub fn function(&self, callee: Callee, as_rows: bool) -> Arc<ScalarUDF> {
        let statement = self.plan_calls();
        let (name, signature) = (
            format!("{ROUTINE_PREFIX}{}", callee.routine.name),
            Signature::variadic_any(Volatility::Volatile),
        );
        Arc::new(
            AsyncScalarUDF::new(Arc::new(Function {
                name,
                signature,
                callee: Arc::new(callee),
                as_rows,
                statement,
            }))
            .into_scalar_udf(),
        )
    }
}

#[derive(Debug)]
struct Function {
    name: String,
    signature: Signature,
    callee: Arc<Callee>,
    as_rows: bool,
    /// The statement that planned the call.
    statement: CallingStatement,
}

impl Function {
    fn misplaced(&self) -> Error {
        Error::unsupported(format!("{} at this place", self.name))
            .hint("call it in the select list or in WHERE")
    }

    fn invoke(&self, args: ScalarFunctionArgs) -> BoxFuture<'_, PlanResult<ColumnarValue>> {
        Box::pin(async move {
            let arguments = args
                .args
                .iter()
                .map(|one| one.to_array(args.number_rows))
                .collect::<PlanResult<_>>()?;
            let caller = args.config_options.extensions.get().unwrap_or(&self.statement);
            let (mut statement, (answer, answered)) =
                (caller.0.clone().ok_or_else(|| self.misplaced())?, oneshot::channel());
            statement
                .send(Request { callee: Arc::clone(&self.callee), arguments, answer })
                .await
                .map_err(|_| self.misplaced())?;
            let Answer::Results(results) = answered.await.map_err(|_| self.misplaced())?? else {
                return Err(Error::internal("results were expected").into());
            };
            if !self.as_rows {
                let values: StringArray =
                    results.into_iter().map(|mut rows| rows.pop()?.pop()?).collect();
                return Ok(ColumnarValue::Array(Arc::new(values)));
            }
            let mut all = ListBuilder::new(ListBuilder::new(StringBuilder::new()));
            for mut rows in results {
                if !self.callee.routine.returns_set {
                    rows.resize(1, vec![None; self.callee.columns.len()]);
                }
                rows.into_iter().for_each(|row| all.values().append_value(row));
                all.append(true);
            }
            Ok(ColumnarValue::Array(Arc::new(all.finish())))
        })
    }
}

impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        self.callee.database == other.callee.database
            && self.callee.routine == other.callee.routine
            && self.as_rows == other.as_rows
    }
}

impl Eq for Function {}

impl std::hash::Hash for Function {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> PlanResult<DataType> {
        Ok(if self.as_rows {
            DataType::new_list(DataType::new_list(DataType::Utf8, true), true)
        } else {
            DataType::Utf8
        })
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> PlanResult<ColumnarValue> {
        Err(self.misplaced().into())
    }
}

impl AsyncScalarUDFImpl for Function {
    execution::invoke_by!(invoke);
}
