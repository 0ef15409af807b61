//! Plans the roles that own or use the copied objects, and their privileges.
//!
//! Invariant: no role may do more here than there. A superuser becomes a plain role, and a role
//! whose password cannot be read does not log in.

use std::collections::BTreeSet;

use serde::Deserialize;
use values::error::Result;
use values::quoting::{name, text};

use crate::plan::{Plan, Step};
use crate::postgres::client::Client;
use crate::postgres::{name_array, oid_array};

/// The owner of a schema stays here, so there it counts as a grantee.
const PRIVILEGES: &str = "SELECT o.oid::bigint, class, pg_get_userbyid(owner) AS owner, has_row_security,
      ARRAY(SELECT json_build_object('role', CASE WHEN grantee <> 0 THEN pg_get_userbyid(grantee) END,
          'privilege', privilege_type, 'is_grantable', is_grantable)
        FROM aclexplode(acl) WHERE grantee <> owner OR class = 'SCHEMA') AS grants
    FROM (SELECT oid, 'TABLE', relowner, relacl, relrowsecurity FROM pg_class
      UNION ALL SELECT oid, 'FUNCTION', proowner, coalesce(proacl, acldefault('f', proowner)), false FROM pg_proc
      UNION ALL SELECT oid, 'SCHEMA', nspowner, coalesce(nspacl, acldefault('n', nspowner)), false FROM pg_namespace
    ) o (oid, class, owner, acl, has_row_security) WHERE oid = ANY";
const DATABASE_OWNER: &str =
    "SELECT pg_get_userbyid(datdba) FROM pg_database WHERE datname = current_database()";
/// Some roles `$1`, with their members and the roles that they are members of.
const ROLES: &str = "WITH RECURSIVE wanted (oid) AS (
      SELECT oid FROM pg_roles WHERE rolname = ANY ($1)
      UNION SELECT member FROM pg_auth_members WHERE pg_get_userbyid(roleid) IN ('pg_read_all_data', 'pg_write_all_data')
      UNION SELECT CASE wanted.oid WHEN roleid THEN member ELSE roleid END
        FROM wanted JOIN pg_auth_members ON wanted.oid IN (roleid, member) WHERE pg_get_userbyid(wanted.oid) !~ '^pg_')
    SELECT rolname, rolsuper, rolinherit, rolcreaterole, rolcreatedb, rolcanlogin, rolconnlimit, rolpassword,
      CASE WHEN isfinite(rolvaliduntil) THEN rolvaliduntil::text END AS valid_until,
      ARRAY(SELECT json_build_array(parent.rolname, admin_option) FROM pg_auth_members m
        JOIN pg_roles parent ON parent.oid = roleid WHERE member = r.oid AND NOT parent.rolsuper
          AND coalesce(to_json(m) ->> 'inherit_option', r.rolinherit::text) = r.rolinherit::text) AS parents
    FROM $2 r JOIN wanted USING (oid) WHERE rolname !~ '^pg_' ORDER BY 1";
const LEFT_OUT: &str = "SELECT 'default privileges' WHERE EXISTS (SELECT FROM pg_default_acl)
    UNION ALL SELECT 'the settings of roles and of the database' WHERE EXISTS (SELECT FROM pg_db_role_setting
      LEFT JOIN pg_database d ON d.oid = setdatabase WHERE setdatabase = 0 OR datname = current_database())
    UNION ALL SELECT 'privileges on columns' WHERE EXISTS (SELECT FROM pg_attribute WHERE attacl IS NOT NULL AND attrelid = ANY ($1))";

/// An object that has an owner and privileges.
pub(super) struct Securable {
    /// As `ALTER` has it.
    kind: &'static str,
    oid: u32,
    /// Its name here, as SQL.
    own: String,
    /// False for a sequence that belongs to a table, and for a schema.
    pub(super) takes_owner: bool,
}

#[derive(Deserialize)]
struct Privileges {
    oid: u32,
    class: String,
    owner: String,
    has_row_security: bool,
    grants: Vec<Grant>,
}

#[derive(Deserialize)]
struct Grant {
    /// `None` for `PUBLIC`.
    role: Option<String>,
    privilege: String,
    is_grantable: bool,
}

#[derive(Deserialize)]
struct Role {
    rolname: String,
    rolsuper: bool,
    rolinherit: bool,
    rolcreaterole: bool,
    rolcreatedb: bool,
    rolcanlogin: bool,
    rolconnlimit: i32,
    rolpassword: Option<String>,
    valid_until: Option<String>,
    /// The roles that it is a member of, and whether it has their admin option.
    parents: Vec<(String, bool)>,
}

impl Securable {
    pub(super) fn new(kind: &'static str, oid: u32, own: String) -> Self {
        Self { kind, oid, own, takes_owner: kind != "SCHEMA" }
    }

    pub(super) fn owner_statement(&self, owner: &str) -> String {
        format!("ALTER {} {} OWNER TO {}", self.kind, self.own, name(owner))
    }

    /// Returns the catalog that has it.
    fn class(&self) -> &'static str {
        match self.kind {
            "FUNCTION" | "PROCEDURE" => "FUNCTION",
            "SCHEMA" => "SCHEMA",
            _ => "TABLE",
        }
    }

    fn plan(&self, privileges: &Privileges, plan: &mut Plan) {
        let Self { kind, own, .. } = self;
        if self.takes_owner {
            let statement = self.owner_statement(&privileges.owner);
            plan.last_steps.push(Step::optional(format!("the owner of {own}"), statement));
        }
        if privileges.has_row_security {
            return plan
                .notices
                .push(format!("the privileges on {own} are left out: it has row security"));
        }
        let on = format!("ON {} {own}", if kind.ends_with("VIEW") { "TABLE" } else { kind });
        let mut statements = Vec::new();
        // A new function is open to all.
        let is_function = self.class() == "FUNCTION";
        if is_function && privileges.grants.iter().all(|grant| grant.role.is_some()) {
            statements.push(format!("REVOKE ALL {on} FROM PUBLIC"));
        }
        for Grant { role, privilege, is_grantable } in
            privileges.grants.iter().filter(|grant| !is_function || grant.role.is_some())
        {
            let role = role.as_deref().map_or_else(|| "PUBLIC".to_owned(), name);
            let option = if *is_grantable { " WITH GRANT OPTION" } else { "" };
            statements.push(format!("GRANT {privilege} {on} TO {role}{option}"));
        }
        plan.last_steps.extend(statements.into_iter().map(|one| Step::optional(one.clone(), one)));
    }
}

impl Role {
    fn step(&self, notices: &mut Vec<String>) -> Step {
        let own = name(&self.rolname);
        let password = self.rolpassword.as_ref().filter(|one| one.starts_with("SCRAM-SHA-256$"));
        if self.rolsuper {
            notices.push(format!("role {own} does not become a superuser"));
        }
        if self.rolcanlogin && password.is_none() {
            notices.push(format!(
                "role {own} comes without LOGIN, because it has no SCRAM password that the user may read"
            ));
        }
        let flags = [
            (" LOGIN", self.rolcanlogin && password.is_some()),
            (" NOINHERIT", !self.rolinherit),
            (" CREATEROLE", self.rolcreaterole),
            (" CREATEDB", self.rolcreatedb),
        ];
        let mut create = format!("CREATE ROLE {own}");
        create.extend(flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag)));
        create.extend(
            (self.rolconnlimit >= 0).then(|| format!(" CONNECTION LIMIT {}", self.rolconnlimit)),
        );
        create
            .extend(self.valid_until.as_ref().map(|until| format!(" VALID UNTIL {}", text(until))));
        let secret = password.map(|password| format!(" PASSWORD {}", text(password)));
        Step { secret, ..Step::optional(format!("role {own}"), create) }
    }
}

/// Plans the owners and privileges of some objects, and the roles that these and `others` name.
pub(super) async fn plan(
    client: &mut Client,
    securables: &[Securable],
    mut others: BTreeSet<String>,
    plan: &mut Plan,
) -> Result<()> {
    let oids = oid_array(&securables.iter().map(|one| one.oid).collect::<Vec<_>>());
    let mut all: Vec<Privileges> = client.records(&format!("{PRIVILEGES} ({oids})")).await?;
    let database_owner = client.value(DATABASE_OWNER).await?;
    for grant in all.iter_mut().flat_map(|privileges| &mut privileges.grants) {
        if grant.role.as_deref() == Some("pg_database_owner") {
            grant.role.clone_from(&database_owner);
        }
    }
    for securable in securables {
        let is_own = |one: &&Privileges| one.oid == securable.oid && one.class == securable.class();
        if let Some(privileges) = all.iter().find(is_own) {
            others.insert(privileges.owner.clone());
            others.extend(privileges.grants.iter().filter_map(|grant| grant.role.clone()));
            securable.plan(privileges, plan);
        }
    }
    let reads_passwords = client.value("SELECT has_table_privilege('pg_authid', 'SELECT')").await?;
    let catalog = if reads_passwords.as_deref() == Some("t") { "pg_authid" } else { "pg_roles" };
    let names = name_array(&Vec::from_iter(others));
    let roles: Vec<Role> =
        client.records(&ROLES.replace("$2", catalog).replace("$1", &names)).await?;
    for role in &roles {
        plan.roles.push(role.step(&mut plan.notices));
    }
    for role in &roles {
        for (parent, is_admin) in &role.parents {
            let option = if *is_admin { " WITH ADMIN OPTION" } else { "" };
            let grant = format!("GRANT {} TO {}{option}", name(parent), name(&role.rolname));
            plan.roles.push(Step::optional(grant.clone(), grant));
        }
    }
    let left_out = client.query(&LEFT_OUT.replace("$1", &oids)).await?;
    plan.notices
        .extend(left_out.iter().flatten().flatten().map(|what| format!("{what} are left out")));
    Ok(())
}
