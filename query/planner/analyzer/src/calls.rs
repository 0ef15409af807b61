//! Calls as they are written: their arguments and clauses, and the forms that SQL spells with keywords.

mod aggregates;
pub(crate) mod analytics;
mod buckets;
mod by_row;
mod definitions;
mod derived;
mod documents;
mod extensions;
mod finished;
mod floats;
mod frames;
pub(crate) mod geography;
mod implementations;
mod influx3;
mod keys;
mod named_arguments;
mod numerics;
mod overloads;
mod postgresql;
pub(crate) mod routines;
pub(crate) mod sets;
mod signals;
mod text_search;
mod timelines;
mod times;
mod timescale;
pub(crate) mod toolkit;
mod variadic;
mod wide_times;
mod windows;

use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::NullTreatment;
use datafusion::sql::sqlparser::ast;
use expressions::functions::record_input::REWRITE_VALUE;
use model::sqlstate::UNDEFINED_FUNCTION;
use sql::ast::parts;
use sql::parser::{PG_CATALOG, fold};
use values::error::{Error, Result};

use crate::analyzer::{Analyzer, Nested};
use crate::errors::refuse;
use crate::expr::bare;
use crate::expr::domains::domain_of_call;
use crate::expr::extension_types::check_equality;
use crate::expr::rows::has_records;
use crate::query::order::SortKey;
use crate::templates::OWN;
use crate::typed::Typed;

pub(crate) use influx3::FILLED_BIN as FILLED_WALL_CLOCK_BIN;
pub(crate) use windows::named_windows;

/// Functions that the optimizer writes as a CASE which names their arguments twice.
const COALESCES: [&str; 4] = ["coalesce", "nvl", "nvl2", "ifnull"];

/// The arguments of a call: first those without a name.
#[derive(Clone)]
pub(crate) struct Arguments {
    pub(crate) values: Vec<Typed>,
    pub(crate) named: Vec<(String, Typed)>,
}

/// What a call has beside its arguments.
#[derive(Clone, Default)]
pub(crate) struct Clauses {
    pub(crate) is_distinct: bool,
    /// Whether it was written `f(*)`.
    pub(crate) has_star: bool,
    pub(crate) order: Vec<SortKey>,
    /// That of WITHIN GROUP, whose values are the last arguments.
    pub(crate) within_group: Vec<SortKey>,
    pub(crate) filter: Option<Expr>,
    pub(crate) nulls: Option<NullTreatment>,
    pub(crate) window: Option<windows::Window>,
}

impl Clauses {
    pub(crate) fn has_any(&self) -> bool {
        self.window.is_some()
            || self.filter.is_some()
            || self.is_distinct
            || self.has_star
            || self.nulls.is_some()
            || !(self.order.is_empty() && self.within_group.is_empty())
    }
}

/// Returns the name of a function without the schema of PostgreSQL's own, or of an extension's.
pub(crate) fn function_name(name: &ast::ObjectName) -> Result<String> {
    Ok(match parts(name)?.as_slice() {
        [schema, name] if schema == PG_CATALOG || schema == "information_schema" => name.clone(),
        [schema, name]
            if schema == "public"
                && (extensions::has_function(name) || analytics::is_in_public(name)) =>
        {
            name.clone()
        }
        [schema, name]
            if schema == ::geography::SCHEMA
                && (analytics::has_function(name) || routines::yields_to_users(name)) =>
        {
            name.clone()
        }
        path => path.join("."),
    })
}

/// An argument: an expression, or else a wildcard.
type Written<'t> = std::result::Result<&'t ast::Expr, &'t ast::FunctionArgExpr>;

/// Returns the name of an argument, if it has one, and its value.
fn name_and_value(argument: &ast::FunctionArg) -> Result<(Option<String>, Written<'_>)> {
    let (name, value) = match argument {
        ast::FunctionArg::Unnamed(value) => (None, value),
        ast::FunctionArg::Named { name, arg, operator: _ }
        | ast::FunctionArg::ExprNamed { name: ast::Expr::Identifier(name), arg, operator: _ } => {
            (Some(fold(name)), arg)
        }
        ast::FunctionArg::ExprNamed { .. } => {
            return Err(Error::syntax("the name of an argument is expected"));
        }
    };
    Ok((name, if let ast::FunctionArgExpr::Expr(tree) = value { Ok(tree) } else { Err(value) }))
}

/// Returns the arguments of `coalesce(coalesce(a, b), c)` as those of one call.
fn flattened<'t>(arguments: &'t [ast::FunctionArg]) -> Vec<&'t ast::FunctionArg> {
    let (mut flat, mut left): (Vec<_>, Vec<&'t ast::FunctionArg>) =
        (Vec::new(), arguments.iter().rev().collect());
    while let Some(argument) = left.pop() {
        match sql::ast::plain(argument) {
            Some(ast::Expr::Function(inner))
                if sql::ast::call(inner)
                    .is_some_and(|(name, all)| name == "coalesce" && !all.is_empty()) =>
            {
                if let ast::FunctionArguments::List(list) = &inner.args {
                    left.extend(list.args.iter().rev());
                }
            }
            _ => flat.push(argument),
        }
    }
    flat
}

impl Analyzer<'_> {
    pub(crate) fn written_call(&mut self, call: &ast::Function) -> Result<Typed> {
        let ast::Function {
            name,
            uses_odbc_syntax: _,
            parameters,
            args,
            filter,
            null_treatment,
            over,
            within_group,
        } = call;
        refuse(&[(*parameters != ast::FunctionArguments::None, "a second list of arguments")])?;
        let called = &*function_name(name)?;
        let unchecked = floats::unchecked_name(called);
        if let Some(value) = self.call_of_syntax(called, call)? {
            return Ok(value);
        }
        if unchecked.is_none()
            && let Some(value) = self.routine_call(called, call)?
        {
            return Ok(value);
        }
        let mut clauses = Clauses { nulls: null_treatment.map(Into::into), ..Clauses::default() };
        let (list, order) = match args {
            ast::FunctionArguments::None => return self.keyword(name, called),
            ast::FunctionArguments::Subquery(query) if called == "array" => {
                return self.array_subquery(query);
            }
            ast::FunctionArguments::Subquery(_) => {
                return Err(Error::syntax("a subquery as an argument needs its own parentheses"));
            }
            ast::FunctionArguments::List(list) => Self::list_clauses(list, &mut clauses)?,
        };
        let is_plain = order.is_empty()
            && within_group.is_empty()
            && filter.is_none()
            && over.is_none()
            && !clauses.is_distinct
            && clauses.nulls.is_none();
        if is_plain && let Some(value) = self.variadic_call(called, list)? {
            return Ok(value);
        }
        clauses.within_group = self.sort_keys(within_group)?;
        let given = match called {
            // A survey looks at each call by itself.
            "coalesce" if self.survey.is_none() => self.nested(Nested::Coalesces, |own| {
                own.written_arguments(called, flattened(list), &mut clauses)
            })?,
            other if COALESCES.contains(&other) => self.nested(Nested::Coalesces, |own| {
                own.written_arguments(called, list, &mut clauses)
            })?,
            _ => self.written_arguments(called, list, &mut clauses)?,
        };
        clauses.order = self.sort_keys(order)?;
        clauses.filter =
            filter.as_deref().map(|filter| self.condition(filter, "FILTER")).transpose()?;
        clauses.window = over.as_ref().map(|over| self.window(over)).transpose()?;
        let domain = domain_of_call(called, &given.values);
        let mut value = match unchecked {
            Some(own) => self.unchecked_aggregate(own, given, &clauses)?,
            None => self.resolved_call(called, given, &clauses)?,
        };
        value.ty.domain = domain;
        Ok(value)
    }

    /// Analyzes the calls that need their arguments as they are written; `None` for any other.
    fn call_of_syntax(&mut self, called: &str, call: &ast::Function) -> Result<Option<Typed>> {
        if !["date", REWRITE_VALUE].contains(&called) {
            return Ok(None);
        }
        let Some((_, arguments)) = sql::ast::call(call) else { return Ok(None) };
        match (called, &arguments[..]) {
            ("date", &[literal]) if sql::ast::literal_text(bare(literal)).is_some() => {
                self.expr(&sql::ast::cast_to(literal.clone(), ast::DataType::Date)).map(Some)
            }
            (REWRITE_VALUE, [column, change]) => self.rewritten_value(column, change).map(Some),
            _ => Ok(None),
        }
    }

    /// Finds the function of a call whose arguments and clauses are analyzed.
    fn resolved_call(
        &mut self,
        called: &str,
        given: Arguments,
        clauses: &Clauses,
    ) -> Result<Typed> {
        check_equality(given.values.iter().filter(|_| clauses.is_distinct).map(|one| &one.ty))?;
        if let Some(value) = self.analytic_call(called, &given, clauses)? {
            return Ok(value);
        }
        let mut arguments = self.positional(called, given, clauses)?;
        if !clauses.has_any()
            && let Some(value) = self.bin_in_zone(called, &mut arguments)?
        {
            return Ok(value);
        }
        arguments.extend(clauses.within_group.iter().map(|key| key.value.clone()));
        match called.strip_prefix(OWN).and_then(|rest| rest.strip_prefix('.')) {
            Some(own) if self.is_in_template() => self.implementation(own, arguments),
            _ => self.overloaded(called, arguments, clauses),
        }
    }

    /// Notes the clauses within the parentheses of a call. Returns its arguments and its ORDER BY.
    #[deny(clippy::wildcard_enum_match_arm)]
    fn list_clauses<'t>(
        list: &'t ast::FunctionArgumentList,
        found: &mut Clauses,
    ) -> Result<(&'t [ast::FunctionArg], &'t [ast::OrderByExpr])> {
        let ast::FunctionArgumentList { duplicate_treatment, args, clauses } = list;
        found.is_distinct = *duplicate_treatment == Some(ast::DuplicateTreatment::Distinct);
        let mut order: &[ast::OrderByExpr] = &[];
        for clause in clauses {
            match clause {
                ast::FunctionArgumentClause::OrderBy(keys) => order = keys,
                ast::FunctionArgumentClause::IgnoreOrRespectNulls(nulls) => {
                    found.nulls = Some((*nulls).into())
                }
                ast::FunctionArgumentClause::Limit(_)
                | ast::FunctionArgumentClause::OnOverflow(_)
                | ast::FunctionArgumentClause::Having(_)
                | ast::FunctionArgumentClause::Separator(_)
                | ast::FunctionArgumentClause::JsonNullClause(_)
                | ast::FunctionArgumentClause::JsonReturningClause(_) => {
                    let word = clause.to_string().split(' ').next().unwrap_or_default().to_owned();
                    return Err(Error::unsupported(format!(
                        "{word} among the arguments of a function"
                    )));
                }
            }
        }
        Ok((args, order))
    }

    /// Analyzes the arguments of a call, and puts those with names into their places.
    pub(crate) fn arguments<'t>(
        &mut self,
        called: &str,
        list: impl IntoIterator<Item = &'t ast::FunctionArg>,
        clauses: &mut Clauses,
    ) -> Result<Vec<Typed>> {
        let given = self.written_arguments(called, list, clauses)?;
        self.positional(called, given, clauses)
    }

    /// Analyzes the arguments of a call.
    pub(crate) fn written_arguments<'t>(
        &mut self,
        called: &str,
        list: impl IntoIterator<Item = &'t ast::FunctionArg>,
        clauses: &mut Clauses,
    ) -> Result<Arguments> {
        let (mut values, mut named) = (Vec::new(), Vec::new());
        for argument in list {
            match name_and_value(argument)? {
                (Some(name), Ok(tree)) => {
                    let bounds = self.written_bounds(called, tree)?;
                    named.push((name, bounds.map_or_else(|| self.expr(tree), Ok)?));
                }
                (None, _) if !named.is_empty() => {
                    return Err(Error::syntax("positional argument cannot follow named argument"));
                }
                (None, Ok(ast::Expr::Identifier(form)))
                    if called == "normalize" && values.len() == 1 =>
                {
                    values.push(Typed::quoted(&form.value))
                }
                (None, Ok(tree)) => values.push(self.argument(called, tree)?),
                (None, Err(ast::FunctionArgExpr::Wildcard)) => clauses.has_star = true,
                (None, Err(ast::FunctionArgExpr::QualifiedWildcard(name))) if called == "row" => {
                    values.extend(self.columns_of(name)?.into_iter().map(|(_, value)| value));
                }
                (None, Err(ast::FunctionArgExpr::QualifiedWildcard(name))) => {
                    values.push(self.whole_row_named(name)?);
                }
                (_, Err(other)) => {
                    return Err(Error::unsupported(format!("{other} as an argument")));
                }
            }
        }
        Ok(Arguments { values, named })
    }

    pub(crate) fn positional(
        &mut self,
        called: &str,
        given: Arguments,
        clauses: &Clauses,
    ) -> Result<Vec<Typed>> {
        let Arguments { values, named } = given;
        if named.is_empty() {
            return Ok(values);
        }
        let first = self.argument_names(called).into_iter().next();
        match clauses.within_group.as_slice() {
            // The implementation has the value of WITHIN GROUP as its first argument.
            [key]
                if values.is_empty()
                    && named.iter().all(|(name, _)| Some(name) != first.as_ref()) =>
            {
                Ok(self.in_their_places(called, vec![key.value.clone()], named)?.split_off(1))
            }
            _ => self.in_their_places(called, values, named),
        }
    }

    fn argument(&mut self, called: &str, tree: &ast::Expr) -> Result<Typed> {
        if let Some(bounds) = self.written_bounds(called, tree)? {
            return Ok(bounds);
        }
        let value = self.expr(tree)?;
        match bare(tree) {
            ast::Expr::Identifier(name)
                if has_records(&value.ty) && !matches!(value.expr, Expr::Column(_)) =>
            {
                let name = std::slice::from_ref(name);
                if self.entry(name)?.is_some() { self.whole_row(name) } else { Ok(value) }
            }
            _ => Ok(value),
        }
    }

    /// Analyzes `current_user` and the like. A column may have such a name where no function has it.
    fn keyword(&mut self, name: &ast::ObjectName, called: &str) -> Result<Typed> {
        match self.function(called, Vec::new()) {
            Err(error) if error.sqlstate == UNDEFINED_FUNCTION => {
                self.column(&crate::expr::rows::idents(name)?)
            }
            other => other,
        }
    }

    /// Analyzes a call that SQL spells with keywords or as an operator.
    pub(crate) fn spelled<'t>(
        &mut self,
        name: &str,
        trees: impl IntoIterator<Item = &'t ast::Expr>,
    ) -> Result<Typed> {
        let arguments = self.exprs(trees)?;
        self.function(name, arguments)
    }

    pub(crate) fn extract(
        &mut self,
        field: &ast::DateTimeField,
        tree: &ast::Expr,
    ) -> Result<Typed> {
        let field = match field {
            ast::DateTimeField::Custom(name) => name.value.clone(),
            other => other.to_string(),
        };
        let value = self.expr(tree)?;
        self.function("extract", vec![Typed::quoted(&field), value])
    }

    pub(crate) fn rounded(
        &mut self,
        name: &str,
        tree: &ast::Expr,
        field: &ast::CeilFloorKind,
    ) -> Result<Typed> {
        refuse(&[(
            *field != ast::CeilFloorKind::DateTimeField(ast::DateTimeField::NoDateTime),
            "CEIL or FLOOR with a unit or a scale",
        )])?;
        self.spelled(name, [tree])
    }

    pub(crate) fn substring(
        &mut self,
        tree: &ast::Expr,
        from: Option<&ast::Expr>,
        length: Option<&ast::Expr>,
        is_short: bool,
    ) -> Result<Typed> {
        let mut arguments = self.exprs(std::iter::once(tree).chain(from))?;
        if let Some(length) = length {
            arguments.extend(from.is_none().then(|| self.number("1")).transpose()?);
            arguments.push(self.expr(length)?);
        }
        // Unlike in PostgreSQL, `substr` takes a pattern too.
        let has_pattern = matches!(arguments.as_slice(), [_, second] if !matches!(second.ty.base, typing::ENUM | values::pg_type::UUID) && second.text().is_some_and(|text| text.trim().parse::<i32>().is_err()));
        self.function(if is_short && !has_pattern { "substr" } else { "substring" }, arguments)
    }

    pub(crate) fn trim(
        &mut self,
        tree: &ast::Expr,
        side: Option<&ast::TrimWhereField>,
        what: Option<&ast::Expr>,
        further: Option<&[ast::Expr]>,
    ) -> Result<Typed> {
        let name = match side {
            Some(ast::TrimWhereField::Leading) => "ltrim",
            Some(ast::TrimWhereField::Trailing) => "rtrim",
            Some(ast::TrimWhereField::Both) | None => "btrim",
        };
        self.spelled(name, std::iter::once(tree).chain(what).chain(further.unwrap_or_default()))
    }
}
