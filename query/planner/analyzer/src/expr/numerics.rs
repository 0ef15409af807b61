//! Chooses between the two forms of `numeric`, for casts, operators and comparisons.
//!
//! The fixed form is fast. It is kept where the types prove one scale and at most 38 digits.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, cast, lit};
use expressions::numeric::Kernel;
use typing::SqlType;
use values::error::{Error, Result};
use values::moment::{is_wide, is_zoned, wide_form};
use values::numeric::Numeric;
use values::numeric::arrays::{self, free_form, has_free, is_free, replace_free};
use values::pg_type as pg;

use super::conversions::with_elements;
use super::literals::{PRECISION_MAX, decimal, short};
use super::plain_cast;
use crate::analyzer::Analyzer;
use crate::typed::{Origin, Typed};

/// Returns a constant with its own digits, in the fixed form if that holds it.
pub(super) fn constant(value: Numeric) -> Result<Typed> {
    let exact = value.finite().cloned().and_then(short);
    let literal =
        exact.as_ref().and_then(decimal).map_or_else(|| arrays::scalar(Some(value)), Ok)?;
    let origin = exact.map_or(Origin::Computed, |exact| Origin::Number(Box::new(exact)));
    Ok(Typed { origin, ..Typed::literal(literal) })
}

/// Casts between two forms of which one has free numerics.
pub(super) fn free_cast(value: Typed, to: &DataType) -> Expr {
    let from = &value.ty.form;
    // The text of an array or a record is that of the texts of its numerics.
    if !is_free(from) && !is_free(to) && from.is_nested() != to.is_nested() && !from.is_null() {
        let between = replace_free(if has_free(from) { from } else { to }, &DataType::Utf8);
        return plain_cast(Typed::of_form(plain_cast(value, &between), between), to);
    }
    let folded = match (&value.origin, value.expr.as_literal()) {
        (Origin::Number(exact), Some(_)) if is_free(to) => {
            Numeric::new((**exact).clone()).map(Some).and_then(arrays::scalar).ok()
        }
        (_, literal) => literal.and_then(|literal| {
            ScalarValue::try_from_array(&arrays::cast(&literal.to_array().ok()?, to).ok()?, 0).ok()
        }),
    };
    let like = || {
        ScalarValue::try_new_null(to).map_or_else(|_| cast(lit(ScalarValue::Null), to.clone()), lit)
    };
    folded.map_or_else(|| Kernel::Cast.call(vec![value.expr, like()]), lit)
}

/// Gives a number, or the elements of an array, the free form.
pub(crate) fn freed(value: Typed) -> Typed {
    let form = with_elements(&value.ty, &free_form());
    Typed::of_form(plain_cast(value, &form), form)
}

/// Returns what a value is tested for equality by: 1.0 and 1.00 have one key.
pub(crate) fn keyed(value: Typed) -> Typed {
    if !has_free(&value.ty.form) {
        return value;
    }
    Typed::of_form(
        Kernel::Key.call(vec![value.expr]),
        replace_free(&value.ty.form, &DataType::Binary),
    )
}

/// Calls a function or an operator of `expressions::numeric`.
pub(crate) fn free_call(name: &str, arguments: Vec<Typed>) -> Result<Typed> {
    let kernel = expressions::numeric::function(name)
        .ok_or_else(|| Error::unsupported(format!("{name} of numerics")))?;
    Ok(Typed::of_form(
        kernel.call(arguments.into_iter().map(|one| freed(one).expr).collect()),
        free_form(),
    ))
}

/// Returns whether the values or elements of a type are integers or numerics.
pub(crate) fn is_exact(ty: &SqlType) -> bool {
    matches!(ty.base, pg::INT2 | pg::INT4 | pg::INT8 | pg::NUMERIC)
}

/// Returns the digits that a fixed form has before and behind the point.
pub(crate) fn digits(form: &DataType) -> Option<(i16, i16)> {
    match *form {
        DataType::Decimal128(all, scale) => Some((i16::from(all) - i16::from(scale), scale.into())),
        DataType::Int8 | DataType::Int16 | DataType::Int32 => Some((10, 0)),
        _ => form.is_integer().then_some((20, 0)),
    }
}

/// Returns the fixed form with so many digits before and behind the point, if there is one.
pub(crate) fn fixed(whole: i16, scale: i16) -> Option<DataType> {
    let all = u8::try_from(whole + scale).ok().filter(|all| *all <= PRECISION_MAX)?;
    Some(DataType::Decimal128(all.max(1), i8::try_from(scale).ok()?))
}

/// Returns the form in which values of two forms keep their scales, also within arrays and records.
pub(super) fn common_form(one: &DataType, other: &DataType) -> Option<DataType> {
    let is_number = |form: &DataType| form.is_numeric() || is_free(form);
    match (one, other) {
        _ if one == other || other.is_null() => Some(one.clone()),
        (DataType::Null, _) => Some(other.clone()),
        _ if is_number(one)
            && is_number(other)
            && [one, other].iter().any(|form| form.is_decimal() || is_free(form)) =>
        {
            let alike = digits(one).zip(digits(other)).filter(|(one, other)| one.1 == other.1);
            Some(
                alike
                    .and_then(|(one, other)| fixed(one.0.max(other.0), one.1))
                    .unwrap_or_else(free_form),
            )
        }
        _ if is_free(one) || is_free(other) => None,
        (DataType::Timestamp(..), DataType::Timestamp(..)) if is_wide(one) || is_wide(other) => {
            Some(wide_form(if is_zoned(one) { one } else { other }))
        }
        (DataType::List(one), DataType::List(other)) => {
            Some(DataType::new_list(common_form(one.data_type(), other.data_type())?, true))
        }
        (DataType::Struct(one), DataType::Struct(other)) if one.len() == other.len() => {
            let fields = one.iter().zip(other).map(|(one, other)| {
                Some(
                    one.as_ref()
                        .clone()
                        .with_data_type(common_form(one.data_type(), other.data_type())?),
                )
            });
            fields.collect::<Option<_>>().map(DataType::Struct)
        }
        _ => datafusion::logical_expr::binary::comparison_coercion(one, other),
    }
}

/// Returns the product of a computed integer and a written fraction, if the fixed form holds it.
pub(super) fn scaled(integer: &Typed, factor: &Typed) -> Option<Typed> {
    let (Origin::Number(_), Some(&ScalarValue::Decimal128(value @ Some(_), ..))) =
        (&factor.origin, factor.expr.as_literal())
    else {
        return None;
    };
    if !matches!(integer.ty.oid(), pg::INT2 | pg::INT4 | pg::INT8)
        || !integer.expr.any_column_refs()
        || !integer.ty.form.is_signed_integer()
    {
        return None;
    }
    let (left, right) = digits(&integer.ty.form).zip(digits(&factor.ty.form))?;
    let form @ DataType::Decimal128(all, scale) = fixed(left.0 + right.0 + 1, right.1)? else {
        return None;
    };
    let factor = lit(ScalarValue::Decimal128(value, all, scale));
    Some(Typed::of_form(Kernel::Scaled.call(vec![integer.expr.clone(), factor]), form))
}

/// Returns whether the fixed form holds every result of an operator.
fn stays_fixed(left: &DataType, symbol: &str, right: &DataType) -> bool {
    let form = digits(left).zip(digits(right)).and_then(|(left, right)| match symbol {
        "*" => fixed(left.0 + right.0 + 1, left.1 + right.1),
        "/" => None,
        _ => fixed(left.0.max(right.0) + 1, left.1.max(right.1)),
    });
    form.is_some()
}

impl Analyzer<'_> {
    /// Returns whether an operator of two numbers is computed in the free form.
    pub(super) fn needs_free(left: &SqlType, symbol: &str, right: &SqlType) -> bool {
        let both = [left, right];
        let is_beyond = || {
            both.iter().any(|ty| ty.base == pg::NUMERIC)
                && !stays_fixed(&left.form, symbol, &right.form)
        };
        both.iter().all(|ty| ty.is_number() && is_exact(ty))
            && (both.iter().any(|ty| ty.is_free()) || is_beyond())
    }

    /// Makes a double of a free numeric, for what takes no such.
    pub(crate) fn unfreed(value: Typed) -> Typed {
        if !has_free(&value.ty.form) {
            return value;
        }
        let form = replace_free(&value.ty.form, &DataType::Float64);
        Typed::of_form(plain_cast(value, &form), form)
    }

    /// Replaces values by what they are compared by, if the fixed form does not hold them all.
    pub(crate) fn numeric_keys(&mut self, mut values: Vec<Typed>) -> Result<Vec<Typed>> {
        if values.iter().all(|value| !matches!(value.ty.base, pg::NUMERIC | typing::RECORD)) {
            return Ok(values);
        }
        let fit_together = |values: &[Typed]| {
            let all = values.iter().filter_map(|value| digits(&value.ty.element().form));
            let (whole, scale) =
                all.fold((0, 0), |most, one| (most.0.max(one.0), most.1.max(one.1)));
            fixed(whole, scale).is_some()
        };
        let is_decimal_parameter =
            |value: &Typed| value.is_parameter() && value.ty.element().form.is_decimal();
        let is_too_wide = !fit_together(&values);
        let has_spare_digits = |value: &Typed| {
            value.ty.is_free()
                || (is_too_wide && is_decimal_parameter(value) && !value.ty.is_array())
        };
        // The form of a constant must not keep an index from finding a column of another form.
        if values.iter().all(|value| value.is_constant() || !value.ty.is_free()) {
            for value in values.iter_mut().filter(|value| has_spare_digits(value)) {
                self.is_specific = true;
                if let Some(literal) = freed(value.clone()).expr.as_literal()
                    && let Some(number) =
                        arrays::read(&literal.to_array()?)?.next().transpose()?.flatten()
                {
                    *value = constant(number.trimmed()?)?;
                }
            }
        }
        if values.iter().any(|value| matches!(value.ty.base, pg::FLOAT4 | pg::FLOAT8)) {
            return Ok(values.into_iter().map(Self::unfreed).collect());
        }
        let is_beyond = !fit_together(&values);
        let needs_free = is_beyond || values.iter().any(|value| has_free(&value.ty.form));
        let is_text = |value: &Typed| matches!(value.ty.base, pg::TEXT | pg::VARCHAR);
        // A fixed form would round the strings of a column to the digits of the number beside them.
        let reads_texts = values.iter().any(|value| is_text(value) && !value.is_constant());
        if (needs_free || reads_texts)
            && values.iter().all(|value| is_exact(&value.ty) || is_text(value))
        {
            return Ok(values.into_iter().map(freed).map(keyed).collect());
        }
        if !needs_free {
            return Ok(values);
        }
        let common =
            values.iter().try_fold(DataType::Null, |all, one| common_form(&all, &one.ty.form));
        let Some(common) = common else { return Ok(values) };
        Ok(values
            .into_iter()
            .map(|value| keyed(Typed::of_form(plain_cast(value, &common), common.clone())))
            .collect())
    }
}
