//! What is typed or read from a file, line by line: whole statements and backslash commands come out of it, the rest waits.

use crate::tokens::end_of_token;
use crate::variables::{Variables, end_of_arguments};

/// Commands that take the statement before them, or the last one where none stands there.
const TAKE_QUERY: [&str; 7] = ["g", "gx", "gdesc", "gexec", "gset", "plot", "watch"];
/// Commands that read the rest of their line in their own way.
pub(crate) const TAKE_LINE: [&str; 6] = ["!", "change_tenant", "copy", "h", "help", "import"];
/// The commands for variables, conditions and the form of the output.
pub(crate) const SCRIPTING: [&str; 17] = [
    "a",
    "elif",
    "else",
    "endif",
    "f",
    "getenv",
    "gexec",
    "gset",
    "if",
    "pset",
    "qecho",
    "restrict",
    "set",
    "t",
    "unrestrict",
    "unset",
    "warn",
];

/// Returns the name of a command, and the rest.
pub(crate) fn split_command(command: &str) -> (&str, &str) {
    command.split_once(char::is_whitespace).unwrap_or((command, ""))
}

/// A statement or a command to be run.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Piece {
    /// Up to its semicolon, which is with it.
    Statement(String),
    /// Without its backslash, and the statement that it takes.
    Command(String, String),
}

/// Text that was not run yet.
#[derive(Debug, Default)]
pub(crate) struct Buffer {
    text: String,
    /// Where what was not run begins.
    begin: usize,
    seen: Seen,
    /// The length of the end of the text that holds no value of a variable.
    unexpanded_bytes: usize,
}

/// How far the text was looked at.
#[derive(Clone, Copy, Debug, Default)]
struct Seen {
    /// The next sign to be looked at, or the quote that is open, from the beginning of what was not run.
    at: usize,
    brackets: usize,
}

impl Buffer {
    /// Adds a line, or many.
    pub(crate) fn push(&mut self, text: &str) {
        self.text.drain(..std::mem::take(&mut self.begin));
        self.unexpanded_bytes += text.len() + 1;
        self.text.push_str(text);
        self.text.push('\n');
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    fn left(&self) -> &str {
        &self.text[self.begin..]
    }

    /// Returns whether nothing waits.
    pub(crate) fn is_empty(&self) -> bool {
        self.left().trim().is_empty()
    }

    /// Passes over so many bytes.
    fn pass(&mut self, bytes: usize) {
        self.begin += bytes;
        self.seen = Seen::default();
        if self.begin == self.text.len() {
            self.clear();
        }
    }

    /// Takes the next statement that is whole, or the next command.
    pub(crate) fn next(&mut self) -> Option<Piece> {
        self.next_with(&Variables::default())
    }

    /// Does [`Self::next`], and puts in the values of variables.
    pub(crate) fn next_with(&mut self, variables: &Variables) -> Option<Piece> {
        loop {
            match scan(&self.text[self.begin..], &mut self.seen) {
                Scanned::Ends(end) => {
                    let statement = self.left()[..end].trim().to_owned();
                    self.pass(end);
                    return Some(Piece::Statement(statement));
                }
                Scanned::Command(at) => {
                    let command = self.cut_command(at);
                    let mut query = String::new();
                    if TAKE_QUERY.contains(&split_command(&command).0) {
                        self.left()[..at].trim().clone_into(&mut query);
                        self.pass(at);
                    }
                    return Some(Piece::Command(command, query));
                }
                Scanned::Colon(at) => self.expand(at, variables),
                Scanned::Open(_) => return None,
            }
        }
    }

    /// Drops the text up to the next command, and takes that. A statement that was begun before stays.
    pub(crate) fn skip_to_command(&mut self) -> Option<String> {
        let (start, mut seen) = (self.begin + self.seen.at, Seen::default());
        let is_command = loop {
            match scan(&self.text[start..], &mut seen) {
                Scanned::Ends(end) => seen.at = end,
                Scanned::Colon(_) => {}
                Scanned::Command(_) => break true,
                Scanned::Open(_) => break false,
            }
        };
        // An open quote stays with the `E` before it.
        let skipped = &self.text[start..start + seen.at];
        let length = if is_command {
            seen.at
        } else {
            skipped.trim_end_matches(char::is_alphanumeric).len()
        };
        self.text.drain(start..start + length);
        is_command.then(|| self.cut_command(self.seen.at))
    }

    /// Removes the command at a place. As in psql, a backslash may end it, and two lead back to SQL.
    fn cut_command(&mut self, at: usize) -> String {
        let line = self.left()[at + 1..].split('\n').next().unwrap_or_default();
        let name = split_command(line).0;
        let has_arguments = !TAKE_LINE.contains(&name);
        let (command, rest) =
            line.split_at(if has_arguments { end_of_arguments(line) } else { line.len() });
        let length = 1 + command.len() + if rest.starts_with(r"\\") { 2 } else { 0 };
        let (command, start) = (command.trim().to_owned(), self.begin + at);
        self.text.drain(start..start + length);
        command
    }

    /// Replaces the reference at a place by its value, which is read as SQL but has no variables itself.
    fn expand(&mut self, at: usize, variables: &Variables) {
        let start = self.begin + at;
        if self.text.len() - start <= self.unexpanded_bytes
            && let Some((length, value)) = variables.expand(&self.text[start..])
        {
            self.unexpanded_bytes = self.text.len() - start - length;
            self.text.replace_range(start..start + length, &value);
            self.seen.at = at;
        }
    }

    /// Takes what is left at the end of a file: a last statement needs no semicolon.
    pub(crate) fn rest(&mut self) -> Option<Piece> {
        let rest = self.left().trim().to_owned();
        self.clear();
        (!rest.is_empty()).then_some(Piece::Statement(rest))
    }

    /// Returns the sign of the prompt: what the next line goes on with.
    pub(crate) fn sign(&self) -> char {
        if self.is_empty() {
            return '=';
        }
        match scan(self.left(), &mut self.seen.clone()) {
            Scanned::Open(sign) => sign,
            Scanned::Ends(_) | Scanned::Command(_) | Scanned::Colon(_) => '-',
        }
    }
}

enum Scanned {
    /// A statement ends here, behind its semicolon.
    Ends(usize),
    /// A command begins here.
    Command(usize),
    /// A variable may begin here.
    Colon(usize),
    /// Nothing is whole: a quote, a comment or a bracket is open, or the statement has no end.
    Open(char),
}

/// Looks for the first end of a statement, or the first backslash or colon that is not quoted, from where it was looked
/// at before.
fn scan(text: &str, seen: &mut Seen) -> Scanned {
    while let Some(byte) = text.as_bytes().get(seen.at) {
        let at = seen.at;
        match byte {
            b';' if seen.brackets == 0 => return Scanned::Ends(at + 1),
            b'\\' => return Scanned::Command(at),
            b'(' => seen.brackets += 1,
            b')' => seen.brackets = seen.brackets.saturating_sub(1),
            _ => {}
        }
        match end_of_token(text, at) {
            Ok(end) => seen.at = end,
            Err(sign) => return Scanned::Open(sign),
        }
        if *byte == b':' {
            return Scanned::Colon(at);
        }
    }
    Scanned::Open(if seen.brackets > 0 { '(' } else { '-' })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pieces(lines: &[&str]) -> (Vec<String>, char) {
        let (mut buffer, mut found) = (Buffer::default(), Vec::new());
        for line in lines {
            buffer.push(line);
            while let Some(piece) = buffer.next() {
                found.push(match piece {
                    Piece::Statement(text) => text,
                    Piece::Command(command, query) => format!("{query}\\{command}"),
                });
            }
        }
        (found, buffer.sign())
    }

    #[test]
    fn statements_end_at_semicolons_that_are_not_quoted() {
        let cases: [(&[&str], &[&str], char); 11] = [
            (&["SELECT 1; SELECT 2;"], &["SELECT 1;", "SELECT 2;"], '='),
            (&["SELECT ';' ;"], &["SELECT ';' ;"], '='),
            (&["SELECT \";\" -- ;", ";"], &["SELECT \";\" -- ;\n;"], '='),
            (&["/* ; /* */ ; */ SELECT $$;$$;"], &["/* ; /* */ ; */ SELECT $$;$$;"], '='),
            (&["SELECT $1;"], &["SELECT $1;"], '='),
            (&["SELECT E'\\';';"], &["SELECT E'\\';';"], '='),
            (&["SELECT E'it''s \\';';"], &["SELECT E'it''s \\';';"], '='),
            (&["SELECT 'open"], &[], '\''),
            (&["SELECT 'open", "';"], &["SELECT 'open\n';"], '='),
            (&["SELECT (1"], &[], '('),
            (&["SELECT 1"], &[], '-'),
        ];
        for (lines, found, sign) in cases {
            let (expected, sign) = (found.iter().map(|one| (*one).to_owned()).collect(), sign);
            assert_eq!(pieces(lines), (expected, sign), "{lines:?}");
        }
    }

    #[test]
    fn commands_take_the_statement_before_them_or_leave_it() {
        assert_eq!(pieces(&["SELECT 1 \\gx"]), (vec!["SELECT 1\\gx".to_owned()], '='));
        assert_eq!(pieces(&["SELECT 1", "\\timing"]), (vec!["\\timing".to_owned()], '-'));
        let (found, _) = pieces(&["SELECT 1", "\\x", "+ 1;"]);
        assert_eq!(found.len(), 2);
        assert!(found[1].starts_with("SELECT 1") && found[1].ends_with("+ 1;"), "{found:?}");
    }
}
