//! The options by which a cloud is reached, checked against the node's configuration.
//! Invariant: only a named store can ask for the credentials of the machine.

use std::time::Duration;

use object_store::{ClientOptions, RetryConfig};

use crate::error::{Error, Result};
use crate::transport::Connector;

/// The longest name of a region or an account.
const NAME_BYTES_MAX: usize = 64;
/// How long one request may take, its body with it: a piece of 16 MiB at 60 KB/s.
const REQUEST_TIME: Duration = Duration::from_secs(300);
/// How often a download is resumed, or a request repeated that a store has never answered.
const RETRIES_MAX: usize = 5;
/// How long a request is repeated at most. Its signature is valid for 15 minutes.
const RETRY_SECONDS_MAX: u64 = 600;
/// The options of all clouds.
const COMMON_OPTIONS: [&str; 2] = ["credentials", "retry_seconds"];

/// The options of a statement or of a named store.
pub(crate) struct Connection<'a> {
    pub(crate) options: &'a [(String, String)],
    pub(crate) source: Source<'a>,
}

/// Where options come from.
#[derive(Clone, Copy)]
pub(crate) enum Source<'a> {
    /// A statement, which may call these endpoints besides the clouds' own.
    Statement { endpoints: &'a [String] },
    /// The node's settings.
    Settings,
}

impl Connection<'_> {
    /// Refuses unknown options, and values that would not stay one value in a header.
    pub(crate) fn check(&self, known: &[&str]) -> Result<()> {
        let known = [known, &COMMON_OPTIONS].concat();
        for (name, value) in self.options {
            if !known.contains(&name.as_str()) {
                let error = Error::invalid(format!("unknown option of CONNECTION: {name}"));
                return Err(error.hint(format!("options are {}", known.join(", "))));
            }
            let is_plain =
                |byte: u8| matches!(byte, b' '..=b'~') || (byte == b'\n' && name == "private_key");
            if !value.bytes().all(is_plain) {
                return Err(Error::invalid(format!("{name} holds a control character")));
            }
        }
        Ok(())
    }

    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.options.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn flag(&self, name: &str) -> Result<Option<bool>> {
        match self.text(name) {
            None => Ok(None),
            Some("true") => Ok(Some(true)),
            Some("false") => Ok(Some(false)),
            Some(other) => {
                Err(Error::invalid(format!("{name} must be true or false, not {other}")))
            }
        }
    }

    pub(crate) fn account(&self) -> Result<&str> {
        let account =
            self.text("account").ok_or_else(|| Error::invalid("CONNECTION needs an account"))?;
        if !is_host_label(account) || account.contains('-') {
            return Err(Error::invalid("account is no name of an account"));
        }
        Ok(account)
    }

    /// Returns whether the credentials of the machine are asked for, instead of the options `keys`.
    pub(crate) fn uses_machine(&self, keys: &[&str]) -> Result<bool> {
        match (self.text("credentials"), self.source) {
            (None, _) => Ok(false),
            (Some(_), Source::Statement { .. }) => {
                let error = Error::invalid("the option credentials is only for named stores");
                Err(error.hint("give keys in CONNECTION"))
            }
            (Some("machine"), Source::Settings) => {
                match keys.iter().find(|key| self.text(key).is_some()) {
                    Some(key) => {
                        Err(Error::invalid(format!("credentials and {key} exclude each other")))
                    }
                    None => Ok(true),
                }
            }
            (Some(_), Source::Settings) => Err(Error::invalid("credentials must be \"machine\"")),
        }
    }

    /// Returns the endpoint of an option. A path would lead to another bucket or account, so the
    /// only one that may follow an allowed endpoint is `own_name`.
    pub(crate) fn endpoint(&self, option: &str, own_name: Option<&str>) -> Result<Option<&str>> {
        let Some(endpoint) = self.text(option).map(|url| url.trim_end_matches('/')) else {
            return Ok(None);
        };
        let Source::Statement { endpoints } = self.source else { return Ok(Some(endpoint)) };
        let is_allowed = |allowed: &String| {
            let Some(rest) = endpoint.strip_prefix(allowed.trim_end_matches('/')) else {
                return false;
            };
            let is_own = own_name.is_some_and(|name| rest.strip_prefix('/') == Some(name));
            rest.is_empty() || is_own || allowed.ends_with("://")
        };
        if !endpoints.iter().any(is_allowed) {
            return Err(Error::outside(endpoint, "files.endpoints"));
        }
        Ok(Some(endpoint))
    }

    pub(crate) fn retries(&self) -> Result<RetryConfig> {
        let seconds = self.text("retry_seconds").map_or(Ok(RETRY_SECONDS_MAX), str::parse);
        let seconds = seconds.ok().filter(|seconds| *seconds <= RETRY_SECONDS_MAX);
        let seconds = seconds.ok_or_else(|| {
            Error::invalid(format!("retry_seconds must be a number from 0 to {RETRY_SECONDS_MAX}"))
        })?;
        let retry_timeout = Duration::from_secs(seconds);
        Ok(RetryConfig { max_retries: RETRIES_MAX, retry_timeout, ..RetryConfig::default() })
    }

    pub(crate) fn connector(&self) -> Result<Connector> {
        Ok(Connector { retry_time: self.retries()?.retry_timeout })
    }
}

/// Returns whether a name stays one part of the name of a host.
pub(crate) fn is_host_label(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_plain)
}

pub(crate) fn client_options(endpoint: Option<&str>) -> ClientOptions {
    let is_plain = endpoint.is_some_and(|endpoint| endpoint.starts_with("http://"));
    ClientOptions::new().with_allow_http(is_plain).with_timeout(REQUEST_TIME)
}

/// Returns those of the environment's variables that are set, with their names in lower case.
pub(crate) fn variables(names: &[&str]) -> Vec<(String, String)> {
    let read = |name: &&str| Some((name.to_ascii_lowercase(), std::env::var(name).ok()?));
    names.iter().filter_map(read).filter(|(_, value)| !value.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_hosts_are_names() {
        assert!(is_host_label("eu-central-1"));
        for wrong in ["example.com/?", "x@host:6443/?", "", "EU", "a.b"] {
            assert!(!is_host_label(wrong), "{wrong}");
        }
    }
}
