//! Statements that copy the rows of a table: the scripts of `tests/rewrites`.

use crate::clients::unittest;

#[test]
fn a_rewritten_table_keeps_its_oid_and_the_foreign_keys_that_refer_to_it() {
    unittest("rewrites/table_identity.py", &["PostgresMode", "Referenced"]);
}

#[test]
fn the_oid_of_a_rewritten_table_is_the_same_after_a_restore_and_on_all_nodes() {
    unittest("rewrites/table_identity.py", &["Lasting", "Nodes"]);
}
