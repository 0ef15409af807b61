//! Chooses the types of a call's arguments and of its result.
//!
//! PostgreSQL's signatures are asked first, and the arguments and the result get the types that they declare. In a
//! template only quoted literals do, and the implementation's own signature decides the rest. A call that fails one
//! way is tried the other way.

use datafusion::arrow::datatypes::DataType;
use model::sqlstate::{AMBIGUOUS_FUNCTION, UNDEFINED_FUNCTION};
use typing::{ANY, Resolved, SqlType, Unresolved, has_function, resolve_function};
use values::error::{Error, Result, nearest};
use values::named::reads_otherwise;
use values::pg_type as pg;

use super::Clauses;
use crate::analyzer::Analyzer;
use crate::typed::Typed;

/// Which arguments get the types of PostgreSQL's signature.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Attempt {
    All,
    Literals,
    None,
}

impl Analyzer<'_> {
    /// Analyzes a call without clauses.
    pub(crate) fn function(&mut self, name: &str, arguments: Vec<Typed>) -> Result<Typed> {
        self.overloaded(name, arguments, &Clauses::default())
    }

    pub(super) fn overloaded(
        &mut self,
        name: &str,
        mut arguments: Vec<Typed>,
        clauses: &Clauses,
    ) -> Result<Typed> {
        match (name, arguments.as_slice()) {
            ("pg_lsn", [text]) if text.is_quoted() => return self.expand("$1::pg_lsn", arguments),
            ("pg_lsn", [number]) if number.ty.is_number() => {
                return self.expand("__lsn_of(round($1::cnosdb_numeric)::text)::pg_lsn", arguments);
            }
            ("xmlconcat" | "xmlforest", _) => {
                let error = Error::unsupported(name.to_uppercase());
                return Err(error.hint("keep XML as text, or use jsonb"));
            }
            _ => {}
        }
        self.need_options(name, &arguments);
        if let Some(value) = self.derived_extension_call(name, &arguments, clauses)? {
            return Ok(value);
        }
        self.name_own_zone(name, &mut arguments);
        self.with_geojson(name, &mut arguments)?;
        if let Some(value) = self.vector_call(name, &arguments)? {
            return Ok(value);
        }
        if let ("lag" | "lead", [value, offset, otherwise]) = (name, arguments.as_slice())
            && clauses.window.is_some()
            && !super::by_row::varies(offset)
            && (otherwise.expr.any_column_refs() || self.would_be_rounded(otherwise, value))
        {
            return self.shifted_or(name, [value, offset, otherwise].map(Typed::clone), clauses);
        }
        self.by_signature(name, arguments, clauses)
    }

    fn by_signature(
        &mut self,
        name: &str,
        arguments: Vec<Typed>,
        clauses: &Clauses,
    ) -> Result<Typed> {
        let types: Vec<SqlType> = arguments.iter().map(|argument| argument.ty.clone()).collect();
        let resolved = resolve_function(name, &types.iter().map(SqlType::oid).collect::<Vec<_>>());
        if let Ok(resolved) = &resolved
            && !clauses.has_any()
            && let Some(value) = self.text_search_call(name, &arguments, resolved)?
        {
            return Ok(value);
        }
        let attempts: &[Attempt] = match &resolved {
            Err(Unresolved::Ambiguous)
                if !self.is_in_template() && !arguments.iter().any(Typed::is_parameter) =>
            {
                &[]
            }
            Err(_) => &[Attempt::None],
            Ok(_) if self.is_in_template() => &[Attempt::Literals, Attempt::None, Attempt::All],
            Ok(_) => &[Attempt::All, Attempt::None],
        };
        let (mut invalid, mut hint) = (None, None);
        for attempt in attempts {
            let fitted = match &resolved {
                Ok(resolved) => self
                    .fitted(arguments.clone(), resolved, *attempt)
                    .and_then(|all| self.with_blanks(name, all)),
                Err(_) => Ok(arguments.clone()),
            };
            match fitted.map(|fitted| self.defined(name, fitted, clauses)) {
                Err(error) => invalid = invalid.or(Some(error)),
                Ok(Ok(value)) => return self.result(name, value, resolved.as_ref().ok(), &types),
                Ok(Err(error)) if error.sqlstate == UNDEFINED_FUNCTION => {
                    hint = hint.or(error.hint)
                }
                Ok(Err(error)) => return Err(invalid.unwrap_or(error)),
            }
        }
        // `int4mul(a, b)` is an operator.
        if let (Ok(resolved), Some(symbol), false) =
            (&resolved, typing::operator_of(name), clauses.has_any())
            && let [left, right] =
                self.fitted(arguments.clone(), resolved, Attempt::All)?.as_slice()
        {
            return self.operator(left.clone(), symbol, right.clone());
        }
        // `int4(x)` is a cast.
        if let ([value], Some(ty)) =
            (arguments.as_slice(), typing::type_named(name).and_then(|oid| self.supported(oid)))
        {
            return self.cast_as(value.clone(), ty);
        }
        Err(invalid.unwrap_or_else(|| self.no_function(name, &types, resolved.err(), hint)))
    }

    /// Returns whether a default may lose digits in the type of the value that it stands for.
    fn would_be_rounded(&self, otherwise: &Typed, value: &Typed) -> bool {
        let is_number =
            otherwise.ty.is_number() || (otherwise.is_quoted() && value.ty.base == pg::NUMERIC);
        (is_number || self.may_be_far(otherwise)) && otherwise.ty.form != value.ty.form
    }

    fn fitted(
        &mut self,
        arguments: Vec<Typed>,
        resolved: &Resolved,
        attempt: Attempt,
    ) -> Result<Vec<Typed>> {
        let types: Vec<SqlType> = arguments.iter().map(|argument| argument.ty.clone()).collect();
        let beside: Vec<&SqlType> = types.iter().collect();
        let fit = |(value, &declared): (Typed, &i32)| {
            if declared == ANY && reads_otherwise(value.ty.oid()) && resolved.returns == pg::TEXT {
                return self.text_of(value);
            }
            if attempt == Attempt::All && matches!(declared, pg::INT4 | pg::OID | pg::VARCHAR) {
                self.describe_as(&value, declared);
            }
            // Functions look the name of an object up themselves, and read a path as a text.
            let names_object = self.supported(declared).is_some_and(|ty| ty.is_object())
                && value.ty.form == DataType::Utf8;
            match attempt {
                Attempt::Literals if value.is_quoted() && !names_object => {
                    self.as_declared(value, declared, &beside)
                }
                Attempt::All if !names_object => self.as_declared(value, declared, &beside),
                _ => Ok(value),
            }
        };
        arguments.into_iter().zip(&resolved.arguments).map(fit).collect()
    }

    /// Gives a result the type that PostgreSQL declares: in a template, only if it has that form already.
    fn result(
        &mut self,
        name: &str,
        mut value: Typed,
        resolved: Option<&Resolved>,
        arguments: &[SqlType],
    ) -> Result<Typed> {
        if value.ty.oid() == pg::TEXT && expressions::functions::json::gives_json(name) {
            value.ty.base = if name.contains("jsonb") { pg::JSONB } else { pg::JSON };
        }
        let declared = resolved.and_then(|resolved| {
            self.declared_type(resolved.returns, &value, &arguments.iter().collect::<Vec<_>>())
        });
        if let Some(declared) = declared.filter(|declared| {
            declared.oid() != value.ty.oid() && declared.is_array() == value.ty.is_array()
        }) {
            if declared.element().form == value.ty.element().form {
                (value.ty.base, value.ty.labels) = (declared.base, declared.labels);
            } else if !self.is_in_template() && !declared.is_object() {
                value = self.convert(value.clone(), &declared).unwrap_or(value);
            }
        }
        Ok(value)
    }

    fn no_function(
        &self,
        name: &str,
        types: &[SqlType],
        unresolved: Option<Unresolved>,
        hint: Option<String>,
    ) -> Error {
        let call = format!(
            "function {name}({})",
            types.iter().map(SqlType::name).collect::<Vec<_>>().join(", ")
        );
        let (scalars, aggregates) =
            (self.state.scalar_functions(), self.state.aggregate_functions());
        let is_known =
            scalars.contains_key(name) || aggregates.contains_key(name) || has_function(name);
        let known = scalars
            .keys()
            .chain(aggregates.keys())
            .map(String::as_str)
            .filter(|name| !name.starts_with("__"));
        let slip = || {
            nearest(name, known)
                .filter(|_| !is_known)
                .map(|near| format!("perhaps you meant {near}"))
        };
        let hint = match (name, types) {
            ("first" | "last", [_]) => {
                Some(format!("name the time too: write {name}(value, time)"))
            }
            _ => hint,
        };
        let usual = "No function matches the given name and argument types. You might need to add explicit type casts.";
        match unresolved {
            None => Error::unsupported(call),
            Some(Unresolved::Ambiguous) => {
                Error::new(AMBIGUOUS_FUNCTION, format!("{call} is not unique"))
                    .hint("cast its arguments")
            }
            Some(Unresolved::Missing) => {
                let hint = hint.or_else(slip).unwrap_or_else(|| usual.to_owned());
                Error::new(UNDEFINED_FUNCTION, format!("{call} does not exist")).hint(hint)
            }
        }
    }
}
