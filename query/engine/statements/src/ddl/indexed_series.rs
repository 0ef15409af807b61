//! Takes the series of a hypertable from an index on `(device, time)`.
//!
//! Only the layout changes: `segmentby` stays unset. Invariant: this causes no copy of visible
//! rows, because a copy ends the transactions of their writers.

use std::sync::Arc;

use futures::TryStreamExt;
use model::TableSchema;
use model::hypertable::{Hypertable, Layout};
use model::ordinary::{ColumnDefault, ColumnType, Index, OrdinaryColumn, Relation};
use model::series_key::TAG_VALUE_BYTES_MAX;
use session::Session;
use session::planning;
use session::write::aggregates::views_over;
use session::write::has_rows;
use sql::fragment::Fragment;
use sql::statement::ordinary::Ddl;
use table_definitions::define::Step;
use values::error::Result;

use super::replacement::{database_name, name_of, outlives_rows};

/// So many rows tell whether the values of a column repeat.
const SAMPLE_ROWS_MAX: u32 = 200_000;
/// How often each value must occur among them, on average.
const SERIES_ROWS_MIN: u32 = 8;

/// Gives a tag to the table of a step that makes a hypertable, or indexes an empty one.
pub(super) async fn choose(session: &Arc<Session>, ddl: &Ddl, step: &mut Step) -> Result<()> {
    let (Some(old), Some(new)) = (step.old.as_deref(), &mut step.new) else { return Ok(()) };
    let applies = match ddl {
        Ddl::CreateIndex(index) => !index.is_concurrent,
        _ => old.ordinary().is_some(),
    };
    let table = new.hypertable().filter(|_| applies);
    let Some((table, column)) = table.and_then(|table| Some((table, candidate(table)?))) else {
        return Ok(());
    };
    let layout = Layout { tags: vec![column.id], is_keyed: false };
    if table.allows(&layout) && is_unbound(session, old) && rows_fit(session, old, column).await? {
        new.define(Relation::Hypertable(Hypertable { layout, ..table.clone() }));
    }
    Ok(())
}

/// Returns the first column that precedes the time in an index, unless the table says more of its series.
fn candidate(table: &Hypertable) -> Option<&OrdinaryColumn> {
    let is_open = table.layout == Layout::default()
        && table.segment_by.is_none()
        && table.unique_indexes().next().is_none()
        && table.definition.partitioning.is_none();
    let first = |index: &Index| {
        let mut columns = index.leading_columns();
        let first = columns.next().filter(|id| *id != table.time && index.predicate.is_none())?;
        table.column(first).filter(|_| columns.next() == Some(table.time))
    };
    let mut firsts = table.definition.indexes.iter().filter_map(first);
    firsts.find(|column| is_open && may_repeat(table, column))
}

/// A value that is computed for each row never repeats, and a UUID often names a single event.
fn may_repeat(table: &Hypertable, column: &OrdinaryColumn) -> bool {
    let is_constant = |default: &ColumnDefault| match default {
        ColumnDefault::Expression(text) => !text.contains('('),
        _ => false,
    };
    let has_parent = table.definition.foreign_keys.iter().any(|key| key.columns == [column.id]);
    column.column_type.fits_tag()
        && column.default.as_ref().is_none_or(is_constant)
        && (column.column_type != ColumnType::Uuid || has_parent)
}

/// Returns whether no limit, view or publication would notice other series.
fn is_unbound(session: &Session, table: &TableSchema) -> bool {
    let (catalog, tenant) = (session.catalog(), session.identity().tenant);
    let mut publications = catalog.tenant_by_id(tenant).into_iter().flat_map(|it| &it.publications);
    catalog.quota_tenant(tenant).is_none_or(|tenant| tenant.limits.series.is_none())
        && !publications.any(|(_, publication)| publication.has(table))
        && !outlives_rows(session, table)
        && views_over(session, table.id).is_empty()
}

/// Returns whether a hypertable is empty, or an ordinary table has only values that suit a tag.
async fn rows_fit(
    session: &Arc<Session>,
    table: &TableSchema,
    column: &OrdinaryColumn,
) -> Result<bool> {
    const RARE: &str = "SELECT 1 FROM (SELECT {1} AS tag FROM {0} LIMIT {2}) AS sample HAVING count(DISTINCT tag) * {3} > count(*)";
    const LONG: &str = "SELECT 1 FROM {0} WHERE octet_length({1}::text) > {2} LIMIT 1";
    let may_be_long = !column.column_type.is_integer() && column.column_type != ColumnType::Uuid;
    let (name, tag) = (&name_of(session, table)?, &Fragment::name(&column.name));
    if may_be_long && session.is_restoring() {
        // All rows of the dump must fit, and they come later.
        return Ok(false);
    }
    if table.is_series() {
        return Ok(!has_rows(session, &[database_name(session, table)?, table.name.clone()]).await?);
    }
    let [rows, repeats, bytes] =
        [SAMPLE_ROWS_MAX, SERIES_ROWS_MIN, TAG_VALUE_BYTES_MAX as u32].map(Fragment::integer);
    Ok(is_empty(session, Fragment::fill(RARE, &[name, tag, &rows, &repeats])).await?
        && (!may_be_long || is_empty(session, Fragment::fill(LONG, &[name, tag, &bytes])).await?))
}

async fn is_empty(session: &Arc<Session>, query: Fragment) -> Result<bool> {
    let rows = planning::query(session, &query.statement()?, &[]).await?;
    Ok(rows.try_all(|batch| std::future::ready(batch.num_rows() == 0)).await?)
}
