//! What every released version stored opens in this one, with the same answers (tests/released).
//! Statements that a release answered keep their names, types and rows (tests/record).

use std::path::{Path, PathBuf};

use tempfile::TempDir;
use tests::{Server, binary};

use crate::clients::python;

/// The versions that need a webhook and a second server. Their script starts all of them.
const WITH_SERVICES: [&str; 3] = ["released/bce45ee", "released/43b8c05a", "released/e787d320"];

/// Returns the directories of the other versions that have an archive of this name.
fn versions_with(archive: &str) -> Vec<PathBuf> {
    let all = std::fs::read_dir("released").unwrap().map(|entry| entry.unwrap().path());
    let all = all.filter(|version| !WITH_SERVICES.iter().any(|path| version.ends_with(path)));
    let found: Vec<_> = all.filter(|version| version.join(archive).is_file()).collect();
    assert!(!found.is_empty(), "no version has {archive}");
    found
}

fn text(path: &Path) -> String {
    path.to_str().unwrap().to_owned()
}

/// Unpacks an archive beside settings that name the folder `backup` as the store `archive`.
fn unpack(archive: &Path) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    python("released.py", &["unpack".to_owned(), text(archive), text(folder.path())]);
    let settings = format!("[stores.archive]\nurl = '{}/backup'\n", text(folder.path()));
    std::fs::write(folder.path().join("cnosdb.toml"), settings).unwrap();
    folder
}

fn start(folder: &Path) -> Server {
    let settings = text(&folder.join("cnosdb.toml"));
    Server::start_with(&folder.join("data"), &[("CNOSDB_CONFIG", &settings)])
}

fn run(step: &str, server: &Server, version: &Path) {
    python("released.py", &[step.to_owned(), server.url(), text(version)]);
}

/// Asks the questions before and after a restart, then changes the data.
fn check(server: Server, folder: &Path, version: &Path) {
    run("ask", &server, version);
    assert!(server.stop());
    let server = start(folder);
    run("ask", &server, version);
    run("change", &server, version);
}

fn check_with_services(origin: &str) {
    for version in WITH_SERVICES {
        let arguments = [text(&binary("cnosdb")), version.to_owned(), origin.to_owned()];
        python("released_services.py", &arguments);
    }
}

#[test]
fn what_released_versions_stored_opens_with_the_same_answers() {
    for version in versions_with("data.tar.xz") {
        let folder = unpack(&version.join("data.tar.xz"));
        check(start(folder.path()), folder.path(), &version);
    }
}

#[test]
fn backups_of_released_versions_are_restored_with_the_same_answers() {
    for version in versions_with("backup.tar.xz") {
        let folder = unpack(&version.join("backup.tar.xz"));
        let server = start(folder.path());
        run("restore", &server, &version);
        check(server, folder.path(), &version);
    }
}

#[test]
fn a_released_node_keeps_its_answers_and_resumes_its_slot_subscription_and_archive() {
    check_with_services("data");
}

#[test]
fn a_released_archive_is_restored_to_its_latest_change() {
    check_with_services("archive");
}

#[test]
fn a_released_encrypted_backup_is_restored_with_its_key() {
    check_with_services("vault");
}

#[test]
fn released_dumps_are_restored_with_the_same_answers() {
    let arguments = [text(&binary("cnosdb")), "released/e787d320".to_owned(), "dumps".to_owned()];
    python("released_services.py", &arguments);
}

/// `CNOSDB_RECORD_SAMPLE` sets how many cases are played, `CNOSDB_RANDOM_SEED` which.
fn check_record(record: &str) {
    let folder = tempfile::tempdir().unwrap();
    let set = |name: &str, usual: &str| std::env::var(name).unwrap_or_else(|_| usual.to_owned());
    let arguments = [
        text(&binary("cnosdb")),
        record.to_owned(),
        format!("--sample={}", set("CNOSDB_RECORD_SAMPLE", "1000")),
        format!("--seed={}", set("CNOSDB_RANDOM_SEED", "1")),
        format!("--failures={}", text(&folder.path().join("failures"))),
    ];
    assert!(python("../record/check.py", &arguments).ends_with(" 0 different\n"));
}

#[test]
fn views_of_0_5_0_keep_their_answers() {
    let archive = "record/answers/views-0.5.0.tar.xz".to_owned();
    python("../record/old_views.py", &["check".to_owned(), text(&binary("cnosdb")), archive]);
}

#[test]
fn recorded_statements_keep_the_answers_of_0_4_0() {
    check_record("0.4.0-dialect");
}

#[test]
fn recorded_statements_keep_the_answers_of_0_4_0_in_postgresql_mode() {
    check_record("0.4.0-mode");
}
