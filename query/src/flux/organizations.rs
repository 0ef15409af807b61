//! InfluxDB 2's organizations, which are our tenants.
//!
//! Its clients must name one, so a name that is no tenant's is ignored. IDs can be counted through,
//! so they lead only to tenants that the user may enter.

use meta::{Catalog, Tenant};
use model::{DatabaseId, TenantId};
use runtime::access::may_enter;

use super::buckets::id;

/// Returns the name of the tenant that an organization's name or ID stands for.
pub fn tenant_of(catalog: &Catalog, user: &str, organization: &str) -> Option<String> {
    if catalog.tenant(organization).is_some() {
        return Some(organization.to_owned());
    }
    name_for(catalog, user, catalog.tenant_by_id(TenantId(number(organization)?))?)
}

/// Returns the name of the tenant that has the bucket of an ID.
pub fn tenant_of_bucket(catalog: &Catalog, user: &str, bucket_id: &str) -> Option<String> {
    let database = catalog.database_by_id(DatabaseId(number(bucket_id)?))?;
    name_for(catalog, user, catalog.tenant_by_id(database.tenant)?)
}

/// Returns the name of a user's tenant, if it has exactly one.
pub fn only_tenant(catalog: &Catalog, user: &str) -> Option<String> {
    let user = catalog.user(user)?;
    let mut tenants = catalog.tenants_of(user).filter(|tenant| may_enter(catalog, user, tenant));
    let first = tenants.next()?;
    tenants.next().is_none().then(|| first.name.clone())
}

fn name_for(catalog: &Catalog, user: &str, tenant: &Tenant) -> Option<String> {
    may_enter(catalog, catalog.user(user)?, tenant).then(|| tenant.name.clone())
}

fn number(written_id: &str) -> Option<u32> {
    let number = u32::from_str_radix(written_id.get(8..)?, 16).ok()?;
    (id(number) == written_id).then_some(number)
}
