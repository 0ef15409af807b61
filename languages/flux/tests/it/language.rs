//! Grammar, operators, functions and errors.

use crate::harness::{errors, tables, values};

#[test]
fn operators_bind_as_the_specification_says() {
    values(
        "1 + 2 * 3 - 7 / 2 % 2 → 6
        10 - 3 - 2 → 5
        2.0 * 3.0 ^ 2.0 → 18
        true or false and false → true
        not 1 > 2 and 1 < 1.5 → true
        0<-1 → false
        if false then 1 else if true then 2 else 3 → 2
        math.maxint + 1 == math.minint → true
        -1 < math.maxuint → true
        {x: [1], y: 2} == {y: 2, x: [1]} → true",
    );
}

#[test]
fn null_spreads_unless_logic_decides_without_it() {
    values(
        "{}.x + 1 → <null>
        {}.x == {}.x → <null>
        [{}.x and false, {}.x or true, {}.x and true] → [false, true, <null>]
        not exists {}.x → true
        if {}.x then 1 else 2 → 2
        false and 1 / 0 == 1 → false",
    );
}

#[test]
fn every_kind_of_literal_is_read() {
    values(
        r#"[.5, 2.] → [0.5, 2]
        -14mo8d90m1µs → -1y2mo1w1d1h30m1us
        [2026-02-03, 2026-02-03T04:05:06+01:00] → [2026-02-03T00:00:00Z, 2026-02-03T03:05:06Z]
        "\xc3\xa9 \"$ \${x} ${ {n: "${1 + 1}"}.n }" → é "$ ${x} 2
        8 / 2 / 2 == 2 and "a/b" =~ /^a\/\w$/ → true
        ["b": 1, "a": 2,] → [a: 2, b: 1]
        {"x y": [4, 5]}["x y"][1] → 5"#,
    );
}

#[test]
fn functions_capture_their_scope_and_take_defaults_and_pipes() {
    values(
        "((x) => (y=x) => x * 10 + y)(x: 3)() → 33
        4 |> ((v=<-, by=2) => { twice = v * by return {v, twice} })() → {twice: 8, v: 4}
        ((r) => ({r with x: r.y, z: r.x}))(r: {x: 1, y: 2}) → {x: 2, y: 2, z: 1}",
    );
}

#[test]
fn results_are_yields_and_streams_that_nothing_uses() {
    tables(
        r#"x = a |> max() |> yield(name: "high") → result,_value: high,7
        a |> sum() |> yield(name: "s") |> count() → result,_value: s,16 | _result,1
        x = a |> sum() x x |> count() → _value: 1"#,
    );
    errors("a b → more than one result\n x = 1 → no streaming data");
}

#[test]
fn errors_name_line_and_column() {
    errors("a\n  |> limit(n: 1 → @2:16: expected `,` or `)`
        a\n |> limit(m: 1) → @2:5: limit: found unexpected argument m
        a\n|> map(fn: (r) => ({x: r._value * 1.5})) → @2:33: unsupported binary expression int * float
        a\n|> mean(column: \"é\") |> sum() → @2:4: mean: column \"é\" does not exist
        f = () =>\n nowhere → @2:2: undefined identifier nowhere");
}

#[test]
fn mistakes_and_refusals_come_with_a_remedy() {
    errors(
        r#"x = 'a' → double quotes
        f = (r) => {x: 1} → parentheses around the record
        schema.measurements() → add import "influxdata/influxdb/schema"
        x = now() - 1h → date.sub()
        import "http/requests" → let the client send
        import "influxdata/influxdb/tasks" → DOWNSAMPLE
        csv.from(file: "x") → COPY
        buckets(host: "x") → scripts reach no other server"#,
    );
}
