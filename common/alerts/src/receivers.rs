//! The receivers that the settings name, and the requests to them.
//!
//! Invariant: a request goes only to the URL of the settings. No error quotes that URL, a token or an answer's body:
//! tenants read the errors, and the path of a webhook is often its secret.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use reqwest::header::CONTENT_TYPE;
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client};
use serde::Deserialize;
use tokio::sync::Semaphore;
use url::{Host, Url};

use crate::Error;
use crate::messages::Origin;
use crate::state::State;

/// How long a receiver may take for a message.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);
const ALERTMANAGER_PATH: &str = "/api/v2/alerts";
const ALL_TENANTS: &str = "*";

type Cause = Box<dyn std::error::Error + Send + Sync>;

/// A table `[receivers.NAME]` of the settings.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReceiverConfig {
    kind: ReceiverKind,
    url: String,
    tenants: Vec<String>,
    token_file: Option<PathBuf>,
    ca_file: Option<PathBuf>,
}

/// Which messages a receiver gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ReceiverKind {
    /// All firing instances in each run, and those that were resolved.
    Alertmanager,
    /// Only changes.
    Webhook,
}

/// The receivers of a node.
pub struct Receivers(Vec<Receiver>);

/// A server that takes messages about alerts.
pub struct Receiver {
    name: String,
    config: ReceiverConfig,
    url: Url,
    client: Client,
    sent: AtomicU64,
    failed: AtomicU64,
    /// Whether the last message timed out. Then only one run at a time waits for it, so that the others stay on time.
    is_silent: AtomicBool,
    probe: Semaphore,
}

impl std::fmt::Debug for Receivers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.iter().map(Receiver::name)).finish()
    }
}

impl Receivers {
    /// Checks the settings and their files, which may block. Nothing is sent.
    ///
    /// # Errors
    /// Which setting is wrong, and why.
    pub fn new(configs: &BTreeMap<String, ReceiverConfig>) -> Result<Self, String> {
        let receivers = configs.iter().map(|(name, config)| {
            Receiver::new(name, config.clone()).map_err(|why| format!("receivers.{name}: {why}"))
        });
        receivers.collect::<Result<_, _>>().map(Self)
    }

    /// Returns all of them, by name.
    pub fn iter(&self) -> impl Iterator<Item = &Receiver> {
        self.0.iter()
    }

    /// Returns those that a tenant may use.
    pub fn of_tenant(&self, tenant: &str) -> Vec<&Receiver> {
        let admits = |listed: &String| listed == tenant || listed == ALL_TENANTS;
        self.iter().filter(|receiver| receiver.config.tenants.iter().any(admits)).collect()
    }
}

impl Receiver {
    fn new(name: &str, config: ReceiverConfig) -> Result<Self, Cause> {
        let url = Url::parse(&config.url).ok().filter(|it| matches!(it.scheme(), "http" | "https"));
        let mut url = url.ok_or("url must be a URL that begins with http:// or https://")?;
        if config.kind == ReceiverKind::Alertmanager {
            let base = url.path().trim_end_matches('/').trim_end_matches(ALERTMANAGER_PATH);
            url.set_path(&format!("{base}{ALERTMANAGER_PATH}"));
        }
        if let Some(file) = &config.token_file {
            if !url.username().is_empty() {
                return Err("give either token_file or a user in url".into());
            }
            token(std::fs::read_to_string(file))?;
        }
        let (client, (sent, failed, is_silent)) = (client(&url, &config)?, Default::default());
        Ok(Self {
            name: name.to_owned(),
            config,
            url,
            client,
            sent,
            failed,
            is_silent,
            probe: Semaphore::new(1),
        })
    }

    /// Returns its name in the settings.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns how many messages it has taken from this node.
    pub fn sent_count(&self) -> u64 {
        self.sent.load(Relaxed)
    }

    /// Returns how many it has not taken.
    pub fn failed_count(&self) -> u64 {
        self.failed.load(Relaxed)
    }

    /// Sends what it must be told about a state, if anything.
    ///
    /// # Errors
    /// It cannot be reached, or does not answer with success.
    pub async fn notify(&self, state: &State, origin: Origin<'_>) -> Result<(), Error> {
        let Some(message) = self.config.kind.message(&self.name, state, origin) else {
            return Ok(());
        };
        let outcome = self.post(message.to_string()).await;
        let counter = if outcome.is_ok() { &self.sent } else { &self.failed };
        counter.fetch_add(1, Relaxed);
        outcome.map_err(|why| Error::Undelivered(format!("receiver \"{}\": {why}", self.name)))
    }

    async fn post(&self, body: String) -> Result<(), String> {
        let probe = self.is_silent.load(Relaxed).then(|| self.probe.try_acquire());
        let _probe = probe.transpose().map_err(|_| "its last message timed out")?;
        let mut request =
            self.client.post(self.url.clone()).header(CONTENT_TYPE, "application/json");
        // Tokens are replaced while the node runs.
        if let Some(file) = &self.config.token_file {
            request = request.bearer_auth(token(tokio::fs::read_to_string(file).await)?);
        }
        let answer = request.body(body).send().await;
        self.is_silent.store(answer.as_ref().is_err_and(reqwest::Error::is_timeout), Relaxed);
        match answer {
            Ok(answer) if answer.status().is_success() => Ok(()),
            Ok(answer) => Err(format!("it answered {}", answer.status())),
            Err(error) => Err(root_cause(&error.without_url())),
        }
    }
}

fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

fn token(read: std::io::Result<String>) -> Result<String, String> {
    let text = read.map_err(|error| format!("token_file: {error}"))?;
    match text.trim_start_matches('\u{feff}').trim() {
        token if !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic()) => {
            Ok(token.to_owned())
        }
        _ => Err("token_file must hold one token and nothing else".to_owned()),
    }
}

fn client(url: &Url, config: &ReceiverConfig) -> Result<Client, Cause> {
    let mut builder = Client::builder().timeout(SEND_TIMEOUT).redirect(Policy::none());
    let is_loopback = url.host().is_some_and(|host| match host {
        Host::Domain(name) => name == "localhost",
        Host::Ipv4(address) => address.is_loopback(),
        Host::Ipv6(address) => address.is_loopback(),
    });
    if is_loopback {
        builder = builder.no_proxy();
    }
    if let Some(file) = &config.ca_file {
        let pem = std::fs::read(file).map_err(|error| format!("ca_file: {error}"))?;
        let authorities = Certificate::from_pem_bundle(&pem).ok().filter(|all| !all.is_empty());
        for authority in authorities.ok_or("ca_file holds no certificate in PEM")? {
            builder = builder.add_root_certificate(authority);
        }
    }
    let needs_roots = url.scheme() == "https" && config.ca_file.is_none();
    Ok(builder.tls_built_in_root_certs(needs_roots).user_agent("cnosdb").build()?)
}
