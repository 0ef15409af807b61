//! Advisory locks, notifications and signals between sessions, on one node and across nodes.

use std::time::Duration;

use tests::Server;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_postgres::{AsyncMessage, Client, Error, NoTls};

use crate::nodes::{Nodes, lines};

const TIMEOUT: Duration = Duration::from_secs(90);

/// A connection, with what the server sends unasked.
struct Peer {
    client: Client,
    pid: String,
    unasked: mpsc::Receiver<Result<AsyncMessage, Error>>,
}

impl Peer {
    async fn connect(port: u16) -> Self {
        Self::connect_as(port, "root", "cnosdb").await
    }

    async fn connect_as(port: u16, user: &str, tenant: &str) -> Self {
        let config = format!("host=127.0.0.1 port={port} user={user} dbname={tenant}");
        let (client, mut connection) = tokio_postgres::connect(&config, NoTls).await.unwrap();
        let (sender, unasked) = mpsc::channel(1_024);
        tokio::spawn(async move {
            while let Some(message) = std::future::poll_fn(|cx| connection.poll_message(cx)).await {
                let has_ended = message.is_err();
                if sender.send(message).await.is_err() || has_ended {
                    break;
                }
            }
        });
        let pid = lines(&client, "SELECT pg_backend_pid()").await.concat().concat();
        Self { client, pid, unasked }
    }

    /// Returns the values of a query, separated by blanks, or its SQLSTATE.
    async fn ask(&self, sql: &str) -> String {
        let messages = match timeout(TIMEOUT, self.client.simple_query(sql)).await.expect(sql) {
            Ok(messages) => messages,
            Err(error) => return sqlstate(&error),
        };
        let mut values = Vec::new();
        for message in &messages {
            if let tokio_postgres::SimpleQueryMessage::Row(row) = message {
                values.extend((0..row.len()).map(|at| row.get(at).unwrap_or("NULL")));
            }
        }
        values.join(" ")
    }

    /// Returns the sender and payload of the next notification, or the SQLSTATE that ends the connection.
    async fn next(&mut self) -> String {
        loop {
            match timeout(TIMEOUT, self.unasked.recv()).await.unwrap().unwrap() {
                Ok(AsyncMessage::Notification(one)) => {
                    return format!("{} {}", one.process_id(), one.payload());
                }
                Ok(_) => {}
                Err(error) => return sqlstate(&error),
            }
        }
    }

    /// Runs a statement once another session waits for a lock.
    async fn ask_when_blocked(&self, other: &Self, sql: &str) -> String {
        let waiting = "SELECT pid FROM pg_locks WHERE NOT granted";
        timeout(TIMEOUT, async { while self.ask(waiting).await != other.pid {} }).await.unwrap();
        self.ask(sql).await
    }
}

fn sqlstate(error: &Error) -> String {
    error.code().map_or_else(|| error.to_string(), |code| code.code().to_owned())
}

/// Starts nodes of which only the first keeps the catalog, so that a busy machine causes no election.
fn with_one_keeper(count: usize) -> Nodes {
    let mut nodes = Nodes::start(1);
    nodes.add_settings("roles = [\"data\", \"query\"]\n");
    (1..count).for_each(|_| nodes.add());
    nodes
}

#[tokio::test]
async fn a_lock_excludes_sessions_on_other_nodes_until_it_is_released() {
    let nodes = with_one_keeper(2);
    let (one, other) = (Peer::connect(nodes.port(1)).await, Peer::connect(nodes.port(0)).await);
    assert_eq!(
        one.ask("SELECT pg_try_advisory_lock(1), pg_try_advisory_lock_shared(2)").await,
        "t t"
    );
    assert_eq!(
        other.ask("SELECT pg_try_advisory_lock(1), pg_try_advisory_lock_shared(2)").await,
        "f t"
    );
    assert_eq!(other.ask("SELECT pid FROM pg_locks WHERE objid = 1").await, one.pid);
    let waits = other.ask("SELECT pg_advisory_lock(1)");
    let answers = tokio::join!(waits, one.ask_when_blocked(&other, "SELECT pg_advisory_unlock(1)"));
    assert_eq!(answers, (String::new(), "t".to_owned()));
    one.ask("BEGIN; SELECT pg_advisory_xact_lock(3)").await;
    assert_eq!(other.ask("SELECT pg_try_advisory_lock(3)").await, "f");
    one.ask("COMMIT").await;
    assert_eq!(other.ask("SELECT pg_try_advisory_lock(3)").await, "t");
    one.ask("SET lock_timeout = 20").await;
    assert_eq!(one.ask("SELECT pg_advisory_lock(3)").await, "55P03");
    drop(one);
    assert_eq!(other.ask("SELECT pg_advisory_lock(2)").await, "");
}

#[tokio::test]
async fn one_session_of_a_deadlock_fails_and_the_other_goes_on() {
    let nodes = with_one_keeper(2);
    let (one, other) = (Peer::connect(nodes.port(0)).await, Peer::connect(nodes.port(1)).await);
    one.ask("SELECT pg_advisory_lock(1)").await;
    other.ask("SELECT pg_advisory_lock(2)").await;
    let lock =
        async |peer: Peer, key: u8| peer.ask(&format!("SELECT pg_advisory_lock({key})")).await;
    let (one, other) = tokio::join!(lock(one, 2), lock(other, 1));
    assert_eq!(one + &other, "40P01");
}

#[tokio::test]
async fn the_locks_of_a_node_that_stands_still_expire_and_end_their_sessions() {
    let nodes = with_one_keeper(2);
    let (mut holder, idle) =
        (Peer::connect(nodes.port(1)).await, Peer::connect(nodes.port(1)).await);
    let waiter = Peer::connect(nodes.port(0)).await;
    assert_eq!(holder.ask("SELECT pg_try_advisory_lock(1)").await, "t");
    nodes.pause(1);
    assert_eq!(waiter.ask("SELECT pg_advisory_lock(1)").await, "");
    nodes.resume(1);
    assert_eq!(holder.next().await, "57P01");
    assert_eq!(idle.ask("SELECT pg_try_advisory_lock(1), pg_try_advisory_lock(2)").await, "f t");
}

#[tokio::test]
async fn holders_end_when_the_keeper_is_lost_and_the_next_one_grants_their_locks() {
    let mut nodes = Nodes::start(2);
    let mut holder = Peer::connect(nodes.port(1)).await;
    assert_eq!(holder.ask("SELECT pg_try_advisory_lock(1)").await, "t");
    // Without the first node there is no majority, whichever of the two leads.
    nodes.kill(0);
    assert_eq!(holder.next().await, "57P01");
    nodes.restart(0);
    assert_eq!(Peer::connect(nodes.port(0)).await.ask("SELECT pg_advisory_lock(1)").await, "");
}

#[tokio::test]
async fn committed_notifications_reach_all_nodes_once_and_in_order() {
    let nodes = with_one_keeper(3);
    let sender = Peer::connect(nodes.port(1)).await;
    let mut listeners = Vec::new();
    for node in 0..3 {
        listeners.push(Peer::connect(nodes.port(node)).await);
        listeners[node].ask("LISTEN news").await;
        assert_ne!(listeners[node].pid, sender.pid);
    }
    nodes.pause(2);
    sender.ask("BEGIN; NOTIFY news, 'never'; ROLLBACK; NOTIFY other, 'never'").await;
    sender.ask("SELECT pg_notify('news', g::text) FROM generate_series(1, 599) g").await;
    sender.ask("BEGIN; NOTIFY news, '600'; COMMIT").await;
    for (node, listener) in listeners.iter_mut().enumerate() {
        nodes.resume(node);
        for number in 1..=600 {
            assert_eq!(listener.next().await, format!("{} {number}", sender.pid));
        }
    }
}

#[tokio::test]
async fn signals_cancel_and_terminate_sessions_on_another_node() {
    let nodes = with_one_keeper(2);
    let (admin, busy) = (Peer::connect(nodes.port(0)).await, Peer::connect(nodes.port(1)).await);
    admin.ask("SELECT pg_advisory_lock(1)").await;
    for (function, expected) in [("pg_cancel_backend", "57014"), ("pg_terminate_backend", "57P01")]
    {
        let waits = "SELECT count(*) FROM pg_locks WHERE NOT granted";
        timeout(TIMEOUT, async { while admin.ask(waits).await != "0" {} }).await.unwrap();
        let signal = format!("SELECT {function}({})", busy.pid);
        let answers = tokio::join!(
            busy.ask("SELECT pg_advisory_lock(1)"),
            admin.ask_when_blocked(&busy, &signal)
        );
        assert_eq!(answers, (expected.to_owned(), "t".to_owned()));
    }
    let mut idle = Peer::connect(nodes.port(1)).await;
    idle.ask("SELECT pg_advisory_lock(2)").await;
    let terminate = format!("SELECT pg_terminate_backend({}, 60000)", idle.pid);
    assert_eq!([admin.ask(&terminate).await, admin.ask(&terminate).await], ["t", "f"]);
    assert_eq!(idle.next().await, "57P01");
    assert_eq!(admin.ask("SELECT pg_advisory_lock(2)").await, "");
}

#[tokio::test]
async fn only_a_user_an_owner_or_an_administrator_terminates_a_session() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start(folder.path());
    let stranger = Peer::connect(server.port).await;
    let setup = "CREATE TENANT acme; CREATE USER boss; CREATE USER clerk; \
        ALTER TENANT acme ADD USER boss AS owner; ALTER TENANT acme ADD USER clerk AS member";
    lines(&stranger.client, setup).await;
    let enter = |user| Peer::connect_as(server.port, user, "acme");
    let (root, boss, mut clerk) = (enter("root").await, enter("boss").await, enter("clerk").await);
    let terminate = |peer: &Peer| format!("SELECT pg_terminate_backend({})", peer.pid);
    assert_eq!(clerk.ask(&terminate(&boss)).await, "42501");
    assert_eq!(boss.ask(&terminate(&root)).await, "42501");
    assert_eq!(boss.ask(&terminate(&stranger)).await, "f");
    assert_eq!(clerk.ask("SELECT usename FROM pg_stat_activity").await, "clerk");
    let idle = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'clerk'";
    assert_eq!(boss.ask(idle).await, "t");
    assert_eq!(clerk.next().await, "57P01");
    assert_eq!(boss.ask(&terminate(&boss)).await, "57P01");
}
