//! What a definition uses: the catalog's record, or for an unbound one what its names mean now.
//!
//! Names give whole objects, and all overloads of a function. Columns, keys and the chosen overload
//! need the analyzer, which `session::planning::uses` adds.

pub mod bodies;
pub mod names;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use meta::{Catalog, Command, Database, Dependent, StoredText, Used, Uses, UsesCommand};
use model::extension_type::ExtensionType;
use model::routine::TRIGGER;
use model::{DatabaseId, TableId, TableSchema, TenantId};
use runtime::access::{Identity, Need, Object, check};
use sql::view_sources::{followed, prefers_names};
use values::error::Result;

use crate::pg_catalog::exported::{Exported, exported};
use crate::pg_catalog::types;
use names::NameKind;

/// What was found of a definition.
pub struct Binding {
    pub uses: Uses,
    /// Whether it is all. Otherwise a new object may change it, and it is not recorded.
    pub is_complete: bool,
}

/// Returns what a definition uses.
pub fn of(catalog: &Catalog, dependent: Dependent) -> Arc<Uses> {
    catalog.uses(dependent).cloned().unwrap_or_else(|| Arc::new(by_names(catalog, dependent).uses))
}

/// Returns the relations in the FROM clauses of a view. Reading a snapshot reads none of them.
pub fn read_by(catalog: &Catalog, view: TableId) -> Vec<TableId> {
    if catalog.snapshot(view).is_some() {
        return Vec::new();
    }
    of(catalog, Dependent::Relation(view)).relations_read()
}

/// Returns a view and the relations that it reads, also through others. Each comes after those it reads.
pub fn read_through(catalog: &Catalog, view: TableId) -> Vec<TableId> {
    in_order(vec![view], &|id| read_by(catalog, id))
}

/// Refuses the sealed states or the sent rows of a view to a user who may not read its tables,
/// which a grant on the view's database does not open.
pub fn check_sources(catalog: &Catalog, who: Identity, table: &TableSchema) -> Result<()> {
    let view =
        table.ordinary().and_then(|_| catalog.view_kept_in(table).or(catalog.sent_view(table)));
    let sources = view.into_iter().flat_map(|view| read_through(catalog, view.id));
    let mut tables = sources.filter_map(|id| catalog.table_by_id(id));
    tables.try_for_each(|one| check(catalog, who, Need::Read(Object::table(one.database, one.id))))
}

/// Returns some items and all that they need, each once and, unless in a circle, after what it needs.
pub fn in_order<T: Copy + Ord>(items: Vec<T>, needs: &dyn Fn(T) -> Vec<T>) -> Vec<T> {
    let mut waiting: Vec<_> = items.into_iter().rev().map(|item| (item, false)).collect();
    let (mut seen, mut ordered) = (BTreeSet::new(), Vec::new());
    while let Some((item, is_ready)) = waiting.pop() {
        if is_ready {
            ordered.push(item);
        } else if seen.insert(item) {
            waiting.push((item, true));
            waiting.extend(needs(item).into_iter().map(|needed| (needed, false)));
        }
    }
    ordered
}

/// Returns the definitions of a tenant that use one of some objects. An unbound one only may.
pub fn dependents(catalog: &Catalog, tenant: TenantId, objects: &[Used]) -> BTreeSet<Dependent> {
    let wholes = objects.iter().filter_map(|object| object.relation().map(Used::Rows));
    let named: Vec<_> = objects.iter().copied().chain(wholes).collect();
    let unbound = catalog.unbound(tenant).filter(|one| of(catalog, *one).has_any(&named));
    unbound.chain(catalog.dependents(objects)).collect()
}

/// Resolves the names in the texts of a definition.
pub fn by_names(catalog: &Catalog, dependent: Dependent) -> Binding {
    let view = catalog.view_of(dependent).filter(|view| prefers_names(view));
    let is_by_name = view.is_some() || matches!(dependent, Dependent::Schedule(_));
    let found = RefCell::new(Binding {
        uses: Uses { is_by_name, ..Uses::default() },
        // Such a view goes back to whatever takes an old name.
        is_complete: view.is_none_or(|view| view.renamed.iter().all(|one| one.old == one.new)),
    });
    for StoredText { part, form, text } in catalog.texts(dependent) {
        let read = names::renamed(&form, &text, &|kind, path| {
            let (objects, found) =
                (resolve(catalog, dependent, kind, path), &mut found.borrow_mut());
            let is_of_extension = kind == NameKind::Type
                && path.last().and_then(|name| ExtensionType::named(name)).is_some();
            found.is_complete &= !objects.is_empty() || is_of_extension || is_built_in(kind, path);
            found.uses.objects.extend(objects.into_iter().map(|object| (part.clone(), object)));
            None
        });
        found.borrow_mut().is_complete &= read.is_ok();
    }
    found.into_inner()
}

/// Returns the objects that a name in a definition means. A bare name is in the definition's own
/// database; failing that, a type or a sequence may be in any other.
pub fn resolve(catalog: &Catalog, of: Dependent, kind: NameKind, path: &[String]) -> Vec<Used> {
    let Some((home, name)) = catalog.home_of(of).zip(path.last()) else { return Vec::new() };
    let find = |database: &Arc<Database>| {
        let view = catalog.view_of(of).filter(|_| kind == NameKind::Table);
        let note = view.and_then(|view| followed(catalog, view, (&database.name, name)));
        let found = named(catalog, database, kind, note.map_or(name, |note| &note.new));
        Some(found).filter(|found| !found.is_empty())
    };
    let is_own = |all: &Exported| all.functions_named(name).is_empty();
    let found = match (path, kind) {
        ([.., database, _], _) => catalog.schema(home.tenant, database).and_then(find),
        (_, NameKind::Function) => find(home).filter(|_| exported().is_ok_and(is_own)),
        (_, NameKind::Type) if is_built_in(kind, path) => None,
        (_, NameKind::Table | NameKind::Callback) => find(home),
        _ => find(home).or_else(|| catalog.databases(home.tenant).find_map(find)),
    };
    found.unwrap_or_default()
}

/// Returns the command that gives a definition other texts, if any differs.
pub fn rewrite(
    catalog: &Catalog,
    dependent: Dependent,
    change: &dyn Fn(&StoredText) -> Result<String>,
) -> Result<Option<Command>> {
    let texts = catalog.texts(dependent);
    let new = texts.iter().map(change).collect::<Result<Vec<_>>>()?;
    let old: Vec<_> = texts.into_iter().map(|one| one.text).collect();
    Ok((old != new).then_some(Command::Uses(UsesCommand::Rewrite { dependent, old, new })))
}

fn named(catalog: &Catalog, database: &Database, kind: NameKind, name: &str) -> Vec<Used> {
    let id = database.id;
    let table = catalog.relation(id, name).map(|table| table.id);
    let relation = || table.or_else(|| Some(catalog.view(id, name)?.id));
    match kind {
        NameKind::Table => Vec::from_iter(relation().map(Used::Rows)),
        NameKind::Regclass => Vec::from_iter(relation().map(Used::Relation)),
        NameKind::Type => {
            // Temporary tables only borrow their enums.
            let own =
                database.enums.iter().find(|it| it.name == name && id != DatabaseId::TEMPORARY);
            Vec::from_iter(own.map(|it| Used::Enum(id, it.number)).or(table.map(Used::Relation)))
        }
        NameKind::Function | NameKind::Callback => {
            let all = database.routines.iter().filter(|one| {
                let is_fit = if kind == NameKind::Callback {
                    one.inputs().count() == 0
                } else {
                    one.returns != TRIGGER
                };
                one.name == name && is_fit
            });
            all.map(|one| Used::Function(id, one.number)).collect()
        }
    }
}

fn is_built_in(kind: NameKind, path: &[String]) -> bool {
    match (path, kind) {
        ([.., database, _], _) => meta::SYSTEM_DATABASES.contains(&database.as_str()),
        ([name], NameKind::Type) => exported().is_ok_and(|all| types::find(all, name).is_some()),
        _ => kind == NameKind::Function || path.iter().all(|name| name.starts_with("pg_")),
    }
}

/// Returns the relations whose hidden rows the views of a database read until they seal them.
pub fn relations_with_needed_rows(catalog: &Catalog, database: DatabaseId) -> BTreeSet<TableId> {
    let views = catalog.views(database).filter(|view| catalog.sealed_age(view).is_some());
    views.flat_map(|view| read_through(catalog, view.id)).collect()
}
