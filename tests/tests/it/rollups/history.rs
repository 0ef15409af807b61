//! Downsampled history by every way to ask: each answer equals that of the rows, or says what it leaves out.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;
use tests::Server;

use super::Listener;
use crate::nodes::lines;

/// 2024-03-27 00:00 UTC.
const MARCH_27: i64 = 1_711_497_600;

/// A server with readings of the meters a, b and d on 11 days of 2024, and a recent one of a.
pub(super) struct Plant {
    pub(super) server: Server,
    pub(super) user: Listener,
    _folder: TempDir,
}

impl Plant {
    pub(super) async fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let server = Server::start(folder.path());
        let user = Listener::connect(server.port).await;
        for statement in [
            "CREATE TABLE m (time timestamptz, meter text, kwh float8, temp float8, PRIMARY KEY (time, meter)) USING series",
            "CREATE TABLE meters (name text PRIMARY KEY, site text)",
            "INSERT INTO meters VALUES ('a', 'x'), ('b', 'x'), ('c', 'y')",
            // Hours differ in their number of rows, and no row is on the hour.
            "INSERT INTO m SELECT TIMESTAMPTZ '2024-03-25 00:01Z' + n * INTERVAL '10 minutes', name, n % 5, n
             FROM generate_series(0, 1583) AS g (n), (VALUES ('a'), ('b'), ('d')) AS v (name) WHERE n % 7 > 1",
            "INSERT INTO m VALUES (now(), 'a', 1, 20)",
        ] {
            user.run(statement).await;
        }
        Self { server, user, _folder: folder }
    }

    /// Removes the rows of 2024.
    pub(super) async fn expire(&self) {
        self.user.run("ALTER DATABASE public SET TTL '7d'").await;
        self.user.run("COMPACT DATABASE public").await;
    }

    async fn downsample(&self) {
        self.user.run("ALTER DATABASE public SET DOWNSAMPLE '1h:INF'").await;
        self.expire().await;
    }

    pub(super) async fn rows(&self, query: &str) -> Vec<Vec<String>> {
        lines(&self.user.client, query).await
    }

    /// Returns the head and the body of an answer.
    fn post(&self, path: &str, body: &str) -> (String, String) {
        let mut socket = TcpStream::connect(("127.0.0.1", self.server.http_port)).unwrap();
        let head = "Host: localhost\r\nContent-Type: application/x-www-form-urlencoded";
        write!(
            socket,
            "POST {path} HTTP/1.0\r\n{head}\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
        .unwrap();
        let mut answer = String::new();
        socket.read_to_string(&mut answer).unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        (head.to_owned(), body.to_owned())
    }

    fn json(&self, path: &str, field: &str, text: &str) -> Value {
        let encoded: String = text.bytes().map(|byte| format!("%{byte:02x}")).collect();
        serde_json::from_str(&self.post(path, &format!("{field}={encoded}")).1).unwrap()
    }

    pub(super) fn influxql(&self, text: &str) -> Value {
        self.json("/query?db=public", "q", text)["results"][0].take()
    }

    /// Evaluates PromQL at the ends of three days.
    fn promql(&self, text: &str) -> Value {
        let (start, end) = (MARCH_27, MARCH_27 + 2 * 86_400);
        self.json(&format!("/api/v1/query_range?start={start}&end={end}&step=1d"), "query", text)
    }

    async fn answers(&self, queries: &[&str]) -> Vec<Vec<Vec<String>>> {
        let mut answers = Vec::new();
        for query in queries {
            self.user.is_told(query, "").await;
            answers.push(self.rows(query).await);
        }
        answers
    }
}

#[tokio::test]
async fn grafanas_windows_of_numerics_are_grouped_by_their_numbers_and_read_history() {
    let queries = [
        "SELECT floor(extract(epoch FROM time)/86400)*86400 AS time, meter, sum(kwh) FROM m GROUP BY 1, 2 ORDER BY 1, 2",
        "SELECT to_timestamp(floor(extract(epoch FROM time)/7200)*7200), max(temp) FROM m GROUP BY 1 ORDER BY 1",
    ];
    let plant = Plant::start().await;
    for query in queries {
        assert!(plant.user.plan(query).await.contains("__window_number"), "{query}");
    }
    let of_rows = plant.answers(&queries).await;
    plant.downsample().await;
    assert_eq!(plant.answers(&queries).await, of_rows);
}

#[tokio::test]
async fn joins_subqueries_and_the_usual_spellings_of_windows_read_history() {
    let queries = [
        "SELECT floor(extract(epoch FROM time)/86400)*86400 AS time, sum(kwh) FROM m GROUP BY 1 ORDER BY 1",
        "SELECT to_timestamp(floor((extract(epoch FROM time)-3600)/7200)*7200), max(temp) FROM m GROUP BY 1 ORDER BY 1",
        "SELECT extract(dow FROM time), extract(hour FROM time AT TIME ZONE 'Europe/Berlin'), count(*) FROM m GROUP BY 1, 2 ORDER BY 1, 2",
        "SELECT to_char(time, 'YYYY-MM'), avg(kwh) FROM m GROUP BY 1 ORDER BY 1",
        "SELECT site, time::date, count(*), avg(kwh), min(temp) FROM m JOIN meters ON meter = name GROUP BY 1, 2 ORDER BY 1, 2",
        "SELECT name, time::date, count(*), count(kwh), sum(kwh), avg(kwh), max(time), last(time, temp)
         FROM meters LEFT JOIN m ON meter = name GROUP BY 1, 2 ORDER BY 1, 2",
        "SELECT site, time::date, count(*), sum(kwh) FROM m FULL JOIN meters ON meter = name GROUP BY 1, 2 ORDER BY 1, 2",
        "SELECT b.name, time::date, sum(kwh) FROM meters a JOIN m ON meter = a.name
         JOIN meters b ON a.site = b.site AND b.name >= meter GROUP BY 1, 2 ORDER BY 1, 2",
        "SELECT time::date, sum(kwh) FROM m WHERE meter IN (SELECT name FROM meters WHERE site = 'x') GROUP BY 1 ORDER BY 1",
        "SELECT name, d.* FROM meters, LATERAL (SELECT time::date AS day, sum(kwh) FROM m WHERE meter = name
         GROUP BY 1 ORDER BY 1 DESC LIMIT 2) d ORDER BY 1, 2",
    ];
    let plant = Plant::start().await;
    let of_rows = plant.answers(&queries).await;
    plant.downsample().await;
    for ((query, of_rows), of_states) in
        queries.iter().zip(of_rows).zip(plant.answers(&queries).await)
    {
        assert_eq!(of_states, of_rows, "{query}");
    }
    for needs_rows in [
        "SELECT floor(extract(epoch FROM time)/1800), sum(kwh) FROM m GROUP BY 1",
        "SELECT to_char(time, 'YYYY-MM-DD SS'), sum(kwh) FROM m GROUP BY 1",
        "SELECT time::date, sum(kwh * length(site)) FROM m JOIN meters ON meter = name GROUP BY 1",
        "SELECT time::date, count(site) FROM m JOIN meters ON meter = name GROUP BY 1",
        "SELECT time::date, sum(kwh) FROM m JOIN meters ON meter = name AND kwh > length(site) GROUP BY 1",
        "SELECT name, (SELECT kwh FROM m WHERE meter = name ORDER BY temp LIMIT 1 OFFSET 1) FROM meters",
        "SELECT * FROM promql('stddev_over_time(m_kwh[1d])', '2024-03-27', '2024-03-28', '1d')",
    ] {
        plant.user.is_told(needs_rows, "downsampled").await;
    }
}

#[tokio::test]
async fn a_view_that_outlives_its_rows_is_read_for_each_device_and_by_a_wider_successor() {
    let plant = Plant::start().await;
    let view = |name: &str, more: &str| {
        format!(
            "CREATE MATERIALIZED VIEW {name} WITH (ttl = 'INF') AS
             SELECT time_bucket('1 day', time) AS day, meter, sum(kwh) AS kwh {more} FROM m GROUP BY 1, 2"
        )
    };
    plant.user.run(&view("daily", "")).await;
    let newest = [
        "SELECT name, d.kwh FROM meters, LATERAL (SELECT kwh FROM daily WHERE meter = name ORDER BY day DESC LIMIT 1) d ORDER BY 1",
    ];
    let (of_rows, total) =
        (plant.answers(&newest).await, plant.rows("SELECT sum(kwh) FROM m").await);
    plant.expire().await;
    assert_eq!(plant.answers(&newest).await, of_rows);

    plant.user.run(&view("wider", ", avg(temp) AS temp")).await;
    plant.user.is_told("DROP MATERIALIZED VIEW daily", "").await;
    plant.user.run("COMPACT DATABASE public").await;
    assert_eq!(plant.answers(&["SELECT sum(kwh) FROM wider"]).await[0], total);
    let both = "SELECT sum(kwh), count(*), count(temp) FROM wider";
    assert_eq!(plant.rows(both).await, [[&total[0][0], "34", "1"]]);
    plant.user.is_told(both, "no values of the fields that a materialized view got later").await;
}

#[tokio::test]
async fn influxql_totals_lists_and_deletes_reach_series_that_have_only_history() {
    let statements = [
        "SELECT sum(kwh), count(kwh), mean(temp) FROM m WHERE time >= '2024-01-01T00:00:00Z'",
        "SELECT last(temp) FROM m GROUP BY meter",
        "SELECT first(temp) FROM m",
        "SELECT sum(kwh) FROM m WHERE time >= '2024-03-26' GROUP BY time(1d) fill(none) LIMIT 2",
        "SHOW TAG VALUES WITH KEY = meter",
        "SHOW SERIES",
        "SHOW SERIES EXACT CARDINALITY",
    ];
    let lists = [
        "SHOW TAG VALUES FROM m WITH KEY = meter ORDER BY value",
        "SHOW SERIES FROM m ORDER BY key",
    ];
    let plant = Plant::start().await;
    let (of_rows, listed) =
        (statements.map(|text| plant.influxql(text)), plant.answers(&lists).await);
    assert!(of_rows.iter().all(|result| result["series"].is_array()), "{of_rows:?}");
    plant.downsample().await;
    assert_eq!(statements.map(|text| plant.influxql(text)), of_rows);
    assert_eq!(plant.answers(&lists).await, listed);

    assert_eq!(
        plant.influxql("DROP SERIES FROM m WHERE meter = 'b'"),
        json!({ "statement_id": 0 })
    );
    let left = plant.rows("SELECT DISTINCT meter FROM (SELECT meter, time::date, count(*) FROM m GROUP BY 1, 2) ORDER BY 1");
    assert_eq!(left.await, [["a"], ["d"]]);
}

#[tokio::test]
async fn promql_computes_over_history_what_it_computed_over_rows() {
    let exact = [
        "avg_over_time(m_kwh[1d])",
        "sum(avg_over_time(m_temp[2d]))",
        "sum by (meter) (count_over_time(m_kwh{meter!='a'}[1d]))",
        "sum_over_time(m_kwh[3h])",
        "max_over_time(m_temp[1d]) - min_over_time(m_temp[1d])",
    ];
    let of_edges =
        ["last_over_time(m_temp[1d])", "delta(m_temp[1d]) > bool 100", "m_temp offset -3m"];
    let plant = Plant::start().await;
    let listed = || plant.json("/api/v1/label/meter/values", "match[]", "m_kwh");
    // A range that holds rows and states.
    let all = || {
        plant.json("/api/v1/query", "query", "avg_over_time(m_kwh[100y])")["data"]["result"][0]["value"][1].take()
    };
    let (of_rows, edges, meters, mean) = (
        exact.map(|text| plant.promql(text)),
        of_edges.map(|text| plant.promql(text)),
        listed(),
        all(),
    );
    plant.downsample().await;
    for (text, of_rows) in exact.iter().zip(of_rows) {
        let answer = plant.promql(text);
        assert!(
            answer["data"]["result"][0].is_object() && answer["warnings"].is_null(),
            "{text}: {answer}"
        );
        assert_eq!(answer["data"], of_rows["data"], "{text}");
    }
    for (text, of_rows) in of_edges.iter().zip(edges) {
        let answer = plant.promql(text);
        assert!(
            answer["warnings"].to_string().contains("the first and the last of each 1h"),
            "{text}: {answer}"
        );
        assert_eq!(answer["data"], of_rows["data"], "{text}");
    }
    assert_eq!((listed(), all()), (meters, mean));
    for (text, why) in [
        ("stddev_over_time(m_kwh[1d])", "are left out"),
        ("sum_over_time(m_kwh[30m])", "a multiple of 1h"),
    ] {
        let answer = plant.promql(text);
        assert!(answer["warnings"].to_string().contains(why), "{text}: {answer}");
        assert_eq!(answer["data"]["result"], json!([]));
    }
}

#[tokio::test]
async fn each_protocol_says_what_it_leaves_out_in_its_own_field() {
    let plant = Plant::start().await;
    plant.downsample().await;
    let messages = plant.influxql("SELECT median(kwh) FROM m")["messages"].take();
    assert_eq!((messages.as_array().unwrap().len(), &messages[0]["level"]), (1, &json!("warning")));
    assert!(messages[0]["text"].to_string().contains("leaves out its older times"), "{messages}");
    assert_eq!(plant.influxql("DROP MEASUREMENT nothing"), json!({ "statement_id": 0 }));

    let head = |sql: &str| plant.post("/api/v1/sql", sql).0;
    assert!(head("SELECT * FROM m").contains("cnosdb-warning: 01000 table \"m\" is downsampled"));
    assert!(!head("SELECT * FROM meters").contains("cnosdb-warning"));
    let skipped = head("DROP TABLE IF EXISTS \"é%\r\nx\"");
    assert!(
        skipped.contains("cnosdb-notice: 00000 table \"%C3%A9%25%0D%0Ax\" does not"),
        "{skipped}"
    );

    let said = |program: &str, arguments: &[&str]| {
        let output =
            Command::new(program).args(arguments).arg(plant.server.url()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    assert!(
        said("psql", &["-X", "-c", "COPY m TO STDOUT"])
            .starts_with("WARNING:  table \"m\" is downsampled")
    );
    assert!(
        said("pg_dump", &[])
            .contains("schema \"public\" has downsampled history, which a dump holds only if")
    );
}

#[tokio::test]
async fn prometheus_clients_are_warned_where_a_view_has_merged_the_series() {
    let plant = Plant::start().await;
    let view = "CREATE MATERIALIZED VIEW total WITH (ttl = 'INF') AS SELECT time::date, sum(kwh) FROM m GROUP BY 1";
    plant.user.run(view).await;
    plant.expire().await;
    let listed = plant.json("/api/v1/label/meter/values", "match[]", "m_kwh");
    assert_eq!(listed["data"], json!(["a"]));
    for answer in [listed, plant.promql("sum_over_time(m_kwh[1d])")] {
        assert!(answer["warnings"].to_string().contains("lacks labels"), "{answer}");
    }
}
