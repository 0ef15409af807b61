//! Roles of a tenant: made, dropped, given to members, and what is granted to them.

use meta::{Command, GrantChange, GrantObject, Role, TenantChange};
use sql::statement::definition::{GrantStatement, GrantedOn, Membership};
use values::error::{Error, Result};

use crate::ddl::skip;
use crate::ddl::user_id;
use crate::output::Output;
use runtime::access::Need;
use session::Session;

/// Finds a role of the tenant by name.
pub(crate) fn role_named(tenant: &meta::Tenant, name: &str) -> Result<Role> {
    match name {
        "owner" => Ok(Role::Owner),
        "member" => Ok(Role::Member),
        custom if tenant.roles.contains_key(custom) => Ok(Role::Custom(custom.to_owned())),
        other => {
            let mut known: Vec<&str> = vec!["owner", "member"];
            known.extend(tenant.roles.keys().map(String::as_str));
            let message = format!("role \"{other}\" does not exist");
            Err(Error::new("42704", message).hint(format!("roles are {}", known.join(", "))))
        }
    }
}

pub fn own_tenant(session: &Session) -> Result<std::sync::Arc<meta::Tenant>> {
    let catalog = session.catalog();
    let tenant = catalog.tenant_by_id(session.identity().tenant).cloned();
    tenant.ok_or_else(|| Error::new("3D000", "the tenant of this session was dropped"))
}

/// Makes all changes, or none.
async fn change_own_tenant(session: &Session, changes: Vec<TenantChange>) -> Result<()> {
    let tenant = session.identity().tenant;
    let commands = changes.into_iter().map(|change| Command::AlterTenant { tenant, change });
    session.submit_all(commands.collect()).await
}

pub(crate) async fn create_role(
    session: &Session,
    name: &str,
    if_not_exists: bool,
    inherits: meta::SystemRole,
) -> Result<Output> {
    session.check(Need::Govern)?;
    if if_not_exists && own_tenant(session).and_then(|tenant| role_named(&tenant, name)).is_ok() {
        return Ok(skip(session, "role", name, "already exists", "CREATE ROLE"));
    }
    change_own_tenant(session, vec![TenantChange::AddRole(name.to_owned(), inherits)]).await?;
    Ok(Output::Done("CREATE ROLE"))
}

/// Returns whether the tenant has a role of that name.
pub(crate) fn has_role(session: &Session, name: &str) -> bool {
    own_tenant(session).is_ok_and(|tenant| tenant.roles.contains_key(name))
}

pub(crate) async fn drop_role(session: &Session, name: &str) -> Result<Output> {
    session.check(Need::Govern)?;
    change_own_tenant(session, vec![TenantChange::DropRole(name.to_owned())]).await?;
    Ok(Output::Done("DROP ROLE"))
}

/// Runs GRANT or REVOKE of privileges: all names are looked up before the first is changed.
pub(crate) async fn grant(session: &Session, statement: &GrantStatement) -> Result<Output> {
    session.check(Need::Govern)?;
    let tenant = own_tenant(session)?;
    let mut commands = Vec::new();
    for role in &statement.roles {
        if !tenant.roles.contains_key(role) {
            return Err(no_such_role(session, role));
        }
        for (level, object) in &statement.grants {
            let object = granted_on(session, object)?;
            if !statement.revoke {
                commands.extend(session.ownership_for_grant(object));
            }
            let change = GrantChange { object, level: *level, revoke: statement.revoke };
            let change = TenantChange::Grant(role.clone(), change);
            commands.push(Command::AlterTenant { tenant: tenant.id, change });
        }
    }
    session.submit_all(commands).await?;
    Ok(Output::Done(if statement.revoke { "REVOKE" } else { "GRANT" }))
}

fn no_such_role(session: &Session, name: &str) -> Error {
    let error = Error::new("42704", format!("role \"{name}\" does not exist"));
    match name {
        "owner" | "member" => Error::new("0A000", format!("role \"{name}\" cannot be changed"))
            .hint("make a role that inherits it"),
        _ if session.catalog().user(name).is_some() => {
            error.hint(format!("\"{name}\" is a user: grant to a role, then GRANT role TO {name}"))
        }
        _ => error.hint(format!("make it first: CREATE ROLE {name}")),
    }
}

fn granted_on(session: &Session, object: &GrantedOn) -> Result<GrantObject> {
    Ok(match object {
        GrantedOn::Database(name) => GrantObject::Database(session.user_database(name)?.id),
        GrantedOn::Table(name) if session.is_temporary(name) => {
            return Err(Error::unsupported("a privilege on a temporary table"));
        }
        GrantedOn::Table(name) => GrantObject::Table(
            match session.external(name).map(|(_, table)| table).or(session.view_named(name)) {
                Some(view) => view.id,
                None => match session.relation_named(name) {
                    Some(relation) => relation.id,
                    None => session.user_table(name)?.1.id,
                },
            },
        ),
    })
}

/// Runs `GRANT role TO user` and `REVOKE role FROM user`.
pub(crate) async fn change_membership(
    session: &Session,
    membership: &Membership,
) -> Result<Output> {
    session.check(Need::Govern)?;
    let tenant = own_tenant(session)?;
    let role = role_named(&tenant, &membership.role)?;
    let users = membership.users.iter().map(|name| user_id(session, name));
    let mut changes = Vec::new();
    for user in users.collect::<Result<Vec<_>>>()? {
        changes.push(if membership.revoke {
            if tenant.members.get(&user) != Some(&role) {
                continue;
            }
            TenantChange::RemoveMember(user)
        } else {
            TenantChange::AddMember(user, role.clone())
        });
    }
    change_own_tenant(session, changes).await?;
    Ok(Output::Done(if membership.revoke { "REVOKE ROLE" } else { "GRANT ROLE" }))
}
