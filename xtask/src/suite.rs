//! Runs tests as one queue, and reports where the time went. `scripts/test.sh` calls it.
//!
//! | module      | holds                                               |
//! |-------------|-----------------------------------------------------|
//! | `selection` | the parts of the suite, and the command line        |
//! | `jobs`      | building the test programs, and listing their tests |
//! | `queue`     | running jobs side by side while processors are idle |
//! | `process`   | what Linux reports about processes and processors   |
//!
//! Invariant: each job runs exactly once. A failed test is never retried.

mod jobs;
mod process;
mod queue;
mod selection;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::{Error, Result};
use std::path::Path;
use std::time::Duration;
use std::{fs, thread};

use queue::{Limits, Outcome};
use selection::{Part, SLOW_LIST, Selection};

const OTHER_TESTS: &str = "These were the core tests. `make test-all` adds the other crates, comparisons with other\n\
    programs, the web console and mounted disks. `cargo xtask long` has the long runs.";
const SLOWEST_SHOWN: usize = 20;
/// Most black-box tests wait for elections and leases, so several of them share a processor.
const JOBS_PER_PROCESSOR_MAX: usize = 3;
/// Only ends a job that hangs. The SQL cases on three nodes take over 20 minutes on a slow machine.
const JOB_TIMEOUT: Duration = Duration::from_secs(40 * 60);

/// Builds and runs the tests that the arguments select. Returns whether all of them passed.
pub(crate) fn run(arguments: &[String]) -> Result<bool> {
    let target = std::path::absolute(crate::target_directory())?;
    let selection = Selection::parse(arguments, &fs::read_to_string(SLOW_LIST)?)?;
    let mut jobs = jobs::build_and_list(&selection)?;
    if jobs.is_empty() {
        return Err(Error::other("no tests were found"));
    }
    // The longest jobs of the last run start first, so that none of them runs alone at the end.
    let times = target.join("test-times.txt");
    let last_run = read_times(&times);
    jobs.sort_by_key(|job| Reverse(last_run.get(&job.name).copied().unwrap_or(Duration::MAX)));

    let logs = target.join("test-logs");
    fs::create_dir_all(&logs)?;
    let mut outcomes = queue::run(jobs, &limits()?, &logs)?;
    outcomes.sort_by_key(|outcome| Reverse(outcome.elapsed));
    if selection.filters.is_empty() {
        write_times(&outcomes, &times)?;
        if selection.part == Part::Core {
            println!("\n{OTHER_TESTS}");
        } else {
            report_slowest(&outcomes, &times);
        }
    }
    report_failures(&outcomes)
}

fn limits() -> Result<Limits> {
    let processors = thread::available_parallelism()?.get();
    let jobs_max = match std::env::var("CNOSDB_TEST_JOBS") {
        Ok(count) => count.parse().ok().filter(|count| *count > 0).ok_or_else(|| {
            Error::other(format!("CNOSDB_TEST_JOBS is {count:?}, and must be a number from 1 on"))
        })?,
        Err(_) => processors * JOBS_PER_PROCESSOR_MAX,
    };
    Ok(Limits { jobs_min: processors.min(jobs_max), jobs_max, timeout: JOB_TIMEOUT })
}

/// Reads the clock time of each job from the file that `write_times` writes, if there is one.
fn read_times(path: &Path) -> BTreeMap<String, Duration> {
    let lines = fs::read_to_string(path).unwrap_or_default();
    lines.lines().filter_map(parse_time).map(|(name, time)| (name.to_owned(), time)).collect()
}

fn parse_time(line: &str) -> Option<(&str, Duration)> {
    let (elapsed, rest) = line.trim_start().split_once(' ')?;
    let (_cpu, name) = rest.trim_start().split_once("  ")?;
    Some((name, Duration::try_from_secs_f64(elapsed.parse().ok()?).ok()?))
}

fn format_time(Outcome { elapsed, cpu, name, .. }: &Outcome) -> String {
    format!("{:7.1} {:7.1}  {name}", elapsed.as_secs_f64(), cpu.as_secs_f64())
}

/// Replaces the times of the jobs that ran, and keeps those of the other part of the suite.
fn write_times(outcomes: &[Outcome], path: &Path) -> Result<()> {
    let earlier = fs::read_to_string(path).unwrap_or_default();
    let others = earlier.lines().filter(|line| {
        parse_time(line).is_some_and(|(name, _)| outcomes.iter().all(|job| job.name != name))
    });
    let lines = outcomes.iter().map(format_time).chain(others.map(str::to_owned));
    fs::write(path, lines.map(|line| line + "\n").collect::<String>())
}

fn report_slowest(outcomes: &[Outcome], path: &Path) {
    println!("\nThe slowest tests, in seconds; {} has all.\n  clock     CPU", path.display());
    outcomes.iter().take(SLOWEST_SHOWN).for_each(|outcome| println!("{}", format_time(outcome)));
}

fn report_failures(outcomes: &[Outcome]) -> Result<bool> {
    let failed: Vec<&Outcome> = outcomes.iter().filter(|outcome| !outcome.has_passed).collect();
    for Outcome { name, log, .. } in &failed {
        println!("\n---- {name} ----\n{}", String::from_utf8_lossy(&fs::read(log)?));
    }
    failed.iter().for_each(|outcome| println!("FAILED: {}", outcome.name));
    println!("\n{} passed, {} failed", outcomes.len() - failed.len(), failed.len());
    Ok(failed.is_empty())
}
