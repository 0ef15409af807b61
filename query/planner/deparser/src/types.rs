//! The choice of signatures and common types. `typing` knows all enums by one OID.

use typing::{ENUM, Resolved, SqlType, UNKNOWN, Unresolved, common_type};
use values::pg_type as pg;

/// Returns whether a cast to a type can be read back.
pub fn is_supported(ty: &SqlType) -> bool {
    ty.base == pg::JSONPATH || !ty.element().form.is_null()
}

/// Returns the type of a value whose place gives it none.
pub(crate) fn or_text(ty: &SqlType) -> SqlType {
    if ty.is_unknown() { SqlType::of(pg::TEXT) } else { ty.clone() }
}

/// Returns the type that all of some become. It keeps a modifier that all have.
pub(crate) fn common(types: &[SqlType]) -> Option<SqlType> {
    let first = types.first()?;
    if types.iter().all(|ty| ty == first) {
        return Some(or_text(first));
    }
    let oids: Vec<i32> = types.iter().map(oid_of).collect();
    Some(among(common_type(&oids).ok()?, types))
}

fn oid_of(ty: &SqlType) -> i32 {
    if ty.labels.is_some() { SqlType::new(ENUM, ty.form.clone()).oid() } else { ty.oid() }
}

/// Undoes [`oid_of`] by the types from which that OID was derived.
fn among(oid: i32, given: &[SqlType]) -> SqlType {
    let special = given.iter().filter(|ty| ty.labels.is_some() || ty.base == typing::RECORD);
    let mut candidates = special.flat_map(|ty| [ty.element(), ty.element().array()]);
    candidates.find(|ty| oid_of(ty) == oid).unwrap_or_else(|| SqlType::of(oid))
}

/// The types that an operator or a function takes and returns.
pub(crate) struct Signature {
    pub(crate) arguments: Vec<SqlType>,
    pub(crate) returns: SqlType,
}

impl Signature {
    pub(crate) fn of_operator(symbol: &str, actual: &[SqlType]) -> Option<Self> {
        Self::chosen(actual, |oids| typing::resolve_operator(symbol, oids))
    }

    pub(crate) fn of_function(name: &str, actual: &[SqlType]) -> Option<Self> {
        Self::chosen(actual, |oids| typing::resolve_function(name, oids))
    }

    fn chosen(
        actual: &[SqlType],
        choose: impl Fn(&[i32]) -> Result<Resolved, Unresolved>,
    ) -> Option<Self> {
        let oids: Vec<i32> = actual.iter().map(oid_of).collect();
        let Resolved { arguments, returns } = choose(&oids).ok()?;
        let arguments = arguments.into_iter().map(|oid| among(oid, actual)).collect();
        (returns != UNKNOWN).then(|| Self { arguments, returns: among(returns, actual) })
    }
}
