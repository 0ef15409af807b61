//! TLS 1.3 between nodes: with a raw key that is made at start (RFC 7250), or with X.509 certificates.
//!
//! A raw key identifies nobody. The handshake authenticates both ends afterwards, by a proof of the
//! cluster's secret that covers this very connection.

use std::io;
use std::sync::Arc;

use ring::rand::SystemRandom;
use ring::signature::Ed25519KeyPair;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::ring::{cipher_suite, sign};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{
    CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName, SubjectPublicKeyInfoDer,
    UnixTime,
};
use rustls::server::{AlwaysResolvesServerRawPublicKeys, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, ServerConfig, SignatureScheme};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The contents of the PEM files with which nodes demand certificates of each other.
#[derive(Clone, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The authorities whose certificates are accepted.
    pub authorities: Vec<u8>,
    /// This node's certificate, then its intermediates.
    pub chain: Vec<u8>,
    /// Its key.
    pub private_key: Vec<u8>,
}

/// The settings of TLS for both ends of a connection.
#[derive(Clone)]
pub struct Tls {
    pub(super) connector: TlsConnector,
    pub(super) acceptor: TlsAcceptor,
    demands_certificates: bool,
}

impl Tls {
    /// Makes a new raw key.
    ///
    /// # Errors
    /// A system without randomness.
    pub fn with_raw_key() -> io::Result<Self> {
        let pair = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new());
        let pair = pair.map_err(|_| io::Error::other("no randomness"))?;
        let key = sign::any_eddsa_type(&PrivatePkcs8KeyDer::from(pair.as_ref()));
        let key = key.map_err(io::Error::other)?;
        let public = key.public_key().ok_or_else(|| io::Error::other("no public key"))?.to_vec();
        let key = Arc::new(CertifiedKey::new(vec![CertificateDer::from(public)], key));
        let provider = provider();
        let verifier = Arc::new(AnyRawKey(provider.signature_verification_algorithms));
        let server = server_builder(&provider)?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(key)));
        let client = client_builder(&provider)?
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_no_client_auth();
        Ok(Self::new(client, server))
    }

    /// Demands certificates at both ends. `advertised` is the address that other nodes connect to.
    ///
    /// # Errors
    /// Files that do not fit each other, or a certificate that other nodes would refuse.
    pub fn with_certificates(files: &CertificateFiles, advertised: &str) -> io::Result<Self> {
        let mut roots = RootCertStore::empty();
        for authority in certificates(&files.authorities, "ca_file")? {
            roots.add(authority).map_err(|error| invalid("ca_file", error))?;
        }
        let chain = certificates(&files.chain, "certificate")?;
        let key = PrivateKeyDer::from_pem_slice(&files.private_key);
        let key = key.map_err(|error| invalid("private_key", error))?;
        let (roots, provider) = (Arc::new(roots), provider());
        let servers =
            WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
        let servers = servers.build().map_err(|error| invalid("ca_file", error))?;
        let clients = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&provider));
        let clients = clients.build().map_err(|error| invalid("ca_file", error))?;
        let (own, intermediates, now) = (&chain[0], &chain[1..], UnixTime::now());
        let refused =
            |error| invalid("certificate", format!("other nodes would refuse it: {error}"));
        let name = server_name(advertised)?;
        servers.verify_server_cert(own, intermediates, &name, &[], now).map_err(refused)?;
        clients.verify_client_cert(own, intermediates, now).map_err(refused)?;
        let server = server_builder(&provider)?
            .with_client_cert_verifier(clients)
            .with_single_cert(chain.clone(), key.clone_key())
            .map_err(|error| invalid("private_key", error))?;
        let client = client_builder(&provider)?
            .with_webpki_verifier(servers)
            .with_client_auth_cert(chain, key)
            .map_err(|error| invalid("private_key", error))?;
        Ok(Self { demands_certificates: true, ..Self::new(client, server) })
    }

    fn new(mut client: ClientConfig, mut server: ServerConfig) -> Self {
        // A resumed session would skip the check of a certificate that has been replaced.
        client.resumption = Resumption::disabled();
        server.send_tls13_tickets = 0;
        Self {
            connector: TlsConnector::from(Arc::new(client)),
            acceptor: TlsAcceptor::from(Arc::new(server)),
            demands_certificates: false,
        }
    }

    /// Returns the name that the certificate at an address must have.
    pub(super) fn name_for(&self, addr: &str) -> io::Result<ServerName<'static>> {
        server_name(if self.demands_certificates { addr } else { "node:0" })
    }
}

fn server_name(addr: &str) -> io::Result<ServerName<'static>> {
    let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host).trim_matches(['[', ']']);
    let no_name = |_| io::Error::other(format!("no certificate can name the host \"{host}\""));
    ServerName::try_from(host.to_owned()).map_err(no_name)
}

fn provider() -> Arc<CryptoProvider> {
    let cipher_suites = vec![
        cipher_suite::TLS13_AES_128_GCM_SHA256,
        cipher_suite::TLS13_AES_256_GCM_SHA384,
        cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
    ];
    #[expect(
        deprecated,
        reason = "ring lacks post-quantum key exchange, but aws-lc is costly to build"
    )]
    let ring = rustls::crypto::ring::default_provider();
    Arc::new(CryptoProvider { cipher_suites, ..ring })
}

fn server_builder(
    provider: &Arc<CryptoProvider>,
) -> io::Result<rustls::ConfigBuilder<ServerConfig, rustls::WantsVerifier>> {
    let builder = ServerConfig::builder_with_provider(Arc::clone(provider));
    builder.with_protocol_versions(&[&TLS13]).map_err(io::Error::other)
}

fn client_builder(
    provider: &Arc<CryptoProvider>,
) -> io::Result<rustls::ConfigBuilder<ClientConfig, rustls::WantsVerifier>> {
    let builder = ClientConfig::builder_with_provider(Arc::clone(provider));
    builder.with_protocol_versions(&[&TLS13]).map_err(io::Error::other)
}

/// Returns the certificates of a PEM file, of which there is at least one.
fn certificates(pem: &[u8], setting: &str) -> io::Result<Vec<CertificateDer<'static>>> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let found = found.map_err(|error| invalid(setting, error))?;
    if found.is_empty() {
        return Err(invalid(setting, "the file has no certificate in PEM"));
    }
    Ok(found)
}

fn invalid(setting: &str, error: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("cluster.{setting}: {error}"))
}

/// Accepts every raw key whose owner signs the TLS handshake.
#[derive(Debug)]
struct AnyRawKey(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AnyRawKey {
    fn verify_server_cert(
        &self,
        _key: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _key: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(rustls::Error::General("nodes do not use TLS 1.2".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let key = SubjectPublicKeyInfoDer::from(key.as_ref());
        rustls::crypto::verify_tls13_signature_with_raw_key(message, &key, signature, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}
