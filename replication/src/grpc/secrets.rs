//! The secrets of a cluster, as its secret file lists them.
// FORMAT: docs/formats/rpc.md, v2

use ring::hmac;
use tokio_util::sync::CancellationToken;

/// The fewest bytes of a secret.
pub const SECRET_BYTES_MIN: usize = 32;

/// The content of a secret file. The first secret is used, and all are accepted.
pub struct Secrets {
    list: Vec<Secret>,
}

/// One secret.
pub(super) struct Secret {
    bytes: Vec<u8>,
    pub(super) key: hmac::Key,
    /// Closes the connections that were proven with it.
    pub(super) dropped: CancellationToken,
}

impl std::fmt::Debug for Secrets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("***")
    }
}

impl Secrets {
    /// Reads one secret a line. A file with a line shorter than [`SECRET_BYTES_MIN`] is one secret,
    /// because `base64` wraps lines and raw bytes may contain line breaks. So is a file with a comment
    /// or the armour of PEM, which others can guess. `None`: it is too short.
    pub fn parse(file: &[u8]) -> Option<Self> {
        let whole = file.trim_ascii();
        if whole.len() < SECRET_BYTES_MIN {
            return None;
        }
        let lines = whole.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
        let mut lines: Vec<&[u8]> = lines.filter(|line| !line.is_empty()).collect();
        let is_guessable = |line: &[u8]| line.starts_with(b"#") || line.starts_with(b"-----");
        if lines.iter().any(|line| line.len() < SECRET_BYTES_MIN || is_guessable(line)) {
            lines = vec![whole];
        }
        let secret = |bytes: &[u8]| Secret {
            bytes: bytes.to_vec(),
            key: hmac::Key::new(hmac::HMAC_SHA256, bytes),
            dropped: CancellationToken::new(),
        };
        Some(Self { list: lines.into_iter().map(secret).collect() })
    }

    /// Returns whether a short or guessable line has made one secret of several lines.
    pub fn spans_lines(&self) -> bool {
        self.first().bytes.contains(&b'\n')
    }

    pub(super) fn first(&self) -> &Secret {
        &self.list[0]
    }

    /// Returns the secret with which a message was signed.
    pub(super) fn signer_of(&self, message: &[u8], proof: &[u8]) -> Option<&Secret> {
        self.list.iter().find(|secret| hmac::verify(&secret.key, message, proof).is_ok())
    }

    /// Takes over the connections of the secrets that stay, and closes those of the others.
    pub(super) fn succeed(&mut self, old: &Self) {
        for (index, old_secret) in old.list.iter().enumerate() {
            if old.list[..index].iter().any(|earlier| earlier.bytes == old_secret.bytes) {
                continue;
            }
            match self.list.iter_mut().find(|secret| secret.bytes == old_secret.bytes) {
                Some(secret) => secret.dropped = old_secret.dropped.clone(),
                None => old_secret.dropped.cancel(),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lengths(file: &str) -> Option<Vec<usize>> {
        Some(Secrets::parse(file.as_bytes())?.list.iter().map(|one| one.bytes.len()).collect())
    }

    #[test]
    fn long_lines_are_secrets_and_a_wrapped_file_is_one() {
        let (a, b) = ("a".repeat(32), "b".repeat(40));
        assert_eq!(lengths(&format!(" {a}\r\n\r\n{b}\n")), Some(vec![32, 40]));
        assert_eq!(lengths(&format!("{b}\ntail==\n")), Some(vec![47]));
        assert_eq!(lengths(&format!("-----{a}\n{b}\n")), Some(vec![78]));
        assert_eq!(lengths(&format!("# {a}\n{b}\n")), Some(vec![75]));
        assert_eq!(lengths(&format!("{}\n", &a[1..])), None);
        assert_eq!(lengths(&"\n".repeat(40)), None);
    }
}
