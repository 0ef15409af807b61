//! `\d NAME` at the prompt: all that there is to know of a table or a view.

use super::Shell;
use crate::client::Client;
use crate::quoting;
use crate::rows::Rows;

/// What was found under a name.
struct Relation {
    oid: u32,
    schema: String,
    name: String,
    /// PostgreSQL's `relkind`.
    kind: String,
}

impl Shell {
    pub(super) async fn describe(&mut self, name: &str) -> Result<(), String> {
        let relation = Relation::find(&self.client, name).await?;
        let Relation { oid, schema, name, .. } = &relation;
        let columns = format!(
            "SELECT attname, format_type(atttypid, atttypmod), CASE WHEN attnotnull THEN 'not null' ELSE '' END, \
             concat(CASE WHEN attidentity IN ('a', 'd') THEN 'identity' WHEN attgenerated = 's' THEN 'generated as ' END, \
             pg_get_expr(adbin, adrelid)) FROM pg_catalog.pg_attribute \
             LEFT JOIN pg_catalog.pg_attrdef ON adrelid = attrelid AND adnum = attnum \
             WHERE attrelid = {oid} AND attnum > 0 AND NOT attisdropped ORDER BY attnum"
        );
        let headings = ["column", "type", "nullable", "default"].map(str::to_owned).into();
        let (mut table, mut style) = (Vec::new(), self.style.clone());
        style.has_footer = false;
        style
            .write(&Rows::of(headings, &self.client.rows(&columns).await?), &mut table)
            .map_err(|error| error.to_string())?;
        let mut text = format!("{schema}.{name}\n{}", String::from_utf8_lossy(&table));
        let mut sections = relation.storage(&self.client).await?;
        for (title, query) in relation.queries() {
            sections.push((title, values(&self.client, &query).await?));
        }
        for (title, lines) in sections {
            match lines.as_slice() {
                [] => {}
                [line] => text += &format!("{title}: {line}\n"),
                _ => text += &format!("{title}:\n    {}\n", lines.join("\n    ")),
            }
        }
        self.output.write(&text)
    }
}

impl Relation {
    async fn find(client: &Client, name: &str) -> Result<Self, String> {
        let query = format!(
            "SELECT c.oid::bigint, nspname, relname, relkind FROM pg_catalog.pg_class c \
             JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace WHERE c.oid = to_regclass({})",
            quoting::text(name)
        );
        let found = values(client, &query).await?.try_into();
        let [oid, schema, name, kind] = found
            .map_err(|_| format!("there is no table or view {name}; \\dt *.* lists all tables"))?;
        Ok(Self { oid: oid.parse().map_err(|_| format!("{name} has no OID"))?, schema, name, kind })
    }

    /// Returns the sections on what PostgreSQL's catalog does not tell.
    async fn storage(&self, client: &Client) -> Result<Vec<(&'static str, Vec<String>)>, String> {
        let (schema, name) = (quoting::text(&self.schema), quoting::text(&self.name));
        let usage = format!(
            "SELECT kind, concat_ws(', ', pg_size_pretty(total_bytes + coalesce(memory_bytes, 0)), \
             row_count || ' rows', series_count || ' series') \
             FROM usage_schema.tables WHERE database = {schema} AND table_name = {name}"
        );
        let Ok([kind, size]) = <[String; 2]>::try_from(values(client, &usage).await?) else {
            let kinds = [
                ("v", "view"),
                ("m", "materialized view"),
                ("S", "sequence"),
                ("i", "index"),
                ("c", "type"),
            ];
            let kind = kinds
                .iter()
                .find(|(letter, _)| *letter == self.kind)
                .map_or("table", |(_, kind)| kind);
            return Ok(vec![("Kind", vec![kind.to_owned()])]);
        };
        let has_series = matches!(kind.as_str(), "series table" | "hypertable");
        let mut sections = vec![("Kind", vec![kind]), ("Size", vec![size])];
        if has_series {
            let describe = format!(
                "DESCRIBE TABLE {}.{}",
                quoting::name(&self.schema),
                quoting::name(&self.name)
            );
            let columns = client.rows(&describe).await?;
            for (title, role) in [("Time", "TIME"), ("Tags", "TAG")] {
                let names = columns
                    .iter()
                    .filter(|row| row.get(2).is_some_and(|own| own.as_deref() == Some(role)));
                let list = names
                    .filter_map(|row| row[0].clone())
                    .reduce(|list, name| format!("{list}, {name}"));
                sections.push((title, Vec::from_iter(list)));
            }
            let retention = format!(
                "SELECT config ->> 'drop_after' FROM timescaledb_information.jobs WHERE proc_name = 'policy_retention' \
                 AND scheduled AND hypertable_schema = {schema} AND hypertable_name = {name}"
            );
            let database = format!(
                "SELECT 'TTL ' || ttl || ', SHARD ' || shard || ', REPLICA ' || replica \
                 FROM information_schema.databases WHERE database_name = {schema}"
            );
            sections.extend([
                ("Retention", values(client, &retention).await?),
                ("Database", values(client, &database).await?),
            ]);
        }
        Ok(sections)
    }

    /// Returns the title and the query of each further section.
    fn queries(&self) -> Vec<(&'static str, String)> {
        let oid = self.oid;
        let constraints = |prefix, condition| {
            format!(
                "SELECT {prefix} conname || ' ' || pg_get_constraintdef(oid) FROM pg_catalog.pg_constraint WHERE {condition} = {oid} ORDER BY 1"
            )
        };
        let indexes = format!(
            "SELECT pg_get_indexdef(indexrelid) FROM pg_catalog.pg_index WHERE {oid} IN (indrelid, indexrelid) \
             AND indexrelid NOT IN (SELECT conindid FROM pg_catalog.pg_constraint WHERE conrelid = {oid}) ORDER BY 1"
        );
        let triggers = format!(
            "SELECT pg_get_triggerdef(oid) FROM pg_catalog.pg_trigger WHERE tgrelid = {oid} AND NOT tgisinternal ORDER BY 1"
        );
        let views = format!(
            "SELECT DISTINCT ev_class::regclass::text FROM pg_catalog.pg_depend JOIN pg_catalog.pg_rewrite r ON r.oid = objid \
             WHERE refobjid = {oid} AND ev_class <> {oid} ORDER BY 1"
        );
        let mut all = vec![
            ("Keys", constraints("", "contype <> 'c' AND conrelid")),
            ("Indexes", indexes),
            ("Checks", constraints("", "contype = 'c' AND conrelid")),
            ("Referenced by", constraints("conrelid::regclass::text || ' ' ||", "confrelid")),
            ("Triggers", triggers),
            ("Views", views),
            ("Comment", format!("SELECT obj_description({oid}, 'pg_class')")),
        ];
        all.extend(
            matches!(self.kind.as_str(), "v" | "m")
                .then(|| ("Query", format!("SELECT pg_get_viewdef({oid})"))),
        );
        if self.kind == "p" {
            let partitions = format!(
                "SELECT inhrelid::regclass::text FROM pg_catalog.pg_inherits WHERE inhparent = {oid} ORDER BY 1"
            );
            all.extend([
                ("Partition key", format!("SELECT pg_get_partkeydef({oid})")),
                ("Partitions", partitions),
            ]);
        }
        all
    }
}

/// Returns all values of a query that are not NULL.
async fn values(client: &Client, query: &str) -> Result<Vec<String>, String> {
    Ok(client.rows(query).await?.into_iter().flatten().flatten().collect())
}
