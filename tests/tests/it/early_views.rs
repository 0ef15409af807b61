//! Views that versions 0.1.0 and 0.2.0 stored give the rows that they gave there.
//!
//! `data/early_views` has the catalog that 0.1.0 dumped, and the file that names its node. The expected rows are its answers.
//! Its last view, `kept_text`, is a materialized view as 0.2.0 dumped it, and has that version's answer.
//! `data/early_views/0.2.0` has the same two files of that version.

use std::path::Path;
use std::process::Command;

use tests::{Server, binary};
use tokio_postgres::{Client, NoTls};

use crate::clients::check;
use crate::nodes::lines;
use crate::primary_key::run;

const TIME: &str = "2024-01-01 00:00:00+00";

async fn row_of(client: &Client, query: &str) -> String {
    lines(client, query).await.concat().join("|").replace(TIME, "T")
}

/// Starts a server with the catalog and the node of a directory.
async fn with_catalog(folder: &Path, dumped: &str) -> (Server, Client) {
    std::fs::copy(format!("{dumped}/node"), folder.join("node")).unwrap();
    let mut restore = Command::new(binary("cnosdb"));
    restore.args(["catalog", "restore"]).arg(folder).arg(format!("{dumped}/catalog.jsonl"));
    check(&restore.output().unwrap());
    let server = Server::start(folder);
    let (client, connection) = tokio_postgres::connect(&server.url(), NoTls).await.unwrap();
    tokio::spawn(connection);
    (server, client)
}

#[tokio::test]
async fn views_of_version_0_1_0_keep_their_columns_and_values() {
    let folder = tempfile::tempdir().unwrap();
    let (_server, client) = with_catalog(folder.path(), "data/early_views").await;
    for insert in [
        "INSERT INTO a (time, site, host, x) VALUES ('2024-01-01', 'north', 'h', 1.7e18)",
        "INSERT INTO b (time, host, y) VALUES ('2024-01-01', 'h', 2)",
        "INSERT INTO c (time, host, z) VALUES ('2024-01-01', 'h', 3)",
    ] {
        lines(&client, insert).await;
    }
    let answers = [
        ("joined", "T|north|h|1.7e+18|2"),
        ("turned", "2|T|north|h|1.7e+18"),
        ("aliased", "north|1.7e+18|T|h|2"),
        ("shared", "T|north|h|1.7e+18|2"),
        ("three", "T|north|h|1.7e+18|2|3"),
        ("renamed", "T|north|h|1.7e+18|2"),
        ("nested", "T|north|h|1.7e+18|2"),
        ("stacked", "T|north|h|1.7e+18|2|3"),
        ("kept", "2|T|north|h|1.7e+18"),
        ("whole", "T|north|h|1.7e+18"),
        ("replaced", "orth-nx$|[n]orth|<n>orth|n<or>th"),
        ("stamped", "2023-11-14 22:13:20"),
        ("kept_text", "$1orth|1"),
    ];
    for (view, row) in answers {
        assert_eq!(row_of(&client, &format!("SELECT * FROM {view}")).await, row, "{view}");
    }
    assert_eq!(row_of(&client, "SELECT site, host FROM joined").await, "north|h");

    // A tag comes before the fields, so it moves them.
    lines(&client, "ALTER TABLE a ADD TAG line").await;
    for (view, row) in answers.iter().filter(|(view, _)| *view != "renamed") {
        assert_eq!(row_of(&client, &format!("SELECT * FROM {view}")).await, *row, "{view}");
    }

    // In a new view `$1` is a text, as it is in a query.
    lines(&client, "CREATE VIEW priced AS SELECT regexp_replace(site, '(n)', '$1') FROM a").await;
    assert_eq!(row_of(&client, "SELECT * FROM priced").await, "$1orth");
}

#[tokio::test]
async fn views_of_version_0_2_0_that_a_later_meaning_would_refuse_give_its_answers_or_are_listed() {
    let folder = tempfile::tempdir().unwrap();
    let (_server, client) = with_catalog(folder.path(), "data/early_views/0.2.0").await;
    let insert = "INSERT INTO m (time, k, v) \
        VALUES ('2024-01-01', 'a', 5), ('2024-01-02', 'a', 1), ('2024-01-03', 'a', 3)";
    lines(&client, insert).await;
    for (view, rows) in
        [("running", "5|6|9"), ("peak_day", "T"), ("above", "T|3"), ("change", "-2")]
    {
        assert_eq!(row_of(&client, &format!("SELECT * FROM {view}")).await, rows, "{view}");
    }

    // It needs the view that it reads to have another meaning than that has by itself.
    assert_eq!(run(&client, "SELECT * FROM peak_year").await.unwrap_err(), "42883");
    let problems = lines(&client, "SELECT kind, detail FROM cluster_schema.problems").await;
    let is_listed = |row: &Vec<String>| row[0] == "view" && row[1].contains("EXTRACT(YEAR");
    assert!(problems.iter().any(is_listed), "{problems:?}");
}
