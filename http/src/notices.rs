//! A session's notices as headers of the answer, for routes whose body has no field for them.
//!
//! InfluxQL in JSON and the API for PromQL take theirs out of the session before, and write them into the body.

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use query::{Notice, Session};

const WARNING: HeaderName = HeaderName::from_static("cnosdb-warning");
const NOTICE: HeaderName = HeaderName::from_static("cnosdb-notice");
/// The most bytes of these headers together. Proxies refuse answers whose headers exceed 4 KiB.
const HEADERS_BYTES_MAX: usize = 2_560;
/// A longer value is cut.
const VALUE_BYTES_MAX: usize = 800;

/// Takes the notices of a session, each once, the warnings first.
pub(crate) fn take(session: &Session) -> Vec<Notice> {
    let mut distinct: Vec<Notice> = Vec::new();
    for notice in session.take_notices() {
        if !distinct.contains(&notice) {
            distinct.push(notice);
        }
    }
    distinct.sort_by_key(|notice| !notice.is_warning());
    distinct
}

/// Moves the notices of a session into headers, as many as fit.
pub(crate) fn add_headers(session: &Session, headers: &mut HeaderMap) {
    let mut room = HEADERS_BYTES_MAX;
    for notice in take(session) {
        let (name, value) = (if notice.is_warning() { WARNING } else { NOTICE }, value_of(&notice));
        let Some(left) = room.checked_sub(name.as_str().len() + value.len()) else { break };
        room = left;
        headers.append(name, value);
    }
}

/// Returns the SQLSTATE and the message. `%` and all but printable ASCII are percent-encoded.
fn value_of(notice: &Notice) -> HeaderValue {
    let mut text = format!("{} ", notice.sqlstate);
    for letter in notice.message.chars() {
        if text.len() >= VALUE_BYTES_MAX {
            text.push_str("...");
            break;
        }
        if matches!(letter, ' '..='~') && letter != '%' {
            text.push(letter);
        } else {
            let mut buffer = [0; 4];
            text.extend(letter.encode_utf8(&mut buffer).bytes().map(|byte| format!("%{byte:02X}")));
        }
    }
    HeaderValue::try_from(text).expect("the text is printable ASCII")
}
