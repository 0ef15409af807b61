//! Files as people bring them: data by every way in, and settings.

use std::process::Command;

use tests::{Server, binary};

use crate::clients::python;

#[test]
fn ordinary_files_load_or_are_refused_with_a_remedy() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let files = folder.path().join("files/cnosdb").display().to_string();
    assert!(python("files.py", &[server.url(), files]).ends_with("ok\n"));
}

#[test]
fn loads_keep_all_rows_or_say_how_many_are_lost() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let files = folder.path().join("files/cnosdb").display().to_string();
    assert!(python("loads.py", &[server.url(), files]).ends_with("ok\n"));
}

#[test]
fn queries_of_files_give_the_answers_of_stored_tables() {
    crate::guarantees::run_script("file_queries.py", &[]);
}

#[test]
fn a_settings_file_from_windows_has_its_effect() {
    let folder = tempfile::tempdir().unwrap();
    let settings = folder.path().join("cnosdb.toml");
    let text = "\u{feff}[files]\r\nfolder = \"~/mine\"\r\n";
    std::fs::write(&settings, text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>())
        .unwrap();
    let envs =
        [("CNOSDB_CONFIG", settings.to_str().unwrap()), ("HOME", folder.path().to_str().unwrap())];
    let server = Server::start_with(&folder.path().join("data"), &envs);
    let export = b"COPY INTO 'a.csv' FROM (SELECT 1)";
    tests::http(server.http_port, "POST /api/v1/sql", &[], export).unwrap();
    assert!(folder.path().join("mine/cnosdb/a.csv").is_file());
}

#[test]
fn a_log_level_that_would_turn_the_log_off_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let settings = folder.path().join("cnosdb.toml");
    for (filter, is_valid) in [("warning", true), ("cluster", true), ("normal", false)] {
        std::fs::write(&settings, format!("[log]\nfilter = \"{filter}\"")).unwrap();
        let checked = Command::new(binary("cnosdb")).arg("check").arg(&settings).output().unwrap();
        assert_eq!(checked.status.success(), is_valid, "{filter}: {checked:?}");
    }
}

#[test]
fn an_unknown_setting_is_refused_by_name() {
    let folder = tempfile::tempdir().unwrap();
    let settings = folder.path().join("cnosdb.toml");
    for text in ["colour = 1", "[log]\ncolour = 1", "[colour]\nfilter = 1"] {
        std::fs::write(&settings, text).unwrap();
        let checked = Command::new(binary("cnosdb")).arg("check").arg(&settings).output().unwrap();
        let is_named = String::from_utf8_lossy(&checked.stderr).contains("colour");
        assert!(!checked.status.success() && is_named, "{text}: {checked:?}");
    }
}

#[test]
fn transfers_survive_slow_and_broken_links() {
    let seconds = std::env::var("CNOSDB_SLOW_LINK_SECONDS").unwrap_or_else(|_| "0".to_owned());
    let server = binary("cnosdb").display().to_string();
    assert!(python("links.py", &[server, seconds]).ends_with("ok\n"));
}
