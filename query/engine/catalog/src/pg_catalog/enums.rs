//! Enum types and their arrays under their OIDs, in `pg_type` and `pg_enum`. On the wire their values are texts.

use model::DatabaseId;
use model::ordinary::{ColumnType, EnumType};

use crate::pg_catalog::objects::{Attribute, schema_oid};
use crate::pg_catalog::rows::Rows;

/// Where their OIDs begin, between those of relations and those of defaults.
const FIRST: i64 = 1 << 29;
/// How far the OID of an array is above that of its enum.
pub const ARRAY_OFFSET: i32 = 1 << 28;

/// An enum of a tenant, or the type of its arrays. That has an underscore before its name, and no labels.
#[derive(Debug)]
pub(crate) struct Enum {
    pub(crate) oid: i32,
    pub(crate) schema: i32,
    pub(crate) schema_name: String,
    pub(crate) defined: EnumType,
    object: meta::Securable,
}

/// Returns the default of a column if that is a bare label of its enum.
pub(crate) fn default_label(column: &Attribute) -> Option<&str> {
    let is_label = |text: &&str| text.starts_with('\'') && text.ends_with('\'');
    column.default.as_deref().filter(is_label).filter(|_| i64::from(column.type_oid) >= FIRST)
}

/// Returns the OID of a type. Types share one only if the ids of their databases are 262,144 apart.
pub fn enum_oid(database: DatabaseId, own: &EnumType) -> i32 {
    let number = (i64::from(database.0) << 10) + i64::from(own.number);
    i32::try_from(FIRST + number % i64::from(ARRAY_OFFSET)).unwrap_or(i32::MAX)
}

/// Returns the OID of a column's type, if that is an enum or an array of one.
pub fn column_oid(database: DatabaseId, column_type: &ColumnType) -> Option<i32> {
    let own = enum_oid(database, column_type.enum_type()?);
    Some(if matches!(column_type, ColumnType::Array(_)) { own + ARRAY_OFFSET } else { own })
}

/// Returns whether an OID is that of an array of enums.
pub(crate) fn is_array(oid: i32) -> bool {
    (FIRST + i64::from(ARRAY_OFFSET)..2 * FIRST).contains(&oid.into())
}

pub(super) fn enums(database: &meta::Database) -> impl Iterator<Item = Enum> {
    let listed = move |offset: i32, defined: EnumType| Enum {
        oid: enum_oid(database.id, &defined) + offset,
        schema: schema_oid(database.id),
        schema_name: database.name.clone(),
        object: meta::Securable::Type(database.id, defined.number),
        defined,
    };
    database.enums.iter().flat_map(move |own| {
        let mut name = format!("_{}", own.name);
        while database.enums.iter().any(|other| other.name == name) {
            name.insert(0, '_');
        }
        [
            listed(0, own.clone()),
            listed(ARRAY_OFFSET, EnumType { name, number: own.number, labels: Vec::new() }),
        ]
    })
}

pub(super) fn types(rows: &mut Rows<'_>, enums: &[Enum], catalog: &meta::Catalog) {
    for one in enums {
        let ownership = super::acl::Ownership::of(catalog, one.object);
        let is_array = is_array(one.oid);
        // array_in, array_out, array_recv and array_send, or those of enums.
        let [input, output, receive, send] =
            if is_array { [750, 751, 2_400, 2_401] } else { [3_506, 3_507, 3_532, 3_533] };
        let [kind, category, storage] = if is_array { ["b", "A", "x"] } else { ["e", "E", "p"] };
        let [length, element, array] =
            if is_array { [-1, one.oid - ARRAY_OFFSET, 0] } else { [4, 0, one.oid + ARRAY_OFFSET] };
        rows.add([
            ("oid", one.oid.into()),
            ("typname", (&one.defined.name).into()),
            ("typnamespace", one.schema.into()),
            ("typowner", ownership.oid.into()),
            ("typacl", super::rows::Cell::texts(ownership.acl.as_deref().filter(|_| !is_array))),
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
        ]);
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
