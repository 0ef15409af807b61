//! What pg_catalog says of publications and replication slots.

use std::sync::Arc;

use cluster::ChangeLog;
use datafusion::catalog::MemTable;
use deparser::Style;
use execution::storage_error::storage_error;
use meta::{Catalog, Operation, Publication, PublishedPart, ReaderKind, ReaderState};
use model::TableSchema;
use model::series_key::hash_bytes;
use runtime::database::slots::{Lsn, PLUGIN, SlotNote, lock_key};
use values::error::{Error, Result};

use crate::pg_catalog::SystemCatalog;
use crate::pg_catalog::exported::{PG_CATALOG_OID, exported};
use crate::pg_catalog::objects::{
    OWNER_OID, Relation, RelationKind, object_oid, schema_oid, tenant_oid, user_oid,
};
use crate::pg_catalog::rows::{Cell, Rows, text_array};
use crate::pg_catalog::texts::Texts;

pub(super) const SLOTS: &str = "pg_replication_slots";
/// The table behind the function of this name, which has to ask the catalog's leader.
pub(super) const CURRENT_LSN: &str = "pg_current_wal_lsn";

/// Adds the rows of a table whose name begins with `pg_publication`.
pub(super) fn publications(rows: &mut Rows<'_>, table: &str, system: &Arc<SystemCatalog>) {
    let (catalog, objects) = (system.catalog(), system.objects());
    let Some(tenant) = catalog.tenant_by_id(system.identity.tenant) else { return };
    for (name, publication) in &tenant.publications {
        let oid = oid_of(name, 0);
        let published = objects
            .relations
            .iter()
            .filter(|one| one.takes_rows() || one.kind == RelationKind::Snapshot);
        let published = published.filter_map(|relation| {
            let table = catalog.table_by_id(relation.object?.table?)?;
            let view =
                catalog.sent_view(table).and_then(|view| objects.by_oid(object_oid(view.id)));
            publication
                .sends(table, catalog.role_of(table))
                .then_some((view.unwrap_or(relation), table))
        });
        match table {
            "pg_publication" => add_publication(rows, &catalog, name, publication),
            "pg_publication_namespace" => {
                for id in
                    publication.databases.iter().filter(|id| catalog.database_by_id(**id).is_some())
                {
                    let schema = schema_oid(*id);
                    rows.add([
                        ("oid", oid_of(name, schema).into()),
                        ("pnpubid", oid.into()),
                        ("pnnspid", schema.into()),
                    ]);
                }
            }
            "pg_publication_rel" => {
                for (one, table) in published.filter(|(_, it)| publication.tables.contains(&it.id))
                {
                    let part = publication.listed_part(table.id);
                    let numbers = || listed_columns(one, table, part).map(|(number, _)| number);
                    let has_list = part.is_some_and(|part| !part.columns.is_empty())
                        || numbers().count() < one.columns.len();
                    rows.add([
                        ("oid", oid_of(name, one.oid).into()),
                        ("prpubid", oid.into()),
                        ("prrelid", one.oid.into()),
                        ("prqual", part.and_then(stored_filter).into()),
                        ("prattrs", if has_list { Cell::vector(numbers()) } else { Cell::NULL }),
                    ]);
                }
            }
            _ => published.for_each(|(one, table)| {
                let part = publication.part(table);
                let filter = part.and_then(stored_filter).map(|text| {
                    Texts::new(&system.names(), Style::default()).expression(one, &text)
                });
                rows.add([
                    ("pubname", name.into()),
                    ("schemaname", (&one.schema_name).into()),
                    ("tablename", (&one.name).into()),
                    (
                        "attnames",
                        text_array(listed_columns(one, table, part).map(|(_, name)| name)).into(),
                    ),
                    ("rowfilter", filter.into()),
                ]);
            }),
        }
    }
}

fn add_publication(rows: &mut Rows<'_>, catalog: &Catalog, name: &str, publication: &Publication) {
    let owner = catalog.user_by_id(publication.owner).map_or(OWNER_OID, |user| user_oid(user.id));
    let flags =
        ["pubinsert", "pubupdate", "pubdelete", "pubtruncate"].into_iter().zip(Operation::ALL);
    rows.add(flags.map(|(flag, one)| (flag, publication.operations.contains(&one).into())).chain(
        [
            ("oid", oid_of(name, 0).into()),
            ("pubname", name.into()),
            ("pubowner", owner.into()),
            ("puballtables", publication.has_all_tables.into()),
            ("pubviaroot", false.into()),
        ],
    ));
}

/// Returns the number and the name of each published column. A view may have more than the table that is sent for it.
fn listed_columns<'a>(
    shown: &'a Relation,
    sent: &'a TableSchema,
    part: Option<&'a PublishedPart>,
) -> impl Iterator<Item = (usize, &'a String)> {
    let all = (1..).zip(shown.columns.iter().map(|column| &column.name));
    all.filter(move |(_, name)| {
        part.is_none_or(|it| it.columns.is_empty() || it.columns.contains(name))
            && sent.ordinary().is_none_or(|own| own.column(name).is_some())
    })
}

/// Returns a filter as `pg_get_expr` takes it. Subscribers join several with OR.
fn stored_filter(part: &PublishedPart) -> Option<String> {
    let text = sql::written::with_column_names(part.filter.as_ref()?, &part.tested);
    Some(format!("({text})"))
}

/// Returns [`SLOTS`] or [`CURRENT_LSN`].
pub(super) async fn positions(system: &SystemCatalog, name: &str) -> Result<MemTable> {
    let table = exported()?
        .table(PG_CATALOG_OID, name)
        .ok_or_else(|| Error::internal("pg_catalog has slots"))?;
    let (cluster, tenant, catalog) =
        (system.database.cluster(), system.identity.tenant, system.database.catalog());
    let log = ChangeLog::new(cluster);
    let all = log.readers().await.map_err(storage_error)?;
    let (mut slots, mut last_cut) = (all.readers, all.last_cut);
    slots.retain(|it| {
        it.reader.name.kind == ReaderKind::Slot && it.reader.name.tenant == Some(tenant)
    });
    let mut rows = Rows::new(table);
    if name == CURRENT_LSN {
        if slots.iter().any(|it| it.reader.state == ReaderState::Active) {
            let databases: Vec<_> = catalog.databases(tenant).map(|one| one.id).collect();
            last_cut = log.cut_now(&databases).await.map_err(storage_error)?;
        }
        rows.add([("lsn", Lsn::after(last_cut).to_string().into())]);
    } else if !slots.is_empty() {
        let claims = cluster.advisory_locks().claims(tenant).await.map_err(storage_error)?;
        for slot in slots.iter().map(|it| &it.reader) {
            let (note, key) = (SlotNote::of(slot), lock_key(&slot.name.name));
            let pid = claims
                .iter()
                .find(|(claim, is_granted)| *is_granted && claim.key == key)
                .map(|(claim, _)| claim.owner.pid);
            let (lsn, is_lost) =
                (Lsn::after(slot.position).to_string(), matches!(slot.state, ReaderState::Lost(_)));
            rows.add([
                ("slot_name", (&slot.name.name).into()),
                ("plugin", PLUGIN.into()),
                ("slot_type", "logical".into()),
                ("datoid", tenant_oid(tenant).into()),
                ("database", (&note.database).into()),
                ("temporary", note.temporary.is_some().into()),
                ("active", pid.is_some().into()),
                ("active_pid", pid.into()),
                ("restart_lsn", if is_lost { Cell::NULL } else { (&lsn).into() }),
                ("confirmed_flush_lsn", (&lsn).into()),
                ("wal_status", if is_lost { "lost" } else { "reserved" }.into()),
                ("two_phase", false.into()),
            ]);
        }
    }
    Ok(MemTable::try_new(Arc::clone(&table.schema), vec![vec![rows.finish()?]])?)
}

/// Returns the OID of a publication, or of its entry for another object.
fn oid_of(publication: &str, member: i32) -> i32 {
    (1 << 30) | (hash_bytes(format!("{member} {publication}").as_bytes()) >> 34) as i32
}
