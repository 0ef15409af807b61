//! Writes a path as PostgreSQL does: names in quotes, and only the parentheses that it needs.

use std::fmt;

use super::{DEEPEST, Node, Path, Step};
use crate::json::{Json, Style, written};

/// How tightly a node binds, in ascending order.
#[derive(PartialEq, PartialOrd)]
enum Binding {
    Or,
    And,
    Comparison,
    Sum,
    Product,
    Sign,
    Primary,
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_strict { "strict " } else { "" }, self.root.enclosed())
    }
}

impl Node {
    /// Returns the digits of a number, with the signs before it made one.
    fn number(&self) -> Option<String> {
        match self {
            Self::Literal(Json::Number(digits)) => Some(digits.to_string()),
            Self::Signed('+', inner) => inner.number(),
            Self::Signed(_, inner) => inner.number().map(|digits| match digits.strip_prefix('-') {
                Some(positive) => positive.to_owned(),
                None if digits.trim_matches(['0', '.']).is_empty() => digits.clone(),
                None => format!("-{digits}"),
            }),
            _ => None,
        }
    }

    fn binding(&self) -> Binding {
        match self {
            Self::Or(..) => Binding::Or,
            Self::And(..) => Binding::And,
            Self::Compare(..) | Self::StartsWith(..) | Self::LikeRegex(..) => Binding::Comparison,
            Self::Arithmetic(_, '+' | '-', _) => Binding::Sum,
            Self::Arithmetic(..) => Binding::Product,
            Self::Signed(..) if self.number().is_none() => Binding::Sign,
            _ => Binding::Primary,
        }
    }

    /// Returns its text, within parentheses if it is an operation.
    fn enclosed(&self) -> String {
        if self.binding() == Binding::Primary { self.text() } else { format!("({})", self.text()) }
    }

    fn text(&self) -> String {
        let operand = |node: &Self| {
            if node.binding() <= self.binding() { node.enclosed() } else { node.text() }
        };
        let binary = |left: &Self, sign: &str, right: &Self| {
            format!("{} {sign} {}", operand(left), operand(right))
        };
        match self {
            Self::Root => "$".to_owned(),
            Self::Current => "@".to_owned(),
            Self::Last => "last".to_owned(),
            Self::Variable(name) => format!("${}", quoted(name)),
            Self::Literal(value) => written(value, Style::Compact),
            Self::Steps(start, steps) => {
                let is_open = start.number().is_some() || start.is_predicate();
                let start = if is_open { format!("({})", start.text()) } else { start.enclosed() };
                steps.iter().fold(start, |text, step| text + &step.text())
            }
            Self::Signed(sign, inner) => {
                self.number().unwrap_or_else(|| format!("{sign}{}", operand(inner)))
            }
            Self::Arithmetic(left, sign, right) => binary(left, &sign.to_string(), right),
            Self::Compare(left, sign, right) => binary(left, sign, right),
            Self::And(left, right) => binary(left, "&&", right),
            Self::Or(left, right) => binary(left, "||", right),
            Self::StartsWith(left, right) => binary(left, "starts with", right),
            Self::Not(inner) => format!("!({})", inner.text()),
            Self::Exists(inner) => format!("exists ({})", inner.text()),
            Self::IsUnknown(inner) => format!("({}) is unknown", inner.text()),
            Self::LikeRegex(left, pattern, flags) => {
                // An unknown flag stays, so that the path still fails where it is followed.
                let mut flags: Vec<char> = flags.chars().collect();
                flags.sort_by_key(|flag| "ismxq".find(*flag));
                flags.dedup();
                let text = format!("{} like_regex {}", left.enclosed(), quoted(pattern));
                if flags.is_empty() {
                    text
                } else {
                    format!("{text} flag {}", quoted(&String::from_iter(flags)))
                }
            }
        }
    }
}

impl Step {
    fn text(&self) -> String {
        let depth =
            |depth: usize| if depth == DEEPEST { "last".to_owned() } else { depth.to_string() };
        let place = |(first, last): &(Node, Option<Node>)| match last {
            Some(last) => format!("{} to {}", first.text(), last.text()),
            None => first.text(),
        };
        match self {
            Self::Field(name) => format!(".{}", quoted(name)),
            Self::Pairs => ".keyvalue()".to_owned(),
            Self::AnyField => ".*".to_owned(),
            Self::AnyElement => "[*]".to_owned(),
            Self::Elements(places) => {
                format!("[{}]", places.iter().map(place).collect::<Vec<_>>().join(","))
            }
            Self::Filter(condition) => format!("?({})", condition.text()),
            Self::Descendants(depths) => match (*depths.start(), *depths.end()) {
                (0, DEEPEST) => ".**".to_owned(),
                (first, last) if first == last => format!(".**{{{}}}", depth(first)),
                (first, last) => format!(".**{{{} to {}}}", depth(first), depth(last)),
            },
            Self::Method(method) => format!(".{method:?}()").to_lowercase(),
            Self::DateTime(pattern) => {
                format!(".datetime({})", pattern.as_deref().map(quoted).unwrap_or_default())
            }
        }
    }
}

fn quoted(text: &str) -> String {
    written(&Json::Text(text.into()), Style::Compact)
}
