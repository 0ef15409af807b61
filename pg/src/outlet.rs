//! The way out to a client: names and messages in its encoding. Values come here encoded already (`encode`), for an error
//! there ends the statement; here a character that the client lacks becomes `?`.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use pgwire::tokio::server::MaybeTls;
use query::{CertifiedName, Encoding};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The socket of a client.
pub(crate) struct Outlet {
    io: MaybeTls,
    encoding: Encoding,
    /// The beginning of a message whose end was not written yet.
    partial: BytesMut,
    /// What can be sent.
    ready: BytesMut,
}

impl Outlet {
    pub(crate) fn new(io: MaybeTls) -> Self {
        let (partial, ready) = (BytesMut::new(), BytesMut::new());
        Self { io, encoding: Encoding::Utf8, partial, ready }
    }

    /// Returns the name in the client's certificate, if it has sent one.
    pub(crate) fn certified_name(&self) -> Option<CertifiedName> {
        let MaybeTls::Tls(tls) = &self.io else { return None };
        CertifiedName::of(tls.get_ref().1.peer_certificates()?)
    }

    /// Sets what the client reads from the next message on.
    pub(crate) fn set_encoding(&mut self, encoding: Encoding) {
        self.encoding = encoding;
    }

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.ready.is_empty() {
            let sent = ready!(Pin::new(&mut self.io).poll_write(context, &self.ready))?;
            if sent == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.ready.advance(sent);
        }
        Poll::Ready(Ok(()))
    }
}

/// Moves the messages that are whole, their texts in another encoding.
fn recode(partial: &mut BytesMut, ready: &mut BytesMut, encoding: Encoding) {
    while let Some(length) = partial.get(1..5) {
        let length = u32::from_be_bytes([length[0], length[1], length[2], length[3]]) as usize;
        if partial.len() < length + 1 {
            return;
        }
        let message = partial.split_to(length + 1);
        let body = match message[0] {
            b'T' => described(&message[5..], encoding),
            b'E' | b'N' => encoding.encode_lossy(&message[5..]),
            // The process id comes first.
            b'A' => [&message[5..9], &encoding.encode_lossy(&message[9..])].concat(),
            _ => {
                ready.extend_from_slice(&message);
                continue;
            }
        };
        ready.extend_from_slice(&message[..1]);
        ready.extend_from_slice(&(body.len() as u32 + 4).to_be_bytes());
        ready.extend_from_slice(&body);
    }
}

/// Writes a description of columns anew: their number, then for each its name and 18 bytes about it.
fn described(body: &[u8], encoding: Encoding) -> Vec<u8> {
    let (count, mut rest) = body.split_at(2);
    let mut written = count.to_vec();
    while let Some(end) = rest.iter().position(|byte| *byte == 0) {
        written.extend(encoding.encode_lossy(&rest[..end]));
        let (about, next) = rest[end..].split_at(19.min(rest.len() - end));
        written.extend_from_slice(about);
        rest = next;
    }
    written
}

impl AsyncRead for Outlet {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().io).poll_read(context, buffer)
    }
}

impl AsyncWrite for Outlet {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let outlet = self.get_mut();
        ready!(outlet.poll_ready(context))?;
        if outlet.encoding == Encoding::Utf8 && outlet.partial.is_empty() {
            return Pin::new(&mut outlet.io).poll_write(context, bytes);
        }
        outlet.partial.extend_from_slice(bytes);
        recode(&mut outlet.partial, &mut outlet.ready, outlet.encoding);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outlet = self.get_mut();
        ready!(outlet.poll_ready(context))?;
        Pin::new(&mut outlet.io).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outlet = self.get_mut();
        ready!(outlet.poll_ready(context))?;
        Pin::new(&mut outlet.io).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_messages_are_recoded_and_rows_are_not() {
        let about = [7; 18];
        let name = [&[0, 1][..], "ü\0".as_bytes(), &about].concat();
        let message = |kind: u8, body: &[u8]| {
            [&[kind][..], &(body.len() as u32 + 4).to_be_bytes(), body].concat()
        };
        let sent =
            [message(b'T', &name), message(b'D', b"\xfc"), message(b'E', "M€\0\0".as_bytes())];
        let sent = sent.concat();
        let (mut partial, mut ready) = (BytesMut::new(), BytesMut::new());
        for byte in sent {
            partial.extend_from_slice(&[byte]);
            recode(&mut partial, &mut ready, Encoding::Latin1);
        }
        let name = [&[0, 1][..], b"\xfc\0", &about].concat();
        let expected = [message(b'T', &name), message(b'D', b"\xfc"), message(b'E', b"M?\0\0")];
        assert_eq!(ready, expected.concat());
    }
}
