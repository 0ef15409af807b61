//! The holders and the waiters of row locks, as the keeper has them. It reads no clock and sends
//! nothing.
//!
//! A request takes its spans one after another, and keeps the earlier ones while it waits, as a scan
//! of PostgreSQL does. So a stream of small requests cannot starve a large one.
//!
//! Invariant: a key is granted only while no other owner holds it in a conflicting mode. Beyond the
//! budget, the granted keys of a space are kept as one range, so a lock widens and never vanishes.
// FORMAT: docs/formats/rpc.md, v1

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use model::series_key::hash_bytes;
use model::{NodeId, TenantId};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::coordination::lock_table::LockOwner;
use crate::coordination::stamp::Stamp;

/// The most keys that a transaction holds one by one.
pub const EXACT_KEYS_MAX: usize = 1 << 16;
/// Once the keeper has so many keys, a transaction holds only `EXACT_KEYS_MIN` one by one.
const KEPT_KEYS_MAX: usize = 1 << 18;
const EXACT_KEYS_MIN: usize = 1_000;
/// The bytes of a key that name its space.
const SPACE_BYTES: usize = 8;
/// A position keeps the order of so many bytes of a long key. The others are its hash.
const ORDERED_BYTES: usize = 10;

/// PostgreSQL's modes of row locks, from the weakest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RowLockMode {
    /// The row stays, with its keys.
    KeyShare,
    /// The row stays as it is.
    Share,
    /// The owner may change all but its keys.
    NoKeyUpdate,
    /// The owner may change or delete it.
    Update,
}

/// A key or a range of keys, within the rows or one index of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RowSpan {
    space: u64,
    first: u128,
    last: u128,
}

/// Rows that a session wants to lock together.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RowRequest {
    /// The session's tenant.
    pub tenant: TenantId,
    /// The session.
    pub owner: LockOwner,
    /// How they are locked.
    pub mode: RowLockMode,
    /// In the order in which they are taken.
    pub spans: Vec<RowSpan>,
    /// How many keys its transaction holds with these.
    pub keys_count: usize,
}

/// What has become of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RowOutcome {
    /// It holds just its spans.
    Granted,
    /// It holds ranges around them.
    Widened,
    /// An earlier, widened lock of its transaction has grown by them.
    Merged,
    /// Another session is in the way.
    Waiting,
    /// That session waits for this one, so the request is withdrawn.
    Deadlock,
}

/// The row locks of a cluster, each under the stamp of its request.
#[derive(Debug, Default)]
pub(super) struct RowQueues {
    entries: BTreeMap<Stamp, Entry>,
    /// The space, the position and the holder of each single key.
    keys: BTreeSet<(u64, u128, Stamp)>,
    /// By space and holder.
    ranges: BTreeMap<(u64, Stamp), RowSpan>,
    /// In the order of their arrival.
    waiting: Vec<Stamp>,
    /// When the locks of each other node end.
    leases: HashMap<NodeId, Instant>,
}

#[derive(Debug)]
struct Entry {
    tenant: TenantId,
    owner: LockOwner,
    mode: RowLockMode,
    is_wide: bool,
    keys: Vec<(u64, u128)>,
    /// The spaces in which it holds a range.
    spaces: Vec<u64>,
    /// It waits for the start of the first one.
    pending: VecDeque<RowSpan>,
    /// Whether this wait was searched for a deadlock.
    is_searched: bool,
}

impl RowLockMode {
    fn conflicts_with(self, other: Self) -> bool {
        match self.max(other) {
            Self::Update => true,
            Self::NoKeyUpdate => self.min(other) != Self::KeyShare,
            Self::Share | Self::KeyShare => false,
        }
    }
}

impl RowSpan {
    /// Returns the span of one key, which begins with its table and its space.
    pub fn of_key(key: &[u8]) -> Self {
        let (prefix, rest) = key.split_at(SPACE_BYTES.min(key.len()));
        let (mut space, mut position) = ([0; SPACE_BYTES], [0; size_of::<u128>()]);
        space[..prefix.len()].copy_from_slice(prefix);
        if rest.len() <= position.len() {
            position[..rest.len()].copy_from_slice(rest);
        } else {
            position = u128::from(hash_bytes(rest)).to_be_bytes();
            position[..ORDERED_BYTES].copy_from_slice(&rest[..ORDERED_BYTES]);
        }
        let position = u128::from_be_bytes(position);
        Self { space: u64::from_be_bytes(space), first: position, last: position }
    }

    /// Returns the least span that includes this one and another of its space.
    #[must_use]
    pub fn hull(self, other: Self) -> Self {
        debug_assert_eq!(self.space, other.space);
        Self { first: self.first.min(other.first), last: self.last.max(other.last), ..self }
    }
}

impl RowQueues {
    /// Adds a request and grants what is free. A repetition changes nothing.
    pub(super) fn request(&mut self, id: Stamp, request: &RowRequest) {
        if self.entries.contains_key(&id) {
            return;
        }
        let RowRequest { tenant, owner, mode, ref spans, keys_count } = *request;
        let is_full = self.keys.len() >= KEPT_KEYS_MAX;
        let is_wide = keys_count > if is_full { EXACT_KEYS_MIN } else { EXACT_KEYS_MAX };
        let (keys, spaces, pending) = (Vec::new(), Vec::new(), spans.iter().copied().collect());
        let entry =
            Entry { tenant, owner, mode, is_wide, keys, spaces, pending, is_searched: false };
        self.entries.insert(id, entry);
        if !self.advance(id) {
            self.waiting.push(id);
        }
    }

    /// Returns the state of a request, unless it is released. A widened one joins the lock `into`.
    pub(super) fn outcome(&mut self, id: Stamp, into: Option<Stamp>) -> Option<RowOutcome> {
        let entry = self.entries.get(&id)?;
        Some(match into.filter(|into| self.entries.contains_key(into)) {
            _ if !entry.pending.is_empty() => RowOutcome::Waiting,
            _ if !entry.is_wide => RowOutcome::Granted,
            None => RowOutcome::Widened,
            Some(into) => {
                for space in self.entries.remove(&id)?.spaces {
                    let span = self.ranges.remove(&(space, id))?;
                    self.hold(into, span);
                }
                RowOutcome::Merged
            }
        })
    }

    pub(super) fn has(&self, id: Stamp) -> bool {
        self.entries.contains_key(&id)
    }

    /// Ends locks and requests, and serves the waiters. Returns whether it knew any of them.
    pub(super) fn release(&mut self, ids: &[Stamp]) -> bool {
        let count = self.entries.len();
        for id in ids {
            let Some(entry) = self.entries.remove(id) else { continue };
            for (space, position) in entry.keys {
                self.keys.remove(&(space, position, *id));
            }
            for space in entry.spaces {
                self.ranges.remove(&(space, *id));
            }
        }
        if self.entries.len() == count {
            return false;
        }
        let mut waiting = std::mem::take(&mut self.waiting);
        waiting.retain(|id| self.has(*id) && !self.advance(*id));
        self.waiting = waiting;
        true
    }

    /// Returns the locks that a node has requested before a stamp, and no longer has.
    pub(super) fn forgotten(
        &self,
        node: NodeId,
        before: Stamp,
        live: &BTreeSet<Stamp>,
    ) -> Vec<Stamp> {
        let own = self.entries.range(..before).filter(|(_, entry)| entry.owner.node == node);
        own.map(|(id, _)| *id).filter(|id| !live.contains(id)).collect()
    }

    pub(super) fn renew(&mut self, node: NodeId, until: Instant) {
        self.leases.insert(node, until);
    }

    /// Releases the locks of nodes whose lease is over. Returns whether they had any.
    pub(super) fn expire(&mut self, now: Instant) -> bool {
        let silent: Vec<_> = self.leases.extract_if(|_, until| *until <= now).collect();
        let of_node = |(node, _)| self.forgotten(node, Stamp::MAX, &BTreeSet::new());
        let ids: Vec<Stamp> = silent.into_iter().flat_map(of_node).collect();
        self.release(&ids)
    }

    /// Returns true once for each wait. So the victim of a deadlock is the session that closes it.
    pub(super) fn begin_search(&mut self, id: Stamp) -> bool {
        let entry = self.entries.get_mut(&id);
        entry.is_some_and(|entry| !std::mem::replace(&mut entry.is_searched, true))
    }

    /// Returns the sessions that hold the row which one waits for.
    pub(super) fn blockers(&self, owner: LockOwner) -> Vec<LockOwner> {
        let mut blockers = Vec::new();
        for entry in self.waiting.iter().map(|id| &self.entries[id]) {
            if let Some(next) = entry.pending.front().filter(|_| entry.owner == owner) {
                let key = RowSpan { last: next.first, ..*next };
                let holders = self.keys_against(entry, key).chain(self.ranges_against(entry, key));
                blockers.extend(holders.map(|(_, holder)| holder));
            }
        }
        blockers
    }

    /// Returns the sessions of a tenant that wait for a row.
    pub(super) fn waiters(&self, tenant: TenantId) -> impl Iterator<Item = LockOwner> {
        let entries = self.waiting.iter().map(|id| &self.entries[id]);
        entries.filter(move |entry| entry.tenant == tenant).map(|entry| entry.owner)
    }

    /// Grants a request all up to its first conflict. Returns whether that was all of it.
    fn advance(&mut self, id: Stamp) -> bool {
        while let Some(&span) = self.entries[&id].pending.front() {
            let entry = &self.entries[&id];
            let conflicts =
                self.keys_against(entry, span).take(1).chain(self.ranges_against(entry, span));
            let conflict = conflicts.map(|(position, _)| position).min();
            if conflict == Some(span.first) {
                return false;
            }
            self.hold(id, RowSpan { last: conflict.map_or(span.last, |first| first - 1), ..span });
            let entry = self.entry_mut(id);
            entry.is_searched = false;
            entry.pending.pop_front();
            if let Some(first) = conflict {
                entry.pending.push_front(RowSpan { first, ..span });
            }
        }
        self.entry_mut(id).pending.shrink_to_fit();
        true
    }

    fn hold(&mut self, id: Stamp, span: RowSpan) {
        if span.first == span.last && !self.entries[&id].is_wide {
            self.keys.insert((span.space, span.first, id));
            self.entry_mut(id).keys.push((span.space, span.first));
        } else if let Some(range) = self.ranges.get_mut(&(span.space, id)) {
            *range = range.hull(span);
        } else {
            self.ranges.insert((span.space, id), span);
            self.entry_mut(id).spaces.push(span.space);
        }
    }

    fn entry_mut(&mut self, id: Stamp) -> &mut Entry {
        self.entries.get_mut(&id).expect("the caller has found the entry")
    }

    /// Returns the owner of a lock, if its mode is in the way of a request.
    fn opponent(&self, request: &Entry, held: Stamp) -> Option<LockOwner> {
        let held = &self.entries[&held];
        (held.owner != request.owner && held.mode.conflicts_with(request.mode))
            .then_some(held.owner)
    }

    /// Returns the positions of the conflicting keys within a span, in order, with their holders.
    fn keys_against(
        &self,
        request: &Entry,
        span: RowSpan,
    ) -> impl Iterator<Item = (u128, LockOwner)> {
        let RowSpan { space, first, last } = span;
        let held = self.keys.range((space, first, Stamp::default())..=(space, last, Stamp::MAX));
        held.filter_map(move |(_, position, id)| Some((*position, self.opponent(request, *id)?)))
    }

    /// Returns where each conflicting range begins within a span, with its holder.
    fn ranges_against(
        &self,
        request: &Entry,
        span: RowSpan,
    ) -> impl Iterator<Item = (u128, LockOwner)> {
        let RowSpan { space, first, last } = span;
        let held = self.ranges.range((space, Stamp::default())..=(space, Stamp::MAX));
        held.filter(move |(_, range)| range.first <= last && first <= range.last).filter_map(
            move |((_, id), range)| Some((range.first.max(first), self.opponent(request, *id)?)),
        )
    }
}
