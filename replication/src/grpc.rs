//! Nodes over gRPC: HTTP/2 within TLS, on connections that begin with a proof of the cluster's secret.
//!
//! | module       | holds                                                        |
//! |--------------|--------------------------------------------------------------|
//! | `secrets`    | the secrets of the cluster                                   |
//! | `tls`        | raw keys and certificates                                    |
//! | `handshake`  | TLS and the mutual proof, before the first byte of HTTP/2    |
//! | `hints`      | the addresses that nodes have told in handshakes             |
//! | `connection` | a proven connection, which ends when its secret is dropped   |
//! | `client`     | two connections to each node                                 |
//! | `multiplex`  | one stream to each node for its small calls                  |
//! | `server`     | the port that other nodes call                               |

mod client;
mod connection;
mod handshake;
mod hints;
mod multiplex;
mod secrets;
mod server;
mod tls;

use bytes::{Buf, BufMut, Bytes};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

use crate::transport::copy_in_place;
pub use client::GrpcTransport;
pub use handshake::Handshaker;
pub use hints::NodeNumber;
pub use secrets::{SECRET_BYTES_MIN, Secrets};
pub use server::{Mounts, RpcServer};
pub use tls::{CertificateFiles, Tls};

/// Window of a stream and of a connection: what may be under way unread.
const STREAM_WINDOW: u32 = 4 << 20;
const CONNECTION_WINDOW: u32 = 16 << 20;

/// Messages are bytes as they are.
#[derive(Clone, Copy, Debug, Default)]
struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        copy_in_place(item.len(), || buffer.put(item));
        Ok(())
    }
}

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        let len = buffer.remaining();
        Ok(Some(buffer.copy_to_bytes(len)))
    }
}
