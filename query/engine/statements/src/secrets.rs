//! Takes the keys of object stores out of the text of a statement, before others are shown it.
//!
//! The functions that read files take no keys, but users try. The text is scanned instead of parsed,
//! because it may be that of a statement which failed, or lie within a string.

/// How the names of the functions that read files begin, here and in other systems.
const FUNCTIONS: [&str; 4] = ["read_csv", "read_json", "read_ndjson", "read_parquet"];
/// An option whose name has one of these loses its value.
const SECRET_WORDS: [&str; 10] =
    ["account", "auth", "connection", "credential", "key", "pass", "sas", "secret", "sig", "token"];
const HIDDEN: &str = "…";

/// Returns a text without the arguments that may be keys, and without the passwords and signatures in URLs.
pub(crate) fn without_secrets(text: String) -> String {
    let has_url = text.contains("://");
    let text = if has_url { without_url_secrets(&text) } else { text };
    let lower = text.to_ascii_lowercase();
    if !has_url && !lower.contains("read_") {
        return text;
    }
    let (mut shown, mut done) = (String::new(), 0);
    for (at, _) in lower.match_indices('(') {
        let start = at + 1;
        if at < done || !reads_files(&lower[..at], &lower[start..]) {
            continue;
        }
        shown.push_str(&text[done..start]);
        let all = arguments(&text[start..]);
        done = start + all.iter().map(|one| one.len() + 1).sum::<usize>() - 1;
        let all: Vec<_> = all.iter().enumerate().map(|(at, one)| shown_argument(at, one)).collect();
        shown.push_str(&all.join(","));
    }
    shown + &text[done..]
}

/// Returns whether the parenthesis between two texts opens a call of such a function, or of any in FROM that takes a URL.
fn reads_files(before: &str, after: &str) -> bool {
    let called = before.trim_end().trim_end_matches('"');
    let clause = called.trim_end_matches(|sign: char| sign.is_alphanumeric() || sign == '_');
    let name = &called[clause.len()..];
    let takes_url = || {
        let first = after.trim_start().strip_prefix('\'').and_then(|rest| rest.split('\'').next());
        first.is_some_and(|first| first.contains("://"))
    };
    FUNCTIONS.iter().any(|start| name.starts_with(start))
        || (["from", "join"].iter().any(|word| clause.trim_end().ends_with(word)) && takes_url())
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
    match value {
        None if position == 0 && is_constant(argument) => argument.to_owned(),
        None => format!(" {HIDDEN}"),
        Some(value) if is_constant(value) && !names_secret(name) => argument.to_owned(),
        Some(_) => format!("{name}=> {HIDDEN}"),
    }
}

/// Hides the `user:password` before the `@` of each URL, and a query that may be a signature. The keys of S3 may contain
/// slashes.
fn without_url_secrets(text: &str) -> String {
    let shown = |(at, part): (usize, &str)| {
        let end = if at == 0 { 0 } else { part.find(['\'', '"', ' ']).unwrap_or(part.len()) };
        let (url, rest) = part.split_at(end);
        let has_password = url.split('/').next().is_some_and(|first| first.contains(':'));
        let (user, url) = match url.rfind('@').filter(|_| has_password) {
            Some(end) => (HIDDEN, &url[end..]),
            None => ("", url),
        };
        match url.split_once('?').filter(|(_, query)| names_secret(query)) {
            Some((path, _)) => format!("{user}{path}?{HIDDEN}{rest}"),
            None => format!("{user}{url}{rest}"),
        }
    };
    text.split("://").enumerate().map(shown).collect::<Vec<_>>().join("://")
}

fn names_secret(text: &str) -> bool {
    let lower = text.to_ascii_lowercase();
    SECRET_WORDS.iter().any(|word| lower.contains(word))
}
