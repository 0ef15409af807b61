//! Locks of tables and rows: the scripts of `tests/locks`.

use crate::clients::unittest;

#[test]
fn ddl_and_writers_wait_for_each_other_as_in_postgresql() {
    unittest("locks/table_locks.py", &["Postgresql", "OneNode", "PostgresMode"]);
}

#[test]
fn without_the_setting_no_forgotten_transaction_stops_others_and_no_row_is_lost() {
    unittest("locks/table_locks.py", &["WithoutTheSetting"]);
}

#[test]
fn table_locks_hold_across_nodes_and_a_holder_that_has_lost_one_does_not_commit() {
    unittest("locks/table_locks.py", &["ThreeNodes", "LostNodes"]);
}
