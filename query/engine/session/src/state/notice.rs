//! What a user should know that is no error.

mod downsampled;

use std::collections::BTreeSet;
use std::sync::Arc;

use intake::report::Report;
use parking_lot::Mutex;

use crate::state::Session;

/// The most notices of one statement about how its input was read.
const REMARKS_MAX: usize = 32;
/// The most topics that a session remembers. Beyond that it forgets all, and may repeat them.
const TOPICS_MAX: usize = 4_096;

/// Something a user should know that is no error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// `NOTICE` or `WARNING`.
    pub severity: &'static str,
    /// PostgreSQL's code.
    pub sqlstate: &'static str,
    /// What.
    pub message: String,
}

impl Notice {
    pub fn plain(message: impl Into<String>) -> Self {
        Self { severity: "NOTICE", sqlstate: "00000", message: message.into() }
    }

    pub fn warning(sqlstate: &'static str, message: impl Into<String>) -> Self {
        Self { severity: "WARNING", sqlstate, message: message.into() }
    }

    /// Makes a notice that an answer leaves something out. Protocols that have only warnings pass it on.
    pub fn incomplete(message: impl Into<String>) -> Self {
        Self { severity: "NOTICE", sqlstate: "01000", message: message.into() }
    }

    /// Returns whether its severity or the class of its SQLSTATE is that of a warning.
    pub fn is_warning(&self) -> bool {
        self.severity == "WARNING" || self.sqlstate.starts_with("01")
    }
}

/// The subject of a notice that a session gets once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Topic {
    NumberIn1970,
    CurrentAggregate(model::TableId),
    DeleteUnderAggregate(model::TableId),
}

/// The topics that a session has been told of.
#[derive(Default)]
pub(crate) struct ToldTopics(Mutex<BTreeSet<Topic>>);

impl ToldTopics {
    /// Returns whether the topic is new.
    pub(crate) fn add(&self, topic: Topic) -> bool {
        let mut all = self.0.lock();
        if all.len() > TOPICS_MAX {
            all.clear();
        }
        all.insert(topic)
    }
}

/// Tells a client how its input was read; what holds for many files is said once.
pub struct Remarks {
    session: Arc<Session>,
    told: Mutex<Vec<Notice>>,
    rejected: Mutex<u64>,
}

impl Remarks {
    pub fn new(session: &Arc<Session>) -> Self {
        Self { session: Arc::clone(session), told: Mutex::default(), rejected: Mutex::default() }
    }

    pub fn tell(&self, report: Report) {
        *self.rejected.lock() += report.rejected;
        self.session.tell_of(report, &mut self.told.lock());
    }

    /// Tells how many rows were skipped in all.
    pub fn finish(&self) {
        let rows = *self.rejected.lock();
        if rows > 0 {
            self.session.notice(Notice::plain(format!("rows skipped for invalid values: {rows}")));
        }
    }
}

impl Session {
    /// Sends a warning unless it waits to be sent, because a statement may be analyzed several times.
    pub(crate) fn warn_once(&self, message: String) {
        self.notice_once(Notice::warning("01000", message));
    }

    /// Sends a notice unless it waits to be sent.
    pub fn notice_once(&self, notice: Notice) {
        let is_new = !self.notices.lock().contains(&notice);
        if is_new {
            self.notice(notice);
        }
    }

    /// Drops the notices after the first `count`, except for warnings.
    pub(crate) fn keep_only_warnings(&self, count: usize) {
        let mut notices = self.notices.lock();
        let first = count.min(notices.len());
        notices.extract_if(first.., |notice| notice.severity != "WARNING").for_each(drop);
    }

    /// Sends those warnings and notices of a report that were not `told` yet.
    pub fn tell_of(&self, report: Report, told: &mut Vec<Notice>) {
        let warnings = report.warnings.into_iter().map(|text| Notice::warning("01000", text));
        for notice in warnings.chain(report.notices.into_iter().map(Notice::plain)) {
            if told.len() < REMARKS_MAX && !told.contains(&notice) {
                told.push(notice.clone());
                self.notice(notice);
            }
        }
    }
}
