//! Restores a database or a cluster by taking its files over.
//!
//! Each replica gets the same files, unseen. Buckets keep their shards, so the number of nodes does not matter. Tables get
//! new ids unless the cluster never had a table. One command then adds everything to the catalog.

mod bases;
mod replay;
pub(crate) mod table;
pub(crate) mod tenant;

use std::collections::BTreeMap;

use cluster::Staging;
use cold::SentBase;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use meta::{
    CUTS_SKIPPED, CatalogRow, Command, Database, Excerpt, Formats, JournalCommand,
    OwnershipCommand, ReplicaSet, Reply, RoleCommand,
};
use model::time::MILLISECOND_NS;
use model::{ErrorKind, TableId, TenantId, VnodeId};
use tokio::sync::Semaphore;
use tskv::TableIds;

use crate::chunks::{CHUNKS_AT_ONCE, Chunk};
use crate::contents::{Backup, SetImage, bytes_of};
use crate::error::{Error, Result};
use crate::{Job, SETS_AT_ONCE};

/// The most bytes of catalog rows that one restore adds: they are one entry of the catalog's log.
const CATALOG_BYTES_MAX: usize = 32 << 20;

/// A cluster makes about one cut in this time while it is written.
const CUT_NS: i64 = 200 * MILLISECOND_NS;
/// No more cuts are skipped for the age of a copy, because LSNs have room for 2³².
const LATER_CUTS_MAX: i64 = 1 << 29;
/// From this cut on, the rest of that room is left to writes.
const SKIPPING_CUT_MAX: u64 = 3 << 30;

/// A restore that is ready to be committed. Dropped, it leaves nothing.
#[derive(Debug)]
pub struct Restore {
    /// What differs from the backup, in sentences.
    pub notices: Vec<String>,
    staging: Staging,
    commands: Vec<Command>,
    /// Given up when this is dropped, unless the commands have finished them.
    bases: Vec<(VnodeId, SentBase)>,
    /// The job that has filled the copy of a series table.
    copying: Option<cluster::RunningJob>,
}

/// Moves files from a backup to the nodes.
struct Fetching<'a> {
    job: &'a Job,
    backup: &'a Backup,
    staging: &'a Staging,
    memory: Semaphore,
}

impl Backup {
    /// Returns the rows of one of its databases under a name, for [`Restore::stage`]. Views are as they were.
    pub fn database_as(&self, database: &Database, name: &str) -> Excerpt {
        let mut excerpt = self.contents.catalog.clone();
        excerpt.keep_database(database);
        for one in &mut excerpt.databases {
            one.name.replace_range(..database.name.len().min(one.name.len()), name);
        }
        excerpt
    }
}

impl Restore {
    /// Stages rows of a backup's catalog with their files: databases `into` a tenant, or else everything.
    /// The schedules of such databases must have their owners in this cluster.
    ///
    /// # Errors
    /// `Damaged`; a name that is taken, or a cluster that is not empty; what the store or a node says.
    pub fn stage<'a>(
        job: &'a Job,
        backup: &'a Backup,
        mut excerpt: Excerpt,
        into: Option<TenantId>,
    ) -> BoxFuture<'a, Result<Self>> {
        Box::pin(async move {
            if has_own_schedules(&excerpt)
                && !job.cluster.enable_formats(Formats::RESTORED_SCHEDULES).await
            {
                return Err(Error::NotUpgraded);
            }
            let nodes = job.cluster.ready_nodes().await?;
            job.meta.refresh().await;
            let catalog = job.meta.catalog();
            let mut notices = excerpt.place(&catalog, &nodes)?;
            notices.extend(bases::check_stores(job, &mut excerpt).await?);
            let left_out = excerpt.drop_outer_references().into_iter();
            notices.extend(left_out.map(|name| format!("foreign key \"{name}\" is not restored")));
            // What the catalog would refuse at the end, it refuses before any file is read.
            let (tables, views, buckets) = Default::default();
            let mut bare = Box::new(Excerpt { tables, views, buckets, ..excerpt.clone() });
            // Like those of tables, the ids of jobs, former tables and domains' checks are not reserved yet.
            bare.schedules.retain(|one| one.job.is_none());
            for database in &mut bare.databases {
                *database.expired = Default::default();
                database.enums.clear();
            }
            catalog.with(&Command::Restore { into, excerpt: bare })?;
            check_size(&excerpt)?;
            let last_cut =
                backup.contents.last_cut.max(backup.list.log.map_or(0, |start| start.cut));
            let is_published = excerpt.tenants.iter().any(|one| !one.publications.is_empty());
            if into.is_none() && (last_cut > 0 || is_published) {
                skip_cuts(job, last_cut, backup.list.time_ns).await?;
            }
            let keeps_ids = into.is_none() && catalog.excerpt().last_table == 0;
            let ids = reserve(job, &mut excerpt, keeps_ids).await?;
            if let Some(ids) = &ids {
                excerpt.renumber(ids).map_err(|error| Error::damaged(&backup.list.name, error))?;
            }
            let command = Command::Restore { into, excerpt: Box::new(excerpt.clone()) };
            let ids = ids.map(with_state_rows);
            Self::stage_files(job, backup, &excerpt, ids.as_ref(), command, notices).await
        })
    }

    /// Stages everything under the ids of the backup, for the command that `load` makes of the placed rows.
    pub(crate) async fn stage_rows(
        job: &Job,
        backup: &Backup,
        mut rows: Vec<CatalogRow>,
        load: impl FnOnce(Vec<CatalogRow>) -> RoleCommand,
    ) -> Result<Self> {
        let (nodes, mut excerpt) = (job.cluster.ready_nodes().await?, backup.catalog().clone());
        let mut notices = excerpt.place(&job.meta.catalog(), &nodes)?;
        notices.extend(bases::check_stores(job, &mut excerpt).await?);
        check_size(&excerpt)?;
        // The ids of tables are the primary's, so only vnodes are reserved.
        excerpt.last_table = 0;
        reserve(job, &mut excerpt, true).await?;
        let databases: BTreeMap<_, _> = excerpt.databases.iter().map(|one| (one.id, one)).collect();
        for database in rows.iter_mut().filter_map(CatalogRow::database_mut) {
            *database = databases[&database.id].clone();
        }
        let buckets: BTreeMap<_, _> = excerpt.buckets.iter().map(|one| (one.id, one)).collect();
        for bucket in rows.iter_mut().filter_map(CatalogRow::bucket_mut) {
            let placed = buckets.get(&bucket.id).copied().cloned();
            *bucket = placed
                .ok_or_else(|| Error::damaged(&backup.list.name, "a bucket has no database"))?;
        }
        Self::stage_files(job, backup, &excerpt, None, Command::Role(load(rows)), notices).await
    }

    async fn stage_files(
        job: &Job,
        backup: &Backup,
        excerpt: &Excerpt,
        ids: Option<&TableIds>,
        command: Command,
        notices: Vec<String>,
    ) -> Result<Self> {
        let staging = job.cluster.begin_staging().await?;
        let fetched = Fetching::new(job, backup, &staging).fetch_all(excerpt, ids).await;
        let mut bases = Vec::new();
        let commands = fetched.map(|sent| {
            bases = sent;
            vec![command]
        });
        Ok(Self { bases, ..Self::of(staging, commands, notices).await? })
    }

    /// Returns the rows that the catalog will get; `None` for the restore of a table.
    pub fn excerpt_mut(&mut self) -> Option<&mut Excerpt> {
        self.commands.iter_mut().find_map(|command| match command {
            Command::Restore { excerpt, .. } => Some(&mut **excerpt),
            _ => None,
        })
    }

    /// Has the schedules that affect other systems start paused, because the original may still run.
    pub fn pause_outbound(&mut self, backup: &Backup) {
        if backup.catalog().schedules.iter().any(|one| one.definition.kind.reaches_out()) {
            let original = backup.list.original();
            self.push(Command::Ownership(OwnershipCommand::Derived { original, is_trial: true }));
        }
    }

    /// Adds a command to its commit.
    pub fn push(&mut self, command: Command) {
        self.commands.push(command);
    }

    /// Makes everything visible at once.
    ///
    /// # Errors
    /// `CommitUnknown` if the catalog does not answer. After any other error nothing was restored.
    pub async fn commit(mut self) -> Result<()> {
        self.commands.extend(self.bases.iter().map(|(vnode, base)| base.finish(*vnode)));
        let committed = self.staging.commit(std::mem::take(&mut self.commands)).await;
        self.end().await;
        Ok(committed?)
    }

    /// Returns the commands of its commit.
    pub fn commands(&self) -> &[Command] {
        &self.commands
    }

    /// Returns whether it is of a series table. Nothing is staged then, so any transaction can have
    /// the [commands](Self::commands) instead of [`Self::commit`].
    pub fn is_of_series(&self) -> bool {
        self.copying.is_some()
    }

    /// Removes what has not been committed, and waits for that.
    pub async fn end(self) {
        self.staging.end().await;
        if let Some(copying) = self.copying {
            copying.end().await;
        }
    }

    /// Cleans up before an error is reported.
    async fn of(
        staging: Staging,
        commands: Result<Vec<Command>>,
        notices: Vec<String>,
    ) -> Result<Self> {
        match commands {
            Ok(commands) => {
                Ok(Self { notices, staging, commands, bases: Vec::new(), copying: None })
            }
            Err(error) => {
                staging.end().await;
                Err(error)
            }
        }
    }
}

fn check_size(excerpt: &Excerpt) -> Result<()> {
    if serde_json::to_vec(excerpt).map_err(Error::internal)?.len() > CATALOG_BYTES_MAX {
        let message = "the definitions exceed 32 MiB: restore each database";
        return Err(Error::of_cluster(ErrorKind::LimitReached, message));
    }
    Ok(())
}

/// Returns whether the rows are of databases that bring schedules other than jobs, such as alerts.
fn has_own_schedules(excerpt: &Excerpt) -> bool {
    excerpt.tenants.is_empty() && excerpt.schedules.iter().any(|one| one.job.is_none())
}

/// Leaves out the cuts that an original may have made after one, and all its copies since a time.
/// Subscribers remember their LSNs.
pub async fn skip_cuts(job: &Job, last_cut: u64, since_ns: i64) -> Result<()> {
    if last_cut < SKIPPING_CUT_MAX {
        let age_ns = job.cluster.now_ns().saturating_sub(since_ns);
        let later = (age_ns / CUT_NS).clamp(0, LATER_CUTS_MAX).unsigned_abs();
        let skip = JournalCommand::SkipCuts(last_cut + later + CUTS_SKIPPED);
        job.meta.submit(&Command::Journal(skip)).await?;
    }
    Ok(())
}

/// Adds the ids under which files have the state rows of the tables.
fn with_state_rows(ids: TableIds) -> TableIds {
    ids.into_iter()
        .flat_map(|(old, new)| [(old, new), (old.state_rows(), new.state_rows())])
        .collect()
}

/// Gives the vnodes their ids, and returns those of the tables; `None` if they stay.
async fn reserve(job: &Job, excerpt: &mut Excerpt, keeps_ids: bool) -> Result<Option<TableIds>> {
    let old = excerpt.table_ids();
    let tables = if keeps_ids { excerpt.last_table } else { old.len() as u32 };
    let sets = excerpt.buckets.iter_mut().flat_map(|bucket| &mut bucket.replica_sets);
    let places: Vec<_> = sets.flat_map(|set| &mut set.vnodes).collect();
    let reserve = Command::ReserveForRestore { tables, vnodes: places.len() as u32 };
    let Reply::Reserved(table, vnode) = job.meta.submit(&reserve).await? else {
        return Err(Error::internal("ids were asked for"));
    };
    places.into_iter().for_each(|place| place.id.0 += vnode.0);
    let ids = old.into_iter().zip((table.0..).map(TableId)).collect();
    Ok((!keeps_ids || table != TableId(1)).then_some(ids))
}

impl<'a> Fetching<'a> {
    fn new(job: &'a Job, backup: &'a Backup, staging: &'a Staging) -> Self {
        Self { job, backup, staging, memory: Semaphore::new(CHUNKS_AT_ONCE) }
    }

    /// Returns the bases that were sent to cold stores, each with a vnode of its set.
    async fn fetch_all(
        &self,
        excerpt: &Excerpt,
        ids: Option<&TableIds>,
    ) -> Result<Vec<(VnodeId, SentBase)>> {
        let sets = || excerpt.buckets.iter().flat_map(|bucket| &bucket.replica_sets);
        let images = &self.backup.contents.sets;
        let bytes = bytes_of(sets().flat_map(|set| images[&set.id].chunks()));
        self.job.progress.begin("restoring files", bytes);
        let (bases, sets) = Box::pin(self.fetch_cold(excerpt, ids)).await?;
        let fetch = |set: ReplicaSet| async move { self.fetch(&images[&set.id], &set, ids).await };
        stream::iter(sets).map(fetch).buffer_unordered(SETS_AT_ONCE).try_collect::<()>().await?;
        Ok(bases)
    }

    /// Makes an image the vnodes of a replica set.
    async fn fetch(
        &self,
        image: &SetImage,
        set: &ReplicaSet,
        ids: Option<&TableIds>,
    ) -> Result<()> {
        if image.replay.is_empty() {
            self.fetch_files(image, set, ids).await
        } else {
            Box::pin(self.fetch_replayed(image, set, ids)).await
        }
    }

    async fn fetch_files(
        &self,
        image: &SetImage,
        set: &ReplicaSet,
        ids: Option<&TableIds>,
    ) -> Result<()> {
        if image.manifest.is_empty() {
            return Ok(());
        }
        let mut pieces = Vec::new();
        for file in &image.files {
            let mut offset = 0_u64;
            for chunk in &file.chunks {
                pieces.push((file.number, offset, *chunk));
                offset = offset.saturating_add(chunk.bytes);
            }
        }
        let fetch = |(file, offset, chunk): (u64, u64, Chunk)| async move {
            let _memory = self.memory.acquire().await.map_err(Error::internal)?;
            let bytes = chunk.read(&self.backup.store, &self.backup.list.name).await?;
            self.staging.write(set, file, offset, bytes).await?;
            self.job.progress.add(chunk.bytes);
            Ok::<_, Error>(())
        };
        stream::iter(pieces)
            .map(fetch)
            .buffer_unordered(CHUNKS_AT_ONCE)
            .try_collect::<()>()
            .await?;
        Ok(self.staging.finish(set, image.manifest(), ids).await?)
    }
}
