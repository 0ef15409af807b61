//! Shows a receiver that the cluster of a subscription runs, and looks there for an original that does.
//!
//! The *lease* is the serial in the receiver's row of the sender: each body renews it, also an empty one.

use std::time::Duration;

use feeds::definition::{Format, Route, Subscription};
use meta::Schedule;
use session::Session;
use tokio::time::{Instant, sleep};
use values::error::Result;

use super::link::{Link, Payload};
use crate::body::{self, Body, Receipt};

/// With the option `lease`, an idle subscription sends an empty body so often.
pub(super) const RENEW_INTERVAL: Duration = Duration::from_secs(5);
/// A serial that stays the same for so long is not renewed.
const SILENCE_MAX: Duration = Duration::from_secs(12);
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// The first may be a late body of a cluster that has stopped.
const RENEWALS_NEEDED: usize = 2;

/// Returns whether another cluster keeps sending as a route of a subscription, which must be paused here.
///
/// # Errors
/// What the destination says.
pub async fn is_leased(session: &Session, record: &Schedule, route: &Route) -> Result<bool> {
    let (subscription, connections) =
        (Subscription::of(&record.definition)?, route.connections(session)?);
    let options = subscription.options_for(connections[0].system)?;
    if options.format != Format::Body {
        return Ok(false);
    }
    let database = session.user_database(&session.database_name())?;
    let mut link = Link::new(connections, &options, &session.catalog(), &database);
    let sender = body::Sender { name: route.reader.name.clone(), chain: vec![subscription.id] };
    let question =
        Payload::Body(Body { sender, receipt: Receipt::default(), tables: Vec::new() }.encode()?);
    let (mut last, mut renewed_at, mut renewals_count) = (None, Instant::now(), 0);
    while renewed_at.elapsed() < SILENCE_MAX {
        let serial = link.send(&question, session.now_ns()).await?.receipt.map(|one| one.serial);
        if std::mem::replace(&mut last, serial).is_some_and(|before| Some(before) != serial) {
            (renewed_at, renewals_count) = (Instant::now(), renewals_count + 1);
        }
        if renewals_count == RENEWALS_NEEDED {
            return Ok(true);
        }
        sleep(WATCH_INTERVAL).await;
    }
    Ok(false)
}
