//! Flux and the API of InfluxDB 2: the scripts `flux_*.py` of tests/clients.

use tests::binary;

use crate::clients::python;

fn check(script: &str, arguments: &[String]) {
    let arguments = [&[binary("cnosdb").display().to_string()], arguments].concat();
    assert!(python(script, &arguments).ends_with("ok\n"));
}

/// `CNOSDB_FLUX_QUERIES` sets how many, `CNOSDB_COMPARED_SEED` where the random numbers begin.
fn check_random(nodes: &str, queries: &str) {
    let set = |name: &str, usual: &str| std::env::var(name).unwrap_or_else(|_| usual.to_owned());
    let (queries, seed) = (set("CNOSDB_FLUX_QUERIES", queries), set("CNOSDB_COMPARED_SEED", nodes));
    check("flux_random.py", &[nodes.to_owned(), queries, seed]);
}

#[test]
fn clients_of_influxdb_2_are_served_within_privileges_and_limits() {
    check("flux_api.py", &[]);
}

#[test]
fn random_flux_equals_influxql_and_itself_without_pushdown_on_one_node() {
    check_random("1", "30");
}

#[test]
fn random_flux_equals_influxql_and_itself_without_pushdown_on_three_nodes() {
    check_random("3", "8");
}
