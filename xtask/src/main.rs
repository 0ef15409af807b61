//! `cargo xtask …`: what is done with the repository besides building it.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command prints")]
#![allow(clippy::disallowed_methods, reason = "a tool uses the real clock and disk")]

mod package;
mod suite;

use std::ffi::OsStr;
use std::path::Path;
use std::process::{Command, ExitCode};

/// Where the long runs install MinIO.
const MINIO: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/minio");
const USAGE: &str = "usage: cargo xtask ci | clients [CLIENT …] | long | package [BINARIES] | test [sql] [NAME …]\n\
  ci        what CI runs\n\
  clients   installs PostgreSQL's clients, runs them, and writes the tables of docs/clients.md\n\
  long      crash enumeration, kill -9 and power cuts in their long forms; the Helm chart (as root)\n\
  package   builds for packages, or takes the binaries of a folder; makes a Debian package, an archive,\n\
  \u{20}         a wheel and an npm package in target/package, installs them and tries them (as root)\n\
  test      runs tests as one queue; scripts/test.sh installs what they need and calls it";

fn target_directory() -> String {
    std::env::var("CARGO_TARGET_DIR").unwrap_or_else(|_| "target".to_owned())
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
    let target = target_directory();
    let mut arguments = vec![format!("{target}/debug/cnosdb")];
    arguments.extend(std::env::args().skip(2));
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    // The targets of `make test`, so that nothing is built twice.
    run("cargo", &["build", "--locked", "--workspace", "--bins", "--tests"], &[])
        && run("tests/clients/matrix.py", &arguments, &[])
        && (arguments.len() > 1 || run("tests/clients/frameworks.py", &arguments, &[]))
        && (arguments.len() > 1 || run("tests/clients/flux_clients.py", &arguments, &[]))
        && (arguments.len() > 1
            || ["tests/clients/otlp.py", "tests/clients/flight_sql.py", "tests/clients/influx3.py"]
                .iter()
                .all(|path| script(path, &[])))
}

/// Runs a test script on the server of a debug build: all of it, or the classes that are named.
fn script(path: &str, classes: &[&str]) -> bool {
    let target = target_directory();
    let python = std::env::var("CNOSDB_CLIENTS_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let server = format!("{target}/debug/cnosdb");
    run(&python, &[&[path, server.as_str()][..], classes].concat(), &[])
}

/// Runs the tests that take too long for `make test`.
#[allow(clippy::too_many_lines, reason = "a list with one line for each run")]
fn long() -> bool {
    let test = |name: &str, envs: &[(&str, &str)]| {
        let arguments = ["test", "--workspace", "--test", "*", name, "--"];
        let options = ["--nocapture", "--include-ignored"];
        run("cargo", &[&arguments[..], &options].concat(), envs)
    };
    run("cargo", &["build", "--workspace", "--bins", "--tests"], &[])
                && test("no_crash_loses", &[("CNOSDB_CRASH_SEEDS", "200")])
                && test("states_equal_those", &[("CNOSDB_WINDOW_SEEDS", "500")])
                && test("closed_replicas_answer", &[("CNOSDB_WINDOW_SEEDS", "500")])
                && test("kill_9_loses", &[("CNOSDB_KILL_CYCLES", "200")])
                && test("no_seed_breaks", &[("CNOSDB_SIM_SEEDS", "5000")])
                && test("no_fault_splits", &[("CNOSDB_BANK_SEEDS", "10000")])
                && test("every_cut_has_whole", &[("CNOSDB_CUT_SEEDS", "2000")])
                && script("tests/clients/recovery.py", &[])
                && script("tests/clients/switches.py", &[])
                && test("money_is_conserved", &[("CNOSDB_BANK_KILLS", "30")])
                && test("a_first_message_without", &[])
                && test("feeds_reach", &[("CNOSDB_FEED_KILLS", "100"), ("CNOSDB_FEED_CUTS", "12000")])
                && test("the_subscribers_of", &[("CNOSDB_FEED_KILLS", "100"), ("CNOSDB_SUBSCRIBER", "18")])
                && test("definitions_are_seen", &[("CNOSDB_DDL_ROUNDS", "1000")])
                && test("a_large_write_crosses", &[("CNOSDB_LARGE_WRITE_MIB", "60")])
                && test("locks_stall_nobody", &[("CNOSDB_STALL_SLACK_SECONDS", "0")])
                && test("killed_nodes_lose", &[("CNOSDB_NODE_KILLS", "60")])
                && test("every_history_of_registers", &[("CNOSDB_HISTORIES", "200")])
                && test("expressions_of_dashboards", &[("CNOSDB_PROMQL_EVERY", "1")])
                && test("power_cuts_lose", &[("CNOSDB_POWER_CUTS", "100")])
                && test("a_flipped_bit_anywhere", &[("CNOSDB_FLIPS", "5000")])
                && test("a_server_with_a_flipped_bit", &[("CNOSDB_SERVER_FLIPS", "100")])
                && test("random_queries_answer", &[("CNOSDB_RANDOM_QUERIES", "2000")])
                && test("random_queries_whose", &[("CNOSDB_RANDOM_QUERIES", "400")])
                && test("aggregates_out_of_statistics", &[("CNOSDB_RANDOM_QUERIES", "400")])
                && test("::hypertables_", &[("CNOSDB_HYPERTABLE_ROUNDS", "40")])
                && test("rows_go_to_s3", &[("CNOSDB_STORE_ROWS", "200000")])
                && test("queries_from_states_equal", &[("CNOSDB_STATE_QUERIES", "100000")])
                && test("a_follower_that_pauses", &[("CNOSDB_PAUSES", "50")])
                && test("random_transactions_are", &[("CNOSDB_SCRIPT_STATEMENTS", "50000")])
                && test("random_statements_are", &[("CNOSDB_COMPARED_STATEMENTS", "100000")])
                && test("recorded_statements_keep", &[("CNOSDB_RECORD_SAMPLE", "1000000")])
                && test("random_selects_are", &[("CNOSDB_INFLUXQL_SELECTS", "10000")])
                && test("random_flux_equals", &[("CNOSDB_FLUX_QUERIES", "2000")])
                && test("transfers_survive", &[("CNOSDB_SLOW_LINK_SECONDS", "35")])
                && test("hostile_bodies", &[("CNOSDB_HOSTILE_BODIES", "10000")])
                && test("backups_under_writers", &[("CNOSDB_BACKUPS", "20")])
                && test("a_leader_hands_over", &[("CNOSDB_HAND_OVER_PAUSE_SECONDS", "0.25")])
                && test("equal_nodes_found", &[("CNOSDB_WHOLE_REPLACEMENT", "1")])
                && test("queries_of_cold_rows", &[("CNOSDB_STATE_QUERIES", "30000")])
                && test("sources_store", &[("CNOSDB_SOURCE_KILLS", "100")])
                && script("tests/clients/cold_azure.py", &[])
                && test("no_fault_loses_a_row", &[("CNOSDB_COLD_SEEDS", "2000")])
                && test("in_a_store", &[("CNOSDB_MINIO", MINIO), ("CNOSDB_COLD_STEPS", "200")])
                && script("tests/clients/healing.py", &["Shrinking", "Founding"])
                && script("tests/clients/hypertable_kills.py", &["Retention", "Constraints"])
                && script("tests/clients/regions.py", &["Distance"])
                && test("the_scripts_of_native", &[])
                && script("tests/clients/native_histograms.py", &["Nodes"])
                && script("tests/clients/alerts.py", &["Nodes", "BesidePrometheus"])
                && script("tests/clients/random_shapes.py", &["10000"])
                && script("tests/clients/random_shapes.py", &["1000", "--nodes=3", "--rounds=3"])
                && script("tests/clients/random_shapes.py", &["500", "--rows=10000"])
                && script("tests/clients/random_plans.py", &["200000"])
                && script("tests/clients/random_plans.py", &["2000", "--nodes=3"])
                && script("tests/clients/life_of_data.py", &["200"])
                && script("tests/clients/life_of_data.py", &["30", "--nodes=3"])
                && script("tests/clients/write_cases.py", &["3"])
                && script("tests/clients/nesting.py", &["long"])
                && script("tests/clients/largest_arguments.py", &["long"])
                && script("tests/clients/random_dumps.py", &["12", "1"])
                && script("tests/clients/catalog_texts.py", &["2000"])
                && test("windows_bars_and", &[("CNOSDB_OPERATOR_ROUNDS", "1000")])
                && script("tests/clients/series_operators.py", &["Nodes"])
                && test("formulas_cached_columns", &[("CNOSDB_SHORTCUT_ROUNDS", "200")])
                && test("caches_and_commit_groups", &[("CNOSDB_SHORTCUT_ROUNDS", "100")])
                && test("replicas_move_side", &[("CNOSDB_MOVED_SETS", "48")])
                && script("tests/clients/scale.py", &["Throttle", "RandomShuffles"])
                && script("tests/clients/moving_in.py", &[])
                && script("tests/clients/frameworks.py", &[])
                // These skip themselves without CNOSDB_OLD_BINARY.
                && script("tests/clients/guarantees.py", &["RollingUpgrade"])
                && script("tests/clients/encryption.py", &["Upgrade"])
                && script("tests/clients/logins.py", &["Upgrade"])
                && script("tests/clients/index_rules.py", &["RollingUpgrade"])
                && script("tests/clients/released_temporary.py", &[])
                && script("tests/kubernetes/chart.py", &[])
}

fn main() -> ExitCode {
    let task = std::env::args().nth(1).unwrap_or_default();
    let done = match task.as_str() {
        "ci" => run(".ci/run", &[], &[]),
        "clients" => clients(),
        "long" => long(),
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
