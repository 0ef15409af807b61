//! Parses text into statements by recursive descent. This file has the steps that all statements share.

mod definitions;
mod expressions;
mod select;
mod show;

use std::collections::HashMap;

use go_regex::Pattern;

use crate::error::{Error, Result, invalid};
use crate::parameters::Parameters;
use crate::scanner::{Kind, Scanner, Token};
use crate::statement::Statement;
use crate::time::parse_duration;

/// The length of a request's statements, with their parameters put in.
pub const TEXT_BYTES_MAX: usize = 4 << 20;
/// The depth of parentheses, calls and subqueries, and the length of a chain of arithmetic.
pub const NESTING_MAX: usize = 100;
/// The number of different regular expressions in a request.
const PATTERNS_MAX: usize = 256;

/// Parses statements that are separated by semicolons.
///
/// InfluxDB puts "error parsing query: " before the text of an error.
pub fn parse(text: &str, parameters: &Parameters) -> Result<Vec<Statement>> {
    let mut parser = Parser {
        scanner: Scanner::new(text),
        parameters,
        depth: 0,
        text_bytes: text.len(),
        patterns: HashMap::new(),
    };
    let mut statements = Vec::new();
    loop {
        parser.check_length()?;
        while parser.accept(";") {}
        if parser.peek().kind == Kind::End {
            return Ok(statements);
        }
        statements.push(parser.statement()?);
        if parser.peek().kind != Kind::End {
            parser.expect(&[";"])?;
        }
    }
}

struct Parser<'a> {
    scanner: Scanner<'a>,
    parameters: &'a Parameters,
    depth: usize,
    text_bytes: usize,
    patterns: HashMap<String, Pattern>,
}

impl Parser<'_> {
    fn statement(&mut self) -> Result<Statement> {
        let first = [
            "SELECT", "DELETE", "SHOW", "CREATE", "DROP", "EXPLAIN", "GRANT", "REVOKE", "ALTER",
            "SET", "KILL",
        ];
        match self.one_of(&first)? {
            "SELECT" => Ok(Statement::Select(Box::new(self.select()?))),
            "DELETE" => {
                let (sources, condition) = self.deleted()?;
                Ok(Statement::Delete { sources, condition })
            }
            "SHOW" => self.show(),
            "CREATE" => self.create(),
            "DROP" => self.drop(),
            "EXPLAIN" => {
                let analyze = self.accept("ANALYZE");
                self.expect(&["SELECT"])?;
                Ok(Statement::Explain { select: Box::new(self.select()?), analyze })
            }
            "GRANT" => {
                let (privilege, database) = self.privilege("TO")?;
                Ok(Statement::Grant { privilege, database, user: self.identifier()? })
            }
            "REVOKE" => {
                let (privilege, database) = self.privilege("FROM")?;
                Ok(Statement::Revoke { privilege, database, user: self.identifier()? })
            }
            "ALTER" => self.alter_policy(),
            "SET" => {
                self.expect(&["PASSWORD", "FOR"])?;
                let name = self.identifier()?;
                self.expect(&["="])?;
                Ok(Statement::SetPassword { name, password: self.string()? })
            }
            _ => {
                self.expect(&["QUERY"])?;
                Ok(Statement::KillQuery { id: self.id()?, host: self.name_after("ON")? })
            }
        }
    }

    fn check_length(&self) -> Result<()> {
        if self.text_bytes > TEXT_BYTES_MAX {
            return Err(Error::Limit(format!("query is longer than {TEXT_BYTES_MAX} bytes")));
        }
        Ok(())
    }

    /// Runs `parse` one level deeper.
    fn nested<T>(&mut self, parse: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.check_length()?;
        let depth = self.depth;
        self.deepen()?;
        let parsed = parse(self);
        self.depth = depth;
        parsed
    }

    fn deepen(&mut self) -> Result<()> {
        self.depth += 1;
        if self.depth > NESTING_MAX {
            return Err(Error::Limit(format!("query is nested deeper than {NESTING_MAX} levels")));
        }
        Ok(())
    }

    fn bound(&self, token: Token) -> Token {
        match (token.kind == Kind::Parameter).then(|| self.parameters.token(&token.text[1..])) {
            Some(Ok((kind, text))) => Token { kind, text, at: token.at },
            _ => token,
        }
    }

    /// Returns the very next token, which may be space.
    fn adjacent(&mut self) -> Token {
        let token = self.scanner.next();
        let written = token.text.len();
        let token = self.bound(token);
        self.text_bytes += token.text.len().saturating_sub(written);
        token
    }

    fn next(&mut self) -> Token {
        loop {
            let token = self.adjacent();
            if token.kind != Kind::Space {
                return token;
            }
        }
    }

    /// Skips space and returns the next token without consuming it.
    fn peek(&mut self) -> Token {
        loop {
            let mut ahead = self.scanner;
            let token = ahead.next();
            if token.kind != Kind::Space {
                return self.bound(token);
            }
            self.scanner = ahead;
        }
    }

    fn accept(&mut self, word: &'static str) -> bool {
        let found = self.peek().kind == Kind::Word(word);
        if found {
            self.next();
        }
        found
    }

    /// Like `accept`, where no space may come first.
    fn accept_adjacent(&mut self, word: &'static str) -> bool {
        let mut ahead = self.scanner;
        let found = ahead.next().kind == Kind::Word(word);
        if found {
            self.scanner = ahead;
        }
        found
    }

    /// Consumes all of `words`, in order.
    fn expect(&mut self, words: &[&'static str]) -> Result<()> {
        words.iter().try_for_each(|word| self.one_of(&[word]).map(drop))
    }

    fn one_of(&mut self, words: &[&'static str]) -> Result<&'static str> {
        let token = self.next();
        match token.kind {
            Kind::Word(word) if words.contains(&word) => Ok(word),
            _ => self.unexpected(&token, &words.join(", ")),
        }
    }

    fn unexpected<T>(&self, token: &Token, expected: &str) -> Result<T> {
        self.fail_at(token.at, format_args!("found {}, expected {expected}", token.shown()))
    }

    fn fail_at<T>(&self, at: usize, message: impl std::fmt::Display) -> Result<T> {
        invalid(format!("{message} at {}", self.scanner.position(at)))
    }

    fn token_of(&mut self, kind: Kind, expected: &str) -> Result<Token> {
        let token = self.next();
        if token.kind == kind { Ok(token) } else { self.unexpected(&token, expected) }
    }

    fn identifier(&mut self) -> Result<String> {
        Ok(self.token_of(Kind::Identifier, "identifier")?.text)
    }

    /// Returns the identifier after `word`, or an empty name if the word does not come.
    fn name_after(&mut self, word: &'static str) -> Result<String> {
        Ok(self.after(word, Self::identifier)?.unwrap_or_default())
    }

    fn after<T>(
        &mut self,
        word: &'static str,
        parse: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<Option<T>> {
        if self.accept(word) { parse(self).map(Some) } else { Ok(None) }
    }

    fn separated<T>(&mut self, parse: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![parse(self)?];
        while self.accept(",") {
            self.check_length()?;
            items.push(parse(self)?);
        }
        Ok(items)
    }

    fn string(&mut self) -> Result<String> {
        Ok(self.token_of(Kind::String, "string")?.text)
    }

    fn id(&mut self) -> Result<u64> {
        let Token { text, at, .. } = self.token_of(Kind::Integer, "integer")?;
        text.parse().or_else(|_| {
            self.fail_at(
                at,
                format_args!("strconv.ParseUint: parsing \"{text}\": value out of range"),
            )
        })
    }

    fn duration(&mut self) -> Result<i64> {
        let token = self.token_of(Kind::Duration, "duration")?;
        parse_duration(&token.text).or_else(|error| self.fail_at(token.at, error))
    }

    /// Reads the count of LIMIT or one of its relatives; 0 if the clause is absent.
    fn count_after(&mut self, word: &'static str) -> Result<usize> {
        match self.after(word, |parser| parser.token_of(Kind::Integer, "integer"))? {
            None => Ok(0),
            Some(token) if token.text.starts_with('-') => {
                self.fail_at(token.at, format_args!("{word} must be >= 0"))
            }
            Some(token) => Ok(token.text.parse().unwrap_or(isize::MAX).unsigned_abs()),
        }
    }

    /// Reads a regular expression if one comes next.
    fn pattern(&mut self) -> Result<Option<Pattern>> {
        let token = match self.peek().kind {
            Kind::Regex => Some(self.next()),
            _ => self.scanner.regex(),
        };
        match token {
            None => Ok(None),
            Some(token) if token.kind == Kind::Regex => self.compile(token).map(Some),
            Some(token) => self.fail_at(token.at, "bad regex: "),
        }
    }

    fn required_pattern(&mut self) -> Result<Pattern> {
        match self.pattern()? {
            Some(pattern) => Ok(pattern),
            None => {
                let token = self.next();
                self.unexpected(&token, "regex")
            }
        }
    }

    fn compile(&mut self, token: Token) -> Result<Pattern> {
        if let Some(pattern) = self.patterns.get(&token.text) {
            return Ok(pattern.clone());
        }
        if self.patterns.len() == PATTERNS_MAX {
            let message = format!("query has more than {PATTERNS_MAX} regular expressions");
            return Err(Error::Limit(message));
        }
        let pattern = Pattern::new(&token.text).or_else(|error| self.fail_at(token.at, error))?;
        self.patterns.insert(token.text, pattern.clone());
        Ok(pattern)
    }
}
