//! Which types the dialect `cnosdb` tells its clients.

/// How far the dialect `cnosdb` tells clients of a type that Arrow does not tell, such as `jsonb`, or `integer` for a
/// value that is computed in 64 bits. Beyond it they get the type of the Arrow form, as in released versions: a driver
/// that began to decode JSON would break the program that parses the text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    #[default]
    Nowhere,
    /// In the answer, if it stands in the outermost select list.
    Outermost,
    /// Through the expressions and subqueries of the statement in which it is written, but not out of a view.
    Written,
    /// The type of a stored column: wherever that column is passed on unchanged.
    Stored,
}
