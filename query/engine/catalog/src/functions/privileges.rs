//! `has_table_privilege` and the like: whether a user may do something, by the rules of `access`.

use values::error::{Error, Result};
use values::pg_type::{ACLITEM_ARRAY, BOOL, TEXT_ARRAY};

use crate::functions::catalog::truth;
use crate::functions::lookups::{Answer, Call, Lookup};
use crate::pg_catalog::acl;
use crate::pg_catalog::rows::text_array;
use runtime::access::{Identity, Need, Object, check};

pub(super) const LOOKUPS: &[Lookup] = &[
    Lookup::new("has_table_privilege", (2, 3), BOOL, |call| of_relation(call, 1)),
    Lookup::new("has_any_column_privilege", (2, 3), BOOL, |call| of_relation(call, 1)),
    Lookup::new("has_column_privilege", (3, 4), BOOL, |call| of_relation(call, 2)),
    Lookup::new("has_schema_privilege", (2, 3), BOOL, of_schema),
    Lookup::new("has_database_privilege", (2, 3), BOOL, of_database),
    Lookup::new("has_function_privilege", (2, 3), BOOL, of_own),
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
    // As far as who asks may know of users.
    let known = system.role_named(&name).and_then(|_| catalog.user(&name));
    let missing = || Error::new("42704", format!("role \"{name}\" does not exist"));
    Ok((Identity::of(known.ok_or_else(missing)?.id, asked.tenant), 1))
}

/// Returns whether one of the privileges named is held, which `need` tells the need of; `None` is no privilege at all.
fn holds(call: &Call<'_>, who: Identity, need: impl Fn(&str) -> Option<Need>) -> Answer {
    let catalog = call.session.names.system.catalog();
    let named = call.text(call.count() - 1).to_ascii_uppercase();
    let mut held = false;
    for one in named.split(',') {
        let one = one.trim().trim_end_matches("WITH GRANT OPTION").trim_end();
        let unknown = || {
            Error::new("22023", format!("unrecognized privilege type: \"{}\"", one.to_lowercase()))
        };
        held |= check(&catalog, who, need(one).ok_or_else(unknown)?).is_ok();
    }
    Ok(Some(truth(held)))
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
    holds(call, who, |one| match one {
        "SELECT" => Some(found.object.map_or(Need::See, Need::Read)),
        "INSERT" | "UPDATE" | "DELETE" | "TRUNCATE" => {
            Some(found.object.map_or(Need::See, Need::Write))
        }
        "REFERENCES" | "TRIGGER" => Some(found.object.map_or(Need::See, Need::Define)),
        _ => None,
    })
}

fn of_sequence(call: &Call<'_>) -> Answer {
    let (who, at) = who(call, 1)?;
    let (oid, names) = (call.relation(at)?, &call.session.names);
    let objects = names.system.objects();
    let found = objects.by_oid(oid).filter(|found| found.parts.sequence.is_some());
    let Some(object) = found.and_then(|found| found.object) else {
        let Some((_, name)) = names.relation_name(oid) else { return Ok(None) };
        return Err(Error::new("42809", format!("\"{name}\" is not a sequence")));
    };
    holds(call, who, |one| match one {
        "SELECT" => Some(Need::Read(object)),
        "USAGE" | "UPDATE" => Some(Need::Write(object)),
        _ => None,
    })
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
    holds(call, who, |one| match one {
        "USAGE" => Some(Need::See),
        "CREATE" => Some(match own {
            Some(own) => own.database.map(Object::database).map_or(Need::See, Need::Define),
            None => Need::Administer,
        }),
        _ => None,
    })
}

fn of_database(call: &Call<'_>) -> Answer {
    let (who, at) = who(call, 1)?;
    let name = call.text(at);
    if call.is_text(at) && !call.session.names.system.is_named(&name) {
        return Err(Error::new("3D000", format!("database \"{name}\" does not exist")));
    }
    holds(call, who, |one| match one {
        "CONNECT" | "TEMP" | "TEMPORARY" => Some(Need::See),
        "CREATE" => Some(Need::Govern),
        _ => None,
    })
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

/// A user is a member of itself and of its role; an administrator may do what any can.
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
    let user = catalog.user_by_id(who.user);
    let own = catalog.tenant_by_id(who.tenant).and_then(|tenant| tenant.members.get(&who.user));
    let is_member = matches!(own, Some(meta::Role::Custom(own)) if *own == role);
    Ok(Some(truth(is_member || user.is_some_and(|user| user.admin || user.name == role))))
}

fn default_acl(call: &Call<'_>) -> Answer {
    let (kind, owner) = (call.text(0), call.number(1).unwrap_or_default());
    let owner = call.session.names.system.role(owner).unwrap_or_else(|| owner.to_string());
    let unknown = || Error::new("22023", format!("unrecognized object type abbreviation: {kind}"));
    Ok(Some(text_array(acl::default_of(&kind, &owner).ok_or_else(unknown)?)))
}

/// Returns "grantor grantee privilege" for each privilege of an ACL: the rows of `aclexplode`.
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
        let held = acl::PRIVILEGES.iter().filter(|(letter, _)| letters.contains(*letter));
        rows.extend(held.map(|(_, name)| format!("{grantor} {grantee} {name}")));
    }
    Ok(Some(text_array(rows)))
}
