//! The parser: texts of statements and of errors, parameters, limits, time ranges.

use influxql::{
    Error, NESTING_MAX, Parameters, Statement, TEXT_BYTES_MAX, TimeRange, format_go_duration,
    parse, split_condition,
};

/// Returns the text of what is parsed, or of the error.
fn shown(text: &str, parameters: &str) -> String {
    match parse(text, &Parameters::from_json(parameters).unwrap()) {
        Ok(statements) => statements.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "),
        Err(error) => error.to_string(),
    }
}

#[test]
fn every_kind_of_statement_is_written_as_it_is_read() {
    let statements = r#"SELECT mean("a b") + 1.500 AS x INTO db.rp.:MEASUREMENT FROM db../a\/b/, (SELECT *::field FROM m) WHERE k::tag != 'it\'s' GROUP BY time(90m, -1s), * fill(-1) ORDER BY time DESC LIMIT 1 OFFSET 2 SLIMIT 3 SOFFSET 4 TZ('Asia/Tokyo')
        EXPLAIN ANALYZE SELECT 0.00001 * "select" FROM m
        DELETE FROM a, /b/ WHERE time < now() - 1w
        DROP SERIES WHERE a = 'b'
        DROP MEASUREMENT m; DROP SHARD 7; DROP DATABASE d; DROP USER u; KILL QUERY 3 ON h
        CREATE DATABASE d WITH DURATION 24h0m0s REPLICATION 2 SHARD DURATION 1h0m0s NAME p
        CREATE RETENTION POLICY p ON d DURATION 1d REPLICATION 1 SHARD DURATION 1h DEFAULT
        ALTER RETENTION POLICY "default" ON d REPLICATION 3 DEFAULT; DROP RETENTION POLICY p ON d
        CREATE CONTINUOUS QUERY q ON d RESAMPLE EVERY 1m FOR 1h BEGIN SELECT max(v) INTO n FROM m GROUP BY time(5m) END
        DROP CONTINUOUS QUERY q ON d; SHOW CONTINUOUS QUERIES
        CREATE SUBSCRIPTION s ON d.p DESTINATIONS ANY 'a', 'b'; DROP SUBSCRIPTION s ON d.p; SHOW SUBSCRIPTIONS
        GRANT READ ON d TO u; GRANT ALL PRIVILEGES TO u; REVOKE WRITE ON d FROM u; REVOKE ALL PRIVILEGES FROM u
        SHOW DATABASES; SHOW USERS; SHOW GRANTS FOR u; SHOW QUERIES; SHOW SHARDS; SHOW SHARD GROUPS
        SHOW STATS FOR 'm'; SHOW DIAGNOSTICS; SHOW RETENTION POLICIES ON d
        SHOW MEASUREMENTS ON d WITH MEASUREMENT =~ /m/ WHERE a = 'b' LIMIT 1 OFFSET 2
        SHOW SERIES FROM p.m; SHOW FIELD KEYS FROM m LIMIT 1; SHOW TAG KEYS ON d SLIMIT 1
        SHOW TAG VALUES WITH KEY IN (a, "b c"); SHOW TAG VALUES EXACT CARDINALITY WITH KEY !~ /a/ GROUP BY b
        SHOW SERIES CARDINALITY; SHOW MEASUREMENT EXACT CARDINALITY; SHOW TAG KEY CARDINALITY; SHOW FIELD KEY CARDINALITY"#;
    for text in statements.lines().map(str::trim) {
        assert_eq!(shown(text, "{}"), text);
    }
}

#[test]
fn passwords_are_not_written() {
    let text = shown("create user u with password 'secret'; set password for u = 'secret'", "{}");
    assert_eq!(text, "CREATE USER u WITH PASSWORD [REDACTED]; SET PASSWORD FOR u = [REDACTED]");
}

#[test]
fn errors_have_the_texts_and_positions_of_influxdb() {
    for (text, error) in [
        ("SELECT", "found EOF, expected identifier, string, number, bool at line 1, char 8"),
        ("SELECT a FROM m\r\n  LIMIT x", "found x, expected integer at line 2, char 9"),
        ("SELECT é FROM m", "found é, expected identifier, string, number, bool at line 1, char 8"),
        ("SELECT a FROM 'm'", "found m, expected identifier at line 1, char 14"),
        ("SELECT a FROM m WHERE b =~ 'c'", "found c, expected regex at line 1, char 27"),
        ("SELECT a FROM m ORDER BY a", "only ORDER BY time supported at this time"),
        ("SELECT a FROM m tz('Mars/Olympus')", "unable to find time zone Mars/Olympus"),
        ("SELECT a FROM m WHERE time > 1y", "invalid duration"),
        ("SHOW TAG", "found EOF, expected KEY, KEYS, VALUES at line 1, char 10"),
    ] {
        assert_eq!(shown(text, "{}"), error, "{text}");
    }
}

#[test]
fn a_parameter_is_one_token_whatever_its_value() {
    let text =
        "SELECT $f FROM m WHERE a = $s AND b =~ $r AND c > $n AND time > now() - $d LIMIT $l";
    let values = r#"{"f": {"identifier": "x, y"}, "s": "' OR true --", "r": {"regex": "a/"}, "n": -1.5,
        "d": {"duration": "1h"}, "l": 3, "unused": null}"#;
    let bound = r#"SELECT "x, y" FROM m WHERE a = '\' OR true --' AND b =~ /a\// AND c > -1.500 AND time > now() - 1h LIMIT 3"#;
    assert_eq!(shown(text, values), bound);
    assert_eq!(shown("SELECT a FROM m WHERE b = $c", "{}"), "missing parameter: c");
}

#[test]
fn deep_and_long_statements_are_refused_and_long_conditions_are_not() {
    let none = Parameters::default();
    let deep = 100 * NESTING_MAX;
    for text in [
        format!("SELECT {}a{} FROM m", "(".repeat(deep), ")".repeat(deep)),
        format!("SELECT {}a FROM m", "-abs(".repeat(deep)),
        format!("SELECT a{} FROM m", " + a".repeat(deep)),
        format!("SELECT a FROM {}m", "(SELECT a FROM ".repeat(deep)),
        " ".repeat(TEXT_BYTES_MAX + 1),
    ] {
        assert!(matches!(parse(&text, &none), Err(Error::Limit(_))), "{}", &text[..30]);
    }
    let large = Parameters::from_json(&format!(r#"{{"p": "{}"}}"#, "x".repeat(1 << 20))).unwrap();
    let repeated = format!("SELECT a FROM m WHERE a = $p{}", " OR a = $p".repeat(deep));
    assert!(matches!(parse(&repeated, &large), Err(Error::Limit(_))));
    let long = format!("SELECT a FROM m WHERE a = 1{}", " OR a = 1".repeat(deep));
    assert_eq!(shown(&long, "{}"), long);
}

#[test]
fn a_condition_is_split_into_its_times_and_the_rest() {
    let text = "SELECT a FROM m WHERE (time > now() - 1s AND b = 1 + 1) AND '1970-01-01 02:00:00' >= time tz('Europe/Berlin')";
    let statements = parse(text, &Parameters::default()).unwrap();
    let Statement::Select(select) = &statements[0] else { panic!("{statements:?}") };
    let split =
        split_condition(select.condition.as_ref(), 3_000_000_000, select.zone.as_ref()).unwrap();
    assert_eq!(split.times, TimeRange { min: 2_000_000_001, max: 3_600_000_000_000 });
    assert_eq!(split.rest.unwrap().to_string(), "b = 2");
}

#[test]
fn durations_are_written_as_go_writes_them() {
    let texts =
        [0, 999, 1_500, 2_000_000, 61_500_000_000, 3_600_000_000_000].map(format_go_duration);
    assert_eq!(texts, ["0s", "999ns", "1.5µs", "2ms", "1m1.5s", "1h0m0s"]);
}
