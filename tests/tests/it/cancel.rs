//! A change that is cancelled at any time was done wholly, or not at all.

use tests::Server;
use tokio_postgres::{Client, NoTls};

use crate::nodes::lines;
use crate::writers::connect;

/// Enough for several commands of the log.
const ROWS: u64 = 150_000;

/// Runs a statement that is cancelled once another client got so many answers. Returns whether it was done.
async fn cancelled(client: &Client, other: &Client, sql: &str, answers: u32) -> bool {
    let cancel = async {
        for _ in 0..answers {
            lines(other, "SELECT count(*) FROM pg_type").await;
        }
        client.cancel_token().cancel_query(NoTls).await.unwrap();
    };
    let (done, ()) = tokio::join!(client.batch_execute(sql), cancel);
    match done {
        Ok(()) => true,
        Err(error) => {
            assert_eq!(error.code().map(|code| code.code()), Some("57014"), "{error:?}");
            false
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_update_that_is_cancelled_changes_all_rows_or_none() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let (client, other) =
        (connect(server.port).await.unwrap(), connect(server.port).await.unwrap());
    let rows = format!("SELECT n * 1e6, n % 50, 0 FROM generate_series(1, {ROWS}) AS g(n)");
    for create in [
        "CREATE TABLE keyed (time TIMESTAMPTZ, host TEXT, n BIGINT, PRIMARY KEY (time, host)) USING series",
        "CREATE TABLE keyless (time TIMESTAMPTZ, host TEXT, n BIGINT) USING series",
    ] {
        lines(&client, create).await;
    }
    let (mut done, mut stopped) = (0, 0);
    for table in ["keyed", "keyless"] {
        lines(&other, &format!("INSERT INTO {table} {rows}")).await;
        let mut expected = 0;
        for answers in [0, 1, 2, 4, 8, 16, 32, 64] {
            let update = format!("UPDATE {table} SET n = n + 1 WHERE host <> 'nobody'");
            if cancelled(&client, &other, &update, answers).await {
                (expected, done) = (expected + 1, done + 1);
            } else {
                stopped += 1;
            }
            // A late cancel stops what its client does next.
            let found = lines(&other, &format!("SELECT n, count(*) FROM {table} GROUP BY n")).await;
            assert_eq!(found, [[expected.to_string(), ROWS.to_string()]], "{table}, {answers}");
        }
    }
    println!("{done} were done, {stopped} were not");
    assert!(stopped > 0, "none was cancelled");
}
