//! Reads, changes and delays the messages of rounds on the simulated network.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::VnodeId;
use model::wire::{Reader, Write};
use serde_json::Value;

use crate::wire::Interceptor;

/// Returns the head of a message between data nodes; null for other services.
pub(super) fn head_of(service: &str, message: &[u8]) -> Value {
    match service {
        "rows" => serde_json::from_slice(Reader::new(message).bytes().unwrap()).unwrap(),
        _ => Value::Null,
    }
}

/// Encodes such a message without a payload.
pub(super) fn message_of(head: &Value) -> Bytes {
    let mut out = Vec::new();
    out.put_bytes(head.to_string().as_bytes());
    out.into()
}

/// Returns the vnode that a request probes.
pub(super) fn probed(head: &Value) -> Option<VnodeId> {
    head["Log"]["Probe"]["vnode"].as_u64().map(VnodeId)
}

/// Delays the requests with some heads.
pub(super) fn delay(
    time: Duration,
    is_meant: impl Fn(&Value) -> bool + Send + Sync + 'static,
) -> Interceptor {
    Arc::new(move |_, services, service, request| {
        let is_meant = is_meant(&head_of(service, &request));
        Box::pin(async move {
            if is_meant {
                tokio::time::sleep(time).await;
            }
            services.call(service, request).await
        })
    })
}
