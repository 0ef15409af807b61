//! Keeps the meaning of the views that version 0.1.0 stored.
//!
//! Versions 0.1.0 and 0.2.0 store the same record for a plain view, so its text decides:
//!
//! | the text has | because | it is read with |
//! |---|---|---|
//! | `*` in its outermost select list | later versions store the names | the order that `*` had after `USING` |
//! | `regexp_replace(x, '(a)', '$1')` | `$1` was a group; later versions store `('$1')` for the text | `\1` |
//!
//! The analyzer reads `last(x, time)` with the meaning of 0.2.0 if the view fails with the present one.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem, VisitorMut};

use crate::ast::{call, literal_text, text};
use crate::visit::visit_mut;

/// Returns whether a query gives all columns of a relation, whatever they are.
pub fn selects_all(body: &ast::SetExpr) -> bool {
    match body {
        ast::SetExpr::Select(select) => select.projection.iter().any(|item| {
            matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..))
        }),
        ast::SetExpr::Query(query) => selects_all(&query.body),
        ast::SetExpr::SetOperation { left, right, .. } => selects_all(left) || selects_all(right),
        _ => false,
    }
}

/// Writes `$1` as `\1` in the calls of `regexp_replace` of a stored query.
pub fn restore_replacements(query: &mut ast::Query) {
    each_early_replacement(query, |replacement, translated| *replacement = text(translated));
}

/// Keeps [`restore_replacements`] from changing a query that is about to be stored.
pub fn protect_replacements(query: &mut ast::Query) {
    each_early_replacement(query, |replacement, _| {
        *replacement = Expr::Nested(Box::new(replacement.clone()));
    });
}

/// Calls `change` with each literal replacement that refers to a group by `$`, and with its present spelling.
fn each_early_replacement(query: &mut ast::Query, change: fn(&mut Expr, &str)) {
    struct Calls(fn(&mut Expr, &str));

    impl VisitorMut for Calls {
        type Break = ();

        fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
            if let Expr::Function(function) = expr
                && let Some(translated) = early_replacement(function)
                && let ast::FunctionArguments::List(list) = &mut function.args
                && let ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(old)) =
                    &mut list.args[2]
            {
                self.0(old, &translated);
            }
            ControlFlow::Continue(())
        }
    }
    let walked = visit_mut(query, &mut Calls(change));
    debug_assert!(walked.is_continue(), "nothing stops the walk");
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
