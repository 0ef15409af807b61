//! What protects the rows of a relation beyond its grants: policies, and the options of a view.
// FORMAT: docs/formats/meta.md, version 7

use model::{TableId, TenantId, UserId};
use serde::{Deserialize, Serialize};

use super::{Catalog, Privileges, Securable};

/// The row-level security of a relation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RowSecurity {
    /// Whether its policies count. Without a policy, no row is visible then.
    pub is_enabled: bool,
    /// Whether they count for its owner too.
    pub is_forced: bool,
    /// In the order of their names.
    pub policies: Vec<RowPolicy>,
    /// The options of a plain view.
    pub view: ViewSecurity,
}

/// What CREATE POLICY has defined. Each condition is stored as the query `SELECT 1 FROM schema.table
/// WHERE condition`, so that it is bound and follows renames as other queries do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowPolicy {
    /// Unique within its relation.
    pub name: String,
    /// A row needs one permissive policy, and all restrictive ones.
    pub is_permissive: bool,
    /// The one of SELECT, INSERT, UPDATE and DELETE that it is for; `None` is ALL.
    pub command: Option<Privileges>,
    /// The roles that it is for, or [`crate::PUBLIC_ROLE`].
    pub roles: Vec<UserId>,
    /// The condition of stored rows.
    pub using: Option<String>,
    /// The condition of new rows, if it is another.
    pub check: Option<String>,
}

/// The options of a view. One that was never set is `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ViewSecurity {
    /// `security_barrier`.
    pub barrier: Option<bool>,
    /// `security_invoker`.
    pub invoker: Option<bool>,
    /// `check_option`.
    pub check: Option<CheckOption>,
}

/// Which conditions a row that is written through a view must meet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckOption {
    /// That of the view itself.
    Local,
    /// Those of the views below it too.
    Cascaded,
}

impl RowSecurity {
    /// The most policies of a relation.
    pub const POLICIES_MAX: usize = 256;

    /// Returns whether nothing is set.
    pub fn is_unset(&self) -> bool {
        *self == Self::default()
    }
}

impl ViewSecurity {
    /// Returns whether no condition of a query may see the rows that the view leaves out.
    pub fn is_barrier(self) -> bool {
        self.barrier == Some(true)
    }

    /// Returns whether the view reads with the privileges of the current role.
    pub fn is_invoker(self) -> bool {
        self.invoker == Some(true)
    }

    /// Returns the options that are set, as `name=value`.
    pub fn listed(self) -> Vec<String> {
        let barrier = self.barrier.map(|is_on| format!("security_barrier={is_on}"));
        let invoker = self.invoker.map(|is_on| format!("security_invoker={is_on}"));
        let check = self.check.map(|option| format!("check_option={}", option.name()));
        [barrier, invoker, check].into_iter().flatten().collect()
    }
}

impl CheckOption {
    /// Returns its name in SQL.
    pub fn name(self) -> &'static str {
        match self {
            Self::Local => "local",
            Self::Cascaded => "cascaded",
        }
    }
}

impl Catalog {
    /// Returns the row-level security of a relation, if anything of it is set.
    pub fn row_security(&self, relation: TableId) -> Option<&RowSecurity> {
        let acl = self.acls.get(&Securable::Relation(relation))?;
        Some(&acl.rows).filter(|rows| !rows.is_unset())
    }

    /// Returns the options of a view.
    pub fn view_security(&self, view: TableId) -> ViewSecurity {
        self.row_security(view).map(|rows| rows.view).unwrap_or_default()
    }

    /// Does [`super::Acl::has_restrictions`] for a relation.
    pub fn has_restrictions(&self, relation: TableId) -> bool {
        let acl = self.acls.get(&Securable::Relation(relation));
        acl.is_some_and(|acl| acl.has_restrictions())
    }

    /// Returns the relations of a tenant that have policies.
    pub fn relations_with_policies(&self, tenant: TenantId) -> impl Iterator<Item = TableId> {
        let ids = self.databases(tenant).flat_map(move |schema| {
            let views = self.views(schema.id).map(|view| view.id);
            self.relations(schema.id).map(|table| table.id).chain(views)
        });
        ids.filter(move |id| self.row_security(*id).is_some_and(|rows| !rows.policies.is_empty()))
    }

    /// Returns the names of the columns of a table or a view.
    pub fn column_names(&self, relation: TableId) -> Vec<&str> {
        match (self.table_by_id(relation), self.view_by_id(relation)) {
            (Some(table), _) => match table.definition() {
                Some(defined) => defined.columns.iter().map(|one| one.name.as_str()).collect(),
                None => table.columns.iter().map(|one| one.name.as_str()).collect(),
            },
            (None, Some(view)) => view.columns.iter().map(|(name, _)| name.as_str()).collect(),
            (None, None) => Vec::new(),
        }
    }
}
