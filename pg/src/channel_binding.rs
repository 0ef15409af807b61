//! What binds a login to its encrypted channel: the hash of the server's certificate (`tls-server-end-point`, RFC 5929).

use ring::digest::{self, Algorithm, SHA256, SHA384, SHA512};

/// Algorithms of signatures, as a certificate names them, and the hash that belongs to each.
const SIGNATURES: [(&[u8], &Algorithm); 6] = [
    // RSA with SHA-256, -384, -512.
    (&[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 11], &SHA256),
    (&[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 12], &SHA384),
    (&[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 13], &SHA512),
    // The same with ECDSA.
    (&[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2], &SHA256),
    (&[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 3], &SHA384),
    (&[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 4], &SHA512),
];

/// Returns what logins are bound to; `None` for a certificate whose signature the standard names no hash for.
pub(crate) fn end_point(der: &[u8]) -> Option<Vec<u8>> {
    let algorithm = signature(der)?;
    let hash = SIGNATURES.iter().find(|(name, _)| *name == algorithm)?.1;
    Some(digest::digest(hash, der).as_ref().to_vec())
}

/// Returns the name of the algorithm that a certificate is signed with: the certificate holds what is signed, then the
/// algorithm, which begins with its name.
fn signature(certificate: &[u8]) -> Option<&[u8]> {
    let (certificate, _) = element(certificate)?;
    let (_signed, rest) = element(certificate)?;
    let (algorithm, _) = element(rest)?;
    Some(element(algorithm)?.0)
}

/// Splits off the content of the first element of DER: its kind, its length, its content.
pub(crate) fn element(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = der.get(1..)?.split_first()?;
    let (length, rest) = match length {
        short @ 0..0x80 => (usize::from(*short), rest),
        long => {
            let (length, rest) = rest.split_at_checked(usize::from(long & 0x7f))?;
            let fits = length.len() <= 4;
            (fits.then(|| length.iter().fold(0, |all, byte| all << 8 | usize::from(*byte)))?, rest)
        }
    };
    rest.split_at_checked(length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_algorithm_stands_behind_what_is_signed() {
        let signed = [&[0x30, 0x81, 0x80][..], &[0; 0x80]].concat();
        let algorithm = [0x30, 5, 6, 3, 1, 2, 3];
        let all = [&signed[..], &algorithm, &[3, 1, 0]].concat();
        let certificate = [&[0x30, 0x82, 0, all.len() as u8][..], &all].concat();
        assert_eq!(signature(&certificate), Some(&[1, 2, 3][..]));
        assert_eq!(signature(&certificate[..20]), None);
    }
}
