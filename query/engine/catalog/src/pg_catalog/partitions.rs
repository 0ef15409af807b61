//! Partitions in `pg_class`, `pg_inherits` and `pg_partitioned_table`, and their keys and bounds as text.

use std::collections::HashMap;

use meta::Catalog;
use model::TableSchema;
use model::ordinary::{ColumnType, OrdinaryColumn};
use model::partitions::{BoundValue, Bounds, Strategy};
use sql::partitions::BoundedRows;
use values::error::Result;
use values::quoting;
use values::time_zone::Zone;

use crate::pg_catalog::SystemCatalog;
use crate::pg_catalog::names::quoted;
use crate::pg_catalog::objects::{Objects, Relation, place, relation_oid, table_oid};
use crate::pg_catalog::relations::collation;
use crate::pg_catalog::rows::{Cell, Rows};

/// `relpartbound` is this and the partition's OID: `pg_get_expr` writes the bounds in the session's zone.
pub(crate) const BOUNDS: &str = "{PARTITIONBOUNDSPEC} ";

/// The OIDs of partitioned tables and their indexes, by those of their partitions.
pub(crate) type Parents = HashMap<i32, i32>;

fn table_of<'a>(catalog: &'a Catalog, relation: &Relation) -> Option<&'a TableSchema> {
    let table = catalog.table_by_id(relation.object?.table?)?;
    (table_oid(table) == relation.oid).then_some(table.as_ref())
}

pub(super) fn parents(catalog: &Catalog, objects: &Objects) -> Parents {
    let mut parents = Parents::new();
    let index_oid = |table: &TableSchema, name: &str| {
        objects.oid_of(&catalog.database_by_id(table.database)?.name, name)
    };
    for parent in objects.relations.iter().filter_map(|one| table_of(catalog, one)) {
        for partition in catalog.partitions_of(parent) {
            parents.insert(table_oid(&partition), table_oid(parent));
            let Some((whole, part)) = parent.definition().zip(partition.definition()) else {
                continue;
            };
            parents.extend(whole.index_pairs(part).into_iter().filter_map(|(own, paired)| {
                index_oid(&partition, &paired?.name).zip(index_oid(parent, &own.name))
            }));
        }
    }
    parents
}

/// Returns what `pg_class` says about the partitions of a table, or of its index with this OID.
pub(super) fn class_cells<'a>(
    objects: &Objects,
    table: &Relation,
    oid: i32,
) -> [(&'static str, Cell<'a>); 3] {
    let is_partition = objects.parents.contains_key(&oid);
    let has_partitions =
        table.parts.is_partitioned && objects.parents.values().any(|one| *one == oid);
    [
        ("relispartition", is_partition.into()),
        ("relhassubclass", has_partitions.into()),
        (
            "relpartbound",
            (is_partition && oid == table.oid).then(|| format!("{BOUNDS}{oid}")).into(),
        ),
    ]
}

pub(super) fn add_inherits(rows: &mut Rows<'_>, objects: &Objects) {
    let mut links: Vec<_> = objects.parents.iter().collect();
    links.sort_unstable();
    for (&partition, &parent) in links {
        rows.add([
            ("inhrelid", partition.into()),
            ("inhparent", parent.into()),
            ("inhseqno", 1_i32.into()),
        ]);
    }
}

pub(super) fn add_keys(rows: &mut Rows<'_>, objects: &Objects, catalog: &Catalog) {
    for relation in &objects.relations {
        if let Some(table) = table_of(catalog, relation).and_then(TableSchema::definition)
            && let Some(own) = &table.partitioning
            && let Some(key) = table.position(own.column).map(place)
        {
            rows.add([
                ("partrelid", relation.oid.into()),
                ("partstrat", if own.strategy == Strategy::Range { "r" } else { "l" }.into()),
                ("partnatts", 1_i32.into()),
                (
                    "partdefid",
                    own.default_partition()
                        .map_or(0, |one| relation_oid(catalog, one.table))
                        .into(),
                ),
                ("partattrs", Cell::vector([key])),
                ("partclass", Cell::vector([0])),
                ("partcollation", Cell::vector(relation.column(key).map(collation))),
            ]);
        }
    }
}

/// Returns what follows PARTITION BY.
pub(crate) fn key_text(system: &SystemCatalog, oid: i32) -> Option<String> {
    let catalog = system.catalog();
    let table = table_of(&catalog, system.objects().by_oid(oid)?)?;
    let strategy = if table.partitioning()?.strategy == Strategy::Range { "RANGE" } else { "LIST" };
    Some(format!("{strategy} ({})", quoted(&table.definition()?.partition_key()?.name)))
}

/// Returns the OID of a partitioned table, for its own or that of a partition.
pub(crate) fn root(objects: &Objects, oid: i32) -> Option<i32> {
    let own = || objects.owning(oid)?.parts.is_partitioned.then_some(oid);
    objects.parents.get(&oid).copied().or_else(own)
}

fn rows_of<'a>(catalog: &'a Catalog, objects: &'a Objects, oid: i32) -> Option<BoundedRows<'a>> {
    let parent = objects.by_oid(*objects.parents.get(&oid)?)?;
    let definition = table_of(catalog, parent)?.definition()?;
    let own = definition.partitions().iter().find(|one| relation_oid(catalog, one.table) == oid)?;
    Some(BoundedRows { name: [&parent.schema_name, &parent.name], definition, bounds: &own.bounds })
}

/// Returns the condition of a partition's rows.
pub(crate) fn condition_text(system: &SystemCatalog, oid: i32) -> Option<String> {
    Some(format!("({})", rows_of(&system.catalog(), &system.objects(), oid)?.condition(None)))
}

/// Returns `FOR VALUES …` or `DEFAULT`.
pub(crate) fn bounds_text(system: &SystemCatalog, oid: i32) -> Result<Option<String>> {
    let (catalog, objects, zone) = (system.catalog(), system.objects(), system.settings.zone());
    let Some(rows) = rows_of(&catalog, &objects, oid) else { return Ok(None) };
    let Some(key) = rows.definition.partition_key() else { return Ok(None) };
    let text = |value: &Option<BoundValue>, absent: &str| {
        value.as_ref().map_or_else(|| Ok(absent.to_owned()), |value| literal(value, key, &zone))
    };
    Ok(Some(match rows.bounds {
        Bounds::Default => "DEFAULT".to_owned(),
        Bounds::Range(from, to) => {
            format!("FOR VALUES FROM ({}) TO ({})", text(from, "MINVALUE")?, text(to, "MAXVALUE")?)
        }
        Bounds::List(values) => {
            let values = values.iter().map(|one| text(one, "NULL")).collect::<Result<Vec<_>>>()?;
            format!("FOR VALUES IN ({})", values.join(", "))
        }
    }))
}

fn literal(value: &BoundValue, key: &OrdinaryColumn, zone: &Zone) -> Result<String> {
    Ok(match key.column_type.narrow() {
        ColumnType::Bool => (value.text == "t").to_string(),
        ColumnType::I32 if !value.text.starts_with('-') => value.text.clone(),
        ColumnType::TimestampTz => {
            quoting::text(&writer::partitions::bound_text(value, key, zone)?)
        }
        _ => quoting::text(&value.text),
    })
}
