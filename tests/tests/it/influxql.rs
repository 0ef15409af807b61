//! InfluxQL over `/query`: the scripts `influxql_*.py` of tests/clients.

use tests::Server;

use crate::clients::python;

fn check(script: &str) {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    assert!(python(script, &[server.http_port.to_string()]).ends_with("ok\n"));
}

#[test]
fn the_queries_of_influxdbs_own_tests_get_its_answers() {
    check("influxql_suite.py");
}

#[test]
fn statements_formats_and_clients_get_what_influxdb_gives_them() {
    check("influxql_compared.py");
}

#[test]
fn policies_rights_and_continuous_queries_act_on_what_sql_sees() {
    check("influxql_shared.py");
}
