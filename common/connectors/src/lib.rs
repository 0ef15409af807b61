//! The connections to other systems, and the clients of brokers. Nothing here knows a table.
//!
//! | module                    | holds                                            |
//! |---------------------------|--------------------------------------------------|
//! | `connection`, `source`    | what the settings and the catalog say            |
//! | `tls`                     | the certificates that are trusted and shown      |
//! | `consumer`, `compression` | batches with their positions; what brokers share |
//! | `producer`, `http`        | sending to brokers, and over HTTP                |
//! | `payloads`                | binary encodings and those of devices, as JSON   |
//! | `kafka`, `pulsar`, `mqtt` | one protocol each                                |
//!
//! Change a position: also touch docs/formats/sources.md.

mod compression;
mod connection;
mod consumer;
mod error;
mod http;
mod kafka;
mod mqtt;
mod payloads;
mod producer;
mod pulsar;
mod source;
mod tls;

pub use connection::{
    Address, Connection, ConnectionConfig, Connections, Credentials, Sasl, Socket, Stream, System,
    encrypt_unverified,
};
pub use consumer::{Batch, Consumer, Headers, Message, MessageId, Start, Topics};
pub use error::{Error, Result};
pub use http::{HttpAnswer, HttpClient};
pub use mqtt::{overlapping_filters, wildcard_values};
pub use payloads::{Decoder, Effects, Encoding, SourceContext, SparkplugOptions, bytea_text};
pub use producer::{KeyedMessage, Producer};
pub use source::Source;
pub use tls::server_end_point;
