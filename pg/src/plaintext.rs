//! Says which clients may have a session without TLS.

use std::net::IpAddr;

/// The clients that may connect without TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plaintext {
    /// All, because the network is closed.
    Allowed,
    /// Those on this machine, whose bytes cross no network.
    Local,
    /// None.
    Refused,
}

impl Plaintext {
    pub(crate) fn allows(self, peer: IpAddr) -> bool {
        self == Self::Allowed || (self == Self::Local && peer.is_loopback())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_machines_need_tls_unless_the_network_is_closed() {
        let peers = [IpAddr::from([127, 0, 0, 1]), IpAddr::from([192, 0, 2, 7])];
        let allowed = |plaintext: Plaintext| peers.map(|peer| plaintext.allows(peer));
        assert_eq!(allowed(Plaintext::Allowed), [true, true]);
        assert_eq!(allowed(Plaintext::Local), [true, false]);
        assert_eq!(allowed(Plaintext::Refused), [false, false]);
    }
}
