//! Where the client connects, and as whom.
//!
//! A parameter comes from the first of these that has it: an option, the connection string, its
//! service, a variable of the environment, the default.

pub(crate) mod parameters;

use std::time::Duration;

use rand::seq::SliceRandom;
use tokio_postgres::config::{ChannelBinding, SslMode, SslNegotiation};

use self::parameters::{Parameters, is_connection_string};
use crate::authentication::LoginDemands;
use crate::server::{CONNECT_TIMEOUT, Server};
use crate::tls::TlsOptions;

const DEFAULT_HOST: &str = "127.0.0.1";
const DEFAULT_PORT: u16 = 5432;

const TLS_VERSIONS: &[&str] = &["tlsv1", "tlsv1.1", "tlsv1.2", "tlsv1.3"];
/// The values that the client can honour.
const CHOICES: [(&str, &[&str]); 10] = [
    ("channel_binding", &["disable", "prefer", "require"]),
    ("client_encoding", &["utf8", "utf-8", "unicode", "sql_ascii", "auto"]),
    ("gssencmode", &["disable", "prefer"]),
    ("load_balance_hosts", &["disable", "random"]),
    ("min_protocol_version", &["3.0"]),
    ("ssl_max_protocol_version", TLS_VERSIONS),
    ("ssl_min_protocol_version", TLS_VERSIONS),
    ("sslcertmode", &["disable", "allow", "require"]),
    ("sslnegotiation", &["postgres", "direct"]),
    (
        "target_session_attrs",
        &["any", "read-write", "read-only", "primary", "standby", "prefer-standby"],
    ),
];

/// The options of the connection.
#[derive(clap::Args)]
#[command(next_help_heading = "Connection")]
pub(crate) struct TargetOptions {
    /// A database, a postgresql:// URL, or "host=… dbname=…". Options override its parts.
    #[arg(value_name = "DATABASE")]
    address: Option<String>,
    /// The same as --user.
    #[arg(value_name = "USER")]
    login: Option<String>,
    /// Hosts or folders of sockets, with commas between them. The default is PGHOST, or else 127.0.0.1.
    #[arg(short = 'h', long)]
    host: Option<String>,
    /// One port, or one for each host. The default is PGPORT, or else 5432.
    #[arg(short, long)]
    port: Option<String>,
    /// The default is PGUSER, or else root.
    #[arg(short = 'U', long, alias = "username")]
    user: Option<String>,
    /// Tenant, tenant.database, or database of the default tenant. The default is PGDATABASE, or else cnosdb.
    #[arg(short, long)]
    dbname: Option<String>,
    /// Asks for the password at once. Without it PGPASSWORD and the password file (~/.pgpass) are looked at, then the
    /// terminal is asked if the server wants one.
    #[arg(short = 'W', long)]
    pub(crate) password: bool,
    /// Never asks for a password.
    #[arg(short = 'w', long)]
    no_password: bool,
    /// Whether the connection is encrypted. The default is PGSSLMODE, or else prefer.
    #[arg(long, value_parser = ["disable", "allow", "prefer", "require", "verify-ca", "verify-full"])]
    sslmode: Option<String>,
    /// PEM file of the trusted authorities, or "system". The default is PGSSLROOTCERT, or else ~/.postgresql/root.crt.
    #[arg(long)]
    sslrootcert: Option<String>,
    /// PEM file of the certificate to log in with.
    #[arg(long)]
    sslcert: Option<String>,
    /// PEM file of its private key, unless the key is in the certificate's file.
    #[arg(long)]
    sslkey: Option<String>,
}

/// All that is needed to connect, and to connect again.
#[derive(Clone)]
pub(crate) struct Target {
    pub(crate) parameters: Parameters,
    /// In the order in which they are tried; never empty.
    pub(crate) servers: Vec<Server>,
    pub(crate) tls: TlsOptions,
    pub(crate) demands: LoginDemands,
    /// How long one server may take to let the client in.
    pub(crate) timeout: Duration,
    /// That of the environment or the password file. It stays for a database that has no line there.
    pub(crate) found_password: Option<String>,
    pub(crate) may_ask_password: bool,
    /// Whether times are sent with nine digits instead of PostgreSQL's six.
    pub(crate) has_nanoseconds: bool,
}

impl TargetOptions {
    /// Returns the target, which is the same for scripts and the prompt.
    pub(crate) fn resolve(&self) -> Result<Target, String> {
        // It is probably a variable of the shell that is not set.
        if [&self.address, &self.host, &self.port, &self.user, &self.dbname]
            .iter()
            .any(|value| value.as_deref() == Some(""))
        {
            return Err("the host, the port, the user or the database is empty".to_owned());
        }
        // Beside -d, a plain argument is the user.
        let is_login = self.dbname.is_some()
            && self.address.as_deref().is_some_and(|text| !is_connection_string(text));
        let (address, login) =
            if is_login { (&None, &self.address) } else { (&self.address, &self.login) };
        let mut given = Parameters::default();
        for text in address.iter().chain(&self.dbname) {
            given = Parameters::parse(text)?.or(given);
        }
        for (name, value) in [
            ("host", &self.host),
            ("port", &self.port),
            ("user", login),
            ("user", &self.user),
            ("sslmode", &self.sslmode),
            ("sslrootcert", &self.sslrootcert),
            ("sslcert", &self.sslcert),
            ("sslkey", &self.sslkey),
        ] {
            given.set(name, value.as_deref().unwrap_or_default());
        }
        let target = Target::new(given, Parameters::from_environment()?)?;
        Ok(Target { may_ask_password: !self.no_password, ..target })
    }
}

impl Target {
    fn new(mut given: Parameters, mut defaults: Parameters) -> Result<Self, String> {
        if let Some(service) = given.take("service").or(defaults.take("service")) {
            given = given.or(Parameters::of_service(&service)?);
        }
        let mut parameters = given.or(defaults);
        for (name, choices) in CHOICES {
            let Some(value) = parameters.get(name).map(str::to_ascii_lowercase) else { continue };
            if !choices.contains(&value.as_str()) {
                return Err(format!("{name} must be one of {}", choices.join(", ")));
            }
            parameters.set(name, &value);
        }
        let servers = servers(&parameters)?;
        let timeout = match parameters.get("connect_timeout").map(str::parse::<i64>) {
            Some(Err(_)) => return Err("connect_timeout must be a number of seconds".to_owned()),
            Some(Ok(seconds @ 1..)) => Duration::from_secs(seconds.unsigned_abs()),
            None if servers.len() > 1 => CONNECT_TIMEOUT,
            // A server that is starting lets its clients wait.
            _ => Duration::MAX,
        };
        Ok(Self {
            tls: TlsOptions::from_parameters(&parameters)?,
            demands: LoginDemands::from_parameters(&parameters)?,
            parameters,
            servers,
            timeout,
            found_password: None,
            may_ask_password: true,
            has_nanoseconds: true,
        })
    }

    /// Returns the target of `\connect`. A password goes to no other server and for no other user.
    pub(crate) fn changed(&self, given: Parameters) -> Result<Self, String> {
        let mut kept = self.parameters.clone();
        let differs =
            |name| given.get(name).is_some_and(|new| Some(new) != self.parameters.get(name));
        if ["host", "service"].into_iter().any(differs) {
            kept.take("hostaddr");
        }
        if ["host", "hostaddr", "port", "service", "user"].into_iter().any(differs) {
            kept.take("password");
        }
        let Self { may_ask_password, has_nanoseconds, .. } = *self;
        Ok(Self { may_ask_password, has_nanoseconds, ..Self::new(given, kept)? })
    }

    pub(crate) fn user(&self) -> &str {
        self.parameters.get("user").unwrap_or("root")
    }

    pub(crate) fn dbname(&self) -> &str {
        self.parameters.get("dbname").unwrap_or("cnosdb")
    }

    /// Returns what the first message tells the server.
    pub(crate) fn startup(&self) -> tokio_postgres::Config {
        let get = |name| self.parameters.get(name);
        let mut config = tokio_postgres::Config::new();
        // With these, the driver sends nothing before it calls `wire::Negotiated`.
        config.ssl_mode(SslMode::Require).ssl_negotiation(SslNegotiation::Direct);
        config.channel_binding(match get("channel_binding") {
            Some("disable") => ChannelBinding::Disable,
            Some("require") => ChannelBinding::Require,
            _ => ChannelBinding::Prefer,
        });
        config.user(self.user()).dbname(self.dbname());
        config.application_name(
            get("application_name").or(get("fallback_application_name")).unwrap_or("cnosdb-cli"),
        );
        let mut options = Vec::from_iter(get("options").map(str::to_owned));
        for name in ["datestyle", "geqo", "timezone"] {
            let escaped = get(name)
                .filter(|value| !value.eq_ignore_ascii_case("default"))
                .map(|value| value.replace('\\', r"\\").replace(char::is_whitespace, r"\ "));
            options.extend(escaped.map(|value| format!("-c {name}={value}")));
        }
        if !options.is_empty() {
            config.options(options.join(" "));
        }
        config
    }
}

/// Pairs the lists of hosts, addresses and ports.
fn servers(parameters: &Parameters) -> Result<Vec<Server>, String> {
    let list =
        |name| Vec::from_iter(parameters.get(name).unwrap_or_default().split(',').map(str::trim));
    let lists = ["host", "hostaddr", "port"].map(list);
    let count = lists[0].len().max(lists[1].len());
    if lists.iter().any(|list| list.len() != 1 && list.len() != count) {
        return Err(format!("give one port and address, or one for each of the {count} hosts"));
    }
    let mut servers = Vec::new();
    for at in 0..count {
        let [host, address, port] = lists
            .each_ref()
            .map(|list| Some(list[at % list.len()]).filter(|item| !item.is_empty()));
        servers.push(Server {
            host: host.or(address).unwrap_or(DEFAULT_HOST).to_owned(),
            is_default_host: host.or(address).is_none(),
            address: address.map(str::to_owned),
            port: port
                .map_or(Ok(DEFAULT_PORT), str::parse)
                .map_err(|_| "a port must be a number up to 65535")?,
        });
    }
    if parameters.get("load_balance_hosts") == Some("random") {
        servers.shuffle(&mut rand::rng());
    }
    Ok(servers)
}
