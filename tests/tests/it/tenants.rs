//! Quotas, sizes, bills and fair shares of tenants: the scripts of `tests/tenants`.

use crate::clients::unittest;

#[test]
fn quotas_refuse_requests_before_they_create_anything() {
    unittest("tenants/quotas.py", &["OneNode", "Stored"]);
}

#[test]
fn quotas_and_the_bill_cover_three_nodes() {
    unittest("tenants/quotas.py", &["ThreeNodes"]);
}

#[test]
fn a_database_keeps_its_size_and_its_views_stay_whole() {
    unittest("tenants/sizes.py", &["OneNode"]);
}

#[test]
fn a_database_keeps_its_size_on_three_nodes() {
    unittest("tenants/sizes.py", &["ThreeNodes"]);
}

#[test]
fn a_busy_tenant_leaves_the_others_their_shares() {
    unittest("tenants/shares.py", &[]);
}

#[test]
fn the_costs_of_a_tenant_do_not_grow_with_the_others() {
    unittest("tenants/flat_costs.py", &[]);
}

#[test]
fn policies_quotas_and_sizes_hold_after_a_restore_and_a_promotion() {
    unittest("tenants/copies.py", &[]);
}

#[test]
fn a_change_of_one_among_many_roles_writes_only_that_role() {
    unittest("tenants/roles.py", &["OneNode", "Nodes"]);
}
