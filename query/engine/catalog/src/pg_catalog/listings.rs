//! The views that list relations by name: `pg_tables`, `pg_views`, `pg_indexes` and their like.

use std::borrow::Cow;

use crate::pg_catalog::exported::{Exported, PG_CATALOG_OID, RelationRow};
use crate::pg_catalog::names::quoted;
use crate::pg_catalog::objects::{Objects, Relation, RelationKind};
use crate::pg_catalog::rows::Rows;
use crate::pg_catalog::texts::Texts;
use crate::{INFORMATION_SCHEMA, PG_CATALOG};

/// The name of the user who owns what PostgreSQL brings along, and all else.
pub const OWNER: &str = "root";

/// Adds the rows of one of these views. Returns whether it is one of them.
pub(super) fn add(
    rows: &mut Rows<'_>,
    name: &str,
    objects: &Objects,
    exported: &Exported,
    texts: &Texts<'_>,
) -> bool {
    let tables = || objects.relations.iter().filter(|one| one.letter() == "r");
    let catalog = &texts.names.system.catalog();
    match name {
        "pg_tables" => {
            for one in tables() {
                let has_security = one.row_security(catalog).is_some_and(|own| own.is_enabled);
                let has = [!one.parts.indexes.is_empty(), one.parts.has_references, has_security];
                table(rows, [&one.schema_name, &one.name, &one.ownership(catalog).name], has);
            }
            for one in exported.relations().iter().filter(|one| one.kind == "r") {
                table(rows, [schema_of(one), &one.name, OWNER], [one.has_index, false, false]);
            }
        }
        "pg_views" => {
            for one in objects.relations.iter().filter(|one| one.kind == RelationKind::View) {
                rows.add([
                    ("schemaname", (&one.schema_name).into()),
                    ("viewname", (&one.name).into()),
                    ("viewowner", one.ownership(catalog).name.into()),
                    ("definition", texts.listed_view(one).into()),
                ]);
            }
        }
        "pg_matviews" => {
            for one in objects.relations.iter().filter(|one| one.letter() == "m") {
                rows.add([
                    ("schemaname", (&one.schema_name).into()),
                    ("matviewname", (&one.name).into()),
                    ("matviewowner", one.ownership(catalog).name.into()),
                    ("hasindexes", (!one.parts.indexes.is_empty()).into()),
                    ("ispopulated", one.is_populated().into()),
                    ("definition", texts.listed_view(one).into()),
                ]);
            }
        }
        "pg_policies" => super::policies::add_listed(rows, objects, catalog, texts),
        "pg_indexes" => {
            for one in &objects.relations {
                for index in &one.parts.indexes {
                    rows.add([
                        ("schemaname", (&one.schema_name).into()),
                        ("tablename", (&one.name).into()),
                        ("indexname", (&index.name).into()),
                        ("indexdef", texts.index(one, index).into()),
                    ]);
                }
            }
        }
        _ => return false,
    }
    true
}

/// Returns the name of a system table's schema.
pub(crate) fn schema_of(one: &RelationRow) -> &'static str {
    if one.schema == PG_CATALOG_OID { PG_CATALOG } else { INFORMATION_SCHEMA }
}

fn table(
    rows: &mut Rows<'_>,
    [schema, name, owner]: [&str; 3],
    [has_index, has_triggers, has_security]: [bool; 3],
) {
    let names = [("schemaname", schema.into()), ("tablename", name.into())];
    let flags = [("hasrules", false.into()), ("rowsecurity", has_security.into())];
    let rest = [
        ("tableowner", owner.into()),
        ("hasindexes", has_index.into()),
        ("hastriggers", has_triggers.into()),
    ];
    rows.add(names.into_iter().chain(rest).chain(flags));
}

/// Writes the name of a relation with its schema.
pub(crate) fn full_name(one: &Relation) -> String {
    format!("{}.{}", quoted(&one.schema_name), quoted(&one.name))
}

/// Writes the statement that would make an index of a system table.
pub fn own_index_definition(exported: &Exported, oid: i32) -> Option<String> {
    let wanted = oid.to_string();
    let mut indexes = exported.fields("pg_index", [0, 1, 4]);
    let [_, table, unique] = indexes.find(|[index, ..]| *index == wanted)?;
    let (index, table) = (exported.relation(oid)?, exported.relation(table.parse().ok()?)?);
    let columns = exported.fields("pg_attribute", [0, 5, 1]).filter(|[of, ..]| *of == wanted);
    let mut columns: Vec<(i16, Cow<'_, str>)> =
        columns.filter_map(|[_, place, name]| Some((place.parse().ok()?, name))).collect();
    columns.sort_unstable();
    let names: Vec<Cow<'_, str>> = columns.into_iter().map(|(_, name)| name).collect();
    let unique = if unique == "t" { "UNIQUE " } else { "" };
    let (index, schema, table) = (&index.name, schema_of(table), &table.name);
    let columns = names.join(", ");
    Some(format!("CREATE {unique}INDEX {index} ON {schema}.{table} USING btree ({columns})"))
}
