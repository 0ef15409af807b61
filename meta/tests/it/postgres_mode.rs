//! Owners and grants go with their objects. The commands and rows are given as they are stored.

use meta::{Catalog, Command, Securable};
use model::{DatabaseId, TableId, UserId};
use serde_json::json;

const TABLE: Securable = Securable::Relation(TableId(1));
const FOUND: &str =
    r#"{"All": [{"Bootstrap": {"verifier": null}}, {"Instance": {"Found": "postgres"}}]}"#;
const CREATE: &str = r#"{"All": [
    {"Instance": {"CreateRole": {"tenant": 2, "name": "app", "creator": 1}}},
    {"Instance": {"Alter": [2, {"DefaultPrivileges": [2, "Table",
        {"Grant": {"grantee": 0, "grantor": 3, "privileges": 2, "options": 0}}]}]}},
    {"CreateTable": {"database": 2, "name": "t", "columns": [
        {"name": "v", "kind": {"Field": "F64"}, "not_null": false}]}},
    {"Acl": [{"Relation": [2, "t"]}, {"Adopt": 3}]}]}"#;
const GIVE: &str = r#"{"Acl": [{"Relation": [2, "t"]}, {"Owner": [3, 2]}]}"#;
const DROP_ROLE: &str = r#"{"DropUser": {"user": 3}}"#;

fn after(commands: &[&str]) -> meta::Result<Catalog> {
    let all = commands.iter().map(|json| serde_json::from_str::<Command>(json).unwrap());
    all.into_iter().try_fold(Catalog::default(), |catalog, command| catalog.with(&command))
}

#[test]
fn a_new_table_has_its_owner_and_the_default_privileges() {
    let stored = json!({"owner": 3, "items": [
        {"grantee": 0, "grantor": 3, "privileges": 2, "options": 0},
        {"grantee": 3, "grantor": 3, "privileges": 127, "options": 0}]});
    assert_eq!(json!(*after(&[FOUND, FOUND, CREATE]).unwrap().acl(TABLE)), stored);
}

#[test]
fn a_change_that_was_planned_for_another_owner_is_refused() {
    assert_eq!(after(&[FOUND, CREATE, GIVE]).unwrap().acl(TABLE).owner, UserId(2));
    assert!(after(&[FOUND, CREATE, GIVE, GIVE]).is_err());
}

#[test]
fn a_role_can_be_dropped_once_the_schema_with_its_objects_is() {
    assert!(after(&[FOUND, CREATE, DROP_ROLE]).is_err());
    let catalog =
        after(&[FOUND, CREATE, r#"{"DropDatabase": {"database": 2}}"#, DROP_ROLE]).unwrap();
    assert_eq!(catalog.acl(Securable::Schema(DatabaseId(2))).owner, meta::FIRST_USER_ID);
}

#[test]
fn policies_and_grants_on_columns_are_stored_in_the_list_and_hold_their_role() {
    let item = json!({"grantee": 2, "grantor": 3, "privileges": 4, "options": 0});
    let policy = json!({"name": "own", "is_permissive": true, "command": 2, "roles": [3],
        "using": "SELECT 1 FROM public.t WHERE v > 0", "check": null});
    let rows = json!({"is_enabled": true, "is_forced": false, "policies": [policy],
        "view": {"barrier": null, "invoker": null, "check": null}});
    let change = |command| json!({"Acl": [{"Relation": [2, "t"]}, command]}).to_string();
    let grant = change(json!({"ChangeColumns": [3, [["v", {"Grant": item}]]]}));
    let protect = change(json!({"Protect": {"old": {}, "new": rows}}));
    let stored = json!(*after(&[FOUND, CREATE, &grant, &protect]).unwrap().acl(TABLE));
    assert_eq!((&stored["columns"], &stored["rows"]), (&json!({"v": [item]}), &rows));
    assert!(after(&[FOUND, CREATE, &protect, &protect]).is_err());
    let given = after(&[FOUND, CREATE, &protect, GIVE]).unwrap();
    assert!(given.dependent_of_role(UserId(3)).unwrap().contains("target of policy own"));
}
