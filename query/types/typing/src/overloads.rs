//! Which operator or function a call means: sections 10.2 and 10.3 of PostgreSQL's manual.

use values::export::{array_of, element_of};

use crate::common::common_type;
use crate::signatures::{SIGNATURES, STRINGS, Signature};
use crate::{ANY, ENUM, UNKNOWN};

const ANYARRAY: i32 = 2277;
const ANYELEMENT: i32 = 2283;
const ANYNONARRAY: i32 = 2776;
const ANYENUM: i32 = 3500;
const ANYCOMPATIBLE: i32 = 5077;
const ANYCOMPATIBLEARRAY: i32 = 5078;
const ANYCOMPATIBLENONARRAY: i32 = 5079;

/// The signature that a call means, with actual types in the places of polymorphic ones. Where no argument tells such
/// a type, it is [`UNKNOWN`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolved {
    pub arguments: Vec<i32>,
    pub returns: i32,
}

/// Why a call means no signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unresolved {
    Missing,
    Ambiguous,
}

/// A signature with as many arguments as the call.
struct Candidate {
    declared: Vec<i32>,
    returns: i32,
}

/// Returns whether PostgreSQL has any function of a name.
pub fn has_function(name: &str) -> bool {
    SIGNATURES.functions.contains_key(name)
}

/// Returns whether a bare name means a built-in function, whatever functions users have.
pub fn is_built_in(state: &datafusion::execution::SessionState, name: &str) -> bool {
    // Users may have written a function of this name for their monitors.
    if name == "pg_stat_statements_reset" {
        return false;
    }
    has_function(name)
        || state.scalar_functions().contains_key(name)
        || state.aggregate_functions().contains_key(name)
}

/// Returns the symbol of the operator that one of PostgreSQL's functions implements.
pub fn operator_of(function: &str) -> Option<&'static str> {
    SIGNATURES.symbols.get(function).copied()
}

/// Chooses among the functions of a name.
pub fn resolve_function(name: &str, actual: &[i32]) -> Result<Resolved, Unresolved> {
    choose(candidates(SIGNATURES.functions.get(name), actual.len()), actual)
}

/// Chooses among the operators of a symbol, with one operand or two.
pub fn resolve_operator(symbol: &str, actual: &[i32]) -> Result<Resolved, Unresolved> {
    let candidates = candidates(SIGNATURES.operators.get(symbol), actual.len());
    if let [UNKNOWN, known] | [known, UNKNOWN] = *actual
        && let Some(same) = candidates.iter().find(|one| one.declared == [known, known])
    {
        return same.bound(actual).ok_or(Unresolved::Missing);
    }
    choose(candidates, actual)
}

fn candidates(signatures: Option<&Vec<Signature>>, count: usize) -> Vec<Candidate> {
    let mut found: Vec<Candidate> = Vec::new();
    let all = || signatures.into_iter().flatten();
    // Of two that come to the same arguments, the one that is not variadic counts.
    for signature in
        all().filter(|one| one.variadic == 0).chain(all().filter(|one| one.variadic != 0))
    {
        let mut declared = signature.arguments.clone();
        if signature.variadic != 0 && count >= declared.len() {
            declared.pop();
            declared.resize(count, signature.variadic);
        }
        if count <= declared.len() && count + signature.defaults >= declared.len() {
            declared.truncate(count);
            if signature.variadic == 0 || found.iter().all(|other| other.declared != declared) {
                found.push(Candidate { declared, returns: signature.returns });
            }
        }
    }
    found
}

fn choose(mut left: Vec<Candidate>, actual: &[i32]) -> Result<Resolved, Unresolved> {
    let all = &*SIGNATURES;
    if let Some(exact) = left.iter().find(|one| one.declared == actual) {
        return exact.bound(actual).ok_or(Unresolved::Missing);
    }
    left.retain(|one| one.bound(actual).is_some());
    keep_best(&mut left, actual, |declared, actual| declared == actual);
    keep_best(&mut left, actual, |declared, actual| {
        declared == actual
            || (all.is_preferred(declared) && all.category(declared) == all.category(actual))
    });
    if left.len() > 1 {
        keep_by_category(&mut left, actual);
    }
    let mut known = actual.iter().copied().filter(|oid| *oid != UNKNOWN);
    if left.len() > 1
        && let Some(first) = known.next().filter(|first| known.all(|other| other == *first))
    {
        let assumed = vec![first; actual.len()];
        if left.iter().filter(|one| one.bound(&assumed).is_some()).count() == 1 {
            left.retain(|one| one.bound(&assumed).is_some());
        }
    }
    match left.as_slice() {
        [] => Err(Unresolved::Missing),
        [only] => only.bound(actual).ok_or(Unresolved::Missing),
        _ => Err(Unresolved::Ambiguous),
    }
}

/// Keeps the candidates that match at the most places whose type is known.
fn keep_best(left: &mut Vec<Candidate>, actual: &[i32], matches: impl Fn(i32, i32) -> bool) {
    let score = |one: &Candidate| {
        let pairs = one.declared.iter().zip(actual);
        pairs
            .filter(|(declared, actual)| **actual != UNKNOWN && matches(**declared, **actual))
            .count()
    };
    let best = left.iter().map(score).max();
    left.retain(|one| Some(score(one)) == best);
}

/// Gives each untyped argument a category: strings if a candidate takes one, else the only one that they take. Keeps the
/// candidates of that category, and of its preferred type if any takes that.
fn keep_by_category(left: &mut Vec<Candidate>, actual: &[i32]) {
    let all = &*SIGNATURES;
    let mut wanted = Vec::new();
    for at in (0..actual.len()).filter(|at| actual[*at] == UNKNOWN) {
        let taken = || left.iter().map(|one| one.declared[at]);
        let first = all.category(left[0].declared[at]);
        let category = match taken().any(|oid| all.category(oid) == STRINGS) {
            true => STRINGS,
            false if taken().all(|oid| all.category(oid) == first) => first,
            false => return,
        };
        let has_preferred =
            taken().any(|oid| all.category(oid) == category && all.is_preferred(oid));
        wanted.push((at, category, has_preferred));
    }
    let fits = |one: &Candidate| {
        wanted.iter().all(|&(at, category, has_preferred)| {
            let oid = one.declared[at];
            all.category(oid) == category && (!has_preferred || all.is_preferred(oid))
        })
    };
    if left.iter().any(fits) {
        left.retain(fits);
    }
}

impl Candidate {
    /// Returns the signature for some arguments; `None` if it does not take them.
    fn bound(&self, actual: &[i32]) -> Option<Resolved> {
        let all = &*SIGNATURES;
        let (mut same, mut compatible, mut array) = (Vec::new(), Vec::new(), None);
        for (&declared, &actual) in self.declared.iter().zip(actual) {
            match declared {
                _ if actual == UNKNOWN => {}
                ANY => {}
                ANYNONARRAY | ANYCOMPATIBLENONARRAY if element_of(actual).is_some() => {
                    return None;
                }
                ANYELEMENT | ANYNONARRAY | ANYENUM => same.push(actual),
                ANYCOMPATIBLE | ANYCOMPATIBLENONARRAY => compatible.push(actual),
                ANYARRAY => {
                    same.push(element_of(actual)?);
                    array = Some(actual);
                }
                ANYCOMPATIBLEARRAY => compatible.push(element_of(actual)?),
                _ if all.is_implicit(actual, declared) => {}
                _ => return None,
            }
        }
        let element = same.first().copied().unwrap_or(UNKNOWN);
        if same.iter().any(|other| *other != element)
            || (self.declared.contains(&ANYENUM) && element != ENUM)
        {
            return None;
        }
        let compatible =
            if compatible.is_empty() { UNKNOWN } else { common_type(&compatible).ok()? };
        let actual_type = |declared: i32| match declared {
            ANYELEMENT | ANYNONARRAY | ANYENUM => element,
            ANYARRAY => array.or_else(|| array_of(element)).unwrap_or(UNKNOWN),
            ANYCOMPATIBLE | ANYCOMPATIBLENONARRAY => compatible,
            ANYCOMPATIBLEARRAY => array_of(compatible).unwrap_or(UNKNOWN),
            other => other,
        };
        let arguments = self.declared.iter().copied().map(actual_type).collect();
        Some(Resolved { arguments, returns: actual_type(self.returns) })
    }
}

#[cfg(test)]
mod tests {
    use values::pg_type::{
        DATE, FLOAT4, FLOAT8, INT2, INT4, INT4_ARRAY, INT8, INT8_ARRAY, INTERVAL, JSONB, NUMERIC,
        TEXT, TIMESTAMPTZ,
    };

    use super::*;

    fn chosen(arguments: &[i32], returns: i32) -> Result<Resolved, Unresolved> {
        Ok(Resolved { arguments: arguments.to_vec(), returns })
    }

    #[test]
    fn an_untyped_operand_gets_the_type_of_the_other_or_the_only_one_that_fits() {
        assert_eq!(resolve_operator("+", &[INT2, UNKNOWN]), chosen(&[INT2, INT2], INT2));
        assert_eq!(
            resolve_operator("+", &[TIMESTAMPTZ, UNKNOWN]),
            chosen(&[TIMESTAMPTZ, INTERVAL], TIMESTAMPTZ)
        );
        assert_eq!(
            resolve_operator("*", &[UNKNOWN, INTERVAL]),
            chosen(&[FLOAT8, INTERVAL], INTERVAL)
        );
        assert_eq!(resolve_operator("->", &[JSONB, UNKNOWN]), chosen(&[JSONB, TEXT], JSONB));
        assert_eq!(resolve_operator("+", &[DATE, UNKNOWN]), Err(Unresolved::Ambiguous));
    }

    #[test]
    fn the_preferred_type_of_a_category_decides() {
        assert_eq!(resolve_function("round", &[INT4]), chosen(&[FLOAT8], FLOAT8));
        assert_eq!(resolve_function("round", &[INT4, INT4]), chosen(&[NUMERIC, INT4], NUMERIC));
        assert_eq!(resolve_operator("*", &[INT4, FLOAT4]), chosen(&[FLOAT8, FLOAT4], FLOAT8));
        assert_eq!(resolve_function("round", &[FLOAT8, INT4]), Err(Unresolved::Missing));
    }

    #[test]
    fn polymorphic_types_become_those_of_the_arguments() {
        assert_eq!(
            resolve_function("array_append", &[INT4_ARRAY, INT8]),
            chosen(&[INT8_ARRAY, INT8], INT8_ARRAY)
        );
        assert_eq!(resolve_function("unnest", &[INT4_ARRAY]), chosen(&[INT4_ARRAY], INT4));
        assert_eq!(resolve_function("max", &[ENUM]), chosen(&[ENUM], ENUM));
    }

    #[test]
    fn variadic_arguments_and_defaults_fill_a_signature() {
        assert_eq!(resolve_function("concat", &[INT4, TEXT]), chosen(&[ANY, ANY], TEXT));
        assert_eq!(resolve_function("make_interval", &[UNKNOWN]), chosen(&[INT4], INTERVAL));
    }
}
