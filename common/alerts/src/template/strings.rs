//! The functions of templates that change a string.

use std::net::IpAddr;

/// Capitalizes each word. As in Go, digits and `_` belong to a word.
pub(super) fn title(text: &str) -> String {
    let separates = |it: char| match it.is_ascii() {
        true => !it.is_ascii_alphanumeric() && it != '_',
        false => it.is_whitespace(),
    };
    let pairs = [' '].into_iter().chain(text.chars()).zip(text.chars());
    pairs.map(|(before, it)| if separates(before) { capital(it) } else { it }).collect()
}

pub(super) fn upper(text: &str) -> String {
    text.chars().map(capital).collect()
}

pub(super) fn lower(text: &str) -> String {
    text.chars().map(|it| it.to_lowercase().next().unwrap_or(it)).collect()
}

/// Go maps letter to letter, so `ß` stays.
fn capital(letter: char) -> char {
    let mut mapped = letter.to_uppercase();
    mapped.next().filter(|_| mapped.len() == 0).unwrap_or(letter)
}

pub(super) fn strip_port(address: &str) -> &str {
    split_port(address).map_or(address, |(host, _)| host)
}

/// Keeps the first part of a host's name, and the port.
pub(super) fn strip_domain(address: &str) -> String {
    let (host, port) = split_port(address).unwrap_or((address, ""));
    match host.split('.').next().unwrap_or(host) {
        _ if host.parse::<IpAddr>().is_ok() => address.to_owned(),
        first if port.is_empty() => first.to_owned(),
        first => format!("{first}:{port}"),
    }
}

/// Splits `host:port` or `[host]:port`.
fn split_port(address: &str) -> Option<(&str, &str)> {
    let (host, port) = address.rsplit_once(':')?;
    let bracketed = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    Some((bracketed.or_else(|| (!host.contains([':', '[', ']'])).then_some(host))?, port))
}

pub(super) fn url_path(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    rest.find('/').map_or("", |start| &rest[start..])
}

pub(super) fn query_escape(text: &str) -> String {
    let mut escaped = String::new();
    for byte in text.bytes() {
        match byte {
            b' ' => escaped.push('+'),
            _ if byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte) => {
                escaped.push(byte.into());
            }
            _ => escaped.push_str(&format!("%{byte:02X}")),
        }
    }
    escaped
}

pub(super) fn html_escape(text: &str) -> String {
    let entities = [('&', "&amp;"), ('<', "&lt;"), ('>', "&gt;"), ('"', "&#34;"), ('\'', "&#39;")];
    entities.iter().fold(text.to_owned(), |text, (sign, entity)| text.replace(*sign, entity))
}
