//! Builds the test programs, and turns their tests into jobs.
//!
//! A Rust test is a job of its own. The SQL cases of one way share their servers, and the tests of
//! the web console share their tools, so each of those groups is one job.

use std::collections::BTreeSet;
use std::io::{Error, Result};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use super::queue::Job;
use super::selection::{Part, Selection};

/// The test target that runs `sqllogictest/cases`. It names a case by its way, a space and its file.
const SQL_RUNNER: &str = "sql_cases";
const BLACK_BOX: &str = "black_box";
const CONSOLE: &str = "http/console in Chromium";

/// A compiled test target.
struct Program {
    target: String,
    executable: PathBuf,
    /// The directory of its crate, from the root of the repository.
    directory: PathBuf,
}

/// Returns the selected jobs, with those that start servers first.
pub(super) fn build_and_list(selection: &Selection) -> Result<Vec<Job>> {
    let mut programs = build(selection)?;
    programs
        .sort_by_key(|it| (it.target != SQL_RUNNER, it.target != BLACK_BOX, it.directory.clone()));
    let mut console = Command::new("scripts/console.sh");
    console.arg("test").arg(std::path::absolute(crate::server())?);
    let mut jobs = vec![Job { name: CONSOLE.to_owned(), command: console }];
    for program in &programs {
        jobs.extend(program.jobs(selection)?);
    }
    jobs.retain(|job| selection.matches(&job.name));
    let selects = |name: &str| jobs.iter().any(|job| job.name.contains(name));
    match selection.required_names().into_iter().find(|name| !selects(name)) {
        Some(name) => {
            Err(Error::other(format!("no test that can run here has {name:?} in its name")))
        }
        None => Ok(jobs),
    }
}

fn build(selection: &Selection) -> Result<Vec<Program>> {
    let targets: &[&str] = if selection.part == Part::Sql {
        &["--bin", "cnosdb", "--test", SQL_RUNNER]
    } else {
        &["--bins", "--tests"]
    };
    let mut cargo = crate::command("cargo");
    cargo.args(["build", "--locked", "--workspace", "--message-format=json-render-diagnostics"]);
    let root = std::env::current_dir()?;
    let program = |line: &str| {
        let message: Value = serde_json::from_str(line).ok()?;
        let directory = Path::new(message["manifest_path"].as_str()?).parent()?;
        let program = Program {
            target: message["target"]["name"].as_str()?.to_owned(),
            executable: message["executable"].as_str()?.into(),
            directory: directory.strip_prefix(&root).unwrap_or(directory).to_owned(),
        };
        (message["profile"]["test"] == true).then_some(program)
    };
    Ok(stdout_of(cargo.args(targets))?.lines().filter_map(program).collect())
}

impl Program {
    fn jobs(&self, selection: &Selection) -> Result<Vec<Job>> {
        let tests = self.list(&[])?;
        if self.target == SQL_RUNNER && selection.filters.is_empty() {
            let ways: BTreeSet<_> = tests.iter().filter_map(|it| it.split(' ').next()).collect();
            let job = |way| self.job(way, &[&format!("{way} "), "--test-threads=1"]);
            return Ok(ways.into_iter().map(job).collect());
        }
        let mut ignored = self.list(&["--ignored"])?;
        ignored.retain(|test| !selection.ignored_prefixes.iter().any(|it| test.starts_with(it)));
        let job =
            |test: &String| self.job(test, &[test, "--exact", "--include-ignored", "--nocapture"]);
        Ok(tests.difference(&ignored).map(job).collect())
    }

    fn list(&self, options: &[&str]) -> Result<BTreeSet<String>> {
        let listed = stdout_of(self.command().args(["--list", "--format=terse"]).args(options))?;
        Ok(listed
            .lines()
            .filter_map(|line| line.strip_suffix(": test"))
            .map(str::to_owned)
            .collect())
    }

    fn job(&self, name: &str, arguments: &[&str]) -> Job {
        let mut command = self.command();
        command.args(arguments);
        Job { name: format!("{} {name}", self.directory.display()), command }
    }

    fn command(&self) -> Command {
        let mut command = crate::command(&self.executable);
        command.current_dir(&self.directory);
        command
    }
}

fn stdout_of(command: &mut Command) -> Result<String> {
    let output = command.stderr(Stdio::inherit()).output()?;
    if !output.status.success() {
        return Err(Error::other(format!("{} failed", command.get_program().display())));
    }
    String::from_utf8(output.stdout).map_err(Error::other)
}
