//! What a comparison with InfluxDB 1.6 cannot show: where the results differ on purpose, unsigned integers, and limits.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use influxql::{Error, Meter, NESTING_MAX, Parameters, Result, Series, Statement, Value, parse};

use crate::store::Store;

const SECOND: i64 = 1_000_000_000;
const POINTS: &str = "m,k=a v=1,i=-3i,u=18446744073709551614u 10
    m,k=b v=2,w=20,u=1u 10
    m,k=a v=5,w=50 70
    m,k=b v=4 130";

fn run(lines: &str, text: &str, meter: Meter) -> Result<Vec<Series>> {
    let mut store = Store::default();
    store.write("db", lines, SECOND);
    let statements = parse(text, &Parameters::default())?;
    let Statement::Select(select) = &statements[0] else { panic!("{text}") };
    store.select("db", select, meter)
}

/// Returns all rows, with times in seconds.
fn rows(lines: &str, text: &str) -> String {
    let cell = |value: &Value| match value {
        Value::Time(time) => format!("{}:", time / SECOND),
        Value::Unsigned(value) => format!("{value}u"),
        Value::String(text) => text.as_ref().to_owned(),
        other => other.as_float().map_or("null".to_owned(), |number| number.to_string()),
    };
    let series = run(lines, text, Meter::new(|_| Ok(()))).unwrap();
    let rows = series.iter().flat_map(|series| &series.rows);
    rows.map(|row| row.iter().map(cell).collect::<Vec<_>>().join(" "))
        .collect::<Vec<_>>()
        .join(", ")
}

#[test]
fn results_are_whole_where_influxdb_loses_or_repeats_rows() {
    let minutes = "WHERE time >= 0 AND time < 3m";
    for (text, expected) in [
        ("SELECT v FROM m OFFSET 1".to_owned(), "10: 2, 70: 5, 130: 4"),
        ("SELECT v FROM m GROUP BY k SOFFSET 1".to_owned(), "10: 2, 130: 4"),
        ("SELECT w FROM m WHERE time > 1m GROUP BY k SLIMIT 1".to_owned(), "70: 50"),
        ("SELECT top(v, 1) FROM m LIMIT 1".to_owned(), "70: 5"),
        ("SELECT abs(i) FROM m".to_owned(), "10: 3"),
        ("SELECT derivative(max(v)) FROM m WHERE time < 3m GROUP BY time(1m)".to_owned(), "60: 3, 120: -1"),
        (format!("SELECT percentile(v, 30) FROM m {minutes} GROUP BY time(1m)"), "0: 1, 60: null, 120: null"),
        (
            format!("SELECT count(x) FROM (SELECT max(v) AS x FROM m GROUP BY time(1m), k fill(0)) {minutes} GROUP BY time(1m)"),
            "0: 2, 60: 2, 120: 2",
        ),
        (
            format!("SELECT x + y FROM (SELECT max(v) AS x, max(w) AS y FROM m GROUP BY time(1m), k) {minutes}"),
            "0: null, 0: 22, 60: 55, 120: null",
        ),
        (
            "SELECT sum(x) FROM (SELECT max(v) AS x FROM m GROUP BY time(1m)) WHERE time >= 5s AND time < 3m".to_owned(),
            "5: 11",
        ),
    ] {
        assert_eq!(rows(POINTS, &text), expected, "{text}");
    }
}

#[test]
fn a_window_goes_on_when_the_clocks_are_put_back_to_its_start() {
    // 02:30 in summer time, 02:30 in winter time, and 04:30.
    let lines = "m v=1 1635640200\nm v=1 1635643800\nm v=1 1635651000";
    let text =
        "SELECT count(v) FROM m WHERE time < 1635652000s GROUP BY time(2h) tz('Europe/Berlin')";
    assert_eq!(rows(lines, text), "1635638400: 2, 1635649200: 1");
}

#[test]
fn unsigned_integers_keep_all_their_digits() {
    assert_eq!(
        rows(POINTS, "SELECT sum(u), spread(u) + 1 FROM m"),
        "0: 18446744073709551615u 18446744073709551614u"
    );
    assert_eq!(rows(POINTS, "SELECT u FROM m WHERE u > -1 AND u < 18446744073709551614"), "10: 1u");
}

#[test]
fn a_sample_has_as_many_points_as_asked_for_and_any_may_be_among_them() {
    let samples: Vec<_> = (0..200).map(|_| rows(POINTS, "SELECT sample(v, 2) FROM m")).collect();
    assert!(samples.iter().all(|sample| sample.split(", ").count() == 2));
    for row in ["10: 1", "10: 2", "70: 5", "130: 4"] {
        assert!(samples.iter().any(|sample| sample.contains(row)), "{row}");
    }
}

#[test]
fn too_many_windows_are_refused_unless_a_limit_cuts_them_short() {
    let text = "SELECT max(v) FROM m WHERE time >= 0 GROUP BY time(10s)";
    assert!(matches!(run(POINTS, text, Meter::new(|_| Ok(()))), Err(Error::Limit(_))));
    assert_eq!(rows(POINTS, &format!("{text} LIMIT 2")), "0: null, 10: 2");
}

#[test]
fn plans_that_would_be_huge_are_refused() {
    let sums: Vec<_> = (0..2_000).map(|percent| format!("percentile(v, {percent})")).collect();
    for text in [
        format!("SELECT v FROM m{}", ", m".repeat(1_000)),
        format!("SELECT *{} FROM m", ", *".repeat(2_000)),
        format!("SELECT max(*) AS {} FROM m", "a".repeat(20_000)),
        format!("SELECT {} FROM m WHERE v = 0{}", sums.join(", "), " OR v = 1".repeat(1_000)),
    ] {
        assert!(matches!(run(POINTS, &text, Meter::new(|_| Ok(()))), Err(Error::Limit(_))));
    }
}

#[test]
fn rows_are_counted_against_memory_and_folded_rows_are_not() {
    let lines: String = (0..20_000).map(|time| format!("m v={time} {time}\n")).collect();
    let refusal = Error::Memory("full".to_owned());
    let small = || {
        Meter::new(
            |bytes| if bytes > 500_000 { Err(Error::Memory("full".to_owned())) } else { Ok(()) },
        )
    };
    assert_eq!(run(&lines, "SELECT median(v) FROM m", small()), Err(refusal));
    assert!(run(&lines, "SELECT mean(v) FROM m", small()).is_ok());
    assert!(run(&lines, "SELECT v FROM m ORDER BY time DESC LIMIT 5", small()).is_ok());
}

#[test]
fn a_forecast_stops_when_it_is_interrupted() {
    let checks = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&checks);
    let meter = Meter::new(move |_| match counted.fetch_add(1, Ordering::Relaxed) {
        100.. => Err(Error::Interrupted),
        _ => Ok(()),
    });
    let text = "SELECT holt_winters(max(v), 5, 0) FROM m WHERE time < 3m GROUP BY time(1m)";
    assert_eq!(run(POINTS, text, meter), Err(Error::Interrupted));
    assert_eq!(checks.load(Ordering::Relaxed), 101);
}

#[test]
fn the_deepest_statements_that_parse_are_evaluated() {
    let depth = NESTING_MAX - 3;
    let nested =
        format!("SELECT max(v) FROM {}m{}", "(SELECT v FROM ".repeat(depth), ")".repeat(depth));
    assert_eq!(rows(POINTS, &nested), "70: 5");
    let calls = format!(
        "SELECT {}max(v){} FROM m WHERE time < 1m GROUP BY time(1m)",
        "cumulative_sum(".repeat(depth),
        ")".repeat(depth)
    );
    assert_eq!(rows(POINTS, &calls), "0: 2");
}

#[test]
fn extreme_times_and_arguments_do_not_overflow() {
    let lines = "m v=1 -9223372036\nm v=2 9223372036";
    let functions = [
        "mean(v)",
        "integral(v, 1ns)",
        "derivative(max(v))",
        "moving_average(max(v), 9223372036854775807)",
    ];
    let functions = functions
        .into_iter()
        .chain(["triple_exponential_derivative(max(v), 9223372036854775807, -1, 'simple')"]);
    for function in functions.chain([
        "elapsed(max(v))",
        "holt_winters(max(v), 2, 0)",
        "top(v, 9223372036854775807)",
    ]) {
        for windows in ["1ns", "15000w, -14999w", "9223372036854775807ns, 1w", "0s, 1s", "-1s"] {
            for rest in [
                "fill(linear) tz('Asia/Tokyo')",
                "ORDER BY time DESC LIMIT 9223372036854775807 OFFSET 9223372036854775807",
            ] {
                let text = format!(
                    "SELECT {function} FROM m WHERE time < 9223372036854775806 GROUP BY time({windows}) {rest}"
                );
                let outcome = run(lines, &text, Meter::new(|_| Ok(())));
                assert!(
                    matches!(outcome, Ok(_) | Err(Error::Limit(_) | Error::Invalid(_))),
                    "{text}"
                );
            }
        }
    }
}
