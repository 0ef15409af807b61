//! The way to the destinations of a route. It stays with one until that fails, and then takes the next.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use connectors::{Connection, HttpClient, KeyedMessage, Producer, System};
use feeds::definition::Options;
use meta::{Catalog, Database};
use model::sqlstate;
use model::time::MILLISECOND_NS;
use statements::sources::error;
use tokio::time::Instant;
use values::error::{Error, Result};

use crate::body::Receipt;
use crate::rejects::Reject;

/// A request with several lines has at most this size, which 413 halves. If it is refused
/// otherwise, it is one reject.
const LINES_BYTES_MAX: usize = 1 << 20;
const TOO_LARGE: u16 = 413;
/// A client is made again after so long, and so finds new certificates.
const CLIENT_AGE_MAX: Duration = Duration::from_secs(300);

pub(super) enum Payload {
    Body(Bytes),
    Messages(Vec<KeyedMessage>),
}

#[derive(Default)]
pub(super) struct Answer {
    pub(super) receipt: Option<Receipt>,
    pub(super) rejects: Vec<Reject>,
}

pub(super) struct Link {
    /// The first is in use.
    connections: Vec<Arc<Connection>>,
    topic: String,
    database: String,
    /// The database and the retention policy that it is to InfluxDB.
    policy: Option<(String, String)>,
    open: Option<(Client, Instant)>,
    lines_bytes_max: usize,
    /// Whether the last body got 413. Only its sender can make it smaller.
    pub(super) was_body_too_large: bool,
}

enum Client {
    Http(HttpClient),
    Broker(Producer),
}

impl Payload {
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Body(body) => body.len(),
            Self::Messages(messages) => messages.iter().map(|message| message.value.len()).sum(),
        }
    }
}

impl Link {
    pub(super) fn new(
        connections: Vec<Arc<Connection>>,
        options: &Options,
        catalog: &Catalog,
        database: &Database,
    ) -> Self {
        let parent = catalog.parent_database(database).map_or(database, AsRef::as_ref);
        let own = catalog
            .retention_policies(parent)
            .into_iter()
            .find(|one| one.database.id == database.id);
        let policy = own.map(|own| (parent.name.clone(), own.name.to_owned()));
        Self {
            connections,
            topic: options.topic.clone(),
            database: database.name.clone(),
            policy,
            open: None,
            lines_bytes_max: LINES_BYTES_MAX,
            was_body_too_large: false,
        }
    }

    pub(super) async fn send(&mut self, payload: &Payload, now_ns: i64) -> Result<Answer> {
        let answer = self.send_to_first(payload, now_ns).await;
        if answer.is_err() {
            self.connections.rotate_left(1);
        }
        answer
    }

    async fn send_to_first(&mut self, payload: &Payload, now_ns: i64) -> Result<Answer> {
        // It is taken out first, so that a cancelled request leaves no socket behind.
        let mut open = self.open.take().filter(|(_, at)| at.elapsed() < CLIENT_AGE_MAX);
        if let Some((Client::Broker(producer), _)) = &mut open
            && !producer.is_current().await
        {
            open = None;
        }
        let (mut client, opened_at) = match open {
            Some(open) => open,
            None => (self.connect().await.map_err(error)?, Instant::now()),
        };
        let mut answer = Answer::default();
        match (&mut client, payload) {
            (Client::Http(client), Payload::Body(body)) => {
                let said = client.post(body).await.map_err(error)?;
                self.was_body_too_large = said.status == TOO_LARGE;
                let receipt = serde_json::from_str(&said.text).ok().filter(|_| said.status == 200);
                answer.receipt = Some(receipt.ok_or_else(|| error(said.refusal()))?);
            }
            (Client::Http(client), Payload::Messages(lines)) => {
                answer.rejects = post_lines(client, lines, &mut self.lines_bytes_max).await?
            }
            (Client::Broker(producer), Payload::Messages(messages)) => {
                for message in
                    producer.send(messages, now_ns / MILLISECOND_NS).await.map_err(error)?
                {
                    let reason = "the message is larger than max.message.bytes of the topic";
                    let error = Error::new(sqlstate::DATA_EXCEPTION, reason);
                    answer.rejects.push(Reject::new(String::new(), error, message));
                }
            }
            (Client::Broker(_), Payload::Body(_)) => {
                return Err(Error::internal("a broker takes messages"));
            }
        }
        self.open = Some((client, opened_at));
        Ok(answer)
    }

    async fn connect(&self) -> connectors::Result<Client> {
        let connection = &self.connections[0];
        if !matches!(connection.system, System::Cnosdb | System::Http) {
            return Producer::open(connection, &self.topic).await.map(Client::Broker);
        }
        let mut client = HttpClient::new(Arc::clone(connection)).await?;
        if connection.system == System::Cnosdb {
            let named = std::mem::replace(&mut client.path, "api/v1/changes".to_owned());
            client.set_default("db", if named.is_empty() { &self.database } else { &named });
        } else if client.path.is_empty() {
            "write".clone_into(&mut client.path);
            if let Some((database, policy)) = &self.policy
                && client.parameters.is_empty()
            {
                client.set_default("db", database);
                client.set_default("rp", policy);
            }
            client.set_default("db", &self.database);
        }
        Ok(Client::Http(client))
    }
}

async fn post_lines(
    client: &HttpClient,
    mut lines: &[KeyedMessage],
    bytes_max: &mut usize,
) -> Result<Vec<Reject>> {
    let mut rejects = Vec::new();
    if lines.is_empty() {
        // It only shows that the destination is there: some refuse an empty body.
        client.post(&Bytes::new()).await.map_err(error)?;
    }
    while !lines.is_empty() {
        let (mut text, mut count) = (Vec::new(), 0);
        while let Some(line) = lines.get(count)
            && (count == 0 || text.len() + line.value.len() <= *bytes_max)
        {
            text.extend_from_slice(&line.value);
            count += 1;
        }
        let message = Bytes::from(text);
        let said = client.post(&message).await.map_err(error)?;
        match said.status {
            200..300 => {}
            TOO_LARGE if count > 1 => {
                *bytes_max = message.len() / 2;
                continue;
            }
            400 | TOO_LARGE | 422 => {
                let error = Error::new(sqlstate::DATA_EXCEPTION, said.refusal().message);
                rejects.push(Reject::new(String::new(), error, message));
            }
            _ => return Err(error(said.refusal())),
        }
        lines = &lines[count..];
    }
    Ok(rejects)
}
