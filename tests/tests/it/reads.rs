//! What a query does not ask for is not read.

use tests::Server;
use tokio_postgres::Client;

use crate::nodes::lines;
use crate::writers::connect;

/// Returns the line of EXPLAIN ANALYZE that tells of the scan.
async fn scan_of(client: &Client, query: &str) -> String {
    let plan = lines(client, &format!("EXPLAIN ANALYZE {query}")).await.concat().join("\n");
    let scan = plan.lines().find(|line| line.contains("TskvScanExec"));
    scan.expect("a table is read").to_owned()
}

/// A table of 20 hosts in one file of several row groups; `v` grows with time.
async fn with_rows(server: &Server) -> Client {
    let client = connect(server.port).await.unwrap();
    let setup = "CREATE DATABASE d WITH SHARD 1; SET search_path = d;
                 CREATE TABLE m (v DOUBLE, n BIGINT, TAGS(host));
                 INSERT INTO m (time, host, v, n)
                 SELECT to_timestamp(i), 'h' || i % 20, i * 0.5, i FROM generate_series(1, 200000) AS g(i);
                 COMPACT DATABASE d;";
    client.batch_execute(setup).await.unwrap();
    client
}

#[tokio::test]
async fn row_groups_whose_values_are_all_ruled_out_are_not_read() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let client = with_rows(&server).await;
    let none = scan_of(&client, "SELECT * FROM m WHERE v > 100000.5").await;
    assert!(none.contains("values=[v > 100000.5]"), "{none}");
    assert!(none.contains("row_groups_read=0"), "{none}");
    let all = scan_of(&client, "SELECT * FROM m WHERE v > 99999.5").await;
    assert!(!all.contains("row_groups_read=0"), "{all}");
    let found = lines(&client, "SELECT host, n FROM m WHERE v > 99999 ORDER BY n").await;
    assert_eq!(found, [["h19", "199999"], ["h0", "200000"]]);
    // A row that is written anew is merged, wherever its old values are.
    client
        .batch_execute("INSERT INTO m (time, host, v) VALUES (to_timestamp(1), 'h1', 1e9)")
        .await
        .unwrap();
    let found = lines(&client, "SELECT host, v, n FROM m WHERE v > 100000").await;
    assert_eq!(found, [["h1", "1000000000", "1"]]);
}

#[tokio::test]
async fn an_integer_field_compared_with_a_decimal_literal_is_tested_in_the_scan() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let client = with_rows(&server).await;
    for (filter, test) in [
        ("n > 200001.5", "n > 200001"),
        ("200001.5 <= n", "n >= 200002"),
        ("n < -0.5", "n < 0"),
        ("n > 200001.5::numeric(7, 1)", "n > 200001"),
    ] {
        let scan = scan_of(&client, &format!("SELECT * FROM m WHERE {filter}")).await;
        assert!(scan.contains(&format!("values=[{test}]")), "{scan}");
        assert!(scan.contains("row_groups_read=0"), "{scan}");
    }
}

#[tokio::test]
async fn two_values_of_a_tag_are_two_series() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let client = with_rows(&server).await;
    for filter in ["host IN ('h1', 'h2')", "host = 'h1' OR host = 'h2'"] {
        let scan = scan_of(&client, &format!("SELECT max(n) FROM m WHERE {filter}")).await;
        assert!(scan.contains("series=2"), "{scan}");
    }
}

#[tokio::test]
async fn groups_that_lie_together_are_aggregated_without_a_table_of_them() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let client = with_rows(&server).await;
    let query = "SELECT date_bin('1 hour', time) AS w, host, count(*) AS c, sum(n) AS s FROM m \
                 WHERE v > 10 GROUP BY w, host";
    let plan = lines(&client, &format!("EXPLAIN {query}")).await.concat().join("\n");
    assert!(plan.contains("StretchAggregateExec"), "{plan}");
    let plain = "SELECT date_bin('1 hour', time) AS w, host, sum(n) FROM m GROUP BY w, host";
    let plan = lines(&client, &format!("EXPLAIN {plain}")).await.concat().join("\n");
    assert!(plan.contains("dictionaries=[host]"), "{plan}");
    let all = format!("SELECT count(*), sum(c), sum(s) FROM ({query}) AS groups");
    let (rows, sum) = (200_000 - 20, (21..=200_000_u64).sum::<u64>());
    let expected = [[(56 * 20).to_string(), rows.to_string(), sum.to_string()]];
    assert_eq!(lines(&client, &all).await, expected);
}

#[tokio::test]
async fn the_newest_rows_and_windows_are_found_without_reading_old_row_groups() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let client = connect(server.port).await.unwrap();
    let setup = "CREATE TABLE m (n BIGINT) USING series;
                 INSERT INTO m (time, n) SELECT to_timestamp(i), i FROM generate_series(1, 200000) AS g(i)";
    client.batch_execute(setup).await.unwrap();
    client.batch_execute("COMPACT DATABASE public").await.unwrap();
    for query in [
        "SELECT * FROM m ORDER BY time DESC LIMIT 10",
        "SELECT date_trunc('minute', time), max(n) FROM m GROUP BY 1 ORDER BY 1 DESC LIMIT 5",
    ] {
        let scan = scan_of(&client, query).await;
        let is_little = scan.contains("row_groups_read=1,") || scan.contains("row_groups_read=2,");
        assert!(is_little, "{scan}");
    }
}

#[tokio::test]
async fn rows_by_a_first_tag_that_tells_series_apart_are_not_sorted() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let client = with_rows(&server).await;
    let plan = async || {
        let query = "EXPLAIN SELECT * FROM m WHERE v > 1 ORDER BY host, time";
        lines(&client, query).await.concat().join("\n")
    };
    client.batch_execute("ALTER TABLE m ADD TAG rack").await.unwrap();
    assert!(!plan().await.contains("SortExec"));
    let second = "INSERT INTO m (time, host, rack, v) VALUES (to_timestamp(0), 'h1', 'r', 2)";
    client.batch_execute(second).await.unwrap();
    assert!(plan().await.contains("SortExec"));
}
