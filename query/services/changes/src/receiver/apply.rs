//! Adds the steps of one table to the open transaction. Rows of series go to storage as they are,
//! unless the table has constraints or defaults to apply; everything else becomes statements.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::arrow::temporal_conversions::timestamp_ns_to_datetime;
use datafusion::execution::SendableRecordBatchStream;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use meta::Database;
use model::ordinary::ColumnType;
use model::time::{DAY_NS, MICROSECOND_NS};
use model::{Column, ColumnKind, Points, TableSchema, TimeRange, sqlstate};
use session::Session;
use session::write::change::hold_deletes;
use session::write::change::published::is_published;
use session::write::hypertable::has_row_constraints;
use session::write::points::convert;
use session::write::points::{Target, WriteContext, admit, store};
use sql::fragment::Fragment;
use statements::execute::execute;
use statements::output::Output;
use statements::received::{COMPARISONS_MAX, VALUES_MAX, is_among, key_conditions, upsert};
use values::error::{Error, Result};

use super::run;
use crate::body::Step;
use crate::change::{RangeDelete, project, time_range, times};
use crate::shape::TableShape;
use crate::texts::Texts;

/// The most keys of a DELETE.
const KEYS_MAX: usize = 1_000;

/// A table of the receiver.
pub(super) struct Destination<'a> {
    pub(super) session: &'a Arc<Session>,
    pub(super) database: Arc<Database>,
    pub(super) table: Arc<TableSchema>,
    pub(super) name: Fragment,
    pub(super) here: TableShape,
    pub(super) sent: &'a TableShape,
}

impl<'a> Destination<'a> {
    pub(super) fn find(
        session: &'a Arc<Session>,
        database: &Arc<Database>,
        sent: &'a TableShape,
    ) -> Result<Self> {
        let dropped = || {
            Error::new(sqlstate::UNDEFINED_TABLE, format!("table \"{}\" was dropped", sent.name))
        };
        let table =
            session.catalog().relation(database.id, &sent.name).cloned().ok_or_else(dropped)?;
        let (name, here) =
            (Fragment::dotted([&database.name, &table.name]), TableShape::of(&table));
        Ok(Self { session, database: Arc::clone(database), table, name, here, sent })
    }

    pub(super) fn apply<'b>(&'b self, steps: &'b [Step]) -> BoxFuture<'b, Result<()>> {
        Box::pin(async move {
            for step in steps {
                match step {
                    Step::Write(rows) => self.write(rows).await?,
                    Step::Delete(keys) => self.delete(keys).await?,
                    Step::DeleteRange(range) => {
                        _ = self.run_within("DELETE FROM {0} {1}", range).await?
                    }
                    Step::Displace(keys) => {
                        if self.has_rows_among(keys).await? {
                            self.delete(keys).await?;
                        }
                    }
                    Step::Clear(_) => return Err(Error::internal("a copy's deletes are resolved")),
                    Step::ExpectEmpty(range) => {
                        if self.has_rows(range).await? {
                            let message = format!(
                                "table \"{}\" has no key and must be copied again, which would double its rows",
                                self.table.name
                            );
                            return Err(Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                                .hint("set the subscription's option deletes = true, or rename the table at the destination"));
                        }
                    }
                }
            }
            Ok(())
        })
    }

    pub(super) async fn has_rows(&self, range: &RangeDelete) -> Result<bool> {
        self.run_within("SELECT 1 FROM {0} {1} LIMIT 1", range).await
    }

    /// Returns whether rows with the sender's tags lie between the first and the last of some rows.
    pub(super) async fn has_rows_among(&self, rows: &RecordBatch) -> Result<bool> {
        let times = vec![time_range(self.sent, [rows])?];
        self.has_rows(&RangeDelete { times, ..self.tagged_rows() }).await
    }

    /// Returns a field that the sender lacks, and in which rows of a range have values that no default gives again.
    pub(super) async fn filled_own_field(&self, range: &RangeDelete) -> Result<Option<&str>> {
        let has_default = |column: &Column| {
            let declared = self.table.hypertable().and_then(|table| table.column(column.id));
            column.default.is_some() || declared.is_some_and(|one| one.default.is_some())
        };
        let own = self.table.columns.iter().filter(|column| {
            matches!(column.kind, ColumnKind::Field(_))
                && self.sent.column(&column.name).is_none()
                && !has_default(column)
        });
        let own: Vec<_> = own.map(|column| column.name.as_str()).collect();
        for names in own.chunks(COMPARISONS_MAX) {
            let counts = names.iter().map(|name| Fragment::name(name).clause("count({0}) AS {0}"));
            let mut rows = self.select(&Fragment::join(", ", counts), range).await?;
            let Some(row) = rows.try_next().await? else { continue };
            let counts = texts_of(&row)?.concat();
            if let Some(at) = counts.iter().position(|count| count.as_deref() != Some("0")) {
                return Ok(names.get(at).copied());
            }
        }
        Ok(None)
    }

    /// Returns the last time of the rows with the sender's tags; the greatest if that is not known.
    pub(super) async fn last_time(&self) -> Result<Option<i64>> {
        let own = self.tagged_rows();
        if !self.has_rows(&own).await? {
            return Ok(None);
        }
        let Some(time) = self.sent.time() else { return Ok(Some(i64::MAX)) };
        let last = Fragment::name(&time.name).clause("max({0}) AS {0}");
        let found = self.select(&last, &own).await?.try_next().await?;
        Ok(found.and_then(|row| times(self.sent, &row).ok()?.pop()).or(Some(i64::MAX)))
    }

    /// Queries the rows of a range that has at most one span of time.
    pub(super) async fn select(
        &self,
        items: &Fragment,
        range: &RangeDelete,
    ) -> Result<SendableRecordBatchStream> {
        let times = range.times.first().copied().unwrap_or(TimeRange::ALL);
        let parts = [items, &self.name, &self.condition(range, times)];
        let query = Fragment::fill("SELECT {0} FROM {1} {2}", &parts).statement()?;
        match Box::pin(execute(self.session, &query, &[])).await? {
            Output::Rows(batches) => Ok(batches),
            _ => Err(Error::internal("a query gives rows")),
        }
    }

    pub(super) fn tagged_rows(&self) -> RangeDelete {
        let tags = self.sent.origin.iter().flat_map(|origin| &origin.tags);
        let terms = tags.map(|(name, value)| (name.clone(), vec![Some(value.clone())])).collect();
        RangeDelete { terms, ..RangeDelete::default() }
    }

    async fn write(&self, rows: &RecordBatch) -> Result<()> {
        if self.takes_points(rows) {
            let (target, mut points) = self.points(rows)?;
            points.iter_mut().try_for_each(|points| admit(&self.table, points))?;
            return Box::pin(store(self.session.database(), &target, points)).await;
        }
        let generated = |name: &str| self.table.definition()?.column(name)?.1.generated();
        let rows = project(rows, |name| generated(name).is_none())?;
        for part in parts(&rows, VALUES_MAX / rows.num_columns().max(1)) {
            let insert = upsert(&self.name, &self.table, &names(&part), texts_of(&part)?);
            run(self.session, insert).await?;
        }
        Ok(())
    }

    fn takes_points(&self, rows: &RecordBatch) -> bool {
        let table = &self.table;
        let mut omitted =
            table.columns.iter().filter(|column| rows.column_by_name(&column.name).is_none());
        table.is_series()
            && !has_row_constraints(table)
            && table.checks().is_empty()
            && !self.reaches_hidden_chunks(rows)
            && match table.hypertable() {
                None => omitted.all(|column| column.default.is_none() && !column.not_null),
                Some(it) => {
                    it.definition.triggers.is_empty()
                        && it.definition.columns.iter().all(|one| one.generated().is_none())
                        && (it.has_only_stored_key() || it.unique_indexes().next().is_none())
                        && omitted.all(|column| {
                            it.column(column.id)
                                .is_some_and(|one| one.default.is_none() && !one.not_null)
                        })
                }
            }
    }

    /// Returns whether rows need an INSERT, which tells them from the dropped ones.
    fn reaches_hidden_chunks(&self, rows: &RecordBatch) -> bool {
        let end = self.database.expired.hidden_before(self.table.id);
        end.is_some_and(|end| time_range(self.sent, [rows]).is_ok_and(|times| times.min < end))
    }

    fn points(&self, rows: &RecordBatch) -> Result<(Target, Vec<Points>)> {
        let target = Target::new(
            Arc::clone(&self.database),
            Arc::clone(&self.table),
            &names(rows),
            WriteContext::of(self.session),
        )?;
        let arrays = rows.columns().iter().zip(target.columns.iter()).map(|(values, column)| {
            if values.data_type().is_floating()
                && values::declared::field(column).data_type().is_integer()
                && values.null_count() < values.len()
            {
                return Err(Error::new(
                    sqlstate::DATATYPE_MISMATCH,
                    format!("column \"{}\" takes only integers", column.name),
                ));
            }
            convert(values, column, &target)
        });
        let points =
            target.points(&arrays.collect::<Result<Vec<ArrayRef>>>()?, self.session.now_ns())?;
        Ok((target, points))
    }

    async fn delete(&self, keys: &RecordBatch) -> Result<()> {
        let (names, own) = (names(keys), &self.here.key);
        let is_exact = !self.here.is_keyless
            || (names.len() == own.len() && !is_published(self.session, &self.table));
        let has_triggers = self.table.definition().is_some_and(|it| !it.triggers.is_empty());
        if self.table.is_series()
            && is_exact
            && !has_triggers
            && !self.session.catalog().is_referenced_hypertable(&self.table)
            && names.iter().all(|name| own.contains(name))
        {
            let (target, points) = self.points(keys)?;
            return hold_deletes(self.session, &target, points);
        }
        for part in parts(keys, KEYS_MAX) {
            for condition in key_conditions(&names, &texts_of(&part)?) {
                run(
                    self.session,
                    Fragment::fill("DELETE FROM {0} WHERE {1}", &[&self.name, &condition]),
                )
                .await?;
            }
        }
        Ok(())
    }

    /// Runs a statement with the WHERE of each of a delete's times. Returns whether any has a row.
    async fn run_within(&self, template: &'static str, range: &RangeDelete) -> Result<bool> {
        let mut has_rows = false;
        for times in if range.times.is_empty() { &[TimeRange::ALL][..] } else { &range.times } {
            let condition = self.condition(range, *times);
            has_rows |= !run(self.session, Fragment::fill(template, &[&self.name, &condition]))
                .await?
                .is_empty();
        }
        Ok(has_rows)
    }

    fn condition(&self, range: &RangeDelete, times: TimeRange) -> Fragment {
        let terms = range.terms.iter().map(|(name, values)| is_among(name, values));
        Fragment::join(" AND ", terms.chain(self.bounds(times))).clause("WHERE {0}")
    }

    fn bounds(&self, times: TimeRange) -> Vec<Fragment> {
        let Some(time) = self.sent.time().and_then(|time| self.here.column(&time.name)) else {
            return Vec::new();
        };
        let is_integer = self.sent.has_integer_time();
        let grain_ns = match time.exact_type {
            _ if is_integer => 1,
            None => 1,
            Some(ColumnType::Date) => DAY_NS,
            Some(_) => MICROSECOND_NS,
        };
        let bounds =
            [("{0} >= {1}", times.min.saturating_add(grain_ns - 1)), ("{0} <= {1}", times.max)];
        let is_set = [times.min > i64::MIN, times.max < i64::MAX];
        let bound = |(template, ns): (&'static str, i64)| {
            if is_integer {
                return Fragment::fill(
                    template,
                    &[&Fragment::name(&time.name), &Fragment::integer(ns)],
                );
            }
            let rounded = timestamp_ns_to_datetime(ns.saturating_sub(ns.rem_euclid(grain_ns)))
                .unwrap_or_default();
            Fragment::fill(
                template,
                &[&Fragment::name(&time.name), &Fragment::text(&format!("{rounded}+00"))],
            )
        };
        bounds
            .into_iter()
            .zip(is_set)
            .filter(|(_, is_set)| *is_set)
            .map(|(one, _)| bound(one))
            .collect()
    }
}

pub(super) fn names(rows: &RecordBatch) -> Vec<String> {
    rows.schema_ref().fields().iter().map(|field| field.name().clone()).collect()
}

pub(super) fn parts(rows: &RecordBatch, len: usize) -> Vec<RecordBatch> {
    let (count, len) = (rows.num_rows(), len.max(1));
    (0..count).step_by(len).map(|start| rows.slice(start, len.min(count - start))).collect()
}

pub(super) fn texts_of(rows: &RecordBatch) -> Result<Vec<Vec<Option<String>>>> {
    let mut texts = Texts::of(rows)?;
    (0..rows.num_rows())
        .map(|row| {
            (0..rows.num_columns()).map(|at| Ok(texts.get(at, row)?.map(str::to_owned))).collect()
        })
        .collect()
}
