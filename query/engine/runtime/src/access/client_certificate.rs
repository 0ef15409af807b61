//! The name in a client's certificate. The TLS handshake has verified the certificate before.

use std::sync::Arc;

use rustls_pki_types::CertificateDer;
use x509_certificate::X509Certificate;

/// The common name of a verified client certificate.
#[derive(Clone, Debug)]
pub struct CertifiedName(Arc<str>);

impl CertifiedName {
    /// Returns the name in the first certificate of a verified chain, if it has exactly one.
    pub fn of(chain: &[CertificateDer<'_>]) -> Option<Self> {
        let certificate = X509Certificate::from_der(chain.first()?).ok()?;
        let count = certificate.subject_name().iter_common_name().count();
        certificate.subject_common_name().filter(|_| count == 1).map(|name| Self(name.into()))
    }

    /// Returns the name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}
