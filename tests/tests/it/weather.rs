//! The quick start of the README: real observations are loaded, three questions are answered.
//! The expected figures were computed by PostgreSQL 15 from the same file (docs/contribute/testing.md).
//!
//! `make test` runs these tests, so they start no program but the server and the client.

use std::process::Command;

use tests::{Server, binary};

use crate::nodes::Nodes;

/// Runs the client in the root of the repository, and returns what it prints.
fn run_client(port: u16, tenant: &str, arguments: &[&str]) -> String {
    let output = Command::new(binary("cnosdb-cli"))
        .current_dir("..")
        .args(["-h", "127.0.0.1", "-p", &port.to_string(), "-U", "root", "-d", tenant])
        .args(["--format", "csv"])
        .args(arguments)
        .output()
        .unwrap();
    crate::clients::check(&output)
}

fn load_sample(port: u16, tenant: &str) {
    let loaded = run_client(port, tenant, &["-f", "docs/guide/data/load.sql"]);
    assert!(loaded.contains("COPY 26115"), "{loaded}");
}

fn assert_answers(port: u16, tenant: &str) {
    let answers = run_client(port, tenant, &["-f", "docs/guide/data/questions.sql"]);
    assert_eq!(answers, std::fs::read_to_string("../docs/guide/data/answers.csv").unwrap());
}

#[test]
fn the_quick_start_answers_as_postgresql_does() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    load_sample(server.port, "cnosdb");
    assert_answers(server.port, "cnosdb");
}

#[test]
fn a_replicated_database_of_a_tenant_keeps_its_answers_when_a_node_is_killed() {
    let mut nodes = Nodes::start_with(3, "default_replicas = 0\n");
    run_client(nodes.port(0), "cnosdb", &["-c", "CREATE TENANT airports"]);
    let create = "CREATE DATABASE weather WITH TTL '36500d' SHARD 3";
    run_client(nodes.port(0), "airports", &["-c", create]);
    load_sample(nodes.port(0), "airports");

    // This node has acknowledged the rows, and has founded the catalog.
    nodes.kill(0);
    assert_answers(nodes.port(1), "airports");
    assert_answers(nodes.port(2), "airports");

    nodes.restart(0);
    assert_answers(nodes.port(0), "airports");
}
