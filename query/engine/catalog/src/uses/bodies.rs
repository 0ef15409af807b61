//! Lets the bound bodies of functions follow the objects that get another name or schema.
//!
//! A bound body is a query with qualified names behind the mark of the dialect `postgresql`, which
//! dumps keep. The catalog has no record of what it uses, and a DROP only warns of it.

use std::cell::Cell;
use std::collections::HashSet;

use datafusion::sql::sqlparser::ast;
use meta::{Catalog, Command, Dependent, TextForm, Used};
use model::routine::{Language, Routine};
use model::{Dialect, TenantId};
use sql::dialect_marks::unmarked;
use sql::parser::fold;
use values::error::Result;

use super::names::{NameKind, Rename, edited, renamed};

/// Returns the commands that replace names in the bound bodies of a tenant. They expect the
/// functions as `catalog` has them, so they must precede other changes of these.
pub fn rewrite(catalog: &Catalog, tenant: TenantId, rename: Rename<'_>) -> Vec<Command> {
    let mut commands = Vec::new();
    for database in catalog.databases(tenant).filter(|_| catalog.instance(tenant).is_some()) {
        for old in &database.routines {
            // A user may have put the mark before a body that is no query.
            if is_bound(old)
                && let Ok(body) =
                    edited(&TextForm::Query, &old.body, &|query| keep_aliases(query, rename))
                && let Ok(body) = renamed(&TextForm::Query, &body, rename)
                && body != old.body
            {
                commands.push(Command::DefineRoutine {
                    database: database.id,
                    old: Some(Box::new(old.clone())),
                    new: Some(Box::new(Routine { body, ..old.clone() })),
                });
            }
        }
    }
    commands
}

/// Returns the names of the functions whose bound bodies use some objects.
pub fn users(catalog: &Catalog, tenant: TenantId, objects: &[Used]) -> Vec<String> {
    let uses_them = |routine: &&Routine| {
        let is_found = Cell::new(false);
        let note = |kind, path: &[String]| {
            is_found.set(is_found.get() || names_only(catalog, objects, kind, path));
            None
        };
        is_bound(routine)
            && renamed(&TextForm::Query, &routine.body, &note).is_ok()
            && is_found.get()
    };
    let databases = catalog.databases(tenant).filter(|_| catalog.instance(tenant).is_some());
    let routines = databases.flat_map(|database| &database.routines);
    routines.filter(uses_them).map(|routine| routine.name.clone()).collect()
}

fn is_bound(routine: &Routine) -> bool {
    routine.language == Language::Sql && unmarked(&routine.body).0 == Dialect::Postgresql
}

/// Returns whether a qualified name means some of these objects, and no other overload.
pub fn names_only(catalog: &Catalog, objects: &[Used], kind: NameKind, path: &[String]) -> bool {
    let home = objects.first().and_then(|object| catalog.database_of(*object));
    let Some(home) = home.filter(|_| path.len() > 1) else { return false };
    let meant = super::resolve(catalog, Dependent::Functions(home.id), kind, path);
    !meant.is_empty() && meant.iter().all(|object| objects.contains(object))
}

/// Gives each table that is about to be renamed its old name as an alias, for its columns.
fn keep_aliases(query: &mut ast::Query, rename: Rename<'_>) -> Result<()> {
    let mut aliased = HashSet::new();
    sql::relations::each_table(query, |path, factor| {
        if let (Some(old), ast::TableFactor::Table { alias: alias @ None, .. }) =
            (path.last(), factor)
            && rename(NameKind::Table, path).is_some_and(|new| new.last() != Some(old))
        {
            let name = sql::ast::quoted(old);
            *alias = Some(ast::TableAlias { explicit: true, name, columns: Vec::new(), at: None });
            aliased.insert(path.to_vec());
        }
        Ok(())
    })?;
    sql::visit::change_expressions(query, &mut |expr| {
        if let ast::Expr::CompoundIdentifier(path) = expr
            && let [schema, table, _] = path.as_slice()
            && aliased.contains(&vec![fold(schema), fold(table)])
        {
            path.remove(0);
        }
    });
    Ok(())
}
