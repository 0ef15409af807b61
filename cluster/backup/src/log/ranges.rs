//! Which times a store can restore: of each span, those from its oldest backup to its last object.

use std::collections::BTreeMap;
use std::fmt;

use chrono::DateTime;

use super::{History, Log, LogObject, LogStart};
use crate::error::{Error, Result};
use crate::list::{List, Scope, list_names, read_list};
use crate::store::Store;

/// A cut, and a time at which it was the last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestorePoint {
    /// The number of the cut.
    pub cut: u64,
    /// The time, nanoseconds.
    pub time_ns: i64,
}

/// Times without a gap.
#[derive(Debug)]
pub struct RestoreRange {
    pub(super) log: Log,
    /// Oldest first, and at least one.
    pub(super) backups: Vec<(LogStart, List)>,
    pub(super) last: LogObject,
    /// Why the range ends, if its log does not end there too.
    pub end: RangeEnd,
}

/// What follows a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RangeEnd {
    /// Nothing yet.
    Open,
    /// Changes that the log lacks.
    Gap,
    /// A standby took over.
    Promotion,
}

/// Returns the ranges of the backups that are wanted, in the order of their newest backups.
pub async fn restore_ranges(
    store: &Store,
    is_wanted: &(dyn Fn(&List) -> bool + Sync),
) -> Result<Vec<RestoreRange>> {
    let (mut histories, mut unreadable) = (BTreeMap::<History, Vec<_>>::new(), None);
    for name in list_names(store).await? {
        match read_list(store, &name).await {
            Ok(list) => {
                unreadable = None;
                if let Some(start) = list.log.filter(|_| is_wanted(&list)) {
                    histories.entry(start.history).or_default().push((start, list));
                }
            }
            Err(Error::NotFound(_)) => {}
            Err(error @ Error::Store(_)) => return Err(error),
            Err(error) => unreadable = Some(error),
        }
    }
    // The newest backup may begin the newest range.
    unreadable.map_or(Ok(()), Err)?;
    let mut ranges = Vec::new();
    for (history, backups) in histories {
        ranges_of(Log::new(store, history), backups, &mut ranges).await?;
    }
    ranges.sort_by_key(|range| range.newest().name.clone());
    Ok(ranges)
}

async fn ranges_of(
    log: Log,
    mut left: Vec<(LogStart, List)>,
    ranges: &mut Vec<RestoreRange>,
) -> Result<()> {
    let known = left.last().map_or(0, |(start, _)| start.object);
    let (mut found, mut end) = (log.last(known).await?, RangeEnd::Open);
    if let Some(marker) = found.as_ref().filter(|last| last.ended_by.is_some()) {
        (found, end) = (log.read_if_there(marker.number - 1).await?, RangeEnd::Promotion);
    }
    while let Some(last) = found.filter(|_| !left.is_empty()) {
        let own = left.extract_if(.., |(start, _)| start.reader == last.reader);
        let backups: Vec<_> = own.filter(|(start, _)| start.cut <= last.last_cut).collect();
        found = if left.is_empty() { None } else { log.read_if_there(last.span_start - 1).await? };
        if !backups.is_empty() {
            ranges.push(RestoreRange { log: log.clone(), backups, last, end });
        }
        end = RangeEnd::Gap;
    }
    Ok(())
}

impl RestoreRange {
    /// Returns the name of its log in the store.
    pub fn history(&self) -> String {
        self.log.history.to_string()
    }

    /// Returns what it is of.
    pub fn scope(&self) -> &Scope {
        &self.backups[0].1.scope
    }

    /// Returns its first point.
    pub fn first(&self) -> RestorePoint {
        let LogStart { cut, time_ns, .. } = self.backups[0].0;
        RestorePoint { cut, time_ns }
    }

    /// Returns its last point.
    pub fn last(&self) -> RestorePoint {
        RestorePoint {
            cut: self.last.last_cut,
            time_ns: self.last.until_ns.max(self.first().time_ns),
        }
    }

    /// Fails if another cluster wrote one of these ranges at the same time, as a trial restore does.
    pub(super) fn check_has_no_rival<'a>(
        &self,
        mut others: impl Iterator<Item = &'a Self>,
    ) -> Result<()> {
        let is_rival = |other: &&Self| {
            other.newest().cluster != self.newest().cluster
                && other.end != RangeEnd::Promotion
                && other.last().time_ns > self.first().time_ns
        };
        let Some(rival) = others.find(is_rival) else { return Ok(()) };
        let [one, other] = [self, rival].map(|range| {
            format!(
                "BACKUP '{}' has the log from {} to {}",
                range.backups[0].1.name,
                range.first(),
                range.last()
            )
        });
        Err(Error::OutsideLog(format!(
            "several clusters write logs to this store, so name a backup: {one}, and {other}"
        )))
    }

    fn newest(&self) -> &List {
        &self.backups[self.backups.len() - 1].1
    }

    /// Returns its newest cuts with DDL, oldest first, each with what it did.
    pub async fn events(&self, count_max: usize) -> Result<Vec<(RestorePoint, String)>> {
        let (start, mut events, mut object) = (self.backups[0].0, Vec::new(), self.last.clone());
        loop {
            let cuts = object
                .cuts
                .iter()
                .rev()
                .filter(|cut| cut.number > start.cut && !cut.events.is_empty());
            events.extend(cuts.map(|cut| {
                (RestorePoint { cut: cut.number, time_ns: cut.time_ns }, cut.events.join(", "))
            }));
            if events.len() >= count_max || object.previous_events <= start.object {
                return Ok(events.into_iter().take(count_max).rev().collect());
            }
            object = self.log.read(object.previous_events).await?;
        }
    }
}

impl fmt::Display for RestorePoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}+00 (cut {})",
            DateTime::from_timestamp_nanos(self.time_ns).naive_utc(),
            self.cut
        )
    }
}
