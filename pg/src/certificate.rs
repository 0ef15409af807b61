//! The server's certificate with its key, and the authorities of clients' certificates. They can be
//! replaced while clients are connected.
//!
//! Invariant: a connection takes one `Certificate` for both its handshake and its channel binding.

use std::sync::Arc;

use model::time::SECOND_NS;
use pgwire::tokio::TlsAcceptor;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio::sync::watch;

/// The certificate that new connections get.
pub type Certificates = watch::Receiver<Arc<Certificate>>;

/// A certificate chain and the key that belongs to it.
pub struct Certificate {
    acceptor: TlsAcceptor,
    https_acceptor: TlsAcceptor,
    end_point: Option<Vec<u8>>,
    expires_ns: Option<i64>,
}

/// Which of the files is wrong, and how.
#[derive(Debug)]
pub enum CertificateError {
    /// The chain is unreadable, or does not fit the key.
    Chain(String),
    /// The certificate is of this version of X.509, which most clients refuse, instead of 3.
    Version(u8),
    /// The key is unreadable.
    Key(String),
    /// The authorities of clients are unreadable.
    ClientAuthorities(String),
}

impl Certificate {
    /// Reads a chain and its key, and the authorities of clients if any, all in PEM.
    ///
    /// # Errors
    /// Text that is no PEM, or a key of another certificate.
    pub fn from_pem(
        chain: &[u8],
        key: &[u8],
        client_authorities: Option<&[u8]>,
    ) -> Result<Self, CertificateError> {
        let bad_chain = |error: &dyn std::fmt::Display| CertificateError::Chain(error.to_string());
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(chain).collect();
        let chain = chain.map_err(|error| bad_chain(&error))?;
        let own = chain.first().ok_or_else(|| bad_chain(&"it holds no certificate in PEM"))?;
        let own = certificates::Certificate::parse(own);
        let own = own.ok_or_else(|| bad_chain(&"its first certificate is malformed"))?;
        if own.version() < 3 {
            return Err(CertificateError::Version(own.version()));
        }
        let end_point = own.end_point();
        let expires_ns = own.validity().and_then(|seconds| seconds.end().checked_mul(SECOND_NS));
        let key = PrivateKeyDer::from_pem_slice(key);
        let key = key.map_err(|error| CertificateError::Key(error.to_string()))?;
        let key = CertifiedKey::from_der(chain, key, &ring_provider());
        let key = Arc::new(key.map_err(|error| bad_chain(&error))?);
        let clients = client_authorities.map(client_verifier).transpose();
        let clients =
            clients.map_err(|error| CertificateError::ClientAuthorities(error.to_string()))?;
        let clients = clients.unwrap_or_else(WebPkiClientVerifier::no_client_auth);
        // Clients that offer both versions of HTTP get the first; those of gRPC offer only h2.
        let https_acceptor = acceptor(&key, &clients, &["http/1.1", "h2"]);
        let acceptor = acceptor(&key, &clients, &["postgresql"]);
        Ok(Self { acceptor, https_acceptor, end_point, expires_ns })
    }

    /// Returns when the certificate expires; `None` if that is after the year 2262.
    pub fn expires_ns(&self) -> Option<i64> {
        self.expires_ns
    }

    /// Returns what encrypts a connection to the HTTP port.
    pub fn https_acceptor(&self) -> TlsAcceptor {
        self.https_acceptor.clone()
    }

    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        self.acceptor.clone()
    }

    /// Returns what logins are bound to.
    pub(crate) fn end_point(&self) -> Option<&[u8]> {
        self.end_point.as_deref()
    }
}

/// Reads authorities and their revocation lists. A client may still come without a certificate.
fn client_verifier(pem: &[u8]) -> Result<Arc<dyn ClientCertVerifier>, Box<dyn std::error::Error>> {
    let mut authorities = rustls::RootCertStore::empty();
    for authority in CertificateDer::pem_slice_iter(pem) {
        authorities.add(authority?)?;
    }
    let revoked: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(pem).collect();
    let provider = Arc::new(ring_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(authorities), provider);
    Ok(verifier
        .with_crls(revoked?)
        .allow_unknown_revocation_status()
        .allow_unauthenticated()
        .build()?)
}

/// `protocols` are the names in ALPN (RFC 7301), the preferred one first.
fn acceptor(
    key: &Arc<CertifiedKey>,
    clients: &Arc<dyn ClientCertVerifier>,
    protocols: &[&str],
) -> TlsAcceptor {
    let provider = Arc::new(ring_provider());
    let mut config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions of TLS")
        .with_client_cert_verifier(Arc::clone(clients))
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(key))));
    if clients.offer_client_auth() {
        // A resumed session would outlive the client's certificate.
        config.session_storage = Arc::new(NoServerSessionStorage {});
    }
    config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    TlsAcceptor::from(Arc::new(config))
}

#[expect(
    deprecated,
    reason = "ring lacks post-quantum key exchange, but aws-lc is costly to build"
)]
fn ring_provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
