//! The common type of the values of CASE, UNION, VALUES, `coalesce` and arrays.

use values::pg_type::TEXT;

use crate::UNKNOWN;
use crate::signatures::SIGNATURES;

/// Returns the type that all of some types become, or the first two that do not match.
pub fn common_type(types: &[i32]) -> Result<i32, [i32; 2]> {
    let all = &*SIGNATURES;
    let known = || types.iter().copied().filter(|oid| *oid != UNKNOWN);
    let mut common = known().next().unwrap_or(TEXT);
    for next in known() {
        if next == common {
            continue;
        }
        if all.category(next) != all.category(common) {
            return Err([common, next]);
        }
        if !all.is_preferred(common)
            && all.is_implicit(common, next)
            && !all.is_implicit(next, common)
        {
            common = next;
        }
    }
    match known().find(|oid| !all.is_implicit(*oid, common)) {
        Some(other) => Err([common, other]),
        None => Ok(common),
    }
}

/// Returns whether two types are of one category, as all numbers or all arrays are.
pub fn have_one_category([one, other]: [i32; 2]) -> bool {
    SIGNATURES.category(one) == SIGNATURES.category(other)
}
#[cfg(test)]
mod tests {
    use values::pg_type::{
        BOOL, DATE, FLOAT4, INT2, INT4, INT8, NUMERIC, TIME, TIMESTAMPTZ, VARCHAR,
    };

    use super::*;

    #[test]
    fn the_widest_type_of_a_category_is_common() {
        assert_eq!(common_type(&[INT2, UNKNOWN, INT8, INT4]), Ok(INT8));
        assert_eq!(common_type(&[NUMERIC, FLOAT4]), Ok(FLOAT4));
        assert_eq!(common_type(&[DATE, TIMESTAMPTZ]), Ok(TIMESTAMPTZ));
        assert_eq!(common_type(&[VARCHAR, TEXT]), Ok(VARCHAR));
        assert_eq!(common_type(&[UNKNOWN, UNKNOWN]), Ok(TEXT));
    }

    #[test]
    fn types_without_an_implicit_cast_do_not_match() {
        assert_eq!(common_type(&[INT4, BOOL]), Err([INT4, BOOL]));
        assert_eq!(common_type(&[DATE, TIME]), Err([DATE, TIME]));
    }
}
