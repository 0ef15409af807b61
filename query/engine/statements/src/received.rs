//! The statements that store the rows of another server's subscription, given as text.
//!
//! The crate `changes` runs them as the rows arrive, and `rejects` for those that were refused then.

pub mod rejects;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::BytesMut;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use model::{TableSchema, sqlstate};
use session::Session;
use sql::fragment::Fragment;
use values::error::{Error, Result};
use values::text::typed_columns;
use values::time_zone::Zone;

use crate::execute::execute;
use crate::output::Output;

/// The settings of the session that runs them.
pub const SETTINGS: [(&str, &str); 3] =
    [("timezone", "UTC"), ("statement_timeout", "0"), ("consistency", "quorum")];
/// The most values of an INSERT.
pub const VALUES_MAX: usize = 4_096;
/// Keys that differ in several columns become a chain of operators.
pub const COMPARISONS_MAX: usize = 200;

/// Returns the INSERT that sets some columns of rows, whether or not they exist.
pub fn upsert(
    name: &Fragment,
    table: &TableSchema,
    names: &[String],
    rows: Vec<Vec<Option<String>>>,
) -> Fragment {
    let key = feeds::key_names(table);
    let others: Vec<_> = names
        .iter()
        .filter(|name| !key.contains(name))
        .map(|name| Fragment::name(name).clause("{0} = excluded.{0}"))
        .collect();
    let template = match table.definition() {
        None => "INSERT INTO {0} ({1}) VALUES {2}",
        Some(_) if key.is_empty() => "INSERT INTO {0} ({1}) OVERRIDING SYSTEM VALUE VALUES {2}",
        Some(_) if others.is_empty() => {
            "INSERT INTO {0} ({1}) OVERRIDING SYSTEM VALUE VALUES {2} ON CONFLICT ({3}) DO NOTHING"
        }
        Some(_) => {
            "INSERT INTO {0} ({1}) OVERRIDING SYSTEM VALUE VALUES {2} ON CONFLICT ({3}) DO UPDATE SET {4}"
        }
    };
    let literal =
        |value: Option<String>| value.as_deref().map_or(Fragment::sql("NULL"), Fragment::text);
    let values = rows
        .into_iter()
        .map(|row| Fragment::join(", ", row.into_iter().map(literal)).clause("({0})"));
    let parts = [
        name,
        &Fragment::names(names),
        &Fragment::join(", ", values),
        &Fragment::names(&key),
        &Fragment::join(", ", others),
    ];
    Fragment::fill(template, &parts)
}

/// Returns conditions for some keys.
/// The list for each single column is what an index or a range of times can use.
pub fn key_conditions(names: &[String], keys: &[Vec<Option<String>>]) -> Vec<Fragment> {
    let lists = |keys: &[Vec<Option<String>>]| {
        Fragment::join(
            " AND ",
            names
                .iter()
                .enumerate()
                .map(|(at, name)| is_among(name, keys.iter().map(|key| &key[at]))),
        )
    };
    if (0..names.len()).filter(|at| keys.iter().any(|key| key[*at] != keys[0][*at])).count() <= 1 {
        return vec![lists(keys)];
    }
    let condition = |keys: &[Vec<Option<String>>]| {
        Fragment::fill(
            "{0} AND ({1})",
            &[&lists(keys), &Fragment::join(" OR ", keys.chunks(1).map(lists))],
        )
    };
    keys.chunks(COMPARISONS_MAX.div_ceil(names.len())).map(condition).collect()
}

/// Returns the condition that a column has one of some values.
pub fn is_among<'v>(
    column: &str,
    values: impl IntoIterator<Item = &'v Option<String>>,
) -> Fragment {
    let values: BTreeSet<_> = values.into_iter().map(Option::as_deref).collect();
    let template = match (values.contains(&None), values.len()) {
        (_, 0) => "false",
        (true, 1) => "{0} IS NULL",
        (true, _) => "({0} IN ({1}) OR {0} IS NULL)",
        (false, 1) => "{0} = {1}",
        (false, _) => "{0} IN ({1})",
    };
    Fragment::fill(
        template,
        &[
            &Fragment::name(column),
            &Fragment::join(", ", values.into_iter().flatten().map(Fragment::text)),
        ],
    )
}

/// Returns the refusal, if the fault lies with the rows. The work is undone then.
pub async fn attempt(
    session: &Session,
    savepoint: &str,
    work: BoxFuture<'_, Result<()>>,
) -> Result<Option<Error>> {
    session.set_savepoint(savepoint)?;
    let refusal = work.await.err();
    if let Some(error) = &refusal {
        let others = [sqlstate::CARDINALITY_VIOLATION, sqlstate::FEATURE_NOT_SUPPORTED];
        if !(error.is_of_rows() || others.contains(&error.sqlstate)) {
            return Err(error.clone());
        }
        session.roll_back_to(savepoint).await?;
    }
    session.release_savepoint(savepoint).map(|()| refusal)
}

/// Runs a statement. Returns its rows as texts, with NULL as an empty one.
pub fn run(session: &Arc<Session>, sql: Fragment) -> BoxFuture<'_, Result<Vec<Vec<String>>>> {
    Box::pin(async move {
        let mut rows = Vec::new();
        if let Output::Rows(mut batches) | Output::Returned(_, mut batches) =
            execute(session, &sql.statement()?, &[]).await?
        {
            while let Some(batch) = batches.try_next().await? {
                let columns = typed_columns(&batch, &Zone::default())?;
                for row in 0..batch.num_rows() {
                    let texts = columns.iter().map(|column| {
                        let mut text = BytesMut::new();
                        column.put_text(row, &mut text)?;
                        String::from_utf8(text.into()).map_err(Error::internal)
                    });
                    rows.push(texts.collect::<Result<_>>()?);
                }
            }
        }
        Ok(rows)
    })
}
