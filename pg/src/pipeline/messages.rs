//! Recognizes the messages that run the statement of a portal again, where they lie in the inbox.
//!
//! Invariant: whatever is not exactly such a run is left to the handlers of single messages, with its errors.

use std::ops::Range;

use bytes::Buf;
use pgwire::api::DEFAULT_NAME;
use pgwire::api::portal::{Format, Portal};
use pgwire::messages::extendedquery::Parse;
use query::ScalarValue;

use crate::extended::WireStatement;

/// The size of a message's type and length.
const HEADER_BYTES: usize = 5;

/// A Bind and an Execute of the unnamed portal, perhaps with a Parse and a Describe.
pub(super) struct Repetition {
    pub(super) has_parse: bool,
    pub(super) has_describe: bool,
    /// The formats and the values of its Bind.
    arguments: Range<usize>,
    /// Where the message after it begins.
    pub(super) end: usize,
}

/// The message that follows in the inbox.
pub(super) enum Next {
    Found(Repetition),
    Incomplete,
    Other,
}

/// Reads whole messages.
struct Messages<'a> {
    unread: &'a [u8],
    position: usize,
}

impl<'a> Messages<'a> {
    /// Returns the body of the next message if that is of a type.
    fn take(&mut self, kind: u8) -> Result<Option<&'a [u8]>, Next> {
        let mut rest = &self.unread[self.position..];
        if rest.try_get_u8().map_err(|_| Next::Incomplete)? != kind {
            return Ok(None);
        }
        let length = rest.try_get_u32().map_err(|_| Next::Incomplete)?;
        let length = length.checked_sub(4).ok_or(Next::Other)? as usize;
        let body = rest.get(..length).ok_or(Next::Incomplete)?;
        self.position += HEADER_BYTES + length;
        Ok(Some(body))
    }
}

impl Repetition {
    /// Looks at the messages from a position on.
    pub(super) fn at(unread: &[u8], position: usize, portal: &Portal<WireStatement>) -> Next {
        Self::read(Messages { unread, position }, portal).map_or_else(|other| other, Next::Found)
    }

    fn read(mut messages: Messages<'_>, portal: &Portal<WireStatement>) -> Result<Self, Next> {
        let (own, require) =
            (&portal.statement.statement, |holds: bool| holds.then_some(()).ok_or(Next::Other));
        let parse = messages.take(b'P')?;
        let first_parse = own.unnamed.as_ref().map(|unnamed| &unnamed.message);
        require(parse.is_none_or(|body| first_parse.is_some_and(|first| repeats(body, first))))?;
        let name = Some(portal.statement.id.as_str()).filter(|name| *name != DEFAULT_NAME);
        let bind = messages.take(b'B')?.ok_or(Next::Other)?;
        let arguments = after_text(bind, "").and_then(|rest| after_text(rest, name.unwrap_or("")));
        let arguments = messages.position - arguments.ok_or(Next::Other)?.len()..messages.position;
        let describe = messages.take(b'D')?;
        require(describe.is_none_or(|body| body == b"P\0"))?;
        let execute = messages.take(b'E')?.and_then(|body| after_text(body, ""));
        let rows_max = execute.filter(|rest| rest.len() == 4).ok_or(Next::Other)?;
        require(own.prepared.columns.is_none() || rows_max == [0; 4])?;
        let (has_parse, has_describe) = (parse.is_some(), describe.is_some());
        Ok(Self { has_parse, has_describe, arguments, end: messages.position })
    }

    /// Adds its values to a row. `read` gets the position and the bytes of each, and whether they are binary.
    /// Returns `None` if one cannot be read, or if the Bind asks for other results than the portal has.
    pub(super) fn read_values(
        &self,
        unread: &[u8],
        portal: &Portal<WireStatement>,
        row: &mut Vec<ScalarValue>,
        read: &impl Fn(usize, Option<&[u8]>, bool) -> Option<ScalarValue>,
    ) -> Option<()> {
        let mut rest = &unread[self.arguments.clone()];
        let formats = format_codes(&mut rest)?;
        let count = usize::from(rest.try_get_u16().ok()?);
        if formats.len() > 1 && formats.len() != count {
            return None;
        }
        for at in 0..count {
            let bytes = match usize::try_from(rest.try_get_i32().ok()?) {
                Ok(length) => Some(rest.split_off(..length)?),
                Err(_) => None,
            };
            let is_binary = formats.get(at).or(formats.first()) == Some(&[0, 1]);
            row.push(read(at, bytes, is_binary)?);
        }
        let results = format_codes(&mut rest)?.iter().map(|code| i16::from_be_bytes(*code));
        let are_same = match &portal.result_column_format {
            Format::UnifiedText => results.len() == 0 || results.eq([0]),
            Format::UnifiedBinary => results.eq([1]),
            Format::Individual(codes) => results.eq(codes.iter().copied()),
        };
        (are_same && rest.is_empty()).then_some(())
    }
}

/// Reads a list of codes, each for text or binary.
fn format_codes<'a>(rest: &mut &'a [u8]) -> Option<&'a [[u8; 2]]> {
    let count = usize::from(rest.try_get_u16().ok()?);
    let (codes, _) = rest.split_off(..2 * count)?.as_chunks();
    codes.iter().all(|code| matches!(code, [0, 0 | 1])).then_some(codes)
}

/// Returns what follows a text and its zero byte.
fn after_text<'a>(body: &'a [u8], text: &str) -> Option<&'a [u8]> {
    body.strip_prefix(text.as_bytes())?.strip_prefix(&[0])
}

/// Returns whether the body of a Parse has the text and the types of an earlier one without a name.
fn repeats(body: &[u8], first: &Parse) -> bool {
    let Some(mut types) = after_text(body, "").and_then(|rest| after_text(rest, &first.query))
    else {
        return false;
    };
    types.try_get_u16().is_ok_and(|count| usize::from(count) == first.type_oids.len())
        && first.type_oids.iter().flat_map(|oid| oid.to_be_bytes()).eq(types.iter().copied())
}
