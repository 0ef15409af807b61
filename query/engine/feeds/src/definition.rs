//! A subscription as the catalog records it, its options, and the routes that it sends by.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use connectors::{Connection, ConnectionConfig, System};
use intake::options::switch;
use meta::{ReaderKind, ReaderName, ScheduleDefinition, TableRole};
use model::series_key::hash_bytes;
use model::time::{HOUR_NS, Span, parse_span};
use model::{TableSchema, sqlstate};
use runtime::access::Need;
use serde::{Deserialize, Serialize};
use session::Session;
use values::error::{Error, Result};

use crate::invalid;

/// The positions of the senders to a database, and the name before `_rejects` of what was refused.
pub const SENDERS_TABLE: &str = "cnosdb_senders";
pub const REJECTS_OWNER: &str = "cnosdb_changes";
pub const REJECTS_TABLE: &str = "cnosdb_changes_rejects";
/// What each of those senders has sent to which table.
pub const ORIGINS_TABLE: &str = "cnosdb_sender_tables";

/// The parameters that an address in a statement may have. Others might be passwords.
const URL_PARAMETERS: [&str; 5] = ["db", "rp", "tenant", "org", "bucket"];
/// What Kafka takes by default.
const MESSAGE_BYTES_DEFAULT: usize = 1_000_000;

/// What `CREATE SUBSCRIPTION` has said. It holds no password.
// FORMAT: docs/formats/feeds.md, v1
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Subscription {
    /// A random number, by which destinations know it.
    pub id: u64,
    pub is_any: bool,
    pub destinations: Vec<String>,
    pub table: Option<String>,
    /// Empty for all.
    pub columns: Vec<String>,
    pub filter: Option<String>,
    pub options: BTreeMap<String, String>,
    /// Whether it sends the history of a view only by name. Those of version 0.3.0 send all.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_histories: bool,
}

/// A reader, and the destinations of which any one takes its changes.
#[derive(Clone, Debug)]
pub struct Route {
    pub reader: ReaderName,
    pub destinations: Vec<String>,
}

/// How changes are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// The body of `/api/v1/changes`.
    Body,
    Json,
    LineProtocol,
}

/// The checked options of one route. docs/send/subscriptions.md describes each.
#[derive(Clone, Debug)]
pub struct Options {
    pub format: Format,
    pub topic: String,
    pub tags: BTreeMap<String, String>,
    pub copies_data: bool,
    /// Whether deletes that name their rows are sent.
    pub deletes_rows: bool,
    /// Whether the others are, which may reach rows of other senders.
    pub deletes_ranges: bool,
    pub flush_interval: Duration,
    pub message_bytes_max: usize,
    /// Whether lines have unsigned integers, which InfluxDB 1 refuses.
    pub writes_unsigned: bool,
    /// Whether the id of each row is sent as the key of an ordinary table that has none.
    pub sends_row_ids: bool,
}

impl Subscription {
    /// Reads the record of the catalog.
    pub fn of(record: &ScheduleDefinition) -> Result<Self> {
        serde_json::from_str(&record.text).map_err(Error::internal)
    }

    /// Returns whether it sends.
    pub fn is_enabled(&self) -> bool {
        self.options.get("enabled").is_none_or(|value| switch("enabled", value).unwrap_or(true))
    }

    /// Returns its routes: one for ANY, and one for each destination for ALL.
    pub fn routes(&self, record: &ScheduleDefinition) -> Vec<Route> {
        let route = |destinations: &[String], distinction: &str| {
            let number = hash_bytes(format!("{} {distinction}", self.id).as_bytes()) >> 16;
            let name =
                format!("{}_{number:012x}", &record.name[..record.name.floor_char_boundary(48)]);
            let reader =
                ReaderName { tenant: Some(record.tenant), kind: ReaderKind::Subscription, name };
            Route { reader, destinations: destinations.to_vec() }
        };
        match self.is_any {
            true => vec![route(&self.destinations, "")],
            false => self.destinations.chunks(1).map(|one| route(one, &one[0])).collect(),
        }
    }

    /// Returns whether it asks for a table of its database.
    pub fn selects(&self, catalog: &meta::Catalog, table: &TableSchema) -> bool {
        // Of the state of the server, only that of alerts can be asked for by name.
        table.sequence().is_none()
            && (catalog.role_of(table) != TableRole::ServerState || table.is_series())
            && match &self.table {
                Some(name) => {
                    *name == table.name
                        || catalog.sent_view(table).is_some_and(|view| *name == view.name)
                }
                None => catalog.role_of(table).is_among_all(self.skips_histories),
            }
    }

    /// Reads its options for one kind of destination.
    pub fn options_for(&self, system: System) -> Result<Options> {
        let mut unread = self.options.clone();
        let mut flag = |name| unread.remove(name).map(|value| switch(name, &value)).transpose();
        let (deletes, copies_data, _) = (flag("deletes")?, flag("copy_data")?, flag("enabled")?);
        let writes_unsigned = flag("unsigned_integers")?.unwrap_or(true);
        let sends_row_ids = flag("row_ids")?.unwrap_or(system == System::Cnosdb);
        // Stored subscriptions and dumps of 0.5.0 may have this option, which has no effect.
        flag("lease")?;
        let topic = unread.remove("topic").unwrap_or_default();
        let format = match (system, unread.remove("format").as_deref()) {
            (_, Some(other)) if !["json", "line_protocol"].contains(&other) => {
                return Err(invalid("format must be json or line_protocol"));
            }
            (System::Cnosdb, _) => Format::Body,
            (System::Kafka | System::Pulsar, _) if topic.is_empty() => {
                return Err(invalid("Kafka and Pulsar need the option topic"));
            }
            (System::Http, Some("json")) => {
                return Err(invalid("over HTTP the format is line_protocol"));
            }
            (System::Http, _) | (System::Kafka | System::Pulsar, Some("line_protocol")) => {
                Format::LineProtocol
            }
            (System::Kafka | System::Pulsar, _) => Format::Json,
            _ => {
                let error = Error::unsupported("this kind of destination");
                return Err(error.hint(
                    "send to CnosDB, Kafka, Pulsar or HTTP; PostgreSQL subscribes to a PUBLICATION",
                ));
            }
        };
        let tags = read_tags(&unread.remove("tags").unwrap_or_default())?;
        let flush_interval = match unread.remove("flush_interval").map(|text| parse_span(&text)) {
            None => Duration::ZERO,
            Some(Ok(Span::Ns(ns @ ..=HOUR_NS))) => Duration::from_nanos(ns.unsigned_abs()),
            Some(_) => {
                return Err(invalid(
                    "flush_interval must be a duration of at most an hour, such as '10s'",
                ));
            }
        };
        let message_bytes_max = unread
            .remove("message_bytes_max")
            .map_or(Ok(MESSAGE_BYTES_DEFAULT), |text| text.parse());
        if let Some(option) = unread.keys().next() {
            return Err(invalid(format!("a subscription has no option \"{option}\"")));
        }
        let deletes = if format == Format::LineProtocol { Some(false) } else { deletes };
        Ok(Options {
            copies_data: copies_data.unwrap_or(true),
            deletes_rows: deletes.unwrap_or(true),
            deletes_ranges: deletes.unwrap_or(format == Format::Json || !tags.is_empty()),
            message_bytes_max: message_bytes_max
                .map_err(|_| invalid("message_bytes_max must be a number"))?,
            format,
            topic,
            tags,
            flush_interval,
            writes_unsigned,
            sends_row_ids,
        })
    }
}

impl Route {
    /// Returns its connections, if the session may use them. They are of one kind, and at least one.
    pub fn connections(&self, session: &Session) -> Result<Vec<Arc<Connection>>> {
        let all = self
            .destinations
            .iter()
            .map(|name| connection(session, name))
            .collect::<Result<Vec<_>>>()?;
        if all.is_empty() || all.iter().any(|one| one.system != all[0].system) {
            return Err(invalid("the destinations of ANY must be of one kind"));
        }
        Ok(all)
    }
}

impl Options {
    /// Returns whether the route can carry the changes of a table.
    pub fn takes(&self, table: &TableSchema) -> bool {
        table.ordinary().is_none_or(|table| match self.format {
            Format::Body => self.sends_row_ids || table.primary_key().is_some(),
            Format::Json => true,
            Format::LineProtocol => false,
        })
    }
}

fn connection(session: &Session, name: &str) -> Result<Arc<Connection>> {
    let is_admin = session.check(Need::Administer);
    if !name.contains([':', '=']) {
        let (tenant, runtime) = (session.configured_tenant(), session.database());
        let found = runtime
            .sources()
            .connection(name)
            .filter(|it| it.is_open_to(&tenant) || is_admin.is_ok());
        return found.cloned().ok_or_else(|| {
            let message = format!(
                "node {} has no connection \"{name}\" for tenant \"{tenant}\"",
                runtime.cluster().node()
            );
            Error::new(sqlstate::UNDEFINED_OBJECT, message).hint(
                "the settings of each node need a section [connections.NAME] with url and tenants",
            )
        });
    }
    is_admin.map_err(|error| {
        error.hint("only administrators write addresses: name a connection of the settings")
    })?;
    let mut parameters = name.split(['?', '&']).skip(1);
    let is_plain = parameters
        .all(|pair| pair.split_once('=').is_some_and(|(name, _)| URL_PARAMETERS.contains(&name)));
    let url = if name.contains("://") { name.to_owned() } else { format!("cnosdb://{name}") };
    let made =
        Connection::new("destination", ConnectionConfig { url, ..ConnectionConfig::default() });
    made.ok().filter(|_| is_plain).map(Arc::new).ok_or_else(|| {
        invalid("an address must be a URL with cnosdb, http, https, kafka or pulsar, and without a password")
            .hint("a login needs a section [connections.NAME] in the settings")
    })
}

fn read_tags(text: &str) -> Result<BTreeMap<String, String>> {
    let read = |pair: &str| match pair
        .split_once('=')
        .map(|(name, value)| (name.trim(), value.trim()))
    {
        None | Some(("", _) | (_, "")) => Err(invalid("tags must have the form 'name=value, …'")),
        Some((name, _)) if name.ends_with('_') || name == "time" => {
            Err(invalid("the name of a tag cannot be time, or end with an underscore"))
        }
        Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
    };
    text.split_terminator(',').map(read).collect()
}
