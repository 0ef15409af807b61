//! The time by which rows and dropped objects grow old: the clock's, unless that took a step of more than a day.
//!
//! A wrong clock cannot be told from a long pause. So what seems old after such a step stays, and is shown, until the
//! clock is back or somebody confirms it. A node compares its clock with the time it noted last, in the file `clock`,
//! and with the clocks of the other nodes: where most agree, theirs counts.

use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use futures::future::BoxFuture;
use meta::NodeReport;
use model::time::{DAY_NS, HOUR_NS};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::Cluster;
use crate::error::Result;

/// The file of the time noted last.
const FILE: &str = "clock";
/// The file is written when it is this far off, which is little beside [`STEP_NS`].
const REWRITE_AFTER_NS: i64 = HOUR_NS / 4;
/// A longer step is to be confirmed.
const STEP_NS: i64 = DAY_NS;
/// Clocks that are no further apart agree.
const AGREE_NS: i64 = HOUR_NS;
/// A node that was not heard for longer says nothing of the time.
const HEARD: Duration = Duration::from_secs(60);

/// What is written of the time, nanoseconds since the epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Noted {
    /// What the clock showed.
    now: i64,
    /// When somebody confirmed it last.
    confirmed: i64,
}

/// What a node knows of the time.
#[derive(Debug)]
pub(crate) struct KnownTime(Mutex<State>);

#[derive(Debug)]
struct State {
    noted: Noted,
    /// What this process has last written to the file.
    written: Option<Noted>,
    /// When that was, by a clock that nobody sets.
    at: Instant,
    /// How far the clocks of most nodes are ahead of this one's, where they are far apart.
    ahead: i64,
}

impl State {
    /// Returns what the clock should show.
    fn expected(&self) -> i64 {
        let since = i64::try_from(self.at.elapsed().as_nanos()).unwrap_or(i64::MAX);
        self.noted.now.saturating_add(since)
    }

    /// Returns the time, and whether the clock is in doubt.
    fn time(&self, clock: i64) -> (i64, bool) {
        let (shown, expected) = (clock.saturating_add(self.ahead), self.expected());
        let in_doubt = shown.abs_diff(expected) > STEP_NS.unsigned_abs();
        (if in_doubt { expected } else { shown }, in_doubt)
    }
}

impl KnownTime {
    fn new(noted: Noted) -> Self {
        Self(Mutex::new(State { noted, written: None, at: Instant::now(), ahead: 0 }))
    }

    /// Reads what was noted; where nothing was, the time at which the log in `folder` was written last.
    pub(crate) fn open(noted: Option<&[u8]>, log: &Path, clock: i64) -> Self {
        let read = noted.and_then(|bytes| serde_json::from_slice(bytes).ok());
        let noted =
            read.unwrap_or_else(|| Noted { now: last_written(log).unwrap_or(clock), confirmed: 0 });
        Self::new(noted)
    }

    /// Notes what the clocks show now. Returns what is to be written; `None` while the clock is in doubt.
    fn note(&self, clock: i64, ahead: i64) -> Option<Noted> {
        let mut state = self.0.lock();
        state.ahead = if ahead.abs() > AGREE_NS { ahead } else { 0 };
        let (now, in_doubt) = state.time(clock);
        if in_doubt {
            return None;
        }
        state.noted.now = now;
        state.at = Instant::now();
        Some(state.noted)
    }

    fn confirm(&self, clock: i64) -> Noted {
        let mut state = self.0.lock();
        let now = clock.saturating_add(state.ahead);
        state.noted = Noted { now, confirmed: now };
        state.at = Instant::now();
        state.noted
    }
}

/// Returns when a file of a folder was written last.
fn last_written(folder: &Path) -> Option<i64> {
    let files = std::fs::read_dir(folder).ok()?.flatten();
    let times = files.filter_map(|file| file.metadata().ok()?.modified().ok());
    let newest = times.max()?.duration_since(UNIX_EPOCH).ok()?;
    i64::try_from(newest.as_nanos()).ok()
}

/// Returns how far the clocks of most nodes are ahead of `clock`; `None` where most do not agree.
fn ahead_of(clock: i64, reports: &[NodeReport]) -> Option<i64> {
    let heard = reports.iter().filter(|one| one.was_heard_within(HEARD) && one.load.clock_ns > 0);
    let mut apart: Vec<i64> = heard
        .map(|one| {
            let since = i64::try_from(one.silent_ms.unwrap_or(0)).unwrap_or(0) * 1_000_000;
            one.load.clock_ns.saturating_add(since).saturating_sub(clock)
        })
        .collect();
    apart.sort_unstable();
    let middle = *apart.get(apart.len() / 2)?;
    let agree = apart.iter().filter(|one| one.abs_diff(middle) <= AGREE_NS.unsigned_abs()).count();
    (agree * 2 > reports.len()).then_some(middle)
}

impl Cluster {
    /// Returns the time by which rows and dropped objects are old.
    pub fn old_by_ns(&self) -> i64 {
        self.known_time.0.lock().time(self.clock.now_ns()).0
    }

    /// Returns whether the clock took a step that nobody confirmed: what seems old stays.
    pub fn clock_in_doubt(&self) -> bool {
        self.known_time.0.lock().time(self.clock.now_ns()).1
    }

    /// Returns when somebody confirmed the clock last.
    pub(crate) fn clock_confirmed_ns(&self) -> i64 {
        self.known_time.0.lock().noted.confirmed
    }

    /// Takes the clock for right, whatever step it took; the other nodes hear of it.
    ///
    /// # Errors
    /// What the disk says.
    pub fn confirm_clock(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let noted = self.known_time.confirm(self.clock.now_ns());
            self.write_time(noted).await
        })
    }

    /// Compares the clock with what was noted and with the clocks of the other nodes. Returns whether this node
    /// leads the catalog and may remove what is old.
    pub(crate) async fn look_at_clock(&self) -> bool {
        let clock = self.clock.now_ns();
        let (leader, reports) = match self.meta.nodes().await {
            Ok((leader, reports)) => (Some(leader), reports),
            Err(_) => (None, Vec::new()),
        };
        let agreed = if reports.len() > 1 { ahead_of(clock, &reports) } else { Some(0) };
        let confirmed = reports.iter().map(|one| one.load.clock_confirmed_ns).max().unwrap_or(0);
        if confirmed > self.clock_confirmed_ns() {
            self.known_time.confirm(clock);
        }
        let noted = match agreed {
            Some(ahead) => self.known_time.note(clock, ahead),
            None => None,
        };
        match noted {
            Some(noted) => {
                if let Err(error) = self.write_time(noted).await {
                    tracing::warn!(%error, "the time is not noted");
                }
            }
            None if self.clock_in_doubt() => {
                tracing::error!(
                    "the clock took a step of more than a day: what seems old is kept until ALTER SYSTEM CONFIRM CLOCK"
                );
            }
            None => tracing::error!(
                "the clocks of most nodes do not agree: nothing is removed for its age"
            ),
        }
        noted.is_some() && leader == Some(self.config.node)
    }

    async fn write_time(&self, noted: Noted) -> Result<()> {
        let is_recent = |written: Noted| {
            written.confirmed == noted.confirmed
                && written.now.abs_diff(noted.now) < REWRITE_AFTER_NS.unsigned_abs()
        };
        if self.known_time.0.lock().written.is_some_and(is_recent) {
            return Ok(());
        }
        let bytes = serde_json::to_vec(&noted).map_err(crate::Error::internal)?;
        self.replace_own_file(FILE, bytes).await?;
        self.known_time.0.lock().written = Some(noted);
        Ok(())
    }
}

/// Reads what a node noted of the time.
pub(crate) fn read_noted(disk: &dyn tskv::disk::Disk, data_dir: &Path) -> Option<Vec<u8>> {
    tskv::disk::read_file(disk, &data_dir.join(FILE)).ok()
}

#[cfg(test)]
mod tests {
    use meta::NodeLoad;
    use model::NodeId;

    use super::*;

    const DAY: i64 = STEP_NS;

    #[test]
    fn a_step_of_more_than_a_day_is_not_followed_until_it_is_confirmed() {
        let known = KnownTime::new(Noted { now: 100 * DAY, confirmed: 0 });
        let time = |clock: i64| known.0.lock().time(clock);
        assert_eq!(time(101 * DAY), (101 * DAY, false));
        for wrong in [900 * DAY, 2 * DAY] {
            let (now, in_doubt) = time(wrong);
            assert!(in_doubt && now.abs_diff(100 * DAY) < DAY.unsigned_abs(), "{now}");
            assert_eq!(known.note(wrong, 0), None);
        }
        assert_eq!(time(100 * DAY + 5), (100 * DAY + 5, false));
        known.confirm(900 * DAY);
        assert_eq!(time(900 * DAY + 5), (900 * DAY + 5, false));
    }

    #[test]
    fn the_clocks_of_most_nodes_count() {
        let report = |node: u64, clock_ns: i64| NodeReport {
            node: NodeId(node),
            silent_ms: Some(0),
            load: NodeLoad { clock_ns, ..NodeLoad::default() },
        };
        let now = 1_000 * DAY;
        let right = [report(1, now), report(2, now + 5), report(3, now + 800 * DAY)];
        assert_eq!(ahead_of(now, &right), Some(5));
        assert_eq!(ahead_of(now + 800 * DAY, &right), Some(5 - 800 * DAY));
        let apart = [report(1, now), report(2, now + 10 * DAY), report(3, now + 20 * DAY)];
        assert_eq!(ahead_of(now, &apart), None);
        assert_eq!(ahead_of(now, &[report(1, now), report(2, 0), report(3, 0)]), None);
    }
}
