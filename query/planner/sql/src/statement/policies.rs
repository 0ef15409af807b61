//! The statements about row-level security and the options of views, as parsed.

use datafusion::sql::sqlparser::ast::Expr;
use meta::{Privileges, ViewSecurity};

use super::postgres::RoleName;

/// A change of what protects the rows of a relation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProtectRelation {
    pub relation: Vec<String>,
    /// Whether a missing relation or policy is skipped.
    pub if_exists: bool,
    pub actions: Vec<ProtectAction>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProtectAction {
    Enable(bool),
    Force(bool),
    CreatePolicy {
        name: String,
        is_permissive: bool,
        command: Option<Privileges>,
        clauses: Box<PolicyClauses>,
    },
    AlterPolicy {
        name: String,
        clauses: Box<PolicyClauses>,
    },
    RenamePolicy {
        old: String,
        new: String,
    },
    DropPolicy(String),
    /// Sets the options of a view that are not `None`.
    SetOptions(ViewSecurity),
    /// Resets those.
    ResetOptions(ViewSecurity),
}

/// What both CREATE POLICY and ALTER POLICY may say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PolicyClauses {
    /// Empty without TO.
    pub roles: Vec<RoleName>,
    pub using: Option<Expr>,
    pub check: Option<Expr>,
}
