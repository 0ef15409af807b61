//! Chooses the tables and sequences of a PostgreSQL database, and plans their copy.

use std::collections::HashMap;

use postgres_protocol::escape::escape_literal;
use serde::Deserialize;
use values::error::{Error, Result};
use values::quoting::name;

use crate::options::{Options, Series};
use crate::plan::{Plan, Step, Table, name_clash, name_list};
use crate::postgres::client::{Client, malformed};
use crate::postgres::definitions::{Definition, Relation, Sequence, Translation};
use crate::postgres::revision;

const TABLE: &str = include_str!("table.sql");
/// Relations and functions, without those of the system and of extensions.
const OBJECTS: &str = "SELECT o.oid::bigint, nspname AS schema, name, kind, is_partition,
      format('%I.%I', nspname, name) AS qualified, current_database() AS database
    FROM (SELECT tableoid, oid, relnamespace, relname, relkind::text, relispartition FROM pg_class
      UNION ALL SELECT tableoid, oid, pronamespace, proname, 'F', false FROM pg_proc
    ) o (class, oid, namespace, name, kind, is_partition) JOIN pg_namespace n ON n.oid = namespace
    WHERE kind IN ('r', 'p', 'v', 'm', 'f', 'F') AND nspname !~ '^(pg_|_?timescaledb_|information_schema$)'
      AND NOT EXISTS (SELECT FROM pg_depend WHERE (classid, objid, deptype) = (class, o.oid, 'e'))
    ORDER BY 2, 3";
const SEQUENCES: &str = "SELECT c.oid::bigint, nspname AS schema, relname AS name,
      c.oid::regclass AS qualified, format_type(seqtypid, NULL) AS type_sql, seqstart AS start,
      seqincrement AS increment, seqmin AS min, seqmax AS max, seqcycle AS cycles,
      has_table_privilege(c.oid, 'SELECT') AND has_schema_privilege(n.oid, 'USAGE') AS is_readable,
      attrelid::bigint AS table_oid, attname AS column, coalesce(deptype = 'i', false) AS is_identity
    FROM pg_sequence JOIN pg_class c ON c.oid = seqrelid JOIN pg_namespace n ON n.oid = relnamespace
    LEFT JOIN pg_depend ON (classid, objid) = (c.tableoid, c.oid) AND deptype IN ('a', 'i')
    LEFT JOIN pg_attribute ON (attrelid, attnum) = (refobjid, refobjsubid)
    WHERE nspname !~ '^(pg_|_?timescaledb_)' ORDER BY 2, 3";
const HYPERTABLES: &str = "SELECT format('%I.%I', hypertable_schema, hypertable_name) AS qualified,
      column_name AS time, time_interval::text AS chunk_interval,
      ARRAY(SELECT attname FROM timescaledb_information.compression_settings s
        WHERE (s.hypertable_schema, s.hypertable_name) = (d.hypertable_schema, d.hypertable_name)
          AND segmentby_column_index IS NOT NULL ORDER BY segmentby_column_index) AS tags
    FROM timescaledb_information.dimensions d WHERE dimension_number = 1";
const PUBLISHED: &str =
    "SELECT format('%I.%I', schemaname, tablename) AS qualified, t.*, puballtables
    FROM pg_publication_tables t JOIN pg_publication USING (pubname) WHERE pubname IN";

#[derive(Deserialize)]
struct Hypertable {
    qualified: String,
    #[serde(flatten)]
    series: Series,
}

/// A table in a publication. Before PostgreSQL 15 it has neither a column list nor a row filter.
#[derive(Deserialize)]
struct Publication {
    qualified: String,
    attnames: Option<Vec<String>>,
    rowfilter: Option<String>,
    puballtables: bool,
}

/// Plans the copy of the chosen tables; of those in `publications`, if there are any.
pub(crate) async fn read(
    client: &mut Client,
    options: &Options,
    publications: &[String],
) -> Result<Plan> {
    let mut plan = Plan::default();
    let published = published(client, publications).await?;
    let mut relations: Vec<Relation> = client.records(OBJECTS).await?;
    relations.retain(|one| {
        let kind = match one.kind {
            _ if !options.selects(&one.schema, &one.name) => return false,
            'r' | 'p' if publications.is_empty() => return !one.is_partition,
            'r' | 'p' => return published.contains_key(&one.qualified),
            'v' => "view",
            'm' => "materialized view",
            'f' => "foreign table",
            _ => "function",
        };
        plan.notices.push(format!("{kind} {} is left out", one.qualified));
        false
    });
    let mut definitions = Vec::new();
    for relation in &relations {
        let query = TABLE.replace("$1", &format!("{}::oid", relation.oid));
        definitions.push(client.records::<Definition>(&query).await?.pop().ok_or_else(malformed)?);
    }
    let mut sequences: Vec<Sequence> = client.records(SEQUENCES).await?;
    sequences.retain(|one| {
        let is_chosen = match one.table_oid {
            Some(oid) => relations.iter().any(|table| table.oid == oid),
            None => options.selects(&one.schema, &one.name),
        };
        is_chosen || definitions.iter().any(|table| table.uses(one.oid))
    });
    if publications.is_empty() {
        plan_sequences(client, &mut sequences, &mut plan).await?;
    }
    let oids: Vec<_> = relations.iter().map(|one| one.oid).collect();
    let mut revisions = revision::read(client, &oids, publications).await?;
    let hypertables = hypertables(client).await?;
    let mut translation =
        Translation { options, relations: &relations, sequences: &sequences, enums: Vec::new() };
    for (relation, mut definition) in relations.iter().zip(definitions) {
        let published = published.get(&relation.qualified).map_or(&[][..], Vec::as_slice);
        if let Some(first) = published.first() {
            definition.keep_published(first.attnames.as_deref());
        }
        let mut table = translation.table(relation, &definition);
        table.revision = revisions.remove(&relation.oid).unwrap_or_default();
        let hypertable = hypertables.iter().find(|one| one.qualified == relation.qualified);
        plan_rows(&mut table, relation, hypertable, published)?;
        if table.columns.is_empty() {
            plan.notices
                .push(format!("table {} is left out: it has no columns", relation.qualified));
        } else {
            plan.tables.push(table);
        }
    }
    Ok(Plan { enums: translation.enums, ..plan })
}

fn plan_rows(
    table: &mut Table,
    relation: &Relation,
    hypertable: Option<&Hypertable>,
    published: &[Publication],
) -> Result<()> {
    if let Some(Hypertable { series, .. }) = hypertable {
        if !published.is_empty() && !published.iter().any(|one| one.puballtables) {
            let what =
                format!("following hypertable {} without its new chunks", relation.qualified);
            return Err(Error::unsupported(what)
                .hint("publish FOR ALL TABLES, and choose with the option tables"));
        }
        if series.chunk_interval.is_some() {
            table.series.get_or_insert_with(|| series.clone());
        } else if table.series.is_none() {
            table
                .notices
                .push("it becomes an ordinary table, because its time is an integer".to_owned());
        }
    }
    let only = if relation.kind == 'p' || hypertable.is_some() { "" } else { "ONLY " };
    let columns: Vec<_> = table.columns.iter().map(|column| column.name.clone()).collect();
    table.query = format!("SELECT {} FROM {only}{}", name_list(&columns), relation.qualified);
    let filters: Option<Vec<_>> = published.iter().map(|one| one.rowfilter.as_deref()).collect();
    if let Some(filters) = filters.filter(|filters| !filters.is_empty()) {
        table.query += &format!(" WHERE ({})", filters.join(") OR ("));
    }
    Ok(())
}

async fn plan_sequences(
    client: &mut Client,
    sequences: &mut [Sequence],
    plan: &mut Plan,
) -> Result<()> {
    let mut schemas = HashMap::new();
    for one in sequences {
        if one.is_readable {
            let query = format!(
                "SELECT last_value::numeric + is_called::int * ({}) FROM {}",
                one.increment, one.qualified
            );
            let next = client.value(&query).await?.and_then(|next| next.parse::<i128>().ok());
            one.next = Some(one.within_bounds(next.ok_or_else(malformed)?));
        } else {
            plan.notices
                .push(format!("sequence {} starts anew: the user may not read it", one.qualified));
        }
        if one.is_identity {
            continue;
        }
        if let Some(other) = schemas.insert(one.name.clone(), one.schema.clone()) {
            return Err(name_clash(&one.name, [&other, &one.schema]));
        }
        let quoted = name(&one.name);
        let mut statements =
            vec![format!("CREATE SEQUENCE {quoted} AS {} {}", one.type_sql, one.options())];
        statements
            .extend(one.next.map(|next| format!("ALTER SEQUENCE {quoted} RESTART WITH {next}")));
        plan.sequences.push(Step::creating("sequence", &one.name, statements));
    }
    Ok(())
}

async fn hypertables(client: &mut Client) -> Result<Vec<Hypertable>> {
    match client.value("SELECT to_regclass('timescaledb_information.dimensions')").await? {
        Some(_) => client.records(HYPERTABLES).await,
        None => Ok(Vec::new()),
    }
}

async fn published(
    client: &mut Client,
    publications: &[String],
) -> Result<HashMap<String, Vec<Publication>>> {
    let mut tables: HashMap<_, Vec<_>> = HashMap::new();
    for publication in publications {
        for table in client
            .records::<Publication>(&format!("{PUBLISHED} ({})", escape_literal(publication)))
            .await?
        {
            tables.entry(table.qualified.clone()).or_default().push(table);
        }
    }
    Ok(tables)
}

/// Returns the hypertable of a chunk.
pub(crate) async fn hypertable_of(client: &mut Client, oid: u32) -> Result<Option<u32>> {
    let query = format!(
        "SELECT inhparent FROM pg_inherits JOIN pg_class c ON c.oid = inhrelid \
         WHERE c.oid = {oid} AND relnamespace::regnamespace::text ~ '^_timescaledb_'"
    );
    Ok(client.value(&query).await?.and_then(|parent| parent.parse().ok()))
}
