//! PREPARE, EXECUTE and DEALLOCATE.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, IntervalUnit};
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use sql::ast::{cast_to, select_values};
use sql::ast::{element_type, literal_text};
use sql::statement::Statement;
use values::error::{Error, Result};
use values::moment::{self, wide_form};
use values::types::sql_type;

use crate::output::Output;
use crate::parameters::parameter_of_text;
use crate::parsing::parse_one;
use crate::prepare;
use session::Session;
use session::planning;
use session::state::prepared::{Prepared, PreparedBy, taken};
use session::write::points::WriteContext;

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
    crate::text_parameters::cast_compared(session, &mut statement, types);
    // A `citext` gets the type of its place, because as a text it would make the case count.
    let is_citext = |ty: &ast::DataType| {
        let ast::DataType::Custom(name, _) = ty else { return false };
        sql::ast::parts(name).is_ok_and(|path| path.last().is_some_and(|own| own == "citext"))
    };
    let declared = types.iter().map(|ty| (!is_citext(ty)).then(|| arrow_type(ty)).transpose());
    let declared = declared.collect::<Result<Vec<_>>>()?;
    let prepared = prepare::prepare_statement(session, statement, &declared).await?;
    Ok(planning::integers::described(prepared))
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
    let arguments: Vec<_> = arguments.iter().zip(&prepared.parameters).map(typed).collect();
    let mut rows = planning::query(session, &select_values(&arguments), &[]).await?;
    let batch = rows.next().await.ok_or_else(|| Error::internal("a row was expected"))??;
    let intake = WriteContext::of(session);
    let value = |(array, wanted): (&Arc<dyn datafusion::arrow::array::Array>, &DataType)| {
        if matches!(wanted, DataType::Timestamp(..)) {
            let value = ScalarValue::try_from_array(array, 0)?;
            return match timestamp(&value, wanted, &intake) {
                Err(_) if intake.zone.is_strict() => timestamp(&value, &wide_form(wanted), &intake),
                other => other,
            };
        }
        let array = values::numeric::arrays::by_arrow(array, wanted)?;
        Ok(ScalarValue::try_from_array(&array, 0)?)
    };
    let params = batch.columns().iter().zip(&prepared.parameters).map(value);
    Ok((statement, params.collect::<Result<_>>()?))
}

/// Casts the text of an array, of which Arrow would make one element, and that of an interval.
fn typed((argument, wanted): (&ast::Expr, &DataType)) -> ast::Expr {
    match wanted {
        DataType::List(item) if literal_text(argument).is_some() => {
            let item = sql_type(item.data_type()).unwrap_or(ast::DataType::Text);
            let of = ast::ArrayElemTypeDef::SquareBracket(Box::new(item), None);
            cast_to(argument.clone(), ast::DataType::Array(of))
        }
        DataType::Interval(_) if literal_text(argument).is_some() => {
            cast_to(argument.clone(), ast::DataType::Interval { fields: None, precision: None })
        }
        _ => argument.clone(),
    }
}

/// Returns the Arrow type of a parameter's declared type.
fn arrow_type(sql_type: &ast::DataType) -> Result<DataType> {
    use ast::DataType as Sql;
    if let Sql::Array(of) = sql_type
        && let Some(element) = element_type(of)
    {
        return Ok(DataType::new_list(arrow_type(element)?, true));
    }
    Ok(match sql_type {
        Sql::SmallInt(_) | Sql::Int2(_) => DataType::Int16,
        Sql::Int(_) | Sql::Integer(_) | Sql::Int4(_) => DataType::Int32,
        Sql::BigInt(_) | Sql::Int8(_) => DataType::Int64,
        Sql::Real | Sql::Float4 => DataType::Float32,
        Sql::Double(_)
        | Sql::DoublePrecision
        | Sql::Float8
        | Sql::Float(ast::ExactNumberInfo::None) => DataType::Float64,
        Sql::Boolean | Sql::Bool => DataType::Boolean,
        Sql::Text
        | Sql::Varchar(_)
        | Sql::String(_)
        | Sql::CharacterVarying(_)
        | Sql::Character(_) => DataType::Utf8,
        Sql::Uuid | Sql::JSON | Sql::JSONB => DataType::Utf8,
        Sql::Regclass => DataType::Int32,
        Sql::Custom(name, arguments) if arguments.is_empty() => {
            match sql::ast::parts(name)?.pop().unwrap_or_default().as_str() {
                "aclitem" | "bpchar" | "char" | "cidr" | "inet" | "macaddr" | "name" | "pg_lsn"
                | "pg_node_tree" => DataType::Utf8,
                own if model::extension_type::ExtensionType::named(own).is_some() => DataType::Utf8,
                object if expressions::functions::objects::cast_function(object).is_some() => {
                    DataType::Int32
                }
                other => return Err(Error::unsupported(format!("parameter of type {other}"))),
            }
        }
        Sql::Date => DataType::Date32,
        Sql::Interval { .. } => DataType::Interval(IntervalUnit::MonthDayNano),
        Sql::Timestamp(..) => model::schema::time_type(),
        other => return Err(Error::unsupported(format!("parameter of type {other}"))),
    })
}

/// Makes an argument an instant, or a wall time: what has no zone is meant in the session's.
fn timestamp(value: &ScalarValue, wanted: &DataType, intake: &WriteContext) -> Result<ScalarValue> {
    match value.data_type() {
        _ if value.is_null() => Ok(ScalarValue::try_new_null(wanted)?),
        DataType::Timestamp(..) | DataType::Date32 => Ok(ScalarValue::try_from_array(
            &moment::convert(&value.to_array()?, wanted, &intake.zone)?,
            0,
        )?),
        _ => parameter_of_text(&value.to_string(), wanted, &intake.zone, intake.now_ns),
    }
}
