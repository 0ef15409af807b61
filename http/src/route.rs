//! The route that a request goes by, and the counting of what it moves: for `/metrics` by route, for
//! `usage_schema` by who asks besides.

use std::sync::{Arc, OnceLock};

use axum::body::{Body, HttpBody};
use axum::extract::{Request, State};
use axum::http::Uri;
use axum::middleware::Next;
use axum::response::Response;
use futures::StreamExt;
use query::{Admission, RouteUsage, Session};
use tokio::time::Instant;

use crate::failure::{Dialect, Failure};
use crate::metrics::Metrics;
use crate::notices;
use crate::prometheus::is_remote_write;

/// What a route is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Rows in.
    Write,
    /// Rows out.
    Query,
    /// To watch the server; it is nobody's usage.
    Watch,
}

/// Where requests go that go nowhere: whoever asks must not make numbers without end.
const OTHER: &str = "other";

/// The route of a request.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    pub(crate) path: &'static str,
    pub(crate) purpose: Purpose,
    /// The counters of who asks, once that is known, and what may be asked for.
    asking: Arc<OnceLock<Asking>>,
}

/// Who asks.
#[derive(Clone, Debug)]
struct Asking {
    usage: RouteUsage,
    admission: Admission,
    session: Arc<Session>,
}

impl Route {
    /// Counts a request of somebody who is known, and the bytes of its body as it came.
    ///
    /// # Errors
    /// 429 where the tenant has used up what it may ask for.
    pub(crate) async fn asked(&self, session: &Arc<Session>, bytes: usize) -> Result<(), Failure> {
        if self.purpose == Purpose::Watch {
            return Ok(());
        }
        let asking = self.asking.get_or_init(|| Asking {
            usage: session.route_usage(self.path),
            admission: session.admission(),
            session: Arc::clone(session),
        });
        let writes = self.purpose == Purpose::Write;
        asking.usage.asked(writes, bytes);
        Ok(asking.admission.request(writes, bytes).await?)
    }
}

/// What counting needs.
#[derive(Clone)]
pub(crate) struct Routes {
    pub(crate) known: Arc<[(&'static str, Purpose, Dialect)]>,
    pub(crate) metrics: Metrics,
}

/// Rewrites `/tenant/<name>` and `/db/<name>` before a path, for clients that can be given a URL but no parameter.
pub(crate) fn move_prefixes_to_query(uri: &mut Uri) {
    move_to_query(uri, "/tenant/");
    move_to_query(uri, "/db/");
}

fn move_to_query(uri: &mut Uri, prefix: &str) {
    let parameter = prefix.trim_matches('/');
    let Some((name, path)) = uri.path().strip_prefix(prefix).and_then(|rest| rest.split_once('/'))
    else {
        return;
    };
    // These signs are plain in a path and not in a query.
    let name = name.replace('&', "%26").replace('+', "%2B");
    if let Ok(rewritten) =
        format!("/{path}?{parameter}={name}&{}", uri.query().unwrap_or_default()).parse()
    {
        *uri = rewritten;
    }
}

/// Returns whether a path is that of a route, in which `{name}` stands for any text.
fn fits(route: &str, path: &str) -> bool {
    match route.split_once("{name}") {
        Some((before, after)) => path.starts_with(before) && path.ends_with(after),
        None => route == path,
    }
}

/// Counts a request and its answer, which gets the dialect of its route and the notices of its session.
pub(crate) async fn count(
    State(routes): State<Routes>,
    mut request: Request,
    next: Next,
) -> Response {
    let asked = request.uri().path();
    let known = routes.known.iter().find(|(path, ..)| fits(path, asked));
    let (path, purpose, dialect) = known.copied().unwrap_or((OTHER, Purpose::Watch, Dialect::Own));
    let is_remote = purpose == Purpose::Write && is_remote_write(request.headers());
    let dialect = if dialect == Dialect::Own && is_remote { Dialect::Prometheus } else { dialect };
    let route = Route { path, purpose, asking: Arc::default() };
    request.extensions_mut().insert(route.clone());
    let begun = Instant::now();
    let mut response = dialect.translate(next.run(request).await);
    routes.metrics.answered(path, response.status(), begun.elapsed());
    let Some(asking) = route.asking.get() else { return response };
    notices::add_headers(&asking.session, response.headers_mut());
    counted(response, asking.usage.clone(), asking.admission.clone())
}

/// Counts the bytes of an answer as they go.
fn counted(response: Response, usage: RouteUsage, admission: Admission) -> Response {
    let count = move |bytes: usize| {
        usage.answered(bytes);
        admission.answered(bytes);
    };
    if let Some(size) = response.body().size_hint().exact() {
        count(size as usize);
        return response;
    }
    response.map(|body| {
        Body::from_stream(body.into_data_stream().inspect(move |piece| {
            if let Ok(bytes) = piece {
                count(bytes.len());
            }
        }))
    })
}
