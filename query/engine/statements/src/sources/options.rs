//! The options of a source that reads a broker, and the table that it writes.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use connectors::{Decoder, Encoding, Source, SparkplugOptions, Start, System, Topics};
use datafusion::arrow::array::{ArrayRef, StringArray};
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use model::ordinary::OrdinaryColumn;
use model::{ColumnKind, TableSchema, sqlstate};
use protocols::lines::Precision;
use session::Session;
use session::view_changes::schedules::FORMER_NAMES;
use sql::fragment::Fragment;
use sql::statement::sources::QUERY;
use values::error::{Error, Result};
use values::pg_type;
use values::time_zone::{Zone, iso_zone_setting, parse_zoned_timestamp};
use writer::hypertable::assigned;
use writer::texts;

use super::query::{PAYLOAD, SourceQuery};
use super::{connection, error};
use crate::columns::relation_columns;

/// The options of files that a source takes for CSV.
const CSV_OPTIONS: [&str; 7] =
    ["delimiter", "quote", "escape", "null", "header", "trim", "encoding"];
const OFF_OR_ON: &[(&str, bool)] = &[("false", false), ("true", true)];
/// Stands for a level of a topic or a field of CSV that is not stored.
pub const SKIPPED: &str = "_";

/// What a source without a query means.
pub(super) const PLAIN_QUERY: &str = "SELECT payload FROM message";

/// How messages are written once they are decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    LineProtocol,
    Json,
    Csv,
    Debezium,
    Text,
    Bytes,
}

/// How messages are decoded.
#[derive(Debug)]
pub struct Decoding {
    encoding: Encoding,
    /// The name of a connection.
    registry: Option<String>,
    unpacks_gzip: bool,
}

/// The checked options. docs/load/sources.md describes each.
#[derive(Debug)]
pub struct BrokerOptions {
    pub topics: Topics,
    pub decoding: Decoding,
    pub format: Format,
    pub query: Option<SourceQuery>,
    pub upserts: bool,
    pub deletes_by_tombstones: bool,
    pub precision: Precision,
    /// That of the times without an offset, as a value of the setting `TimeZone`.
    pub zone: Option<String>,
    pub stops_on_error: bool,
    pub ignores_unknown_keys: bool,
    /// Whether a column of text gets Debezium's shapes as a copy writes them, instead of as JSON.
    pub writes_shapes_as_text: bool,
    /// One for each wildcard of MQTT's filters; else one for the whole topic.
    pub topic_columns: Vec<String>,
    /// Those of the fields of CSV; empty for the table's.
    pub columns: Vec<String>,
    pub text: intake::options::Options,
}

/// A table that messages are stored in.
#[derive(Clone)]
pub struct Target {
    pub name: Fragment,
    pub table: Arc<TableSchema>,
    /// As SQL shows them.
    pub columns: SchemaRef,
    indexes: HashMap<String, usize>,
}

/// The options that are not read yet.
pub(super) struct Unread(pub(super) BTreeMap<String, String>);

/// Returns whether a column is `json` or `jsonb`.
pub fn is_json(column: &Field) -> bool {
    matches!(pg_type::type_oid(column), pg_type::JSON | pg_type::JSONB)
}

impl Decoding {
    /// Returns whether messages stay as they are.
    pub fn is_plain(&self) -> bool {
        self.encoding == Encoding::Plain && !self.unpacks_gzip
    }

    /// Returns whether times may count from that of their message.
    pub fn has_relative_times(&self) -> bool {
        self.encoding == Encoding::Senml
    }

    pub(super) fn has_births(&self) -> bool {
        matches!(self.encoding, Encoding::Sparkplug(_))
    }

    pub(super) fn decoder(&self, session: &Session) -> Result<Decoder> {
        let registry = self.registry.as_ref().map(|name| connection(session, name)).transpose()?;
        if registry.as_ref().is_some_and(|it| it.system != System::Http) {
            return Err(invalid("schema_registry must name a connection with http:// or https://"));
        }
        Decoder::new(&self.encoding, registry, self.unpacks_gzip).map_err(error)
    }
}

impl BrokerOptions {
    /// Reads the options of a source. Each must apply to its broker and its format.
    pub fn read(name: &str, source: &Source, system: System) -> Result<Self> {
        let mut unread = Unread(source.options.clone());
        unread.0.remove(FORMER_NAMES);
        let topics = unread.topics(source.client_name(name), system)?;
        let (format, encoding) = match source.table {
            Some(_) => unread.table_format()?,
            None => {
                let formats =
                    [("line_protocol", Format::LineProtocol), ("debezium", Format::Debezium)];
                let format = unread.choice("format", &formats);
                (format.map_err(|error| error.hint("the others go INTO a table"))?, Encoding::Plain)
            }
        };
        let has_documents = !matches!(format, Format::LineProtocol | Format::Debezium);
        let deletes_by_tombstones = has_documents && unread.deletes_by_tombstones()?;
        let has_columns = format != Format::LineProtocol;
        let precision = match unread.0.remove("precision") {
            Some(unit) => Precision::named(&unit)
                .ok_or_else(|| invalid("precision must be s, ms, us, ns or auto"))?,
            None if has_columns => Precision::Auto,
            None => Precision::Unstated,
        };
        let mut text = intake::options::Options::default();
        let of_csv = CSV_OPTIONS.into_iter().filter(|_| format == Format::Csv);
        for option in of_csv.chain(has_columns.then_some("names")) {
            unread.0.remove(option).map(|value| text.set(option, &value)).transpose()?;
        }
        text.check()?;
        let options = Self {
            decoding: unread.decoding(encoding)?,
            query: unread.query(format, deletes_by_tombstones)?,
            upserts: has_documents
                && unread.choice("on_conflict", &[("reject", false), ("update", true)])?,
            deletes_by_tombstones,
            zone: if has_documents { unread.zone()? } else { None },
            stops_on_error: unread.choice("on_error", &[("reject", false), ("stop", true)])?,
            ignores_unknown_keys: has_columns
                && unread.choice("unknown_keys", &[("reject", false), ("ignore", true)])?,
            writes_shapes_as_text: format == Format::Debezium
                && unread.choice("shapes", &[("json", false), ("text", true)])?,
            topic_columns: if source.table.is_some() {
                unread.list("topic_columns")
            } else {
                Vec::new()
            },
            columns: if format == Format::Csv { unread.list("columns") } else { Vec::new() },
            topics,
            format,
            precision,
            text,
        };
        unread.finish("this broker and format")?;
        let has_key = options.query.is_some() || !options.topic_columns.is_empty();
        if deletes_by_tombstones && !(options.upserts && has_key) {
            return Err(invalid(
                "tombstones need on_conflict = 'update', and a key from a query or from topic_columns",
            ));
        }
        options.check_topics(system).map(|()| options)
    }

    /// Fails unless a table has the columns that the options name.
    pub fn check_columns(&self, table: &Target) -> Result<()> {
        let renamed =
            self.text.names.iter().map(|(_, column)| column).filter(|column| !column.is_empty());
        let listed = self.topic_columns.iter().chain(&self.columns).filter(|name| *name != SKIPPED);
        listed.chain(renamed).try_for_each(|name| table.require(name).map(drop))
    }

    /// Fails unless the query can be planned, and a table has its columns.
    pub async fn check_query(&self, session: &Session, table: &Target) -> Result<()> {
        let Some(query) = &self.query else { return Ok(()) };
        query.check_key(table)?;
        table.places(&*Box::pin(query.columns(session)).await?).map(drop)
    }

    fn check_topics(&self, system: System) -> Result<()> {
        if self.decoding.has_births() && system != System::Mqtt {
            return Err(invalid("sparkplug is read only from MQTT"));
        }
        if let Some(host) = &self.topics.primary_host
            && (!self.decoding.has_births() || host.is_empty() || host.contains(['/', '+', '#']))
        {
            return Err(invalid(
                "primary_host needs format = 'sparkplug', and an id without /, + and #",
            ));
        }
        if self.topics.pattern.is_some() && self.topic_columns.len() > 1 {
            return Err(invalid("topic_columns needs one name for topic_pattern"));
        }
        if self.topics.names.is_empty() == self.topics.pattern.is_none()
            || self.topics.client_id.is_empty()
        {
            return Err(invalid(
                "a source needs either the option topic or Kafka's topic_pattern, and no empty client_id",
            ));
        }
        for topic in &self.topics.names {
            let wildcards = topic.split('/').filter(|level| ["+", "#"].contains(level)).count();
            let is_valid = match system {
                System::Mqtt => {
                    wildcards == topic.matches(['+', '#']).count() && !topic.contains("#/")
                }
                System::Kafka => {
                    topic.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
                }
                // Other topics of Pulsar have no positions.
                _ => topic.split_once("://").is_none_or(|(kind, _)| kind == "persistent"),
            };
            if topic.is_empty() || !is_valid {
                return Err(invalid(format!(
                    "\"{topic}\" is not a topic that a source can read from this broker"
                )));
            }
            if ![0, wildcards.max(1)].contains(&self.topic_columns.len()) {
                let message =
                    format!("topic_columns needs {} names for \"{topic}\"", wildcards.max(1));
                return Err(
                    invalid(message).hint("name a column for each wildcard, or _ to skip it")
                );
            }
        }
        Ok(())
    }
}

impl Target {
    /// Looks a table of a source up.
    pub async fn find(
        session: &Session,
        source: &Source,
        database: &str,
        table: &str,
    ) -> Result<Self> {
        let name = [database.to_owned(), table.to_owned()];
        let table = session.relation_named(&name).ok_or_else(|| {
            Error::new(
                sqlstate::UNDEFINED_TABLE,
                format!("table \"{table}\" does not exist in database \"{database}\""),
            )
        })?;
        let columns = relation_columns(session, &name).await?;
        let mut indexes: HashMap<_, _> =
            columns.fields().iter().map(|field| field.name().clone()).zip(0..).collect();
        let former: BTreeMap<String, String> =
            serde_json::from_str(source.options.get(FORMER_NAMES).map_or("{}", String::as_str))
                .map_err(|_| invalid(r#"former_names must have the form '{"old": "new"}'"#))?;
        for (old, new) in former {
            if let Ok(index) = columns.index_of(&new) {
                indexes.entry(old).or_insert(index);
            }
        }
        Ok(Self { name: Fragment::dotted(name), table, columns, indexes })
    }

    /// Returns the index of the column with this name, or else with this name in lower case.
    pub fn index_of(&self, name: &str) -> Option<usize> {
        self.indexes.get(name).or_else(|| self.indexes.get(&name.to_lowercase())).copied()
    }

    /// Like [`Self::index_of`], with an error.
    pub fn require(&self, name: &str) -> Result<usize> {
        self.index_of(name).ok_or_else(|| {
            Error::new(
                sqlstate::UNDEFINED_COLUMN,
                format!("table \"{}\" has no column \"{name}\"", self.table.name),
            )
        })
    }

    /// Returns the index for each column of a query; `None` for a payload that gives its members.
    pub fn places(&self, result: &Schema) -> Result<Vec<Option<usize>>> {
        let mut places = Vec::new();
        for column in result.fields() {
            let name = column.name();
            let is_spread = name == PAYLOAD && is_json(column) && self.index_of(name).is_none();
            let place = (!is_spread).then(|| self.require(name)).transpose();
            let place = place.map_err(|error| error.hint("name each column of the query by AS"))?;
            if places.contains(&place) {
                let message = format!("the query has column \"{name}\" twice");
                return Err(Error::new(sqlstate::DUPLICATE_COLUMN, message));
            }
            places.push(place);
        }
        Ok(places)
    }

    /// Returns how a column of an ordinary table or a hypertable is defined.
    pub fn definition(&self, index: usize) -> Option<&OrdinaryColumn> {
        self.table.definition()?.columns.get(index)
    }

    /// Returns a value as its column stores it, such as rounded or without its padding.
    pub fn stored_text(&self, index: usize, text: &str, zone: &Zone) -> Result<String> {
        let Some(column) = self.definition(index) else { return Ok(text.to_owned()) };
        let given: ArrayRef = Arc::new(StringArray::from(vec![text]));
        Ok(texts(&assigned(&given, column, zone)?, zone)?.value(0).to_owned())
    }

    /// Returns the indexes of the columns that identify a row.
    pub fn key(&self) -> Result<Vec<usize>> {
        let key = match self.table.definition() {
            Some(table) => table
                .primary_key()
                .and_then(|key| key.leading_columns().map(|id| table.position(id)).collect()),
            None if self.table.keyless => None,
            None => {
                let key =
                    self.table.columns.iter().filter(|it| !matches!(it.kind, ColumnKind::Field(_)));
                key.map(|column| self.index_of(&column.name)).collect()
            }
        };
        key.ok_or_else(|| {
            let message = format!(
                "table \"{}\" needs a primary key for changes of its rows",
                self.table.name
            );
            Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        })
    }
}

impl Unread {
    pub(super) fn table_format(&mut self) -> Result<(Format, Encoding)> {
        let name = self.0.remove("format").map_or("json".to_owned(), |name| name.to_lowercase());
        let encoding = match name.as_str() {
            "csv" => return Ok((Format::Csv, Encoding::Plain)),
            "debezium" => return Ok((Format::Debezium, Encoding::Plain)),
            "text" => return Ok((Format::Text, Encoding::Plain)),
            "bytes" => return Ok((Format::Bytes, Encoding::Plain)),
            "json" => Encoding::Plain,
            "cbor" => Encoding::Cbor,
            "messagepack" => Encoding::MessagePack,
            "senml" => Encoding::Senml,
            "avro" => Encoding::Avro { schema: self.0.remove("schema") },
            "sparkplug" => Encoding::Sparkplug(SparkplugOptions {
                asks_for_rebirths: self.choice("rebirth", &[("request", true), ("wait", false)])?,
                gives_flags: self.choice("flags", OFF_OR_ON)?,
            }),
            "protobuf" => match (self.0.remove("descriptor"), self.0.remove("message_type")) {
                (Some(descriptor), Some(message_type)) => {
                    Encoding::Protobuf { descriptor, message_type }
                }
                _ => return Err(invalid("protobuf needs the options descriptor and message_type")),
            },
            _ => {
                let message = format!(
                    "format must be json, csv, text, bytes, cbor, messagepack, senml, sparkplug, protobuf, avro or debezium, not \"{name}\""
                );
                return Err(invalid(message).hint("line_protocol goes INTO DATABASE"));
            }
        };
        Ok((Format::Json, encoding))
    }

    pub(super) fn decoding(&mut self, encoding: Encoding) -> Result<Decoding> {
        let is_avro = matches!(encoding, Encoding::Avro { .. });
        Ok(Decoding {
            encoding,
            registry: if is_avro { self.0.remove("schema_registry") } else { None },
            unpacks_gzip: self.choice("compression", &[("none", false), ("gzip", true)])?,
        })
    }

    pub(super) fn deletes_by_tombstones(&mut self) -> Result<bool> {
        self.choice("tombstones", &[("ignore", false), ("delete", true)])
    }

    pub(super) fn query(
        &mut self,
        format: Format,
        reads_tombstones: bool,
    ) -> Result<Option<SourceQuery>> {
        let text = match (self.0.remove(QUERY), format) {
            (Some(text), Format::Json | Format::Text | Format::Bytes) => text,
            (Some(_), _) => {
                return Err(invalid("csv, debezium and line_protocol take no query")
                    .hint("read the messages INTO a table as text or json"));
            }
            (None, Format::Text | Format::Bytes) => PLAIN_QUERY.to_owned(),
            (None, _) => return Ok(None),
        };
        SourceQuery::new(&text, format, reads_tombstones).map(Some)
    }

    pub(super) fn finish(self, subject: &str) -> Result<()> {
        let Some(option) = self.0.keys().next() else { return Ok(()) };
        Err(invalid(format!("option \"{option}\" is unknown, or does not apply to {subject}")))
    }

    fn topics(&mut self, client_name: String, system: System) -> Result<Topics> {
        let pattern = if system == System::Kafka { self.0.remove("topic_pattern") } else { None };
        Ok(Topics {
            names: self.list("topic"),
            pattern: pattern.as_deref().map(Topics::pattern).transpose().map_err(error)?,
            client_id: self.0.remove("client_id").unwrap_or(client_name),
            start: self.start(system)?,
            skips_gaps: system == System::Kafka
                && self.choice("on_gap", &[("stop", false), ("skip", true)])?,
            reports_offsets: system == System::Kafka && self.choice("report_offsets", OFF_OR_ON)?,
            primary_host: if system == System::Mqtt { self.0.remove("primary_host") } else { None },
            is_mqtt_3: system == System::Mqtt
                && self.choice("mqtt_version", &[("5", false), ("3.1.1", true)])?,
        })
    }

    fn start(&mut self, system: System) -> Result<Start> {
        if self.0.keys().filter(|name| name.starts_with("start")).count() > 1 {
            return Err(invalid("give only one of start, start_time and start_offsets"));
        }
        if system != System::Mqtt
            && let Some(time) = self.0.remove("start_time")
        {
            // A word such as `today` would mean another time in each run.
            let ns = Zone::named("UTC")
                .filter(|_| time.starts_with(|first: char| first.is_ascii_digit()))
                .and_then(|zone| parse_zoned_timestamp(&time, &zone, 0));
            let ns = ns.ok_or_else(|| invalid("start_time must be like '2025-01-31 08:00+01'"))?;
            return Ok(Start::Time { ms: ns / model::time::MILLISECOND_NS });
        }
        if system == System::Kafka && self.0.contains_key("start_offsets") {
            let pair = |item: &String| {
                let (partition, offset) = item.split_once(':').filter(|_| !item.contains('-'))?;
                partition.parse().ok().zip(offset.parse().ok())
            };
            let offsets = self.list("start_offsets").iter().map(pair).collect::<Option<_>>();
            return offsets.map(Start::Offsets).ok_or_else(|| {
                invalid("start_offsets must be partitions with their offsets, like '0:17, 1:40'")
            });
        }
        self.choice("start", &[("earliest", &Start::Earliest), ("latest", &Start::Latest)]).cloned()
    }

    fn list(&mut self, name: &str) -> Vec<String> {
        self.0
            .remove(name)
            .iter()
            .flat_map(|list| list.split(','))
            .map(|item| item.trim().to_owned())
            .collect()
    }

    fn zone(&mut self) -> Result<Option<String>> {
        match self.0.remove("timezone") {
            Some(name) if Zone::named(&name).is_none() => {
                Err(invalid(format!("time zone \"{name}\" not recognized"))
                    .hint("name one such as 'Europe/Berlin'"))
            }
            name => Ok(name.as_deref().map(iso_zone_setting)),
        }
    }

    /// The first choice is the default.
    fn choice<T: Copy>(&mut self, name: &str, choices: &[(&str, T)]) -> Result<T> {
        let Some(given) = self.0.remove(name) else { return Ok(choices[0].1) };
        let found = choices.iter().find(|(word, _)| word.eq_ignore_ascii_case(&given));
        found.map(|(_, value)| *value).ok_or_else(|| {
            let words: Vec<_> = choices.iter().map(|(word, _)| *word).collect();
            invalid(format!("{name} must be {}, not \"{given}\"", words.join(" or ")))
        })
    }
}

pub(super) fn invalid(message: impl Into<String>) -> Error {
    Error::new(sqlstate::INVALID_PARAMETER_VALUE, message)
}
