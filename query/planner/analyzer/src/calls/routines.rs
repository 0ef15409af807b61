//! Calls of users' functions, and the variables in their statements.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::{Expr, lit};
use datafusion::sql::sqlparser::ast;
use model::routine::{Language, RECORD, Routine, TRIGGER, Volatility};
use model::sqlstate::{
    AMBIGUOUS_COLUMN, AMBIGUOUS_FUNCTION, UNDEFINED_FUNCTION, WRONG_OBJECT_TYPE,
};
use sql::ast::parts;
use sql::statement::routines::{
    CALLED, NAMED_ROW, NARROWER_ELEMENTS, POLYMORPHIC, UNLESS_COLUMN, VARIABLE, check_default,
    read_type,
};
use sql::timescale_functions::{Declared, PROVIDED};
use sql::written::read_expression;
use typing::common_type;
use values::error::{Error, Result};
use values::pg_type as pg;

use super::name_and_value;
use super::timescale::Place;
use crate::analyzer::{Analyzer, Context, Nested};
use crate::catalog::{Callable, Resolved};
use crate::errors::refuse;
use crate::expr::domains::same_domain;
use crate::expr::records::only_if;
use crate::query::{Rows, project};
use crate::scope::{Clause, Level};
use crate::typed::Typed;

/// The functions that PostgreSQL has as syntax, and those that the server writes or looks for by name.
const RESERVED: &str = "coalesce current_date current_time current_timestamp greatest grouping least \
    nullif row trim arrow_cast get_field make_array named_struct struct time_bucket time_bucket_gapfill";

/// An argument, with its name if one is written.
type Given = (Option<String>, Typed);

/// A function that takes the arguments of a call.
struct Fit {
    /// The least is chosen: by distance, then one that is neither variadic nor polymorphic, then by domains.
    rank: (usize, bool, usize),
    callable: Callable,
    /// The function without polymorphic types.
    typed: Routine,
    given: Vec<Given>,
}

/// Returns whether a user's function comes before the built-in one of its name.
pub fn yields_to_users(name: &str) -> bool {
    !(typing::has_function(name)
        || name.starts_with("__")
        || RESERVED.split(' ').any(|reserved| reserved == name))
}

impl Analyzer<'_> {
    /// Analyzes a variable, or a call of a user's function; `None` for any other call.
    pub(super) fn routine_call(
        &mut self,
        called: &str,
        call: &ast::Function,
    ) -> Result<Option<Typed>> {
        if [VARIABLE, UNLESS_COLUMN].contains(&called)
            && let Some((_, arguments)) = sql::ast::call(call)
            && let [name, value] = arguments.as_slice()
        {
            return match self.expr(name) {
                Err(error) if error.names_unknown() => self.expr(value),
                Ok(_) if called == VARIABLE => Err(Error::new(
                    AMBIGUOUS_COLUMN,
                    format!("column reference \"{name}\" is ambiguous"),
                )
                .detail("It could refer to either a PL/pgSQL variable or a table column.")),
                column => column,
            }
            .map(Some);
        }
        if called == NAMED_ROW
            && let Some((_, arguments)) = sql::ast::call(call)
        {
            return self.named_row(&arguments).map(Some);
        }
        let ast::FunctionArguments::List(list) = &call.args else { return Ok(None) };
        let Some((callable, result)) = self.routine(&call.name, &list.args, false)? else {
            return Ok(None);
        };
        let has_clauses = call.over.is_some()
            || call.filter.is_some()
            || !call.within_group.is_empty()
            || !list.clauses.is_empty()
            || list.duplicate_treatment.is_some();
        // A NULL row would arrive as a row of NULLs.
        let routine = &callable.routine;
        let is_provided = callable.database == PROVIDED;
        let returned = read_type(&routine.returns).ok().and_then(|ty| self.user_type_named(&ty));
        let is_composite =
            returned.is_some_and(|own| own.fields().is_some()) && !callable.columns[0].0.is_empty();
        let has_row = routine.returns_set
            || is_composite
            || is_provided
            || (routine.returns == RECORD
                && routine.language == Language::Plpgsql
                && !routine.is_strict);
        refuse(&[
            (has_clauses, "a clause of aggregates for a user's function"),
            (
                callable.columns.len() > 1 && !has_row,
                "a function with several columns outside of FROM",
            ),
        ])?;
        let needs_rows = routine.returns_set || is_composite || callable.columns.len() > 1;
        let all = match needs_rows {
            true if is_provided => Some(result.clone()),
            true => self.routine(&call.name, &list.args, true)?.map(|(_, all)| all),
            false => None,
        };
        let Some(all) = all.map(rows_of_texts) else {
            let text = Typed::of_form(result, DataType::Utf8);
            let (_, type_name) = &callable.columns[0];
            let mut value = self.returned_value(text, type_name)?;
            value.ty.domain = self.domain_named(&read_type(type_name)?).map(Arc::new);
            return Ok(Some(value));
        };
        self.returned_row(&callable, all, is_composite)
    }

    fn named_row(&mut self, arguments: &[&ast::Expr]) -> Result<Typed> {
        let mut fields = Vec::new();
        for [name, value] in arguments.as_chunks::<2>().0 {
            let name = self.expr(name)?.text().unwrap_or_default().to_owned();
            fields.push((name, self.expr(value)?));
        }
        self.record(fields)
    }

    /// Reads the row or the rows of a function outside of FROM. A composite value of NULLs is NULL.
    fn returned_row(
        &mut self,
        callable: &Callable,
        all: Typed,
        is_composite: bool,
    ) -> Result<Option<Typed>> {
        let row = match callable.routine.returns_set {
            true => self.rows_of(all, &callable.routine.name)?,
            false => self.implementation("array_element", vec![all, Typed::literal(1_i64)])?,
        };
        let mut fields = Vec::new();
        for ((name, ty), at) in callable.columns.iter().zip(1_i64..) {
            let place = vec![self.copy(&row)?, Typed::literal(at)];
            let text = self.implementation("array_element", place)?;
            fields.push((name.clone(), self.cast(text, &self.returned_type(ty)?)?));
        }
        let known = fields.iter().map(|(_, value)| value.expr.clone().is_not_null());
        if is_composite
            && !callable.routine.returns_set
            && let Some(has_any) = crate::expr::balanced(known.collect(), Expr::or)
        {
            return Ok(Some(only_if(has_any, self.record(fields)?)));
        }
        if fields.len() > 1 || is_composite {
            return self.record(fields).map(Some);
        }
        Ok(fields.pop().map(|(_, value)| value))
    }

    /// Analyzes a user's function in FROM; `None` for any other. A column without a name gets `own_name`.
    pub(crate) fn routine_rows(
        &mut self,
        name: &ast::ObjectName,
        list: &[ast::FunctionArg],
        own_name: &str,
    ) -> Result<Option<Rows>> {
        let Some((callable, all)) = self.routine(name, list, true)? else { return Ok(None) };
        let columns = callable.columns.into_iter().map(|(name, ty)| {
            Ok((if name.is_empty() { own_name.to_owned() } else { name }, self.returned_type(&ty)?))
        });
        self.typed_rows(all, &columns.collect::<Result<Vec<_>>>()?).map(Some)
    }

    /// Returns the rows of an array of rows of strings, by the name and the type of each column.
    pub(crate) fn typed_rows(
        &mut self,
        texts: Expr,
        columns: &[(String, ast::DataType)],
    ) -> Result<Rows> {
        let row = self.rows_of(rows_of_texts(texts), "unnest")?;
        let rows = self.without_table(vec![("?row?".to_owned(), row)])?;
        let mut list = Vec::new();
        for ((name, ty), at) in columns.iter().zip(1_i64..) {
            let text = self.implementation(
                "array_element",
                vec![rows.values().swap_remove(0), Typed::literal(at)],
            )?;
            list.push((name.as_str(), self.cast(text, ty)?));
        }
        let columns =
            list.iter().map(|(name, value)| self.output((*name).to_owned(), value)).collect();
        let plan = project(rows.plan, list.into_iter().map(|(name, value)| (name, value.expr)))?;
        Ok(Rows { plan, columns }.into_relation())
    }

    /// Chooses among the users' functions of a name that no built-in function hides. If none fits, the
    /// name may be that of a built-in function, or of a management function of TimescaleDB.
    fn routine(
        &mut self,
        name: &ast::ObjectName,
        list: &[ast::FunctionArg],
        is_in_from: bool,
    ) -> Result<Option<(Callable, Expr)>> {
        let mut path = parts(name)?;
        let is_call = path.len() > 1 && path[0] == CALLED;
        path.drain(..usize::from(is_call));
        let is_built_in =
            matches!(path.as_slice(), [name] if !is_call && crate::is_built_in(self.state, name));
        // A view or a table names the schema of each user's function, so its bare names mean no reader's.
        let yields =
            || self.is_in_own_text() && !self.context.is_stored && yields_to_users(&path[0]);
        if self.is_in_template() || (is_built_in && !yields()) {
            return Ok(None);
        }
        let candidates = self.candidates(&path, is_in_from);
        let declared = path.last().and_then(|last| Declared::of_call(last, list));
        let declared = declared.filter(|_| !is_built_in);
        if !candidates.is_empty() || (is_call && declared.is_none()) {
            let is_ours = |name: &String| {
                super::analytics::has_function(name) || super::extensions::has_function(name)
            };
            let has_other =
                declared.is_some() || is_built_in || (path.last().is_some_and(is_ours) && !is_call);
            match self.fitting_call(&path, candidates, list, is_call) {
                Err(error) if has_other && error.sqlstate == UNDEFINED_FUNCTION => {}
                fit => return self.chosen_call(fit?, name, list, is_in_from).map(Some),
            }
        }
        let place = match (is_call, is_in_from) {
            (true, _) => Place::Call,
            (_, true) => Place::From,
            _ => Place::Expression,
        };
        declared.map_or(Ok(None), |declared| self.timescale_call(declared, list, place))
    }

    fn fitting_call(
        &mut self,
        path: &[String],
        candidates: Vec<Callable>,
        list: &[ast::FunctionArg],
        is_call: bool,
    ) -> Result<Fit> {
        self.names_routines = true;
        let mut given = Vec::new();
        for argument in list {
            let (name, tree) = name_and_value(argument)?;
            given.push((
                name,
                self.expr(tree.map_err(|_| Error::unsupported("a row as an argument"))?)?,
            ));
        }
        self.best_fit(path, candidates, &given, is_call)
    }

    fn chosen_call(
        &mut self,
        Fit { mut callable, typed, given, .. }: Fit,
        name: &ast::ObjectName,
        list: &[ast::FunctionArg],
        is_in_from: bool,
    ) -> Result<(Callable, Expr)> {
        refuse(&[(typed.returns == TRIGGER, "a call of a trigger function")])?;
        let mut casts = self.implicit_casts(&callable, &typed, &given)?;
        casts.resize(list.len(), None);
        self.report(&Resolved::Call {
            routine: &callable.routine,
            name,
            arguments: list,
            casts: &casts,
        });
        callable.routine = typed;
        let chosen = self.catalog.admit(callable, is_in_from, self.context.reader.is_some())?;
        // Equal calls share one result.
        let mut arguments = vec![lit(if chosen.routine.volatility == Volatility::Volatile {
            self.unique_name("?call")
        } else {
            String::new()
        })];
        for (at, input) in chosen.routine.inputs().enumerate() {
            let value = match given_for(&given, at, &input.name) {
                Some(value) => value.clone(),
                None => self.nested(Nested::Views, |own| {
                    own.default_argument(input.default.as_deref().unwrap_or("NULL"))
                })?,
            };
            arguments.push(match chosen.row_types.get(&input.type_name) {
                Some(columns) if value.ty.is_unknown() && !value.is_null() => {
                    let record = self.cast(value, &read_type(&input.type_name)?)?;
                    self.as_row_of(record, columns, &[])?.expr
                }
                Some(columns) => {
                    let declared = chosen.row_columns.get(&input.type_name);
                    self.as_row_of(value, columns, declared.map_or(&[], Vec::as_slice))?.expr
                }
                None if self.user_type_named(&read_type(&input.type_name)?).is_some() => {
                    self.assigned(value, &read_type(&input.type_name)?)?.expr
                }
                None => self.cast(value, &read_type(&input.type_name)?)?.expr,
            });
        }
        let call = chosen.function.call(arguments);
        Ok((chosen, call))
    }

    /// Analyzes a default. It becomes a part of the caller's query, so it sees
    /// neither tables nor that query's columns.
    fn default_argument(&mut self, text: &str) -> Result<Typed> {
        let tree = read_expression(text)?;
        self.is_specific |= !sql::normalize::is_still(&tree);
        check_default(&tree)?;
        let reader = self.context.reader;
        let levels = vec![Level::empty(Clause::Where)];
        self.apart(Context { reader, levels, ..Context::default() }, |own| own.expr(&tree))
    }

    /// Gives the fields of a record the types of a table's columns.
    fn as_row_of(
        &mut self,
        record: Typed,
        columns: &[(String, String)],
        declared: &[model::ordinary::OrdinaryColumn],
    ) -> Result<Typed> {
        if record.is_null() {
            return Typed::null_of(self.usual(pg::TEXT));
        }
        let mut fields = Vec::new();
        for ((given, field), (name, ty)) in self.named_fields(&record)?.into_iter().zip(columns) {
            // The callee checks all but NULLs. Those of a table's own row may stay, and so may the
            // unset fields of a variable, which are typed constants here.
            let is_new = given != *name && (field.ty.is_unknown() || field.expr.any_column_refs());
            let column = declared.get(fields.len()).filter(|_| is_new);
            let value = self.assigned(field, &read_type(ty)?)?;
            fields.push((name.clone(), self.within_column(value, column)?));
        }
        Ok(only_if(record.expr.is_not_null(), self.record(fields)?))
    }

    fn best_fit(
        &mut self,
        path: &[String],
        candidates: Vec<Callable>,
        given: &[Given],
        is_call: bool,
    ) -> Result<Fit> {
        let mut fitting = Vec::new();
        for callable in candidates {
            let Some(given) = self.inputs_among(&callable.qualified, given)? else { continue };
            let Some(typed) = with_types(&callable.qualified, &given) else { continue };
            let is_general = typed.is_variadic || typed.arguments != callable.qualified.arguments;
            let Some(distance) = self.distance(&callable, &typed, &given)? else { continue };
            let rank = (distance, is_general, self.domain_distance(&typed, &given)?);
            fitting.push(Fit { rank, callable, typed, given });
        }
        fitting.sort_by_key(|fit| fit.rank);
        let types: Vec<String> = given.iter().map(|(_, value)| value.ty.name()).collect();
        let (kind, call) = (
            if is_call { "procedure" } else { "function" },
            format!("{}({})", path.join("."), types.join(", ")),
        );
        match fitting.as_slice() {
            [] => Err(Error::new(UNDEFINED_FUNCTION, format!("{kind} {call} does not exist"))),
            [best, next, ..] if best.rank == next.rank => {
                Err(Error::new(AMBIGUOUS_FUNCTION, format!("{kind} {call} is not unique")))
            }
            [best, ..] if best.typed.is_procedure != is_call => {
                Err(Error::new(WRONG_OBJECT_TYPE, format!("{call} is a {}", best.typed.kind()))
                    .hint("CALL runs procedures, and SELECT runs functions"))
            }
            _ => Ok(fitting.swap_remove(0)),
        }
    }

    /// Returns the arguments without those for the outputs of a procedure, and with the variadic ones in an array.
    fn inputs_among(&mut self, routine: &Routine, given: &[Given]) -> Result<Option<Vec<Given>>> {
        let is_output = |at: usize, name: Option<&String>| {
            let mut all = routine.arguments.iter().enumerate();
            routine.is_procedure
                && all.any(|(own, one)| {
                    !one.is_input() && name.map_or(own == at, |name| *name == one.name)
                })
        };
        let inputs =
            given.iter().enumerate().filter(|(at, (name, _))| !is_output(*at, name.as_ref()));
        let mut given: Vec<Given> = inputs.map(|(_, one)| one.clone()).collect();
        let Some((at, last)) = routine
            .inputs()
            .enumerate()
            .last()
            .filter(|(at, _)| routine.is_variadic && *at < given.len())
        else {
            return Ok(Some(given));
        };
        let (element, mut items) = (read_type(last.type_name.trim_end_matches("[]"))?, Vec::new());
        for (name, value) in given.split_off(at) {
            if name.is_some() || self.cast_distance(&value, &element)?.is_none() {
                return Ok(None);
            }
            items.push(self.cast(value, &element)?);
        }
        let array = self.implementation("make_array", items)?;
        given.push((None, self.cast(array, &read_type(&last.type_name)?)?));
        Ok(Some(given))
    }

    fn candidates(&self, path: &[String], is_in_from: bool) -> Vec<Callable> {
        let all = self.catalog.routines(path, is_in_from).into_iter();
        let (bound, others): (Vec<_>, _) =
            all.partition(|one| self.context.routines.contains(&one.routine));
        if bound.is_empty() { others } else { bound }
    }

    /// Returns the type to which each argument is cast, unless it has that type.
    fn implicit_casts(
        &mut self,
        callable: &Callable,
        chosen: &Routine,
        given: &[Given],
    ) -> Result<Vec<Option<ast::DataType>>> {
        let mut casts = Vec::new();
        for (at, (name, value)) in given.iter().enumerate() {
            let mut inputs = chosen.inputs().enumerate();
            let input =
                inputs.find(|(own, it)| name.as_ref().map_or(*own == at, |name| *name == it.name));
            let type_name = input.map_or("text", |(_, input)| &input.type_name);
            let to = read_type(type_name)?;
            let is_exact =
                callable.row_types.contains_key(type_name) || self.has_exact_type(value, &to)?;
            casts.push((!is_exact).then_some(to));
        }
        Ok(casts)
    }

    fn has_exact_type(&mut self, value: &Typed, to: &ast::DataType) -> Result<bool> {
        let wanted = self.cast(Typed::null(), to)?.ty;
        Ok(wanted.oid() == value.ty.oid() && same_domain(&wanted, &value.ty))
    }

    /// Ranks functions whose inputs have the same base types. As in PostgreSQL, an exact match of
    /// all arguments comes first. Failing that, arguments count as values of their base types.
    fn domain_distance(&mut self, candidate: &Routine, given: &[Given]) -> Result<usize> {
        let (mut is_exact, mut domains_count) = (true, 0);
        for (at, input) in candidate.inputs().enumerate() {
            let Some(value) = given_for(given, at, &input.name) else { continue };
            // A variable, or a column in a check, may have a domain that is not known here.
            let may_have_domain = (value.is_parameter() && self.catalog.may_be_stored())
                || (self.context.is_stored && matches!(value.expr, Expr::Column(_)));
            if may_have_domain && value.ty.domain.is_none() {
                continue;
            }
            let to = read_type(&input.type_name)?;
            let is_domain = self.domain_named(&to).is_some();
            is_exact &= match is_domain {
                true => self.has_exact_type(value, &to)?,
                false => value.ty.domain.is_none() && !value.ty.is_unknown(),
            };
            domains_count += usize::from(is_domain);
        }
        Ok(if is_exact { 0 } else { 1 + domains_count })
    }

    /// Returns how far the arguments are from a function's inputs; `None` if it does not take them.
    fn distance(
        &mut self,
        callable: &Callable,
        candidate: &Routine,
        given: &[Given],
    ) -> Result<Option<usize>> {
        let (mut distance, mut taken) = (0, 0);
        for (at, input) in candidate.inputs().enumerate() {
            let Some(value) = given_for(given, at, &input.name) else {
                if input.default.is_none() {
                    return Ok(None);
                }
                continue;
            };
            let own = match callable.row_types.get(&input.type_name) {
                Some(columns) => row_distance(value, columns),
                None => self.cast_distance(value, &read_type(&input.type_name)?)?,
            };
            let Some(own) = own else {
                return Ok(None);
            };
            (distance, taken) = (distance + own, taken + 1);
        }
        Ok((taken == given.len()).then_some(distance))
    }

    /// Returns the same for one argument.
    fn cast_distance(&mut self, value: &Typed, to: &ast::DataType) -> Result<Option<usize>> {
        let wanted = self.cast(Typed::null(), to)?.ty;
        let (from, to) = (value.ty.oid(), wanted.oid());
        Ok(Some(if from == to {
            0
        } else if value.ty.is_unknown() {
            usize::from(to != pg::TEXT)
        } else if common_type(&[to, from]) == Ok(to) {
            if [pg::TEXT, pg::FLOAT8, pg::TIMESTAMPTZ].contains(&to) { 2 } else { 3 }
        }
        // Drivers widen numbers, and send strings for JSON.
        else if value.is_parameter()
            && (value.ty.form == wanted.form
                || (from, to) == (pg::INT8, pg::INT4)
                || (from, to) == (pg::FLOAT8, pg::NUMERIC))
        {
            4
        } else {
            return Ok(None);
        }))
    }
}

/// Returns how far a value is from the row of a table. A record has no name, so those of its fields decide.
fn row_distance(value: &Typed, columns: &[(String, String)]) -> Option<usize> {
    if value.is_null() || value.ty.is_unknown() {
        return Some(1);
    }
    let fields = value
        .ty
        .record_fields()
        .filter(|all| all.len() == columns.len() && !value.ty.is_array())?;
    if fields.iter().zip(columns).all(|(field, column)| field.0 == column.0) {
        return Some(0);
    }
    // Those of `ROW(…)`.
    fields.iter().zip(1..).all(|(field, at)| field.0 == format!("f{at}")).then_some(1)
}

fn given_for<'g>(given: &'g [Given], at: usize, name: &str) -> Option<&'g Typed> {
    let by_place = given.get(at).filter(|(name, _)| name.is_none());
    by_place
        .or_else(|| given.iter().find(|(own, _)| own.as_deref() == Some(name)))
        .map(|(_, value)| value)
}

fn rows_of_texts(call: Expr) -> Typed {
    Typed::of_form(call, DataType::new_list(DataType::new_list(DataType::Utf8, true), true))
}

/// Replaces `anynonarray` and `anyenum` by `anyelement`; `None` if an argument does not fit them.
fn with_any_elements(routine: &Routine, given: &[Given]) -> Option<Routine> {
    for (at, input) in routine.inputs().enumerate() {
        let ty = given_for(given, at, &input.name).map(|value| &value.ty);
        let Some(ty) = ty.filter(|ty| !ty.is_unknown()) else { continue };
        match input.type_name.as_str() {
            "anynonarray" if ty.is_array() => return None,
            "anyenum" if !ty.is(typing::ENUM) => return None,
            _ => {}
        }
    }
    let mut general = routine.clone();
    let arguments = general.arguments.iter_mut().map(|one| &mut one.type_name);
    for name in arguments.chain([&mut general.returns]) {
        if NARROWER_ELEMENTS.contains(&name.as_str()) {
            "anyelement".clone_into(name);
        }
    }
    Some(general)
}

/// Replaces the polymorphic types of a function by those of its arguments; `None` if they tell none.
fn with_types(routine: &Routine, given: &[Given]) -> Option<Routine> {
    let mut typed = with_any_elements(routine, given)?;
    for (element, array) in POLYMORPHIC {
        let told = typed.inputs().enumerate().filter_map(|(at, input)| {
            let ty = &given_for(given, at, &input.name).filter(|value| !value.ty.is_unknown())?.ty;
            if input.type_name == array && ty.is_array() {
                Some(ty.element())
            } else {
                (input.type_name == element).then(|| ty.clone())
            }
        });
        let widest = told.reduce(|one, other| {
            if common_type(&[one.oid(), other.oid()]) == Ok(other.oid()) { other } else { one }
        });
        let names =
            typed.arguments.iter_mut().map(|one| &mut one.type_name).chain([&mut typed.returns]);
        for name in names.filter(|name| **name == element || **name == array) {
            // The names `character` and `bit` would mean a length of 1.
            let own = widest.as_ref().map(|ty| match ty.base {
                pg::BPCHAR if !ty.is_array() => "text".to_owned(),
                pg::BIT => ty.name().replacen("bit", "\"bit\"", 1),
                _ => ty.name(),
            })?;
            *name = if *name == array { own + "[]" } else { own };
        }
    }
    Some(typed)
}
