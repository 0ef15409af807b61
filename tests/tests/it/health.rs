//! Recovery from one survivor, and clusters with a sick node: the scripts of `tests/health`.

use crate::clients::unittest;

#[test]
fn one_survivor_becomes_a_cluster_with_all_its_rows() {
    unittest("health/survivor.py", &["Recovery"]);
}

#[test]
fn an_old_copy_of_a_directory_loses_no_acknowledged_row() {
    unittest("health/survivor.py", &["OldDirectory"]);
}

#[test]
fn a_database_without_replica_follows_the_cluster() {
    unittest("health/cluster_defaults.py", &["Replicas"]);
}

#[test]
fn an_empty_node_founds_a_cluster_only_if_it_is_told_to() {
    unittest("health/cluster_defaults.py", &["Founding"]);
}

#[test]
fn a_node_without_its_lease_on_the_catalog_refuses_clients() {
    unittest("health/cluster_defaults.py", &["CutOff"]);
}

#[test]
fn the_healthy_nodes_serve_while_disks_are_slow_or_stalled() {
    unittest("health/sick_nodes.py", &["Disks"]);
}

#[test]
fn the_healthy_nodes_serve_while_links_are_cut_or_slow() {
    unittest("health/sick_nodes.py", &["Links"]);
}

#[test]
fn sequences_locks_and_waiting_queries_cope_with_a_stopped_node() {
    unittest("health/sick_nodes.py", &["Sessions"]);
}
