//! InfluxQL's SELECT as it reads through SQL: beside InfluxDB, over what only SQL writes, and beyond its memory.

use serde_json::{Value, json};
use tests::{Server, http};

use crate::clients::python;

fn post(server: &Server, path: &str, body: &str) -> String {
    let form = ["Content-Type: application/x-www-form-urlencoded"];
    let answer = http(server.http_port, &format!("POST {path}"), &form, body.as_bytes()).unwrap();
    assert!(answer.status < 300, "{}: {:.300}", answer.status, answer.body);
    answer.body
}

fn sql(server: &Server, text: &str) {
    post(server, "/api/v1/sql?db=public", text);
}

/// Returns the result of a statement, which must be the same with and without pushdown.
fn select(server: &Server, text: &str) -> Value {
    let form: String = text.bytes().map(|byte| format!("%{byte:02x}")).collect();
    let [on, off] = ["on", "off"].map(|pushdown| {
        post(server, &format!("/query?db=public&epoch=s&pushdown={pushdown}"), &format!("q={form}"))
    });
    assert_eq!(on, off, "{text}");
    serde_json::from_str::<Value>(&on).unwrap()["results"][0].take()
}

/// `CNOSDB_INFLUXQL_SELECTS` sets how many, `CNOSDB_COMPARED_SEED` where the random numbers begin.
#[test]
fn random_selects_are_answered_as_influxdb_answers_them() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let set = |name: &str, usual: &str| std::env::var(name).unwrap_or_else(|_| usual.to_owned());
    let url = format!("http://127.0.0.1:{}", server.http_port);
    let arguments = [url, set("CNOSDB_COMPARED_SEED", "1"), set("CNOSDB_INFLUXQL_SELECTS", "300")];
    assert!(python("influxql_selects.py", &arguments).ends_with("ok\n"));
}

#[test]
fn empty_tags_null_fields_and_unsigned_integers_of_sql_are_read_as_influxdb_would() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    sql(&server, "CREATE TABLE t (v DOUBLE, u BIGINT UNSIGNED, TAGS(k))");
    sql(
        &server,
        "INSERT INTO t (time, k, v, u) VALUES (to_timestamp(1), '', 1, 18446744073709551614), \
         (to_timestamp(2), NULL, 2, 1), (to_timestamp(3), 'a', 3, NULL), (to_timestamp(4), 'a', NULL, NULL)",
    );
    for (text, expected) in [
        ("SELECT sum(v) FROM t GROUP BY k SLIMIT 1", json!([[0, 3]])),
        ("SELECT count(v) FROM t WHERE k = ''", json!([[0, 2]])),
        ("SELECT count(v) FROM t WHERE k !~ /./", json!([[0, 2]])),
        ("SELECT sum(u), max(u) FROM t WHERE u > -1", json!([[0, u64::MAX, u64::MAX - 1]])),
        ("SELECT last(v) FROM t", json!([[3, 3]])),
        ("SELECT * FROM t ORDER BY time DESC LIMIT 1", json!([[3, "a", null, 3]])),
    ] {
        assert_eq!(select(&server, text)["series"][0]["values"], expected, "{text}");
    }
}

#[test]
fn tags_of_other_types_are_strings() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    sql(&server, "CREATE TABLE t (v DOUBLE, TAGS(n BIGINT, day DATE))");
    sql(&server, "INSERT INTO t (time, n, day, v) VALUES (to_timestamp(1), 7, '2026-01-31', 1)");
    for (text, expected) in [
        (
            "SELECT * FROM t WHERE n = '7' ORDER BY time DESC LIMIT 1",
            json!([[1, "2026-01-31", "7", 1]]),
        ),
        (
            "SELECT first(v), sum(v) FROM t WHERE n != 'x' AND day =~ /-01-/ GROUP BY n",
            json!([[0, 1, 1]]),
        ),
    ] {
        assert_eq!(select(&server, text)["series"][0]["values"], expected, "{text}");
    }
}

#[test]
fn the_last_value_of_a_series_that_lacks_the_field_is_null() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    post(&server, "/write?db=public", "m,k=a b=t 1\nm,k=a v=1 2\nm,k=b v=2 1");
    let result =
        select(&server, "SELECT last(b), sum(v) FROM m WHERE v > 0 OR b = true GROUP BY k");
    assert_eq!(result["series"][0]["values"], json!([[0, true, 1]]));
    assert_eq!(result["series"][1]["values"], json!([[0, null, 2]]));
}

#[test]
fn windows_of_downsampled_times_are_answered_also_with_a_limit() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    post(&server, "/query", "q=CREATE DATABASE old");
    post(&server, "/write?db=old&precision=s", "m v=1 10\nm v=3 20\nm v=5 3610");
    sql(&server, "ALTER DATABASE old SET DOWNSAMPLE '5m:INF'");
    sql(&server, "ALTER DATABASE old SET TTL '1d'");
    sql(&server, "COMPACT DATABASE old");
    assert!(!post(&server, "/query?db=old", "q=SELECT v FROM m").contains("series"));
    let text = "q=SELECT mean(v), last(v) FROM m WHERE time < 2h GROUP BY time(1h) LIMIT 1";
    let answer = post(&server, "/query?db=old&epoch=s", text);
    assert!(answer.contains(r#""values":[[0,2,3]]"#), "{answer}");
}

#[test]
fn windows_are_aggregated_by_sql_unless_pushdown_is_off() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    post(&server, "/write?db=public", "cpu,host=a v=1 1");
    let text = "q=EXPLAIN SELECT mean(v) FROM cpu WHERE host = 'a' GROUP BY time(1m)";
    let pushed = post(&server, "/query?db=public", text);
    assert!(pushed.contains("AGGREGATES: SELECT date_bin(") && pushed.contains("host"), "{pushed}");
    let plain = post(&server, "/query?db=public&pushdown=off", text);
    assert!(plain.contains("ROWS: SELECT time") && !plain.contains("date_bin"), "{plain}");
}

#[test]
fn rows_beyond_the_memory_of_queries_come_in_slices_or_fail_cleanly() {
    const ROWS: usize = 24_000;
    let folder = tempfile::tempdir().unwrap();
    let settings = folder.path().join("settings.toml");
    std::fs::write(&settings, "[query]\nmemory_bytes = 16777216\n").unwrap();
    let settings = [("CNOSDB_CONFIG", settings.to_str().unwrap())];
    let server = Server::start_with(&folder.path().join("data"), &settings);
    let text = "x".repeat(1_000);
    for part in 0..12 {
        let line = |time| format!("wide,k={} s=\"{text}\",v={time} {time}\n", time % 3);
        let lines: String = (0..ROWS).filter(|time| time % 12 == part).map(line).collect();
        post(&server, "/write?db=public&precision=s", &lines);
    }
    let refused = post(&server, "/query?db=public", "q=SELECT mode(s) FROM wide");
    assert!(refused.contains("\"error\":\"") && refused.contains("memory"), "{refused:.300}");
    // The condition needs the strings, and the result does not.
    for (order, first, step) in [("ASC", 0, 1), ("DESC", ROWS as i64 - 1, -1)] {
        let result =
            select(&server, &format!("SELECT v FROM wide WHERE s != '' ORDER BY time {order}"));
        let expected: Vec<_> = (0..ROWS as i64).map(|row| [first + row * step; 2]).collect();
        assert!(result["series"][0]["values"] == json!(expected), "{:.300}", result.to_string());
    }
}
