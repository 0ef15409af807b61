//! SQL/JSON paths, `$.a[*] ? (@ > 2)`: read, and followed through a document as PostgreSQL 15 does (functions-json).
//!
//! In `lax` mode, the usual one, a step to a field looks into the elements of an array, and what is missing gives nothing; in
//! `strict` mode both are errors.

mod evaluate;
mod numbers;
mod object_ids;
mod text;
mod times;

use std::borrow::Cow;
use std::ops::RangeInclusive;

use model::sqlstate;

use crate::error::{Error, Result};
use crate::json::{Json, sorted};
use crate::regex::{Matcher, STRICT};
use crate::time_zone::Zone;

/// The most operands, steps and conditions of a path: it is read and followed by recursion.
const PARTS_MAX: usize = 256;

/// `last` as a depth.
const DEEPEST: usize = usize::MAX;

/// A part of a document, or what a path computed.
pub type Value<'a> = Cow<'a, Json<'a>>;

/// A path that was read.
#[derive(Clone, Debug, PartialEq)]
pub struct Path {
    is_strict: bool,
    root: Node,
}

/// What a path is made of.
#[derive(Clone, Debug, PartialEq)]
enum Node {
    /// `$`.
    Root,
    /// `@`.
    Current,
    /// `last` within the brackets of [`Step::Elements`].
    Last,
    Variable(String),
    Literal(Json<'static>),
    Steps(Box<Node>, Vec<Step>),
    Signed(char, Box<Node>),
    Arithmetic(Box<Node>, char, Box<Node>),
    Compare(Box<Node>, &'static str, Box<Node>),
    And(Box<Node>, Box<Node>),
    Or(Box<Node>, Box<Node>),
    Not(Box<Node>),
    Exists(Box<Node>),
    IsUnknown(Box<Node>),
    StartsWith(Box<Node>, Box<Node>),
    /// With its flags.
    LikeRegex(Box<Node>, String, String),
}

#[derive(Clone, Debug, PartialEq)]
enum Step {
    Field(String),
    AnyField,
    AnyElement,
    /// Places, or ranges of them.
    Elements(Vec<(Node, Option<Node>)>),
    Filter(Node),
    /// `.**{1 to 2}`: the value and all below it, at these depths. [`DEEPEST`] alone means the values without parts.
    Descendants(RangeInclusive<usize>),
    Method(Method),
    /// `.keyvalue()`.
    Pairs,
    /// `.datetime()`, with its pattern.
    DateTime(Option<String>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Method {
    Type,
    Size,
    Double,
    Abs,
    Ceiling,
    Floor,
}

impl Node {
    fn is_predicate(&self) -> bool {
        matches!(
            self,
            Self::Compare(..)
                | Self::And(..)
                | Self::Or(..)
                | Self::Not(_)
                | Self::Exists(_)
                | Self::IsUnknown(_)
                | Self::StartsWith(..)
                | Self::LikeRegex(..)
        )
    }
}

/// What a path is followed through.
pub struct Walk<'a> {
    /// The document, in the form of `jsonb`.
    pub root: &'a Json<'a>,
    /// An object of variables. `null` makes every variable `null`, as the operators `@?` and `@@` do.
    pub variables: &'a Json<'a>,
    /// What stands before each pattern of `like_regex`: [`STRICT`], or nothing.
    pub regex_prefix: &'a str,
    /// The zone of times without an offset, and the present time. Only the functions with `_tz` have them.
    pub local: Option<(Zone, i64)>,
}

/// Returns whether an error says that a document does not fit a path, rather than that the path is faulty.
pub fn is_mismatch(error: &Error) -> bool {
    error.sqlstate.starts_with("22") && error.sqlstate != sqlstate::INVALID_REGULAR_EXPRESSION
}

/// Reads a path.
///
/// # Errors
/// 42601 for what is none.
pub fn parse(text: &str) -> Result<Path> {
    read(text, |_, _| Ok(()))
}

/// Reads a path, and compiles its regular expressions as PostgreSQL does.
///
/// # Errors
/// As [`parse`], and 2201B for an invalid pattern.
pub fn parse_checked(text: &str) -> Result<Path> {
    read(text, |pattern, flags| {
        if let Some(flag) = flags.chars().find(|flag| !"imqsx".contains(*flag)) {
            return Err(Error::syntax(format!("unrecognized flag \"{flag}\" of like_regex")));
        }
        if flags.contains('q') {
            return Ok(());
        }
        Matcher::new(&format!("{STRICT}{pattern}"), &regex_flags(flags)).map(drop)
    })
}

fn read(text: &str, check_regex: fn(&str, &str) -> Result<()>) -> Result<Path> {
    let mut reader = Reader { text, at: 0, parts: 0, filters: 0, subscripts: 0, check_regex };
    let is_strict = reader.word("strict");
    let _lax = !is_strict && reader.word("lax");
    let root = reader.either()?;
    reader.skip_blanks();
    if reader.at < text.len() { Err(reader.invalid()) } else { Ok(Path { is_strict, root }) }
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
    parts: usize,
    /// How many filters and subscripts are open: `@` and `last` need one.
    filters: usize,
    subscripts: usize,
    /// Takes a pattern and its flags.
    check_regex: fn(&str, &str) -> Result<()>,
}

impl<'a> Reader<'a> {
    fn invalid(&self) -> Error {
        let near: String = self.text[self.at..].chars().take(20).collect();
        Error::new("42601", format!("syntax error at or near \"{near}\" of jsonpath input"))
    }

    fn skip_blanks(&mut self) {
        let rest = &self.text[self.at..];
        self.at += rest.len() - rest.trim_start().len();
    }

    /// Passes over a sign, where it stands next.
    fn sign(&mut self, sign: &str) -> bool {
        self.skip_blanks();
        let is_next = self.text[self.at..].starts_with(sign);
        self.at += if is_next { sign.len() } else { 0 };
        is_next
    }

    /// Passes over a word, where it stands next.
    fn word(&mut self, word: &str) -> bool {
        self.skip_blanks();
        let rest = self.text[self.at..].strip_prefix(word);
        let is_next = rest.is_some_and(|rest| !rest.starts_with(is_letter));
        self.at += if is_next { word.len() } else { 0 };
        is_next
    }

    fn expect(&mut self, sign: &str) -> Result<()> {
        if self.sign(sign) { Ok(()) } else { Err(self.invalid()) }
    }

    fn count_part(&mut self) -> Result<()> {
        self.parts += 1;
        if self.parts > PARTS_MAX {
            return Err(Error::new(
                "54001",
                format!("a JSON path has more than {PARTS_MAX} parts"),
            ));
        }
        Ok(())
    }

    fn condition(&self, node: Node) -> Result<Box<Node>> {
        if node.is_predicate() { Ok(Box::new(node)) } else { Err(self.invalid()) }
    }

    fn either(&mut self) -> Result<Node> {
        self.count_part()?;
        let mut left = self.both()?;
        while self.sign("||") {
            let right = self.both()?;
            left = Node::Or(self.condition(left)?, self.condition(right)?);
        }
        Ok(left)
    }

    fn both(&mut self) -> Result<Node> {
        let mut left = self.comparison()?;
        while self.sign("&&") {
            let right = self.comparison()?;
            left = Node::And(self.condition(left)?, self.condition(right)?);
        }
        Ok(left)
    }

    fn comparison(&mut self) -> Result<Node> {
        if self.sign("!") {
            let negated = match self.word("exists") {
                true => Node::Exists(Box::new(self.parenthesized()?)),
                false => self.parenthesized()?,
            };
            return Ok(Node::Not(self.condition(negated)?));
        }
        if self.word("exists") {
            return Ok(Node::Exists(Box::new(self.parenthesized()?)));
        }
        let left = self.sum()?;
        if left.is_predicate() {
            return Ok(if self.word("is") && self.word("unknown") {
                Node::IsUnknown(Box::new(left))
            } else {
                left
            });
        }
        if self.word("starts") {
            if !self.word("with") {
                return Err(self.invalid());
            }
            return Ok(Node::StartsWith(Box::new(left), Box::new(self.primary()?)));
        }
        if self.word("like_regex") {
            let pattern = self.quoted()?;
            let flags = if self.word("flag") { self.quoted()? } else { String::new() };
            (self.check_regex)(&pattern, &flags)?;
            return Ok(Node::LikeRegex(Box::new(left), pattern, flags));
        }
        const SIGNS: [(&str, &str); 7] = [
            ("==", "=="),
            ("!=", "!="),
            ("<>", "!="),
            ("<=", "<="),
            (">=", ">="),
            ("<", "<"),
            (">", ">"),
        ];
        for (written, sign) in SIGNS {
            if self.sign(written) {
                return Ok(Node::Compare(Box::new(left), sign, Box::new(self.sum()?)));
            }
        }
        Ok(left)
    }

    fn parenthesized(&mut self) -> Result<Node> {
        self.expect("(")?;
        let inner = self.either()?;
        self.expect(")")?;
        Ok(inner)
    }

    fn sum(&mut self) -> Result<Node> {
        let mut left = self.product()?;
        loop {
            let sign = match () {
                () if self.sign("+") => '+',
                () if self.sign("-") => '-',
                () => return Ok(left),
            };
            left = Node::Arithmetic(Box::new(left), sign, Box::new(self.product()?));
        }
    }

    fn product(&mut self) -> Result<Node> {
        let mut left = self.signed()?;
        loop {
            let sign = match () {
                () if self.sign("*") => '*',
                () if self.sign("/") => '/',
                () if self.sign("%") => '%',
                () => return Ok(left),
            };
            left = Node::Arithmetic(Box::new(left), sign, Box::new(self.signed()?));
        }
    }

    fn signed(&mut self) -> Result<Node> {
        self.count_part()?;
        match () {
            () if self.sign("-") => Ok(Node::Signed('-', Box::new(self.signed()?))),
            () if self.sign("+") => Ok(Node::Signed('+', Box::new(self.signed()?))),
            () => self.primary(),
        }
    }

    fn primary(&mut self) -> Result<Node> {
        let start = match () {
            () if self.sign("(") => {
                let inner = self.either()?;
                self.expect(")")?;
                inner
            }
            () if self.sign("$") => match self.name() {
                Some(name) => Node::Variable(name),
                None if self.text[self.at..].starts_with('"') => Node::Variable(self.quoted()?),
                None => Node::Root,
            },
            () if self.filters > 0 && self.sign("@") => Node::Current,
            () if self.word("null") => Node::Literal(Json::Null),
            () if self.word("true") => Node::Literal(Json::Bool(true)),
            () if self.word("false") => Node::Literal(Json::Bool(false)),
            () if self.subscripts > 0 && self.word("last") => Node::Last,
            () if self.text[self.at..].starts_with('"') => {
                Node::Literal(Json::Text(self.quoted()?.into()))
            }
            () => Node::Literal(sorted(Json::Number(self.number()?.into()))?),
        };
        let steps = self.steps()?;
        Ok(if steps.is_empty() { start } else { Node::Steps(Box::new(start), steps) })
    }

    fn steps(&mut self) -> Result<Vec<Step>> {
        let mut steps = Vec::new();
        loop {
            steps.push(if self.sign(".**") {
                Step::Descendants(self.depths()?)
            } else if self.sign(".*") {
                Step::AnyField
            } else if self.sign(".") {
                self.skip_blanks();
                match self.name() {
                    Some(name) if name == "datetime" && self.sign("(") => {
                        self.skip_blanks();
                        let pattern = self.text[self.at..]
                            .starts_with('"')
                            .then(|| self.quoted())
                            .transpose()?;
                        self.expect(")")?;
                        Step::DateTime(pattern)
                    }
                    Some(name) if self.sign("(") => {
                        self.expect(")")?;
                        if name == "keyvalue" {
                            Step::Pairs
                        } else {
                            Step::Method(self.method(&name)?)
                        }
                    }
                    Some(name) => Step::Field(name),
                    None => Step::Field(self.quoted()?),
                }
            } else if self.sign("[") {
                if self.sign("*") {
                    self.expect("]")?;
                    Step::AnyElement
                } else {
                    self.places()?
                }
            } else if self.sign("?") {
                self.filters += 1;
                let condition = self.parenthesized()?;
                self.filters -= 1;
                Step::Filter(*self.condition(condition)?)
            } else {
                return Ok(steps);
            });
            self.count_part()?;
        }
    }

    fn depths(&mut self) -> Result<RangeInclusive<usize>> {
        if !self.sign("{") {
            return Ok(0..=DEEPEST);
        }
        let first = self.depth()?;
        let last = if self.word("to") { self.depth()? } else { first };
        self.expect("}").map(|()| first..=last)
    }

    fn depth(&mut self) -> Result<usize> {
        if self.word("last") {
            Ok(DEEPEST)
        } else {
            self.number()?.parse().map_err(|_| self.invalid())
        }
    }

    fn method(&self, name: &str) -> Result<Method> {
        Ok(match name {
            "type" => Method::Type,
            "size" => Method::Size,
            "double" => Method::Double,
            "abs" => Method::Abs,
            "ceiling" => Method::Ceiling,
            "floor" => Method::Floor,
            _ => return Err(self.invalid()),
        })
    }

    fn places(&mut self) -> Result<Step> {
        self.subscripts += 1;
        let mut places = Vec::new();
        loop {
            let first = self.sum()?;
            let last = if self.word("to") { Some(self.sum()?) } else { None };
            places.push((first, last));
            if self.sign("]") {
                self.subscripts -= 1;
                return Ok(Step::Elements(places));
            }
            self.expect(",")?;
        }
    }

    /// Reads a name without quotes.
    fn name(&mut self) -> Option<String> {
        let rest = &self.text[self.at..];
        let end = rest.find(|c: char| !is_letter(c)).unwrap_or(rest.len());
        let is_name = end > 0 && !rest.starts_with(|c: char| c.is_ascii_digit());
        self.at += if is_name { end } else { 0 };
        is_name.then(|| rest[..end].to_owned())
    }

    fn quoted(&mut self) -> Result<String> {
        self.skip_blanks();
        let rest = &self.text[self.at..];
        let mut end = 1;
        let bytes = rest.as_bytes();
        while bytes.get(end).is_some_and(|byte| *byte != b'"') {
            end += if bytes[end] == b'\\' { 2 } else { 1 };
        }
        let text = rest.get(..=end).filter(|text| text.starts_with('"'));
        let text = text.ok_or_else(|| self.invalid())?;
        self.at += text.len();
        match crate::json::parse(text)?.value {
            Json::Text(text) => Ok(text.into_owned()),
            _ => Err(self.invalid()),
        }
    }

    fn number(&mut self) -> Result<String> {
        let rest = &self.text[self.at..];
        let digits = |text: &str| text.bytes().take_while(u8::is_ascii_digit).count();
        let mut end = digits(rest);
        // The point of `1.` and `1.e3` belongs to the number, and that of `1.type()` to a step.
        let is_step = |after: &str| {
            let exponent =
                after.strip_prefix(['e', 'E']).unwrap_or_default().trim_start_matches(['+', '-']);
            digits(exponent) == 0
                && after.starts_with(|c: char| c.is_alphabetic() || "_\"*".contains(c))
        };
        if let Some(after) = rest[end..].strip_prefix('.')
            && end + digits(after) > 0
            && !is_step(after)
        {
            end += 1 + digits(after);
        }
        if let Some(exponent) = rest[end..].strip_prefix(['e', 'E']) {
            let sign = usize::from(exponent.starts_with(['+', '-']));
            let count = digits(&exponent[sign..]);
            end += if count > 0 { 1 + sign + count } else { 0 };
        }
        if end == 0 || rest[end..].starts_with(is_letter) {
            return Err(self.invalid());
        }
        self.at += end;
        let zero = if rest.starts_with('.') { "0" } else { "" };
        Ok(zero.to_owned()
            + rest[..end].to_ascii_lowercase().replace(".e", "e").trim_end_matches('.'))
    }
}

/// Returns the flags of PostgreSQL's regular expressions for those of XQuery, where `.` matches a newline only with `s`.
fn regex_flags(flags: &str) -> String {
    let lines = match (flags.contains('s'), flags.contains('m')) {
        (false, false) => 'p',
        (false, true) => 'n',
        (true, false) => 's',
        (true, true) => 'w',
    };
    std::iter::once(lines).chain(flags.chars().filter(|flag| !"sm".contains(*flag))).collect()
}

fn is_letter(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::{self, Style, written};

    fn found(document: &str, path: &str, variables: &str) -> Result<String> {
        let (document, variables) = (json::parse(document)?, json::parse(variables)?);
        let walk = Walk {
            root: &document.value,
            variables: &variables.value,
            regex_prefix: "",
            local: None,
        };
        let (path, mut found) = (parse(path)?, Vec::new());
        path.follow(&walk, &mut found)?;
        Ok(found.iter().map(|value| written(value, Style::Spaced)).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn a_path_leads_to_parts_of_a_document() {
        let document = r#"{"a": [1, 2, 3, {"b": "xy"}], "c": {"d": null}}"#;
        let cases = [
            ("$.a[*]", r#"1 2 3 {"b": "xy"}"#),
            ("$.a[0]", "1"),
            ("$.a[last]", r#"{"b": "xy"}"#),
            ("$.a[0 to 1, 2]", "1 2 3"),
            ("$.a[*] ? (@ >= $min && @ < 3)", "2"),
            ("$.a.b", "\"xy\""),
            ("$.c.d", "null"),
            ("$.z", ""),
            ("$.*.d", "null"),
            ("$.a.size()", "4"),
            ("$.a[0] + 1", "2"),
            ("$.a[*] > 2", "true"),
            ("$.a[*] ? (@.b like_regex \"x\")", r#"{"b": "xy"}"#),
            ("$.a[*] ? (exists (@.b))", r#"{"b": "xy"}"#),
            ("$.\"c\" ? (!(@.d == 1))", r#"{"d": null}"#),
            ("$.**.b", "\"xy\" \"xy\""),
            ("lax $.a[*].b starts with \"x\"", "true"),
        ];
        for (path, expected) in cases {
            assert_eq!(found(document, path, r#"{"min": 2}"#).unwrap(), expected, "{path}");
        }
        for (path, sqlstate) in [
            ("strict $.z", "2203A"),
            ("$.", "42601"),
            ("$.a[", "42601"),
            ("$nope", "42704"),
            ("", "42601"),
        ] {
            assert_eq!(found(document, path, "{}").unwrap_err().sqlstate, sqlstate, "{path}");
        }
    }
}
