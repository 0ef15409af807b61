//! Reads the key set of an issuer from a file or a URL. Redirects are not followed.

use std::error::Error;
use std::io::Read;
use std::time::Duration;

use reqwest::redirect::Policy;
use reqwest::{Certificate, Client};
use url::{Host, Url};

use super::OidcConfig;
use super::key_set::KeySet;

const FETCH_TIMEOUT: Duration = Duration::from_secs(4);
const KEY_SET_BYTES_MAX: usize = 1 << 20;
/// How long keys are used before they are read again, so that a withdrawn key ends.
const FILE_AGE_MAX: Duration = Duration::from_secs(5);
const URL_AGE_MAX: Duration = Duration::from_secs(300);

type Cause = Box<dyn Error + Send + Sync>;

#[derive(Debug)]
pub(super) enum KeySource {
    File(String),
    Url(Url, Client),
}

impl KeySource {
    pub(super) fn new(config: &OidcConfig) -> Result<Self, String> {
        if config.jwks_file.is_empty() == config.jwks_url.is_empty() {
            return Err("set exactly one of oidc.jwks_file and oidc.jwks_url".to_owned());
        }
        if config.jwks_url.is_empty() {
            return Ok(Self::File(config.jwks_file.clone()));
        }
        let is_safe =
            |url: &Url| url.scheme() == "https" || (url.scheme() == "http" && is_loopback(url));
        let url = Url::parse(&config.jwks_url).ok().filter(is_safe);
        let url = url.ok_or("oidc.jwks_url must begin with https://, or http:// for loopback")?;
        let client = client(&url, &config.ca_file);
        let at = |error| format!("oidc.ca_file: {}: {}", config.ca_file, with_causes(&error));
        Ok(Self::Url(url, client.map_err(at)?))
    }

    /// Reads a file at once, so that a wrong one stops the start. An issuer that is down does not.
    pub(super) fn first_keys(&self) -> Result<Option<KeySet>, String> {
        let Self::File(path) = self else { return Ok(None) };
        let keys = self.parse(read_file(path))?;
        if keys.is_empty() {
            return Err(format!(
                "oidc.jwks_file: {path}: it has no key for RS256, ES256 or their like"
            ));
        }
        Ok(Some(keys))
    }

    pub(super) fn age_max(&self) -> Duration {
        match self {
            Self::File(_) => FILE_AGE_MAX,
            Self::Url(..) => URL_AGE_MAX,
        }
    }

    pub(super) async fn fetch(&self) -> Result<KeySet, String> {
        self.parse(match self {
            Self::File(path) => {
                let path = path.clone();
                let read = tokio::task::spawn_blocking(move || read_file(&path)).await;
                read.unwrap_or_else(|error| Err(error.into()))
            }
            Self::Url(url, client) => download(client, url).await,
        })
    }

    fn parse(&self, read: Result<Vec<u8>, Cause>) -> Result<KeySet, String> {
        let keys = match read {
            Ok(json) if json.len() > KEY_SET_BYTES_MAX => Err("it exceeds 1 MiB".to_owned()),
            Ok(json) => KeySet::parse(&json),
            Err(error) => Err(with_causes(&error)),
        };
        keys.map_err(|why| match self {
            Self::File(path) => format!("oidc.jwks_file: {path}: {why}"),
            Self::Url(..) => format!("oidc.jwks_url: {why}"),
        })
    }
}

fn is_loopback(url: &Url) -> bool {
    url.host().is_some_and(|host| match host {
        Host::Domain(name) => name == "localhost",
        Host::Ipv4(address) => address.is_loopback(),
        Host::Ipv6(address) => address.is_loopback(),
    })
}

fn client(url: &Url, ca_file: &str) -> Result<Client, Cause> {
    let mut builder =
        Client::builder().timeout(FETCH_TIMEOUT).redirect(Policy::none()).user_agent("cnosdb");
    if is_loopback(url) {
        builder = builder.no_proxy();
    }
    if !ca_file.is_empty() {
        let authorities = Certificate::from_pem_bundle(&std::fs::read(ca_file)?)?;
        if authorities.is_empty() {
            return Err("it holds no certificate in PEM".into());
        }
        builder = builder.tls_built_in_root_certs(false);
        for authority in authorities {
            builder = builder.add_root_certificate(authority);
        }
    }
    Ok(builder.build()?)
}

fn read_file(path: &str) -> Result<Vec<u8>, Cause> {
    let mut json = Vec::new();
    std::fs::File::open(path)?.take(KEY_SET_BYTES_MAX as u64 + 1).read_to_end(&mut json)?;
    Ok(json)
}

async fn download(client: &Client, url: &Url) -> Result<Vec<u8>, Cause> {
    let mut response = client.get(url.clone()).send().await.map_err(reqwest::Error::without_url)?;
    if !response.status().is_success() {
        return Err(format!("the answer is {}", response.status()).into());
    }
    let mut json = Vec::new();
    while json.len() <= KEY_SET_BYTES_MAX
        && let Some(chunk) = response.chunk().await?
    {
        json.extend_from_slice(&chunk);
    }
    Ok(json)
}

fn with_causes(error: &Cause) -> String {
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    causes.fold(error.to_string(), |all, cause| format!("{all}: {cause}"))
}
