//! Calls of the functions of TimescaleDB's Toolkit, which the crate `toolkit` declares.
//!
//! An accessor is chosen by the type of its summary, so it never hides another function of its
//! name. The aggregates that CnosDB has too need the extension.

mod arguments;

use datafusion::sql::sqlparser::ast;
use model::sqlstate::{UNDEFINED_FUNCTION, WRONG_OBJECT_TYPE};
use toolkit::{Function, Implementation, Type, overloads, summary_kind};
use typing::SqlType;
use values::error::{Error, Result};

use super::{Arguments, Clauses, function_name};
use crate::analyzer::Analyzer;
use crate::errors::refuse;
use crate::typed::Typed;

const EXTENSION: &str = "timescaledb_toolkit";
/// The aggregates that mean something else without the extension, with their numbers of arguments.
const REPLACED: [(&str, usize); 7] = [
    ("approx_count_distinct", 1),
    ("asap_smooth", 3),
    ("candlestick_agg", 3),
    ("gauge_agg", 2),
    ("lttb", 3),
    ("state_agg", 2),
    ("stats_agg", 2),
];

pub(super) fn has_function(name: &str) -> bool {
    !overloads(name).is_empty()
}

pub(super) fn returns_set(name: &str) -> bool {
    overloads(name).iter().any(|function| matches!(function.returns, Type::Set(_)))
}

/// Refuses the functions of the Toolkit that are not built.
pub(super) fn check_supported(name: &str) -> Result<()> {
    let hint = match name {
        "raw_mcv_agg" => "write mcv_agg(count, value::text)",
        _ if name.starts_with("toolkit_experimental.") => {
            "only the stable functions of the Toolkit exist: try the name without its schema"
        }
        _ => return Ok(()),
    };
    Err(Error::unsupported(format!("the function {name}")).hint(hint))
}

fn no_overload(name: &str, types: &[&SqlType]) -> Error {
    let named = |ty: &&SqlType| summary_kind(&ty.form).map_or_else(|| ty.name(), str::to_owned);
    let names: Vec<_> = types.iter().map(named).collect();
    let hint = match names.iter().any(|name| name == "record") {
        true => format!("some aggregates give summaries only after CREATE EXTENSION {EXTENSION}"),
        false => {
            let signatures: Vec<_> = overloads(name).iter().map(Function::signature).collect();
            format!("write {}", signatures.join(" or "))
        }
    };
    let message = format!("function {name}({}) does not exist", names.join(", "));
    Error::new(UNDEFINED_FUNCTION, message).hint(hint)
}

fn check_clauses(function: &Function, arguments: &[Typed], clauses: &Clauses) -> Result<()> {
    let Clauses { is_distinct, has_star, order, within_group, filter, nulls, window } = clauses;
    let name = function.name;
    if !function.is_aggregate() && (window.is_some() || filter.is_some() || !order.is_empty()) {
        let message = format!("{} is not an aggregate function", function.signature());
        return Err(Error::new(WRONG_OBJECT_TYPE, message)
            .hint("write OVER, FILTER or ORDER BY with the aggregate that makes the summary"));
    }
    let is_by_time =
        order.iter().all(|key| key.is_ascending && key.value.expr == arguments[0].expr);
    refuse(&[
        (*is_distinct, &format!("DISTINCT in {name}")),
        (*has_star, &format!("* as an argument of {name}")),
        (!within_group.is_empty(), &format!("{name} with WITHIN GROUP")),
        (nulls.is_some(), &format!("IGNORE NULLS or RESPECT NULLS of {name}")),
        (name == "timevector" && !is_by_time, "a timevector in another order than that of time"),
    ])
}

impl Analyzer<'_> {
    /// Analyzes a call of the Toolkit; `None` for any other.
    pub(super) fn toolkit_call(
        &mut self,
        name: &str,
        given: &Arguments,
        clauses: &Clauses,
    ) -> Result<Option<Typed>> {
        let values = given.values.iter().chain(given.named.iter().map(|(_, value)| value));
        let types: Vec<_> = values.map(|value| &value.ty).collect();
        if REPLACED.contains(&(name, types.len())) && !self.catalog.has_extension(EXTENSION) {
            return Ok(None);
        }
        let has_summary = types.iter().any(|ty| summary_kind(&ty.form).is_some());
        let is_candidate = |function: &&Function| has_summary || function.summary_place().is_none();
        for function in overloads(name).iter().filter(is_candidate) {
            match self.by_parameters(name, &function.parameters, given) {
                Ok(placed) if arguments::fit(function, &placed) => {
                    return self.chosen_overload(function, placed, clauses).map(Some);
                }
                Err(error) if error.sqlstate != UNDEFINED_FUNCTION => return Err(error),
                _ => {}
            }
        }
        let is_replaced = REPLACED.contains(&(name, types.len()));
        match has_summary || is_replaced || !crate::is_built_in(self.state, name) {
            true => Err(no_overload(name, &types)),
            false => Ok(None),
        }
    }

    /// Analyzes `unnest` of a summary; `None` for any other value.
    pub(crate) fn unnested_summary(&mut self, value: &Typed) -> Result<Option<Typed>> {
        let given = Arguments { values: vec![value.clone()], named: Vec::new() };
        self.toolkit_call("unnest", &given, &Clauses::default())
    }

    /// Analyzes `summary -> accessor(…)`; `None` if the left operand is no summary.
    pub(crate) fn arrow_accessor(
        &mut self,
        summary: &Typed,
        accessor: &ast::Expr,
    ) -> Result<Option<Typed>> {
        let Some(kind) = summary_kind(&summary.ty.form) else { return Ok(None) };
        let pipeline = || {
            Error::unsupported("a pipeline of the Toolkit")
                .hint(format!("write an accessor of {kind} after ->"))
        };
        let ast::Expr::Function(ast::Function {
            name,
            uses_odbc_syntax: _,
            parameters: ast::FunctionArguments::None,
            args: ast::FunctionArguments::List(list),
            filter: None,
            null_treatment: None,
            over: None,
            within_group,
        }) = crate::expr::bare(accessor)
        else {
            return Err(pipeline());
        };
        let (name, mut clauses) = (function_name(name)?, Clauses::default());
        check_supported(&name)?;
        let mut accessors = overloads(&name).iter().filter(|function| !function.is_aggregate());
        let found = accessors.find(|function| function.types.contains(&Type::Summary(kind)));
        let place = found.and_then(Function::summary_place).ok_or_else(pipeline)?;
        let (list, order) = Self::list_clauses(list, &mut clauses)?;
        refuse(&[(!order.is_empty() || !within_group.is_empty(), "ORDER BY in an accessor")])?;
        let mut given = self.written_arguments(&name, list, &mut clauses)?;
        given.values.insert(place.min(given.values.len()), summary.clone());
        self.toolkit_call(&name, &given, &clauses)
    }

    fn chosen_overload(
        &mut self,
        function: &Function,
        written: Vec<Typed>,
        clauses: &Clauses,
    ) -> Result<Typed> {
        check_clauses(function, &written, clauses)?;
        let last_type = written.last().map(|last| last.ty.clone()).filter(|ty| !ty.is_unknown());
        let arguments = self.toolkit_arguments(function, written)?;
        let value = match function.implementation() {
            Implementation::Expression(text) => self.expand(text, arguments)?,
            Implementation::Aggregate(name) => {
                let unordered = Clauses { order: Vec::new(), ..clauses.clone() };
                self.library_aggregate(name, arguments, &unordered)?
            }
            Implementation::Scalar(signature) => {
                let first = vec![Typed::literal(signature), Typed::literal(self.zone.arrow())];
                self.implementation(toolkit::SCALAR, [first, arguments].concat())?
            }
        };
        let Type::Set(item) = function.returns else { return Ok(value) };
        let row = self.rows_of(value, function.name)?;
        let (Type::Record([.., (_, Type::Any)]), Some(ty)) = (item, last_type) else {
            return Ok(row);
        };
        let mut fields = self.named_fields(&row)?;
        if let Some((_, data)) = fields.last_mut() {
            *data = self.cast_as(data.clone(), ty)?;
        }
        self.record(fields)
    }
}
