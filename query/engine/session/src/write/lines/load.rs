//! Stores the rows of another database's files: a long run of batches, of any age, whose fields may change their type.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use futures::future::BoxFuture;
use intake::influx::TableRows;
use model::sqlstate;
use model::{ColumnKind, RowBatch, TableSchema, TagSet, ValueType};
use values::error::{Error, Result};

use super::batch::{column_name, value_type};
use crate::state::Session;
use crate::state::notice::Notice;
use crate::write::new_buckets::wait_for_buckets;
use crate::write::points::too_new;

/// The most fields whose change of type is reported.
const REPORTED_MAX: usize = 20;

/// What was loaded into one database.
#[derive(Debug, Default)]
pub struct Load {
    values: u64,
    too_old: u64,
    /// How many values were refused, and why the first was.
    refused: Option<(u64, Error)>,
    /// Tables and fields with values of another type than their column, and what became of these.
    changed: BTreeMap<(String, String), String>,
}

impl Load {
    /// Returns how many values are stored.
    pub fn values(&self) -> u64 {
        self.values
    }

    /// Stores all rows that can be stored. If they need many new buckets, it waits for them.
    ///
    /// # Errors
    /// Something that is not the fault of some rows.
    pub fn store<'a>(
        &'a mut self,
        session: &'a Arc<Session>,
        database: &'a Arc<meta::Database>,
        batches: Vec<TableRows>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let (writable, mut new_types) =
                (database.writable_times(session.now_ns()), HashMap::new());
            let mut kept = Vec::with_capacity(batches.len());
            for TableRows { table, series, row_series, times, fields } in batches {
                let series = series.iter().map(|tags| TagSet::new(tags)).collect();
                let mut batch = RowBatch { table, series, row_series, times, fields };
                if batch.times.iter().any(|time| !writable.contains(*time)) {
                    let count = batch.times.len();
                    let rows = (0..count as u32)
                        .filter(|row| writable.contains(batch.times[*row as usize]));
                    let rows: Vec<u32> = rows.collect();
                    let new_count = batch.times.iter().filter(|time| **time > writable.max).count();
                    self.too_old += ((count - rows.len() - new_count) * batch.fields.len()) as u64;
                    if new_count > 0 {
                        self.refused.get_or_insert((0, too_new(database))).0 +=
                            (new_count * batch.fields.len()) as u64;
                    }
                    batch = batch.select(&rows).into_owned();
                }
                if batch.times.is_empty() {
                    continue;
                }
                let table = session.catalog().table(database.id, &batch.table).cloned();
                if table.as_ref().is_some_and(|table| table.keyless) {
                    let message = format!(
                        "table \"{}\" has no key, so fields cannot be joined by time",
                        batch.table
                    );
                    return Err(Error::new("42809", message)
                        .hint("rename the table, or load into another database"));
                }
                self.fit_types(&mut batch, table.as_deref(), &mut new_types)?;
                wait_for_buckets(
                    session.database(),
                    database,
                    &batch.times,
                    &session.running_now(),
                )
                .await?;
                kept.push(batch);
            }
            let written = session.write_batches_to(database, &kept).await?;
            for batch in &kept {
                self.values += (batch.times.len() * batch.fields.len()) as u64;
            }
            for (part, mut error) in written.refused {
                let batch = &kept[part.batch];
                let values = (part.rows.len() * batch.fields.len()) as u64;
                self.values -= values;
                // The TTL may have passed over them since they were looked at.
                if error.sqlstate == sqlstate::DATETIME_FIELD_OVERFLOW {
                    self.too_old += values;
                    continue;
                }
                error.message = format!("table \"{}\": {}", batch.table, error.message);
                self.refused.get_or_insert((0, error)).0 += values;
            }
            Ok(())
        })
    }

    /// Tells the client what was loaded, and what was not.
    ///
    /// # Errors
    /// Some values were refused.
    pub fn finish(self, session: &Session, database: &str) -> Result<()> {
        let warn = |message: String| session.notice(Notice::warning("01000", message));
        let Self { values, too_old, .. } = self;
        session.notice(Notice::plain(format!("database \"{database}\" got {values} values")));
        if too_old > 0 {
            warn(format!(
                "{too_old} values are older than the TTL of database \"{database}\" and are left out"
            ));
        }
        for ((table, field), outcome) in self.changed {
            warn(format!(
                "field \"{field}\" of \"{database}\".\"{table}\" has several types: {outcome}"
            ));
        }
        let Some((count, mut error)) = self.refused else { return Ok(()) };
        error.message = format!(
            "{count} values for database \"{database}\" were refused; the first of {}",
            error.message
        );
        Err(error)
    }

    /// Turns integers for a column of floats into floats, as InfluxDB's queries do. Other values that do not fit
    /// their column get one of their own. `new_types` has the types of columns that do not exist yet.
    fn fit_types(
        &mut self,
        batch: &mut RowBatch,
        table: Option<&TableSchema>,
        new_types: &mut HashMap<(String, String), ValueType>,
    ) -> Result<()> {
        let kind_of = |name: &str| table?.column(name).map(|column| column.kind);
        for (name, values) in &mut batch.fields {
            let own = value_type(values.data_type())?;
            let key = || (batch.table.clone(), name.clone());
            let stored = match kind_of(&column_name(name, ColumnKind::Field(own), kind_of)) {
                Some(ColumnKind::Field(stored)) => stored,
                _ => *new_types.entry(key()).or_insert(own),
            };
            if own == stored {
                continue;
            }
            let (key, type_name) = (key(), influx_type(own));
            let outcome = if stored == ValueType::F64 && values.data_type().is_integer() {
                *values = cast(values, &DataType::Float64)?;
                format!("its {type_name} values are stored as floats")
            } else {
                *name = format!("{name}_{type_name}");
                format!("its {type_name} values are in the column \"{name}\"")
            };
            if self.changed.len() < REPORTED_MAX {
                self.changed.insert(key, outcome);
            }
        }
        Ok(())
    }
}

fn influx_type(value_type: ValueType) -> &'static str {
    match value_type {
        ValueType::F64 => "float",
        ValueType::I64 => "integer",
        ValueType::U64 => "unsigned",
        ValueType::Bool => "boolean",
        ValueType::Str => "string",
    }
}
