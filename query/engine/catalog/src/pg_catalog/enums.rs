//! Users' types and their arrays under their OIDs: in `pg_type`, and their labels, fields and checks.
//!
//! A composite type has the same OID in `pg_class`.

use meta::Catalog;
use model::DatabaseId;
use model::ordinary::ColumnType;
use model::user_type::UserType;

use crate::pg_catalog::definitions;
use crate::pg_catalog::objects::{Attribute, schema_oid};
use crate::pg_catalog::parts::Constraint;
use crate::pg_catalog::relations::default_collation;
use crate::pg_catalog::rows::{Cell, Rows};

/// Where their OIDs begin, between those of relations and those of defaults.
const FIRST: i64 = 1 << 29;
/// How far the OID of an array is above that of its enum.
pub const ARRAY_OFFSET: i32 = 1 << 28;

/// A type of a tenant, or the type of its arrays. That has an underscore before its name, and no labels.
#[derive(Debug)]
pub(crate) struct Enum {
    pub(crate) oid: i32,
    pub(crate) schema: i32,
    pub(crate) schema_name: String,
    pub(crate) defined: UserType,
    object: meta::Securable,
    /// The fields of a composite type, or the one column of a domain.
    pub(crate) columns: Vec<Attribute>,
    pub(crate) checks: Vec<Constraint>,
}

impl Enum {
    pub(super) fn is_composite(&self) -> bool {
        self.defined.fields().is_some()
    }

    /// Returns the cells of `pg_type` in which it differs from an enum.
    fn own_cells(&self) -> Vec<(&'static str, Cell<'_>)> {
        let Some(first) = self.columns.first() else { return Vec::new() };
        let mut cells = vec![
            ("typlen", (-1_i32).into()),
            ("typbyval", false.into()),
            ("typstorage", "x".into()),
        ];
        // record_in and record_recv, or domain_in and domain_recv.
        let [input, receive]: [i32; 2] =
            if self.is_composite() { [2_290, 2_402] } else { [2_597, 2_598] };
        cells.extend([("typinput", input.into()), ("typreceive", receive.into())]);
        if self.is_composite() {
            cells.extend([
                ("typtype", "c".into()),
                ("typcategory", "C".into()),
                ("typrelid", self.oid.into()),
            ]);
            return cells;
        }
        let ((base, modifier), default) = (first.listed_type(), first.default.as_deref());
        let category =
            values::export::type_row(first.type_oid).map_or('E', |row| row.category.into());
        cells.extend([
            ("typtype", "d".into()),
            ("typcategory", category.to_string().into()),
            ("typbasetype", base.into()),
            ("typtypmod", modifier.into()),
            ("typnotnull", first.not_null.into()),
            ("typcollation", default_collation(first.type_oid).into()),
            ("typdefault", default.into()),
            ("typdefaultbin", default.into()),
        ]);
        cells
    }
}

/// Returns the default of a column if that is a bare label of its enum.
pub(crate) fn default_label(column: &Attribute) -> Option<&str> {
    let is_label = |text: &&str| text.starts_with('\'') && text.ends_with('\'');
    column.default.as_deref().filter(is_label).filter(|_| i64::from(column.type_oid) >= FIRST)
}

/// Returns the OID of a type. Types share one only if the ids of their databases are 262,144 apart.
pub fn enum_oid(database: DatabaseId, own: &UserType) -> i32 {
    let number = (i64::from(database.0) << 10) + i64::from(own.number);
    i32::try_from(FIRST + number % i64::from(ARRAY_OFFSET)).unwrap_or(i32::MAX)
}

/// Returns the OID of a column's type, if that is a user's of this database or an array of one.
pub fn column_oid(database: DatabaseId, column_type: &ColumnType) -> Option<i32> {
    let own = enum_oid(database, column_type.enum_type()?);
    Some(if matches!(column_type, ColumnType::Array(_)) { own + ARRAY_OFFSET } else { own })
}

/// Returns whether an OID is that of an array of enums.
pub(crate) fn is_array(oid: i32) -> bool {
    (FIRST + i64::from(ARRAY_OFFSET)..2 * FIRST).contains(&oid.into())
}

pub(super) fn enums(catalog: &Catalog, database: &meta::Database) -> impl Iterator<Item = Enum> {
    let listed = move |offset: i32, defined: UserType| Enum {
        oid: enum_oid(database.id, &defined) + offset,
        schema: schema_oid(database.id),
        schema_name: database.name.clone(),
        object: meta::Securable::Type(database.id, defined.number),
        columns: defined
            .body
            .iter()
            .flat_map(|body| {
                body.table
                    .columns
                    .iter()
                    .map(|one| definitions::attribute(catalog, database, &body.table, one))
            })
            .collect(),
        checks: defined.body.iter().flat_map(|body| definitions::checks(&body.table)).collect(),
        defined,
    };
    database.enums.iter().flat_map(move |own| {
        let mut name = format!("_{}", own.name);
        while database.enums.iter().any(|other| other.name == name) {
            name.insert(0, '_');
        }
        [
            listed(0, own.clone()),
            listed(ARRAY_OFFSET, UserType { name, number: own.number, ..UserType::default() }),
        ]
    })
}

pub(super) fn types(rows: &mut Rows<'_>, enums: &[Enum], catalog: &Catalog) {
    for one in enums {
        let ownership = super::acl::Ownership::of(catalog, one.object);
        let is_array = is_array(one.oid);
        // array_in, array_out, array_recv and array_send, or those of enums.
        let [input, output, receive, send] =
            if is_array { [750, 751, 2_400, 2_401] } else { [3_506, 3_507, 3_532, 3_533] };
        let [kind, category, storage] = if is_array { ["b", "A", "x"] } else { ["e", "E", "p"] };
        let [length, element, array] =
            if is_array { [-1, one.oid - ARRAY_OFFSET, 0] } else { [4, 0, one.oid + ARRAY_OFFSET] };
        let cells = [
            ("oid", one.oid.into()),
            ("typname", (&one.defined.name).into()),
            ("typnamespace", one.schema.into()),
            ("typowner", ownership.oid.into()),
            ("typacl", Cell::texts(ownership.acl.as_deref().filter(|_| !is_array))),
            ("typlen", length.into()),
            ("typbyval", (!is_array).into()),
            ("typtype", kind.into()),
            ("typcategory", category.into()),
            ("typisdefined", true.into()),
            ("typdelim", ",".into()),
            ("typelem", element.into()),
            ("typarray", array.into()),
            ("typinput", input.into()),
            ("typoutput", output.into()),
            ("typreceive", receive.into()),
            ("typsend", send.into()),
            ("typalign", "i".into()),
            ("typstorage", storage.into()),
            ("typtypmod", (-1_i32).into()),
        ];
        rows.add(cells.into_iter().chain(one.own_cells()));
    }
}

pub(super) fn labels(rows: &mut Rows<'_>, enums: &[Enum]) {
    let all = enums
        .iter()
        .flat_map(|one| one.defined.labels.iter().zip(1_i32..).map(move |label| (one, label)));
    for ((one, (label, place)), oid) in all.zip(FIRST..) {
        rows.add([
            ("oid", oid.into()),
            ("enumtypid", one.oid.into()),
            ("enumsortorder", place.into()),
            ("enumlabel", label.into()),
        ]);
    }
}

/// Adds the composite types to `pg_class`.
pub(super) fn classes(rows: &mut Rows<'_>, enums: &[Enum], catalog: &Catalog) {
    for one in enums.iter().filter(|one| one.is_composite()) {
        rows.add([
            ("oid", one.oid.into()),
            ("relname", (&one.defined.name).into()),
            ("relnamespace", one.schema.into()),
            ("reltype", one.oid.into()),
            ("relowner", super::acl::Ownership::of(catalog, one.object).oid.into()),
            ("relpersistence", "p".into()),
            ("relkind", "c".into()),
            ("relnatts", one.columns.len().into()),
            ("relispopulated", true.into()),
            ("relreplident", "n".into()),
        ]);
    }
}

/// Adds the checks of domains to `pg_constraint`.
pub(super) fn constraints(rows: &mut Rows<'_>, enums: &[Enum]) {
    for one in enums {
        for check in &one.checks {
            rows.add([
                ("oid", check.oid.into()),
                ("conname", (&check.name).into()),
                ("connamespace", one.schema.into()),
                ("contype", "c".into()),
                ("convalidated", true.into()),
                ("contypid", one.oid.into()),
                ("conislocal", true.into()),
                ("conbin", check.condition().map(|text| &text.full).into()),
            ]);
        }
    }
}
