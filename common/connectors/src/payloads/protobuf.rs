//! Protobuf by a descriptor, in its standard mapping to JSON with the names of the `.proto` file.

use std::io::{self, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::encoding::decode_varint;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, SerializeOptions};
use serde_json::ser::Formatter;

use super::{DEPTH_MAX, Documents, TREE_BYTES_MAX, check_size, malformed};
use crate::{Error, Result};

const MAPPING: SerializeOptions = SerializeOptions::new()
    .use_proto_field_name(true)
    .skip_default_fields(false)
    .stringify_64_bit_integers(false);

pub(super) struct Protobuf(MessageDescriptor);

/// Counts while JSON is written, because only then is the content of an `Any` decoded.
#[derive(Default)]
struct Limits {
    depth: usize,
    text_bytes: usize,
}

impl Protobuf {
    pub(super) fn new(descriptor: &str, message_type: &str) -> Result<Self> {
        let wrong = |reason: String| {
            Error::invalid(format!(
                "descriptor must be the output of protoc --include_imports --descriptor_set_out, in Base64: {reason}"
            ))
        };
        let bytes = STANDARD.decode(descriptor.split_whitespace().collect::<String>());
        let bytes = bytes.map_err(|error| wrong(error.to_string()))?;
        let pool = DescriptorPool::decode(&bytes[..]).map_err(|error| wrong(error.to_string()))?;
        pool.get_message_by_name(message_type).map(Self).ok_or_else(|| {
            Error::invalid(format!(
                "the descriptor has no message_type \"{message_type}\": name one with its package"
            ))
        })
    }

    pub(super) fn read(&self, mut bytes: &[u8]) -> Result<Documents> {
        check_size(bytes.len(), TREE_BYTES_MAX)?;
        // No field begins with a zero. A registry's serializer puts it before an id and a path.
        if let [0, _, _, _, _, rest @ ..] = bytes {
            bytes = rest;
            let path = read_path(&mut bytes)?;
            self.check_type(&path, bytes)?;
        }
        let message = DynamicMessage::decode(self.0.clone(), bytes).map_err(malformed)?;
        if message.fields().next().is_none() && message.unknown_fields().next().is_some() {
            return Err(malformed(format!("it has no field of {}", self.0.full_name())));
        }
        let mut json = serde_json::Serializer::with_formatter(Vec::new(), Limits::default());
        message.serialize_with_options(&mut json, &MAPPING).map_err(malformed)?;
        String::from_utf8(json.into_inner()).map(Documents).map_err(malformed)
    }

    /// Refuses a path that names another type in the file of the expected one.
    ///
    /// The path counts in the sender's schema, which may order its types differently. That is certain
    /// if the message cannot be of the type which the path names here.
    fn check_type(&self, path: &[usize], message: &[u8]) -> Result<()> {
        let resolve = |counts: fn(&MessageDescriptor) -> bool| {
            let (first, nested) = path.split_first()?;
            let outer = self.0.parent_file().messages().nth(*first)?;
            nested
                .iter()
                .try_fold(outer, |parent, index| parent.child_messages().filter(counts).nth(*index))
        };
        // A serializer that counts in the text of the schema does not see the entry types of maps.
        let named = [resolve(|child| !child.is_map_entry()), resolve(|_| true)];
        if named.iter().flatten().any(|named| *named == self.0) {
            return Ok(());
        }
        let fits =
            |other: &MessageDescriptor| DynamicMessage::decode(other.clone(), message).is_ok();
        let Some(other) = named.into_iter().flatten().find(fits) else { return Ok(()) };
        Err(malformed(format!(
            "its type is {}, not {}; if that is wrong, make the descriptor from the sender's schema",
            other.full_name(),
            self.0.full_name()
        )))
    }
}

/// Reads the indexes of a type and of those around it, the outermost first. They follow their count,
/// all in zigzag encoding. No index stands for the first type.
fn read_path(bytes: &mut &[u8]) -> Result<Vec<usize>> {
    let mut next = || decode_varint(bytes).map(|zigzag| (zigzag / 2) as usize).map_err(malformed);
    match next()? {
        0 => Ok(vec![0]),
        count @ 1..=DEPTH_MAX => (0..count).map(|_| next()).collect(),
        _ => Err(malformed("its type is nested too deeply")),
    }
}

impl Formatter for Limits {
    fn begin_object<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(io::Error::other("it is nested too deeply"));
        }
        out.write_all(b"{")
    }

    fn end_object<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.depth -= 1;
        out.write_all(b"}")
    }

    fn write_string_fragment<W: ?Sized + Write>(
        &mut self,
        out: &mut W,
        text: &str,
    ) -> io::Result<()> {
        self.text_bytes += text.len() + r#""":0,"#.len();
        if self.text_bytes > crate::consumer::MESSAGE_BYTES_MAX {
            return Err(io::Error::other("it is too large as JSON"));
        }
        out.write_all(text.as_bytes())
    }
}
