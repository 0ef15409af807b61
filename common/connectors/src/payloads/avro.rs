//! Avro, with one given schema or with those of a registry that has Confluent's API.
//!
//! The library reads only records, and knows no references. So it gets a record whose last field is
//! the message. Each schema that is referred to is defined by an earlier field, which is always null.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use arrow::array::{Array, AsArray};
use arrow::datatypes::{DataType, Float32Type, Float64Type};
use arrow::util::display::{ArrayFormatter, FormatOptions};
use arrow_avro::reader::{Decoder, ReaderBuilder};
use arrow_avro::schema::{AvroSchema, Fingerprint, FingerprintAlgorithm, SchemaStore};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Documents, TREE_BYTES_MAX, bytea_text, check_size, double, float, malformed};
use crate::consumer::MESSAGE_BYTES_MAX;
use crate::{Connection, Error, HttpClient, Result};

/// The cache of schemas is emptied at this size.
const SCHEMAS_MAX: usize = 32;
/// The most values of a schema, if each use of a named type counts.
const WIDTH_MAX: usize = 4_096;
/// About what the library takes for a value, even if it is null.
const VALUE_BYTES: usize = 8;
const DECODED_BYTES_MAX: usize = 256 << 20;
/// The most schemas that one refers to, directly or not.
const REFERENCES_MAX: usize = 128;
/// How a registry says that it lacks a subject, a version or a schema.
const NOT_FOUND: [u64; 3] = [40401, 40402, 40403];
/// The library expects a registry's prefix. Each of its decoders knows one schema, as number 0.
const PREFIX: [u8; 5] = [0; 5];

pub(super) enum Avro {
    Given(Schema),
    Registry { connection: Arc<Connection>, schemas: HashMap<u32, Result<Schema>> },
}

pub(super) struct Schema {
    text: String,
    references_count: usize,
    width: usize,
    /// It is dropped after an error, because it may hold a part of a row.
    decoder: Option<Box<Decoder>>,
}

/// A registry's answer.
#[derive(Deserialize)]
struct Registered {
    schema: String,
    references: Option<Vec<Reference>>,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i64,
}

/// The size of a type.
#[derive(Clone, Copy, Default)]
struct Extent {
    width: usize,
    takes_bytes: bool,
}

impl Avro {
    pub(super) fn new(schema: Option<&str>, registry: Option<Arc<Connection>>) -> Result<Self> {
        match (schema, registry) {
            (Some(text), None) => Schema::new(text, &[]).map(Self::Given),
            (None, Some(connection)) => Ok(Self::Registry { connection, schemas: HashMap::new() }),
            _ => Err(Error::invalid("avro needs either the option schema or schema_registry")),
        }
    }

    pub(super) async fn read(&mut self, bytes: &[u8]) -> Result<Documents> {
        let (connection, schemas) = match self {
            Self::Given(schema) => return schema.read(bytes),
            Self::Registry { connection, schemas } => (connection, schemas),
        };
        // Ids have 31 bits. A registry may take a larger one for a wrong URL.
        let framed = bytes.split_first_chunk::<5>().filter(|(prefix, _)| prefix[1] < 0x80);
        let Some(([0, id @ ..], datum)) = framed else {
            return Err(malformed("it does not begin with a zero and the id of a schema"));
        };
        let id = u32::from_be_bytes(*id);
        let schema = match schemas.remove(&id) {
            Some(known) => known,
            None => {
                let (text, references) = fetch_all(connection, id).await?;
                Schema::new(&text, &references)
            }
        };
        if schemas.len() >= SCHEMAS_MAX {
            schemas.clear();
        }
        schemas.entry(id).or_insert(schema).as_mut().map_err(malformed)?.read(datum)
    }
}

/// Returns a schema, and those that it refers to, each before its users.
async fn fetch_all(connection: &Arc<Connection>, id: u32) -> Result<(String, Vec<String>)> {
    let mut root = fetch(connection, &format!("schemas/ids/{id}"), &format!("schema {id}")).await?;
    let (mut open, mut references, mut seen) =
        (Vec::<Registered>::new(), Vec::new(), HashSet::new());
    loop {
        let user = open.last_mut().unwrap_or(&mut root);
        let Some(Reference { name, subject, version }) =
            user.references.as_mut().and_then(Vec::pop)
        else {
            let Some(finished) = open.pop() else { return Ok((root.schema, references)) };
            references.push(finished.schema);
            continue;
        };
        if !seen.insert(name.clone()) {
            continue;
        }
        if seen.len() > REFERENCES_MAX {
            return Err(malformed(format!(
                "schema {id} refers to more than {REFERENCES_MAX} others"
            )));
        }
        let subject: String = url::form_urlencoded::byte_serialize(subject.as_bytes()).collect();
        let resource = format!("subjects/{}/versions/{version}", subject.replace('+', "%20"));
        open.push(fetch(connection, &resource, &format!("{name} of schema {id}")).await?);
    }
}

async fn fetch(connection: &Arc<Connection>, resource: &str, title: &str) -> Result<Registered> {
    let failure = |reason: String| {
        Error::unavailable(format!("registry \"{}\" gives no {title}: {reason}", connection.name))
    };
    let ask = async { HttpClient::new(Arc::clone(connection)).await?.get(resource).await };
    let answer = ask.await.map_err(|error| failure(error.message))?;
    if let Ok(schema) = serde_json::from_str(&answer.text) {
        return Ok(schema);
    }
    let body: Value = serde_json::from_str(&answer.text).unwrap_or_default();
    // Any other 404 may come from a wrong URL, which is not the fault of the message.
    match NOT_FOUND.iter().any(|code| body["error_code"] == *code) {
        true => Err(malformed(format!("the registry has no {title}"))),
        false => Err(failure(format!("it answers with status {}", answer.status))),
    }
}

impl Schema {
    fn new(text: &str, references: &[String]) -> Result<Self> {
        let parse = |text: &str| serde_json::from_str::<Value>(text).map_err(wrong_schema);
        let mut fields = Vec::new();
        for (index, reference) in references.iter().enumerate() {
            fields.push(
                json!({"name": format!("reference_{index}"), "type": ["null", parse(reference)?]}),
            );
        }
        fields.push(json!({"name": "message", "type": parse(text)?}));
        let tree = json!({"type": "record", "name": "cnosdb_envelope", "fields": fields});
        // The envelope does not count.
        let width = measure(&tree, &mut HashMap::new())?.width - 1;
        // A UUID stays a string. The library would turn it into bytes.
        let text = tree.to_string().replace(r#""logicalType":"uuid""#, r#""was":"uuid""#);
        Ok(Self { decoder: Some(build(&text)?), text, references_count: references.len(), width })
    }

    fn read(&mut self, datum: &[u8]) -> Result<Documents> {
        check_size(datum.len(), TREE_BYTES_MAX)?;
        check_size(datum.len() * self.width * VALUE_BYTES, DECODED_BYTES_MAX)?;
        let mut decoder = self.decoder.take().map_or_else(|| build(&self.text), Ok)?;
        let framed = [&PREFIX[..], &[0; REFERENCES_MAX][..self.references_count], datum].concat();
        let unfit = || malformed("its length does not fit its schema");
        if decoder.decode(&framed).map_err(malformed)? != framed.len() {
            return Err(unfit());
        }
        let row = decoder.flush().map_err(malformed)?.ok_or_else(unfit)?;
        self.decoder = Some(decoder);
        let mut json = String::new();
        write(row.column(self.references_count), 0, &mut json).map(|()| Documents(json))
    }
}

fn build(text: &str) -> Result<Box<Decoder>> {
    let mut store = SchemaStore::new_with_type(FingerprintAlgorithm::Id);
    store.set(Fingerprint::Id(0), AvroSchema::new(text.to_owned())).map_err(wrong_schema)?;
    let builder = ReaderBuilder::new().with_batch_size(1).with_writer_schema_store(store);
    builder.build_decoder().map(Box::new).map_err(wrong_schema)
}

/// Refuses a schema for which a few bytes would take the library unlimited time or memory.
fn measure<'a>(schema: &'a Value, named: &mut HashMap<&'a str, Extent>) -> Result<Extent> {
    let bare = |name: &'a str| name.rsplit('.').next().unwrap_or(name);
    let (parts, takes_bytes): (Vec<_>, _) = match (schema, schema["type"].as_str()) {
        (Value::String(name), _) => {
            let primitive = Extent { width: 1, takes_bytes: name != "null" };
            return Ok(named.get(bare(name)).copied().unwrap_or(primitive));
        }
        (Value::Array(branches), _) => (branches.iter().collect(), true),
        (_, Some("record" | "error")) => {
            let fields = schema["fields"].as_array().into_iter().flatten();
            (fields.map(|field| &field["type"]).collect(), false)
        }
        (_, Some("array")) => (vec![&schema["items"]], false),
        (_, Some("map")) => (vec![&schema["values"]], true),
        (_, Some("fixed")) => (Vec::new(), schema["size"] != 0),
        _ => (schema.get("type").into_iter().collect(), false),
    };
    let width = 1 + schema["size"].as_u64().unwrap_or(0) as usize / VALUE_BYTES;
    let mut extent = Extent { width, takes_bytes };
    for part in parts {
        let part = measure(part, named)?;
        extent.width += part.width;
        extent.takes_bytes |= part.takes_bytes;
    }
    if extent.width > WIDTH_MAX + 1 || schema["type"] == "array" && !extent.takes_bytes {
        return Err(wrong_schema(format!(
            "it has more than {WIDTH_MAX} values, or an array of empty items"
        )));
    }
    if let Some(name) = schema["name"].as_str() {
        // Namespaces are not told apart, so the worse of two namesakes counts.
        let known = named.entry(bare(name)).or_insert(extent);
        known.width = known.width.max(extent.width);
        known.takes_bytes &= extent.takes_bytes;
    }
    Ok(extent)
}

/// Writes a value as JSON. Arrow's own writer refuses unions, and turns NaN into null.
fn write(values: &dyn Array, at: usize, out: &mut String) -> Result<()> {
    check_size(out.len(), MESSAGE_BYTES_MAX)?;
    let scalar = match values.data_type() {
        kind if kind.is_null() || values.is_null(at) => Value::Null,
        DataType::Union(..) => return write(&values.as_union().value(at), 0, out),
        DataType::Struct(fields) => {
            return write_all(['{', '}'], fields.len(), out, &|index, out| {
                *out += &format!("{}:", Value::from(fields[index].name().as_str()));
                write(values.as_struct().column(index), at, out)
            });
        }
        DataType::Map(..) => {
            let entries = values.as_map().value(at);
            return write_all(['{', '}'], entries.len(), out, &|index, out| {
                write(entries.column(0), index, out)?;
                out.push(':');
                write(entries.column(1), index, out)
            });
        }
        DataType::List(_) => {
            let items = values.as_list::<i32>().value(at);
            return write_all(['[', ']'], items.len(), out, &|index, out| {
                write(&items, index, out)
            });
        }
        DataType::Float32 => float(values.as_primitive::<Float32Type>().value(at)),
        DataType::Float64 => double(values.as_primitive::<Float64Type>().value(at)),
        DataType::FixedSizeBinary(_) => bytea_text(values.as_fixed_size_binary().value(at)).into(),
        DataType::Binary => bytea_text(values.as_binary::<i32>().value(at)).into(),
        kind => {
            let text = ArrayFormatter::try_new(values, &FormatOptions::new())
                .and_then(|formatter| formatter.value(at).try_to_string())
                .map_err(malformed)?;
            if kind.is_numeric() || *kind == DataType::Boolean {
                *out += &text;
                return Ok(());
            }
            text.into()
        }
    };
    *out += &scalar.to_string();
    Ok(())
}

fn write_all(
    [open, close]: [char; 2],
    count: usize,
    out: &mut String,
    write_item: &dyn Fn(usize, &mut String) -> Result<()>,
) -> Result<()> {
    out.push(open);
    for index in 0..count {
        out.extend((index > 0).then_some(','));
        write_item(index, out)?;
    }
    out.push(close);
    Ok(())
}

fn wrong_schema(reason: impl std::fmt::Display) -> Error {
    Error::invalid(format!("the schema of Avro cannot be used: {reason}"))
}
