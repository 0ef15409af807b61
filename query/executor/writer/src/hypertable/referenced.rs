//! Foreign keys whose parent is a hypertable. Their children are ordinary tables.
//!
//! Invariant: a statement that removes keys of the parent writes the foreign key's *mark*, and looks
//! for children. One that adds children depends on the mark, and then looks for their parents. So
//! one of two such transactions that overlap fails.

use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::{Array, ArrayRef, Int64Array, new_null_array};
use foldhash::HashSet;
use model::ordinary::ForeignKey;
use ordinary_tables::key::{index_prefixes, key_bytes};
use ordinary_tables::row::RowId;
use values::error::{Error, Result};

use super::MARKS;
use crate::Table;
use crate::assign::assign;
use crate::references::{parent_index, taken};
use crate::rows::Writer;

/// All keys share one mark, because one for each would outlive its row.
fn mark_of(child: &Table<'_>, foreign_key: &ForeignKey) -> Result<Bytes> {
    let number: ArrayRef = Arc::new(Int64Array::from(vec![i64::from(foreign_key.id.0)]));
    let mark = index_prefixes(child.schema.id, MARKS, &[number])?.pop();
    mark.map(|mark| mark.bytes).ok_or_else(|| Error::internal("a mark has a key"))
}

impl Writer<'_> {
    /// Makes the transactions fail that have found a parent for new children, and commit later.
    pub(crate) fn mark_removal(&self, child: &Table<'_>, foreign_key: &ForeignKey) -> Result<()> {
        self.put_entry(mark_of(child, foreign_key)?, RowId::fresh(self.ctx.cluster.row_session()))
    }

    /// Returns the positions of those keys that no row of the parent has.
    pub(crate) async fn missing_in_hypertable(
        &self,
        child: &Table<'_>,
        foreign_key: &ForeignKey,
        keys: &[ArrayRef],
    ) -> Result<Vec<usize>> {
        self.access.get(&[mark_of(child, foreign_key)?]).await?;
        let (parent, zone) = (self.table(foreign_key.parent)?, &self.ctx.clock.zone);
        let ids = parent_index(&parent, foreign_key)?.leading_columns();
        let positions = ids.map(|id| parent.position(id)).collect::<Result<Vec<_>>>()?;
        let converted = |keys: &[ArrayRef]| -> Result<Vec<ArrayRef>> {
            let columns = positions.iter().map(|at| &parent.definition.columns[*at]);
            keys.iter().zip(columns).map(|(values, column)| assign(values, column, zone)).collect()
        };
        // A key that does not fit the parent's types has no parent.
        let mut rows = Vec::from_iter(0..keys.first().map_or(0, Array::len));
        let all = rows.clone();
        if converted(keys).is_err() {
            rows.retain(|row| taken(keys, &[*row]).and_then(|one| converted(&one)).is_ok());
        }
        let fitting = taken(keys, &rows)?;
        let nulls = parent
            .columns
            .fields()
            .iter()
            .map(|field| new_null_array(field.data_type(), rows.len()));
        let mut columns: Vec<_> = nulls.collect();
        positions.iter().zip(converted(&fitting)?).for_each(|(at, values)| columns[*at] = values);
        let mut found = HashSet::default();
        if !rows.is_empty() {
            let (_open, sought) =
                (self.ctx.host.open(parent.schema), parent.batch(columns, rows.len())?);
            let stored = self.ctx.series.find(parent.schema, &positions, &sought).await?;
            let stored: Vec<_> =
                positions.iter().map(|at| Arc::clone(stored.column(*at))).collect();
            found.extend(key_bytes(&stored)?.iter().flatten().map(<[u8]>::to_vec));
        }
        let keys = key_bytes(keys)?;
        Ok(all.into_iter().filter(|row| !found.contains(keys.value(*row))).collect())
    }
}
