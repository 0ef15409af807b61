//! Statements about users' functions, triggers and extensions, as parsed.

use std::ops::ControlFlow;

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
/// Makes a record of names and values, which alternate.
pub const NAMED_ROW: &str = "?named_row";

/// Stands before the name of a procedure in the query that CALL becomes.
pub const CALLED: &str = "?call";
/// The types that follow those of a call's arguments, each with that of its arrays.
pub const POLYMORPHIC: [(&str, &str); 2] =
    [("anyelement", "anyarray"), ("anycompatible", "anycompatiblearray")];
/// The types that stand for `anyelement`, and take only some of its types.
pub const NARROWER_ELEMENTS: [&str; 2] = ["anyenum", "anynonarray"];
/// The extensions whose functions are built in, with the versions of their interfaces.
pub const EXTENSIONS: [(&str, &str); 14] = [
    ("plpgsql", "1.0"),
    ("citext", "1.6"),
    ("cube", "1.5"),
    ("earthdistance", "1.1"),
    ("hstore", "1.8"),
    ("ltree", "1.2"),
    ("pg_stat_statements", "1.10"),
    ("pg_trgm", "1.6"),
    ("pgcrypto", "1.0"),
    ("postgis", "3.3.2"),
    ("postgis_topology", "3.3.2"),
    ("tablefunc", "1.0"),
    ("timescaledb_toolkit", "1.21.0"),
    ("uuid-ossp", "1.0"),
];
/// The extensions that only add kinds of indexes.
pub const INDEX_EXTENSIONS: [&str; 3] = ["btree_gin", "btree_gist", "bloom"];

/// DO, CALL, or a change of functions or extensions.
#[derive(Clone, Debug)]
pub enum RoutineStatement {
    Do(String),
    /// The query selects the outputs of the procedure.
    Call {
        name: Vec<String>,
        query: Box<ast::Query>,
    },
    Alter(Signature, Vec<RoutineOption>),
    Create {
        name: Vec<String>,
        routine: Routine,
        may_replace: bool,
        /// Whether its body follows RETURN, instead of being a string.
        has_return_body: bool,
        /// What a dump says of the jobs that run it.
        noted_jobs: Option<String>,
        /// Each `schema.name` in it, because the types of `routine` have lost their schemas.
        dotted_names: Vec<[String; 2]>,
    },
    Drop {
        functions: Vec<Signature>,
        tag: &'static str,
        if_exists: bool,
        cascade: bool,
    },
    /// ALTER FUNCTION … OWNER TO, which changes nothing.
    Owner(Signature),
    /// ALTER FUNCTION … RENAME TO.
    Rename(Signature, String),
    Extension(ExtensionChange),
    /// ALTER EXTENSION … UPDATE, which changes nothing.
    UpdateExtension(String),
}

/// CREATE EXTENSION or DROP EXTENSION.
#[derive(Clone, Debug)]
pub struct ExtensionChange {
    pub name: String,
    pub is_created: bool,
    /// IF EXISTS or IF NOT EXISTS.
    pub may_skip: bool,
    pub cascade: bool,
}

/// An option that CREATE FUNCTION and ALTER FUNCTION share.
#[derive(Clone, Debug)]
pub enum RoutineOption {
    Strict(bool),
    Volatility(model::routine::Volatility),
    SecurityDefiner(bool),
    Setting(meta::SettingChange),
    /// One that only advises PostgreSQL's planner.
    Advice,
}

impl RoutineOption {
    pub fn apply(&self, routine: &mut Routine) {
        match self {
            Self::Strict(is_strict) => routine.is_strict = *is_strict,
            Self::Volatility(volatility) => routine.volatility = *volatility,
            Self::SecurityDefiner(is_definer) => routine.is_security_definer = *is_definer,
            Self::Setting(meta::SettingChange::Reset) => routine.settings.clear(),
            Self::Setting(meta::SettingChange::One(name, value)) => {
                routine.settings.retain(|(own, _)| !own.eq_ignore_ascii_case(name));
                routine.settings.extend(value.clone().map(|value| (name.clone(), value)));
            }
            Self::Advice => {}
        }
    }
}

/// Returns whether a stored name of a type is among [`POLYMORPHIC`] or [`NARROWER_ELEMENTS`].
pub fn is_polymorphic(name: &str) -> bool {
    POLYMORPHIC.iter().any(|(element, array)| name == *element || name == *array)
        || NARROWER_ELEMENTS.contains(&name)
}

/// A function, as DROP names it.
#[derive(Clone, Debug, PartialEq, Eq)]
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
    /// Returns whether it is DO or CALL.
    pub fn runs_body(&self) -> bool {
        matches!(self, Self::Do(_) | Self::Call { .. })
    }

    /// Returns the command tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::Do(_) => "DO",
            Self::Call { .. } => "CALL",
            Self::Create { routine, .. } if routine.is_procedure => "CREATE PROCEDURE",
            Self::Create { .. } => "CREATE FUNCTION",
            Self::Drop { tag, .. } => tag,
            Self::Owner(_) | Self::Alter(..) | Self::Rename(..) => "ALTER FUNCTION",
            Self::Extension(change) if change.is_created => "CREATE EXTENSION",
            Self::UpdateExtension(_) => "ALTER EXTENSION",
            Self::Extension(_) => "DROP EXTENSION",
        }
    }

    /// Returns what logs say of it. A body may have a password.
    pub fn summary(&self) -> String {
        let object = match self {
            Self::Do(_) => "…".to_owned(),
            Self::Create { name, .. }
            | Self::Call { name, .. }
            | Self::Alter(Signature { name, .. }, _)
            | Self::Rename(Signature { name, .. }, _)
            | Self::Owner(Signature { name, .. }) => dotted(name),
            Self::Drop { functions, .. } => {
                functions.iter().map(|one| dotted(&one.name)).collect::<Vec<_>>().join(", ")
            }
            Self::Extension(ExtensionChange { name, .. }) | Self::UpdateExtension(name) => {
                name.clone()
            }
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

/// Checks the default of an argument as PostgreSQL does.
///
/// # Errors
/// 0A000 if it has a subquery.
pub fn check_default(default: &ast::Expr) -> Result<()> {
    struct Queries;
    impl ast::Visitor for Queries {
        type Break = Error;

        fn pre_visit_query(&mut self, _: &ast::Query) -> ControlFlow<Error> {
            let error = Error::unsupported("a subquery in the default of an argument");
            ControlFlow::Break(error.hint("move it into a function"))
        }
    }
    crate::visit::visit(default, &mut Queries).break_value().map_or(Ok(()), Err)
}
