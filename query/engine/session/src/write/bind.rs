//! Binds an INSERT, UPDATE, DELETE or MERGE: from its syntax tree to the [`BoundWrite`] that the
//! writer runs. The analyzer types its expressions and its queries.
//!
//! `insert`, `change` and `merge` resolve the names of their statements, which `describe` reads
//! too. `assignments`, `constants`, `projection` and `returning` bind their values, and `subplans`
//! has the queries that remain. `arrays` binds the arguments of `unnest`. `sequence_order` decides
//! which writes compute their values row by row, `row_by_row` which store them so, `batches` which
//! run for many rows at once, and `strict_columns` which columns refuse strings.
//!
//! Privileges are checked before a write is bound: `outline` has the names that they need, and
//! `read_columns` the columns that it reads. `current_row` resolves `WHERE CURRENT OF`, and
//! `table_expressions` binds checks and the other expressions of a table's definition.
//!
//! Invariants: binding sees the types of the parameters, but not their values. No other module of
//! `write` reads a syntax tree.

mod arbiters;
mod arrays;
mod assignments;
mod batches;
mod change;
mod conflict;
mod constants;
pub mod current_row;
pub mod describe;
mod inputs;
mod insert;
mod merge;
pub(super) mod outline;
mod projection;
pub(super) mod read_columns;
mod returning;
mod row_by_row;
mod row_rules;
mod sequence_order;
mod strict_columns;
mod subplans;
pub(super) mod table_expressions;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use analyzer::with_types;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use futures::future::BoxFuture;
use model::{Column, TableSchema};
use runtime::access::{Need, Object};
use runtime::database::plans::Phase;
use runtime::database::session_memory::Lease;
use sql::statement::Statement;
use values::error::{Error, Result};
use writer::BoundTable;
use writer::bound::BoundWrite;

pub use self::batches::has_one_row;
pub(super) use self::change::SeriesQueries;
pub use self::insert::named_columns;
use self::outline::{privileges_of, privileges_of_merge};
use self::row_rules::RuleBinder;
pub use self::table_expressions::bind_copy_filter;
use crate::state::Session;
use crate::state::context::ContextCell;
use crate::write::points::{Target, WriteContext};
use crate::write::series::current_target;

/// About what a bound statement takes of memory: itself, and for each column of its table.
const STATEMENT_BYTES: usize = 8 << 10;
const BYTES_FOR_COLUMN: usize = 512;
/// Its subplans and expressions take about so many times the memory of its syntax tree.
const TREE_COPIES: usize = 3;

/// A bound write, with what the session needs to keep it apart from other writers.
pub struct BoundStatement {
    pub write: BoundWrite,
    /// The query that finds or makes its rows.
    pub source: Option<Statement>,
    /// Present for an UPDATE or DELETE of series.
    pub(super) series_queries: Option<Arc<SeriesQueries>>,
    /// Present for an INSERT into a series table: the columns that it names or fills. An omitted
    /// column that needs a value is an error of each run, but not of EXPLAIN.
    series_columns: Option<Result<Target>>,
    /// The columns of a hypertable, which the runs of an INSERT share.
    all_columns: OnceLock<Arc<[Column]>>,
    /// Whether ON CONFLICT or RETURNING has a subquery.
    pub(super) has_subquery: bool,
    /// Whether it is an INSERT of the rows of VALUES.
    pub(super) has_values: bool,
    /// The columns that an INSERT returns; `None` if RETURNING has anything but their bare names.
    pub(super) returned_names: Option<Vec<String>>,
}

/// Whether a write fires the triggers of its table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Triggers {
    Fire,
    Skip,
}

/// Binds the parts of one statement.
pub(super) struct Binder<'a> {
    session: &'a Arc<Session>,
    parameter_types: Vec<DataType>,
    /// Whether the result will be cached, so that every expression is worth compiling.
    is_cached: bool,
}

/// What a syntax tree keeps between its runs.
#[derive(Default)]
struct WriteCache {
    /// Most trees run only once, so the second run fills the cache.
    has_run: AtomicBool,
    entry: ContextCell<Arc<CachedWrite>>,
}

struct CachedWrite {
    bound: Arc<BoundStatement>,
    /// The session in which its subplans run.
    session: Weak<Session>,
    parameter_types: Vec<DataType>,
    _memory: Lease,
}

/// Checks the privileges of a write, and returns its bound form. A statement that is run repeatedly
/// is bound again only if its context, its table or the types of its parameters have changed.
pub(super) async fn bind_checked(
    session: &Arc<Session>,
    table: &Arc<TableSchema>,
    triggers: Triggers,
    statement: &Statement,
    params: &[ScalarValue],
) -> Result<Arc<BoundStatement>> {
    let cache = match statement {
        Statement::Insert(tree) => tree.derived(|_| WriteCache::default()),
        Statement::Update(tree) => tree.derived(|_| WriteCache::default()),
        Statement::Delete(tree) => tree.derived(|_| WriteCache::default()),
        _ => return Err(Error::internal("a write was expected")),
    };
    // A restricted write was checked with its columns, and its binding applies the policies.
    let check = |verbs| match session.restricted_write(table.id) {
        Some(_) => Ok(()),
        None => session.check(Need::Hold(Object::table(table.database, table.id), verbs)),
    };
    let context = cache.has_run.swap(true, Ordering::Relaxed).then(|| session.statement_context());
    let cached = context.as_ref().and_then(|context| cache.entry.get(context));
    if let Some(cached) = cached.filter(|cached| cached.fits(session, table, triggers, params)) {
        check(cached.bound.write.privileges)?;
        return Ok(Arc::clone(&cached.bound));
    }
    // First, so that no error tells a user without privileges about the table.
    check(privileges_of(statement))?;
    let memory = context
        .as_ref()
        .and_then(|_| session.system.memory.lease_spare(estimate_bytes(table, statement)));
    let binder = Binder { is_cached: memory.is_some(), ..Binder::new(session, params) };
    let bound = Arc::new(binder.bind(table, triggers, statement).await?);
    if let Some((context, memory)) = context.zip(memory) {
        let cached = CachedWrite {
            bound: Arc::clone(&bound),
            session: Arc::downgrade(session),
            parameter_types: binder.parameter_types,
            _memory: memory,
        };
        cache.entry.set(&context, Arc::new(cached));
    }
    Ok(bound)
}

/// Checks the privileges of a MERGE, and binds it.
pub fn bind_merge<'a>(
    session: &'a Arc<Session>,
    table: Arc<TableSchema>,
    statement: &'a ast::Merge,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<BoundStatement>> {
    Box::pin(async move {
        session.check(Need::Filtered(
            Object::table(table.database, table.id),
            privileges_of_merge(statement)?,
        ))?;
        Box::pin(Binder::new(session, params).bind_merge(table, statement)).await
    })
}

/// Casts the parameters of a query to the types of their values.
pub fn with_parameter_types(query: Statement, params: &[ScalarValue]) -> Statement {
    with_casts(query, &cast_types(params.iter().map(ScalarValue::data_type)))
}

impl<'a> Binder<'a> {
    pub(super) fn new(session: &'a Arc<Session>, params: &[ScalarValue]) -> Self {
        Self {
            session,
            parameter_types: params.iter().map(ScalarValue::data_type).collect(),
            is_cached: false,
        }
    }

    /// Binds an INSERT, UPDATE or DELETE. The caller checks privileges.
    pub(super) fn bind(
        &'a self,
        table: &'a Arc<TableSchema>,
        triggers: Triggers,
        statement: &'a Statement,
    ) -> BoxFuture<'a, Result<BoundStatement>> {
        Box::pin(async move {
            self.session.database().plans().count(Phase::Analyze);
            let target = match triggers {
                Triggers::Fire => {
                    BoundTable::with_triggers(Arc::clone(table), &self.session.catalog())
                }
                Triggers::Skip => BoundTable::without_triggers(Arc::clone(table)),
            };
            let target = target.among(&self.session.compiled.targets);
            let rules = match self.session.restricted_write(table.id) {
                Some(write) => RuleBinder::new(self.session, &target.table()?, write)
                    .bind_write(privileges_of(statement))?,
                None => None,
            };
            let target = target.with_rules(rules);
            match statement {
                Statement::Insert(insert) => {
                    let named = || named_columns(self.session, table, insert);
                    let named = table.is_plain_series().then(named).transpose()?;
                    let series_columns = named.map(Target::with_omitted);
                    let verbs = privileges_of(statement);
                    let bound = self.bind_insert(target, insert, verbs).await?;
                    Ok(BoundStatement { series_columns, ..bound })
                }
                change => self.bind_change(target, change).await,
            }
        })
    }

    fn cast_types(&self) -> Vec<Option<DataType>> {
        cast_types(self.parameter_types.iter().cloned())
    }
}

impl BoundStatement {
    fn new(write: BoundWrite, source: Option<Statement>) -> Self {
        Self {
            write,
            source,
            series_queries: None,
            series_columns: None,
            all_columns: OnceLock::new(),
            has_subquery: false,
            has_values: false,
            returned_names: None,
        }
    }

    /// Returns where the present run of an INSERT into a series table or hypertable stores its points.
    pub(super) fn inserted_target(&self, session: &Session) -> Result<Target> {
        // The writer completes the rows of a hypertable.
        let Some(columns) = &self.series_columns else {
            let table = self.write.target.schema();
            let all = self.all_columns.get_or_init(|| Arc::from(table.columns.as_slice()));
            return current_target(session, table, Arc::clone(all));
        };
        let mut target = columns.clone()?;
        target.intake = WriteContext::of(session);
        Ok(target)
    }
}

impl CachedWrite {
    fn fits(
        &self,
        session: &Arc<Session>,
        table: &Arc<TableSchema>,
        triggers: Triggers,
        params: &[ScalarValue],
    ) -> bool {
        let target = &self.bound.write.target;
        std::ptr::eq(self.session.as_ptr(), Arc::as_ptr(session))
            && Arc::ptr_eq(target.schema(), table)
            && target.fires_triggers() == (triggers == Triggers::Fire)
            && params.len() == self.parameter_types.len()
            && params
                .iter()
                .zip(&self.parameter_types)
                .all(|(value, form)| value.data_type() == *form)
    }
}

/// Returns the memory that the syntax tree of a write takes.
pub fn tree_bytes(statement: &Statement) -> usize {
    match statement {
        Statement::Insert(tree) => heap::measure(|| tree.as_ref().clone()).1,
        Statement::Update(tree) => heap::measure(|| tree.as_ref().clone()).1,
        Statement::Delete(tree) => heap::measure(|| tree.as_ref().clone()).1,
        _ => 0,
    }
}

fn estimate_bytes(table: &TableSchema, statement: &Statement) -> usize {
    let columns_count = table.definition().map_or(table.columns.len(), |table| table.columns.len());
    STATEMENT_BYTES + TREE_COPIES * tree_bytes(statement) + BYTES_FOR_COLUMN * columns_count
}

/// Returns the types that parameters are cast to, as they were when the statement was prepared. A
/// string may stand for any type.
fn cast_types(forms: impl Iterator<Item = DataType>) -> Vec<Option<DataType>> {
    forms.map(|form| Some(form).filter(|form| *form != DataType::Utf8)).collect()
}

fn with_casts(query: Statement, types: &[Option<DataType>]) -> Statement {
    match query {
        Statement::Query(query) if types.iter().any(Option::is_some) => {
            Statement::Query(with_types(query.as_ref().clone(), types).into())
        }
        other => other,
    }
}
