//! Receipts: the outcomes of the latest requests, so that one whose answer was lost can be sent again.
//!
//! They are kept beside the catalog, like commit records, and no node caches them.
//! Invariant: a repetition is applied only if no receipt of its request can have been dropped.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};

use serde::{Deserialize, Serialize};

use crate::catalog::{Change, Entity, Key};
use crate::command::Reply;
use crate::error::{Error, Result};

const RECEIPTS_MAX: usize = 1_024;

/// Tells the attempts of one request from other requests.
// FORMAT: docs/formats/meta.md, v1
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Ticket {
    request: u64,
    /// A version that the catalog had before the first attempt.
    since: u64,
    /// Whether an earlier attempt may have been applied.
    pub(crate) is_repeated: bool,
}

impl Ticket {
    pub(crate) fn new(since: u64) -> Self {
        Self { request: RandomState::new().hash_one(since), since, is_repeated: false }
    }
}

// FORMAT: docs/formats/meta.md, v1
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Receipt {
    pub(crate) number: u64,
    request: u64,
    /// The version of the catalog that the request was applied to.
    version: u64,
    outcome: Result<Reply>,
}

impl Receipt {
    /// The first byte of its key.
    pub(crate) const KIND: u8 = 15;
}

/// The latest receipts, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Receipts(VecDeque<Receipt>);

impl Receipts {
    /// Takes the stored rows, in the order of their keys.
    pub(crate) fn load(&mut self, receipt: Receipt) {
        self.0.push_back(receipt);
    }

    /// Returns the answer to a request that must not be applied.
    pub(crate) fn answer(&self, ticket: Ticket) -> Option<Result<Reply>> {
        if let Some(receipt) = self.0.iter().find(|receipt| receipt.request == ticket.request) {
            return Some(receipt.outcome.clone());
        }
        let oldest = self.0.front()?;
        (ticket.is_repeated && oldest.number > 0 && oldest.version >= ticket.since)
            .then(|| Err(Error::Unknown("the catalog has changed too often since".to_owned())))
    }

    /// Keeps an outcome. Returns the changes of the stored rows.
    pub(crate) fn add(
        &mut self,
        ticket: Ticket,
        version: u64,
        outcome: Result<Reply>,
    ) -> Vec<Change> {
        let number = self.0.back().map_or(0, |newest| newest.number + 1);
        let receipt = Receipt { number, request: ticket.request, version, outcome };
        self.0.push_back(receipt.clone());
        let dropped = self.0.drain(..self.0.len().saturating_sub(RECEIPTS_MAX));
        let dropped = dropped.map(|oldest| Change::Delete(Key::Receipt(oldest.number)));
        dropped.chain([Change::Put(Box::new(Entity::Receipt(receipt)))]).collect()
    }
}
