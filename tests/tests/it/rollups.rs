//! Window states from outside: what EXPLAIN shows, what users are told, and downsampling through crashes.

mod history;
mod losses;

use std::sync::mpsc;

use tests::Server;
use tokio_postgres::{AsyncMessage, Client, NoTls};

use crate::nodes::{Nodes, assert_replicas_agree, lines};

/// A connection that keeps its notices.
struct Listener {
    client: Client,
    notices: mpsc::Receiver<String>,
}

impl Listener {
    async fn connect(port: u16) -> Self {
        let mut config = tokio_postgres::Config::new();
        let config = config.host("127.0.0.1").port(port).user("root").dbname("cnosdb");
        let (client, mut connection) = config.connect(NoTls).await.unwrap();
        let (sender, notices) = mpsc::sync_channel(1_000);
        tokio::spawn(async move {
            while let Some(Ok(message)) =
                std::future::poll_fn(|context| connection.poll_message(context)).await
            {
                if let AsyncMessage::Notice(notice) = message {
                    sender.try_send(notice.message().to_owned()).unwrap();
                }
            }
        });
        Self { client, notices }
    }

    /// Runs a statement and returns its notices.
    async fn run(&self, sql: &str) -> String {
        self.notices.try_iter().for_each(drop);
        lines(&self.client, sql).await;
        self.notices.try_iter().collect::<Vec<_>>().join("\n")
    }

    async fn is_told(&self, sql: &str, words: &str) {
        let told = self.run(sql).await;
        assert!(told.contains(words) && told.is_empty() == words.is_empty(), "{sql}: {told:?}");
    }

    async fn plan(&self, query: &str) -> String {
        lines(&self.client, &format!("EXPLAIN {query}")).await.concat().concat()
    }
}

/// Creates `cpu` in a database, with a row of each of two hosts every `seconds` during the `days` before today.
async fn fill(client: &Client, database: &str, (days, seconds): (i64, i64)) {
    lines(client, &format!("CREATE TABLE {database}.cpu (v DOUBLE, TAGS(host, region))")).await;
    let insert = format!(
        "INSERT INTO {database}.cpu (time, host, region, v)
         SELECT date_trunc('day', now()) - n * INTERVAL '{seconds} seconds', 'h' || h, 'eu', (n * 7919 + h) % 1000 / 4.0
         FROM generate_series(1, {days} * 86400 / {seconds}) AS a(n), generate_series(0, 1) AS b(h)"
    );
    lines(client, &insert).await;
}

#[tokio::test]
async fn gap_filling_warns_of_a_condition_from_which_it_cannot_derive_a_bound() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let user = Listener::connect(server.port).await;
    fill(&user.client, "public", (2, 3_600)).await;
    let unknown = "extract(year FROM time) > 2000";
    let closed = "time > now() - INTERVAL '3 days' AND time < now()";
    for (rows, words) in [
        (format!("cpu WHERE {unknown}"), "cannot derive its range"),
        (format!("(SELECT * FROM cpu WHERE {unknown}) x WHERE time < now()"), "cannot derive"),
        (
            format!("(SELECT coalesce(time, now()) AS time FROM cpu WHERE {closed}) x"),
            "cannot derive",
        ),
        (format!("cpu WHERE {unknown} AND {closed}"), ""),
        ("cpu WHERE time IS NOT NULL AND v > 0 AND time < now()".to_owned(), ""),
    ] {
        let filled =
            format!("SELECT date_bin_gapfill('1 day', time), count(*) FROM {rows} GROUP BY 1");
        user.is_told(&filled, words).await;
    }
}

#[tokio::test]
async fn states_are_used_after_compaction_unless_windows_are_off() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let user = Listener::connect(server.port).await;
    fill(&user.client, "public", (2, 10)).await;
    let daily = "SELECT date_trunc('day', time), avg(v) FROM cpu GROUP BY 1";
    let median =
        "SELECT date_trunc('day', time), approx_median(v) FROM cpu WHERE region = 'eu' GROUP BY 1";
    assert!(!user.plan(daily).await.contains("window_states"));
    user.run("COMPACT DATABASE public").await;
    assert!(user.plan(daily).await.contains("window_states=[step=1d"));
    let some_hours = "SELECT date_trunc('hour', time), avg(v) FROM cpu
        WHERE time > now() - INTERVAL '34 hours' AND time < now() - INTERVAL '25 hours' GROUP BY 1";
    assert!(user.plan(some_hours).await.contains("window_states=[step=1h"));
    assert!(!user.plan(&daily.replace("day", "minute")).await.contains("window_states"));
    assert!(!user.plan(median).await.contains("window_states"));

    let view = "CREATE MATERIALIZED VIEW hourly WITH (timescaledb.continuous) AS
        SELECT time_bucket('1 hour', time) AS hour, region, approx_percentile_cont(v, 0.9) FROM cpu GROUP BY 1, 2 WITH NO DATA";
    user.is_told(view, "always up to date").await;
    user.is_told(
        "CREATE MATERIALIZED VIEW high AS SELECT time::date, sum(v) FROM cpu WHERE v > random() GROUP BY 1",
        "stores nothing",
    )
    .await;
    let total = "CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM cpu";
    user.is_told(total, "is a snapshot").await;
    user.run("COMPACT DATABASE public").await;
    assert!(user.plan(median).await.contains("window_states"));
    assert!(
        user.plan("SELECT * FROM hourly WHERE hour > now() + INTERVAL '400 days'")
            .await
            .contains("buckets=0 of")
    );

    user.run("ALTER DATABASE public SET WINDOWS 'off'").await;
    assert!(!user.plan(daily).await.contains("window_states"));
}

#[tokio::test]
async fn states_of_each_series_are_merged_where_they_lie_and_equal_the_rows() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let user = Listener::connect(server.port).await;
    let add = |hosts: &str| {
        format!(
            "INSERT INTO cpu (time, host, region, v) SELECT to_timestamp(n * 10), host, region, n % 99
             FROM generate_series(0, 39999) AS a(n), (VALUES {hosts}) AS b(host, region); COMPACT DATABASE public"
        )
    };
    user.run("CREATE TABLE cpu (v DOUBLE, TAGS(host, region))").await;
    user.run(&add("('a', 'eu'), ('b', 'eu'), ('c', 'us'), (NULL, 'us')")).await;
    let compare = async |tags: &str, window: &str, is_merged: bool| {
        let query = |v: &str| {
            format!(
                "SELECT {tags}, {window} AS w, avg({v}), count(*), min({v}) FROM cpu
                 WHERE time > '1970-01-01 00:10Z' GROUP BY {tags}, w ORDER BY {tags}, w"
            )
        };
        let of_rows = lines(&user.client, &query("abs(v)")).await;
        // Planned anew, then kept.
        for _ in 0..3 {
            assert_eq!(lines(&user.client, &query("v")).await, of_rows, "{tags}, {window}");
        }
        let plan = user.plan(&query("v")).await;
        let has_partitions = plan.contains("Merge") || plan.contains("Repartition");
        let is_in_plan = plan.contains("StretchAggregateExec: mode=Final");
        assert_eq!(is_in_plan, is_merged && has_partitions, "{plan}");
    };
    let hour = "date_trunc('hour', time)";
    compare("host", hour, true).await;
    compare("region, host", "date_bin('5 hours', time)", true).await;
    compare("region", hour, false).await;
    compare("host", &format!("extract(hour FROM {hour})"), false).await;
    // From here on a host has two series, and the kept plan does not fit.
    user.run(&add("('b', 'us')")).await;
    compare("host", hour, false).await;
    compare("region, host", hour, true).await;
}

#[tokio::test]
async fn statements_that_leave_out_downsampled_times_say_so() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let user = Listener::connect(server.port).await;
    user.run("ALTER DATABASE public SET VNODE_DURATION '2d'").await;
    fill(&user.client, "public", (8, 600)).await;
    user.is_told("ALTER DATABASE public SET DOWNSAMPLE '1h:30d'", "no effect until the TTL").await;
    user.run("ALTER DATABASE public SET TTL '3d'").await;
    user.run("COMPACT DATABASE public").await;
    let by = |window: &str, filter: &str| {
        format!("SELECT date_bin('{window}', time), max(v) FROM cpu {filter} GROUP BY 1")
    };
    // Planned anew, then kept.
    for _ in 0..3 {
        user.is_told(&by("2 hours", ""), "").await;
        user.is_told(&by("30 minutes", ""), "group by a multiple of 1h").await;
        user.is_told(&by("30 minutes", "WHERE time > now() - INTERVAL '2 days'"), "").await;
        user.is_told(&by("30 minutes", "WHERE time > now() - INTERVAL '5 days'"), "leaves out")
            .await;
        user.is_told(&by("1 day", "WHERE v > 3"), "leaves out").await;
        user.is_told("SELECT count(*) FROM cpu", "leaves out").await;
    }
    let filled = "SELECT date_bin_gapfill('2 hours', time), max(v) FROM cpu GROUP BY 1 ORDER BY 1";
    let days = lines(&user.client, &format!("{} ORDER BY 1", by("2 hours", ""))).await;
    assert_eq!(lines(&user.client, filled).await, days);
    let odd = "WHERE time >= date_trunc('day', now()) - INTERVAL '7 days 10 minutes'";
    user.is_told(&by("1 day", odd), "counts whole if it starts within").await;
    user.is_told("UPDATE cpu SET v = 1 WHERE v > 240", "stay as they are").await;
    user.is_told("DELETE FROM cpu WHERE host = 'h1'", "deleted too").await;
    user.is_told("ALTER DATABASE public SET DOWNSAMPLE '1h:40d'", "").await;
    user.is_told(
        "ALTER DATABASE public SET DOWNSAMPLE '1d:40d'",
        "windows of 1h that are older than 3d",
    )
    .await;
}

#[tokio::test]
async fn a_view_that_is_to_keep_less_warns_of_the_loss() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let user = Listener::connect(server.port).await;
    user.run("ALTER DATABASE public SET TTL '3d'").await;
    fill(&user.client, "public", (1, 600)).await;
    let view = "CREATE MATERIALIZED VIEW daily WITH (ttl = '1y') AS
        SELECT time_bucket('1 day', time), max(v) FROM cpu GROUP BY 1";
    user.is_told(view, "").await;
    for (change, told) in [
        ("SET (ttl = '20d')", "older than 20d will be removed"),
        ("SET (ttl = '10m')", "older than 3d will be removed"),
        ("RESET (ttl)", ""),
        ("SET (ttl = '2y')", ""),
    ] {
        user.is_told(&format!("ALTER MATERIALIZED VIEW daily {change}"), told).await;
    }
    user.is_told("DROP MATERIALIZED VIEW daily", "older than 3d will be removed").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn downsampled_days_equal_those_of_the_rows_on_every_node_and_after_a_crash() {
    let mut nodes = Nodes::start(3);
    let client = nodes.client(0).await;
    lines(
        &client,
        "CREATE DATABASE d WITH VNODE_DURATION '3d' REPLICA 3 DOWNSAMPLE '10m:6d, 1h:30d'",
    )
    .await;
    fill(&client, "d", (9, 60)).await;
    let by = |window: &str| {
        format!(
            "SELECT date_bin('{window}', time), host, count(*), avg(v), min(v), first(time, v), max(time)
             FROM d.cpu GROUP BY 1, 2 ORDER BY 1 DESC, 2"
        )
    };
    let (days, tens) =
        (lines(&client, &by("1 day")).await, lines(&client, &by("10 minutes")).await);
    lines(&client, "COMPACT DATABASE d").await;
    let bytes = async |client: &Client| -> u64 {
        lines(client, "SHOW COMPACTIONS")
            .await
            .iter()
            .map(|line| line[4].parse::<u64>().unwrap())
            .sum()
    };
    let before = bytes(&client).await;
    // The edge lies within a window of each step.
    lines(&client, "ALTER DATABASE d SET TTL '2d 7m'").await;
    assert_eq!(lines(&client, &by("1 day")).await, days);
    lines(&client, "COMPACT DATABASE d").await;
    assert_replicas_agree(&client, 3).await;
    (0..3).for_each(|node| nodes.kill(node));
    nodes.restart_all();
    for node in 0..3 {
        let client = nodes.client(node).await;
        assert_eq!(lines(&client, &by("1 day")).await, days);
        let left = lines(&client, &by("10 minutes")).await;
        assert!((5 * 288..=7 * 288).contains(&left.len()), "{} windows of ten minutes", left.len());
        assert_eq!(left, tens[..left.len()]);
    }
    let client = nodes.client(0).await;
    lines(&client, "ALTER DATABASE d SET DOWNSAMPLE '1d:30d'").await;
    lines(&client, "COMPACT DATABASE d").await;
    assert_eq!(lines(&client, &by("1 day")).await, days);
    assert!(bytes(&client).await < before, "no rows were removed");
}
