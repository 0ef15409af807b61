//! Types as the catalog has them, and their translation to the OIDs by which `typing` chooses.

use datafusion::arrow::datatypes::DataType;
use typing::{ENUM, Resolved, SqlType, UNKNOWN, Unresolved, common_type};
use values::pg_type as pg;

pub(crate) const JSONPATH: i32 = 4_072;
const NO_MODIFIER: i32 = -1;

/// The type of a column or an expression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Type {
    /// Its OID; of an array, that of its elements.
    pub base: i32,
    pub is_array: bool,
    pub is_enum: bool,
    /// Its length or digits, as `atttypmod` has them.
    pub modifier: i32,
}

impl Type {
    /// Returns one of PostgreSQL's own types.
    pub fn of(oid: i32) -> Self {
        let base = SqlType::of_oid(oid, "").map_or(oid, |ty| ty.base);
        Self { base, is_array: base != oid, is_enum: false, modifier: NO_MODIFIER }
    }

    pub(crate) fn is(self, oid: i32) -> bool {
        self.base == oid && !self.is_array
    }

    /// Returns whether a cast to it can be read back.
    pub fn is_supported(self) -> bool {
        self.is_enum || self.base == JSONPATH || SqlType::of_oid(self.base, "").is_some()
    }

    pub(crate) fn unmodified(self) -> Self {
        Self { modifier: NO_MODIFIER, ..self }
    }

    pub(crate) fn array(self) -> Self {
        Self { is_array: true, ..self }
    }

    pub(crate) fn element(self) -> Self {
        Self { is_array: false, ..self }
    }

    /// Returns the type of a value whose place gives it none.
    pub(crate) fn or_text(self) -> Self {
        if self.is(UNKNOWN) { Self::of(pg::TEXT) } else { self }
    }

    /// Returns the type that all of some become. It keeps a modifier that all have.
    pub(crate) fn common(types: &[Self]) -> Option<Self> {
        let first = *types.first()?;
        if types.iter().all(|ty| *ty == first) {
            return Some(first.or_text());
        }
        let oids: Vec<i32> = types.iter().map(|ty| ty.oid()).collect();
        Some(Self::among(common_type(&oids).ok()?, types))
    }

    /// Returns its OID; all enums have [`ENUM`].
    pub fn oid(self) -> i32 {
        let base = if self.is_enum { ENUM } else { self.base };
        if self.is_array { SqlType::new(base, DataType::Null).array().oid() } else { base }
    }

    /// Undoes [`Self::oid`] by the types from which that OID was derived.
    fn among(oid: i32, given: &[Self]) -> Self {
        let special = given.iter().filter(|ty| ty.is_enum || ty.base == typing::RECORD);
        let found = special.flat_map(|ty| [ty.element(), ty.array()]).find(|ty| ty.oid() == oid);
        found.unwrap_or_else(|| Self::of(oid))
    }
}

/// The types that an operator or a function takes and returns.
pub(crate) struct Signature {
    pub(crate) arguments: Vec<Type>,
    pub(crate) returns: Type,
}

impl Signature {
    pub(crate) fn of_operator(symbol: &str, actual: &[Type]) -> Option<Self> {
        Self::chosen(actual, |oids| typing::resolve_operator(symbol, oids))
    }

    pub(crate) fn of_function(name: &str, actual: &[Type]) -> Option<Self> {
        Self::chosen(actual, |oids| typing::resolve_function(name, oids))
    }

    fn chosen(
        actual: &[Type],
        choose: impl Fn(&[i32]) -> Result<Resolved, Unresolved>,
    ) -> Option<Self> {
        let oids: Vec<i32> = actual.iter().map(|ty| ty.oid()).collect();
        let Resolved { arguments, returns } = choose(&oids).ok()?;
        let arguments = arguments.into_iter().map(|oid| Type::among(oid, actual)).collect();
        (returns != UNKNOWN).then(|| Self { arguments, returns: Type::among(returns, actual) })
    }
}
