//! Moving in from a real InfluxDB, and out to one.

use tests::Server;

use crate::clients::python;

#[test]
fn rows_move_in_from_influxdb_and_out_again_unchanged() {
    let folder = tempfile::tempdir().unwrap();
    let settings = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&settings, "[http]\nkeep_backslashes = true").unwrap();
    let envs = [("CNOSDB_CONFIG", settings.path().to_str().unwrap())];
    let server = Server::start_with(folder.path(), &envs);
    let files = folder.path().join("files/cnosdb").display().to_string();
    let http = format!("http://127.0.0.1:{}", server.http_port);
    assert!(python("moving.py", &[server.url(), http, files]).ends_with("ok\n"));
}
