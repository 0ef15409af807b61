//! The manual is true: its examples run as they stand and give the printed results, and its tables have all names that
//! the product knows.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use tests::{Server, binary};

use crate::clients::check;
use crate::guarantees::run_script;

fn page(name: &str) -> String {
    std::fs::read_to_string(Path::new("../docs").join(name)).unwrap()
}

fn cli(server: &Server, arguments: &[&str]) -> String {
    let mut command = Command::new(binary("cnosdb-cli"));
    command.args(["-p", &server.port.to_string(), "--format", "tsv"]).args(arguments);
    check(&command.output().unwrap())
}

#[test]
fn the_examples_of_each_page_run_on_a_new_server() {
    run_script("manual.py", &[]);
}

#[test]
fn all_sql_of_the_manual_runs_on_one_server_and_leaves_the_sample_whole() {
    run_script("manual.py", &["--together"]);
}

/// Fails where a page lacks names, each behind a backtick.
fn check_names(on: &str, names: &BTreeSet<String>) {
    let text = page(on);
    let missing: Vec<&String> =
        names.iter().filter(|name| !text.contains(&format!("`{name}"))).collect();
    assert!(names.len() > 5 && missing.is_empty(), "{on} lacks {missing:?}");
}

#[test]
fn reference_pages_have_all_session_settings_and_metrics() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let lines = |text: &str| text.lines().map(str::to_owned).collect::<Vec<_>>();
    // PostgreSQL's own are documented there.
    let is_own = |line: &String| line.ends_with("\tCnosDB");
    let of_session = lines(&cli(&server, &["-c", "SHOW ALL"])).into_iter().filter(is_own);
    let of_session = of_session.map(|line| line.split('\t').next().unwrap().to_owned());
    check_names("reference/configuration.md", &of_session.collect());

    let metrics = tests::http(server.http_port, "GET /metrics", &[], b"").unwrap().body;
    let names = metrics.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    let names = names.map(|line| line.split(' ').next().unwrap().to_owned());
    check_names("operate/monitoring.md", &names.collect());
}

#[test]
fn the_tables_of_functions_settings_and_views_are_up_to_date() {
    run_script("reference.py", &[]);
}
