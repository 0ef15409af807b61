//! Calls a function of the registry, with its arguments in the forms that its own signature asks for.

use std::sync::Arc;

use datafusion::arrow::datatypes::FieldRef;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::type_coercion::functions::{UDFCoercionExt, fields_with_udf};
use datafusion::logical_expr::{Cast, Expr, ReturnFieldArgs, ScalarUDF};
use expressions::rules::opaque_casts::hidden;
use model::sqlstate::{STATEMENT_TOO_COMPLEX, UNDEFINED_FUNCTION};
use typing::SqlType;
use values::error::{Error, Result};
use values::numeric::arrays::{can_cast, has_free};
use values::types::ARROW_NAME_BYTES_MAX;

use crate::analyzer::Analyzer;
use crate::expr::plain_cast;
use crate::typed::Typed;

/// The optimizer makes `x >= 3 AND x < 4` of `floor(x) = 3`, and so would compute a volatile `x` twice.
const WITH_BOUNDS: [&str; 2] = ["date_part", "floor"];

/// Returns the error of arguments that a function does not take. `overloads` words it for the call as it was written.
pub(super) fn unfit(name: &str) -> Error {
    Error::new(UNDEFINED_FUNCTION, format!("function {name} does not take these arguments"))
}

/// Keeps an error of our own, and takes any other for arguments that do not fit.
pub(super) fn refusal(name: &str, error: DataFusionError) -> Error {
    let message = error.to_string();
    match error.find_root() {
        DataFusionError::External(_) => error.into(),
        // DataFusion passes the refusal of a signature on as a text.
        _ => match message.split_once("External error: ").map(|(_, own)| own.trim_end_matches('.'))
        {
            Some(own) if !own.starts_with("function ") => unfit(name).hint(own),
            _ => unfit(name),
        },
    }
}

/// Returns the arguments in the forms that a function takes, and their fields.
pub(super) fn fit(
    function: &impl UDFCoercionExt,
    arguments: Vec<Typed>,
) -> Result<(Vec<Expr>, Vec<FieldRef>)> {
    if !arguments.iter().any(|argument| has_free(&argument.ty.form)) {
        return fit_as_given(function, arguments);
    }
    let as_doubles = arguments.iter().cloned().map(Analyzer::unfreed).collect();
    fit_as_given(function, arguments.clone()).or_else(|_| {
        // The doubles only find the forms: a function of texts gets every digit.
        let (_, wanted) = fit_as_given(function, as_doubles)?;
        let exprs = arguments
            .into_iter()
            .zip(&wanted)
            .map(|(argument, field)| plain_cast(argument, field.data_type()))
            .collect();
        Ok((exprs, wanted))
    })
}

fn fit_as_given(
    function: &impl UDFCoercionExt,
    arguments: Vec<Typed>,
) -> Result<(Vec<Expr>, Vec<FieldRef>)> {
    let field = |argument: &Typed| argument.ty.told_field("");
    let fields: Vec<FieldRef> = arguments.iter().map(field).map(Arc::new).collect();
    let wanted = fields_with_udf(&fields, function).map_err(|error| {
        // Asked directly, a function of our own says how it is called.
        let forms: Vec<_> = fields.iter().map(|field| field.data_type().clone()).collect();
        refusal(function.name(), function.coerce_types(&forms).err().unwrap_or(error))
    })?;
    let pairs = arguments.iter().zip(&wanted);
    let can_cast =
        |(argument, field): (&Typed, &FieldRef)| can_cast(&argument.ty.form, field.data_type());
    if wanted.len() != arguments.len() || !pairs.into_iter().all(can_cast) {
        return Err(unfit(function.name()));
    }
    let exprs = arguments
        .into_iter()
        .zip(&wanted)
        .map(|(argument, field)| plain_cast(argument, field.data_type()))
        .collect();
    Ok((exprs, wanted))
}

impl Analyzer<'_> {
    /// Calls a scalar function by its name in the registry.
    pub(crate) fn implementation(&self, name: &str, arguments: Vec<Typed>) -> Result<Typed> {
        let function = self.state.scalar_functions().get(name).ok_or_else(|| unfit(name))?;
        let checked = expressions::functions::checked_domain(function);
        self.scalar(checked.as_ref().unwrap_or(function), arguments)
    }

    pub(crate) fn scalar(&self, function: &Arc<ScalarUDF>, arguments: Vec<Typed>) -> Result<Typed> {
        let (exprs, fields) = fit(function.as_ref(), arguments)?;
        let literals: Vec<_> = exprs.iter().map(Expr::as_literal).collect();
        if let ("arrow_cast" | "arrow_try_cast", [_, Some(name)]) = (function.name(), &literals[..])
            && name.try_as_str().flatten().is_some_and(|name| name.len() > ARROW_NAME_BYTES_MAX)
        {
            let message = format!("the name of a type has at most {ARROW_NAME_BYTES_MAX} bytes");
            return Err(Error::new(STATEMENT_TOO_COMPLEX, message));
        }
        let result = function.return_field_from_args(ReturnFieldArgs {
            arg_fields: &fields,
            scalar_arguments: &literals,
        });
        let ty =
            SqlType::of_field(result.map_err(|error| refusal(function.name(), error))?.as_ref());
        let mut call = Expr::ScalarFunction(ScalarFunction::new_udf(Arc::clone(function), exprs));
        if WITH_BOUNDS.contains(&function.name()) && call.is_volatile() {
            call = hidden(Cast::new(Box::new(call), ty.form.clone()));
        }
        Ok(Typed::new(call, ty))
    }

    /// Returns the names that the signature of a function gives its arguments.
    pub(super) fn argument_names(&self, name: &str) -> Vec<String> {
        let scalar = self.state.scalar_functions().get(name).map(|function| function.signature());
        let aggregate =
            || self.state.aggregate_functions().get(name).map(|function| function.signature());
        let window =
            || self.state.window_functions().get(name).map(|function| function.signature());
        scalar
            .or_else(aggregate)
            .or_else(window)
            .and_then(|signature| signature.parameter_names.clone())
            .unwrap_or_default()
    }

    /// Gives a result that is made of the values of an argument their type, which its form alone does not tell.
    pub(crate) fn inherit(mut result: Typed, argument: &SqlType) -> Typed {
        let (own, like) = (result.ty.element(), argument.element());
        if own.form == like.form
            && !like.is_unknown()
            && (like.form.is_string() || like.is_object() || like.form.is_nested())
        {
            (result.ty.base, result.ty.labels) = (like.base, like.labels);
            result.ty.detail = like.detail;
        }
        if own.base == typing::RECORD {
            result.ty.fields = like.fields;
        }
        result
    }
}
