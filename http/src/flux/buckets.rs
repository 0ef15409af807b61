//! `/api/v2/buckets` and `/api/v2/orgs`. An organization is a tenant, and a request sees only its own.

use std::sync::Arc;

use axum::extract::Path;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use model::sqlstate::UNDEFINED_OBJECT;
use model::time::SECOND_NS;
use query::Session;
use query::flux::{Bucket, buckets, organizations};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{json_body, url_parameters};
use crate::call::AuthenticatedRequest;
use crate::failure::Failure;
use crate::form::json_response;

const PATH: &str = "/api/v2/buckets";
/// The length of a page without `limit`, as in InfluxDB.
const PAGE_BUCKETS: usize = 20;

#[derive(Deserialize)]
struct Listing {
    name: Option<String>,
    id: Option<String>,
    /// The last ID of the page before.
    after: Option<String>,
    offset: Option<usize>,
    limit: Option<usize>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Definition {
    name: Option<String>,
    #[serde(rename = "orgID")]
    organization_id: Option<String>,
    retention_rules: Option<Vec<RetentionRule>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RetentionRule {
    every_seconds: i64,
}

pub(crate) async fn list(uri: Uri, call: AuthenticatedRequest) -> Result<Response, Failure> {
    let Listing { name, id, after, offset, limit } = url_parameters(&uri)?;
    call.shared.database.meta().refresh().await;
    let mut found = match name.filter(|name| !name.is_empty()) {
        None => buckets::list(&call.session)?,
        Some(name) => match buckets::named(&call.session, &name).await {
            Err(error) if error.sqlstate == UNDEFINED_OBJECT => Vec::new(),
            bucket => vec![Bucket { name, ..bucket? }],
        },
    };
    found
        .retain(|one| id.as_ref().is_none_or(|id| *id == one.id) && Some(&one.id) > after.as_ref());
    found.sort_by(|one, other| one.id.cmp(&other.id));
    let limit = limit.unwrap_or(PAGE_BUCKETS);
    let page: Vec<_> = found.iter().skip(offset.unwrap_or(0)).take(limit).collect();
    let mut links = json!({ "self": PATH });
    if let Some(last) = page.last().filter(|last| Some(**last) != found.last()) {
        let (after, organization) = (&last.id, &last.organization_id);
        links["next"] = format!("{PATH}?after={after}&limit={limit}&orgID={organization}").into();
    }
    let page: Vec<_> = page.into_iter().map(described).collect();
    Ok(json_response(&json!({ "links": links, "buckets": page })))
}

pub(crate) async fn create(call: AuthenticatedRequest) -> Result<Response, Failure> {
    let definition: Definition = json_body(&call)?;
    let retention_ns = definition.retention_ns()?.unwrap_or(0);
    let name = definition.name.ok_or_else(|| Failure::bad_request("a bucket needs a name"))?;
    let session = session_in(&call, definition.organization_id.as_deref())?;
    let bucket = buckets::create(&session, &name, retention_ns).await?;
    Ok((StatusCode::CREATED, json_response(&described(&bucket))).into_response())
}

/// Returns a session in the organization that a body names, unless the URL has named a tenant.
fn session_in(
    call: &AuthenticatedRequest,
    organization: Option<&str>,
) -> Result<Arc<Session>, Failure> {
    let (runtime, user) = (&call.shared.database, call.session.user_name());
    let organization = organization.filter(|_| call.parameters.tenant.is_none());
    Ok(match organization.and_then(|id| organizations::tenant_of(&runtime.catalog(), user, id)) {
        Some(tenant) => Arc::new(Session::of_request(runtime, user, &tenant)?),
        None => Arc::clone(&call.session),
    })
}

pub(crate) async fn show(
    Path(id): Path<String>,
    call: AuthenticatedRequest,
) -> Result<Response, Failure> {
    Ok(json_response(&described(&buckets::with_id(&call.session, &id).await?)))
}

pub(crate) async fn update(
    Path(id): Path<String>,
    call: AuthenticatedRequest,
) -> Result<Response, Failure> {
    let definition: Definition = json_body(&call)?;
    let bucket = buckets::with_id(&call.session, &id).await?;
    let long_name = format!("{}/{}", bucket.name, bucket.retention_policy);
    if definition.name.as_ref().is_some_and(|name| *name != bucket.name && *name != long_name) {
        return Err(query::Error::unsupported("renaming a bucket").into());
    }
    if let Some(retention_ns) = definition.retention_ns()? {
        buckets::retain(&call.session, &bucket, retention_ns).await?;
    }
    show(Path(id), call).await
}

pub(crate) async fn remove(
    Path(id): Path<String>,
    call: AuthenticatedRequest,
) -> Result<StatusCode, Failure> {
    buckets::remove(&call.session, &buckets::with_id(&call.session, &id).await?).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn organizations(call: AuthenticatedRequest) -> Response {
    let (id, name) = (buckets::organization_id(&call.session), call.session.tenant_name());
    let tenant = json!({ "id": id, "name": name, "status": "active" });
    json_response(&json!({ "links": { "self": "/api/v2/orgs" }, "orgs": [tenant] }))
}

impl Definition {
    fn retention_ns(&self) -> Result<Option<i64>, Failure> {
        match self.retention_rules.as_deref().unwrap_or_default() {
            [] => Ok(None),
            [rule] => match rule.every_seconds.checked_mul(SECOND_NS) {
                Some(retention_ns @ 0..) => Ok(Some(retention_ns)),
                _ => Err(Failure::bad_request("everySeconds is out of range; 0 means for ever")),
            },
            _ => Err(Failure::bad_request("a bucket has at most one retention rule")),
        }
    }
}

fn described(bucket: &Bucket) -> Value {
    json!({
        "id": bucket.id,
        "orgID": bucket.organization_id,
        "type": "user",
        "name": bucket.name,
        "rp": bucket.retention_policy,
        "retentionRules": [{ "type": "expire", "everySeconds": bucket.retention_ns / SECOND_NS }],
        "labels": [],
        "links": { "self": format!("{PATH}/{}", bucket.id) },
    })
}
