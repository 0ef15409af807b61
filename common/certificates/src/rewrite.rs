//! Certificates and revocation lists that OpenSSL takes, rewritten into the form that webpki takes.
//!
//! webpki refuses version 1 of both, and a server that shows an authority's certificate, and it
//! ignores the common name. After a rewrite, it still makes every check of the chain.
//! Invariant: a signature is verified over the original bytes, and a rewrite adds no right that the
//! original lacks.

use std::net::IpAddr;

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};

use crate::certificate::{
    Certificate, DNS_NAME_TAG, EXTENSIONS_TAG, IP_ADDRESS_TAG, SUBJECT_ALT_NAME, VERSION_TAG,
};
use crate::der::{Element, INTEGER, OBJECT_IDENTIFIER, OCTET_STRING, SEQUENCE, encode};

const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 19];
const LIST_NUMBER: &[u8] = &[0x55, 0x1d, 20];
const LIST_EXTENSIONS_TAG: u8 = 0xa0;
/// Versions are counted from 0.
const VERSION_2: &[u8] = &[INTEGER, 1, 1];
const VERSION_3: &[u8] = &[INTEGER, 1, 2];

/// A certificate or a revocation list after its rewrite.
#[derive(Debug)]
pub(crate) struct Rewritten {
    pub(crate) encoded: Vec<u8>,
    /// The part of `encoded` that a signature would cover.
    signed: Vec<u8>,
    /// The bytes that the issuer has signed.
    original: Vec<u8>,
}

/// An algorithm that verifies the original wherever it is given rewritten bytes.
#[derive(Debug)]
pub(crate) struct OverOriginals<'a> {
    pub(crate) algorithm: &'a dyn SignatureVerificationAlgorithm,
    pub(crate) rewrites: &'a [&'a Rewritten],
}

impl Rewritten {
    /// Rewrites a server's certificate to one of version 3 that is no authority's. A `host` that it
    /// is known to name joins its alternative names, so that name constraints apply to it.
    pub(crate) fn server(certificate: &Certificate<'_>, host: Option<&str>) -> Self {
        let host = host.map(|host| match host.parse() {
            Ok(IpAddr::V4(address)) => encode(IP_ADDRESS_TAG, &[&address.octets()]),
            Ok(IpAddr::V6(address)) => encode(IP_ADDRESS_TAG, &[&address.octets()]),
            Err(_) => encode(DNS_NAME_TAG, &[host.trim_end_matches('.').as_bytes()]),
        });
        let names = certificate.alternative_names.iter().map(|name| name.encoded);
        let names = Vec::from_iter(names.chain(host.as_deref()));
        let names =
            (!names.is_empty()).then(|| extension(SUBJECT_ALT_NAME, &encode(SEQUENCE, &names)));
        let kept = certificate
            .extensions
            .iter()
            .filter(|extension| ![BASIC_CONSTRAINTS, SUBJECT_ALT_NAME].contains(&extension.id))
            .map(|extension| extension.encoded);
        Self::with_extensions(certificate, &Vec::from_iter(kept.chain(names.as_deref())))
    }

    /// Rewrites a revocation list to one of version 2, and returns it with the time of its issue.
    pub(crate) fn revocation_list(encoded: &[u8]) -> Option<(i64, Self)> {
        let parts: [Element<'_>; 3] = Element::parse(encoded)?.children()?.try_into().ok()?;
        let fields = parts[0].children()?;
        let issued = fields.iter().find_map(|field| field.seconds())?;
        let version = if fields.first()?.tag == INTEGER { &[] } else { VERSION_2 };
        // webpki demands at least one extension.
        let number = encode(SEQUENCE, &[&extension(LIST_NUMBER, &[INTEGER, 1, 1])]);
        let extensions = match fields.last()?.tag {
            LIST_EXTENSIONS_TAG => Vec::new(),
            _ => encode(LIST_EXTENSIONS_TAG, &[&number]),
        };
        Some((issued, Self::new(parts, &[version, parts[0].content, &extensions])))
    }

    fn with_extensions(certificate: &Certificate<'_>, extensions: &[&[u8]]) -> Self {
        let version = encode(VERSION_TAG, &[VERSION_3]);
        let fields = certificate.fields.map(|field| field.encoded).concat();
        let extensions = encode(EXTENSIONS_TAG, &[&encode(SEQUENCE, extensions)]);
        Self::new(certificate.parts, &[&version, &fields, &extensions])
    }

    fn new([original, algorithm, signature]: [Element<'_>; 3], fields: &[&[u8]]) -> Self {
        let signed = encode(SEQUENCE, fields);
        let encoded = encode(SEQUENCE, &[&signed, algorithm.encoded, signature.encoded]);
        Self { encoded, signed, original: original.encoded.to_vec() }
    }
}

/// Returns a certificate from which rustls can take the public key, for the handshake.
pub(crate) fn without_extensions(certificate: &Certificate<'_>) -> CertificateDer<'static> {
    Rewritten::with_extensions(certificate, &[]).encoded.into()
}

fn extension(id: &[u8], value: &[u8]) -> Vec<u8> {
    encode(SEQUENCE, &[&encode(OBJECT_IDENTIFIER, &[id]), &encode(OCTET_STRING, &[value])])
}

impl SignatureVerificationAlgorithm for OverOriginals<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let rewrite = self.rewrites.iter().find(|rewrite| rewrite.signed == message);
        let message = rewrite.map_or(message, |rewrite| &rewrite.original);
        self.algorithm.verify_signature(public_key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
