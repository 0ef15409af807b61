//! Functions that give rows: what stands in an array of rows is taken apart by `unnest`.
//!
//! | written                                                   | planned                                              |
//! |-----------------------------------------------------------|------------------------------------------------------|
//! | `json_array_elements(j)`, `json_object_keys(j)`           | `unnest` of an array                                 |
//! | `regexp_split_to_table(s, p)`, `string_to_table(s, d)`    | `unnest(regexp_split_to_array(s, p))` …              |
//! | `regexp_matches(s, p, 'g')`                               | `unnest` of all matches                              |
//! | `generate_subscripts(a, 1)`                               | `unnest(generate_series(1, cardinality(a)))`         |
//! | `FROM json_array_elements(j) AS e`                        | its column is `e`, or `value` where the query says so |

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, Expr, TableFactor};
use expressions::functions::json;
use expressions::functions::regex::ALL_MATCHES;

use crate::ast::cast_to;
use crate::desugar::{call, function, number};
use crate::parser::fold;
use crate::visit::visit_expressions;

/// Functions that give rows, and those that give them in an array.
const ROWS: [(&str, &str); 11] = [
    ("json_array_elements", json::ELEMENTS),
    ("jsonb_array_elements", json::ELEMENTS),
    ("json_array_elements_text", json::ELEMENTS_TEXT),
    ("jsonb_array_elements_text", json::ELEMENTS_TEXT),
    ("json_object_keys", json::KEYS),
    ("jsonb_object_keys", json::KEYS),
    ("jsonb_path_query", json::PATH_ROWS),
    ("regexp_matches", ALL_MATCHES),
    ("regexp_split_to_table", "regexp_split_to_array"),
    ("string_to_table", "string_to_array"),
    ("generate_subscripts", ""),
];
/// Those whose rows have a key and a value.
const PAIRS: [(&str, &str); 4] = [
    ("json_each", json::FIELDS),
    ("jsonb_each", json::FIELDS),
    ("json_each_text", json::FIELDS_TEXT),
    ("jsonb_each_text", json::FIELDS_TEXT),
];
/// The column that elements of a JSON array have.
const VALUE: &str = "value";

fn among(functions: &[(&str, &'static str)], name: &str) -> Option<&'static str> {
    functions.iter().find(|(known, _)| *known == name).map(|(_, array)| *array)
}

/// Returns what a call in an expression is planned as.
pub(super) fn rows(written: &ast::Function) -> Option<Expr> {
    let (name, args) = call(written)?;
    let array = among(&ROWS, &name).or_else(|| among(&PAIRS, &name))?;
    let mut args: Vec<Expr> = args.into_iter().cloned().collect();
    if let Some(document) = args.first_mut().filter(|_| name.starts_with("jsonb_")) {
        *document = function(json::BINARY, vec![document.clone()]);
    }
    let array = match (name.as_str(), args.as_slice()) {
        ("generate_subscripts", [array, ..]) => {
            let count = function("cardinality", vec![array.clone()]);
            let count = cast_to(count, ast::DataType::BigInt(None));
            function("generate_series", vec![number(1), count])
        }
        _ => function(array, args),
    };
    Some(function("unnest", vec![array]))
}

/// Names the column of JSON elements in FROM as the query calls it: by the alias, or `value`.
pub(super) fn name_elements(select: &mut ast::Select) {
    let is_called = |wanted: &dyn Fn(&Expr) -> bool| {
        let found = |expr: &Expr| match wanted(expr) {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        };
        let mut clauses = select.projection.iter();
        clauses.any(|item| visit_expressions(item, found).is_break())
            || select.selection.iter().any(|expr| visit_expressions(expr, found).is_break())
            || visit_expressions(&select.group_by, found).is_break()
    };
    let mut names = Vec::new();
    let factors = || {
        select.from.iter().flat_map(|from| {
            std::iter::once(&from.relation).chain(from.joins.iter().map(|join| &join.relation))
        })
    };
    for factor in factors() {
        let (TableFactor::Table { name, alias, args: Some(_), .. }
        | TableFactor::Function { name, alias, .. }) = factor
        else {
            names.push(None);
            continue;
        };
        let called = name.0.last().and_then(|part| part.as_ident()).map(fold).unwrap_or_default();
        let is_of_elements = called.contains("_array_elements") && among(&ROWS, &called).is_some();
        let known = alias.as_ref().map_or(called, |alias| fold(&alias.name));
        let means_alias =
            is_called(&|expr| matches!(expr, Expr::Identifier(name) if fold(name) == known));
        let has_columns = alias.as_ref().is_some_and(|alias| !alias.columns.is_empty());
        names.push((is_of_elements && !has_columns && !means_alias).then_some(known));
    }
    let factors = select.from.iter_mut().flat_map(|from| {
        std::iter::once(&mut from.relation)
            .chain(from.joins.iter_mut().map(|join| &mut join.relation))
    });
    for (factor, name) in factors.zip(names) {
        if let (
            TableFactor::Table { alias, .. } | TableFactor::Function { alias, .. },
            Some(name),
        ) = (factor, name)
        {
            let column = ast::TableAliasColumnDef { name: ast::Ident::new(VALUE), data_type: None };
            let name = alias.take().map_or_else(|| ast::Ident::new(name), |alias| alias.name);
            *alias =
                Some(ast::TableAlias { explicit: true, name, columns: vec![column], at: None });
        }
    }
}
