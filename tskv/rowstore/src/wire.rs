//! Keys, values and pages on their way between nodes, and the compressed sections of files and commands.
// FORMAT: docs/formats/rows.md, v1

use bytes::Bytes;
use model::wire::{Decoded, Malformed, Reader, Write, malformed};

/// Smaller sections are not worth compressing.
const COMPRESSED_BYTES_MIN: usize = 512;
/// LZ4 shrinks nothing by more than this factor.
const RATIO_MAX: usize = 255;

/// Encodes a list of byte strings, some of which may be absent.
pub fn encode_list<'a>(list: impl IntoIterator<Item = Option<&'a Bytes>>) -> Bytes {
    let mut out = Vec::new();
    for item in list {
        out.put_varint(item.map_or(0, |bytes| bytes.len() as u64 + 1));
        out.extend_from_slice(item.map_or(&[], |bytes| bytes));
    }
    out.into()
}

/// Decodes such a list without copying.
///
/// # Errors
/// Other bytes.
pub fn decode_list(bytes: &Bytes) -> Decoded<Vec<Option<Bytes>>> {
    let (mut reader, mut list) = (Reader::new(bytes), Vec::new());
    while reader.remaining() > 0 {
        let len = reader.varint()?.checked_sub(1);
        let item = len.map(|len| reader.take(usize::try_from(len).unwrap_or(usize::MAX)));
        list.push(item.transpose()?.map(|item| bytes.slice_ref(item)));
    }
    Ok(list)
}

/// Appends bytes, compressed if that makes them shorter.
pub(crate) fn put_section(out: &mut Vec<u8>, raw: &[u8]) {
    let packed = (raw.len() >= COMPRESSED_BYTES_MIN).then(|| lz4_flex::block::compress(raw));
    out.put_varint(raw.len() as u64);
    out.put_bytes(packed.as_deref().filter(|packed| packed.len() < raw.len()).unwrap_or(raw));
}

pub(crate) fn take_section(reader: &mut Reader<'_>) -> Decoded<Vec<u8>> {
    let len = usize::try_from(reader.varint()?).unwrap_or(usize::MAX);
    let stored = reader.bytes()?;
    if stored.len() == len {
        return Ok(stored.to_vec());
    }
    if len / RATIO_MAX > stored.len() || u32::try_from(len).is_err() {
        return malformed(format!("{len} bytes in a section of {}", stored.len()));
    }
    let mut raw = vec![0; len];
    let filled = lz4_flex::block::decompress_into(stored, &mut raw);
    if filled.map_err(|error| Malformed(error.to_string()))? != len {
        return malformed("a section is shorter than it says");
    }
    Ok(raw)
}
