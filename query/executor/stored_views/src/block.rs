//! Blocks: rows in columns, compressed, with a version and a checksum.
// FORMAT: docs/formats/views.md, v1

use bytes::Bytes;
use datafusion::arrow::ipc::CompressionType;
use datafusion::arrow::ipc::reader::StreamReader;
use datafusion::arrow::ipc::writer::{IpcWriteOptions, StreamWriter};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use values::error::Error;

const VERSION: u8 = 1;
/// The most rows of a block.
pub const ROWS_MAX: usize = 8_192;

/// Returns the bytes of some rows.
///
/// # Errors
/// A type that Arrow cannot write.
pub fn encode(rows: &RecordBatch) -> Result<Bytes> {
    let options = IpcWriteOptions::default().try_with_compression(Some(CompressionType::ZSTD))?;
    let mut writer = StreamWriter::try_new_with_options(vec![VERSION], &rows.schema(), options)?;
    writer.write(rows)?;
    let mut bytes = writer.into_inner()?;
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    Ok(bytes.into())
}

/// Returns the rows of a block.
///
/// # Errors
/// XX001 for other bytes.
pub fn decode(bytes: &[u8]) -> Result<RecordBatch> {
    let read = || {
        let (checked, sum) = bytes.split_last_chunk()?;
        let is_whole = crc32c::crc32c(checked).to_le_bytes() == *sum;
        let stream = checked.strip_prefix(&[VERSION]).filter(|_| is_whole)?;
        StreamReader::try_new(stream, None).ok()?.next()?.ok()
    };
    Ok(read().ok_or_else(|| Error::new("XX001", "a block of a materialized view is damaged"))?)
}
