//! The rows of a tenant's tables, views, columns, keys and schemas, in the tables that describe them by OID.

use std::collections::HashMap;
use typing::BPCHAR;

use values::error::Result;
use values::pg_type::{OID, TEXT, TEXT_ARRAY, VARCHAR, VARCHAR_ARRAY};

use crate::pg_catalog::dumped_types::DumpedTypes;
use crate::pg_catalog::exported::{Exported, exported};
use crate::pg_catalog::objects::{
    Attribute, Objects, Relation, RelationKind, object_oid, storage_id,
};
use crate::pg_catalog::rows::{Cell, Rows};
use crate::pg_catalog::texts::Texts;
use crate::pg_catalog::{acl, constraints, enums, partitions, policies, sequences};
use meta::Catalog;

/// The access methods of tables and of indexes.
const HEAP: i32 = 2;
pub(super) const BTREE: i32 = 403;
/// The collation of texts.
const DEFAULT_COLLATION: i32 = 100;
const BPCHAR_ARRAY: i32 = 1_014;
/// A default that calls a sequence is this and the sequence's OID: `pg_get_expr` names it as the search path asks.
pub(crate) const NEXT_VALUE: &str = "{NEXTVAL} ";
/// Likewise, a label is this, the OID of its enum, a space and its literal.
pub(crate) const LABEL: &str = "{LABEL} ";

/// The system tables that `pg_depend` and `pg_description` refer to.
pub(crate) const PG_CLASS: i32 = 1_259;
pub(super) const PG_CONSTRAINT: i32 = 2_606;
pub(super) const PG_NAMESPACE: i32 = 2_615;

/// Adds the rows of one of these tables. Returns whether it is one of them.
pub(super) fn add(
    rows: &mut Rows<'_>,
    name: &str,
    objects: &Objects,
    exported: &Exported,
    texts: &Texts<'_>,
) -> Result<bool> {
    let dumped = texts.names.system.dumped_types();
    let (is_dump, catalog) = (dumped.is_some(), &texts.names.system.catalog());
    match name {
        "pg_namespace" => {
            for one in &objects.namespaces {
                let owner = ("nspowner", one.ownership.oid.into());
                rows.add([
                    ("oid", one.oid.into()),
                    ("nspname", (&one.name).into()),
                    owner,
                    ("nspacl", Cell::texts(one.ownership.acl.as_deref())),
                ]);
            }
        }
        "pg_class" => {
            objects.relations.iter().for_each(|one| classes(rows, one, objects, catalog, is_dump));
            enums::classes(rows, &objects.enums, catalog);
        }
        "pg_attribute" => {
            let layouts = layouts(exported);
            objects.relations.iter().for_each(|one| {
                attributes(
                    rows,
                    one.oid,
                    texts.columns(one),
                    &one.parts.indexes,
                    &layouts,
                    dumped.as_deref(),
                    &acl::of_columns(catalog, one.securable()),
                )
            });
            for one in objects.enums.iter().filter(|one| one.is_composite()) {
                attributes(rows, one.oid, &one.columns, &[], &layouts, None, &HashMap::new());
            }
        }
        "pg_type" => {
            objects.relations.iter().for_each(|one| row_type(rows, one, catalog));
            enums::types(rows, &objects.enums, catalog);
            super::extensions::add_types(rows, &texts.names.system, objects);
        }
        "pg_proc" => super::routines::add_functions(rows, objects, exported, catalog),
        "pg_trigger" => super::routines::add_triggers(rows, objects),
        "pg_inherits" => partitions::add_inherits(rows, objects),
        "pg_partitioned_table" => partitions::add_keys(rows, objects, catalog),
        "pg_policy" => policies::add(rows, objects, catalog),
        "pg_enum" => enums::labels(rows, &objects.enums),
        "pg_attrdef" => objects.relations.iter().for_each(|one| defaults(rows, one)),
        "pg_index" => constraints::indexes(rows, &objects.relations, exported, is_dump),
        "pg_sequence" => objects.relations.iter().for_each(|one| sequences::options(rows, one)),
        "pg_constraint" => {
            objects.relations.iter().for_each(|one| constraints::constraints(rows, one));
            enums::constraints(rows, &objects.enums);
        }
        "pg_rewrite" => objects.relations.iter().for_each(|one| rule(rows, one)),
        "pg_depend" => super::dependencies::add(rows, catalog, objects),
        "pg_description" => descriptions(rows, objects),
        _ => return Ok(false),
    }
    Ok(true)
}

fn descriptions(rows: &mut Rows<'_>, objects: &Objects) {
    for ((oid, column, table), text) in &objects.descriptions {
        rows.add([
            ("objoid", (*oid).into()),
            ("classoid", (*table).into()),
            ("objsubid", (*column).into()),
            ("description", text.into()),
        ]);
    }
}

/// Adds a relation and its indexes.
fn classes(
    rows: &mut Rows<'_>,
    one: &Relation,
    objects: &Objects,
    catalog: &Catalog,
    is_dump: bool,
) {
    let ownership = one.ownership(catalog);
    let storage_oid = object_oid(storage_id(catalog, one.oid));
    let common = |oid: i32, name| {
        [
            ("oid", oid.into()),
            ("relname", name),
            ("relnamespace", one.schema.into()),
            ("relowner", ownership.oid.into()),
            ("relfilenode", if oid == one.oid { storage_oid } else { oid }.into()),
            ("reltuples", (-1_i32).into()),
            ("relpersistence", if one.is_temporary() { "t" } else { "p" }.into()),
            ("relispopulated", (oid != one.oid || one.is_populated()).into()),
        ]
        .into_iter()
        .chain(partitions::class_cells(objects, one, oid))
    };
    let is_view = one.definition.is_some();
    let (is_table, parts) = (one.letter() == "r" || one.kind == RelationKind::Snapshot, &one.parts);
    let security = one.row_security(catalog);
    let checks = parts.constraints.iter().filter(|constraint| constraint.condition().is_some());
    let own = [
        ("relacl", Cell::texts(ownership.acl.as_deref())),
        ("reltype", if parts.sequence.is_some() { 0 } else { one.row_type() }.into()),
        ("relam", if is_table && !parts.is_partitioned { HEAP } else { 0 }.into()),
        ("relhasindex", (!parts.indexes.is_empty()).into()),
        ("relkind", if parts.is_partitioned { "p" } else { one.letter() }.into()),
        ("relnatts", one.columns.len().into()),
        ("relchecks", checks.count().into()),
        ("relhasrules", is_view.into()),
        ("relhastriggers", parts.has_references.into()),
        ("relreplident", if ["r", "m"].contains(&one.letter()) { "d" } else { "n" }.into()),
        ("reloptions", options(one, catalog, is_dump)),
        ("relrowsecurity", security.is_some_and(|own| own.is_enabled).into()),
        ("relforcerowsecurity", security.is_some_and(|own| own.is_forced).into()),
    ];
    rows.add(common(one.oid, (&one.name).into()).chain(own));
    for index in &parts.indexes {
        let own = [
            ("relam", BTREE.into()),
            ("relkind", if parts.is_partitioned { "I" } else { "i" }.into()),
            ("relnatts", index.keys.len().into()),
            ("relreplident", "n".into()),
        ];
        rows.add(common(index.oid, (&index.name).into()).chain(own));
    }
}

/// Returns `reloptions`.
fn options(one: &Relation, catalog: &Catalog, is_dump: bool) -> Cell<'static> {
    let (parts, of_view) = (&one.parts, one.row_security(catalog).map(|own| own.view.listed()));
    match one.kind {
        RelationKind::View if let Some(all) = of_view.filter(|all| !all.is_empty()) => {
            Cell::array(all)
        }
        // PostgreSQL would refuse those of a hypertable, so a dump has them in a note.
        kind if kind != RelationKind::MaterializedView && !parts.options.is_empty() && is_dump => {
            Cell::NULL
        }
        _ if !parts.options.is_empty() => {
            Cell::array(parts.options.iter().map(|(name, value)| format!("{name}={value}")))
        }
        _ => Cell::NULL,
    }
}

/// How values of a type are laid out, as `pg_type` and `pg_attribute` say it: length, by value, alignment, storage.
type Layouts = HashMap<i32, [String; 4]>;

fn layouts(exported: &Exported) -> Layouts {
    let types = exported.fields("pg_type", [0, 4, 5, 22, 23]);
    types
        .map(|[oid, length, by_value, alignment, storage]| {
            let layout = [length, by_value, alignment, storage].map(|part| part.into_owned());
            (oid.parse().unwrap_or_default(), layout)
        })
        .collect()
}

fn attributes(
    rows: &mut Rows<'_>,
    own_oid: i32,
    columns: &[Attribute],
    indexes: &[super::parts::Index],
    layouts: &Layouts,
    dumped: Option<&DumpedTypes>,
    grants: &HashMap<String, Vec<String>>,
) {
    let mut add = |oid: i32, at: usize, column: &Attribute| {
        let (is_own, (type_oid, modifier)) = (oid == own_oid, column.listed_type());
        let has_default = column.default.is_some() || column.serial().is_some();
        let identity = column.generation.filter(|_| is_own);
        let identity = identity.map(|when| if when == "ALWAYS" { "a" } else { "d" });
        let of_type = exported().ok().and_then(|exported| exported.type_by_oid(column.type_oid));
        let is_array = of_type.map_or(enums::is_array(column.type_oid), |row| row.is_array);
        // An enum is laid out as an OID, and a type of an extension as an array.
        let like = if is_array || of_type.is_some() { TEXT_ARRAY } else { OID };
        let layout = layouts.get(&column.type_oid).or_else(|| layouts.get(&like));
        let part = |at: usize| layout.map(|layout| layout[at].as_str()).into();
        let noted = dumped.and_then(|dumped| dumped.modifier(oid, at));
        rows.add([
            ("attrelid", oid.into()),
            ("attname", (&column.name).into()),
            ("atttypid", type_oid.into()),
            ("attstattarget", (-1_i32).into()),
            ("attlen", part(0)),
            ("attnum", (at + 1).into()),
            ("attndims", i32::from(is_own && is_array).into()),
            ("attcacheoff", (-1_i32).into()),
            ("atttypmod", noted.unwrap_or(modifier).into()),
            ("attbyval", part(1)),
            ("attalign", part(2)),
            ("attstorage", part(3)),
            ("attnotnull", (column.not_null && is_own).into()),
            ("atthasdef", (has_default && is_own).into()),
            ("attidentity", identity.unwrap_or_default().into()),
            ("attgenerated", if column.is_generated && is_own { "s" } else { "" }.into()),
            ("attislocal", true.into()),
            ("attacl", Cell::texts(grants.get(&column.name).filter(|_| is_own).map(Vec::as_slice))),
            ("attcollation", collation(column).into()),
        ]);
    };
    for (at, column) in columns.iter().enumerate() {
        add(own_oid, at, column);
    }
    for index in indexes {
        for (at, key) in index.keys.iter().enumerate() {
            // The type of an expression is not known without planning it.
            let text = sql::marks::unmarked(&key.text.full);
            let name = text.split('(').next().filter(|call| !call.is_empty());
            let name = name.unwrap_or("expr").to_lowercase();
            let computed = Attribute { name, type_oid: TEXT, ..Attribute::default() };
            let column = usize::try_from(key.place - 1).ok().and_then(|at| columns.get(at));
            add(index.oid, at, column.unwrap_or(&computed));
        }
    }
}

/// Returns the OID of a column's default. Tables share these only if their ids are half a million apart.
pub(super) fn default_oid(one: &Relation, at: usize) -> i32 {
    const COLUMNS: usize = 1 << 11;
    const OIDS: usize = 1 << 30;
    let number = (one.oid.unsigned_abs() as usize / 4 * COLUMNS + at) % OIDS;
    i32::try_from(OIDS + number).unwrap_or(i32::MAX)
}

fn defaults(rows: &mut Rows<'_>, one: &Relation) {
    for (at, column) in one.columns.iter().enumerate() {
        let serial = column.serial().map(|sequence| format!("{NEXT_VALUE}{sequence}"));
        let label = enums::default_label(column);
        let named = serial.or(label.map(|label| format!("{LABEL}{} {label}", column.type_oid)));
        let Some(default) = named.as_ref().or(column.default.as_ref()) else { continue };
        rows.add([
            ("oid", default_oid(one, at).into()),
            ("adrelid", one.oid.into()),
            ("adnum", (at + 1).into()),
            ("adbin", default.into()),
        ]);
    }
}

/// Returns the OID of a column's collation; 0 if its type has none.
pub(super) fn collation(column: &Attribute) -> i32 {
    let declared = column.collation.as_ref().and_then(|own| {
        let mut all = exported().ok()?.fields("pg_collation", [0, 1]);
        all.find(|[_, name]| name == own)?[0].parse().ok()
    });
    declared.unwrap_or_else(|| default_collation(column.type_oid))
}

pub(super) fn default_collation(type_oid: i32) -> i32 {
    let texts = [TEXT, TEXT_ARRAY, VARCHAR, VARCHAR_ARRAY, BPCHAR, BPCHAR_ARRAY];
    if texts.contains(&type_oid) { DEFAULT_COLLATION } else { 0 }
}

fn row_type(rows: &mut Rows<'_>, one: &Relation, catalog: &Catalog) {
    if one.parts.sequence.is_some() {
        return;
    }
    // What reads and writes rows: record_in, record_out, record_recv, record_send.
    let [input, output, receive, send] = [2_290, 2_291, 2_402, 2_403];
    rows.add([
        ("oid", one.row_type().into()),
        ("typname", (&one.name).into()),
        ("typnamespace", one.schema.into()),
        ("typowner", one.ownership(catalog).oid.into()),
        ("typlen", (-1_i32).into()),
        ("typtype", "c".into()),
        ("typcategory", "C".into()),
        ("typisdefined", true.into()),
        ("typdelim", ",".into()),
        ("typrelid", one.oid.into()),
        ("typinput", input.into()),
        ("typoutput", output.into()),
        ("typreceive", receive.into()),
        ("typsend", send.into()),
        ("typalign", "d".into()),
        ("typstorage", "x".into()),
        ("typtypmod", (-1_i32).into()),
    ]);
}

fn rule(rows: &mut Rows<'_>, one: &Relation) {
    let Some(definition) = &one.definition else { return };
    rows.add([
        ("oid", one.view_rule().into()),
        ("rulename", "_RETURN".into()),
        ("ev_class", one.oid.into()),
        ("ev_type", "1".into()),
        ("ev_enabled", "O".into()),
        ("is_instead", true.into()),
        ("ev_qual", "<>".into()),
        ("ev_action", definition.into()),
    ]);
}
