//! Where streams begin and end: buckets, results and writes.

use std::cell::Cell;
use std::rc::Rc;

use crate::arguments::{Arguments, Builtin, FromValue, builtin};
use crate::column::{Column, Kind};
use crate::context::Context;
use crate::error::{Result, invalid};
use crate::interpret::call_closure;
use crate::meter::Reservation;
use crate::plan::{BucketName, Plan, Step, Stream};
use crate::script::DEFAULT_RESULT;
use crate::source::{Bucket, Point};
use crate::table::{Table, Tables};
use crate::value::{Closure, Record, Text, Value};

/// Points are written when they take this much memory, and at the end of the stream.
const WRITE_BYTES: usize = 4 << 20;
const WIDE_TO: &str = "<-tables bucket bucketID org orgID host token";

pub(crate) const FUNCTIONS: &[Builtin] = &[
    builtin("from", "bucket bucketID org orgID host token", from),
    builtin("buckets", "org orgID host token", buckets),
    builtin(
        "to",
        "<-tables bucket bucketID org orgID host token timeColumn measurementColumn tagColumns fieldFn",
        to,
    ),
    builtin("wideTo", WIDE_TO, to),
    builtin("yield", "<-tables name", |call| {
        effect(
            call,
            call.each(Step::Yield(call.text_or("name", DEFAULT_RESULT)?), |_, table| Ok(table))?,
        )
    }),
];

pub(crate) const EXPERIMENTAL: &[Builtin] = &[builtin("to", WIDE_TO, to)];

pub(crate) fn from(call: &Arguments<'_>) -> Result<Value> {
    let plan = call.plan(
        Step::From(bucket(call)?),
        Vec::new(),
        Box::new(|_, _| invalid("only storage can read a bucket")),
    )?;
    Ok(Plan { has_series_keys: true, ..plan }.into())
}

fn refuse_other_places(call: &Arguments<'_>) -> Result<()> {
    if !call.text_or("host", "")?.is_empty() {
        return invalid(
            "host is not supported, because scripts reach no other server; send the script to that server",
        );
    }
    if !call.text_or("token", "")?.is_empty() {
        return invalid("token is not supported; send the request with that token");
    }
    for parameter in ["org", "orgID"] {
        if call.ctx.source.is_other_tenant(&call.text_or(parameter, "")?) {
            return invalid(format!(
                "{parameter} names another tenant, but a script reaches only the tenant of its request"
            ));
        }
    }
    Ok(())
}

fn bucket(call: &Arguments<'_>) -> Result<BucketName> {
    refuse_other_places(call)?;
    match (call.optional("bucket")?, call.optional("bucketID")?) {
        (Some(name), None) => Ok(BucketName::Name(name)),
        (None, Some(id)) => Ok(BucketName::Id(id)),
        _ => invalid("give either bucket or bucketID"),
    }
}

fn buckets(call: &Arguments<'_>) -> Result<Value> {
    refuse_other_places(call)?;
    let buckets = call.ctx.source.buckets()?;
    let Some(first) = buckets.first() else { return call.literal(Vec::new()) };
    let strings = |name: &str, cell: fn(&Bucket) -> &str| {
        Column::from_values(name, Kind::String, buckets.iter().map(|bucket| cell(bucket).into()))
    };
    let columns = vec![
        strings("name", |bucket| &bucket.name),
        strings("id", |bucket| &bucket.id),
        Column::key("organizationID", first.organization_id.as_str().into()),
        strings("retentionPolicy", |bucket| &bucket.retention_policy),
        Column::from_values(
            "retentionPeriod",
            Kind::Int,
            buckets.iter().map(|bucket| Value::Int(bucket.retention_ns)),
        ),
    ];
    call.literal(vec![Table { columns, rows: buckets.len() }])
}

fn effect(call: &Arguments<'_>, stream: Value) -> Result<Value> {
    call.ctx.effects.borrow_mut().push(Stream::from_value(&stream)?);
    Ok(stream)
}

/// Which columns become which parts of a point.
struct Layout {
    time: Text,
    measurement: Text,
    tags: Option<Vec<Text>>,
    fields: Fields,
}

enum Fields {
    /// `_field` names the field, and `_value` is its value.
    Narrow,
    /// Each column outside the group key is a field.
    Wide,
    Function(Rc<Closure>),
}

fn to(call: &Arguments<'_>) -> Result<Value> {
    let fields = match call.find("fieldFn") {
        Some(_) => Fields::Function(call.function("fieldFn", &["r"])?),
        None if call.builtin.parameters == WIDE_TO => Fields::Wide,
        None => Fields::Narrow,
    };
    let measurement = call.text_or("measurementColumn", "_measurement")?;
    let layout = Rc::new(Layout {
        time: call.time_column()?,
        measurement,
        tags: call.optional("tagColumns")?,
        fields,
    });
    let has_run = Cell::new(false);
    let bucket = call.ctx.bucket_name(&bucket(call)?)?;
    let plan = call.transform(Step::Other, call.input()?, move |ctx, tables| {
        // `tableFind` runs a stream early, and it may run again. Only the first run writes.
        if has_run.replace(true) {
            return Ok(tables);
        }
        let mut writer = Writer {
            ctx: Rc::clone(ctx),
            layout: Rc::clone(&layout),
            bucket: bucket.clone(),
            tables,
            points: Vec::new(),
            memory: ctx.meter.reservation(),
        };
        Ok(Box::new(std::iter::from_fn(move || writer.pass_table().transpose())))
    })?;
    effect(call, plan.into())
}

struct Writer {
    ctx: Rc<Context>,
    layout: Rc<Layout>,
    bucket: String,
    tables: Tables,
    points: Vec<Point>,
    memory: Reservation,
}

impl Writer {
    fn pass_table(&mut self) -> Result<Option<Table>> {
        let Some(table) = self.tables.next().transpose()? else {
            return self.flush().map(|()| None);
        };
        let tags = self.layout.tag_columns(&table)?;
        for row in 0..table.rows {
            let point = self
                .ctx
                .temporarily(|| self.layout.point(&self.ctx, &table, &tags, row, &self.memory))?;
            self.points.extend(point);
            if self.memory.bytes() >= WRITE_BYTES {
                self.flush()?;
            }
        }
        Ok(Some(table))
    }

    fn flush(&mut self) -> Result<()> {
        if !self.points.is_empty() {
            self.ctx.source.write(&self.bucket, std::mem::take(&mut self.points))?;
        }
        self.memory.shrink_to(0);
        Ok(())
    }
}

impl Layout {
    fn tag_columns<'a>(&self, table: &'a Table) -> Result<Vec<&'a Column>> {
        let of_fields = match &self.fields {
            Fields::Function(function) => {
                function.lambda.result.members_of("r").unwrap_or_default()
            }
            Fields::Wide if table.is_key("_field") => {
                return invalid("_field is part of the group key; call pivot() first, or use to()");
            }
            _ => Vec::new(),
        };
        let is_tag = |column: &&Column| match (&self.tags, &self.fields) {
            _ if column.name == self.measurement => false,
            (Some(names), _) => names.contains(&column.name),
            (None, Fields::Wide) => {
                column.is_key && !matches!(&*column.name, "_start" | "_stop" | "_time")
            }
            (None, _) => {
                column.kind == Kind::String
                    && !matches!(&*column.name, "_field" | "_value" | "_measurement")
                    && !of_fields.contains(&column.name)
            }
        };
        let mut tags: Vec<_> = table.columns.iter().filter(is_tag).collect();
        tags.sort_by_key(|column| &column.name);
        match tags.iter().find(|column| !matches!(column.kind, Kind::String | Kind::Null)) {
            Some(column) => invalid(format!(
                "the tag {:?} is of type {}; convert it with string()",
                column.name,
                column.kind.name()
            )),
            None => Ok(tags),
        }
    }

    /// A row without a time, or whose fields are all null, makes no point.
    fn point(
        &self,
        ctx: &Rc<Context>,
        table: &Table,
        tags: &[&Column],
        row: usize,
        memory: &Reservation,
    ) -> Result<Option<Point>> {
        let text = |name: &str| {
            Text::from_value(&table.column(name)?.get(row))
                .or_else(|error| invalid(format!("{error} (column {name})")))
        };
        let (measurement, time) =
            (text(&self.measurement)?.to_string(), table.times(&self.time)?.time(row));
        let record = match &self.fields {
            Fields::Narrow => Value::record([(text("_field")?, table.column("_value")?.get(row))]),
            Fields::Function(function) => {
                call_closure(ctx, function, &[("r", table.record(row))], None)?
            }
            Fields::Wide => {
                let columns = table.columns.iter().filter(|column| {
                    !column.is_key
                        && !matches!(&*column.name, "_time" | "_start" | "_stop" | "_measurement")
                });
                Value::record(columns.map(|column| (Text::clone(&column.name), column.get(row))))
            }
        };
        memory.grow(size_of::<Point>() + measurement.len())?;
        let Some(time) = time else { return Ok(None) };
        let mut point = Point { measurement, tags: Vec::new(), fields: Vec::new(), time };
        for (name, value) in Rc::<Record>::from_value(&record)?.iter() {
            memory.grow(name.len() + value.bytes())?;
            point.fields.extend(field(name, value)?.map(|value| (name.to_string(), value)));
        }
        for column in tags {
            if let value @ Value::String(text) = &column.get(row)
                && !text.is_empty()
            {
                memory.grow(column.name.len() + value.bytes())?;
                point.tags.push((column.name.to_string(), text.to_string()));
            }
        }
        Ok((!point.fields.is_empty()).then_some(point))
    }
}

/// Returns `None` for what InfluxDB does not store: null, NaN and infinity.
fn field(name: &str, value: &Value) -> Result<Option<influxql::Value>> {
    Ok(Some(match value {
        Value::Float(value) if value.is_finite() => influxql::Value::Float(*value),
        Value::Null | Value::Float(_) => return Ok(None),
        Value::Bool(value) => influxql::Value::Boolean(*value),
        Value::Int(value) | Value::Time(value) => influxql::Value::Integer(*value),
        Value::UInt(value) => influxql::Value::Unsigned(*value),
        Value::String(text) => influxql::Value::String((**text).into()),
        other => {
            return invalid(format!("the field {name:?} cannot be of type {}", other.type_name()));
        }
    }))
}
