//! A compiled expression that remembers how it was written.

use std::fmt::{self, Display, Formatter};
use std::sync::{Arc, OnceLock};

use regex::Regex;

use crate::compile::unanchored;
use crate::literals::literals;

/// A longer list is compiled like any other expression, within the limits of those.
const LIST_ITEMS_MAX: usize = 100_000;

/// A regular expression. It matches anywhere in a text unless it is anchored.
#[derive(Clone, Debug)]
pub struct Pattern(Arc<Expression>);

#[derive(Debug)]
struct Expression {
    text: String,
    /// The sorted alternatives of a list, which may be too long to compile.
    list: Option<Vec<String>>,
    regex: OnceLock<Result<Regex, String>>,
}

impl Pattern {
    /// Compiles an expression, or says what is wrong with it.
    pub fn new(text: &str) -> Result<Self, String> {
        let mut list = anchored_list(text);
        let regex = match &mut list {
            Some(list) => {
                list.sort_unstable();
                OnceLock::new()
            }
            None => OnceLock::from(Ok(unanchored(text)?)),
        };
        Ok(Self(Arc::new(Expression { text: text.to_owned(), list, regex })))
    }

    /// Returns the text as it was written.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0.text
    }

    /// Returns the compiled expression, or says that a list is too long for that.
    pub fn regex(&self) -> Result<&Regex, String> {
        self.0.regex.get_or_init(|| unanchored(self.as_str())).as_ref().map_err(String::clone)
    }

    /// Returns whether the expression matches.
    #[must_use]
    #[inline]
    pub fn is_match(&self, text: &str) -> bool {
        match &self.0.list {
            Some(list) => list.binary_search_by(|item| item.as_str().cmp(text)).is_ok(),
            None => self.regex().is_ok_and(|regex| regex.is_match(text)),
        }
    }

    /// Returns all texts that match, if the expression is `^a$` or `^(a|b)$`, as Grafana's variables are.
    #[must_use]
    pub fn alternatives(&self) -> Option<Vec<String>> {
        anchored_list(self.as_str())
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Display for Pattern {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "/{}/", self.as_str().replace('/', r"\/"))
    }
}

fn anchored_list(text: &str) -> Option<Vec<String>> {
    let inner = text.strip_prefix('^')?.strip_suffix('$')?;
    if inner.matches('|').count() >= LIST_ITEMS_MAX {
        return None;
    }
    let group = inner.strip_prefix('(').and_then(|group| group.strip_suffix(')'));
    // Without a group, `^a|b$` anchors each alternative at one end only.
    literals(group.unwrap_or(inner)).filter(|texts| group.is_some() || texts.len() == 1)
}
