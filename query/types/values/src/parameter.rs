//! Parameters of statements: `$1` and the like.

/// The most parameters of a statement, as in PostgreSQL's protocol.
pub const PARAMETERS_MAX: usize = 65_535;

/// Returns the number of `$n`.
pub fn placeholder(name: &str) -> Option<usize> {
    let number = name.strip_prefix('$')?.parse::<usize>().ok()?;
    (1..=PARAMETERS_MAX).contains(&number).then_some(number)
}
