//! UPDATE and DELETE whose times reach beyond the rows, into window states that have outlived them.
//!
//! A DELETE by times and tag values removes those states too, if it covers whole ones. Any other change is of the rows alone.

use std::sync::Arc;

use cluster::{RowChange, UncommittedChange};
use datafusion::common::ScalarValue;
use execution::plan_template::scans;
use meta::States;
use model::time::{Span, exact_span};
use model::{ColumnId, TimeRange};
use values::error::{Error, Result};

use crate::planning;
use crate::state::Session;
use crate::state::notice::Notice;
use crate::state::transaction::checks::Matched;
use crate::write::change::changed::{Assignments, Changed};
use crate::write::change::{Computed, tombstone};
use crate::write::returned::ChangedRows;

/// The downsampled times that a statement names.
pub(super) struct History {
    /// All times that it names.
    times: TimeRange,
    /// The change that deletes its rows and states; `None` if it changes rows alone.
    delete: Option<UncommittedChange>,
}

impl History {
    /// Returns `None` if the statement names no downsampled times. Refuses a DELETE of a part of a state.
    pub(super) async fn of(
        session: &Session,
        changed: &Changed<'_>,
        is_delete: bool,
        params: &[ScalarValue],
    ) -> Result<Option<Self>> {
        let (catalog, database) = (session.catalog(), changed.database.id);
        if catalog.retained(database).is_empty() && !catalog.has_thin_buckets(database) {
            return Ok(None);
        }
        let plan = planning::physical_plan(session, &changed.rows(&[]), params.to_vec()).await?;
        let mut own =
            scans(&plan).into_iter().filter(|scan| scan.request().table == changed.table.id);
        let Some(times) = own.find_map(|scan| scan.times_with_history()) else { return Ok(None) };
        let mut delete = tombstone(&plan, changed).filter(|_| is_delete);
        if let Some(UncommittedChange {
            change: RowChange::DeleteMatching { filter, times: deleted, .. },
            ..
        }) = &mut delete
        {
            let tags: Vec<ColumnId> = filter.terms.iter().map(|(tag, _)| *tag).collect();
            for kept in
                catalog.buckets(database, times).iter().filter_map(|bucket| bucket.thin.as_ref())
            {
                if !kept.allows_delete(changed.table.id, &tags, times) {
                    return Err(cuts_states(changed, &States::all_of(kept), &tags));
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
    pub(super) async fn compute(
        self,
        session: &Arc<Session>,
        (changed, assignments): (&Changed<'_>, Option<&Assignments>),
        params: &[ScalarValue],
    ) -> Result<Computed> {
        let notices = session.notices_count();
        let (computed, effect) = match self.delete {
            Some(delete) => {
                let count = session.count(&changed.rows(&[]), params).await?;
                let (rows, matched) = (ChangedRows::counted(count), Matched::Count(count));
                (
                    Computed { changes: vec![delete], rows, matched },
                    "are deleted too, but not counted",
                )
            }
            None => (
                session.compute(changed, assignments, params).await?,
                "stay as they are: only a DELETE by times and tag values reaches them",
            ),
        };
        // The advice for queries does not apply.
        session.truncate_notices(notices);
        let table = &changed.table.name;
        session
            .notice(Notice::plain(format!("the downsampled times of table \"{table}\" {effect}")));
        Ok(computed)
    }
}

fn cuts_states(changed: &Changed<'_>, kept: &[States], tags: &[ColumnId]) -> Error {
    let table = &changed.table;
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
