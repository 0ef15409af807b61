//! All kinds of tables share one way to write: one binder reads the syntax, one writer makes the rows.

use std::path::PathBuf;

use crate::sources;

const SESSION_WRITES: &str = "query/engine/session/src/write";
const BINDER: &str = "query/engine/session/src/write/bind";
const WRITER: &str = "query/executor/writer";

/// The calls that ask whether a table is a series table, a hypertable or an ordinary one.
const KIND_TESTS: [&str; 4] =
    [".is_series()", ".is_plain_series()", ".hypertable()", ".ordinary()"];
/// The most lines with such a call in all of `query`, and in the part of it that writes rows.
const KIND_TESTS_MAX: usize = 343;
const KIND_TESTS_OF_WRITES_MAX: usize = 104;

/// Returns the files of a folder, and that of the module with its name.
fn files_of(module: &str) -> Vec<(PathBuf, String)> {
    let mut files = sources();
    files.retain(|(path, _)| path.with_extension("").starts_with(module));
    assert!(files.len() > 10, "{} files were found in {module}", files.len());
    files
}

fn count_kind_tests(module: &str) -> usize {
    let files = files_of(module);
    let lines = files.iter().flat_map(|(_, text)| text.lines());
    lines.filter(|line| KIND_TESTS.iter().any(|call| line.contains(call))).count()
}

#[test]
fn writes_have_no_second_path_for_series_and_no_search_for_words() {
    let barred =
        ["InsertSource::Points", "literal_rows", "may_read_columns", "warn_of_respelled_tag"];
    for (path, text) in [files_of(SESSION_WRITES), files_of(WRITER)].concat() {
        let found = barred.into_iter().find(|name| text.contains(name));
        assert_eq!(found, None, "{}", path.display());
        assert!(!text.contains("tokenizer"), "{} reads tokens", path.display());
    }
}

#[test]
fn only_the_binder_of_writes_names_sqlparser() {
    for (path, text) in files_of(SESSION_WRITES) {
        let is_binder = path.with_extension("").starts_with(BINDER);
        assert!(is_binder || !text.contains("sqlparser"), "{} reads syntax", path.display());
    }
    for (path, text) in files_of("query") {
        let exports = |line: &str| {
            line.starts_with("pub") && line.contains(" use ") && line.contains("sqlparser")
        };
        assert!(!text.lines().any(exports), "{} exports sqlparser", path.display());
    }
}

#[test]
fn only_the_writer_evaluates_the_expressions_of_writes() {
    for (path, text) in files_of(SESSION_WRITES) {
        assert!(!text.contains("PhysicalExpr"), "{}: leave that to the writer", path.display());
    }
}

#[test]
fn no_more_lines_test_the_kind_of_a_table() {
    let of_writes = count_kind_tests(SESSION_WRITES) + count_kind_tests(WRITER);
    assert!(of_writes <= KIND_TESTS_OF_WRITES_MAX, "{of_writes} lines of writes test a kind");
    let all = count_kind_tests("query");
    assert!(all <= KIND_TESTS_MAX, "{all} lines of `query` test a kind");
}
