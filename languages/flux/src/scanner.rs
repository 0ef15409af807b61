//! Splits a script into tokens. A `/` begins a regular expression unless it follows an operand.

use crate::context::compile;
use crate::error::{Error, Result, invalid};
use crate::meter::Reservation;
use crate::syntax::Position;
use crate::time::{Duration, parse_time};
use crate::value::{Text, Value};

const KEYWORDS: [&str; 13] = [
    "and", "or", "not", "exists", "if", "then", "else", "import", "package", "option", "return",
    "builtin", "testcase",
];
const PAIRS: [&str; 9] = ["|>", "=>", "<-", "==", "!=", "<=", ">=", "=~", "!~"];
const SINGLES: &str = "+-*/%^<>=()[]{},.:@?";
/// The estimated memory of a token and of its node in the tree.
const TOKEN_BYTES: usize = 128;

#[derive(Clone, PartialEq)]
pub(crate) enum Token<'a> {
    Name(&'a str),
    /// An operator, a bracket or a keyword.
    Symbol(&'a str),
    Literal(Value),
    /// A part of a string up to `${`. An expression, `}` and the rest of the string follow.
    StringPart(Text),
    End,
}

/// Returns the tokens, of which the last is `End`.
pub(crate) fn scan<'a>(text: &'a str, memory: &Reservation) -> Result<Vec<(Token<'a>, Position)>> {
    let mut scanner = Scanner { rest: text, position: Position { line: 1, column: 1 }, memory };
    // For each open brace, whether it is that of `${`.
    let mut braces = Vec::new();
    let (mut tokens, mut in_string, mut after_operand) = (Vec::new(), false, false);
    loop {
        memory.grow(TOKEN_BYTES)?;
        if !in_string {
            scanner.skip_blanks();
        }
        let position = scanner.position;
        let token = if in_string { scanner.string() } else { scanner.token(after_operand) };
        let token = token.map_err(|error| error.at(position))?;
        in_string = token == Token::Symbol("}") && braces.pop() == Some(true);
        after_operand =
            matches!(token, Token::Name(_) | Token::Literal(_) | Token::Symbol(")" | "]" | "}"));
        tokens.push((token.clone(), position));
        match token {
            Token::Symbol("{") => braces.push(false),
            Token::StringPart(_) => braces.push(true),
            Token::End => return Ok(tokens),
            _ => {}
        }
    }
}

struct Scanner<'a, 'm> {
    rest: &'a str,
    position: Position,
    memory: &'m Reservation,
}

impl<'a> Scanner<'a, '_> {
    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        for character in taken.chars() {
            self.position.column += 1;
            if character == '\n' {
                self.position = Position { line: self.position.line + 1, column: 1 };
            }
        }
        self.rest = rest;
        taken
    }

    fn take_while(&mut self, belongs: impl Fn(char) -> bool) -> &'a str {
        self.take(self.rest.find(|character| !belongs(character)).unwrap_or(self.rest.len()))
    }

    /// Takes a text of the given shape, in which `0` stands for any digit.
    fn eat(&mut self, shape: &str) -> bool {
        let fits =
            |(wanted, byte): (u8, u8)| wanted == byte || (wanted == b'0' && byte.is_ascii_digit());
        let is_next =
            self.rest.len() >= shape.len() && shape.bytes().zip(self.rest.bytes()).all(fits);
        if is_next {
            self.take(shape.len());
        }
        is_next
    }

    fn character(&mut self) -> Option<char> {
        let character = self.rest.chars().next()?;
        self.take(character.len_utf8());
        Some(character)
    }

    fn skip_blanks(&mut self) {
        loop {
            self.take_while(|character| character.is_whitespace() || character == '\u{feff}');
            if !self.eat("//") {
                return;
            }
            self.take_while(|character| character != '\n');
        }
    }

    fn token(&mut self, after_operand: bool) -> Result<Token<'a>> {
        let Some(first) = self.rest.chars().next() else { return Ok(Token::End) };
        if first.is_alphabetic() || first == '_' {
            let word = self.take_while(|character| character.is_alphanumeric() || character == '_');
            return Ok(if KEYWORDS.contains(&word) {
                Token::Symbol(word)
            } else {
                Token::Name(word)
            });
        }
        if self.rest.strip_prefix('.').unwrap_or(self.rest).starts_with(is_digit) {
            return self.number().map(Token::Literal);
        }
        if self.eat("\"") {
            return self.string();
        }
        if !after_operand && self.eat("/") {
            return self.regex().map(Token::Literal);
        }
        let is_comparison = after_operand && self.rest.starts_with("<-");
        if !is_comparison && PAIRS.iter().any(|pair| self.rest.starts_with(pair)) {
            return Ok(Token::Symbol(self.take(2)));
        }
        match first {
            _ if SINGLES.contains(first) => Ok(Token::Symbol(self.take(1))),
            '\'' => invalid("strings are written in double quotes"),
            '$' => invalid("unexpected $: the client has not replaced a variable of the dashboard"),
            _ => invalid(format!("unexpected character {first:?}")),
        }
    }

    /// Reads a number, a duration or a time.
    fn number(&mut self) -> Result<Value> {
        let start = self.rest;
        let taken = |scanner: &Self| &start[..start.len() - scanner.rest.len()];
        if self.eat("0000-00-00") {
            if self.eat("T00:00:00") {
                if self.eat(".") {
                    self.take_while(is_digit);
                }
                if !["Z", "+00:00", "-00:00"].iter().any(|zone| self.eat(zone)) {
                    return invalid("a time needs a zone, such as Z or +01:00");
                }
            }
            return parse_time(taken(self)).map(Value::Time);
        }
        self.take_while(is_digit);
        if self.eat(".") {
            self.take_while(is_digit);
            return taken(self).parse().map(Value::Float).or_else(|_| invalid("invalid float"));
        }
        if self.rest.starts_with(['y', 'm', 'w', 'd', 'h', 's', 'u', 'µ', 'n']) {
            self.take_while(char::is_alphanumeric);
            return Duration::parse(taken(self)).map(Value::Duration);
        }
        taken(self)
            .parse()
            .map(Value::Int)
            .or_else(|_| invalid(format!("the integer {} is out of range", taken(self))))
    }

    fn string(&mut self) -> Result<Token<'a>> {
        let mut bytes = Vec::new();
        let is_whole = loop {
            bytes.extend(
                self.take_while(|character| !matches!(character, '"' | '\\' | '$')).bytes(),
            );
            match self.character() {
                None => return invalid("the string has no closing quote"),
                Some('"') => break true,
                Some('\\') => bytes.push(self.escape()?),
                Some(_) if self.eat("{") => break false,
                Some(_) => bytes.push(b'$'),
            }
        };
        let text =
            String::from_utf8(bytes).or_else(|_| invalid("the string is not valid UTF-8"))?;
        Ok(if is_whole { Token::Literal(text.into()) } else { Token::StringPart(text.into()) })
    }

    fn escape(&mut self) -> Result<u8> {
        let byte = match self.character() {
            Some('n') => Some(b'\n'),
            Some('r') => Some(b'\r'),
            Some('t') => Some(b'\t'),
            Some(same @ ('\\' | '"' | '$')) => Some(same as u8),
            Some('x') => self.hex_byte(),
            _ => None,
        };
        byte.ok_or_else(|| Error::invalid(r"invalid escape in a string; write a backslash as \\"))
    }

    fn hex_byte(&mut self) -> Option<u8> {
        u8::try_from(self.character()?.to_digit(16)? * 16 + self.character()?.to_digit(16)?).ok()
    }

    fn regex(&mut self) -> Result<Value> {
        let mut bytes = Vec::new();
        loop {
            bytes.extend(
                self.take_while(|character| !matches!(character, '/' | '\\' | '\n')).bytes(),
            );
            let code = self
                .rest
                .strip_prefix("\\x")
                .and_then(|rest| u8::from_str_radix(rest.get(..2)?, 16).ok());
            match self.character() {
                Some('/') => break,
                Some('\\') if self.eat("/") => bytes.push(b'/'),
                Some('\\') if self.eat("\\") => bytes.extend(br"\\"),
                // Escapes beyond ASCII are the bytes of a character.
                Some('\\') if code.is_some_and(|code| !code.is_ascii()) && self.eat("x") => {
                    bytes.extend(self.hex_byte())
                }
                Some('\\') => bytes.push(b'\\'),
                _ => return invalid("the regular expression has no closing /"),
            }
        }

        let text = String::from_utf8(bytes)
            .or_else(|_| invalid("the regular expression is not valid UTF-8"))?;
        compile(&text, self.memory).map(Value::Regex)
    }
}

fn is_digit(character: char) -> bool {
    character.is_ascii_digit()
}
