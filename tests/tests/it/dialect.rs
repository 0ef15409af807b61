//! The removed setting `cnosdb.dialect`: `postgresql` is accepted everywhere, and `cnosdb` gets the upgrade step.

use tests::Server;
use tokio_postgres::{Client, Error, NoTls};

use crate::nodes::lines;

const STEP: &str = "see CHANGELOG.md for the casts that keep the old results";

async fn connect(server: &Server, options: &str) -> Result<Client, Error> {
    let port = server.port;
    let login = format!("host=127.0.0.1 port={port} user=root dbname=cnosdb options='{options}'");
    let (client, connection) = tokio_postgres::connect(&login, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

async fn assert_has_postgresqls_rules(client: &Client) {
    let query = "SELECT current_setting('cnosdb.dialect'), pg_typeof(1.5)";
    assert_eq!(lines(client, query).await, [["postgresql", "numeric"]]);
}

fn assert_names_the_step(error: &Error) {
    let error = error.as_db_error().unwrap();
    assert_eq!(error.code().code(), "22023", "{error}");
    assert!(error.hint().is_some_and(|hint| hint.contains(STEP)), "{error}");
}

#[tokio::test]
async fn sessions_logins_users_and_tenants_take_only_postgresql() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    assert_names_the_step(&connect(&server, "-c cnosdb.dialect=cnosdb").await.unwrap_err());
    let client = connect(&server, "-c cnosdb.dialect=postgresql").await.unwrap();
    for start in [
        "SET",
        "CREATE USER ann WITH",
        "ALTER USER root SET",
        "CREATE TENANT shop WITH",
        "ALTER TENANT cnosdb SET",
    ] {
        let refused = client.batch_execute(&format!("{start} cnosdb.dialect = 'cnosdb'")).await;
        assert_names_the_step(&refused.unwrap_err());
        lines(&client, &format!("{start} cnosdb.dialect = 'postgresql'")).await;
    }
    assert_has_postgresqls_rules(&client).await;
    let dump = lines(&client, "SHOW DDL").await.concat().concat();
    assert!(dump.contains("\"ann\"") && !dump.contains("dialect"), "{dump}");
    for start in ["RESET", "ALTER USER root RESET", "ALTER TENANT cnosdb UNSET"] {
        lines(&client, &format!("{start} cnosdb.dialect")).await;
    }
    assert_has_postgresqls_rules(&connect(&server, "").await.unwrap()).await;
}

#[tokio::test]
async fn the_setting_of_a_configuration_file_is_logged_and_ignored() {
    let folder = tempfile::tempdir().unwrap();
    let (file, log) = (folder.path().join("cnosdb.toml"), folder.path().join("log"));
    std::fs::write(&file, "[query]\ndialect = \"cnosdb\"").unwrap();
    let envs = [("CNOSDB_CONFIG", file.to_str().unwrap())];
    let server = Server::start_logged(&folder.path().join("data"), &log, &envs);
    assert_has_postgresqls_rules(&connect(&server, "").await.unwrap()).await;
    assert!(server.stop());
    let log = std::fs::read_to_string(log).unwrap();
    let line = log.lines().find(|line| line.contains("the setting query.dialect was removed"));
    assert!(line.is_some_and(|line| line.contains(STEP)), "{line:?}");
}
