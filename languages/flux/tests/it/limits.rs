//! Scripts that are too deep, too large or too slow end with an error.

use flux::ErrorKind;

use crate::harness::{run, script, tables};

/// `often` applies a function 65,536 times without deep calls.
const OFTEN: &str = "twice = (f) => (x) => f(x: f(x))
    some = (f) => twice(f: twice(f: twice(f: twice(f))))
    often = (f) => some(f: some(f: some(f: some(f)))) ";

fn all_fail(kind: ErrorKind, texts: &[&str]) {
    for text in texts {
        let outcome = run(script(&format!("{OFTEN}{text}"))).map(drop);
        assert_eq!(
            outcome.as_ref().map_err(flux::Error::kind),
            Err(kind),
            "{text:.99}: {outcome:?}"
        );
    }
}

#[test]
fn no_depth_overflows_the_stack() {
    for part in ["(", "[", "{x:", "-", "not ", "1+", "a.", "() => ", "\"${", "if ", "a()|>"] {
        all_fail(ErrorKind::Limit, &[&format!("x = {}", part.repeat(5000))]);
    }
    all_fail(
        ErrorKind::Limit,
        &[
            "f = (g) => g(g) f(g: f)",
            &format!("f = (g) => g(g){} f(g: f)", "|> sum()".repeat(490)),
            &format!(
                "f = (g) => a |> filter(fn: (r) => g(g)){} |> tableFind(fn: (key) => true) f(g: f)",
                "|> sum()".repeat(480)
            ),
            "x = often(f: (x) => [x])(x: 1)",
            "x = often(f: (x) => () => x)(x: 1)",
            "often(f: (x) => x |> sum())(x: a)",
        ],
    );
}

#[test]
fn long_lists_of_alternatives_and_long_pipelines_run() {
    let alternatives = "r._value == 0 or ".repeat(5000);
    tables(&format!("a |> filter(fn: (r) => {alternatives} r._value == 5) → _value: 5"));
    tables(&format!("a {} → _value: 16", "|> sum()".repeat(480)));
}

#[test]
fn the_aggregates_of_windows_take_the_memory_of_rows_not_of_tables() {
    tables("a |> aggregateWindow(every: 2ms, fn: median) |> count() → _value: 40000");
}

#[test]
fn whatever_grows_runs_out_of_memory() {
    all_fail(
        ErrorKind::Memory,
        &[
            r#"strings.repeat(v: "ab", i: math.maxint)"#,
            r#"often(f: (x) => x + x)(x: "a")"#,
            r#"often(f: (x) => "${x}${x}")(x: "a")"#,
            r#"often(f: (x) => strings.replaceAll(v: x, t: "a", u: x))(x: "aa")"#,
            r#"often(f: (x) => regexp.replaceAllString(r: /a/, v: x, t: x))(x: "aa")"#,
            "often(f: (x) => array.concat(arr: x, v: x))(x: [1])",
            "linearBins(start: 0.0, width: 1.0, count: math.maxint)",
            "twice(f: some(f: (x) => union(tables: [x, x])))(x: a)",
            r#"some(f: (x) => join(tables: {x, y: x}, on: ["host"]))(x: a)"#,
            "a |> window(every: 1ns, period: 1h)",
        ],
    );
    all_fail(ErrorKind::Limit, &["a |> aggregateWindow(every: 1us, fn: sum)"]);
}

#[test]
fn work_that_needs_no_memory_can_be_stopped() {
    all_fail(
        ErrorKind::Interrupted,
        &[
            "often(f: often(f: (x) => x + 1))(x: 0)",
            "x = some(f: some(f: (x) => [x, x]))(x: 1) x == x",
        ],
    );
}
