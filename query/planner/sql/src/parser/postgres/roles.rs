//! Reads CREATE, ALTER and DROP ROLE, and the grants of roles.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use meta::RoleChange;
use values::error::Error;

use super::{connection_limit, head, is_end, role_name};
use crate::parser::definition::{boolean, cascade, if_exists, if_not_exists, user_option};
use crate::parser::routines::{list, string};
use crate::parser::{Parsed, expect, name, removed_setting, settings, skip, take, take_all, word};
use crate::statement::postgres::{PostgresStatement, RoleGrant, RoleName, RoleOptions};

/// Our own options, which may follow SET.
const USER_OPTIONS: [&str; 9] = [
    "PASSWORD",
    "HASH_PASSWORD",
    "RSA_PUBLIC_KEY",
    "MUST_CHANGE_PASSWORD",
    "LOGIN",
    "COMMENT",
    "GRANTED_ADMIN",
    "REPLICATION",
    "NOREPLICATION",
];

pub(super) fn create(p: &mut Parser<'_>) -> Parsed<PostgresStatement> {
    let is_user = head(p) == "USER";
    let mut options = RoleOptions { logs_in: Some(is_user), is_user, ..RoleOptions::default() };
    let (if_not_exists, name, mut grants) = (if_not_exists(p), name(p)?, Vec::new());
    let own = || vec![RoleName::Named(name.clone())];
    take(p, "WITH");
    while !is_end(p) {
        let is_of_option = word(p, 0) == "ADMIN";
        if take_all(p, &["IN", "ROLE"]) || take_all(p, &["IN", "GROUP"]) {
            grants.push(RoleGrant {
                roles: list(p, role_name)?,
                members: own(),
                ..RoleGrant::default()
            });
        } else if take_all(p, &["INHERIT", "MEMBER"]) {
            options.count += 1;
        } else if take_all(p, &["INHERIT", "OWNER"]) {
            options.count += 1;
            let roles = vec![RoleName::Named("owner".to_owned())];
            grants.push(RoleGrant { roles, members: own(), ..RoleGrant::default() });
        } else if take(p, "ROLE") || take(p, "USER") || take(p, "ADMIN") {
            grants.push(RoleGrant {
                roles: own(),
                members: list(p, role_name)?,
                is_of_option,
                ..RoleGrant::default()
            });
        } else {
            option(p, &mut options)?;
        }
    }
    Ok(PostgresStatement::CreateRole { name, if_not_exists, options, grants })
}

pub(super) fn alter(p: &mut Parser<'_>) -> Parsed<PostgresStatement> {
    let is_user = head(p) == "USER";
    let role = if take(p, "ALL") { RoleName::Public } else { subject(p, is_user)? };
    if take(p, "UNSET") && removed_setting::take_name(p) {
        return Ok(PostgresStatement::AlterRole(role, RoleOptions::default()));
    }
    if take_all(p, &["RENAME", "TO"]) {
        return Ok(PostgresStatement::RenameRole(role, name(p)?));
    }
    let revoke = take_all(p, &["DROP", "USER"]);
    if revoke || take_all(p, &["ADD", "USER"]) {
        let (roles, members) = (vec![role], list(p, role_name)?);
        return Ok(PostgresStatement::GrantRole(RoleGrant {
            roles,
            members,
            revoke,
            ..RoleGrant::default()
        }));
    }
    let database = take_all(p, &["IN", "DATABASE"]).then(|| name(p)).transpose()?;
    if database.is_some()
        || (settings::is_clause(p) && !USER_OPTIONS.contains(&word(p, 1).as_str()))
    {
        let role = Some(role).filter(|role| *role != RoleName::Public);
        return Ok(PostgresStatement::Setting { role, database, change: settings::clause(p)? });
    }
    take(p, "SET");
    take(p, "WITH");
    let mut options = RoleOptions::default();
    while !is_end(p) {
        option(p, &mut options)?;
    }
    Ok(PostgresStatement::AlterRole(role, options))
}

/// Reads the role that a statement alters or drops.
fn subject(p: &mut Parser<'_>, is_user: bool) -> Parsed<RoleName> {
    let is_current =
        ["CURRENT_USER", "CURRENT_ROLE", "SESSION_USER"].contains(&word(p, 0).as_str());
    match is_user {
        _ if is_current => role_name(p),
        true => name(p).map(RoleName::User),
        false => name(p).map(RoleName::Named),
    }
}

fn option(p: &mut Parser<'_>, options: &mut RoleOptions) -> Parsed<()> {
    options.count += 1;
    take(p, "ENCRYPTED");
    let written = word(p, 0);
    let (bare, is_on) =
        written.strip_prefix("NO").map_or((written.as_str(), true), |bare| (bare, false));
    p.advance_token();
    match bare {
        "SUPERUSER" => options.role.push(RoleChange::IsSuperuser(is_on)),
        "CREATEDB" => options.role.push(RoleChange::CreatesDatabases(is_on)),
        "CREATEROLE" => options.role.push(RoleChange::CreatesRoles(is_on)),
        "INHERIT" => options.role.push(RoleChange::InheritsNothing(!is_on)),
        "BYPASSRLS" => options.role.push(RoleChange::BypassesPolicies(is_on)),
        "LOGIN"
            if !matches!(p.peek_token_ref().token, Token::Eq | Token::SingleQuotedString(_)) =>
        {
            options.logs_in = Some(is_on)
        }
        "CONNECTION" if take(p, "LIMIT") => {
            options.role.push(RoleChange::Connections(connection_limit(p)?))
        }
        "VALID" if take(p, "UNTIL") => options.valid_until = Some(string(p)?),
        "PASSWORD" if take(p, "NULL") => options.drops_password = true,
        _ => {
            p.prev_token();
            user_option(p, &mut options.user)?;
        }
    }
    skip(p, &Token::Comma);
    Ok(())
}

pub(super) fn drop_roles(p: &mut Parser<'_>) -> Parsed<PostgresStatement> {
    let (is_user, if_exists) = (head(p) == "USER", if_exists(p));
    let named = if is_user { RoleName::User } else { RoleName::Named };
    let names = list(p, name)?.into_iter().map(named).collect();
    Ok(PostgresStatement::DropRoles { if_exists, names })
}

pub(super) fn grant(p: &mut Parser<'_>) -> Parsed<PostgresStatement> {
    let revoke = name(p)? == "revoke";
    let is_of_option = revoke && take_all(p, &["ADMIN", "OPTION", "FOR"]);
    let roles = list(p, role_name)?;
    expect(p, if revoke { "FROM" } else { "TO" })?;
    let mut grant =
        RoleGrant { roles, members: list(p, role_name)?, revoke, is_of_option, inherits: None };
    if !revoke && take(p, "WITH") {
        for (option, is_on) in list(p, |p| Ok((name(p)?, take(p, "OPTION") || boolean(p)?)))? {
            match (option.as_str(), is_on) {
                ("admin", true) => grant.is_of_option = true,
                ("inherit", _) => grant.inherits = Some(is_on),
                ("set", true) => {}
                _ => {
                    return Err(Error::unsupported(format!(
                        "the option {option} {is_on} of a granted role"
                    ))
                    .into());
                }
            }
        }
    }
    // Dumps have it. Memberships do not depend on their grantors.
    if take_all(p, &["GRANTED", "BY"]) {
        role_name(p)?;
    }
    cascade(p);
    Ok(PostgresStatement::GrantRole(grant))
}
