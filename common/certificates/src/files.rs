//! Authorities, revocation lists and a client's own certificate, as read from files in PEM.
//! An error names the file and repeats nothing of its content.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer, TrustAnchor, UnixTime,
};
use rustls::sign::CertifiedKey;
use webpki::{CertRevocationList, OwnedCertRevocationList};

use crate::rewrite::Rewritten;
use crate::{Certificate, Error};

/// The authorities that a client trusts, and their revocation lists.
#[derive(Debug, Default)]
pub struct Authorities {
    /// The certificates of a file.
    pub(crate) listed: Vec<CertificateDer<'static>>,
    /// The public authorities, if there is no file.
    public: Vec<TrustAnchor<'static>>,
    /// By the time of their issue. The newest come first, because webpki reads one of each issuer.
    revocation_lists: BTreeMap<Reverse<i64>, Vec<(Rewritten, CertRevocationList<'static>)>>,
}

impl Authorities {
    /// Reads a file of certificates.
    pub fn from_file(path: &Path) -> Result<Self, Error> {
        Ok(Self { listed: read_certificates(path)?, ..Self::default() })
    }

    /// Reads the system's authorities. A system without any gets Mozilla's.
    pub fn from_system() -> Self {
        let mut roots = rustls::RootCertStore::empty();
        if roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs).0 == 0 {
            roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
        }
        Self { public: roots.roots, ..Self::default() }
    }

    /// Reads a file of revocation lists. With any list, each authority of a chain must have one.
    pub fn add_revocation_lists(&mut self, path: &Path) -> Result<(), Error> {
        for list in read_pem::<CertificateRevocationListDer<'_>>(path, "revocation list")? {
            let (issued, rewritten) = Rewritten::revocation_list(&list)
                .ok_or_else(|| unusable(path, "a revocation list is malformed"))?;
            let parsed = OwnedCertRevocationList::from_der(&rewritten.encoded)
                .map_err(|error| unusable(path, error))?;
            self.revocation_lists
                .entry(Reverse(issued))
                .or_default()
                .push((rewritten, parsed.into()));
        }
        Ok(())
    }

    pub(crate) fn revocation_lists(&self) -> (Vec<&Rewritten>, Vec<&CertRevocationList<'static>>) {
        self.revocation_lists.values().flatten().map(|(rewritten, list)| (rewritten, list)).unzip()
    }

    /// Returns those that the chain of a server's certificate may end in. webpki itself would take an
    /// expired one, and let any server in the file sign for others.
    pub(crate) fn anchors(&self, server: &[u8], now: UnixTime) -> Vec<TrustAnchor<'_>> {
        let may_sign = |listed: &[u8]| {
            listed == server || Certificate::parse(listed).is_some_and(|one| one.is_authority())
        };
        let valid = self.listed.iter().filter(|listed| is_valid(listed, now) && may_sign(listed));
        let listed = valid.filter_map(|listed| webpki::anchor_from_trusted_cert(listed).ok());
        let mut anchors: Vec<TrustAnchor<'_>> = self.public.clone();
        anchors.extend(listed);
        anchors
    }
}

/// Reads the chain that a client shows, which may be of version 1, and its key in PEM or DER.
pub fn read_identity(chain_file: &Path, key_file: &Path) -> Result<CertifiedKey, Error> {
    let chain = read_certificates(chain_file)?;
    let bytes = std::fs::read(key_file).map_err(|error| unusable(key_file, error))?;
    let key = PrivateKeyDer::from_pem_slice(&bytes).or_else(|_| PrivateKeyDer::try_from(bytes));
    let key = key.ok().and_then(|key| rustls::crypto::ring::sign::any_supported_type(&key).ok());
    let key = key.ok_or_else(|| {
        unusable(key_file, "no private key of RSA, ECDSA or Ed25519 without a passphrase")
    })?;
    let certified = Certificate::parse(&chain[0]).map(|certificate| certificate.public_key());
    if key.public_key().as_deref() != certified {
        return Err(unusable(chain_file, "it holds no certificate for the key"));
    }
    Ok(CertifiedKey::new(chain, key))
}

pub(crate) fn is_valid(certificate: &[u8], now: UnixTime) -> bool {
    let validity = Certificate::parse(certificate).and_then(|parsed| parsed.validity());
    validity.is_some_and(|validity| validity.contains(&now.as_secs().cast_signed()))
}

fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    read_pem(path, "certificate")
}

/// Returns at least one item.
fn read_pem<T: PemObject>(path: &Path, kind: &str) -> Result<Vec<T>, Error> {
    let bytes = std::fs::read(path).map_err(|error| unusable(path, error))?;
    let items: Result<Vec<T>, _> = T::pem_slice_iter(&bytes).collect();
    let items = items.ok().filter(|items| !items.is_empty());
    items.ok_or_else(|| unusable(path, format_args!("no {kind} in PEM form")))
}

fn unusable(path: &Path, reason: impl Display) -> Error {
    Error(format!("read {}: {reason}", path.display()))
}
