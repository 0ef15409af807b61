//! What the deparser asks of the catalog.

use typing::SqlType;
use values::time_zone::Zone;

/// The objects that a text refers to, and how its reader names them.
pub trait Catalog {
    /// Finds a table or a view by the name that the stored text has for it.
    fn table(&self, path: &[String]) -> Option<Table>;

    /// Returns the functions of a name, both PostgreSQL's and users'.
    fn functions(&self, path: &[String]) -> Vec<Function>;

    /// Finds a type by its SQL text. Its modifier is ignored.
    fn type_named(&self, text: &str) -> Option<SqlType>;

    /// Writes a type, or that of its elements.
    fn type_name(&self, ty: &SqlType) -> Option<String>;

    /// Returns the name of what a literal of `regclass` or its like refers to.
    fn object_name(&self, type_oid: i32, text: &str) -> Option<String>;

    /// Returns whether `pg_cast` has a function from the first type to the second.
    fn has_cast_function(&self, oids: [i32; 2]) -> bool;

    /// Writes a name, in quotes if it needs them.
    fn quoted(&self, name: &str) -> String;

    /// Returns the zone and the styles in which literals are read and written.
    fn zone(&self) -> &Zone;
}

/// A table or a view.
pub struct Table {
    pub name: String,
    /// Its name as SQL, with its schema if the reader needs that.
    pub written: String,
    pub columns: Vec<TableColumn>,
}

/// A column of a table or a view.
pub struct TableColumn {
    pub name: String,
    /// Its name in the stored text; `None` if it is younger than that.
    pub known_as: Option<String>,
    /// `None` if it behaves as no type of PostgreSQL does.
    pub ty: Option<SqlType>,
}

/// A signature. The names of its inputs and outputs may be empty.
pub struct Function {
    /// Its name as SQL, with its schema if the reader needs that.
    pub written: String,
    pub is_built_in: bool,
    pub inputs: Vec<(String, SqlType)>,
    /// The columns of its result, if that is a row.
    pub outputs: Vec<(String, SqlType)>,
    pub returns: SqlType,
}
