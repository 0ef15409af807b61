//! Reads the certificate for clients, and reads it again when its files change.
//!
//! Contents are compared instead of times, because Kubernetes renews a secret by swapping a link.
//! Invariant: a pair that cannot be used never replaces one that can.

use std::sync::Arc;
use std::time::Duration;

use pg::{Certificate, CertificateError, Certificates};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::config::Security;

/// How often the files are read.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);

/// Reads the certificate, if the settings name one, and adds the task that renews it to `tasks`.
///
/// # Errors
/// Files that cannot be read or do not fit each other.
pub(crate) fn watch_files(
    security: &Security,
    hangups: watch::Receiver<()>,
    tasks: &mut JoinSet<()>,
) -> Result<Option<Certificates>, String> {
    if security.certificate.is_empty() {
        return Ok(None);
    }
    let contents = Contents::read(security)?;
    let (sender, certificates) = watch::channel(Arc::new(contents.parse(security)?));
    tasks.spawn(renew(security.clone(), contents, sender, hangups));
    Ok(Some(certificates))
}

#[derive(PartialEq, Eq)]
struct Contents {
    chain: Vec<u8>,
    key: Vec<u8>,
    client_authorities: Option<Vec<u8>>,
}

impl Contents {
    fn read(security: &Security) -> Result<Self, String> {
        let read = |setting: &str, path: &str| {
            std::fs::read(path).map_err(|error| format!("security.{setting}: {path}: {error}"))
        };
        Ok(Self {
            chain: read("certificate", &security.certificate)?,
            key: read("private_key", &security.private_key)?,
            client_authorities: match security.client_ca_file.as_str() {
                "" => None,
                path => Some(read("client_ca_file", path)?),
            },
        })
    }

    fn parse(&self, security: &Security) -> Result<Certificate, String> {
        let clients = self.client_authorities.as_deref();
        Certificate::from_pem(&self.chain, &self.key, clients).map_err(|error| match error {
            CertificateError::Chain(why) => format!(
                "security.certificate: {}: {why}; it must be the PEM chain of the key {}",
                security.certificate, security.private_key
            ),
            CertificateError::Version(version) => format!(
                "security.certificate: {}: it is of X.509 version {version}, and must be of version 3; \
                 sign it again with an extension, such as a subjectAltName in the -extfile of \
                 openssl x509 -req",
                security.certificate
            ),
            CertificateError::ClientAuthorities(why) => format!(
                "security.client_ca_file: {}: {why}; it must hold PEM certificates of authorities",
                security.client_ca_file
            ),
            CertificateError::Key(why) => format!(
                "security.private_key: {}: {why}; it must be a PEM key without a passphrase",
                security.private_key
            ),
        })
    }
}

async fn renew(
    security: Security,
    first: Contents,
    sender: watch::Sender<Arc<Certificate>>,
    mut hangups: watch::Receiver<()>,
) {
    let mut seen = Ok(first);
    loop {
        tokio::select! {
            () = tokio::time::sleep(RELOAD_INTERVAL) => {}
            Ok(()) = hangups.changed() => {}
        }
        let files = security.clone();
        let Ok(read) = tokio::task::spawn_blocking(move || Contents::read(&files)).await else {
            return;
        };
        // Also keeps a lasting fault from being logged at every interval.
        if read == seen {
            continue;
        }
        seen = read;
        match seen.as_ref().map_err(Clone::clone).and_then(|contents| contents.parse(&security)) {
            Ok(certificate) => {
                sender.send_replace(Arc::new(certificate));
                tracing::info!(file = security.certificate, "the new certificate is in use");
            }
            Err(error) => tracing::error!(error, "the old certificate stays in use"),
        }
    }
}
