//! The table `cnosdb_sender_tables`, which remembers for each sender and table what the rows came from.
//!
//! So a column of the key is found again after a rename on either side. And a copy knows which rows
//! are older than the sender's present table: they may exist nowhere else.
// FORMAT: docs/formats/feeds.md, v1

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use feeds::definition::{ORIGINS_TABLE, SENDERS_TABLE};
use futures::FutureExt;
use meta::Database;
use model::{ColumnId, TableId, TableSchema, sqlstate};
use serde::{Deserialize, Serialize};
use session::Session;
use sql::fragment::Fragment;
use values::error::{Error, Result};

use super::apply::Destination;
use super::types::{self, SentTypes};
use super::{run, tables};
use crate::body::{Step, TableChanges};
use crate::change::{RangeDelete, rename_columns, time_range};
use crate::rejects::{self, Reject};
use crate::shape::{Origin, TableKind, TableShape, column_ids, column_names};

const CREATE: &str = "CREATE TABLE IF NOT EXISTS {0} (sender text, table_name text, tags text NOT NULL, \
    kept_until_ns bigint, mapping text NOT NULL, PRIMARY KEY (sender, table_name)) USING heap";
const OWN: &str =
    "SELECT table_name, kept_until_ns, mapping FROM {0} WHERE sender = {1} AND table_name IN ({2})";
const OF_TAGS: &str =
    "SELECT mapping FROM {0} WHERE table_name = {2} AND tags = {3} ORDER BY sender LIMIT 1";
const OTHERS: &str = "SELECT sender, tags FROM {0} WHERE table_name = {2} AND sender <> {1} AND sender IN (SELECT sender FROM {3})";
const STORE: &str = "INSERT INTO {0} VALUES ({1}, {2}, {3}, {4}, {5}) ON CONFLICT (sender, table_name) \
    DO UPDATE SET kept_until_ns = excluded.kept_until_ns, mapping = excluded.mapping";
/// The most tables that one query asks for.
const NAMES_MAX: usize = 1_000;

/// What is known of the tables of one body.
pub(super) struct Origins<'a> {
    session: &'a Arc<Session>,
    sender: &'a str,
    known: HashMap<String, Entry>,
    /// Why tables may differ from the sender's.
    pub(super) reports: Vec<Reject>,
    /// The deletes that were narrowed to the stored keys of a table. They reach its rejects too.
    pub(super) narrowed: Vec<(String, RangeDelete)>,
    /// How many other warnings are stored already.
    pub(super) stored_count: u64,
}

#[derive(Clone, Default, PartialEq)]
struct Entry {
    /// A copy deletes no rows up to this time; in an ordinary table, none at all.
    kept_until_ns: Option<i64>,
    mapping: Mapping,
}

/// The columns of the key on both sides, in the sender's order, and the types that it has sent last.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Mapping {
    origin: Origin,
    sent_names: Vec<String>,
    table: TableId,
    ids: Vec<ColumnId>,
    names: Vec<String>,
    #[serde(default, skip_serializing_if = "SentTypes::is_empty")]
    sent_types: SentTypes,
}

impl<'a> Origins<'a> {
    pub(super) async fn load(
        session: &'a Arc<Session>,
        sender: &'a str,
        tables: &[TableChanges],
    ) -> Result<Self> {
        let mut origins = Self {
            session,
            sender,
            known: HashMap::new(),
            reports: Vec::new(),
            narrowed: Vec::new(),
            stored_count: 0,
        };
        if session.relation_named(&[session.database_name(), ORIGINS_TABLE.to_owned()]).is_none() {
            origins.run(CREATE, &[]).await?;
        }
        for tables in tables.chunks(NAMES_MAX) {
            let names =
                Fragment::join(", ", tables.iter().map(|one| Fragment::text(&one.shape.name)));
            for row in origins.run(OWN, &[names]).await? {
                if let Ok([name, time, mapping]) = <[String; 3]>::try_from(row) {
                    let mapping = serde_json::from_str(&mapping).unwrap_or_default();
                    origins.known.insert(name, Entry { kept_until_ns: time.parse().ok(), mapping });
                }
            }
        }
        Ok(origins)
    }

    /// Gives the key its names here, creates what is missing, and follows new types. `earlier` precedes it in the body.
    pub(super) async fn prepare(
        &mut self,
        database: &Arc<Database>,
        changes: &mut TableChanges,
        earlier: &[TableChanges],
    ) -> Result<()> {
        let (name, sent_names) = (changes.shape.name.clone(), changes.shape.key.clone());
        let origin = changes.shape.origin.clone().unwrap_or_default();
        let row_key =
            [Fragment::text(&name), Fragment::text(&serde_json::json!(origin.tags).to_string())];
        let existing = self.session.catalog().relation(database.id, &name).cloned();
        let old = match self.known.get(&name) {
            Some(known) => known.clone(),
            None if existing.is_some() => self.inherit(&row_key).await?,
            None => Entry::default(),
        };
        if let Some(table) = &existing {
            let successor = self
                .session
                .catalog()
                .tenant_by_id(database.tenant)
                .map(|tenant| tenant.successor(old.mapping.table));
            rename_key(changes, &old.mapping.renames(&origin, &sent_names, table, successor))?;
        }
        tables::prepare(self.session, database, &changes.shape).boxed().await?;
        let find = || Destination::find(self.session, database, &changes.shape);
        let was = &old.mapping.origin;
        let is_same = was.epoch == origin.epoch && was.ids.iter().any(|id| origin.ids.contains(id));
        // In a series table only a rewrite changes a type. Otherwise it is another column.
        let is_rewritten = is_same && was.ids.first() != origin.ids.first();
        if is_rewritten || changes.shape.kind != TableKind::Series {
            types::follow(&find()?, &old.mapping.sent_types).boxed().await?;
        }
        let destination = find()?;
        let kept_until_ns = match existing {
            Some(_) if is_same => old.kept_until_ns,
            Some(_) => destination.last_time().boxed().await?.max(last_time(earlier, &name)?),
            None => None,
        };
        if existing.is_none() && is_same {
            // If the body fails, the next attempt finds the table.
            rejects::store(self.session, self.sender, vec![missing_table(&name)]).boxed().await?;
            self.stored_count += 1;
        }
        let (table, names) = (&destination.table, changes.shape.key.clone());
        let (ids, sent_types) = (column_ids(table, &names), types::of(&changes.shape));
        let mapping = Mapping { origin, sent_names, table: table.id, ids, names, sent_types };
        let new = Entry { kept_until_ns, mapping };
        if new != old {
            let time = kept_until_ns.map_or(Fragment::sql("NULL"), Fragment::integer);
            let mapping = Fragment::text(&serde_json::json!(new.mapping).to_string());
            self.run(STORE, &[row_key, [time, mapping]].concat()).await?;
        }
        self.known.insert(name, new);
        Ok(())
    }

    /// Returns the time up to which a table has rows that are older than the sender's table.
    pub(super) fn kept_until_ns(&self, table: &str) -> Option<i64> {
        self.known.get(table)?.kept_until_ns
    }

    /// Returns another sender to a table whose rows the tags do not tell apart.
    pub(super) async fn rival(&self, sent: &TableShape) -> Result<Option<String>> {
        let senders = Fragment::dotted([self.session.database_name().as_str(), SENDERS_TABLE]);
        let others = self.run(OTHERS, &[Fragment::text(&sent.name), senders]).await?;
        Ok(others.into_iter().find_map(|row| {
            let [sender, tags] = <[String; 2]>::try_from(row).ok()?;
            let tags: BTreeMap<String, String> = serde_json::from_str(&tags).unwrap_or_default();
            let mut own =
                self.known.get(&sent.name).into_iter().flat_map(|it| &it.mapping.origin.tags);
            own.all(|(name, value)| tags.get(name).is_none_or(|other| other == value))
                .then_some(sender)
        }))
    }

    /// Returns the names of another sender with the same table and tags, which this one may replace.
    async fn inherit(&self, table_and_tags: &[Fragment]) -> Result<Entry> {
        let text = self.run(OF_TAGS, table_and_tags).await?.concat().concat();
        let mapping = Mapping {
            origin: Origin::default(),
            ..serde_json::from_str(&text).unwrap_or_default()
        };
        Ok(Entry { kept_until_ns: None, mapping })
    }

    /// Fills in the table, the sender, and the values.
    async fn run(&self, template: &'static str, values: &[Fragment]) -> Result<Vec<Vec<String>>> {
        let table = Fragment::dotted([self.session.database_name().as_str(), ORIGINS_TABLE]);
        let own = [table, Fragment::text(self.sender)];
        let sql = Fragment::fill(template, &own.iter().chain(values).collect::<Vec<_>>());
        run(self.session, sql).await
    }
}

impl Mapping {
    /// Returns the names here of those columns of a key that the sender calls otherwise.
    /// Ids hold within one table, and names across a rewrite or a restore. A column that is renamed
    /// together with a rewrite is found by its id. `successor` is what rewrites here made of the table.
    fn renames(
        &self,
        origin: &Origin,
        sent_names: &[String],
        table: &TableSchema,
        successor: Option<TableId>,
    ) -> HashMap<String, String> {
        let (known, here) = (&self.origin, column_names(table));
        let has_same_ids = known.ids.first() == origin.ids.first();
        let is_rewritten = known.ids.iter().any(|id| origin.ids.contains(id));
        let renamed = sent_names.iter().enumerate().filter_map(|(index, name)| {
            let id = origin.key.get(index);
            let by_id = known.key.iter().position(|known| Some(known) == id);
            let is_name_gone =
                |at: &usize| self.sent_names.get(*at).is_some_and(|old| !sent_names.contains(old));
            let at = match has_same_ids && id.is_some() {
                true => by_id?,
                false => self
                    .sent_names
                    .iter()
                    .position(|known| known == name)
                    .or(by_id.filter(|at| is_rewritten && is_name_gone(at)))?,
            };
            let by_id = self.ids.get(at).and_then(|id| here.get(id).copied());
            let by_name = self
                .names
                .get(at)
                .map(String::as_str)
                .filter(|own| here.values().any(|one| one == own));
            let own = match self.table == table.id {
                true => by_id?,
                false => by_name.or(by_id.filter(|_| successor == Some(table.id)))?,
            };
            (own != name).then(|| (name.clone(), own.to_owned()))
        });
        renamed.collect()
    }
}

fn rename_key(changes: &mut TableChanges, renames: &HashMap<String, String>) -> Result<()> {
    if renames.is_empty() {
        return Ok(());
    }
    let TableChanges { shape, steps } = changes;
    let new_name = |name: &str| renames.get(name).map_or(name, String::as_str).to_owned();
    for name in shape.columns.iter_mut().map(|column| &mut column.name).chain(&mut shape.key) {
        *name = new_name(name);
    }
    if let Some(Origin { tags, .. }) = &mut shape.origin {
        *tags = tags.iter().map(|(name, value)| (new_name(name), value.clone())).collect();
    }
    let mut seen = HashSet::new();
    if let Some(twice) = shape.columns.iter().find(|column| !seen.insert(&column.name)) {
        let message = format!(
            "the sender has renamed column \"{}\" of table \"{}\", and has another of that name now",
            twice.name, shape.name
        );
        return Err(Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .hint("rename it at the destination too"));
    }
    for step in steps {
        match step {
            Step::Write(rows) | Step::Delete(rows) | Step::Displace(rows) => {
                *rows = rename_columns(rows, new_name)?
            }
            Step::DeleteRange(range) | Step::ExpectEmpty(range) | Step::Clear(range) => {
                let terms = std::mem::take(&mut range.terms).into_iter();
                range.terms = terms.map(|(name, values)| (new_name(&name), values)).collect();
            }
        }
    }
    Ok(())
}

/// Returns what [`Destination::last_time`] will at least be after some changes.
fn last_time(tables: &[TableChanges], name: &str) -> Result<Option<i64>> {
    let mut own = tables.iter().filter(|one| one.shape.name == name);
    own.try_fold(None, |last, TableChanges { shape, steps }| {
        let times = time_range(shape, steps.iter().filter_map(Step::rows))?;
        Ok(last.max(Some(shape.time().map_or(i64::MAX, |_| times.max))))
    })
}

fn missing_table(name: &str) -> Reject {
    let message = format!(
        "table \"{name}\" was gone and is created again, without the rows sent before: to get them, delete the sender's row in {SENDERS_TABLE}"
    );
    Reject::warning(name, message)
}
