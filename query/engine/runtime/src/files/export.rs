//! Rows to files, which nobody sees until `statements/copy_into` completes them.

use std::sync::Arc;

use blob_store::{Location, SendError, Sent};
use bytes::Bytes;
use datafusion::execution::SendableRecordBatchStream;
use futures::StreamExt;
use futures::stream::BoxStream;
use object_store::ObjectStore;
use object_store::path::Path;
use tokio::sync::mpsc;
use values::error::{Error, Result};

use crate::database::running::CopyProgress;
use crate::database::threads::AbortOnDrop;
use crate::files::format::FileForm;
use crate::files::location::files_error;
use crate::files::rows::RowWriter;

/// A file is ended at so many bytes, before they are compressed.
const FILE_BYTES: usize = 128 << 20;
/// The most files of one statement.
const FILES_MAX: usize = 10_000;
/// Pieces of a file that may wait to be sent.
const PIECES_AHEAD: usize = 4;

pub type Bytestream = BoxStream<'static, datafusion::common::Result<Bytes>>;

/// A file that is being written.
struct Writing {
    rows: RowWriter,
    bytes: usize,
    pieces: mpsc::Sender<datafusion::common::Result<Bytes>>,
    sending: AbortOnDrop<Sent>,
}

/// Where the files of a statement go.
pub struct Target {
    pub location: Location,
    pub form: FileForm,
    /// What the names of files begin with; `None` where the location is the one file.
    pub run: Option<String>,
    pub progress: Arc<CopyProgress>,
}

impl Target {
    /// Sends all rows. Returns the files, which nobody sees yet, and the number of rows.
    pub async fn write(&self, mut rows: SendableRecordBatchStream) -> Result<(Vec<Sent>, u64)> {
        let (schema, mut sent, mut count) = (rows.schema(), Vec::new(), 0);
        let mut writing = Some(self.begin(0, &schema)?);
        while let Some(batch) = rows.next().await {
            let batch = batch?;
            count += batch.num_rows() as u64;
            let mut file = match writing.take() {
                Some(file) => file,
                None => self.begin(sent.len(), &schema)?,
            };
            self.progress.add_rows(batch.num_rows() as u64);
            let ready = file.rows.put(batch)?;
            self.progress.add_bytes(ready.len() as u64);
            file.put(ready).await;
            if file.sending.is_finished() {
                // It ends before the rows only where it failed.
                drop(file.sending.finish().await?);
                return Err(Error::new("58030", "a file could not be sent"));
            }
            if file.bytes >= FILE_BYTES && self.run.is_some() {
                sent.push(file.end().await?);
            } else {
                writing = Some(file);
            }
        }
        if let Some(file) = writing.take() {
            sent.push(file.end().await?);
        }
        Ok((sent, count))
    }

    fn begin(
        &self,
        number: usize,
        schema: &datafusion::arrow::datatypes::SchemaRef,
    ) -> Result<Writing> {
        if number == FILES_MAX {
            return Err(Error::new("54000", format!("a COPY writes {FILES_MAX} files at most")));
        }
        let path = match &self.run {
            None => self.location.path.clone(),
            Some(run) => {
                let name = format!("{run}{number:05}.{}", self.form.ending());
                let folder = self.location.path.as_ref();
                let separator = if folder.is_empty() { "" } else { "/" };
                let path = Path::parse(format!("{folder}{separator}{name}"));
                path.map_err(|error| Error::new("22023", error.to_string()))?
            }
        };
        let rows = RowWriter::new(self.form.rows()?, schema)?;
        let (pieces, receiver) = mpsc::channel(PIECES_AHEAD);
        let bytes = futures::stream::unfold(receiver, |mut receiver| async move {
            receiver.recv().await.map(|piece| (piece, receiver))
        });
        let bytes: Bytestream =
            self.form.compression("").convert_to_compress_stream(bytes.boxed())?;
        let store: Arc<dyn ObjectStore> = Arc::clone(&self.location.store);
        let sending = AbortOnDrop(tokio::spawn(send(store, path, bytes)));
        Ok(Writing { rows, bytes: 0, pieces, sending })
    }
}

/// Makes files of this machine durable.
pub async fn sync(location: &Location, made: &[Path]) -> Result<()> {
    let Some(folder) = location.folder.clone() else { return Ok(()) };
    let files: Vec<_> = made.iter().map(|path| folder.join(path.as_ref())).collect();
    let synced = tokio::task::spawn_blocking(move || {
        for file in files {
            std::fs::File::open(&file)?.sync_all()?;
            // The names of the folders that were made on the way too.
            for above in file.ancestors().skip(1).take_while(|above| above.starts_with(&folder)) {
                std::fs::File::open(above)?.sync_all()?;
            }
        }
        Ok::<_, std::io::Error>(())
    });
    synced.await.map_err(Error::internal)?.map_err(|error| Error::new("58030", error.to_string()))
}

/// Sends the bytes of a file, which nobody sees until it is completed.
pub async fn send(store: Arc<dyn ObjectStore>, path: Path, bytes: Bytestream) -> Result<Sent> {
    blob_store::send(store, path, bytes).await.map_err(|error| match error {
        SendError::Source(error) => error.into(),
        SendError::Store(error) => files_error(error),
    })
}

impl Writing {
    async fn put(&mut self, bytes: Vec<u8>) {
        self.bytes += bytes.len();
        if !bytes.is_empty() {
            // Who sends may have failed: it says so at the end.
            drop(self.pieces.send(Ok(Bytes::from(bytes))).await);
        }
    }

    async fn end(mut self) -> Result<Sent> {
        let rest = self.rows.end()?;
        self.bytes += rest.len();
        drop(self.pieces.send(Ok(Bytes::from(rest))).await);
        drop(self.pieces);
        self.sending.finish().await
    }
}
