//! There is one SQL: no code or page chooses a dialect, and few places read the mode of a tenant.

use std::process::Command;

use crate::{root, sources};

/// Deleted names, each with the beginning of the paths in which it must not return.
const DELETED_NAMES: [(&str, &str); 7] = [
    ("is_postgresql", ""),
    ("model::Dialect", ""),
    ("KindRule", ""),
    ("has_strict_transactions", ""),
    ("LOG_TARGET", ""),
    ("Grammar", "query/"),
    ("may_pass", "cluster/src/"),
];

/// The ends of the paths of deleted modules, and of pages that only led to others.
const DELETED_FILES: [&str; 12] = [
    "common/model/src/dialect.rs",
    "/assumed_role.rs",
    "/dialect_marks.rs",
    "/first_row.rs",
    "/lenient.rs",
    "/sql_type/reach.rs",
    "/undecided.rs",
    "/docs/console.md",
    "/docs/flux-functions.md",
    "/docs/http.md",
    "/docs/moving-in.md",
    "/docs/troubleshooting.md",
];

/// The code that names a retired setting. It checks the one value, or reads old texts and dumps.
const USES_OF_RETIRED_SETTINGS: [&str; 6] = [
    "cli/src/old_dumps.rs",
    "query/engine/catalog/src/settings/definition.rs",
    "query/engine/catalog/src/settings/rows.rs",
    "query/engine/statements/src/ddl.rs",
    "query/planner/sql/src/marks.rs",
    "query/planner/sql/src/parser/removed_setting.rs",
];

/// The pages that describe old releases, or list the retired setting.
const PAGES_ON_OLD_DIALECTS: [&str; 4] = [
    "docs/formats/",
    "docs/upgrade.md",
    "docs/operate/backup.md",
    "docs/reference/configuration.md",
];

/// The pages in which "dialect" is a term of Flux or of SQLAlchemy.
const PAGES_ON_OTHER_DIALECTS: [&str; 2] = ["docs/show/flux.md", "docs/reference/tested.md"];

/// The reads of a tenant's mode that decide nothing: its two accessors, and the copy in a session.
const MODE_ACCESSORS: [&str; 3] = [
    "meta/src/catalog/instances.rs",
    "query/engine/catalog/src/pg_catalog.rs",
    "query/engine/session/src/state.rs",
];

/// Each other read of the mode. Call the function that makes a decision, instead of adding a read.
const MODE_DECISIONS: [&str; 17] = [
    // Whether `DATABASE` means a schema: in DDL, in a grant, and in `pg_database_size`.
    "query/engine/statements/src/ddl.rs",
    "query/engine/statements/src/postgres.rs",
    "query/engine/catalog/src/functions/statistics.rs",
    // The words of messages and of generated SQL.
    "meta/src/catalog/instances.rs",
    // Whether `pg_database` lists the names of the connection.
    "query/engine/catalog/src/pg_catalog/instance.rs",
    // Which tenants can stand in for `template1`.
    "query/engine/session/src/state/connect.rs",
    // Whether the name of a schema may be that of a retention policy.
    "query/engine/statements/src/postgres/databases.rs",
    // Who may name the users of the server, and whether a member belongs to the instance.
    "query/engine/runtime/src/access/postgres.rs",
    "query/engine/runtime/src/access/postgres.rs",
    // Whether the roles `owner` and `member` exist.
    "meta/src/catalog/instances.rs",
    // The kind of a plain table, and that of a plain materialized view.
    "query/engine/statements/src/ddl/kinds.rs",
    "query/engine/statements/src/snapshots.rs",
    // The rules of the texts and of the dumps of old releases.
    "query/engine/session/src/planning/upgrade.rs",
    "query/engine/catalog/src/settings/dumps.rs",
    // Stored names that must outlive a rename: of a tenant's folder, and of its backups.
    "query/engine/runtime/src/database/tenant_folders.rs",
    "cluster/backup/src/take.rs",
    // A dump writes the mode.
    "query/engine/statements/src/dump/instances.rs",
];

/// The catalog version of 0.5.0, the only release whose nodes may run beside this one.
const PREVIOUS_CATALOG_VERSION: u32 = 7;

fn tracked_files() -> Vec<String> {
    let listed = Command::new("git").current_dir(root()).args(["ls-files", "-z"]).output().unwrap();
    String::from_utf8(listed.stdout).unwrap().split_terminator('\0').map(str::to_owned).collect()
}

/// Returns the path and the text of each Rust file of the product, without its unit tests.
fn product_sources() -> Vec<(String, String)> {
    let mut files = Vec::new();
    for (path, text) in sources() {
        if !path.starts_with("xtask") && !path.iter().any(|part| part == "tests") {
            let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
            files.push((path.display().to_string(), product.to_owned()));
        }
    }
    assert!(files.len() > 500, "{} files were found", files.len());
    files
}

fn code_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.trim_start().starts_with("//"))
}

#[test]
fn the_names_and_files_of_the_old_rules_are_gone() {
    for (path, text) in product_sources() {
        for (name, scope) in DELETED_NAMES {
            assert!(!(path.starts_with(scope) && text.contains(name)), "{path} has {name}");
        }
        let has_history = text.to_lowercase().contains("released version");
        assert!(!has_history, "{path} speaks of released versions: name the release");
    }
    for path in tracked_files() {
        let rooted = format!("/{path}");
        assert!(!DELETED_FILES.iter().any(|end| rooted.ends_with(end)), "{path} is back");
    }
}

#[test]
fn no_code_branches_on_the_retired_settings() {
    for (path, text) in product_sources() {
        let names_one = code_lines(&text)
            .any(|line| line.contains("cnosdb.dialect") || line.contains("strict_transactions"));
        let is_listed = USES_OF_RETIRED_SETTINGS.contains(&path.as_str());
        assert!(is_listed || !names_one, "{path} names a setting that has no effect");
    }
}

#[test]
fn only_meta_can_name_the_formats_of_older_releases() {
    let text = std::fs::read_to_string(root().join("meta/src/command/formats.rs")).unwrap();
    let mut seen = 0;
    for line in text.lines().filter_map(|line| line.trim().strip_prefix("pub const ")) {
        let Some((name, value)) = line.split_once(": u32 = ") else { continue };
        let version: u32 = value.trim_end_matches(';').parse().unwrap();
        assert!(version > PREVIOUS_CATALOG_VERSION, "all nodes read {name}: make it pub(crate)");
        seen += 1;
    }
    assert!(seen > 0, "no public version was found");
}

#[test]
fn only_the_pages_on_old_releases_speak_of_a_dialect() {
    let mut pages = tracked_files();
    pages.retain(|path| path.starts_with("docs/") && path.ends_with(".md"));
    pages.push("README.md".to_owned());
    for path in pages {
        let mut exceptions = PAGES_ON_OLD_DIALECTS.iter().chain(&PAGES_ON_OTHER_DIALECTS);
        let is_listed = exceptions.any(|start| path.starts_with(start));
        let text = std::fs::read_to_string(root().join(&path)).unwrap().to_lowercase();
        assert!(is_listed || !text.contains("dialect"), "{path} speaks of a dialect");
    }
}

#[test]
fn only_the_listed_places_read_the_mode_of_a_tenant() {
    let count = |line: &str, names: &[&str]| -> usize {
        names.iter().map(|name| line.matches(name).count()).sum()
    };
    let mut reads = Vec::new();
    for (path, text) in product_sources() {
        for line in code_lines(&text) {
            let all = count(line, &[".has_separate_databases", ".databases_are_schemas"]);
            // These are the option of CREATE TENANT and ALTER TENANT, and belong to no tenant yet.
            let of_statements =
                count(line, &["options.has_separate_databases", " set.has_separate_databases"]);
            reads.extend(std::iter::repeat_n(path.clone(), all - of_statements));
        }
    }
    let mut listed: Vec<_> = MODE_ACCESSORS.into_iter().chain(MODE_DECISIONS).collect();
    reads.sort_unstable();
    listed.sort_unstable();
    assert_eq!(reads, listed);
}
