//! Transactions as clients see them: conflicts, pipelines, and random scripts beside PostgreSQL.

use tests::Server;

use crate::clients::python;
use crate::guarantees::run_script;
use crate::nodes::Nodes;

#[test]
fn concurrent_transactions_lose_no_update_and_an_abandoned_one_is_logged() {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("log");
    let server = Server::start_logged(&folder.path().join("data"), &log, &[]);
    python("transactions.py", &[server.url()]);
    assert!(server.stop());
    let log = std::fs::read_to_string(log).unwrap();
    assert_eq!(log.matches("a connection ended without COMMIT").count(), 1, "{log}");
}

#[test]
fn transactions_through_different_nodes_lose_no_update() {
    let nodes = Nodes::start(3);
    let url = |node| format!("postgresql://root@127.0.0.1:{}/cnosdb", nodes.port(node));
    python("transactions.py", &[url(1), url(2)]);
}

#[test]
fn ordinary_tables_keep_their_constraints_under_concurrent_writers() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    python("ordinary_tables.py", &[server.url()]);
}

#[test]
fn ordinary_tables_keep_their_constraints_through_different_nodes() {
    let nodes = Nodes::start(3);
    let url = |node| format!("postgresql://root@127.0.0.1:{}/cnosdb", nodes.port(node));
    python("ordinary_tables.py", &[url(1), url(2)]);
}

/// `CNOSDB_SCRIPT_STATEMENTS` sets how many statements run, `CNOSDB_SCRIPT_SEED` which.
#[test]
fn random_transactions_are_answered_as_by_postgresql() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let set = |name: &str, usual: &str| std::env::var(name).unwrap_or_else(|_| usual.to_owned());
    let (seed, count) = (set("CNOSDB_SCRIPT_SEED", "1"), set("CNOSDB_SCRIPT_STATEMENTS", "600"));
    python("transaction_scripts.py", &[server.url(), seed, count]);
}

#[test]
fn the_history_checker_finds_each_kind_of_anomaly() {
    python("snapshots/checker_cases.py", &[]);
}

#[test]
fn snapshots_on_one_node_are_prefixes_of_one_order_of_commits() {
    run_script("snapshots/history.py", &["--nodes=1", "--seconds=4", "--no-faults"]);
}

#[test]
fn snapshots_under_faults_are_prefixes_of_one_order_of_commits() {
    run_script("snapshots/history.py", &["--nodes=3", "--seconds=15"]);
}

#[test]
fn late_scans_and_transactions_keep_their_snapshot() {
    run_script("snapshots/cases.py", &[]);
}
