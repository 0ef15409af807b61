//! Bytes to an object that nobody sees until it is whole: parts are sent as they come, and become the
//! object by one last request. What does not come to that is forgotten.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use futures::stream::BoxStream;
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStore, ObjectStoreExt, PutPayload};
use tokio::runtime::Handle;

use crate::error::{Cause, Error, Result};

/// Bytes sent at once: more than the 5 MiB that S3 wants of all pieces but the last, and as many in each, as other
/// stores want it.
const PIECE_BYTES: usize = 16 << 20;
/// The most pieces of an object.
const PIECES_MAX: usize = 10_000;

/// An object whose bytes were sent; dropped before it is whole, they are given up.
pub struct Sent {
    store: Arc<dyn ObjectStore>,
    path: Path,
    /// `None` where there were no bytes.
    upload: Option<Box<dyn MultipartUpload>>,
}

impl Drop for Sent {
    fn drop(&mut self) {
        let (Some(mut upload), Ok(runtime)) = (self.upload.take(), Handle::try_current()) else {
            return;
        };
        runtime.spawn(async move {
            if let Err(error) = upload.abort().await {
                tracing::warn!(%error, "an upload that failed may have left parts behind");
            }
        });
    }
}

/// Why an object was not sent.
#[derive(Debug)]
pub enum SendError<E> {
    /// Who makes the bytes failed.
    Source(E),
    /// The store did.
    Store(Error),
}

/// Sends the bytes of an object.
///
/// # Errors
/// What either side says.
pub async fn send<E>(
    store: Arc<dyn ObjectStore>,
    path: Path,
    mut bytes: BoxStream<'static, std::result::Result<Bytes, E>>,
) -> std::result::Result<Sent, SendError<E>> {
    let failed = |error: object_store::Error| SendError::Store(error.into());
    let mut sent = Sent { store, path, upload: None };
    let (mut left, mut pieces) = (BytesMut::new(), 0);
    loop {
        let more = bytes.next().await.transpose().map_err(SendError::Source)?;
        let ended = more.is_none();
        left.extend_from_slice(&more.unwrap_or_default());
        while left.len() >= PIECE_BYTES || (ended && !left.is_empty()) {
            if pieces == PIECES_MAX {
                let message = "a file of more than 156 GiB";
                let error = Error::new(Cause::TooLarge, message).hint("write it in parts, by time");
                return Err(SendError::Store(error));
            }
            let piece = left.split_to(left.len().min(PIECE_BYTES)).freeze();
            let upload = match &mut sent.upload {
                Some(upload) => upload,
                None => {
                    let begun = sent.store.put_multipart(&sent.path).await.map_err(failed)?;
                    sent.upload.insert(begun)
                }
            };
            upload.put_part(PutPayload::from_bytes(piece)).await.map_err(failed)?;
            pieces += 1;
        }
        if ended {
            return Ok(sent);
        }
    }
}

impl Sent {
    /// Makes the object of what was sent.
    ///
    /// # Errors
    /// What the store says.
    pub async fn complete(mut self) -> Result<Path> {
        match &mut self.upload {
            Some(upload) => upload.complete().await.map(|_| ()),
            None => self.store.put(&self.path, PutPayload::new()).await.map(|_| ()),
        }?;
        self.upload = None;
        Ok(std::mem::take(&mut self.path))
    }
}
