//! Reads big-endian values from bytes that may be damaged.

/// What is wrong with some bytes. The caller adds the file and the offset.
pub(super) type Decoded<T> = Result<T, &'static str>;

const TOO_SHORT: &str = "the data ends too early";

/// The bytes that are left to read.
pub(super) struct Cursor<'a>(pub &'a [u8]);

impl<'a> Cursor<'a> {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn take(&mut self, len: u64) -> Decoded<&'a [u8]> {
        let parts = usize::try_from(len).ok().and_then(|len| self.0.split_at_checked(len));
        let (taken, rest) = parts.ok_or(TOO_SHORT)?;
        self.0 = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Decoded<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk().ok_or(TOO_SHORT)?;
        self.0 = rest;
        Ok(*taken)
    }

    pub(super) fn u8(&mut self) -> Decoded<u8> {
        self.array().map(u8::from_be_bytes)
    }

    pub(super) fn u16(&mut self) -> Decoded<u16> {
        self.array().map(u16::from_be_bytes)
    }

    pub(super) fn u32(&mut self) -> Decoded<u32> {
        self.array().map(u32::from_be_bytes)
    }

    pub(super) fn u64(&mut self) -> Decoded<u64> {
        self.array().map(u64::from_be_bytes)
    }

    pub(super) fn i64(&mut self) -> Decoded<i64> {
        self.array().map(i64::from_be_bytes)
    }

    pub(super) fn varint(&mut self) -> Decoded<u64> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.u8()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err("a number is too long")
    }

    /// Takes bytes that follow their length as a varint.
    pub(super) fn counted(&mut self) -> Decoded<&'a [u8]> {
        let len = self.varint()?;
        self.take(len)
    }

    /// Takes bytes that follow their length in four bytes.
    pub(super) fn counted_u32(&mut self) -> Decoded<&'a [u8]> {
        let len = self.u32()?;
        self.take(len.into())
    }
}

/// The largest block or log entry, compressed or not.
pub(super) const UNPACKED_BYTES_MAX: usize = 256 << 20;

/// Decompresses a block of Snappy.
pub(super) fn unsnap(packed: &[u8]) -> Decoded<Vec<u8>> {
    const INVALID: &str = "invalid compressed data";
    let len = snap::raw::decompress_len(packed).map_err(|_| INVALID)?;
    // Three bytes of Snappy stand for 64 at most.
    if len > packed.len().saturating_mul(22) {
        return Err(INVALID);
    }
    if len > UNPACKED_BYTES_MAX {
        return Err("compressed data holds more than 256 MiB");
    }
    snap::raw::Decoder::new().decompress_vec(packed).map_err(|_| INVALID)
}
