//! History through copies, renames and switches: the scripts of `tests/life_cycle`.

use crate::clients::unittest;

#[test]
fn downsampled_and_sealed_windows_survive_copies_drops_and_ddl() {
    unittest("life_cycle/windows.py", &[]);
}

#[test]
fn subscribers_sources_and_alerts_go_on_through_ddl() {
    unittest("life_cycle/readers.py", &[]);
}

#[test]
fn no_restore_clone_or_switch_loses_the_last_copy() {
    unittest("life_cycle/last_copies.py", &[]);
}

#[test]
fn subqueries_and_functions_count_rows_once_beside_expiry_and_rewrites() {
    unittest("life_cycle/late_reads.py", &[]);
}
