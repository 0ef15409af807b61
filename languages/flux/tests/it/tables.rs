//! The functions of tables, on the rows of the harness.

use crate::harness::{answer, errors, tables};

#[test]
fn aggregates_keep_the_group_key_and_selectors_the_row() {
    tables(
        r#"data |> mean() → host,_time,_value: a,absent,4 | b,absent,2
        data |> count() → _value: 4 | 2
        data |> last() → _time,_value: 01:10,7 | 00:10,2
        data |> spread() → _value: 6 | 0
        a |> limit(n: 3) |> stddev() → _value: 2
        a |> median() → _value: 4
        a |> quantile(q: 0.25, method: "exact_mean") → _value: 2.5
        a |> median(method: "exact_selector") → _time: 00:20
        a |> integral(unit: 10s) → _value: 32
        b |> timeWeightedAvg(unit: 1s) → _value: 2
        a |> histogram(bins: [3.0, 9.0]) |> histogramQuantile(quantile: 0.75) → _value: 6
        a |> reduce(identity: {p: 1}, fn: (r, accumulator) => ({p: accumulator.p * r._value}))
            → p: 105"#,
    );
}

#[test]
fn windows_are_cut_at_the_range_and_filled() {
    tables(
        r#"a |> aggregateWindow(every: 30s, fn: sum) → _time,_value: 00:30,9 01:00,- 01:20,7
        a |> aggregateWindow(every: 30s, fn: max, offset: 5s, createEmpty: false, timeSrc: "_start")
            → _time,_value: 00:00,1 00:05,5 01:05,7
        a |> window(every: 20s, period: 40s) |> sum() → _value: 6 | 9 | 3 | 7 | 7
        a |> window(every: 1ns) |> count() → _value: 1 | 1 | 1 | 1
        a |> window(every: 20s) |> window(every: inf) → _value: 1 5 3 7
        option location = timezone.location(name: "Europe/Rome")
        array.from(rows: [{_time: now()}]) |> range(start: -1y, stop: 1y) |> window(every: 1d)
            → _start,_stop: 2026-03-28T23:00:00,2026-03-29T22:00:00"#,
    );
}

#[test]
fn basic_aggregates_of_windows_equal_those_of_a_function_that_calls_them() {
    for name in ["count", "sum", "mean", "min", "max", "first", "last"] {
        for windows in
            ["25s", "7s, period: 30s", "20s, period: -5s", "1mo", "9s, createEmpty: false"]
        {
            let start = format!("data |> group() |> aggregateWindow(every: {windows}");
            let with =
                |function: &str| answer(&format!("{start}, fn: {function}) |> map(fn: (r) => r)"));
            let fused = with(name);
            let general = with(&format!("(tables=<-, column) => tables |> {name}(column)"));
            assert!(fused.starts_with(",result"), "{fused}");
            assert_eq!(fused, general, "{name} of {windows}");
        }
    }
}

#[test]
fn tables_split_and_merge_when_their_keys_change() {
    tables(
        r#"data |> group() → _value: 1 5 3 7 2 -
        data |> drop(columns: ["host"]) |> last() → _value: 2
        data |> set(key: "host", value: "c") |> sum() → host,_value: c,18
        data |> map(fn: (r) => ({r with host: if r._value > 2 then "y" else "x"}))
            → _value: 1 2 - | 5 3 7
        data |> map(fn: (r) => { v = r._value return {v: v * 2} }) → v: 2 10 6 14 4 -
        array.from(rows: [{x: 1}, {x: 1, y: 2}, {y: 2}, {x: 1}]) → x,y: 1,- 1,2 -,2 1,-
        union(tables: [b, a, b]) |> count() → host,_value: a,4 | b,4"#,
    );
    errors("union(tables: [a, a |> toFloat()]) → schema collision");
}

#[test]
fn arithmetic_over_whole_columns_equals_that_of_single_rows() {
    for expression in
        ["r._value * 1.5 - 2.0 / r._value", "r._value ^ 2.0 % 4.0 > 1.0", "r._value + r.none"]
    {
        let map = |body: String| answer(&format!("data |> toFloat() |> map(fn: (r) => {body})"));
        let by_row = map(format!("{{ v = {expression} return {{r with v: v}} }}"));
        assert!(by_row.contains("_result"), "{by_row}");
        assert_eq!(map(format!("({{r with v: {expression}}})")), by_row);
    }
}

#[test]
fn rows_are_related_to_those_before_them() {
    tables(
        "a |> difference(nonNegative: true) → _value: 4 - 4
        a |> derivative(unit: 10s) → _value: 4 -2 0.8
        a |> increase() → _value: 0 4 7 11
        a |> elapsed() → elapsed: 10 10 50
        a |> movingAverage(n: 3) → _value: 3 5
        a |> movingAverage(n: 9) → _time,_value: 01:10,4
        a |> exponentialMovingAverage(n: 3) → _value: 3 5
        a |> stateDuration(fn: (r) => r._value > 1) → stateDuration: -1 0 10 60
        b |> fill(usePrevious: true) → _value: 2 2",
    );
    errors("data |> group() |> derivative() → call sort");
}

#[test]
fn a_level_series_is_forecast_to_stay_level() {
    tables(
        "a |> map(fn: (r) => ({r with _value: 40})) |> holtWinters(n: 2, interval: 10s)
        |> map(fn: (r) => ({r with v: math.round(x: r._value)})) → _time,v: 01:20,40 01:30,40",
    );
}

#[test]
fn rows_are_ordered_and_chosen() {
    tables(
        r#"data |> sort(desc: true) → _value: 7 5 3 1 | - 2
        a |> tail(n: 2, offset: 1) → _value: 5 3
        a |> sample(n: 2, pos: 1) → _value: 5 7
        data |> lowestAverage(n: 1, groupColumns: ["host"]) → host: b
        data |> group() |> distinct(column: "host") → _value: a b
        b |> keys() → _value: _start _stop host"#,
    );
}

#[test]
fn pivots_and_joins_pair_rows() {
    tables(
        r#"data |> pivot(rowKey: ["_time"], columnKey: ["host"], valueColumn: "_value")
            → a,b: 1,- 5,2 3,- 7,- -,-
        b |> rename(columns: {_value: "v"}) |> experimental.unpivot() → _field,_value: v,2
        join(tables: {x: a, y: b}, on: ["_time"]) → _value_x,_value_y,host_y: 5,2,b
        import "join" join.full(left: a |> group(), right: b |> group(),
            on: (l, r) => r._time == l._time, as: (l, r) => ({x: l._value, y: r.host}))
            → x,y: 1,- 5,b 3,- -,b 7,-"#,
    );
    errors(r#"import "join" join.time(left: a, right: a, as: (l, r) => ({x: 1})) → group key"#);
}
