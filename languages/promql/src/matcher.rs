//! Conditions on labels.

use std::fmt;

use go_regex::{Regex, alternatives, anchored};

use crate::labels::{label_name, quoted};

/// A condition on the value of a label. A missing label has the empty value.
#[derive(Clone, Debug)]
pub struct Matcher {
    /// The name of the label.
    pub name: String,
    /// What the value is tested for.
    pub test: Test,
    /// Whether the test must fail.
    pub is_negated: bool,
    /// The string that the query has.
    pub(crate) written: String,
    pub(crate) is_regex: bool,
}

/// What a value is tested for.
#[derive(Clone, Debug)]
pub enum Test {
    /// It is one of these, which are sorted. An index can answer this; `=~"a|b"` becomes it too.
    OneOf(Vec<String>),
    /// It matches this expression, which is anchored.
    Matches(Regex),
}

impl Matcher {
    /// Makes the matcher `name="value"`.
    pub fn equal(name: &str, value: &str) -> Self {
        Self {
            name: name.to_owned(),
            test: Test::OneOf(vec![value.to_owned()]),
            is_negated: false,
            written: value.to_owned(),
            is_regex: false,
        }
    }

    /// Makes the matcher `name=~"pattern"`, or says what is wrong with the pattern.
    pub fn regex(name: &str, pattern: &str) -> Result<Self, String> {
        let test = match alternatives(pattern) {
            Some(values) => Test::OneOf(values),
            None => Test::Matches(anchored(pattern)?),
        };
        Ok(Self { test, is_regex: true, ..Self::equal(name, pattern) })
    }

    /// Returns whether a value passes.
    pub fn matches(&self, value: &str) -> bool {
        let passes = match &self.test {
            Test::OneOf(values) => values.binary_search_by(|one| one.as_str().cmp(value)).is_ok(),
            Test::Matches(regex) => regex.is_match(value),
        };
        passes != self.is_negated
    }

    /// Returns the value if the operator is `=`.
    pub fn equal_to(&self) -> Option<&str> {
        (!self.is_regex && !self.is_negated).then_some(&self.written)
    }
}

impl fmt::Display for Matcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operator = match (self.is_regex, self.is_negated) {
            (false, false) => "=",
            (false, true) => "!=",
            (true, false) => "=~",
            (true, true) => "!~",
        };
        write!(f, "{}{operator}{}", label_name(&self.name), quoted(&self.written))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_and_lists_match_whole_values() {
        let cases = [
            ("a.b", "a\nb", true),
            ("a|b.", "ab", false),
            (r"(10\.0\.0\.1:80|)", "", true),
            ("(a)|(b)", "b", true),
        ];
        for (pattern, value, expected) in cases {
            assert_eq!(Matcher::regex("x", pattern).unwrap().matches(value), expected, "{pattern}");
        }
        assert!(Matcher::regex("x", "a)(b").is_err());
    }
}
