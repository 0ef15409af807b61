//! The binary `cnosdb`: reads its settings, starts a node, stops it when told to.

mod catalog;
mod certificate;
mod config;
mod connections;
mod console;
mod health;
mod init_sql;
mod log_repair;
mod membership;
mod memory;
mod node;
mod output;
mod ports;
mod recover;
mod signals;
mod tools;
mod unix_socket;

use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::Duration;

use clap::{CommandFactory, Parser, Subcommand};
use config::{Config, Flags};
use tokio::runtime::{Handle, Runtime};

/// How long what runs off the async threads may take once everything else has stopped.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);
/// Threads that plan and run queries need room for deep plans. The clone of the highest syntax tree takes
/// 19 MiB, and 80 MiB without optimization.
const STACK_BYTES: usize = if cfg!(debug_assertions) { 256 << 20 } else { 64 << 20 };
/// Walks that grow their stack leave so much for those below them that cannot, such as a clone.
const STACK_BYTES_LEFT_MIN: usize = STACK_BYTES / 2;
const _: () = assert!(STACK_BYTES >= query::flux::STACK_BYTES);
/// A lower limit of open files gets a warning: connections alone may take 1,100.
const OPEN_FILES_MIN: u64 = 4_096;

/// A time-series SQL database that speaks PostgreSQL.
#[derive(Parser)]
#[command(name = "cnosdb", version)]
struct Arguments {
    #[command(subcommand)]
    command: CommandKind,
}

#[derive(Subcommand)]
enum CommandKind {
    /// Runs the database until it is told to stop.
    Run(Box<Flags>),
    /// Prints the default settings, with what each means.
    Config,
    /// Checks a file of settings, and says what is wrong with it.
    Check {
        /// The file.
        file: std::path::PathBuf,
    },
    /// Looks into the files of a stopped node.
    Inspect(tools::Inspect),
    /// Repairs the damaged files of a stopped node.
    Repair(tools::Repair),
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
    /// Writes the catalog of a stopped node out, or makes one of what was written out.
    Catalog(catalog::Arguments),
    /// Turns the one node that is left of a cluster into a working cluster.
    Recover(recover::Arguments),
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let outcome = match arguments.command {
        CommandKind::Config => {
            output::print_line(config::DEFAULTS.strip_suffix('\n').unwrap_or(config::DEFAULTS))
        }
        CommandKind::Completions { shell } => {
            let mut command = Arguments::command();
            clap_complete::generate(shell, &mut command, "cnosdb", &mut output::Stdout);
            Ok(())
        }
        CommandKind::Man { folder } => {
            let written = clap_mangen::generate_to(Arguments::command(), &folder);
            written.map_err(|error| format!("{}: {error}", folder.display()))
        }
        CommandKind::Check { file } => config::check(&file),
        CommandKind::Inspect(arguments) => tools::inspect(&arguments),
        CommandKind::Repair(arguments) => tools::mend(&arguments),
        CommandKind::Catalog(arguments) => catalog::run(&arguments),
        CommandKind::Recover(arguments) => recover::run(&arguments),
        CommandKind::Run(flags) => config::load(&flags).and_then(|config| {
            if config.memory.bytes != 0 || memory::is_limited_by_group() {
                memory::bound_allocator(&config);
            }
            run(config)
        }),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            #[allow(clippy::print_stderr, reason = "the one clear line before the process ends")]
            {
                eprintln!("cnosdb: {message}");
            }
            ExitCode::FAILURE
        }
    }
}

fn run(mut config: Config) -> Result<(), String> {
    // Every node checks it, although only the founder uses it.
    config::root_password()?;
    start_log(&config)?;
    for step in &config.upgrade_steps {
        tracing::warn!("{step}");
    }
    raise_open_files_limit();
    let budget_bytes = memory::shares(&config)?.whole;
    connections::derive_limits(&mut config, budget_bytes);
    // A connection that panics ends alone; one line of it is enough.
    std::panic::set_hook(Box::new(|panic| tracing::error!(%panic, "a task panicked")));
    #[expect(
        deprecated,
        reason = "ring lacks post-quantum key exchange, but aws-lc is costly to build"
    )]
    let ring = rustls::crypto::ring::default_provider();
    if ring.install_default().is_err() {
        return Err("another TLS provider is installed".to_owned());
    }
    recursive::set_minimum_stack_size(STACK_BYTES_LEFT_MIN);
    recursive::set_stack_allocation_size(STACK_BYTES);
    // Queries have threads of their own: one that computes for long holds up no connection.
    let (runtime, queries) = (threads("cnosdb")?, threads("query")?);
    let outcome = runtime.block_on(serve(config, queries.handle().clone()));
    queries.shutdown_background();
    // What RocksDB still does must end before the process does: its own end would pull the ground away.
    runtime.shutdown_timeout(STOP_TIMEOUT);
    outcome
}

/// Raises the soft limit of open files to the hard one. Each session and each file of an open vnode
/// takes one, and the usual soft limit is 1,024.
fn raise_open_files_limit() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    match setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        Ok(()) if maximum.is_some_and(|limit| limit < OPEN_FILES_MIN) => {
            tracing::warn!(
                limit = maximum,
                "few files may be open: raise the hard limit (ulimit -Hn)"
            );
        }
        Ok(()) => tracing::info!(limit = maximum, before = current, "limit of open files"),
        Err(error) => tracing::warn!(limit = current, %error, "the limit of open files stays"),
    }
}

fn threads(name: &str) -> Result<Runtime, String> {
    let built = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name(name)
        .thread_stack_size(STACK_BYTES)
        .build();
    built.map_err(|error| format!("start threads: {error}"))
}

async fn serve(config: Config, queries: Handle) -> Result<(), String> {
    // Before anything listens, so that no signal is missed.
    let mut signals = signals::Signals::listen()?;
    let starting = Box::pin(node::Node::start(config, queries, signals.hangups()));
    // A node of a cluster may wait for others while it starts.
    let node = tokio::select! {
        started = starting => started?,
        () = signals.next_stop() => return Ok(()),
    };
    node.announce();
    signals.next_stop().await;
    tracing::info!("stopping");
    node.stop(signals.next_stop()).await;
    Ok(())
}

fn start_log(config: &Config) -> Result<(), String> {
    let filter = config.log.filter()?;
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    // A line that cannot be written, as where the disk of the log is full, is lost: to say so on the same way would
    // panic.
    let log = log.with_ansi(std::io::stderr().is_terminal()).log_internal_errors(false);
    match config.log.format {
        config::LogFormat::Text => log.init(),
        config::LogFormat::Json => log.json().init(),
    }
    Ok(())
}
