//! Reads the table that is copied, by queries of some days.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, TimestampNanosecondArray};
use datafusion::arrow::compute::{cast, filter_record_batch};
use datafusion::arrow::datatypes::{DataType, TimeUnit, TimestampMicrosecondType};
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use expressions::functions::stored::to_stored;
use futures::{StreamExt, TryStreamExt};
use lake::{Column, DataFile, DayWriter, Run};
use meta::{Catalog, Database, Precision};
use model::ordinary::{ColumnType, OrdinaryColumn, OrdinaryTable, Relation};
use model::schema::time_type;
use model::time::DAY_NS;
use model::{ColumnId, TableId, TableSchema, sqlstate};
use runtime::database::running::CopyProgress;
use session::write::points::bound_of;
use session::{Session, planning};
use sql::fragment::Fragment;
use values::error::{Error, Result};

use super::lake_error;

/// A table with the columns that it had when the run began.
pub(super) struct Source<'a> {
    pub(super) session: &'a Arc<Session>,
    pub(super) database: Arc<Database>,
    pub(super) table: Arc<TableSchema>,
    pub(super) columns: Vec<Column>,
    progress: &'a CopyProgress,
}

impl<'a> Source<'a> {
    pub(super) async fn open(
        session: &'a Arc<Session>,
        listed: &TableSchema,
        progress: &'a CopyProgress,
    ) -> Result<Self> {
        let catalog = session.database().catalog();
        let table = table_of(&catalog, listed.id)
            .filter(|table| table.name == listed.name && table.is_series() == listed.is_series());
        let found = table.zip(catalog.database_by_id(listed.database).cloned());
        let (table, database) = found.ok_or_else(|| altered(listed))?;
        let mut source = Self { session, database, table, columns: Vec::new(), progress };
        let schema =
            source.query(source.select(&source.names()).clause("{0} LIMIT 0"), &[]).await?.schema();
        for ((id, name), field) in columns_of(&source.table).into_iter().zip(schema.fields()) {
            source.columns.push(Column {
                id: Some(id),
                name: name.to_owned(),
                data_type: field.data_type().clone(),
            });
        }
        if source.table.definition().is_none() && source.database.options.precision == Precision::Ns
        {
            let mut name = "time_ns".to_owned();
            while source.table.column(&name).is_some() {
                name.push('_');
            }
            source.columns.push(Column { id: None, name, data_type: DataType::Int64 });
        }
        Ok(source)
    }

    /// Fails unless the queries have read the columns that they meant. Added ones do no harm.
    pub(super) fn check_unaltered(&self) -> Result<()> {
        let catalog = self.session.database().catalog();
        let is_same = table_of(&catalog, self.table.id).is_some_and(|now| {
            now.name == self.table.name
                && BTreeSet::from_iter(columns_of(&now))
                    .is_superset(&BTreeSet::from_iter(columns_of(&self.table)))
        });
        if is_same { Ok(()) } else { Err(altered(&self.table)) }
    }

    /// Returns the places of the columns that tell the rows of a series table apart, if any do.
    pub(super) fn key(&self) -> Option<Vec<usize>> {
        let ids: Vec<ColumnId> = match self.table.hypertable() {
            Some(table) => table.unique_indexes().next()?.leading_columns().collect(),
            None if self.table.keyless => return None,
            None => self.table.tags().map(|tag| tag.id).chain([ColumnId::TIME]).collect(),
        };
        ids.into_iter().map(|id| self.columns.iter().position(|one| one.id == Some(id))).collect()
    }

    /// Returns those of some days that lie between their first and their last row.
    pub(super) async fn trim(&self, days: &BTreeSet<i64>) -> Result<Vec<i64>> {
        let Some((first, last)) = days.first().zip(days.last()) else { return Ok(Vec::new()) };
        let (ends, mut params) =
            (Fragment::name(self.table.time_name()).clause("min({0}), max({0})"), Vec::new());
        let query = self.select_within(&ends, *first..=*last, &mut params);
        let (mut rows, mut ends) = (self.query(query, &params).await?, Vec::new());
        while let Some(batch) = rows.try_next().await? {
            for column in batch.columns() {
                ends.extend(
                    stored_times(column)?.iter().flatten().map(|time| time.div_euclid(DAY_NS)),
                );
            }
        }
        let [first, last] = ends[..] else { return Ok(Vec::new()) };
        Ok(days.range(first..=last).copied().collect())
    }

    /// Writes ascending days from one query, which sees each transaction as a whole.
    pub(super) async fn write_days(&self, run: &Run, days: &[i64]) -> Result<Vec<DataFile>> {
        let (names, mut params, mut parts) = (self.names(), Vec::new(), Vec::new());
        for stretch in days.chunk_by(|day, next| day + 1 == *next) {
            parts.push(self.select_within(
                &names,
                stretch[0]..=stretch[stretch.len() - 1],
                &mut params,
            ));
        }
        self.write(run, self.query(Fragment::join(" UNION ALL ", parts), &params).await?).await
    }

    /// Writes all rows of an ordinary table but those of the days that have files in the run.
    pub(super) async fn write_all(&self, run: &Run) -> Result<Vec<DataFile>> {
        let rows = self.query(self.select(&self.names()), &[]).await?;
        let Some(time) = run.state.files.iter().find_map(|file| run.time_column_of(file)) else {
            return self.write(run, rows).await;
        };
        let (schema, kept) =
            (rows.schema(), BTreeSet::from_iter(run.state.files.iter().map(|file| file.day)));
        let others = rows.map(move |batch| {
            let batch = batch?;
            let times =
                cast(batch.column(time), &DataType::Timestamp(TimeUnit::Microsecond, None))?;
            let days = times.as_primitive::<TimestampMicrosecondType>().iter();
            let is_other = |time: Option<i64>| {
                time.is_none_or(|time| !kept.contains(&time.div_euclid(DAY_NS / 1_000)))
            };
            Ok(filter_record_batch(&batch, &days.map(|time| Some(is_other(time))).collect())?)
        });
        self.write(run, Box::pin(RecordBatchStreamAdapter::new(schema, others))).await
    }

    async fn write(&self, run: &Run, mut rows: SendableRecordBatchStream) -> Result<Vec<DataFile>> {
        let time = self.columns.iter().position(|column| column.name == self.table.time_name());
        let time = time.filter(|_| self.table.is_series() && !self.table.has_integer_time());
        let mut writer = DayWriter::new(run, time.and_then(|at| self.columns[at].id));
        while let Some(batch) = rows.try_next().await? {
            let mut columns = batch.columns().to_vec();
            for values in
                columns.iter_mut().filter(|values| !lake::is_supported(values.data_type()))
            {
                *values = to_stored(values, &DataType::Utf8)?;
            }
            let times = time.map(|at| stored_times(&columns[at])).transpose()?;
            if let Some(times) = times.clone().filter(|_| columns.len() < self.columns.len()) {
                columns.push(Arc::new(times));
            }
            let times = times.as_ref().map(|times| &times.values()[..]);
            Box::pin(writer.write(&columns, times)).await.map_err(lake_error)?;
            self.progress.add_rows(batch.num_rows() as u64);
        }
        let files = Box::pin(writer.finish()).await.map_err(lake_error)?;
        self.progress.add_bytes(files.iter().map(|file| file.bytes).sum());
        Ok(files)
    }

    async fn query(
        &self,
        query: Fragment,
        params: &[ScalarValue],
    ) -> Result<SendableRecordBatchStream> {
        planning::query(self.session, &query.statement()?, params).await
    }

    fn names(&self) -> Fragment {
        Fragment::names(columns_of(&self.table).into_iter().map(|(_, name)| name))
    }

    fn select(&self, items: &Fragment) -> Fragment {
        let name = Fragment::dotted([&self.database.name, &self.table.name]);
        Fragment::fill("SELECT {0} FROM {1}", &[items, &name])
    }

    fn select_within(
        &self,
        items: &Fragment,
        days: std::ops::RangeInclusive<i64>,
        params: &mut Vec<ScalarValue>,
    ) -> Fragment {
        let (time, mut terms) = (Fragment::name(self.table.time_name()), Vec::new());
        // The first and the last day that exist are open on one side.
        let [first, after] = [*days.start(), days.end() + 1].map(|day| day.checked_mul(DAY_NS));
        for (test, bound) in [("{0} >= {1}", first), ("{0} < {1}", after)] {
            if let Some(bound) = bound {
                params.push(bound_of(&self.table, bound));
                terms.push(Fragment::fill(test, &[&time, &Fragment::parameter(params.len())]));
            }
        }
        Fragment::join(
            " ",
            [self.select(items), Fragment::join(" AND ", terms).clause("WHERE {0}")],
        )
    }
}

/// Returns a table, or a continuous view as an ordinary table. Queries tell the types of its columns.
pub(super) fn table_of(catalog: &Catalog, id: TableId) -> Option<Arc<TableSchema>> {
    let Some(view) = catalog.view_by_id(id).filter(|view| view.materialized.is_some()) else {
        return catalog.table_by_id(id).cloned();
    };
    let columns = view.columns.iter().zip(1..).map(|((name, _), number)| OrdinaryColumn {
        id: ColumnId(number),
        name: name.clone(),
        column_type: ColumnType::Text,
        not_null: false,
        default: None,
        missing: None,
        second_digits: None,
        collation: None,
        domain: None,
    });
    let next_column = view.columns.len() as u32 + 1;
    let defined = OrdinaryTable { columns: columns.collect(), next_column, ..Default::default() };
    Some(Arc::new(TableSchema {
        id,
        database: view.database,
        name: view.name.clone(),
        version: 1,
        next_column,
        columns: Vec::new(),
        keyless: false,
        relation: Some(Box::new(Relation::Table(defined))),
        key_name: None,
        placed_as: None,
        first_id: None,
        rules: Default::default(),
        comments: Vec::new(),
    }))
}

fn columns_of(table: &TableSchema) -> Vec<(ColumnId, &str)> {
    match table.definition() {
        Some(defined) => defined.columns.iter().map(|one| (one.id, one.name.as_str())).collect(),
        None => table.columns.iter().map(|one| (one.id, one.name.as_str())).collect(),
    }
}

fn stored_times(values: &ArrayRef) -> Result<TimestampNanosecondArray> {
    Ok(to_stored(values, &time_type())?.as_primitive().clone())
}

fn altered(table: &TableSchema) -> Error {
    let message = format!("table \"{}\" was altered or dropped while it was copied", table.name);
    Error::new(sqlstate::SERIALIZATION_FAILURE, message).hint("run the statement again")
}
