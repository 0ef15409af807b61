//! Counts a tenant's tables and buckets against `max_tables` and `max_buckets`.
//!
//! Apply enforces both. Writers also ask beforehand, so that a refused request creates nothing.

use std::sync::Arc;

use model::{DatabaseId, ErrorKind, Reason, TimeRange};

use super::{Catalog, Change, Database, Entity, TableRole, Tenant};
use crate::error::{Error, Result};

impl Catalog {
    /// Returns the tenant whose limits apply to a database. A standby has none, because its primary
    /// has admitted everything that it gets.
    pub fn limited_tenant(&self, database: DatabaseId) -> Option<&Arc<Tenant>> {
        let applies = database != DatabaseId::TEMPORARY && self.standby().is_none();
        self.quota_tenant(self.database_by_id(database).filter(|_| applies)?.tenant)
    }

    /// Returns the databases that share the limits of a tenant, also those that wait to be dropped.
    pub fn limited_databases(&self, tenant: &Tenant) -> Vec<DatabaseId> {
        let sharing = self.tenants_beside(tenant.id);
        let databases = sharing.flat_map(|other| self.named_databases(other.id));
        databases.map(|database| database.id).filter(|id| *id != DatabaseId::TEMPORARY).collect()
    }

    /// Refuses further tables in a database if its tenant may not have them.
    ///
    /// # Errors
    /// `LimitReached`.
    pub fn check_room_for_tables(&self, database: DatabaseId, added_count: usize) -> Result<()> {
        let tenant = self.limited_tenant(database).filter(|_| added_count > 0);
        let Some((tenant, max)) = tenant.and_then(|tenant| Some((tenant, tenant.limits.tables?)))
        else {
            return Ok(());
        };
        check_tables_count(tenant, max, self.tables_count(tenant) + added_count)
    }

    /// Refuses further buckets in a database if its tenant may not have them.
    ///
    /// # Errors
    /// `LimitReached`.
    pub fn check_room_for_buckets(&self, database: DatabaseId, added_count: usize) -> Result<()> {
        let tenant = self.limited_tenant(database).filter(|_| added_count > 0);
        let Some((tenant, max)) = tenant.and_then(|tenant| Some((tenant, tenant.limits.buckets?)))
        else {
            return Ok(());
        };
        let databases = self.limited_databases(tenant).into_iter();
        let count: usize = databases.map(|id| self.buckets(id, TimeRange::ALL).len()).sum();
        let wanted = count + added_count;
        if wanted <= max as usize {
            return Ok(());
        }
        Err(too_many(format!(
            "tenant \"{}\" may have {max} buckets (max_buckets), not {wanted}: check the times of \
             the rows, shorten a TTL, or have the limit raised",
            tenant.name
        )))
    }

    /// Refuses changes that leave a tenant with more tables than before, and more than it may have.
    /// So a tenant above its limit can still replace a table.
    pub(crate) fn check_added_tables(&self, changes: &[Change]) -> Result<()> {
        let databases = changes.iter().filter_map(|change| self.database_of_new_relation(change));
        let mut limited: Vec<(&Arc<Tenant>, u32)> = databases
            .filter_map(|database| {
                let tenant = self.limited_tenant(database)?;
                Some((tenant, tenant.limits.tables?))
            })
            .collect();
        if limited.is_empty() {
            return Ok(());
        }
        limited.dedup_by_key(|(tenant, _)| tenant.id);
        let mut after = self.clone();
        changes.iter().for_each(|change| after.absorb(change));
        for (tenant, max) in limited {
            let wanted = after.tables_count(tenant);
            if wanted > max as usize && wanted > self.tables_count(tenant) {
                return check_tables_count(tenant, max, wanted);
            }
        }
        Ok(())
    }

    /// Returns a database of the tenant that gets a table or a view by a change.
    fn database_of_new_relation(&self, change: &Change) -> Option<DatabaseId> {
        let Change::Put(entity) = change else { return None };
        match entity.as_ref() {
            Entity::Table(table) if self.table_by_id(table.id).is_none_or(|old| old.is_copy()) => {
                Some(table.database)
            }
            Entity::View(view) if self.view_by_id(view.id).is_none() => Some(view.database),
            // A restored database comes with its tables.
            Entity::Database(Database { id, tenant, .. }) if self.database_by_id(*id).is_none() => {
                self.named_databases(*tenant).next().map(|other| other.id)
            }
            _ => None,
        }
    }

    /// Counts tables and views, except the tables that the server creates, as expiry needs some.
    fn tables_count(&self, tenant: &Tenant) -> usize {
        let count_in = |database| {
            let tables = self.relations(database).filter(|table| table.sequence().is_none());
            tables.filter(|table| self.role_of(table) == TableRole::User).count()
                + self.views_and_snapshots(database).count()
        };
        self.limited_databases(tenant).into_iter().map(count_in).sum()
    }
}

fn check_tables_count(tenant: &Tenant, max: u32, wanted: usize) -> Result<()> {
    if wanted <= max as usize {
        return Ok(());
    }
    Err(too_many(format!(
        "tenant \"{}\" may have {max} tables and views (max_tables), not {wanted}: drop some, or \
         have the limit raised",
        tenant.name
    )))
}

fn too_many(message: String) -> Error {
    Error::refused_for(Reason::TooManyObjects, ErrorKind::LimitReached, message)
}
