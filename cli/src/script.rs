//! A source of statements, commands and the rows of COPY: a file, a text, or what is typed.
//!
//! It is read line by line, so a dump of any size needs no more memory than its longest statement.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read, Seek};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use crate::input::{Buffer, Piece, split_command};
use crate::variables::Variables;

/// A piped script beyond this size waits in a temporary file.
const PIPED_BYTES_MAX: usize = 64 << 20;
/// What a shell reports of a program that SIGINT ends.
const INTERRUPTED_STATUS: i32 = 130;

static IS_READING: AtomicBool = AtomicBool::new(false);

/// Lets Ctrl-C end a script that waits for its pipe, where there is no statement to cancel.
pub(crate) async fn exit_if_interrupted_while_reading() {
    while tokio::signal::ctrl_c().await.is_ok() {
        if IS_READING.load(Ordering::Relaxed) {
            std::process::exit(INTERRUPTED_STATUS);
        }
    }
}

/// The state of an open `\if`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Branch {
    Running,
    /// No condition has held yet.
    Waiting,
    /// An earlier branch has run, or the whole block is skipped.
    Done,
}

pub(crate) struct Script {
    lines: Box<dyn BufRead>,
    is_at_start: bool,
    pub(crate) buffer: Buffer,
    /// The open blocks, each with whether it has had its `\else`.
    pub(crate) blocks: Vec<(Branch, bool)>,
    /// The folder of its file; `None` for a text.
    pub(crate) folder: Option<PathBuf>,
    /// Whether it is what `dump-ddl` of 0.5.0 or earlier has printed.
    pub(crate) is_old_dump: bool,
}

impl Script {
    pub(crate) fn of_text(text: &str) -> Self {
        let lines = Box::new(Cursor::new(text.to_owned()));
        Self {
            lines,
            is_at_start: true,
            buffer: Buffer::default(),
            blocks: Vec::new(),
            folder: None,
            is_old_dump: false,
        }
    }

    /// Takes the text of `-c`, of which no line is a row of COPY.
    pub(crate) fn of_argument(text: &str) -> Self {
        let mut script = Self::of_text("");
        script.buffer.push(text);
        script
    }

    /// Opens a file, or standard input for `-`. Nothing of it runs unless all is UTF-8, except of a
    /// pipe that `is_streamed`.
    pub(crate) fn open(path: &Path, is_streamed: bool) -> io::Result<Self> {
        let pipe = |mut source: Box<dyn Read>| -> io::Result<Box<dyn BufRead>> {
            if is_streamed {
                return Ok(Box::new(BufReader::new(source)));
            }
            let mut whole = tempfile::spooled_tempfile(PIPED_BYTES_MAX);
            io::copy(&mut source, &mut whole)?;
            checked(whole)
        };
        let lines = match path.to_str() {
            Some("-") => pipe(Box::new(io::stdin()))?,
            _ if path.is_file() => checked(File::open(path)?)?,
            _ => pipe(Box::new(File::open(path)?))?,
        };
        Ok(Self { lines, folder: path.parent().map(Path::to_owned), ..Self::of_text("") })
    }

    /// Goes on with a text that was typed, instead of the lines that are left.
    pub(crate) fn continue_with(&mut self, text: &str) {
        self.lines = Box::new(Cursor::new(format!("{text}\n")));
    }

    /// Returns the next bytes, at least one unless it has ended, and leaves them to be read.
    pub(crate) fn peek(&mut self) -> io::Result<&[u8]> {
        self.lines.fill_buf()
    }

    pub(crate) fn has_lines(&mut self) -> bool {
        self.peek().is_ok_and(|bytes| !bytes.is_empty())
    }

    pub(crate) fn is_skipping(&self) -> bool {
        self.blocks.last().is_some_and(|(branch, _)| *branch != Branch::Running)
    }

    /// Returns the next piece that is whole. Of a skipped branch, it returns only `\if` and its like.
    pub(crate) fn next(&mut self, variables: &Variables) -> io::Result<Option<Piece>> {
        loop {
            if !self.is_skipping() {
                if let Some(piece) = self.buffer.next_with(variables) {
                    return Ok(Some(piece));
                }
            } else if let Some(command) = self.buffer.skip_to_command() {
                match split_command(&command).0 {
                    "if" | "elif" | "else" | "endif" => {
                        return Ok(Some(Piece::Command(command, String::new())));
                    }
                    _ => continue,
                }
            }
            IS_READING.store(true, Ordering::Relaxed);
            let has_read = self.read_on();
            IS_READING.store(false, Ordering::Relaxed);
            if !has_read? {
                return Ok(None);
            }
        }
    }

    /// Reads a line, or all up to one that may close an open quote. Returns whether there was any.
    fn read_on(&mut self) -> io::Result<bool> {
        let closing = Some(self.buffer.sign()).filter(|sign| "'\"$*".contains(*sign));
        let (mut text, mut start) = (String::new(), 0);
        while self.lines.read_line(&mut text)? > 0
            && closing.is_some_and(|sign| !text[start..].contains(sign))
        {
            start = text.len();
        }
        let mark = if std::mem::take(&mut self.is_at_start) { "\u{feff}" } else { "" };
        let text = text.strip_prefix(mark).unwrap_or(&text);
        if !text.is_empty() {
            self.buffer.push(text.strip_suffix('\n').unwrap_or(text));
        }
        Ok(!text.is_empty())
    }

    /// Returns the lines that follow a COPY FROM STDIN; `None` after the last line of a text, whose
    /// rows come from standard input.
    pub(crate) fn inline_rows(&mut self) -> Option<&mut dyn BufRead> {
        if self.folder.is_some() || self.has_lines() { Some(&mut self.lines) } else { None }
    }
}

fn checked(file: impl Read + Seek + 'static) -> io::Result<Box<dyn BufRead>> {
    let (mut lines, mut line) = (BufReader::new(file), String::new());
    lines.rewind()?;
    while lines.read_line(&mut line)? > 0 {
        line.clear();
    }
    lines.rewind()?;
    Ok(Box::new(lines))
}
