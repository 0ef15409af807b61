//! JSON in texts: PostgreSQL's operators and functions on `json` and `jsonb`, which here are texts.
//!
//! | module  | holds                                                    |
//! |---------|----------------------------------------------------------|
//! | `parts` | what is read of a document                               |
//! | `edits` | `jsonb_set` and the like, and the operators that change  |
//! | `made`  | documents made of values: `to_json`, `json_build_object` |
//! | `paths` | SQL/JSON paths                                           |
//! | `prefilter` | the search of a document's bytes that precedes a filter |
//! | `records` | the columns of `json_to_record`                        |
//!
//! A function whose name begins with `jsonb` gives its document in the form of `jsonb`, others give it as it was written or
//! as PostgreSQL writes `json`. What is no JSON is 22P02; a key or path that is not there gives NULL.

mod edits;
mod made;
mod parts;
mod paths;
pub mod prefilter;
mod records;

use std::sync::Arc;

use datafusion::logical_expr::ScalarUDF;

use crate::functions::by_row::{Definition, Make, Row, function_with};
use values::error::Result;
use values::json::{self, Part};

/// `a -> b`, `a ->> b`, `a #> b`, `a #>> b`, `a::json` and `a::jsonb` are calls of these.
pub const GET: &str = "__json_get";
pub const GET_TEXT: &str = "__json_get_text";
pub const AT_PATH: &str = "__json_at_path";
pub const AT_PATH_TEXT: &str = "__json_at_path_text";
pub const CHECKED: &str = "__json";
pub const BINARY: &str = "__jsonb";
/// `a::jsonb || b::jsonb`, `a - key` and `a #- path` are calls of these.
pub const MERGED: &str = "__json_merged";
pub const WITHOUT: &str = "__json_without";
pub const WITHOUT_PATH: &str = "__json_without_path";
/// `a ? key`, `a ?| keys` and `a ?& keys` are calls of these.
pub const HAS: &str = "__json_has";
pub const HAS_ANY: &str = "__json_has_any";
pub const HAS_ALL: &str = "__json_has_all";
/// Marks an argument of `json_build_object` and its like that is JSON itself.
pub const AS_VALUE: &str = "__json_value";
/// In the metadata of a field, says that a name such as `c0` is a user's and not DataFusion's.
pub const OWN_NAME: &str = "json.own_name";
/// `json_agg(x)` and `json_object_agg(k, x)` are calls of these with arrays.
pub const OF_VALUES: &str = "__json_of_values";
pub const BINARY_OF_VALUES: &str = "__jsonb_of_values";
pub const OF_PAIRS: &str = "__json_of_pairs";
pub const BINARY_OF_PAIRS: &str = "__jsonb_of_pairs";
/// What rows are made of: arrays of elements, of keys, and of keys with values.
pub const ELEMENTS: &str = "__json_elements";
pub const ELEMENTS_TEXT: &str = "__json_elements_text";
pub const KEYS: &str = "__json_keys";
pub const FIELDS: &str = "__json_fields";
pub const FIELDS_TEXT: &str = "__json_fields_text";

/// The columns of `json_to_record` are casts of these: for JSON, for arrays, for other types.
pub const RECORD_JSON: &str = "__json_record_json";
pub const RECORD_ARRAY: &str = "__json_record_array";
pub const RECORD_TEXT: &str = "__json_record_text";

/// What `jsonb_path_query` makes rows of.
pub const PATH_ROWS: &str = "__jsonb_path_rows";
/// `a @? path` and `a @@ path` are calls of these.
pub const IS_AT_PATH: &str = "__jsonb_is_at_path";
pub const HOLDS_AT_PATH: &str = "__jsonb_holds_at_path";

/// What a `jsonb` is compared by.
pub const ORDER_KEY: &str = "__jsonb_key";
/// Makes an array of one element of a scalar, as `jsonb -> 0` sees it.
pub const AS_ARRAY: &str = "__jsonb_as_array";
/// `a @> b` is a call of this.
pub const CONTAINS: &str = "__json_contains";

/// Returns whether a function of this name gives JSON.
pub fn gives_json(name: &str) -> bool {
    const AGGREGATES: [&str; 4] = ["json_agg", "jsonb_agg", "json_object_agg", "jsonb_object_agg"];
    let gives = |one: &Definition| one.name == name && matches!(one.make, Make::Document(_));
    AGGREGATES.contains(&name) || all().any(gives)
}

pub(super) fn scalar() -> Vec<Arc<ScalarUDF>> {
    all().map(|one| function_with(one, parts::column_kernel(one.name))).collect()
}

fn all() -> impl Iterator<Item = &'static Definition> {
    parts::ALL.iter().chain(edits::ALL).chain(made::ALL).chain(paths::ALL).chain(records::ALL)
}

/// Reads an argument as a document.
fn document<'a>(row: &Row<'a>, at: usize) -> Result<Part<'a>> {
    json::parse(row.text(at))
}
