//! Where a session's `cnosdb.dialect` comes from: the connection, the user, the tenant or the server.

use std::process::Command;

use tests::{Server, binary, http};
use tokio_postgres::{Client, NoTls};

use crate::nodes::{Nodes, lines};
use crate::primary_key::run;

const SHOW: &str = "SHOW cnosdb.dialect";

async fn connect(port: u16, login: &str) -> Result<Client, tokio_postgres::Error> {
    let settings = format!("host=127.0.0.1 port={port} password=secret {login}");
    let (client, connection) = tokio_postgres::connect(&settings, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

async fn shown(client: &Client) -> String {
    lines(client, SHOW).await.remove(0).remove(0)
}

/// Returns the dialects of new sessions: of `ann` and `root` in `shop`, and of `root` in `cnosdb`.
async fn defaults(port: u16) -> Vec<String> {
    let mut found = Vec::new();
    for login in ["user=ann dbname=shop", "user=root dbname=shop", "user=root dbname=cnosdb"] {
        found.push(shown(&connect(port, login).await.unwrap()).await);
    }
    found
}

#[tokio::test(flavor = "multi_thread")]
async fn the_default_dialect_is_the_users_else_the_tenants_else_the_servers_and_it_lasts() {
    let folder = tempfile::tempdir().unwrap();
    let files = format!("[files]\nfolder = {:?}\n", folder.path().join("files"));
    let settings = format!("{files}[query]\ndialect = \"postgresql\"\n");
    let mut nodes = Nodes::start_with(3, &settings);
    let root = nodes.client(0).await;
    for sql in ["CREATE USER ann", "CREATE TENANT shop", "ALTER TENANT shop ADD USER ann AS member"]
    {
        lines(&root, sql).await;
    }
    assert_eq!(defaults(nodes.port(1)).await, ["postgresql"; 3]);
    lines(&root, "ALTER TENANT shop SET comment = 'old programs', cnosdb.dialect = cnosdb").await;
    assert_eq!(defaults(nodes.port(2)).await, ["cnosdb", "cnosdb", "postgresql"]);

    // A member chooses only for itself, and its open session keeps the default that it began with.
    let ann = connect(nodes.port(1), "user=ann dbname=shop").await.unwrap();
    for other in ["USER root", "TENANT shop"] {
        let alter = format!("ALTER {other} SET cnosdb.dialect = 'cnosdb'");
        assert_eq!(run(&ann, &alter).await.unwrap_err(), "42501");
    }
    lines(&ann, "ALTER ROLE ann SET \"cnosdb.dialect\" TO 'PostgreSQL'").await;
    assert_eq!(shown(&ann).await, "cnosdb");
    let chosen = ["postgresql", "cnosdb", "postgresql"];
    assert_eq!(defaults(nodes.port(2)).await, chosen);
    for (tenant, dialect) in [("shop", "cnosdb"), ("cnosdb", "postgresql")] {
        let request = format!("POST /api/v1/sql?tenant={tenant}");
        let answer = http(nodes.http_port(2), &request, &[], SHOW.as_bytes()).unwrap();
        assert!(answer.body.lines().any(|line| line == dialect), "{answer:?}");
    }

    let with = |value: &str| format!("user=ann dbname=shop options='-c cnosdb.dialect={value}'");
    let refused = connect(nodes.port(2), &with("oracle")).await.unwrap_err();
    assert_eq!(refused.code().unwrap().code(), "22023");
    let ann = connect(nodes.port(2), &with("cnosdb")).await.unwrap();
    for reset in ["RESET cnosdb.dialect", "RESET ALL", "DISCARD ALL"] {
        assert_eq!(shown(&ann).await, "cnosdb");
        lines(&ann, "SET cnosdb.dialect = 'postgresql'").await;
        assert_eq!(shown(&ann).await, "postgresql");
        lines(&ann, reset).await;
        assert_eq!(shown(&ann).await, "cnosdb", "{reset}");
    }

    let dump = lines(&root, "SHOW DDL").await.concat();
    let of_dialects = [
        "ALTER USER \"ann\" SET cnosdb.dialect = 'postgresql'",
        "ALTER TENANT \"shop\" SET cnosdb.dialect = 'cnosdb'",
    ];
    assert_eq!(dump[dump.len() - 2..], of_dialects);

    lines(&root, "ALTER USER root SET cnosdb.dialect = 'cnosdb'").await;
    lines(&root, "BACKUP ALL TO 'all/'").await;
    lines(&root, "ALTER USER root SET cnosdb.dialect TO DEFAULT").await;

    (0..3).for_each(|node| nodes.kill(node));
    nodes.restart_all();
    assert_eq!(defaults(nodes.port(1)).await, chosen);
    let root = nodes.client(2).await;
    lines(&root, "ALTER USER ann RESET cnosdb.dialect").await;
    assert_eq!(defaults(nodes.port(0)).await, ["cnosdb", "cnosdb", "postgresql"]);
    lines(&root, "ALTER TENANT shop UNSET cnosdb.dialect").await;
    assert_eq!(defaults(nodes.port(0)).await, ["postgresql"; 3]);
    drop(nodes);

    let file = folder.path().join("cnosdb.toml");
    std::fs::write(&file, settings).unwrap();
    let envs = [("CNOSDB_CONFIG", file.to_str().unwrap()), ("CNOSDB_ROOT_PASSWORD", "secret")];
    let server = Server::start_with(&folder.path().join("restored"), &envs);
    let root = connect(server.port, "user=root dbname=cnosdb").await.unwrap();
    lines(&root, "RESTORE ALL FROM 'all/'").await;
    lines(&root, "ALTER USER ann PASSWORD 'secret'").await;
    // This root keeps its password, and gets the dialect of the backup.
    assert_eq!(defaults(server.port).await, ["postgresql", "cnosdb", "cnosdb"]);
    lines(&root, "ALTER USER root RESET ALL").await;
    assert_eq!(defaults(server.port).await, chosen);
}

#[test]
fn a_server_does_not_start_with_an_unknown_dialect() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("cnosdb.toml");
    std::fs::write(&file, "[query]\ndialect = \"oracle\"").unwrap();
    let envs = [("CNOSDB_CONFIG", file.to_str().unwrap())];
    assert!(Server::try_start(&folder.path().join("data"), &envs).is_none());
    let checked = Command::new(binary("cnosdb")).arg("check").arg(&file).output().unwrap();
    let said = String::from_utf8_lossy(&checked.stderr);
    assert!(said.contains("oracle") && said.contains("postgresql"), "{checked:?}");
}
