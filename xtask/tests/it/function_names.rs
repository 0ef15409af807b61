//! The rules of `execution` and `stored_views` read a function's properties, never its name.

use crate::sources;

const CRATES: [&str; 2] = ["query/executor/execution", "query/executor/stored_views"];
const REGISTRY: &str = "query/functions/expressions/src/registry";

/// What DataFusion and our code call a function, or a call of one.
const RECEIVERS: [&str; 7] = ["call", "fun", "fun()", "func", "function", "udaf", "udf"];

/// The code that reads a name and decides nothing by which function has it.
const EXCEPTIONS: [&str; 5] = [
    // The fingerprint of a view, and the reason why it stores nothing.
    "(call.name(), call.func.signature())",
    "(call.func.name(), call.func.signature())",
    // These are the names of output columns.
    "AsyncFuncExpr::try_new(call.name(),",
    ".map(|function| function.name().to_owned())",
    "function.name().starts_with(FIRST_OF_EQUAL)",
];

/// Returns the lines of the product's code, with each chain of methods on one line.
fn statements(text: &str) -> Vec<String> {
    let product = text.split("#[cfg(test)]").next().unwrap_or_default();
    let mut all: Vec<String> = Vec::new();
    for line in product.lines().map(str::trim).filter(|line| !line.starts_with("//")) {
        match all.last_mut() {
            Some(chain) if line.starts_with('.') => chain.push_str(line),
            _ => all.push(line.to_owned()),
        }
    }
    all
}

/// Returns whether a line reads the name of a function, or compares anything with one of some names.
fn uses_name(line: &str, names: &[&str]) -> bool {
    let line = EXCEPTIONS.iter().fold(line.to_owned(), |line, allowed| line.replace(allowed, ""));
    let reads = line.match_indices(".name()").any(|(at, _)| {
        let before = &line[..at];
        let ends_word = |rest: &str| !rest.ends_with(|c: char| c.is_alphanumeric() || c == '_');
        RECEIVERS.iter().any(|receiver| before.strip_suffix(receiver).is_some_and(ends_word))
    });
    let compares = names.iter().any(|name| {
        let forms = ["== @", "!= @", "@ =>", "@ if ", "@ |", "| @", "@].contains("];
        forms.iter().any(|form| line.contains(&form.replace('@', &format!("\"{name}\""))))
    });
    reads || compares || line.contains(".name() == \"") || line.contains(".name() != \"")
}

#[test]
fn no_rule_of_execution_or_stored_views_compares_the_name_of_a_function() {
    let sources = sources();
    let tables = sources.iter().filter(|(path, _)| path.starts_with(REGISTRY));
    let rows = tables.flat_map(|(_, text)| text.lines());
    let names: Vec<_> =
        rows.filter_map(|row| Some(row.strip_prefix("    (\"")?.split_once('"')?.0)).collect();
    assert!(names.len() > 50, "{} names were found", names.len());
    for folder in CRATES {
        let files: Vec<_> = sources.iter().filter(|(path, _)| path.starts_with(folder)).collect();
        assert!(files.len() > 20, "{} files were found in {folder}", files.len());
        for (path, text) in files {
            let found = statements(text).into_iter().find(|line| uses_name(line, &names));
            assert_eq!(found, None, "{}: state a property in {REGISTRY}", path.display());
        }
    }
}

#[test]
fn the_search_for_names_finds_comparisons_but_not_columns_or_new_calls() {
    let finds = |text: &str| statements(text).iter().any(|line| uses_name(line, &["sum"]));
    for comparison in [
        "match function.fun().name() {",
        "SAFE.contains(&call.name())",
        "let name = own\n    .func\n    .name();",
        "operator.name() == \"checked_add\"",
        "\"count\" | \"sum\" => Rule::Add,",
    ] {
        assert!(finds(comparison), "{comparison}");
    }
    for other in ["column.name() == time", "state.udaf(\"sum\")?", "// call.name()"] {
        assert!(!finds(other), "{other}");
    }
}
