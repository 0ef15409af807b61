//! Gives the functions, enums and sequences of a stored query their schemas, so that the search
//! path of its reader does not change what it means.

use catalog::pg_catalog::names;
use datafusion::sql::sqlparser::ast;
use model::DatabaseId;
use model::ordinary::ColumnType;
use model::sqlstate::UNDEFINED_OBJECT;
use model::user_type::UserType;
use sql::ast::{parts, quoted};
use sql::object_names::{Name, each_name};
use sql::statement::ordinary::{ColumnAction, Ddl, TableAction, enum_of_other_schema};
use sql::visit::SyntaxNode;
use values::error::{Error, Result};
use values::named::ObjectNames;
use values::pg_type::REGCLASS;

use crate::state::Session;

/// Qualifies the names in a query, except those of its tables.
///
/// # Errors
/// 0A000 for a function with overloads in several schemas of the search path.
pub fn bind_names(session: &Session, query: &mut ast::Query) -> Result<()> {
    each_name(query, &|name| {
        match name {
            Name::Function(name) => bind_function(session, name)?,
            Name::Type(name) => bind_type(session, name, |_| true),
            Name::Relation(text) => bind_relation(session, text),
        }
        Ok(())
    })
}

/// Qualifies all names in the RETURN body of a function, and marks it for [`catalog::uses::bodies`].
/// A name that cannot be bound gets a warning instead of an error, because 0.4.0 accepts it.
///
/// # Errors
/// 42601 if the body is no query.
pub fn bind_body(session: &Session, body: &str) -> Result<String> {
    let mut query = catalog::uses::names::query_of(&meta::TextForm::Query, body)?;
    let warn = |name: &ast::ObjectName| {
        session.warn_once(format!(
            "{name} is looked up at each call of the function: name its schema"
        ));
    };
    let has_names = std::cell::Cell::new(false);
    sql::relations::each_table(&mut query, |path, factor| {
        has_names.set(true);
        if let ([bare], ast::TableFactor::Table { name, .. }) = (path, factor) {
            let schemas = [session.locate(path)?.0, sql::parser::PG_CATALOG.to_owned()];
            match schemas.iter().find(|schema| session.has_relation(schema, bare)) {
                Some(schema) => *name = vec![quoted(schema), quoted(bare)].into(),
                None => warn(name),
            }
        }
        Ok(())
    })?;
    each_name(&mut query, &|name| {
        has_names.set(true);
        match name {
            Name::Function(name) => bind_function(session, name).unwrap_or_else(|_| warn(name)),
            Name::Type(name) => bind_type(session, name, |_| true),
            Name::Relation(text) => bind_relation(session, text),
        }
        Ok(())
    })?;
    if !has_names.get() {
        return Ok(body.to_owned());
    }
    Ok(sql::marks::marked(&sql::written::written(&query)?))
}

/// Qualifies only the users' functions, domains and composite types, as [`bind_names`] does.
pub fn bind_functions(session: &Session, node: &mut impl SyntaxNode) -> Result<()> {
    each_name(node, &|name| match name {
        Name::Function(name) => bind_function(session, name),
        Name::Type(name) => {
            bind_type(session, name, |own| own.body.is_some());
            Ok(())
        }
        Name::Relation(_) => Ok(()),
    })
}

/// Does [`bind_functions`] for a default, and qualifies its sequences.
pub fn bind_default(session: &Session, default: &mut ast::Expr) -> Result<()> {
    bind_functions(session, default)?;
    each_name(default, &|name| {
        if let Name::Relation(text) = name {
            bind_relation(session, text);
        }
        Ok(())
    })
}

/// Refuses a column of an enum that its written schema lacks. A temporary table refuses one of
/// another schema than the session's, because it would get a namesake.
pub fn check_enums(session: &Session, ddl: &Ddl, database: DatabaseId) -> Result<()> {
    let check = |schema: &Option<String>, column_type: &ColumnType| {
        let (Some(schema), Some(own)) = (schema, column_type.enum_type()) else { return Ok(()) };
        let name = [schema.clone(), own.name.clone()];
        // Temporary tables borrow the enums of the session's database.
        let is_borrowed = database == DatabaseId::TEMPORARY && *schema == session.database_name();
        match session.database_of_enum(&name) {
            Some(found)
                if database != DatabaseId::TEMPORARY || found.id == database || is_borrowed =>
            {
                Ok(())
            }
            Some(_) => Err(enum_of_other_schema(&own.name)),
            None if model::extension_type::ExtensionType::named(&own.name).is_some() => Ok(()),
            None => Err(Error::new(
                UNDEFINED_OBJECT,
                format!("type \"{}\" does not exist", name.join(".")),
            )),
        }
    };
    match ddl {
        Ddl::CreateTable(table) | Ddl::CreateHypertable(table, _) => {
            table.columns.iter().try_for_each(|one| check(&one.type_schema, &one.column_type))
        }
        Ddl::AlterTable { action: TableAction::AddColumn { column, .. }, .. } => {
            check(&column.type_schema, &column.column_type)
        }
        Ddl::AlterTable { action: TableAction::AlterColumn(_, ColumnAction::Type(to)), .. } => {
            check(&to.type_schema, &to.column_type)
        }
        _ => Ok(()),
    }
}

/// Returns whether a bare name means a built-in function, whatever functions users have.
pub fn is_hidden_function(session: &Session, name: &str) -> bool {
    analyzer::is_built_in(session.database().template(), name) && !yields_to_users(session, name)
}

/// Returns whether a call tries a user's function before any built-in one of its name.
pub fn prefers_routine(session: &Session, name: &[String]) -> bool {
    name.last().is_some_and(|own| yields_to_users(session, own))
        && !session.routines_named(name).is_empty()
}

/// In the dump of an old release, each built-in function hides those of users.
fn yields_to_users(session: &Session, name: &str) -> bool {
    analyzer::yields_to_users(name) && !session.restores_old_dump()
}

fn bind_function(session: &Session, name: &mut ast::ObjectName) -> Result<()> {
    let path = parts(name)?;
    let found = session.routines_named(&path);
    let ([bare], Some((database, _))) = (path.as_slice(), found.first()) else { return Ok(()) };
    if is_hidden_function(session, bare) {
        return Ok(());
    }
    if found.iter().any(|(other, _)| other.id != database.id) {
        let what = format!("a stored call of {bare}, which several schemas overload,");
        return Err(Error::unsupported(what).hint("name its schema"));
    }
    *name = vec![quoted(&database.name), quoted(bare)].into();
    Ok(())
}

fn bind_type(session: &Session, name: &mut ast::ObjectName, is_bound: fn(&UserType) -> bool) {
    if let Ok(path @ [bare]) = parts(name).as_deref()
        && let Some(database) = session.database_of_enum(path)
        && database.enums.iter().any(|one| one.name == *bare && is_bound(one))
    {
        *name = vec![quoted(&database.name), quoted(bare)].into();
    }
}

fn bind_relation(session: &Session, text: &mut String) {
    if let Some((schema, name)) = relation_of(session, text) {
        *text = format!("{}.{}", names::quoted(&schema), names::quoted(&name));
    }
}

/// Returns the schema and the name of the relation that a `regclass` literal means.
fn relation_of(session: &Session, text: &str) -> Option<(String, String)> {
    let objects = session.names();
    objects.relation_name(objects.oid(REGCLASS, text).ok()??)
}
