//! The roles and grants of 0.5.0 are converted as soon as that can be stored, and in a copy until then.

use meta::{Catalog, Command, Level, PredefinedRole, Privileges, Securable, SecurableKind};
use model::{DatabaseId, TableId, TenantId, UserId};
use serde_json::{Value, json};

const TENANT: TenantId = TenantId(1);
const ANN: UserId = UserId(2);
const BOB: UserId = UserId(3);

fn with(catalog: &Catalog, command: Value) -> Catalog {
    catalog.with(&serde_json::from_value::<Command>(command).unwrap()).unwrap()
}

/// `ann` has a role of her own name. `bob` has one with the name of the administrator.
fn old_catalog() -> Catalog {
    let user = |name| json!({"CreateUser": {"name": name, "admin": false, "comment": ""}});
    let alter = |change| json!({"AlterTenant": {"tenant": 1, "change": change}});
    let grant = |role, object, level| {
        alter(json!({"Grant": [role, {"object": object, "level": level, "revoke": false}]}))
    };
    let commands = json!([
        {"Bootstrap": {"verifier": null}},
        {"EnableFormats": 7},
        {"CreateTable": {"database": 1, "name": "t", "columns": [
            {"name": "v", "kind": {"Field": "F64"}, "not_null": false}]}},
        user("ann"),
        user("bob"),
        alter(json!({"AddRole": ["ann", "Member"]})),
        alter(json!({"AddRole": ["root", "Owner"]})),
        alter(json!({"AddMember": [2, {"Custom": "ann"}]})),
        alter(json!({"AddMember": [3, {"Custom": "root"}]})),
        grant("ann", json!({"Database": 1}), "Read"),
        grant("root", json!({"Table": 1}), "All"),
    ]);
    with(&Catalog::default(), json!({"All": commands}))
}

fn assert_converted(catalog: &Catalog) {
    let instance = catalog.instance(TENANT).unwrap();
    let renamed = instance.role_named("role_root").unwrap();
    assert_eq!(instance.role_named("ann"), Some(ANN));
    assert_eq!(instance.inherited(BOB)[..3], [BOB, renamed, PredefinedRole::Owner.id()]);
    let on_schema = catalog.acl(Securable::Schema(DatabaseId(1))).held_by(&[ANN]);
    assert_eq!(on_schema, Privileges::USAGE | Privileges::SELECT);
    let on_table = catalog.acl(Securable::Relation(TableId(1))).held_by(&[renamed]);
    assert_eq!(on_table, Level::All.on(SecurableKind::Table));
    assert!(!catalog.has_old_roles() && catalog.user("role_root").is_none());
}

#[test]
fn they_are_converted_in_a_copy_while_older_nodes_may_run() {
    let old = old_catalog();
    assert!(old.has_old_roles() && old.instance(TENANT).is_none());
    assert_converted(&old.with_converted_roles());
}

#[test]
fn the_new_format_stores_their_conversion() {
    let new = with(&old_catalog(), json!({"EnableFormats": 8}));
    assert_converted(&new);
    let tenant = json!(new.tenant_by_id(TENANT).unwrap().as_ref());
    assert_eq!(tenant["postgres"]["databases_are_schemas"], true);
    assert_eq!(json!(new.user_by_id(UserId(4)).unwrap().as_ref())["scope"], 1);
    let later = with(&new, json!({"CreateUser": {"name": "cy", "admin": false, "comment": ""}}));
    assert_eq!(later.user("cy").unwrap().id, UserId(5));
}
