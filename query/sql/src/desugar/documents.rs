//! Aggregates that make JSON, and arguments that are JSON already.
//!
//! | written                                   | planned                                                    |
//! |-------------------------------------------|------------------------------------------------------------|
//! | `json_agg(x)`, `jsonb_agg(x)`             | the document of `array_agg(x)`                             |
//! | `json_object_agg(k, x)`                   | the document of `array_agg(k)` and `array_agg(x)`          |
//! | `json_build_object('a', json_agg(x))`     | the same with its argument marked, as it is no text        |
//! | `row_to_json(t)`, t a table               | what `rules::whole_rows` makes a row of                    |

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, Expr, TableFactor, VisitorMut};
use expressions::functions::json;
use expressions::rules::whole_rows::ROW_OF;

use crate::desugar::{call, distinct_arrays, function, plain, text};
use crate::parser::fold;
use crate::visit::visit_mut;

/// Functions that make JSON of any values.
const MAKERS: [&str; 8] = [
    "json_build_object",
    "json_build_array",
    "jsonb_build_object",
    "jsonb_build_array",
    "to_json",
    "to_jsonb",
    "array_to_json",
    "row_to_json",
];

/// Marks the arguments of functions that make JSON where they are JSON themselves.
pub(super) fn mark(written: &mut ast::Function) {
    let Some((name, _)) = call(written) else { return };
    if MAKERS.contains(&name.as_str()) {
        mark_arguments(&mut written.args);
    }
}

/// Returns whether a function or an aggregate makes JSON of any values.
pub(crate) fn takes_values(called: &ast::Function) -> bool {
    const AGGREGATES: [&str; 4] = ["json_agg", "jsonb_agg", "json_object_agg", "jsonb_object_agg"];
    let name = called.name.0.last().and_then(|part| part.as_ident()).map(fold);
    name.is_some_and(|name| MAKERS.contains(&name.as_str()) || AGGREGATES.contains(&name.as_str()))
}

/// Returns the arguments that become JSON values. Of `array_agg(x)` that is `x`.
pub(crate) fn values(args: &mut ast::FunctionArguments) -> Vec<&mut ast::FunctionArg> {
    let ast::FunctionArguments::List(list) = args else { return Vec::new() };
    let collects = |called: &ast::Function| {
        called.name.to_string().eq_ignore_ascii_case("array_agg")
            && matches!(&called.args, ast::FunctionArguments::List(list) if list.duplicate_treatment.is_none())
    };
    let mut all = Vec::new();
    for arg in &mut list.args {
        if !matches!(plain(arg), Some(Expr::Function(called)) if collects(called)) {
            all.push(arg);
        } else if let ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(Expr::Function(
            called,
        ))) = arg
        {
            all.extend(values(&mut called.args));
        }
    }
    all
}

fn mark_arguments(args: &mut ast::FunctionArguments) {
    for arg in values(args) {
        if let ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(expr)) = arg
            && is_json(expr)
        {
            *expr = function(json::AS_VALUE, vec![expr.clone()]);
        }
    }
}

/// Returns whether an expression is a call that gives JSON.
pub(crate) fn is_json(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) => is_json(inner),
        Expr::Function(called) => {
            let name = called.name.0.last().and_then(|part| part.as_ident());
            name.is_some_and(|name| json::gives_json(&fold(name)))
        }
        _ => false,
    }
}

/// Returns what an aggregate that makes JSON is planned as.
pub(super) fn aggregate(written: &ast::Function) -> Option<Expr> {
    let (document, arguments) = match written.name.to_string().to_lowercase().as_str() {
        "json_agg" => (json::OF_VALUES, 1),
        "jsonb_agg" => (json::BINARY_OF_VALUES, 1),
        "json_object_agg" => (json::OF_PAIRS, 2),
        "jsonb_object_agg" => (json::BINARY_OF_PAIRS, 2),
        _ => return None,
    };
    let ast::FunctionArguments::List(list) = &written.args else { return None };
    // Keys and values would be sorted apart from each other.
    let is_distinct = list.duplicate_treatment == Some(ast::DuplicateTreatment::Distinct);
    if list.args.len() != arguments || (is_distinct && arguments > 1) {
        return None;
    }
    let array = |at: usize| {
        let mut array = written.clone();
        array.name = ast::ObjectName::from(vec![ast::Ident::new("array_agg")]);
        if let ast::FunctionArguments::List(list) = &mut array.args {
            list.args = vec![list.args[at].clone()];
        }
        mark_arguments(&mut array.args);
        distinct_arrays::sorted(&array).unwrap_or(Expr::Function(array))
    };
    Some(function(document, (0..arguments).map(array).collect()))
}

/// Marks the names of tables that stand for their rows in calls that make JSON.
pub(super) fn rows(select: &mut ast::Select) {
    let relations = select.from.iter().flat_map(|from| {
        std::iter::once(&from.relation).chain(from.joins.iter().map(|join| &join.relation))
    });
    let tables: BTreeSet<String> = relations.filter_map(name_of).collect();
    let mut rows = Rows { tables, within: 0 };
    for item in &mut select.projection {
        let walked = visit_mut(item, &mut rows);
        debug_assert!(walked.is_continue());
    }
}

/// Returns the name by which a query knows a relation.
fn name_of(relation: &TableFactor) -> Option<String> {
    match relation {
        TableFactor::Table { alias: Some(alias), args: None, .. }
        | TableFactor::Derived { alias: Some(alias), .. } => Some(fold(&alias.name)),
        TableFactor::Table { name, args: None, .. } => name.0.last()?.as_ident().map(fold),
        _ => None,
    }
}

struct Rows {
    tables: BTreeSet<String>,
    /// How many queries there are around: those within have tables of their own.
    within: usize,
}

impl VisitorMut for Rows {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<()> {
        self.within += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<()> {
        self.within -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let Expr::Function(called) = expr else { return ControlFlow::Continue(()) };
        if self.within > 0 || !takes_values(called) {
            return ControlFlow::Continue(());
        }
        for arg in values(&mut called.args) {
            if let ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(expr)) = arg
                && let Expr::Identifier(name) = &*expr
                && self.tables.contains(&fold(name))
            {
                *expr = function(ROW_OF, vec![text(&fold(name))]);
            }
        }
        ControlFlow::Continue(())
    }
}
