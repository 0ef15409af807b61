//! TLS for the connection, with the modes that libpq calls `disable`, `require` and `verify-full`.
//!
//! The driver never sees it, because `wire` must read the messages in plain text. So a login is not
//! bound to its channel.

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::output::print_error;

/// PostgreSQL's `SSLRequest`.
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

/// The options of TLS.
#[derive(Clone, clap::Args)]
pub(crate) struct TlsOptions {
    /// Whether the connection is encrypted. The default is PGSSLMODE, or else disable.
    #[arg(long)]
    sslmode: Option<SslMode>,
    /// PEM file of the authorities that verify-full trusts.
    #[arg(long)]
    sslrootcert: Option<PathBuf>,
    /// PEM file of the certificate to log in with.
    #[arg(long)]
    sslcert: Option<PathBuf>,
    /// PEM file of its private key, unless the key is in the certificate's file.
    #[arg(long, requires = "sslcert")]
    sslkey: Option<PathBuf>,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum SslMode {
    /// Plain text.
    Disable,
    /// Encrypted, but the server may be anybody.
    Require,
    /// Encrypted, and the certificate must be for the host and from a trusted authority.
    VerifyFull,
}

impl TlsOptions {
    /// Returns what encrypts connections, by the options or else by libpq's variables.
    ///
    /// Scripts may have the variables set for another server. So if their demand cannot be met, a
    /// script gets a warning and connects by its options alone. A user at the prompt gets an error.
    pub(crate) async fn choose(
        &self,
        host: &str,
        port: u16,
        has_script: bool,
    ) -> Result<Option<TlsConnector>, String> {
        let demand = std::env::var("PGSSLMODE").unwrap_or_default();
        let mode = match (self.sslmode, demand.as_str()) {
            (Some(SslMode::Disable), _) | (None, "" | "disable" | "allow" | "prefer") => {
                return self.connector();
            }
            (Some(mode), _) => {
                let completed = self.with_variables(mode).connector();
                return completed.or_else(|reason| {
                    let connector = self.connector().map_err(|_| reason.clone())?;
                    print_error(format_args!(
                        "WARNING:  PGSSLCERT and PGSSLKEY are ignored: {reason}"
                    ));
                    Ok(connector)
                });
            }
            (None, "require") => Ok(SslMode::Require),
            // Checking the host's name too meets the demand of verify-ca.
            (None, "verify-ca" | "verify-full") => Ok(SslMode::VerifyFull),
            (None, _) => Err("there is no such mode".to_owned()),
        };
        let handshake = async {
            let connector = self.with_variables(mode?).connector()?;
            let connected = crate::wire::connect(host, port, connector.as_ref()).await;
            connected
                .map(|_| connector)
                .map_err(|error| format!("connect to {host}:{port}: {error}"))
        };
        handshake.await.or_else(|reason| {
            let unmet = format!("PGSSLMODE={demand} cannot be met: {reason}");
            if !has_script && io::stdin().is_terminal() {
                return Err(format!("{unmet}; --sslmode disable connects in plain text"));
            }
            print_error(format_args!(
                "WARNING:  {unmet}; connecting in plain text, which --sslmode would refuse"
            ));
            self.connector()
        })
    }

    /// Takes the files that no option names from libpq's variables.
    fn with_variables(&self, mode: SslMode) -> Self {
        let file = |name| std::env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
        let mut options = Self { sslmode: Some(mode), ..self.clone() };
        if matches!(mode, SslMode::VerifyFull) && options.sslrootcert.is_none() {
            options.sslrootcert = file("PGSSLROOTCERT");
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
            (SslMode::Require, None) => builder
                .dangerous()
                .with_custom_certificate_verifier(Arc::new(AnyCertificate(algorithms))),
            (SslMode::VerifyFull, Some(file)) => {
                let mut roots = RootCertStore::empty();
                if roots.add_parsable_certificates(read_certificates(file)?).0 == 0 {
                    return Err(format!("{}: it holds no certificate in PEM", file.display()));
                }
                builder.with_root_certificates(roots)
            }
            (SslMode::VerifyFull, None) => {
                return Err("verify-full needs --sslrootcert or PGSSLROOTCERT".to_owned());
            }
            _ => return Err("--sslrootcert goes with --sslmode verify-full".to_owned()),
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

/// Accepts every certificate whose key the server has.
#[derive(Debug)]
struct AnyCertificate(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _certificate: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
