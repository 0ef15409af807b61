//! Where answers go: standard output, a pager where they are longer than the terminal, or a file.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::process::{Command, Stdio};

use crate::render::Style;
use crate::rows::Rows;

/// The pager where neither `PSQL_PAGER` nor `PAGER` names one: it ends by itself after one page.
const PAGER: &str = "less -FSRX";
/// What a shell reports of a program that SIGPIPE ends. Not 0, because the rest of a script has not run.
const CLOSED_PIPE_STATUS: i32 = 141;
const WRITE_BYTES: usize = 256 << 10;

/// Takes answers.
#[derive(Default)]
pub(crate) struct Output {
    file: Option<File>,
    pub(crate) has_pager: bool,
}

impl Output {
    /// Sends answers to a file from now on, or to standard output.
    pub(crate) fn redirect(&mut self, path: &str) -> Result<(), String> {
        self.file = match path {
            "" => None,
            path => Some(File::create(path).map_err(|error| format!("{path}: {error}"))?),
        };
        Ok(())
    }

    /// Returns the file, or else standard output.
    pub(crate) fn sink(&self) -> Box<dyn Write + '_> {
        match &self.file {
            Some(file) => Box::new(file),
            None => Box::new(Stdout),
        }
    }

    pub(crate) fn write_rows(&mut self, rows: &Rows, style: &Style) -> Result<(), String> {
        if self.has_pager && self.file.is_none() && terminal().is_some() {
            let mut text = Vec::new();
            style.write(rows, &mut text).map_err(|error| error.to_string())?;
            return self.write(&String::from_utf8_lossy(&text));
        }
        let mut out = BufWriter::with_capacity(WRITE_BYTES, self.sink());
        style.write(rows, &mut out).and_then(|()| out.flush()).map_err(|error| error.to_string())
    }

    /// Writes an answer.
    pub(crate) fn write(&mut self, text: &str) -> Result<(), String> {
        if let Some(file) = &mut self.file {
            return file.write_all(text.as_bytes()).map_err(|error| error.to_string());
        }
        if self.has_pager && is_long(text) && page(text) {
            return Ok(());
        }
        let written = Stdout.write_all(text.as_bytes()).and_then(|()| Stdout.flush());
        written.map_err(|error| error.to_string())
    }
}

/// Standard output. If its pipe is closed, as `head` does, the program ends quietly.
pub(crate) struct Stdout;

impl Write for Stdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        io::stdout().write(bytes).inspect_err(exit_if_closed)
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stdout().flush().inspect_err(exit_if_closed)
    }
}

fn exit_if_closed(error: &io::Error) {
    if error.kind() == io::ErrorKind::BrokenPipe {
        std::process::exit(CLOSED_PIPE_STATUS);
    }
}

/// Prints a line. If that fails, as on a full disk, the program ends with 1.
pub(crate) fn print_line(text: impl Display) {
    if let Err(error) = writeln!(Stdout, "{text}") {
        print_error(format_args!("cnosdb-cli: write to standard output: {error}"));
        std::process::exit(1);
    }
}

/// Prints a line on standard error.
pub(crate) fn print_error(text: impl Display) {
    // There is nowhere left to report a failure.
    writeln!(io::stderr(), "{text}").ok();
}

/// Returns the columns and lines of the terminal.
pub(crate) fn terminal() -> Option<(usize, usize)> {
    if !io::stdout().is_terminal() {
        return None;
    }
    let (columns, lines) = crossterm::terminal::size().ok()?;
    Some((columns.into(), lines.into()))
}

fn is_long(text: &str) -> bool {
    terminal().is_some_and(|(columns, lines)| {
        let mut count = 0;
        text.lines().any(|line| {
            count += 1;
            count >= lines || line.chars().count() > columns
        })
    })
}

/// Shows a text in the pager; returns whether there is one.
fn page(text: &str) -> bool {
    let named = ["PSQL_PAGER", "PAGER"].iter().find_map(|name| std::env::var(name).ok());
    let pager = named.unwrap_or_else(|| PAGER.to_owned());
    if pager.trim().is_empty() {
        return false;
    }
    let started = Command::new("sh").arg("-c").arg(&pager).stdin(Stdio::piped()).spawn();
    let Ok(mut started) = started else { return false };
    if let Some(mut stdin) = started.stdin.take() {
        // A pager may be left before it has read everything.
        stdin.write_all(text.as_bytes()).ok();
    }
    // What the shell says where there is no such program, or none that it may run.
    started.wait().is_ok_and(|status| !matches!(status.code(), Some(126 | 127)))
}
