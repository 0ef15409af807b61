//! Notices a clone of this node, such as a copied virtual machine, whose catalog has the same bases.
//!
//! Each start takes an *epoch* in each store with bases: it writes an empty object with a random
//! name, and removes the others of its node. A process that finds an unknown epoch takes a new one.
//! So two processes of one node find each other within two rounds, and one alone only lists.
//!
//! Invariant: a process that has replaced an epoch removes no base before its owner could answer.

// FORMAT: docs/formats/cold.md, v1

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use cluster::Result;
use meta::{Command, OwnershipCommand};
use tokio::time::Instant;

use crate::ColdTier;
use crate::store::check_marker;

/// How long the owner of a replaced epoch has to answer, beyond two rounds.
const ANSWER_MARGIN: Duration = Duration::from_secs(5);

/// The epochs of this process, by store.
#[derive(Default)]
pub(crate) struct Epochs(BTreeMap<String, Epoch>);

#[derive(Default)]
struct Epoch {
    /// The object that this process has written last, or has tried to.
    own: String,
    /// The objects of the last listing; `None` before the first.
    listed: Option<BTreeSet<String>>,
    /// Until when the owner of a replaced epoch may answer.
    doubt_until: Option<Instant>,
    /// The last time at which another process has answered.
    clone_seen_at: Option<Instant>,
    /// Whether the catalog still has to learn of that.
    is_clone_unrecorded: bool,
}

impl Epochs {
    /// Renews the epoch in each store with bases, and gives up the others.
    pub(crate) async fn renew(&mut self, tier: &ColdTier) {
        let (catalog, stores) = (tier.meta.catalog(), &tier.bases.cache.stores);
        // A copied directory gets another identity if its original runs.
        if !stores.are_shared() || catalog.doubted_original() == Some(catalog.identity()) {
            return;
        }
        let used: BTreeMap<_, _> =
            catalog.newest_bases().map(|base| (&base.store, &base.prefix)).collect();
        let unused: Vec<_> = self.0.extract_if(.., |store, _| !used.contains_key(store)).collect();
        for (store, epoch) in unused {
            if !epoch.own.is_empty()
                && let Err(error) = stores.remove(&store, &epoch.own).await
            {
                tracing::debug!(store, ?error, "an unused epoch stays");
            }
        }
        for (store, prefix) in used {
            let epoch = self.0.entry(store.clone()).or_default();
            if let Err(error) = epoch.renew(tier, store, prefix).await {
                tracing::debug!(store, %error, "the epoch of this node is not renewed");
            }
        }
    }

    /// Returns whether the catalog may not know yet of a clone that uses a store.
    pub(crate) fn is_in_doubt(&self, store: &str) -> bool {
        self.0
            .get(store)
            .is_some_and(|epoch| epoch.doubt_until.is_some() || epoch.is_clone_unrecorded)
    }
}

impl Epoch {
    async fn renew(&mut self, tier: &ColdTier, store: &str, base_prefix: &str) -> Result<()> {
        let (stores, identity) = (&tier.bases.cache.stores, tier.meta.catalog().identity());
        let directory = format!("cold/{identity:016x}/epochs-{}", tier.cluster.node());
        let (now, patience) = (Instant::now(), 2 * tier.round() + ANSWER_MARGIN);
        let found = stores.list(store, &directory).await?;
        let found: BTreeSet<String> = found.into_iter().map(|(name, _)| name).collect();
        if found.is_empty() {
            // A directory that is not mounted is empty too.
            check_marker(&**stores, store, base_prefix).await?;
        }
        match self.listed.replace(found.clone()) {
            None => self.doubt_until = (!found.is_empty()).then(|| now + patience),
            Some(known) if found.difference(&known).any(|name| *name != self.own) => {
                // The bases that are written beside a known clone are not shared with it.
                self.is_clone_unrecorded |=
                    self.clone_seen_at.replace(now).is_none_or(|last| now > last + patience);
            }
            Some(_) => self.doubt_until = self.doubt_until.filter(|until| now < *until),
        }
        if self.is_clone_unrecorded {
            tracing::warn!(
                store,
                "a clone of this node runs: the present cold rows stay in their store until ALTER SYSTEM RESUME"
            );
            tier.meta.submit(&Command::Ownership(OwnershipCommand::Cloned)).await?;
            (self.is_clone_unrecorded, self.doubt_until) = (false, None);
        }
        if found.iter().ne([&self.own]) {
            self.own = format!("{directory}/{:016x}", rand::random::<u64>());
            stores.put(store, &self.own, Bytes::new()).await?;
            for name in &found {
                stores.remove(store, name).await?;
            }
        }
        Ok(())
    }
}
