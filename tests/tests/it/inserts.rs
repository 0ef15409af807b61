//! INSERTs as programs send them: in pipelines, with RETURNING and ON CONFLICT, and many at once.

use tests::{Server, http};
use tokio_postgres::Client;

use crate::clients::python;
use crate::writers::connect;

#[test]
fn psycopg_inserts_in_pipelines_and_gets_rows_back() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    python("inserts.py", &[server.url()]);
}

const CLIENTS: i64 = 8;
const TURNS: i64 = 25;

/// Adds to a counter, whose row the first makes, and begins a row that only one client can.
async fn count(client: &Client, turn: i64) -> u64 {
    let add = "INSERT INTO c (time, host, n) VALUES ('2026-01-01Z', 'a', 1) \
               ON CONFLICT (time, host) DO UPDATE SET n = c.n + 1";
    assert_eq!(client.execute(add, &[]).await.unwrap(), 1);
    let begin = format!(
        "INSERT INTO c (time, host, n) VALUES (TIMESTAMPTZ '2026-01-02Z' + INTERVAL '1 s' * {turn}, 'a', 1) \
         ON CONFLICT DO NOTHING"
    );
    client.execute(&begin, &[]).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn writers_at_once_lose_no_conflict() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let client = connect(server.port).await.unwrap();
    let create = "CREATE TABLE c (time timestamptz, host text, n bigint, PRIMARY KEY (time, host)) USING series";
    client.batch_execute(create).await.unwrap();
    let counting = (0..CLIENTS).map(|_| {
        let port = server.port;
        tokio::spawn(async move {
            let client = connect(port).await.unwrap();
            let mut begun = 0;
            for turn in 0..TURNS {
                begun += count(&client, turn).await;
            }
            begun
        })
    });
    let mut begun = 0;
    for counting in counting.collect::<Vec<_>>() {
        begun += counting.await.unwrap();
    }
    let row = client.query_one("SELECT max(n), count(*) FROM c", &[]).await.unwrap();
    assert_eq!((row.get::<_, i64>(0), row.get::<_, i64>(1)), (CLIENTS * TURNS, TURNS + 1));
    assert_eq!(begun, TURNS as u64);
}

#[test]
fn line_protocol_keeps_defaults_and_not_null() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let send =
        |request: &str, body: &str| http(server.http_port, request, &[], body.as_bytes()).unwrap();
    let create = "CREATE TABLE m (time timestamptz, host text DEFAULT 'none', v float8 NOT NULL, \
                  n bigint DEFAULT 5, PRIMARY KEY (time, host)) USING series";
    assert_eq!(send("POST /api/v1/sql?db=public", create).status, 200);
    let answer =
        send("POST /api/v1/write?db=public", "m v=1 1\nm,host=a n=2i 2\nm,host=b v=3,n=4i 3\n");
    assert_eq!(answer.status, 400);
    let told = "null value in column \\\"v\\\" of relation \\\"m\\\"";
    assert!(answer.body.contains(told) && answer.body.contains("\"line\":2"), "{}", answer.body);
    let rows = send("POST /api/v1/sql?db=public", "SELECT host, v, n FROM m ORDER BY time");
    assert!(rows.body.contains("none,1.0,5\nb,3.0,4\n"), "{}", rows.body);
}

#[tokio::test]
async fn objects_of_json_fill_an_ordinary_table_with_defaults_digits_documents_and_arrays() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let objects = r#"{"price": 1234567890123456789.01, "j": {"b": [1], "a": 2}}
        {"name": null, "a": ["x\"y", null, "\u00e9"]}
        {"Name": "third"}"#;
    let files = folder.path().join("files/cnosdb");
    std::fs::create_dir_all(&files).unwrap();
    std::fs::write(files.join("rows.json"), objects).unwrap();
    let client = crate::primary_key::connect(&server).await;
    let load = "CREATE TABLE t (id serial PRIMARY KEY, name text DEFAULT 'none', price numeric(21, 2), j jsonb, a text[]);
        COPY INTO t FROM 'rows.json'; SELECT * FROM t ORDER BY id";
    let expected = [
        ["1", "none", "1234567890123456789.01", r#"{"a": 2, "b": [1]}"#, ""],
        ["2", "", "", "", r#"{"x\"y",NULL,é}"#],
        ["3", "third", "", "", ""],
    ];
    assert_eq!(crate::nodes::lines(&client, load).await, expected);
}

#[test]
fn one_write_of_a_point_a_day_since_1775_is_stored() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let send =
        |request: &str, body: &str| http(server.http_port, request, &[], body.as_bytes()).unwrap();
    let lines: String =
        (0..88_054_i64).map(|day| format!("m v=1 {}\n", (day - 71_222) * 86_400)).collect();
    let answer = send("POST /write?db=public&precision=s", &lines);
    assert_eq!(answer.status, 204, "{}", answer.body);
    let rows = send("POST /api/v1/sql?db=public", "SELECT count(*), min(time) FROM m");
    assert!(rows.body.contains("88054,1775-01-01T00:00:00"), "{}", rows.body);
}

#[test]
fn generated_writes_get_the_answers_of_the_release() {
    crate::clients::unittest("writes/recorded_writes.py", &[]);
}

#[test]
fn an_insert_or_a_load_stores_all_rows_or_none() {
    crate::clients::unittest("writes/all_or_nothing.py", &[]);
}

#[test]
fn a_default_goes_only_into_new_rows_of_a_series_table() {
    crate::clients::unittest("writes/defaults.py", &[]);
}

#[test]
fn one_rule_chooses_the_kind_of_a_table_and_its_rows_are_those_of_postgresql() {
    crate::clients::unittest("writes/table_kinds.py", &[]);
}

#[test]
fn bound_writes_store_the_values_of_postgresql_and_are_reused_and_explained() {
    crate::clients::unittest("writes/bound_writes.py", &[]);
}

#[test]
fn batches_of_drivers_get_the_answers_of_postgresql() {
    crate::clients::unittest("writes/batches.py", &["Pipelines", "Writers", "LongStatements"]);
}

#[test]
fn one_writer_wins_each_key_and_none_harms_its_group() {
    crate::clients::unittest("writes/racing_keys.py", &["Keys", "Groups", "OrdinaryTables"]);
}

#[test]
fn sequences_rise_in_the_order_of_the_calls_on_all_nodes() {
    crate::clients::unittest("writes/sequence_order.py", &["ThreeNodes"]);
}
