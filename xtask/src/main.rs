//! `cargo xtask …`: what is done with the repository besides building it.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command prints")]
#![allow(clippy::disallowed_methods, reason = "a tool uses the real clock and disk")]

mod long;
mod package;
mod suite;

use std::ffi::OsStr;
use std::path::Path;
use std::process::{Command, ExitCode};

const USAGE: &str = "usage: cargo xtask ci | clients [CLIENT …] | long [NAME …] | package [BINARIES] | test [core | extended | slow | sql] [NAME …]\n\
  ci        what CI runs\n\
  clients   installs PostgreSQL's clients, runs them, and writes docs/load/clients.md\n\
  long      crash enumeration, kill -9 and power cuts in their long forms; the Helm chart (as root)\n\
  package   builds for packages, or takes the binaries of a folder; makes a Debian package, an archive,\n\
  \u{20}         a wheel and an npm package in target/package, installs them and tries them (as root)\n\
  test      runs tests as one queue; scripts/test.sh installs what they need and calls it";

fn target_directory() -> String {
    std::env::var("CARGO_TARGET_DIR").unwrap_or_else(|_| "target".to_owned())
}

/// Returns the server that tests start.
fn server() -> String {
    let debug = |_| format!("{}/debug", target_directory());
    format!("{}/cnosdb", std::env::var("CNOSDB_BINARIES").unwrap_or_else(debug))
}

/// Builds the targets of `make test`, so that nothing is built twice.
fn build_tests() -> bool {
    run("cargo", &["build", "--locked", "--workspace", "--bins", "--tests"], &[])
}

/// Prepares a command without the variables by which `cargo run` describes this crate. The build
/// script of ring watches them, so a cargo that inherits them compiles most crates again.
fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|it| name.to_string_lossy().starts_with(it))
        {
            command.env_remove(name);
        }
    }
    command
}

fn run(program: &str, arguments: &[&str], envs: &[(&str, &str)]) -> bool {
    println!("$ {program} {}", arguments.join(" "));
    let status = command(program).args(arguments).envs(envs.iter().copied()).status();
    status.is_ok_and(|status| status.success())
}

/// Makes the packages and tries them.
fn package(binaries: Option<String>) -> bool {
    if !run("bash", &["-c", ". scripts/packages.sh && ensure_package_tools"], &[]) {
        return false;
    }
    let glibc_max = binaries.is_none().then_some(package::PORTABLE_GLIBC);
    let binaries = binaries.or_else(|| {
        let build = ["--profile", "dist", "--locked", "--workspace", "--bins"];
        let target = target_directory();
        let target = format!("{target}/portable");
        let envs = [("CNOSDB_REQUIRE_CONSOLE", "1"), ("CARGO_TARGET_DIR", &target)];
        run("scripts/build-portable.sh", &build, &envs).then(|| format!("{target}/dist"))
    });
    let Some(binaries) = binaries else { return false };
    match package::make(Path::new(&binaries), Path::new("target/package"), glibc_max) {
        Ok(packages) => {
            let [deb, archive, wheel, npm] = packages.map(|path| path.display().to_string());
            run("packaging/try-wheel-and-npm.sh", &[&wheel, &npm], &[])
                && run("packaging/try.sh", &[&deb, &archive], &[])
                && run("packaging/try-container.sh", &[&archive], &[])
        }
        Err(message) => {
            eprintln!("{message}");
            false
        }
    }
}

/// Builds the server and runs the clients that are named, or all of them and the frameworks.
fn clients() -> bool {
    let mut arguments = vec![server()];
    arguments.extend(std::env::args().skip(2));
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    build_tests()
        && run("tests/clients/matrix.py", &arguments, &[])
        && (arguments.len() > 1 || run("tests/clients/frameworks.py", &arguments, &[]))
        && (arguments.len() > 1 || run("tests/clients/flux_clients.py", &arguments, &[]))
        && (arguments.len() > 1
            || ["tests/clients/otlp.py", "tests/clients/flight_sql.py", "tests/clients/influx3.py"]
                .iter()
                .all(|path| script(path, &[])))
}

/// Runs a test script: all of it, or the classes that are named.
fn script(path: &str, classes: &[&str]) -> bool {
    let python = std::env::var("CNOSDB_CLIENTS_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    run(&python, &[&[path, server().as_str()][..], classes].concat(), &[])
}

fn main() -> ExitCode {
    let task = std::env::args().nth(1).unwrap_or_default();
    let done = match task.as_str() {
        "ci" => run(".ci/run", &[], &[]),
        "clients" => clients(),
        "long" => long::run(&Vec::from_iter(std::env::args().skip(2))),
        "package" => package(std::env::args().nth(2)),
        "test" => suite::run(&Vec::from_iter(std::env::args().skip(2))).unwrap_or_else(|error| {
            eprintln!("{error}");
            false
        }),
        _ => {
            eprintln!("{USAGE}");
            false
        }
    };
    if done { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
