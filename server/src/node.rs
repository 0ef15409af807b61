//! A node: its parts, started in order and stopped in reverse.

use std::fs::File;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use cluster::{Cluster, ClusterConfig, ClusterNode, CopyLimits};
use cold::{ColdTier, NamedStores, OpenBases};
use http::{HttpConfig, HttpServer, TelnetConfig, TelnetServer};
use model::{ErrorKind, NodeId, SystemClock};
use pg::{PgConfig, PgServer};
use query::{DatabaseConfig, FilesConfig, QueryRuntime, Supervisor, UsageKeeper};
use ring::rand::SecureRandom;
use tokio::net::{TcpListener, TcpSocket};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until, timeout};
use tskv::disk::{Disk, OsDisk, read_file, write_new_file};
use tskv::wal::{WalConfig, WalWriter};

use crate::certificate;
use crate::config::Config;
use crate::health::Health;
use crate::init_sql::InitSql;
use crate::membership::Membership;
use crate::memory::{self, Shares};
use crate::ports::{Listeners, StartingPorts, https_acceptor};

/// Connections that wait to be accepted: a whole fleet connects at once. The system may allow fewer.
const LISTEN_BACKLOG: u32 = 16_384;
/// The version of the data directory's layout.
const FORMAT: &str = "1\n";
/// How long one round of hand-overs may take. It must leave time for the transactions of clients.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(8);
/// The pause between two rounds of hand-overs while clients finish.
const HAND_OVER_PAUSE: Duration = Duration::from_millis(500);
/// How long a stop waits for the queries of other nodes. An open cursor there may last for hours.
const REMOTE_SCANS_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a stop waits for the delivery of queued writes, and how often it looks.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(5);
const DELIVERY_PAUSE: Duration = Duration::from_millis(100);

/// A running node.
pub(crate) struct Node {
    membership: Membership,
    cluster: ClusterNode,
    /// The background work of cold storage.
    cold_tasks: JoinSet<()>,
    front: Option<FrontEnds>,
    supervisor: Supervisor,
    health: Arc<Health>,
    /// The task of `health`, which is among `tasks`.
    monitor: AbortHandle,
    status_addr: Option<SocketAddr>,
    /// The options of psql that name the first user and its database.
    login: String,
    shutdown_timeout: Duration,
    /// The status port, the monitor, and the renewal of the certificate.
    tasks: JoinSet<()>,
    /// Held while the node runs: two processes on one directory would destroy it.
    _lock: File,
}

/// What clients connect to.
struct FrontEnds {
    pg: PgServer,
    _socket_files: Option<crate::unix_socket::SocketFiles>,
    /// `None` once the node stops.
    http: Option<HttpServer>,
    /// OpenTSDB's lines, where they have a port.
    telnet: Option<TelnetServer>,
    addr: SocketAddr,
    http_addr: SocketAddr,
    console_url: Option<String>,
    telnet_addr: Option<SocketAddr>,
    usage: UsageKeeper,
}

impl Node {
    /// Starts everything; clients can connect when this returns. `queries` are the threads of queries,
    /// and `hangups` changes with each SIGHUP.
    ///
    /// # Errors
    /// One line that says what is wrong.
    pub(crate) async fn start(
        config: Config,
        queries: Handle,
        hangups: watch::Receiver<()>,
    ) -> Result<Self, String> {
        let disk: Arc<dyn Disk> = Arc::new(OsDisk);
        let mut tasks = JoinSet::new();
        let certificates = certificate::watch_files(&config.security, hangups, &mut tasks)?;
        check_client_addresses(&config)?;
        let init_sql = InitSql::read(&config)?;
        crate::console::check(&config.http.console)?;
        refuse_directory_of_postgresql(&*disk, &config.data_dir)?;
        let lock = claim(&*disk, &config.data_dir)?;
        cluster::make_room_to_start(&*disk, &config.data_dir);
        let health = Arc::new(Health::new(certificates.clone()));
        let status_addr = open_status_port(&config, &health, &mut tasks).await?;
        let ports = match config.cluster.roles()?.query {
            true => Some(StartingPorts::open(&config, certificates).await?),
            false => None,
        };
        let shares = memory::shares(&config)?;
        memory::set_ceiling(&config, &shares);
        health.set_starting("opening the catalog, which needs a majority of its nodes");
        let membership = Membership::start(&config, &*disk).await?;
        health.set_starting("replaying the write-ahead log");
        let (cluster, bases) = open_storage(&config, &shares, &membership, disk).await?;
        let (cold, cold_tasks) =
            ColdTier::start(config.cold, cluster.cluster(), bases, membership.network());
        // Where no clients are served, too: stages of other nodes' queries run here.
        let database = QueryRuntime::new(
            (membership.client(), cluster.cluster()),
            Arc::new(SystemClock),
            &database_config(&config, &shares, cold)?,
            queries,
            membership.stage_network(),
        );
        let database = database.map_err(|error| error.to_string())?;
        membership.mount_stages(&database);
        if config.postgres && database.catalog().user(&config.postgres_user).is_none() {
            tracing::warn!(
                "--postgres adds its administrator only to a new cluster: here, use CREATE USER"
            );
        }
        if let Some(init_sql) = init_sql {
            health.set_starting("running init_sql");
            init_sql.run(Arc::clone(&database)).await?;
        }
        let directory = query::data_directory(&config.data_dir).map_err(|it| it.to_string())?;
        let supervisor = query::start_background_tasks(Arc::clone(&database), directory).await;
        let front = match ports {
            Some(ports) => {
                let database = Arc::clone(&database);
                Some(FrontEnds::start(&config, shares.bodies, database, ports, &health).await?)
            }
            None => None,
        };
        health.set_starting("asking the other nodes what it has missed");
        let login = first_login(&database.catalog());
        let monitor = tasks.spawn(Arc::clone(&health).monitor(database, membership.fingerprint()));
        Ok(Self {
            membership,
            cluster,
            cold_tasks,
            front,
            supervisor,
            health,
            monitor,
            status_addr,
            login,
            shutdown_timeout: Duration::from_secs(config.shutdown.seconds.into()),
            tasks,
            _lock: lock,
        })
    }

    /// Says how to connect.
    pub(crate) fn announce(&self) {
        let node = self.membership.node();
        let rpc = self.membership.rpc_addr();
        let rpc_text = rpc.map(|addr| addr.to_string());
        let (pg, http) = self.front.as_ref().map(|front| (front.addr, front.http_addr)).unzip();
        tracing::info!(%node, ?pg, ?http, rpc = rpc_text, "ready");
        // People and scripts wait for these lines.
        let mut lines = Vec::new();
        if let Some(rpc) = rpc {
            lines.push(format!("Node {node} listens for other nodes on {rpc}"));
        }
        if let Some(addr) = self.status_addr {
            lines.push(format!("Probes and metrics are on http://{addr}"));
        }
        if let Some(front) = &self.front {
            let (host, port) = (front.addr.ip(), front.addr.port());
            lines.push(format!("HTTP listens on http://{}", front.http_addr));
            lines
                .extend(front.console_url.iter().map(|url| format!("The web console is at {url}")));
            if let Some(addr) = front.telnet_addr {
                lines.push(format!("OpenTSDB's lines are taken on {addr}"));
            }
            lines.push(format!("Ready. Connect with:  psql -h {host} -p {port} {}", self.login));
        } else {
            lines.push("Ready. This node serves no clients.".to_owned());
        }
        if let Err(error) = crate::output::print_line(lines.join("\n")) {
            tracing::warn!(%error, "the addresses were not printed");
        }
    }

    /// Hands over what the node leads, lets clients finish, and stops everything, last started first.
    /// The waiting ends early once `hurry` does.
    pub(crate) async fn stop(mut self, hurry: impl Future<Output = ()>) {
        self.health.set_stopping();
        let deadline = Instant::now() + self.shutdown_timeout;
        self.supervisor.close().await;
        self.cold_tasks.shutdown().await;
        let (cluster, mut front) = (self.cluster.cluster(), self.front);
        let finished = async {
            hand_over(&cluster).await;
            if let Some(front) = &mut front {
                let mut drained = Box::pin(front.drain());
                // A busy node may have missed the first round, and an election may bring a lead back.
                while timeout(HAND_OVER_PAUSE, &mut drained).await.is_err() {
                    hand_over(&cluster).await;
                }
            }
            wait_for_delivery(&cluster).await;
            // Statements may have woken replica sets that this node leads.
            hand_over(&cluster).await;
            if timeout(REMOTE_SCANS_TIMEOUT, cluster.wait_for_remote_scans()).await.is_err() {
                tracing::warn!("queries of other nodes still read from this one");
            }
        };
        tokio::select! {
            () = finished => {}
            () = sleep_until(deadline) => tracing::warn!("shutdown.seconds are over: the node stops now"),
            () = hurry => tracing::warn!("a second signal: the node stops now"),
        }
        drop(cluster);
        self.monitor.abort();
        if let Some(front) = front {
            front.close().await;
        }
        self.membership.stop_serving().await;
        self.cluster.close().await;
        self.membership.close().await;
        self.tasks.shutdown().await;
    }
}

impl FrontEnds {
    async fn start(
        config: &Config,
        bodies_bytes_max: usize,
        database: Arc<QueryRuntime>,
        ports: StartingPorts,
        health: &Health,
    ) -> Result<Self, String> {
        let usage = database.keep_usage().await.map_err(|error| error.to_string())?;
        let mut mock_secret = [0; 32];
        let filled = ring::rand::SystemRandom::new().fill(&mut mock_secret);
        filled.map_err(|_| "no randomness".to_owned())?;
        let Listeners {
            certificates,
            pg: (listener, addr),
            pg_socket,
            http: (http_listener, http_addr),
            telnet,
        } = ports.into_listeners().await;
        let scheme = if certificates.is_some() { "https" } else { "http" };
        let console_url =
            (config.http.console != "off").then(|| format!("{scheme}://{http_addr}/"));
        let connections_max = config.http.connections_max;
        let (own_names, cors_origins) = (own_names(config), config.http.cors_origins.clone());
        let http = HttpConfig {
            connections_max,
            bodies_bytes_max,
            tls: certificates.clone().map(https_acceptor),
            metrics: health.http_metrics.clone(),
            own_names,
            cors_origins,
            console: crate::console::config(config, addr.port()),
            keep_backslashes: config.http.keep_backslashes,
            separate_types: config.http.separate_types,
            influxdb3_users: config.http.influxdb3_users.clone(),
            token_audience: Some(config.http.token_audience.clone()).filter(|one| !one.is_empty()),
        };
        let http = Some(HttpServer::start(http_listener, Arc::clone(&database), http));
        let sessions_max = config.pg.connections_max;
        let pg = PgConfig {
            sessions_max,
            admin_sessions: config.pg.admin_connections,
            tenant_sessions_max: match config.pg.tenant_connections_max {
                0 => sessions_max,
                set => set,
            },
            certificates,
            plaintext: plaintext(config),
            mock_secret,
        };
        let (telnet, telnet_addr) = telnet
            .map(|(listener, addr)| (start_telnet(config, listener, &database), addr))
            .unzip();
        let (socket, _socket_files) = pg_socket.unzip();
        let pg = PgServer::start(listener, socket, database, pg);
        Ok(Self {
            pg,
            _socket_files,
            http,
            telnet,
            addr,
            http_addr,
            console_url,
            telnet_addr,
            usage,
        })
    }

    /// Takes no new clients, and waits for running requests and open transactions.
    async fn drain(&mut self) {
        let (http, telnet) = (self.http.take(), self.telnet.take());
        let http = async {
            if let Some(http) = http {
                http.close().await;
            }
        };
        let telnet = async {
            if let Some(telnet) = telnet {
                telnet.close().await;
            }
        };
        tokio::join!(self.pg.drain(), http, telnet);
    }

    /// Ends what is left.
    async fn close(self) {
        drop((self.http, self.telnet));
        self.pg.close().await;
        self.usage.close().await;
    }
}

async fn open_storage(
    config: &Config,
    shares: &Shares,
    membership: &Membership,
    disk: Arc<dyn Disk>,
) -> Result<(ClusterNode, Arc<OpenBases>), String> {
    let stores = Arc::new(NamedStores::new(config.stores.read()?, config.cold.timeout_seconds));
    let bases = OpenBases::new(stores, membership.client(), Arc::clone(&disk), &config.data_dir);
    let bases = Arc::new(bases.map_err(|error| error.to_string())?);
    let cluster = ClusterNode::open(
        cluster_config(config, shares, membership.node(), Arc::clone(&bases)),
        membership.client(),
        (disk, Arc::new(SystemClock)),
        membership.network(),
    );
    Ok((cluster.await.map_err(|error| not_opened(&error, &config.data_dir))?, bases))
}

async fn hand_over(cluster: &Cluster) {
    match timeout(HAND_OVER_TIMEOUT, cluster.hand_over_leads()).await {
        Ok(kept) => tracing::debug!(kept, "leads were handed over"),
        Err(_) => tracing::warn!("some leads were not handed over in time"),
    }
}

/// Gives queued writes a last chance, because the directory of a node that stops may never return.
async fn wait_for_delivery(cluster: &Cluster) {
    let delivered = async {
        while !cluster.handed_off_here().is_empty() {
            tokio::time::sleep(DELIVERY_PAUSE).await;
        }
    };
    if timeout(DELIVERY_TIMEOUT, delivered).await.is_err() {
        tracing::error!("writes of consistency 'any' are still queued: start this node again");
    }
}

/// Opens the status port, if the settings ask for one. Returns its address.
async fn open_status_port(
    config: &Config,
    health: &Arc<Health>,
    tasks: &mut JoinSet<()>,
) -> Result<Option<SocketAddr>, String> {
    let Some(addr) = config.status_addr()? else { return Ok(None) };
    let (listener, addr) = listen(addr).await?;
    let (probed, measured) = (Arc::clone(health), Arc::clone(health));
    tasks.spawn(http::serve_status(
        listener,
        health.http_metrics.clone(),
        move || probed.unready_reason(),
        move || Arc::clone(&measured).measure(),
    ));
    Ok(Some(addr))
}

fn check_client_addresses(config: &Config) -> Result<(), String> {
    check_reach(config.pg_addr()?, config)?;
    check_reach(config.http_addr()?, config)?;
    config.opentsdb_addr()?.map_or(Ok(()), |addr| check_is_closed(addr, config))
}

/// Says why the data does not open, and what helps.
fn not_opened(error: &cluster::Error, data_dir: &Path) -> String {
    if error.kind() != ErrorKind::Corrupt {
        return error.to_string();
    }
    let data_dir = data_dir.display();
    format!("{error}. \"cnosdb repair --dry-run {data_dir}\" tells what is affected and what helps")
}

/// Returns the names that this machine is reached by.
fn own_names(config: &Config) -> Vec<String> {
    let mut names = config.http.hosts.clone();
    let advertised = config.cluster.advertised_addr.rsplit_once(':');
    names.extend(advertised.map(|(host, _)| host.to_owned()));
    match std::fs::read_to_string("/proc/sys/kernel/hostname") {
        Ok(name) => names.push(name.trim().to_owned()),
        Err(error) => tracing::debug!(%error, "this machine does not tell its name"),
    }
    names
}

fn start_telnet(
    config: &Config,
    listener: TcpListener,
    database: &Arc<QueryRuntime>,
) -> TelnetServer {
    let settings = config.opentsdb.clone();
    let telnet = TelnetConfig {
        user: settings.user,
        tenant: settings.tenant,
        database: settings.database,
        connections_max: settings.connections_max,
    };
    TelnetServer::start(listener, Arc::clone(database), telnet)
}

/// Refuses an address that other machines reach, of a port that asks nobody who they are, without a word
/// that the network is closed.
fn check_is_closed(addr: SocketAddr, config: &Config) -> Result<(), String> {
    if addr.ip().is_loopback() || config.security.allow_plaintext {
        return Ok(());
    }
    Err(format!(
        "{addr} can be reached from other machines, and OpenTSDB's lines know no passwords: set \
         security.allow_plaintext = true where the network is closed"
    ))
}

fn plaintext(config: &Config) -> pg::Plaintext {
    if config.security.require_tls {
        pg::Plaintext::Refused
    } else if config.security.allow_plaintext {
        pg::Plaintext::Allowed
    } else {
        pg::Plaintext::Local
    }
}

/// Refuses an address that other machines reach without encryption, or a word that it needs none.
pub(crate) fn check_reach(addr: SocketAddr, config: &Config) -> Result<(), String> {
    let security = &config.security;
    if !addr.ip().is_loopback() && security.certificate.is_empty() && !security.allow_plaintext {
        return Err(format!(
            "{addr} can be reached from other machines: set security.certificate and \
             security.private_key, or, in a closed network, security.allow_plaintext = true"
        ));
    }
    Ok(())
}

pub(crate) async fn listen(addr: SocketAddr) -> Result<(TcpListener, SocketAddr), String> {
    let at = |error: std::io::Error| format!("listen on {addr}: {error}");
    let (socket, addr) = socket_for(addr).map_err(at)?;
    socket.set_reuseaddr(true).and_then(|()| socket.bind(addr)).map_err(at)?;
    let listener = socket.listen(LISTEN_BACKLOG).map_err(at)?;
    let addr = listener.local_addr().map_err(at)?;
    Ok((listener, addr))
}

/// Returns a socket and the address to bind it to. `[::]` takes clients of both IPv6 and IPv4, or
/// those of IPv4 alone if the kernel has no IPv6.
fn socket_for(addr: SocketAddr) -> std::io::Result<(TcpSocket, SocketAddr)> {
    if addr.is_ipv4() {
        return Ok((TcpSocket::new_v4()?, addr));
    }
    match TcpSocket::new_v6() {
        Ok(socket) => {
            socket2::SockRef::from(&socket).set_only_v6(false)?;
            Ok((socket, addr))
        }
        Err(_) if addr.ip().is_unspecified() => socket_for(([0; 4], addr.port()).into()),
        Err(error) => Err(error),
    }
}

/// Takes the data directory for this process alone and checks its format.
fn claim(disk: &dyn Disk, data_dir: &Path) -> Result<File, String> {
    let at =
        |error: &dyn std::fmt::Display| format!("data directory {}: {error}", data_dir.display());
    disk.make_folders(data_dir).map_err(|error| at(&error))?;
    let lock = File::options().create(true).truncate(false).write(true).open(data_dir.join("lock"));
    let lock = lock.map_err(|error| at(&error))?;
    lock.try_lock().map_err(|_| at(&"is in use by another process"))?;
    let format = data_dir.join("format");
    match read_file(disk, &format) {
        Ok(found) if found == FORMAT.as_bytes() => Ok(lock),
        Ok(found) => {
            let found = String::from_utf8_lossy(&found).into_owned();
            let is_number = found.ends_with('\n') && found.trim().parse::<u32>().is_ok();
            Err(at(&if is_number {
                format!("has format {}; this program reads {}", found.trim(), FORMAT.trim())
            } else {
                format!(
                    "its file \"format\" is damaged: it says {found:?}; write {} into it if no newer version ran here",
                    FORMAT.trim()
                )
            }))
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            write_new_file(disk, &format, FORMAT.as_bytes()).map_err(|error| at(&error))?;
            Ok(lock)
        }
        Err(error) => Err(at(&error)),
    }
}

fn database_config(
    config: &Config,
    shares: &Shares,
    cold: Arc<ColdTier>,
) -> Result<DatabaseConfig, String> {
    for (connection, _) in config.connections.iter().filter(|(_, one)| !one.verifies_name()) {
        tracing::warn!(connection, "sslmode=verify-ca checks no host name: verify-full does");
    }
    Ok(DatabaseConfig {
        memory_bytes: shares.queries,
        column_cache_bytes: shares.column_cache,
        formula_bytes: shares.formulas,
        plan_cache_bytes: shares.plan_cache,
        system_table_bytes: shares.system_tables,
        spill_bytes: config.query.spill_bytes,
        tracking: query::Tracking {
            counts_statements: config.query.track_statements,
            slow_after: Duration::from_millis(config.query.slow_statement_ms),
        },
        spill_dir: memory::spill_dir(config),
        files: files_config(config)?,
        cold,
        audit: config.data_dir.join("audit.log"),
        oidc: query::OidcIssuer::new(&config.oidc)?.map(Arc::new),
        connections: Arc::new(
            query::Connections::new(&config.connections).map_err(|error| error.message)?,
        ),
        receivers: Arc::new(query::alerts::Receivers::new(&config.receivers)?),
    })
}

fn files_config(config: &Config) -> Result<FilesConfig, String> {
    let folder = match config.files.folder.as_str() {
        "" => config.data_dir.join("files"),
        named => named.into(),
    };
    Ok(FilesConfig {
        folder,
        urls: config.files.urls.clone(),
        endpoints: config.files.endpoints.clone(),
        stores: config.stores.read()?,
    })
}

fn cluster_config(
    config: &Config,
    shares: &Shares,
    node: NodeId,
    bases: Arc<OpenBases>,
) -> ClusterConfig {
    ClusterConfig {
        data_dir: config.data_dir.clone(),
        node,
        node_silence: Duration::from_secs(config.cluster.silence_seconds),
        rebuild_after: Duration::from_secs(config.cluster.rebuild_seconds),
        balance_after: Duration::from_secs(config.cluster.balance_seconds),
        copies: CopyLimits {
            per_node: config.cluster.moves_per_node,
            bytes_per_second: config.cluster.move_bytes_per_second,
        },
        compare_after: Some(config.cluster.compare_hours)
            .filter(|hours| *hours > 0)
            .map(|hours| Duration::from_secs(hours.saturating_mul(3_600))),
        shard_series_max: config.storage.shard_series_max,
        idle_after: Duration::from_secs(config.storage.idle_seconds),
        open: memory::open_limits(shares),
        reserve_bytes_max: config.storage.reserve_bytes,
        bases: Some(bases),
        records_bytes_max: config.changes.bytes_max,
        hand_off_bytes_max: config.storage.hand_off_bytes,
        hand_off_max: Duration::from_secs(config.storage.hand_off_seconds),
        memcache_bytes_max: shares.memcache,
        flush_bytes: shares.flush,
        series_cache_bytes: shares.series_cache,
        decoded_cache_bytes: shares.decoded_cache,
        wal_segments_max: config.storage.wal_segments_max,
        wal: WalConfig {
            segment_bytes: config.storage.wal_segment_bytes,
            writer: WalWriter::Thread,
            on_failure: |error| {
                // Nothing may be acknowledged any more, and nobody knows what is on disk.
                tracing::error!(%error, "the write-ahead log failed: the process ends");
                std::process::abort();
            },
        },
    }
}

/// Returns the options of psql for the administrator of `--postgres`, or else for `root`.
fn first_login(catalog: &meta::Catalog) -> String {
    let founded = catalog.tenants().find_map(|tenant| {
        let founder = catalog.user_by_id(tenant.postgres.as_ref()?.founder?)?;
        (founder.id != meta::FIRST_USER_ID).then_some((founder.name.as_str(), tenant.name.as_str()))
    });
    let (user, database) = founded.unwrap_or((meta::FIRST_USER, meta::FIRST_TENANT));
    format!("-U {user} -d {database}")
}

fn refuse_directory_of_postgresql(disk: &dyn Disk, directory: &Path) -> Result<(), String> {
    let has = |name| read_file(disk, &directory.join(name)).is_ok();
    if !has("PG_VERSION") || has("format") {
        return Ok(());
    }
    Err(format!(
        "{} is a data directory of PostgreSQL: start in an empty one, and see docs/migrate/moving-in.md",
        directory.display()
    ))
}
