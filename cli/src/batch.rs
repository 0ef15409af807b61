//! The options that say what runs and how its answers look, and the run of `-c` and `-f`.

use clap::ArgMatches;

use crate::client::Client;
use crate::commands::Shell;
use crate::render::{Format, Style};

#[derive(clap::Args)]
#[command(next_help_heading = "Scripts and answers")]
pub(crate) struct BatchOptions {
    /// Runs this and ends. May be given several times.
    #[arg(short, long)]
    command: Vec<String>,
    /// Runs the statements of this file and ends; `-` is standard input.
    #[arg(short, long)]
    file: Vec<String>,
    /// Runs all of them in one transaction.
    #[arg(short = '1', long)]
    single_transaction: bool,
    /// Sets a variable. With ON_ERROR_STOP=off, a script goes on after an error.
    #[arg(short, long, alias = "set", value_name = "NAME=VALUE")]
    variable: Vec<String>,
    /// Form of the answers.
    #[arg(long, default_value = "table", overrides_with_all = ["no_align", "csv"])]
    format: Format,
    /// Prints values with a separator between them, as psql does.
    #[arg(short = 'A', long, overrides_with = "csv")]
    no_align: bool,
    /// Prints CSV as psql does.
    #[arg(long)]
    csv: bool,
    /// Prints neither header nor footer.
    #[arg(short, long)]
    tuples_only: bool,
    /// The separator of --no-align.
    #[arg(short = 'F', long, default_value = "|", allow_hyphen_values = true)]
    field_separator: String,
    /// Prints each value on a line of its own.
    #[arg(short = 'x', long)]
    expanded: bool,
    /// Sets an option of \pset.
    #[arg(short = 'P', long, value_name = "NAME=VALUE")]
    pset: Vec<String>,
    /// Writes the answers to this file.
    #[arg(short, long, value_name = "FILE")]
    output: Option<String>,
    /// Prints only rows, notices and errors.
    #[arg(short, long)]
    quiet: bool,
    /// Has no effect: no file is read at the start.
    #[arg(short = 'X', long = "no-psqlrc")]
    _no_psqlrc: bool,
}

impl BatchOptions {
    pub(crate) fn has_scripts(&self) -> bool {
        !self.command.is_empty() || !self.file.is_empty()
    }

    pub(crate) fn is_like_psql(&self) -> bool {
        self.no_align || self.tuples_only || self.csv
    }

    pub(crate) fn shell(&self, client: Client, is_interactive: bool) -> Result<Shell, String> {
        if is_interactive && self.single_transaction {
            return Err("--single-transaction needs -c, -f or a pipe".to_owned());
        }
        let style = Style {
            format: match (self.no_align, self.csv) {
                (_, true) => Format::PsqlCsv,
                (true, _) => Format::Unaligned,
                _ => self.format,
            },
            is_expanded: self.expanded,
            is_bare: self.tuples_only,
            has_footer: true,
            separator: self.field_separator.clone(),
            null: None,
        };
        let mut shell = Shell::new(client, style, self.is_like_psql());
        shell.output.has_pager = is_interactive;
        shell.variables.note("QUIET", self.quiet);
        for (name, value) in self.variable.iter().map(|text| assignment(text)) {
            shell.variables.set(name, value)?;
        }
        for (name, value) in self.pset.iter().map(|text| assignment(text)) {
            shell.set_style(name, value)?;
        }
        if let Some(path) = &self.output {
            shell.output.redirect(path)?;
        }
        Ok(shell)
    }

    /// Runs the scripts, or else standard input. Returns whether that succeeded.
    pub(crate) async fn run(&self, shell: &mut Shell, matches: &ArgMatches) -> bool {
        let places = |option| matches.indices_of(option).into_iter().flatten();
        let commands =
            places("command").zip(&self.command).map(|(at, text)| (at, false, text.as_str()));
        let files = places("file").zip(&self.file).map(|(at, path)| (at, true, path.as_str()));
        let mut scripts = Vec::from_iter(commands.chain(files));
        scripts.extend(scripts.is_empty().then_some((0, true, "-")));
        scripts.sort_unstable();
        if self.is_like_psql() {
            crate::interrupt::listen();
            tokio::spawn(crate::script::exit_if_interrupted_while_reading());
        }
        let run_all = async |shell: &mut Shell| {
            let mut has_succeeded = true;
            for (_, is_file, text) in scripts {
                has_succeeded =
                    if is_file { shell.run_file(text).await } else { shell.run_text(text).await };
                if shell.quit || (!has_succeeded && shell.stops_at_failure(0)) {
                    break;
                }
            }
            has_succeeded
        };
        if self.single_transaction {
            shell.in_transaction(run_all).await
        } else {
            run_all(shell).await
        }
    }
}

fn assignment(text: &str) -> (&str, Option<&str>) {
    text.split_once('=').map_or((text, None), |(name, value)| (name, Some(value)))
}
