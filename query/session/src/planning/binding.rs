//! Gives the functions, enums and sequences of a stored query their schemas, so that the search
//! path of its reader does not change what it means.

use catalog::pg_catalog::names;
use datafusion::sql::sqlparser::ast;
use sql::ast::{parts, quoted};
use sql::object_names::{Name, each_name};
use values::error::{Error, Result};
use values::named::ObjectNames;
use values::pg_type::REGCLASS;

use crate::state::Session;

/// Qualifies the names in a query, except those of its tables.
///
/// # Errors
/// 0A000 for a function with overloads in several schemas of the search path.
pub fn bind_names(session: &Session, query: &mut ast::Query) -> Result<()> {
    let objects = session.names();
    each_name(query, &|name| {
        match name {
            Name::Function(name) => bind_function(session, name)?,
            Name::Type(name) => {
                if let Ok(path @ [bare]) = parts(name).as_deref()
                    && let Some(database) = session.database_of_enum(path)
                {
                    *name = vec![quoted(&database.name), quoted(bare)].into();
                }
            }
            Name::Relation(text) => {
                if let Ok(Some(oid)) = objects.oid(REGCLASS, text)
                    && let Some((schema, name)) = objects.relation_name(oid)
                {
                    *text = format!("{}.{}", names::quoted(&schema), names::quoted(&name));
                }
            }
        }
        Ok(())
    })
}

/// Qualifies only the users' functions, as [`bind_names`] does.
pub fn bind_functions(session: &Session, node: &mut impl ast::VisitMut) -> Result<()> {
    each_name(node, &|name| match name {
        Name::Function(name) => bind_function(session, name),
        Name::Type(_) | Name::Relation(_) => Ok(()),
    })
}

fn bind_function(session: &Session, name: &mut ast::ObjectName) -> Result<()> {
    let path = parts(name)?;
    let found = session.routines_named(&path);
    let ([bare], Some((database, _))) = (path.as_slice(), found.first()) else { return Ok(()) };
    if analyzer::is_built_in(session.database().template(), bare) {
        return Ok(());
    }
    if found.iter().any(|(other, _)| other.id != database.id) {
        let what = format!("a stored call of {bare}, which several schemas overload,");
        return Err(Error::unsupported(what).hint("name its schema"));
    }
    *name = vec![quoted(&database.name), quoted(bare)].into();
    Ok(())
}
