//! Takes the keys of object stores out of the text of a statement, before others are shown it.
//!
//! The functions that read files take no keys, but users try. The text is scanned instead of parsed,
//! because it may be that of a statement which failed, or lie within a string.

/// The functions whose arguments are looked at.
const FUNCTIONS: [&str; 3] = ["read_csv", "read_json", "read_parquet"];
/// An option whose name has one of these loses its value.
const SECRET_WORDS: [&str; 10] = [
    "account",
    "auth",
    "connection",
    "credential",
    "key",
    "pass",
    "sas",
    "secret",
    "sign",
    "token",
];
const HIDDEN: &str = "…";

/// Returns a text without the arguments that may be keys, and without the passwords in URLs.
pub(crate) fn without_secrets(text: String) -> String {
    let text = if text.contains("://") { without_user_info(&text) } else { text };
    let lower = text.to_ascii_lowercase();
    if !lower.contains("read_") {
        return text;
    }
    let (mut shown, mut done) = (String::new(), 0);
    for (at, _) in lower.match_indices("read_") {
        let rest = FUNCTIONS.iter().find_map(|name| lower[at..].strip_prefix(name));
        let rest =
            rest.and_then(|rest| rest.trim_start_matches('"').trim_start().strip_prefix('('));
        let Some(rest) = rest.filter(|_| at >= done) else { continue };
        let start = text.len() - rest.len();
        shown.push_str(&text[done..start]);
        let all = arguments(&text[start..]);
        done = start + all.iter().map(|one| one.len() + 1).sum::<usize>() - 1;
        let all: Vec<_> = all.iter().enumerate().map(|(at, one)| shown_argument(at, one)).collect();
        shown.push_str(&all.join(","));
    }
    shown + &text[done..]
}

/// Splits what follows an opening parenthesis at its commas, up to the closing one.
fn arguments(text: &str) -> Vec<&str> {
    let (mut all, mut start, mut depth, mut quote) = (Vec::new(), 0, 0_usize, None);
    for (at, sign) in text.char_indices() {
        match (sign, quote) {
            (_, Some(open)) => quote = Some(open).filter(|open| *open != sign),
            ('\'' | '"', None) => quote = Some(sign),
            ('(' | '[' | '{', None) => depth += 1,
            (')' | ',', None) if depth == 0 => {
                all.push(&text[start..at]);
                start = at + 1;
                if sign == ')' {
                    return all;
                }
            }
            (')' | ']' | '}', None) => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    all.push(&text[start..]);
    all
}

/// Keeps the location, and the options that are plainly no keys.
fn shown_argument(position: usize, argument: &str) -> String {
    let is_of_name = |sign: char| sign.is_alphanumeric() || matches!(sign, '_' | '"' | ' ');
    let (name, rest) =
        argument.split_at(argument.find(|it| !is_of_name(it)).unwrap_or(argument.len()));
    let value = ["=>", ":=", "="].iter().find_map(|sign| rest.strip_prefix(sign));
    let is_constant = |value: &str| {
        let value = value.trim();
        let inner = value.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''));
        inner.map_or(!value.contains('\''), |inner| !inner.replace("''", "").contains('\''))
    };
    let lower = name.to_ascii_lowercase();
    match value {
        None if position == 0 && is_constant(argument) => argument.to_owned(),
        None => format!(" {HIDDEN}"),
        Some(value) if is_constant(value) && !SECRET_WORDS.iter().any(|it| lower.contains(it)) => {
            argument.to_owned()
        }
        Some(_) => format!("{name}=> {HIDDEN}"),
    }
}

/// Hides the `user:password` before the `@` of each URL. The keys of S3 may contain slashes.
fn without_user_info(text: &str) -> String {
    let shown = |(at, part): (usize, &str)| {
        let url = &part[..part.find(['\'', '"', ' ']).unwrap_or(part.len())];
        let has_password = url.split('/').next().is_some_and(|first| first.contains(':'));
        match url.rfind('@').filter(|_| at > 0 && has_password) {
            Some(end) => format!("{HIDDEN}{}", &part[end..]),
            None => part.to_owned(),
        }
    };
    text.split("://").enumerate().map(shown).collect::<Vec<_>>().join("://")
}
