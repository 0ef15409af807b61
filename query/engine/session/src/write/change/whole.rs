//! Changes that need whole rows: those with RETURNING, and those whose rows another table chooses.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::array::UInt32Array;
use datafusion::arrow::compute::{concat_batches, take_record_batch};
use datafusion::arrow::datatypes::Schema;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use execution::coalesce::coalesce_batches;
use futures::StreamExt;
use model::Points;
use values::error::{Error, Result};

use crate::planning;
use crate::state::Session;
use crate::state::transaction::checks::Matched;
use crate::state::transaction::held::{deletes, writes};
use crate::write::change::changed::{Assignments, Changed, name_of};
use crate::write::change::{Computed, converted, keys, too_many};
use crate::write::hypertable::check_updated;
use crate::write::insert::{SELECTED_BYTES_MAX, SELECTED_ROWS_MAX};
use crate::write::points::admit;
use crate::write::returned::{ChangedRows, NamedRows, rows_of};

/// Rows as a change leaves them, each once.
struct WholeRows {
    points: Vec<Points>,
    /// What stands beside each in the other table.
    beside: Option<NamedRows>,
}

impl Session {
    /// Updates rows of a table with a key, or deletes them where nothing is assigned.
    pub(super) async fn change_whole_rows(
        self: &Arc<Self>,
        changed: &Changed<'_>,
        assignments: Option<&Assignments>,
        params: &[ScalarValue],
    ) -> Result<Computed> {
        let nothing = Assignments::default();
        let found = self.whole_rows(changed, assignments.unwrap_or(&nothing), params).await?;
        let WholeRows { mut points, beside } = found;
        let names = assignments.iter().flat_map(|assignments| &assignments.all);
        let names: HashSet<&str> = names.map(|(name, _)| name.as_str()).collect();
        let written = points.iter_mut().map(|whole| stored_part(changed, whole, &names));
        let written = written.collect::<Result<Vec<Points>>>()?;
        check_updated(self, &changed.table, assignments, &points).await?;
        let count = points.iter().map(Points::rows).sum::<usize>() as u64;
        let returned = match changed.returning {
            None => None,
            Some(items) => {
                let rows = rows_of(&changed.table, &points)?;
                let mut relations = vec![NamedRows { name: changed.name(), rows }];
                relations.extend(beside);
                Some(self.returned(relations, items, params).await?)
            }
        };
        let changes_of = if assignments.is_some() { writes } else { deletes };
        let changes = changes_of(changed.database.id, written);
        Ok(Computed { changes, rows: ChangedRows { count, returned }, matched: Matched::Named })
    }

    /// Reads rows with all their columns. One that several rows of another table choose comes once, as the first of
    /// them has it.
    async fn whole_rows(
        self: &Arc<Self>,
        changed: &Changed<'_>,
        assignments: &Assignments,
        params: &[ScalarValue],
    ) -> Result<WholeRows> {
        let names = changed.columns();
        let target = changed.target(&names)?;
        let other = changed.other_returned()?;
        let read = match &other {
            Some(other) => changed.rows_beside(assignments, other),
            None => changed.rows_with(&names, assignments),
        };
        let stream = planning::query(self, &read, params).await?;
        let of_other = Arc::new(Schema::new(stream.schema().fields()[names.len()..].to_vec()));
        let mut stream = coalesce_batches(stream);
        let (mut seen, mut points, mut beside) = (HashSet::new(), Vec::new(), Vec::new());
        let (mut rows, mut bytes) = (0, 0);
        while let Some(batch) = stream.next().await {
            let batch = batch?;
            rows += batch.num_rows();
            bytes += batch.get_array_memory_size();
            if rows > SELECTED_ROWS_MAX || bytes > SELECTED_BYTES_MAX {
                return Err(too_many("a change"));
            }
            let (own, others) = batch.columns().split_at(names.len());
            let mut start = 0;
            for part in target.points(&converted(&target, own)?, i64::MIN)? {
                let is_new = |(_, (series, time)): &(usize, (&[u8], i64))| {
                    changed.others.is_empty() || seen.insert((Box::<[u8]>::from(*series), *time))
                };
                let picks = keys(&part).enumerate().filter(is_new).map(|(row, _)| row as u32);
                let picks: Vec<u32> = picks.collect();
                if other.is_some() {
                    let all = RecordBatch::try_new(Arc::clone(&of_other), others.to_vec())?;
                    let rows = picks.iter().map(|row| start + row);
                    beside.push(take_record_batch(&all, &UInt32Array::from_iter_values(rows))?);
                }
                start += part.rows() as u32;
                if picks.is_empty() {
                    continue;
                }
                points.push(if picks.len() == part.rows() { part } else { part.select(&picks) });
            }
        }
        let beside = match other {
            None => None,
            Some(name) => Some(NamedRows { name, rows: concat_batches(&of_other, &beside)? }),
        };
        Ok(WholeRows { points, beside })
    }

    /// Evaluates RETURNING over rows as they are stored, where the statement has it.
    pub(super) async fn returned_rows(
        self: &Arc<Self>,
        changed: &Changed<'_>,
        points: &[Points],
        params: &[ScalarValue],
    ) -> Result<Option<RecordBatch>> {
        let Some(items) = changed.returning else { return Ok(None) };
        let rows = rows_of(&changed.table, points)?;
        let rows = vec![NamedRows { name: changed.name(), rows }];
        Ok(Some(self.returned(rows, items, params).await?))
    }
}

impl Changed<'_> {
    /// Returns the other table, where RETURNING may name its columns.
    fn other_returned(&self) -> Result<Option<ast::Ident>> {
        match (self.returning, self.others) {
            (None, _) | (_, []) => Ok(None),
            (Some(_), [other]) if other.joins.is_empty() && name_of(other).is_some() => {
                Ok(name_of(other))
            }
            _ => {
                let hint = "put what FROM or USING names into one subquery with an alias";
                Err(Error::unsupported("RETURNING of a change with several tables").hint(hint))
            }
        }
    }
}

/// Returns what is stored of rows: their keys and the columns of some names. These are in `whole` as they are stored
/// from then on.
pub(super) fn stored_part(
    changed: &Changed<'_>,
    whole: &mut Points,
    names: &HashSet<&str>,
) -> Result<Points> {
    let table = &changed.table;
    let is_named = |id| {
        table.columns.iter().any(|column| column.id == id && names.contains(column.name.as_str()))
    };
    let mut written = whole.clone();
    written.fields.retain(|field| is_named(field.id));
    admit(table, &mut written)?;
    for field in &written.fields {
        if let Some(other) = whole.fields.iter_mut().find(|other| other.id == field.id) {
            other.values = Arc::clone(&field.values);
        }
    }
    Ok(written)
}
