//! The commands that list tables, indexes, tenants, nodes and their like.

use serde_json::Value;

use super::{Shell, names};
use crate::client::Answer;
use crate::rows::Rows;
use crate::{functions, quoting};

/// Queries whose columns begin with `database` and `name`, by their command.
const RELATIONS: [(&str, &str); 4] = [
    (
        "di",
        "SELECT schemaname AS database, indexname AS name, tablename AS table_name, indexdef AS definition FROM pg_catalog.pg_indexes",
    ),
    (
        "dm",
        "SELECT schemaname AS database, matviewname AS name, matviewowner AS owner FROM pg_catalog.pg_matviews",
    ),
    (
        "ds",
        "SELECT schemaname AS database, sequencename AS name, data_type, increment_by, last_value FROM pg_catalog.pg_sequences",
    ),
    (
        "dp",
        "SELECT nspname AS database, relname AS name, coalesce(array_to_string(relacl, chr(10)), '') AS privileges \
         FROM pg_catalog.pg_class JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace WHERE relkind NOT IN ('i', 'I', 'c')",
    ),
];
const VIEWS: &str = "SELECT table_schema, table_name FROM information_schema.tables \
    WHERE table_type = 'VIEW' AND table_schema NOT IN ('information_schema', 'pg_catalog') ORDER BY 1, 2";

impl Shell {
    pub(super) async fn list(&mut self, name: &str, pattern: &str) -> Result<(), String> {
        let plain = if name == "z" { "dp" } else { name.trim_end_matches('+') };
        match (plain, pattern) {
            ("l" | "list" | "dn", _) => self.statement("SHOW DATABASES").await,
            ("dt", _) if name == "dt+" || !pattern.is_empty() || self.is_interactive => {
                self.statement(&tables(pattern, name == "dt+")).await
            }
            ("dt", _) | ("d", "") => self.statement("SHOW TABLES").await,
            ("d", table) if self.is_interactive => self.describe(table).await,
            ("d", table) => self.statement(&format!("DESCRIBE TABLE {table}")).await,
            ("du", _) => self.statement("SHOW USERS").await,
            ("dv", _) => self.statement(VIEWS).await,
            ("df", _) => match functions::list(&self.client, pattern).await? {
                Answer::Rows(columns, rows) => {
                    self.output.write_rows(&Rows::of(columns, &rows), &self.style)
                }
                Answer::Done => Ok(()),
            },
            ("tenants", _) => self.list_tenants().await,
            ("nodes", _) => self.statement("SHOW NODES").await,
            ("problems", _) => self.statement("SELECT * FROM cluster_schema.problems").await,
            _ => {
                let found = RELATIONS.iter().find(|(known, _)| *known == plain);
                let (_, all) = found.ok_or_else(|| names::unknown(plain))?;
                let matches = condition(pattern, "database", "name");
                self.statement(&format!(
                    "SELECT * FROM ({all}) AS listed WHERE {matches} ORDER BY 1, 2"
                ))
                .await
            }
        }
    }

    async fn list_tenants(&mut self) -> Result<(), String> {
        let query =
            "SELECT tenant_name, state, tenant_options FROM cluster_schema.tenants ORDER BY 1";
        let mut rows = self.client.rows(query).await?;
        for row in &mut rows {
            let text = row.pop().flatten().unwrap_or_default();
            let mut options: serde_json::Map<_, _> =
                serde_json::from_str(&text).unwrap_or_default();
            let comment = options.remove("comment").unwrap_or_default();
            let quotas =
                Vec::from_iter(options.iter().flat_map(|(name, value)| settings(name, value)));
            row.extend([
                Some(quotas.join("\n")),
                Some(comment.as_str().unwrap_or_default().to_owned()),
            ]);
        }
        let columns = ["tenant", "state", "quotas", "comment"].map(str::to_owned).into();
        self.output.write_rows(&Rows::of(columns, &rows), &self.style)
    }
}

/// Returns a line for each option of a tenant that is set.
fn settings(name: &str, value: &Value) -> Vec<String> {
    match value {
        Value::Null => Vec::new(),
        Value::Object(members) => {
            let lines = members.iter().flat_map(|(name, value)| settings(name, value));
            lines
                .map(|line| if name.ends_with("_config") { line } else { format!("{name} {line}") })
                .collect()
        }
        Value::String(text) => vec![format!("{name} = {text}")],
        other => vec![format!("{name} = {other}")],
    }
}

fn tables(pattern: &str, has_sizes: bool) -> String {
    // This measures nothing, so it waits for no other node.
    if pattern.is_empty() && !has_sizes {
        return "SHOW FULL TABLES".to_owned();
    }
    let size = ", pg_size_pretty(pg_total_relation_size(\
        quote_ident(table_schema) || '.' || quote_ident(table_name))) AS size";
    format!(
        "SELECT table_name, table_schema AS database, kind{} FROM information_schema.tables \
         LEFT JOIN (SELECT database AS table_schema, table_name, kind FROM usage_schema.tables) AS kinds \
         USING (table_schema, table_name) \
         WHERE table_type <> 'VIEW' AND {} ORDER BY 2, 1",
        if has_sizes { size } else { "" },
        condition(pattern, "table_schema", "table_name"),
    )
}

/// Returns the condition on two columns for a pattern such as `weather.*`, in which `*` and `?` are wildcards.
fn condition(pattern: &str, schema: &str, name: &str) -> String {
    let (mut parts, mut part, mut is_quoted) = (Vec::new(), String::new(), false);
    for sign in if pattern.is_empty() { "*" } else { pattern }.chars() {
        match (sign, is_quoted) {
            ('"', _) => is_quoted = !is_quoted,
            ('%' | '_' | '\\', _) => part.extend(['\\', sign]),
            ('.', false) => parts.push(std::mem::take(&mut part)),
            ('*', false) => part.push('%'),
            ('?', false) => part.push('_'),
            (_, false) => part.push(sign.to_ascii_lowercase()),
            (_, true) => part.push(sign),
        }
    }
    let schemas = match parts.last().map(String::as_str) {
        None => "= current_schema()".to_owned(),
        Some("%") => {
            "NOT IN ('pg_catalog', 'information_schema', 'cluster_schema', 'usage_schema')"
                .to_owned()
        }
        Some(like) => format!("LIKE {}", quoting::text(like)),
    };
    format!("{schema} {schemas} AND {name} LIKE {}", quoting::text(&part))
}
