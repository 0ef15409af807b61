//! The rows of tablefunc's `crosstab`, from the rows of its queries as strings.
//!
//! Unlike PIVOT, it merges only neighbouring rows, and learns its categories when it runs.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, ListBuilder, StringBuilder};
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::common::Result;
use datafusion::logical_expr::{ColumnarValue, ScalarUDF, Volatility, create_udf};
use model::sqlstate::{DUPLICATE_OBJECT, NULL_VALUE_NOT_ALLOWED, PROGRAM_LIMIT_EXCEEDED};
use values::error::Error;

/// Takes the rows of the source, those of the categories or NULL, and the number of columns.
pub const CROSSTAB: &str = "__crosstab";

/// The most values of a result, with its NULLs.
const CELLS_MAX: usize = 100_000_000;

type Row<'a> = Vec<Option<&'a str>>;
type RowsBuilder = ListBuilder<StringBuilder>;

pub(crate) fn function() -> Arc<ScalarUDF> {
    let rows = DataType::new_list(DataType::new_list(DataType::Utf8, true), true);
    let inputs = vec![rows.clone(), rows.clone(), DataType::Int64];
    Arc::new(create_udf(CROSSTAB, inputs, rows, Volatility::Stable, Arc::new(invoke)))
}

fn invoke(arguments: &[ColumnarValue]) -> Result<ColumnarValue> {
    let arrays = ColumnarValue::values_to_arrays(arguments)?;
    let [sources, categories] = [0, 1].map(|at| arrays[at].as_list::<i32>().iter());
    let widths = arrays[2].as_primitive::<Int64Type>().values();
    let mut results = ListBuilder::new(RowsBuilder::default());
    for ((source, categories), width) in sources.zip(categories).zip(widths) {
        if let Some(source) = source {
            let places = categories.as_ref().map(places_of).transpose()?;
            add_rows(&rows_of(&source), places.as_ref(), *width as usize, results.values())?;
        }
        results.append(true);
    }
    Ok(ColumnarValue::Array(Arc::new(results.finish())))
}

fn rows_of(rows: &ArrayRef) -> Vec<Row<'_>> {
    let rows = rows.as_list::<i32>();
    let mut cells = rows.values().as_string::<i32>().iter().skip(rows.offsets()[0] as usize);
    rows.offsets().lengths().map(|length| cells.by_ref().take(length).collect()).collect()
}

/// Numbers the categories.
fn places_of(categories: &ArrayRef) -> Result<HashMap<&str, usize>> {
    let mut places = HashMap::new();
    for name in rows_of(categories).into_iter().flatten() {
        let name = name
            .ok_or_else(|| Error::new(NULL_VALUE_NOT_ALLOWED, "a category of crosstab is NULL"))?;
        if places.insert(name, places.len()).is_some() {
            let message = format!("crosstab has the category \"{name}\" twice");
            return Err(Error::new(DUPLICATE_OBJECT, message).into());
        }
    }
    Ok(places)
}

/// Adds a row for each run of one name. Without categories, its values fill the columns from the left.
fn add_rows(
    source: &[Row<'_>],
    places: Option<&HashMap<&str, usize>>,
    width: usize,
    result: &mut RowsBuilder,
) -> Result<()> {
    let runs = source.chunk_by(|one, next| one.first() == next.first());
    if runs.clone().count().saturating_mul(width) > CELLS_MAX {
        let message = format!("crosstab would return more than {CELLS_MAX} values");
        return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message).hint("use PIVOT").into());
    }
    for run in runs {
        values::token::check_room(width * size_of::<Option<&str>>())?;
        let leading = run[0].len().saturating_sub(2);
        let needed = places.map_or(width, |places| leading + places.len());
        if needed != width {
            let message = format!("crosstab returns {needed} columns, but its alias has {width}");
            return Err(Error::syntax(message).into());
        }
        let mut cells = run[0][..leading].to_vec();
        cells.resize(width, None);
        for (at, row) in run.iter().enumerate() {
            let [.., category, value] = row[..] else { continue };
            let place = places.map_or(Some(at), |places| places.get(category?).copied());
            if let Some(cell) = place.and_then(|place| cells.get_mut(leading + place)) {
                *cell = value;
            }
        }
        result.append_value(cells);
    }
    Ok(())
}
