//! COPY INTO DATABASE: loads the folder of a stopped InfluxDB, a portable backup of 1.x, or files of line protocol.
//!
//! A blocking thread decodes the files while the statement's task stores what it hands over, in that order.
//! Values replace those with the same series, field and time, so a statement that failed is simply run again.

mod backup;
mod folder;
mod text;

use std::collections::HashMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use influxql::PolicyOptions;
use intake::encoding::Encoding;
use intake::influx::{Remarks, TableRows};
use protocols::lines::Precision;
use runtime::access::Need;
use runtime::database::running::CopyProgress;
use runtime::files::location::locate;
use session::Session;
use session::state::notice::Notice;
use session::write::lines::Load;
use sql::statement::CopyInto;
use tokio::sync::mpsc;
use values::error::{Error, Result};

use self::backup::Backup;
use self::folder::{Folder, Found};

/// Groups of batches that may wait to be stored.
const GROUPS_AHEAD: usize = 2;
/// The most databases or files that a message names.
const NAMED_MAX: usize = 10;
/// The databases and buckets in which InfluxDB keeps its own statistics.
const INTERNAL: [&str; 3] = ["_internal", "_monitoring", "_tasks"];

/// What a statement asks for.
#[derive(Clone, Debug)]
struct Request {
    /// The database that gets the rows.
    target: String,
    /// The database and the retention policy to read, if they are named.
    database: Option<String>,
    policy: Option<String>,
    /// Whether the files of a shard must come with InfluxDB's log, which has the newest rows.
    needs_wal: bool,
    /// Of line protocol: the unit of timestamps, the encoding, the compression.
    precision: Precision,
    encoding: Encoding,
    compression: Option<String>,
}

/// What the thread that reads hands over.
enum Message {
    /// The retention policies that rows follow for, with the default marked.
    Policies(Vec<PolicyOptions>),
    /// Rows of a retention policy; an empty name means the default.
    Rows(String, Vec<TableRows>),
    Notice(Notice),
}

/// The way from the thread that reads to the statement.
struct Outbox(mpsc::Sender<Message>);

impl Outbox {
    /// Fails once the statement has ended.
    fn send(&self, message: Message) -> intake::Result<()> {
        self.0.blocking_send(message).map_err(|_| stopped())
    }

    fn check_open(&self) -> intake::Result<()> {
        if self.0.is_closed() { Err(stopped()) } else { Ok(()) }
    }

    fn warn(&self, message: String) -> intake::Result<()> {
        self.send(Message::Notice(Notice::warning("01000", message)))
    }

    fn tell(&self, remarks: &Remarks) -> intake::Result<()> {
        for (path, offset) in remarks.torn_tails.iter().take(NAMED_MAX) {
            self.warn(format!(
                "file \"{path}\", offset {offset}: the last log entry is incomplete and is ignored, as InfluxDB would"
            ))?;
        }
        if remarks.has_double_backslash {
            self.warn(
                "names or tags have two backslashes in a row; lines that are sent over HTTP continue \
                 these series only with the setting http.keep_backslashes = true"
                    .to_owned(),
            )?;
        }
        match remarks.invalid_texts {
            0 => Ok(()),
            count => self.warn(format!(
                "{count} names, tags or strings are not UTF-8: their invalid bytes are replaced by U+FFFD"
            )),
        }
    }
}

fn stopped() -> intake::Error {
    intake::Error::new("57014", "the statement has ended")
}

/// What reads the files; it blocks.
type Reader = Box<dyn FnOnce(&Outbox) -> Result<()> + Send>;

/// Creates a database and those of its retention policies that are missing.
pub type Define =
    for<'a> fn(&'a Arc<Session>, &'a str, Vec<PolicyOptions>) -> BoxFuture<'a, Result<()>>;

/// Runs COPY INTO DATABASE. Returns the number of stored values.
pub fn import<'a>(
    session: &'a Arc<Session>,
    copy: &'a CopyInto,
    name: &'a str,
    define: Define,
) -> BoxFuture<'a, Result<u64>> {
    Box::pin(async move {
        session.check(Need::Govern)?;
        if session.is_in_block() {
            let message = "COPY INTO DATABASE cannot run inside a transaction block";
            return Err(Error::new("25001", message).hint("run it with autocommit on"));
        }
        let request = Request::of(copy, name)?;
        let location =
            locate(session.database(), session.identity(), &copy.url, &copy.connection).await?;
        let (reader, progress) = match Folder::find(session, copy, &location).await? {
            Found::Folder(folder) => folder.reader(session, &request)?,
            Found::Manifests(paths) => {
                Backup::open(location, paths).await?.reader(session, &request).await?
            }
            Found::Other => text::reader(session, (location, &copy.url), &request).await?,
        };
        let (sender, mut messages) = mpsc::channel(GROUPS_AHEAD);
        let reading = tokio::task::spawn_blocking(move || reader(&Outbox(sender)));
        let mut target = Target { session, name, progress, define, loads: HashMap::new() };
        let stored = async {
            while let Some(message) = messages.recv().await {
                target.take(message).await?;
            }
            reading.await.map_err(Error::internal)??;
            // Files without rows give an empty database.
            target.define(Vec::new()).await
        };
        let stored = stored.await;
        target.finish(stored)
    })
}

impl Request {
    fn of(copy: &CopyInto, target: &str) -> Result<Self> {
        let mut request = Self {
            target: target.to_owned(),
            database: None,
            policy: None,
            needs_wal: true,
            precision: Precision::Unstated,
            encoding: Encoding::Utf8,
            compression: None,
        };
        for (name, value) in copy.format.iter().chain(&copy.options) {
            let invalid = |wanted: &str| {
                Error::new("22023", format!("{name} must be {wanted}, not \"{value}\""))
            };
            match (name.as_str(), value.to_ascii_lowercase().as_str()) {
                ("type", "influxdb" | "line_protocol") => {}
                ("type", _) => return Err(invalid("INFLUXDB or LINE_PROTOCOL for a database")),
                ("database", _) => request.database = Some(value.clone()),
                ("retention_policy", _) => request.policy = Some(value.clone()),
                ("wal", _) => request.needs_wal = intake::options::switch(name, value)?,
                ("precision", "ns" | "n") => request.precision = Precision::Ns,
                ("precision", "us" | "u") => request.precision = Precision::Us,
                ("precision", "ms") => request.precision = Precision::Ms,
                ("precision", "s") => request.precision = Precision::S,
                ("precision", _) => return Err(invalid("ns, us, ms or s")),
                ("encoding", _) => {
                    let wanted = "UTF8, WIN1252, LATIN1 or LATIN9";
                    request.encoding = Encoding::spelt(value).ok_or_else(|| invalid(wanted))?;
                }
                ("file_compression_type", _) => request.compression = Some(value.clone()),
                _ => {
                    let message = format!("unknown option of COPY INTO DATABASE: {name}");
                    return Err(Error::new("22023", message).hint(
                        "options are type, database, retention_policy, wal, precision, encoding, file_compression_type",
                    ));
                }
            }
        }
        Ok(request)
    }

    /// Chooses among the databases of the files: the one that is named, that of the target's name, or the only one.
    fn choose<'a>(&self, found: impl Iterator<Item = &'a str>) -> Result<String> {
        let mut found: Vec<&str> = found.collect();
        found.sort_unstable();
        found.dedup();
        let wanted = self.database.as_ref().unwrap_or(&self.target);
        if found.contains(&wanted.as_str()) {
            return Ok(wanted.clone());
        }
        if found.len() > 1 {
            found.retain(|name| !INTERNAL.contains(&name.split('@').next().unwrap_or(name)));
        }
        if let ([only], None) = (found.as_slice(), &self.database) {
            return Ok((*only).to_owned());
        }
        let error = Error::new("22023", format!("the files have no database \"{wanted}\""));
        let names = found.iter().take(NAMED_MAX).map(|name| format!("'{name}'"));
        let names = names.collect::<Vec<_>>().join(", ");
        Err(if found.is_empty() {
            error
        } else {
            error.hint(format!("name one of {names} with FILE_FORMAT = (database = '…')"))
        })
    }

    /// Keeps the policy that is asked for, if one is.
    fn select(&self, mut policies: Vec<PolicyOptions>) -> Result<Vec<PolicyOptions>> {
        let Some(wanted) = &self.policy else { return Ok(policies) };
        policies.retain(|policy| policy.name == *wanted);
        if policies.is_empty() { Err(no_policy(wanted)) } else { Ok(policies) }
    }
}

fn no_policy(name: &str) -> Error {
    Error::new("22023", format!("the files have no retention policy \"{name}\""))
}

/// Returns a policy of which only the name is known. It keeps rows for ever.
fn policy_named(name: &str) -> PolicyOptions {
    let name = name.to_owned();
    PolicyOptions { name, duration: None, replication: None, shard_duration: None, default: false }
}

/// The database that is loaded, with its retention policies.
struct Target<'a> {
    define: Define,
    session: &'a Arc<Session>,
    name: &'a str,
    progress: Arc<CopyProgress>,
    /// By the name of the database that holds a policy.
    loads: HashMap<String, Load>,
}

impl Target<'_> {
    async fn take(&mut self, message: Message) -> Result<()> {
        match message {
            Message::Notice(notice) => self.session.notice(notice),
            Message::Policies(policies) => self.define(policies).await?,
            Message::Rows(policy, batches) => {
                if self.holder(&policy).is_none() {
                    self.define(vec![policy_named(&policy)]).await?;
                }
                let holder = self.holder(&policy).ok_or_else(|| {
                    let message =
                        format!("database \"{}\" has no default retention policy", self.name);
                    Error::new("42704", message)
                })?;
                let rows: usize = batches.iter().map(|batch| batch.times.len()).sum();
                let load = self.loads.entry(holder.name.clone()).or_default();
                load.store(self.session, &holder, batches).await?;
                self.progress.add_rows(rows as u64);
            }
        }
        Ok(())
    }

    /// Returns the database that holds the rows of a policy.
    fn holder(&self, policy: &str) -> Option<Arc<meta::Database>> {
        let catalog = self.session.catalog();
        let database = catalog.database(self.session.identity().tenant, self.name)?;
        catalog.retention_policy(database, Some(policy)).cloned()
    }

    async fn define(&self, policies: Vec<PolicyOptions>) -> Result<()> {
        (self.define)(self.session, self.name, policies).await
    }

    fn finish(self, read: Result<()>) -> Result<u64> {
        let mut loads: Vec<_> = self.loads.into_iter().collect();
        loads.sort_by(|one, other| one.0.cmp(&other.0));
        let values: u64 = loads.iter().map(|(_, load)| load.values()).sum();
        let mut outcome = read;
        for (database, load) in loads {
            outcome = outcome.and(load.finish(self.session, &database));
        }
        match outcome {
            Ok(()) => Ok(values),
            Err(error) if values == 0 => Err(error),
            Err(error) => Err(error.detail(format!(
                "{values} values are stored. Running the statement again does not duplicate them."
            ))),
        }
    }
}
