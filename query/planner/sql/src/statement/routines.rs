//! Statements about users' functions, triggers and extensions, as parsed.

use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::parser::Parser;
use model::routine::{Routine, Trigger};
use values::error::{Error, Result};
use values::quoting::dotted;

use crate::dialect::DIALECT;

/// Called with a name and the value of its variable. It is an error if a column has that name too.
pub const VARIABLE: &str = "?variable";
/// The same, but such a column comes first.
pub const UNLESS_COLUMN: &str = "?unless_column";

/// DO, or a change of functions or extensions.
#[derive(Clone, Debug)]
pub enum RoutineStatement {
    Do(String),
    Create {
        name: Vec<String>,
        routine: Routine,
        may_replace: bool,
    },
    Drop {
        functions: Vec<Signature>,
        if_exists: bool,
        cascade: bool,
    },
    /// ALTER FUNCTION … OWNER TO, which changes nothing.
    Owner(Signature),
    /// `may_skip`: IF EXISTS or IF NOT EXISTS.
    Extension {
        name: String,
        is_created: bool,
        may_skip: bool,
    },
}

/// A function, as DROP names it.
#[derive(Clone, Debug)]
pub struct Signature {
    pub name: Vec<String>,
    pub inputs: Option<Vec<String>>,
}

/// A change of the triggers of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TriggerAction {
    /// The trigger lacks its columns and its function, which are given by their names.
    Create {
        trigger: Box<Trigger>,
        columns: Vec<String>,
        function: Vec<String>,
        may_replace: bool,
    },
    Drop {
        name: String,
        if_exists: bool,
    },
    /// Without a name it is about all of them.
    Enable {
        name: Option<String>,
        is_enabled: bool,
        /// Whether it says ALL, which means the checks and actions of foreign keys too.
        with_foreign_keys: bool,
    },
}

impl RoutineStatement {
    /// Returns the command tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::Do(_) => "DO",
            Self::Create { .. } => "CREATE FUNCTION",
            Self::Drop { .. } => "DROP FUNCTION",
            Self::Owner(_) => "ALTER FUNCTION",
            Self::Extension { is_created: true, .. } => "CREATE EXTENSION",
            Self::Extension { .. } => "DROP EXTENSION",
        }
    }

    /// Returns what logs say of it. A body may have a password.
    pub fn summary(&self) -> String {
        let object = match self {
            Self::Do(_) => "…".to_owned(),
            Self::Create { name, .. } | Self::Owner(Signature { name, .. }) => dotted(name),
            Self::Drop { functions, .. } => {
                functions.iter().map(|one| dotted(&one.name)).collect::<Vec<_>>().join(", ")
            }
            Self::Extension { name, .. } => name.clone(),
        };
        format!("{} {object}", self.tag())
    }
}

/// Reads the stored name of a type.
pub fn read_type(name: &str) -> Result<ast::DataType> {
    let parser = Parser::new(&DIALECT).try_with_sql(name);
    parser
        .and_then(|mut parser| parser.parse_data_type())
        .map_err(|error| Error::parser(&error, ""))
}
