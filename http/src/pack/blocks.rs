//! Gzip on several threads. Each piece is deflated alone; together they are one gzip member, which browsers need.

use std::io::Result;

use axum::body::Body;
use bytes::Bytes;
use flate2::{Compress, Compression, Crc, FlushCompress};
use futures::{Stream, StreamExt, stream};

use crate::pack::threads;

/// The header of a member without a name and a time.
const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];
/// An empty block that is marked as the last.
const LAST_BLOCK: [u8; 2] = [3, 0];

pub(super) fn gzip(body: Body) -> impl Stream<Item = std::result::Result<Bytes, axum::Error>> {
    let deflate = |piece: std::result::Result<Bytes, axum::Error>| async move {
        let piece = piece?;
        let deflated = tokio::task::spawn_blocking(move || deflated(&piece)).await;
        deflated.map_err(axum::Error::new)?.map_err(axum::Error::new)
    };
    let blocks = body.into_data_stream().map(deflate).buffered(threads());
    let rest = stream::try_unfold(Some((blocks, Crc::new())), |state| async move {
        let Some((mut blocks, mut all)) = state else { return Ok(None) };
        let Some((block, crc)) = blocks.next().await.transpose()? else {
            let end = [&LAST_BLOCK[..], &all.sum().to_le_bytes(), &all.amount().to_le_bytes()];
            return Ok(Some((Bytes::from(end.concat()), None)));
        };
        all.combine(&crc);
        Ok(Some((Bytes::from(block), Some((blocks, all)))))
    });
    stream::iter([Ok(Bytes::from_static(&HEADER))]).chain(rest)
}

/// Returns blocks that end on a byte and do not end the stream, and the checksum of the piece.
fn deflated(piece: &[u8]) -> Result<(Vec<u8>, Crc)> {
    let (mut deflate, mut out) = (Compress::new(Compression::fast(), false), Vec::new());
    // The flush is complete only when it leaves room in the output.
    while out.len() == out.capacity() || deflate.total_in() < piece.len() as u64 {
        out.reserve(piece.len() / 2 + 64);
        deflate.compress_vec(
            &piece[deflate.total_in() as usize..],
            &mut out,
            FlushCompress::Sync,
        )?;
    }
    let mut crc = Crc::new();
    crc.update(piece);
    Ok((out, crc))
}
