//! ON CONFLICT: what becomes of the rows whose key is taken.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{self, Expr};
use model::ordinary::Index;
use sql::ast::quoted;
use values::error::{Error, Result};

use crate::row::RowId;
use crate::write::arbiters::arbiters;
use crate::write::change::Assignments;
use crate::write::compiled::truth_values;
use crate::write::insert::Unwritten;
use crate::write::writer::{Found, Keys, Writer};
use crate::write::{Context, Host, Relation, Table, stale, take_rows, true_rows};

/// The name of the rows that an INSERT proposes.
pub(super) const EXCLUDED: &str = "excluded";

/// An ON CONFLICT whose names are resolved.
pub(super) struct OnConflict<'a> {
    table: &'a Table<'a>,
    arbiters: Vec<&'a Index>,
    /// What DO UPDATE assigns, and its WHERE; `None` for DO NOTHING.
    pub(super) update: Option<(Assignments, Option<&'a Expr>)>,
}

/// The proposed rows, by their position.
#[derive(Default)]
struct Sorted {
    inserted: Vec<usize>,
    /// Each with the row that has its key.
    conflicting: Vec<(usize, RowId)>,
}

impl<'a> OnConflict<'a> {
    pub(super) fn of(
        table: &'a Table<'a>,
        on: &'a ast::OnConflict,
        host: Option<&dyn Host>,
    ) -> Result<Self> {
        let update = match &on.action {
            ast::OnConflictAction::DoNothing => None,
            ast::OnConflictAction::DoUpdate(update) => {
                Some((Assignments::of(table, &update.assignments)?, update.selection.as_ref()))
            }
        };
        let arbiters = match &on.conflict_target {
            None if update.is_some() => {
                let message =
                    "ON CONFLICT DO UPDATE requires inference specification or constraint name";
                return Err(Error::syntax(message).hint("For example, ON CONFLICT (column_name)."));
            }
            None => table.unique_indexes().collect(),
            Some(target) => arbiters(table, target, update.is_some(), host)?,
        };
        Ok(Self { table, arbiters, update })
    }

    /// Decides which rows are inserted, and which are updated.
    pub(super) async fn run(
        &self,
        ctx: &'a Context<'a>,
        alias: &ast::Ident,
        proposed: &RecordBatch,
        params: &[ScalarValue],
    ) -> Result<Unwritten<'a>> {
        let table = self.table;
        ctx.check_rows(table, proposed).await?;
        let mut keys = Vec::with_capacity(self.arbiters.len());
        for index in &self.arbiters {
            keys.push(ctx.keys(table, index, proposed).await?);
        }
        let count = proposed.num_rows();
        let (writer, owners) = self.owners(ctx, &keys, count).await?;
        let Sorted { inserted, conflicting } = self.sorted(&keys, &owners, count)?;
        let (mut positions, mut written, mut replaced) = (Vec::new(), Vec::new(), None);
        if !conflicting.is_empty() {
            let (rows, ids): (Vec<usize>, Vec<RowId>) = conflicting.into_iter().unzip();
            if ids.iter().any(|id| ctx.is_written(table, *id)) {
                return Err(affected_twice());
            }
            let existing = writer.read(table, ids).await?;
            let relations = vec![
                (alias.clone(), existing.rows),
                (quoted(EXCLUDED), take_rows(proposed, rows.iter().copied())?),
            ];
            let chosen = self.chosen(ctx, &relations, &existing.ids, params).await?;
            let of_chosen = |(name, all): &Relation| {
                Ok((name.clone(), take_rows(all, chosen.iter().copied())?))
            };
            let relations = relations.iter().map(of_chosen).collect::<Result<Vec<_>>>()?;
            let old = Found {
                ids: chosen.iter().map(|at| existing.ids[*at]).collect(),
                rows: relations[0].1.clone(),
            };
            let assignments = self.update.as_ref().map_or(&[][..], |(all, _)| &all.0);
            let new = ctx.updated(table, assignments, relations, params).await?;
            replaced = Some((old, new.clone()));
            positions.extend(chosen.iter().map(|at| rows[*at]));
            written.push(new);
        }
        let new = take_rows(proposed, inserted.iter().copied())?;
        positions.extend(inserted);
        written.push(new.clone());
        let mut order: Vec<usize> = (0..positions.len()).collect();
        order.sort_unstable_by_key(|at| positions[*at]);
        let all = take_rows(&concat_batches(&table.columns, &written)?, order)?;
        Ok(Unwritten { writer, replaced, inserted: new, all })
    }

    /// Finds the rows that have the proposed keys. DO UPDATE locks them, and then takes another snapshot.
    async fn owners(
        &self,
        ctx: &'a Context<'a>,
        keys: &[Keys],
        count: usize,
    ) -> Result<(Writer<'a>, HashMap<Bytes, RowId>)> {
        let unique = |keys: &Keys| {
            (0..count).filter_map(|row| keys.unique(row).cloned()).collect::<Vec<_>>()
        };
        let entries: Vec<Bytes> = keys.iter().flat_map(unique).collect();
        let mut writer = Writer::open(ctx, self.table.schema.database).await?;
        writer.enter(self.table).await?;
        let found = writer.access.get(&entries).await?;
        let mut owners = HashMap::new();
        for (entry, id) in entries.iter().zip(&found) {
            if let Some(id) = id {
                owners.insert(entry.clone(), RowId::from_bytes(id)?);
            }
        }
        if self.update.is_some() && !owners.is_empty() {
            let ids: Vec<RowId> = owners.values().copied().collect();
            ctx.lock(&self.table.row_keys(&ids)).await?;
            writer = Writer::open(ctx, self.table.schema.database).await?;
            writer.enter(self.table).await?;
            if writer.access.unchecked().get(&entries).await? != found {
                return Err(stale());
            }
        }
        Ok((writer, owners))
    }

    fn sorted(
        &self,
        keys: &[Keys],
        owners: &HashMap<Bytes, RowId>,
        count: usize,
    ) -> Result<Sorted> {
        let (mut sorted, mut inserted) = (Sorted::default(), HashSet::new());
        for row in 0..count {
            let own = || keys.iter().filter_map(|keys| keys.unique(row));
            let owner = own().find_map(|key| owners.get(key));
            match (owner, own().any(|key| inserted.contains(&key[..])), &self.update) {
                (None, false, _) => {
                    inserted.extend(own().map(|key| &key[..]));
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
        relations: &[Relation],
        ids: &[RowId],
        params: &[ScalarValue],
    ) -> Result<Vec<usize>> {
        let mut chosen: Vec<usize> = (0..ids.len()).collect();
        if let Some((_, Some(selection))) = &self.update {
            let values = ctx.evaluate_in_order(relations.to_vec(), &[selection], params).await?;
            chosen = true_rows(&truth_values(&values[0])?);
        }
        let last: HashMap<RowId, usize> = ids.iter().copied().zip(0..).collect();
        if chosen.iter().any(|at| last[&ids[*at]] != *at) {
            return Err(affected_twice());
        }
        Ok(chosen)
    }
}

fn affected_twice() -> Error {
    Error::new("21000", "ON CONFLICT DO UPDATE command cannot affect row a second time").hint(
        "Ensure that no rows proposed for insertion within the same command have duplicate constrained values.",
    )
}
