//! Brings a backup forward to a cut: its catalog at once, and its images when they are restored.
//!
//! Invariant: all records that are needed are read, checked and on this node's disk before anything
//! in the cluster changes.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use cluster::{Spool, SpooledQueue};
use futures::TryStreamExt;
use meta::{Catalog, Excerpt};
use model::BucketId;
use model::wire::Write;

use super::ranges::{RangeEnd, RestorePoint, RestoreRange, restore_ranges};
use super::{History, Log, LogStart, name_of};
use crate::contents::{Backup, SetImage};
use crate::error::{Error, Result};
use crate::list::{List, Scope};
use crate::{Job, Progress};

/// The most ranges that an error names.
const NAMED_RANGES_MAX: usize = 5;

/// How far a restore follows the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// To the last cut that is not after this time, nanoseconds.
    Time(i64),
    /// To this cut.
    Cut(u64),
    /// To its end.
    Latest,
}

/// A backup, and how far its log is followed.
#[derive(Debug)]
pub struct Recovery {
    /// Has the catalog at the target. Its images still lack their records.
    backup: Backup,
    log: Log,
    start: LogStart,
    pub(super) catalog: Catalog,
    pub(super) point: RestorePoint,
    pub(super) last_object: u64,
    /// For each bucket that lacks records, the last point at which it is whole.
    incomplete: BTreeMap<BucketId, RestorePoint>,
}

impl Target {
    fn is_before(self, point: RestorePoint) -> bool {
        match self {
            Self::Time(time_ns) => time_ns < point.time_ns,
            Self::Cut(cut) => cut < point.cut,
            Self::Latest => false,
        }
    }

    /// Returns whether a range has it.
    pub fn is_within(self, range: &RestoreRange) -> bool {
        match self {
            Self::Time(time_ns) => {
                (range.first().time_ns..=range.last().time_ns).contains(&time_ns)
            }
            Self::Cut(cut) => (range.first().cut..=range.last().cut).contains(&cut),
            Self::Latest => true,
        }
    }
}

impl Recovery {
    /// Chooses among ranges: those of this cluster's own log if they will do, and then the newest.
    ///
    /// # Errors
    /// `OutsideLog`; `LogDamaged`; as [`Backup::open`].
    pub async fn find(job: &Job, ranges: &[RestoreRange], target: Target) -> Result<Self> {
        let all = job.meta.readers().await?;
        let own: BTreeSet<_> =
            all.readers.iter().map(|one| History::of(all.history, &one.reader.name)).collect();
        let fitting = ranges.iter().filter(|range| target.is_within(range));
        let chosen = fitting.clone().max_by_key(|range| {
            let is_whole = target != Target::Latest || range.end != RangeEnd::Promotion;
            let is_own = is_whole && own.contains(&range.log.history);
            // The log of all databases has no cuts from the times in which any of them held it up.
            let is_finer = is_own && target != Target::Latest && *range.scope() != Scope::All;
            (is_own, is_finer, range.last().time_ns)
        });
        if let Some(range) = chosen.filter(|range| !own.contains(&range.log.history)) {
            range.check_has_no_rival(fitting)?;
        }
        let problem = match (chosen, target) {
            (Some(range), Target::Latest) if range.end == RangeEnd::Gap => {
                "the log ends before the latest changes, and no backup follows it yet"
            }
            (Some(range), _) => return Self::within(job, range, target).await,
            (None, Target::Cut(_)) => "the log does not have that cut",
            (None, _) => "the log does not have that time",
        };
        let named = ranges.iter().rev().take(NAMED_RANGES_MAX).rev();
        let named: Vec<_> =
            named.map(|range| format!("from {} to {}", range.first(), range.last())).collect();
        Err(Error::OutsideLog(format!("{problem}: it can restore {}", named.join(", and "))))
    }

    /// Returns the backup, to look objects up in. Only that of [`Self::load`] can be restored.
    pub fn backup(&self) -> &Backup {
        &self.backup
    }

    /// Fetches the records of the buckets in an excerpt, and returns a backup of just those.
    ///
    /// # Errors
    /// `LogDamaged`; `OutsideLog` for a database that was dropped before it was archived; a full disk.
    pub async fn load(mut self, job: &Job, wanted: &Excerpt) -> Result<Backup> {
        let ids: BTreeSet<BucketId> = wanted.buckets.iter().map(|bucket| bucket.id).collect();
        if let Some(whole) =
            ids.iter().filter_map(|id| self.incomplete.get(id)).min_by_key(|point| point.cut)
        {
            return Err(Error::OutsideLog(format!(
                "rows were dropped before they were archived: the log has them all up to {whole}"
            )));
        }
        let mut reached = RestorePoint { cut: self.start.cut, time_ns: self.start.time_ns };
        let spooled = self.spool(job, &ids, &mut reached).await;
        let mut blocks = spooled.map_err(|error| with_reach(error, &self.start, reached))?;
        let (contents, mut sets) = (&mut self.backup.contents, BTreeMap::new());
        let at_backup = Catalog::default().with_rows(&contents.log_rows);
        for bucket in &wanted.buckets {
            for (shard, set) in bucket.replica_sets.iter().enumerate() {
                let mut image = match contents.sets.remove(&set.id) {
                    Some(image) => {
                        let manifest = BASE64_STANDARD.encode(tskv::reopened(&image.manifest())?);
                        SetImage { manifest, ..image }
                    }
                    None if at_backup.bucket(bucket.id).is_none() => SetImage::default(),
                    None => {
                        return Err(Error::damaged(
                            &self.backup.list.name,
                            format!("it lacks replica set {}", set.id),
                        ));
                    }
                };
                image.replay = blocks.remove(&(bucket.id, shard)).unwrap_or_default();
                sets.insert(set.id, image);
            }
        }
        contents.catalog.buckets.retain(|bucket| ids.contains(&bucket.id));
        contents.sets = sets;
        Ok(self.backup)
    }

    pub(super) async fn within(job: &Job, range: &RestoreRange, target: Target) -> Result<Self> {
        let point_of = |start: &LogStart| RestorePoint { cut: start.cut, time_ns: start.time_ns };
        let earlier = range.backups.iter().rfind(|(start, _)| !target.is_before(point_of(start)));
        let (start, list) = earlier.unwrap_or(&range.backups[0]).clone();
        let backup = Backup::open(&range.log.store, list).await?;
        let mut recovery = Self {
            catalog: Catalog::default().with_rows(&backup.contents.log_rows),
            backup,
            log: range.log.clone(),
            start,
            point: point_of(&start),
            last_object: start.object,
            incomplete: BTreeMap::new(),
        };
        job.progress.begin("reading the log", 0);
        let read = recovery.read_catalog(range, target).await;
        read.map_err(|error| with_reach(error, &start, recovery.point))?;
        let mut excerpt = recovery.catalog.excerpt();
        // The log of one database has no users.
        for (id, name) in &recovery.backup.contents.catalog.role_names {
            excerpt.role_names.entry(*id).or_insert_with(|| name.clone());
        }
        // The replica sets of a restore refuse no times, and no writer has an older catalog.
        excerpt.buckets.iter_mut().for_each(|bucket| bucket.ending = None);
        excerpt.check().map_err(|error| Error::LogDamaged(error.to_string()))?;
        (recovery.backup.contents.catalog, recovery.backup.point) = (excerpt, Some(recovery.point));
        Ok(recovery)
    }

    /// Cuts from before the backup's moment are applied too: each row ends with its last state.
    async fn read_catalog(&mut self, range: &RestoreRange, target: Target) -> Result<()> {
        let mut objects =
            range.log.read_span(self.start.reader, self.start.object + 1..=range.last.number);
        while let Some(object) = objects.try_next().await? {
            for cut in &object.cuts {
                let point = RestorePoint { cut: cut.number, time_ns: cut.time_ns };
                if cut.number > self.start.cut && target.is_before(point) {
                    return Ok(());
                }
                for bucket in &cut.incomplete {
                    self.incomplete.entry(*bucket).or_insert(self.point);
                }
                if !cut.rows.is_empty() {
                    self.catalog = self.catalog.with_rows(&cut.rows);
                }
                if cut.number > self.start.cut {
                    self.point = point;
                }
                self.last_object = object.number;
            }
            self.last_object = object.number;
            // The next object may be damaged, and is not needed.
            let beyond = RestorePoint {
                cut: object.last_cut.saturating_add(1),
                time_ns: object.until_ns.saturating_add(1),
            };
            if object.last_cut >= self.start.cut && target.is_before(beyond) {
                break;
            }
        }
        Ok(())
    }

    /// Queues the blocks of each shard, each after the count of its records that are replayed.
    async fn spool(
        &self,
        job: &Job,
        wanted: &BTreeSet<BucketId>,
        reached: &mut RestorePoint,
    ) -> Result<BTreeMap<(BucketId, usize), SpooledQueue>> {
        let (mut spool, mut found) = (Spool::new(&job.cluster).await?, BTreeMap::new());
        let mut objects =
            self.log.read_span(self.start.reader, self.start.object + 1..=self.last_object);
        while let Some(object) = objects.try_next().await? {
            for piece in &object.pieces {
                if !piece.blocks.iter().any(|block| wanted.contains(&block.bucket)) {
                    continue;
                }
                for (block, bytes) in
                    piece.blocks.iter().zip(self.log.read_blocks(&object, piece).await?)
                {
                    let cuts = block.cuts.iter().filter(|(cut, _)| *cut <= self.point.cut);
                    let records = cuts.fold(0_usize, |sum, (_, count)| sum.saturating_add(*count));
                    job.progress.add(bytes.len() as u64);
                    if records > 0 && wanted.contains(&block.bucket) {
                        let mut entry = Vec::new();
                        entry.put_varint(records as u64);
                        entry.put_bytes(&bytes);
                        spool
                            .push(found.entry((block.bucket, block.shard)).or_default(), entry)
                            .await?;
                    }
                }
            }
            *reached = RestorePoint { cut: object.last_cut, time_ns: object.until_ns };
        }
        Ok(found)
    }
}

/// Adds to damage what can still be restored.
fn with_reach(error: Error, start: &LogStart, reached: RestorePoint) -> Error {
    match error {
        Error::LogDamaged(what) if reached.cut > start.cut => {
            Error::LogDamaged(format!("{what}: the log is whole up to {reached}"))
        }
        error => error,
    }
}

/// Reads and checks the log from a backup to the end of its span.
pub(crate) async fn verify(backup: &Backup, progress: &Progress) -> Result<()> {
    let Some(start) = backup.list.log else { return Ok(()) };
    let log = Log::new(&backup.store, start.history);
    let is_own = |list: &List| list.name == backup.list.name;
    let Some(range) = restore_ranges(&backup.store, &is_own).await?.pop() else {
        // The archive has not reached the backup's first cut, unless the log is gone.
        let is_there =
            log.last(start.object).await?.is_some_and(|last| last.number >= start.object);
        return if is_there {
            Ok(())
        } else {
            Err(log.damaged(&name_of(start.object), "is missing"))
        };
    };
    progress.begin("verifying the log", 0);
    let mut objects = log.read_span(start.reader, start.object + 1..=range.last.number);
    while let Some(object) = objects.try_next().await? {
        for piece in &object.pieces {
            let blocks = log.read_blocks(&object, piece).await?;
            progress.add(blocks.iter().map(|block| block.len() as u64).sum());
        }
    }
    Ok(())
}
