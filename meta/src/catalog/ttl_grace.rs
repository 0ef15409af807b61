//! The day after a TTL was shortened, or after expired rows were restored. Queries follow the new TTL at once, but
//! buckets expire by the old one, so that a longer TTL brings their rows back.
//!
//! The node that asks for a bucket's expiry honours it. Apply does not, because a full disk overrides it.

use model::time::{DAY_NS, Span};
use serde::{Deserialize, Serialize};

use super::{Bucket, Database};

/// How long expired rows can be brought back.
const GRACE_NS: i64 = DAY_NS;

/// A TTL that still protects buckets.
// FORMAT: docs/formats/meta.md, v1
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TtlGrace {
    /// Buckets within this TTL stay as they are.
    pub ttl: Span,
    /// When that ends, nanoseconds since the epoch.
    pub until: i64,
}

impl TtlGrace {
    /// Returns when the TTL was shortened, or the rows were restored.
    pub fn began_ns(&self) -> i64 {
        self.until.saturating_sub(GRACE_NS)
    }
}

impl Database {
    /// Returns a grace period that starts at `now`, for the rows within `ttl` and all that are still recoverable.
    pub fn grace_for(&self, ttl: Span, now: i64) -> TtlGrace {
        TtlGrace { ttl: ttl.max(self.recoverable_ttl(now)), until: now.saturating_add(GRACE_NS) }
    }

    /// Returns the longest TTL whose rows are still stored at `now`.
    pub fn recoverable_ttl(&self, now: i64) -> Span {
        let grace = self.ttl_grace.filter(|grace| now < grace.until);
        grace.map_or(self.options.ttl, |grace| grace.ttl.max(self.options.ttl))
    }

    /// Returns whether a bucket is within that TTL. `MAX_SIZE` has no grace period.
    pub fn is_recoverable(&self, bucket: &Bucket, now: i64) -> bool {
        match self.recoverable_ttl(now) {
            _ if self.is_expired_by_size(bucket) => false,
            Span::Infinite => true,
            Span::Ns(ttl) => bucket.times.max >= now.saturating_sub(ttl),
        }
    }
}
