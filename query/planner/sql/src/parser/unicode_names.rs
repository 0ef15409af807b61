//! Identifiers with Unicode escapes: `U&"gr\00FCn"` and `U&"gr!00FCn" UESCAPE '!'`.

use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};
use values::error::{Error, Result};

use super::insert::{is, significant};

/// Makes each of them a quoted identifier. Without any escape, `u&"a"` stays an operation.
pub(super) fn unescape(tokens: &mut [TokenWithSpan]) -> Result<()> {
    for start in 0..tokens.len() {
        let [u, and, name, after @ ..] = &tokens[start..] else { break };
        let (Token::Ampersand, Token::Word(name)) = (&and.token, &name.token) else { continue };
        if !is(u, "U") || name.quote_style != Some('"') {
            continue;
        }
        let next = |count| significant(after).nth(count);
        let clause = next(0).filter(|(_, word)| is(word, "UESCAPE")).and(next(1));
        let (escape, count) = match clause.map(|(at, one)| (at, &one.token)) {
            Some((at, Token::SingleQuotedString(own))) => (own.parse().ok(), at + 4),
            None if name.value.contains('\\') => (Some('\\'), 3),
            _ => continue,
        };
        let escape =
            escape.filter(|c| !c.is_ascii_hexdigit() && !c.is_whitespace() && !"+'\"".contains(*c));
        let name = escape.and_then(|escape| unescaped(&name.value, escape)).ok_or_else(|| {
            Error::syntax(format!("invalid Unicode escape in {name}"))
                .hint(r"write \XXXX or \+XXXXXX")
        })?;
        for one in &mut tokens[start..start + count] {
            one.token = Token::Whitespace(Whitespace::Space);
        }
        tokens[start].token = Token::make_word(&name, Some('"'));
    }
    Ok(())
}

fn unescaped(text: &str, escape: char) -> Option<String> {
    let (mut rest, mut units) = (text.chars().peekable(), Vec::new());
    while let Some(next) = rest.next() {
        let mut code = u32::from(next);
        if next == escape && rest.next_if_eq(&escape).is_none() {
            let digits = rest.next_if_eq(&'+').map_or(4, |_| 6);
            code = (0..digits).try_fold(0, |all, _| Some(all * 16 + rest.next()?.to_digit(16)?))?;
        }
        match char::from_u32(code) {
            Some('\0') => return None,
            Some(whole) => units.extend_from_slice(whole.encode_utf16(&mut [0; 2])),
            None => units.push(code.try_into().ok()?),
        }
    }
    String::from_utf16(&units).ok()
}
