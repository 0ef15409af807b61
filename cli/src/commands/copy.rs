//! COPY through the client: `\copy`, rows within a script, and rows to standard output.
//!
//! Invariant: the rows of a COPY that fails are skipped, and never run as statements.

use std::fs::File;
use std::io::{self, BufRead};

use bytes::Bytes;

use super::Shell;
use crate::client::{COPY_BYTES, until_interrupted};
use crate::output::print_line;
use crate::script::Script;
use crate::tokens::{begins_with, words};

const USAGE: &str = "usage: \\copy TABLE FROM|TO 'FILE' [WITH (...)]";

pub(super) fn is_from_stdin(statement: &str) -> bool {
    stream_of(statement, "FROM").is_some()
}

pub(super) fn is_to_stdout(statement: &str) -> bool {
    stream_of(statement, "TO").is_some()
}

/// Returns the options of a COPY whose rows pass through the client in one direction.
fn stream_of<'a>(statement: &'a str, direction: &str) -> Option<&'a str> {
    if !begins_with(statement, &["COPY"]) || begins_with(statement, &["COPY INTO"]) {
        return None;
    }
    let (stream, end) = words(statement).skip_while(|(word, _)| word != direction).nth(1)?;
    matches!(stream.as_str(), "STDIN" | "STDOUT").then(|| &statement[end..])
}

impl Shell {
    pub(super) async fn copy(
        &mut self,
        arguments: &str,
        script: &mut Script,
    ) -> Result<(), String> {
        let (direction, end) =
            words(arguments).find(|(word, _)| word == "FROM" || word == "TO").ok_or(USAGE)?;
        let (start, rest) = (&arguments[..end], arguments[end..].trim_start());
        let (path, options) = split_path(rest).ok_or(USAGE)?;
        let keyword =
            if rest.starts_with('\'') { String::new() } else { path.to_ascii_lowercase() };
        let path = match (path.strip_prefix("~/"), std::env::home_dir()) {
            (Some(within), Some(home)) => home.join(within).display().to_string(),
            _ => path,
        };
        let is_load = direction == "FROM";
        let statement =
            format!("COPY {start} {} {options}", if is_load { "STDIN" } else { "STDOUT" });
        match keyword.as_str() {
            "program" => {
                return Err(
                    "\\copy runs no PROGRAM; pipe its output into \\copy TABLE FROM pstdin"
                        .to_owned(),
                );
            }
            "stdin" | "stdout" if is_load => {
                return self.copy_inline(&statement, script.inline_rows()).await;
            }
            "pstdin" | "pstdout" if is_load => return self.copy_inline(&statement, None).await,
            "stdin" | "stdout" | "pstdin" | "pstdout" => return self.statement(&statement).await,
            _ => self.begin_unless_autocommit().await?,
        }
        let canceller = self.client.canceller();
        if is_load {
            let rows = until_interrupted(canceller, self.client.copy_in(&statement, &path)).await;
            self.note_result(rows.as_ref().copied());
            self.inform(format_args!("COPY {}", rows?));
            return Ok(());
        }
        let create = || File::create(&path).map_err(|error| format!("{path}: {error}"));
        let bytes =
            until_interrupted(canceller, self.client.copy_out(&statement, create, true)).await?;
        self.inform(match self.is_like_psql {
            true => self.client.tag_of_copy().await,
            false => format!("COPY, {bytes} bytes"),
        });
        Ok(())
    }

    pub(super) async fn copy_to_output(&self, statement: &str) -> Result<(), String> {
        self.client
            .copy_out(statement.trim_end_matches(';'), || Ok(self.output.sink()), false)
            .await
            .map(drop)
    }

    /// Runs a COPY FROM STDIN with the lines of a script, or else with those of standard input.
    pub(super) async fn copy_inline(
        &mut self,
        statement: &str,
        mut inline: Option<&mut dyn BufRead>,
    ) -> Result<(), String> {
        self.begin_unless_autocommit().await?;
        let is_binary = stream_of(statement, "FROM").is_some_and(|options| {
            words(&options.replace(['(', ')', '\''], " ")).any(|(word, _)| word == "BINARY")
        });
        let (is_inline, mut has_ended) = (inline.is_some(), false);
        let mut must_ask = self.is_interactive && !is_inline;
        let mut pieces = std::iter::from_fn(|| {
            if std::mem::take(&mut must_ask) {
                print_line("Enter the rows, and end with \\. on a line of its own.");
            }
            let read = match &mut inline {
                _ if has_ended => return None,
                Some(lines) => read_rows(lines, is_binary),
                None => read_rows(&mut io::stdin().lock(), is_binary),
            };
            has_ended = !read.as_ref().is_ok_and(|rows| rows.len() >= COPY_BYTES);
            Some(read.map_err(|error| error.to_string()))
        });
        let copied = self.client.copy_pieces(statement.trim_end_matches(';'), &mut pieces);
        let copied = until_interrupted(self.client.canceller(), copied).await;
        if is_inline {
            pieces.for_each(drop);
        }
        self.note_result(copied.as_ref().copied());
        copied.and_then(|count| self.acknowledge(&format!("COPY {count}"), count))
    }
}

/// Returns the word or the quoted text at the start, and what follows it.
fn split_path(text: &str) -> Option<(String, &str)> {
    let (mut parts, mut rest) = (Vec::new(), text);
    while let Some(quoted) = rest.strip_prefix('\'') {
        let part;
        (part, rest) = quoted.split_once('\'')?;
        parts.push(part);
    }
    if parts.is_empty() {
        let (word, rest) = text.split_at(text.find([' ', '\t', '(']).unwrap_or(text.len()));
        return (!word.is_empty()).then(|| (word.to_owned(), rest));
    }
    Some((parts.join("'"), rest))
}

/// Reads whole lines. They are less than [`COPY_BYTES`] only at the end, or at the line `\.`.
fn read_rows(lines: &mut dyn BufRead, is_binary: bool) -> io::Result<Bytes> {
    let mut rows = Vec::new();
    while rows.len() < COPY_BYTES {
        let start = rows.len();
        let is_at_end = lines.read_until(b'\n', &mut rows)? == 0;
        if is_at_end || (!is_binary && matches!(&rows[start..], b"\\." | b"\\.\n" | b"\\.\r\n")) {
            rows.truncate(start);
            break;
        }
    }
    Ok(rows.into())
}
