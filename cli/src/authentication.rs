//! The ways of logging in that the client agrees to: `require_auth`, `channel_binding` and
//! `sslcertmode`.
//!
//! Invariant: the server's first request is checked before the driver sees it, so a refused request
//! gets no password.

use crate::server::Channel;
use crate::target::parameters::Parameters;

const SCRAM: &str = "scram-sha-256";
/// libpq's names of the methods, with the codes of their requests. OAuth shares that of SCRAM, and
/// the driver never takes it.
const METHODS: [(&str, Option<u32>); 7] = [
    ("none", Some(0)),
    ("password", Some(3)),
    ("md5", Some(5)),
    ("gss", Some(7)),
    ("sspi", Some(9)),
    (SCRAM, Some(10)),
    ("oauth", None),
];

/// The demands on a login.
#[derive(Clone, Default)]
pub(crate) struct LoginDemands {
    /// The names of the methods that `require_auth` rules out.
    refused_methods: Vec<&'static str>,
    needs_binding: bool,
    needs_certificate: bool,
}

impl LoginDemands {
    pub(crate) fn from_parameters(parameters: &Parameters) -> Result<Self, String> {
        let refused_methods = parameters.get("require_auth").map(refused_methods).transpose()?;
        Ok(Self {
            refused_methods: refused_methods.unwrap_or_default(),
            needs_binding: parameters.get("channel_binding") == Some("require"),
            needs_certificate: parameters.get("sslcertmode") == Some("require"),
        })
    }

    /// Refuses a channel on which no login could meet the demands.
    pub(crate) fn check_channel(&self, channel: &Channel) -> Result<(), &'static str> {
        if self.needs_binding && channel.end_point.is_none() {
            return Err(
                "channel_binding=require needs TLS, with a certificate that is signed by RSA or ECDSA",
            );
        }
        if self.needs_certificate && !channel.has_sent_certificate {
            return Err("sslcertmode=require needs sslcert, and a server that asks for it");
        }
        Ok(())
    }

    /// Refuses a request of the server by its code.
    pub(crate) fn check_request(&self, code: u32) -> Result<(), String> {
        let method = METHODS.iter().find(|(_, known)| *known == Some(code));
        let method = method.map_or("unknown", |(name, _)| name);
        let demand = if self.refused_methods.contains(&method) {
            "require_auth"
        } else if self.needs_binding && method != SCRAM {
            "channel_binding=require"
        } else {
            return Ok(());
        };
        Err(format!(
            "the server's method of authentication is \"{method}\", which {demand} rules out"
        ))
    }
}

/// Reads a list of methods to allow, or one of methods to refuse, each after a `!`.
fn refused_methods(list: &str) -> Result<Vec<&'static str>, String> {
    let (all, is_negated) = (METHODS.map(|(name, _)| name), list.starts_with('!'));
    let mut named = Vec::new();
    for item in list.split(',') {
        let name = if is_negated { item.strip_prefix('!') } else { Some(item) };
        named.push(name.filter(|name| all.contains(name)).ok_or_else(|| {
            format!("require_auth must list some of {}, all with \"!\" or none", all.join(", "))
        })?);
    }
    Ok(all.into_iter().filter(|name| named.contains(name) == is_negated).collect())
}
