//! Privileges, dumps and the history of views: the scripts of `tests/privileges`.

use crate::clients::unittest;

#[test]
fn roles_views_dumps_and_row_locks_keep_their_guards() {
    unittest("privileges/guarded_objects.py", &[]);
}

#[test]
fn programs_of_an_earlier_release_go_on_with_its_views_and_indexes() {
    unittest("privileges/earlier_programs.py", &[]);
}

#[test]
fn policies_columns_and_views_hide_what_postgresql_hides() {
    unittest("privileges/row_security.py", &[]);
}

#[test]
fn every_tenant_has_one_model_of_privileges() {
    unittest("privileges/levels.py", &["Grants", "Roles", "Databases"]);
}
