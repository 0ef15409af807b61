//! libpq's parameters of a connection, from a URL, a `key=value` string, a service file or the
//! environment.
//!
//! The driver's own parser knows neither services, nor certificates, nor three of the modes of TLS.
//! Invariant: an error repeats no value, because that may be a password.

use std::collections::BTreeMap;
use std::path::PathBuf;

use percent_encoding::percent_decode_str;

const NAMES: &str = "application_name channel_binding client_encoding connect_timeout dbname \
    fallback_application_name gssencmode host hostaddr keepalives keepalives_count keepalives_idle \
    keepalives_interval load_balance_hosts min_protocol_version options passfile password port \
    require_auth requirepeer requiressl service ssl_max_protocol_version ssl_min_protocol_version \
    sslcert sslcertmode sslcrl sslcrldir sslkey sslmode sslnegotiation sslrootcert sslsni \
    target_session_attrs tcp_user_timeout user";
/// These demand nothing. They tune what the client lacks: GSSAPI, versions of the protocol after
/// 3.0, compression, and encrypted keys.
const IGNORED_NAMES: &str =
    "gssdelegation gsslib krbsrvname max_protocol_version sslcompression sslpassword";

/// `PGSSLMODE` overrides `PGREQUIRESSL`, because it comes later.
const VARIABLES: [(&str, &str); 33] = [
    ("application_name", "PGAPPNAME"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("client_encoding", "PGCLIENTENCODING"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("datestyle", "PGDATESTYLE"),
    ("dbname", "PGDATABASE"),
    ("geqo", "PGGEQO"),
    ("gssencmode", "PGGSSENCMODE"),
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("load_balance_hosts", "PGLOADBALANCEHOSTS"),
    ("min_protocol_version", "PGMINPROTOCOLVERSION"),
    ("options", "PGOPTIONS"),
    ("passfile", "PGPASSFILE"),
    ("port", "PGPORT"),
    ("require_auth", "PGREQUIREAUTH"),
    ("requirepeer", "PGREQUIREPEER"),
    ("requiressl", "PGREQUIRESSL"),
    ("service", "PGSERVICE"),
    ("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION"),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION"),
    ("sslcert", "PGSSLCERT"),
    ("sslcertmode", "PGSSLCERTMODE"),
    ("sslcrl", "PGSSLCRL"),
    ("sslcrldir", "PGSSLCRLDIR"),
    ("sslkey", "PGSSLKEY"),
    ("sslmode", "PGSSLMODE"),
    ("sslnegotiation", "PGSSLNEGOTIATION"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslsni", "PGSSLSNI"),
    ("target_session_attrs", "PGTARGETSESSIONATTRS"),
    ("timezone", "PGTZ"),
    ("user", "PGUSER"),
];

/// Values by name. None is empty.
#[derive(Clone, Debug, Default)]
pub(crate) struct Parameters(BTreeMap<String, String>);

impl Parameters {
    /// Reads a URL, a `key=value` string, or else the name of a database.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut parameters = Self::default();
        match without_scheme(text) {
            Some(url) => parameters.read_url(url)?,
            None if is_connection_string(text) => parameters.read_pairs(text)?,
            None => parameters.set("dbname", text),
        }
        Ok(parameters)
    }

    /// Reads libpq's variables, except those of the password and of the service files.
    pub(super) fn from_environment() -> Result<Self, String> {
        let mut parameters = Self::default();
        for (name, variable) in VARIABLES {
            let value = std::env::var_os(variable).unwrap_or_default();
            let value = value.to_str().ok_or_else(|| format!("{variable} is not UTF-8"))?;
            match name {
                "requiressl" if value.starts_with('1') => parameters.set("sslmode", "require"),
                "requiressl" => {}
                _ => parameters.set(name, value),
            }
        }
        Ok(parameters)
    }

    /// Reads a section of the user's service file, or else of the system's.
    pub(super) fn of_service(service: &str) -> Result<Self, String> {
        let variable = |name| std::env::var_os(name).map(PathBuf::from);
        let own = variable("PGSERVICEFILE")
            .or_else(|| Some(std::env::home_dir()?.join(".pg_service.conf")));
        let shared = variable("PGSYSCONFDIR").map(|folder| folder.join("pg_service.conf"));
        for path in own.iter().chain(&shared).filter(|path| path.is_file()) {
            let text = std::fs::read_to_string(path).map_err(|error| error.to_string());
            let section = text.and_then(|text| Self::of_section(&text, service));
            if let Some(found) = section.map_err(|error| format!("{}: {error}", path.display()))? {
                return Ok(found);
            }
        }
        Err(format!(
            "service \"{service}\" is defined neither in ~/.pg_service.conf nor in PGSERVICEFILE"
        ))
    }

    fn of_section(text: &str, service: &str) -> Result<Option<Self>, String> {
        let mut lines = text.trim_start_matches('\u{feff}').lines().map(str::trim).zip(1..);
        if !lines.any(|(line, _)| line == format!("[{service}]")) {
            return Ok(None);
        }
        let mut parameters = Self::default();
        for (line, number) in lines.take_while(|(line, _)| !line.starts_with('[')) {
            if !line.is_empty() && !line.starts_with('#') {
                let (name, value) =
                    line.split_once('=').ok_or_else(|| format!("line {number} has no \"=\""))?;
                parameters.set_known(name.trim(), value.trim())?;
            }
        }
        Ok(Some(parameters))
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) {
        if !value.is_empty() {
            self.0.insert(name.to_owned(), value.to_owned());
        }
    }

    pub(super) fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name)
    }

    /// Adds those of `defaults` that are missing.
    #[must_use]
    pub(super) fn or(self, mut defaults: Self) -> Self {
        defaults.0.extend(self.0);
        defaults
    }

    fn set_known(&mut self, name: &str, value: &str) -> Result<(), String> {
        if !is_known(name) {
            let known = NAMES.replace(' ', ", ");
            return Err(format!("a connection takes no parameter \"{name}\", but {known}"));
        }
        match (name, value) {
            // The older spelling of sslmode.
            ("requiressl", "1") => self.set("sslmode", "require"),
            ("requiressl", "0" | "") => {}
            ("requiressl", _) => return Err("requiressl must be 0 or 1".to_owned()),
            _ => self.set(name, value),
        }
        Ok(())
    }

    /// Reads `user:password@host:port,…/database?name=value&…`, in which each part is optional.
    fn read_url(&mut self, url: &str) -> Result<(), String> {
        // A password may have a question mark too.
        let mut cuts = url.match_indices('?').map(|(at, _)| (&url[..at], &url[at + 1..]));
        let (url, query) = cuts
            .find(|(_, query)| !query.contains('@') || is_known(split(query, '=').0))
            .unwrap_or((url, ""));
        let (authority, dbname) = split(url, '/');
        let (login, servers) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (user, password) = split(login, ':');
        let servers = servers.split(',').map(|server| match server.strip_prefix('[') {
            Some(ipv6) => (split(ipv6, ']').0, split(ipv6, ']').1.trim_start_matches(':')),
            None => split(server, ':'),
        });
        let (hosts, ports): (Vec<_>, Vec<_>) = servers.unzip();
        let (hosts, ports) = (hosts.join(","), ports.join(","));
        let ports = if ports.trim_matches(',').is_empty() { "" } else { &ports };
        let parts = [
            ("host", hosts.as_str()),
            ("port", ports),
            ("user", user),
            ("password", password),
            ("dbname", dbname),
        ];
        let pairs = parts.into_iter().chain(query.split('&').map(|pair| split(pair, '=')));
        for pair in pairs.filter(|(_, value)| !value.is_empty()) {
            // As JDBC writes it.
            let (name, value) = if pair == ("ssl", "true") { ("sslmode", "require") } else { pair };
            self.set_known(name, &percent_decode_str(value).decode_utf8_lossy())?;
        }
        Ok(())
    }

    /// Reads `name=value name = 'a value'`. A backslash escapes any character.
    fn read_pairs(&mut self, mut text: &str) -> Result<(), String> {
        while !text.trim().is_empty() {
            let pair = text.split_once('=').filter(|(name, _)| !name.trim().contains(' '));
            let (name, rest) = pair.ok_or(
                "the connection string has a word without \"=\"; quote values that have blanks",
            )?;
            let quoted = rest.trim_start().strip_prefix('\'');
            let (mut chars, mut value) =
                (quoted.unwrap_or(rest.trim_start()).chars(), String::new());
            loop {
                match (chars.next(), quoted.is_some()) {
                    (None, true) => {
                        return Err("the connection string has an open quote".to_owned());
                    }
                    (None, false) | (Some('\''), true) => break,
                    (Some(blank), false) if blank.is_ascii_whitespace() => break,
                    (Some('\\'), _) => value.extend(chars.next()),
                    (Some(other), _) => value.push(other),
                }
            }
            self.set_known(name.trim(), &value)?;
            text = chars.as_str();
        }
        Ok(())
    }
}

/// Returns whether a text is more than the name of a database, which may have an `=` too.
pub(crate) fn is_connection_string(text: &str) -> bool {
    let mut names =
        text.rsplit('=').skip(1).filter_map(|before| before.split_whitespace().next_back());
    without_scheme(text).is_some() || names.any(is_known)
}

fn without_scheme(text: &str) -> Option<&str> {
    text.strip_prefix("postgresql://").or_else(|| text.strip_prefix("postgres://"))
}

fn is_known(name: &str) -> bool {
    NAMES.split(' ').chain(IGNORED_NAMES.split(' ')).any(|known| known == name)
}

fn split(text: &str, separator: char) -> (&str, &str) {
    text.split_once(separator).unwrap_or((text, ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_and_pairs_give_the_same_parameters() {
        for (url, pairs) in [
            (
                "postgres://a:p%20'w@h:1,[::1]:2/d",
                r"user=a password='p \'w' host = h,::1 port=1,2 dbname=d",
            ),
            ("postgresql://%2Ftmp?ssl=true", "host=/tmp sslmode=require"),
            ("postgres://a:p?w@h?options=x@y", "user=a password=p?w host=h options=x@y"),
            ("postgresql://a,b", "host=a,b port=''"),
            ("postgresql:///x%3Dy", "x=y"),
        ] {
            assert_eq!(Parameters::parse(url).unwrap().0, Parameters::parse(pairs).unwrap().0);
        }
    }

    #[test]
    fn an_error_does_not_repeat_a_password() {
        for text in [
            "password=top secret",
            "password=top secret port=1",
            "password='secret",
            "hots=a password=secret",
        ] {
            assert!(!Parameters::parse(text).unwrap_err().contains("secret"), "{text}");
        }
    }
}
