//! Finds out the parameters and columns of a statement before it runs.

mod weak_demands;

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use crate::parsing::parse_one;
use analyzer::{Demand, Places, cast_selected, declared_or_demanded, with_types, without_decimals};
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast;
use futures::FutureExt;
use futures::future::BoxFuture;
use model::{Column, TableSchema};
use sql::statement::Statement;
use sql::statement::backups::Promotion;
use sql::statement::routines::RoutineStatement;
use sql::visit::any_relation;
use values::error::{Error, Result};
use values::numeric::arrays::{free_form, is_free};
use values::types::NUMERIC;

use crate::backups;
use crate::ddl::api_tokens;
use crate::describe_rows::complete;
use crate::lease::confirm_catalog_for;
use crate::parameters::declared::{cast_beside_citext, remove_void_arguments, with_declared_types};
use crate::parameters::places::find_demands;
use crate::supervision::Preparation;
use crate::transaction;
use crate::{copy_into, explain, show};
use runtime::database::plans::Description;
use runtime::database::threads::{caught, run_inline_first};
use session::Session;
use session::planning::parameters::with_free_numerics;
use session::planning::plan_cache;
use session::state::prepared::Prepared;
use session::state::recent_statements::{Lookup, TEXT_BYTES_MAX};
use session::write;
use session::write::bind::describe::describe;
use session::write::points::Target;

/// The longest INSERT that is remembered. Drivers repeat those of thousands of parameters.
const KEPT_INSERT_BYTES_MAX: usize = 1 << 20;

/// The outcome of a Parse message that repeats.
struct ParsedText {
    text: Box<str>,
    oids: Vec<u32>,
    declared: Vec<Option<DataType>>,
    prepared: Prepared,
}

/// Parses a statement and finds out its parameters and columns. `declared` are the types the
/// client gave, by parameter, and `oids` their OIDs.
///
/// # Errors
/// What is wrong with the text or the names in it.
pub fn prepare<'a>(
    session: &'a Arc<Session>,
    text: &'a str,
    declared: &'a [Option<DataType>],
    oids: &'a [u32],
) -> BoxFuture<'a, Result<Prepared>> {
    Box::pin(async move {
        // If it cannot be confirmed, the statement is refused once it is parsed, or when it runs.
        session.database().meta().confirm().await;
        // Drivers declare the type of each value, so one text may come with several.
        let hash = || BuildHasherDefault::<DefaultHasher>::default().hash_one((text, oids));
        let key = may_repeat(text).then(|| format!("${:x}", hash()));
        let lookup =
            key.map_or(Lookup::Miss, |key| session.kept.recent.find::<ParsedText>(session, &key));
        if let Lookup::Hit(known) = &lookup
            && (&*known.text, &*known.oids, &*known.declared) == (text, oids, declared)
            && let Some(statement) = &known.prepared.statement
        {
            transaction::check_not_failed(session, statement)?;
            return Ok(known.prepared.clone());
        }
        let notices_count = session.notices_count();
        let prepared =
            supervised(session, prepare_text(session, text, declared, oids).boxed()).await?;
        if let Lookup::Repeated(vacancy) = lookup
            && session.notices_count() == notices_count
            && prepared.statement.as_ref().is_some_and(|own| is_described_by_catalog(session, own))
        {
            let (oids, declared) = (oids.to_vec(), declared.to_vec());
            let parsed =
                ParsedText { text: text.into(), oids, declared, prepared: prepared.clone() };
            vacancy.fill(session, Arc::new(parsed), prepared.size_bytes() + text.len());
        }
        Ok(prepared)
    })
}

/// Returns whether a text is worth remembering.
fn may_repeat(text: &str) -> bool {
    let is_insert = text.trim_start().get(..6).is_some_and(|it| it.eq_ignore_ascii_case("insert"));
    text.len() <= TEXT_BYTES_MAX
        || (is_insert && text.len() <= KEPT_INSERT_BYTES_MAX && text.contains('$'))
}

/// Does [`prepare`] for a parsed statement, whose declared types need no casts.
pub(crate) fn prepare_parsed<'a>(
    session: &'a Arc<Session>,
    statement: Statement,
    declared: &'a [Option<DataType>],
) -> BoxFuture<'a, Result<Prepared>> {
    let work = if is_planned(&statement) {
        let (own, declared) = (Arc::clone(session), declared.to_vec());
        let prepare = async move { prepare_for_client(&own, statement, &declared).await };
        run_inline_first(session.database().query_threads(), prepare).boxed()
    } else {
        caught(prepare_for_client(session, statement, declared)).boxed()
    };
    supervised(session, work).boxed()
}

async fn supervised(session: &Session, work: BoxFuture<'_, Result<Prepared>>) -> Result<Prepared> {
    match Preparation::begin(session) {
        Some(preparation) => preparation.run(work).await,
        None => work.await,
    }
}

/// Returns whether a description lasts as long as the statement context. That of a query of files
/// or with a pivot depends on rows.
fn is_described_by_catalog(session: &Session, statement: &Statement) -> bool {
    match statement {
        Statement::Query(query) => plan_cache::has_plan(session, query),
        Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) => {
            !any_relation(statement, &|name| session.relation_named(name).is_none())
        }
        _ => false,
    }
}

async fn prepare_text(
    session: &Arc<Session>,
    text: &str,
    declared: &[Option<DataType>],
    oids: &[u32],
) -> Result<Prepared> {
    let Some(mut statement) = parse_one(session, text)? else {
        return Ok(Prepared::default());
    };
    transaction::check_not_failed(session, &statement)?;
    confirm_catalog_for(session, &statement).await?;
    remove_void_arguments(&mut statement, oids);
    cast_beside_citext(session, &mut statement, oids).await?;
    let typed = with_declared_types(session, &statement, oids);
    if let Statement::Query(query) = &mut statement {
        cast_selected(query, oids);
    }
    let prepare = |statement| prepare_parsed(session, statement, declared);
    let prepared = if let Some(typed) = typed
        && let Ok(prepared) = prepare(typed).await
    {
        prepared
    } else {
        // A value of such a type is also taken wherever a string is wanted.
        match prepare(statement.clone()).await {
            Err(error) if error.names_unknown() && session.database().meta().refresh().await => {
                prepare(statement).await
            }
            other => other,
        }?
    };
    Ok(prepared)
}

/// Does [`prepare_statement`], and tells a client also the demanded types that no physical type shows.
async fn prepare_for_client(
    session: &Session,
    statement: Statement,
    declared: &[Option<DataType>],
) -> Result<Prepared> {
    let demands = find_demands(session, &statement, declared).await?;
    let mut prepared = prepare_statement_with(session, statement, declared, &demands).await?;
    prepared.oids.resize(prepared.parameters.len(), None);
    for ((oid, form), demand) in prepared.oids.iter_mut().zip(&prepared.parameters).zip(demands) {
        let Some(demand) = demand else { continue };
        let demanded = demand.described_oid(form);
        *oid = if demand.is_weak { oid.or(demanded) } else { demanded.or(*oid) };
    }
    Ok(prepared)
}

/// Finds out the parameters and columns of a parsed statement.
pub(crate) async fn prepare_statement(
    session: &Session,
    statement: Statement,
    declared: &[Option<DataType>],
) -> Result<Prepared> {
    let demands = find_demands(session, &statement, declared).await?;
    prepare_statement_with(session, statement, declared, &demands).await
}

async fn prepare_statement_with(
    session: &Session,
    statement: Statement,
    declared: &[Option<DataType>],
    demands: &[Option<Demand>],
) -> Result<Prepared> {
    let of_table = crate::views::write_of_table(session, &statement)?;
    let permit = write::privileges::permit_description(
        session,
        &statement,
        of_table.as_ref().unwrap_or(&statement),
    )?;
    let _loan = permit.enter(session);
    if let Some(of_table) = of_table {
        let prepared = Box::pin(prepare_statement(session, of_table, declared)).await?;
        return Ok(Prepared { statement: Some(Arc::new(statement)), ..prepared });
    }
    if let Some(delete) = crate::sealing::deletion::ViewDelete::try_from(session, &statement)? {
        let prepared = Box::pin(prepare_statement(session, delete.query(), declared)).await?;
        return Ok(Prepared { statement: Some(Arc::new(statement)), columns: None, ..prepared });
    }
    if let Statement::Declare(name, options, query, text) = &statement
        && has_parameters(query)
    {
        let prepared =
            Box::pin(prepare_statement(session, Statement::clone(query), declared)).await?;
        let query = prepared.statement.as_deref().cloned();
        let query = Box::new(query.ok_or_else(|| Error::internal("a query was expected"))?);
        let declare = Statement::Declare(name.clone(), *options, query, Arc::clone(text));
        return Ok(Prepared { statement: Some(Arc::new(declare)), columns: None, ..prepared });
    }
    Box::pin(weak_demands::prepare(session, statement, declared, demands)).await
}

/// Describes a statement whose undeclared parameters get the types that their places demand.
async fn prepare_as_demanded(
    session: &Session,
    statement: Statement,
    declared: &[Option<DataType>],
    demands: &[Option<Demand>],
) -> Result<Prepared> {
    let known = declared_or_demanded(declared, demands);
    match statement {
        Statement::Query(query) => {
            Box::pin(describe_query(session, query.into_inner(), known)).await
        }
        Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) => {
            let table = write::table_of(session, &statement)?;
            let prepared = match &statement {
                Statement::Insert(insert) if table.is_plain_series() => {
                    Box::pin(prepare_series_insert(session, &table, insert, declared, demands))
                        .await?
                }
                _ => {
                    let found = describe(&table, &statement, &known)?;
                    Box::pin(complete(session, found)).await?
                }
            };
            Ok(Prepared { statement: Some(Arc::new(statement)), ..prepared })
        }
        Statement::Explain(asked) if !matches!(asked.statement, Statement::Execute(..)) => {
            explain::writes::prepare(session, asked, declared).await
        }
        Statement::Routine(call) if matches!(*call, RoutineStatement::Call { .. }) => {
            Box::pin(crate::functions::prepare_call(session, *call, declared)).await
        }
        Statement::Compound(query) => crate::compound::prepare(session, query, &known).await,
        other => {
            let columns = match &other {
                Statement::TrySource(trial) => {
                    Some(Box::pin(crate::sources::trial::columns(session, trial)).await?)
                }
                _ => fixed_columns(session, &other)?,
            };
            Ok(Prepared { statement: Some(Arc::new(other)), columns, ..Prepared::default() })
        }
    }
}

/// Lets the analyzer infer the types of all parameters but the declared ones.
pub(crate) async fn describe_query(
    session: &Session,
    query: DfStatement,
    declared: Vec<Option<DataType>>,
) -> Result<Prepared> {
    let declared = &with_free_numerics(declared);
    let query = sql::tree::Tree::from(with_types(query, &without_decimals(declared)));
    let describe = session.describe(&query, declared);
    let Description { parameters, oids, columns } =
        plan_cache::description(session, &query, declared, describe).await?;
    let query = Statement::Query(query);
    let columns = explain::of_query(&query).map_or(columns, |(_, one)| one);
    Ok(Prepared {
        statement: Some(Arc::new(query)),
        source: None,
        parameters,
        columns: Some(columns),
        oids,
    })
}

/// The parameters of a series table's rows get the types of their columns, without a plan.
async fn prepare_series_insert(
    session: &Session,
    table: &Arc<TableSchema>,
    insert: &ast::Insert,
    declared: &[Option<DataType>],
    demands: &[Option<Demand>],
) -> Result<Prepared> {
    let mut parameters = insert_parameters(session, table, insert, declared, demands).await?;
    if insert.on.is_none() && insert.returning.is_none() {
        return Ok(Prepared { parameters, ..Prepared::default() });
    }
    let clauses = Statement::Insert(ast::Insert { source: None, ..insert.clone() }.into());
    let known = declared_or_demanded(declared, &find_demands(session, &clauses, declared).await?);
    let found = describe(table, &clauses, &known)?;
    let found = complete(session, found).await?;
    parameters.resize(parameters.len().max(found.parameters.len()), DataType::Utf8);
    for (known, found) in parameters.iter_mut().zip(found.parameters) {
        // A text is also what a parameter without a place is.
        if *known == DataType::Utf8 {
            *known = found;
        }
    }
    Ok(Prepared { parameters, columns: found.columns, ..Prepared::default() })
}

async fn insert_parameters(
    session: &Session,
    table: &Arc<TableSchema>,
    insert: &ast::Insert,
    declared: &[Option<DataType>],
    demands: &[Option<Demand>],
) -> Result<Vec<DataType>> {
    let target = write::bind::named_columns(session, table, insert)?;
    let mut types: Vec<Option<DataType>> = parameter_columns(insert, &target)
        .into_iter()
        .map(|column| column.map(|column| values::declared::field(column).data_type().clone()))
        .collect();
    types.resize(types.len().max(declared.len()).max(demands.len()), None);
    for (found, demand) in types.iter_mut().zip(demands) {
        *found = found.take().or_else(|| demand.and_then(Demand::form));
    }
    let has_numerics = target
        .columns
        .iter()
        .map(values::declared::field)
        .any(|column| values::pg_type::type_oid(&column) == values::pg_type::NUMERIC);
    for (found, declared) in types.iter_mut().zip(declared) {
        if has_numerics && *declared == Some(NUMERIC) {
            found.get_or_insert_with(free_form);
        }
        let is_number = [Some(DataType::Float64), Some(NUMERIC)].contains(declared);
        let keeps_digits = |found: &DataType| {
            found.is_integer()
                || is_free(found)
                || matches!(found, DataType::Utf8 | DataType::Decimal128(..))
        };
        let is_exact = declared == &Some(NUMERIC) && found.as_ref().is_some_and(keeps_digits);
        // A double has not all numbers without a sign.
        let fits = is_exact || (is_number && *found == Some(DataType::UInt64));
        if declared.is_some() && !fits {
            *found = if is_number { Some(DataType::Float64) } else { declared.clone() };
        }
    }
    if let Some(source) = insert.source.as_ref()
        && !matches!(source.body.as_ref(), ast::SetExpr::Values(_))
    {
        let query = ast::Statement::Query(source.clone());
        let query = DfStatement::Statement(Box::new(query));
        let declared = declared_or_demanded(declared, demands);
        return Ok(Box::pin(describe_query(session, query, declared)).await?.parameters);
    }
    Ok(types.into_iter().map(|found| found.unwrap_or(DataType::Utf8)).collect())
}

/// Returns the columns that parameters standing alone in VALUES are for, by parameter number.
fn parameter_columns<'a>(insert: &ast::Insert, target: &'a Target) -> Vec<Option<&'a Column>> {
    let mut columns: Vec<Option<&Column>> = Vec::new();
    let Some(source) = &insert.source else { return columns };
    let ast::SetExpr::Values(values) = source.body.as_ref() else { return columns };
    for (expression, column) in
        values.rows.iter().flat_map(|row| row.content.iter().zip(target.columns.iter()))
    {
        if let ast::Expr::Value(value) = expression
            && let ast::Value::Placeholder(name) = &value.value
            && let Some(number) = values::parameter::placeholder(name)
        {
            columns.resize(columns.len().max(number), None);
            columns[number - 1].get_or_insert(column);
        }
    }
    columns
}

/// Returns whether preparing a statement plans a query, which may take long: that is not done on the threads
/// of connections.
fn is_planned(statement: &Statement) -> bool {
    match statement {
        Statement::Insert(insert) => insert
            .source
            .as_ref()
            .is_some_and(|source| !matches!(source.body.as_ref(), ast::SetExpr::Values(_))),
        Statement::Query(_)
        | Statement::Delete(_)
        | Statement::Update(_)
        | Statement::Compound(_) => true,
        Statement::Declare(_, _, query, _) => has_parameters(query),
        _ => false,
    }
}

fn has_parameters(query: &Statement) -> bool {
    Places::find(query).parameters_count() > 0
}

/// Returns the columns of a statement that needs no planning.
fn fixed_columns(session: &Session, statement: &Statement) -> Result<Option<SchemaRef>> {
    Ok(match statement {
        Statement::CopyInto(copy) => copy_into::columns(copy)?,
        Statement::Nodes(sql::statement::NodeStatement::PromoteCluster(Promotion::Function)) => {
            Some(backups::standby::promoted_columns())
        }
        Statement::Backup(statement) => backups::columns(statement),
        Statement::Show(shown) => Some(show::schema(shown)),
        Statement::Explain(asked) => Some(explain::schema(asked)),
        other if other.generates_token() => Some(show::text_schema(&api_tokens::CREATED)),
        other => session.kept.columns(other)?,
    })
}
