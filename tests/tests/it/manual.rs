//! The manual is true: its SQL runs as it stands, and its tables have all names that the product knows.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use tests::{Server, binary};

use crate::clients::check;

/// Directories of `docs` that describe the code. Their SQL is not meant to be run.
const FOR_CONTRIBUTORS: [&str; 3] = ["decisions", "formats", "internals"];

fn root() -> PathBuf {
    Path::new("..").canonicalize().unwrap()
}

fn docs() -> PathBuf {
    root().join("docs")
}

fn page(name: &str) -> String {
    std::fs::read_to_string(docs().join(name)).unwrap()
}

/// Returns the SQL of a page.
fn examples(text: &str) -> String {
    let blocks = text.split("\n```sql\n").skip(1);
    blocks.map(|rest| rest.split("\n```").next().unwrap().to_owned() + "\n").collect()
}

fn cli(server: &Server, arguments: &[&str]) -> String {
    let mut command = Command::new(binary("cnosdb-cli"));
    command.args(["-p", &server.port.to_string(), "--format", "tsv"]).args(arguments);
    // The manual names files as they are found from the top of a clone.
    command.current_dir(root());
    check(&command.output().unwrap())
}

/// Returns the pages for users in a directory and below it.
fn pages_in(directory: &Path) -> Vec<PathBuf> {
    let mut pages = Vec::new();
    for path in std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if path.extension().is_some_and(|extension| extension == "md") {
            pages.push(path);
        } else if path.is_dir() && !FOR_CONTRIBUTORS.iter().any(|name| path.ends_with(name)) {
            pages.extend(pages_in(&path));
        }
    }
    pages
}

/// Returns each page that has SQL, with that SQL: the README, the pages in the order of its links,
/// and then the others.
fn scripts_in_reading_order() -> Vec<(PathBuf, String)> {
    let readme = root().join("README.md");
    let text = std::fs::read_to_string(&readme).unwrap();
    let links = text.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
    let links: Vec<PathBuf> = links.map(|link| root().join(link)).collect();
    let mut pages = pages_in(&docs());
    pages.sort();
    pages.sort_by_key(|page| links.iter().position(|link| link == page).unwrap_or(links.len()));
    let scripts = std::iter::once(readme).chain(pages).map(|page| {
        let sql = examples(&std::fs::read_to_string(&page).unwrap());
        (page, sql)
    });
    let scripts: Vec<_> = scripts.filter(|(_, sql)| !sql.is_empty()).collect();
    assert!(scripts.len() >= 8, "{} pages have SQL", scripts.len());
    scripts
}

fn run_script(server: &Server, page: &Path, sql: &str) {
    println!("{}", page.display());
    let script = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(script.path(), sql).unwrap();
    cli(server, &["-f", script.path().to_str().unwrap()]);
}

#[test]
fn all_sql_of_the_manual_runs_in_a_new_database() {
    for (page, sql) in scripts_in_reading_order() {
        let folder = tempfile::tempdir().unwrap();
        run_script(&Server::start(folder.path()), &page, &sql);
    }
}

#[test]
fn all_sql_of_the_manual_runs_on_one_server_and_leaves_the_sample_whole() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    cli(&server, &["-f", "docs/guide/data/load.sql"]);
    let sample = || cli(&server, &["-c", "SELECT * FROM weather.air ORDER BY origin, time"]);
    let loaded = sample();
    assert_eq!(loaded.lines().skip(1).count(), 26_115);
    for (page, sql) in scripts_in_reading_order() {
        run_script(&server, &page, &sql);
        assert!(sample() == loaded, "{} changes the sample", page.display());
    }
}

/// Fails where a page lacks names, each behind a backtick.
fn check_names(on: &str, names: &BTreeSet<String>) {
    let text = page(on);
    let missing: Vec<&String> =
        names.iter().filter(|name| !text.contains(&format!("`{name}"))).collect();
    assert!(names.len() > 5 && missing.is_empty(), "{on} lacks {missing:?}");
}

#[test]
fn reference_pages_have_all_settings_metrics_and_statements() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let lines = |text: &str| text.lines().map(str::to_owned).collect::<Vec<_>>();
    // PostgreSQL's own are documented there.
    let is_own = |line: &String| line.ends_with("\tCnosDB");
    let of_session = lines(&cli(&server, &["-c", "SHOW ALL"])).into_iter().filter(is_own);
    let of_session = of_session.map(|line| line.split('\t').next().unwrap().to_owned());
    check_names("configuration.md", &of_session.collect());

    let config = check(&Command::new(binary("cnosdb")).arg("config").output().unwrap());
    let mut section = String::new();
    let mut settings = BTreeSet::new();
    for line in config.lines().filter(|line| !line.starts_with('#')) {
        if let Some(name) = line.strip_prefix('[') {
            section = name.trim_end_matches(']').to_owned() + ".";
        } else if let Some((key, _)) = line.split_once(" = ") {
            settings.insert(format!("{section}{key}"));
        }
    }
    check_names("configuration.md", &settings);

    let metrics = tests::http(server.http_port, "GET /metrics", &[], b"").unwrap().body;
    let names = metrics.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    let names = names.map(|line| line.split(' ').next().unwrap().to_owned());
    check_names("monitoring.md", &names.collect());

    let statements = page("sql/statements.md");
    let told = cli(&server, &["-c", "\\h"]);
    let names = told.lines().skip(1).flat_map(|line| line.split(", "));
    for name in names {
        assert!(statements.contains(name), "sql/statements.md lacks {name}");
    }
}
