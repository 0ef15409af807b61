//! The route that takes the changes of another server's subscription.

use axum::response::Response;

use crate::call::AuthenticatedRequest;
use crate::failure::Failure;
use crate::form::json_response;

/// Serves `/api/v1/changes`. The answer is the sender's position here.
pub(crate) async fn receive(call: AuthenticatedRequest) -> Result<Response, Failure> {
    Ok(json_response(&query::receive_changes(&call.session, &call.body).await?))
}
