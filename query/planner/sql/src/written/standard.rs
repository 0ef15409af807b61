//! Writes as SQL has them the clauses that the syntax tree carries in quoted names, so that PostgreSQL reads our views.
//!
//! It undoes what [`crate::exclusion`], [`latest_on`], [`tolerance`], [`traversals`], [`from_items`],
//! `locking::tokens` and `parser::spellings` do to tokens.

use datafusion::sql::sqlparser::ast::Ident;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Location, Token, Tokenizer};
use values::quoting;

use crate::dialect::DIALECT;
use crate::exclusion::Exclusion;
use crate::parser::{from_items, latest_on, tolerance, traversals};

/// A token, or a pair of parentheses with what they hold.
struct Part {
    token: Token,
    /// With the blanks before it.
    text: String,
    within: Vec<Part>,
}

impl Part {
    fn quoted_name(&self) -> Option<&str> {
        match &self.token {
            Token::Word(word) if word.quote_style.is_some() => Some(&word.value),
            _ => None,
        }
    }
}

/// Returns `None` if the text has no such clause. A user's name may look like one, so the caller checks the result.
pub(super) fn text(exact: &str) -> Option<String> {
    if ![from_items::ROWS_FROM, "\"?", "\"EXCLUDE ", ").\"*\"", " FOR UPDATE ", " FOR SHARE "]
        .iter()
        .any(|mark| exact.contains(mark))
    {
        return None;
    }
    let (mut around, mut parts) = (Vec::new(), Vec::<Part>::new());
    for mut part in tokens(exact)? {
        match part.token {
            Token::LParen => {
                if let Some(called) =
                    parts.last_mut().filter(|last| last.text.trim_start() == from_items::ROWS_FROM)
                {
                    called.text = " ROWS FROM ".to_owned();
                }
                around.push((std::mem::take(&mut parts), part));
                continue;
            }
            Token::RParen => {
                let within = with_clauses(parts);
                (parts, part) = around.pop()?;
                part.text += &closed(&within);
                part.within = within;
            }
            _ if part.quoted_name() == Some("*")
                && matches!(&parts[..], [.., record, dot] if record.token == Token::LParen && dot.token == Token::Period) =>
            {
                part.text = "*".to_owned();
            }
            _ => {}
        }
        parts.push(part);
    }
    Some(joined(&with_clauses(parts)))
}

fn tokens(text: &str) -> Option<Vec<Part>> {
    let tokens = Tokenizer::new(&DIALECT, text).tokenize_with_location().ok()?;
    let (mut characters, mut at, mut parts) = (text.chars(), Location::new(1, 1), Vec::new());
    for one in tokens.into_iter().filter(|one| !matches!(one.token, Token::Whitespace(_))) {
        let mut text = String::new();
        while at < one.span.end {
            text.push(characters.next()?);
            at = match text.ends_with('\n') {
                true => Location::new(at.line + 1, 1),
                false => Location::new(at.line, at.column + 1),
            };
        }
        parts.push(Part { token: one.token, text, within: Vec::new() });
    }
    Some(parts)
}

fn joined(parts: &[Part]) -> String {
    parts.iter().map(|part| part.text.as_str()).collect::<String>().trim_start().to_owned()
}

fn items(parts: &[Part]) -> Vec<String> {
    parts.split(|part| part.token == Token::Comma).map(joined).collect()
}

fn with_clauses(parts: Vec<Part>) -> Vec<Part> {
    with_weaker_locks(with_latest_on(with_tolerances(parts)))
}

/// Writes each locking clause that occurs twice as one of the weaker strength.
fn with_weaker_locks(parts: Vec<Part>) -> Vec<Part> {
    let (mut parts, mut clauses) = (parts.into_iter().peekable(), Vec::<Vec<Part>>::new());
    while let Some(first) = parts.next() {
        let rest = std::iter::from_fn(|| parts.next_if(|part| part.text != " FOR"));
        let clause: Vec<_> = std::iter::once(first).chain(rest).collect();
        let same = clauses.last_mut().filter(|last| joined(last) == joined(&clause));
        match same.and_then(|same| same.get_mut(1)).map(|strength| &mut strength.text) {
            Some(strength) if strength == " UPDATE" => strength.insert_str(0, " NO KEY"),
            Some(strength) if strength == " SHARE" => strength.insert_str(0, " KEY"),
            _ => clauses.push(clause),
        }
    }
    clauses.into_iter().flatten().collect()
}

/// Moves each TOLERANCE from its MATCH_CONDITION to the end of its join.
fn with_tolerances(parts: Vec<Part>) -> Vec<Part> {
    const FOLLOWERS: &str = ", ANTI ASOF CROSS EXCEPT FETCH FOR FULL GROUP HAVING INNER INTERSECT \
        JOIN LEFT LIMIT NATURAL OFFSET ORDER QUALIFY RIGHT SEMI UNION WHERE WINDOW";
    let (mut written, mut waiting) = (Vec::<Part>::new(), None);
    for mut part in parts {
        let word = part.text.trim_start();
        written.extend(waiting.take_if(|_| FOLLOWERS.split(' ').any(|one| one == word)));
        if let [name, arguments] = part.within.as_slice()
            && name.quoted_name() == Some(tolerance::TOLERANCE)
            && let [condition, distance] = items(&arguments.within).as_slice()
        {
            let text = format!(" TOLERANCE {distance}");
            waiting = Some(Part { token: Token::EOF, text, within: Vec::new() });
            part.text = format!(" ({condition})");
        }
        written.push(part);
    }
    written.extend(waiting);
    written
}

/// Moves each LATEST ON from the TOP of its SELECT to its own place.
fn with_latest_on(parts: Vec<Part>) -> Vec<Part> {
    use Keyword::{EXCEPT, FETCH, FOR, GROUP, INTERSECT, LIMIT, OFFSET, ORDER, TOP, UNION};
    let keyword = |part: &Part| {
        if let Token::Word(word) = &part.token { word.keyword } else { Keyword::NoKeyword }
    };
    let (mut written, mut waiting) = (Vec::<Part>::new(), None);
    for part in parts {
        if let Some(found) = latest_on(&part).filter(|_| written.last().map(keyword) == Some(TOP)) {
            written.pop();
            waiting = Some(found);
            continue;
        }
        let is_next = |(_, is_before_groups): &mut (Part, bool)| match keyword(&part) {
            EXCEPT | FETCH | FOR | INTERSECT | LIMIT | OFFSET | ORDER | UNION => true,
            other => other == GROUP && *is_before_groups,
        };
        written.extend(waiting.take_if(is_next).map(|(clause, _)| clause));
        written.push(part);
    }
    written.extend(waiting.map(|(clause, _)| clause));
    written
}

/// Returns the LATEST ON that some parentheses carry, and whether GROUP BY follows it.
fn latest_on(part: &Part) -> Option<(Part, bool)> {
    let [name, names] = part.within.as_slice() else { return None };
    let is_before_groups = match name.quoted_name()? {
        latest_on::LATEST => false,
        latest_on::LATEST_BEFORE_GROUPS => true,
        _ => return None,
    };
    let names = items(&names.within);
    let (time, keys) = names.split_first()?;
    let text = format!(" LATEST ON {time} PARTITION BY {}", keys.join(", "));
    Some((Part { token: Token::EOF, text, within: Vec::new() }, is_before_groups))
}

/// Writes what follows an opening parenthesis.
fn closed(within: &[Part]) -> String {
    let clause = [window, using, recursion].iter().find_map(|write| write(within));
    clause.unwrap_or_else(|| joined(within) + ")")
}

fn window(parts: &[Part]) -> Option<String> {
    let (first, rest) = parts.split_first()?;
    let (exclusion, base) = Exclusion::in_name(&Ident::new(first.quoted_name()?))?;
    let base = base.map(|base| quoting::name(&base.value) + " ").unwrap_or_default();
    Some(format!("{base}{} {})", joined(rest), exclusion.words()))
}

fn using(parts: &[Part]) -> Option<String> {
    let [columns @ .., _comma, last] = parts else { return None };
    let alias = last.quoted_name()?.strip_prefix(from_items::USING_ALIAS)?;
    Some(format!("{}) AS {}", joined(columns), quoting::name(alias)))
}

fn recursion(parts: &[Part]) -> Option<String> {
    let [_with, clauses @ .., query] = parts else { return None };
    let clauses: Option<Vec<_>> =
        clauses.split(|part| part.token == Token::Comma).map(traversal).collect();
    clauses.map(|clauses| format!("{}) {}", joined(&query.within), clauses.join(" ")))
}

fn traversal(parts: &[Part]) -> Option<String> {
    let [name, columns, _as, marks] = parts else { return None };
    let (name, columns, marks) =
        (name.quoted_name()?, items(&columns.within), items(&marks.within.last()?.within));
    let search = |order, keys: &[String], place| {
        format!("SEARCH {order} FIRST BY {} SET {place}", keys.join(", "))
    };
    match (name, &columns[..], &marks[..]) {
        (traversals::DEPTH, [keys @ .., place], _) => Some(search("DEPTH", keys, place)),
        (traversals::BREADTH, [keys @ .., place], _) => Some(search("BREADTH", keys, place)),
        (traversals::CYCLE, [keys @ .., mark, path], [yes, no]) => {
            Some(format!("CYCLE {} SET {mark} TO {yes} DEFAULT {no} USING {path}", keys.join(", ")))
        }
        _ => None,
    }
}
