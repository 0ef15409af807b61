//! Rewrites Go's syntax into that of the crate `regex`, which then reports what is invalid.
//!
//! In Go, Perl classes and word boundaries are ASCII, classes neither nest nor have set operators, `\Q…\E` quotes
//! text, and a brace that starts no count is a literal. Groups keep their numbers.

/// The longest name of a POSIX class between its colons: `^xdigit`.
const POSIX_NAME_BYTES_MAX: usize = 7;

pub(crate) fn translate(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((char, after)) = split_first(rest) {
        rest = after;
        match char {
            '\\' => rest = escape(rest, &mut out),
            '[' => rest = class(rest, &mut out),
            '{' if !starts_count(rest) => out.push_str(r"\{"),
            _ => out.push(char),
        }
    }
    out
}

fn split_first(text: &str) -> Option<(char, &str)> {
    let mut chars = text.chars();
    Some((chars.next()?, chars.as_str()))
}

/// Rewrites a class from after its `[`, and returns what follows it.
fn class<'a>(text: &'a str, out: &mut String) -> &'a str {
    let negated = text.strip_prefix('^');
    out.push_str(if negated.is_some() { "[^" } else { "[" });
    let mut rest = negated.unwrap_or(text);
    // The first member comes before the test for the end, because it may be `]`.
    while !rest.is_empty() {
        rest = member(rest, out);
        if let Some(after) = rest.strip_prefix(']') {
            out.push(']');
            return after;
        }
    }
    rest
}

/// Rewrites a member of a class: a named class, a character or a range. Returns what follows it.
fn member<'a>(text: &'a str, out: &mut String) -> &'a str {
    if let Some((class, after)) = split_posix_class(text) {
        out.push_str(class);
        return after;
    }
    let escaped = text.strip_prefix('\\');
    let is_class = escaped.is_some_and(|name| name.starts_with(|name| "dDsSwWpP".contains(name)));
    let rest = class_char(text, out);
    match rest.strip_prefix('-') {
        Some(end) if !is_class && !end.starts_with(']') => {
            out.push('-');
            class_char(end, out)
        }
        _ => rest,
    }
}

/// Splits off `[:name:]`.
fn split_posix_class(text: &str) -> Option<(&str, &str)> {
    let name = text.strip_prefix("[:")?;
    let len = name.bytes().take(POSIX_NAME_BYTES_MAX + 1).position(|byte| byte == b':')?;
    let after = name[len..].strip_prefix(":]")?;
    Some(text.split_at(text.len() - after.len()))
}

/// Rewrites a character or an escape in a class, and returns what follows it.
fn class_char<'a>(text: &'a str, out: &mut String) -> &'a str {
    let Some((char, rest)) = split_first(text) else { return text };
    match char {
        '\\' => return escape(rest, out),
        '[' | ']' | '&' | '~' | '-' => out.extend(['\\', char]),
        _ => out.push(char),
    }
    rest
}

/// Rewrites an escape from after its backslash, and returns what follows it.
fn escape<'a>(text: &'a str, out: &mut String) -> &'a str {
    let Some((char, rest)) = split_first(text) else {
        out.push('\\');
        return text;
    };
    match char {
        'd' => out.push_str("[0-9]"),
        'D' => out.push_str("[^0-9]"),
        'w' => out.push_str("[0-9A-Za-z_]"),
        'W' => out.push_str("[^0-9A-Za-z_]"),
        's' => out.push_str(r"[\t\n\f\r ]"),
        'S' => out.push_str(r"[^\t\n\f\r ]"),
        'b' => out.push_str(r"(?-u:\b)"),
        'B' => out.push_str(r"(?-u:\B)"),
        '<' | '>' => out.push(char),
        'Q' => {
            let (literal, after) = rest.split_once(r"\E").unwrap_or((rest, ""));
            out.push_str(&regex::escape(literal));
            return after;
        }
        'p' | 'P' | 'x' => {
            let len = match rest.starts_with('{') {
                true => rest.find('}').map_or(rest.len(), |at| at + 1),
                false => {
                    let name = rest.bytes().take(if char == 'x' { 2 } else { 1 });
                    name.take_while(u8::is_ascii_alphanumeric).count()
                }
            };
            let (argument, after) = rest.split_at(len);
            out.extend(['\\', char]);
            out.push_str(argument);
            return after;
        }
        _ => out.extend(['\\', char]),
    }
    rest
}

/// Returns whether the text after `{` is `n}`, `n,}` or `n,m}`.
fn starts_count(text: &str) -> bool {
    let Some(rest) = after_number(text) else { return false };
    let end = rest.strip_prefix(',').map_or(rest, |max| after_number(max).unwrap_or(max));
    end.starts_with('}')
}

/// Returns what follows a number. Go takes no number with a leading zero.
fn after_number(text: &str) -> Option<&str> {
    let rest = text.trim_start_matches(|char: char| char.is_ascii_digit());
    let digits = text.len() - rest.len();
    (digits == 1 || (digits > 1 && !text.starts_with('0'))).then_some(rest)
}
