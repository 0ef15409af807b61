//! PREPARE, EXECUTE and DEALLOCATE.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use sql::ast::literal_text;
use sql::ast::{cast_to, select_values};
use sql::statement::Statement;
use values::error::{Error, Result};
use values::pg_type as pg;
use values::types::with_element_type;
use values::wire_type::{Codec, WireType};

use crate::output::Output;
use crate::parameters::declared::{cast_beside_citext, with_declared_types};
use crate::parameters::input::{parameter_of_value, parameter_zone};
use crate::parsing::parse_one;
use crate::prepare;
use session::Session;
use session::planning;
use session::state::prepared::{Prepared, PreparedBy, taken};

/// Keeps a statement under a name.
pub(crate) async fn prepare(
    session: &Session,
    name: &str,
    types: &[ast::DataType],
    statement: &Statement,
    text: &Arc<str>,
) -> Result<Output> {
    if session.kept.prepared.lock().contains_key(name) {
        return Err(taken(name));
    }
    let prepared = describe(session, types, statement.clone()).await?;
    session.keep_prepared(name, prepared, PreparedBy::Sql(Arc::clone(text)))?;
    Ok(Output::Done("PREPARE"))
}

async fn describe(
    session: &Session,
    types: &[ast::DataType],
    mut statement: Statement,
) -> Result<Prepared> {
    let types = resolve_types(session, types).await?;
    let declared: Vec<_> = types.iter().map(declared_form).collect();
    let oids: Vec<_> = types.iter().map(|ty| ty.oid.cast_unsigned()).collect();
    cast_beside_citext(session, &mut statement, &oids).await?;
    let prepare = |statement| Box::pin(prepare::prepare_statement(session, statement, &declared));
    if let Some(typed) = with_declared_types(session, &statement, &oids)
        && let Ok(prepared) = prepare(typed).await
    {
        return Ok(prepared);
    }
    prepare(statement).await
}

/// Finds the types that PREPARE names, as a cast does.
async fn resolve_types(session: &Session, types: &[ast::DataType]) -> Result<Vec<WireType>> {
    if types.is_empty() {
        return Ok(Vec::new());
    }
    let null = |ty: &ast::DataType| cast_to(ast::Expr::value(ast::Value::Null), ty.clone());
    let Statement::Query(query) = select_values(&Vec::from_iter(types.iter().map(null))) else {
        return Err(Error::internal("a query was expected"));
    };
    let columns = session.describe(&query, &[]).await?.columns;
    Ok(columns.fields().iter().map(|column| session.wire_type(column)).collect())
}

/// Returns the physical type of a parameter of PREPARE; `None` if its place decides.
fn declared_form(ty: &WireType) -> Option<DataType> {
    let element = match ty.element() {
        // As a text it would make the case count.
        WireType { oid: pg::CITEXT, .. } if !ty.is_array() => return None,
        WireType { codec: Codec::Oid, .. } => DataType::Int32,
        user_type if user_type.name().is_none() => return None,
        other => other.declared_form().unwrap_or(DataType::Utf8),
    };
    Some(with_element_type(&ty.widest_form(), element))
}

/// Returns a kept statement with its tree, which is made again if only its text was kept. Its parameters and columns
/// stay those that the client was told.
///
/// # Errors
/// What is wrong with its names by now.
pub fn with_tree(
    session: &Arc<Session>,
    kept: Arc<Prepared>,
) -> BoxFuture<'_, Result<Arc<Prepared>>> {
    Box::pin(async move {
        let again = match kept.source.as_deref() {
            None => return Ok(kept),
            Some(PreparedBy::Protocol { text, declared, oids }) => {
                prepare::prepare(session, text, declared, oids).await?
            }
            Some(PreparedBy::Sql(text)) => {
                let Some(Statement::Prepare(_, types, statement, _)) = parse_one(session, text)?
                else {
                    return Err(Error::internal("the text of PREPARE has another statement"));
                };
                describe(session, &types, *statement).boxed().await?
            }
        };
        Ok(Arc::new(Prepared {
            statement: again.statement,
            source: None,
            ..Prepared::clone(&kept)
        }))
    })
}

/// Forgets a statement, or all.
pub(crate) fn deallocate(session: &Session, name: Option<&str>) -> Result<Output> {
    session.deallocate(name)?;
    Ok(Output::Done(if name.is_some() { "DEALLOCATE" } else { "DEALLOCATE ALL" }))
}

/// Returns a kept statement, and its arguments.
pub(crate) async fn to_execute(
    session: &Arc<Session>,
    name: &str,
    arguments: &[ast::Expr],
) -> Result<(Arc<Statement>, Vec<ScalarValue>)> {
    let prepared = with_tree(session, session.kept.prepared(name)?).await?;
    if arguments.len() != prepared.parameters.len() {
        let (given, wanted) = (arguments.len(), prepared.parameters.len());
        let message = format!("wrong number of parameters for prepared statement \"{name}\"");
        let hint = format!("expected {wanted} parameters but got {given}");
        return Err(Error::new("42601", message).hint(hint));
    }
    let statement = prepared.statement.as_ref().map(Arc::clone);
    let statement = statement.ok_or_else(|| Error::internal("an empty statement was kept"))?;
    if arguments.is_empty() {
        return Ok((statement, Vec::new()));
    }
    let pairs = arguments.iter().zip(prepared.parameter_oids());
    let arguments: Vec<_> = pairs.map(|(argument, oid)| typed(argument, oid)).collect();
    let mut rows = planning::query(session, &select_values(&arguments), &[]).await?;
    let batch = rows.next().await.ok_or_else(|| Error::internal("a row was expected"))??;
    let (zone, now_ns) = (parameter_zone(session, Some(&*statement)), session.now_ns());
    let pairs = batch.columns().iter().zip(&prepared.parameters);
    let params = pairs.map(|(value, wanted)| parameter_of_value(value, wanted, &zone, now_ns));
    Ok((statement, params.collect::<Result<_>>()?))
}

/// Casts an argument to the type of its parameter, where it would be read otherwise by itself.
fn typed(argument: &ast::Expr, oid: i32) -> ast::Expr {
    let numeric = || ast::DataType::Numeric(ast::ExactNumberInfo::None);
    let ty = match (oid, literal_text(argument)) {
        (pg::INTERVAL, Some(_)) => ast::DataType::Interval { fields: None, precision: None },
        (pg::NUMERIC, None) => numeric(),
        (pg::NUMERIC_ARRAY, None) => sql::ast::array_type(numeric()),
        _ => return argument.clone(),
    };
    cast_to(argument.clone(), ty)
}
