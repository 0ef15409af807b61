//! PromQL over HTTP: the requests of its clients, and answers compared with those of Prometheus.

use tests::{Server, binary};

use crate::clients::python;

#[test]
fn grafana_promtool_and_vmalert_get_the_answers_they_expect() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    assert!(python("promql_api.py", &[server.http_port.to_string()]).ends_with("ok\n"));
}

#[test]
fn expressions_of_dashboards_give_what_prometheus_gives() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let every = std::env::var("CNOSDB_PROMQL_EVERY").unwrap_or_else(|_| "5".to_owned());
    let arguments = [format!("http://127.0.0.1:{}", server.http_port), every];
    assert!(python("promql_dashboards.py", &arguments).ends_with(" 0 differences\n"));
}

#[test]
fn native_histograms_are_stored_and_answered_as_by_prometheus() {
    run_on_one_node("native_histograms.py");
}

#[test]
fn alerts_fire_and_resolve_through_restarts_and_failures() {
    run_on_one_node("alerts.py");
}

#[test]
fn rule_files_load_and_their_templates_read_as_in_prometheus() {
    run_on_one_node("rule_files.py");
}

fn run_on_one_node(script: &str) {
    let arguments = [binary("cnosdb").display().to_string(), "Single".to_owned()];
    assert!(python(script, &arguments).ends_with("ok\n"));
}
