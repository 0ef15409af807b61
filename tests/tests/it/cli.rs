//! The first five minutes: the client, files without DDL, and what both programs say to a newcomer.

use std::process::{Command, Output, Stdio};

use tests::{Server, binary};

use crate::clients::python;
use crate::nodes::{Nodes, lines};

fn cli(port: u16, command: &str) -> Output {
    let mut cli = Command::new(binary("cnosdb-cli"));
    cli.args(["-p", &port.to_string(), "--format", "csv", "-c", command]).output().unwrap()
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Runs a part of `first_steps.py` against a new server.
fn first_steps(part: &str) {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(&folder.path().join("data"));
    let (cli, folder) = (binary("cnosdb-cli").display().to_string(), folder.path().display());
    let arguments = [part.to_owned(), server.port.to_string(), cli, folder.to_string()];
    assert!(python("first_steps.py", &arguments).ends_with("ok\n"));
}

#[test]
fn files_are_queried_and_made_tables_without_ddl() {
    first_steps("read_files");
}

#[test]
fn the_mistakes_of_newcomers_get_a_remedy() {
    first_steps("hints");
}

#[test]
fn import_proposes_a_table_that_keeps_every_row() {
    first_steps("import_files");
}

#[test]
fn exports_become_the_right_table_by_each_way_in() {
    assert!(python("exports.py", &[binary("cnosdb").display().to_string()]).ends_with("ok\n"));
}

#[test]
fn the_prompt_survives_failed_copies_and_lost_connections() {
    first_steps("survive");
}

#[test]
fn timestamps_are_not_wrapped_and_labels_are_plain_numbers() {
    first_steps("display");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_of_one_node_joins_and_fills_tables_of_three() {
    let nodes = Nodes::start(3);
    let (first, second) = (nodes.client(0).await, nodes.client(1).await);
    for statement in [
        "CREATE DATABASE d WITH SHARD 3 REPLICA 1",
        "COPY INTO 'f.csv' FROM (SELECT now() AS time, 's' || n AS host, n AS v FROM generate_series(1, 60) AS n)",
        "CREATE TABLE d.t TAGS (host) AS SELECT * FROM read_csv('f.csv')",
        "SET min_remote_stage_rows = 0",
    ] {
        lines(&first, statement).await;
    }
    let joined = "SELECT count(*), sum(f.v) FROM d.t JOIN read_csv('f.csv') AS f USING (host)";
    assert_eq!(lines(&first, joined).await, [["60", "1830"]]);
    assert_eq!(lines(&second, "SELECT sum(v) FROM d.t").await, [["1830"]]);
    let missing = second.simple_query("SELECT * FROM read_csv('f.csv')").await.unwrap_err();
    assert_eq!(missing.code().unwrap().code(), "58P01");
}

#[test]
fn a_drain_that_no_node_has_room_for_says_so() {
    let nodes = Nodes::start(3);
    let run = |command: &str| stderr(&cli(nodes.port(0), command));
    run("CREATE DATABASE d WITH REPLICA 3; CREATE TABLE d.t (v DOUBLE, TAGS(host))");
    assert_eq!(run("INSERT INTO d.t VALUES (now(), 'a', 1)"), "");
    let warned = run("ALTER NODE 3 DRAIN");
    assert!(warned.contains("WARNING:  the drain of node 3 cannot end"), "{warned}");
    let refused = run("REMOVE NODE 3");
    assert!(refused.contains("55006") && refused.contains("no other node can take"), "{refused}");
    run("ALTER DATABASE d SET REPLICA 2");
    assert_eq!(run("ALTER NODE 3 DRAIN"), "");
}

#[test]
fn an_error_shows_its_line_with_a_caret() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let said = stderr(&cli(server.port, "SELECT 1,\n'温度', nosuch"));
    assert!(said.contains("\nLINE 2: '温度', nosuch\n                ^\n"), "{said}");
    let long = format!("SELECT {}nosuch{}", "1 + ".repeat(30), " + 1".repeat(30));
    let said = stderr(&cli(server.port, &long));
    let [_, line, caret, ..] = said.lines().collect::<Vec<_>>()[..] else { panic!("{said}") };
    assert!(line.starts_with("LINE 1: ...") && line.ends_with("..."), "{said}");
    assert_eq!(line.find("nosuch"), caret.find('^'));
}

#[test]
fn functions_are_listed_with_their_signatures() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let listed = String::from_utf8(cli(server.port, "\\df").stdout).unwrap();
    for signature in ["\"rate(time, x)\",the growth of", "abs(numeric_expression)", "chr(integer)"]
    {
        assert!(listed.contains(signature), "{signature}: {listed}");
    }
}

#[test]
fn both_programs_end_quietly_on_a_closed_pipe() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let port = server.port.to_string();
    let commands: [(&str, &[&str]); 6] = [
        ("cnosdb", &["config"]),
        ("cnosdb", &["completions", "bash"]),
        ("cnosdb-cli", &["completions", "bash"]),
        ("cnosdb-cli", &["-p", &port, "dump-ddl"]),
        ("cnosdb-cli", &["-p", &port, "-c", "\\echo a"]),
        ("cnosdb-cli", &["-p", &port, "-c", "COPY (SELECT 1) TO STDOUT"]),
    ];
    for (program, arguments) in commands {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = Command::new(binary(program));
        let output = command.args(arguments).stdout(Stdio::from(writer)).output().unwrap();
        let status = if program == "cnosdb" { 0 } else { 141 };
        assert_eq!(output.status.code(), Some(status), "{arguments:?}: {output:?}");
        assert!(output.stderr.is_empty(), "{arguments:?}: {output:?}");
    }
}

#[test]
fn the_root_of_the_http_port_says_what_it_is() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let answer = tests::http(server.http_port, "GET /", &[], b"").unwrap();
    assert_eq!(answer.status, 200);
    assert!(answer.body.starts_with("CnosDB ") && answer.body.contains("/api/v1/sql"));
}

#[test]
fn connections_flags_and_scripts_are_those_of_psql() {
    crate::clients::unittest("cli/beside_psql.py", &[]);
}

#[test]
fn certificates_are_those_of_psql_and_each_demand_is_met_or_refused() {
    crate::clients::unittest("cli/tls.py", &[]);
}

#[test]
fn the_container_generates_the_first_password() {
    crate::clients::unittest("cli/first_password.py", &[]);
}

#[test]
fn the_prompt_shows_a_tenant_whole_and_goes_on_through_another_node() {
    crate::clients::unittest("cli/at_the_prompt.py", &[]);
}

#[test]
fn the_server_listens_on_a_unix_socket_that_is_free() {
    crate::clients::unittest("cli/unix_socket.py", &[]);
}
