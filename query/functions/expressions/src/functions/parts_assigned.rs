//! An array or a document with another part, as `SET a[i] = v` makes it.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListArray, new_null_array};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::compute::interleave;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result as PlanResult;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use values::error::{Error, Result};
use values::json::{self, Json, Style};

use crate::functions::by_row::{Definition, Make, Row, Takes, function};

/// Takes an array, the first and the last position as `bigint`, and an array of the new elements.
pub const ARRAY_WITH: &str = "__array_with";
/// Takes a document, the new part, and its keys as `text` or `bigint`.
pub const DOCUMENT_WITH: &str = "__document_with";
/// Stands for the last position of an array.
pub const TO_THE_END: i64 = i64::MAX;
/// The most NULLs that fill gaps: in a batch of arrays, or in a document.
const GAPS_MAX: usize = 1 << 20;
/// The most keys of a part of a document.
const KEYS_MAX: usize = 16;

static DOCUMENT: Definition = Definition {
    name: DOCUMENT_WITH,
    takes: Takes::Any(3, KEYS_MAX + 2),
    make: Make::Document(document_with),
};

#[derive(Debug, PartialEq, Eq, Hash)]
struct ArrayWith(Signature);

pub(super) fn scalar() -> [Arc<ScalarUDF>; 2] {
    [function(&DOCUMENT), Arc::new(ArrayWith(Signature::any(4, Volatility::Immutable)).into())]
}

impl ScalarUDFImpl for ArrayWith {
    fn name(&self) -> &'static str {
        ARRAY_WITH
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, types: &[DataType]) -> PlanResult<DataType> {
        Ok(types[0].clone())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> PlanResult<ColumnarValue> {
        let arrays = args
            .args
            .iter()
            .map(|one| one.to_array(args.number_rows))
            .collect::<PlanResult<Vec<_>>>()?;
        Ok(ColumnarValue::Array(arrays_with(&arrays)?))
    }
}

fn arrays_with(arrays: &[ArrayRef]) -> Result<ArrayRef> {
    let both = arrays[0].as_list_opt::<i32>().zip(arrays[3].as_list_opt::<i32>());
    let (old, new) = both.ok_or_else(|| Error::new("42804", "an array is expected"))?;
    let places = |lists: &ListArray, source: usize, row: usize| {
        let start = lists.offsets()[row] as usize;
        (start..start + if lists.is_valid(row) { lists.value_length(row) as usize } else { 0 })
            .map(move |at| (source, at))
    };
    let (mut all, mut lengths, mut gaps) = (Vec::new(), Vec::new(), 0);
    for row in 0..old.len() {
        let (own, given, before) = (places(old, 0, row), places(new, 1, row), all.len());
        let bounds = Row { arrays, row };
        let (first, last) =
            bounds.whole(1).zip(bounds.whole(2)).ok_or_else(|| null_subscript("array"))?;
        let last = if last == TO_THE_END { own.len() as i64 } else { last };
        if new.is_null(row) {
            all.extend(own);
        } else if last < first || last.abs_diff(first) >= given.len() as u64 {
            return Err(Error::new(
                "2202E",
                if last < first {
                    "upper bound cannot be less than lower bound"
                } else {
                    "source array too small"
                },
            ));
        } else if first < 1 || (first > 1 && own.len() == 0) {
            return Err(Error::unsupported("an array whose lower bound is not 1"));
        } else {
            let (start, end) = (first as usize - 1, last as usize);
            gaps += start.saturating_sub(own.len());
            check_gaps(gaps)?;
            all.extend(own.clone().chain(std::iter::repeat((2, 0))).take(start));
            all.extend(given.take(end - start).chain(own.skip(end)));
        }
        lengths.push(all.len() - before);
    }
    let null = new_null_array(&old.value_type(), 1);
    let elements =
        interleave(&[old.values().as_ref(), new.values().as_ref(), null.as_ref()], &all)?;
    let nulls = (0..old.len()).map(|row| old.is_valid(row) || new.is_valid(row)).collect();
    Ok(Arc::new(ListArray::try_new(
        old.clone().into_parts().0,
        OffsetBuffer::from_lengths(lengths),
        elements,
        Some(nulls),
    )?))
}

fn document_with(row: &Row<'_>) -> Result<Option<String>> {
    let key = |at| {
        row.has(at).then(|| {
            row.whole(at).map_or_else(|| row.text(at).to_owned(), |number| number.to_string())
        })
    };
    let keys = (2..row.arrays.len())
        .map(key)
        .collect::<Option<Vec<_>>>()
        .ok_or_else(|| null_subscript("jsonb"))?;
    let read = |at, otherwise| {
        json::parse(if row.has(at) { row.text(at) } else { otherwise }).map(|part| part.value)
    };
    let mut whole = read(0, if row.whole(2).is_some() { "[]" } else { "{}" })?;
    let mut part = &mut whole;
    for (at, key) in keys.iter().enumerate() {
        let is_array = keys.get(at + 1).is_some_and(|next| next.parse::<i32>().is_ok());
        part = member(
            part,
            key,
            if is_array { Json::Array(Vec::new()) } else { Json::Object(Vec::new()) },
        )?;
    }
    *part = read(1, "null")?;
    Ok(Some(json::written(&json::sorted(whole)?, Style::Spaced)))
}

/// Returns a field or an element. One that is missing is added as `new`.
fn member<'p, 'a>(of: &'p mut Json<'a>, key: &str, new: Json<'a>) -> Result<&'p mut Json<'a>> {
    match of {
        Json::Object(fields) => {
            let at = fields.iter().rposition(|(name, _)| name == key).unwrap_or(fields.len());
            if at == fields.len() {
                fields.push((key.to_owned().into(), new.into()));
            }
            Ok(&mut fields[at].1.value)
        }
        Json::Array(elements) => {
            let wrong = |sqlstate, what: &str| {
                Error::new(sqlstate, format!("path element \"{key}\" is {what}"))
            };
            let number: i32 = key.parse().map_err(|_| wrong("22P02", "not an integer"))?;
            let at = usize::try_from(number)
                .ok()
                .or_else(|| json::place(number.into(), elements.len()))
                .ok_or_else(|| wrong("22023", "out of range"))?;
            if let Some(gap) = at.checked_sub(elements.len()) {
                check_gaps(gap * KEYS_MAX)?;
                elements.resize(at, Json::Null.into());
                elements.push(new.into());
            }
            Ok(&mut elements[at].value)
        }
        _ => Err(Error::new("22023", "cannot replace existing key")
            .detail("The path assumes key is a composite object, but it is a scalar value.")),
    }
}

fn null_subscript(of: &str) -> Error {
    Error::new("22004", format!("{of} subscript in assignment must not be null"))
}

fn check_gaps(count: usize) -> Result<()> {
    if count > GAPS_MAX {
        Err(Error::new("54000", "the subscript is too far beyond the end of the array"))
    } else {
        Ok(())
    }
}
