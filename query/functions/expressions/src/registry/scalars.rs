//! Whether a scalar function may fail or read settings, and the role by which rules recognize it.
//!
//! Functions are found by the names that they have in plans, which other nodes know them by too.

use datafusion::logical_expr::{Expr, Operator, ScalarUDF};
use values::numeric::arrays::KEY_FUNCTION;

use crate::functions::array_of::ARRAY_OF;
use crate::functions::asof_match::MATCH_FUNCTION;
use crate::functions::epoch::EPOCH_OF;
use crate::functions::float_checks::{ADDED, TOTAL};
use crate::functions::json::{AS_ARRAY, GET, GET_TEXT};
use crate::functions::time_bucket::{BUCKET_OF_TIME, TIME_BUCKET};
use crate::numeric::WORDS_SUFFIX;
use crate::rules::timestamps::TIMEZONE;

/// Begins the name of a user's function in a plan. No other scalar function has a space in its name.
pub const ROUTINE_PREFIX: &str = "function ";
/// The functions with [`Role::SequenceReader`].
pub const SEQUENCE_READERS: [&str; 2] = ["currval", "lastval"];

/// All that rules know of a scalar function, but for its volatility and what it does with a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScalarProperties {
    pub failure: Failure,
    pub settings: Settings,
    pub role: Option<Role>,
    /// Whether it never fails, not even by an overflow, so that it may see the rows which a policy hides.
    pub is_leakproof: bool,
}

/// When a function raises an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// For no value, or only by an overflow.
    Never,
    /// For values that are not known here.
    Possible,
    /// For common values, as `ln` does for 0. Queries usually guard such a call.
    OutsideDomain,
    /// If its second argument is 0.
    ZeroDivisor,
}

/// Whether a function reads the session's time zone or its styles of output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Settings {
    Ignored,
    /// Only if the argument at this index is given, and is not NULL.
    ReadWithArgument(usize),
    MayBeRead,
}

/// What a call stands for, to the rules that rewrite it or look through it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Computes an argument only for the rows in which those before it are NULL.
    Coalesce,
    /// `document -> key` or `document ->> key`; without a key, what makes an array of a scalar for them.
    JsonMember,
    /// Marks the subquery of `ARRAY(SELECT …)`.
    ArraySubquery,
    /// Marks the MATCH_CONDITION of an ASOF JOIN. It is volatile only so that no rule moves it.
    AsofMatch,
    /// An operator of two integers that fails on overflow.
    IntegerArithmetic(Operator),
    /// Passes on a term of a sum of doubles, for the detection of overflow.
    CheckedTerm,
    /// Returns its first argument, a total of doubles, unless the others show that it overflowed.
    CheckedTotal,
    /// Gives a number the type of the second argument. One of them is an arbitrary-precision numeric.
    NumericCast,
    /// Divides two numerics.
    NumericQuotient,
    /// Writes a numeric as bytes that sort as it does.
    NumericBytes,
    /// Takes an advisory lock if that is free, and returns whether it was.
    TryLock,
    /// Returns the number that the session last took from a sequence.
    SequenceReader,
    /// Takes the next number of a sequence.
    SequenceAdvancer,
    /// Sets the number of a sequence.
    SequenceSetter,
}

/// Returns the properties of a scalar function.
pub fn scalar(function: &ScalarUDF) -> ScalarProperties {
    scalar_named(function.name())
}

/// Returns the properties of the scalar function that has a name in plans.
pub fn scalar_named(name: &str) -> ScalarProperties {
    // These belong to a session, so this crate does not have them.
    if name.starts_with("pg_try_advisory") {
        return UNKNOWN.with_role(Role::TryLock);
    }
    match name {
        _ if SEQUENCE_READERS.contains(&name) => return UNKNOWN.with_role(Role::SequenceReader),
        "nextval" => return UNKNOWN.with_role(Role::SequenceAdvancer),
        "setval" => return UNKNOWN.with_role(Role::SequenceSetter),
        _ => {}
    }
    match name.strip_suffix(WORDS_SUFFIX) {
        // It computes the same in another physical type, which no rule for a role expects.
        Some(plain) => ScalarProperties { role: None, ..listed(plain) },
        None => listed(name),
    }
}

/// Returns the arguments of an expression that calls a function with a role.
pub fn arguments_of(expr: &Expr, role: Role) -> Option<&[Expr]> {
    let Expr::ScalarFunction(call) = expr else { return None };
    (scalar(&call.func).role == Some(role)).then_some(call.args.as_slice())
}

/// Returns whether an expression calls a function with a role.
pub fn has_role(expr: &Expr, role: Role) -> bool {
    arguments_of(expr, role).is_some()
}

/// Returns the name that a user gave to a function, unless the function is built in.
pub fn routine_name(function: &ScalarUDF) -> Option<&str> {
    function.name().strip_prefix(ROUTINE_PREFIX)
}

fn listed(name: &str) -> ScalarProperties {
    LISTED.iter().find(|(known, _)| *known == name).map_or(UNKNOWN, |(_, properties)| *properties)
}

impl ScalarProperties {
    const fn with_role(self, role: Role) -> Self {
        Self { role: Some(role), ..self }
    }

    const fn ignoring_settings(self) -> Self {
        Self { settings: Settings::Ignored, ..self }
    }
}

const UNKNOWN: ScalarProperties = ScalarProperties {
    failure: Failure::Possible,
    settings: Settings::MayBeRead,
    role: None,
    is_leakproof: false,
};
const SAFE: ScalarProperties = ScalarProperties { failure: Failure::Never, ..UNKNOWN };
const LEAKPROOF: ScalarProperties = ScalarProperties { is_leakproof: true, ..SAFE };
const PARTIAL: ScalarProperties = ScalarProperties { failure: Failure::OutsideDomain, ..UNKNOWN };
const DIVISION: ScalarProperties = ScalarProperties { failure: Failure::ZeroDivisor, ..UNKNOWN };

#[rustfmt::skip]
static LISTED: &[(&str, ScalarProperties)] = &[
    // Integers and floats
    ("abs", SAFE),
    ("checked_add", SAFE.with_role(Role::IntegerArithmetic(Operator::Plus))),
    ("checked_subtract", SAFE.with_role(Role::IntegerArithmetic(Operator::Minus))),
    ("checked_multiply", SAFE.with_role(Role::IntegerArithmetic(Operator::Multiply))),
    ("__float_add", SAFE),
    ("__float_subtract", SAFE),
    ("__float_multiply", SAFE),
    ("__float_divide", DIVISION),
    (ADDED, UNKNOWN.with_role(Role::CheckedTerm)),
    (TOTAL, UNKNOWN.with_role(Role::CheckedTotal)),
    ("ln", PARTIAL),
    ("log", PARTIAL),
    ("log10", PARTIAL),
    ("sqrt", PARTIAL),
    ("unsigned_zero", LEAKPROOF),
    // Numerics
    ("__numeric_/", DIVISION.with_role(Role::NumericQuotient)),
    ("__numeric_cast", UNKNOWN.with_role(Role::NumericCast)),
    ("__numeric_tobytes", UNKNOWN.with_role(Role::NumericBytes)),
    (KEY_FUNCTION, LEAKPROOF),
    ("__numeric_ln", PARTIAL),
    ("__numeric_log", PARTIAL),
    ("__numeric_log10", PARTIAL),
    ("__numeric_sqrt", PARTIAL),
    // Times
    ("date_bin", SAFE.ignoring_settings()),
    ("date_part", SAFE),
    ("date_trunc", SAFE),
    ("__time_bound", SAFE),
    (EPOCH_OF, UNKNOWN.ignoring_settings()),
    (TIMEZONE, UNKNOWN.ignoring_settings()),
    (TIME_BUCKET, UNKNOWN.ignoring_settings()),
    // Its last argument names the zone of the session if it asks for that.
    (BUCKET_OF_TIME, ScalarProperties { settings: Settings::ReadWithArgument(5), ..UNKNOWN }),
    // Strings and JSON
    ("btrim", LEAKPROOF),
    ("character_length", SAFE),
    ("checked_pattern", SAFE),
    ("lower", LEAKPROOF),
    ("starts_with", LEAKPROOF),
    ("upper", LEAKPROOF),
    ("value_of_text", PARTIAL),
    (AS_ARRAY, SAFE.with_role(Role::JsonMember)),
    (GET, SAFE.with_role(Role::JsonMember)),
    (GET_TEXT, SAFE.with_role(Role::JsonMember)),
    ("json_typeof", SAFE),
    ("jsonb_typeof", SAFE),
    // NULLs and markers
    ("coalesce", UNKNOWN.with_role(Role::Coalesce).ignoring_settings()),
    ("nvl", UNKNOWN.with_role(Role::Coalesce)),
    ("nullif", SAFE),
    ("maybe_null", LEAKPROOF),
    (ARRAY_OF, UNKNOWN.with_role(Role::ArraySubquery)),
    (MATCH_FUNCTION, UNKNOWN.with_role(Role::AsofMatch)),
];

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::rules::checked_arithmetic::checked_functions;

    fn all() -> Vec<Arc<ScalarUDF>> {
        let checked = checked_functions().map(Arc::new).collect();
        let (numeric, wide) = (crate::numeric::scalars(), crate::wide_times::scalars());
        [crate::functions::scalar(), numeric, wide, checked].concat()
    }

    #[test]
    fn each_row_is_the_only_statement_about_a_function_that_exists() {
        // Each call of these has its own instance.
        let unregistered = ["maybe_null", "value_of_text"];
        let all = all();
        for (name, _) in LISTED {
            let is_registered = all.iter().any(|function| function.name() == *name);
            assert!(is_registered || unregistered.contains(name), "no function is named {name}");
            assert_eq!(LISTED.iter().filter(|(other, _)| other == name).count(), 1, "{name}");
        }
    }

    #[test]
    fn a_function_of_machine_words_fails_as_its_plain_form_but_has_no_role() {
        let words = all().into_iter().find(|function| function.name() == "__numeric_/_words");
        assert_eq!(scalar(&words.unwrap()), DIVISION);
    }
}
