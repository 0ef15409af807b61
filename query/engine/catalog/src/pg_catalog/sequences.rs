//! The rows of `pg_sequence`, and of `pg_sequences`, which asks the store for the present numbers.

use std::sync::Arc;

use datafusion::catalog::MemTable;
use values::error::{Error, Result};

use crate::pg_catalog::SystemCatalog;
use crate::pg_catalog::exported::{PG_CATALOG_OID, exported};

use crate::pg_catalog::objects::Relation;
use crate::pg_catalog::rows::Rows;
use runtime::access::{Need, check};

pub(super) const PG_SEQUENCES: &str = "pg_sequences";

/// Adds the row of `pg_sequence`, if the relation is a sequence.
pub(super) fn options(rows: &mut Rows<'_>, one: &Relation) {
    let Some(sequence) = &one.parts.sequence else { return };
    let options = &sequence.options;
    rows.add([
        ("seqrelid", one.oid.into()),
        ("seqtypid", sequence.type_oid.into()),
        ("seqstart", options.start.into()),
        ("seqincrement", options.increment.into()),
        ("seqmax", options.max.into()),
        ("seqmin", options.min.into()),
        ("seqcache", 1_i64.into()),
        ("seqcycle", options.cycles.into()),
    ]);
}

/// Returns `pg_sequences`. It has no number for a sequence that is unused, or that the user may not read.
pub(super) async fn listed(system: &SystemCatalog) -> Result<MemTable> {
    let table = exported()?.table(PG_CATALOG_OID, PG_SEQUENCES);
    let table = table.ok_or_else(|| Error::internal("pg_catalog has pg_sequences"))?;
    let (objects, catalog, database) = (system.objects(), system.catalog(), &system.database);
    let mut rows = Rows::new(table);
    for one in &objects.relations {
        let (Some(sequence), Some(object)) = (&one.parts.sequence, one.object) else { continue };
        let mut last = None;
        if check(&catalog, system.acting(), Need::Read(object)).is_ok() {
            let state =
                system.sequences(&sequence.relation).state(database.cluster(), &sequence.relation);
            let (value, is_called) = state.await?;
            last = is_called.then_some(value);
        }
        let options = &sequence.options;
        rows.add([
            ("schemaname", (&one.schema_name).into()),
            ("sequencename", (&one.name).into()),
            ("sequenceowner", one.ownership(&catalog).name.into()),
            ("data_type", sequence.type_oid.into()),
            ("start_value", options.start.into()),
            ("min_value", options.min.into()),
            ("max_value", options.max.into()),
            ("increment_by", options.increment.into()),
            ("cycle", options.cycles.into()),
            ("cache_size", 1_i64.into()),
            ("last_value", last.into()),
        ]);
    }
    Ok(MemTable::try_new(Arc::clone(&table.schema), vec![vec![rows.finish()?]])?)
}
