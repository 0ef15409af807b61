//! The decision whether a server's certificate is trusted. webpki verifies the chain, and the host
//! is compared as in libpq.
//!
//! Invariant: whatever else is waived, the server proves that it has the certificate's key.

use std::sync::Arc;

use rustls::client::WantsClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, TrustAnchor, UnixTime,
};
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, OtherError,
    SignatureScheme, SupportedProtocolVersion,
};
use webpki::{EndEntityCert, ExpirationPolicy, KeyUsage, RevocationOptionsBuilder};

use crate::certificate::is_name_of;
use crate::files::is_valid;
use crate::rewrite::{OverOriginals, Rewritten, without_extensions};
use crate::{Authorities, Certificate, Error};

/// The demands on a server's certificate. The default has none, and only encrypts.
#[derive(Debug, Default)]
pub struct Verifier {
    /// One of these must have signed it. Without them, the other fields have no effect.
    pub authorities: Option<Authorities>,
    /// Whether it must name the host.
    pub checks_host: bool,
    /// Whether one that is itself in the file of authorities needs neither a signature nor the host.
    pub trusts_listed: bool,
    /// The advice for a certificate of another authority or host.
    pub remedy: &'static str,
}

impl Verifier {
    /// Begins the settings of a client that uses it, with at least one version of TLS.
    pub fn into_builder(
        self,
        versions: &[&'static SupportedProtocolVersion],
    ) -> ConfigBuilder<ClientConfig, WantsClientCert> {
        ClientConfig::builder_with_provider(Arc::new(ring_provider()))
            .with_protocol_versions(versions)
            .expect("ring supports each version of TLS that rustls has")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self))
    }

    fn describe(&self, error: &webpki::Error) -> String {
        use webpki::Error::{
            CertExpired, CertNotValidYet, CertRevoked, CrlExpired, InvalidSignatureForPublicKey,
            UnknownIssuer, UnknownRevocationStatus,
        };
        match error {
            UnknownIssuer | InvalidSignatureForPublicKey => {
                format!("no trusted and unexpired authority has signed it: {}", self.remedy)
            }
            CertExpired { .. } => "it or its issuer has expired: renew it".to_owned(),
            CertNotValidYet { .. } => "it is not valid yet: check the clocks".to_owned(),
            CertRevoked => "it or its issuer is revoked".to_owned(),
            CrlExpired { .. } => "the revocation list has expired: fetch a new one".to_owned(),
            UnknownRevocationStatus => {
                "an authority of its chain has no revocation list: add it to the others".to_owned()
            }
            other => other.to_string(),
        }
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let Some(authorities) = &self.authorities else {
            return Ok(ServerCertVerified::assertion());
        };
        let is_listed = authorities.listed.iter().any(|listed| listed[..] == certificate[..]);
        if is_listed && !is_valid(certificate, now) {
            return Err(refusal("it has expired, or is not valid yet: renew it"));
        }
        if is_listed && self.trusts_listed {
            return Ok(ServerCertVerified::assertion());
        }
        let anchors = authorities.anchors(certificate, now);
        let (certificate, host) = (parse(certificate)?, name.to_str());
        let names = certificate.names_for(&host);
        let names_host = names.iter().any(|name| is_name_of(name, &host));
        let rewritten = Rewritten::server(&certificate, names_host.then_some(&*host));
        verify_chain(&rewritten, intermediates, &anchors, authorities, now)
            .map_err(|error| refusal(&self.describe(&error)))?;
        if self.checks_host && !names_host {
            let remedy = self.remedy;
            let reason = format!("it is not valid for name {host:?}, but for {names:?}: {remedy}");
            return Err(refusal(&reason));
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let certificate = without_extensions(&parse(certificate)?);
        verify_tls12_signature(message, &certificate, signature, &algorithms())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let certificate = without_extensions(&parse(certificate)?);
        verify_tls13_signature(message, &certificate, signature, &algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}

fn verify_chain(
    server: &Rewritten,
    intermediates: &[CertificateDer<'_>],
    anchors: &[TrustAnchor<'_>],
    authorities: &Authorities,
    now: UnixTime,
) -> Result<(), webpki::Error> {
    let (mut rewrites, lists) = authorities.revocation_lists();
    rewrites.push(server);
    let over_originals = |&algorithm| OverOriginals { algorithm, rewrites: &rewrites };
    let algorithms = Vec::from_iter(algorithms().all.iter().map(over_originals));
    let algorithms =
        Vec::from_iter(algorithms.iter().map(|it| -> &dyn SignatureVerificationAlgorithm { it }));
    // Without any list, the builder fails and revocation is not checked.
    let revocation = RevocationOptionsBuilder::new(&lists)
        .map(|options| options.with_expiration_policy(ExpirationPolicy::Enforce).build())
        .ok();
    let encoded = CertificateDer::from(&server.encoded[..]);
    let usage = KeyUsage::server_auth();
    EndEntityCert::try_from(&encoded)?
        .verify_for_usage(&algorithms, anchors, intermediates, now, usage, revocation, None)
        .map(drop)
}

fn algorithms() -> WebPkiSupportedAlgorithms {
    ring_provider().signature_verification_algorithms
}

fn parse(certificate: &[u8]) -> Result<Certificate<'_>, rustls::Error> {
    Certificate::parse(certificate).ok_or(CertificateError::BadEncoding.into())
}

fn refusal(reason: &str) -> rustls::Error {
    let error = Error(format!("invalid peer certificate: {reason}"));
    rustls::Error::Other(OtherError(Arc::new(error)))
}

#[expect(
    deprecated,
    reason = "ring lacks post-quantum key exchange, but aws-lc is costly to build"
)]
fn ring_provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
