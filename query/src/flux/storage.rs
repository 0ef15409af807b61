//! The tables of a tenant as a script reads and writes them.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::rc::Rc;
use std::sync::Arc;

use datafusion::arrow::array::Array;
use flux::{Bucket, Measurement, Point, Shape, Source, Visit};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use influxql::{Read, Series, TimeRange, Value};
use model::TableSchema;
use model::sqlstate::{NUMERIC_VALUE_OUT_OF_RANGE, READ_ONLY_SQL_TRANSACTION};
use runtime::access::{Need, Object};
use session::Session;
use values::error::{Error, Result};

use super::run::Run;
use super::{PUSHDOWN, buckets, organizations};
use crate::influxql::into::write_to;
use crate::influxql::select::batch::ArrowBatch;
use crate::influxql::select::sql::{EndTimes, Writer};
use crate::influxql::select::tables::{StoredTable, planned};

pub(super) struct Storage(pub Arc<Run>);

struct Table {
    run: Arc<Run>,
    stored: StoredTable,
    schema: influxql::Table,
}

impl Source for Storage {
    fn buckets(&self) -> flux::Result<Vec<Bucket>> {
        buckets::list(&self.0.session).map_err(|error| self.0.failure(error))
    }

    fn is_other_tenant(&self, organization: &str) -> bool {
        let session = &self.0.session;
        organizations::tenant_of(&session.catalog(), session.user_name(), organization)
            .is_some_and(|tenant| tenant != session.tenant_name())
    }

    fn measurements(
        &self,
        bucket: &str,
        names: Option<&[String]>,
    ) -> flux::Result<Vec<Rc<dyn Measurement>>> {
        let table = |stored: StoredTable| -> Rc<dyn Measurement> {
            let schema = planned(&influxql::Measurement::default(), &stored.schema);
            Rc::new(Table { run: Arc::clone(&self.0), stored, schema })
        };
        Ok(self.0.wait(readable(&self.0.session, bucket, names))?.into_iter().map(table).collect())
    }

    fn pushes_down(&self) -> bool {
        self.0.session.own_setting(PUSHDOWN).is_none_or(|value| value != "off")
    }

    fn write(&self, bucket: &str, points: Vec<Point>) -> flux::Result<()> {
        let session = &self.0.session;
        self.0.wait(async {
            if session.setting("default_transaction_read_only")? == "on" {
                return Err(Error::new(
                    READ_ONLY_SQL_TRANSACTION,
                    "a read-only request cannot write",
                ));
            }
            let database = buckets::holder(session, bucket).await?;
            let series = stream::iter(series_of(points)).map(Ok).boxed();
            let written = write_to(session, &database, "", series).await;
            written.map(drop).map_err(|mut error| {
                error.message.push_str("; the rows that follow were not written");
                error
            })
        })
    }
}

impl Table {
    fn sql<'a>(&'a self, read: &'a Read) -> Writer<'a> {
        Writer::new(&self.stored, read, self.run.session.zone().arrow(), &read.filter)
    }
}

impl Measurement for Table {
    fn schema(&self) -> &influxql::Table {
        &self.schema
    }

    fn has_key(&self) -> bool {
        self.stored.has_key()
    }

    fn has_history(&self, times: TimeRange) -> bool {
        self.stored.has_history(&self.run.session, times)
    }

    fn filters_exactly(&self, read: &Read) -> bool {
        self.sql(read).is_exact
    }

    fn scan(&self, read: &Read, shape: Shape, visit: Visit<'_>) -> flux::Result<ControlFlow<()>> {
        let (sql, run) = (self.sql(read), &self.run);
        let query = match shape {
            Shape::Rows => sql.rows(read.times),
            Shape::LastRows => sql.last_rows(read.times),
            Shape::Aggregates(grid) => {
                sql.aggregates(&read.folds, read.times, grid, EndTimes::OfRows)
            }
            Shape::SparseAggregates(grid) => {
                sql.aggregates(&read.folds, read.times, grid, EndTimes::OfValues)
            }
        };
        let batches =
            stream::once(query.start(&run.session)).map_ok(|rows| rows.map_err(Error::from));
        let mut batches = batches.try_flatten().boxed();
        while let Some(batch) = run.wait(batches.next().map(Ok))? {
            let batch = match batch {
                Err(error)
                    if error.sqlstate == NUMERIC_VALUE_OUT_OF_RANGE
                        && matches!(shape, Shape::Aggregates(_)) =>
                {
                    return Ok(ControlFlow::Break(()));
                }
                batch => batch.map_err(|error| run.failure(error))?,
            };
            // Without rows, an aggregate without groups gives one of nulls.
            if batch.num_rows() == 0 || batch.column(0).is_null(0) {
                continue;
            }
            let batch = ArrowBatch::new(&batch, query.tags).map_err(|error| run.failure(error))?;
            if visit(&batch)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}

/// A table that may not be read is an error if it is named, and otherwise left out.
async fn readable(
    session: &Session,
    bucket: &str,
    names: Option<&[String]>,
) -> Result<Vec<StoredTable>> {
    let database = buckets::holder(session, bucket).await?;
    let check = |table: &TableSchema| {
        session.check(Need::Read(Object::table(database.id, table.id)))?;
        values::declared::check_instants(table, "Flux")
    };
    let find = || -> Result<Vec<Arc<TableSchema>>> {
        let catalog = session.catalog();
        let Some(names) = names else {
            return Ok(catalog
                .tables(database.id)
                .filter(|table| check(table).is_ok())
                .cloned()
                .collect());
        };
        let named = BTreeSet::from_iter(names).into_iter().filter_map(|name| {
            session::partitions::measurement(&catalog, database.id, name).transpose()
        });
        named.map(|table| table.and_then(|one| check(one).map(|()| Arc::clone(one)))).collect()
    };
    let mut found = find()?;
    // Another node may just have created it.
    if found.is_empty() && session.database().meta().refresh().await {
        found = find()?;
    }
    if found.is_empty() {
        session.check(Need::Read(Object::database(database.id)))?;
    }
    Ok(found
        .into_iter()
        .map(|schema| StoredTable { database: database.name.clone(), schema })
        .collect())
}

fn series_of(points: Vec<Point>) -> Vec<Series> {
    let mut all: Vec<Series> = Vec::new();
    for Point { measurement: name, mut tags, fields, time } in points {
        tags.sort();
        let (columns, row): (Vec<_>, _) =
            [(String::new(), Value::Time(time))].into_iter().chain(fields).unzip();
        match all.last_mut() {
            Some(last) if (&last.name, &last.tags, &last.columns) == (&name, &tags, &columns) => {
                last.rows.push(row)
            }
            _ => all.push(Series { name, tags, columns, rows: vec![row], zone: None }),
        }
    }
    all
}
