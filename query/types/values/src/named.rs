//! Values that read otherwise than they are held: a `regclass` is an OID that reads as the name of a table, an
//! `int2vector` an array that reads as `1 2`, and a `tid` a text that reads without its leading zeros. A
//! `tstzrange` is held in UTC, and reads in the session's zone.
//!
//! Within a query such a value is its number or array. A column of the answer holds both ([`NamedColumns`]), for clients ask
//! for the text or for the binary form.

use std::fmt::{Debug, Write};
use std::sync::Arc;

use bytes::BytesMut;
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, ListArray, StringArray, StringBuilder, StructArray,
};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, Fields, Int32Type, Schema, SchemaRef};
use datafusion::arrow::record_batch::RecordBatch;
use model::extension_type::{ExtensionType, RangeKind};

use crate::error::Error;
use crate::multirange::Multirange;
use crate::numeric::arrays::{self as numerics, has_free, replace_free};
use crate::pg_type::{self as pg, ArrayOids};
use crate::range::Range;
use crate::sql_type::is_vector;
use crate::text::put_list;
use crate::tid::Tid;
use crate::time_zone::Zone;

/// The field of such a column that has the values.
pub const VALUE: &str = "\u{1}value";
/// The field that has their texts.
pub const TEXT: &str = "\u{1}text";

/// Finds objects of the catalog by name and by OID, as a session sees them. `reg` is the type whose values name them:
/// [`pg::REGCLASS`], [`pg::REGTYPE`] …
pub trait ObjectNames: Debug + Send + Sync {
    /// Returns the OID of the object that a name means; `None` where there is none.
    ///
    /// # Errors
    /// A name that means several objects, or that cannot be read.
    fn oid(&self, reg: i32, name: &str) -> Result<Option<i32>, Error>;

    /// Returns the name of an object, with its schema where the name alone would not find it.
    fn name(&self, reg: i32, oid: i32) -> Option<String>;
}

/// The objects that a session sees, among the options of its queries.
#[derive(Clone, Debug)]
pub struct SessionObjects(pub Arc<dyn ObjectNames>);

crate::session_option!(SessionObjects, "session_objects");

/// Returns whether values of a type are OIDs that read as names.
pub fn is_reg(type_oid: i32) -> bool {
    matches!(
        type_oid,
        pg::REGPROC
            | pg::REGPROCEDURE
            | pg::REGOPER
            | pg::REGOPERATOR
            | pg::REGCLASS
            | pg::REGTYPE
            | pg::REGCONFIG
            | pg::REGDICTIONARY
            | pg::REGNAMESPACE
            | pg::REGROLE
            | pg::REGCOLLATION
    )
}

/// Returns whether values of a type read otherwise than they are held.
pub fn reads_otherwise(type_oid: i32) -> bool {
    let element = ArrayOids::of_array(type_oid).map_or(type_oid, |array| array.element);
    is_reg(element)
        || matches!(element, pg::INT2VECTOR | pg::OIDVECTOR | pg::TID)
        || has_instants(element)
}

fn has_instants(type_oid: i32) -> bool {
    crate::extension_types::of_oid(type_oid).is_some_and(ExtensionType::has_instants)
}

/// Returns whether a type is that of a column with texts beside its values.
pub fn is_named(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Struct(fields) if fields.len() == 2 && fields[0].name() == VALUE)
}

/// Returns the values and the texts of such a column.
pub fn parts(column: &StructArray) -> (&ArrayRef, &StringArray) {
    (column.column(0), column.column(1).as_string())
}

/// The columns of an answer that read otherwise than they are held: their places and types.
#[derive(Debug)]
pub struct NamedColumns(Vec<(usize, i32)>);

impl NamedColumns {
    /// Finds them among the columns of an answer.
    pub fn of(schema: &Schema) -> Self {
        let types = schema.fields().iter().map(|field| match field.metadata().is_empty() {
            true => 0,
            false => pg::type_oid(field),
        });
        Self(types.enumerate().filter(|(_, found)| reads_otherwise(*found)).collect())
    }

    /// Returns the schema of an answer that has the texts too.
    pub fn schema(&self, schema: &SchemaRef) -> SchemaRef {
        if self.0.is_empty() {
            return Arc::clone(schema);
        }
        let mut fields = schema.fields().to_vec();
        for (at, _) in &self.0 {
            let field = &fields[*at];
            let both = both_type(field.data_type());
            fields[*at] = Arc::new(field.as_ref().clone().with_data_type(both));
        }
        Arc::new(Schema::new(fields))
    }

    /// Puts the texts of values beside them.
    ///
    /// # Errors
    /// Values that are not held as those of their type.
    pub fn name(
        &self,
        columns: &mut [ArrayRef],
        objects: &dyn ObjectNames,
        zone: &Zone,
    ) -> Result<(), Error> {
        for (at, type_oid) in &self.0 {
            let values = Arc::clone(&columns[*at]);
            let texts = texts(&values, *type_oid, Some(objects), zone)?;
            let DataType::Struct(fields) = both_type(values.data_type()) else { continue };
            let nulls = values.nulls().cloned();
            let both = StructArray::try_new(fields, vec![values, Arc::new(texts)], nulls)?;
            columns[*at] = Arc::new(both);
        }
        Ok(())
    }
}

fn both_type(data_type: &DataType) -> DataType {
    let value = Field::new(VALUE, data_type.clone(), true);
    DataType::Struct(Fields::from(vec![value, Field::new(TEXT, DataType::Utf8, true)]))
}

/// Returns the schema of an answer for readers that know texts alone of what reads otherwise than it is held.
pub fn readable_schema(schema: &SchemaRef) -> SchemaRef {
    if !schema
        .fields()
        .iter()
        .any(|field| is_named(field.data_type()) || has_free(field.data_type()))
    {
        return Arc::clone(schema);
    }
    let fields = schema.fields().iter().map(|field| match is_named(field.data_type()) {
        true => Arc::new(Field::new(field.name(), DataType::Utf8, true)),
        false => Arc::new(
            Field::clone(field).with_data_type(replace_free(field.data_type(), &DataType::Utf8)),
        ),
    });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

/// Returns the rows that go with [`readable_schema`].
///
/// # Errors
/// None: the columns are those of the schema.
pub fn readable(batch: RecordBatch) -> Result<RecordBatch, Error> {
    let schema = readable_schema(batch.schema_ref());
    if Arc::ptr_eq(&schema, batch.schema_ref()) {
        return Ok(batch);
    }
    let columns = batch.columns().iter().map(|column| match is_named(column.data_type()) {
        true => Ok(Arc::clone(column.as_struct().column(1))),
        false => numerics::cast(column, &replace_free(column.data_type(), &DataType::Utf8)),
    });
    Ok(RecordBatch::try_new(schema, columns.collect::<Result<_, _>>()?)?)
}

/// Returns whether a column of an answer has texts beside values that tables store too.
pub fn is_stored_otherwise(field: &Field) -> bool {
    is_named(field.data_type()) && has_instants(crate::sql_type::SqlType::of_field(field).base)
}

/// Returns rows with only the values of such columns.
///
/// # Errors
/// None: the columns are those of the schema.
pub fn as_stored(rows: &RecordBatch) -> Result<RecordBatch, Error> {
    let (mut fields, mut columns) = (rows.schema().fields().to_vec(), rows.columns().to_vec());
    for (field, column) in
        fields.iter_mut().zip(&mut columns).filter(|(field, _)| is_stored_otherwise(field))
    {
        *column = Arc::clone(parts(column.as_struct()).0);
        *field = Arc::new(Field::clone(field).with_data_type(column.data_type().clone()));
    }
    Ok(RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?)
}

/// Replaces the elements of arrays of any number of dimensions by their texts.
fn element_texts(
    values: &ArrayRef,
    element: i32,
    objects: Option<&dyn ObjectNames>,
    zone: &Zone,
) -> Result<ArrayRef, Error> {
    let is_array = pg::is_array_of(values.data_type(), element) || !is_vector(element);
    let Some(lists) = values.as_list_opt::<i32>().filter(|_| is_array) else {
        return Ok(Arc::new(texts(values, element, objects, zone)?));
    };
    let items = element_texts(lists.values(), element, objects, zone)?;
    let item = Arc::new(Field::new_list_field(items.data_type().clone(), true));
    Ok(Arc::new(ListArray::try_new(item, lists.offsets().clone(), items, lists.nulls().cloned())?))
}

fn array_text(items: ArrayRef) -> Result<String, Error> {
    let mut text = BytesMut::new();
    put_list(&items, &Zone::default(), &mut text)?;
    String::from_utf8(text.to_vec()).map_err(Error::internal)
}

/// Returns how values of a type read.
///
/// # Errors
/// Values that are not held as those of the type.
pub fn texts(
    values: &ArrayRef,
    type_oid: i32,
    objects: Option<&dyn ObjectNames>,
    zone: &Zone,
) -> Result<StringArray, Error> {
    if let Some(array) = ArrayOids::of_array(type_oid) {
        let arrays = element_texts(values, array.element, objects, zone)?;
        let arrays =
            arrays.as_list_opt::<i32>().ok_or_else(|| Error::internal("an array is a list"))?;
        return arrays.iter().map(|items| items.map(array_text).transpose()).collect();
    }
    if type_oid == pg::TID || has_instants(type_oid) {
        let held = cast(values, &DataType::Utf8)?;
        let shown = |text| match type_oid {
            pg::TID => Tid::parse(text).map(|tid| tid.to_string()),
            pg::TSTZMULTIRANGE => {
                Multirange::of_stored(text, RangeKind::TimestampTz).map(|ranges| ranges.text(zone))
            }
            _ => Range::of_stored(text, RangeKind::TimestampTz).map(|range| range.text(zone)),
        };
        return held.as_string::<i32>().iter().map(|text| text.map(shown).transpose()).collect();
    }
    let mut texts = StringBuilder::new();
    if let Some(lists) = values.as_list_opt::<i32>() {
        for list in lists.iter() {
            let Some(list) = list else {
                texts.append_null();
                continue;
            };
            let numbers = cast(&list, &DataType::Int32)?;
            for (at, number) in numbers.as_primitive::<Int32Type>().iter().flatten().enumerate() {
                let space = if at > 0 { " " } else { "" };
                write!(texts, "{space}{number}").map_err(Error::internal)?;
            }
            texts.append_value("");
        }
        return Ok(texts.finish());
    }
    let oids = cast(values, &DataType::Int32)?;
    for oid in oids.as_primitive::<Int32Type>() {
        texts.append_option(oid.map(|oid| name_of(type_oid, oid, objects)));
    }
    Ok(texts.finish())
}

/// Returns how the OID of an object reads: `-` is no object, one that is not there is its number.
pub fn name_of(reg: i32, oid: i32, objects: Option<&dyn ObjectNames>) -> String {
    if oid == 0 {
        return "-".to_owned();
    }
    objects.and_then(|objects| objects.name(reg, oid)).unwrap_or_else(|| oid.to_string())
}
