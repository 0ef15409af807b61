//! A compiled expression that remembers how it was written.

use std::fmt::{self, Display, Formatter};
use std::sync::Arc;

use regex::Regex;

use crate::compile::unanchored;
use crate::literals::literals;

/// A regular expression. It matches anywhere in a text unless it is anchored.
#[derive(Clone, Debug)]
pub struct Pattern(Arc<(String, Regex)>);

impl Pattern {
    /// Compiles an expression, or says what is wrong with it.
    pub fn new(text: &str) -> Result<Self, String> {
        Ok(Self(Arc::new((text.to_owned(), unanchored(text)?))))
    }

    /// Returns the text as it was written.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0.0
    }

    /// Returns the same expression in the syntax of the `regex` crate, which SQL uses.
    #[must_use]
    pub fn translated(&self) -> &str {
        self.0.1.as_str()
    }

    /// Returns the compiled expression.
    #[must_use]
    pub fn regex(&self) -> &Regex {
        &self.0.1
    }

    /// Returns whether the expression matches.
    #[must_use]
    #[inline]
    pub fn is_match(&self, text: &str) -> bool {
        self.0.1.is_match(text)
    }

    /// Returns all texts that match, if the expression is `^a$` or `^(a|b)$`, as Grafana's variables are.
    #[must_use]
    pub fn alternatives(&self) -> Option<Vec<String>> {
        let inner = self.as_str().strip_prefix('^')?.strip_suffix('$')?;
        let group = inner.strip_prefix('(').and_then(|group| group.strip_suffix(')'));
        // Without a group, `^a|b$` anchors each alternative at one end only.
        literals(group.unwrap_or(inner)).filter(|texts| group.is_some() || texts.len() == 1)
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
