//! One budget of memory, and who gets which share of it: rows that are not in files yet, queries, bodies of
//! requests, the cache of series. What has used up its share waits, spills or is refused; nothing takes
//! from another.
//!
//! Beside the budget lies what does not grow with load: the program, the catalog, footers of files, and the
//! unit that each compaction or scan works on. The ceiling leaves room for that. Statements that take the
//! process beyond it are stopped.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use cluster::OpenLimits;
use heap::Ceiling;
use rustix::process::{Resource, getrlimit};

use crate::config::{Config, PIPED_SETTINGS};

/// Where the allocator reads its options from, before the program begins.
const ALLOCATOR_OPTIONS: &str = "_RJEM_MALLOC_CONF";
/// Few arenas, so that threads reuse what others have freed. Large pieces share one. Free pages go back soon.
const FRUGAL: &str = "narenas:4,dirty_decay_ms:200,muzzy_decay_ms:0,oversize_threshold:1048576";
/// The least that a node works with.
const BYTES_MIN: u64 = 128 << 20;
/// Where nothing can be found out.
const BYTES_UNKNOWN: u64 = 4 << 30;
/// More than this many rows in memory make nothing faster.
const MEMCACHE_BYTES_MAX: u64 = 1 << 30;
const FLUSH_BYTES_MAX: u64 = 64 << 20;
const BODIES_BYTES_MAX: u64 = 512 << 20;
const PLAN_CACHE_BYTES_MAX: u64 = 64 << 20;
/// The least room between the budget and the ceiling.
const HEADROOM_BYTES_MIN: usize = 64 << 20;
const SERIES_CACHE_BYTES_MAX: u64 = 128 << 20;
/// More descriptors make nothing faster.
const VNODE_FILES_MAX: u64 = 16_384;

/// Who may take how many bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shares {
    /// The whole budget.
    pub(crate) whole: usize,
    /// Rows not in files yet, over all vnodes.
    pub(crate) memcache: usize,
    /// Rows of one vnode from which on it is flushed.
    pub(crate) flush: usize,
    /// Queries, together.
    pub(crate) queries: usize,
    /// Bodies of requests over HTTP.
    pub(crate) bodies: usize,
    /// The ids of series met lately.
    pub(crate) series_cache: usize,
    /// Rows of files, decoded.
    pub(crate) decoded_cache: usize,
    /// Columns of ordinary tables, decoded.
    pub(crate) column_cache: usize,
    /// Compiled expressions of writes.
    pub(crate) formulas: usize,
    /// Plans of queries.
    pub(crate) plan_cache: usize,
    /// Rows of `pg_catalog`.
    pub(crate) system_tables: usize,
}

impl Shares {
    fn sum(&self) -> usize {
        let Self { memcache, queries, bodies, formulas, plan_cache, .. } = *self;
        let caches = [self.series_cache, self.decoded_cache, self.column_cache, self.system_tables];
        let others = [memcache, queries, bodies, formulas, plan_cache];
        others.into_iter().chain(caches).fold(0, usize::saturating_add)
    }
}

/// Returns the shares that the settings give, and for what they leave open those of the whole.
///
/// # Errors
/// A budget that is too small, shares that do not fit together.
pub(crate) fn shares(config: &Config) -> Result<Shares, String> {
    let whole = match config.memory.bytes {
        0 => (available(Path::new("/")) / 2).max(BYTES_MIN),
        bytes => bytes,
    };
    if whole < BYTES_MIN {
        return Err(format!("memory.bytes must be at least {BYTES_MIN}"));
    }
    let percent = |share: u64| whole / 100 * share;
    let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
    let or = |set: usize, share: u64| if set == 0 { size(share) } else { set };
    // It grows to hold a flush, up to the share that version 0.3.0 gave it.
    let share = (config.storage.flush_bytes as u64).clamp(percent(17), percent(20));
    let memcache = or(config.storage.memcache_bytes, share.min(MEMCACHE_BYTES_MAX));
    let flush = or(config.storage.flush_bytes, (memcache as u64 / 4).clamp(1, FLUSH_BYTES_MAX));
    if flush > memcache {
        return Err("storage.flush_bytes is above storage.memcache_bytes".to_owned());
    }
    Ok(Shares {
        whole: size(whole),
        memcache,
        flush,
        queries: or(config.query.memory_bytes, percent(50)),
        bodies: size(percent(20).min(BODIES_BYTES_MAX)),
        series_cache: size(percent(5).min(SERIES_CACHE_BYTES_MAX)),
        decoded_cache: or(config.storage.decoded_cache_bytes, percent(3)),
        column_cache: or(config.query.column_cache_bytes, percent(3) / 2),
        formulas: size(percent(1) / 2),
        plan_cache: size(percent(1).min(PLAN_CACHE_BYTES_MAX)),
        system_tables: size(percent(2)),
    })
}

/// Gives the allocator its ceiling: an eighth above the budget, or above the shares if settings have raised those.
pub(crate) fn set_ceiling(config: &Config, shares: &Shares) {
    let budget = shares.whole.max(shares.sum());
    heap::set_ceiling(Ceiling {
        bytes: budget.saturating_add((budget / 8).max(HEADROOM_BYTES_MIN)),
        overflow_dir: spill_dir(config),
        overflow_bytes_max: usize::try_from(config.query.spill_bytes).unwrap_or(usize::MAX),
    });
}

/// Returns the limits on open vnodes. They borrow memory that the shares leave unused, and the
/// watchdog asks for it back. The ceiling must be set.
pub(crate) fn open_limits(shares: &Shares) -> OpenLimits {
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    OpenLimits {
        vnode_bytes: heap::ceiling_bytes() / 16,
        footer_bytes: shares.whole / 10,
        files_count: (files / 4).min(VNODE_FILES_MAX) as usize,
    }
}

/// Returns the directory of what does not fit into memory.
pub(crate) fn spill_dir(config: &Config) -> PathBuf {
    config.data_dir.join("spill")
}

/// Returns whether a control group limits the memory of the process, as in most containers.
pub(crate) fn is_limited_by_group() -> bool {
    group_limit(Path::new("/")).is_some()
}

/// Begins the program anew with an allocator that keeps little of what was freed. Otherwise it keeps that for ten
/// seconds, which is faster, and the process may exceed its budget meanwhile.
pub(crate) fn bound_allocator(config: &Config) {
    if std::env::var_os(ALLOCATOR_OPTIONS).is_some() {
        return;
    }
    let Ok(program) = std::env::current_exe() else { return };
    let mut anew = Command::new(program);
    anew.envs(config.piped_text.iter().map(|text| (PIPED_SETTINGS, text)));
    let failed = anew.args(std::env::args_os().skip(1)).env(ALLOCATOR_OPTIONS, FRUGAL).exec();
    // It runs as it is: larger, but right.
    tracing::warn!(%failed, "memory is not given back");
}

/// Returns the memory that the process may have: that of the machine, or less where a control group or a
/// limit of resources says so. `root` is `/`, elsewhere in tests.
fn available(root: &Path) -> u64 {
    let read = |path: &str| fs::read_to_string(root.join(path)).unwrap_or_default();
    let limits = read("proc/self/limits");
    let soft_limit = |name: &str| {
        let line = limits.lines().find_map(|line| line.strip_prefix(name))?;
        line.split_whitespace().next()?.parse::<u64>().ok()
    };
    let (data, addresses) = (soft_limit("Max data size"), soft_limit("Max address space"));
    let all = [machine_bytes(root), group_limit(root), data, addresses];
    all.into_iter().flatten().min().unwrap_or(BYTES_UNKNOWN)
}

fn machine_bytes(root: &Path) -> Option<u64> {
    fs::read_to_string(root.join("proc/meminfo")).ok()?.lines().find_map(|line| {
        let kib = line.strip_prefix("MemTotal:")?.trim().strip_suffix(" kB")?;
        kib.trim().parse::<u64>().ok()?.checked_mul(1_024)
    })
}

/// Returns the lowest limit of the process's control groups, if it is below the machine's memory.
/// The first version of control groups writes "no limit" as a huge number.
fn group_limit(root: &Path) -> Option<u64> {
    let read = |path: PathBuf| fs::read_to_string(root.join(path)).ok();
    let files = groups(&read("proc/self/cgroup".into())?);
    let least =
        files.into_iter().filter_map(|file| read(file)?.trim().parse::<u64>().ok()).min()?;
    machine_bytes(root).is_none_or(|machine| least < machine).then_some(least)
}

/// Returns the files that hold the limits of the control groups a process is in: its own and those above.
/// A line is `0::/path`, or of the first version `n:memory:/path`.
fn groups(lines: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for line in lines.lines() {
        let mut parts = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(group)) = (parts.next(), parts.next()) else { continue };
        let (folder, names): (_, &[&str]) = match controllers {
            // Above `memory.high`, which is systemd's `MemoryHigh`, a process is throttled.
            "" => ("sys/fs/cgroup", &["memory.max", "memory.high"]),
            named if named.split(',').any(|one| one == "memory") => {
                ("sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
            }
            _ => continue,
        };
        let own = Path::new(group.trim_start_matches('/'));
        for above in own.ancestors() {
            files.extend(names.iter().map(|name| Path::new(folder).join(above).join(name)));
        }
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[allow(clippy::disallowed_methods, reason = "files of a test")]
    fn the_least_of_all_limits_holds() {
        let root = tempfile::tempdir().unwrap();
        let put = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        assert_eq!(available(root.path()), BYTES_UNKNOWN);
        put("proc/meminfo", "MemTotal:       24576000 kB\nMemFree: 1 kB\n");
        assert_eq!(available(root.path()), 24_576_000 * 1_024);
        put("proc/self/limits", "Limit  Soft  Hard\nMax data size  unlimited  unlimited  bytes\n");
        put("proc/self/cgroup", "0::/system.slice/db.service\n");
        put("sys/fs/cgroup/system.slice/db.service/memory.max", "max\n");
        put("sys/fs/cgroup/system.slice/memory.max", "1073741824\n");
        assert_eq!(available(root.path()), 1 << 30);
        put("sys/fs/cgroup/system.slice/db.service/memory.high", "805306368\n");
        assert_eq!(available(root.path()), 768 << 20);
        put("proc/self/limits", "Max address space  536870912  unlimited  bytes\n");
        assert_eq!(available(root.path()), 512 << 20);
        put("proc/self/limits", "");
        put("proc/self/cgroup", "9:cpu:/a\n4:memory:/a\n");
        put("sys/fs/cgroup/memory/a/memory.limit_in_bytes", "2147483648\n");
        assert_eq!(available(root.path()), 2 << 30);
        assert_eq!(group_limit(root.path()), Some(2 << 30));
        put("sys/fs/cgroup/memory/a/memory.limit_in_bytes", "9223372036854771712\n");
        assert_eq!(group_limit(root.path()), None);
    }

    #[test]
    fn shares_are_those_of_the_whole_unless_they_are_set() {
        let mut config = crate::config::load(&crate::config::Flags::default()).unwrap();
        config.memory.bytes = 1_000 << 20;
        let found = shares(&config).unwrap();
        assert_eq!(found.queries, 500 << 20);
        assert_eq!(found.memcache, 170 << 20);
        assert_eq!(found.flush, (170 << 20) / 4);
        assert!(found.sum() <= 1_000 << 20);
        config.query.memory_bytes = 7;
        assert_eq!(shares(&config).unwrap().queries, 7);
        config.storage.flush_bytes = 190 << 20;
        assert_eq!(shares(&config).unwrap().memcache, 190 << 20);
        config.storage.flush_bytes = 201 << 20;
        assert!(shares(&config).is_err());
        config.memory.bytes = 1;
        assert!(shares(&config).is_err());
    }
}
