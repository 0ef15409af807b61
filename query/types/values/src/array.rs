//! Arrays as PostgreSQL writes them in texts.

use std::iter::Peekable;
use std::str::Chars;

use crate::error::{Error, Result};

/// The most elements of an array that is read.
pub const ELEMENTS_MAX: usize = 100_000;
/// The most dimensions, as in PostgreSQL.
pub const DIMENSIONS_MAX: usize = 6;
/// Unicode's further spaces belong to an element: PostgreSQL and its drivers do not quote them.
const BLANKS: [char; 6] = [' ', '\t', '\n', '\r', '\x0b', '\x0c'];

/// An array of any number of dimensions.
#[derive(Debug)]
pub struct ArrayText {
    /// The length of each dimension, the outermost first.
    pub lengths: Vec<usize>,
    /// All elements, in the order of the text.
    pub elements: Vec<Option<String>>,
}

/// Reads the text of an array of one dimension, `{a,"b c",NULL}`, of at most [`ELEMENTS_MAX`] elements.
pub fn parse_array(text: &str) -> Option<Vec<Option<String>>> {
    parse_nested(text).ok().filter(|array| array.lengths.len() == 1).map(|array| array.elements)
}

/// Reads the text of an array that may be nested: `{{1,2},{3,4}}`.
///
/// # Errors
/// 22P02, also where the arrays within differ in length.
pub fn parse_nested(text: &str) -> Result<ArrayText> {
    let (bounds, body) = text
        .trim_start()
        .split_once('=')
        .filter(|(bounds, _)| bounds.starts_with('['))
        .unwrap_or(("", text));
    let (mut rest, mut elements) = (body.trim().chars().peekable(), Vec::new());
    let lengths = braces(&mut rest, &mut elements, 1).filter(|_| rest.next().is_none());
    let malformed = || Error::new("22P02", format!("malformed array literal: \"{text}\""));
    let lengths = lengths.ok_or_else(malformed)?;
    let usual = || lengths.iter().map(|length| format!("[{length}]")).collect::<String>();
    let bounds = bounds.trim().replace("[1:", "[");
    if bounds.contains(':') {
        return Err(Error::unsupported("an array whose lower bound is not 1"));
    }
    if !bounds.is_empty() && bounds != usual() {
        return Err(malformed());
    }
    Ok(ArrayText { lengths: if elements.is_empty() { vec![0] } else { lengths }, elements })
}

/// Reads `{…}` and returns the lengths of its dimensions.
fn braces(
    rest: &mut Peekable<Chars<'_>>,
    elements: &mut Vec<Option<String>>,
    depth: usize,
) -> Option<Vec<usize>> {
    rest.next_if_eq(&'{').filter(|_| depth <= DIMENSIONS_MAX)?;
    skip_blanks(rest);
    if rest.next_if_eq(&'}').is_some() {
        return Some(vec![0]);
    }
    let (mut count, mut first) = (0, None);
    loop {
        skip_blanks(rest);
        let mut lengths = Vec::new();
        match rest.peek()? {
            '{' => lengths = braces(rest, elements, depth + 1)?,
            _ => elements.push(element(rest)?),
        }
        if *first.get_or_insert_with(|| lengths.clone()) != lengths || elements.len() > ELEMENTS_MAX
        {
            return None;
        }
        count += 1;
        skip_blanks(rest);
        match rest.next()? {
            '}' => return Some([vec![count], lengths].concat()),
            ',' => {}
            _ => return None,
        }
    }
}

fn element(rest: &mut Peekable<Chars<'_>>) -> Option<Option<String>> {
    let mut element = String::new();
    if rest.next_if_eq(&'"').is_some() {
        loop {
            match rest.next()? {
                '"' => return Some(Some(element)),
                '\\' => element.push(rest.next()?),
                other => element.push(other),
            }
        }
    }
    let mut escaped_end = 0;
    while let Some(c) = rest.next_if(|c| !matches!(c, ',' | '{' | '}' | '"')) {
        element.push(if c == '\\' { rest.next()? } else { c });
        if c == '\\' {
            escaped_end = element.len();
        }
    }
    element.truncate(element.trim_end_matches(BLANKS).len().max(escaped_end));
    let is_null = escaped_end == 0 && element.eq_ignore_ascii_case("null");
    (!element.is_empty()).then(|| (!is_null).then_some(element))
}

fn skip_blanks(rest: &mut Peekable<Chars<'_>>) {
    while rest.next_if(|c| BLANKS.contains(c)).is_some() {}
}
