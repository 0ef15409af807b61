//! DDL of ordinary and undecided tables beside other sessions.

use tests::Server;

use crate::primary_key::{connect, count, has_to_wait, run};

#[tokio::test(flavor = "multi_thread")]
async fn making_a_table_ordinary_loses_no_series_row() {
    const DECIDE: &str = "BEGIN; INSERT INTO t (v) VALUES (1)";
    const ANEW: &str = "DROP TABLE IF EXISTS t; CREATE TABLE t (v float8)";
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let (owner, writer) = (connect(&server).await, connect(&server).await);
    // The first row makes a bucket, the second finds it.
    for _ in 0..2 {
        run(&owner, ANEW).await.unwrap();
        run(&owner, DECIDE).await.unwrap();
        run(&writer, "INSERT INTO t (time, v) VALUES (1, 2)").await.unwrap();
        assert_eq!(run(&owner, "COMMIT").await.unwrap_err(), "40001");
        assert_eq!(count(&owner).await, 1);
    }
    run(&owner, ANEW).await.unwrap();
    run(&writer, "BEGIN; INSERT INTO t (time, v) VALUES (1, 2)").await.unwrap();
    run(&owner, &format!("{DECIDE}; COMMIT")).await.unwrap();
    assert_eq!(run(&writer, "COMMIT").await.unwrap_err(), "40001");

    for round in 0..20 {
        run(&owner, ANEW).await.unwrap();
        run(&owner, DECIDE).await.unwrap();
        let insert = format!("INSERT INTO t (time, v) VALUES ('{}-06-01', 2)", 2000 + round / 2);
        let (decided, written) = tokio::join!(run(&owner, "COMMIT"), run(&writer, &insert));
        assert!(decided.is_ok() != written.is_ok(), "round {round}: {decided:?} {written:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_first_inserts_into_an_undecided_table_all_succeed() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let (one, other) = (connect(&server).await, connect(&server).await);
    for _ in 0..10 {
        run(&one, "DROP TABLE IF EXISTS t; CREATE TABLE t (n int)").await.unwrap();
        // As an i32: the parameter has the type that was written, not that of the series.
        let insert = one.prepare("INSERT INTO t (n) VALUES ($1)").await.unwrap();
        let (first, second) = tokio::join!(
            one.execute(&insert, &[&1_i32]),
            run(&other, "INSERT INTO t (n) VALUES (2)")
        );
        assert_eq!((first.unwrap(), second), (1, Ok(())));
        assert_eq!(count(&one).await, 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_ddl_leaves_no_reference_to_a_dropped_object() {
    const CASES: [(&str, &str); 3] = [
        ("CREATE TABLE child (id int REFERENCES t)", "DROP TABLE t"),
        ("CREATE TABLE child (id int DEFAULT nextval('s'))", "DROP SEQUENCE s"),
        ("ALTER SEQUENCE s OWNED BY t.id", "DROP TABLE t"),
    ];
    const ANEW: &str = "DROP TABLE IF EXISTS child, t; DROP SEQUENCE IF EXISTS s; \
                        CREATE TABLE t (id int PRIMARY KEY); CREATE SEQUENCE s";
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let (one, other) = (connect(&server).await, connect(&server).await);
    for (refer, drop) in CASES {
        for (slow, fast) in [(refer, drop), (drop, refer)] {
            run(&one, ANEW).await.unwrap();
            run(&one, &format!("BEGIN; {slow}")).await.unwrap();
            // Sequences take no locks, so the later commit fails.
            let expected =
                if has_to_wait(&other, fast).await { Ok(()) } else { Err("40001".to_owned()) };
            assert_eq!(run(&one, "COMMIT").await, expected, "{slow}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_is_newer_than_a_restored_catalog_can_be_dropped() {
    let folder = tempfile::tempdir().unwrap();
    let (data, dump) = (folder.path().join("data"), folder.path().join("dump"));
    let catalog = |verb: &str| {
        let mut command = std::process::Command::new(tests::binary("cnosdb"));
        let done = command.args(["catalog", verb]).args([&data, &dump]).output().unwrap();
        assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    };
    let create = "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)";
    for (statement, is_dumped) in [(create, true), ("TRUNCATE t", false)] {
        let server = Server::start(&data);
        run(&connect(&server).await, statement).await.unwrap();
        assert!(server.stop());
        if is_dumped {
            catalog("dump");
        }
    }
    std::fs::remove_dir_all(data.join("meta")).unwrap();
    catalog("restore");
    let server = Server::start(&data);
    let client = connect(&server).await;
    assert_eq!(run(&client, "SELECT * FROM t").await.unwrap_err(), "40001");
    run(&client, "DROP TABLE t").await.unwrap();
    run(&client, create).await.unwrap();
    assert_eq!(count(&client).await, 1);
}
