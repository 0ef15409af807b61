//! Where a request comes from. A browser lets the page of any site send requests to this machine; who asks without a password
//! must not be such a page. Nor may one that sends basic credentials, which the browser may have added by itself.
//!
//! Browsers tell it by `Sec-Fetch-Site` and `Origin`. A site whose own name leads to this machine is told by `Host`.

use std::net::{IpAddr, SocketAddr};

use axum::http::header::{HOST, ORIGIN};
use axum::http::{HeaderMap, HeaderValue, StatusCode};

use crate::cors::is_listed;
use crate::failure::Failure;

const SITE: &str = "sec-fetch-site";
/// The headers that proxies add to a request which they pass on.
const PROXY_HEADERS: [&str; 6] =
    ["forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip"];

/// The names and pages that belong to this server.
#[derive(Clone, Debug, Default)]
pub(crate) struct OwnNames {
    /// The names that people reach it by, beside `localhost` and addresses.
    hosts: Vec<String>,
    /// The origins of pages that may use it with a password.
    origins: Vec<String>,
}

impl OwnNames {
    pub(crate) fn new(hosts: Vec<String>, origins: Vec<String>) -> Self {
        Self { hosts, origins }
    }

    /// Refuses a request of a page of another host, unless its origin is listed.
    ///
    /// # Errors
    /// 403.
    pub(crate) fn refuse_other_pages(&self, headers: &HeaderMap) -> Result<(), Failure> {
        let site = headers.get(SITE).map(HeaderValue::as_bytes);
        let is_own = match site {
            // The browser knows better than `Host`, which a proxy may have changed.
            Some(b"same-origin" | b"none") => true,
            Some(b"cross-site") => false,
            _ => other_origin(headers).is_none(),
        };
        if is_own || headers.get(ORIGIN).is_some_and(|origin| is_listed(&self.origins, origin)) {
            return Ok(());
        }
        let message = "the request comes from a page of another site: add its origin to \
                       http.cors_origins, or use a token instead of basic authentication";
        Err(Failure::new(StatusCode::FORBIDDEN, "28000", message))
    }

    /// Refuses a request that may be of a page of another site, as it comes without a password.
    ///
    /// # Errors
    /// 403.
    pub(crate) fn refuse_strangers(&self, headers: &HeaderMap) -> Result<(), Failure> {
        let refused = |message: String| {
            let message = format!("{message}: this needs a user with a password");
            Err(Failure::new(StatusCode::FORBIDDEN, "28000", message))
        };
        if headers.get(SITE).is_some_and(|site| site == "cross-site") {
            return refused("the request comes from a page of another site".to_owned());
        }
        if let Some(host) = headers.get(HOST).map(text)
            && !self.leads_here(name_of(&host))
        {
            return refused(format!("\"{host}\" is none of the names in http.hosts"));
        }
        match other_origin(headers) {
            Some(origin) => refused(format!("the request comes from a page of {origin}")),
            None => Ok(()),
        }
    }

    fn leads_here(&self, name: &str) -> bool {
        let name = name.trim_end_matches('.');
        name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || name.eq_ignore_ascii_case("localhost")
            || name.to_ascii_lowercase().ends_with(".localhost")
            || self.hosts.iter().any(|own| own.eq_ignore_ascii_case(name))
    }
}

/// Returns whether a request was made on this machine. A proxy here passes on those of others.
pub(crate) fn is_local(headers: &HeaderMap, peer: SocketAddr) -> bool {
    peer.ip().is_loopback() && !is_forwarded(headers)
}

pub(crate) fn is_forwarded(headers: &HeaderMap) -> bool {
    PROXY_HEADERS.iter().any(|name| headers.contains_key(*name))
}

fn text(header: &HeaderValue) -> String {
    String::from_utf8_lossy(header.as_bytes()).into_owned()
}

/// Returns `Origin` if it names another host than `Host` does.
fn other_origin(headers: &HeaderMap) -> Option<String> {
    let origin = text(headers.get(ORIGIN)?);
    let (_, authority) = origin.split_once("://").unwrap_or_default();
    let host = headers.get(HOST).map(text);
    let is_same = host.is_some_and(|host| name_of(&host).eq_ignore_ascii_case(name_of(authority)));
    (!is_same).then_some(origin)
}

/// Returns a host without its port.
fn name_of(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes(headers: &[(&'static str, &str)]) -> bool {
        let headers = headers
            .iter()
            .map(|(name, value)| (name.parse().unwrap(), HeaderValue::from_str(value).unwrap()));
        let own = OwnNames::new(vec!["plant-7".to_owned()], Vec::new());
        own.refuse_strangers(&headers.collect()).is_ok()
    }

    #[test]
    fn programs_and_own_names_pass() {
        let hosts = [
            "localhost:8902",
            "127.0.0.1",
            "[::1]:8902",
            "10.0.0.7:1",
            "PLANT-7:8902",
            "x.localhost",
        ];
        for host in hosts {
            assert!(passes(&[("host", host)]), "{host}");
            assert!(passes(&[("host", host), ("sec-fetch-site", "none")]), "{host}");
        }
        assert!(passes(&[]), "HTTP/1.0 names no host");
        assert!(passes(&[("host", "localhost:8902"), ("origin", "http://localhost:3000")]));
    }

    #[test]
    fn pages_of_other_sites_do_not() {
        for (name, value) in [
            ("sec-fetch-site", "cross-site"),
            ("origin", "https://example.com"),
            ("origin", "http://localhost.example.com:8902"),
            ("origin", "null"),
        ] {
            assert!(!passes(&[("host", "localhost:8902"), (name, value)]), "{name}: {value}");
        }
        // Its name leads to this machine.
        let rebound = [("host", "example.com:8902"), ("origin", "http://example.com:8902")];
        assert!(!passes(&rebound) && !passes(&rebound[..1]));
    }
}
