//! Writes a tree as text, laid out as Prometheus does. Comments are lost.

use std::fmt::{self, Display};

use crate::labels::{label_name, quoted};
use crate::numbers::decimal;
use crate::parse::durations::{DURATION_MS_MAX, UNITS};
use crate::syntax::{
    AGGREGATORS, Aggregation, At, Binary, Duration, Expr, Node, Number, OPERATORS, Selector, Shift,
    Side, Subquery, spelling,
};

/// A longer expression is split into lines.
const LINE_BYTES_MAX: usize = 100;

/// Returns an expression as indented lines.
pub(crate) fn pretty(expr: &Expr, level: usize) -> String {
    let (indent, line) = ("  ".repeat(level), expr.to_string());
    let enclosed = |head: &str| {
        let children = expr.node.children().into_iter().map(|child| pretty(child, level + 1));
        format!("{indent}{head}(\n{}\n{indent})", children.collect::<Vec<_>>().join(",\n"))
    };
    match &expr.node {
        _ if line.len() <= LINE_BYTES_MAX => format!("{indent}{line}"),
        Node::Number(_) | Node::Text(_) | Node::Selector(_) => format!("{indent}{line}"),
        Node::Subquery(subquery) => pretty(&subquery.inner, level) + &subquery_suffix(subquery),
        Node::Call(function, _) => enclosed(function.name),
        Node::Aggregation(aggregation) => enclosed(&aggregation_head(aggregation)),
        Node::Parenthesized(_) => enclosed(""),
        Node::Binary(binary) => {
            let [left, right] = [&binary.left, &binary.right].map(|side| pretty(side, level + 1));
            format!("{left}\n{indent}{}\n{right}", operator(binary))
        }
        Node::Signed(sign, inner) => {
            format!("{indent}{}{}", spelling(&OPERATORS, sign), pretty(inner, level).trim_start())
        }
    }
}

impl Display for Expr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let children = || {
            let texts: Vec<String> = self.node.children().iter().map(ToString::to_string).collect();
            texts.join(", ")
        };
        match &self.node {
            Node::Number(number) => write!(f, "{number}"),
            Node::Text(text) => f.write_str(&quoted(text)),
            Node::Selector(selector) => write!(f, "{selector}"),
            Node::Subquery(subquery) => {
                write!(f, "{}{}", subquery.inner, subquery_suffix(subquery))
            }
            Node::Call(function, _) => write!(f, "{}({})", function.name, children()),
            Node::Aggregation(it) => write!(f, "{}({})", aggregation_head(it), children()),
            Node::Binary(it) => write!(f, "{} {} {}", it.left, operator(it), it.right),
            Node::Signed(sign, inner) => write!(f, "{}{inner}", spelling(&OPERATORS, sign)),
            Node::Parenthesized(inner) => write!(f, "({inner})"),
        }
    }
}

fn names(names: &[String]) -> String {
    names.iter().map(|name| label_name(name)).collect::<Vec<_>>().join(", ")
}

fn aggregation_head(Aggregation { aggregator, grouping, .. }: &Aggregation) -> String {
    let name = spelling(&AGGREGATORS, aggregator);
    match (grouping.excludes, names(&grouping.names)) {
        (true, names) => format!("{name} without ({names}) "),
        (false, names) if names.is_empty() => name.to_owned(),
        (false, names) => format!("{name} by ({names}) "),
    }
}

fn operator(Binary { operator, modifiers, .. }: &Binary) -> String {
    let mut text = spelling(&OPERATORS, operator).to_owned();
    if modifiers.returns_bool {
        text += " bool";
    }
    let matching = &modifiers.matching;
    if !matching.excludes || !matching.names.is_empty() || modifiers.many.is_some() {
        let keyword = if matching.excludes { "ignoring" } else { "on" };
        text += &format!(" {keyword} ({})", names(&matching.names));
    }
    if let Some((side, copied)) = &modifiers.many {
        let side = if *side == Side::Left { "left" } else { "right" };
        text += &format!(" group_{side} ({})", names(copied));
    }
    match [modifiers.fill_left, modifiers.fill_right].map(|fill| fill.map(decimal)) {
        [Some(left), Some(right)] if left == right => text += &format!(" fill ({left})"),
        [left, right] => {
            text.extend(left.map(|value| format!(" fill_left ({value})")));
            text.extend(right.map(|value| format!(" fill_right ({value})")));
        }
    }
    text
}

fn subquery_suffix(Subquery { range, step, shift, .. }: &Subquery) -> String {
    let step = step.as_ref().map(whole_duration).unwrap_or_default();
    format!("[{}:{step}]{shift}", whole_duration(range))
}

/// Writes a range, a step or an offset. A plain number of seconds gets units.
fn whole_duration(duration: &Duration) -> String {
    match duration {
        Duration::Number(number) => Number { has_unit: true, ..*number }.to_string(),
        other => other.to_string(),
    }
}

impl Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, others) = self.matchers.split_at(usize::from(self.is_named));
        name.iter().try_for_each(|name| f.write_str(&name.written))?;
        let mut others: Vec<String> = others.iter().map(ToString::to_string).collect();
        others.sort();
        if !others.is_empty() {
            write!(f, "{{{}}}", others.join(","))?;
        }
        if let Some(range) = &self.range {
            write!(f, "[{}]", whole_duration(range))?;
        }
        write!(f, "{}", self.shift)
    }
}

impl Display for Shift {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.at {
            Some(At::TimeMs(time_ms)) => write!(f, " @ {:.3}", time_ms as f64 / 1e3)?,
            Some(At::Start) => f.write_str(" @ start()")?,
            Some(At::End) => f.write_str(" @ end()")?,
            None => {}
        }
        self.offset.iter().try_for_each(|offset| write!(f, " offset {}", whole_duration(offset)))
    }
}

impl Display for Duration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => write!(f, "{number}"),
            Self::Step => f.write_str("step()"),
            Self::Range => f.write_str("range()"),
            Self::Min(pair) => write!(f, "min_of({}, {})", pair[0], pair[1]),
            Self::Max(pair) => write!(f, "max_of({}, {})", pair[0], pair[1]),
            Self::Binary(operator, pair) => {
                write!(f, "{} {} {}", pair[0], spelling(&OPERATORS, operator), pair[1])
            }
            Self::Negated(inner) => write!(f, "-{inner}"),
            Self::Parenthesized(inner) => write!(f, "({inner})"),
        }
    }
}

impl Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut left_ms = (self.value.abs() * 1e3).round() as i64;
        if !self.has_unit || self.value.is_nan() || left_ms > DURATION_MS_MAX {
            return f.write_str(&decimal(self.value));
        }
        if left_ms == 0 {
            return f.write_str("0s");
        }
        f.write_str(if self.value < 0.0 { "-" } else { "" })?;
        for (unit, unit_ms) in UNITS {
            // 90d reads better than 12w6d.
            if left_ms >= unit_ms && (left_ms % unit_ms == 0 || !matches!(unit, "y" | "w")) {
                write!(f, "{}{unit}", left_ms / unit_ms)?;
                left_ms %= unit_ms;
            }
        }
        Ok(())
    }
}
