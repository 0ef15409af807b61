//! Changes that need whole rows: those that return or check them, join other tables, move them, or find no key.
//!
//! One query reads each row as it is, as it will be, and with what stands beside it in the other table.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, BooleanArray};
use datafusion::arrow::compute::{concat_batches, filter_record_batch};
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use execution::coalesce::coalesce_batches;
use futures::TryStreamExt;
use model::points::array_bytes;
use model::{Points, TimeRange, sqlstate};
use ordinary_tables::write::hypertable::assigned;
use values::error::{Error, Result};

use crate::planning;
use crate::state::Session;
use crate::state::transaction::checks::Matched;
use crate::state::transaction::held::{deletes, writes};
use crate::write::change::changed::{Assignments, Changed, name_of};
use crate::write::change::{Computed, converted, keyless, keys, too_many};
use crate::write::expired::check_visible;
use crate::write::hypertable::check_updated;
use crate::write::insert::{SELECTED_BYTES_MAX, SELECTED_ROWS_MAX};
use crate::write::points::{Target, admit};
use crate::write::returned::{ChangedRows, NamedRows, rows_of};

/// The rows that a statement changes.
pub(super) struct Matches {
    /// All columns as the statement leaves them; then the assigned ones of the identity as they are; then the other table's.
    pub(super) batches: Vec<RecordBatch>,
    whole: Target,
    /// What tells rows apart: the key, or else all columns.
    pub(super) identity: Target,
    /// The places of those columns in a batch.
    identity_at: Vec<usize>,
    other_at: Range<usize>,
    other_schema: SchemaRef,
}

impl Session {
    /// Updates rows, or deletes them where nothing is assigned.
    pub(super) async fn change_whole_rows(
        self: &Arc<Self>,
        changed: &Changed<'_>,
        assignments: Option<&Assignments>,
        params: &[ScalarValue],
    ) -> Result<Computed> {
        let (other, database) = (changed.other_returned()?, changed.database.id);
        let mut matches = Matches::read(self, changed, assignments, params).await?;
        let staying = match changed.table.keyless {
            true => Some(keyless::staying(self, changed, &mut matches).await?),
            false => None,
        };
        let has_time = assignments.is_some_and(|all| all.has_time);
        let (old, mut new) = (matches.old()?, matches.left(has_time)?);
        let assigned = new.iter_mut().map(|whole| stored_part(changed, whole, assignments));
        let assigned = assigned.collect::<Result<Vec<Points>>>()?;
        if has_time {
            new.iter()
                .try_for_each(|rows| matches.whole.check_alive(&rows.times, self.now_ns()))?;
            new.iter().try_for_each(|rows| check_visible(&changed.database, rows))?;
        }
        check_updated(self, &changed.table, assignments, &new).await?;
        let count = new.iter().map(Points::rows).sum::<usize>() as u64;
        let mut rows = ChangedRows::counted(count);
        if let Some(items) = changed.returning {
            let own = NamedRows { name: changed.name(), rows: rows_of(&changed.table, &new)? };
            let beside = other.map(|name| matches.beside(name)).transpose()?;
            let relations = [own].into_iter().chain(beside).collect();
            rows.returned = Some(self.returned(relations, items, params).await?);
        }
        // Deletes come first: a row may move to where another one was.
        let (changes, matched) = match (staying, assignments) {
            (Some(staying), _) if has_time => {
                let left = keyless::replace_times(self, changed, old, staying, Vec::new())?;
                ([left, writes(database, new)].concat(), Matched::Count(count))
            }
            (Some(staying), _) => {
                let mut times: Vec<i64> =
                    old.iter().flat_map(|rows| &rows.times).copied().collect();
                times.sort_unstable();
                let updated = if assignments.is_some() { new } else { Vec::new() };
                (
                    keyless::replace_times(self, changed, old, staying, updated)?,
                    Matched::Times(times),
                )
            }
            (None, Some(all)) if all.moves() => {
                check_free(self, changed, &old, &new).await?;
                ([deletes(database, old), writes(database, new)].concat(), Matched::Count(count))
            }
            (None, Some(_)) => (writes(database, assigned), Matched::Named),
            (None, None) => (deletes(database, old), Matched::Named),
        };
        Ok(Computed { changes, rows, matched })
    }
}

impl Matches {
    /// Reads the rows. A key that several rows of another table choose comes once, as the first of them has it.
    async fn read(
        session: &Arc<Session>,
        changed: &Changed<'_>,
        assignments: Option<&Assignments>,
        params: &[ScalarValue],
    ) -> Result<Self> {
        let mut names = changed.columns();
        let identity = if changed.table.keyless { names.clone() } else { changed.key() };
        let (whole, width) = (changed.target(&names)?, names.len());
        let is_assigned = |name: &&String| assignments.is_some_and(|all| all.names(name));
        names.extend(identity.iter().filter(is_assigned).cloned());
        let read = changed.rows_beside(&names, assignments, width)?;
        let stream = planning::query(session, &read, params).await?;
        let (schema, place) = (stream.schema(), |name| names.iter().rposition(|one| one == name));
        let mut matches = Self {
            batches: Vec::new(),
            whole,
            identity: changed.target(&identity)?,
            identity_at: identity.iter().filter_map(place).collect(),
            other_at: names.len()..schema.fields().len(),
            other_schema: Arc::new(Schema::new(schema.fields()[names.len()..].to_vec())),
        };
        let (mut stream, converter) = (coalesce_batches(stream), matches.converter()?);
        let (mut seen, mut rows, mut bytes) = (HashSet::<Box<[u8]>>::new(), 0, 0);
        while let Some(mut batch) = stream.try_next().await? {
            rows += batch.num_rows();
            bytes += batch.columns().iter().map(array_bytes).sum::<usize>();
            if rows > SELECTED_ROWS_MAX || bytes > SELECTED_BYTES_MAX {
                return Err(too_many("a change"));
            }
            if !changed.others.is_empty() && !changed.table.keyless {
                let identities = converter.convert_columns(&matches.identities(&batch)?)?;
                let are_new = identities.iter().map(|row| Some(seen.insert(row.data().into())));
                batch = filter_record_batch(&batch, &are_new.collect::<BooleanArray>())?;
            }
            matches.batches.push(batch);
        }
        Ok(matches)
    }

    /// Returns what makes comparable bytes of identities.
    pub(super) fn converter(&self) -> Result<RowConverter> {
        let types = self.identity.columns.iter().map(|column| column.arrow().data_type().clone());
        Ok(RowConverter::new(types.map(SortField::new).collect())?)
    }

    pub(super) fn identities(&self, batch: &RecordBatch) -> Result<Vec<ArrayRef>> {
        converted(&self.identity, batch.project(&self.identity_at)?.columns())
    }

    /// Returns the identities of the rows as they are.
    fn old(&self) -> Result<Vec<Points>> {
        let mut all = Vec::new();
        for batch in &self.batches {
            all.extend(self.identity.points(&self.identities(batch)?, i64::MIN)?);
        }
        Ok(all)
    }

    /// Returns the whole rows as the statement leaves them. Only a new time is rounded, because a stored one names its row.
    fn left(&self, has_new_time: bool) -> Result<Vec<Points>> {
        let table = &self.whole.table;
        let time = table.definition().and_then(|own| own.column(table.time_name()));
        let mut all = Vec::new();
        for batch in &self.batches {
            let mut columns = batch.columns().to_vec();
            if let Some((at, time)) = time.filter(|_| has_new_time) {
                columns[at] = assigned(&columns[at], time, &self.whole.intake.zone)?;
            }
            all.extend(self.whole.points(&converted(&self.whole, &columns)?, i64::MIN)?);
        }
        Ok(all)
    }

    fn beside(&self, name: ast::Ident) -> Result<NamedRows> {
        let places: Vec<usize> = self.other_at.clone().collect();
        let parts = self.batches.iter().map(|batch| Ok(batch.project(&places)?));
        let parts = parts.collect::<Result<Vec<_>>>()?;
        Ok(NamedRows { name, rows: concat_batches(&self.other_schema, &parts)? })
    }
}

/// Refuses moves to where a row is that is not itself moved away, or where two rows would meet.
async fn check_free(
    session: &Arc<Session>,
    changed: &Changed<'_>,
    old: &[Points],
    moved: &[Points],
) -> Result<()> {
    let mut wanted = HashSet::new();
    let mut are_free = moved.iter().flat_map(keys).all(|key| wanted.insert(key));
    old.iter().flat_map(keys).for_each(|key| _ = wanted.remove(&key));
    if are_free && !wanted.is_empty() {
        let times = moved.iter().fold(TimeRange::EMPTY, |all, rows| all.hull(&rows.time_range()));
        let ((query, ends), key) =
            (changed.all_within(&changed.key(), times), changed.key_target()?);
        let mut stream = coalesce_batches(planning::query(session, &query, &ends).await?);
        while let Some(batch) = stream.try_next().await? {
            let present = key.points(&converted(&key, batch.columns())?, i64::MIN)?;
            are_free &= !present.iter().flat_map(keys).any(|key| wanted.contains(&key));
        }
    }
    if are_free {
        return Ok(());
    }
    let message = format!("a row of \"{}\" has these tags and this time", changed.table.name);
    Err(Error::new(sqlstate::UNIQUE_VIOLATION, message)
        .hint("rows are identified by their tags and their time"))
}

impl Changed<'_> {
    /// Returns the other table, where RETURNING may name its columns.
    pub(super) fn other_returned(&self) -> Result<Option<ast::Ident>> {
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

/// Returns what is stored of rows: their keys and the assigned columns. These are in `whole` as they are stored
/// from then on.
fn stored_part(
    changed: &Changed<'_>,
    whole: &mut Points,
    assignments: Option<&Assignments>,
) -> Result<Points> {
    let table = &changed.table;
    let is_named = |id| {
        table
            .columns
            .iter()
            .any(|column| column.id == id && assignments.is_some_and(|all| all.names(&column.name)))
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
