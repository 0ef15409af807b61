//! Conventions that outside programs rely on: quoting, logins, signals and limits of the process.

use tests::binary;

use crate::clients::python;

/// Runs a script that starts its own servers.
fn passes(script: &str) {
    let binary = binary("cnosdb").to_str().unwrap().to_owned();
    assert!(python(script, &[binary]).ends_with("ok\n"));
}

#[test]
fn odd_names_pass_through_statements_dumps_and_protocols() {
    passes("odd_names.py");
}

#[test]
fn logins_and_connections_behave_as_clients_expect() {
    passes("connections.py");
}

#[test]
fn the_process_behaves_as_service_managers_expect() {
    passes("service.py");
}

#[test]
fn wide_and_loosely_typed_metrics_are_stored_and_read() {
    passes("wide_metrics.py");
}
