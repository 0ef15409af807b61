//! The policies of relations: as rows of `pg_policy` and `pg_policies`, and as statements.

use meta::{Catalog, PUBLIC_ROLE, Privileges, RowPolicy, RowSecurity};
use model::TableId;
use sql::policy_queries::condition_of;
use sql::written::written_expression;
use values::quoting;

use super::objects::{Objects, Relation, user_oid};
use super::relations::default_oid;
use super::rows::{Cell, Rows};
use super::texts::Texts;

/// The letter of each command in `pg_policy`.
const LETTERS: [(Privileges, &str); 4] = [
    (Privileges::SELECT, "r"),
    (Privileges::INSERT, "a"),
    (Privileges::UPDATE, "w"),
    (Privileges::DELETE, "d"),
];

/// Returns the statements that give a relation its row-level security.
pub fn statements(catalog: &Catalog, relation: TableId) -> Vec<String> {
    let found = catalog.relation_name(relation).zip(catalog.row_security(relation));
    let Some(((schema, name), rows)) = found else { return Vec::new() };
    let schema = catalog.database_by_id(schema).map_or("", |one| one.name.as_str());
    let table = format!("{}.{}", quoting::name(schema), quoting::name(name));
    let switches = [(rows.is_enabled, "ENABLE"), (rows.is_forced, "FORCE")].into_iter();
    let switches = switches.filter(|(is_on, _)| *is_on);
    let switches =
        switches.map(|(_, verb)| format!("ALTER TABLE {table} {verb} ROW LEVEL SECURITY"));
    let create = |policy: &RowPolicy| {
        let role = |id: &model::UserId| {
            catalog.role_name(*id).map_or_else(|| "PUBLIC".to_owned(), quoting::name)
        };
        let roles: Vec<String> = policy.roles.iter().map(role).collect();
        let clause = |word: &str, stored: &Option<String>| {
            stored
                .as_deref()
                .map(|text| format!(" {word} ({})", condition(text)))
                .unwrap_or_default()
        };
        format!(
            "CREATE POLICY {} ON {table} AS {} FOR {} TO {}{}{}",
            quoting::name(&policy.name),
            kind(policy),
            command(policy),
            roles.join(", "),
            clause("USING", &policy.using),
            clause("WITH CHECK", &policy.check),
        )
    };
    switches.chain(rows.policies.iter().map(create)).collect()
}

impl Relation {
    pub(crate) fn row_security<'a>(&self, catalog: &'a Catalog) -> Option<&'a RowSecurity> {
        catalog.row_security(self.object?.table?)
    }

    fn policies<'a>(&self, catalog: &'a Catalog) -> &'a [RowPolicy] {
        self.row_security(catalog).map_or(&[], |rows| &rows.policies)
    }
}

/// Adds the rows of `pg_policy`.
pub(super) fn add(rows: &mut Rows<'_>, objects: &Objects, catalog: &Catalog) {
    for one in &objects.relations {
        for (at, policy) in one.policies(catalog).iter().enumerate() {
            let letter = LETTERS.iter().find(|(own, _)| Some(*own) == policy.command);
            let roles =
                policy.roles.iter().map(|id| if *id == PUBLIC_ROLE { 0 } else { user_oid(*id) });
            rows.add([
                ("oid", default_oid(one, at).into()),
                ("polname", (&policy.name).into()),
                ("polrelid", one.oid.into()),
                ("polcmd", letter.map_or("*", |(_, letter)| *letter).into()),
                ("polpermissive", policy.is_permissive.into()),
                ("polroles", Cell::array(roles)),
                ("polqual", policy.using.as_deref().map(condition).into()),
                ("polwithcheck", policy.check.as_deref().map(condition).into()),
            ]);
        }
    }
}

/// Adds the rows of `pg_policies`.
pub(super) fn add_listed(
    rows: &mut Rows<'_>,
    objects: &Objects,
    catalog: &Catalog,
    texts: &Texts<'_>,
) {
    for one in &objects.relations {
        for policy in one.policies(catalog) {
            let mut roles: Vec<&str> =
                policy.roles.iter().map(|id| catalog.role_name(*id).unwrap_or("public")).collect();
            roles.sort_unstable();
            let shown = |text: &str| texts.column_value(one, &condition(text));
            rows.add([
                ("schemaname", (&one.schema_name).into()),
                ("tablename", (&one.name).into()),
                ("policyname", (&policy.name).into()),
                ("permissive", kind(policy).into()),
                ("roles", Cell::array(roles)),
                ("cmd", command(policy).into()),
                ("qual", policy.using.as_deref().map(shown).into()),
                ("with_check", policy.check.as_deref().map(shown).into()),
            ]);
        }
    }
}

fn kind(policy: &RowPolicy) -> &'static str {
    if policy.is_permissive { "PERMISSIVE" } else { "RESTRICTIVE" }
}

fn command(policy: &RowPolicy) -> &'static str {
    policy.command.and_then(|one| one.each().next()).map_or("ALL", |(.., name)| name)
}

/// Returns the text of a stored condition. A damaged one is shown whole, which no restore accepts.
fn condition(stored: &str) -> String {
    let text = condition_of(stored).and_then(|condition| written_expression(&condition));
    text.unwrap_or_else(|_| stored.to_owned())
}
