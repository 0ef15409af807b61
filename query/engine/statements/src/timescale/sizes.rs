//! The functions that tell sizes and counts.

use std::sync::Arc;

use catalog::sizes::of_relation;
use catalog::timescale::{CHUNK_SCHEMA, asks_for_compression, notices};
use cluster::census::TableSize;
use datafusion::common::ScalarValue;
use futures::TryStreamExt;
use model::{TableSchema, sqlstate};
use runtime::access::{Need, Object};
use session::state::notice::Notice;
use session::timescale::arguments::Arguments;
use session::timescale::chunks::Selection;
use session::{Session, planning};
use sql::fragment::Fragment;
use sql::parser::timescale::table_name;
use sql::timescale_functions::{Declared, Function};
use table_definitions::define::not_hypertable;
use table_definitions::listed_options::Dimension;
use values::error::{Error, Result};

use super::calls::{Row, single};

/// Returns whether a call has no result. Queries over `pg_class` rely on that for
/// NULL, for the OID of a dropped relation, and for a table that is no hypertable. Statistics of
/// compression need its option.
pub(super) fn is_without_result(
    session: &Session,
    declared: &Declared,
    arguments: &Arguments,
) -> bool {
    let answers_for_tables = match declared.function {
        Function::RowCount | Function::IndexSize => true,
        // These refuse an ordinary table.
        Function::TableSize if declared.name.contains("approximate") => true,
        Function::TableSize | Function::TableCompression | Function::ChunkSizes => false,
        _ => return false,
    };
    let name = arguments.text("relation").or(arguments.text("index_name"));
    let is_left_out = |table: Arc<TableSchema>| match table.hypertable() {
        Some(own) => declared.name.ends_with("_stats") && !asks_for_compression(own),
        None => !table.is_series(),
    };
    name.is_none_or(|name| name.parse::<u32>().is_ok())
        || (!answers_for_tables && arguments.table(session).is_ok_and(is_left_out))
}

/// Tells where a call's answer about chunks or bytes is not TimescaleDB's.
pub(super) fn tell_of_storage(session: &Session, declared: &Declared, arguments: &Arguments) {
    use Function::{ChunkSizes, DropChunks, ShowChunks, TableCompression, TableSize};
    let has_chunks =
        matches!(declared.function, ShowChunks | DropChunks | ChunkSizes | TableCompression);
    if !has_chunks && declared.function != TableSize {
        return;
    }
    let table = arguments.table(session).ok();
    let table = table.as_deref().and_then(TableSchema::hypertable);
    let is_divided = table.is_some_and(|table| !Dimension::all_of(table).is_empty());
    let texts = [
        arguments.view(session).map(|_| notices::NO_MATERIALIZATION),
        (has_chunks && is_divided).then_some(notices::UNDIVIDED),
        table.filter(|_| declared.name.ends_with("_stats")).map(|table| {
            if asks_for_compression(table) { notices::COMPRESSED } else { notices::NOT_ENABLED }
        }),
    ];
    texts.into_iter().flatten().for_each(|text| session.notice_once(Notice::incomplete(text)));
}

pub(super) async fn row_count(session: &Arc<Session>, arguments: &Arguments) -> Result<Vec<Row>> {
    let count = Fragment::dotted(arguments.name()?).clause("SELECT count(*) FROM {0}");
    let row = planning::query(session, &count.statement()?, &[]).await?.try_next().await?;
    let row = row.ok_or_else(|| Error::internal("a count has a row"))?;
    Ok(single(ScalarValue::try_from_array(row.column(0), 0)?))
}

/// Tells the bytes of a table, or those of the tables that keep the expired windows of a view.
pub(super) fn of_table(session: &Session, arguments: &Arguments) -> Result<Vec<Row>> {
    Ok(vec![sizes(&measure(session, arguments)?)])
}

/// An index has no bytes of its own: they are among those of its table.
pub(super) fn of_index(session: &Session, arguments: &Arguments) -> Result<Vec<Row>> {
    let name = table_name(arguments.required("index_name")?)?;
    let ((schema, index), catalog) = (session.locate(&name)?, session.catalog());
    let mut tables = catalog.relations(session.schema(&schema)?.id);
    let is_default = |table: &TableSchema| {
        table.hypertable().is_some() && index == format!("{}_{}_idx", table.name, table.time_name())
    };
    if tables.any(|table| table.index_names().any(|own| own == index) || is_default(table)) {
        return Ok(single(0));
    }
    let message = format!("index \"{}\" does not exist", name.join("."));
    Err(Error::new(sqlstate::UNDEFINED_TABLE, message))
}

/// All chunks count as compressed. No bytes before compression are known.
pub(super) async fn compression(session: &Arc<Session>, arguments: &Arguments) -> Result<Vec<Row>> {
    let mut count = 0;
    if let Some(chosen) = Box::pin(Selection::of_call(session, arguments)).await? {
        count = chosen.names(&Box::pin(chosen.occupied(session)).await?).len();
    }
    let mut row = sizes(&measure(session, arguments)?);
    row.extend(["total_chunks", "number_compressed_chunks"].map(|name| (name, count.to_string())));
    Ok(vec![row])
}

/// Storage knows no chunks, so each gets the share of the table's bytes that it has of the rows.
pub(super) async fn of_chunks(session: &Arc<Session>, arguments: &Arguments) -> Result<Vec<Row>> {
    let Some(chosen) = Box::pin(Selection::of_call(session, arguments)).await? else {
        return Ok(Vec::new());
    };
    let (table, chunks) = (chosen.table(), Box::pin(chosen.chunks(session)).await?);
    let mut bytes_left =
        u128::from(of_relation(&session.system, table.database, table.id)?.total_bytes());
    let mut rows_left: u128 = chunks.iter().map(|chunk| u128::from(chunk.rows_count)).sum();
    let mut rows = Vec::with_capacity(chunks.len());
    for chunk in chunks {
        let bytes = bytes_left * u128::from(chunk.rows_count) / rows_left.max(1);
        (bytes_left, rows_left) = (bytes_left - bytes, rows_left - u128::from(chunk.rows_count));
        let data_bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        let mut row = sizes(&TableSize { data_bytes, ..TableSize::default() });
        row.extend([
            ("chunk_schema", CHUNK_SCHEMA.to_owned()),
            ("chunk_name", chunk.name(table)),
            ("compression_status", "Compressed".to_owned()),
        ]);
        rows.push(row);
    }
    Ok(rows)
}

fn measure(session: &Session, arguments: &Arguments) -> Result<TableSize> {
    let catalog = session.catalog();
    if let Some(view) = arguments.view(session) {
        session.check(Need::Read(Object::table(view.database, view.id)))?;
        let kept = catalog.sealed_of(&view).into_iter().chain(catalog.history_of(&view));
        let mut size = TableSize::default();
        for table in kept {
            size.add(&of_relation(&session.system, table.database, table.id)?);
        }
        return Ok(size);
    }
    let table = arguments.table(session)?;
    session.check(Need::Read(Object::table(table.database, table.id)))?;
    if !table.is_series() {
        return Err(not_hypertable(&table.name));
    }
    of_relation(&session.system, table.database, table.id)
}

/// Returns the columns that the functions have for some bytes.
fn sizes(size: &TableSize) -> Row {
    let columns = [
        ("", size.total_bytes()),
        ("table_bytes", size.rows_bytes()),
        ("index_bytes", size.index_bytes),
        ("toast_bytes", 0),
        ("total_bytes", size.total_bytes()),
        ("after_compression_table_bytes", size.rows_bytes()),
        ("after_compression_index_bytes", size.index_bytes),
        ("after_compression_toast_bytes", 0),
        ("after_compression_total_bytes", size.total_bytes()),
    ];
    columns.into_iter().map(|(name, bytes)| (name, bytes.to_string())).collect()
}
