//! CREATE TYPE, ALTER TYPE and DROP TYPE, and the statements that create the types of a database again.

use std::ops::ControlFlow;

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::{self, Expr};
use meta::{Command, Database, Formats};
use sql::statement::Statement;
use sql::statement::definition::EnumAction;
use sql::statement::routines::read_type;
use sql::visit::SyntaxNode;
use sql::written::read_expression;
use values::error::{Error, Result};
use values::quoting::{self, dotted};

use crate::ddl::ordinary::has_ordinary_tables;
use crate::ddl::{dependents, skip};
use crate::nodes::require_formats;
use crate::output::Output;
use catalog::pg_catalog::exported::exported;
use catalog::pg_catalog::types;
use runtime::access::{Need, Object};
use session::Session;
use session::planning::uses::Used;

pub(super) async fn define(
    session: &Session,
    names: &[Vec<String>],
    action: &EnumAction,
) -> Result<Output> {
    let mut commands = Vec::new();
    for name in names {
        let command = command(session, name, action)?;
        if let (
            Some(Command::DefineEnum { database, name, .. }),
            EnumAction::Drop { cascade, .. },
        ) = (&command, action)
        {
            let mut drops =
                dependents::of_object(session, Used::Enum(*database, name), *cascade).await?;
            drops.retain(|drop| !commands.contains(drop));
            commands.append(&mut drops);
        }
        commands.extend(command.filter(|command| !commands.contains(command)));
    }
    if !has_ordinary_tables(session).await? {
        let what = "a type while some nodes run an older version";
        return Err(Error::unsupported(what).hint("upgrade all nodes"));
    }
    if matches!(action, EnumAction::Rename(_)) {
        require_formats(session, Formats::HYPERTABLES, "the renaming of a type").await?;
    }
    session.submit_all(commands).await.map(|()| Output::Done(action.tag()))
}

fn command(session: &Session, name: &[String], action: &EnumAction) -> Result<Option<Command>> {
    let database = match (action, session.database_of_enum(name)) {
        (EnumAction::Create { .. }, _) => session.user_database(&session.split_table(name)?.0)?,
        (_, Some(database)) => database,
        (EnumAction::Drop { if_exists: true, .. }, None)
            if session
                .split_table(name)
                .and_then(|(own, _)| session.user_database(&own))
                .is_err() =>
        {
            drop(skip(session, "type", &name.join("."), "does not exist", action.tag()));
            return Ok(None);
        }
        (_, None) => session.user_database(&session.split_table(name)?.0)?,
    };
    let name = name.last().map_or("", String::as_str);
    session.check(Need::Define(Object::database(database.id)))?;
    let old = database.enums.iter().find(|one| one.name == name).map(|one| one.labels.clone());
    let skipped = |what, name, because| {
        drop(skip(session, what, name, because, action.tag()));
        Ok(None)
    };
    let new = match (action, &old) {
        (EnumAction::Create { labels, .. }, None) if types::find(exported()?, name).is_none() => {
            Some(labels.clone())
        }
        (EnumAction::Create { if_not_exists: true, .. }, _) => {
            return skipped("type", name, "already exists");
        }
        (EnumAction::Create { .. }, _) => {
            return Err(Error::new("42710", format!("type \"{name}\" already exists")));
        }
        (EnumAction::Drop { if_exists: true, .. }, None) => {
            return skipped("type", name, "does not exist");
        }
        (_, None) => return Err(Error::new("42704", format!("type \"{name}\" does not exist"))),
        (EnumAction::Rename(to), _) => return rename(session, &database, name, to).map(Some),
        (EnumAction::Owner, _) => return Ok(None),
        (EnumAction::Drop { .. }, _) => check_unused(session, &database, name).map(|()| None)?,
        (EnumAction::Add { label, if_not_exists: true, .. }, Some(old)) if old.contains(label) => {
            return skipped("enum label", label, "already exists");
        }
        (EnumAction::Add { label, beside, .. }, Some(old)) => {
            let place = |(other, is_after): &(String, bool)| {
                let message = || format!("\"{other}\" is not an existing enum label");
                let at = old.iter().position(|one| one == other);
                at.map(|at| at + usize::from(*is_after))
                    .ok_or_else(|| Error::new("22023", message()))
            };
            let mut labels = old.clone();
            labels.insert(beside.as_ref().map_or(Ok(old.len()), place)?, label.clone());
            Some(labels)
        }
    };
    Ok(Some(Command::DefineEnum { database: database.id, name: name.to_owned(), old, new }))
}

/// Views, signatures and expressions are stored as text, so one that names the type would break.
fn rename(session: &Session, database: &Database, from: &str, to: &str) -> Result<Command> {
    let catalog = session.catalog();
    if types::find(exported()?, to).is_some()
        || database.enums.iter().any(|one| one.name == to)
        || catalog.relation(database.id, to).is_some()
    {
        return Err(Error::new("42710", format!("type \"{to}\" already exists")));
    }
    let tables =
        catalog.relations(database.id).chain(catalog.relations(model::DatabaseId::TEMPORARY));
    let tables = tables.filter_map(|table| {
        let mut defined = table.definition()?.clone();
        defined.rename_enum(from, to);
        let is_named = defined
            .expressions()
            .flat_map(|text| read_expression(text))
            .any(|tree| casts_to(&tree, from));
        is_named.then_some(&table.name)
    });
    let views = catalog.views_of_tenant(database.tenant);
    let views = views.filter(|view| query_casts_to(&view.definition, from)).map(|view| &view.name);
    let functions = database.routines.iter().filter_map(|one| {
        let mut types = one.arguments.iter().map(|it| &it.type_name).chain([&one.returns]);
        types
            .any(|name| read_type(name).is_ok_and(|read| is_type(&read, from)))
            .then_some(&one.name)
    });
    if let Some(other) = tables.chain(views).chain(functions).next() {
        let message = format!("cannot rename type {from} because {other} depends on its name");
        return Err(Error::new("2BP01", message)
            .hint("drop the view, function, check or index, and create it afterwards"));
    }
    Ok(Command::RenameEnum(database.id, from.to_owned(), to.to_owned()))
}

fn query_casts_to(query: &str, name: &str) -> bool {
    let Ok(Some(Statement::Query(query))) = sql::parser::parse_one(query) else { return false };
    matches!(&*query, DfStatement::Statement(tree) if casts_to(tree, name))
}

fn casts_to(tree: &impl SyntaxNode, name: &str) -> bool {
    let walked = sql::visit::visit_expressions(tree, |part| match part {
        Expr::Cast { data_type, .. } | Expr::TypedString(ast::TypedString { data_type, .. })
            if is_type(data_type, name) =>
        {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    });
    walked.is_break()
}

/// Returns whether a type, or that of its elements, has a name in any database.
fn is_type(written: &ast::DataType, name: &str) -> bool {
    match written {
        ast::DataType::Array(element) => {
            sql::ast::element_type(element).is_some_and(|element| is_type(element, name))
        }
        ast::DataType::Custom(own, _) => {
            sql::ast::parts(own).is_ok_and(|parts| parts.last().is_some_and(|last| last == name))
        }
        _ => false,
    }
}

fn check_unused(session: &Session, database: &Database, name: &str) -> Result<()> {
    let catalog = session.catalog();
    // The temporary tables of a session borrow the enums of one database.
    let temporary = catalog.database_by_id(model::DatabaseId::TEMPORARY).filter(|own| {
        own.enums == database.enums && session.dialect() == model::Dialect::Postgresql
    });
    let temporary = temporary.into_iter().flat_map(|own| catalog.relations(own.id));
    for table in catalog.relations(database.id).chain(temporary) {
        if let Some(column) = table.definition().and_then(|table| table.column_of_enum(name)) {
            let message = format!("cannot drop type {name} because other objects depend on it");
            return Err(Error::new("2BP01", message)
                .detail(format!(
                    "column {} of table {} depends on type {name}",
                    column.name, table.name
                ))
                .hint("drop the column first, or change its type"));
        }
    }
    Ok(())
}

/// Returns the statements that create the types of a database.
pub(crate) fn statements(database: &Database) -> impl Iterator<Item = String> {
    database.enums.iter().map(|one| {
        let labels: Vec<_> = one.labels.iter().map(|label| quoting::text(label)).collect();
        let name = dotted(&[database.name.clone(), one.name.clone()]);
        format!("CREATE TYPE IF NOT EXISTS {name} AS ENUM ({})", labels.join(", "))
    })
}
