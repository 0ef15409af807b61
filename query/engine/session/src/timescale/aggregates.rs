//! Materialized views that outlive the chunks of their table.
//!
//! Before chunks are dropped, the windows that lose rows go into the view's *history*, a hypertable of its own. The view
//! is that table, then its query for later windows. Invariant: a row is dropped only in the transaction that stores its
//! window, or later, and only once that window has ended.

use std::sync::Arc;

use catalog::uses::{in_order, read_by};
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use meta::{AlterTable, Catalog, Command, View};
use model::hypertable::{Hypertable, INTEGER_NOW};
use model::ordinary::{ColumnType, OrdinaryColumn, OrdinaryTable, Relation};
use model::{ColumnId, ColumnKind, TableSchema};
use runtime::access::{Need, Object};
use sql::ast::{select_all, select_values};
use sql::fragment::Fragment;
use sql::relations::tables_of;
use sql::view_sources::definition;
use sql::windowed::{Window, window_of};
use table_definitions::define::column_of_query;
use values::error::{Error, Result};

use crate::planning;
use crate::planning::views::{query_of, stored_until};
use crate::state::Session;
use crate::state::notice::Notice;
use crate::write::ordinary;
use crate::write::points::{bound_of, oldest_kept, time_value};

/// A materialized view whose windows can be stored.
pub struct Aggregate {
    view: Arc<View>,
    database: Arc<meta::Database>,
    table: Arc<TableSchema>,
    window: Window,
}

/// Returns the materialized views that dropping the chunks of a table would take rows from.
///
/// # Errors
/// 0A000 for one whose windows cannot be stored.
pub fn aggregates_of(session: &Session, table: &TableSchema) -> Result<Vec<Aggregate>> {
    let (catalog, mut all) = (session.catalog(), Vec::new());
    let views = catalog.views_of_tenant(session.identity().tenant);
    for view in views.filter(|view| view.materialized.is_some() && reads(session, view, table)) {
        let aggregate = Aggregate::of(session, view, table).ok_or_else(|| {
            let (table, view) = (&table.name, &view.name);
            let what = format!("dropping chunks of \"{table}\", which the materialized view \"{view}\" would lose too,");
            Error::unsupported(what).hint(
                "a view outlives chunks if it has no ttl, reads only tables of its own database, names the table once and groups it by time_bucket, without window functions or LIMIT",
            )
        });
        all.push(aggregate?);
    }
    Ok(all)
}

/// Warns of the retention policies that a new materialized view stops.
pub fn warn_of_stopped_retention(session: &Session, view: &Arc<View>) {
    let catalog = session.catalog();
    let databases = catalog.databases(session.identity().tenant);
    for table in databases.flat_map(|database| catalog.tables(database.id)) {
        if table.drop_after().is_some()
            && reads(session, view, table)
            && Aggregate::of(session, view, table).is_none()
        {
            let message = format!(
                "the retention policy of \"{}\" fails from now on, because \"{}\" would lose its times too",
                table.name, view.name
            );
            session.notice(Notice::warning("01000", message));
        }
    }
}

/// Returns whether a view reads a table, by itself or through other views. Of a materialized one only the history counts.
fn reads(session: &Session, view: &View, table: &TableSchema) -> bool {
    let catalog = session.catalog();
    let below =
        |id| match catalog.view_by_id(id).filter(|it| it.materialized.is_some() && id != view.id) {
            Some(inner) => Vec::from_iter(catalog.history_of(inner).map(|history| history.id)),
            None => read_by(&catalog, id),
        };
    in_order(vec![view.id], &below).contains(&table.id)
}

/// Creates the history of a materialized view, if its windows can be stored and it has none.
pub(super) async fn create_history(session: &Arc<Session>, view: &Arc<View>) -> Result<()> {
    let catalog = session.catalog();
    let of = |id| Aggregate::of(session, view, catalog.table_by_id(id)?);
    let found = read_by(&catalog, view.id).into_iter().find_map(of);
    match found {
        Some(aggregate) => aggregate.history(session).await.map(drop),
        None => Ok(()),
    }
}

fn name_of(catalog: &Catalog, table: &TableSchema) -> Option<[String; 2]> {
    Some([catalog.database_by_id(table.database)?.name.clone(), table.name.clone()])
}

/// Returns the one time of a result, as a time column stores it.
pub(super) async fn time_in(rows: SendableRecordBatchStream) -> Result<Option<i64>> {
    let rows: Vec<_> = rows.try_collect().await?;
    let row = rows.iter().find(|rows| rows.num_rows() > 0);
    let row = row.ok_or_else(|| Error::internal("a time was computed"))?;
    let time = match ScalarValue::try_from_array(row.column(0), 0)? {
        day @ ScalarValue::Date32(_) => {
            day.cast_to(&DataType::Timestamp(TimeUnit::Nanosecond, None))?
        }
        number if number.data_type().is_integer() => number.cast_to(&DataType::Int64)?,
        time => time,
    };
    match time {
        ScalarValue::TimestampNanosecond(time, _) | ScalarValue::Int64(time) => Ok(time),
        _ => Err(Error::internal("a window begins at a time")),
    }
}

/// Writes a value of a time column so that SQL reads it in any zone, and later instants sort after it.
fn written(time: &ScalarValue) -> Result<String> {
    const FORMAT: &str = "%Y-%m-%d %H:%M:%S%.6f";
    match time {
        ScalarValue::TimestampNanosecond(Some(ns), zone) => {
            let wall = chrono::DateTime::from_timestamp_nanos(*ns).format(FORMAT);
            Ok(format!("{wall}{}", if zone.is_some() { "+00" } else { "" }))
        }
        ScalarValue::Date32(Some(_)) | ScalarValue::Int64(Some(_)) => Ok(time.to_string()),
        _ => Err(Error::internal("a window begins at a time")),
    }
}

impl Aggregate {
    fn of(session: &Session, view: &Arc<View>, table: &TableSchema) -> Option<Self> {
        let catalog = session.catalog();
        view.materialized.as_ref().filter(|one| one.ttl.is_none())?;
        let time = table.columns.iter().position(|column| column.kind == ColumnKind::Time)?;
        let (query, name) = (query_of(&catalog, view).ok()?, name_of(&catalog, table)?);
        let window = window_of(&query, &name, (time, table.time_name()))?;
        let database = Arc::clone(catalog.database_by_id(view.database)?);
        // A grant on the database opens the history, so it must open what the view reads too.
        let is_near = |name: &Vec<String>| {
            name.first() == Some(&database.name) && session.relation_named(name).is_some()
        };
        let are_near = tables_of(&definition(&catalog, view)).iter().all(is_near);
        let (view, table) = (Arc::clone(view), Arc::clone(catalog.table_by_id(table.id)?));
        are_near.then_some(Self { view, database, table, window })
    }

    /// Returns the name of the view, unless some of these states give all its windows.
    pub(super) fn name_unless_kept(&self, kept: &[meta::Retained]) -> Option<&str> {
        let needed = self.view.window_set().map(|(id, set)| meta::States::Set(*id, set.clone()));
        let is_kept = needed.is_some_and(|needed| kept.iter().any(|one| one.states.cover(&needed)));
        (!is_kept).then_some(&self.view.name)
    }

    /// Does work that computes the view. The users' functions in it run with the privileges of the
    /// view's owner, who has chosen them, and not with those of whoever drops chunks.
    pub(super) async fn computing<T>(
        &self,
        session: &Arc<Session>,
        work: BoxFuture<'_, Result<T>>,
    ) -> Result<T> {
        let (catalog, who) = (session.catalog(), session.identity());
        let runner = match self.view.owner.and_then(|id| catalog.user_by_id(id)) {
            Some(owner) if owner.id != who.user => session.for_functions_of(owner).ok(),
            None if !who.is_client => None,
            _ => Some(Arc::clone(session)),
        };
        let runner = runner.ok_or_else(|| {
            let name = &self.view.name;
            let message =
                format!("view \"{name}\" calls a function, and has no owner in this tenant");
            Error::new(model::sqlstate::INSUFFICIENT_PRIVILEGE, message)
                .hint("GRANT it to a role: that makes you its owner")
        });
        session.serving_calls_in(runner.as_ref(), work).await
    }

    /// Returns the start of the window that a time lies in.
    pub(super) async fn window_start(&self, session: &Arc<Session>, time: i64) -> Result<i64> {
        let query = select_values(std::slice::from_ref(&self.window.start));
        let rows = planning::query(session, &query, &[time_value(&self.table, time)]).await?;
        time_in(rows).await?.ok_or_else(|| Error::internal("a time has a window"))
    }

    /// Stores the windows that begin before a time, in the open transaction.
    pub(super) async fn store_until(&self, session: &Arc<Session>, end: i64) -> Result<()> {
        let history = self.history(session).await?;
        let (from, until) = (stored_until(&history), written(&bound_of(&history, end))?);
        if from.is_some_and(|from| from.parse().map_or(*from >= *until, |from: i64| from >= end)) {
            return Ok(());
        }
        if self.table.is_plain_series() {
            self.refuse_nanoseconds(session, &history, &until).await?;
        }
        let name = |relation: &str| Fragment::dotted([self.database.name.as_str(), relation]);
        let window = Fragment::name(history.time_name());
        let parts =
            [&name(&history.name), &name(&self.view.name), &window, &Fragment::text(&until)];
        let mut insert =
            vec![Fragment::fill("INSERT INTO {0} SELECT * FROM {1} WHERE {2} < {3}", &parts)];
        insert.extend(
            from.map(|from| Fragment::fill("{0} >= {1}", &[&window, &Fragment::text(from)])),
        );
        // A window that began before the TTL is no longer whole.
        let expired =
            Some(oldest_kept(&self.database, session.now_ns())).filter(|time| *time > i64::MIN);
        insert.extend(expired.map(|_| window.clause("{0} > $1")));
        let params = Vec::from_iter(expired.map(|time| time_value(&history, time)));
        ordinary::change(session, &Fragment::join(" AND ", insert).statement()?, &params).await?;
        let mut later = history
            .hypertable()
            .cloned()
            .ok_or_else(|| Error::internal("a history is a hypertable"))?;
        later.options.insert(View::STORED_UNTIL.to_owned(), until);
        let (table, change) =
            (history.id, AlterTable::Define(Box::new(Relation::Hypertable(later))));
        // Of two transactions that store the same windows, one must fail.
        let expected = Command::ExpectTable { table, version: history.version };
        session.submit_all(vec![expected, Command::AlterTable { table, change }]).await
    }

    /// Refuses to store windows whose times the history would round.
    async fn refuse_nanoseconds(
        &self,
        session: &Arc<Session>,
        history: &TableSchema,
        until: &str,
    ) -> Result<()> {
        const FINER: &str =
            "SELECT min({1}) FROM {0} WHERE {1} < {2} AND {3} <> date_trunc('microseconds', {3})";
        let view = Fragment::dotted([&self.database.name, &self.view.name]);
        let (window, until) = (Fragment::name(history.time_name()), Fragment::text(until));
        for column in &history.columns {
            if !matches!(column.exact_type, Some(ColumnType::Timestamp | ColumnType::TimestampTz)) {
                continue;
            }
            let finer =
                Fragment::fill(FINER, &[&view, &window, &until, &Fragment::name(&column.name)]);
            if time_in(planning::query(session, &finer.statement()?, &[]).await?).await?.is_some() {
                let what = format!(
                    "storing the nanoseconds of \"{}\" in the view \"{}\"",
                    column.name, self.view.name
                );
                return Err(
                    Error::unsupported(what).hint("apply date_trunc('microseconds', …) to it")
                );
            }
        }
        Ok(())
    }

    /// Returns the history, which is created when it is first needed.
    async fn history(&self, session: &Arc<Session>) -> Result<Arc<TableSchema>> {
        if let Some(history) = session.catalog().history_of(&self.view) {
            return Ok(Arc::clone(history));
        }
        session.check(Need::Define(Object::database(self.database.id)))?;
        let all = select_all(&[self.database.name.clone(), self.view.name.clone()]);
        let all = all.ok_or_else(|| Error::internal("a view has a name"))?;
        let fields = planning::query(session, &all, &[]).await?.schema().fields().clone();
        let columns =
            fields.iter().map(|field| column_of_query(field, model::Dialect::Cnosdb, &[]));
        let columns = columns.collect::<Result<Vec<_>>>()?;
        let id = |at: usize| ColumnId(at as u32 + 1);
        let columns = columns.into_iter().enumerate().map(|(at, column)| OrdinaryColumn {
            id: id(at),
            name: column.name,
            column_type: column.column_type,
            not_null: at == self.window.column,
            default: None,
            missing: None,
            is_lenient: false,
            second_digits: None,
        });
        let columns: Vec<_> = columns.collect();
        let next_column = id(columns.len()).0;
        let mut table = OrdinaryTable { epoch: 1, next_column, columns, ..Default::default() };
        table.rows = table.new_space();
        let mut table = Hypertable::new(table, id(self.window.column));
        table.options.insert(View::STORED_UNTIL.to_owned(), String::new());
        table.chunk_ns = self.table.chunk_ns();
        let now = self.table.hypertable().and_then(|own| own.options.get(INTEGER_NOW));
        table.options.extend(now.map(|function| (INTEGER_NOW.to_owned(), function.clone())));
        let id = session.reserve_ids(1).await?;
        let (database, name) = (self.database.id, self.view.history_name());
        let relation = Box::new(Relation::Hypertable(table));
        session.submit_all(vec![Command::CreateRelation { id, database, name, relation }]).await?;
        session.catalog().table_by_id(id).cloned().ok_or_else(|| Error::internal("it was created"))
    }
}
