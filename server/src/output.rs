//! Standard output of the commands. A reader that stops early, as `head` does, is not an error.

use std::fmt::Display;
use std::io::{self, ErrorKind, Write};

/// Standard output that discards what is written after its pipe was closed.
pub(crate) struct Stdout;

impl Write for Stdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match io::stdout().write(bytes) {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(bytes.len()),
            written => written,
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match io::stdout().flush() {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
            flushed => flushed,
        }
    }
}

/// Prints a text and a line end.
pub(crate) fn print_line(text: impl Display) -> Result<(), String> {
    writeln!(Stdout, "{text}").map_err(|error| format!("write to standard output: {error}"))
}
