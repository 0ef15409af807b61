//! `cnosdb-cli`: a REPL and one-shot client over the PostgreSQL wire.

#![allow(clippy::print_stderr, reason = "prompts and progress go to a terminal")]

mod authentication;
mod batch;
mod client;
mod commands;
mod completion;
mod editor;
mod errors;
mod functions;
mod generate;
mod help;
mod import;
mod input;
mod interrupt;
mod moving;
mod old_dumps;
mod output;
mod password;
mod pg_dump;
mod plot;
mod progress;
mod quoting;
mod ready;
mod recovery;
mod render;
mod repl;
mod rows;
mod rule_files;
mod script;
mod server;
mod target;
mod tls;
mod tokens;
mod variables;
mod wire;

use std::io::IsTerminal;
use std::process::ExitCode;

use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser};
use client::Client;
use output::print_error;

/// A client of CnosDB.
#[derive(Parser)]
#[command(name = "cnosdb-cli", version, disable_help_flag = true, args_override_self = true)]
struct Arguments {
    #[command(subcommand)]
    task: Option<Task>,
    /// Prints help.
    #[arg(long, global = true, action = clap::ArgAction::Help)]
    help: Option<bool>,
    #[command(flatten)]
    target: target::TargetOptions,
    #[command(flatten)]
    batch: batch::BatchOptions,
}

/// What can be done besides running statements.
#[derive(clap::Subcommand)]
enum Task {
    /// Prints the statements that make tenants, users, roles, databases, tables and views as they are.
    DumpDdl {
        /// Of this tenant only. May be given several times.
        #[arg(short, long)]
        tenant: Vec<String>,
    },
    /// Prints completions for a shell.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Writes manual pages into a folder.
    #[command(hide = true)]
    Man {
        /// The folder.
        folder: std::path::PathBuf,
    },
    /// Fills a table with series and tells the rate.
    Generate(generate::Generate),
    /// Loads Prometheus' rule files as alerts and recording rules. Run it again to update them.
    LoadRules(rule_files::LoadRules),
    /// Moves a running PostgreSQL or TimescaleDB database here. Run it again to resume.
    Move(moving::Move),
    /// Ends with 0 if the server takes connections, else with 1. Needs no password.
    Ready,
    /// Runs what dump-ddl printed. Sources, subscriptions, alerts and jobs wait for ALTER SYSTEM RESUME.
    RestoreDumpDdl {
        /// Files, run one after another.
        #[arg(required = true)]
        files: Vec<String>,
    },
    /// Restores a plain pg_dump of a PostgreSQL or TimescaleDB database.
    RestorePgDump {
        /// The dump.
        file: String,
        /// Also brings jobs, and keeps tables with an integer time hypertables.
        #[arg(long)]
        everything: bool,
    },
}

fn main() -> ExitCode {
    let matches = Arguments::command().get_matches();
    let arguments = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    // What needs no server.
    match &arguments.task {
        Some(Task::Completions { shell }) => {
            let mut command = Arguments::command();
            clap_complete::generate(*shell, &mut command, "cnosdb-cli", &mut output::Stdout);
            return ExitCode::SUCCESS;
        }
        Some(Task::Man { folder }) => {
            let written = clap_mangen::generate_to(Arguments::command(), folder);
            return done(written.map_err(|error| format!("{}: {error}", folder.display())));
        }
        Some(Task::LoadRules(wanted)) if wanted.print => return done(rule_files::print(wanted)),
        _ => {}
    }
    let runtime =
        match tokio::runtime::Builder::new_multi_thread().enable_all().worker_threads(2).build() {
            Ok(runtime) => runtime,
            Err(error) => {
                print_error(format_args!("cnosdb-cli: {error}"));
                return ExitCode::from(2);
            }
        };
    // 0: all went well; 1: a statement failed; 2: no connection. As psql with ON_ERROR_STOP.
    runtime.block_on(Box::pin(run(arguments, &matches))).unwrap_or_else(|message| {
        print_error(format_args!("cnosdb-cli: {message}"));
        ExitCode::from(2)
    })
}

/// Returns an error for wrong options, and if there is no connection.
async fn run(arguments: Arguments, matches: &ArgMatches) -> Result<ExitCode, String> {
    let Arguments { task, target: options, batch, .. } = arguments;
    let is_interactive = task.is_none() && !batch.has_scripts() && std::io::stdin().is_terminal();
    let mut target = options.resolve()?;
    if matches!(task, Some(Task::Ready)) {
        return Ok(done(ready::check_any(&target).await));
    }
    if options.password {
        let typed = password::wanted(target.user()).ok_or("no password was given")?;
        target.parameters.set("password", &typed);
    }
    if matches!(task, Some(Task::RestoreDumpDdl { .. })) {
        // Sources, jobs and alerts then wait for the rows, in each tenant that the dump enters.
        let given = target.parameters.get("options").unwrap_or_default();
        let options = format!("{given} -c cnosdb.restoring=on");
        target.parameters.set("options", options.trim_start());
    }
    target.has_nanoseconds = task.is_some() || !batch.is_like_psql();
    let client = Client::connect(target).await?;
    let mut shell = batch.shell(client, is_interactive)?;
    let status = |has_succeeded: bool| ExitCode::from(u8::from(!has_succeeded));
    Ok(match task {
        Some(Task::Generate(wanted)) => done(generate::run(shell.client, wanted).await),
        Some(Task::LoadRules(wanted)) => done(rule_files::load(&shell.client, &wanted).await),
        Some(Task::DumpDdl { tenant }) => done(shell.dump_ddl(&tenant).await),
        Some(Task::Move(wanted)) => done(moving::run(&mut shell.client, &wanted).await),
        Some(Task::RestorePgDump { file, everything }) => {
            done(pg_dump::restore(&mut shell.client, &file, everything).await)
        }
        Some(Task::RestoreDumpDdl { files }) => {
            let mut has_succeeded = true;
            for path in &files {
                has_succeeded = has_succeeded && shell.restore_ddl(path).await;
            }
            status(has_succeeded)
        }
        None if is_interactive => {
            repl::run(&mut shell).await;
            ExitCode::SUCCESS
        }
        Some(Task::Completions { .. } | Task::Man { .. } | Task::Ready) | None => {
            status(batch.run(&mut shell, matches).await)
        }
    })
}

fn done(outcome: Result<(), String>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            print_error(message);
            ExitCode::from(1)
        }
    }
}
