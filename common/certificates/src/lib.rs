//! X.509 certificates for the clients of TLS: `cnosdb-cli`, and the server's connections to other
//! systems. They take the certificates that libpq takes. Nothing here opens a socket.
//!
//! | module        | holds                                                          |
//! |---------------|----------------------------------------------------------------|
//! | `der`         | the elements of the encoding                                   |
//! | `certificate` | the fields of a certificate, and the hosts that it names       |
//! | `rewrite`     | old forms of certificates and revocation lists, for webpki     |
//! | `files`       | authorities, revocation lists and a client's key, from files   |
//! | `verifier`    | the decision about a server's certificate                      |

mod certificate;
mod der;
mod files;
mod rewrite;
mod verifier;

pub use certificate::Certificate;
pub use files::{Authorities, read_identity};
pub use verifier::Verifier;

/// A file that is unusable, or a certificate that is refused.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);
