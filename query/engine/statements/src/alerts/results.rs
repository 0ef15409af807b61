//! Evaluates the query of an alert. In SQL each row is a result: the column `value` is its value, and the others are its
//! labels.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alerts::{Alert, Condition, INSTANCES_MAX, Labels, Lookups, Results};
use bytes::BytesMut;
use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::execution::memory_pool::MemoryLimit;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use go_regex::Pattern;
use model::labels::VALUE;
use model::sqlstate;
use model::time::MILLISECOND_NS;
use session::Session;
use sql::ast::of_query;
use sql::statement::{READ_ONLY_DEFAULT, Statement};
use tokio::time::{Instant, timeout_at};
use values::error::{Error, Result};
use values::numeric::arrays::is_free;
use values::text::{TypedColumn, typed_columns};

use crate::execute::run_refreshed;
use crate::output::Output;

/// How long the queries of templates may take in a run. The alert then fires without the rest.
const LOOKUPS_TIMEOUT: Duration = Duration::from_secs(10);
/// The most queries that one template runs one after another.
const LOOKUP_ROUNDS_MAX: usize = 32;

/// Returns the labels and the value of each result. Statements of the session are read-only from then on.
pub(super) async fn evaluate(
    session: &Arc<Session>,
    condition: &Condition,
    time_ns: i64,
) -> Result<Results> {
    let mut results = Results::new(match session.runtime().memory_pool.memory_limit() {
        MemoryLimit::Finite(bytes) => bytes,
        MemoryLimit::Infinite | MemoryLimit::Unknown => usize::MAX,
    });
    match condition {
        Condition::Sql(query) => add_rows(session, query, &mut results).await?,
        Condition::Promql(expression) => {
            let found =
                crate::promql::instant(session, expression, time_ns.div_euclid(MILLISECOND_NS))
                    .await?;
            results.extend(found.len(), |index| {
                let (labels, sample) = &found[index];
                Ok::<_, Error>((owned_labels(labels.iter()), sample.value()))
            })?;
        }
    }
    results.trim();
    Ok(results)
}

fn owned_labels<'a>(labels: impl Iterator<Item = (&'a str, &'a str)>) -> Labels {
    labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Runs the queries that the templates of an alert have for its results.
pub(super) async fn look_up(
    session: &Session,
    alert: &Alert,
    time_ns: i64,
    results: &Results,
) -> Lookups {
    let mut lookups = Lookups::new(|text| Pattern::new(text)?.regex().cloned());
    let deadline = Instant::now() + LOOKUPS_TIMEOUT;
    for _ in 0..LOOKUP_ROUNDS_MAX {
        let missing = lookups.missing(alert, time_ns, results);
        if missing.is_empty() {
            break;
        }
        for query in missing {
            let answer = timeout_at(deadline, Box::pin(of_promql(session, &query, time_ns))).await;
            let Some(samples) = answer.ok().filter(|_| Instant::now() < deadline) else {
                return lookups;
            };
            lookups.answer(query, samples.map_err(|error| error.message));
        }
    }
    lookups
}

async fn of_promql(
    session: &Session,
    expression: &str,
    time_ns: i64,
) -> Result<Vec<(Labels, f64)>> {
    let found =
        crate::promql::instant(session, expression, time_ns.div_euclid(MILLISECOND_NS)).await?;
    // One result too many is enough for the error.
    let results = found
        .iter()
        .take(INSTANCES_MAX + 1)
        .map(|(labels, sample)| (owned_labels(labels.iter()), sample.value()));
    Ok(results.collect())
}

/// Checks the columns of a query, and returns the index of each label.
pub(super) fn label_columns(schema: &Schema) -> Result<BTreeMap<String, usize>> {
    let mut columns = BTreeMap::new();
    for (index, field) in schema.fields().iter().enumerate() {
        if columns.insert(field.name().clone(), index).is_some() {
            let message = format!("column \"{}\" specified more than once", field.name());
            return Err(Error::new(sqlstate::DUPLICATE_COLUMN, message));
        }
    }
    let is_number = |form: &DataType| form.is_numeric() || is_free(form);
    if columns.remove(VALUE).is_some_and(|index| !is_number(schema.field(index).data_type())) {
        return Err(Error::new(
            sqlstate::DATATYPE_MISMATCH,
            "the column \"value\" of an alert must be a number",
        )
        .hint("cast it to double precision, or give it another name to make it a label"));
    }
    Ok(columns)
}

/// Runs a query as part of a statement that is already supervised.
pub(super) fn rows(
    session: &Arc<Session>,
    query: Statement,
) -> BoxFuture<'_, Result<SendableRecordBatchStream>> {
    Box::pin(async move {
        match run_refreshed(session, &query, &[]).await? {
            Output::Rows(rows) => Ok(rows),
            _ => Err(Error::internal("the query of an alert gives no rows")),
        }
    })
}

/// Returns a value as a client would see it. NULL is empty.
pub(super) fn text_at(column: &TypedColumn, row: usize) -> Result<String> {
    let mut text = BytesMut::new();
    column.put_text(row, &mut text)?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

async fn add_rows(session: &Arc<Session>, stored: &str, results: &mut Results) -> Result<()> {
    session.set(READ_ONLY_DEFAULT, Some("on"))?;
    let query = crate::upgrade::query_of_alert(session, stored).await?;
    let mut batches = rows(session, of_query(query)).await?;
    let (names, value) = (label_columns(&batches.schema())?, batches.schema().index_of(VALUE).ok());
    while let Some(batch) = batches.try_next().await? {
        let columns = typed_columns(&batch, &session.zone())?;
        results.extend(batch.num_rows(), |row| {
            let mut labels = Labels::new();
            for (name, index) in &names {
                labels.insert(name.clone(), text_at(&columns[*index], row)?);
            }
            // By way of its text, a real of 0.1 does not become 0.10000000149.
            let value = value.map(|index| text_at(&columns[index], row)).transpose()?;
            Ok::<_, Error>((labels, value.map_or(1.0, |text| text.parse().unwrap_or(f64::NAN))))
        })?;
    }
    Ok(())
}

/// Reads a text that must be a query which changes nothing.
pub(super) fn parse_query(text: &str) -> Result<Statement> {
    let query = sql::parser::parse_one(text)?.filter(|it| matches!(it, Statement::Query(_)));
    query.ok_or_else(|| {
        Error::new(sqlstate::READ_ONLY_SQL_TRANSACTION, "the query of an alert may only read")
    })
}
