//! What a node does by itself: flush, close what is idle, drop what expired, remove what was dropped.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use model::DatabaseId;
use replication::Purge;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use crate::Cluster;
use crate::change_log::{self, retention};
use crate::error::Result;
use crate::maintenance::agenda::Agenda;
use crate::maintenance::auto_shards::FullBuckets;
use crate::maintenance::deadlines::Deadlines;
use crate::maintenance::reclaim::GarbageSurveys;
use crate::maintenance::{compaction, deferred_sync, flushes, removal, size_limit};
use crate::replicas::eviction;
use crate::replicas::members::Seen;
use crate::replicas::repair::Comparisons;
use crate::transaction::view_stores;

/// How often upkeep looks around by itself.
const ROUND: Duration = Duration::from_secs(1);
/// Rounds between two looks for replica sets whose lead may go back.
const BALANCE_ROUNDS: u32 = 3;
/// Rounds between two looks for expired buckets, and for those that soon end.
const EXPIRY_ROUNDS: u32 = 60;

/// Wakes upkeep, and writers that wait for it.
#[derive(Debug, Default)]
pub(crate) struct Signals {
    pub(super) wanted: Notify,
    pub(super) done: Notify,
    pub(super) files_added: Notify,
    is_stopping: AtomicBool,
}

/// What this node holds of a database, for people.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LocalSize {
    /// Vnodes open now.
    pub vnodes: usize,
    /// Bytes of their files.
    pub file_bytes: u64,
    /// Bytes of their rows in memory.
    pub memcache_bytes: usize,
}

/// What asks other nodes, beside the rounds, for they may not answer: one chore does not hold up another, and each
/// is done once at a time.
#[derive(Default)]
struct Chores {
    running: HashMap<&'static str, JoinHandle<()>>,
    seen: Arc<tokio::sync::Mutex<Seen>>,
    surveys: Arc<tokio::sync::Mutex<GarbageSurveys>>,
    full_buckets: Arc<tokio::sync::Mutex<FullBuckets>>,
    deadlines: Arc<tokio::sync::Mutex<Deadlines>>,
    downsampling: Arc<tokio::sync::Mutex<Agenda<DatabaseId, ()>>>,
    comparisons: Arc<tokio::sync::Mutex<Comparisons>>,
}

impl Chores {
    /// Begins those that are due.
    fn begin(&mut self, cluster: &Arc<Cluster>, rounds: u32) {
        self.begin_one("sleep", cluster, |node| async move { node.close_idle().await });
        if !cluster.signals.is_stopping() {
            self.begin_one("life", cluster, |node| async move { node.give_sign_of_life().await });
        }
        self.begin_one("members", cluster, |node| async move { node.keep_members().await });
        self.begin_one("deliver", cluster, |node| async move { node.deliver().await });
        self.begin_one("resolve", cluster, |node| async move { node.resolve_overdue().await });
        self.begin_one("finish", cluster, |node| async move { node.finish_abandoned().await });
        self.begin_one("restore", cluster, |node| async move {
            node.end_abandoned_restores().await;
        });
        self.begin_followers(cluster);
        if rounds.is_multiple_of(BALANCE_ROUNDS) {
            self.begin_one("balance", cluster, |node| async move { node.balance_leaders().await });
        }
        if rounds >= EXPIRY_ROUNDS {
            let deadlines = Arc::clone(&self.deadlines);
            self.begin_one("expire", cluster, |node| async move {
                deadlines.lock().await.run(&node).await;
                size_limit::request_rounds_in_use(&node);
            });
            let agenda = Arc::clone(&self.downsampling);
            self.begin_one("thin", cluster, |node| async move {
                node.thin_vnodes(&mut *agenda.lock().await).await;
            });
        }
    }

    /// Begins those that follow each change of the catalog. None walks the open vnodes.
    fn begin_followers(&mut self, cluster: &Arc<Cluster>) {
        if cluster.catalog().jobs().next().is_some() {
            self.begin_one("jobs", cluster, |node| async move {
                node.undo_jobs_of_earlier_starts().await;
            });
        }
        if cluster.catalog().has_readers() {
            self.begin_one("cuts", cluster, change_log::rounds::run);
        }
        if cluster.catalog().log_epoch() > 0 {
            self.begin_one("records", cluster, retention::run);
        }
    }

    /// Begins those that are too costly for each change of the catalog.
    fn begin_surveys(&mut self, cluster: &Arc<Cluster>) {
        let seen = Arc::clone(&self.seen);
        self.begin_one("replace", cluster, |node| async move {
            node.replace_vnodes(&mut *seen.lock().await).await;
        });
        let full = Arc::clone(&self.full_buckets);
        self.begin_one("shards", cluster, |node| async move {
            if !node.catalog().is_read_only() {
                full.lock().await.grow_shards(&node).await;
            }
        });
        let surveys = Arc::clone(&self.surveys);
        self.begin_one(
            "reclaim",
            cluster,
            |node| async move { surveys.lock().await.run(&node).await },
        );
        self.begin_one("view stores", cluster, view_stores::remove_unused);
        let comparisons = Arc::clone(&self.comparisons);
        self.begin_one("compare", cluster, |node| async move {
            comparisons.lock().await.run(&node).await;
        });
    }

    fn begin_compactions(&mut self, cluster: &Arc<Cluster>) {
        self.begin_one("compact", cluster, compaction::compact_due);
        self.begin_one("pass", cluster, compaction::pass_long_rewrite);
    }

    /// Begins one, unless it is still being done.
    fn begin_one<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        name: &'static str,
        cluster: &Arc<Cluster>,
        work: impl FnOnce(Arc<Cluster>) -> F,
    ) {
        if self.running.get(name).is_none_or(JoinHandle::is_finished) {
            self.running.insert(name, tokio::spawn(work(Arc::clone(cluster))));
        }
    }

    /// Waits until all have ended.
    async fn join(self) {
        for (name, running) in self.running {
            if running.await.is_err_and(|error| error.is_panic()) {
                tracing::error!(chore = name, "a chore of upkeep panicked");
            }
        }
    }
}

impl Signals {
    /// Ends the node's heartbeats, and makes it refuse leads.
    pub(crate) fn begin_stopping(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    pub(crate) fn flush_wanted(&self) {
        self.wanted.notify_one();
    }

    /// Returns what completes after the next flush; take it before looking at the memory.
    pub(crate) fn flushed(&self) -> Notified<'_> {
        self.done.notified()
    }
}

/// Runs until told to stop. This loop only starts tasks, so that no work delays another.
pub(crate) async fn run(cluster: Arc<Cluster>, mut stop: oneshot::Receiver<()>) {
    let mut catalogs = cluster.meta.watch();
    let mut known = cluster.meta.catalog();
    let mut round = tokio::time::interval(ROUND);
    let (mut rounds, mut tidied_version) = (0_u32, known.version());
    // The tasks that change files are awaited at the end, and the other chores are aborted.
    let (mut chores, mut writers) = (Chores::default(), Chores::default());
    let (stop_writers, stopped) = watch::channel(());
    loop {
        writers.begin_one("flush", &cluster, |node| flushes::run(node, stopped.clone()));
        writers.begin_one("remove", &cluster, |node| {
            removal::run(node, Arc::clone(&known), stopped.clone())
        });
        chores.begin_one("evict", &cluster, eviction::run);
        chores.begin_one("size", &cluster, size_limit::run);
        tokio::select! {
            _ = &mut stop => break,
            _ = round.tick() => {
                rounds += 1;
                cluster.signals.flush_wanted();
                chores.begin_surveys(&cluster);
            }
            () = cluster.signals.files_added.notified() => {
                writers.begin_compactions(&cluster);
                continue;
            }
            changed = catalogs.changed() => {
                if changed.is_err() {
                    break;
                }
                let fresh = Arc::clone(&catalogs.borrow_and_update());
                // A copy that has ended makes room for the next.
                let moves_vnodes =
                    !known.buckets_changed_in(&fresh).is_empty() || known.nodes().ne(fresh.nodes());
                known = fresh;
                if !moves_vnodes {
                    chores.begin_followers(&cluster);
                    continue;
                }
                chores.begin_surveys(&cluster);
            }
        }
        cluster.held.expire();
        cluster.versions.expire(Some(tokio::time::Instant::now()));
        if deferred_sync::is_due(&cluster) {
            writers.begin_one("sync", &cluster, deferred_sync::run);
        }
        writers.begin_compactions(&cluster);
        chores.begin(&cluster, rounds);
        if rounds >= EXPIRY_ROUNDS {
            rounds = 0;
            if std::mem::replace(&mut tidied_version, known.version()) != known.version() {
                cluster.activity.forget_dropped(&known);
            }
        }
    }
    drop(stop_writers);
    chores.running.values().for_each(JoinHandle::abort);
    chores.join().await;
    writers.join().await;
}

impl Cluster {
    /// Returns what the open vnodes of this node hold.
    pub fn local_size(&self) -> BoxFuture<'_, LocalSize> {
        Box::pin(async move {
            let mut total = LocalSize::default();
            for (_, hosted) in self.vnodes.open_now() {
                let size = hosted.replica.vnode.size();
                total.vnodes += 1;
                total.file_bytes += size.file_bytes;
                total.memcache_bytes += size.memcache_bytes;
            }
            total
        })
    }

    /// Writes all rows in memory to files.
    ///
    /// # Errors
    /// A vnode that cannot be flushed.
    pub fn flush_all(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            for (_, hosted) in self.vnodes.open_now() {
                self.check_room_to_flush(
                    hosted.replica.vnode.id(),
                    hosted.replica.vnode.memcache_bytes(),
                )?;
                hosted.group.snapshot(Purge::Covered).await?;
            }
            Ok(())
        })
    }
}
