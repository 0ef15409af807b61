//! Clients of the brokers and databases that rows come from.

mod compression;
mod connection;
mod consumer;
mod error;
mod kafka;
mod mqtt;
mod pulsar;
mod source;

pub use connection::{
    Address, Connection, ConnectionConfig, Connections, Credentials, Sasl, Socket, Stream, System,
};
pub use consumer::{Batch, Consumer, Message, MessageId, Topics};
pub use error::{Error, Result};
pub use source::Source;
