//! Recovery from a lost majority: the replicas of one stopped node become the only voters.
//!
//! Each replica keeps its whole log, but the logs may end at different moments. So the plan compares
//! the two-phase commits in them. One that any log shows as committed is completed wherever it is
//! prepared, and is reported if a part of it has not arrived.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use meta::SurvivingCatalog;
use model::{DatabaseId, ReplicaSetId, TimeRange, TransactionId, VnodeId};
use tskv::disk::Disk;
use tskv::inspect::CommandSummary;

use crate::error::{Error, Result};
use crate::maintenance::stopped_log::StoppedLog;

/// So many of the newest commits get a record even if no log has an open `prepare` of them, because
/// a flush moves that from the log into a file.
const RECENT_COMMITS: usize = 1_024;

/// The outcome that a recovery would have.
#[derive(Debug)]
pub struct RecoveryPlan {
    /// All replica sets of the cluster.
    pub sets: Vec<RecoveredSet>,
    /// The transactions that were committing.
    pub transactions: Vec<InterruptedCommit>,
    catalog: SurvivingCatalog,
    log: StoppedLog,
    committed: Vec<TransactionId>,
}

/// The survivor's part of a replica set.
#[derive(Debug)]
pub struct RecoveredSet {
    /// The replica set.
    pub id: ReplicaSetId,
    /// Its database.
    pub database: DatabaseId,
    /// The times of its bucket; `None` for ordinary tables.
    pub times: Option<TimeRange>,
    /// The survivor's vnode, if it has one.
    pub vnode: Option<VnodeId>,
    /// Whether that vnode was still being filled.
    pub is_partial: bool,
    /// The time of its last write, or else of its last flush. Later writes may be missing.
    pub last_write_ns: Option<i64>,
    /// Its log has all writes from this time on. Earlier ones are in files.
    logged_since_ns: i64,
}

/// A two-phase commit that some replica of the survivor has not finished.
#[derive(Debug)]
pub struct InterruptedCommit {
    /// When it began.
    pub time_ns: i64,
    /// The replica sets whose logs have it.
    pub sets: BTreeSet<ReplicaSetId>,
    /// What the recovery makes of it.
    pub fate: CommitFate,
}

/// The outcome of an interrupted commit.
#[derive(Debug, PartialEq, Eq)]
pub enum CommitFate {
    /// Nothing shows that it committed.
    RolledBack,
    /// All its parts are there.
    Completed,
    /// It committed, but its parts in these sets are lost.
    Incomplete(Vec<ReplicaSetId>),
    /// It committed, but the catalog has missed that, and with it the list of its parts and its DDL.
    Unlisted,
}

/// The steps of one transaction in the survivor's logs.
#[derive(Debug, Default)]
struct CommitTrace {
    first_time_ns: i64,
    prepared: BTreeSet<ReplicaSetId>,
    resolved: BTreeSet<ReplicaSetId>,
    is_committed: bool,
}

impl RecoveryPlan {
    /// Reads the logs of a stopped node. It changes nothing.
    ///
    /// # Errors
    /// A log that is missing or damaged.
    pub fn new(disk: Arc<dyn Disk>, data_dir: &Path, catalog: SurvivingCatalog) -> Result<Self> {
        let log = StoppedLog::read(disk, data_dir)?
            .filter(|log| log.damages().is_empty() && log.lost().0.is_empty());
        let message = "the write-ahead log is missing or damaged: run \"cnosdb repair\" first";
        let log = log.ok_or_else(|| Error::of_kind(model::ErrorKind::Corrupt, message))?;
        let (mut sets, mut traces) = (BTreeMap::new(), BTreeMap::new());
        for (bucket, set) in catalog.catalog().replica_sets() {
            let own = set.vnodes.iter().find(|place| place.node == catalog.old_node());
            let commands = own.map(|own| log.commands(own.id)).transpose()?.unwrap_or_default();
            commands.iter().for_each(|command| trace(&mut traces, set.id, command));
            let flushed_ns = own.and_then(|own| log.flushed_ns(own.id));
            let write_times = || commands.iter().map(|command| command.time_ns);
            let recovered = RecoveredSet {
                id: set.id,
                database: bucket.database,
                times: (!bucket.holds_tables()).then_some(bucket.times),
                vnode: own.map(|own| own.id),
                is_partial: own.is_some_and(|own| !own.state.counts()),
                last_write_ns: write_times().max().or(flushed_ns),
                logged_since_ns: flushed_ns
                    .map_or(i64::MIN, |flushed| write_times().fold(flushed, i64::min)),
            };
            sets.insert(set.id, recovered);
        }
        let mut traces: Vec<_> = traces.into_iter().collect();
        traces.sort_by_key(|(_, trace)| std::cmp::Reverse(trace.first_time_ns));
        let (mut transactions, mut committed) = (Vec::new(), Vec::new());
        for (id, trace) in traces {
            if trace.is_committed && (trace.is_open() || committed.len() < RECENT_COMMITS) {
                committed.push(id);
            }
            if let Some(fate) = trace.fate(id, &catalog, &sets) {
                transactions.push(InterruptedCommit {
                    time_ns: trace.first_time_ns,
                    sets: &trace.prepared | &trace.resolved,
                    fate,
                });
            }
        }
        Ok(Self { sets: sets.into_values().collect(), transactions, catalog, log, committed })
    }

    /// Changes the logs, and then the catalog. If it is interrupted, it can be planned and run again.
    ///
    /// # Errors
    /// What the disk says.
    pub async fn run(self) -> Result<()> {
        let vnodes: Vec<VnodeId> = self.sets.iter().filter_map(|set| set.vnode).collect();
        self.log.force_sole_voters(&vnodes, self.catalog.new_node()).await?;
        Ok(self.catalog.write(&self.committed)?)
    }
}

fn trace(
    traces: &mut BTreeMap<TransactionId, CommitTrace>,
    set: ReplicaSetId,
    command: &CommandSummary,
) {
    let prepared = command.prepare.filter(|part| part.is_last).map(|part| part.transaction);
    let Some(id) = prepared.or(command.resolve.map(|resolve| resolve.transaction)) else { return };
    let trace = traces
        .entry(id)
        .or_insert_with(|| CommitTrace { first_time_ns: i64::MAX, ..CommitTrace::default() });
    trace.first_time_ns = trace.first_time_ns.min(command.time_ns);
    trace.prepared.extend(prepared.map(|_| set));
    trace.resolved.extend(command.resolve.map(|_| set));
    trace.is_committed |= command.resolve.is_some_and(|resolve| resolve.is_committed);
}

impl CommitTrace {
    fn is_open(&self) -> bool {
        !self.prepared.is_subset(&self.resolved)
    }

    /// Returns `None` if the transaction has ended in all replicas of the survivor.
    fn fate(
        &self,
        id: TransactionId,
        catalog: &SurvivingCatalog,
        sets: &BTreeMap<ReplicaSetId, RecoveredSet>,
    ) -> Option<CommitFate> {
        match catalog.is_committed(id) {
            None if self.is_committed => return Some(CommitFate::Unlisted),
            None | Some(false) if !self.is_committed => {
                return self.is_open().then_some(CommitFate::RolledBack);
            }
            _ => {}
        }
        // A set without a copy is reported as a whole, and a log that begins later proves nothing.
        let lacks_part = |set: &&RecoveredSet| {
            set.vnode.is_some()
                && set.logged_since_ns < self.first_time_ns
                && !self.prepared.contains(&set.id)
                && !self.resolved.contains(&set.id)
        };
        let participants = catalog.participants(id).iter().filter_map(|set| sets.get(set));
        let lacking: Vec<_> = participants.filter(lacks_part).map(|set| set.id).collect();
        match lacking.is_empty() {
            true => self.is_open().then_some(CommitFate::Completed),
            false => Some(CommitFate::Incomplete(lacking)),
        }
    }
}
