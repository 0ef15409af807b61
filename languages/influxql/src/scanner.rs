//! Splits text into tokens. A scanner is a position, so the parser looks ahead by copying it.
//!
//! Positions in errors are those of InfluxDB: a string is reported one character early, and the
//! end of the text one character late if a word or a space comes before it.

const KEYWORDS: &str = "ALL ALTER ANALYZE AND ANY AS ASC BEGIN BY CARDINALITY CONTINUOUS CREATE \
    DATABASE DATABASES DEFAULT DELETE DESC DESTINATIONS DIAGNOSTICS DISTINCT DROP DURATION END \
    EVERY EXACT EXPLAIN FALSE FIELD FOR FROM GRANT GRANTS GROUP GROUPS IN INF INSERT INTO KEY KEYS \
    KILL LIMIT MEASUREMENT MEASUREMENTS NAME OFFSET ON OR ORDER PASSWORD POLICIES POLICY \
    PRIVILEGES QUERIES QUERY READ REPLICATION RESAMPLE RETENTION REVOKE SELECT SERIES SET SHARD \
    SHARDS SHOW SLIMIT SOFFSET STATS SUBSCRIPTION SUBSCRIPTIONS TAG TO TRUE USER USERS VALUES \
    WHERE WITH WRITE";

/// Longer symbols come before their prefixes.
const SYMBOLS: [&str; 24] = [
    "=~", "!~", "!=", "<>", "<=", ">=", "::", "=", "<", ">", ":", "+", "-", "*", "/", "%", "&",
    "|", "^", "(", ")", ",", ";", ".",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A keyword in upper case, or a symbol.
    Word(&'static str),
    Identifier,
    Parameter,
    String,
    Integer,
    Float,
    Duration,
    Regex,
    /// White space or a comment.
    Space,
    /// Text that is no token, and what errors call it if it is empty.
    Bad(&'static str),
    End,
}

#[derive(Clone, Debug)]
pub(crate) struct Token {
    pub(crate) kind: Kind,
    /// The text without quotes and escapes; empty for words.
    pub(crate) text: String,
    /// The offset in bytes that errors report.
    pub(crate) at: usize,
}

impl Token {
    /// Returns what errors call the token.
    pub(crate) fn shown(&self) -> &str {
        match self.kind {
            _ if !self.text.is_empty() => &self.text,
            Kind::Word(name) | Kind::Bad(name) => name,
            Kind::Identifier => "IDENT",
            Kind::String => "STRING",
            Kind::End => "EOF",
            _ => "",
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Scanner<'a> {
    text: &'a str,
    /// May be one more than the length of the text.
    at: usize,
}

pub(crate) fn keyword(word: &str) -> Option<&'static str> {
    static SORTED: std::sync::LazyLock<Vec<&str>> =
        std::sync::LazyLock::new(|| KEYWORDS.split(' ').collect());
    let upper = || word.bytes().map(|byte| byte.to_ascii_uppercase());
    SORTED.binary_search_by(|keyword| keyword.bytes().cmp(upper())).ok().map(|index| SORTED[index])
}

pub(crate) fn is_word_char(char: char) -> bool {
    char.is_ascii_alphanumeric() || char == '_'
}

fn is_space(char: char) -> bool {
    matches!(char, ' ' | '\t' | '\n' | '\r')
}

impl<'a> Scanner<'a> {
    pub(crate) fn new(text: &'a str) -> Self {
        Self { text, at: 0 }
    }

    pub(crate) fn rest(&self) -> &'a str {
        self.text.get(self.at..).unwrap_or_default()
    }

    /// Returns "line 1, char 5" for an offset.
    pub(crate) fn position(&self, at: usize) -> String {
        let before = &self.text[..self.text.floor_char_boundary(at)];
        let before = before.replace("\r\n", "\n").replace('\r', "\n");
        let column = before.chars().rev().take_while(|char| *char != '\n').count();
        let column = column + at.saturating_sub(self.text.len());
        format!("line {}, char {}", before.matches('\n').count() + 1, column + 1)
    }

    pub(crate) fn next(&mut self) -> Token {
        let (at, rest) = (self.at, self.rest());
        let token = |kind, text: &str| Token { kind, text: text.to_owned(), at };
        let Some(first) = rest.chars().next() else { return token(Kind::End, "") };
        let starts_number = |text: &str| text.starts_with(|char: char| char.is_ascii_digit());
        match first {
            _ if is_space(first) => token(Kind::Space, self.take_run(is_space)),
            _ if starts_number(rest.strip_prefix('.').unwrap_or(rest)) => self.number(),
            _ if is_word_char(first) || first == '"' => match self.name() {
                (name, false) => match keyword(&name.text) {
                    Some(word) => token(Kind::Word(word), ""),
                    None => name,
                },
                (quoted, true) => quoted,
            },
            '\'' => self.quoted('\'', Kind::String),
            '$' => {
                self.at += 1;
                let (name, _) = self.name();
                let kind = if name.kind == Kind::Identifier { Kind::Parameter } else { name.kind };
                token(kind, &format!("${}", name.text))
            }
            _ if rest.starts_with("--") => {
                self.take_run(|char| char != '\n' && char != '\r');
                token(Kind::Space, "")
            }
            _ if rest.starts_with("/*") => {
                let end = rest[2..].find("*/");
                self.at += end.map_or(rest.len(), |end| end + 4);
                token(if end.is_some() { Kind::Space } else { Kind::Bad("ILLEGAL") }, "")
            }
            _ => {
                let symbol = SYMBOLS.into_iter().find(|symbol| rest.starts_with(symbol));
                self.at += symbol.map_or(first.len_utf8(), str::len);
                match symbol {
                    Some("<>") => token(Kind::Word("!="), ""),
                    Some(symbol) => token(Kind::Word(symbol), ""),
                    None => token(Kind::Bad("ILLEGAL"), &rest[..first.len_utf8()]),
                }
            }
        }
    }

    /// Reads `/…/` if it comes next. The parser asks for it where no division can be.
    pub(crate) fn regex(&mut self) -> Option<Token> {
        if self.rest().is_empty() {
            self.at = self.text.len() + 1;
        }
        let at = self.at.saturating_sub(1);
        let mut chars = self.rest().strip_prefix('/')?.chars();
        let mut text = String::new();
        let kind = loop {
            match chars.next() {
                None | Some('\n' | '\r') => break Kind::Bad("BADREGEX"),
                Some('/') => break Kind::Regex,
                Some('\\') if chars.as_str().starts_with('/') => text.extend(chars.next()),
                Some(char) => text.push(char),
            }
        };
        self.at = self.text.len() - chars.as_str().len();
        Some(Token { kind, text, at })
    }

    fn take(&mut self, test: impl Fn(char) -> bool) -> &'a str {
        let rest = self.rest();
        let taken = &rest[..rest.find(|char| !test(char)).unwrap_or(rest.len())];
        self.at += taken.len();
        taken
    }

    /// Like `take`, but also steps over the end of the text.
    fn take_run(&mut self, test: impl Fn(char) -> bool) -> &'a str {
        let taken = self.take(test);
        if self.rest().is_empty() {
            self.at = self.text.len() + 1;
        }
        taken
    }

    /// Returns an identifier, and whether it was quoted.
    fn name(&mut self) -> (Token, bool) {
        let at = self.at;
        let bare = self.take_run(is_word_char);
        if !self.rest().starts_with('"') {
            return (Token { kind: Kind::Identifier, text: bare.to_owned(), at }, false);
        }
        let token = self.quoted('"', Kind::Identifier);
        (if token.kind == Kind::Identifier { Token { at, ..token } } else { token }, true)
    }

    fn quoted(&mut self, quote: char, kind: Kind) -> Token {
        let mut token = Token { kind, text: String::new(), at: self.at.saturating_sub(1) };
        let mut chars = self.rest()[1..].chars();
        while token.kind == kind {
            match chars.next() {
                Some(char) if char == quote => break,
                None | Some('\n' | '\r') => token.kind = Kind::Bad("BADSTRING"),
                Some('\\') => match chars.next() {
                    Some('n') => token.text.push('\n'),
                    Some(char @ ('\\' | '"' | '\'')) => token.text.push(char),
                    other => {
                        let at = self.text.len() - chars.as_str().len() - 1;
                        let text = format!("\\{}", other.unwrap_or_default());
                        token = Token { kind: Kind::Bad("BADESCAPE"), text, at };
                    }
                },
                Some(char) => token.text.push(char),
            }
        }
        self.at = self.text.len() - chars.as_str().len();
        token
    }

    fn number(&mut self) -> Token {
        let at = self.at;
        let is_unit = |char: char| char.is_ascii_alphabetic() || char == 'µ';
        self.take(|char| char.is_ascii_digit());
        let kind = if self.rest().starts_with('.') {
            self.at += 1;
            self.take(|char| char.is_ascii_digit());
            Kind::Float
        } else if self.rest().starts_with(is_unit) {
            self.take(|char| is_unit(char) || char.is_ascii_digit());
            Kind::Duration
        } else {
            Kind::Integer
        };
        Token { kind, text: self.text[at..self.at].trim_end_matches('.').to_owned(), at }
    }
}
