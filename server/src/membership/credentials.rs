//! The files of the cluster's secret and certificates: read at start, and again when they change.
//!
//! Contents are compared, not times, because Kubernetes swaps a link. A file that cannot be used
//! leaves the old one in force.

use std::sync::Arc;
use std::time::Duration;

use replication::grpc::{CertificateFiles, Handshaker, SECRET_BYTES_MIN, Secrets, Tls};
use replication::transport::RoundTrip;
use tokio::signal::unix::{SignalKind, signal};

use crate::config::Cluster;

/// How often the files are read.
const RELOAD_PAUSE: Duration = Duration::from_secs(5);

/// The files as they are in use.
pub(super) struct Credentials {
    settings: Cluster,
    handshaker: Arc<Handshaker>,
    secret: Vec<u8>,
    certificates: Option<CertificateFiles>,
    /// What was last logged, so that a bad file is reported once.
    problems: Vec<String>,
}

impl Credentials {
    /// Reads the files of a node that others reach at `advertised`.
    pub(super) fn read(settings: &Cluster, advertised: String) -> Result<Self, String> {
        let secret = read("secret_file", &settings.secret_file)?;
        let secrets = parse_secrets(&secret, &settings.secret_file)?;
        let certificates = read_certificates(settings)?;
        let tls = match &certificates {
            Some(files) => Tls::with_certificates(files, &advertised),
            None => Tls::with_raw_key(),
        };
        let tls = tls.map_err(|error| error.to_string())?;
        let round_trip = RoundTrip::from_millis(settings.round_trip_ms);
        let handshaker = Arc::new(Handshaker::new(secrets, tls, advertised, round_trip));
        let settings = settings.clone();
        Ok(Self { settings, handshaker, secret, certificates, problems: Vec::new() })
    }

    pub(super) fn handshaker(&self) -> Arc<Handshaker> {
        Arc::clone(&self.handshaker)
    }

    /// Reloads the files at intervals and at SIGHUP, until the future is dropped.
    pub(super) async fn keep_current(mut self) {
        let mut hangups = match signal(SignalKind::hangup()) {
            Ok(hangups) => hangups,
            Err(error) => return tracing::error!(%error, "the cluster's secret is not reloaded"),
        };
        loop {
            tokio::select! {
                () = tokio::time::sleep(RELOAD_PAUSE) => {}
                Some(()) = hangups.recv() => {}
            }
            self = match tokio::task::spawn_blocking(move || self.reloaded()).await {
                Ok(reloaded) => reloaded,
                Err(error) => {
                    return tracing::debug!(%error, "the cluster's secret is not reloaded");
                }
            };
        }
    }

    fn reloaded(mut self) -> Self {
        let outcomes = [self.reload_secret(), self.reload_certificates()];
        let problems: Vec<String> = outcomes.into_iter().filter_map(Result::err).collect();
        for error in problems.iter().filter(|problem| !self.problems.contains(problem)) {
            tracing::error!(error, "a changed file is not used; the old one stays in force");
        }
        Self { problems, ..self }
    }

    fn reload_secret(&mut self) -> Result<(), String> {
        let path = &self.settings.secret_file;
        let secret = read("secret_file", path)?;
        if secret.trim_ascii() == self.secret.trim_ascii() {
            return Ok(());
        }
        let secrets = parse_secrets(&secret, path)?;
        // Taken as one secret, the file would cut this node off from all others.
        if secrets.spans_lines() {
            return Err(format!(
                "{path}: each line needs at least {SECRET_BYTES_MIN} bytes, and none may begin with \
                 # or -----"
            ));
        }
        self.handshaker.set_secrets(secrets);
        self.secret = secret;
        tracing::info!(path, "the cluster's secrets were reloaded");
        Ok(())
    }

    fn reload_certificates(&mut self) -> Result<(), String> {
        let changed = read_certificates(&self.settings)?;
        let Some(files) = changed.filter(|files| Some(files) != self.certificates.as_ref()) else {
            return Ok(());
        };
        let tls = Tls::with_certificates(&files, self.handshaker.advertised());
        self.handshaker.set_tls(tls.map_err(|error| error.to_string())?);
        self.certificates = Some(files);
        tracing::info!("the certificates between nodes were reloaded");
        Ok(())
    }
}

/// Reads a file. `Disk` would open it for writing too, and containers mount secrets read-only.
fn read(setting: &str, path: &str) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|error| format!("cluster.{setting}: {path}: {error}"))
}

fn parse_secrets(file: &[u8], path: &str) -> Result<Secrets, String> {
    let short = || format!("{path}: a secret has at least {SECRET_BYTES_MIN} bytes");
    Secrets::parse(file).ok_or_else(short)
}

fn read_certificates(settings: &Cluster) -> Result<Option<CertificateFiles>, String> {
    if settings.ca_file.is_empty() {
        return Ok(None);
    }
    Ok(Some(CertificateFiles {
        authorities: read("ca_file", &settings.ca_file)?,
        chain: read("certificate", &settings.certificate)?,
        private_key: read("private_key", &settings.private_key)?,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_read_from_a_file_that_nobody_may_write() {
        assert!(read("secret_file", "/proc/version").is_ok());
    }
}
