//! Checks the limits of a tenant before its rows create a table, a column or a bucket.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster::quotas::lacks_bucket;
use execution::storage_error::storage_error;
use meta::{Catalog, Command, Database};
use model::points::SeriesDictionary;
use model::series_key::hash_bytes;
use model::{ColumnId, Points, RowBatch, SeriesKey, TableId};
use tokio::sync::OwnedSemaphorePermit;
use values::error::Result;

use super::{batch, columns};
use crate::state::Session;
use crate::write::defaults::Defaults;
use crate::write::points::Target;

/// Stands for a table that does not exist yet. No table has this id.
const NEW_TABLE: TableId = TableId(0);

/// Refuses rows that need something new and would be refused afterwards.
///
/// Returns the tenant's turn to create things, which the caller holds until the rows are stored. So
/// two requests on a node do not both count on the last free series.
pub(super) async fn check(
    session: &Arc<Session>,
    database: &Arc<Database>,
    batches: &[&RowBatch],
    takes_turn: bool,
) -> Result<Option<OwnedSemaphorePermit>> {
    let catalog = session.database().catalog();
    let tenant = catalog.limited_tenant(database.id);
    let Some(tenant) =
        tenant.filter(|one| one.limits != meta::ObjectLimits::default() || !one.rates.is_empty())
    else {
        return Ok(None);
    };
    // The write itself reports rows that do not fit their tables.
    let commands = columns::changes(session, &catalog, database, batches).unwrap_or_default();
    if commands.is_empty()
        && !batches.iter().any(|batch| lacks_bucket(&catalog, database.id, &batch.times))
    {
        return Ok(None);
    }
    let created = commands.iter().filter(|command| matches!(command, Command::CreateTable { .. }));
    catalog.check_room_for_tables(database.id, created.count()).map_err(storage_error)?;

    let admission = session.admission();
    let turn = match takes_turn && tenant.limits.series.is_some() {
        true => admission.turn_to_create().await,
        false => None,
    };
    let (catalog, mut rows) = (session.database().catalog(), Vec::with_capacity(batches.len()));
    for batch in batches {
        rows.push(keys_of(session, &catalog, database, batch).await?);
    }
    let bytes: usize = batches.iter().map(|batch| batch.bytes()).sum();
    admission.before_creating(database.id, &rows, bytes as u64).await?;
    Ok(turn)
}

/// Returns the series and times of a batch. A series that needs a new table or a new tag has no key
/// yet, and gets one that no stored series has.
async fn keys_of(
    session: &Arc<Session>,
    catalog: &Catalog,
    database: &Arc<Database>,
    batch: &RowBatch,
) -> Result<Points> {
    let table = catalog.table(database.id, &batch.table);
    let mut stored_keys = Vec::new();
    let mut known_tags = BTreeSet::new();
    if let Some(table) = table {
        let defaults = Defaults::of(session, table).await?;
        let target = Target::whole(Arc::clone(database), Arc::clone(table));
        batch::each_key(&target, batch, &defaults, &mut |key| stored_keys.push(key.to_vec()))?;
        known_tags
            .extend(table.tags().flat_map(|tag| [tag.name.as_str(), batch::sent_name(table, tag)]));
    }
    let id = table.map_or(NEW_TABLE, |table| table.id);
    let mut dictionary = SeriesDictionary::with_capacity(batch.series.len());
    let mut numbers = Vec::with_capacity(batch.series.len());
    for (index, tags) in batch.series.iter().enumerate() {
        let has_known_tags = tags.iter().all(|(name, _)| known_tags.contains(name));
        numbers.push(match stored_keys.get(index).filter(|_| has_known_tags) {
            Some(key) => dictionary.number(key),
            None => dictionary.number(&unknown_key(id, &batch.table, tags.iter().collect())),
        });
    }
    Ok(Points {
        table: id,
        keyless: false,
        series: dictionary.into_keys(),
        row_series: batch.row_series.iter().map(|number| numbers[*number as usize]).collect(),
        times: batch.times.clone(),
        fields: Vec::new(),
    })
}

/// Returns a key whose only tag is a hash of all names, under an id that no column has.
fn unknown_key(id: TableId, table: &str, mut tags: Vec<(&str, &str)>) -> Vec<u8> {
    tags.sort_unstable();
    let hash = hash_bytes(format!("{table:?}{tags:?}").as_bytes()).to_string();
    let mut key = Vec::new();
    SeriesKey::encode_into(&mut key, id, [(ColumnId::STAMP, Some(hash.as_str()))].into_iter());
    key
}
