//! Which certificates a connection trusts, and which it shows.
//!
//! A server is trusted if an authority has signed a certificate with its name, or if `ca_file`
//! holds the very certificate that it shows. Either must be within its validity.

use std::sync::Arc;

use certificates::{Authorities, Certificate, Verifier};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, DEFAULT_VERSIONS};

use crate::{ConnectionConfig, Error, Result};

const REMEDY: &str = "put the server's own certificate into ca_file, or the authority that has \
                      signed it with the host as a subjectAltName";

/// Returns the hash of the server's certificate that a login binds itself to (RFC 5929).
pub fn server_end_point(connection: &rustls::ClientConnection) -> Option<Vec<u8>> {
    Certificate::parse(connection.peer_certificates()?.first()?)?.end_point()
}

pub(crate) fn tls_config(config: &ConnectionConfig) -> Result<ClientConfig> {
    let authorities = match &config.ca_file {
        Some(path) => Authorities::from_file(path).map_err(Error::invalid)?,
        None => Authorities::from_system(),
    };
    let verifier = Verifier {
        authorities: Some(authorities),
        checks_host: config.verifies_name(),
        trusts_listed: true,
        remedy: REMEDY,
    };
    let builder = verifier.into_builder(DEFAULT_VERSIONS);
    let (Some(chain), Some(key)) = (&config.cert_file, &config.key_file) else {
        return Ok(builder.with_no_client_auth());
    };
    let identity = certificates::read_identity(chain, key).map_err(Error::invalid)?;
    Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))))
}

/// Returns the settings of TLS that is preferred to plain text, and so takes any certificate.
pub(crate) fn unverified_tls_config() -> ClientConfig {
    Verifier::default().into_builder(DEFAULT_VERSIONS).with_no_client_auth()
}
