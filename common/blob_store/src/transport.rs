//! Sends the HTTP requests of a store, and repeats them while the store is busy or away.
//!
//! object_store's own retries cannot tell a wrong address from an outage. They stay short, and
//! this layer below them waits for minutes, but only for a store that has shown that it exists.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use model::Backoff;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};
use tokio::time::{Instant, sleep};

use crate::keys::listing_with_placeholders;

const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// Short enough for the lease of a store to be renewed before it counts as abandoned.
const PAUSE_MAX: Duration = Duration::from_secs(4);
/// The errors of S3 that pass, although their status says that the request is at fault.
const PASSING_CODES: [&str; 2] =
    ["<Code>RequestTimeout</Code>", "<Code>ConditionalRequestConflict</Code>"];
/// What marks a request for a listing: in S3 and Google Cloud Storage, and in Azure.
const LISTING_PARAMETERS: [&str; 2] = ["list-type=2", "comp=list"];

/// Makes the HTTP clients of one store.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Connector {
    /// How long a request is repeated.
    pub(crate) retry_time: Duration,
}

#[derive(Debug)]
struct Transport {
    options: ClientOptions,
    /// Made at the first request, because that reads all the system's certificates. Most are never needed.
    client: OnceLock<Result<HttpClient, String>>,
    retry_time: Duration,
    has_answered: AtomicBool,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let (options, client) = (options.clone(), OnceLock::new());
        let has_answered = AtomicBool::new(false);
        Ok(HttpClient::new(Transport {
            options,
            client,
            retry_time: self.retry_time,
            has_answered,
        }))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // The client of GCS sends an empty token with writes that are not signed.
        if request.headers().get("authorization").is_some_and(|value| value == "Bearer ") {
            request.headers_mut().remove("authorization");
        }
        let mut parameters = request.uri().query().unwrap_or_default().split('&');
        let is_listing = parameters.any(|one| LISTING_PARAMETERS.contains(&one));
        let client = self.client()?;
        let (start, mut backoff) = (Instant::now(), Backoff::new(FIRST_PAUSE, PAUSE_MAX));
        loop {
            let (outcome, asks_again) = match client.execute(request.clone()).await {
                Ok(response) if matches!(response.status().as_u16(), 400 | 409) => {
                    read_refusal(response).await
                }
                Ok(response) if is_listing && response.status().is_success() => {
                    (read_listing(response).await, false)
                }
                outcome => (outcome, false),
            };
            if !(self.is_transient(&outcome) || asks_again) || start.elapsed() >= self.retry_time {
                return outcome;
            }
            drop(outcome);
            sleep(backoff.next_pause()).await;
        }
    }
}

/// Returns a listing whose keys object_store accepts.
async fn read_listing(response: HttpResponse) -> Result<HttpResponse, HttpError> {
    let (head, body) = response.into_parts();
    let body = body.bytes().await?;
    let body =
        str::from_utf8(&body).map_or(body.clone(), |xml| listing_with_placeholders(xml).into());
    Ok(HttpResponse::from_parts(head, body.into()))
}

/// Returns a refusal again, and whether its code asks for the same request once more.
async fn read_refusal(response: HttpResponse) -> (Result<HttpResponse, HttpError>, bool) {
    let (head, body) = response.into_parts();
    let body = body.bytes().await;
    let asks_again = body.as_ref().is_ok_and(|body| {
        let text = String::from_utf8_lossy(body);
        PASSING_CODES.iter().any(|code| text.contains(code))
    });
    (body.map(|body| HttpResponse::from_parts(head, body.into())), asks_again)
}

impl Transport {
    fn client(&self) -> Result<&HttpClient, HttpError> {
        let connect = || {
            ReqwestConnector::default().connect(&self.options).map_err(|error| error.to_string())
        };
        let failure = |reason: &String| {
            HttpError::new(HttpErrorKind::Unknown, std::io::Error::other(reason.clone()))
        };
        self.client.get_or_init(connect).as_ref().map_err(failure)
    }

    fn is_transient(&self, outcome: &Result<HttpResponse, HttpError>) -> bool {
        let may_pass = match outcome.as_ref().map(|response| response.status().as_u16()) {
            Ok(429 | 503) => return true,
            Ok(408 | 500 | 502 | 504) => true,
            Ok(_) => {
                self.has_answered.store(true, Ordering::Relaxed);
                false
            }
            Err(error) => !matches!(error.kind(), HttpErrorKind::Decode | HttpErrorKind::Unknown),
        };
        may_pass && self.has_answered.load(Ordering::Relaxed)
    }
}
