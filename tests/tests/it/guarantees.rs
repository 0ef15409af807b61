//! What a cluster promises about definitions, snapshots, slow links and stalls (`guarantees.py`).

use tests::binary;

use crate::clients::python;

fn run(classes: &[&str]) {
    let mut arguments = vec![binary("cnosdb").display().to_string()];
    arguments.extend(classes.iter().map(|class| (*class).to_owned()));
    let said = python("guarantees.py", &arguments);
    println!("{said}");
    assert!(said.ends_with("ok\n"));
}

#[test]
fn definitions_are_seen_on_every_node_once_they_are_acknowledged() {
    run(&["Definitions", "RandomDefinitions"]);
}

#[test]
fn a_node_without_the_catalog_warns_or_refuses() {
    run(&["WithoutCatalog"]);
}

#[test]
fn a_statement_reads_a_vnode_at_one_moment() {
    run(&["Snapshots"]);
}

#[test]
fn a_large_write_crosses_a_slow_link() {
    run(&["SlowLinks"]);
}

#[test]
fn locks_stall_nobody_for_long() {
    run(&["Stalls", "RowLocks"]);
}
