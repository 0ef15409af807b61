//! A summary of a user's privileges, by which a client hides what would be refused. It decides nothing.

use meta::{Catalog, Tenant, User};
use serde::Serialize;

use crate::access::{Identity, Need, check, may_enter};

/// What a user is and may do.
#[derive(Clone, Debug, Serialize)]
pub struct Profile {
    pub name: String,
    pub is_admin: bool,
    pub has_password: bool,
    pub must_change_password: bool,
    /// The tenants that the user may enter.
    pub tenants: Vec<TenantProfile>,
}

/// What a user may do in one tenant.
#[derive(Clone, Debug, Serialize)]
pub struct TenantProfile {
    pub name: String,
    pub is_owner: bool,
    /// Whether the user may write to at least one table or database.
    pub may_write: bool,
    /// The word after `ALTER` that means one of the tenant's databases.
    pub database_keyword: &'static str,
}

impl Profile {
    /// Returns the profile of a user, if there is one of that name.
    pub fn of(catalog: &Catalog, user: &str) -> Option<Self> {
        let user = catalog.user(user)?;
        let tenants = catalog
            .tenants_of(user)
            .filter(|one| one.drop_at.is_none() && may_enter(catalog, user, one));
        Some(Self {
            name: user.name.clone(),
            is_admin: user.admin,
            has_password: user.verifier.is_some(),
            must_change_password: user.must_change_password,
            tenants: tenants.map(|tenant| TenantProfile::of(catalog, user, tenant)).collect(),
        })
    }
}

impl TenantProfile {
    fn of(catalog: &Catalog, user: &User, tenant: &Tenant) -> Self {
        let who = Identity::of(user.id, tenant.id);
        let is_owner = check(catalog, who, Need::Govern).is_ok();
        let takes_rows = |schema: &std::sync::Arc<meta::Database>| {
            let mut tables = catalog.relations(schema.id).map(|one| Some(one.id)).chain([None]);
            tables.any(|table| {
                check(catalog, who, Need::insert(super::Object { database: schema.id, table }))
                    .is_ok()
            })
        };
        Self {
            name: tenant.name.clone(),
            is_owner,
            may_write: is_owner || catalog.databases(tenant.id).any(takes_rows),
            database_keyword: catalog.database_terms(tenant.id).keyword,
        }
    }
}
