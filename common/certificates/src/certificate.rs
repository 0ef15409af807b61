//! The fields of an X.509 certificate of any version (RFC 5280, 4.1). Reading one verifies nothing.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use ring::digest::{self, SHA256, SHA384, SHA512};

use crate::der::Element;

pub(crate) const VERSION_TAG: u8 = 0xa0;
pub(crate) const EXTENSIONS_TAG: u8 = 0xa3;
pub(crate) const DNS_NAME_TAG: u8 = 0x82;
pub(crate) const IP_ADDRESS_TAG: u8 = 0x87;
pub(crate) const SUBJECT_ALT_NAME: &[u8] = &[0x55, 0x1d, 17];
const KEY_USAGE: &[u8] = &[0x55, 0x1d, 15];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 19];
/// The bit `keyCertSign` in the first byte of a key usage.
const SIGNS_CERTIFICATES: u8 = 0x04;
const BOOLEAN_TAG: u8 = 1;
const COMMON_NAME: &[u8] = &[0x55, 4, 3];

/// A certificate, split into its fields.
pub struct Certificate<'a> {
    /// The signed part, the algorithm of the signature, and the signature.
    pub(crate) parts: [Element<'a>; 3],
    version: u8,
    /// The serial number, the algorithm, the issuer, the validity, the subject and the public key.
    pub(crate) fields: [Element<'a>; 6],
    pub(crate) extensions: Vec<Extension<'a>>,
    /// The entries of its `subjectAltName`.
    pub(crate) alternative_names: Vec<Element<'a>>,
    encoded: &'a [u8],
}

pub(crate) struct Extension<'a> {
    pub(crate) id: &'a [u8],
    value: &'a [u8],
    pub(crate) encoded: &'a [u8],
}

impl<'a> Certificate<'a> {
    /// Reads a certificate in DER; `None` if it is malformed.
    pub fn parse(encoded: &'a [u8]) -> Option<Self> {
        let parts: [Element<'a>; 3] = Element::parse(encoded)?.children()?.try_into().ok()?;
        let signed = parts[0].children()?;
        let (version, rest) = match signed.split_first()? {
            (first, rest) if first.tag == VERSION_TAG => {
                (first.content.last()?.checked_add(1)?, rest)
            }
            _ => (1, signed.as_slice()),
        };
        let (&fields, rest) = rest.split_first_chunk()?;
        let (mut extensions, mut alternative_names) = (Vec::new(), Vec::new());
        for list in rest.iter().filter(|field| field.tag == EXTENSIONS_TAG) {
            for extension in Element::parse(list.content)?.children()? {
                let members = extension.children()?;
                let (id, value) = (members.first()?.content, members.last()?.content);
                if id == SUBJECT_ALT_NAME {
                    alternative_names.extend(Element::parse(value)?.children()?);
                }
                extensions.push(Extension { id, value, encoded: extension.encoded });
            }
        }
        Some(Self { parts, version, fields, extensions, alternative_names, encoded })
    }

    /// Returns its version of X.509: 1, 2 or 3.
    pub fn version(&self) -> u8 {
        self.version
    }

    /// Returns the first and the last second in which it is valid, since 1970.
    pub fn validity(&self) -> Option<RangeInclusive<i64>> {
        let [_, _, _, validity, _, _] = self.fields;
        let [first, last] = validity.children()?[..] else { return None };
        Some(first.seconds()?..=last.seconds()?)
    }

    /// Returns the hash that binds a login to its channel (`tls-server-end-point`, RFC 5929).
    /// There is none unless the certificate is signed by RSA with PKCS #1, or by ECDSA.
    pub fn end_point(&self) -> Option<Vec<u8>> {
        let hash = match Element::parse(self.parts[1].content)?.content {
            // RSA. SHA-256 stands in for MD5 and SHA-1.
            [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 4 | 5 | 11] => &SHA256,
            [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 12] => &SHA384,
            [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 13] => &SHA512,
            // ECDSA, likewise.
            [0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 1] | [0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2] => {
                &SHA256
            }
            [0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 3] => &SHA384,
            [0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 4] => &SHA512,
            _ => return None,
        };
        Some(digest::digest(hash, self.encoded).as_ref().to_vec())
    }

    /// Returns whether it may sign other certificates, by the rules of OpenSSL.
    pub(crate) fn is_authority(&self) -> bool {
        let extension = |id| {
            let extension = self.extensions.iter().find(|extension| extension.id == id)?;
            Element::parse(extension.value)
        };
        // A bit string begins with the number of its unused bits.
        let may_sign = extension(KEY_USAGE)
            .map(|usage| usage.content.get(1).is_some_and(|bits| bits & SIGNS_CERTIFICATES != 0));
        let is_declared = extension(BASIC_CONSTRAINTS).map(|constraints| {
            let members = constraints.children().unwrap_or_default();
            members.first().is_some_and(|ca| ca.tag == BOOLEAN_TAG && ca.content != [0])
        });
        let [_, _, issuer, _, subject, _] = self.fields;
        let is_old_root = self.version == 1 && issuer.encoded == subject.encoded;
        may_sign != Some(false) && is_declared.or(may_sign).unwrap_or(is_old_root)
    }

    pub(crate) fn public_key(&self) -> &'a [u8] {
        let [.., key] = self.fields;
        key.encoded
    }

    /// Returns the names that a host is compared with. As in libpq, the common name counts unless
    /// an alternative name is of the host's own kind, a DNS name or an IP address.
    pub(crate) fn names_for(&self, host: &str) -> Vec<String> {
        let kind = if host.parse::<IpAddr>().is_ok() { IP_ADDRESS_TAG } else { DNS_NAME_TAG };
        let alternatives = self.alternative_names.iter().filter_map(|name| match name.tag {
            DNS_NAME_TAG => Some(String::from_utf8_lossy(name.content).into_owned()),
            IP_ADDRESS_TAG => {
                let ipv4 = <[u8; 4]>::try_from(name.content).map(IpAddr::from);
                let address = ipv4.or(<[u8; 16]>::try_from(name.content).map(IpAddr::from));
                Some(address.ok()?.to_string())
            }
            _ => None,
        });
        let has_kind = self.alternative_names.iter().any(|name| name.tag == kind);
        alternatives.chain(self.common_name().filter(|_| !has_kind)).collect()
    }

    fn common_name(&self) -> Option<String> {
        let [.., subject, _] = self.fields;
        let mut attributes =
            subject.children()?.into_iter().filter_map(Element::children).flatten();
        attributes.find_map(|attribute| match attribute.children()?[..] {
            [id, value] if id.content == COMMON_NAME => {
                Some(String::from_utf8_lossy(value.content).into_owned())
            }
            _ => None,
        })
    }
}

/// Returns whether a name of a certificate is that of a host. `*` stands for the first label of a
/// DNS name.
pub(crate) fn is_name_of(name: &str, host: &str) -> bool {
    if let Ok(address) = host.parse::<IpAddr>() {
        return name.parse() == Ok(address);
    }
    let host = host.trim_end_matches('.');
    match name.trim_end_matches('.').split_once("*.") {
        Some(("", domain)) => {
            host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain))
        }
        _ => name.trim_end_matches('.').eq_ignore_ascii_case(host),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_stands_for_one_label_of_a_dns_name() {
        for (name, host, matches) in [
            ("DB.example.com", "db.example.com", true),
            ("*.example.com", "db.example.com", true),
            ("*.example.com", "a.db.example.com", false),
            ("*.example.com", "example.com", false),
            ("d*.example.com", "db.example.com", false),
            ("*.0.0.1", "127.0.0.1", false),
            ("0:0:0:0:0:0:0:1", "::1", true),
            ("db.example.com\0.other.com", "db.example.com", false),
        ] {
            assert_eq!(is_name_of(name, host), matches, "{name} {host}");
        }
    }
}
