//! `cnosdb-cli`: a REPL and one-shot client over the PostgreSQL wire.

#![allow(clippy::print_stderr, reason = "prompts and progress go to a terminal")]

mod address;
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
mod moving;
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
mod rule_files;
mod tables;
mod tls;
mod wire;

use std::io::Read;
use std::process::ExitCode;

use clap::{CommandFactory, Parser};
use client::Client;
use commands::Shell;
use output::print_error;
use render::Format;

/// A client of CnosDB.
#[derive(Parser)]
#[command(name = "cnosdb-cli", version, disable_help_flag = true, args_override_self = true)]
struct Arguments {
    /// postgresql://USER:PASSWORD@HOST:PORT/DATABASE?sslmode=MODE. Options override its parts.
    url: Option<String>,
    /// The password of the URL.
    #[arg(skip)]
    url_password: Option<String>,
    /// Host of the server.
    #[arg(short = 'h', long, env = "PGHOST", default_value = "127.0.0.1")]
    host: String,
    /// Port of the server.
    #[arg(short, long, env = "PGPORT", default_value_t = 5432)]
    port: u16,
    /// User.
    #[arg(short = 'U', long, env = "PGUSER", default_value = "root")]
    user: String,
    /// Tenant, tenant.database, or database of the default tenant.
    #[arg(short, long, env = "PGDATABASE", default_value = "cnosdb")]
    dbname: String,
    /// Asks for the password at once. Without it PGPASSWORD and the password file (~/.pgpass) are looked at, then the
    /// terminal is asked if the server wants one.
    #[arg(short = 'W', long)]
    password: bool,
    #[command(flatten)]
    tls: tls::TlsOptions,
    /// Runs this and ends. May be given several times.
    #[arg(short, long)]
    command: Vec<String>,
    /// Runs the statements of this file and ends; `-` is standard input.
    #[arg(short, long)]
    file: Vec<String>,
    /// Form of the answers.
    #[arg(long, default_value = "table")]
    format: Format,
    #[command(subcommand)]
    task: Option<Task>,
    /// Prints help.
    #[arg(long, global = true, action = clap::ArgAction::Help)]
    help: Option<bool>,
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
    /// Runs what dump-ddl printed.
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

impl Arguments {
    /// Reads the command line, with the parts of its URL before the other options.
    fn with_url() -> Self {
        let arguments = Self::parse();
        let Some(url) = &arguments.url else { return arguments };
        let address = address::parse(url).unwrap_or_else(|message| {
            Self::command().error(clap::error::ErrorKind::InvalidValue, message).exit()
        });
        let mut words: Vec<_> = std::env::args_os().collect();
        words.splice(1..1, address.options.into_iter().map(Into::into));
        Self { url_password: address.password, ..Self::parse_from(words) }
    }
}

fn main() -> ExitCode {
    let arguments = Arguments::with_url();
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
    runtime.block_on(run(arguments))
}

async fn run(arguments: Arguments) -> ExitCode {
    if matches!(arguments.task, Some(Task::Ready)) {
        return done(ready::check(&arguments.host, arguments.port).await);
    }
    let password = if arguments.password {
        match password::wanted(&arguments.user) {
            Some(password) => Some(password),
            None => return ExitCode::from(2),
        }
    } else {
        arguments.url_password
    };
    let Arguments { host, port, tls, user, dbname, command, file, format, task, .. } = arguments;
    let has_script = task.is_some() || !command.is_empty() || !file.is_empty();
    let connect = async {
        let connector = tls.choose(&host, port, has_script).await?;
        Client::connect(host, port, connector, user, dbname, password).await
    };
    let client = match connect.await {
        Ok(client) => client,
        Err(message) => {
            print_error(format_args!("cnosdb-cli: {message}"));
            return ExitCode::from(2);
        }
    };
    let mut shell = Shell::new(client, format);
    let mut well = true;
    match task {
        Some(Task::Generate(wanted)) => return done(generate::run(shell.client, wanted).await),
        Some(Task::LoadRules(wanted)) => {
            return done(rule_files::load(&shell.client, &wanted).await);
        }
        Some(Task::DumpDdl { tenant }) => return done(shell.dump_ddl(&tenant).await),
        Some(Task::Move(wanted)) => return done(moving::run(&mut shell.client, &wanted).await),
        Some(Task::RestorePgDump { file, everything }) => {
            return done(pg_dump::restore(&mut shell.client, &file, everything).await);
        }
        Some(Task::RestoreDumpDdl { files }) => {
            for path in &files {
                well = well && run_file(&mut shell, path).await;
            }
            return if well { ExitCode::SUCCESS } else { ExitCode::from(1) };
        }
        Some(Task::Completions { .. } | Task::Man { .. } | Task::Ready) | None => {}
    }
    for text in &command {
        well = well && shell.run_text(text).await;
    }
    for path in &file {
        well = well && run_file(&mut shell, path).await;
    }
    if command.is_empty() && file.is_empty() {
        use std::io::IsTerminal;
        if std::io::stdin().is_terminal() {
            repl::run(&mut shell).await;
        } else {
            well = run_file(&mut shell, "-").await;
        }
    }
    if well { ExitCode::SUCCESS } else { ExitCode::from(1) }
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

async fn run_file(shell: &mut Shell, path: &str) -> bool {
    let mut text = String::new();
    let read = if path == "-" {
        std::io::stdin().read_to_string(&mut text).map(|_| ())
    } else {
        std::fs::read_to_string(path).map(|read| text = read)
    };
    if let Err(error) = read {
        print_error(format_args!("{path}: {error}"));
        return false;
    }
    shell.run_text(&text).await
}
