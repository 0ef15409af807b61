//! The roles of a tenant and their grants, as PostgreSQL's access control lists: `reader=r/root`.
//!
//! Owners of the tenant see all roles, other members their own.

use std::collections::{HashMap, HashSet};

use meta::{Acl, Catalog, CustomRole, GrantObject, Level, PredefinedRole, Securable};

use crate::pg_catalog::listings::OWNER;
use crate::pg_catalog::objects::{PUBLIC, user_oid};
use runtime::access::{Identity, Need, Object, check, granted, is_granted_itself};

/// The first OID of roles, and how many there are. Roles have no ids: an OID is a hash of the name.
const ROLE_OIDS: i32 = 1_000_000_000;
/// All privileges on a table, and on a schema.
const ALL_ON_TABLE: &str = "arwdDxt";
const ALL_ON_SCHEMA: &str = "UC";

/// The owner and the list of an object.
#[derive(Clone, Debug)]
pub struct Ownership {
    pub oid: i32,
    pub name: String,
    /// `None` if it is the usual one.
    pub acl: Option<Vec<String>>,
}

impl Ownership {
    /// Outside of PostgreSQL mode, all objects belong to the first user and have no list of their own.
    pub(crate) fn of(catalog: &Catalog, object: Securable) -> Self {
        let acl = runtime::access::postgres::effective_acl(catalog, object);
        let is_usual = acl.items == Acl::new(catalog.kind_of(object), acl.owner).items;
        Self {
            oid: user_oid(acl.owner),
            name: catalog.role_name(acl.owner).unwrap_or(OWNER).to_owned(),
            acl: (!is_usual).then(|| items_of(catalog, &acl)),
        }
    }
}

/// Returns `attacl` for each column that has grants.
pub(super) fn of_columns(catalog: &Catalog, object: Securable) -> HashMap<String, Vec<String>> {
    let acl = catalog.acl(object);
    acl.columns.keys().map(|name| (name.clone(), items_of(catalog, &acl.of_column(name)))).collect()
}

/// Writes the items of a list.
pub(super) fn items_of(catalog: &Catalog, acl: &Acl) -> Vec<String> {
    let name = |role| catalog.role_name(role).unwrap_or_default();
    let written = |one: &meta::AclItem| {
        let letters = one
            .privileges
            .each()
            .flat_map(|(own, letter, _)| [Some(letter), one.options.contains(own).then_some('*')]);
        item(name(one.grantee), &letters.flatten().collect::<String>(), name(one.grantor))
    };
    acl.items.iter().map(written).collect()
}

/// A role of the tenant.
#[derive(Debug)]
pub struct Role {
    pub oid: i32,
    pub name: String,
    /// The OIDs of its users.
    pub members: Vec<i32>,
    definition: CustomRole,
}

/// Returns the roles that a user may see.
pub(super) fn roles(catalog: &Catalog, who: Identity) -> Vec<Role> {
    let Some(tenant) = catalog.tenant_by_id(who.tenant) else { return Vec::new() };
    if tenant.postgres.is_some() {
        let definition = CustomRole {
            inherits: meta::SystemRole::Member,
            grants: Vec::new(),
            dropped_tables: Vec::new(),
        };
        let role = |(role, name): (PredefinedRole, &str)| Role {
            oid: user_oid(role.id()),
            name: name.to_owned(),
            members: Vec::new(),
            definition: definition.clone(),
        };
        return PredefinedRole::ALL.map(role).into();
    }
    let sees_all = check(catalog, who, Need::Govern).is_ok();
    let (mut roles, mut taken) = (Vec::new(), HashSet::new());
    for (name, definition) in &tenant.roles {
        let hash = name.bytes().fold(0_i32, |hash, byte| hash.wrapping_mul(31) ^ i32::from(byte));
        let mut oid = ROLE_OIDS + hash.rem_euclid(ROLE_OIDS);
        while !taken.insert(oid) {
            oid += 1;
        }
        let members = tenant.members.iter().filter(|(user, role)| {
            matches!(role, meta::Role::Custom(own) if own == name)
                && (sees_all || **user == who.user)
        });
        let members: Vec<i32> = members.map(|(user, _)| user_oid(*user)).collect();
        if sees_all || !members.is_empty() {
            roles.push(Role { oid, name: name.clone(), members, definition: definition.clone() });
        }
    }
    roles
}

/// Returns `relacl`; `None` if nothing was granted. A table shows what was granted on its database too. A view does
/// not: restored from a dump, that would lend the role its owner's rights.
pub(super) fn of_table(roles: &[Role], table: Object, is_view: bool) -> Option<Vec<String>> {
    let counts = |role: &&Role| {
        !is_view || table.table.is_some_and(|id| is_granted_itself(&role.definition, id))
    };
    let items = roles.iter().filter(counts).filter_map(|role| {
        let letters = match granted(&role.definition, table)? {
            Level::Read => "r",
            Level::Write => "arwdD",
            Level::All => ALL_ON_TABLE,
        };
        Some(item(&role.name, letters, OWNER))
    });
    with_owner(ALL_ON_TABLE, items)
}

/// Returns `nspacl`. A grant on one table shows no USAGE: restored from a dump, that would open the whole database.
pub(super) fn of_schema(roles: &[Role], database: &meta::Database) -> Option<Vec<String>> {
    let items = roles.iter().filter_map(|role| {
        let mut grants = role.definition.grants.iter();
        let grant = grants.find(|grant| grant.object == GrantObject::Database(database.id))?;
        Some(item(&role.name, if grant.level == Level::All { ALL_ON_SCHEMA } else { "U" }, OWNER))
    });
    let everyone = (database.name == PUBLIC).then(|| item("", "U", OWNER));
    with_owner(ALL_ON_SCHEMA, everyone.into_iter().chain(items))
}

fn with_owner(all: &str, others: impl Iterator<Item = String>) -> Option<Vec<String>> {
    let items: Vec<String> = std::iter::once(item(OWNER, all, OWNER)).chain(others).collect();
    (items.len() > 1).then_some(items)
}

/// Returns what `acldefault` does for a kind of object; `None` for an unknown kind.
pub fn default_of(kind: &str, owner: &str) -> Option<Vec<String>> {
    let (everyone, own) = match kind {
        "c" => ("", ""),
        "r" => ("", ALL_ON_TABLE),
        "s" => ("", "rwU"),
        "d" => ("Tc", "CTc"),
        "f" => ("X", "X"),
        "l" | "T" => ("U", "U"),
        "L" => ("", "rw"),
        "n" => ("", ALL_ON_SCHEMA),
        "p" => ("", "sA"),
        "t" => ("", "C"),
        "F" | "S" => ("", "U"),
        _ => return None,
    };
    let items =
        [("", everyone), (owner, own)].into_iter().filter(|(_, letters)| !letters.is_empty());
    Some(items.map(|(grantee, letters)| item(grantee, letters, owner)).collect())
}

fn item(grantee: &str, letters: &str, grantor: &str) -> String {
    let name = |name: &str| match name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
        true => name.to_owned(),
        false => format!("\"{}\"", name.replace('"', "\"\"")),
    };
    format!("{}={letters}/{}", name(grantee), name(grantor))
}

/// Splits items with commas between them into grantee, letters and grantor of each.
pub fn parse_items(items: &str) -> Option<Vec<[String; 3]>> {
    let mut in_quotes = false;
    let parts = items.split_terminator(|c| {
        in_quotes ^= c == '"';
        !in_quotes && matches!(c, '=' | '/' | ',')
    });
    let parts = parts.map(|part| {
        let quoted = part.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        quoted.unwrap_or(part).replace("\"\"", "\"")
    });
    let parts: Vec<String> = parts.collect();
    let (items, rest) = parts.as_chunks();
    rest.is_empty().then(|| items.to_vec())
}
