//! Filters search the bytes of JSON values for a wanted string, and parse only the values that may have it.
//!
//! `doc ->> 'user' = 'u7'` can hold only if `doc` has the bytes `"u7"`, or an escape that may spell them.
//! Invariant: a row that is ruled out would not be true. It may have been NULL instead of false, so only terms
//! whose truth alone counts are rewritten. Only `json` and `jsonb` are searched, because a string may be invalid.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::{Array, AsArray, BooleanArray, BooleanBufferBuilder, StringArray};
use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::{ColumnarValue, Operator};
use datafusion::physical_expr::expressions::{BinaryExpr, CaseExpr, Column, InListExpr, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use memchr::memmem::Finder;
use values::array::parse_array;
use values::json::{self, Json};
use values::sql_type::SqlType;

use crate::functions::json::{AT_PATH, AT_PATH_TEXT, CONTAINS, GET, GET_TEXT, HAS};
use crate::walk::Walk;

/// A longer list of values is not searched for, because each takes a pass over the bytes.
const STRINGS_MAX: usize = 8;

type Term = Arc<dyn PhysicalExpr>;

/// A term that is computed only for the rows whose JSON value has one of some byte strings.
#[derive(Debug, Eq)]
pub struct JsonPrefilter {
    column: Term,
    needles: Vec<String>,
    term: Term,
}

/// Rewrites the terms of a filter's condition over some columns.
///
/// # Errors
/// None for a valid condition.
#[recursive::recursive]
pub fn with_prefilters(condition: Term, schema: &Schema) -> Result<Transformed<Term>> {
    if passes_on_truth(&condition) {
        return condition.map_children(|part| with_prefilters(part, schema));
    }
    Ok(match JsonPrefilter::try_from_term(&condition, schema) {
        Some(prefilter) => Transformed::yes(Arc::new(prefilter) as Term),
        None => Transformed::no(condition),
    })
}

/// Returns whether the truth of an expression depends only on the truth of its parts.
fn passes_on_truth(expr: &Term) -> bool {
    let Some(both) = expr.downcast_ref::<BinaryExpr>() else {
        return expr.downcast_ref::<CaseExpr>().is_some_and(|case| case.expr().is_none());
    };
    match both.op() {
        Operator::And | Operator::Or => true,
        Operator::IsDistinctFrom | Operator::IsNotDistinctFrom => {
            literal(both.right()) == Some(&ScalarValue::Boolean(Some(true)))
        }
        _ => false,
    }
}

impl JsonPrefilter {
    fn try_from_term(term: &Term, schema: &Schema) -> Option<Self> {
        let (value, mut needles) = match call(term) {
            Some((HAS, value, key)) => (value, needles_of_string(string(key)?)),
            Some((CONTAINS, value, part)) => {
                let part = json::parse(string(part)?).ok()?.value;
                (value, needles_of_string(&rarest_string(&part)?.1))
            }
            _ => compared_member(term)?,
        };
        let column = source_column(value, schema)?;
        needles.sort_unstable();
        needles.dedup();
        Some(Self { column: Arc::clone(column), needles, term: Arc::clone(term) })
    }

    /// Returns the rows that have a needle, and maybe others.
    fn candidates(&self, texts: &StringArray) -> BooleanArray {
        let mut rows = BooleanBufferBuilder::new(texts.len());
        rows.append_n(texts.len(), false);
        let offsets = texts.value_offsets();
        let bytes = &texts.value_data()[..offsets[texts.len()] as usize];
        for needle in &self.needles {
            // One search runs across all rows up to the next match.
            let (finder, mut row) = (Finder::new(needle), 0);
            while let Some(distance) = finder.find(&bytes[offsets[row] as usize..]) {
                let position = offsets[row] as usize + distance;
                while offsets[row + 1] as usize <= position {
                    row += 1;
                }
                rows.set_bit(row, true);
                row += 1;
            }
        }
        BooleanArray::new(rows.finish(), None)
    }
}

/// Reads `value ->> key = 'string'`, or the like with a path or a list. Returns the value and the needles.
fn compared_member(term: &Term) -> Option<(&Term, Vec<String>)> {
    let (member, strings) = match term.downcast_ref::<BinaryExpr>() {
        Some(both) if *both.op() != Operator::Eq => return None,
        Some(both) if both.left().is::<Literal>() => {
            (both.right(), std::slice::from_ref(both.left()))
        }
        Some(both) => (both.left(), std::slice::from_ref(both.right())),
        None => {
            let list = term.downcast_ref::<InListExpr>().filter(|list| !list.negated())?;
            (list.expr(), list.list())
        }
    };
    let (GET_TEXT | AT_PATH_TEXT, value, _) = call(member)? else { return None };
    if strings.len() > STRINGS_MAX {
        return None;
    }
    let mut needles = Vec::new();
    for wanted in strings {
        let wanted = string(literal(wanted)?)?;
        // A number or any other JSON is the result as it is written, without quotes.
        let is_json = json::parse(wanted).is_ok();
        needles.push(if is_json { wanted.to_owned() } else { format!("\"{wanted}\"") });
        needles.push(escape_within(wanted).to_owned());
    }
    Some((value, needles))
}

fn needles_of_string(string: &str) -> Vec<String> {
    vec![format!("\"{string}\""), escape_within(string).to_owned()]
}

/// Returns the start of every escape that may spell a character of a string.
fn escape_within(string: &str) -> &'static str {
    if string.contains(|c| matches!(c, '"' | '\\' | '/' | ..' ')) { "\\" } else { "\\u" }
}

/// Returns the longest string in a value, or else its longest key, and whether it is no key.
fn rarest_string(value: &Json<'_>) -> Option<(bool, String)> {
    let strings: Vec<(bool, String)> = match value {
        Json::Text(string) => vec![(true, string.to_string())],
        Json::Array(elements) => {
            elements.iter().filter_map(|element| rarest_string(&element.value)).collect()
        }
        Json::Object(fields) => {
            let keys = fields.iter().map(|(key, _)| (false, key.to_string()));
            keys.chain(fields.iter().filter_map(|(_, part)| rarest_string(&part.value))).collect()
        }
        _ => return None,
    };
    strings.into_iter().max_by_key(|(is_value, string)| (*is_value, string.len()))
}

/// Returns the column of JSON that a value is, or of which `->` and `#>` take a part as it is written.
fn source_column<'a>(mut value: &'a Term, schema: &Schema) -> Option<&'a Term> {
    while let Some((GET | AT_PATH, whole, _)) = call(value) {
        value = whole;
    }
    let field = schema.fields().get(value.downcast_ref::<Column>()?.index())?;
    (*field.data_type() == DataType::Utf8 && SqlType::of_field(field).is_json()).then_some(value)
}

/// Returns the name and the arguments of a call whose second and last argument is a valid constant.
fn call(expr: &Term) -> Option<(&str, &Term, &ScalarValue)> {
    let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
    let (name, [value, constant]) = (call.fun().name(), call.args()) else { return None };
    let constant = literal(constant)?;
    let is_malformed = matches!(name, AT_PATH | AT_PATH_TEXT)
        && string(constant).is_some_and(|path| parse_array(path).is_none());
    (!is_malformed).then_some((name, value, constant))
}

fn literal(expr: &Term) -> Option<&ScalarValue> {
    expr.downcast_ref::<Literal>().map(Literal::value)
}

fn string(constant: &ScalarValue) -> Option<&str> {
    constant.try_as_str().flatten()
}

impl PartialEq for JsonPrefilter {
    fn eq(&self, other: &Self) -> bool {
        self.term.eq(&other.term)
    }
}

impl Hash for JsonPrefilter {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.term.hash(state);
    }
}

impl fmt::Display for JsonPrefilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "json_prefilter({})", self.term)
    }
}

impl PhysicalExpr for JsonPrefilter {
    fn data_type(&self, _: &Schema) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn nullable(&self, _: &Schema) -> Result<bool> {
        Ok(true)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let column = self.column.evaluate(batch)?.into_array(batch.num_rows())?;
        let candidates = column.as_string_opt().map(|texts| self.candidates(texts));
        // To pick out most rows would cost more than it saves.
        match candidates.filter(|rows| rows.true_count() <= rows.len() / 2) {
            Some(rows) if rows.true_count() == 0 => Ok(ColumnarValue::Array(Arc::new(rows))),
            Some(rows) => self.term.evaluate_selection(batch, &rows),
            None => self.term.evaluate(batch),
        }
    }

    fn children(&self) -> Vec<&Term> {
        vec![&self.column, &self.term]
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Term>) -> Result<Term> {
        let Ok([column, term]) = <[Term; 2]>::try_from(children) else {
            return internal_err!("a prefilter has a column and a term");
        };
        Ok(Arc::new(Self { column, needles: self.needles.clone(), term }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.term.fmt_sql(f)
    }
}
