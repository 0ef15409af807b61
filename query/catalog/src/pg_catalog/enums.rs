//! Enum types under their OIDs, in `pg_type` and `pg_enum`. On the wire their values are texts.

use model::DatabaseId;
use model::ordinary::EnumType;

use crate::pg_catalog::objects::{Attribute, OWNER_OID, schema_oid};
use crate::pg_catalog::rows::Rows;

/// Where their OIDs begin, between those of relations and those of defaults.
const FIRST: i64 = 1 << 29;

/// An enum of a tenant.
#[derive(Debug)]
pub(crate) struct Enum {
    pub(crate) oid: i32,
    pub(crate) schema: i32,
    pub(crate) schema_name: String,
    pub(crate) defined: EnumType,
}

/// Returns the default of a column if that is a bare label of its enum.
pub(crate) fn default_label(column: &Attribute) -> Option<&str> {
    let is_label = |text: &&str| text.starts_with('\'') && text.ends_with('\'');
    column.default.as_deref().filter(is_label).filter(|_| i64::from(column.type_oid) >= FIRST)
}

/// Returns the OID of a type. Types share one only if the ids of their databases are half a million apart.
pub fn enum_oid(database: DatabaseId, own: &EnumType) -> i32 {
    let number = (i64::from(database.0) << 10) + i64::from(own.number);
    i32::try_from(FIRST + number % FIRST).unwrap_or(i32::MAX)
}

pub(super) fn enums(database: &meta::Database) -> impl Iterator<Item = Enum> {
    database.enums.iter().map(|own| Enum {
        oid: enum_oid(database.id, own),
        schema: schema_oid(database.id),
        schema_name: database.name.clone(),
        defined: own.clone(),
    })
}

pub(super) fn types(rows: &mut Rows<'_>, enums: &[Enum]) {
    // enum_in, enum_out, enum_recv, enum_send.
    let [input, output, receive, send] = [3_506, 3_507, 3_532, 3_533];
    for one in enums {
        rows.add([
            ("oid", one.oid.into()),
            ("typname", (&one.defined.name).into()),
            ("typnamespace", one.schema.into()),
            ("typowner", OWNER_OID.into()),
            ("typlen", 4_i32.into()),
            ("typbyval", true.into()),
            ("typtype", "e".into()),
            ("typcategory", "E".into()),
            ("typisdefined", true.into()),
            ("typdelim", ",".into()),
            ("typinput", input.into()),
            ("typoutput", output.into()),
            ("typreceive", receive.into()),
            ("typsend", send.into()),
            ("typalign", "i".into()),
            ("typstorage", "p".into()),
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
