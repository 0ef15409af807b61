//! The rules that only versions 0.1.0 and 0.2.0 had. Their views have the same stored form as
//! later ones, so the text decides:
//!
//! | the text has | because | it is read with |
//! |---|---|---|
//! | `*` in its outermost select list | later versions store the names | the columns that `*` had |
//! | `regexp_replace(x, '(a)', '$1')` | `$1` was a group; later versions store `('$1')` for the text | `\1` |
//! | `last(x, time)`, and fails as it is | the first argument always gave the order | that order |

use datafusion::sql::sqlparser::ast::{self, Expr};
use sql::ast::{call, literal_text, text};
use sql::visit::change_expressions;

use crate::tree::{fill, operands_mut};

/// Writes `$1` as `\1` in the calls of `regexp_replace`.
pub fn restore_replacements(query: &mut ast::Query) {
    change_expressions(query, &mut |part| {
        if let Expr::Function(function) = part
            && let Some(translated) = early_replacement(function)
        {
            *operands_mut(part)[2] = text(&translated);
        }
    });
}

/// Returns whether a query calls `first` or `last`.
pub fn has_first_or_last(query: &ast::Query) -> bool {
    crate::queries::calls_any(query, &["first", "last"])
}

/// Returns a call of `first` or `last` that is ordered by its first argument, given the test for
/// its second argument; `None` for any other expression.
pub(crate) fn ordered_by_first(node: &Expr, applies: impl FnOnce(&Expr) -> bool) -> Option<Expr> {
    let Expr::Function(function @ ast::Function { over: None, .. }) = node else { return None };
    let (name, arguments) = call(function)?;
    let ("first" | "last", [key, value]) = (name.as_str(), arguments.as_slice()) else {
        return None;
    };
    let (template, operands) = match &function.filter {
        None => ("FILTER (WHERE $1 IS NOT NULL)", vec![*key, value]),
        Some(filter) => ("FILTER (WHERE $1 IS NOT NULL AND $3)", vec![*key, value, filter]),
    };
    applies(value).then(|| fill(&format!("{name}_value($2 ORDER BY $1) {template}"), &operands))
}

fn early_replacement(function: &ast::Function) -> Option<String> {
    let (name, args) = call(function)?;
    let ("regexp_replace", [_, pattern, replacement @ Expr::Value(_), ..]) =
        (name.as_str(), args.as_slice())
    else {
        return None;
    };
    let groups = groups(literal_text(pattern)?);
    let mut rest = literal_text(replacement).filter(|text| !text.contains('\\'))?;
    let (mut translated, mut has_group) = (String::new(), false);
    while let Some((before, after)) = rest.split_once('$') {
        translated.push_str(before);
        let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let braced = after.strip_prefix('{').and_then(|after| after.split_once('}'));
        let name;
        (name, rest) = braced
            .unwrap_or_else(|| after.split_at(after.find(|c| !is_word(c)).unwrap_or(after.len())));
        let by_name = || groups.iter().position(|group| *group == name).map(|at| at + 1);
        match name.parse::<usize>().ok().or_else(by_name) {
            _ if name.is_empty() => {
                translated.push('$');
                rest = rest.strip_prefix('$').unwrap_or(rest);
            }
            Some(0) => {
                translated.push_str("\\&");
                // `$0.00` is far more likely a price in a view of 0.2.0.
                let cents = rest.strip_prefix(['.', ',']).unwrap_or_default();
                has_group |= !cents.starts_with(|c: char| c.is_ascii_digit());
            }
            Some(number @ 1..=9) if number <= groups.len() => {
                translated.push_str(&format!("\\{number}"));
                has_group = true;
            }
            // An unknown group was empty.
            _ => {}
        }
    }
    has_group.then(|| translated + rest)
}

/// Returns the names of the capturing groups of a pattern; empty for a group without a name.
fn groups(pattern: &str) -> Vec<&str> {
    let (mut groups, mut letters, mut in_class) = (Vec::new(), pattern.chars(), false);
    while let Some(letter) = letters.next() {
        let rest = letters.as_str();
        match letter {
            '\\' => drop(letters.next()),
            '[' | ']' => in_class = letter == '[',
            '(' if in_class => {}
            '(' if !rest.starts_with('?') => groups.push(""),
            '(' => groups.extend(rest.strip_prefix("?P<").and_then(|rest| rest.split('>').next())),
            _ => {}
        }
    }
    groups
}
