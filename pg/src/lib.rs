//! The PostgreSQL wire front end: it only translates between the protocol and `query::Session`.
//!
//! | module       | holds                                                                  |
//! |--------------|------------------------------------------------------------------------|
//! | `server`     | accepts connections, limits and stops them                             |
//! | `plaintext`  | which clients may connect without TLS                                  |
//! | `transport`  | TCP and the Unix socket                                                |
//! | `places`     | how many sessions may be open                                          |
//! | `connection` | the loop of one connection                                             |
//! | `dispatch`   | the handler of each message, by the state of the connection            |
//! | `inbox`      | messages as they come, statements made UTF-8                           |
//! | `outlet`     | names and messages in the client's encoding                            |
//! | `auth`       | SCRAM-SHA-256 and loopback trust                                       |
//! | `starting`   | the refusal of clients while the node starts                           |
//! | `certificate` | the server's certificate, which can be renewed                        |
//! | `simple`     | the simple query protocol                                              |
//! | `extended`   | parse, bind, describe, execute                                         |
//! | `pipeline`   | repeated Executes of one INSERT, as a batch                            |
//! | `copy`       | COPY, both ways                                                        |
//! | `replication` | replication commands, and the stream of a slot                        |
//! | `data_rows`  | batches to DataRow messages, column by column                          |
//! | `encode`     | Arrow columns to text and binary fields                                |
//! | `float_digits` | floats that `extra_float_digits` rounds                              |
//! | `decode`     | parameters                                                             |
//! | `description` | the columns that a client is told, and whether they still hold        |
//!
//! Invariant: nothing a client sends before it has proved who it is reaches a session.

mod auth;
mod certificate;
mod connection;
mod copy;
mod data_rows;
mod decode;
mod description;
mod dispatch;
mod encode;
mod extended;
mod float_digits;
mod inbox;
mod outlet;
mod pipeline;
mod places;
mod plaintext;
mod replication;
mod server;
mod simple;
mod starting;
mod transport;

pub use certificate::{Certificate, CertificateError, Certificates};
pub use pgwire::tokio::TlsAcceptor;
pub use plaintext::Plaintext;
pub use server::{PgConfig, PgServer};
pub use starting::refuse_while_starting;
