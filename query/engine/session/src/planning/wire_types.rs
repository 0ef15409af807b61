//! The types that a session's client is told: `values::wire_type`, with the types of its tenant.

use catalog::pg_catalog::enums::{ARRAY_OFFSET, enum_oid};
use catalog::pg_catalog::objects::{object_id, row_type_oid};
use datafusion::arrow::datatypes::Field;
use model::user_type::UserType;
use values::column_types::{self, composite_of};
use values::sql_type::SqlType;
use values::wire_type::{Codec, WireType, row_type};
use values::{declared, enums};

use crate::state::Session;

/// A type of a tenant, or the type of its arrays.
pub struct TenantType {
    pub wire_type: WireType,
    /// The schema and the name; of an array, those of its elements.
    pub path: [String; 2],
}

impl Session {
    /// Returns the type that the client is told for a column.
    pub fn wire_type(&self, column: &Field) -> WireType {
        let is_plain = column.metadata().is_empty() && !column.data_type().is_nested();
        match is_plain {
            true => WireType::of_field(column),
            false => self.exact_type(column),
        }
    }

    /// Finds a type that the client names.
    pub fn wire_type_of_oid(&self, oid: i32) -> Option<WireType> {
        WireType::built_in(oid).or_else(|| Some(self.tenant_type(oid)?.wire_type))
    }

    /// Finds an enum, a composite type, an array of either, or the row type of a table.
    pub fn tenant_type(&self, oid: i32) -> Option<TenantType> {
        let catalog = (oid > 0).then(|| self.catalog())?;
        let table =
            catalog.table_by_object_id(object_id(oid)).filter(|table| row_type_oid(table) == oid);
        for database in catalog.databases(self.identity().tenant) {
            if let Some(table) = table.filter(|table| table.database == database.id) {
                let columns = table
                    .definition()
                    .map_or_else(|| declared::schema(table), column_types::schema);
                let fields = columns.fields().iter().map(|field| self.exact_type(field));
                let wire_type = WireType::new(oid, Codec::Record(fields.collect()));
                return Some(TenantType {
                    wire_type,
                    path: [database.name.clone(), table.name.clone()],
                });
            }
            for user_type in database.enums.iter().filter(|one| one.domain().is_none()) {
                let element = enum_oid(database.id, user_type);
                if [element, element + ARRAY_OFFSET].contains(&oid) {
                    let wire_type = self.user_wire_type(user_type, element);
                    return Some(TenantType {
                        wire_type: if oid == element { wire_type } else { wire_type.array(oid) },
                        path: [database.name.clone(), user_type.name.clone()],
                    });
                }
            }
        }
        None
    }

    fn exact_type(&self, column: &Field) -> WireType {
        let element = if let Some(definition) = enums::definition_of(column) {
            let name = [enums::name(definition).to_owned()];
            self.find_user_type(&name, &|other| enums::definition(other) == definition)
        } else if let Some(composite) = composite_of(column) {
            let name =
                Vec::from_iter(composite.database.into_iter().chain([composite.name.clone()]));
            self.find_user_type(&name, &|other| {
                other.name == composite.name && other.body == composite.body
            })
        } else {
            None
        };
        match element {
            Some(element @ WireType { oid, .. }) if column.data_type().is_nested() => {
                element.array(oid + ARRAY_OFFSET)
            }
            Some(element) => element,
            None => row_type(column)
                .or_else(|| Some(SqlType::of_field(column).array_oids()?.array))
                .and_then(|oid| self.wire_type_of_oid(oid))
                .unwrap_or_else(|| WireType::of_field(column)),
        }
    }

    /// Finds a type by its definition, first in the schema where its name finds one.
    fn find_user_type(
        &self,
        name: &[String],
        is_same: &dyn Fn(&UserType) -> bool,
    ) -> Option<WireType> {
        let (catalog, named) = (self.catalog(), self.database_of_enum(name));
        named.iter().chain(catalog.databases(self.identity().tenant)).find_map(|database| {
            let user_type = database.enums.iter().find(|one| is_same(one))?;
            Some(self.user_wire_type(user_type, enum_oid(database.id, user_type)))
        })
    }

    fn user_wire_type(&self, user_type: &UserType, oid: i32) -> WireType {
        let Some(fields) = user_type.fields() else {
            return WireType { oid, length: 4, codec: Codec::Text };
        };
        let fields = fields.iter().map(|field| self.exact_type(&column_types::field(field)));
        WireType::new(oid, Codec::Record(fields.collect()))
    }
}
