//! What concerns users.

use model::{ErrorKind, TenantId, UserId};

use crate::catalog::{ApiToken, Catalog, Entity, Key, PredefinedRole, Tenant, User};
use crate::command::{NewUser, UserChange};
use crate::error::{Error, Result};

use super::schedules::check_owns_no_schedule;
use super::tenants::tenant_of;
use super::{Changes, FIRST_USER, check_name};

/// Bounds the size of a user's row, which each change of a token rewrites.
const TOKENS_MAX: usize = 1_000;

pub(super) fn create_user(catalog: &Catalog, user: NewUser, changes: &mut Changes) -> Result<()> {
    create_within(catalog, None, user, changes)
}

/// Creates a user, or a role that is named within the instance of a first tenant.
pub(super) fn create_within(
    catalog: &Catalog,
    scope: Option<TenantId>,
    user: NewUser,
    changes: &mut Changes,
) -> Result<()> {
    check_is_free(catalog, scope, &user.name)?;
    changes.counters.user += 1;
    let id = UserId(changes.counters.user);
    let NewUser {
        name,
        verifier,
        admin,
        comment,
        must_change_password,
        rsa_public_key,
        login,
        replication,
        no_login,
    } = user;
    let user = User {
        id,
        name,
        scope,
        verifier,
        admin,
        comment,
        must_change_password,
        rsa_public_key,
        dialect: None,
        login,
        tokens: Vec::new(),
        replication,
        no_login,
        valid_until_us: None,
    };
    changes.put(Entity::User(user));
    Ok(())
}

fn check_is_free(catalog: &Catalog, scope: Option<TenantId>, name: &str) -> Result<()> {
    check_name("user", name)?;
    let instance = scope.and_then(|first| catalog.instance(first));
    match instance.and_then(|instance| instance.role_named(name)) {
        Some(_) => Err(Error::exists("role", name)),
        None if catalog.user_within(scope, name).is_some() => Err(Error::exists("user", name)),
        None => Ok(()),
    }
}

pub(super) fn user_of(catalog: &Catalog, id: UserId) -> Result<&User> {
    let user = catalog.user_by_id(id).filter(|_| PredefinedRole::of(id).is_none());
    user.map(AsRef::as_ref).ok_or_else(|| Error::not_found("user", &id.to_string()))
}

pub(super) fn alter_user(
    catalog: &Catalog,
    id: UserId,
    change: UserChange,
    changes: &mut Changes,
) -> Result<()> {
    let mut user = user_of(catalog, id)?.clone();
    let is_first = user.name == FIRST_USER;
    // A user is found by its name alone.
    if matches!(change, UserChange::NoLogin(false) | UserChange::Admin(true))
        && let Some(first) = user.scope.take()
    {
        check_is_free(catalog, None, &user.name)?;
        super::instances::check_room_for_login(catalog, tenant_of(catalog, first)?)?;
    }
    match change {
        UserChange::Rename(name) => {
            check_is_free(catalog, user.scope, &name)?;
            if catalog.tenants_naming(id).any(|one| catalog.scoped_role(one.id, &name).is_some()) {
                return Err(Error::exists("role", &name));
            }
            if is_first {
                return Err(protected());
            }
            user.name = name;
        }
        UserChange::Verifier(verifier) => {
            if let Some(other) = unprotected_founder(catalog, &user) {
                changes.put(Entity::User(User { verifier: verifier.clone(), ..other.clone() }));
            }
            user.verifier = verifier;
        }
        UserChange::NoLogin(true) | UserChange::ValidUntil(Some(_)) if is_first => {
            return Err(protected());
        }
        UserChange::NoLogin(no_login) => user.no_login = no_login,
        UserChange::ValidUntil(end_us) => user.valid_until_us = end_us,
        UserChange::Admin(_) if is_first => return Err(protected()),
        UserChange::Admin(admin) => user.admin = admin,
        UserChange::Replication(may) => user.replication = may,
        UserChange::Comment(comment) => user.comment = comment,
        UserChange::MustChangePassword(must) => user.must_change_password = must,
        UserChange::RsaPublicKey(key) => user.rsa_public_key = key,
        UserChange::Dialect(dialect) => user.dialect = dialect,
        // The first user stays the way in when an issuer or an authority fails.
        UserChange::Login(login) if is_first && !login.is_password() => return Err(protected()),
        UserChange::Login(login) => user.login = login,
        UserChange::AddToken(token) => {
            check_new_token(catalog, &user, &token)?;
            user.tokens.push(token);
        }
        UserChange::DropToken(name) => user.tokens.retain(|token| token.name != name),
    }
    changes.put(Entity::User(user));
    Ok(())
}

/// Returns the other of the two administrators that a cluster with `--postgres` begins with, while
/// neither has a password. Who knows only one of them must not leave the other open.
fn unprotected_founder<'a>(catalog: &'a Catalog, user: &User) -> Option<&'a User> {
    let is_open = |one: &User| one.admin && one.verifier.is_none() && one.rsa_public_key.is_none();
    if !is_open(user) {
        return None;
    }
    let founder = catalog.tenants().find_map(|one| one.postgres.as_ref()?.founder)?;
    let both = [crate::FIRST_USER_ID, founder];
    let other = catalog.user_by_id(both.into_iter().find(|id| *id != user.id)?)?;
    (both.contains(&user.id) && is_open(other)).then_some(other)
}

fn check_new_token(catalog: &Catalog, user: &User, token: &ApiToken) -> Result<()> {
    check_name("token", &token.name)?;
    if user.token(&token.name).is_some() {
        return Err(Error::exists("token", &token.name));
    }
    if let Some((owner, same)) = catalog.token_by_hash(&token.hash) {
        let message = format!("token \"{}\" of user \"{}\" has this hash", same.name, owner.name);
        return Err(Error::refused(ErrorKind::AlreadyExists, message));
    }
    if user.tokens.len() >= TOKENS_MAX {
        let message = format!("user \"{}\" has {TOKENS_MAX} tokens: drop one first", user.name);
        return Err(Error::refused(ErrorKind::LimitReached, message));
    }
    Ok(())
}

fn protected() -> Error {
    let message = format!("user \"{FIRST_USER}\" is protected");
    Error::refused(ErrorKind::Conflict, message)
}

pub(super) fn drop_user(catalog: &Catalog, id: UserId, changes: &mut Changes) -> Result<()> {
    if user_of(catalog, id)?.name == FIRST_USER {
        return Err(protected());
    }
    check_owns_no_schedule(catalog, user_of(catalog, id)?)?;
    if let Some(dependent) = catalog.dependent_of_role(id) {
        let message =
            format!("role \"{}\" cannot be dropped: {dependent}", user_of(catalog, id)?.name);
        return Err(Error::refused(ErrorKind::Conflict, message));
    }
    for old in catalog.tenants_naming(id) {
        let mut tenant = Tenant::clone(old);
        tenant.members.remove(&id);
        super::instances::forget_role(&mut tenant, id);
        if tenant != **old {
            changes.put(Entity::Tenant(tenant));
        }
    }
    changes.delete(Key::User(id));
    Ok(())
}
