//! The temporary tables, views, sequences and functions of a session.
//!
//! They are ordinary ones of the database `pg_temp`, which only the session's catalog has. Changes
//! take effect at once, and a rollback restores a snapshot. Nothing of them reaches the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use execution::storage_error::storage_error;
use meta::{Acl, AclCommand, Catalog, Command, Securable, SecurableName, TemporaryObjects};
use model::ordinary::IndexKind;
use model::{DatabaseId, TableId, TableSchema, TenantId, UserId};
use ordinary_tables::sequences::Sequences;
use ordinary_tables::temporary::TemporaryRows;
use parking_lot::Mutex;
use sql::statement::OnCommit;
use values::error::{Error, Result};

use crate::uses::read_by;

/// The most temporary tables and views of a session, and the most sequences.
const RELATIONS_MAX: usize = 1_000;

/// The temporary objects of a session.
#[derive(Debug)]
pub struct Temporary {
    tenant: TenantId,
    pub rows: Arc<TemporaryRows>,
    pub(crate) sequences: Arc<Sequences>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    definitions: Definitions,
    /// How many ids are handed out. A rollback gives none back, because sequences keep their numbers.
    ids_count: u32,
    /// A catalog, and that catalog with the objects.
    cached: Option<[Arc<Catalog>; 2]>,
}

#[derive(Clone, Debug, Default)]
struct Definitions {
    objects: Option<Arc<TemporaryObjects>>,
    on_commit: BTreeMap<TableId, OnCommit>,
    /// The owners and grants of the relations.
    acls: Arc<BTreeMap<TableId, Arc<Acl>>>,
}

/// The objects and their rows at one moment.
#[derive(Clone, Debug)]
pub struct SavedTemporary(Option<(Definitions, Arc<TemporaryRows>)>);

impl Temporary {
    pub(crate) fn new(tenant: TenantId) -> Self {
        Self { tenant, rows: Arc::default(), sequences: Arc::default(), state: Mutex::default() }
    }

    /// Makes `pg_temp` exist for a definition, with the enums and trigger functions of a database.
    pub fn open(&self, home: DatabaseId) {
        let mut state = self.state.lock();
        Arc::make_mut(state.definitions.objects.get_or_insert_default()).move_to(home);
        state.cached = None;
    }

    /// Returns whether there are no objects.
    pub fn is_empty(&self) -> bool {
        self.objects().is_none_or(|objects| objects.is_empty())
    }

    /// Returns whether a table, an index, a sequence or a view has a name.
    pub fn contains(&self, name: &str) -> bool {
        self.objects().is_some_and(|all| {
            all.relations().iter().any(|one| one.name == name || has_index(one, name))
                || all.views().iter().any(|view| view.name == name)
        })
    }

    pub(crate) fn objects(&self) -> Option<Arc<TemporaryObjects>> {
        self.state.lock().definitions.objects.clone()
    }

    pub(crate) fn added_to(&self, catalog: Arc<Catalog>) -> Arc<Catalog> {
        let State { definitions, cached, .. } = &mut *self.state.lock();
        let Some(objects) = &definitions.objects else { return catalog };
        cached.take_if(|[base, _]| !Arc::ptr_eq(base, &catalog));
        Arc::clone(
            &cached.get_or_insert_with(|| {
                let all = with_acls(objects.added_to(&catalog, self.tenant), &definitions.acls);
                [Arc::clone(&catalog), Arc::new(all)]
            })[1],
        )
    }

    /// Returns the first of so many new ids.
    ///
    /// # Errors
    /// 54000.
    pub fn reserve_ids(&self, count: u32) -> Result<TableId> {
        let used = &mut self.state.lock().ids_count;
        if count > TableId::TEMPORARY_COUNT - *used {
            return Err(Error::new("54000", "the session has created too many temporary objects")
                .hint("run DISCARD TEMP"));
        }
        *used += count;
        Ok(TableId(TableId::FIRST_TEMPORARY.0 + *used - count))
    }

    /// Returns whether a command is one for [`Self::apply`].
    pub fn takes(command: &Command) -> bool {
        command.is_temporary()
            || matches!(command, Command::Acl(SecurableName::Relation(DatabaseId::TEMPORARY, _), _))
    }

    /// Applies all commands or none. `catalog` is the session's; `owner` gets the new relations.
    ///
    /// # Errors
    /// What the catalog says to them; 54000 for too many objects.
    pub fn apply(
        &self,
        catalog: &Catalog,
        mut commands: Vec<Command>,
        owner: Option<UserId>,
    ) -> Result<()> {
        let Some(old) = self.objects().filter(|_| !commands.is_empty()) else { return Ok(()) };
        let views = commands.iter().filter(|one| matches!(one, Command::CreateView { .. })).count();
        let last_id = TableId(self.reserve_ids(views as u32)?.0 - 1);
        let grants = commands.extract_if(.., |one| matches!(one, Command::Acl(..))).collect();
        let new = old.changed(catalog, commands, last_id).map_err(storage_error)?;
        let acls = Arc::new(self.acls_of(&new, catalog, grants, owner)?);
        let mut state = self.state.lock();
        let mut on_commit = state.definitions.on_commit.clone();
        let tables: BTreeMap<_, _> =
            new.relations().iter().filter_map(|one| Some((one.id, one.ordinary()?))).collect();
        on_commit.retain(|id, _| tables.contains_key(id));
        check(&new)?;
        self.rows.retain(|id, space| tables.get(&id).is_some_and(|table| table.keeps(space)));
        drop(tables);
        (state.definitions, state.cached) =
            (Definitions { objects: Some(Arc::new(new)), on_commit, acls }, None);
        Ok(())
    }

    /// Returns the owners and grants of changed objects, after some commands that change those.
    fn acls_of(
        &self,
        objects: &TemporaryObjects,
        catalog: &Catalog,
        grants: Vec<Command>,
        owner: Option<UserId>,
    ) -> Result<BTreeMap<TableId, Arc<Acl>>> {
        let old = Arc::clone(&self.state.lock().definitions.acls);
        let views = objects.views().iter().map(|view| (view.id, &view.name));
        let all = objects.relations().iter().map(|one| (one.id, &one.name)).chain(views);
        let adoptions =
            all.clone().filter(|(id, _)| !old.contains_key(id)).filter_map(|(_, name)| {
                let name = SecurableName::Relation(DatabaseId::TEMPORARY, name.clone());
                Some(Command::Acl(name, AclCommand::Adopt(owner?)))
            });
        let mut after = objects.added_to(catalog, self.tenant);
        for command in adoptions.chain(grants) {
            after = after.with(&command).map_err(storage_error)?;
        }
        Ok(all.map(|(id, _)| (id, after.acl(Securable::Relation(id)))).collect())
    }

    /// Says what COMMIT does to a table.
    pub fn set_on_commit(&self, table: TableId, action: OnCommit) {
        if action != OnCommit::PreserveRows {
            self.state.lock().definitions.on_commit.insert(table, action);
        }
    }

    /// Empties and drops the tables that last until COMMIT. A rollback undoes it.
    ///
    /// # Errors
    /// 0A000 if a table that lasts longer refers to one of them.
    pub fn commit(&self, catalog: impl FnOnce() -> Arc<Catalog>) -> Result<()> {
        let Definitions { objects, on_commit, .. } = self.state.lock().definitions.clone();
        let Some(objects) = objects.filter(|_| !on_commit.is_empty()) else { return Ok(()) };
        let (mut commands, mut dropped) = (Vec::new(), Vec::new());
        for one in objects.relations() {
            let owner = one
                .sequence()
                .and_then(|sequence| sequence.owner)
                .map_or(one.id, |(table, _)| table);
            let (own, keys) = (
                on_commit.get(&owner),
                one.ordinary().into_iter().flat_map(|table| &table.foreign_keys),
            );
            if own == Some(&OnCommit::Drop) {
                commands.push(Command::DropTable { table: one.id });
                dropped.push(one.id);
            } else if keys
                .filter_map(|key| on_commit.get(&key.parent))
                .any(|parent| Some(parent) != own)
            {
                return Err(Error::unsupported(format!(
                    "a foreign key of \"{}\" to a table with another ON COMMIT",
                    one.name
                )));
            }
        }
        let (catalog, mut views) = (catalog(), objects.views().to_vec());
        while let Some(id) = dropped.pop() {
            for view in views.extract_if(.., |view| read_by(&catalog, view.id).contains(&id)) {
                commands.push(Command::DropView { view: view.id });
                dropped.push(view.id);
            }
        }
        self.rows.retain(|id, _| !on_commit.contains_key(&id));
        self.apply(&catalog, commands, None)
    }

    /// Forgets what only a savepoint could have brought back.
    pub fn end_transaction(&self) {
        let state = &mut *self.state.lock();
        if state.definitions.objects.take_if(|objects| objects.is_empty()).is_some() {
            state.cached = None;
        }
        let objects = state.definitions.objects.as_deref();
        let relations = objects.map_or(&[][..], TemporaryObjects::relations);
        self.sequences.retain_temporary(|id| relations.iter().any(|one| one.id == id));
        if state.ids_count > TableId::TEMPORARY_COUNT / 2 {
            let views = objects.into_iter().flat_map(TemporaryObjects::views).map(|view| view.id);
            let last = relations.iter().flat_map(|one| ids_of(one)).chain(views).max();
            state.ids_count = last.map_or(0, |last| last.0 + 1 - TableId::FIRST_TEMPORARY.0);
        }
    }

    /// Returns what [`Self::restore`] goes back to.
    pub fn save(&self) -> SavedTemporary {
        let definitions = &self.state.lock().definitions;
        SavedTemporary(
            definitions.objects.is_some().then(|| (definitions.clone(), self.rows.snapshot())),
        )
    }

    /// Goes back to an earlier state.
    pub fn restore(&self, saved: &SavedTemporary) {
        let ((definitions, rows), mut state) =
            (saved.0.clone().unwrap_or_default(), self.state.lock());
        if definitions.objects.as_ref().map(Arc::as_ptr)
            != state.definitions.objects.as_ref().map(Arc::as_ptr)
        {
            state.cached = None;
        }
        state.definitions = definitions;
        self.rows.restore(&rows);
    }

    /// Drops all objects.
    pub fn clear(&self) {
        self.restore(&SavedTemporary(None));
    }
}

/// Adds owners and grants to a catalog. Another session may have dropped their roles: then such a
/// grant is void, and such an owner's relation is left to superusers.
fn with_acls(mut catalog: Catalog, acls: &BTreeMap<TableId, Arc<Acl>>) -> Catalog {
    for (id, acl) in acls {
        let exists = |role| role == meta::PUBLIC_ROLE || catalog.role_name(role).is_some();
        let mut acl = Acl::clone(acl);
        acl.items.retain(|item| exists(item.grantee) && exists(item.grantor));
        if let Some(name) = catalog.name_of(Securable::Relation(*id))
            && let Ok(after) = catalog.with(&Command::Acl(name, AclCommand::Restore(acl)))
        {
            catalog = after;
        }
    }
    catalog
}

fn has_index(relation: &TableSchema, name: &str) -> bool {
    let mut indexes = relation.ordinary().into_iter().flat_map(|table| &table.indexes);
    indexes.any(|index| index.name == name && index.kind != IndexKind::Hidden)
}

fn ids_of(relation: &TableSchema) -> Vec<TableId> {
    let mut ids = vec![relation.id];
    if let Some(table) = relation.ordinary() {
        ids.extend(table.indexes.iter().map(|one| one.id));
        ids.extend(table.checks.iter().map(|one| one.id));
        ids.extend(table.foreign_keys.iter().map(|one| one.id));
    }
    ids
}

fn check(objects: &TemporaryObjects) -> Result<()> {
    let (relations, views) = (objects.relations(), objects.views());
    let mut names =
        relations.iter().map(|one| &one.name).chain(views.iter().map(|view| &view.name));
    if let Some(name) = names.find(|name| name.starts_with("pg_")) {
        return Err(Error::new(
            "42939",
            format!("name \"{name}\" is reserved: it begins with \"pg_\""),
        ));
    }
    let sequences = relations.iter().filter(|one| one.sequence().is_some()).count();
    if sequences.max(relations.len() - sequences + views.len()) > RELATIONS_MAX {
        return Err(Error::new(
            "54000",
            format!("a session has {RELATIONS_MAX} temporary tables at most"),
        ));
    }
    Ok(())
}
