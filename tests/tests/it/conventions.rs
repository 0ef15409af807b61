//! Conventions that outside programs rely on: quoting, logins, signals and limits of the process.

use tests::binary;

use crate::clients::python;

/// Runs a script that starts its own servers.
fn passes(script: &str) {
    let binary = binary("cnosdb").to_str().unwrap().to_owned();
    assert!(python(script, &[binary]).ends_with("ok\n"));
}

/// Runs the tests of `lifecycle.py` whose names have a word.
fn lifecycle_passes(word: &str) {
    let binary = binary("cnosdb").to_str().unwrap().to_owned();
    assert!(python("lifecycle.py", &[binary, word.to_owned()]).ends_with("ok\n"));
}

#[test]
fn a_node_starts_renews_its_certificate_and_stops_as_its_settings_say() {
    lifecycle_passes("test_alone");
}

#[test]
fn a_node_without_its_majority_is_live_and_not_ready() {
    lifecycle_passes("test_majority");
}

#[test]
fn a_leader_hands_over_before_it_stops() {
    lifecycle_passes("test_hand_over");
}

#[test]
fn the_alerts_and_the_dashboard_fit_the_metrics_of_a_cluster() {
    passes("monitoring.py");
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
fn the_default_settings_let_in_no_stranger() {
    passes("safe_logins.py");
}

#[test]
fn the_process_behaves_as_service_managers_expect() {
    passes("service.py");
}

#[test]
fn wide_and_loosely_typed_metrics_are_stored_and_read() {
    passes("wide_metrics.py");
}
