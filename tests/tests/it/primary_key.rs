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

/// Returns whether a statement waits for the lock of another session, in which case it gives up.
pub(crate) async fn has_to_wait(client: &Client, sql: &str) -> bool {
    run(client, "SET lock_timeout = 50").await.unwrap();
    let outcome = run(client, sql).await;
    run(client, "RESET lock_timeout").await.unwrap();
    outcome.is_err_and(|sqlstate| {
        assert_eq!(sqlstate, "55P03", "{sql}");
        true
    })
}

pub(crate) async fn count(client: &Client) -> i64 {
    client.query_one("SELECT count(*) FROM t", &[]).await.unwrap().get(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn adding_a_key_loses_no_row_of_another_session() {
    const ADD: &str = "ALTER TABLE t ADD PRIMARY KEY (time, host)";
    const INSERT: &str = "INSERT INTO t VALUES (1, 'a', 1)";
    const CREATE: &str = "CREATE TABLE t (time timestamptz, host text, v float8) USING series";
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let (owner, writer) = (connect(&server).await, connect(&server).await);
    run(&owner, CREATE).await.unwrap();
    run(&owner, &format!("BEGIN; {ADD}")).await.unwrap();
    assert!(has_to_wait(&writer, INSERT).await);
    run(&owner, "ROLLBACK").await.unwrap();
    run(&writer, &format!("BEGIN; {INSERT}")).await.unwrap();
    assert!(has_to_wait(&owner, ADD).await);
    run(&writer, "COMMIT").await.unwrap();
    run(&owner, ADD).await.unwrap();
    assert_eq!(count(&owner).await, 1);

    // A row that races with the swap is refused, or kept.
    for round in 0..20 {
        run(&owner, &format!("DROP TABLE t; {CREATE}")).await.unwrap();
        run(&owner, &format!("BEGIN; {ADD}")).await.unwrap();
        let insert = format!("INSERT INTO t VALUES ('{}-06-01', 'a', 1)", 2000 + round / 2);
        let (swapped, written) = tokio::join!(run(&owner, "COMMIT"), run(&writer, &insert));
        assert!(swapped.is_ok() || written.is_ok(), "{swapped:?} {written:?}");
        assert!(written.is_err() || count(&owner).await == 1, "round {round} lost its row");
    }
}
