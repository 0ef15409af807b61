//! Runs jobs side by side: one for each processor, and more while processors are idle.
//!
//! So tests that wait overlap, tests that compute do not slow each other down, and nobody has to
//! say which kind a test is.

use std::fs::{self, File};
use std::io::{Result, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use super::process;

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// A further job starts if the processors were idle for `IDLE_MIN` within one such window.
const IDLE_WINDOW: Duration = Duration::from_millis(500);
const IDLE_MIN: Duration = Duration::from_millis(150);

/// A command whose exit status says whether its tests have passed.
pub(super) struct Job {
    pub(super) name: String,
    pub(super) command: Command,
}

pub(super) struct Limits {
    /// So many jobs run however busy the machine is.
    pub(super) jobs_min: usize,
    pub(super) jobs_max: usize,
    /// A job that takes longer is killed, and fails.
    pub(super) timeout: Duration,
}

pub(super) struct Outcome {
    pub(super) name: String,
    pub(super) has_passed: bool,
    pub(super) elapsed: Duration,
    pub(super) cpu: Duration,
    /// The file with the output of a job that has failed.
    pub(super) log: PathBuf,
}

/// Starts the jobs in their order, and prints a line as each ends.
pub(super) fn run(jobs: Vec<Job>, limits: &Limits, logs: &Path) -> Result<Vec<Outcome>> {
    let count = jobs.len();
    let mut waiting = jobs.into_iter().enumerate();
    let (mut running, mut outcomes) = (Vec::<RunningJob>::new(), Vec::new());
    let mut window = IdleWindow::begin()?;
    while outcomes.len() < count {
        let is_idle = window.has_ended_idle()?;
        let allowed = if is_idle { limits.jobs_max } else { limits.jobs_min };
        if running.len() < allowed
            && let Some((number, job)) = waiting.next()
        {
            let log = logs.join(format!("{}-{number}.log", std::process::id()));
            running.push(RunningJob::start(job, log)?);
        }
        std::thread::sleep(POLL_INTERVAL);
        for mut job in std::mem::take(&mut running) {
            let Some(outcome) = job.poll(limits.timeout)? else {
                running.push(job);
                continue;
            };
            let (number, seconds) = (outcomes.len() + 1, outcome.elapsed.as_secs_f64());
            let verdict = if outcome.has_passed { "ok" } else { "FAILED" };
            println!("[{number:4}/{count}] {verdict} {seconds:5.1} s  {}", outcome.name);
            if outcome.has_passed {
                fs::remove_file(&outcome.log)?;
            } else {
                println!("  Its output is in {}.", outcome.log.display());
            }
            outcomes.push(outcome);
        }
    }
    Ok(outcomes)
}

struct IdleWindow {
    began: Instant,
    idle_before: Duration,
}

impl IdleWindow {
    fn begin() -> Result<Self> {
        Ok(Self { began: Instant::now(), idle_before: process::idle_time()? })
    }

    /// If the window is over, begins the next one and returns whether there was room for a job.
    fn has_ended_idle(&mut self) -> Result<bool> {
        if self.began.elapsed() < IDLE_WINDOW {
            return Ok(false);
        }
        let ended = std::mem::replace(self, Self::begin()?);
        Ok(self.idle_before >= ended.idle_before + IDLE_MIN)
    }
}

struct RunningJob {
    name: String,
    child: Child,
    began: Instant,
    log: PathBuf,
}

impl RunningJob {
    fn start(Job { name, mut command }: Job, log: PathBuf) -> Result<Self> {
        let output = File::create(&log)?;
        let child =
            command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output).spawn()?;
        Ok(Self { name, child, began: Instant::now(), log })
    }

    fn poll(&mut self, timeout: Duration) -> Result<Option<Outcome>> {
        let elapsed = self.began.elapsed();
        let cpu = match process::final_cpu_time(self.child.id())? {
            Some(cpu) => cpu,
            None if elapsed < timeout => return Ok(None),
            None => {
                process::kill_tree(self.child.id())?;
                let mut log = File::options().append(true).open(&self.log)?;
                writeln!(log, "\nKilled, because it ran for more than {timeout:?}.")?;
                Duration::ZERO
            }
        };
        let has_passed = self.child.wait()?.success();
        Ok(Some(Outcome {
            name: self.name.clone(),
            has_passed,
            elapsed,
            cpu,
            log: self.log.clone(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs shell scripts one after another. Returns the output of each that fails.
    fn failures(scripts: &[&str], timeout: Duration) -> Vec<Option<String>> {
        let directory = tempfile::tempdir().unwrap();
        let job = |script: &&str| {
            let mut command = Command::new("sh");
            command.args(["-c", script]).current_dir(directory.path());
            Job { name: (*script).to_owned(), command }
        };
        let limits = Limits { jobs_min: 1, jobs_max: 1, timeout };
        let outcomes = run(scripts.iter().map(job).collect(), &limits, directory.path()).unwrap();
        let output = |it: &Outcome| (!it.has_passed).then(|| fs::read_to_string(&it.log).unwrap());
        outcomes.iter().map(output).collect()
    }

    #[test]
    fn a_failed_job_runs_once_keeps_its_output_and_stops_no_other() {
        let scripts = ["echo ran | tee -a runs; echo why >&2; false", "[ \"$(cat runs)\" = ran ]"];
        assert_eq!(failures(&scripts, Duration::MAX), [Some("ran\nwhy\n".to_owned()), None]);
    }

    #[test]
    fn a_job_that_a_signal_ends_has_failed() {
        assert_eq!(failures(&["kill -KILL $$"], Duration::MAX), [Some(String::new())]);
    }

    #[test]
    fn a_job_that_hangs_is_killed_and_has_failed() {
        let output = failures(&["kill -STOP $$"], Duration::ZERO).remove(0);
        assert!(output.unwrap().contains("Killed, because"));
    }
}
