//! The state of a statement with several changes. Its parts write one after another, while their
//! queries go on reading the rows of its start.

use std::collections::HashSet;
use std::sync::Arc;

use cluster::UncommittedChange;
use ordinary_tables::read::Moment;
use ordinary_tables::temporary::TemporaryRows;
use ordinary_tables::write::Unfinished;
use values::error::{Error, Result};

use crate::state::Session;
use crate::state::transaction::checks::Expected;

/// What the parts of a statement share.
#[derive(Debug)]
pub struct Compound {
    pub(crate) moment: Arc<Moment>,
    /// The transaction's changes of series at its start.
    pub(crate) held: Arc<Vec<UncommittedChange>>,
    pub(crate) temporary_rows: Arc<TemporaryRows>,
    pub(crate) unfinished: Arc<Unfinished>,
}

/// Gives a session its former statement back when it is dropped.
pub(crate) struct Entered<'a> {
    session: &'a Session,
    before: Option<Arc<Compound>>,
}

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        self.session.transaction.lock().compound = self.before.take();
    }
}

impl Compound {
    /// Starts a statement in the open transaction. `locks` tells whether it has FOR UPDATE or the like.
    ///
    /// # Errors
    /// 0A000 while some nodes have no transactions.
    pub fn begin(session: &Session, locks: bool) -> Result<Arc<Self>> {
        let Some((held, rows)) = session.held().zip(session.row_changes()) else {
            return Err(Error::unsupported("this statement while the cluster has no transactions")
                .hint("look at SHOW NODES"));
        };
        Ok(Arc::new(Self {
            moment: Arc::new(Moment::new(rows.position(), locks)),
            held: held.changes(),
            temporary_rows: session.temporary.rows.snapshot(),
            unfinished: Arc::default(),
        }))
    }

    /// Runs a part.
    ///
    /// # Errors
    /// Its own; 0A000 if a read that COMMIT checks meets series that an earlier part has changed,
    /// because such a read sees all changes before it.
    pub async fn run<T>(
        self: &Arc<Self>,
        session: &Session,
        part: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let changed: HashSet<_> = session
            .held()
            .map(|held| held.changes())
            .unwrap_or_default()
            .iter()
            .skip(self.held.len())
            .map(UncommittedChange::table)
            .collect();
        let checks_count = session.transaction.lock().checks.all.len();
        let _entered = session.enter_compound(Some(Arc::clone(self)));
        let outcome = part.await?;
        let checks = session.transaction.lock().checks.all[checks_count..].to_vec();
        let reads = checks
            .iter()
            .filter(|check| matches!(check.expected, Expected::Rows | Expected::Matched(_)));
        if reads.flat_map(|check| check.scans.all()).any(|scan| changed.contains(&scan.table)) {
            let what = "an UPDATE, a DELETE or a locking read of a series table that another part of the statement has changed";
            return Err(Error::unsupported(what).hint("use two statements in a transaction"));
        }
        Ok(outcome)
    }
}

impl Session {
    pub(crate) fn compound(&self) -> Option<Arc<Compound>> {
        self.transaction.lock().compound.clone()
    }

    pub(crate) fn enter_compound(&self, compound: Option<Arc<Compound>>) -> Entered<'_> {
        Entered {
            session: self,
            before: std::mem::replace(&mut self.transaction.lock().compound, compound),
        }
    }
}
