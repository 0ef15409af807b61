//! Summaries and partial states as bytes.
//!
//! A query can make a summary of any bytes, so no function may panic on what decodes.
// FORMAT: docs/formats/summaries.md, v1

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::mem::needs_drop;

use model::sqlstate::INVALID_BINARY_REPRESENTATION;
use model::wire::{Decoded, Reader, Write, malformed};
use timelines::curve::Reading;
use values::error::{Error, Result};

const VERSION: u8 = 1;

/// A summary, a partial state, or a part of one.
pub(crate) trait Encoded: Sized + Debug + Send + Sync + 'static {
    fn write(&self, bytes: &mut Vec<u8>);

    fn read(reader: &mut Reader<'_>) -> Decoded<Self>;

    /// Returns about how much memory it has allocated.
    fn heap_bytes(&self) -> usize {
        0
    }
}

/// Encodes a struct as its fields, in the order of this list.
macro_rules! encode_fields {
    ($name:ty: $($field:ident),+) => {
        impl $crate::encoding::Encoded for $name {
            fn write(&self, bytes: &mut Vec<u8>) {
                $($crate::encoding::Encoded::write(&self.$field, bytes);)+
            }

            fn read(reader: &mut model::wire::Reader<'_>) -> model::wire::Decoded<Self> {
                Ok(Self { $($field: $crate::encoding::Encoded::read(reader)?),+ })
            }

            fn heap_bytes(&self) -> usize {
                0 $(+ $crate::encoding::Encoded::heap_bytes(&self.$field))+
            }
        }
    };
}
pub(crate) use encode_fields;

pub(crate) fn encode(kind: &str, value: &impl Encoded) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    bytes.put_bytes(kind.as_bytes());
    value.write(&mut bytes);
    bytes
}

pub(crate) fn decode<T: Encoded>(kind: &str, bytes: &[u8]) -> Result<T> {
    let read = |mut reader: Reader<'_>| {
        if reader.u8()? != VERSION || reader.str()? != kind {
            return malformed("it has another version or type");
        }
        let value = T::read(&mut reader)?;
        reader.finish().map(|()| value)
    };
    read(Reader::new(bytes)).map_err(|error| {
        Error::new(INVALID_BINARY_REPRESENTATION, format!("invalid {kind}: {error}"))
    })
}

encode_fields!(Reading: time, value);

impl Encoded for bool {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_u8(u8::from(*self));
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        Ok(reader.u8()? != 0)
    }
}

impl Encoded for i64 {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_i64(*self);
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        reader.i64()
    }
}

impl Encoded for u64 {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_varint(*self);
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        reader.varint()
    }
}

impl Encoded for usize {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_varint(*self as u64);
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        Ok(reader.varint()? as Self)
    }
}

impl Encoded for f64 {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_u64(self.to_bits());
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        reader.u64().map(Self::from_bits)
    }
}

impl Encoded for [f64; 3] {
    fn write(&self, bytes: &mut Vec<u8>) {
        self.iter().for_each(|number| number.write(bytes));
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        Ok([f64::read(reader)?, f64::read(reader)?, f64::read(reader)?])
    }
}

impl Encoded for String {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_bytes(self.as_bytes());
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        reader.str().map(str::to_owned)
    }

    fn heap_bytes(&self) -> usize {
        self.capacity()
    }
}

impl<T: Encoded> Encoded for Option<T> {
    fn write(&self, bytes: &mut Vec<u8>) {
        self.is_some().write(bytes);
        self.iter().for_each(|value| value.write(bytes));
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        bool::read(reader)?.then(|| T::read(reader)).transpose()
    }

    fn heap_bytes(&self) -> usize {
        self.as_ref().map_or(0, T::heap_bytes)
    }
}

impl<A: Encoded, B: Encoded> Encoded for (A, B) {
    fn write(&self, bytes: &mut Vec<u8>) {
        self.0.write(bytes);
        self.1.write(bytes);
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        Ok((A::read(reader)?, B::read(reader)?))
    }

    fn heap_bytes(&self) -> usize {
        self.0.heap_bytes() + self.1.heap_bytes()
    }
}

impl<T: Encoded> Encoded for Vec<T> {
    fn write(&self, bytes: &mut Vec<u8>) {
        self.len().write(bytes);
        self.iter().for_each(|item| item.write(bytes));
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        (0..reader.count(1)?).map(|_| T::read(reader)).collect()
    }

    fn heap_bytes(&self) -> usize {
        let within = if needs_drop::<T>() { self.iter().map(T::heap_bytes).sum() } else { 0 };
        self.capacity() * size_of::<T>() + within
    }
}

impl<K: Encoded + Ord, V: Encoded> Encoded for BTreeMap<K, V> {
    fn write(&self, bytes: &mut Vec<u8>) {
        self.len().write(bytes);
        for (key, value) in self {
            key.write(bytes);
            value.write(bytes);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        Vec::<(K, V)>::read(reader).map(Self::from_iter)
    }

    fn heap_bytes(&self) -> usize {
        let within = self.iter().map(|(key, value)| key.heap_bytes() + value.heap_bytes());
        // The nodes of the tree are at least half full.
        2 * self.len() * size_of::<(K, V)>() + if needs_drop::<(K, V)>() { within.sum() } else { 0 }
    }
}
