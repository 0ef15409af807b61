//! Lets the bound bodies of functions follow the objects that get another name or schema.
//!
//! A bound body is a query with qualified names behind a mark (`sql::marks`), which
//! dumps keep. The catalog has no record of what it uses, and it holds back no DROP.
//!
//! Programs swap a table by two renames and a DROP. So a body that follows a table notes the first
//! name in a last comment, and goes back to that name when the table is dropped.

use std::cell::Cell;
use std::collections::{BTreeMap, HashSet};

use datafusion::sql::sqlparser::ast;
use meta::{Catalog, Command, Dependent, TextForm, Used};
use model::routine::{Language, Routine};
use model::{DatabaseId, TableId, TenantId};
use sql::marks::is_old;
use sql::parser::fold;
use values::error::Result;

use super::names::{NameKind, Rename, edited, renamed};

/// Stands between the query of a body and its `FirstNames`, which follow as JSON.
const NOTE: &str = "\n-- renamed tables: ";

/// For the name of each table that a body has followed, the name that it was written with.
type FirstNames = BTreeMap<String, String>;

/// What a DROP of relations means to the bound bodies that use them.
#[derive(Default)]
pub struct Release {
    /// They must precede other changes of their functions.
    pub commands: Vec<Command>,
    pub warnings: Vec<String>,
}

/// A bound body.
#[derive(Clone, PartialEq)]
struct Body {
    query: String,
    first_names: FirstNames,
}

/// Returns the commands that replace names in the bound bodies of a tenant. They expect the
/// functions as `catalog` has them, so they must precede other changes of these.
pub fn rewrite(catalog: &Catalog, tenant: TenantId, rename: Rename<'_>) -> Vec<Command> {
    let all = bound_routines(catalog, tenant).into_iter();
    all.filter_map(|(database, old)| Some(Body::of(old).renamed(rename)?.command(database, old)))
        .collect()
}

/// Does `rewrite` for a relation that gets another name in its schema.
pub fn follow(catalog: &Catalog, tenant: TenantId, id: TableId, to: &str) -> Vec<Command> {
    let Some((_, from)) = catalog.relation_name(id) else { return Vec::new() };
    let follow = |(database, old): (DatabaseId, &Routine)| {
        let mut body = Body::of(old).with_relation(catalog, id, to)?;
        let first = body.first_names.remove(from).unwrap_or_else(|| from.to_owned());
        body.first_names.extend((first != to).then(|| (to.to_owned(), first)));
        Some(body.command(database, old))
    };
    bound_routines(catalog, tenant).into_iter().filter_map(follow).collect()
}

/// Finds the bodies that use the relations which some commands drop.
pub fn release(catalog: &Catalog, tenant: TenantId, drops: &[&Command]) -> Release {
    let dropped = drops.iter().filter_map(|command| match command {
        Command::DropTable { table: id } | Command::DropView { view: id } => {
            Some((*id, catalog.relation_name(*id)?.1))
        }
        _ => None,
    });
    let (dropped, mut release) = (Vec::from_iter(dropped), Release::default());
    for (database, old) in bound_routines(catalog, tenant) {
        let is_dropped = |command: &&Command| matches!(command, Command::DefineRoutine { old: Some(own), .. } if **own == *old);
        if dropped.is_empty() || drops.iter().any(is_dropped) {
            continue;
        }
        let (before, function) = (Body::of(old), &old.name);
        let mut body = before.clone();
        for (id, name) in dropped.iter().filter(|(id, _)| before.uses(catalog, *id)) {
            let first = body.first_names.remove(*name);
            let back = first.as_ref().and_then(|first| body.with_relation(catalog, *id, first));
            release.warnings.push(match first.zip(back) {
                Some((first, back)) => {
                    body = back;
                    format!("function {function} now reads \"{first}\" instead of \"{name}\"")
                }
                None => format!(
                    "function {function} is bound to \"{name}\", and fails until that exists again"
                ),
            });
        }
        release.commands.extend((body != before).then(|| body.command(database, old)));
    }
    release
}

impl Body {
    fn of(routine: &Routine) -> Self {
        let noted = routine.body.rsplit_once(NOTE).and_then(|(query, note)| {
            Some((query, serde_json::from_str::<FirstNames>(note).ok()?))
        });
        let (query, first_names) = noted.unwrap_or((routine.body.as_str(), FirstNames::new()));
        Self { query: query.to_owned(), first_names }
    }

    /// Returns `None` if no name changes. A user may have put the mark before a body that is no query.
    fn renamed(&self, rename: Rename<'_>) -> Option<Self> {
        let aliased = edited(&TextForm::Query, &self.query, &|query| keep_aliases(query, rename));
        let query = renamed(&TextForm::Query, &aliased.ok()?, rename).ok()?;
        (query != self.query).then(|| Self { query, first_names: self.first_names.clone() })
    }

    /// Does `renamed` for one relation.
    fn with_relation(&self, catalog: &Catalog, id: TableId, to: &str) -> Option<Self> {
        let home = catalog.database_of(Used::Rows(id))?;
        self.renamed(&|kind, path| {
            names_only(catalog, &Used::whole(id), kind, path)
                .then(|| vec![home.name.clone(), to.to_owned()])
        })
    }

    fn uses(&self, catalog: &Catalog, id: TableId) -> bool {
        let is_found = Cell::new(false);
        let note = |kind, path: &[String]| {
            is_found.set(is_found.get() || names_only(catalog, &Used::whole(id), kind, path));
            None
        };
        renamed(&TextForm::Query, &self.query, &note).is_ok() && is_found.get()
    }

    fn command(self, database: DatabaseId, old: &Routine) -> Command {
        let body = match self.first_names.is_empty() {
            true => self.query,
            false => {
                format!("{}{NOTE}{}", self.query, serde_json::Value::from_iter(self.first_names))
            }
        };
        let new = Some(Box::new(Routine { body, ..old.clone() }));
        Command::DefineRoutine { database, old: Some(Box::new(old.clone())), new }
    }
}

fn bound_routines(catalog: &Catalog, tenant: TenantId) -> Vec<(DatabaseId, &Routine)> {
    let mut all = Vec::new();
    for database in catalog.databases(tenant) {
        all.extend(
            database.routines.iter().filter(|one| is_bound(one)).map(|one| (database.id, one)),
        );
    }
    all
}

fn is_bound(routine: &Routine) -> bool {
    routine.language == Language::Sql && !is_old(&routine.body)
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
