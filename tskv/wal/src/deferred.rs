//! Entries that are acknowledged before they are written, so that many share one fsync.
//!
//! Invariant: they are written with the next batch, before its other records. So a crash loses only
//! the end of the log, and nothing durable depends on a lost entry.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use crate::{Request, VnodeLog, Wal, Writer};

/// Deferred records are written once they have so many bytes.
const DEFERRED_BYTES_MAX: usize = 256 << 10;

/// Says of an entry's payload whether a crash may lose it.
#[derive(Clone)]
pub(crate) struct DeferralRule(Arc<dyn Fn(&Bytes) -> bool + Send + Sync>);

/// Requests that are completed and not yet written.
#[derive(Default)]
pub(crate) struct DeferredRecords {
    requests: Vec<Request>,
    bytes: usize,
    since: Option<Instant>,
}

impl VnodeLog {
    /// Lets the entries that `may_be_lost` accepts be acknowledged before they are durable.
    #[must_use]
    pub fn deferring(self, may_be_lost: impl Fn(&Bytes) -> bool + Send + Sync + 'static) -> Self {
        Self { deferral: Some(DeferralRule(Arc::new(may_be_lost))), ..self }
    }
}

impl Wal {
    /// Returns whether an entry has been deferred for so long. False while a batch is being written.
    pub fn has_deferred_for(&self, age: Duration) -> bool {
        let since = self.writer.try_lock().and_then(|writer| writer.deferred.since);
        since.is_some_and(|since| since.elapsed() >= age)
    }

    /// Makes the deferred entries durable. A failure stops the log. Blocks on the disk.
    pub fn write_deferred(&self) {
        self.writer.lock().write_deferred();
    }
}

impl Writer {
    pub(crate) fn write_deferred(&mut self) {
        let requests = self.deferred.take();
        if !requests.is_empty() {
            self.perform(requests);
        }
    }
}

impl DeferralRule {
    pub(crate) fn allows(&self, entries: &[(u64, Bytes)]) -> bool {
        entries.iter().all(|(_, payload)| (self.0)(payload))
    }
}

impl std::fmt::Debug for DeferralRule {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("DeferralRule")
    }
}

impl DeferredRecords {
    pub(crate) fn has_room_for(&self, requests: &[Request]) -> bool {
        requests.iter().all(|request| request.may_defer)
            && self.bytes + requests.iter().map(Request::size).sum::<usize>() <= DEFERRED_BYTES_MAX
    }

    /// Completes requests, and keeps their records.
    pub(crate) fn accept(&mut self, requests: Vec<Request>) {
        self.since.get_or_insert_with(Instant::now);
        for request in requests {
            self.bytes += request.size();
            let Request { records, done, .. } = request;
            self.requests.push(Request { records, done: Box::new(drop), may_defer: false });
            done(Ok(()));
        }
    }

    pub(crate) fn take(&mut self) -> Vec<Request> {
        std::mem::take(self).requests
    }
}
