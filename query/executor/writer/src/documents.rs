//! Documents in unique and foreign keys. An index holds their text, so it would tell 1.0 from 1,
//! which are equal. Therefore a key takes only the shortest spelling of a number. A restore takes any,
//! because its rows were valid where they come from.

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::record_batch::RecordBatch;
use model::ordinary::{ColumnType, Index, IndexKey};
use values::error::{Error, Result};
use values::json::{has_trailing_zeros, parse};

use crate::compiled::evaluated;
use crate::{Context, Styles, Table, TableExpression};

impl Context<'_> {
    /// Refuses the documents in all keys of new rows whose text is not the only one of their value.
    pub(super) async fn check_documents(
        &self,
        table: &Table<'_>,
        rows: &RecordBatch,
    ) -> Result<()> {
        for key in &table.definition.foreign_keys {
            for id in &key.columns {
                let at = table.position(*id)?;
                if is_document(&table.definition.columns[at].column_type)
                    && first_padded(rows.column(at)).is_some()
                    && !self.host.is_restoring()
                {
                    return Err(refusal(&key.name));
                }
            }
        }
        for index in table.unique_indexes() {
            self.check_unique_documents(table, index, rows).await?;
        }
        Ok(())
    }

    /// Does [`Self::check_documents`] for one unique index.
    pub(super) async fn check_unique_documents(
        &self,
        table: &Table<'_>,
        index: &Index,
        rows: &RecordBatch,
    ) -> Result<()> {
        let columns = &table.definition.columns;
        for (at, key) in index.keys.iter().enumerate() {
            let may_be_document = match key {
                IndexKey::Column(id, _) => is_document(&columns[table.position(*id)?].column_type),
                IndexKey::Expression(text) => {
                    text.to_ascii_lowercase().contains("jsonb")
                        || columns.iter().any(|column| is_document(&column.column_type))
                }
            };
            if !may_be_document || self.host.is_restoring() {
                continue;
            }
            let keys = self.keys(table, index, rows).await?;
            let Some(row) = first_padded(&keys.values[at]) else { continue };
            if let IndexKey::Expression(text) = key {
                // Its form does not tell a document from a text, but `to_jsonb` quotes only the latter.
                let document = self
                    .plan_over(table, TableExpression::AsJson(text), Styles::Default)
                    .await?
                    .expression;
                if first_padded(&evaluated(&document, &self.in_zone(&rows.slice(row, 1))?)?)
                    .is_none()
                {
                    continue;
                }
            }
            return Err(refusal(&index.name));
        }
        Ok(())
    }
}

fn is_document(column_type: &ColumnType) -> bool {
    match column_type {
        ColumnType::Array(element) => is_document(element),
        other => *other == ColumnType::Jsonb,
    }
}

/// Returns the first row that reads as a document with trailing zeros, or is an array with such a one.
fn first_padded(values: &ArrayRef) -> Option<usize> {
    if let Some(lists) = values.as_list_opt::<i32>() {
        return lists.iter().position(|items| items.as_ref().and_then(first_padded).is_some());
    }
    let is_padded = |text: &str| {
        text.contains('.') && parse(text).is_ok_and(|read| has_trailing_zeros(&read.value))
    };
    values.as_string_opt::<i32>()?.iter().position(|text| text.is_some_and(is_padded))
}

fn refusal(key: &str) -> Error {
    Error::unsupported(format!("a jsonb number with trailing zeros in the key \"{key}\""))
        .hint("write 1.5 for 1.50, and 1 for 1.0")
}
