//! What agents send, and the answers by which they decide to send again: tests/clients/agents.py.

use tests::Server;

use crate::clients::python;

#[test]
fn requests_of_agents_are_stored_or_refused_as_they_expect() {
    let folder = tempfile::tempdir().unwrap();
    let settings = folder.path().join("cnosdb.toml");
    std::fs::write(&settings, "[http]\ncors_origins = ['https://panel.example.com']\n").unwrap();
    let envs =
        [("CNOSDB_OPENTSDB_ADDR", "127.0.0.1:0"), ("CNOSDB_CONFIG", settings.to_str().unwrap())];
    let server = Server::start_with(&folder.path().join("data"), &envs);
    let ports = [server.http_port, server.opentsdb_port.unwrap()].map(|port| port.to_string());
    assert!(python("agents.py", &ports).ends_with("ok\n"));
}
