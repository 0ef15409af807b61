//! ADD PRIMARY KEY beside writers.

use tests::Server;
use tokio_postgres::{Client, NoTls};

pub(crate) async fn connect(server: &Server) -> Client {
    let (client, connection) = tokio_postgres::connect(&server.url(), NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

/// Returns the SQLSTATE of a failure.
pub(crate) async fn run(client: &Client, sql: &str) -> Result<(), String> {
    client.batch_execute(sql).await.map_err(|error| error.code().unwrap().code().to_owned())
}

pub(crate) async fn count(client: &Client) -> i64 {
    client.query_one("SELECT count(*) FROM t", &[]).await.unwrap().get(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn adding_a_key_loses_no_row_of_another_session() {
    const ADD: &str = "ALTER TABLE t ADD PRIMARY KEY (time, host)";
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let (owner, writer) = (connect(&server).await, connect(&server).await);
    run(&owner, "CREATE TABLE t (time timestamptz, host text, v float8)").await.unwrap();
    // The first row makes a bucket, the second finds it.
    for rows in 1..=2 {
        run(&owner, &format!("BEGIN; {ADD}")).await.unwrap();
        run(&writer, &format!("INSERT INTO t VALUES ({rows}, 'a', 1)")).await.unwrap();
        assert_eq!(run(&owner, "COMMIT").await.unwrap_err(), "40001");
        assert_eq!(count(&owner).await, rows);
    }
    run(&writer, "BEGIN; INSERT INTO t VALUES (3, 'a', 1)").await.unwrap();
    run(&owner, ADD).await.unwrap();
    assert_eq!(run(&writer, "COMMIT").await.unwrap_err(), "40001");
    assert_eq!(count(&owner).await, 2);

    // A row that races with the swap is refused, or kept.
    for round in 0..20 {
        run(&owner, "DROP TABLE t; CREATE TABLE t (time timestamptz, host text, v float8)")
            .await
            .unwrap();
        run(&owner, &format!("BEGIN; {ADD}")).await.unwrap();
        let insert = format!("INSERT INTO t VALUES ('{}-06-01', 'a', 1)", 2000 + round / 2);
        let (swapped, written) = tokio::join!(run(&owner, "COMMIT"), run(&writer, &insert));
        assert!(swapped.is_ok() || written.is_ok(), "{swapped:?} {written:?}");
        assert!(written.is_err() || count(&owner).await == 1, "round {round} lost its row");
    }
}
