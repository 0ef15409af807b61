//! An analyzer rule: what is cast to text reads as clients are sent it, not as Arrow writes it, and texts that are
//! cast to other types are read as PostgreSQL reads them. `array_to_string` writes its elements so too.

use std::sync::Arc;

use bytes::BytesMut;
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, ListArray, ListBuilder, StringBuilder, StructArray,
};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::utils::{base_type, list_ndims};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::{Cast, ScalarFunction};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, LogicalPlan, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility, cast,
};
use values::numeric::arrays::is_free;

use crate::functions::long_texts::guard_texts;
use crate::functions::size_limits::{append_text, collect_texts};
use crate::functions::{scalar_if, text_input};
use crate::rules::walk::{columns_read, rewrite_expressions};
use crate::walk::WalkPlan;
use values::array::parse_nested;
use values::bytes::ByteaOutput;
use values::error::Error;
use values::interval_style::IntervalStyle;
use values::text::typed_column;
use values::time_zone::Zone;

/// Puts PostgreSQL's text in the places of casts to text.
pub fn replace_text_casts(plan: LogicalPlan, options: &ConfigOptions) -> Result<LogicalPlan> {
    let zone = Zone::of_query(options);
    let rewritten = plan.rewrite_up_with_subqueries(&mut |plan| {
        let schema = columns_read(&plan)?;
        let with_kernel = |expr| -> Result<Transformed<Expr>> {
            let Expr::Cast(Cast { expr: inner, field }) = expr else {
                return Ok(with_elements_as_texts(expr, &schema, &zone));
            };
            let from = inner.get_type(&schema).unwrap_or(DataType::Null);
            if from == DataType::Utf8 && matches!(field.data_type(), DataType::List(_)) {
                let func = Arc::new(ScalarUDF::from(ArrayOf::new()));
                let args = vec![*inner];
                let expr = Box::new(Expr::ScalarFunction(ScalarFunction { func, args }));
                return Ok(Transformed::yes(Expr::Cast(Cast { expr, field })));
            }
            if from == DataType::Utf8
                && let Some(read) = text_input::as_type(&inner, field.data_type(), &zone)?
            {
                return Ok(Transformed::yes(read));
            }
            if *field.data_type() != DataType::Utf8 || !differs(&from) {
                return Ok(Transformed::no(Expr::Cast(Cast { expr: inner, field })));
            }
            Ok(Transformed::yes(text_of(*inner, &zone, 0)))
        };
        rewrite_expressions(plan, |expr| {
            with_kernel(expr)?.transform_data(|expr| Ok(guard_texts(expr, &schema)))
        })
    });
    rewritten.data()
}

/// Gives `array_to_string` the texts of its elements.
fn with_elements_as_texts(mut expr: Expr, schema: &DFSchema, zone: &Zone) -> Transformed<Expr> {
    if let Expr::ScalarFunction(call) = &mut expr
        && call.name() == "array_to_string"
        && let Some(array) = call.args.first_mut()
        && let Ok(DataType::List(item) | DataType::LargeList(item)) = array.get_type(schema)
        && let element = base_type(item.data_type())
        && (differs(&element) || element.is_temporal() || element == DataType::Boolean)
    {
        let dimensions = list_ndims(item.data_type()) + 1;
        *array = text_of(cast(std::mem::take(array), DataType::List(item)), zone, dimensions);
        return Transformed::yes(expr);
    }
    Transformed::no(expr)
}

fn text_of(value: Expr, zone: &Zone, dimensions: u64) -> Expr {
    written(value, zone, dimensions, false)
}

/// Returns the text of a record, `(1,"a b",)`, or the texts of the records in an array of so many dimensions.
pub fn record_texts(value: Expr, zone: &Zone, dimensions: u64) -> Expr {
    written(value, zone, dimensions, true)
}

fn written(value: Expr, zone: &Zone, dimensions: u64, as_records: bool) -> Expr {
    let (interval_style, signature) =
        (zone.interval_style(), Signature::any(2, Volatility::Immutable));
    let function = TextOf {
        interval_style,
        bytea_output: zone.bytea_output(),
        dimensions,
        as_records,
        signature,
    };
    ScalarUDF::from(function).call(vec![Expr::Literal(ScalarValue::from(zone.name()), None), value])
}

/// Returns whether PostgreSQL writes values of a type otherwise than Arrow does.
fn differs(from: &DataType) -> bool {
    is_free(from)
        || matches!(
            from,
            DataType::Float16
                | DataType::Float32
                | DataType::Float64
                | DataType::Timestamp(..)
                | DataType::Date32
                | DataType::Interval(_)
                | DataType::Duration(_)
                | DataType::List(_)
                | DataType::Binary
        )
}

/// `text_of_value(zone, x)`: x as text, instants in it as the zone's clocks show them.
#[derive(Debug, PartialEq, Eq, Hash)]
struct TextOf {
    interval_style: IntervalStyle,
    bytea_output: ByteaOutput,
    /// How many dimensions of an array stay, with texts as their elements.
    dimensions: u64,
    /// Whether records are written as in PostgreSQL, and not as `{a: 1}`.
    as_records: bool,
    signature: Signature,
}

impl ScalarUDFImpl for TextOf {
    fn name(&self) -> &'static str {
        "text_of_value"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok((0..self.dimensions).fold(DataType::Utf8, |item, _| DataType::new_list(item, true)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [ColumnarValue::Scalar(zone), value] = args.args.as_slice() else {
            return Err(Error::internal("a zone and a value").into());
        };
        let zone = zone.try_as_str().flatten().and_then(Zone::named).unwrap_or_default();
        let zone =
            zone.with_interval_style(self.interval_style).with_bytea_output(self.bytea_output);
        match value {
            ColumnarValue::Scalar(value) => {
                let texts = texts(&value.to_array()?, &zone, self.dimensions, self.as_records)?;
                Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&texts, 0)?))
            }
            ColumnarValue::Array(values) => {
                Ok(ColumnarValue::Array(texts(values, &zone, self.dimensions, self.as_records)?))
            }
        }
    }
}

/// `array_of_text(x)`: the texts in the array that x reads as.
#[derive(Debug, PartialEq, Eq, Hash)]
struct ArrayOf {
    signature: Signature,
}

impl ArrayOf {
    fn new() -> Self {
        Self { signature: Signature::exact(vec![DataType::Utf8], Volatility::Immutable) }
    }
}

impl ScalarUDFImpl for ArrayOf {
    fn name(&self) -> &'static str {
        "array_of_text"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::new_list(DataType::Utf8, true))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let mut lists = ListBuilder::new(StringBuilder::new());
        for text in arrays[0].as_string::<i32>() {
            let Some(text) = text else {
                lists.append_null();
                continue;
            };
            let array = parse_nested(text)?;
            if array.lengths.len() > 1 {
                // The type of a column fixes its dimensions before any row is read.
                let error = Error::unsupported("an array of several dimensions in a computed text");
                return Err(error.hint("cast a literal, or write ARRAY[[…], […]]").into());
            }
            lists.append_value(array.elements);
        }
        scalar_if(&args.args, Arc::new(lists.finish()))
    }
}

fn texts(values: &ArrayRef, zone: &Zone, dimensions: u64, as_records: bool) -> Result<ArrayRef> {
    if let Some(records) =
        values.as_struct_opt().filter(|_| as_records && !is_free(values.data_type()))
    {
        return texts_of_records(records, zone);
    }
    let form = values.data_type();
    if as_records
        && dimensions == 0
        && !is_free(form)
        && matches!(base_type(form), DataType::Struct(_))
    {
        return texts(&texts(values, zone, list_ndims(form), true)?, zone, 0, false);
    }
    if let Some(lists) = values.as_list_opt::<i32>().filter(|_| dimensions > 0) {
        let items = texts(lists.values(), zone, dimensions - 1, as_records)?;
        let item = Arc::new(Field::new_list_field(items.data_type().clone(), true));
        let (offsets, nulls) = (lists.offsets().clone(), lists.nulls().cloned());
        return Ok(Arc::new(ListArray::try_new(item, offsets, items, nulls)?));
    }
    let column = typed_column(values, zone)?;
    let mut texts = StringBuilder::new();
    let mut text = BytesMut::new();
    for row in 0..values.len() {
        text.clear();
        if column.put_text(row, &mut text)? {
            append_text(&mut texts, Some(std::str::from_utf8(&text).map_err(Error::internal)?))?;
        } else {
            texts.append_null();
        }
    }
    Ok(Arc::new(texts.finish()))
}

fn texts_of_records(records: &StructArray, zone: &Zone) -> Result<ArrayRef> {
    let fields = records.columns().iter().map(|field| texts(field, zone, 0, true));
    let fields = fields.collect::<Result<Vec<_>>>()?;
    let needs_quotes = |c: char| "(),\"\\".contains(c) || c.is_ascii_whitespace();
    let field = |texts: &ArrayRef, row: usize| match texts.as_string::<i32>().value(row) {
        _ if texts.is_null(row) => String::new(),
        text if text.is_empty() || text.contains(needs_quotes) => {
            format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\"\""))
        }
        text => text.to_owned(),
    };
    let record = |row: usize| {
        let fields = fields.iter().map(|texts| field(texts, row));
        records.is_valid(row).then(|| format!("({})", fields.collect::<Vec<_>>().join(",")))
    };
    collect_texts((0..records.len()).map(record))
}
