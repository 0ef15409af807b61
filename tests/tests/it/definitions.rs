//! DDL of ordinary tables and hypertables beside other sessions.

use tests::Server;

use crate::primary_key::{connect, count, has_to_wait, run};

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_makes_an_empty_hypertable_ordinary_loses_no_row_of_another_session() {
    const ADD: &str = "ALTER TABLE t ADD PRIMARY KEY (id)";
    const ANEW: &str = "DROP TABLE IF EXISTS t; CREATE TABLE t (time timestamptz, id int)";
    const INSERT: &str = "INSERT INTO t VALUES ('2026-01-01', 1)";
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let (owner, writer) = (connect(&server).await, connect(&server).await);
    // The first row makes a bucket, the second finds it.
    for _ in 0..2 {
        run(&owner, ANEW).await.unwrap();
        run(&owner, &format!("BEGIN; {ADD}")).await.unwrap();
        assert!(has_to_wait(&writer, INSERT).await);
        run(&owner, "ROLLBACK").await.unwrap();
        run(&writer, &format!("BEGIN; {INSERT}")).await.unwrap();
        assert!(has_to_wait(&owner, ADD).await);
        run(&writer, "COMMIT").await.unwrap();
        run(&owner, ADD).await.unwrap_err();
        assert_eq!(count(&owner).await, 1);
    }

    for round in 0..20 {
        run(&owner, ANEW).await.unwrap();
        run(&owner, &format!("BEGIN; {ADD}")).await.unwrap();
        let insert = format!("INSERT INTO t VALUES ('{}-06-01', 1)", 2000 + round / 2);
        let (added, written) = tokio::join!(run(&owner, "COMMIT"), run(&writer, &insert));
        assert!(added.is_ok() || written.is_ok(), "round {round}: {added:?} {written:?}");
        assert_eq!(count(&owner).await, i64::from(written.is_ok()), "round {round}");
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
