//! Indexes that find the rows of one name, tenant or database without a walk over those of all.
//!
//! Each yields its rows in the order of their ids, as such a walk would.

use std::sync::Arc;

use imbl::OrdSet;
use model::{DatabaseId, ScheduleId, TableId, TenantId, UserId};

use super::{Catalog, Key, Schedule, Tenant, User, View};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Lookups {
    tenant_names: OrdSet<(String, TenantId)>,
    /// Each tenant, after the first tenant of its instance.
    instance_tenants: OrdSet<(TenantId, TenantId)>,
    user_names: OrdSet<(String, UserId)>,
    administrators: OrdSet<UserId>,
    database_views: OrdSet<(DatabaseId, TableId)>,
    materialized_views: OrdSet<TableId>,
    tenant_schedules: OrdSet<(TenantId, ScheduleId)>,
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

    /// Returns a user by name.
    pub fn user(&self, name: &str) -> Option<&Arc<User>> {
        let (found, id) = self.lookups.user_names.get_next(&(name.to_owned(), UserId(0)))?;
        self.users.get(id).filter(|_| found == name)
    }

    /// Returns the users who may enter a tenant: administrators, and its members or roles.
    pub fn users_of(&self, tenant: TenantId) -> impl Iterator<Item = &Arc<User>> {
        let mut ids: Vec<UserId> = self.lookups.administrators.iter().copied().collect();
        match (self.instance(tenant), self.tenants.get(&tenant)) {
            (Some(instance), _) => ids.extend(instance.roles.keys()),
            (None, Some(tenant)) => ids.extend(tenant.members.keys()),
            (None, None) => ids.clear(),
        }
        ids.sort_unstable();
        ids.dedup();
        ids.into_iter().filter_map(|id| self.users.get(&id))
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

    /// Returns the schedules of a tenant.
    pub fn schedules_of(&self, tenant: TenantId) -> impl Iterator<Item = &Arc<Schedule>> {
        let entries = (tenant, ScheduleId(0))..=(tenant, ScheduleId(u32::MAX));
        self.lookups.tenant_schedules.range(entries).filter_map(|(_, id)| self.schedules.get(id))
    }

    /// Changes the entries for the present state of a row, if there is that row.
    pub(super) fn index_row(&mut self, key: Key, change: IndexChange) {
        let lookups = &mut self.lookups;
        match key {
            Key::Tenant(id) => {
                let Some(tenant) = self.tenants.get(&id) else { return };
                change.apply(&mut lookups.tenant_names, (tenant.name.clone(), id));
                change.apply(&mut lookups.instance_tenants, (tenant.first(), id));
            }
            Key::User(id) => {
                let Some(user) = self.users.get(&id) else { return };
                change.apply(&mut lookups.user_names, (user.name.clone(), id));
                if user.admin {
                    change.apply(&mut lookups.administrators, id);
                }
            }
            Key::View(id) => {
                let Some(view) = self.views.get(&id) else { return };
                change.apply(&mut lookups.database_views, (view.database, id));
                if view.materialized.is_some() {
                    change.apply(&mut lookups.materialized_views, id);
                }
            }
            Key::Schedule(id) => {
                let Some(schedule) = self.schedules.get(&id) else { return };
                change.apply(&mut lookups.tenant_schedules, (schedule.definition.tenant, id));
            }
            _ => {}
        }
    }
}
