//! Reads files of line protocol, and follows the headers of `influx_inspect export`.

use std::cell::RefCell;
use std::sync::Arc;

use blob_store::Location;
use futures::StreamExt;
use influxql::{Parameters, PolicyOptions, Statement};
use intake::influx::{Joiner, Remarks, TableRows, TextEvent, TextReader};
use model::sqlstate::BAD_COPY_FILE_FORMAT;
use object_store::{ObjectMeta, ObjectStoreExt};
use runtime::database::running::CopyProgress;
use runtime::files::format::compression_of;
use runtime::files::location::files_error;
use runtime::files::text::{FileBytes, in_file};
use session::Session;
use tokio::runtime::Handle;
use values::error::{Error, Result};

use super::{Message, Outbox, Reader, Request, no_policy, policy_named};

/// The most retention policies that a file defines.
const DEFINITIONS_MAX: usize = 10_000;
const GZIP_MAGIC: &[u8] = b"\x1f\x8b";

pub(super) async fn reader(
    session: &Session,
    (location, url): (Location, &str),
    request: &Request,
) -> Result<(Reader, Arc<CopyProgress>)> {
    let files = location.objects().await.map_err(files_error)?;
    if files.is_empty() {
        return Err(Error::new("58P01", format!("there is no file at \"{url}\"")));
    }
    let is_binary = |file: &&ObjectMeta| {
        matches!(file.location.extension(), Some("tsm" | "manifest"))
            || file.location.as_ref().ends_with(".tar.gz")
    };
    if let Some(file) = files.iter().find(is_binary) {
        let message = format!("file \"{}\" is part of a shard or of a backup", file.location);
        return Err(Error::new("22023", message).hint(
            "name the folder that holds InfluxDB's data, wal and meta, or all files of influxd backup -portable",
        ));
    }
    let progress =
        session.begin_copy(("COPY FROM", "FILE"), files.iter().map(|file| file.size).sum());
    let (request, counted, runtime) = (request.clone(), Arc::clone(&progress), Handle::current());
    let read = move |outbox: &Outbox| {
        let mut reading = Reading::new(&request, outbox);
        let mut remarks = Remarks::default();
        for file in &files {
            // This is a blocking thread: it may wait for the runtime.
            let opened = runtime.block_on(open(&location, file, &request, &counted));
            let read = opened.and_then(|bytes| reading.file(bytes, &runtime, remarks));
            remarks = read.map_err(|error| in_file(error, &file.location))?;
        }
        reading.finish()?;
        Ok(outbox.tell(&remarks)?)
    };
    Ok((Box::new(read), progress))
}

async fn open(
    location: &Location,
    file: &ObjectMeta,
    request: &Request,
    progress: &Arc<CopyProgress>,
) -> Result<FileBytes> {
    // `influx_inspect export -compress` gives its file no ending.
    let mut named = request.compression.as_deref();
    if named.is_none() && file.size >= GZIP_MAGIC.len() as u64 {
        let start = location.store.get_range(&file.location, 0..GZIP_MAGIC.len() as u64).await;
        named = (start.map_err(files_error)? == GZIP_MAGIC).then_some("gzip");
    }
    let compression = compression_of(named, file.location.as_ref())?;
    FileBytes::open_compressed(location, file, compression, Some(Arc::clone(progress))).await
}

/// What the headers read so far say.
struct Reading<'a> {
    request: &'a Request,
    outbox: &'a Outbox,
    /// Databases with their policies, until the first rows follow.
    definitions: Vec<(String, PolicyOptions)>,
    /// The database that is read, once it is known, and whether only its being the first spoke for it.
    chosen: Option<(String, bool)>,
    /// Whether the database and the policy that are asked for were met.
    has_database: bool,
    has_policy: bool,
}

impl<'a> Reading<'a> {
    fn new(request: &'a Request, outbox: &'a Outbox) -> Self {
        let definitions = Vec::new();
        Self { request, outbox, definitions, chosen: None, has_database: false, has_policy: false }
    }

    fn file(
        &mut self,
        mut bytes: FileBytes,
        runtime: &Handle,
        remarks: Remarks,
    ) -> Result<Remarks> {
        let (outbox, policy) = (self.outbox, RefCell::new(String::new()));
        let precision = self.request.precision;
        let mut hand_over = |batches: Vec<TableRows>| {
            let mut times = batches.iter().flat_map(|batch| &batch.times);
            let checked = times.try_for_each(|time| precision.check(*time));
            checked.map_err(|reason| intake::Error::new(BAD_COPY_FILE_FORMAT, reason))?;
            outbox.send(Message::Rows(policy.borrow().clone(), batches))
        };
        let mut joiner = Joiner::new(&mut hand_over);
        joiner.remarks = remarks;
        let mut reader = TextReader::new(self.request.encoding, precision.unit_ns(0));
        // Lines without a header are of no database and no policy that could be asked for.
        let mut is_wanted = self.request.database.is_none();
        reader.skips_values = !is_wanted || self.request.policy.is_some();
        while !reader.input.has_ended() {
            outbox.check_open()?;
            match runtime.block_on(bytes.0.next()) {
                Some(piece) => reader.input.feed(&piece?)?,
                None => reader.input.end()?,
            }
            while let Some(event) = reader.read(&mut joiner)? {
                match event {
                    TextEvent::Definition(text) => self.note_definition(&text)?,
                    TextEvent::Database(name) => {
                        is_wanted = self.is_wanted(&name)?;
                        policy.take();
                    }
                    TextEvent::Policy(name) => drop(policy.replace(name)),
                }
                let asked = self.request.policy.as_ref();
                reader.skips_values =
                    !is_wanted || asked.is_some_and(|one| *one != *policy.borrow());
                self.has_policy |= !reader.skips_values;
            }
        }
        joiner.flush()?;
        Ok(joiner.remarks)
    }

    fn note_definition(&mut self, text: &str) -> Result<()> {
        let statements = influxql::parse(text, &Parameters::default()).map_err(|error| {
            let start = &text[..text.floor_char_boundary(60)];
            let message = format!("\"{start}\" in the DDL section is not InfluxQL: {error}");
            Error::new("22P04", message).hint("rows must follow a line \"# DML\"")
        })?;
        for statement in statements {
            let definition = match statement {
                Statement::CreateRetentionPolicy { database, policy } => (database, policy),
                Statement::CreateDatabase { name, policy } => {
                    let mut policy = policy.unwrap_or_else(|| policy_named(""));
                    if policy.name.is_empty() {
                        meta::FIRST_POLICY.clone_into(&mut policy.name);
                    }
                    // An export repeats this for each policy, in any order, and does not say which is the default.
                    let is_first = self.definitions.iter().all(|(other, _)| *other != name);
                    policy.default = is_first || policy.name == meta::FIRST_POLICY;
                    (name, policy)
                }
                other => {
                    self.outbox
                        .warn(format!("a statement of the DDL section is not run: {other}"))?;
                    continue;
                }
            };
            if self.definitions.len() == DEFINITIONS_MAX {
                let message = format!("the file has more than {DEFINITIONS_MAX} definitions");
                return Err(Error::new("54000", message));
            }
            if definition.1.default {
                let others = self.definitions.iter_mut().filter(|one| one.0 == definition.0);
                others.for_each(|(_, policy)| policy.default = false);
            }
            self.definitions.push(definition);
        }
        Ok(())
    }

    /// Chooses the database among those that were defined, and announces its policies.
    fn announce(&mut self) -> Result<()> {
        let definitions = std::mem::take(&mut self.definitions);
        if definitions.is_empty() {
            return Ok(());
        }
        let name = match &self.chosen {
            Some((name, _)) => name.clone(),
            None => self.request.choose(definitions.iter().map(|(name, _)| name.as_str()))?,
        };
        let policies = definitions.into_iter().filter(|(database, _)| *database == name);
        let mut policies: Vec<_> = policies.map(|(_, policy)| policy).collect();
        policies.retain(|one| self.request.policy.as_ref().is_none_or(|name| *name == one.name));
        self.has_database = true;
        self.chosen.get_or_insert((name, false));
        if !policies.is_empty() {
            self.has_policy = true;
            self.outbox.send(Message::Policies(policies))?;
        }
        Ok(())
    }

    fn is_wanted(&mut self, database: &str) -> Result<bool> {
        self.announce()?;
        let Request { database: asked, target, .. } = self.request;
        let first = || {
            (asked.as_deref().unwrap_or(database).to_owned(), asked.is_none() && database != target)
        };
        let (chosen, is_guess) = self.chosen.get_or_insert_with(first);
        if *is_guess && chosen != database {
            let message = format!("the files have the databases \"{chosen}\" and \"{database}\"");
            return Err(
                Error::new("22023", message).hint("name one with FILE_FORMAT = (database = '…')")
            );
        }
        self.has_database |= chosen == database;
        Ok(chosen == database)
    }

    fn finish(&mut self) -> Result<()> {
        self.announce()?;
        if self.request.database.is_some() && !self.has_database {
            self.request.choose(std::iter::empty())?;
        }
        match &self.request.policy {
            Some(policy) if !self.has_policy => Err(no_policy(policy)),
            _ => Ok(()),
        }
    }
}
