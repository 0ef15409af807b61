//! The shape of the repository: arrows between crates, headers, sizes, barred words, licences, majors.

#![allow(clippy::unwrap_used, reason = "tests stop where they do not get what they want")]

mod circles;
mod function_names;
mod manual;
mod one_sql;
mod source_times;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;

/// Crate → the crates of ours it may name (dev-dependencies too).
const ARROWS: &[(&str, &[&str])] = &[
    ("model", &[]),
    ("disk", &[]),
    ("wal", &["model", "disk"]),
    ("rowstore", &["model", "disk"]),
    ("encodings", &["model"]),
    ("window_states", &["model", "encodings"]),
    ("runs", &["model"]),
    ("records", &["model", "disk"]),
    (
        "tskv",
        &["model", "disk", "records", "encodings", "runs", "window_states", "rowstore", "wal"],
    ),
    ("replication", &["model"]),
    ("meta", &["model", "replication"]),
    ("cluster", &["model", "rowstore", "tskv", "replication", "meta"]),
    ("blob_store", &["model"]),
    ("certificates", &[]),
    ("connectors", &["model", "certificates"]),
    ("lake", &["model", "blob_store"]),
    ("cold", &["model", "tskv", "replication", "meta", "cluster", "blob_store"]),
    ("alerts", &["model"]),
    ("backup", &["model", "alerts", "cold", "rowstore", "tskv", "meta", "cluster", "blob_store"]),
    ("intake", &["model"]),
    ("heap", &[]),
    ("histogram", &[]),
    // `intake` is for the test that compares the two parsers of line protocol.
    ("protocols", &["model", "histogram", "intake"]),
    ("go_regex", &[]),
    ("influxql", &["go_regex"]),
    ("flux", &["go_regex", "influxql"]),
    ("promql", &["histogram", "go_regex"]),
    ("values", &["model", "heap"]),
    ("expressions", &["model", "window_states", "values"]),
    ("sql", &["model", "meta", "values"]),
    ("typing", &["values"]),
    ("upgrade", &["model", "values", "sql"]),
    ("deparser", &["values", "expressions", "sql", "typing"]),
    ("series_functions", &["model", "values", "expressions"]),
    ("window_functions", &["model", "values", "expressions"]),
    ("forecasts", &["model", "values", "expressions"]),
    ("geography", &["model", "values", "expressions"]),
    ("containers", &["model", "values", "expressions"]),
    ("text_search", &["model", "values", "expressions"]),
    ("timelines", &["model", "values", "expressions"]),
    (
        "toolkit",
        &["model", "values", "expressions", "series_functions", "timelines", "window_states"],
    ),
    (
        "analyzer",
        &[
            "model",
            "values",
            "forecasts",
            "geography",
            "containers",
            "text_search",
            "timelines",
            "toolkit",
            "window_functions",
            "expressions",
            "sql",
            "typing",
            "upgrade",
        ],
    ),
    (
        "execution",
        &["model", "timelines", "window_states", "meta", "cluster", "values", "expressions"],
    ),
    ("table_definitions", &["geography", "model", "meta", "values", "sql", "typing"]),
    (
        "ordinary_tables",
        &["analyzer", "cluster", "execution", "expressions", "meta", "model", "sql", "values"],
    ),
    (
        "stored_views",
        &[
            "cluster",
            "execution",
            "expressions",
            "meta",
            "model",
            "ordinary_tables",
            "timelines",
            "values",
        ],
    ),
    (
        "writer",
        &[
            "cluster",
            "execution",
            "expressions",
            "intake",
            "meta",
            "model",
            "ordinary_tables",
            "sql",
            "table_definitions",
            "typing",
            "values",
        ],
    ),
    (
        "runtime",
        &[
            "stored_views",
            "heap",
            "connectors",
            "containers",
            "geography",
            "cold",
            "alerts",
            "analyzer",
            "window_functions",
            "series_functions",
            "forecasts",
            "timelines",
            "toolkit",
            "model",
            "meta",
            "cluster",
            "values",
            "expressions",
            "sql",
            "execution",
            "blob_store",
            "intake",
            "ordinary_tables",
        ],
    ),
    (
        "catalog",
        &[
            "stored_views",
            "heap",
            "deparser",
            "model",
            "meta",
            "cluster",
            "values",
            "expressions",
            "sql",
            "table_definitions",
            "execution",
            "blob_store",
            "intake",
            "ordinary_tables",
            "writer",
            "runtime",
            "typing",
        ],
    ),
    ("metric_scans", &["model", "meta", "cluster", "values", "execution", "runtime", "promql"]),
    (
        "session",
        &[
            "stored_views",
            "heap",
            "model",
            "meta",
            "cluster",
            "values",
            "expressions",
            "sql",
            "table_definitions",
            "execution",
            "blob_store",
            "intake",
            "ordinary_tables",
            "writer",
            "runtime",
            "catalog",
            "analyzer",
            "metric_scans",
        ],
    ),
    ("migration", &["model", "connectors", "values", "sql"]),
    (
        "routines",
        &["model", "meta", "values", "typing", "sql", "writer", "runtime", "catalog", "session"],
    ),
    (
        "influx_files",
        &[
            "model",
            "meta",
            "values",
            "expressions",
            "sql",
            "blob_store",
            "protocols",
            "intake",
            "runtime",
            "session",
            "influxql",
        ],
    ),
    (
        "feeds",
        &[
            "model",
            "meta",
            "cluster",
            "connectors",
            "intake",
            "values",
            "sql",
            "execution",
            "runtime",
            "session",
        ],
    ),
    (
        "changes",
        &[
            "model",
            "encodings",
            "meta",
            "cluster",
            "connectors",
            "values",
            "expressions",
            "sql",
            "table_definitions",
            "execution",
            "ordinary_tables",
            "runtime",
            "catalog",
            "session",
            "feeds",
            "statements",
        ],
    ),
    (
        "statements",
        &[
            "upgrade",
            "analyzer",
            "toolkit",
            "geography",
            "stored_views",
            "feeds",
            "influx_files",
            "metric_scans",
            "routines",
            "migration",
            "connectors",
            "alerts",
            "protocols",
            "model",
            "meta",
            "cluster",
            "values",
            "expressions",
            "sql",
            "table_definitions",
            "execution",
            "blob_store",
            "intake",
            "ordinary_tables",
            "writer",
            "runtime",
            "catalog",
            "session",
            "backup",
            "lake",
            "go_regex",
            "influxql",
            "promql",
        ],
    ),
    (
        "query",
        &[
            "changes",
            "feeds",
            "connectors",
            "model",
            "meta",
            "cluster",
            "values",
            "expressions",
            "sql",
            "execution",
            "blob_store",
            "intake",
            "ordinary_tables",
            "runtime",
            "catalog",
            "session",
            "statements",
            "protocols",
            "flux",
            "influxql",
            "promql",
        ],
    ),
    ("pg", &["model", "certificates", "query"]),
    ("cnosdb-http", &["model", "histogram", "protocols", "query"]),
    ("cnosdb-console", &[]),
    (
        "cnosdb",
        &[
            "heap",
            "model",
            "tskv",
            "replication",
            "meta",
            "cluster",
            "cold",
            "query",
            "pg",
            "cnosdb-http",
            "cnosdb-console",
        ],
    ),
    ("cnosdb-cli", &["model", "certificates", "intake"]),
    ("slt", &[]),
    ("tests", &["model", "cluster", "cnosdb"]),
    ("xtask", &[]),
];

/// The folders that hold crates, lowest layer first. Folders of one layer do not name each other.
const LAYERS: &[&[&str]] = &[
    &["common"],
    &["tskv"],
    &["replication"],
    &["meta"],
    &["cluster"],
    &["languages"],
    &["query/types"],
    &["query/functions"],
    &["query/planner"],
    &["query/executor"],
    &["query/engine"],
    &["query/services"],
    &["query"],
    &["pg", "http"],
    &["server", "cli"],
    &["sqllogictest", "tests", "xtask"],
];

/// Not counting hidden folders.
const TOP_FOLDERS_MAX: usize = 18;
const CLUSTER_MODULES_MAX: usize = 12;

const LICENSES: [&str; 16] = [
    "Apache-2.0",
    "Apache-2.0 WITH LLVM-exception",
    "MIT",
    "MIT-0",
    "BSD-2-Clause",
    "BSD-3-Clause",
    "ISC",
    "Zlib",
    "Unicode-3.0",
    "CC0-1.0",
    "CDLA-Permissive-2.0",
    "MPL-2.0",
    "MPL-2.0+",
    "BSL-1.0",
    "bzip2-1.0.6",
    "Unlicense",
];

/// Libraries of which one major version only may be in the graph.
const SINGLE: [&str; 8] =
    ["arrow", "datafusion", "tokio", "prost", "openraft", "pgwire", "rustls", "sqlparser"];

/// Words that name nothing, as parts of names of files, modules, types and functions.
const BARRED: [&str; 7] =
    ["Manager", "Helper", "Processor", "tsfamily", "kvcore", "_util", "engine2"];

fn root() -> PathBuf {
    // Tests run in the folder of their package.
    std::env::current_dir().unwrap().parent().unwrap().to_path_buf()
}

fn metadata() -> Value {
    // This platform's crates alone: a fresh machine has fetched no others.
    let platform = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
    let output = Command::new(env!("CARGO"))
        .current_dir(root())
        .args(["metadata", "--format-version", "1", "--locked", "--offline"])
        .args(["--filter-platform", &platform])
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

fn text(value: &Value, key: &str) -> String {
    value[key].as_str().unwrap_or_default().to_owned()
}

fn sources() -> Vec<(PathBuf, String)> {
    let output =
        Command::new("git").current_dir(root()).args(["ls-files", "*.rs"]).output().unwrap();
    let names = String::from_utf8(output.stdout).unwrap();
    let read =
        |name: &str| (PathBuf::from(name), std::fs::read_to_string(root().join(name)).unwrap());
    names.lines().map(read).collect()
}

#[test]
fn crates_name_only_those_below_them() {
    let allowed: BTreeMap<&str, &[&str]> = ARROWS.iter().copied().collect();
    let metadata = metadata();
    let members: BTreeSet<String> =
        metadata["workspace_members"].as_array().unwrap().iter().map(Value::to_string).collect();
    for package in metadata["packages"].as_array().unwrap() {
        if !members.contains(&package["id"].to_string()) {
            continue;
        }
        let name = text(package, "name");
        let allowed = allowed.get(name.as_str());
        let allowed = allowed.unwrap_or_else(|| unreachable!("crate {name} has no row in ARROWS"));
        for dependency in package["dependencies"].as_array().unwrap() {
            let below = text(dependency, "name");
            let ours = ARROWS.iter().any(|(ours, _)| *ours == below);
            assert!(!ours || allowed.contains(&below.as_str()), "{name} may not name {below}");
        }
    }
}

#[test]
fn crates_name_only_their_own_folder_and_lower_layers() {
    let metadata = metadata();
    let root = text(&metadata, "workspace_root");
    let place = |path: String| {
        let within = std::path::Path::new(&path).strip_prefix(&root).unwrap();
        // The groups of `query` come before `query` itself.
        let found = LAYERS.iter().enumerate().find_map(|(layer, folders)| {
            Some((layer, *folders.iter().find(|folder| within.starts_with(folder))?))
        });
        found.unwrap_or_else(|| unreachable!("{path} has no row in LAYERS"))
    };
    let mut upward = BTreeSet::new();
    for package in metadata["packages"].as_array().unwrap() {
        if !metadata["workspace_members"].as_array().unwrap().contains(&package["id"]) {
            continue;
        }
        let (layer, folder) = place(text(package, "manifest_path"));
        let dependencies = package["dependencies"].as_array().unwrap();
        for dependency in dependencies.iter().filter(|one| one["path"].is_string()) {
            let (other_layer, other_folder) = place(text(dependency, "path"));
            if other_folder != folder && other_layer >= layer {
                let names = [package, dependency].map(|one| one["name"].as_str().unwrap());
                upward.insert((names[0], names[1]));
            }
        }
    }
    assert!(upward.is_empty(), "these imports do not lead downwards: {upward:?}");
}

#[test]
fn only_the_analyzer_plans_queries_and_its_patterns_name_every_field() {
    for (path, text) in sources().into_iter().filter(|(path, _)| path.starts_with("query")) {
        let plans = ["SqlToRel", "statement_to_plan"].into_iter().any(|name| text.contains(name));
        assert!(!plans, "{} calls DataFusion's planner", path.display());
        let skips = text
            .lines()
            .any(|line| line.trim() == ".." || (line.contains("ast::") && line.contains(", .. }")));
        assert!(
            !(skips && path.starts_with("query/planner/analyzer")),
            "{} skips fields",
            path.display()
        );
    }
}

#[test]
fn the_writer_does_not_depend_on_sqlparser() {
    // DataFusion exports the parser, so the manifest cannot tell. These functions read only strings.
    let allowed = [
        "use sql::marks::is_old;",
        "use sql::marks::unmarked;",
        "use sql::marks::{marked, unmarked};",
        "use sql::normalize::is_moving;",
    ];
    let files: Vec<_> = sources()
        .into_iter()
        .filter(|(path, _)| path.starts_with("query/executor/writer"))
        .collect();
    assert!(files.len() > 10, "{} files were found", files.len());
    for (path, text) in files {
        for line in text.lines().filter(|line| !allowed.contains(line)) {
            assert!(
                !line.contains("sqlparser") && !line.contains("sql::"),
                "{} reads syntax: {line}",
                path.display()
            );
        }
    }
}

#[test]
fn the_root_has_at_most_18_folders() {
    let listed = Command::new("git").current_dir(root()).args(["ls-files", "-z"]).output().unwrap();
    let names = String::from_utf8(listed.stdout).unwrap();
    let folders = names.split('\0').filter_map(|name| Some(name.split_once('/')?.0));
    let folders: BTreeSet<&str> = folders.filter(|folder| !folder.starts_with('.')).collect();
    assert!((1..=TOP_FOLDERS_MAX).contains(&folders.len()), "put it into a layer: {folders:?}");
}

#[test]
fn cluster_has_at_most_12_modules() {
    let module = |(path, _): (PathBuf, String)| {
        let first = path.strip_prefix("cluster/src").ok()?.iter().next()?.to_str()?;
        Some(first.trim_end_matches(".rs").to_owned()).filter(|name| name != "lib")
    };
    let modules: BTreeSet<String> = sources().into_iter().filter_map(module).collect();
    assert!(
        (1..=CLUSTER_MODULES_MAX).contains(&modules.len()),
        "put it into a folder: {modules:?}"
    );
}

#[test]
fn folders_of_runtime_name_lower_folders_only() {
    check_layers("query/engine/runtime/src", &["access", "database", "files"]);
}

#[test]
fn folders_of_session_name_lower_folders_only() {
    check_layers(
        "query/engine/session/src",
        &["state", "partitions", "planning", "write", "owners", "view_changes", "timescale"],
    );
}

#[test]
fn folders_of_query_name_lower_folders_only() {
    check_layers("query/src", &["influxql", "flux", "schedules", "sources", "background"]);
}

/// Checks that each file names only its own folder and those before it.
fn check_layers(root: &str, layers: &[&str]) {
    let layer = |name: &str| layers.iter().position(|layer| *layer == name);
    let mut seen = 0;
    for (path, text) in sources() {
        let Ok(within) = path.strip_prefix(root) else { continue };
        let folder = within.iter().next().unwrap().to_str().unwrap().trim_end_matches(".rs");
        if folder == "lib" {
            continue;
        }
        let own = layer(folder).unwrap_or_else(|| unreachable!("{folder} has no layer"));
        for (number, line) in text.lines().enumerate() {
            let code = line.split("//").next().unwrap_or_default();
            for path_of in code.split("crate::").skip(1) {
                let named: String =
                    path_of.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
                let below = layer(&named).is_some_and(|named| named <= own);
                assert!(below, "{}:{}: names {named:?} above it", path.display(), number + 1);
                seen += 1;
            }
        }
    }
    assert!(seen > 5, "{seen} paths were found");
}

#[test]
fn the_test_script_runs_or_lists_the_ignored_tests_of_every_file() {
    let script = std::fs::read_to_string(root().join("scripts/test.sh")).unwrap();
    for (path, text) in sources() {
        if text.lines().any(|line| line.trim_start().starts_with("#[ignore")) {
            let filter = format!("{}::", path.file_stem().unwrap().display());
            assert!(script.contains(&filter), "scripts/test.sh does not name {filter}");
        }
    }
}

#[test]
fn a_crate_is_compiled_as_a_test_exactly_if_it_has_unit_tests() {
    let (metadata, sources) = (metadata(), sources());
    let packages = metadata["packages"].as_array().unwrap().iter();
    let ours = packages.filter(|package| package["source"].is_null());
    let mut seen = 0;
    for target in ours.flat_map(|package| package["targets"].as_array().unwrap()) {
        let main = PathBuf::from(text(target, "src_path"));
        let folder = main.parent().unwrap().strip_prefix(root()).unwrap();
        if folder.ends_with("src") {
            let has_tests = sources.iter().any(|(path, text)| {
                path.starts_with(folder)
                    && (text.contains("#[test]") || text.contains("#[tokio::test"))
            });
            assert_eq!(target["test"], has_tests, "correct `test` in the manifest of {folder:?}");
            seen += 1;
        }
    }
    assert!(seen > 40, "{seen} crates were found");
}

#[test]
fn no_doc_comment_has_a_test_because_none_would_run() {
    for (path, text) in sources() {
        let fences = text.lines().filter_map(|line| {
            ["/// ```", "//! ```"].iter().find_map(|fence| line.trim().strip_prefix(fence))
        });
        let is_rust = |language: &str| language.is_empty() || language.starts_with("rust");
        assert!(!fences.step_by(2).any(is_rust), "{}: make it a unit test", path.display());
    }
}

#[test]
fn storage_and_cluster_build_without_datafusion() {
    for (name, text) in
        ["tskv", "replication", "meta", "cluster", "common/blob_store", "common/protocols"].map(
            |name| (name, std::fs::read_to_string(root().join(name).join("Cargo.toml")).unwrap()),
        )
    {
        assert!(!text.contains("datafusion"), "{name} names datafusion");
    }
}

#[test]
fn every_file_says_what_it_is_and_is_one_idea_long() {
    for (path, text) in sources() {
        assert!(text.starts_with("//!"), "{} has no header", path.display());
        assert!(!path.ends_with("mod.rs"), "{}: write foo.rs beside foo/", path.display());
        let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let lines = product.lines().count();
        assert!(lines <= 800, "{} has {lines} lines", path.display());
    }
}

#[test]
fn names_say_something() {
    for (path, text) in sources() {
        if path.starts_with("xtask") {
            continue;
        }
        for (number, line) in text.lines().enumerate() {
            let declares = ["struct ", "enum ", "trait ", "fn ", "mod "]
                .iter()
                .any(|word| line.contains(word));
            let barred = BARRED.iter().find(|word| declares && line.contains(**word));
            assert!(barred.is_none(), "{}:{}: {barred:?}", path.display(), number + 1);
        }
    }
}

#[test]
fn licences_are_allowed() {
    for package in metadata()["packages"].as_array().unwrap() {
        let license = text(package, "license").replace('/', " OR ");
        let one_of = license.split(" OR ").any(|choice| {
            choice
                .trim_matches(['(', ')', ' '])
                .split(" AND ")
                .all(|part| LICENSES.contains(&part.trim_matches(['(', ')', ' '])))
        });
        let named = license.is_empty() && !text(package, "license_file").is_empty();
        assert!(
            one_of || named,
            "{} {}: {license}",
            text(package, "name"),
            text(package, "version")
        );
    }
}

#[test]
fn majors_are_single_and_aws_lc_is_absent() {
    let mut versions: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for package in metadata()["packages"].as_array().unwrap() {
        versions.entry(text(package, "name")).or_default().insert(text(package, "version"));
    }
    for name in SINGLE {
        let found = versions.get(name).map_or(0, BTreeSet::len);
        assert!(found <= 1, "{name}: {:?}", versions.get(name));
    }
    assert!(!versions.contains_key("openssl-sys"), "rustls only");
}

#[test]
fn formats_have_their_pages() {
    for (path, text) in sources() {
        for line in text.lines().filter_map(|line| line.trim().strip_prefix("// FORMAT: ")) {
            let page = line.split(',').next().unwrap_or_default();
            assert!(root().join(page).is_file(), "{} names {page}", path.display());
        }
    }
}
