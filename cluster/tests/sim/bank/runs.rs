//! Runs whole nodes so that a seed decides everything.
//!
//! Two things would not repeat otherwise. Blocking work would race with the tasks, so the two take
//! turns. And tokio seeds `select!` from a counter of the process, so each cluster gets a process.

use std::ops::Range;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::runtime::Builder;
use tokio::time::timeout;

/// The simulated time after which a run hangs. The longest pauses for 250 s, and may wait for 24 stalls of 6 s.
const RUN_TIME_MAX: Duration = Duration::from_secs(600);
/// Gives a child process its seeds, as `first..end`.
const CHILD_SEEDS: &str = "CNOSDB_SIM_CHILD_SEEDS";
/// Begins the line in which a child says how much it has done.
const DONE: &str = "operations: ";
/// As much as the server gives its threads, for planning without optimizations.
const STACK_BYTES: usize = 256 << 20;

/// Which thread runs.
#[derive(Clone, Copy, Default, PartialEq)]
enum Turn {
    #[default]
    Tasks,
    /// The tasks run, and blocking work waits until they are all idle.
    Queued,
    Blocking,
    /// The runtime shuts down, and waits for its blocking thread.
    Over,
}

#[derive(Default)]
struct Turns {
    turn: Mutex<Turn>,
    changed: Condvar,
}

/// Frees the blocking thread, also after a panic.
struct EndOfTurns(Arc<Turns>);

impl Drop for EndOfTurns {
    fn drop(&mut self) {
        *self.0.turn.lock() = Turn::Over;
        self.0.changed.notify_all();
    }
}

impl Turns {
    fn pass(&self, from: Turn, to: Turn) {
        let mut turn = self.turn.lock();
        if *turn == from {
            *turn = to;
            self.changed.notify_all();
        }
    }

    fn wait_while(&self, other: Turn) {
        self.changed.wait_while(&mut self.turn.lock(), |turn| *turn == other);
    }
}

/// Runs some work on the simulated clock. Only one thread runs at a time.
pub(super) fn simulate<T>(seed: u64, work: impl Future<Output = T>) -> T {
    let turns = Arc::<Turns>::default();
    let [spawning, starting, parking, stopping] = [(); 4].map(|()| Arc::clone(&turns));
    // With equal seeds, vnodes opened on different threads would share their salt in the series cache.
    let threads = AtomicU64::new(seed << 32);
    let runtime = Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        // One thread is started for queued work, does all of it in order, and ends.
        .max_blocking_threads(1)
        .thread_keep_alive(Duration::ZERO)
        // The only hook that the spawning task itself calls.
        .thread_name_fn(move || {
            spawning.pass(Turn::Tasks, Turn::Queued);
            format!("blocking work of seed {seed}")
        })
        .on_thread_start(move || {
            crate::entropy::seed(threads.fetch_add(1, Ordering::Relaxed));
            starting.wait_while(Turn::Queued);
        })
        .on_thread_park(move || {
            parking.pass(Turn::Queued, Turn::Blocking);
            parking.wait_while(Turn::Blocking);
        })
        .on_thread_stop(move || stopping.pass(Turn::Blocking, Turn::Tasks))
        .build()
        .unwrap();
    let (_end, work) = (EndOfTurns(turns), Box::pin(work));
    runtime.block_on(async { timeout(RUN_TIME_MAX, work).await }).unwrap()
}

/// Gives each cluster some of `count` seeds, in a child process that runs the calling test again.
/// `run` returns how much was done with them.
pub(super) fn on_all_cores(
    count: u64,
    seeds_of_cluster: u64,
    run: impl FnOnce(Range<u64>) -> usize + Send,
) {
    if let Ok(seeds) = std::env::var(CHILD_SEEDS) {
        let (first, end) = seeds.split_once("..").unwrap();
        let seeds: Range<u64> = first.parse().unwrap()..end.parse().unwrap();
        let seeded = move || {
            crate::entropy::seed(seeds.start);
            run(seeds)
        };
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
        let done =
            std::thread::scope(|scope| thread.spawn_scoped(scope, seeded).unwrap().join().unwrap());
        return println!("{DONE}{done}");
    }
    let test = std::thread::current().name().unwrap().to_owned();
    let first = crate::number("CNOSDB_SIM_FIRST", 1).max(1);
    let (next, end) = (AtomicU64::new(first), first + count);
    let (done, failed) = (AtomicU64::new(0), Mutex::new(Vec::new()));
    let clusters = || {
        while let start = next.fetch_add(seeds_of_cluster, Ordering::Relaxed)
            && start < end
        {
            let seeds = start..end.min(start + seeds_of_cluster);
            let output = run_in_child(&test, &seeds);
            println!("{output}");
            match output.lines().find_map(|line| line.strip_prefix(DONE)) {
                Some(more) => _ = done.fetch_add(more.parse().unwrap(), Ordering::Relaxed),
                None => failed.lock().push(seeds),
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(clusters);
        }
    });
    let failed = failed.into_inner();
    assert!(failed.is_empty(), "these seeds found something: {failed:?}");
    assert!(done.into_inner() > count, "hardly anything was done");
}

/// Asserts that a test passes with one seed, as it runs among others.
pub(super) fn assert_passes(test: &str, seed: u64) {
    let output = run_in_child(test, &(seed..seed + 1));
    assert!(output.contains(DONE), "{output}");
}

/// Asserts that two runs of a test with the same seeds print the same trace.
pub(super) fn assert_repeats(test: &str, seeds: Range<u64>) {
    let output = run_in_child(test, &seeds);
    assert!(output.contains("trace") && output.contains(DONE), "{output}");
    assert_eq!(run_in_child(test, &seeds), output);
}

/// Returns what the child has printed about its seeds, or all its output if it has failed.
fn run_in_child(test: &str, seeds: &Range<u64>) -> String {
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args([test, "--exact", "--nocapture", "--quiet"]).env(CHILD_SEEDS, format!("{seeds:?}"));
    let output = child.output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    if !output.status.success() {
        return printed.replace(DONE, "") + &*String::from_utf8_lossy(&output.stderr);
    }
    let own = printed.lines().filter(|line| line.starts_with("seed") || line.starts_with(DONE));
    own.collect::<Vec<_>>().join("\n")
}
