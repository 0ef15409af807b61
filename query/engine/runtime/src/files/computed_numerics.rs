//! Arbitrary-precision numerics for readers of Arrow and Parquet, which have no such type.
//!
//! A stored one keeps all its digits, as a string. One that a query computes, as `avg` of integers
//! does, becomes a double, so that readers can compute with it.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use values::named;
use values::numeric::arrays::replace_free;

/// The key in the metadata of a result's column.
const COMPUTED: &str = "cnosdb.computed_numeric";

/// Marks a column of a result as computed.
pub fn mark_computed(column: &mut Field) {
    column.metadata_mut().insert(COMPUTED.to_owned(), String::new());
}

/// Returns [`named::readable_schema`], with doubles for the columns that are marked.
pub fn arrow_schema(schema: &SchemaRef) -> SchemaRef {
    let convert = |field: &FieldRef| match field.metadata().contains_key(COMPUTED) {
        true => {
            let form = replace_free(field.data_type(), &DataType::Float64);
            Arc::new(Field::new(field.name(), form, field.is_nullable()))
        }
        false => Arc::clone(field),
    };
    let fields: Vec<_> = schema.fields().iter().map(convert).collect();
    named::readable_schema(&Arc::new(Schema::new_with_metadata(fields, schema.metadata().clone())))
}
