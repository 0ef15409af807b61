//! Blocks: rows in columns, compressed, with a version and a checksum.
// FORMAT: docs/formats/views.md, v1

use std::panic::catch_unwind;

use bytes::Bytes;
use datafusion::arrow::ipc::reader::StreamReader;
use datafusion::arrow::ipc::writer::{IpcWriteOptions, StreamWriter};
use datafusion::arrow::ipc::{CompressionType, root_as_message};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use model::sqlstate;
use values::error::Error;

const VERSION: u8 = 1;
/// The most rows of a block.
pub const ROWS_MAX: usize = 8_192;
/// The most bytes of its unpacked buffers, and the most values of one of its arrays.
const UNPACKED_MAX: usize = 1 << 30;

/// Returns the bytes of some rows.
///
/// # Errors
/// A type that Arrow cannot write; 54000 if they are too large.
pub fn encode(rows: &RecordBatch) -> Result<Bytes> {
    let options = IpcWriteOptions::default().try_with_compression(Some(CompressionType::ZSTD))?;
    let mut writer = StreamWriter::try_new_with_options(vec![VERSION], &rows.schema(), options)?;
    writer.write(rows)?;
    let mut bytes = writer.into_inner()?;
    if unpacked_size(&bytes[1..]).is_none() {
        let message = "the values of a materialized view are too large to be stored";
        return Err(Error::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message)
            .hint("use shorter windows")
            .into());
    }
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    Ok(bytes.into())
}

/// Returns the rows of a block.
///
/// # Errors
/// XX001 for other bytes.
pub fn decode(bytes: &[u8]) -> Result<RecordBatch> {
    let damaged =
        || Error::new(sqlstate::DATA_CORRUPTED, "a block of a materialized view is damaged");
    let (checked, sum) = bytes.split_last_chunk().ok_or_else(damaged)?;
    let is_whole = crc32c::crc32c(checked).to_le_bytes() == *sum;
    let stream = checked.strip_prefix(&[VERSION]).filter(|_| is_whole).ok_or_else(damaged)?;
    values::token::check_room(unpacked_size(stream).ok_or_else(damaged)?)?;
    // Arrow panics at a type that it does not know.
    let rows = catch_unwind(|| StreamReader::try_new(stream, None).ok()?.next()?.ok());
    Ok(rows.ok().flatten().ok_or_else(damaged)?)
}

/// Returns about how much memory a stream claims, unless that is too much or a length is wrong.
/// Users can write blocks, and Arrow allocates whatever their lengths say.
fn unpacked_size(mut stream: &[u8]) -> Option<usize> {
    let (mut size_bytes, mut values_count) = (0_usize, 0_usize);
    loop {
        let (length, rest) = stream.strip_prefix(&[0xFF; 4])?.split_first_chunk()?;
        let (header, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        if header.is_empty() {
            return Some(size_bytes.max(values_count)).filter(|size| *size <= UNPACKED_MAX);
        }
        let message = root_as_message(header).ok()?;
        let (body, rest) = rest.split_at_checked(message.bodyLength().try_into().ok()?)?;
        stream = rest;
        let of_dictionary = || message.header_as_dictionary_batch()?.data();
        let Some(batch) = message.header_as_record_batch().or_else(of_dictionary) else { continue };
        batch.compression().filter(|packing| packing.codec() == CompressionType::ZSTD)?;
        for node in batch.nodes()? {
            values_count = values_count.max(node.length().try_into().ok()?);
        }
        for buffer in batch.buffers()? {
            let packed = body
                .get(usize::try_from(buffer.offset()).ok()?..)?
                .get(..usize::try_from(buffer.length()).ok()?)?;
            let claimed = packed.first_chunk().map_or(0, |length| i64::from_le_bytes(*length));
            size_bytes = size_bytes.checked_add(claimed.try_into().unwrap_or(packed.len()))?;
        }
    }
}
