//! TLS for the connection, with libpq's modes.
//!
//! The driver never sees it, because `wire` must read the messages in plain text. So a login is not
//! bound to its channel.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::ValueEnum;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::output::print_error;
use crate::target::parameters::Parameters;
use crate::wire::Server;

/// PostgreSQL's `SSLRequest`.
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

/// The options of TLS.
#[derive(Clone)]
pub(crate) struct TlsOptions {
    sslmode: Option<SslMode>,
    sslrootcert: Option<PathBuf>,
    sslcert: Option<PathBuf>,
    sslkey: Option<PathBuf>,
}

#[derive(Clone, Copy, ValueEnum)]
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

impl SslMode {
    fn named(name: &str) -> Result<Self, String> {
        let known = "disable, allow, prefer, require, verify-ca, verify-full";
        Self::from_str(name, false).map_err(|_| format!("sslmode must be one of {known}"))
    }
}

impl TlsOptions {
    pub(crate) fn of(parameters: &Parameters) -> Result<Self, String> {
        let [sslrootcert, sslcert, sslkey] = ["sslrootcert", "sslcert", "sslkey"]
            .map(|name| parameters.get(name).map(PathBuf::from));
        if sslkey.is_some() && sslcert.is_none() {
            return Err("--sslkey needs --sslcert".to_owned());
        }
        let sslmode = parameters.get("sslmode").map(SslMode::named).transpose()?;
        Ok(Self { sslmode, sslrootcert, sslcert, sslkey })
    }

    /// Returns the ways to connect, in the order in which they are tried. `None` is plain text.
    pub(crate) async fn choose(
        &self,
        servers: &[Server],
    ) -> Result<Vec<Option<TlsConnector>>, String> {
        let connector = match self.sslmode {
            None => self.by_variable(servers).await?,
            Some(SslMode::Disable) => self.connector()?,
            Some(mode) => self.with_variables(mode).connector().or_else(|reason| {
                let connector = self.connector().map_err(|_| reason.clone())?;
                print_error(format_args!("WARNING:  PGSSLCERT and PGSSLKEY are ignored: {reason}"));
                Ok::<_, String>(connector)
            })?,
        };
        Ok(match self.sslmode {
            Some(SslMode::Allow) => vec![None, connector],
            Some(SslMode::Prefer) => vec![connector, None],
            _ => vec![connector],
        })
    }

    /// Scripts may have `PGSSLMODE` set for another server. So if no server meets its demand, a
    /// script gets a warning and connects by its options alone.
    async fn by_variable(&self, servers: &[Server]) -> Result<Option<TlsConnector>, String> {
        let demand = std::env::var("PGSSLMODE").unwrap_or_default();
        if matches!(demand.as_str(), "" | "disable" | "allow" | "prefer") {
            return self.connector();
        }
        let handshake = async {
            let connector = self.with_variables(SslMode::named(&demand)?).connector()?;
            let mut reasons = Vec::new();
            for server in servers {
                match server.connect(connector.as_ref()).await {
                    Ok(_) => return Ok(connector),
                    Err(error) => reasons.push(format!("connect to {server}: {error}")),
                }
            }
            Err(reasons.join("; "))
        };
        handshake.await.or_else(|reason| {
            print_error(format_args!(
                "WARNING:  PGSSLMODE={demand} cannot be met: {reason}; connecting in plain text, which --sslmode would refuse"
            ));
            self.connector()
        })
    }

    /// Takes the files that no option names from libpq's variables.
    fn with_variables(&self, mode: SslMode) -> Self {
        let file = |name| std::env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
        let mut options = Self { sslmode: Some(mode), ..self.clone() };
        if matches!(mode, SslMode::VerifyCa | SslMode::VerifyFull) && options.sslrootcert.is_none()
        {
            let usual = std::env::home_dir().map(|home| home.join(".postgresql/root.crt"));
            options.sslrootcert = file("PGSSLROOTCERT").or(usual.filter(|path| path.is_file()));
        }
        if options.sslcert.is_none() {
            (options.sslcert, options.sslkey) = (file("PGSSLCERT"), file("PGSSLKEY"));
        }
        options
    }

    /// Returns what encrypts connections; `None` for plain text.
    ///
    /// # Errors
    /// A file that is unusable, or would not be used.
    fn connector(&self) -> Result<Option<TlsConnector>, String> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let algorithms = provider.signature_verification_algorithms;
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions of TLS");
        let builder = match (self.sslmode.unwrap_or(SslMode::Disable), &self.sslrootcert) {
            (SslMode::Disable, None) if self.sslcert.is_some() => {
                return Err("--sslcert needs --sslmode require or verify-full".to_owned());
            }
            (SslMode::Disable, None) => return Ok(None),
            (SslMode::Disable, Some(_)) => {
                return Err("--sslrootcert goes with --sslmode verify-full".to_owned());
            }
            (SslMode::VerifyCa | SslMode::VerifyFull, None) => {
                return Err(
                    "verify-ca and verify-full need --sslrootcert or PGSSLROOTCERT".to_owned()
                );
            }
            (SslMode::VerifyFull, Some(file)) => builder.with_root_certificates(read_roots(file)?),
            (_, file) => {
                let roots = file.as_deref().map(read_roots).transpose()?;
                builder
                    .dangerous()
                    .with_custom_certificate_verifier(Arc::new(AnyName { algorithms, roots }))
            }
        };
        let config = match &self.sslcert {
            None => builder.with_no_client_auth(),
            Some(file) => {
                let chain = read_certificates(file)?;
                let key_file = self.sslkey.as_ref().unwrap_or(file);
                let key = PrivateKeyDer::from_pem_file(key_file).map_err(|error| {
                    format!("{}: no private key for --sslkey: {error}", key_file.display())
                })?;
                builder.with_client_auth_cert(chain, key).map_err(|error| {
                    format!("{}: it holds no certificate for the key: {error}", file.display())
                })?
            }
        };
        Ok(Some(TlsConnector::from(Arc::new(config))))
    }
}

fn read_roots(file: &Path) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    if roots.add_parsable_certificates(read_certificates(file)?).0 == 0 {
        return Err(format!("{}: it holds no certificate in PEM", file.display()));
    }
    Ok(roots)
}

fn read_certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let certificates = CertificateDer::pem_file_iter(file).and_then(Iterator::collect);
    certificates.map_err(|error| format!("{}: {error}", file.display()))
}

/// Asks the server for TLS and starts it. It never falls back to plain text.
pub(crate) async fn start(
    mut socket: TcpStream,
    host: &str,
    connector: &TlsConnector,
) -> io::Result<TlsStream<TcpStream>> {
    socket.write_all(&SSL_REQUEST).await?;
    if socket.read_u8().await? != b'S' {
        return Err(io::Error::other("the server offers no TLS: it needs security.certificate"));
    }
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    connector.connect(name, socket).await
}

/// Accepts a certificate for any host, if the server has its key.
#[derive(Debug)]
struct AnyName {
    algorithms: WebPkiSupportedAlgorithms,
    /// The authorities of which one must have signed it.
    roots: Option<RootCertStore>,
}

impl ServerCertVerifier for AnyName {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if let Some(roots) = &self.roots {
            let parsed = ParsedCertificate::try_from(certificate)?;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                roots,
                intermediates,
                now,
                self.algorithms.all,
            )?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
