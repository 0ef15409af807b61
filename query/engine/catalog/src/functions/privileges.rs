//! `has_table_privilege` and the like: whether a user may do something, by the rules of `access`.

use meta::{Privileges, Securable, SecurableKind};
use runtime::access::postgres::Actor;
use runtime::access::row_security::policies_apply;
use values::error::{Error, Result};
use values::named::ObjectNames;
use values::pg_type::{ACLITEM_ARRAY, BOOL, TEXT_ARRAY};

use crate::functions::catalog::truth;
use crate::functions::lookups::{Answer, Call, Lookup};
use crate::pg_catalog::acl;
use crate::pg_catalog::objects::tenant_oid;
use crate::pg_catalog::rows::text_array;
use runtime::access::{Identity, Need, check};

pub(super) const LOOKUPS: &[Lookup] = &[
    Lookup::new("has_table_privilege", (2, 3), BOOL, |call| of_relation(call, 1)),
    Lookup::new("has_any_column_privilege", (2, 3), BOOL, |call| of_columns(call, 1)),
    Lookup::new("has_column_privilege", (3, 4), BOOL, |call| of_columns(call, 2)),
    Lookup::new("row_security_active", (1, 1), BOOL, has_row_security),
    Lookup::new("has_schema_privilege", (2, 3), BOOL, of_schema),
    Lookup::new("has_database_privilege", (2, 3), BOOL, of_database),
    Lookup::new("has_function_privilege", (2, 3), BOOL, of_function),
    Lookup::new("has_language_privilege", (2, 3), BOOL, of_own),
    Lookup::new("has_sequence_privilege", (2, 3), BOOL, of_sequence),
    Lookup::new("has_tablespace_privilege", (2, 3), BOOL, of_own),
    Lookup::new("has_type_privilege", (2, 3), BOOL, of_own),
    Lookup::new("pg_has_role", (2, 3), BOOL, of_role),
    Lookup::new("acldefault", (2, 2), ACLITEM_ARRAY, default_acl),
    Lookup::new("__privileges", (1, 1), TEXT_ARRAY, privileges_of_acl),
];

/// Returns whose privileges are asked for, and where the argument is that names the object; `rest` arguments follow it.
fn who(call: &Call<'_>, rest: usize) -> Result<(Identity, usize)> {
    let asked = call.session.names.system.acting();
    if call.count() == rest + 1 {
        return Ok((asked, 0));
    }
    let system = &call.session.names.system;
    let name = match call.number(0) {
        Some(oid) => system.role(oid).unwrap_or_else(|| oid.to_string()),
        None => call.text(0).into_owned(),
    };
    let catalog = system.catalog();
    let known = match name.as_str() {
        "public" => Some(meta::PUBLIC_ROLE),
        _ => catalog.instance(asked.tenant).and_then(|instance| instance.role_named(&name)),
    };
    // An administrator also knows the users that have not entered the tenant.
    let knows_all = || check(&catalog, asked, Need::Administer).is_ok();
    let known = known.or_else(|| catalog.user(&name).filter(|_| knows_all()).map(|user| user.id));
    let missing = || Error::new("42704", format!("role \"{name}\" does not exist"));
    Ok((Identity::of(known.ok_or_else(missing)?, asked.tenant), 1))
}

/// Answers by the list of an object.
fn by_acl(call: &Call<'_>, who: Identity, object: Securable) -> Answer {
    let catalog = call.session.names.system.catalog();
    let Some(actor) = Actor::acting(&catalog, who) else { return Ok(None) };
    let of_tables = matches!(object, Securable::Relation(_)).then_some(SecurableKind::Table);
    let valid: Privileges =
        of_tables.into_iter().chain([catalog.kind_of(object)]).map(SecurableKind::all).collect();
    any_named(call, |name, with_option| {
        let wanted = Privileges::named(name).filter(|one| valid.contains(*one))?;
        let own = if with_option { actor.grantable(object) } else { actor.held(object) };
        Some(actor.is_superuser || own.contains(wanted))
    })
}

/// Returns whether one of the privileges in the last argument is held. `has` is told whether an option is asked for.
fn any_named(call: &Call<'_>, has: impl Fn(&str, bool) -> Option<bool>) -> Answer {
    let mut held = false;
    for one in call.text(call.count() - 1).to_ascii_uppercase().split(',').map(str::trim) {
        let bare = one
            .trim_end_matches("WITH GRANT OPTION")
            .trim_end_matches("WITH ADMIN OPTION")
            .trim_end();
        let unknown = || {
            Error::new("22023", format!("unrecognized privilege type: \"{}\"", bare.to_lowercase()))
        };
        held |= has(bare, bare != one).ok_or_else(unknown)?;
    }
    Ok(Some(truth(held)))
}

/// Returns whether one of the privileges named is held, which `need` tells the need of; `None` is no privilege at all.
fn holds(call: &Call<'_>, who: Identity, need: impl Fn(&str) -> Option<Need>) -> Answer {
    let catalog = call.session.names.system.catalog();
    any_named(call, |one, _| Some(check(&catalog, who, need(one)?).is_ok()))
}

fn of_relation(call: &Call<'_>, rest: usize) -> Answer {
    let (who, at) = who(call, rest)?;
    let oid = call.relation(at)?;
    let objects = call.session.names.system.objects();
    let Some(found) = objects.owning(oid) else {
        // What describes the catalog is read by all, and changed by nobody.
        let is_system = call.session.names.relation_name(oid).is_some();
        let reads = |one: &str| Some(if one == "SELECT" { Need::See } else { Need::Administer });
        return if is_system { holds(call, who, reads) } else { Ok(None) };
    };
    by_acl(call, who, found.securable())
}

/// Answers for the column that follows the relation, or else for any column.
fn of_columns(call: &Call<'_>, rest: usize) -> Answer {
    let ((who, at), system) = (who(call, rest)?, &call.session.names.system);
    let (catalog, objects) = (system.catalog(), system.objects());
    let Some((instance, found)) =
        catalog.instance(who.tenant).zip(objects.by_oid(call.relation(at)?))
    else {
        return of_relation(call, rest);
    };
    let mut columns: Vec<&str> = found.columns.iter().map(|one| one.name.as_str()).collect();
    if rest == 2 && call.is_text(at + 1) {
        let name = call.text(at + 1);
        columns.retain(|own| *own == name);
        if columns.is_empty() {
            let message =
                format!("column \"{name}\" of relation \"{}\" does not exist", found.name);
            return Err(Error::new(model::sqlstate::UNDEFINED_COLUMN, message));
        }
    } else if rest == 2 {
        let place = call.number(at + 1).and_then(|place| i16::try_from(place).ok());
        let Some(column) = place.and_then(|place| found.column(place)) else { return Ok(None) };
        columns = vec![column.name.as_str()];
    }
    let (actor, object) = (Actor::of(instance, who.user), found.securable());
    let acl = catalog.acl(object);
    any_named(call, |name, with_option| {
        let wanted = Privileges::named(name).filter(|one| Privileges::OF_COLUMNS.contains(*one))?;
        let of_column = |column: &&str| match with_option {
            true => actor.grantable_on_column(&acl, column),
            false => actor.held_on_column(&acl, column),
        };
        let whole = if with_option { actor.grantable(object) } else { actor.held(object) };
        Some((whole | columns.iter().map(of_column).collect()).contains(wanted))
    })
}

fn has_row_security(call: &Call<'_>) -> Answer {
    let (system, oid) = (&call.session.names.system, call.relation(0)?);
    let id = system.objects().by_oid(oid).and_then(|one| one.object?.table);
    Ok(Some(truth(id.is_some_and(|id| policies_apply(&system.catalog(), system.acting(), id)))))
}

fn of_sequence(call: &Call<'_>) -> Answer {
    let (who, at) = who(call, 1)?;
    let (oid, names) = (call.relation(at)?, &call.session.names);
    let objects = names.system.objects();
    let found = objects.by_oid(oid).filter(|found| found.parts.sequence.is_some());
    let Some(found) = found else {
        let Some((_, name)) = names.relation_name(oid) else { return Ok(None) };
        return Err(Error::new("42809", format!("\"{name}\" is not a sequence")));
    };
    by_acl(call, who, found.securable())
}

fn of_schema(call: &Call<'_>) -> Answer {
    let (who, at) = who(call, 1)?;
    let (system, name) = (&call.session.names.system, call.text(at));
    let schemas = system.schemas();
    let wanted = call.number(at).filter(|_| !call.is_text(at));
    let is_it = |(oid, known): &&(i32, String)| match wanted {
        Some(wanted) => *oid == wanted,
        None => *known == name,
    };
    let Some((oid, _)) = schemas.iter().find(is_it) else {
        let missing = Error::new("3F000", format!("schema \"{name}\" does not exist"));
        return if wanted.is_some() { Ok(None) } else { Err(missing) };
    };
    let objects = system.objects();
    let own = objects.namespaces.iter().find(|one| one.oid == *oid);
    if let Some(database) = own.and_then(|own| own.database) {
        return by_acl(call, who, Securable::Schema(database));
    }
    holds(call, who, |one| match one {
        "USAGE" => Some(Need::See),
        "CREATE" => Some(if own.is_some() { Need::See } else { Need::Administer }),
        _ => None,
    })
}

fn of_database(call: &Call<'_>) -> Answer {
    let (who, at) = who(call, 1)?;
    let name = call.text(at);
    let (catalog, oid) =
        (call.session.names.system.catalog(), call.number(at).filter(|_| !call.is_text(at)));
    let found = catalog
        .tenants_beside(who.tenant)
        .find(|one| oid.map_or(one.name == name, |oid| oid == tenant_oid(one.id)));
    if found.is_none() && call.is_text(at) && !call.session.names.system.is_named(&name) {
        return Err(Error::new("3D000", format!("database \"{name}\" does not exist")));
    }
    by_acl(call, who, Securable::Database(found.map_or(who.tenant, |one| one.id)))
}

fn of_function(call: &Call<'_>) -> Answer {
    let ((who, at), names) = (who(call, 1)?, &call.session.names);
    let oid = if call.is_text(at) {
        let missing = || {
            Error::new(
                model::sqlstate::UNDEFINED_FUNCTION,
                format!("function \"{}\" does not exist", call.text(at)),
            )
        };
        Some(names.oid(values::pg_type::REGPROCEDURE, &call.text(at))?.ok_or_else(missing)?)
    } else {
        call.number(at)
    };
    let found = names
        .system
        .objects()
        .functions
        .iter()
        .find(|one| Some(one.oid) == oid)
        .map(|one| one.object);
    found.map_or_else(|| of_own(call), |object| by_acl(call, who, object))
}

/// PostgreSQL's own functions, types and the like may be used by all.
fn of_own(call: &Call<'_>) -> Answer {
    let (who, _) = who(call, 1)?;
    holds(call, who, |one| match one {
        "EXECUTE" | "USAGE" | "SELECT" => Some(Need::See),
        "CREATE" | "UPDATE" => Some(Need::Administer),
        _ => None,
    })
}

fn of_role(call: &Call<'_>) -> Answer {
    let (who, at) = who(call, 1)?;
    let system = &call.session.names.system;
    let name = call.text(at);
    let role = match call.number(at) {
        Some(oid) => system.role(oid),
        None => system.role_named(&name).map(|_| name.clone().into_owned()),
    };
    let missing = || Error::new("42704", format!("role \"{name}\" does not exist"));
    let role = role.ok_or_else(missing)?;
    let catalog = system.catalog();
    let actor = Actor::acting(&catalog, who).ok_or_else(missing)?;
    let role = actor.instance.role_named(&role).ok_or_else(missing)?;
    any_named(call, |name, with_option| match name {
        "MEMBER" | "SET" | "USAGE" if with_option => Some(actor.administers(role)),
        "MEMBER" | "SET" => Some(actor.is_member(role)),
        "USAGE" => Some(actor.inherits(role)),
        _ => None,
    })
}

fn default_acl(call: &Call<'_>) -> Answer {
    let (kind, owner) = (call.text(0), call.number(1).unwrap_or_default());
    let owner = call.session.names.system.role(owner).unwrap_or_else(|| owner.to_string());
    let unknown = || Error::new("22023", format!("unrecognized object type abbreviation: {kind}"));
    Ok(Some(text_array(acl::default_of(&kind, &owner).ok_or_else(unknown)?)))
}

/// Returns "grantor grantee privilege is_grantable" for each privilege of an ACL: the rows of `aclexplode`.
fn privileges_of_acl(call: &Call<'_>) -> Answer {
    let item = call.text(0);
    let invalid =
        || Error::new("22P02", format!("invalid input syntax for type aclitem: \"{item}\""));
    let oid = |name: &str| match name {
        "" => Ok(0),
        _ => call
            .session
            .names
            .system
            .role_named(name)
            .ok_or_else(|| Error::new("42704", format!("role \"{name}\" does not exist"))),
    };
    let mut rows = Vec::new();
    for [grantee, letters, grantor] in acl::parse_items(&item).ok_or_else(invalid)? {
        let (grantor, grantee) = (oid(&grantor)?, oid(&grantee)?);
        let held = Privileges::NAMES.iter().filter(|(letter, _)| letters.contains(*letter));
        rows.extend(held.map(|(letter, name)| {
            format!("{grantor} {grantee} {name} {}", letters.contains(&format!("{letter}*")))
        }));
    }
    Ok(Some(text_array(rows)))
}
