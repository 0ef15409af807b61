//! Owners and grants as PostgreSQL's access control lists: `reader=r/root`.

use std::collections::HashMap;

use meta::{Acl, Catalog, Securable};

use crate::pg_catalog::listings::OWNER;
use crate::pg_catalog::objects::user_oid;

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
    pub(crate) fn of(catalog: &Catalog, object: Securable) -> Self {
        let acl = runtime::access::postgres::shown_acl(catalog, object);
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
