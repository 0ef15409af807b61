//! Finds the one row that an UPDATE or DELETE names by a unique key, without a query.
//!
//! The row is read after it is locked, so writers of one row follow each other without starting again.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use cluster::RowLockMode;
use datafusion::arrow::array::ArrayRef;
use datafusion::common::ScalarValue;
use model::ordinary::{ColumnType, OrdinaryColumn};
use ordinary_tables::key::{index_prefixes, key_bytes};
use ordinary_tables::row::{RowId, StoredRow};
use values::error::Result;

use crate::assign::assign;
use crate::bound::{BoundValue, KeyLookup};
use crate::cells::Cell;
use crate::rows::{Found, Writer};
use crate::{Context, Table, stale};

/// A [`KeyLookup`] with the values of one run.
pub(super) struct KeyCondition {
    /// The value of each of these columns, by position.
    values: BTreeMap<usize, ArrayRef>,
    /// The key of their entry in that index.
    entry: Bytes,
}

impl KeyLookup {
    /// Returns whether equal values of a type are known to have equal keys.
    pub fn compares(column_type: &ColumnType) -> bool {
        use ColumnType::{I16, I32, I64, Inet, Macaddr, Text, Uuid, Varchar};
        matches!(column_type, I16 | I32 | I64 | Inet | Macaddr | Text | Uuid | Varchar(_))
    }
}

impl KeyCondition {
    /// Returns `None` if a value is NULL, or is not exactly one of its column.
    pub(super) fn new(
        ctx: &Context<'_>,
        table: &Table<'_>,
        lookup: &KeyLookup,
        params: &[ScalarValue],
    ) -> Option<Self> {
        let mut values = BTreeMap::new();
        for (at, value) in &lookup.values {
            values.insert(*at, compared(ctx, &table.definition.columns[*at], value, params)?);
        }
        let index = &table.definition.indexes[lookup.index];
        let value = |id| values.get(&table.definition.position(id)?).map(Arc::clone);
        let key = index.leading_columns().map(value).collect::<Option<Vec<_>>>()?;
        let entry = index_prefixes(table.schema.id, index.space, &key).ok()?.pop()?.bytes;
        Some(Self { values, entry })
    }

    /// Locks and reads the row that meets it, if there is one. The commit depends on that row.
    pub(super) async fn lock_row<'a>(
        &self,
        ctx: &'a Context<'a>,
        table: &Table<'_>,
        mode: RowLockMode,
    ) -> Result<Option<(StoredRow, Found, Writer<'a>)>> {
        let earlier = Writer::open(ctx, table.schema.database).await?.access.unchecked();
        earlier.enter(table.schema).await?;
        let Some(id) = earlier.get(std::slice::from_ref(&self.entry)).await?.pop().flatten() else {
            return Ok(None);
        };
        let id = RowId::from_bytes(&id)?;
        let key = table.row_keys(&[id]);
        // A row that fails the other conditions is not waited for.
        let value = earlier.get(&key).await?.pop().flatten().ok_or_else(stale)?;
        let mut row = StoredRow { id, value };
        let Some(mut found) = self.matching(table, &row)? else { return Ok(None) };
        drop(earlier);
        ctx.lock(mode, &key).await?;
        let mut writer = Writer::open(ctx, table.schema.database).await?;
        writer.enter(table).await?;
        let value = writer.access.get(&key).await?.pop().flatten().ok_or_else(stale)?;
        if value != row.value {
            row.value = value;
            found = self.matching(table, &row)?.ok_or_else(stale)?;
        }
        Ok(Some((row, found, writer)))
    }

    fn matching(&self, table: &Table<'_>, row: &StoredRow) -> Result<Option<Found>> {
        let found = table.decode(std::slice::from_ref(row))?;
        let is_equal = |(at, value): (&usize, &ArrayRef)| {
            // The wanted value fits a key, so a longer one differs from it.
            let key = |value| key_bytes(std::slice::from_ref(value)).ok();
            key(found.rows.column(*at)) == key(value)
        };
        Ok(self.values.iter().all(is_equal).then_some(found))
    }
}

/// Returns the constant that a column is compared with, if equal keys then mean equal values.
fn compared(
    ctx: &Context<'_>,
    column: &OrdinaryColumn,
    value: &BoundValue,
    params: &[ScalarValue],
) -> Option<ArrayRef> {
    use ColumnType::{I16, I32, I64, Inet, Macaddr, Text, Uuid, Varchar};
    let string = |text: &str| ScalarValue::from(text).to_array().ok();
    let assigned = |value: ArrayRef| assign(&value, column, &ctx.clock.zone).ok();
    let value = match (&column.column_type, Cell::of(value, &[], params).ok()?) {
        (I16 | I32 | I64, Cell::Number(digits) | Cell::Text(digits)) => {
            assigned(ScalarValue::from(digits.parse::<i64>().ok()?).to_array().ok()?)?
        }
        (I16 | I32 | I64, Cell::Typed(value)) if value.data_type().is_signed_integer() => {
            assigned(value.to_array().ok()?)?
        }
        (Text | Varchar(_), Cell::Text(text)) => string(text)?,
        (Uuid | Inet | Macaddr, Cell::Text(text)) => assigned(string(text)?)?,
        _ => return None,
    };
    key_bytes(std::slice::from_ref(&value)).is_ok().then_some(value)
}
