//! Chooses the tables and sequences of a PostgreSQL database, and plans their copy.

use std::collections::{BTreeSet, HashMap};

use postgres_protocol::escape::escape_literal;
use serde::Deserialize;
use values::error::Result;
use values::quoting::{name, text};

use crate::options::Options;
use crate::plan::{Plan, Step, Table, name_clash, name_list};
use crate::postgres::client::{Client, malformed};
use crate::postgres::definitions::{Definition, Relation, Sequence, Translation};
use crate::postgres::objects::Selection;
use crate::postgres::roles::Securable;
use crate::postgres::{revision, timescale};

const TABLE: &str = include_str!("table.sql");
/// Relations and functions, without those of the system and of extensions.
const OBJECTS: &str = "SELECT o.oid::bigint, nspname AS schema, name, kind, is_partition,
      format('%I.%I', nspname, name) AS qualified, current_database() AS database,
      ARRAY(SELECT inhparent::bigint FROM pg_inherits WHERE inhrelid = o.oid) AS parents,
      n.oid::bigint AS schema_oid, pg_get_userbyid(owner) AS owner, is_definer, options
    FROM (SELECT tableoid, oid, relnamespace, relname, relkind::text, relispartition, relowner, false,
        array_to_string(reloptions, ', ') FROM pg_class
      UNION ALL SELECT tableoid, oid, pronamespace, proname,
        CASE prokind WHEN 'f' THEN 'F' WHEN 'p' THEN 'P' ELSE 'A' END, false, proowner, prosecdef, NULL FROM pg_proc
    ) o (class, oid, namespace, name, kind, is_partition, owner, is_definer, options)
    JOIN pg_namespace n ON n.oid = namespace
    WHERE kind IN ('r', 'p', 'v', 'm', 'f', 'F', 'P', 'A') AND nspname !~ '^(pg_|_?timescaledb_|information_schema$)'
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
const PUBLISHED: &str =
    "SELECT format('%I.%I', schemaname, tablename) AS qualified, t.*, puballtables
    FROM pg_publication_tables t JOIN pg_publication USING (pubname) WHERE pubname IN";

/// A table in a publication. Before PostgreSQL 15 it has neither a column list nor a row filter.
#[derive(Deserialize)]
struct Publication {
    qualified: String,
    attnames: Option<Vec<String>>,
    rowfilter: Option<String>,
    puballtables: bool,
}

/// What the other database has, and which of its tables are copied.
struct Inventory<'a> {
    options: &'a Options,
    publications: &'a [String],
    published: HashMap<String, Vec<Publication>>,
    timescale: timescale::Catalog,
    tables: Vec<Relation>,
    /// Views, functions and foreign tables.
    others: Vec<Relation>,
}

/// Plans the copy of the chosen tables; of those in `publications`, if there are any. Only a copy
/// without them brings sequences, views and policies.
pub(crate) async fn read(
    client: &mut Client,
    options: &Options,
    publications: &[String],
) -> Result<Plan> {
    let mut plan = Plan::default();
    let inventory = Inventory::read(client, options, publications).await?;
    let Inventory { timescale, tables, others, .. } = &inventory;
    let selection = Selection::choose(client, options, timescale, others, tables).await?;
    for one in others.iter().filter(|one| options.selects(&one.schema, &one.name)) {
        let kind = match one.kind {
            _ if selection.contains(one) => continue,
            'v' => "view",
            'm' => "materialized view",
            'f' => "foreign table",
            _ => "function",
        };
        plan.notices.push(format!("{kind} {} is left out", one.qualified));
    }
    let mut definitions = Vec::new();
    for relation in tables {
        definitions.push(definition_of(client, relation).await?);
    }
    let mut sequences: Vec<Sequence> = client.records(SEQUENCES).await?;
    sequences.retain(|one| {
        let is_chosen = match one.table_oid {
            Some(oid) => tables.iter().any(|table| table.oid == oid),
            None => options.selects(&one.schema, &one.name),
        };
        is_chosen || definitions.iter().any(|table| table.uses(one.oid))
    });
    if publications.is_empty() {
        plan_sequences(client, &mut sequences, &mut plan).await?;
    }
    let mut translation = Translation {
        options,
        relations: tables,
        sequences: &sequences,
        functions: &selection.functions,
        enums: Vec::new(),
    };
    Box::pin(inventory.plan_tables(client, definitions, &mut translation, &mut plan)).await?;
    let functions = selection.plan_functions(client, options, &mut plan).await?;
    if publications.is_empty() {
        Box::pin(selection.plan_aggregates(client, timescale, &mut translation, &mut plan)).await?;
        let mut securables = inventory.securables(&sequences);
        securables.extend(functions);
        Box::pin(selection.plan_rest(client, options, timescale, securables, &mut plan)).await?;
        plan.notices.extend(large_objects(client).await?);
    }
    Ok(Plan { enums: translation.enums, ..plan })
}

/// Returns a notice if the database has large objects.
pub(crate) async fn large_objects(client: &mut Client) -> Result<Option<String>> {
    let count = client.value("SELECT nullif(count(*), 0) FROM pg_largeobject_metadata").await?;
    Ok(count.map(|count| format!("large objects are left out: {count}")))
}

pub(super) async fn definition_of(client: &mut Client, relation: &Relation) -> Result<Definition> {
    let query = TABLE.replace("$1", &format!("{}::oid", relation.oid));
    client.records(&query).await?.pop().ok_or_else(malformed)
}

impl<'a> Inventory<'a> {
    async fn read(
        client: &mut Client,
        options: &'a Options,
        publications: &'a [String],
    ) -> Result<Self> {
        let published = published(client, publications).await?;
        let objects: Vec<Relation> = client.records(OBJECTS).await?;
        let timescale = timescale::Catalog::read(client).await?;
        let (mut tables, others): (Vec<_>, Vec<_>) =
            objects.into_iter().partition(|one| matches!(one.kind, 'r' | 'p'));
        tables.retain(|one| {
            let is_chunk = one.parents.iter().any(|parent| timescale.hypertable(*parent).is_some());
            let is_offered = match publications {
                [] => !one.is_partition,
                _ => published.contains_key(&one.qualified),
            };
            is_offered && !is_chunk && options.selects(&one.schema, &one.name)
        });
        Ok(Self { options, publications, published, timescale, tables, others })
    }

    async fn plan_tables(
        &self,
        client: &mut Client,
        definitions: Vec<Definition>,
        translation: &mut Translation<'_>,
        plan: &mut Plan,
    ) -> Result<()> {
        let oids: Vec<_> = self.tables.iter().map(|one| one.oid).collect();
        let mut revisions = revision::read(client, &oids, self.publications).await?;
        for (relation, mut definition) in self.tables.iter().zip(definitions) {
            let published = self.published.get(&relation.qualified).map_or(&[][..], Vec::as_slice);
            let sent_generated = published.first().map(|first| {
                definition.keep_published(self.options, &relation.name, first.attnames.as_deref())
            });
            if self.options.everything {
                definition.keep_triggers();
            }
            let mut table = translation.table(relation, &definition);
            table.sent_generated = sent_generated.unwrap_or_default();
            table.revision = revisions.remove(&relation.oid).unwrap_or_default();
            if let Some(hypertable) = self.timescale.hypertable(relation.oid) {
                if !published.is_empty() && !published.iter().any(|one| one.puballtables) {
                    timescale::check_published(client, &table, self.publications).await?;
                }
                self.plan_hypertable(&mut table, hypertable, plan);
            }
            table.query = query_of(&table, published);
            if table.columns.is_empty() {
                plan.notices
                    .push(format!("table {} is left out: it has no columns", relation.qualified));
            } else {
                plan.tables.push(table);
            }
        }
        Ok(())
    }

    fn plan_hypertable(
        &self,
        table: &mut Table,
        hypertable: &timescale::Hypertable,
        plan: &mut Plan,
    ) {
        hypertable.describe(table);
        let retention = self.timescale.retention(&[table.oid], &table.name);
        let own = name(&table.name);
        if let Some(function) = &hypertable.integer_now {
            let (relation, function) = (text(&own), text(&name(function)));
            let call = format!(
                "SELECT set_integer_now_func({relation}, {function}, replace_if_exists => true)"
            );
            table.clock = Some(Step::optional(format!("the integer_now function of {own}"), call));
        }
        let time = table.time.as_ref().map(|time| &time.name);
        match retention {
            Some(Ok(step)) if time != table.series.as_ref().map(|series| &series.time) => {
                plan.notices
                    .push(format!("{} is left out: the table has another time here", step.subject));
            }
            Some(Ok(step)) => table.final_steps.push(step),
            Some(Err(notice)) => plan.notices.push(notice),
            None => {}
        }
    }

    /// Returns the schemas, tables and sequences, each before what depends on its owner.
    fn securables(&self, sequences: &[Sequence]) -> Vec<Securable> {
        let schemas: BTreeSet<_> = self.tables.iter().map(|table| table.schema_oid).collect();
        let schema = |oid| Securable::new("SCHEMA", oid, name(&self.options.destination));
        let mut all: Vec<_> = schemas.into_iter().map(schema).collect();
        all.extend(self.tables.iter().map(|one| Securable::new("TABLE", one.oid, name(&one.name))));
        for sequence in sequences.iter().filter(|one| !one.is_identity) {
            let mut securable = Securable::new("SEQUENCE", sequence.oid, name(&sequence.name));
            securable.takes_owner = sequence.table_oid.is_none();
            all.push(securable);
        }
        all
    }
}

fn query_of(table: &Table, published: &[Publication]) -> String {
    let only = if table.has_parts() { "" } else { "ONLY " };
    let query =
        format!("SELECT {} FROM {only}{}", name_list(&table.copied_columns()), table.qualified);
    let filters: Option<Vec<_>> = published.iter().map(|one| one.rowfilter.as_deref()).collect();
    match filters.filter(|filters| !filters.is_empty()) {
        Some(filters) => format!("{query} WHERE ({})", filters.join(") OR (")),
        None => query,
    }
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
