//! Random aggregates over a table with window states, between late rows, updates, deletes and compactions.
//!
//! `CNOSDB_STATE_QUERIES` sets how many.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use tests::Server;
use tokio_postgres::Client;

use super::{compare_one, number};
use crate::nodes::{Nodes, lines};
use crate::writers::connect;

/// Four days that hold a change of Europe's clocks and the end of a quarter.
const START: &str = "TIMESTAMPTZ '2026-03-28 12:00:00+00'";
/// 2026-03-28 12:00 in UTC.
const START_SECONDS: i64 = 1_774_699_200;
const SECONDS: i64 = 4 * 86_400;
const QUERIES_BETWEEN_CHANGES: usize = 30;
const SERIES: [&str; 3] = ["'h0', 'eu'", "'h1', 'eu'", "'h2', NULL"];
const ZONES: [&str; 5] = ["Europe/Berlin", "UTC", "Asia/Kolkata", "America/New_York", "UTC"];
const WINDOWS: [&str; 19] = [
    "date_trunc('hour', time)",
    "date_trunc('day', time)",
    "date_trunc('week', time)",
    "date_trunc('month', time)",
    "date_trunc('year', time)",
    "date_trunc('day', time, 'Europe/Berlin')",
    "date_bin('3 hours', time)",
    "date_bin('90 minutes', time)",
    "date_bin('1 day', time, TIMESTAMPTZ '2026-01-01 07:00:00+00')",
    "date_bin('1 day', time, TIMESTAMPTZ '2026-01-01 07:00:01+00')",
    "time_bucket('1 day', time)",
    "time_bucket('1 month', time)",
    "time_bucket('6 hours', time, 'Europe/Berlin')",
    "time::date",
    "(time - interval '1 month')::date",
    "date_trunc('hour', time + interval '1 day')",
    "(time AT TIME ZONE 'UTC' AT TIME ZONE 'Europe/Berlin')::date",
    "(time - interval '6 hours')::date",
    "date_trunc('day', time + interval '90 minutes')",
];

fn instant(second: i64) -> String {
    let time = START_SECONDS + second;
    let (days, rest) =
        (time.div_euclid(86_400) - START_SECONDS / 86_400 + 28, time.rem_euclid(86_400));
    let (month, day) = if days > 31 { (4, days - 31) } else { (3, days) };
    format!(
        "'2026-{month:02}-{day:02}T{:02}:{:02}:{:02}Z'",
        rest / 3_600,
        rest / 60 % 60,
        rest % 60
    )
}

/// Returns a second that is often the start of an hour.
fn second(random: &mut StdRng) -> i64 {
    let unit = *[1, 3_600].choose(random).unwrap();
    random.random_range(0..SECONDS) / unit * unit
}

/// Returns a late row, an update or a delete. All values sum to the same in any order.
fn change(random: &mut StdRng) -> String {
    let from = second(random);
    let to = from + *[1, 100, 3_600, 9_000].choose(random).unwrap();
    let host = random.random_range(0..3);
    let some = format!("host = 'h{host}' AND time >= {} AND time < {}", instant(from), instant(to));
    let f = *["1e6", "-0.25", "NULL", "'NaN'", "'Infinity'"].choose(random).unwrap();
    match random.random_range(0..6) {
        0 => format!(
            "INSERT INTO t (time, host, region, f, i) VALUES ({}, {}, {f}, -99999)",
            instant(from),
            SERIES[host]
        ),
        1 => format!(
            "INSERT INTO t (time, host, region, u, s) VALUES ({}, {}, 77, 'late')",
            instant(from / 12 * 12),
            SERIES[host]
        ),
        2 => format!("UPDATE t SET f = {f}, i = i + 1 WHERE {some}"),
        3 => format!("UPDATE t SET i = NULL, b = NOT b WHERE {some} AND u > 3"),
        4 => format!("DELETE FROM t WHERE {some} AND u < 20"),
        _ => format!("DELETE FROM t WHERE {some}"),
    }
}

fn aggregate(random: &mut StdRng, is_one_series: bool) -> String {
    let (field, number) =
        (["f", "i", "u", "b"].choose(random).unwrap(), ["f", "i", "u"].choose(random).unwrap());
    match random.random_range(0..12) {
        0 => "count(*)".to_owned(),
        1 => format!("count({field}), count(s)"),
        2 => format!("min({number})"),
        3 => format!("max({number})"),
        4 => format!("sum({number})"),
        5 => "min(time), max(time)".to_owned(),
        6 => "approx_distinct(u)".to_owned(),
        // Of several series' rows at one time any may be the first.
        7 if is_one_series => format!("first({field}, time)"),
        8 if is_one_series => format!("last({field}, time)"),
        9 if is_one_series => format!("first_value({field} ORDER BY time DESC) IGNORE NULLS"),
        _ => format!("avg({number})"),
    }
}

fn filter(random: &mut StdRng) -> String {
    let (one, other) = (second(random), second(random));
    let (from, to) = (instant(one.min(other)), instant(one.max(other)));
    match random.random_range(0..9) {
        0 => format!("WHERE time >= {from}"),
        1 => format!("WHERE time >= {from} AND time < {to}"),
        2 => format!("WHERE time <= {to} AND host <> 'h{}'", random.random_range(0..3)),
        3 => "WHERE region = 'eu'".to_owned(),
        4 => format!("WHERE upper(host) = 'H{}' OR region IS NULL", random.random_range(0..3)),
        5 => format!("WHERE {} > {from}", WINDOWS[..13].choose(random).unwrap()),
        6 => format!("WHERE {} <= {to}", WINDOWS[..13].choose(random).unwrap()),
        _ => String::new(),
    }
}

fn query(random: &mut StdRng) -> String {
    let tags = *["", "", "host", "host, region", "region", "upper(region)"].choose(random).unwrap();
    let window = if random.random_bool(0.9) { WINDOWS.choose(random).unwrap() } else { "" };
    let keys: Vec<&str> = [window, tags].into_iter().filter(|key| !key.is_empty()).collect();
    let (one, two) =
        (aggregate(random, tags.starts_with("host")), aggregate(random, tags.starts_with("host")));
    let (keys, filter) = (keys.join(", "), filter(random));
    if keys.is_empty() {
        return format!("SELECT {one}, {two} FROM {{t}} {filter}");
    }
    format!("SELECT {keys}, {one}, {two} FROM {{t}} {filter} GROUP BY {keys} ORDER BY {keys}")
}

/// Returns whether running a query reads stored states.
async fn reads_states(client: &Client, query: &str) -> bool {
    let plan = lines(client, &format!("EXPLAIN ANALYZE {}", query.replace("{t}", "t")))
        .await
        .concat()
        .concat();
    plan.split("states_read=").skip(1).any(|count| !count.starts_with('0'))
}

async fn compare(client: &Client, options: &str, queries: usize) {
    let setup = format!(
        "CREATE DATABASE d WITH VNODE_DURATION '2d' {options}; SET search_path = d;
         CREATE TABLE t (f DOUBLE, i BIGINT, u BIGINT UNSIGNED, b BOOLEAN, s STRING, TAGS(host, region))"
    );
    client.batch_execute(&setup).await.unwrap();
    if options.contains("COLD") {
        // A stub keeps the end of its file, which a later table fills.
        let pad = format!(
            "CREATE TABLE pad (v DOUBLE, TAGS(k)); INSERT INTO pad (time, v)
             SELECT {START} + n * INTERVAL '20 seconds', sin(n * n) FROM generate_series(0, {SECONDS} / 20) AS a(n)"
        );
        client.batch_execute(&pad).await.unwrap();
    }
    let view = "CREATE MATERIALIZED VIEW by_region AS
        SELECT date_trunc('hour', time), region, avg(f), max(i), approx_distinct(u) FROM t GROUP BY 1, 2";
    client.batch_execute(view).await.unwrap();
    client.batch_execute("CREATE TEMP TABLE m AS SELECT * FROM t").await.unwrap();
    let fill = format!(
        "INSERT INTO t (time, host, region, f, i, u, b, s)
         SELECT {START} + n * INTERVAL '12 seconds', 'h' || h, CASE WHEN h < 2 THEN 'eu' END,
             CASE WHEN n % 7 > 0 THEN (n + h) % 800 / 4.0 END, CASE WHEN n % 9000 < 8000 THEN n - 9000 END,
             (n / 40 + h) % 50, n % 3 = 0, 's' || n % 3
         FROM generate_series(0, {SECONDS} / 12 - 1) AS a(n), generate_series(0, 2) AS b(h) WHERE h = 0 OR n / 7200 = h"
    );
    let seed = number("CNOSDB_RANDOM_SEED", 1) as u64;
    let mut random = StdRng::seed_from_u64(seed);
    let (mut asked, mut from_states) = (0, 0);
    for at in 0..queries {
        let zone = ZONES[at / QUERIES_BETWEEN_CHANGES % ZONES.len()];
        if at % QUERIES_BETWEEN_CHANGES == 0 {
            // Deletes would leave nothing of a long run.
            if at % (20 * QUERIES_BETWEEN_CHANGES) == 0 {
                client.batch_execute(&fill).await.unwrap();
                client.batch_execute("COMPACT DATABASE d").await.unwrap();
            }
            for _ in 0..6 {
                let compacts = random.random_bool(0.1);
                lines(
                    client,
                    &if compacts { "COMPACT DATABASE d".to_owned() } else { change(&mut random) },
                )
                .await;
            }
            // A temporary table keeps the zone that it was created in.
            lines(client, &format!("SET TIME ZONE '{zone}'")).await;
            lines(client, "DROP TABLE m").await;
            lines(client, "CREATE TEMP TABLE m AS SELECT * FROM t").await;
        }
        let query = query(&mut random);
        let name = format!("query {at} of seed {seed} in {zone}");
        assert!(compare_one(client, &query, &name).await.is_some(), "{name} fails: {query}");
        if at % 3 == 0 {
            // From the third time on its plan is a kept one.
            lines(client, &query.replace("{t}", "t")).await;
            compare_one(client, &query.replace("-03-29T", "-03-30T"), &name).await;
            asked += 1;
            from_states += usize::from(reads_states(client, &query).await);
        }
    }
    println!("{from_states} of {asked} queries read stored states");
    assert!(from_states * 3 > asked, "only {from_states} of {asked} queries read stored states");
}

#[tokio::test]
async fn queries_from_states_equal_those_over_rows_in_memory() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let client = connect(server.port).await.unwrap();
    compare(&client, "", number("CNOSDB_STATE_QUERIES", 120)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn states_of_other_nodes_equal_the_rows_in_memory() {
    let nodes = Nodes::start(3);
    let client = nodes.client(0).await;
    client.batch_execute("SET min_remote_stage_rows = 1").await.unwrap();
    compare(&client, "SHARD 3", number("CNOSDB_STATE_QUERIES", 120) / 3).await;
}

#[tokio::test]
async fn queries_of_cold_rows_equal_those_over_rows_in_memory() {
    let (dir, store) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let config = store.path().join("settings.toml");
    std::fs::write(&config, format!("[stores.archive]\nurl = '{}'", store.path().display()))
        .unwrap();
    let server = Server::start_with(dir.path(), &[("CNOSDB_CONFIG", config.to_str().unwrap())]);
    let client = connect(server.port).await.unwrap();
    compare(
        &client,
        "COLD_AFTER '1d' COLD_STORE 'archive'",
        number("CNOSDB_STATE_QUERIES", 120) / 3,
    )
    .await;
    let metrics = tests::http(server.http_port, "GET /metrics", &[], b"").unwrap().body;
    let requests =
        metrics.lines().find_map(|line| line.strip_prefix("cnosdb_cold_requests_total "));
    assert!(requests.unwrap().parse::<f64>().unwrap() > 0.0);
}
