//! The rows of a tenant's tables, views, columns, keys and schemas, in the tables that describe them by OID.

use std::collections::HashMap;

use values::error::Result;
use values::pg_type::{TEXT, TEXT_ARRAY, TIMESTAMPTZ};

use crate::catalog::pg_catalog::acl;
use crate::catalog::pg_catalog::exported::Exported;
use crate::catalog::pg_catalog::objects::{
    Attribute, OWNER_OID, Objects, PUBLIC, Relation, RelationKind,
};
use crate::catalog::pg_catalog::rows::{Cell, Rows};

/// The access methods of tables and of indexes.
const HEAP: i32 = 2;
const BTREE: i32 = 403;
/// The collation of texts.
const DEFAULT_COLLATION: i32 = 100;
/// How texts and instants are ordered in an index.
const TEXT_OPS: i32 = 3_126;
const TIMESTAMPTZ_OPS: i32 = 3_127;

/// The system tables that `pg_depend` and `pg_description` refer to.
const PG_CLASS: i32 = 1_259;
const PG_CONSTRAINT: i32 = 2_606;
const PG_NAMESPACE: i32 = 2_615;
const PG_REWRITE: i32 = 2_618;

/// Adds the rows of one of these tables. Returns whether it is one of them.
pub(super) fn add(
    rows: &mut Rows<'_>,
    name: &str,
    objects: &Objects,
    exported: &Exported,
) -> Result<bool> {
    match name {
        "pg_namespace" => {
            for one in &objects.namespaces {
                let owner = ("nspowner", OWNER_OID.into());
                rows.add([
                    ("oid", one.oid.into()),
                    ("nspname", (&one.name).into()),
                    owner,
                    ("nspacl", Cell::texts(one.acl.as_deref())),
                ]);
            }
        }
        "pg_class" => objects.relations.iter().for_each(|one| classes(rows, one, objects)),
        "pg_attribute" => {
            let layouts = layouts(exported);
            objects.relations.iter().for_each(|one| attributes(rows, one, &layouts));
        }
        "pg_type" => objects.relations.iter().for_each(|one| row_type(rows, one)),
        "pg_attrdef" => objects.relations.iter().for_each(|one| defaults(rows, one)),
        "pg_index" => objects.relations.iter().for_each(|one| index(rows, one)),
        "pg_constraint" => objects.relations.iter().for_each(|one| constraint(rows, one)),
        "pg_rewrite" => objects.relations.iter().for_each(|one| rule(rows, one)),
        "pg_depend" => objects.relations.iter().for_each(|one| dependencies(rows, one, objects)),
        "pg_description" => {
            // Without it pg_dump writes a statement that removes the comment.
            for one in objects.namespaces.iter().filter(|one| one.name == PUBLIC) {
                let text = ("description", "standard public schema".into());
                rows.add([("objoid", one.oid.into()), ("classoid", PG_NAMESPACE.into()), text]);
            }
        }
        "pg_auth_members" => {
            for role in &objects.roles {
                for member in &role.members {
                    let grantor = ("grantor", OWNER_OID.into());
                    rows.add([("roleid", role.oid.into()), ("member", (*member).into()), grantor]);
                }
            }
        }
        _ => return Ok(false),
    }
    Ok(true)
}

fn classes(rows: &mut Rows<'_>, one: &Relation, objects: &Objects) {
    let common = |oid: i32, name| {
        [
            ("oid", oid.into()),
            ("relname", name),
            ("relnamespace", one.schema.into()),
            ("relowner", OWNER_OID.into()),
            ("relfilenode", oid.into()),
            ("reltuples", (-1_i32).into()),
            ("relpersistence", if one.kind == RelationKind::Temporary { "t" } else { "p" }.into()),
            ("relispopulated", true.into()),
        ]
    };
    let is_view = one.kind == RelationKind::View;
    // A view reads with the privileges of its user.
    let acl =
        one.object.filter(|_| !is_view).and_then(|table| acl::of_table(&objects.roles, table));
    let own = [
        ("relacl", Cell::texts(acl.as_deref())),
        ("reltype", one.row_type().into()),
        ("relam", if is_view { 0 } else { HEAP }.into()),
        ("relhasindex", (!one.key.is_empty()).into()),
        ("relkind", one.letter().into()),
        ("relnatts", one.columns.len().into()),
        ("relhasrules", is_view.into()),
        ("relreplident", if is_view { "n" } else { "d" }.into()),
    ];
    rows.add(common(one.oid, (&one.name).into()).into_iter().chain(own));
    if !one.key.is_empty() {
        let own = [
            ("relam", BTREE.into()),
            ("relkind", "i".into()),
            ("relnatts", one.key.len().into()),
            ("relreplident", "n".into()),
        ];
        rows.add(common(one.key_index(), (&one.key_name).into()).into_iter().chain(own));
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

fn attributes(rows: &mut Rows<'_>, one: &Relation, layouts: &Layouts) {
    let mut add = |oid: i32, at: usize, column: &Attribute, not_null: bool| {
        let layout = layouts.get(&column.type_oid);
        let part = |at: usize| layout.map(|layout| layout[at].as_str()).into();
        rows.add([
            ("attrelid", oid.into()),
            ("attname", (&column.name).into()),
            ("atttypid", column.type_oid.into()),
            ("attstattarget", (-1_i32).into()),
            ("attlen", part(0)),
            ("attnum", (at + 1).into()),
            ("attcacheoff", (-1_i32).into()),
            (
                "atttypmod",
                column.digits.map_or(-1, |(precision, scale)| (precision << 16) + scale + 4).into(),
            ),
            ("attbyval", part(1)),
            ("attalign", part(2)),
            ("attstorage", part(3)),
            ("attnotnull", not_null.into()),
            ("atthasdef", (column.default.is_some() && oid == one.oid).into()),
            ("attislocal", true.into()),
            ("attcollation", collation(column.type_oid).into()),
        ]);
    };
    for (at, column) in one.columns.iter().enumerate() {
        add(one.oid, at, column, column.not_null);
    }
    for (at, column) in one.key_columns().enumerate() {
        add(one.key_index(), at, column, false);
    }
}

fn defaults(rows: &mut Rows<'_>, one: &Relation) {
    for (at, column) in one.columns.iter().enumerate() {
        let Some(default) = &column.default else { continue };
        rows.add([
            ("oid", one.oid.into()),
            ("adrelid", one.oid.into()),
            ("adnum", (at + 1).into()),
            ("adbin", default.into()),
        ]);
    }
}

fn collation(type_oid: i32) -> i32 {
    if matches!(type_oid, TEXT | TEXT_ARRAY) { DEFAULT_COLLATION } else { 0 }
}

fn row_type(rows: &mut Rows<'_>, one: &Relation) {
    // What reads and writes rows: record_in, record_out, record_recv, record_send.
    let [input, output, receive, send] = [2_290, 2_291, 2_402, 2_403];
    rows.add([
        ("oid", one.row_type().into()),
        ("typname", (&one.name).into()),
        ("typnamespace", one.schema.into()),
        ("typowner", OWNER_OID.into()),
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

fn index(rows: &mut Rows<'_>, one: &Relation) {
    if one.key.is_empty() {
        return;
    }
    let types = || one.key_columns().map(|column| column.type_oid);
    let classes =
        types().map(|type_oid| if type_oid == TIMESTAMPTZ { TIMESTAMPTZ_OPS } else { TEXT_OPS });
    rows.add([
        ("indexrelid", one.key_index().into()),
        ("indrelid", one.oid.into()),
        ("indnatts", one.key.len().into()),
        ("indnkeyatts", one.key.len().into()),
        ("indisunique", true.into()),
        ("indisprimary", true.into()),
        ("indimmediate", true.into()),
        ("indisvalid", true.into()),
        ("indisready", true.into()),
        ("indislive", true.into()),
        ("indkey", Cell::vector(&one.key)),
        ("indcollation", Cell::vector(types().map(collation))),
        ("indclass", Cell::vector(classes)),
        ("indoption", Cell::vector(one.key.iter().map(|_| 0))),
    ]);
}

fn constraint(rows: &mut Rows<'_>, one: &Relation) {
    if one.key.is_empty() {
        return;
    }
    rows.add([
        ("oid", one.key_constraint().into()),
        ("conname", (&one.key_name).into()),
        ("connamespace", one.schema.into()),
        ("contype", "p".into()),
        ("convalidated", true.into()),
        ("conrelid", one.oid.into()),
        ("conindid", one.key_index().into()),
        ("confupdtype", " ".into()),
        ("confdeltype", " ".into()),
        ("confmatchtype", " ".into()),
        ("conislocal", true.into()),
        ("connoinherit", true.into()),
        ("conkey", Cell::array(&one.key)),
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

/// Adds what a relation needs; pg_dump orders its statements by this.
fn dependencies(rows: &mut Rows<'_>, one: &Relation, objects: &Objects) {
    let mut add = |from: (i32, i32), to: (i32, i32, i16), kind: &str| {
        rows.add([
            ("classid", from.0.into()),
            ("objid", from.1.into()),
            ("refclassid", to.0.into()),
            ("refobjid", to.1.into()),
            ("refobjsubid", to.2.into()),
            ("deptype", kind.into()),
        ]);
    };
    add((PG_CLASS, one.oid), (PG_NAMESPACE, one.schema, 0), "n");
    for column in &one.key {
        add((PG_CONSTRAINT, one.key_constraint()), (PG_CLASS, one.oid, *column), "a");
    }
    if !one.key.is_empty() {
        add((PG_CLASS, one.key_index()), (PG_CONSTRAINT, one.key_constraint(), 0), "i");
    }
    if one.kind == RelationKind::View {
        add((PG_REWRITE, one.view_rule()), (PG_CLASS, one.oid, 0), "i");
    }
    for name in &one.reads {
        if let [.., schema, name] = name.as_slice()
            && let Some(read) = objects.oid_of(schema, name)
        {
            add((PG_REWRITE, one.view_rule()), (PG_CLASS, read, 0), "n");
        }
    }
}
