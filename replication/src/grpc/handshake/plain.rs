//! Version 1 of the handshake, which nodes of 0.2.0 speak: a proof of the secret, and no encryption.
//!
//! Three passes, mutual, with fresh numbers of both ends (ISO/IEC 9798-4, mechanism 4, HMAC-SHA-256).
//! It is used only until all nodes of the cluster are upgraded.
// FORMAT: docs/formats/rpc.md, v1

use std::io;

use ring::hmac;
use ring::rand::{SecureRandom, SystemRandom};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{OTHER_SECRET, PROOF_BYTES, Tcp, check_cluster, denied};

pub(super) const GREETING: &[u8; 8] = b"CNOSRPC1";
const NONCE_BYTES: usize = 32;
const CLUSTER_BYTES: usize = 8;

/// One end of a connection.
pub(super) struct Plain<'a> {
    pub(super) key: &'a hmac::Key,
    pub(super) cluster: u64,
}

impl Plain<'_> {
    pub(super) async fn connect(&self, socket: &mut Tcp) -> io::Result<()> {
        let ours = nonce()?;
        socket.write_all(&[&GREETING[..], &ours].concat()).await?;
        let mut answer = [0; NONCE_BYTES + PROOF_BYTES + CLUSTER_BYTES];
        let other = "the other end is no port for nodes, or refuses this one";
        let refused = |error: io::Error| io::Error::new(error.kind(), other);
        socket.read_exact(&mut answer).await.map_err(refused)?;
        let (theirs, proof) = answer.split_at(NONCE_BYTES);
        self.check("server", &[theirs, &ours].concat(), proof)?;
        socket.write_all(&self.prove("client", &[&ours, theirs].concat())).await
    }

    /// Answers a caller whose greeting has been read.
    pub(super) async fn accept(&self, socket: &mut Tcp) -> io::Result<()> {
        let (ours, mut theirs) = (nonce()?, [0; NONCE_BYTES]);
        socket.read_exact(&mut theirs).await?;
        let proof = self.prove("server", &[ours, theirs].concat());
        socket.write_all(&[&ours[..], &proof].concat()).await?;
        let mut proof = [0; PROOF_BYTES + CLUSTER_BYTES];
        socket.read_exact(&mut proof).await?;
        self.check("client", &[theirs, ours].concat(), &proof)
    }

    /// Returns the proof and the number of the cluster. `nonces` begins with that of the prover.
    fn prove(&self, side: &str, nonces: &[u8]) -> Vec<u8> {
        let cluster = self.cluster.to_le_bytes();
        let message = [GREETING, side.as_bytes(), nonces, &cluster].concat();
        [hmac::sign(self.key, &message).as_ref(), &cluster].concat()
    }

    fn check(&self, side: &str, nonces: &[u8], proof: &[u8]) -> io::Result<()> {
        let split = proof.split_last_chunk::<CLUSTER_BYTES>();
        let (proof, cluster) = split.ok_or_else(|| denied(OTHER_SECRET))?;
        let message = [GREETING, side.as_bytes(), nonces, cluster].concat();
        hmac::verify(self.key, &message, proof).map_err(|_| denied(OTHER_SECRET))?;
        check_cluster(self.cluster, u64::from_le_bytes(*cluster))
    }
}

fn nonce() -> io::Result<[u8; NONCE_BYTES]> {
    let mut nonce = [0; NONCE_BYTES];
    SystemRandom::new().fill(&mut nonce).map_err(|_| io::Error::other("no randomness"))?;
    Ok(nonce)
}
