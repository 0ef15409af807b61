//! The keys of an encrypted store: AES-256-GCM for its objects, and an HMAC for the names of chunks.
//!
//! Invariant: an object is sealed together with its name, so it cannot stand in for another.
// FORMAT: docs/formats/backup.md, v2

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac::{self, HMAC_SHA256};
use ring::rand::{SecureRandom, SystemRandom};

use crate::error::{Cause, Error, Result};

const KEY_ID_BYTES: usize = 8;
const TAG_BYTES: usize = 16;
/// A sealed object is longer than its content by this many bytes.
pub const SEAL_BYTES: usize = KEY_ID_BYTES + NONCE_LEN + TAG_BYTES;

/// Tells which key sealed an object.
pub type KeyId = [u8; KEY_ID_BYTES];

/// The keys of a store. The first seals, and all open.
pub struct Keys {
    first: Key,
    older: Vec<Key>,
}

/// Why an object does not open.
#[derive(Debug)]
pub enum OpenError {
    /// None of the keys sealed it.
    UnknownKey,
    /// It was changed or renamed.
    Changed,
}

struct Key {
    id: KeyId,
    names: hmac::Key,
    objects: LessSafeKey,
}

impl Key {
    fn derive(secret: &str) -> Self {
        let secret = hmac::Key::new(HMAC_SHA256, secret.as_bytes());
        let derive = |purpose: &str| hmac::sign(&secret, purpose.as_bytes());
        let mut id = [0; KEY_ID_BYTES];
        id.copy_from_slice(&derive("cnosdb backup id").as_ref()[..KEY_ID_BYTES]);
        let objects = UnboundKey::new(&AES_256_GCM, derive("cnosdb backup objects").as_ref());
        Self {
            id,
            names: hmac::Key::new(HMAC_SHA256, derive("cnosdb backup names").as_ref()),
            objects: LessSafeKey::new(objects.expect("an HMAC-SHA-256 has 32 bytes")),
        }
    }
}

impl Keys {
    /// Derives keys from the lines of a key file. Returns `None` if there are none.
    pub fn derive(secrets: &[String]) -> Option<Self> {
        let mut keys = secrets.iter().map(|secret| Key::derive(secret));
        Some(Self { first: keys.next()?, older: keys.collect() })
    }

    /// Returns the id of the key that seals.
    pub fn id(&self) -> KeyId {
        self.first.id
    }

    /// Returns the name of a chunk. It tells nothing about the content to those without the key.
    pub fn name_of(&self, content: &[u8]) -> [u8; 32] {
        let mut name = [0; 32];
        name.copy_from_slice(hmac::sign(&self.first.names, content).as_ref());
        name
    }

    /// Encrypts the content of an object.
    pub fn seal(&self, name: &str, content: &[u8]) -> Result<Vec<u8>> {
        let mut nonce = [0; NONCE_LEN];
        SystemRandom::new()
            .fill(&mut nonce)
            .map_err(|_| Error::new(Cause::Internal, "no randomness"))?;
        let mut sealed = Vec::with_capacity(content.len() + SEAL_BYTES);
        for part in [&self.first.id[..], &nonce[..], content] {
            sealed.extend_from_slice(part);
        }
        let tag = self.first.objects.seal_in_place_separate_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(name),
            &mut sealed[KEY_ID_BYTES + NONCE_LEN..],
        );
        sealed.extend_from_slice(
            tag.map_err(|_| Error::new(Cause::Internal, "too long to encrypt"))?.as_ref(),
        );
        Ok(sealed)
    }

    /// Returns the content of an object, and the key that sealed it.
    pub fn open(
        &self,
        name: &str,
        sealed: &[u8],
    ) -> std::result::Result<(Vec<u8>, KeyId), OpenError> {
        let (id, rest) = sealed.split_first_chunk::<KEY_ID_BYTES>().ok_or(OpenError::Changed)?;
        let (nonce, rest) = rest.split_first_chunk::<NONCE_LEN>().ok_or(OpenError::Changed)?;
        let key = std::iter::once(&self.first).chain(&self.older).find(|key| key.id == *id);
        let key = key.ok_or(OpenError::UnknownKey)?;
        let (nonce, mut content) = (Nonce::assume_unique_for_key(*nonce), rest.to_vec());
        let opened = key.objects.open_in_place(nonce, Aad::from(name), &mut content);
        let len = opened.map_err(|_| OpenError::Changed)?.len();
        content.truncate(len);
        Ok((content, key.id))
    }
}

impl std::fmt::Debug for Keys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Keys").finish_non_exhaustive()
    }
}
