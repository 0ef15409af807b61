//! TLS for the connection, with libpq's modes, parameters and files.
//!
//! The driver never sees it, because `wire` must read the messages in plain text. As in libpq, the
//! files are read only when a server offers TLS.
//! Invariant: an unusable file or an untrusted certificate never leads to plain text.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use certificates::{Authorities, Certificate, Verifier};
use clap::ValueEnum;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::ServerName;
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use rustls::{SignatureScheme, SupportedProtocolVersion};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::server::{Channel, ConnectError};
use crate::target::parameters::Parameters;

/// PostgreSQL's `SSLRequest`.
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];
/// The name of the protocol in ALPN (RFC 7301).
const PROTOCOL: &[u8] = b"postgresql";
const REMEDY: &str = "name its authority by sslrootcert, and connect to a host that it names";

/// The options of TLS.
#[derive(Clone)]
pub(crate) struct TlsOptions {
    mode: SslMode,
    versions: Vec<&'static SupportedProtocolVersion>,
    parameters: Parameters,
}

/// The encryption of one attempt to connect.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Encryption {
    Plain,
    IfOffered,
    Required,
}

#[derive(Clone, Copy, PartialEq, PartialOrd, ValueEnum)]
enum SslMode {
    /// Plain text.
    Disable,
    /// Plain text, unless the server refuses it.
    Allow,
    /// Encrypted, unless the server refuses it.
    Prefer,
    /// Encrypted, but the server may be anybody unless authorities are given.
    Require,
    /// Encrypted, and the certificate must be from a trusted authority.
    VerifyCa,
    /// The certificate must also be for the host.
    VerifyFull,
}

impl TlsOptions {
    /// Checks the parameters. Opens no file.
    pub(crate) fn from_parameters(parameters: &Parameters) -> Result<Self, String> {
        let trusts_system = parameters.get("sslrootcert") == Some("system");
        let mode = match parameters.get("sslmode") {
            Some(name) => SslMode::from_str(name, false).map_err(|_| {
                "sslmode must be one of disable, allow, prefer, require, verify-ca, verify-full"
            })?,
            None if trusts_system => SslMode::VerifyFull,
            None => SslMode::Prefer,
        };
        if trusts_system && mode != SslMode::VerifyFull {
            return Err("sslrootcert=system needs sslmode=verify-full, because public authorities sign for anybody".to_owned());
        }
        if parameters.get("sslnegotiation") == Some("direct") && mode < SslMode::Require {
            return Err("sslnegotiation=direct needs sslmode=require or stronger".to_owned());
        }
        // The names of the versions sort as the versions do.
        let allowed = parameters.get("ssl_min_protocol_version").unwrap_or("tlsv1.2")
            ..=parameters.get("ssl_max_protocol_version").unwrap_or("tlsv1.3");
        let versions = [("tlsv1.3", &TLS13), ("tlsv1.2", &TLS12)].into_iter();
        let versions =
            Vec::from_iter(versions.filter_map(|(name, it)| allowed.contains(&name).then_some(it)));
        if versions.is_empty() {
            return Err("ssl_min_protocol_version and ssl_max_protocol_version must allow TLSv1.2 or TLSv1.3".to_owned());
        }
        Ok(Self { mode, versions, parameters: parameters.clone() })
    }

    /// Returns the encryptions in the order in which they are tried.
    pub(crate) fn attempts(&self) -> &'static [Encryption] {
        match self.mode {
            SslMode::Disable => &[Encryption::Plain],
            SslMode::Allow => &[Encryption::Plain, Encryption::Required],
            SslMode::Prefer => &[Encryption::IfOffered, Encryption::Plain],
            _ => &[Encryption::Required],
        }
    }

    /// Asks the server for TLS and starts it, as far as `encryption` wants that.
    pub(crate) async fn start(
        &self,
        mut socket: TcpStream,
        host: &str,
        encryption: Encryption,
    ) -> Result<Channel, ConnectError> {
        if encryption == Encryption::Plain {
            return Ok(Channel::plain(socket));
        }
        if !self.is_direct() {
            socket.write_all(&SSL_REQUEST).await?;
            match socket.read_u8().await? {
                b'S' => {}
                b'N' if encryption == Encryption::IfOffered => return Ok(Channel::plain(socket)),
                b'N' => {
                    let reason = "the server offers no TLS: it needs security.certificate";
                    return Err(ConnectError::Unusable(reason.to_owned()));
                }
                _ => {
                    let reason = "the server answers the request for TLS with an error";
                    return Err(ConnectError::Handshake(reason.to_owned()));
                }
            }
        }
        self.shake_hands(socket, host).await
    }

    async fn shake_hands(&self, socket: TcpStream, host: &str) -> Result<Channel, ConnectError> {
        let authorities = self.authorities().map_err(ConnectError::Unusable)?;
        let (verifies, checks_host) = (authorities.is_some(), self.mode == SslMode::VerifyFull);
        let key = self.identity().map_err(ConnectError::Unusable)?;
        let identity = Arc::new(Identity { key, is_sent: AtomicBool::new(false) });
        let mut config =
            Verifier { authorities, checks_host, trusts_listed: false, remedy: REMEDY }
                .into_builder(&self.versions)
                .with_client_cert_resolver(Arc::<Identity>::clone(&identity));
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        config.enable_sni = self.parameters.get("sslsni") != Some("0");
        let name = match ServerName::try_from(host.to_owned()) {
            Ok(name) => name,
            Err(error) if checks_host => return Err(ConnectError::Unusable(error.to_string())),
            Err(_) => socket.peer_addr()?.ip().into(),
        };
        let stream = TlsConnector::from(Arc::new(config)).connect(name, socket).await;
        let stream = stream.map_err(|error| match verifies {
            true => ConnectError::Unusable(describe(&error)),
            false => ConnectError::Handshake(describe(&error)),
        })?;
        let session = stream.get_ref().1;
        if self.is_direct() && session.alpn_protocol() != Some(PROTOCOL) {
            let reason = "the server does not take sslnegotiation=direct";
            return Err(ConnectError::Unusable(reason.to_owned()));
        }
        let certificate = session.peer_certificates().and_then(<[_]>::first);
        Ok(Channel {
            is_encrypted: true,
            end_point: certificate.and_then(|encoded| Certificate::parse(encoded)?.end_point()),
            has_sent_certificate: identity.is_sent.load(Ordering::Relaxed),
            socket: Box::new(stream),
        })
    }

    fn is_direct(&self) -> bool {
        self.parameters.get("sslnegotiation") == Some("direct")
    }

    /// Returns the file that a parameter names, or else the usual one if it exists.
    fn file(&self, parameter: &str, usual: &str) -> Option<PathBuf> {
        self.parameters.get(parameter).map(PathBuf::from).or_else(|| {
            let path = std::env::home_dir()?.join(".postgresql").join(usual);
            path.is_file().then_some(path)
        })
    }

    /// Returns the authorities that must have signed the server's certificate, in any mode.
    fn authorities(&self) -> Result<Option<Authorities>, String> {
        let folder = self.parameters.get("sslcrldir").map(Path::new);
        let names_lists = folder.is_some() || self.parameters.get("sslcrl").is_some();
        let mut authorities = match self.file("sslrootcert", "root.crt") {
            Some(path) if path == Path::new("system") => Authorities::from_system(),
            Some(path) => {
                Authorities::from_file(&path).map_err(|error| format!("sslrootcert: {error}"))?
            }
            None if self.mode >= SslMode::VerifyCa || names_lists => {
                return Err("verify-ca, verify-full and sslcrl need authorities: give sslrootcert a file or \"system\", or create ~/.postgresql/root.crt".to_owned());
            }
            None => return Ok(None),
        };
        let mut lists = folder.map(revocation_lists_in).transpose()?.unwrap_or_default();
        if folder.is_none() || self.parameters.get("sslcrl").is_some() {
            lists.extend(self.file("sslcrl", "root.crl"));
        }
        for path in lists {
            authorities.add_revocation_lists(&path).map_err(|error| format!("sslcrl: {error}"))?;
        }
        Ok(Some(authorities))
    }

    /// Returns the certificate to log in with. Its own file has the key, unless another does.
    fn identity(&self) -> Result<Option<Arc<CertifiedKey>>, String> {
        if self.parameters.get("sslcertmode") == Some("disable") {
            return Ok(None);
        }
        let Some(chain) = self.file("sslcert", "postgresql.crt") else { return Ok(None) };
        let read = |key: &Path| certificates::read_identity(&chain, key);
        let identity = match (self.parameters.get("sslkey"), self.file("sslkey", "postgresql.key"))
        {
            (Some(key), _) => read(Path::new(key)),
            (None, Some(usual)) => read(&chain).or_else(|_| read(&usual)),
            (None, None) => read(&chain),
        };
        Ok(Some(Arc::new(identity.map_err(|error| format!("sslcert and sslkey: {error}"))?)))
    }
}

/// Returns the lists that `openssl rehash` has linked in a folder, such as `1a2b3c4d.r0`.
fn revocation_lists_in(folder: &Path) -> Result<Vec<PathBuf>, String> {
    let at = |reason: &dyn std::fmt::Display| format!("sslcrldir: {}: {reason}", folder.display());
    let mut lists = Vec::new();
    for entry in std::fs::read_dir(folder).map_err(|error| at(&error))? {
        let path = entry.map_err(|error| at(&error))?.path();
        let number = path.extension().and_then(|ending| ending.to_str()?.strip_prefix('r'));
        if number.is_some_and(|number| number.parse::<u32>().is_ok()) {
            lists.push(path);
        }
    }
    if lists.is_empty() {
        return Err(at(&"it has no revocation list: run openssl rehash on it"));
    }
    Ok(lists)
}

/// Describes a failed handshake, without the prefix that rustls gives the verifier's reasons.
fn describe(error: &io::Error) -> String {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(rustls::Error::Other(reason)) => reason.to_string(),
        _ => format!("TLS has failed: {error}"),
    }
}

/// The client's certificate, and whether the server has asked for it.
#[derive(Debug)]
struct Identity {
    key: Option<Arc<CertifiedKey>>,
    is_sent: AtomicBool,
}

impl ResolvesClientCert for Identity {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.is_sent.store(self.key.is_some(), Ordering::Relaxed);
        self.key.clone()
    }

    fn has_certs(&self) -> bool {
        self.key.is_some()
    }
}
