//! UPDATE and DELETE whose times reach beyond the rows, into window states that have outlived them.
//!
//! A DELETE by times and tag values removes those states too, if it covers whole ones. Any other change is of the rows alone.

use cluster::{RowChange, UncommittedChange};
use execution::plan_template::scans;
use meta::States;
use model::time::{Span, exact_span};
use model::{ColumnId, TableSchema, TimeRange, sqlstate};
use values::error::{Error, Result};

use crate::state::notice::Notice;
use crate::state::transaction::checks::Matched;
use crate::write::change::published::late_times;
use crate::write::change::{Change, Computed};
use crate::write::returned::ChangedRows;
use crate::write::state_rows::delete_beside;

/// The downsampled times that a statement names.
pub(super) struct History {
    /// All times that it names.
    times: TimeRange,
    /// The change that deletes its rows and states; `None` if it changes rows alone.
    delete: Option<UncommittedChange>,
}

impl History {
    /// Returns `None` if the statement names no downsampled times. Refuses a DELETE of a part of a state.
    pub(super) async fn of(change: &Change<'_>) -> Result<Option<Self>> {
        let (catalog, table) = (change.session.catalog(), &change.target.table);
        let database = table.database;
        let ledger = &change.target.database.expired;
        if catalog.retained(database).is_empty()
            && !ledger.has_state_rows(table.id)
            && !catalog.has_thin_buckets(database)
        {
            return Ok(None);
        }
        let plan = change.plan().await?;
        let mut own = scans(&plan).into_iter().filter(|scan| scan.request().table == table.id);
        let Some(times) = own.find_map(|scan| scan.times_with_history()) else { return Ok(None) };
        let mut delete = change.tombstone(&plan);
        if let Some(UncommittedChange {
            change: RowChange::DeleteMatching { filter, times: deleted, .. },
            ..
        }) = &mut delete
        {
            let tags: Vec<ColumnId> = filter.terms.iter().map(|(tag, _)| *tag).collect();
            for kept in
                catalog.buckets(database, times).iter().filter_map(|bucket| bucket.thin.as_ref())
            {
                if !kept.allows_delete(table.id, &tags, times) {
                    return Err(cuts_states(table, &States::all_of(kept), &tags));
                }
            }
            for (layers, _) in ledger.state_rows(table.id, times) {
                if layers.sets.iter().any(|set| tags.iter().any(|tag| !set.tags.contains(tag))) {
                    return Err(cuts_states(table, &layers.states(table.id), &tags));
                }
            }
            *deleted = times;
        }
        Ok(Some(Self { times, delete }))
    }

    /// Returns the times to lock, given those of the rows.
    pub(super) fn locked_with(&self, rows: TimeRange) -> TimeRange {
        if self.delete.is_some() { rows.hull(&self.times) } else { rows }
    }

    /// Computes the changes, and says what they mean for the downsampled times.
    pub(super) async fn compute(self, change: &Change<'_>) -> Result<Computed> {
        let session = change.session;
        let notices = session.notices_count();
        let (computed, effect) = match self.delete {
            Some(delete) => {
                let count = change.count().await?;
                let (rows, matched) = (ChangedRows::counted(count), Matched::Count(count));
                let mut changes = Box::pin(named_deletes(change, self.times)).await?;
                changes.extend(delete_beside(&session.catalog(), &delete));
                changes.push(delete);
                (Computed { changes, rows, matched }, "are deleted too, but not counted")
            }
            None => (
                change.compute().await?,
                "stay as they are: only a DELETE by times and tag values reaches them",
            ),
        };
        // The advice for queries does not apply.
        session.keep_only_warnings(notices);
        let table = &change.target.table.name;
        session
            .notice(Notice::plain(format!("the downsampled times of table \"{table}\" {effect}")));
        Ok(computed)
    }
}

/// Names the rows of a delete if late ones may be among them, and they are not too many.
/// Subscriptions send no delete by range for their times.
async fn named_deletes(change: &Change<'_>, times: TimeRange) -> Result<Vec<UncommittedChange>> {
    if late_times(change.session, &change.target.table, times).await?.is_empty() {
        return Ok(Vec::new());
    }
    match change.compute().await {
        Err(error) if error.sqlstate == sqlstate::PROGRAM_LIMIT_EXCEEDED => Ok(Vec::new()),
        named => named.map(|computed| computed.changes),
    }
}

fn cuts_states(table: &TableSchema, kept: &[States], tags: &[ColumnId]) -> Error {
    let kept = || kept.iter().filter(|states| states.are_of(table.id));
    let merged = kept().find_map(|states| match states {
        States::Set(_, set) => {
            table.tags().find(|tag| tags.contains(&tag.id) && !set.tags.contains(&tag.id))
        }
        States::Step(_) => None,
    });
    let hint = match merged {
        Some(tag) => format!(
            "a materialized view has merged the values of \"{}\": delete by its tags alone, or newer times alone",
            tag.name
        ),
        None => {
            let step = exact_span(Span::Ns(kept().map(States::step_ns).max().unwrap_or(1)));
            format!("write time >= a AND time < b, with both at multiples of {step} in UTC")
        }
    };
    let message =
        format!("cannot delete a part of a downsampled window of table \"{}\"", table.name);
    Error::new("0A000", message).hint(hint)
}
