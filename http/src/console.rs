//! Serves the files of the web console. They hold no data, so they need no login.
//!
//! Invariant: every address here is relative, so that the console works under any path of a proxy.

use std::path::PathBuf;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::header::{
    ACCEPT, ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY,
    CONTENT_TYPE, ETAG, IF_NONE_MATCH, REFERRER_POLICY, VARY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Redirect, Response};
use bytes::Bytes;
use crc::{CRC_64_XZ, Crc};

use crate::call::Shared;
use crate::form::weighted;
use crate::login::LoginSecrets;
use crate::ping;

/// The content types of the files beside the page, by their endings.
const CONTENT_TYPES: [(&str, &str); 4] = [
    (".js", "text/javascript; charset=utf-8"),
    (".css", "text/css; charset=utf-8"),
    (".svg", "image/svg+xml"),
    (".txt", "text/plain; charset=utf-8"),
];
/// The build stores each of them compressed too, with these endings. The smallest is first.
const CODINGS: [(&str, &str); 2] = [("br", ".br"), ("gzip", ".gz")];
/// Stands in the page where the nonce belongs.
const NONCE_MARK: &str = "%NONCE%";
static CHECKSUM: Crc<u64> = Crc::<u64>::new(&CRC_64_XZ);

const NOT_BUILT: &str =
    "This server was built without its web console, because the build could not run npm.

Install Node.js 26 or newer with npm, and build the server again.
Everything else works without the console. docs/show/console.md in the manual says more.
";

/// Where the files of the console come from.
#[derive(Clone, Debug)]
pub enum ConsoleFiles {
    /// The console is not served.
    Off,
    /// Names and contents that are part of the binary; none if it was built without npm.
    Embedded(&'static [(&'static str, &'static [u8])]),
    /// A directory that is read for each request.
    Directory(PathBuf),
}

/// The settings of the console and of its logins.
#[derive(Clone)]
pub struct ConsoleConfig {
    /// What is served.
    pub files: ConsoleFiles,
    /// What the keys of login tokens are derived from. A single node has none, and uses a random key.
    pub secrets: Option<LoginSecrets>,
    /// The PostgreSQL port, which the console names in the settings for clients.
    pub pg_port: u16,
}

impl ConsoleFiles {
    async fn read(&self, name: &str) -> Option<Bytes> {
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '.' | '-');
        match self {
            Self::Embedded(files) => files
                .iter()
                .find(|(own, _)| *own == name)
                .map(|(_, bytes)| Bytes::from_static(bytes)),
            Self::Directory(directory) if name.chars().all(is_plain) => {
                tokio::fs::read(directory.join(name)).await.ok().map(Bytes::from)
            }
            Self::Directory(_) | Self::Off => None,
        }
    }
}

/// Sends a browser to the console, and tells other clients what this port is.
pub(crate) async fn root(State(shared): State<Arc<Shared>>, headers: HeaderMap) -> Response {
    let is_browser = weighted(&headers, ACCEPT).iter().any(|(range, _)| range == "text/html");
    if is_browser && !matches!(shared.console.files, ConsoleFiles::Off) {
        return add_slash().await.into_response();
    }
    ping::INDEX.into_response()
}

pub(crate) async fn add_slash() -> Redirect {
    Redirect::temporary("console/")
}

/// Serves the page, with a new nonce for the styles that the editor adds.
pub(crate) async fn page(State(shared): State<Arc<Shared>>) -> Response {
    let files = &shared.console.files;
    let Some(page) = files.read("index.html").await else {
        return match files {
            ConsoleFiles::Off => {
                (StatusCode::NOT_FOUND, "The console is off: see the setting http.console.\n")
            }
            ConsoleFiles::Embedded(_) => (StatusCode::NOT_IMPLEMENTED, NOT_BUILT),
            ConsoleFiles::Directory(_) => {
                (StatusCode::NOT_FOUND, "The directory in http.console has no index.html.\n")
            }
        }
        .into_response();
    };
    let nonce = format!("{:032x}", rand::random::<u128>());
    let policy = format!(
        "default-src 'none'; script-src 'self'; style-src 'self' 'nonce-{nonce}'; connect-src 'self'; \
         img-src 'self' data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
         require-trusted-types-for 'script'"
    );
    let headers = [
        (CONTENT_TYPE, "text/html; charset=utf-8"),
        (CACHE_CONTROL, "no-store"),
        (CONTENT_SECURITY_POLICY, policy.as_str()),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "no-referrer"),
    ];
    (headers, String::from_utf8_lossy(&page).replace(NONCE_MARK, &nonce)).into_response()
}

/// Serves a script, a style sheet, an icon or the licences.
pub(crate) async fn asset(
    State(shared): State<Arc<Shared>>,
    Path(name): Path<String>,
    request: HeaderMap,
) -> Response {
    let content_type = CONTENT_TYPES.iter().find(|(ending, _)| name.ends_with(ending));
    let found = smallest(&shared.console.files, &name, &request).await;
    let (Some((_, content_type)), Some((bytes, coding))) = (content_type, found) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let tag = format!("\"{:016x}\"", CHECKSUM.checksum(&bytes));
    let headers = [
        (CONTENT_TYPE, *content_type),
        (CACHE_CONTROL, "no-cache"),
        (ETAG, tag.as_str()),
        (VARY, "accept-encoding"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    if request
        .get(IF_NONE_MATCH)
        .and_then(|tags| tags.to_str().ok())
        .is_some_and(|tags| tags.contains(&tag))
    {
        return (StatusCode::NOT_MODIFIED, headers).into_response();
    }
    let mut response = (headers, bytes).into_response();
    response
        .headers_mut()
        .extend(coding.map(|coding| (CONTENT_ENCODING, HeaderValue::from_static(coding))));
    response
}

/// Returns the smallest form of a file that the client accepts, and its coding.
async fn smallest(
    files: &ConsoleFiles,
    name: &str,
    request: &HeaderMap,
) -> Option<(Bytes, Option<&'static str>)> {
    let accepted = weighted(request, ACCEPT_ENCODING);
    for (coding, ending) in CODINGS {
        if accepted.iter().any(|(range, weight)| range == coding && *weight > 0)
            && let Some(bytes) = files.read(&format!("{name}{ending}")).await
        {
            return Some((bytes, Some(coding)));
        }
    }
    Some((files.read(name).await?, None))
}
