//! Finds the one row that an UPDATE or DELETE names by a unique key, without a query.
//!
//! The row is read after it is locked, so writers of one row follow each other without starting again.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::ArrayRef;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, Expr};
use model::ordinary::{ColumnType, OrdinaryColumn};
use ordinary_tables::key::{index_prefixes, key_bytes};
use ordinary_tables::row::{RowId, StoredRow};
use values::error::Result;

use crate::assign::assign;
use crate::given::Given;
use crate::returning::plain_column;
use crate::rows::{Found, Writer};
use crate::{Context, Table, stale};

/// A WHERE that only says which values some columns have, those of a unique index among them.
pub(super) struct KeyCondition {
    /// The value of each of these columns, by position.
    values: BTreeMap<usize, ArrayRef>,
    /// The key of their entry in that index.
    entry: Bytes,
}

impl KeyCondition {
    /// Returns `None` for any other condition.
    pub(super) fn of(
        ctx: &Context<'_>,
        table: &Table<'_>,
        alias: &ast::Ident,
        selection: &Expr,
        params: &[ScalarValue],
    ) -> Option<Self> {
        let (mut values, mut rest) = (BTreeMap::new(), vec![selection]);
        while let Some(condition) = rest.pop() {
            match condition {
                Expr::Nested(inner) => rest.push(inner),
                Expr::BinaryOp { left, op: BinaryOperator::And, right } => {
                    rest.extend([&**left, &**right])
                }
                Expr::BinaryOp { left, op: BinaryOperator::Eq, right } => {
                    let at = plain_column(table, alias, left, false)?;
                    let value = compared(ctx, &table.definition.columns[at], right, params)?;
                    if values.insert(at, value).is_some() {
                        return None;
                    }
                }
                _ => return None,
            }
        }
        let index = table.definition.unique_index_within(|at| values.contains_key(&at))?;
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
        ctx.lock(&key).await?;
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
    value: &Expr,
    params: &[ScalarValue],
) -> Option<ArrayRef> {
    use ColumnType::{I16, I32, I64, Inet, Macaddr, Text, Uuid, Varchar};
    let string = |text: &str| ScalarValue::from(text).to_array().ok();
    let assigned = |value: ArrayRef| assign(&value, column, &ctx.clock.zone).ok();
    let value = match (&column.column_type, ctx.given(value, column, params).ok()?) {
        (I16 | I32 | I64, Given::Number(digits) | Given::Text(digits)) => {
            assigned(ScalarValue::from(digits.parse::<i64>().ok()?).to_array().ok()?)?
        }
        (I16 | I32 | I64, Given::Typed(value)) if value.data_type().is_signed_integer() => {
            assigned(value)?
        }
        (Text | Varchar(_), Given::Text(text)) => string(&text)?,
        (Uuid | Inet | Macaddr, Given::Text(text)) => assigned(string(&text)?)?,
        _ => return None,
    };
    key_bytes(std::slice::from_ref(&value)).is_ok().then_some(value)
}
