//! Checks CREATE FUNCTION and DROP FUNCTION, and returns their commands.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{self, Expr};
use meta::{Command, Database};
use model::routine::{Argument, Language, RECORD, Routine, TRIGGER};
use model::sqlstate;
use runtime::access::{Need, Object};
use session::state::notice::Notice;
use session::{Session, planning};
use sql::ast::{cast_to, select_values};
use sql::statement::routines::{Signature, read_type};
use values::error::{Error, Result};

use crate::conditions::{DUPLICATE_FUNCTION, INVALID_FUNCTION_DEFINITION};
use crate::invoke::Body;

/// Returns the command that creates or replaces a function.
pub async fn create(
    session: &Arc<Session>,
    name: &[String],
    new: &Routine,
    may_replace: bool,
) -> Result<Command> {
    let database = session.schema(&session.split_table(name)?.0)?;
    session.check(Need::Define(Object::database(database.id)))?;
    let invalid = |message: &str| Err(Error::new(INVALID_FUNCTION_DEFINITION, message));
    if new.returns == TRIGGER && (new.language == Language::Sql || !new.arguments.is_empty()) {
        return invalid("a trigger function is written in PL/pgSQL, and has no arguments");
    }
    if new.returns == RECORD && new.outputs().next().is_none() {
        return Err(
            Error::unsupported("RETURNS record without OUT arguments").hint("use RETURNS TABLE")
        );
    }
    Body::of(session, new)?;
    let null =
        |one: &Argument| Ok(cast_to(Expr::value(ast::Value::Null), read_type(&one.type_name)?));
    let nulls = new.arguments.iter().map(null).collect::<Result<Vec<_>>>()?;
    if !nulls.is_empty() {
        planning::physical_plan(session, &select_values(&nulls), Vec::new()).await?;
    }
    let old = database
        .routines
        .iter()
        .find(|one| one.name == new.name && one.input_types() == new.input_types());
    if let Some(old) = old {
        if !may_replace {
            return Err(Error::new(
                DUPLICATE_FUNCTION,
                format!("function \"{}\" already exists with same argument types", new.name),
            ));
        }
        if (&old.returns, old.returns_set) != (&new.returns, new.returns_set)
            || !old.outputs().eq(new.outputs())
        {
            return invalid("cannot change return type of existing function");
        }
    }
    if typing::has_function(&new.name)
        || session.database().template().scalar_functions().contains_key(&new.name)
    {
        let message = format!(
            "the built-in function {0} comes first: call this one as {1}.{0}",
            new.name, database.name
        );
        session.notice(Notice::warning(sqlstate::WARNING, message));
    }
    Ok(Command::DefineRoutine {
        database: database.id,
        old: old.cloned().map(Box::new),
        new: Some(Box::new(new.clone())),
    })
}

/// Finds a function that the user may change.
pub fn find(session: &Session, signature: &Signature) -> Result<(Arc<Database>, Routine)> {
    let (mut found, name) = (session.routines_named(&signature.name), signature.name.join("."));
    found.retain(|(_, one)| {
        signature.inputs.as_ref().is_none_or(|types| *types == one.input_types())
    });
    let database = match found.first() {
        Some((database, _)) => database.id,
        None => session.schema(&session.locate(&signature.name)?.0)?.id,
    };
    session.check(Need::Define(Object::database(database)))?;
    match <[_; 1]>::try_from(found) {
        Ok([only]) => Ok(only),
        Err(none) if none.is_empty() => {
            Err(Error::new(sqlstate::UNDEFINED_FUNCTION, format!("function {name} does not exist")))
        }
        Err(_) => Err(Error::new(
            sqlstate::AMBIGUOUS_FUNCTION,
            format!("function name \"{name}\" is not unique"),
        )
        .hint("list the types of its arguments")),
    }
}
