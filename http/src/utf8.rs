//! Replaces the bytes of a write that are not UTF-8. Agents pass on what devices give them, and drop
//! a line with all its fields if it is refused.

use query::Notice;

use crate::body::Allowance;
use crate::call::AuthenticatedRequest;
use crate::failure::Failure;

/// Repairs the body of a write that is not strict, and warns. Returns the memory of the new body.
pub(crate) fn repair(call: &mut AuthenticatedRequest) -> Result<Option<Allowance>, Failure> {
    // UTF-16 is decoded or refused as a whole.
    let is_utf16 =
        matches!(call.body[..], [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, ..] | [_, 0, ..]);
    if is_utf16 || call.parameters.is_strict() {
        return Ok(None);
    }
    let Err(error) = str::from_utf8(&call.body) else { return Ok(None) };
    let line = 1 + memchr::memchr_iter(b'\n', &call.body[..error.valid_up_to()]).count();
    let mut memory = call.shared.bodies.allowance();
    call.body = tokio::task::block_in_place(|| {
        for chunk in call.body.utf8_chunks() {
            memory.add(chunk.valid().len() + char::REPLACEMENT_CHARACTER.len_utf8())?;
        }
        Ok::<_, Failure>(String::from_utf8_lossy(&call.body).into_owned().into())
    })?;
    let message = format!("bytes that are not UTF-8 were replaced by U+FFFD, first in line {line}");
    // Few agents show the headers of an answer.
    call.shared.utf8_warning.call_once(|| {
        let database = call.session.database_name();
        tracing::warn!(%database, "{message}; further such writes are not logged");
    });
    call.session.notice(Notice::warning(model::sqlstate::WARNING, message));
    Ok(Some(memory))
}
