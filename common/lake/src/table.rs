//! The directory of a table: finds its newest version, commits the next, and removes what none needs.
//!
//! Each file's name begins with the version that its run aims at. Once that version exists, a file
//! that it lacks can never be committed, so the files of killed and failed runs need no timeout.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arrow::datatypes::{Schema, SchemaRef};
use blob_store::Location;
use bytes::Bytes;
use futures::TryStreamExt;
use object_store::{ObjectStoreExt, PutMode};
use serde_json::Value;

use crate::fields::SourceTable;
use crate::schema::{Field, parquet_schema};
use crate::state::{DataFile, FORMAT, Operation, Snapshot, State};
use crate::{Error, Result, manifest, metadata};

const HINT: &str = "metadata/version-hint.text";
const METADATA_ENDING: &str = ".metadata.json";
const OBJECTS_MAX: usize = 1_000_000;
const READ_BYTES_MAX: u64 = 256 << 20;

/// A place in a store, with the URL that readers know it by.
#[derive(Clone, Debug)]
pub struct Directory {
    location: Location,
    url: String,
}

/// A committed version of a table.
#[derive(Debug)]
pub struct Version {
    /// The URL of its metadata file.
    pub url: String,
    /// The content of that file.
    pub metadata: Value,
    number: i64,
}

/// The next version of a table while it is written. Readers see nothing of it before its commit.
#[derive(Debug)]
pub struct Run {
    /// The state that will be committed.
    pub state: State,
    pub(crate) directory: Directory,
    pub(crate) version: i64,
    pub(crate) fields: Vec<Field>,
    pub(crate) schema: SchemaRef,
    before: State,
    name: String,
    file_count: AtomicUsize,
}

impl Version {
    /// Returns [`State::origin`].
    pub fn origin(&self) -> Option<&str> {
        self.metadata["properties"][metadata::ORIGIN].as_str()
    }
}

impl Directory {
    /// Uses a location that was opened from `url` with these options of CONNECTION.
    pub fn new(location: Location, url: &str, connection: &[(String, String)]) -> Self {
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        let bucket = rest.split('/').next().unwrap_or_default();
        let account = connection.iter().find(|(name, _)| name == "account");
        let root = match (&location.folder, scheme, account) {
            (Some(folder), ..) => format!("file://{}", folder.display()),
            (_, "az" | "azblob", Some((_, account))) => {
                format!("abfss://{bucket}@{account}.dfs.core.windows.net")
            }
            (_, "gcs", _) => format!("gs://{bucket}"),
            _ => format!("{scheme}://{bucket}"),
        };
        let url = format!("{root}/{}", location.path).trim_end_matches('/').to_owned();
        Self { location, url }
    }

    /// Returns the directory of a tenant, database or table in this one. Unusual bytes become `!XX`,
    /// because readers disagree on whether a `%` in a path is decoded.
    #[must_use]
    pub fn child(&self, name: &str) -> Self {
        let escape = |byte: u8| match byte.is_ascii_alphanumeric() || b"_-".contains(&byte) {
            true => char::from(byte).to_string(),
            false => format!("!{byte:02X}"),
        };
        let name: String = name.bytes().map(escape).collect();
        let location = Location { path: self.location.below(&name), ..self.location.clone() };
        Self { location, url: format!("{}/{name}", self.url) }
    }

    /// Returns its URL.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns those of some names that have a directory in this one.
    ///
    /// # Errors
    /// What the store says.
    pub async fn existing(&self, mut names: Vec<String>) -> Result<Vec<String>> {
        let listed = self.location.store.list_with_delimiter(Some(&self.location.path)).await?;
        let found = BTreeSet::from_iter(listed.common_prefixes);
        names.retain(|name| found.contains(&self.child(name).location.path));
        Ok(names)
    }

    /// Returns the newest version of the table that is here.
    ///
    /// # Errors
    /// `Foreign`; what the store says.
    pub async fn newest(&self) -> Result<Option<Version>> {
        let Some(number) = self.newest_number().await? else { return Ok(None) };
        let name = metadata_name(number);
        let metadata = self.get_json(&name).await?;
        Ok(Some(Version { url: format!("{}/{name}", self.url), metadata, number }))
    }

    /// Begins the next version.
    ///
    /// # Errors
    /// `Foreign` if another program has written the newest one; what the store says.
    pub async fn begin(self) -> Result<Run> {
        let (version, state) = match self.newest().await? {
            None => (1, State { format: FORMAT, uuid: random_uuid(), ..State::default() }),
            Some(Version { metadata, number, .. }) => {
                let run = metadata["properties"][metadata::RUN].as_str();
                let run = run.filter(|run| version_of(run) == Some(number));
                let run = run.ok_or_else(|| self.foreign("another program has written to it"))?;
                (number + 1, self.get_json(&format!("metadata/{run}-state.json")).await?)
            }
        };
        if state.format != FORMAT {
            return Err(self.foreign(format!("its state has format {}", state.format)));
        }
        let name = format!("v{version}-{:016x}", rand::random::<u64>());
        let (schema, file_count) = (Arc::new(Schema::empty()), AtomicUsize::new(0));
        let (before, fields) = (state.clone(), state.schema().1.to_vec());
        Ok(Run { before, state, directory: self, version, fields, schema, name, file_count })
    }

    pub(crate) async fn put(&self, name: &str, bytes: impl Into<Bytes>) -> Result<()> {
        let path = self.location.below(name);
        Ok(self.location.put_durably(&path, bytes.into(), PutMode::Overwrite).await?)
    }

    async fn newest_number(&self) -> Result<Option<i64>> {
        let mut newest = None;
        for name in
            self.list("metadata").await?.iter().filter(|name| name.ends_with(METADATA_ENDING))
        {
            let number = version_of(name)
                .ok_or_else(|| self.foreign("another program has written to it"))?;
            newest = newest.max(Some(number));
        }
        Ok(newest)
    }

    pub(crate) async fn get(&self, name: &str) -> Result<Bytes> {
        let found = self.location.store.get(&self.location.below(name)).await?;
        if found.meta.size > READ_BYTES_MAX {
            return Err(self.foreign(format!("{name} is too large")));
        }
        Ok(found.bytes().await?)
    }

    async fn get_json<T: serde::de::DeserializeOwned>(&self, name: &str) -> Result<T> {
        serde_json::from_slice(&self.get(name).await?)
            .map_err(|error| self.foreign(format!("{name}: {error}")))
    }

    /// Returns the names of the objects that lie directly in a subdirectory.
    async fn list(&self, directory: &str) -> Result<Vec<String>> {
        let mut listed = self.location.store.list(Some(&self.location.below(directory)));
        let mut names = Vec::new();
        while let Some(object) = listed.try_next().await? {
            let name = object.location.filename().unwrap_or_default();
            if self.location.below(&format!("{directory}/{name}")) == object.location {
                names.push(name.to_owned());
            }
            if names.len() > OBJECTS_MAX {
                return Err(self.foreign(format!("it has more than {OBJECTS_MAX} files")));
            }
        }
        Ok(names)
    }

    pub(crate) fn foreign(&self, reason: impl Into<String>) -> Error {
        Error::Foreign { url: self.url.clone(), reason: reason.into() }
    }
}

impl Run {
    /// Sets the columns of the rows that will be written. Returns whether the existing files still
    /// fit: they are of this table, and no column has another type.
    pub fn set_columns(&mut self, table: SourceTable<'_>) -> bool {
        let (fields, files_fit) = self.state.fields_for(table, self.version);
        (self.schema, self.fields) = (parquet_schema(table.columns, &fields), fields);
        files_fit
    }

    /// Returns the place among the columns of the one by which a file was given its day.
    pub fn time_column_of(&self, file: &DataFile) -> Option<usize> {
        let (id, _) = file.times?;
        self.fields.iter().position(|field| field.id == id && field.retired.is_none())
    }

    /// Returns the names of the fields that have lost their columns in this run, and that kept files still have.
    pub fn retired_fields(&self) -> impl Iterator<Item = &str> {
        let retired = self.fields.iter().filter(|field| field.retired == Some(self.version));
        retired.filter(|field| self.state.needs(field)).map(|field| field.name.as_str())
    }

    /// Shows the state to readers, if it has changed. Returns the number of rows in new files.
    ///
    /// # Errors
    /// `Conflict`; what the store says.
    pub async fn commit(mut self, now_ms: i64) -> Result<u64> {
        self.state.set_schema(std::mem::take(&mut self.fields));
        if self.state == self.before && !self.has_expired_files(now_ms) {
            // The last run may have been killed before it wrote the hint.
            self.version -= 1;
            if self.directory.get_json::<i64>(HINT).await.ok() != Some(self.version) {
                self.publish().await?;
            }
            return Ok(0);
        }
        let removed = self.removed_files();
        let snapshot = self.add_snapshot(&removed, now_ms);
        let Self { directory, state, name, version, .. } = &self;
        let manifest = manifest::manifest(&directory.url, state, &removed, *version);
        let manifest_name = format!("metadata/{name}-manifest.avro");
        let manifest_url = format!("{}/{manifest_name}", directory.url);
        let list =
            manifest::list(&manifest_url, manifest.len(), [&state.files, &removed], *version);
        directory.put(&manifest_name, manifest).await?;
        directory.put(&format!("metadata/{name}-list.avro"), list).await?;
        let encoded = serde_json::to_vec(state).expect("its keys are strings and numbers");
        directory.put(&format!("metadata/{name}-state.json"), encoded).await?;
        let (metadata, name) =
            (metadata::table(&directory.url, state, &snapshot), metadata_name(*version));
        let location = &directory.location;
        location
            .put_durably(&location.below(&name), metadata.to_string().into(), PutMode::Create)
            .await?;
        if directory.get_json::<Value>(&name).await? != metadata {
            return Err(Error::Conflict(directory.url.clone()));
        }
        self.publish().await?;
        Ok(state.files.iter().filter(|file| file.version == *version).map(|file| file.rows).sum())
    }

    pub(crate) fn next_file_name(&self) -> String {
        format!("data/{}-{}.parquet", self.name, self.file_count.fetch_add(1, Ordering::Relaxed))
    }

    fn has_expired_files(&self, now_ms: i64) -> bool {
        let mut state = self.state.clone();
        state.expire(now_ms);
        state.replaced != self.state.replaced
    }

    fn removed_files(&self) -> Vec<DataFile> {
        let current: BTreeSet<&String> = self.state.files.iter().map(|file| &file.name).collect();
        self.before.files.iter().filter(|file| !current.contains(&file.name)).cloned().collect()
    }

    fn add_snapshot(&mut self, removed: &[DataFile], now_ms: i64) -> Snapshot {
        let state = &mut self.state;
        state.expire(now_ms);
        state.files.sort_by_key(|file| file.day);
        state.replaced.extend(removed.iter().map(|file| (file.name.clone(), self.version - 1)));
        let operation = match removed {
            [] => Operation::Append,
            _ if state.files.iter().any(|file| file.version == self.version) => {
                Operation::Overwrite
            }
            _ => Operation::Delete,
        };
        let snapshot = Snapshot {
            version: self.version,
            run: self.name.clone(),
            // Readers want ascending times, and the clocks of nodes differ.
            time_ms: state
                .snapshots
                .last()
                .map_or(now_ms, |last| now_ms.max(last.time_ms.saturating_add(1))),
            schema: state.schema().0,
            rows: state.files.iter().map(|file| file.rows).sum(),
            files: state.files.len(),
            bytes: state.files.iter().map(|file| file.bytes).sum(),
            operation,
        };
        state.snapshots.push(snapshot.clone());
        snapshot
    }

    /// Writes the hint and cleans up. A run that was overtaken does neither: its version may have
    /// been free only because it had expired.
    async fn publish(&self) -> Result<()> {
        if self.directory.newest_number().await? > Some(self.version) {
            return Err(Error::Conflict(self.directory.url.clone()));
        }
        self.directory.put(HINT, self.version.to_string()).await?;
        if let Err(error) = self.remove_unused().await {
            tracing::warn!(url = self.directory.url, %error, "unused files of an Iceberg copy stay for now");
        }
        Ok(())
    }

    async fn remove_unused(&self) -> Result<()> {
        let mut used: BTreeSet<String> = self.state.replaced.keys().cloned().collect();
        used.extend(self.state.files.iter().map(|file| file.name.clone()));
        for Snapshot { version, run, .. } in &self.state.snapshots {
            used.insert(metadata_name(*version));
            used.extend(
                ["manifest.avro", "list.avro", "state.json"]
                    .map(|part| format!("metadata/{run}-{part}")),
            );
        }
        let location = &self.directory.location;
        for directory in ["metadata", "data"] {
            for name in self.directory.list(directory).await? {
                let path = format!("{directory}/{name}");
                if version_of(&name).is_some_and(|of| of <= self.version) && !used.contains(&path) {
                    location.store.delete(&location.below(&path)).await?;
                }
            }
        }
        Ok(())
    }
}

fn metadata_name(version: i64) -> String {
    format!("metadata/v{version}{METADATA_ENDING}")
}

/// Returns the version in the name of a run or of one of its files; `None` for any other name.
fn version_of(name: &str) -> Option<i64> {
    let name = name.strip_prefix('v')?;
    let number = name.strip_suffix(METADATA_ENDING).or_else(|| {
        let (number, rest) = name.split_once('-')?;
        u64::from_str_radix(rest.get(..16)?, 16).ok().map(|_| number)
    });
    number?.parse::<u32>().ok().map(i64::from)
}

fn random_uuid() -> String {
    let hex = format!("{:032x}", rand::random::<u128>());
    format!("{}-{}-4{}-8{}-{}", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..])
}
