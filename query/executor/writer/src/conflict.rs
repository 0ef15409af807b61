//! ON CONFLICT: what becomes of the rows whose key is taken.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use cluster::RowLockMode;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use model::ColumnId;
use model::ordinary::Index;
use ordinary_tables::row::RowId;
use values::error::{Error, Result};

use crate::batch::{Batch, Parameters};
use crate::bound::{BoundAssignments, BoundConflict, BoundWrite, Projection};
use crate::exclusion::Occupied;
use crate::insert::Unwritten;
use crate::rows::{Found, Keys, Writer};
use crate::{Context, Table, concat_rows, stale, take_rows, true_rows};

/// A [`BoundConflict`] with its table and its indexes.
pub(super) struct OnConflict<'a> {
    table: &'a Table<'a>,
    arbiters: Vec<&'a Index>,
    /// Without one, the own keys of partitions are arbiters too.
    has_target: bool,
    /// What DO UPDATE assigns; `None` for DO NOTHING.
    pub(super) update: Option<&'a BoundAssignments>,
    condition: Option<&'a Projection>,
    has_parameters: bool,
}

/// What an INSERT does with a row whose key is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConflictAction {
    /// The same as without ON CONFLICT.
    None,
    /// DO NOTHING.
    Skip,
    /// DO UPDATE of fields.
    Update,
    /// DO UPDATE of the time, a tag or a key.
    Move,
}

/// The stored rows that have proposed keys.
#[derive(Default)]
struct Owners {
    /// The position of each key's row, in `ids` or in `series`.
    positions: HashMap<Bytes, usize>,
    ids: Vec<RowId>,
    series: Option<RecordBatch>,
}

/// The proposed rows, by their position.
#[derive(Default)]
struct Sorted {
    inserted: Vec<usize>,
    /// Each with the owner of its key.
    conflicting: Vec<(usize, usize)>,
}

impl ConflictAction {
    /// Returns that of an INSERT that writes some `fields` of a series table. Storage gives those
    /// their new values by itself, so a DO UPDATE of just these is none.
    ///
    /// # Errors
    /// A target that is no table.
    pub fn of(write: &BoundWrite, fields: impl Iterator<Item = ColumnId>) -> Result<Self> {
        let Some(conflict) = write.on_conflict() else { return Ok(Self::None) };
        let table = write.target.table()?;
        let copied = conflict.update.as_ref().filter(|_| conflict.copies_proposed);
        if copied.is_some_and(|update| {
            fields.collect::<HashSet<_>>() == HashSet::from_iter(update.columns(&table))
        }) {
            return Ok(Self::None);
        }
        Ok(OnConflict::new(&table, conflict).action())
    }
}

impl<'a> OnConflict<'a> {
    pub(super) fn new(table: &'a Table<'a>, conflict: &'a BoundConflict) -> Self {
        Self {
            table,
            arbiters: conflict.arbiters.iter().map(|at| &table.definition.indexes[*at]).collect(),
            has_target: conflict.has_target,
            update: conflict.update.as_ref(),
            condition: conflict.condition.as_ref(),
            has_parameters: conflict.has_parameters,
        }
    }

    pub(super) fn action(&self) -> ConflictAction {
        match &self.update {
            _ if self.arbiters.is_empty() => ConflictAction::None,
            None => ConflictAction::Skip,
            Some(all) if all.values.iter().any(|(at, _)| self.table.is_in_key(*at)) => {
                ConflictAction::Move
            }
            Some(_) => ConflictAction::Update,
        }
    }

    /// Decides which rows are inserted, and which are updated.
    pub(super) async fn run(
        &self,
        ctx: &'a Context<'a>,

        proposed: &RecordBatch,
        params: &[ScalarValue],
    ) -> Result<Unwritten<'a>> {
        let table = self.table;
        ctx.check_rules(table, |rules| &rules.inserted, proposed).await?;
        ctx.check_rows(table, proposed).await?;
        let keys = self.keys(ctx, proposed).await?;
        let (count, noted_count) = (proposed.num_rows(), ctx.row_numbers.rows_count());
        let (mut writer, owners) = match table.schema.is_series() {
            true => (Writer::of(ctx, table).await?, self.series_owners(ctx, proposed).await?),
            false => self.owners(ctx, &keys, count).await?,
        };
        let spans = keys.iter().flat_map(|keys| &keys.spans).flatten().collect();
        let occupied = Box::pin(Occupied::near(&writer.access, spans)).await?;
        let Sorted { inserted, conflicting } =
            self.sorted(&keys, &owners.positions, occupied, count)?;
        let (mut positions, mut written, mut replaced) = (Vec::new(), Vec::new(), None);
        writer.arbiters = self.arbiters.iter().map(|index| index.id).collect();
        // For series, faults of the expressions are reported even without a conflict.
        if let Some(assignments) = self.update
            && (!conflicting.is_empty() || ctx.series.may_repeat())
        {
            let (rows, met): (Vec<usize>, Vec<usize>) = conflicting.into_iter().unzip();
            let existing = match owners.series {
                Some(all) => Found::of_series(all).take(&met)?,
                None => writer.read(table, met.iter().map(|at| owners.ids[*at]).collect()).await?,
            };
            if existing.ids.iter().any(|id| ctx.is_written(table, *id)) {
                return Err(affected_twice());
            }
            // Before WHERE, which must not see a hidden row.
            ctx.check_rules(table, |rules| &rules.overwritten, &existing.rows).await?;
            let relations = |own: &Found, rows: &[usize]| {
                let excluded = take_rows(proposed, rows.iter().copied())?;
                Ok::<_, Error>([own.rows.clone(), excluded])
            };
            let own = self.own_parameters(ctx, &rows)?;
            let own = own.as_ref().map_or(Parameters::Shared(params), Parameters::OfEachRow);
            let chosen = self.chosen(ctx, &relations(&existing, &rows)?, &met, own).await?;
            positions.extend(chosen.iter().map(|at| rows[*at]));
            let old = existing.take(&chosen)?;
            let own = self.own_parameters(ctx, &positions)?;
            let own = own.as_ref().map_or(Parameters::Shared(params), Parameters::OfEachRow);
            let new =
                ctx.updated(table, assignments, &relations(&old, &positions)?, &[], own).await?;
            if self.action() == ConflictAction::Move {
                // These rows may take the keys that were free.
                writer.arbiters.clear();
            }
            writer.assigned = assignments.columns(table);
            replaced = Some((old, new.clone()));
            written.push(new);
        }
        let new = take_rows(proposed, inserted.iter().copied())?;
        positions.extend(inserted);
        written.push(new.clone());
        let mut order: Vec<usize> = (0..positions.len()).collect();
        order.sort_unstable_by_key(|at| positions[*at]);
        ctx.row_numbers.rearrange(count, noted_count, &positions, &order);
        let mut kept = order.iter().map(|at| positions[*at]).peekable();
        let skipped = (0..count).filter(|row| kept.next_if_eq(row).is_none()).collect();
        let all = take_rows(&concat_rows(&table.columns, written)?, order)?;
        Ok(Unwritten { writer, replaced, inserted: new, all, skipped })
    }

    /// Returns the parameters of some proposed rows, if each has its own and DO UPDATE reads them.
    fn own_parameters(&self, ctx: &Context<'_>, rows: &[usize]) -> Result<Option<Batch>> {
        let run = ctx.batch.filter(|_| self.has_parameters && !rows.is_empty());
        run.map(|run| run.batch.take(rows)).transpose()
    }

    /// Divides rows of series into runs of those with a conflict and those without, so that their
    /// triggers fire in the order of the rows.
    pub(super) async fn runs(
        &self,
        ctx: &Context<'_>,
        rows: RecordBatch,
    ) -> Result<Vec<RecordBatch>> {
        let mut has_conflict = vec![false; rows.num_rows()];
        if self.update.is_some() && rows.num_rows() > 1 {
            let owners = self.series_owners(ctx, &rows).await?.positions;
            let Sorted { conflicting, .. } = self.sorted(
                &self.keys(ctx, &rows).await?,
                &owners,
                Occupied::default(),
                rows.num_rows(),
            )?;
            conflicting.into_iter().for_each(|(row, _)| has_conflict[row] = true);
        }
        let mut end = 0;
        let run = |same: &[bool]| {
            end += same.len();
            rows.slice(end - same.len(), same.len())
        };
        Ok(has_conflict.chunk_by(|one, next| one == next).map(run).collect())
    }

    /// Returns the keys that rows have in the arbiters.
    pub(super) async fn keys(&self, ctx: &Context<'_>, rows: &RecordBatch) -> Result<Vec<Keys>> {
        let mut keys = Vec::with_capacity(self.arbiters.len());
        for index in &self.arbiters {
            keys.push(ctx.keys(self.table, index, rows).await?);
        }
        if !self.has_target {
            keys.extend(ctx.partition_keys(self.table, rows).await?);
        }
        Ok(keys)
    }

    async fn series_owners(&self, ctx: &Context<'_>, proposed: &RecordBatch) -> Result<Owners> {
        let (table, mut owners, mut found, mut count) =
            (self.table, Owners::default(), Vec::new(), 0);
        for index in &self.arbiters {
            let rows = ctx.series.find(table.schema, &table.key_columns(index), proposed).await?;
            ctx.host.check_in_snapshot(table.schema, &rows).await?;
            let keys = ctx.keys(table, index, &rows).await?;
            let owner = |row| Some((keys.unique(row)?.clone(), count + row));
            owners.positions.extend((0..rows.num_rows()).filter_map(owner));
            count += rows.num_rows();
            found.push(rows);
        }
        Ok(Owners { series: Some(concat_rows(&table.columns, found)?), ..owners })
    }

    /// Finds the rows that have the proposed keys. DO UPDATE locks them, and then takes another snapshot.
    async fn owners(
        &self,
        ctx: &'a Context<'a>,
        keys: &[Keys],
        count: usize,
    ) -> Result<(Writer<'a>, Owners)> {
        let unique = |keys: &Keys| {
            (0..count).filter_map(|row| keys.unique(row).cloned()).collect::<Vec<_>>()
        };
        let entries: Vec<Bytes> = keys.iter().flat_map(unique).collect();
        let mut writer = Writer::open(ctx, self.table.schema.database).await?;
        writer.enter(self.table).await?;
        // A skipped row stays skipped, and the insert of another depends on its free key by itself.
        let is_final = ctx.host.snapshot().is_none();
        let access = if is_final { writer.access.unchecked() } else { writer.access.clone() };
        let found = access.get(&entries).await?;
        let (mut owners, mut firsts) = (Owners::default(), HashMap::new());
        for (entry, id) in entries.iter().zip(&found) {
            let Some(id) = id else { continue };
            let id = RowId::from_bytes(id)?;
            let at = firsts.entry(id).or_insert_with(|| {
                owners.ids.push(id);
                owners.ids.len() - 1
            });
            owners.positions.insert(entry.clone(), *at);
        }
        if self.update.is_some() && !owners.ids.is_empty() {
            let moves = self.action() == ConflictAction::Move;
            let mode = if moves { RowLockMode::Update } else { RowLockMode::NoKeyUpdate };
            ctx.lock(mode, &self.table.row_keys(&owners.ids)).await?;
            writer = Writer::open(ctx, self.table.schema.database).await?;
            writer.enter(self.table).await?;
            if writer.access.unchecked().get(&entries).await? != found {
                return Err(stale());
            }
        }
        if ctx.host.snapshot().is_some() {
            writer.check_in_snapshot(&self.table.row_keys(&owners.ids)).await?;
        }
        Ok((writer, owners))
    }

    fn sorted(
        &self,
        keys: &[Keys],
        owners: &HashMap<Bytes, usize>,
        mut occupied: Occupied,
        count: usize,
    ) -> Result<Sorted> {
        let (mut sorted, mut inserted) = (Sorted::default(), HashSet::new());
        for row in 0..count {
            let own = || keys.iter().filter_map(|keys| keys.unique(row));
            let spans = || keys.iter().filter_map(|keys| keys.spans.get(row)?.as_ref());
            if spans().any(|span| occupied.overlaps(span)) {
                continue;
            }
            let owner = own().find_map(|key| owners.get(key));
            match (owner, own().any(|key| inserted.contains(&key[..])), &self.update) {
                (None, false, _) => {
                    inserted.extend(own().map(|key| &key[..]));
                    spans().for_each(|span| occupied.add(span));
                    sorted.inserted.push(row);
                }
                (_, _, None) => {}
                (Some(id), ..) => sorted.conflicting.push((row, *id)),
                (None, true, _) => return Err(affected_twice()),
            }
        }
        Ok(sorted)
    }

    /// Returns the conflicts that meet the WHERE of DO UPDATE.
    async fn chosen(
        &self,
        ctx: &Context<'_>,
        relations: &[RecordBatch],
        owners: &[usize],
        params: Parameters<'_>,
    ) -> Result<Vec<usize>> {
        let mut chosen: Vec<usize> = (0..owners.len()).collect();
        if let Some(condition) = self.condition {
            chosen = true_rows(&ctx.test(condition, relations, params).await?);
        }
        let last: HashMap<usize, usize> = owners.iter().copied().zip(0..).collect();
        if chosen.iter().any(|at| last[&owners[*at]] != *at) {
            return Err(affected_twice());
        }
        Ok(chosen)
    }
}

pub(super) fn affected_twice() -> Error {
    Error::new("21000", "ON CONFLICT DO UPDATE command cannot affect row a second time").hint(
        "Ensure that no rows proposed for insertion within the same command have duplicate constrained values.",
    )
}
