//! CREATE, ALTER and DROP EXTENSION, but for TimescaleDB's.
//!
//! Their functions and types are built in. The tenant's list only tells clients of an extension, and
//! gives some built-in names their new meanings. Invariant: no stored definition changes its meaning.

use std::cell::Cell;
use std::sync::Arc;

use catalog::uses;
use catalog::uses::names::{self, NameKind};
use datafusion::sql::sqlparser::ast::{DataType, Ident, ObjectName};
use meta::{Command, Dependent, TenantChange};
use model::extension_type::ExtensionType;
use model::ordinary::ColumnType;
use model::sqlstate::{DEPENDENT_OBJECTS_STILL_EXIST, DUPLICATE_OBJECT, UNDEFINED_OBJECT};
use runtime::access::Need;
use session::Session;
use session::planning::binding::is_hidden_function;
use session::state::notice::Notice;
use sql::statement::ordinary::{
    ColumnAction, CreateTable, NewColumn, TableAction, WrittenType, is_series_geometry,
};
use sql::statement::routines::{ExtensionChange, INDEX_EXTENSIONS, Signature};
use values::error::{Error, Result};

use crate::ddl::skip;

/// An extension, and the one that it needs.
const REQUIRED: [(&str, &str); 2] = [("earthdistance", "cube"), ("postgis_topology", "postgis")];
/// The built-in functions to which an extension gives other results.
const REDEFINED: &[(&str, &[&str])] = &[
    ("postgis", &["st_geomfromtext", "st_geomfromwkb"]),
    (
        "timescaledb_toolkit",
        &[
            "approx_count_distinct",
            "asap_smooth",
            "candlestick_agg",
            "gauge_agg",
            "lttb",
            "state_agg",
            "stats_agg",
        ],
    ),
];

pub(crate) async fn change(session: &Arc<Session>, change: &ExtensionChange) -> Result<()> {
    let &ExtensionChange { ref name, is_created, may_skip, cascade } = change;
    if exists(session, name) == is_created {
        let (sqlstate, state) = if is_created {
            (DUPLICATE_OBJECT, "already exists")
        } else {
            (UNDEFINED_OBJECT, "does not exist")
        };
        if !may_skip {
            return Err(Error::new(sqlstate, format!("extension \"{name}\" {state}")));
        }
        skip(session, "extension", name, state, "");
        return Ok(());
    }
    if name == "plpgsql" {
        return Err(Error::unsupported("dropping plpgsql"));
    }
    session.check(Need::Extend)?;
    let only_indexes = INDEX_EXTENSIONS.contains(&name.as_str());
    let names: Vec<_> = companion(session, change)?.into_iter().chain([name.as_str()]).collect();
    names.iter().try_for_each(|name| check_meanings(session, name))?;
    if is_created && only_indexes {
        let text = format!("extension \"{name}\" adds nothing: all indexes are ordered ones");
        session.notice(Notice::plain(text));
    } else if !is_created && cascade {
        for function in functions_with_types(session, name) {
            crate::functions::drop_function(session, &function, "DROP ROUTINE", cascade).await?;
        }
    }
    let commands = names.into_iter().map(|name| Command::AlterTenant {
        tenant: session.identity().tenant,
        change: TenantChange::Extension(name.to_owned(), is_created),
    });
    session.submit_all(commands.collect()).await
}

pub(crate) fn update(session: &Session, name: &str) -> Result<()> {
    if !exists(session, name) {
        return Err(Error::new(UNDEFINED_OBJECT, format!("extension \"{name}\" does not exist")));
    }
    skip(session, "extension", name, "is updated with the server", "");
    Ok(())
}

/// Names the schema in the calls that tables and views make of a function of ours, before
/// a user's function takes its name.
pub(crate) async fn keep_calls(session: &Session, name: &str) -> Result<()> {
    let is_registered = analyzer::is_built_in(session.database().template(), name);
    let is_hidden =
        (is_registered || analyzer::is_analytic(name)) && !is_hidden_function(session, name);
    let (catalog, mut commands) = (session.catalog(), Vec::new());
    let definitions = catalog.definitions(session.identity().tenant);
    for dependent in definitions.filter(|one| is_hidden && matches!(one, Dependent::Relation(_))) {
        let qualified = |kind, path: &[String]| {
            let is_built_in = kind == NameKind::Function
                && (path == [name] || path == ["public", name])
                && uses::resolve(&catalog, dependent, kind, path).is_empty();
            is_built_in.then(|| vec![geography::SCHEMA.to_owned(), name.to_owned()])
        };
        commands.extend(uses::rewrite(&catalog, dependent, &|one| {
            names::renamed(&one.form, &one.text, &qualified)
        })?);
    }
    if commands.is_empty() { Ok(()) } else { session.submit_all(commands).await }
}

/// Returns a definition in which `geometry(shape)` is PostGIS' type, if the tenant has that extension.
pub(crate) fn in_table(session: &Session, create: &CreateTable) -> CreateTable {
    let mut create = create.clone();
    create.table.columns.iter_mut().for_each(|column| in_column(session, column));
    create
}

/// Does [`in_table`] for an action of ALTER TABLE.
pub(crate) fn in_action(session: &Session, action: &TableAction) -> TableAction {
    let mut action = action.clone();
    match &mut action {
        TableAction::AddColumn { column, .. } => in_column(session, column),
        TableAction::AlterColumn(_, ColumnAction::Type(to)) => {
            in_type(session, &mut to.written, &mut to.column_type)
        }
        _ => {}
    }
    action
}

fn in_column(session: &Session, column: &mut NewColumn) {
    if let Some(written) = &mut column.written {
        in_type(session, written, &mut column.column_type);
    }
}

/// `GEOMETRY(shape, 0)` stays the geometry of series tables, because dumps write such columns so.
fn in_type(session: &Session, written: &mut WrittenType, meant: &mut ColumnType) {
    if is_series_geometry(&written.sql)
        && exists(session, "postgis")
        && let DataType::Custom(name, arguments) = &mut written.sql
        && arguments.len() == 1
        && let Ok(ty) =
            values::extension_types::with_arguments(ExtensionType::Geometry(None), arguments)
    {
        *name = ObjectName::from(vec![Ident::new("public"), Ident::new(ty.name())]);
        (*meant, written.refusal) = (ColumnType::Extension(ty), None);
    }
}

fn exists(session: &Session, name: &str) -> bool {
    let catalog = session.catalog();
    let tenant = catalog.tenant_by_id(session.identity().tenant);
    name == "plpgsql"
        || tenant.is_some_and(|tenant| tenant.extensions.iter().any(|one| one == name))
}

/// Returns the extension that is created or dropped with another. Creating it needs no CASCADE.
fn companion(session: &Session, change: &ExtensionChange) -> Result<Option<&'static str>> {
    for (dependent, needed) in REQUIRED {
        if change.is_created && change.name == dependent && !exists(session, needed) {
            return Ok(Some(needed));
        }
        if !change.is_created && change.name == needed && exists(session, dependent) {
            let message =
                format!("cannot drop extension {needed} because {dependent} depends on it");
            let refusal = Error::new(DEPENDENT_OBJECTS_STILL_EXIST, message).hint("add CASCADE");
            return if change.cascade { Ok(Some(dependent)) } else { Err(refusal) };
        }
    }
    Ok(None)
}

/// Refuses to create or drop an extension while a definition calls a function that it redefines.
fn check_meanings(session: &Session, extension: &str) -> Result<()> {
    let Some((_, functions)) = REDEFINED.iter().find(|(name, _)| *name == extension) else {
        return Ok(());
    };
    let catalog = session.catalog();
    for stored in catalog.definitions(session.identity().tenant).flat_map(|one| catalog.texts(one))
    {
        let called = Cell::new(None);
        let read = names::renamed(&stored.form, &stored.text, &|kind, path| {
            let last = path.last().filter(|_| kind == NameKind::Function)?;
            called.set(Some(functions.iter().find(|name| *name == last)?));
            None
        });
        if let (Ok(_), Some(function)) = (read, called.get()) {
            let message = format!(
                "extension \"{extension}\" changes the result of {function}, which a definition calls"
            );
            return Err(Error::new(DEPENDENT_OBJECTS_STILL_EXIST, message)
                .detail(format!("{:.200}", stored.text))
                .hint("drop that definition first, and create it again afterwards"));
        }
    }
    Ok(())
}

/// Returns the users' functions that take or return a type of an extension.
fn functions_with_types(session: &Session, extension: &str) -> Vec<Signature> {
    let (catalog, mut found) = (session.catalog(), Vec::new());
    for database in catalog.databases(session.identity().tenant) {
        let is_its = |written: &String| {
            let name = written.trim_matches(['"', '[', ']']);
            let has_namesake = |one: &Arc<meta::Database>| {
                one.enums.iter().any(|own| own.name == name)
                    || catalog.relation(one.id, name).is_some()
            };
            ExtensionType::named(name).is_some_and(|ty| ty.extension() == extension)
                && !catalog.databases(database.tenant).any(has_namesake)
        };
        for routine in &database.routines {
            if is_its(&routine.returns)
                || routine.arguments.iter().any(|one| is_its(&one.type_name))
            {
                let name = vec![database.name.clone(), routine.name.clone()];
                let inputs = routine.inputs().map(|input| input.type_name.clone()).collect();
                found.push(Signature { name, inputs: Some(inputs) });
            }
        }
    }
    found
}
