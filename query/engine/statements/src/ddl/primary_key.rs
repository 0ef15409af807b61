//! ALTER TABLE … ADD PRIMARY KEY: copies the rows into a new table whose key columns are tags, and swaps the tables.
//!
//! Invariant: no row is lost. The swap is one transaction. It is made only if the copy has each row that was read, and
//! COMMIT fails if others have changed these meanwhile. A write to the old table after the swap fails (`cluster::replaced`).

use std::sync::Arc;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::Int64Type;
use execution::coalesce::coalesce_batches;
use futures::{StreamExt, TryStreamExt};
use meta::{AlterTable, Command, NewColumn};
use model::time::Span;
use model::{Codec, Column, ColumnKind, TableSchema, TimeRange, ValueType};
use sql::fragment::Fragment;
use sql::statement::Statement;
use values::error::{Error, Result};

use crate::transaction;
use catalog::deferred::catalog_conflict;
use runtime::access::{Need, Object};
use session::Session;
use session::planning;
use session::state::transaction::checks::ReadingLeaders;
use session::state::unfinished::{Unfinished, drop_at_version};
use session::write::insert::convert;
use session::write::points::{Target, WriteContext, store};

/// Returns whether a table may have more than a copy of its rows would: window sets, or times past the TTL that are
/// downsampled or wait for it.
pub(super) fn outlives_rows(session: &Session, table: &TableSchema) -> bool {
    let (catalog, now) = (session.catalog(), session.database().cluster().old_by_ns());
    let ttl = catalog.database_by_id(table.database).map(|database| database.options.ttl);
    let has_expired = |ttl: i64| {
        let expired = TimeRange { max: now.saturating_sub(ttl), ..TimeRange::ALL };
        !catalog.buckets(table.database, expired).is_empty()
    };
    catalog.has_thin_buckets(table.database)
        || catalog.views_with_sets(table.id).next().is_some()
        || (!catalog.retained(table.database).is_empty()
            && matches!(ttl, Some(Span::Ns(ttl)) if has_expired(ttl)))
}

pub(super) async fn add_primary_key(
    session: &Arc<Session>,
    (database, table): (Arc<meta::Database>, &TableSchema),
    key_name: Option<String>,
    key: &[String],
) -> Result<()> {
    session.check(Need::Define(Object::database(database.id)))?;
    let columns = keyed_columns(table, key)?;
    if !session.database().cluster().has_transactions().await {
        return Err(Error::unsupported("ADD PRIMARY KEY while some nodes run an older version")
            .hint("upgrade all nodes"));
    }
    if outlives_rows(session, table) {
        // The table is made anew of its rows.
        return Err(Error::unsupported(
            "ADD PRIMARY KEY to a table with downsampled times or a materialized view",
        )
        .hint("create a table with the key, and fill it with INSERT ... SELECT"));
    }
    let name = format!("{}{}", super::KEYED_COPY_PREFIX, table.id);
    let key_name = checked_key_name(session, (&database, &table.name), key_name, Some(&name))?;
    // A crash may have left one.
    let mut commands = session
        .catalog()
        .table(database.id, &name)
        .map(|left| drop_at_version(left.id, left.version))
        .unwrap_or_default();
    commands.push(Command::CreateTable {
        database: database.id,
        name: name.clone(),
        columns,
        keyless: false,
        key_name,
    });
    if let Some(declared) = table.declared()
        && session.database().cluster().enable_formats(meta::Formats::HYPERTABLES).await
    {
        let (database, name, table) = (database.id, name.clone(), Box::new(declared.clone()));
        commands.push(Command::MarkUndecided { database, name, table });
    }
    session.submit_all(commands).await?;
    let (_, copy) = session.user_table(&[database.name.clone(), name])?;
    // Outside of a transaction the copy exists at once and its rows are not held, so they may be any number.
    let is_alone = !session.is_in_block();
    let _unfinished = is_alone.then(|| Unfinished::of(session.database().meta(), &copy));
    let context =
        WriteContext { consistency: cluster::Consistency::Quorum, ..WriteContext::of(session) };
    let target = Target::new(database, copy, &[], context)?;
    session.begin_implicit();
    session.start_holding().await?;
    let read = copy_rows(session, table, &target).await?;
    if count_rows(session, &target).await? != read {
        refuse_duplicates(session, table, &target, key).await?;
        // Else rows have expired since they were read.
        if target.database.options.ttl == Span::Infinite {
            return Err(catalog_conflict(format!("the rows of \"{}\" have changed", table.name)));
        }
    }
    session.submit_all(swap(table, &target.table)).await?;
    if is_alone {
        transaction::control(session, &Statement::Commit).await?;
    }
    Ok(())
}

/// Returns the name to store for the key of a table: none if it is the default, which follows the table's name.
/// Refuses a name that another key was given, except that of the table `replaced`.
pub(super) fn checked_key_name(
    session: &Session,
    (database, table): (&meta::Database, &str),
    given: Option<String>,
    replaced: Option<&str>,
) -> Result<Option<String>> {
    let Some(name) = given.filter(|name| name.strip_suffix("_pkey") != Some(table)) else {
        return Ok(None);
    };
    let has_name = |other: &Arc<TableSchema>| {
        other.key_name.as_ref() == Some(&name) && replaced != Some(other.name.as_str())
    };
    if session.catalog().tables(database.id).any(has_name) {
        let error = Error::new("42P07", format!("relation \"{name}\" already exists"));
        return Err(error.hint("give the key another name"));
    }
    Ok(Some(name))
}

/// Returns how many rows were read.
async fn copy_rows(session: &Arc<Session>, from: &TableSchema, to: &Target) -> Result<i64> {
    let names = Fragment::names(from.columns.iter().map(|column| &column.name));
    let all = statement("SELECT {1} FROM {0}", (&to.database, from), &names)?;
    let mut rows = coalesce_batches(planning::checked::noted(session, (&all, &[]), true).await?);
    let mut count = 0;
    while let Some(batch) = rows.next().await {
        let batch = batch?;
        count += batch.num_rows() as i64;
        let arrays = batch
            .columns()
            .iter()
            .zip(&to.columns)
            .map(|(array, column)| convert(array, column, to));
        // No clock: a row that has expired since it was read is no error.
        let points = to.points(&arrays.collect::<Result<Vec<_>>>()?, i64::MIN)?;
        store(session.database(), to, points).await?;
    }
    Ok(count)
}

async fn count_rows(session: &Arc<Session>, of: &Target) -> Result<i64> {
    let _leaders = ReadingLeaders::begin(session);
    let table = Fragment::dotted([&of.database.name, &of.table.name]);
    let count = Fragment::fill("SELECT count(*) FROM {0}", &[&table]).statement()?;
    let mut rows = planning::query(session, &count, &[]).await?;
    let batch = rows.try_next().await?.ok_or_else(|| Error::internal("a count has a row"))?;
    Ok(batch.column(0).as_primitive::<Int64Type>().value(0))
}

async fn refuse_duplicates(
    session: &Arc<Session>,
    table: &TableSchema,
    copy: &Target,
    key: &[String],
) -> Result<()> {
    let _leaders = ReadingLeaders::begin(session);
    let grouped = Fragment::names(key).clause("GROUP BY {0} HAVING count(*) > 1");
    let query = statement("SELECT count(*) FROM {0} {1}", (&copy.database, table), &grouped)?;
    let mut rows = planning::query(session, &query, &[]).await?;
    while let Some(batch) = rows.try_next().await? {
        if batch.num_rows() > 0 {
            let message = format!(
                "could not create unique index \"{}\": a key is duplicated",
                copy.table.key_name.clone().unwrap_or_else(|| format!("{}_pkey", table.name))
            );
            return Err(Error::new("23505", message).hint(format!("{grouped} finds it")));
        }
    }
    Ok(())
}

/// Returns the commands that give the copy the name, the grants and the comments of the table.
pub(super) fn swap(table: &TableSchema, copy: &TableSchema) -> Vec<Command> {
    let mut commands = vec![Command::CopyGrants { from: table.id, to: copy.id }];
    commands.extend(drop_at_version(table.id, table.version));
    commands.push(Command::ExpectTable { table: copy.id, version: copy.version });
    commands.push(Command::AlterTable {
        table: copy.id,
        change: AlterTable::Rename(table.name.clone()),
    });
    commands.extend(super::comments::commands((table.database, &table.name), &table.comments));
    commands
}

/// Returns a statement with a table in the place of `{0}` and `part` in that of `{1}`.
fn statement(
    template: &'static str,
    (database, table): (&meta::Database, &TableSchema),
    part: &Fragment,
) -> Result<Statement> {
    Fragment::fill(template, &[&Fragment::dotted([&database.name, &table.name]), part]).statement()
}

/// Returns the columns of a table in their order, with those of the key as tags.
fn keyed_columns(table: &TableSchema, key: &[String]) -> Result<Vec<NewColumn>> {
    if !table.keyless {
        return Err(Error::new(
            "42P16",
            format!("multiple primary keys for table \"{}\" are not allowed", table.name),
        ));
    }
    for name in key {
        let missing =
            || Error::new("42703", format!("column \"{name}\" named in key does not exist"));
        let column = table.column(name).ok_or_else(missing)?;
        let fits = matches!(
            column.kind,
            ColumnKind::Time | ColumnKind::Field(ValueType::Str | ValueType::I64)
        );
        if !fits || column.shape.is_some() {
            return Err(values::types::no_tag_type(name));
        }
    }
    if !key.iter().any(|name| name == "time") {
        return Err(
            Error::unsupported("a primary key without \"time\"").hint("add time to the key")
        );
    }
    if table.fields().all(|(field, _)| key.contains(&field.name)) {
        return Err(Error::unsupported("a primary key of all columns")
            .hint("a table needs one field: add a column"));
    }
    let columns = table.columns.iter().cloned().map(
        |Column { name, kind, not_null, codec, shape, declared, exact_type, default, .. }| {
            let is_tag = kind != ColumnKind::Time && key.contains(&name);
            let is_integer = is_tag && kind == ColumnKind::Field(ValueType::I64);
            let declared = declared.or(is_integer.then_some(model::DeclaredType::Integer));
            let (kind, codec) =
                if is_tag { (ColumnKind::Tag, Codec::Default) } else { (kind, codec) };
            NewColumn { name, kind, not_null, codec, shape, declared, exact_type, default }
        },
    );
    Ok(columns.collect())
}
