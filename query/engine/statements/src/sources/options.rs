//! The options of a source that reads a broker, and the table that it writes.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use connectors::{Source, System, Topics};
use datafusion::arrow::array::{ArrayRef, StringArray};
use datafusion::arrow::datatypes::SchemaRef;
use model::ordinary::OrdinaryColumn;
use model::{ColumnKind, TableSchema, sqlstate};
use protocols::lines::Precision;
use session::Session;
use sql::fragment::Fragment;
use values::error::{Error, Result};
use values::time_zone::{Zone, iso_zone_setting};
use writer::hypertable::assigned;
use writer::texts;

use crate::columns::relation_columns;

/// The options of files that a source takes for CSV.
const CSV_OPTIONS: [&str; 7] =
    ["delimiter", "quote", "escape", "null", "header", "trim", "encoding"];
/// Stands for a level of a topic or a field of CSV that is not stored.
pub const SKIPPED: &str = "_";

/// How messages are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    LineProtocol,
    Json,
    Csv,
    Debezium,
}

/// The checked options. docs/sources.md describes each.
#[derive(Debug)]
pub struct BrokerOptions {
    pub topics: Topics,
    pub format: Format,
    pub precision: Precision,
    /// That of the times without an offset, as a value of the setting `TimeZone`.
    pub zone: Option<String>,
    pub stops_on_error: bool,
    pub ignores_unknown_keys: bool,
    /// One for each wildcard of MQTT's filters; else one for the whole topic.
    pub topic_columns: Vec<String>,
    /// Those of the fields of CSV; empty for the table's.
    pub columns: Vec<String>,
    pub text: intake::options::Options,
}

/// A table that messages are stored in.
pub struct Target {
    pub name: Fragment,
    pub table: Arc<TableSchema>,
    /// As SQL shows them.
    pub columns: SchemaRef,
    indexes: HashMap<String, usize>,
}

/// The options that are not read yet.
struct Unread(BTreeMap<String, String>);

impl BrokerOptions {
    /// Reads the options of a source. Each must apply to its broker and its format.
    pub fn read(name: &str, source: &Source, system: System) -> Result<Self> {
        let mut unread = Unread(source.options.clone());
        let topics = Topics {
            names: unread.list("topic"),
            client_id: unread.0.remove("client_id").unwrap_or_else(|| source.client_name(name)),
            starts_at_end: unread.choice("start", &[("earliest", false), ("latest", true)])?,
            skips_gaps: system == System::Kafka
                && unread.choice("on_gap", &[("stop", false), ("skip", true)])?,
            is_mqtt_3: system == System::Mqtt
                && unread.choice("mqtt_version", &[("5", false), ("3.1.1", true)])?,
        };
        let format = match source.table {
            Some(_) => unread.choice(
                "format",
                &[("json", Format::Json), ("csv", Format::Csv), ("debezium", Format::Debezium)],
            ),
            None => unread.choice(
                "format",
                &[("line_protocol", Format::LineProtocol), ("debezium", Format::Debezium)],
            ),
        };
        let format = format.map_err(|error| {
            error.hint("json and csv go INTO a table, and line_protocol INTO DATABASE")
        })?;
        let has_columns = format != Format::LineProtocol;
        let precision = match unread.0.remove("precision") {
            Some(unit) => Precision::named(&unit)
                .ok_or_else(|| invalid("precision must be s, ms, us, ns or auto"))?,
            None if has_columns => Precision::Auto,
            None => Precision::Ns,
        };
        let mut text = intake::options::Options::default();
        let of_csv = CSV_OPTIONS.into_iter().filter(|_| format == Format::Csv);
        for option in of_csv.chain(has_columns.then_some("names")) {
            unread.0.remove(option).map(|value| text.set(option, &value)).transpose()?;
        }
        text.check()?;
        let options = Self {
            zone: if matches!(format, Format::Json | Format::Csv) { unread.zone()? } else { None },
            stops_on_error: unread.choice("on_error", &[("reject", false), ("stop", true)])?,
            ignores_unknown_keys: has_columns
                && unread.choice("unknown_keys", &[("reject", false), ("ignore", true)])?,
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
        if let Some(option) = unread.0.keys().next() {
            return Err(invalid(format!(
                "option \"{option}\" is unknown, or does not apply to this broker and format"
            )));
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

    fn check_topics(&self, system: System) -> Result<()> {
        if self.topics.names.is_empty() || self.topics.client_id.is_empty() {
            return Err(invalid("a source needs the option topic, and no empty client_id"));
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
    /// Looks a table up.
    pub async fn find(session: &Session, database: &str, table: &str) -> Result<Self> {
        let name = [database.to_owned(), table.to_owned()];
        let table = session.relation_named(&name).ok_or_else(|| {
            Error::new(
                sqlstate::UNDEFINED_TABLE,
                format!("table \"{table}\" does not exist in database \"{database}\""),
            )
        })?;
        let columns = relation_columns(session, &name).await?;
        let indexes = columns.fields().iter().map(|field| field.name().clone()).zip(0..).collect();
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
            let message =
                format!("table \"{}\" needs a primary key for Debezium's changes", self.table.name);
            Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        })
    }
}

impl Unread {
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

fn invalid(message: impl Into<String>) -> Error {
    Error::new(sqlstate::INVALID_PARAMETER_VALUE, message)
}
