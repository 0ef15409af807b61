//! Finds the shards and the `meta.db` or `influxd.bolt` of an InfluxDB, and reads those of one database or bucket.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use blob_store::Location;
use futures::TryStreamExt;
use influxql::PolicyOptions;
use intake::influx::{
    self, Buckets, File, Joiner, Shard, Source, read_meta, read_shard, shard_file, shards,
};
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt};
use runtime::database::running::CopyProgress;
use runtime::files::location::{files_error, locate};
use session::Session;
use session::state::notice::Notice;
use sql::statement::CopyInto;
use tokio::runtime::Handle;
use values::error::{Error, Result};

use super::{Message, NAMED_MAX, Outbox, Reader, Request, policy_named};

/// The most files of shards.
const FILES_MAX: usize = 500_000;
const META_DB: &str = "meta.db";
const INFLUXD_BOLT: &str = "influxd.bolt";
const BOLT_BYTES_MAX: u64 = 256 << 20;
/// The only file of a shard whose rows are all still in the WAL.
const FIELDS_IDX: &str = "fields.idx";

/// What a location holds.
pub(super) enum Found {
    Folder(Folder),
    /// The manifests of portable backups.
    Manifests(Vec<Path>),
    Other,
}

/// The files of an installation, of one of its databases, or of one policy.
pub(super) struct Folder {
    store: Arc<dyn ObjectStore>,
    files: Vec<File>,
    meta: Option<File>,
    /// Set for InfluxDB 2.
    buckets: Option<Buckets>,
    manifests: Vec<Path>,
    /// The database and the policy, as far as the location is their folder.
    named: Vec<String>,
}

impl Folder {
    pub(super) async fn find(
        session: &Session,
        copy: &CopyInto,
        location: &Location,
    ) -> Result<Found> {
        let store = Arc::clone(&location.store);
        let mut folder = Self {
            store,
            files: Vec::new(),
            meta: None,
            buckets: None,
            manifests: Vec::new(),
            named: Vec::new(),
        };
        let Some(first) = folder.list(&location.path).await? else {
            return Ok(match (folder.is_described(), folder.manifests.is_empty()) {
                (true, _) => Found::Folder(folder),
                (false, false) => Found::Manifests(folder.manifests),
                (false, true) => Found::Other,
            });
        };
        // A path ends in `data/database/policy/shard/file`; the location may reach into that.
        let (parts, depth): (Vec<&str>, _) =
            (first.split('/').collect(), location.path.parts().count());
        let Some(database) = parts.len().checked_sub(4) else { return Ok(Found::Folder(folder)) };
        let below = parts.get(database..depth).unwrap_or_default();
        folder.named = below.iter().take(2).map(|name| (*name).to_owned()).collect();
        if folder.is_described() || depth < database || parts[..database].last() != Some(&"data") {
            return Ok(Found::Folder(folder));
        }
        let mut root: Vec<&str> = copy.url.trim_end_matches('/').split('/').collect();
        root.truncate(root.len().saturating_sub(below.len() + 1));
        for sibling in [[&root, &["wal"][..], below].concat(), [&root, &["meta"][..]].concat()] {
            let url = sibling.join("/");
            match locate(session.database(), session.identity(), &url, &copy.connection).await {
                Ok(sibling) => drop(folder.list(&sibling.path).await?),
                // The warnings about missing files tell the user.
                Err(error) => tracing::debug!(%error, url, "a folder of InfluxDB is not allowed"),
            }
        }
        Ok(Found::Folder(folder))
    }

    fn is_described(&self) -> bool {
        self.meta.is_some() || self.buckets.is_some()
    }

    async fn read_buckets(&mut self, file: &File) -> Result<()> {
        if self.buckets.is_some() {
            let error = Error::new("22023", "the location has several files influxd.bolt");
            return Err(error.hint("name the folder of one installation"));
        }
        if file.size_bytes > BOLT_BYTES_MAX {
            let message = format!("file \"{}\" has more than {BOLT_BYTES_MAX} bytes", file.path);
            return Err(Error::new("54000", message).hint("name the folder engine/data/BUCKET_ID"));
        }
        let bytes = match file.size_bytes {
            0 => Vec::new(),
            size_bytes => read_range(&*self.store, file, 0..size_bytes).await?,
        };
        self.buckets = Some(Buckets::read(&file.path, &bytes)?);
        Ok(())
    }

    /// Adds the files below a place. Returns the path of any file of a shard.
    async fn list(&mut self, place: &Path) -> Result<Option<String>> {
        let (mut listed, mut of_shard) = (self.store.list(Some(place)), None);
        while let Some(ObjectMeta { location, size, .. }) =
            listed.try_next().await.map_err(files_error)?
        {
            let file = File { path: location.to_string(), size_bytes: size };
            if location.filename() == Some(META_DB) {
                if self.meta.replace(file).is_some() {
                    let error = Error::new("22023", "the location has several files meta.db");
                    return Err(error.hint("name the folder of one installation"));
                }
            } else if location.filename() == Some(INFLUXD_BOLT) {
                self.read_buckets(&file).await?;
            } else if shard_file(&file.path).is_some() {
                of_shard.get_or_insert_with(|| file.path.clone());
                self.files.push(file);
            } else if location.filename() == Some(FIELDS_IDX) {
                of_shard.get_or_insert(file.path);
            } else if location.extension() == Some("manifest") {
                self.manifests.push(location);
            }
            if self.files.len() + self.manifests.len() > FILES_MAX {
                let error = Error::new("54000", format!("there are more than {FILES_MAX} files"));
                return Err(error.hint("load the folders of the retention policies one by one"));
            }
        }
        Ok(of_shard)
    }

    pub(super) fn reader(
        self,
        session: &Session,
        request: &Request,
    ) -> Result<(Reader, Arc<CopyProgress>)> {
        let Self { store, files, meta, buckets, named, .. } = self;
        let mut request = request.clone();
        request.database = request.database.or(named.first().cloned());
        request.policy = request.policy.or(named.get(1).cloned());
        let mut shards = shards(files)?;
        // After an upgrade, one folder may hold both versions. Only IDs tell their databases apart.
        let buckets = buckets.filter(|_| meta.is_none());
        if let Some(buckets) = &buckets {
            let ids = shards.iter_mut().map(|shard| &mut shard.database);
            ids.chain(&mut request.database).for_each(|id| buckets.rename(id));
        } else if shards.iter().any(|shard| Buckets::is_id(&shard.database)) {
            let message = "buckets of InfluxDB 2 are known by their IDs here: for their names, load \
                the folder that has engine and influxd.bolt, and no meta.db";
            session.notice(Notice::plain(message.to_owned()));
        }
        let wanted = request.choose(shards.iter().map(|shard| shard.database.as_str())).ok();
        let wanted = shards.iter().filter(|shard| Some(&shard.database) == wanted.as_ref());
        let progress =
            session.begin_copy(("COPY FROM", "FILE"), wanted.map(Shard::size_bytes).sum());
        let (counted, runtime) = (Arc::clone(&progress), Handle::current());
        let read = move |outbox: &Outbox| {
            let source = |file: &File, range: Range<u64>| {
                outbox.check_open()?;
                // This is a blocking thread: it may wait for the runtime.
                runtime.block_on(read_range(&*store, file, range))
            };
            let databases = meta.map(|meta| read_meta(&source, &meta)).transpose()?;
            let databases = databases.or(buckets.map(|buckets| buckets.databases));
            let shards = plan(&request, shards, databases.as_deref(), outbox)?;
            let mut remarks = influx::Remarks::default();
            for shard in &shards {
                remarks = read_rows(&source, shard, remarks, outbox)?;
                counted.add_bytes(shard.size_bytes());
            }
            Ok(outbox.tell(&remarks)?)
        };
        Ok((Box::new(read), progress))
    }
}

async fn read_range(
    store: &dyn ObjectStore,
    file: &File,
    range: Range<u64>,
) -> intake::Result<Vec<u8>> {
    let read = async { store.get_range(&Path::parse(&file.path)?, range).await };
    read.await.map(Vec::from).map_err(|error| {
        let error = files_error(error);
        let message = format!("file \"{}\": {}", file.path, error.message);
        intake::Error::new(error.sqlstate, message).hint("InfluxDB must be stopped")
    })
}

/// Announces the policies of the database that is asked for. Returns its shards, newest first: where the type of
/// a field has changed, the column gets the type that senders write now.
pub(super) fn plan(
    request: &Request,
    mut shards: Vec<Shard>,
    databases: Option<&[influx::Database]>,
    outbox: &Outbox,
) -> Result<Vec<Shard>> {
    let defined = databases.unwrap_or_default().iter().map(|database| database.name.as_str());
    let name = request.choose(defined.chain(shards.iter().map(|shard| shard.database.as_str())))?;
    shards.retain(|shard| {
        shard.database == name && request.policy.as_ref().is_none_or(|one| *one == shard.policy)
    });
    // The shards of a backup have no files yet, and never a WAL.
    let has_files = shards.iter().any(|shard| !shard.tsm.is_empty());
    if request.needs_wal && has_files && shards.iter().all(|shard| shard.wal.is_empty()) {
        let message = format!(
            "no WAL of database \"{name}\" was found, so the rows that InfluxDB had not yet flushed would be missing"
        );
        let hint =
            "put the folder wal beside data, or set wal = false if it is lost or has no files";
        return Err(Error::new(model::sqlstate::UNDEFINED_FILE, message).hint(hint));
    }
    let Some(database) = databases.unwrap_or_default().iter().find(|one| one.name == name) else {
        let mut policies: Vec<_> = shards.iter().map(|shard| policy_named(&shard.policy)).collect();
        policies.dedup();
        policies.iter_mut().for_each(|policy| policy.default = policy.name == meta::FIRST_POLICY);
        let policies = request.select(policies)?;
        outbox.warn(
            "no meta.db describes these files: new retention policies keep rows for ever"
                .to_owned(),
        )?;
        outbox.send(Message::Policies(policies))?;
        shards.sort_by_key(|shard| Reverse(shard.id));
        return Ok(shards);
    };
    let policies = database.policies.iter().map(|policy| PolicyOptions {
        duration: Some(policy.duration_ns),
        shard_duration: Some(policy.shard_duration_ns),
        default: policy.name == database.default_policy,
        ..policy_named(&policy.name)
    });
    outbox.send(Message::Policies(request.select(policies.collect())?))?;
    let starts: HashMap<u64, i64> =
        database.policies.iter().flat_map(|policy| &policy.shards).copied().collect();
    let (mut shards, deleted): (Vec<_>, Vec<_>) =
        shards.into_iter().partition(|shard| starts.contains_key(&shard.id));
    if !deleted.is_empty() {
        let ids: Vec<_> =
            deleted.iter().take(NAMED_MAX).map(|shard| shard.id.to_string()).collect();
        let (count, ids) = (deleted.len(), ids.join(", "));
        outbox.warn(format!("{count} shards that meta.db does not list are ignored: {ids}"))?;
    }
    for statement in &database.continuous_queries {
        let message = format!("a continuous query is not copied; send it to /query: {statement}");
        outbox.send(Message::Notice(Notice::plain(message)))?;
    }
    shards.sort_by_key(|shard| Reverse(starts.get(&shard.id).copied()));
    Ok(shards)
}

/// Hands over the rows of a shard. Returns the remarks with those about it.
pub(super) fn read_rows(
    source: Source<'_>,
    shard: &Shard,
    remarks: influx::Remarks,
    outbox: &Outbox,
) -> intake::Result<influx::Remarks> {
    let mut hand_over = |batches| outbox.send(Message::Rows(shard.policy.clone(), batches));
    let mut joiner = Joiner::new(&mut hand_over);
    joiner.remarks = remarks;
    read_shard(source, shard, &mut joiner)?;
    Ok(joiner.remarks)
}
