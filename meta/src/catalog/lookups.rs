//! Indexes that find the rows of one name, tenant or database without a walk over those of all.
//!
//! Each yields its rows in the order of their ids, as such a walk would.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdSet;
use model::{BaseId, DatabaseId, ScheduleId, TableId, TenantId, UserId};

use super::{Base, Catalog, Key, Schedule, ScheduleKind, ScheduledJob, Table, Tenant, User, View};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Lookups {
    tenant_names: OrdSet<(String, TenantId)>,
    /// Each tenant, after the first tenant of its instance.
    instance_tenants: OrdSet<(TenantId, TenantId)>,
    /// The tenants whose old roles are not converted.
    unconverted: OrdSet<TenantId>,
    /// Each user and role, after its scope and its name.
    user_names: OrdSet<(Option<TenantId>, String, UserId)>,
    administrators: OrdSet<UserId>,
    /// The rows that name each user: tenants, views, schedules and lists of grants.
    user_rows: OrdSet<(UserId, Key)>,
    table_copies: OrdSet<TableId>,
    sequences: OrdSet<TableId>,
    store_bases: OrdSet<(String, BaseId)>,
    database_views: OrdSet<(DatabaseId, TableId)>,
    materialized_views: OrdSet<TableId>,
    /// Each view with a window set, after the table of that set.
    table_sets: OrdSet<(TableId, TableId)>,
    /// The same views after the database of that table, while it exists.
    database_sets: OrdSet<(DatabaseId, TableId)>,
    tenant_schedules: OrdSet<(TenantId, ScheduleId)>,
    kind_schedules: OrdSet<(ScheduleKind, ScheduleId)>,
    job_ids: OrdSet<(TableId, ScheduleId)>,
    /// The jobs that are policies, after their relation.
    relation_jobs: OrdSet<(TableId, ScheduleId)>,
}

/// Whether a row enters the indexes or leaves them.
#[derive(Clone, Copy)]
pub(super) enum IndexChange {
    Insert,
    Remove,
}

impl IndexChange {
    fn apply<T: Ord + Clone>(self, index: &mut OrdSet<T>, entry: T) {
        match self {
            Self::Insert => index.insert(entry),
            Self::Remove => index.remove(&entry),
        };
    }
}

impl Catalog {
    /// Returns a tenant by name, also one that waits to be dropped.
    pub fn named_tenant(&self, name: &str) -> Option<&Arc<Tenant>> {
        let (found, id) = self.lookups.tenant_names.get_next(&(name.to_owned(), TenantId(0)))?;
        self.tenants.get(id).filter(|_| found == name)
    }

    /// Returns a tenant and the others of its instance.
    pub fn tenants_beside(&self, tenant: TenantId) -> impl Iterator<Item = &Arc<Tenant>> {
        let first = self.quota_id(tenant);
        let entries = (first, TenantId(0))..=(first, TenantId(u32::MAX));
        self.lookups.instance_tenants.range(entries).filter_map(|(_, id)| self.tenants.get(id))
    }

    /// Returns the tenants whose old roles are not converted.
    pub(crate) fn unconverted_tenants(&self) -> impl Iterator<Item = &Arc<Tenant>> {
        self.lookups.unconverted.iter().filter_map(|id| self.tenants.get(id))
    }

    /// Returns whether there are such tenants.
    pub fn has_old_roles(&self) -> bool {
        !self.lookups.unconverted.is_empty()
    }

    /// Returns a user of the whole installation by name.
    pub fn user(&self, name: &str) -> Option<&Arc<User>> {
        self.user_within(None, name)
    }

    /// Returns a role that is named within the instance of a first tenant.
    pub fn scoped_role(&self, first: TenantId, name: &str) -> Option<&Arc<User>> {
        self.user_within(Some(first), name)
    }

    /// Returns all such roles, by name.
    pub fn scoped_roles(&self, first: TenantId) -> impl Iterator<Item = &Arc<User>> {
        let entries = self.lookups.user_names.range((Some(first), String::new(), UserId(0))..);
        let own = entries.take_while(move |(scope, ..)| *scope == Some(first));
        own.filter_map(|(.., id)| self.users.get(id))
    }

    pub(crate) fn user_within(&self, scope: Option<TenantId>, name: &str) -> Option<&Arc<User>> {
        let (.., id) = self.lookups.user_names.get_next(&(scope, name.to_owned(), UserId(0)))?;
        self.users.get(id).filter(|user| user.scope == scope && user.name == name)
    }

    /// Returns the administrators, and the roles of a tenant's instance.
    pub fn users_of(&self, tenant: TenantId) -> impl Iterator<Item = &Arc<User>> {
        let mut ids = Vec::new();
        if let Some(instance) = self.instance(tenant) {
            ids.extend(self.lookups.administrators.iter().chain(instance.roles.keys()).copied());
        }
        ids.sort_unstable();
        ids.dedup();
        ids.into_iter().filter_map(|id| self.users.get(&id))
    }

    /// Returns the tenants that a user may be able to enter. Callers still check each.
    pub fn tenants_of(&self, user: &User) -> impl Iterator<Item = &Arc<Tenant>> + use<'_> {
        let ids: BTreeSet<TenantId> = if user.admin {
            self.tenants.keys().copied().collect()
        } else {
            let naming = self.tenants_naming(user.id);
            naming.flat_map(|one| self.tenants_beside(one.id)).map(|one| one.id).collect()
        };
        ids.into_iter().filter_map(|id| self.tenants.get(&id))
    }

    /// Returns the tenants whose own row names a user: as a member, a role or an owner.
    pub fn tenants_naming(&self, user: UserId) -> impl Iterator<Item = &Arc<Tenant>> {
        self.rows_naming(user).map_while(|key| match key {
            Key::Tenant(id) => self.tenants.get(&id),
            _ => None,
        })
    }

    /// Returns the keys of the rows that name a user, those of tenants first.
    pub(super) fn rows_naming(&self, user: UserId) -> impl Iterator<Item = Key> {
        let entries = self.lookups.user_rows.range((user, Key::Counters)..);
        entries.take_while(move |(of, _)| *of == user).map(|(_, key)| *key)
    }

    /// Returns the copies of tables that have not been published.
    pub fn copies(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.lookups.table_copies.iter().filter_map(|id| self.tables.get(id))
    }

    /// Returns the views of a database, and the queries of its snapshots.
    pub fn views_and_snapshots(&self, database: DatabaseId) -> impl Iterator<Item = &Arc<View>> {
        let entries = (database, TableId(0))..=(database, TableId(u32::MAX));
        self.lookups.database_views.range(entries).filter_map(|(_, id)| self.views.get(id))
    }

    /// Returns the views and external tables of all databases of a tenant.
    pub fn views_of_tenant(&self, tenant: TenantId) -> impl Iterator<Item = &Arc<View>> {
        let temporary = self.database_by_id(DatabaseId::TEMPORARY);
        let databases =
            self.named_databases(tenant).chain(temporary.filter(|own| own.tenant == tenant));
        let mut views: Vec<_> =
            databases.flat_map(|database| self.views_and_snapshots(database.id)).collect();
        views.sort_unstable_by_key(|view| view.id);
        views.into_iter()
    }

    /// Returns the materialized views of all tenants.
    pub fn materialized_views(&self) -> impl Iterator<Item = &Arc<View>> {
        self.lookups.materialized_views.iter().filter_map(|id| self.views.get(id))
    }

    /// Returns the materialized views that have a window set on a table.
    pub fn views_with_sets(&self, table: TableId) -> impl Iterator<Item = &Arc<View>> {
        let entries = (table, TableId(0))..=(table, TableId(u32::MAX));
        self.lookups.table_sets.range(entries).filter_map(|(_, id)| self.views.get(id))
    }

    /// Returns those that have one on any table of a database.
    pub(super) fn views_with_sets_in(
        &self,
        database: DatabaseId,
    ) -> impl Iterator<Item = &Arc<View>> {
        let entries = (database, TableId(0))..=(database, TableId(u32::MAX));
        self.lookups.database_sets.range(entries).filter_map(|(_, id)| self.views.get(id))
    }

    /// Returns the schedules of a tenant.
    pub fn schedules_of(&self, tenant: TenantId) -> impl Iterator<Item = &Arc<Schedule>> {
        let entries = (tenant, ScheduleId(0))..=(tenant, ScheduleId(u32::MAX));
        self.lookups.tenant_schedules.range(entries).filter_map(|(_, id)| self.schedules.get(id))
    }

    /// Returns the schedules of one kind, of all tenants.
    pub fn schedules_of_kind(&self, kind: ScheduleKind) -> impl Iterator<Item = &Arc<Schedule>> {
        let entries = (kind, ScheduleId(0))..=(kind, ScheduleId(u32::MAX));
        self.lookups.kind_schedules.range(entries).filter_map(|(_, id)| self.schedules.get(id))
    }

    /// Returns the kinds of which there are schedules.
    pub(super) fn schedule_kinds(&self) -> impl Iterator<Item = ScheduleKind> {
        let index = &self.lookups.kind_schedules;
        let firsts = std::iter::successors(index.get_min(), move |(kind, _)| {
            index.get_next(&(*kind, ScheduleId(u32::MAX))).filter(|(next, _)| next != kind)
        });
        firsts.map(|(kind, _)| *kind)
    }

    /// Returns a job by its id, with its schedule.
    pub fn scheduled_job(&self, id: TableId) -> Option<(&Schedule, &ScheduledJob)> {
        self.jobs_under(&self.lookups.job_ids, id).next()
    }

    /// Returns the jobs that are policies of a relation, each with its schedule.
    pub(crate) fn jobs_of_relation(
        &self,
        relation: TableId,
    ) -> impl Iterator<Item = (&Schedule, &ScheduledJob)> {
        self.jobs_under(&self.lookups.relation_jobs, relation)
    }

    fn jobs_under<'a>(
        &'a self,
        index: &'a OrdSet<(TableId, ScheduleId)>,
        id: TableId,
    ) -> impl Iterator<Item = (&'a Schedule, &'a ScheduledJob)> {
        let entries = index.range((id, ScheduleId(0))..=(id, ScheduleId(u32::MAX)));
        entries.filter_map(|(_, id)| self.schedules.get(id)?.with_job())
    }

    /// Returns the newest base of each cold store.
    pub fn newest_bases(&self) -> impl Iterator<Item = &Arc<Base>> {
        let index = &self.lookups.store_bases;
        let lasts = std::iter::successors(index.get_max(), move |(store, _)| {
            index.get_prev(&(store.clone(), BaseId(0))).filter(|(other, _)| other != store)
        });
        lasts.filter_map(|(_, id)| self.bases.get(id))
    }

    /// Returns how many objects there are of each kind. It visits none of them.
    pub fn object_counts(&self) -> [(&'static str, usize); 7] {
        let (copies, sequences) = (self.lookups.table_copies.len(), self.lookups.sequences.len());
        [
            ("tenant", self.tenants.len()),
            ("user", self.users.len()),
            ("database", self.databases.len()),
            ("table", self.tables.len() - copies - sequences),
            ("table_copy", copies),
            ("bucket", self.buckets.len()),
            ("node", self.nodes.len()),
        ]
    }

    /// Changes the entries of the users that a row has begun or ceased to name.
    pub(super) fn index_users(&mut self, key: Key, named_before: &BTreeSet<UserId>) {
        let named = self.users_named_by(key);
        for user in named_before.difference(&named) {
            self.lookups.user_rows.remove(&(*user, key));
        }
        for user in named.difference(named_before) {
            self.lookups.user_rows.insert((*user, key));
        }
    }

    /// Changes all other entries for the present state of a row, if there is that row.
    pub(super) fn index_row(&mut self, key: Key, change: IndexChange) {
        let lookups = &mut self.lookups;
        match key {
            Key::Tenant(id) => {
                let Some(tenant) = self.tenants.get(&id) else { return };
                change.apply(&mut lookups.tenant_names, (tenant.name.clone(), id));
                change.apply(&mut lookups.instance_tenants, (tenant.first(), id));
                if tenant.postgres.is_none() {
                    change.apply(&mut lookups.unconverted, id);
                }
            }
            Key::User(id) => {
                let Some(user) = self.users.get(&id) else { return };
                change.apply(&mut lookups.user_names, (user.scope, user.name.clone(), id));
                if user.admin {
                    change.apply(&mut lookups.administrators, id);
                }
            }
            Key::Table(id) => {
                let Some(table) = self.tables.get(&id) else { return };
                if table.is_copy() {
                    change.apply(&mut lookups.table_copies, id);
                } else if table.sequence().is_some() {
                    change.apply(&mut lookups.sequences, id);
                }
                let sets = (id, TableId(0))..=(id, TableId(u32::MAX));
                for (_, view) in lookups.table_sets.range(sets) {
                    change.apply(&mut lookups.database_sets, (table.database, *view));
                }
            }
            Key::View(id) => {
                let Some(view) = self.views.get(&id) else { return };
                change.apply(&mut lookups.database_views, (view.database, id));
                if view.materialized.is_some() {
                    change.apply(&mut lookups.materialized_views, id);
                }
                let Some((table, _)) = view.window_set() else { return };
                change.apply(&mut lookups.table_sets, (*table, id));
                if let Some(table) = self.tables.get(table) {
                    change.apply(&mut lookups.database_sets, (table.database, id));
                }
            }
            Key::Base(id) => {
                let Some(base) = self.bases.get(&id) else { return };
                change.apply(&mut lookups.store_bases, (base.store.clone(), id));
            }
            Key::Schedule(id) => {
                let Some(schedule) = self.schedules.get(&id) else { return };
                change.apply(&mut lookups.tenant_schedules, (schedule.definition.tenant, id));
                change.apply(&mut lookups.kind_schedules, (schedule.definition.kind, id));
                let Some(job) = &schedule.job else { return };
                change.apply(&mut lookups.job_ids, (job.id, id));
                if let Some(relation) = job.relation() {
                    change.apply(&mut lookups.relation_jobs, (relation, id));
                }
            }
            _ => {}
        }
    }

    pub(super) fn users_named_by(&self, key: Key) -> BTreeSet<UserId> {
        let mut users = BTreeSet::new();
        match key {
            Key::Tenant(id) => {
                let Some(tenant) = self.tenants.get(&id) else { return users };
                users.extend(tenant.members.keys());
                users.extend(tenant.publications.values().map(|one| one.owner));
                let Some(mode) = &tenant.postgres else { return users };
                users.extend(mode.roles.keys().chain(mode.settings.keys()).chain(&mode.founder));
                for role in mode.roles.values() {
                    users.extend(role.member_of.keys().chain(&role.creator));
                }
                users.extend(mode.default_privileges.iter().flat_map(|one| one.acl.roles()));
            }
            Key::View(id) => users.extend(self.views.get(&id).and_then(|view| view.owner)),
            Key::Schedule(id) => {
                users.extend(self.schedules.get(&id).map(|one| one.definition.owner));
            }
            Key::Acl(object) => {
                users.extend(self.acls.get(&object).into_iter().flat_map(|acl| acl.roles()));
            }
            _ => {}
        }
        users
    }
}

#[cfg(test)]
mod tests {
    use model::windows::WindowSet;

    use super::*;
    use crate::catalog::{Entity, Materialized};
    use crate::command::Command;

    fn with_table() -> Catalog {
        let create = r#"{"All": [{"Bootstrap": {"verifier": null}}, {"CreateTable": {"database": 1,
            "name": "t", "columns": [{"name": "v", "kind": {"Field": "F64"}, "not_null": false}]}}]}"#;
        Catalog::default().with(&serde_json::from_str::<Command>(create).unwrap()).unwrap()
    }

    #[test]
    fn a_window_set_follows_its_table_in_whatever_order_their_rows_change() {
        let (mut catalog, view) = (with_table(), TableId(2));
        let (empty, table) = (catalog.lookups.clone(), Table::clone(&catalog.tables[&TableId(1)]));
        let set = WindowSet { step_ns: 1, tags: vec![], fields: vec![], sketches: vec![] };
        let set = Some((table.id, set));
        let materialized = Some(Materialized { set, ..Materialized::default() });
        let counts = |catalog: &Catalog| {
            [1, 2].map(|database| catalog.views_with_sets_in(DatabaseId(database)).count())
        };
        catalog.delete(Key::Table(table.id));
        catalog.put(Entity::View(View { id: view, materialized, ..View::default() }));
        assert_eq!(counts(&catalog), [0, 0]);
        catalog.put(Entity::Table(table.clone()));
        assert_eq!(counts(&catalog), [1, 0]);
        catalog.put(Entity::Table(Table { database: DatabaseId(2), ..table.clone() }));
        assert_eq!(counts(&catalog), [0, 1]);
        catalog.delete(Key::Table(table.id));
        catalog.delete(Key::View(view));
        assert_eq!(catalog.lookups, empty);
    }
}
