//! Settings: flags over `CNOSDB_*` environment over file over defaults. An unknown key is an error.

mod removed;
mod stores;

use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};

use meta::NodeRoles;
use query::alerts::{ReceiverConfig, Receivers};
use serde::Deserialize;
use tracing_subscriber::EnvFilter;

use crate::memory;

/// The default settings, as `cnosdb config` prints them; parsed to give the defaults, so that the two
/// cannot differ.
pub(crate) const DEFAULTS: &str = include_str!("default.toml");
/// The variable in which the program hands settings from a pipe on when it starts itself again.
pub(crate) const PIPED_SETTINGS: &str = "_CNOSDB_PIPED_SETTINGS";

/// Settings that may be given on the command line.
#[derive(clap::Args, Default)]
pub(crate) struct Flags {
    /// File of settings; see `cnosdb config`.
    #[arg(long, env = "CNOSDB_CONFIG")]
    config: Option<PathBuf>,
    /// Where everything is stored.
    #[arg(long, env = "CNOSDB_DATA_DIR")]
    data_dir: Option<PathBuf>,
    /// Address PostgreSQL clients connect to.
    #[arg(long, env = "CNOSDB_PG_ADDR")]
    pg_addr: Option<String>,
    /// Address HTTP clients connect to.
    #[arg(long, env = "CNOSDB_HTTP_ADDR")]
    http_addr: Option<String>,
    /// Address senders of OpenTSDB's lines connect to.
    #[arg(long, env = "CNOSDB_OPENTSDB_ADDR")]
    opentsdb_addr: Option<String>,
    /// Address of probes and metrics, without a login.
    #[arg(long, env = "CNOSDB_STATUS_ADDR")]
    status_addr: Option<String>,
    /// File of SQL that is run once for a cluster.
    #[arg(long, env = "CNOSDB_INIT_SQL")]
    init_sql: Option<String>,
    /// Founds a new cluster with a second administrator, `postgres`.
    #[arg(long, env = "CNOSDB_POSTGRES")]
    postgres: bool,
    /// Another name of that administrator.
    #[arg(long, env = "CNOSDB_POSTGRES_USER")]
    postgres_user: Option<String>,
    #[command(flatten)]
    cluster: ClusterFlags,
    /// Log filter, such as `info` or `info,cluster=debug`.
    #[arg(long, env = "CNOSDB_LOG")]
    log: Option<String>,
}

/// Settings of the cluster that may be given on the command line.
#[derive(clap::Args, Default)]
struct ClusterFlags {
    /// Address other nodes connect to.
    #[arg(long, env = "CNOSDB_RPC_ADDR")]
    rpc_addr: Option<String>,
    /// What other nodes are told instead, such as a name that stays when the IP address changes.
    #[arg(long, env = "CNOSDB_ADVERTISED_ADDR")]
    advertised_addr: Option<String>,
    /// Addresses of nodes of the cluster to join.
    #[arg(long, env = "CNOSDB_JOIN", value_delimiter = ',')]
    join: Option<Vec<String>>,
    /// Founds a new cluster without --join, if the data directory is empty.
    #[arg(long, env = "CNOSDB_FOUND")]
    found: bool,
    /// What the node does: meta, data, query.
    #[arg(long, env = "CNOSDB_ROLES", value_delimiter = ',')]
    roles: Option<Vec<String>>,
    /// File of the secret that all nodes share.
    #[arg(long, env = "CNOSDB_CLUSTER_SECRET_FILE")]
    cluster_secret_file: Option<String>,
    /// What people call the node.
    #[arg(long, env = "CNOSDB_NODE_NAME")]
    node_name: Option<String>,
    /// What fails together with it.
    #[arg(long, env = "CNOSDB_ZONE")]
    zone: Option<String>,
}

/// All settings.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    /// The text of the settings, if their file cannot be read a second time.
    #[serde(skip)]
    pub(crate) piped_text: Option<String>,
    /// What to change in a file that an earlier release wrote.
    #[serde(skip)]
    pub(crate) upgrade_steps: Vec<String>,
    pub(crate) data_dir: PathBuf,
    pub(crate) init_sql: String,
    pub(crate) postgres: bool,
    pub(crate) postgres_user: String,
    pub(crate) pg: Pg,
    pub(crate) http: Http,
    pub(crate) opentsdb: Opentsdb,
    pub(crate) status: Status,
    pub(crate) shutdown: Shutdown,
    pub(crate) security: Security,
    pub(crate) oidc: query::OidcConfig,
    pub(crate) memory: Memory,
    pub(crate) storage: Storage,
    pub(crate) cluster: Cluster,
    pub(crate) query: Query,
    pub(crate) files: Files,
    pub(crate) stores: stores::Stores,
    pub(crate) cold: cold::ColdConfig,
    pub(crate) changes: Changes,
    pub(crate) receivers: BTreeMap<String, ReceiverConfig>,
    pub(crate) connections: BTreeMap<String, query::ConnectionConfig>,
    pub(crate) log: Log,
}

/// The PostgreSQL front end.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Pg {
    pub(crate) addr: String,
    pub(crate) socket_dir: PathBuf,
    pub(crate) connections_max: usize,
    pub(crate) admin_connections: usize,
    pub(crate) tenant_connections_max: usize,
}

/// The HTTP front end.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Http {
    pub(crate) addr: String,
    pub(crate) connections_max: usize,
    pub(crate) hosts: Vec<String>,
    pub(crate) cors_origins: Vec<String>,
    pub(crate) keep_backslashes: bool,
    pub(crate) separate_types: bool,
    pub(crate) influxdb3_users: Vec<String>,
    pub(crate) token_audience: String,
    pub(crate) console: String,
}

/// The port of OpenTSDB's lines.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Opentsdb {
    pub(crate) addr: String,
    pub(crate) user: String,
    pub(crate) tenant: String,
    pub(crate) database: String,
    pub(crate) connections_max: usize,
}

/// The port of probes and metrics.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Status {
    pub(crate) addr: String,
}

/// How a node stops.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Shutdown {
    pub(crate) seconds: u32,
}

/// Who may connect, and how.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Security {
    pub(crate) certificate: String,
    pub(crate) private_key: String,
    pub(crate) client_ca_file: String,
    pub(crate) allow_plaintext: bool,
    pub(crate) require_tls: bool,
}

/// Files outside of the database.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Files {
    pub(crate) folder: String,
    pub(crate) urls: Vec<String>,
    pub(crate) endpoints: Vec<String>,
}

/// All memory that grows with load.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Memory {
    pub(crate) bytes: u64,
}

/// Memory and disk of storage.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Storage {
    pub(crate) memcache_bytes: usize,
    pub(crate) flush_bytes: usize,
    pub(crate) decoded_cache_bytes: usize,
    pub(crate) wal_segment_bytes: u64,
    pub(crate) wal_segments_max: usize,
    pub(crate) idle_seconds: u64,
    pub(crate) reserve_bytes: u64,
    pub(crate) hand_off_bytes: u64,
    pub(crate) hand_off_seconds: u64,
    pub(crate) shard_series_max: usize,
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Changes {
    pub(crate) bytes_max: u64,
}

/// This node among others.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Cluster {
    pub(crate) rpc_addr: String,
    pub(crate) advertised_addr: String,
    pub(crate) join: Vec<String>,
    pub(crate) roles: Vec<String>,
    pub(crate) secret_file: String,
    pub(crate) ca_file: String,
    pub(crate) certificate: String,
    pub(crate) private_key: String,
    pub(crate) rejoin: bool,
    pub(crate) default_replicas: u32,
    pub(crate) round_trip_ms: u64,
    pub(crate) name: String,
    pub(crate) zone: String,
    pub(crate) silence_seconds: u64,
    pub(crate) rebuild_seconds: u64,
    pub(crate) balance_seconds: u64,
    pub(crate) moves_per_node: usize,
    pub(crate) move_bytes_per_second: u64,
    pub(crate) compare_hours: u64,
    /// `--found`. It is no setting, because a file outlives the first start.
    #[serde(skip)]
    pub(crate) founds: bool,
}

impl Cluster {
    fn take(&mut self, flags: &ClusterFlags) {
        fn put<T: Clone>(setting: &mut T, flag: Option<&T>) {
            if let Some(flag) = flag {
                setting.clone_from(flag);
            }
        }
        put(&mut self.rpc_addr, flags.rpc_addr.as_ref());
        put(&mut self.join, flags.join.as_ref());
        put(&mut self.roles, flags.roles.as_ref());
        put(&mut self.advertised_addr, flags.advertised_addr.as_ref());
        put(&mut self.secret_file, flags.cluster_secret_file.as_ref());
        put(&mut self.name, flags.node_name.as_ref());
        put(&mut self.zone, flags.zone.as_ref());
        self.founds = flags.found;
        self.join.retain(|addr| !addr.is_empty());
    }

    /// Returns whether there may be other nodes.
    pub(crate) fn is_joined(&self) -> bool {
        !self.rpc_addr.is_empty()
    }

    /// Returns the roles by name.
    pub(crate) fn roles(&self) -> Result<NodeRoles, String> {
        let mut roles = NodeRoles { meta: false, data: false, query: false };
        for role in &self.roles {
            match role.as_str() {
                "meta" => roles.meta = true,
                "data" => roles.data = true,
                "query" => roles.query = true,
                other => {
                    return Err(format!("cluster.roles: \"{other}\" is none of meta, data, query"));
                }
            }
        }
        Ok(roles)
    }

    fn check_options(&self) -> Result<(), String> {
        let files = [&self.ca_file, &self.certificate, &self.private_key];
        let problem = if files.iter().any(|file| file.is_empty() != self.ca_file.is_empty()) {
            "cluster.ca_file, cluster.certificate and cluster.private_key go together"
        } else if self.rejoin && self.join.is_empty() {
            "cluster.rejoin needs cluster.join: name the nodes to join"
        } else if self.founds && !self.join.is_empty() {
            "--found and cluster.join exclude each other: remove --found, and give all nodes the same --join"
        } else if self.default_replicas > 1 && !self.is_joined() {
            "cluster.default_replicas above 1 needs cluster.rpc_addr: a single node has one replica"
        } else if self.moves_per_node == 0 {
            "cluster.moves_per_node must be at least 1"
        } else if (1..1 << 20).contains(&self.move_bytes_per_second) {
            "cluster.move_bytes_per_second must be at least 1048576, or 0 for no limit"
        } else if !(1..=300).contains(&self.round_trip_ms) {
            "cluster.round_trip_ms must be between 1 and 300"
        } else {
            return Ok(());
        };
        Err(problem.to_owned())
    }

    fn check(&self) -> Result<(), String> {
        self.check_options()?;
        let roles = self.roles()?;
        if !self.is_joined() {
            let all = NodeRoles { meta: true, data: true, query: true };
            if !self.join.is_empty() || roles != all {
                return Err("cluster.join and cluster.roles need cluster.rpc_addr".to_owned());
            }
            return Ok(());
        }
        if self.secret_file.is_empty() {
            return Err("cluster.rpc_addr needs cluster.secret_file".to_owned());
        }
        if self.join.is_empty() && !roles.meta {
            return Err("the node that begins a cluster needs the role meta".to_owned());
        }
        for seed in &self.join {
            let port = seed.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
            if port.is_none() {
                return Err(format!("cluster.join: \"{seed}\" is not an address host:port"));
            }
        }
        if self.silence_seconds == 0 {
            return Err("cluster.silence_seconds must be at least 1".to_owned());
        }
        address("rpc", &self.rpc_addr).map(|_| ())
    }
}

/// Memory and disk of queries.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Query {
    pub(crate) memory_bytes: usize,
    pub(crate) column_cache_bytes: usize,
    pub(crate) spill_bytes: u64,
    pub(crate) slow_statement_ms: u64,
    pub(crate) track_statements: bool,
}

/// The log.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Log {
    pub(crate) filter: String,
    pub(crate) format: LogFormat,
}

impl Log {
    /// Returns what is logged.
    pub(crate) fn filter(&self) -> Result<EnvFilter, String> {
        EnvFilter::try_new(self.directives().join(","))
            .map_err(|error| self.invalid(&self.filter, &error))
    }

    /// Returns the parts of the filter, with the levels of other programs translated.
    fn directives(&self) -> Vec<String> {
        let translated = |part: &str| {
            let (target, level) = part.split_at(part.rfind('=').map_or(0, |at| at + 1));
            let level = match level.to_ascii_lowercase().as_str() {
                "warning" | "warnings" => "warn",
                "err" | "fatal" | "critical" | "panic" => "error",
                "notice" | "information" => "info",
                "verbose" => "debug",
                "all" => "trace",
                "none" => "off",
                _ => level,
            };
            format!("{target}{level}")
        };
        self.filter.split(',').map(str::trim).map(translated).collect()
    }

    fn invalid(&self, part: &str, why: &dyn std::fmt::Display) -> String {
        format!("log.filter = \"{}\": \"{part}\": {why}", self.filter)
    }

    fn check(&self) -> Result<(), String> {
        const MODULES: [&str; 12] = [
            "cnosdb",
            "cnosdb_http",
            "pg",
            "query",
            "runtime",
            "execution",
            "blob_store",
            "cluster",
            "meta",
            "replication",
            "tskv",
            "openraft",
        ];
        const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
        let directives = self.directives();
        for part in directives.iter().filter(|part| !part.contains(['[', '}'])) {
            EnvFilter::try_new(part).map_err(|error| self.invalid(part, &error))?;
            // A word that is no level names a module: a level that is misspelt would turn all else off.
            let lower = part.to_ascii_lowercase();
            let near = LEVELS.into_iter().find(|level| distance(level, &lower) <= 2);
            if let Some(level) =
                near.filter(|_| !LEVELS.contains(&lower.as_str()) && lower.len() > 2)
            {
                return Err(self.invalid(part, &format!("did you mean \"{level}\"?")));
            }
        }
        if let [word] = &directives[..]
            && !word.is_empty()
            && !word.contains(['=', '[', ':'])
            && word.parse::<tracing::level_filters::LevelFilter>().is_err()
            && !MODULES.contains(&word.as_str())
        {
            let why = format!(
                "the levels are {}; for a module write \"{word}=trace\"",
                LEVELS.join(", ")
            );
            return Err(self.invalid(word, &why));
        }
        self.filter().map(|_| ())
    }
}

/// The form of the log.
#[derive(Clone, Copy, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub(crate) enum LogFormat {
    Text,
    Json,
}

/// Reads the settings.
///
/// # Errors
/// One line that says what is wrong, and where.
pub(crate) fn load(flags: &Flags) -> Result<Config, String> {
    let mut config = read(flags.config.as_deref())?;
    if let Some(data_dir) = &flags.data_dir {
        config.data_dir.clone_from(data_dir);
    }
    if let Some(addr) = &flags.pg_addr {
        config.pg.addr.clone_from(addr);
    }
    if let Some(addr) = &flags.http_addr {
        config.http.addr.clone_from(addr);
    }
    if let Some(addr) = &flags.opentsdb_addr {
        config.opentsdb.addr.clone_from(addr);
    }
    if let Some(addr) = &flags.status_addr {
        config.status.addr.clone_from(addr);
    }
    if let Some(file) = &flags.init_sql {
        config.init_sql.clone_from(file);
    }
    config.postgres |= flags.postgres;
    if let Some(name) = &flags.postgres_user {
        config.postgres_user.clone_from(name);
    }
    config.cluster.take(&flags.cluster);
    if let Some(filter) = &flags.log {
        config.log.filter.clone_from(filter);
    }
    config.expand_paths()?;
    config.check()?;
    Ok(config)
}

/// Returns the password that `root` gets when a cluster is founded.
///
/// # Errors
/// Two passwords, or a file without one.
pub(crate) fn root_password() -> Result<Option<String>, String> {
    let variable = |name| std::env::var(name).ok().filter(|text| !text.is_empty());
    let given = variable("CNOSDB_ROOT_PASSWORD");
    let Some(file) = variable("CNOSDB_ROOT_PASSWORD_FILE") else { return Ok(given) };
    if given.is_some() {
        return Err("set only one of CNOSDB_ROOT_PASSWORD and CNOSDB_ROOT_PASSWORD_FILE".to_owned());
    }
    let at = |error: &dyn std::fmt::Display| format!("CNOSDB_ROOT_PASSWORD_FILE: {file}: {error}");
    let text = std::fs::read_to_string(&file).map_err(|error| at(&error))?;
    // Editors add a byte order mark and a line break. Blanks may be part of a password.
    match text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']) {
        "" => Err(at(&"it is empty; write the password into it")),
        password => Ok(Some(password.to_owned())),
    }
}

/// Reads the defaults, and what a file puts over them.
fn read(file: Option<&Path>) -> Result<Config, String> {
    let mut table: toml::Table =
        DEFAULTS.parse().map_err(|error| format!("default settings: {error}"))?;
    let (mut piped_text, mut upgrade_steps) = (None, Vec::new());
    if let Some(path) = file {
        let at = |error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
        let text = read_text(path).map_err(|error| at(&error))?;
        let mut given = text.parse::<toml::Table>().map_err(|error| at(&error))?;
        upgrade_steps = removed::take_from(&mut given);
        overlay(&mut table, given, "", path)?;
        piped_text = (!path.is_file()).then_some(text);
    }
    let config: Config = table.try_into().map_err(|error| format!("settings: {error}"))?;
    Ok(Config { piped_text, upgrade_steps, ..config })
}

fn read_text(path: &Path) -> Result<String, Box<dyn std::error::Error>> {
    if let Ok(text) = std::env::var(PIPED_SETTINGS) {
        return Ok(text);
    }
    let bytes = std::fs::read(path)?;
    Ok(query::utf8(&query::clean_text(&bytes)?)?.to_owned())
}

/// Replaces a leading `~` by the home folder, which no shell does in a file or after `--flag=`.
fn expand_home(setting: &str, path: &Path) -> Result<PathBuf, String> {
    // Earlier versions made a folder named `~`: its data must still be found.
    let Some(rest) = path.strip_prefix("~").ok().filter(|_| !path.try_exists().unwrap_or(false))
    else {
        return Ok(path.to_owned());
    };
    let home = std::env::home_dir().filter(|home| home.is_absolute());
    Ok(home
        .ok_or_else(|| format!("{setting} begins with ~, but there is no home folder"))?
        .join(rest))
}

/// Says whether a file of settings can be used.
pub(crate) fn check(file: &Path) -> Result<(), String> {
    let config = load(&Flags { config: Some(file.to_owned()), ..Flags::default() })?;
    for step in &config.upgrade_steps {
        crate::output::print_line(format_args!("{}: {step}", file.display()))?;
    }
    crate::output::print_line(format_args!("{}: ok", file.display()))
}

/// Puts the keys of a file over the defaults; every key must be among them.
fn overlay(
    base: &mut toml::Table,
    over: toml::Table,
    prefix: &str,
    path: &Path,
) -> Result<(), String> {
    for (key, value) in over {
        let Some(old) = base.get_mut(&key) else {
            let near =
                base.keys().min_by_key(|known| distance(known, &key)).cloned().unwrap_or_default();
            let file = path.display();
            return Err(format!(
                "{file}: unknown setting \"{prefix}{key}\"; did you mean \"{prefix}{near}\"?"
            ));
        };
        match (old, value) {
            // People name the stores, receivers and connections.
            (toml::Value::Table(old), toml::Value::Table(value))
                if !matches!(&key[..], "stores" | "receivers" | "connections") =>
            {
                overlay(old, value, &format!("{prefix}{key}."), path)?;
            }
            (old, value) => *old = value,
        }
    }
    Ok(())
}

/// Counts the letters that differ, place by place, and the difference in length.
fn distance(a: &str, b: &str) -> usize {
    let same = a.chars().zip(b.chars()).filter(|(a, b)| a == b).count();
    a.len().max(b.len()) - same
}

impl Config {
    fn expand_paths(&mut self) -> Result<(), String> {
        self.data_dir = expand_home("data_dir", &self.data_dir)?;
        for (setting, path) in [
            ("init_sql", &mut self.init_sql),
            ("files.folder", &mut self.files.folder),
            ("security.certificate", &mut self.security.certificate),
            ("security.private_key", &mut self.security.private_key),
            ("security.client_ca_file", &mut self.security.client_ca_file),
            ("oidc.jwks_file", &mut self.oidc.jwks_file),
            ("oidc.ca_file", &mut self.oidc.ca_file),
            ("cluster.secret_file", &mut self.cluster.secret_file),
            ("cluster.ca_file", &mut self.cluster.ca_file),
            ("cluster.certificate", &mut self.cluster.certificate),
            ("cluster.private_key", &mut self.cluster.private_key),
        ] {
            *path = expand_home(setting, Path::new(path))?.to_string_lossy().into_owned();
        }
        Ok(())
    }

    fn check(&self) -> Result<(), String> {
        if self.storage.wal_segment_bytes < 1 << 20 {
            return Err("storage.wal_segment_bytes must be at least 1 MiB".to_owned());
        }
        memory::shares(self)?;
        if self.cold.timeout_seconds == 0 {
            return Err("cold.timeout_seconds must be at least 1".to_owned());
        }
        if self.storage.idle_seconds == 0 {
            return Err("storage.idle_seconds must be at least 1".to_owned());
        }
        if self.storage.shard_series_max < 100 {
            return Err("storage.shard_series_max must be at least 100".to_owned());
        }
        if self.storage.wal_segments_max < 2 {
            return Err("storage.wal_segments_max must be at least 2".to_owned());
        }
        if self.pg.connections_max == 0 {
            return Err("pg.connections_max must be at least 1".to_owned());
        }
        if self.security.certificate.is_empty() != self.security.private_key.is_empty() {
            return Err("security.certificate and security.private_key go together".to_owned());
        }
        if self.security.certificate.is_empty() && !self.security.client_ca_file.is_empty() {
            return Err("security.client_ca_file needs TLS: set security.certificate".to_owned());
        }
        query::OidcIssuer::new(&self.oidc)?;
        self.check_required_tls()?;
        self.status_addr()?;
        self.stores.read()?;
        Receivers::new(&self.receivers)?;
        query::Connections::new(&self.connections).map_err(|error| error.message)?;
        self.log.check()?;
        self.cluster.check()?;
        self.pg_addr()?;
        self.opentsdb_addr()?;
        self.http_addr().map(|_| ())
    }

    fn check_required_tls(&self) -> Result<(), String> {
        let remedy = if self.security.certificate.is_empty() {
            "set security.certificate and security.private_key"
        } else if !self.opentsdb.addr.is_empty() {
            "leave opentsdb.addr empty, because that port has no TLS"
        } else {
            return Ok(());
        };
        if self.security.require_tls {
            return Err(format!("security.require_tls is true: {remedy}"));
        }
        Ok(())
    }

    /// Returns the address of the status port, if there is to be one.
    pub(crate) fn status_addr(&self) -> Result<Option<SocketAddr>, String> {
        if self.status.addr.is_empty() {
            return Ok(None);
        }
        address("status", &self.status.addr).map(Some)
    }

    /// Returns the address of the PostgreSQL front end.
    pub(crate) fn pg_addr(&self) -> Result<SocketAddr, String> {
        address("pg", &self.pg.addr)
    }

    /// Returns the address of the port for other nodes.
    pub(crate) fn rpc_addr(&self) -> Result<SocketAddr, String> {
        address("rpc", &self.cluster.rpc_addr)
    }

    /// Returns the address of the port of OpenTSDB's lines, if there is to be one.
    pub(crate) fn opentsdb_addr(&self) -> Result<Option<SocketAddr>, String> {
        if self.opentsdb.addr.is_empty() {
            return Ok(None);
        }
        address("opentsdb", &self.opentsdb.addr).map(Some)
    }

    /// Returns the address of the HTTP front end.
    pub(crate) fn http_addr(&self) -> Result<SocketAddr, String> {
        address("http", &self.http.addr)
    }
}

fn address(of: &str, addr: &str) -> Result<SocketAddr, String> {
    let found = addr.to_socket_addrs().map_err(|error| format!("{of} address {addr}: {error}"));
    found?.next().ok_or_else(|| format!("{of} address {addr} means no address"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load_text(text: &str) -> Result<Config, String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cnosdb.toml");
        #[allow(clippy::disallowed_methods, reason = "a test's own file")]
        std::fs::write(&path, text).unwrap();
        load(&Flags { config: Some(path), ..Flags::default() })
    }

    #[test]
    fn an_unknown_key_is_an_error_with_the_nearest_name() {
        let error = load_text("[pg]\nadr = \"x\"").err().unwrap();
        assert!(error.contains("\"pg.adr\"") && error.contains("\"pg.addr\""), "{error}");
        assert!(load_text("[pg]\naddr = \"127.0.0.1:1\"").is_ok());
        for filter in ["", "WARN", "info,openraft=off,meta", "info,cluster[a{b=1}]=debug"] {
            let loaded = load_text(&format!("[log]\nfilter = \"{filter}\""));
            assert_eq!(loaded.err(), None, "{filter}");
        }
    }

    #[test]
    fn warning_means_warn() {
        let config = load_text("[log]\nfilter = \"Warning\"").unwrap();
        assert_eq!(config.log.filter().unwrap().to_string(), "warn");
    }

    #[test]
    fn bad_values_are_refused() {
        for text in [
            "[pg]\naddr = \"nowhere\"",
            "[pg]\nconnections_max = 0",
            "[memory]\nbytes = 1",
            "[log]\nformat = \"xml\"",
            "[log]\nfilter = \"inof\"",
            "[log]\nfilter = \"info,cluster=loud\"",
            "[security]\ncertificate = \"a\"",
            "[cluster]\nroles = [\"cook\"]",
            "[cluster]\nroles = [\"data\"]",
            "[cluster]\nrpc_addr = \"127.0.0.1:1\"",
            "[cluster]\njoin = [\"127.0.0.1:1\"]",
            "data_dir = 5",
        ] {
            assert!(load_text(text).is_err(), "{text}");
        }
    }
}
