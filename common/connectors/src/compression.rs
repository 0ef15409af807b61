//! The codecs of Kafka and Pulsar. A few bytes can unpack to gigabytes, so the output has a limit.

use std::io::{self, Read};

use bytes::{Buf, Bytes};

/// The most bytes of the messages that a producer has compressed together.
const UNPACKED_BYTES_MAX: usize = 64 << 20;
/// Java's Snappy streams begin with this and two versions.
const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";
const XERIAL_HEADER_BYTES: usize = 16;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Codec {
    None,
    Gzip,
    Zlib,
    Snappy,
    Lz4Frame,
    Lz4Block { unpacked_bytes: usize },
    Zstd,
}

impl Codec {
    pub(crate) fn unpack(self, packed: &Bytes) -> io::Result<Bytes> {
        let input = &packed[..];
        Ok(Bytes::from(match self {
            Self::None => return Ok(packed.clone()),
            Self::Gzip => read_all(flate2::bufread::MultiGzDecoder::new(input))?,
            Self::Zlib => unpack_zlib(input)?,
            Self::Snappy => unpack_snappy(input)?,
            Self::Lz4Frame => read_all(lz4_flex::frame::FrameDecoder::new(input))?,
            Self::Lz4Block { unpacked_bytes } => {
                lz4_flex::block::decompress(input, checked(unpacked_bytes)?)
                    .map_err(io::Error::other)?
            }
            Self::Zstd => read_all(zstd::Decoder::with_buffer(input)?)?,
        }))
    }
}

fn checked(bytes: usize) -> io::Result<usize> {
    if bytes > UNPACKED_BYTES_MAX {
        return Err(io::Error::other(format!(
            "more than {} MiB after decompression",
            UNPACKED_BYTES_MAX >> 20
        )));
    }
    Ok(bytes)
}

fn read_all(decoder: impl Read) -> io::Result<Vec<u8>> {
    let mut out = Vec::new();
    checked(decoder.take(UNPACKED_BYTES_MAX as u64 + 1).read_to_end(&mut out)?)?;
    Ok(out)
}

/// Pulsar's Java client flushes its stream without ending it, which a reader would refuse.
fn unpack_zlib(input: &[u8]) -> io::Result<Vec<u8>> {
    let (mut decoder, mut out) = (flate2::Decompress::new(true), Vec::new());
    loop {
        let before = checked(out.len())?;
        out.reserve(input.len());
        let rest = &input[decoder.total_in() as usize..];
        let status = decoder.decompress_vec(rest, &mut out, flate2::FlushDecompress::Sync)?;
        if status == flate2::Status::StreamEnd || out.len() == before {
            return Ok(out);
        }
    }
}

fn unpack_snappy(input: &[u8]) -> io::Result<Vec<u8>> {
    let mut out = Vec::new();
    let mut append = |block: &[u8]| -> io::Result<usize> {
        let start = out.len();
        out.resize(checked(start + snap::raw::decompress_len(block)?)?, 0);
        Ok(snap::raw::Decoder::new().decompress(block, &mut out[start..])?)
    };
    match input.get(XERIAL_HEADER_BYTES..).filter(|_| input.starts_with(XERIAL_MAGIC)) {
        None => drop(append(input)?),
        Some(mut rest) => {
            while !rest.is_empty() {
                let len = rest.try_get_u32()? as usize;
                append(rest.split_off(..len).ok_or(io::ErrorKind::UnexpectedEof)?)?;
            }
        }
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn the_streams_of_java_clients_are_read() {
        let mut zlib = flate2::write::ZlibEncoder::new(Vec::new(), Default::default());
        zlib.write_all(&[7; 9_000]).and_then(|()| zlib.flush()).unwrap();
        assert_eq!(Codec::Zlib.unpack(&zlib.get_ref().clone().into()).unwrap(), vec![7; 9_000]);
        let snappy =
            [XERIAL_MAGIC, b"\0\0\0\x01\0\0\0\x01", b"\0\0\0\x03\x01\0a", b"\0\0\0\x03\x01\0b"];
        assert_eq!(Codec::Snappy.unpack(&snappy.concat().into()).unwrap(), "ab");
    }
}
