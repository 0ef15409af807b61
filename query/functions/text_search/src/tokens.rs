//! Splits a document as PostgreSQL's default parser does: into words, numbers, hosts, paths and markup.
//!
//! A word with hyphens and a URL come as a whole, and then in their parts. Each function here
//! returns the bytes of what a string begins with.

use values::error::Result;
use values::text_search::{LEXEME_BYTES_MAX, begins_word, continues_word, is_space};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Letters, or letters and digits.
    Word,
    Hyphenated,
    Url,
    /// A host, a mail address or a path.
    Address,
    Number,
    Tag,
    /// An entity of XML, or the protocol of a URL.
    Markup,
    Blank,
}

#[derive(Clone, Copy)]
pub(crate) struct Token<'a> {
    pub(crate) kind: Kind,
    pub(crate) text: &'a str,
}

/// Calls `visit` with each token that is not too long.
pub(crate) fn split<'a>(mut rest: &'a str, mut visit: impl FnMut(Token<'a>)) -> Result<()> {
    let mut emit = |kind, text: &'a str| {
        if text.len() <= LEXEME_BYTES_MAX {
            visit(Token { kind, text });
        }
    };
    let (mut is_in_script, mut last) = (false, Kind::Blank);
    // Where more bytes than these are left, no address begins; where fewer, no comment ends.
    let mut address_bytes_max = rest.len();
    let comment_bytes_min = rest.rfind("-->").map_or(usize::MAX, |at| rest.len() - at);
    while let Some(first) = rest.chars().next() {
        values::token::check()?;
        let after = &rest[first.len_utf8()..];
        let found = match first {
            '<' if after.starts_with("!--") && rest.len() < comment_bytes_min => None,
            '<' => tag(rest, &mut is_in_script).map(|length| (Kind::Tag, length)),
            _ if is_in_script => None,
            '-' if last == Kind::Hyphenated => None,
            '-' | '+' => number(after)
                .filter(|length| after[..*length].matches('.').count() < 2)
                .map(|length| (Kind::Number, 1 + length)),
            '&' => entity(after).map(|length| (Kind::Markup, 1 + length)),
            '/' => path(rest, 1),
            '~' => path(rest, 0),
            '.' if after.starts_with(['.', '/']) => path(rest, 0),
            _ => begins_word(first).then(|| word(rest, &mut address_bytes_max)),
        };
        let is_blank = |c| c != '<' && (is_in_script || !(begins_word(c) || "-+&/".contains(c)));
        let (kind, length) =
            found.unwrap_or_else(|| (Kind::Blank, first.len_utf8() + span(after, is_blank)));
        let text = &rest[..length];
        emit(kind, text);
        if kind == Kind::Url {
            let (host, path) = text.split_at(span(text, |c| c != '/'));
            emit(Kind::Address, host);
            emit(Kind::Address, path);
        } else if kind == Kind::Hyphenated {
            for (at, part) in text.split('-').enumerate() {
                if at > 0 {
                    emit(Kind::Blank, "-");
                }
                emit(Kind::Word, part);
            }
        }
        (rest, last) = (&rest[length..], kind);
    }
    Ok(())
}

pub(crate) fn span(text: &str, fits: impl Fn(char) -> bool) -> usize {
    text.find(|c| !fits(c)).unwrap_or(text.len())
}

fn digits(text: &str) -> usize {
    span(text, |c| c.is_ascii_digit())
}

/// Reads what begins with a letter or a digit.
fn word(text: &str, address_bytes_max: &mut usize) -> (Kind, usize) {
    let whole = digits(text);
    if whole > 0
        && let length @ 1.. = exponent(&text[whole..])
    {
        return (Kind::Number, whole + length);
    }
    if text.len() <= *address_bytes_max {
        let (end, host) = labels(text);
        if let Some(address) = address(text, end, host) {
            return address;
        }
        // No later one of these labels begins an address either.
        *address_bytes_max = text.len() - end;
    }
    let (word, rest) = text.split_at(span(text, continues_word));
    let (mut end, has_digit) = (word.len(), word.contains(|c: char| c.is_ascii_digit()));
    let has_suffix = whole < end && rest.strip_prefix('.').is_some_and(|own| file_name(own) > 0);
    if (word.is_ascii() || has_digit)
        && (has_suffix || rest.starts_with('/'))
        && let Some(path) = path(text, end + 1)
    {
        return path;
    }
    if has_digit && let Some(length) = mail_host(rest) {
        return (Kind::Address, end + length);
    }
    if whole == end {
        return (Kind::Number, number(text).unwrap_or(end));
    }
    if word.is_ascii() && !has_digit && rest.starts_with("://") {
        return (Kind::Markup, end + "://".len());
    }
    while let Some(part) = text[end..].strip_prefix('-')
        && part.starts_with(begins_word)
        && span(part, continues_word) > digits(part)
    {
        end += 1 + span(part, continues_word);
    }
    (if end > word.len() { Kind::Hyphenated } else { Kind::Word }, end)
}

/// Reads `12`, `1.5e3` or the version `1.2.3`.
fn number(text: &str) -> Option<usize> {
    let (mut end, mut points) = (Some(digits(text)).filter(|length| *length > 0)?, 0);
    while let Some(length @ 1..) = text[end..].strip_prefix('.').map(digits) {
        (end, points) = (end + 1 + length, points + 1);
    }
    Some(if points < 2 { end + exponent(&text[end..]) } else { end })
}

fn exponent(text: &str) -> usize {
    let Some(signed) = text.strip_prefix(['e', 'E']) else { return 0 };
    let sign = usize::from(signed.starts_with(['+', '-']));
    match digits(&signed[sign..]) {
        0 => 0,
        length => 1 + sign + length,
    }
}

/// Reads a mail address, a URL or a host, given the result of [`labels`].
fn address(text: &str, end: usize, host: Option<usize>) -> Option<(Kind, usize)> {
    if let Some(length) = mail_host(&text[end..]) {
        return Some((Kind::Address, end + length));
    }
    let host = host?;
    let is_of_url = |c: char| c.is_ascii_graphic() && !"\"<>\\^`{|}".contains(c);
    Some(match text[host..].strip_prefix('/').map(|path| span(path, is_of_url)) {
        Some(length @ 1..) => (Kind::Url, host + 1 + length),
        _ => (Kind::Address, host),
    })
}

fn mail_host(text: &str) -> Option<usize> {
    let host = text.strip_prefix('@')?;
    let is_number = digits(host) > 0 && exponent(&host[digits(host)..]) > 0;
    labels(host).1.filter(|_| !is_number).map(|length| 1 + length)
}

/// Returns the end of labels with `.`, `-` or `_` between them, and that of the longest host with its port.
fn labels(text: &str) -> (usize, Option<usize>) {
    let label = |text: &str| span(text, |c| c.is_ascii_alphanumeric());
    let (mut end, mut host) = (label(text), None);
    while end > 0
        && let Some(next) = text[end..].strip_prefix(['.', '-', '_'])
        && let length @ 1.. = label(next)
    {
        let is_domain = text[end..].starts_with('.')
            && length > 1
            && span(next, |c| c.is_ascii_alphabetic()) == length;
        end += 1 + length;
        if is_domain {
            let port = text[end..].strip_prefix(':').map_or(0, digits);
            host = Some(end + port + usize::from(port > 0));
        }
    }
    (end, host)
}

/// Reads a path, of which a part begins at `at`.
fn path(text: &str, mut at: usize) -> Option<(Kind, usize)> {
    let mut found = None;
    loop {
        let part = &text[at..];
        let lead = usize::from(part.starts_with(['.', '~']));
        let is_parent = part
            .strip_prefix("..")
            .is_some_and(|after| after.chars().next().is_none_or(|c| c == '/' || is_space(c)));
        let name = if is_parent { 1 } else { file_name(&part[lead..]) };
        at += lead + name;
        if name > 0 {
            found = Some((Kind::Address, at));
        }
        if lead + name == 0 || !text[at..].starts_with('/') {
            return found;
        }
        at += 1;
    }
}

fn file_name(text: &str) -> usize {
    let begins = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let (mut end, mut next) = (0, Some(text));
    while let Some(part) = next.filter(|part| part.starts_with(begins)) {
        end = text.len() - part.len() + span(part, |c| begins(c) || c == '-');
        next = text[end..].strip_prefix('.');
    }
    end
}

fn xml_name(text: &str) -> usize {
    let begins = text.starts_with(|c: char| c.is_ascii_alphabetic() || ":_".contains(c));
    span(text, |c| begins && (begins_word(c) || ":_.-".contains(c)))
}

/// Reads what follows the `&` of an entity.
fn entity(text: &str) -> Option<usize> {
    let (lead, length) = match text.as_bytes() {
        [b'#', b'x' | b'X', ..] => (2, span(&text[2..], |c| c.is_ascii_hexdigit())),
        [b'#', ..] => (1, digits(&text[1..])),
        _ => (0, xml_name(text)),
    };
    (length > 0 && text[lead + length..].starts_with(';')).then_some(lead + length + 1)
}

/// Reads a tag or a comment, and notes whether a script or a style begins or ends.
fn tag(text: &str, is_in_script: &mut bool) -> Option<usize> {
    let start = match text.as_bytes()[1..] {
        [b'!', b'-', b'-', ..] => return text[4..].find("-->").map(|at| at + "<!---->".len()),
        [b'!', b'D' | b'd', ..] | [b'?', b'x', ..] => return attributes(text, 3),
        [b'/', first, ..] if first.is_ascii_alphabetic() => 2,
        _ => 1,
    };
    let (name, rest) = text[start..].split_at(xml_name(&text[start..]));
    let is_open = rest.starts_with(|c: char| c == '>' || is_space(c));
    if name.is_empty() || !(is_open || rest.starts_with("/>")) {
        return None;
    }
    if is_open && ["script", "style"].iter().any(|own| name.eq_ignore_ascii_case(own)) {
        *is_in_script = start == 1;
    }
    attributes(text, start + name.len())
}

/// Returns the end of a tag whose attributes begin at `start`.
fn attributes(text: &str, start: usize) -> Option<usize> {
    let (mut rest, mut quote) = (text[start..].char_indices(), None);
    loop {
        match (rest.next()?, quote) {
            ((_, '\\'), Some(_)) => rest.next().map(drop)?,
            ((_, c), Some(own)) => quote = (c != own).then_some(own),
            ((at, '>'), None) => return Some(start + at + 1),
            ((_, c @ ('"' | '\'')), None) => quote = Some(c),
            ((_, c), None)
                if c.is_ascii_alphanumeric() || is_space(c) || "=-_#/:.&?%~".contains(c) => {}
            _ => return None,
        }
    }
}
