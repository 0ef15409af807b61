//! Removes bases that no replica uses or can come to use.
//!
//! One round of questions would not do: an image may carry a stub from a replica that has not
//! answered yet to one that has. So the first round only makes a base `Unused`, after which no
//! replica takes it up. The second round is answered by nodes that know this, and decides.
//! Invariant: every replica of the set has answered both rounds, learners and silent ones too.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster::{Agenda, Result};
use meta::BaseState::{Current, Removing, Retired, Sending, Unused};
use meta::{Base, Catalog, ColdCommand, ReplicaSet};
use model::BaseId;
use model::time::{DAY_NS, MINUTE_NS, SECOND_NS};
use tokio::time::Instant;

use crate::epochs::Epochs;
use crate::replica::Request;
use crate::store::check_marker;
use crate::{ColdTier, RETRY_ROUNDS};

/// An upload or a restore that has not finished after this long counts as abandoned.
const SENDING_AGE_NS_MAX: i64 = 7 * DAY_NS;
/// An unfinished base is kept no longer than this, for requests that are still under way.
const UNFINISHED_KEPT_NS: i64 = 10 * MINUTE_NS;

/// Knows the bases that are not yet, or no longer, current and wanted. Only they have a next step.
#[derive(Default)]
struct UnsettledBases {
    agenda: Agenda<BaseId, ()>,
    catalog: Arc<Catalog>,
}

impl UnsettledBases {
    fn of<'a>(&mut self, catalog: &'a Arc<Catalog>) -> Vec<&'a Arc<Base>> {
        self.agenda.follow(catalog, ());
        // A base without a replica set belongs to no tenant.
        let older = std::mem::replace(&mut self.catalog, Arc::clone(catalog));
        older.bases_changed_in(catalog).into_iter().for_each(|id| self.agenda.make_due(id));
        let mut unsettled = Vec::new();
        for id in self.agenda.due(()) {
            match catalog.base(id).filter(|it| it.state != Current || !is_wanted(catalog, it)) {
                Some(base) => unsettled.push(base),
                None => self.agenda.set(id, None),
            }
        }
        unsettled
    }
}

pub(crate) async fn run(tier: Arc<ColdTier>) {
    let mut put_off: BTreeMap<BaseId, Instant> = BTreeMap::new();
    let (mut epochs, mut unsettled) = (Epochs::default(), UnsettledBases::default());
    loop {
        tokio::time::sleep(tier.round()).await;
        Box::pin(epochs.renew(&tier)).await;
        put_off.retain(|_, until| *until > Instant::now());
        let catalog = tier.meta.catalog();
        let is_own =
            |base: &&Arc<Base>| tier.steward(set_of(&catalog, base)) == tier.cluster.node();
        let own: BTreeMap<_, _> =
            unsettled.of(&catalog).into_iter().filter(is_own).map(|base| (base.id, base)).collect();
        tier.errors.lock().removals.retain(|id, _| own.contains_key(id));
        for (id, base) in own {
            let may_be_shared = base.state == Removing && epochs.is_in_doubt(&base.store);
            if put_off.contains_key(&id) || may_be_shared || tier.cluster.clock_in_doubt() {
                continue;
            }
            let outcome = Box::pin(advance(&tier, &catalog, base)).await;
            let is_held =
                tier.meta.catalog().base(id).is_some_and(|now| now == base && now.state == Retired);
            if outcome.is_err() || is_held {
                put_off.insert(id, Instant::now() + tier.round() * RETRY_ROUNDS);
            }
            let removals = &mut tier.errors.lock().removals;
            removals.remove(&id);
            if let Err(error) = outcome {
                tracing::warn!(base = %id, %error, "a cold base stays for now");
                removals.insert(id, error.to_string());
            }
        }
    }
}

/// Takes the next step of a base, if one is due.
async fn advance(tier: &ColdTier, catalog: &Catalog, base: &Base) -> Result<()> {
    let now = tier.cluster.old_by_ns();
    let (age_ns, mut kept_ns) =
        (now.saturating_sub(base.since_ns), i64::from(tier.config.keep_seconds) * SECOND_NS);
    if base.contents.is_none() {
        kept_ns = kept_ns.min(UNFINISHED_KEPT_NS);
    }
    let to = match base.state {
        Sending if age_ns >= SENDING_AGE_NS_MAX => Retired,
        Sending | Current if !is_wanted(catalog, base) => Retired,
        Retired if !is_used(tier, catalog, base).await? => Unused,
        Unused | Removing if catalog.shares_base(base.id) => {
            return Err(crate::unavailable(
                "the data directory was copied or cloned, and the original may use these objects: \
                 ALTER SYSTEM RESUME lets this cluster remove them",
            ));
        }
        Unused if age_ns >= kept_ns => {
            if is_used(tier, catalog, base).await? {
                Retired
            } else {
                Removing
            }
        }
        Removing => return remove(tier, base).await,
        Sending | Current | Retired | Unused => return Ok(()),
    };
    tier.submit(ColdCommand::Advance { base: base.id, step: base.step, to, now }).await
}

fn set_of<'a>(catalog: &'a Catalog, base: &Base) -> Option<&'a ReplicaSet> {
    catalog.replica_set(base.set?).map(|(_, set)| set)
}

fn is_wanted(catalog: &Catalog, base: &Base) -> bool {
    let Some(set) = base.set else { return true };
    let bucket = catalog.replica_set(set).map(|(bucket, _)| bucket);
    bucket.and_then(|bucket| catalog.database_by_id(bucket.database)?.cold.due(bucket)).is_some()
}

async fn is_used(tier: &ColdTier, catalog: &Catalog, base: &Base) -> Result<bool> {
    let Some(set) = set_of(catalog, base) else { return Ok(false) };
    for place in &set.vnodes {
        if tier.ask(place.node, Request::Uses { vnode: place.id, base: base.id }).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn remove(tier: &ColdTier, base: &Base) -> Result<()> {
    let stores = &tier.bases.cache.stores;
    check_marker(&**stores, &base.store, &base.prefix).await?;
    for (name, _) in stores.list(&base.store, &base.prefix).await? {
        stores.remove(&base.store, &name).await?;
    }
    tracing::info!(base = %base.id, prefix = base.prefix, "a cold base is removed");
    tier.submit(ColdCommand::Forget(base.id)).await
}
