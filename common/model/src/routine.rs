//! The definitions of users' functions, and of the triggers that call them.
// FORMAT: docs/formats/meta.md, v5

use serde::{Deserialize, Serialize};

use crate::ids::ColumnId;

/// What `CREATE FUNCTION` has defined.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Routine {
    /// Its name, which functions with other inputs may share.
    pub name: String,
    /// Tells it from the other functions of its database, for its OID. The catalog chooses it.
    pub number: u16,
    /// In the order in which they are written; the columns of `RETURNS TABLE` come last.
    pub arguments: Vec<Argument>,
    /// A type or a table as SQL, or one of [`VOID`], [`TRIGGER`] and [`RECORD`].
    pub returns: String,
    /// Whether it returns any number of these.
    pub returns_set: bool,
    /// The language of its body.
    pub language: Language,
    /// What its result depends on.
    pub volatility: Volatility,
    /// Whether it is not run if an argument is NULL.
    pub is_strict: bool,
    /// Its source.
    pub body: String,
    /// Whether CALL runs it, instead of an expression.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_procedure: bool,
    /// Whether its last input is an array of any number of arguments.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_variadic: bool,
    /// Whether it runs with the privileges of its owner.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_security_definer: bool,
    /// The settings that it runs with.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub settings: Vec<(String, String)>,
    /// What COMMENT ON has said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
}

/// The result of a function that has none.
pub const VOID: &str = "void";
/// The result of a function that triggers call.
pub const TRIGGER: &str = "trigger";
/// The result of a function with several outputs.
pub const RECORD: &str = "record";

/// An input or an output of a function.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Argument {
    /// Empty if it has none.
    pub name: String,
    /// Which way its value goes.
    pub mode: Mode,
    /// Its type as `format_type` spells it, without modifiers.
    pub type_name: String,
    /// An SQL expression.
    pub default: Option<String>,
}

/// Which way the value of an argument goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// `IN`.
    In,
    /// `OUT`.
    Out,
    /// `INOUT`.
    InOut,
    /// A column of `RETURNS TABLE`.
    Table,
}

/// The language of a function.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Language {
    /// A list of statements, the last of which gives the result.
    Sql,
    /// PL/pgSQL.
    Plpgsql,
}

/// What the result of a function depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Volatility {
    /// Its arguments.
    Immutable,
    /// Also tables and settings.
    Stable,
    /// Anything. Only such a function may write.
    Volatile,
}

/// A row trigger of an ordinary table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trigger {
    /// Its name, which no other trigger of the table has.
    pub name: String,
    /// Whether it runs before its row is written, or else at the end of the statement.
    pub is_before: bool,
    /// Whether it runs once for a statement instead of for each row.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_for_statement: bool,
    /// What it runs for.
    pub events: Vec<Event>,
    /// The columns of `UPDATE OF`; empty for any.
    pub columns: Vec<ColumnId>,
    /// The SQL condition of `WHEN`.
    pub condition: Option<String>,
    /// A function without inputs.
    pub function: String,
    /// The database of that function, if it is not the table's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub function_database: Option<String>,
    /// What that finds in `TG_ARGV`.
    pub arguments: Vec<String>,
    /// Whether it runs.
    pub is_enabled: bool,
}

/// A kind of change of a row, in the order in which PostgreSQL lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Event {
    /// `INSERT` or `COPY`.
    Insert,
    /// `DELETE`.
    Delete,
    /// `UPDATE`.
    Update,
    /// `TRUNCATE`.
    Truncate,
}

impl Routine {
    /// Returns `function` or `procedure`.
    pub fn kind(&self) -> &'static str {
        if self.is_procedure { "procedure" } else { "function" }
    }

    /// Returns the arguments that a call gives.
    pub fn inputs(&self) -> impl Iterator<Item = &Argument> {
        self.arguments.iter().filter(|one| one.is_input())
    }

    /// Returns the arguments that are columns of its result.
    pub fn outputs(&self) -> impl Iterator<Item = &Argument> {
        self.arguments.iter().filter(|one| one.mode != Mode::In)
    }

    /// Returns the types that tell it from other functions of its name.
    pub fn input_types(&self) -> Vec<&str> {
        self.inputs().map(|one| one.type_name.as_str()).collect()
    }

    /// Returns whether a trigger of its database calls it by its bare name.
    pub fn serves(&self, trigger: &Trigger) -> bool {
        self.returns == TRIGGER
            && self.name == trigger.function
            && trigger.function_database.is_none()
    }
}

impl Argument {
    /// Returns whether a call gives it.
    pub fn is_input(&self) -> bool {
        matches!(self.mode, Mode::In | Mode::InOut)
    }
}

impl Trigger {
    /// Returns what follows `FOR EACH`.
    pub fn level(&self) -> &'static str {
        if self.is_for_statement { "STATEMENT" } else { "ROW" }
    }

    /// Returns whether it runs for a change. `assigned` are the columns that an UPDATE sets.
    pub fn runs_for(&self, event: Event, assigned: &[ColumnId]) -> bool {
        let is_named = event != Event::Update
            || self.columns.is_empty()
            || self.columns.iter().any(|id| assigned.contains(id));
        self.is_enabled && self.events.contains(&event) && is_named
    }
}

impl Event {
    /// Returns its keyword.
    pub fn sql(self) -> &'static str {
        match self {
            Self::Insert => "INSERT",
            Self::Delete => "DELETE",
            Self::Update => "UPDATE",
            Self::Truncate => "TRUNCATE",
        }
    }
}
