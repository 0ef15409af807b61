//! Locks of tables and rows: the scripts of `tests/locks`.

use crate::clients::unittest;

#[test]
fn ddl_and_writers_wait_for_each_other_as_in_postgresql() {
    unittest("locks/table_locks.py", &["Postgresql", "OneNode", "PostgresMode", "RandomSchedules"]);
}

#[test]
fn table_locks_stop_no_query_and_need_a_privilege() {
    unittest("locks/table_locks.py", &["Limits"]);
}

#[test]
fn table_locks_hold_across_nodes_and_a_holder_that_has_lost_one_does_not_commit() {
    unittest("locks/table_locks.py", &["NewCluster", "ThreeNodes", "LostNodes"]);
}

#[test]
fn writers_and_locking_queries_wait_for_rows_as_in_postgresql() {
    unittest("locks/row_locks.py", &["Postgresql", "OneNode", "RandomSchedules"]);
}

#[test]
fn row_locks_hold_across_nodes_and_a_holder_that_has_lost_one_does_not_commit() {
    unittest("locks/row_locks.py", &["ThreeNodes", "LostNodes"]);
}

#[test]
fn statements_transactions_and_dumps_read_one_snapshot_of_bounded_size() {
    unittest("locks/snapshots.py", &["Postgresql", "OneNode", "PinnedMemory"]);
}

#[test]
fn migrations_lose_no_row_of_a_writer_even_if_its_node_is_cut_off() {
    unittest("locks/migrations.py", &["Frameworks", "CutOffWriter"]);
}

#[test]
fn lock_table_loses_no_update_of_a_node_that_is_cut_off() {
    unittest("locks/migrations.py", &["CutOffFromLockTable"]);
}

#[test]
fn a_query_that_a_wider_type_overtakes_runs_again() {
    unittest("locks/migrations.py", &["BesideReaders"]);
}
