//! Recording rules on real nodes. A library that they load sets their clocks ahead by a minute for each byte of `FLAG`.

use std::time::{Duration, Instant};

use tokio_postgres::Client;

use crate::nodes::{Nodes, lines};

const CLOCK: &str = "#define _GNU_SOURCE\n#include <stdlib.h>\n#include <sys/stat.h>\n#include <sys/syscall.h>\n\
    #include <time.h>\n#include <unistd.h>\n\
    int clock_gettime(clockid_t clock, struct timespec *time) {\n\
    struct stat flag; int failed = syscall(SYS_clock_gettime, clock, time);\n\
    if (!failed && clock == CLOCK_REALTIME && !stat(getenv(\"FLAG\"), &flag)) time->tv_sec += 60 * flag.st_size;\n\
    return failed; }\n";
const TIMEOUT: Duration = Duration::from_secs(60);

fn set_ahead(nodes: &Nodes, count: usize, minutes: u64) {
    for node in 0..count {
        let flag = std::fs::File::options().create(true).append(true).open(nodes.flag(node));
        flag.unwrap().set_len(minutes).unwrap();
    }
}

/// Asks until an answer has a cell that begins with `wanted`.
async fn wait_for(client: &Client, sql: &str, wanted: &str) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let answer = client.simple_query(sql).await;
        let is_there = answer.iter().flatten().any(|message| match message {
            tokio_postgres::SimpleQueryMessage::Row(row) => {
                (0..row.len()).any(|at| row.get(at).is_some_and(|cell| cell.starts_with(wanted)))
            }
            _ => false,
        });
        if is_there {
            return;
        }
        assert!(Instant::now() < deadline, "{sql}: {answer:?}");
        tests::before_next_poll().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rule_records_its_series_and_marks_those_that_vanish() {
    let nodes = Nodes::start_preloaded(1, CLOCK);
    let client = nodes.client(0).await;
    for sql in [
        "CREATE TABLE up (value DOUBLE, TAGS(job, instance))",
        // The instance of job b stops after two minutes.
        "INSERT INTO up (time, job, instance, value) \
         SELECT now() + make_interval(mins => n), job, instance, CASE WHEN job = 'a' OR n < 2 THEN 1 END \
         FROM generate_series(-1, 9) AS g(n), (VALUES ('a', '1'), ('a', '2'), ('b', '3')) AS v(job, instance)",
        "CREATE TABLE \"job:up\" (value DOUBLE, TAGS(job))",
        "INSERT INTO \"job:up\" (time, job, value) VALUES (date_trunc('minute', now()) + INTERVAL '7 ms', 'foreign', 9)",
        "CREATE RULE \"job:up\" EVERY '1m' AS PROMQL 'sum by (job) (up)'",
    ] {
        lines(&client, sql).await;
    }
    set_ahead(&nodes, 1, 6);
    wait_for(&client, "SELECT count(*) >= 6 FROM \"job:up\" WHERE job = 'a'", "t").await;
    let summary = "SELECT job, min(value), max(value), count(*) - count(value), \
        max(time) = max(time) FILTER (WHERE value IS NULL) FROM \"job:up\" GROUP BY job ORDER BY job";
    let summary = lines(
        &client,
        &format!("SELECT concat_ws(' ', a, b, c, d, e::text) FROM ({summary}) AS s(a, b, c, d, e)"),
    )
    .await;
    assert_eq!(summary.concat(), ["a 2 2 0", "b 1 1 1 true", "foreign 9 9 0"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rule_runs_with_the_rights_that_its_owner_has_now() {
    let nodes = Nodes::start_preloaded(1, CLOCK);
    let client = nodes.client(0).await;
    lines(&client, "CREATE USER ann; CREATE ROLE ruler; GRANT ALL ON DATABASE public TO ruler")
        .await;
    lines(&client, "ALTER TENANT cnosdb ADD USER ann AS ruler").await;
    let url = format!("host=127.0.0.1 port={} user=ann dbname=cnosdb", nodes.port(0));
    let (ann, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    lines(&ann, "CREATE RULE one EVERY '1m' AS PROMQL '1'").await;
    assert!(client.simple_query("DROP USER ann").await.is_err());
    lines(&client, "REVOKE ALL ON DATABASE public FROM ruler").await;
    set_ahead(&nodes, 1, 1);
    wait_for(&client, "SHOW SCHEDULES", "42501").await;
    assert!(lines(&ann, "SHOW SCHEDULES").await.is_empty());
    lines(&client, "GRANT ALL ON DATABASE public TO ruler").await;
    set_ahead(&nodes, 1, 2);
    wait_for(&client, "SELECT value FROM one", "1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_run_is_lost_while_each_of_three_nodes_is_killed() {
    let mut nodes = Nodes::start_preloaded(3, CLOCK);
    let client = nodes.client(0).await;
    lines(&client, "CREATE DATABASE d WITH REPLICA 3").await;
    lines(&client, "CREATE RULE d.tick EVERY '1m' AS PROMQL 'time()'").await;
    for (node, runs) in [(0, 5), (1, 10), (2, 15)] {
        let client = nodes.client((node + 1) % 3).await;
        nodes.kill(node);
        set_ahead(&nodes, 3, runs);
        wait_for(&client, &format!("SELECT count(*) >= {runs} FROM d.tick"), "t").await;
        nodes.restart(node);
    }
    let has_no_gap = "SELECT (max(value) - min(value)) / 60 + 1 = count(*), \
        bool_and(value = extract(epoch FROM time)) FROM d.tick";
    assert_eq!(lines(&nodes.client(1).await, has_no_gap).await, [["t", "t"]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cascade_of_continuous_queries_and_a_rule_has_whole_totals_after_a_pause() {
    let folder = tempfile::tempdir().unwrap();
    let (library, flag) = (tests::library(folder.path(), CLOCK), folder.path().join("flag"));
    let start = async || {
        let envs = [("LD_PRELOAD", library.to_str().unwrap()), ("FLAG", flag.to_str().unwrap())];
        let server = tests::Server::start_with(&folder.path().join("data"), &envs);
        let (client, connection) =
            tokio_postgres::connect(&server.url(), tokio_postgres::NoTls).await.unwrap();
        tokio::spawn(connection);
        (server, client)
    };
    let (server, client) = start().await;
    lines(&client, "CREATE TABLE s (v DOUBLE, TAGS(k))").await;
    let rows = "INSERT INTO s (time, k, v) SELECT now() + make_interval(secs => 30 * n), 'a', 1 FROM generate_series(-60, 200) AS g(n)";
    lines(&client, rows).await;
    // Each is created before the one that it reads.
    lines(&client, "CREATE RULE latest EVERY '10m' AS PROMQL 'count_over_time(coarse_sum[15m])'")
        .await;
    for query in [
        "b ON public BEGIN SELECT sum(count) INTO coarse FROM fine GROUP BY time(10m) END",
        "a ON public BEGIN SELECT count(v) INTO fine FROM s GROUP BY time(1m) END",
    ] {
        let body = format!("q=CREATE CONTINUOUS QUERY {query}");
        let form = ["Content-Type: application/x-www-form-urlencoded"];
        let answer = tests::http(server.http_port, "POST /query?db=public", &form, body.as_bytes());
        assert!(!answer.unwrap().body.contains("error"));
    }
    server.kill();
    std::fs::write(&flag, [0; 80]).unwrap();
    let (_server, client) = start().await;
    // The first window began before the queries were there.
    let whole = "SELECT count(*) >= 7 FROM coarse WHERE sum = 20";
    wait_for(&client, whole, "t").await;
    wait_for(&client, "SELECT count(*) >= 8 FROM latest WHERE value = 1", "t").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_selector_without_a_name_does_not_wait_for_the_delay_of_another_rule() {
    let nodes = Nodes::start_preloaded(1, CLOCK);
    let client = nodes.client(0).await;
    for sql in [
        "CREATE TABLE up (value DOUBLE, TAGS(job))",
        "INSERT INTO up (time, job, value) VALUES (now(), 'x', 1)",
        "CREATE RULE late EVERY '1m' DELAY '10m' AS PROMQL 'vector(1)'",
        "CREATE RULE jobs EVERY '1m' AS PROMQL 'count({job=\"x\"})'",
    ] {
        lines(&client, sql).await;
    }
    set_ahead(&nodes, 1, 3);
    wait_for(&client, "SELECT count(*) >= 2 FROM jobs WHERE value = 1", "t").await;
}
