//! As much of SQL's tokens as the client needs: where quotes, comments and words end.

/// Returns the end of the token at a place, or else the sign of the quote or comment that stays open.
pub(crate) fn end_of_token(text: &str, at: usize) -> Result<usize, char> {
    let bytes = text.as_bytes();
    let find = |from: usize, what: &str| text[from..].find(what).map(|at| from + at + what.len());
    match bytes[at..] {
        [b'\'', ..] if has_escapes(&text[..at]) => end_of_escaped(bytes, at + 1).ok_or('\''),
        [b'\'', ..] => find(at + 1, "'").ok_or('\''),
        [b'"', ..] => find(at + 1, "\"").ok_or('"'),
        [b'-', b'-', ..] => Ok(find(at, "\n").unwrap_or(text.len())),
        [b'/', b'*', ..] => end_of_comment(bytes, at).ok_or('*'),
        [b':', b':', ..] => Ok(at + 2),
        [b'$', ..] if let Some(tag) = dollar_tag(&text[at..]) => {
            find(at + tag.len(), tag).ok_or('$')
        }
        [first, ..] if begins_word(first) => {
            let is_in_word = |byte: &&u8| begins_word(**byte) || matches!(byte, b'0'..=b'9' | b'$');
            Ok(at + bytes[at..].iter().take_while(is_in_word).count())
        }
        _ => Ok(at + 1),
    }
}

/// Returns the words outside of brackets, in upper case, each with its end.
pub(crate) fn words(statement: &str) -> impl Iterator<Item = (String, usize)> {
    let (mut end, mut depth) = (0, 0);
    std::iter::from_fn(move || {
        loop {
            let (start, first) = (end, *statement.as_bytes().get(end)?);
            end = end_of_token(statement, start).ok()?;
            depth += i64::from(first == b'(') - i64::from(first == b')');
            if depth == 0 && begins_word(first) {
                return Some((statement[start..end].to_ascii_uppercase(), end));
            }
        }
    })
}

/// Returns whether a statement begins with one of some phrases in upper case.
pub(crate) fn begins_with(statement: &str, phrases: &[&str]) -> bool {
    phrases.iter().any(|phrase| {
        let mut words = words(statement);
        phrase.split(' ').all(|wanted| words.next().is_some_and(|(word, _)| word == wanted))
    })
}

/// Returns whether a text has only blanks and comments.
pub(crate) fn is_blank(text: &str) -> bool {
    let mut rest = text.trim_start();
    while (rest.starts_with("--") || rest.starts_with("/*"))
        && let Ok(end) = end_of_token(rest, 0)
    {
        rest = rest[end..].trim_start();
    }
    rest.is_empty()
}

fn begins_word(byte: u8) -> bool {
    byte.is_ascii_alphabetic() || byte == b'_' || !byte.is_ascii()
}

/// Returns whether a quote begins a text with escapes, `E'…'`.
fn has_escapes(before: &str) -> bool {
    let mut before = before.chars().rev();
    let is_marked = matches!(before.next(), Some('e' | 'E'));
    is_marked && !before.next().is_some_and(|c| c.is_alphanumeric() || c == '_')
}

/// Returns where a text ends in which a backslash escapes. `at` is behind its first quote.
pub(crate) fn end_of_escaped(bytes: &[u8], mut at: usize) -> Option<usize> {
    loop {
        match bytes.get(at)? {
            b'\\' => at += 2,
            b'\'' if bytes.get(at + 1) == Some(&b'\'') => at += 2,
            b'\'' => return Some(at + 1),
            _ => at += 1,
        }
    }
}

/// Returns where a comment ends, with those within it.
fn end_of_comment(bytes: &[u8], mut at: usize) -> Option<usize> {
    let mut depth = 0_usize;
    loop {
        match bytes.get(at..at + 2)? {
            b"/*" => {
                depth += 1;
                at += 2;
            }
            b"*/" => {
                depth -= 1;
                at += 2;
                if depth == 0 {
                    return Some(at);
                }
            }
            _ => at += 1,
        }
    }
}

/// Returns the opening of a dollar-quoted text, such as `$$` or `$tag$`.
fn dollar_tag(text: &str) -> Option<&str> {
    let end = text[1..].find('$')? + 2;
    let tag = &text[..end];
    tag[1..end - 1].chars().all(|c| c.is_alphanumeric() || c == '_').then_some(tag)
}
