//! What `cnosdb repair` says of a damaged write-ahead log, and does about it.

use std::path::Path;
use std::sync::Arc;

use cluster::StoppedLog;
use meta::Catalog;
use model::{TimeRange, VnodeId};
use tskv::disk::Disk;
use tskv::inspect::Damage;

use crate::catalog;

/// The damage of a log.
pub(crate) struct DamagedLog {
    log: StoppedLog,
    /// `None` if the catalog cannot be read, or is on other nodes.
    catalog: Option<Catalog>,
}

impl DamagedLog {
    /// Reads the log of a data directory; `None` if it is whole, or there is none.
    pub(crate) fn find(disk: &Arc<dyn Disk>, data_dir: &Path) -> Result<Option<Self>, String> {
        let log =
            StoppedLog::read(Arc::clone(disk), data_dir).map_err(|error| error.to_string())?;
        let is_whole = |log: &StoppedLog| log.damages().is_empty() && log.lost().0.is_empty();
        let Some(log) = log.filter(|log| !is_whole(log)) else { return Ok(None) };
        let catalog = meta::read_catalog(&data_dir.join(catalog::FOLDER)).ok();
        Ok(Some(Self { log, catalog }))
    }

    /// Lists what is damaged and what is lost with it, as rows of file, offset, reason and action.
    pub(crate) fn rows(&self, action: &str) -> Vec<Vec<String>> {
        let damages = self.log.damages().iter().cloned().map(Damage::from);
        let mut rows: Vec<_> = damages
            .map(|Damage { path, offset, reason }| {
                let offset = offset.map_or_else(String::new, |offset| offset.to_string());
                vec![path.display().to_string(), offset, reason, action.to_owned()]
            })
            .collect();
        let (lost, others_may) = self.log.lost();
        for one in &lost {
            let after = match one.after {
                0 => String::new(),
                count => format!(", with {count} entries after it that can be read"),
            };
            let reason =
                format!("entry {} of the log is lost{after}: {}", one.from, self.what(one.vnode));
            rows.push(vec![
                format!("vnode {}", one.vnode),
                String::new(),
                reason,
                action.to_owned(),
            ]);
        }
        if others_may {
            let reason = "may have lost their newest writes and deletes".to_owned();
            let others = if lost.is_empty() { "all vnodes" } else { "all other vnodes" };
            rows.push(vec![others.to_owned(), String::new(), reason, action.to_owned()]);
        }
        rows
    }

    /// Tells whose rows a vnode holds, and where else they are.
    fn what(&self, vnode: VnodeId) -> String {
        let found = self.catalog.as_ref().and_then(|catalog| {
            let (bucket, set) = catalog.replica_set_of(vnode)?;
            let database = &catalog.database_by_id(bucket.database)?.name;
            let TimeRange { min, max } = bucket.times;
            let others = match set.vnodes.len() {
                0 | 1 => "there is no other replica",
                2 => "the other replica has them, and sends them once its node was restarted too",
                _ => "the other replicas rebuild this one",
            };
            let part = match bucket.holds_tables() {
                true => "ordinary tables".to_owned(),
                false => format!("{} to {}", day(min), day(max)),
            };
            Some(format!("writes and deletes in database \"{database}\", {part}; {others}"))
        });
        found.unwrap_or_else(|| "writes and deletes".to_owned())
    }

    /// Has the node start with what can be read. Returns where the damaged log is now.
    pub(crate) fn cut(&self) -> Result<String, String> {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        let runtime = runtime.map_err(|error| format!("start a thread: {error}"))?;
        let kept = runtime.block_on(self.log.cut()).map_err(|error| error.to_string())?;
        Ok(kept.display().to_string())
    }
}

/// Returns the day of a time, as people write it.
pub(crate) fn day(ns: i64) -> String {
    // Howard Hinnant's days_from_civil, backwards: years begin in March, so that a leap day is their last.
    let days = ns.div_euclid(86_400_000_000_000) + 719_468;
    let (era, of_era) = (days.div_euclid(146_097), days.rem_euclid(146_097));
    let year_of_era = (of_era - of_era / 1_460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month = (5 * of_year + 2) / 153;
    let day = of_year - (153 * month + 2) / 5 + 1;
    let month = if month < 10 { month + 3 } else { month - 9 };
    let year = year_of_era + era * 400 + i64::from(month <= 2);
    format!("{year:04}-{month:02}-{day:02}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_are_those_of_the_calendar() {
        let seconds = [
            (0, "1970-01-01"),
            (-1, "1969-12-31"),
            (951_782_400, "2000-02-29"),
            (1_709_164_800, "2024-02-29"),
            (1_735_689_599, "2024-12-31"),
            (4_107_542_400, "2100-03-01"),
        ];
        for (second, expected) in seconds {
            assert_eq!(day(second * 1_000_000_000), expected);
        }
    }
}
