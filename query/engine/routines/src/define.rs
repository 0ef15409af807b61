//! Checks CREATE FUNCTION and DROP FUNCTION, and returns their commands.

use std::sync::Arc;

use catalog::routines::{Callee, signature_type};
use datafusion::sql::sqlparser::ast::{self, Expr};
use meta::{Command, Database};
use model::routine::{Argument, Language, Mode, RECORD, Routine, TRIGGER};
use model::{DatabaseId, sqlstate};
use runtime::access::Need;
use session::state::notice::Notice;
use session::{Session, planning};
use sql::ast::{cast_to, select_values};
use sql::statement::routines::{Signature, is_polymorphic, read_type};
use values::error::{Error, Result};

use crate::compiled::Body;
use crate::conditions::{DUPLICATE_FUNCTION, INVALID_FUNCTION_DEFINITION};

/// Returns the command that creates or replaces a function.
pub async fn create(
    session: &Arc<Session>,
    name: &[String],
    new: &Routine,
    may_replace: bool,
) -> Result<Command> {
    let database = session.schema(&session.split_table(name)?.0)?;
    session.check(Need::Create(database.id))?;
    let invalid = |message: &str| Err(Error::new(INVALID_FUNCTION_DEFINITION, message));
    if new.returns == TRIGGER && (new.language == Language::Sql || !new.arguments.is_empty()) {
        return invalid("a trigger function is written in PL/pgSQL, and has no arguments");
    }
    if new.returns == RECORD && new.outputs().next().is_none() {
        return Err(
            Error::unsupported("RETURNS record without OUT arguments").hint("use RETURNS TABLE")
        );
    }
    let field_count = signature_type(&session.catalog(), database.id, &new.returns)
        .and_then(|(_, one)| Some(one.fields()?.len()));
    if field_count == Some(1) && !new.returns.ends_with("[]") {
        return Err(Error::unsupported("a result of a composite type with one field")
            .hint("use RETURNS TABLE"));
    }
    let mut new = new.clone();
    check_options(session, &database, &mut new)?;
    if is_polymorphic(&new.returns) && !new.inputs().any(|one| is_polymorphic(&one.type_name)) {
        return invalid("a polymorphic result needs a polymorphic input");
    }
    // Old releases took subqueries there. Only a call that needs such a default fails.
    if !session.restores_old_dump() {
        for default in new.arguments.iter().filter_map(|one| one.default.as_ref()) {
            sql::statement::routines::check_default(&sql::written::read_expression(default)?)?;
        }
    }
    Body::parse(session, &new)?;
    check_types(session, &database, &new).await?;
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
        session.check(owning(&database, old))?;
        new.comment.clone_from(&old.comment);
        if old.is_procedure != new.is_procedure {
            return Err(Error::new(
                sqlstate::WRONG_OBJECT_TYPE,
                format!("\"{}\" is a {}", old.name, old.kind()),
            ));
        }
        if (&old.returns, old.returns_set) != (&new.returns, new.returns_set)
            || !old.outputs().eq(new.outputs())
        {
            return invalid("cannot change return type of existing function");
        }
    }
    warn_if_hidden(session, &database, &new);
    Ok(Command::DefineRoutine {
        database: database.id,
        old: old.cloned().map(Box::new),
        new: Some(Box::new(new)),
    })
}

/// Refuses a domain or a composite type in a new signature, if calls would take another of its name.
pub fn check_namesakes(
    session: &Session,
    name: &[String],
    new: &Routine,
    dotted_names: &[[String; 2]],
) -> Result<()> {
    let (catalog, database) = (session.catalog(), session.schema(&session.split_table(name)?.0)?);
    for type_name in new.arguments.iter().map(|one| &one.type_name).chain([&new.returns]) {
        let Ok(ast::DataType::Custom(bare, _)) = read_type(type_name.trim_end_matches("[]")) else {
            continue;
        };
        let bare = sql::ast::parts(&bare)?;
        let mut written = Vec::from_iter(
            dotted_names.iter().map(|path| &path[..]).filter(|path| path.ends_with(&bare)),
        );
        if written.is_empty() {
            written.push(&bare);
        }
        let taken = signature_type(&catalog, database.id, type_name).map(|(home, _)| home.id);
        for meant in written.into_iter().filter_map(|path| session.database_of_enum(path)) {
            let has_body =
                meant.enums.iter().any(|one| bare.contains(&one.name) && one.body.is_some());
            if has_body && taken != Some(meant.id) && database.id != DatabaseId::TEMPORARY {
                let what = format!(
                    "type {type_name}, which several schemas have, in a function outside of \"{}\"",
                    meant.name
                );
                return Err(
                    Error::unsupported(what).hint("create the function there, or rename a type")
                );
            }
        }
    }
    Ok(())
}

/// Refuses an argument of an unknown type.
async fn check_types(session: &Arc<Session>, database: &Database, new: &Routine) -> Result<()> {
    // A dump may create a function before the table whose rows it takes.
    if session.is_restoring() {
        return Ok(());
    }
    let Callee { routine: new, row_types: rows, .. } =
        Callee::of(&session.catalog(), database.id, new);
    let is_row = |one: &Argument| one.mode == Mode::In && rows.contains_key(&one.type_name);
    let checked =
        new.arguments.iter().filter(|one| !is_polymorphic(&one.type_name) && !is_row(one));
    let nulls =
        checked.map(|one| Ok(cast_to(Expr::value(ast::Value::Null), read_type(&one.type_name)?)));
    let nulls = nulls.collect::<Result<Vec<_>>>()?;
    if !nulls.is_empty() {
        planning::physical_plan(session, &select_values(&nulls), Vec::new()).await?;
    }
    Ok(())
}

/// Warns if only a call with its schema reaches a function.
pub fn warn_if_hidden(session: &Session, database: &Database, new: &Routine) {
    if planning::binding::is_hidden_function(session, &new.name) && !new.is_procedure {
        let message = format!(
            "the built-in function {0} comes first: call this one as {1}.{0}",
            new.name, database.name
        );
        session.notice(Notice::warning(sqlstate::WARNING, message));
    }
}

/// Checks SECURITY DEFINER and SET, and spells the settings as they are stored.
pub fn check_options(session: &Session, database: &Database, routine: &mut Routine) -> Result<()> {
    if routine.is_security_definer && database.id == DatabaseId::TEMPORARY {
        return Err(no_owner());
    }
    for (name, value) in &mut routine.settings {
        let (key, stored) = session.settings.lock().storable(name, Some(value))?;
        if key == "role" {
            return Err(Error::unsupported("SET role in a function").hint("use SECURITY DEFINER"));
        }
        (*name, *value) = (key, stored.unwrap_or_default());
    }
    Ok(())
}

pub(crate) fn no_owner() -> Error {
    Error::unsupported("SECURITY DEFINER for a function without an owner")
        .hint("temporary functions have none: create it in a schema")
}

fn owning(database: &Database, routine: &Routine) -> Need {
    Need::Own(database.id, meta::Securable::Function(database.id, routine.number))
}

/// Finds a function that the user may change.
pub fn find(session: &Session, signature: &Signature) -> Result<(Arc<Database>, Routine)> {
    let (database, routine) = named(session, signature)?;
    session.check(owning(&database, &routine)).map(|()| (database, routine))
}

/// Finds a function that the user may drop.
pub fn droppable(session: &Session, signature: &Signature) -> Result<(Arc<Database>, Routine)> {
    let (database, routine) = named(session, signature)?;
    session.check_drop(owning(&database, &routine), database.id).map(|()| (database, routine))
}

/// Finds a function.
pub fn named(session: &Session, signature: &Signature) -> Result<(Arc<Database>, Routine)> {
    let (mut found, name) = (session.routines_named(&signature.name), signature.name.join("."));
    found.retain(|(_, one)| {
        signature.inputs.as_ref().is_none_or(|types| *types == one.input_types())
    });
    if found.is_empty() {
        // An unknown schema has an error of its own.
        session.schema(&session.locate(&signature.name)?.0)?;
    }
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
