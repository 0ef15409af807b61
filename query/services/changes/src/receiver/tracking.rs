//! Notes which rejects a later change has outdated, so that APPLY REJECTS cannot undo that change.
//!
//! A change outdates earlier ones even if it is rejected too, so rejects can be applied in any order.
//! They are found by their *place*: the time of a series row, or the hash of an ordinary row's key.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};

use datafusion::arrow::array::RecordBatch;
use model::TimeRange;
use model::series_key::hash_bytes;
use session::Session;
use sql::fragment::Fragment;
use statements::received::rejects::{OUTDATED, Tracking, column_ids, is_tracked, on_rejects};
use values::error::Result;

use super::apply::{names, parts, texts_of};
use crate::body::{Step, TableChanges};
use crate::change::{RangeDelete, joined, project, time_range, times};
use crate::key_set::key_hashes;
use crate::shape::TableShape;

/// The most places that one query asks for.
const PLACES_MAX: usize = 1_000;

type Key = BTreeMap<u32, String>;
/// The index of a step, and that of a row in it.
pub(super) type RowNumber = (usize, usize);

/// The changes of one table in a body.
pub(super) struct TableHistory<'a> {
    name: &'a str,
    /// The ids of the columns here, which outlast a rename.
    ids: BTreeMap<String, u32>,
    steps: Vec<(&'a TableShape, &'a Step)>,
    /// The rows by the hash of their key, once they are needed.
    rows: OnceLock<HashMap<i64, Vec<RowNumber>>>,
}

/// Updates the stored rejects for the changes of a body, and for its deletes as they were sent.
pub(super) async fn outdate_stored(
    session: &Arc<Session>,
    tables: &[TableChanges],
    narrowed: &[(String, RangeDelete)],
) -> Result<()> {
    if !is_tracked(session) {
        return Ok(());
    }
    let shapes: BTreeMap<_, _> =
        tables.iter().map(|one| (one.shape.name.as_str(), &one.shape)).collect();
    for (name, shape) in shapes {
        let own = narrowed.iter().filter(|(table, _)| table == name);
        let deletes: Vec<_> = own.map(|(_, range)| Step::DeleteRange(range.clone())).collect();
        let mut history = TableHistory::of(session, tables, name);
        history.steps.extend(deletes.iter().map(|step| (shape, step)));
        history.outdate_stored(session).await?;
    }
    Ok(())
}

impl<'a> TableHistory<'a> {
    pub(super) fn of(session: &Session, tables: &'a [TableChanges], name: &'a str) -> Self {
        let own = tables.iter().filter(|one| one.shape.name == name);
        let steps = own.flat_map(|one| one.steps.iter().map(|step| (&one.shape, step))).collect();
        Self { name, ids: column_ids(session, name), steps, rows: OnceLock::new() }
    }

    pub(super) fn index_of(&self, step: &Step) -> usize {
        self.steps
            .iter()
            .position(|(_, own)| std::ptr::eq(*own, step))
            .expect("the step is one of its table")
    }

    /// Returns the columns `place` and `tracking` for a row that is rejected. A delete that may
    /// reach later rows gets neither.
    pub(super) fn track(&self, number: RowNumber) -> Result<(Option<i64>, Option<String>)> {
        let (shape, step) = self.steps[number.0];
        let (row, fields) = match step {
            Step::Write(rows) => {
                let fields = names(rows).into_iter().filter(|name| !shape.key.contains(name));
                (rows.slice(number.1, 1), Some(fields.collect()))
            }
            Step::Delete(keys) if !shape.is_keyless => (keys.slice(number.1, 1), None),
            _ => return Ok((None, None)),
        };
        let (place, key) = (self.places(shape, &row)?[0], self.keys(shape, &row)?.remove(0));
        let ids = shape
            .key
            .iter()
            .filter_map(|name| Some((name.clone(), *self.ids.get(name)?)))
            .collect();
        let sent_hash = if shape.time().is_none() { key_hashes(shape, &row)?.pop() } else { None };
        let tracking = Tracking { key, sent_hash, ids, fields, replaced: BTreeSet::new() };
        let (place, text) = columns(place, self.remainder(place, tracking, Some(number))?);
        Ok((place, Some(text)))
    }

    async fn outdate_stored(&self, session: &Arc<Session>) -> Result<()> {
        let (table, first) = (Fragment::text(self.name), Fragment::text(&i64::MIN.to_string()));
        let any = "SELECT 1 FROM {0} WHERE topic = {1} AND place >= {2} LIMIT 1";
        if on_rejects(session, any, &[&table, &first]).await?.is_empty() {
            return Ok(());
        }
        for condition in self.conditions()? {
            let query = "SELECT DISTINCT place, tracking FROM {0} WHERE topic = {1} AND {2}";
            for row in on_rejects(session, query, &[&table, &condition]).await? {
                let (Ok(place), Ok(old)) =
                    (row[0].parse(), serde_json::from_str::<Tracking>(&row[1]))
                else {
                    continue;
                };
                let new = self.remainder(place, old.clone(), None)?;
                if new != Some(old) {
                    let (new_place, text) = columns(place, new);
                    let update = "UPDATE {0} SET place = {4}, tracking = {5} WHERE topic = {1} AND place = {2} AND tracking = {3}";
                    let new_place = new_place.map_or(Fragment::sql("NULL"), Fragment::integer);
                    let values = [
                        &table,
                        &Fragment::integer(place),
                        &Fragment::text(&row[1]),
                        &new_place,
                        &Fragment::text(&text),
                    ];
                    on_rejects(session, update, &values).await?;
                }
            }
        }
        Ok(())
    }

    /// Returns conditions that cover the places which the steps change.
    fn conditions(&self) -> Result<Vec<Fragment>> {
        let (mut ranges, mut of_rows, mut hashes) = (Vec::new(), TimeRange::EMPTY, Vec::new());
        for (shape, step) in &self.steps {
            match (step, step.rows()) {
                (Step::DeleteRange(range), _) if range.times.is_empty() => {
                    ranges.push(TimeRange::ALL)
                }
                (Step::DeleteRange(range), _) => ranges.extend(&range.times),
                (_, Some(rows)) if shape.time().is_some() => {
                    of_rows = of_rows.hull(&time_range(shape, [rows])?)
                }
                (_, Some(rows)) => hashes.extend(self.places(shape, rows)?),
                (_, None) => {}
            }
        }
        ranges.push(of_rows);
        let literal = |place: &i64| Fragment::text(&place.to_string());
        let between = |range: TimeRange| {
            Fragment::fill(
                "place >= {0} AND place <= {1}",
                &[&literal(&range.min), &literal(&range.max)],
            )
        };
        let among =
            |some: &[i64]| Fragment::join(", ", some.iter().map(literal)).clause("place IN ({0})");
        Ok(joined(ranges)
            .into_iter()
            .map(between)
            .chain(hashes.chunks(PLACES_MAX).map(among))
            .collect())
    }

    /// Returns what the changes after a row, or else all changes, leave of a reject.
    fn remainder(
        &self,
        place: i64,
        mut reject: Tracking,
        after: Option<RowNumber>,
    ) -> Result<Option<Tracking>> {
        let mut later_steps = self.steps.iter().skip(after.map_or(0, |(step, _)| step));
        if later_steps.any(|(_, step)| matches!(step, Step::DeleteRange(range) if self.covers(range, place, &reject))) {
            return Ok(None);
        }
        for number in self.rows()?.get(&identity(&reject.key)).into_iter().flatten() {
            let (shape, step) = self.steps[number.0];
            match (step, &mut reject.fields) {
                _ if Some(*number) <= after => {}
                (Step::Write(_), _) if shape.is_keyless => {}
                (Step::Write(rows), Some(fields)) => {
                    reject
                        .replaced
                        .extend(names(rows).into_iter().filter(|name| fields.remove(name)));
                    if fields.is_empty() {
                        return Ok(None);
                    }
                }
                _ => return Ok(None),
            }
        }
        Ok(Some(reject))
    }

    fn rows(&self) -> Result<&HashMap<i64, Vec<RowNumber>>> {
        if let Some(rows) = self.rows.get() {
            return Ok(rows);
        }
        let mut all: HashMap<_, Vec<_>> = HashMap::new();
        for (index, (shape, step)) in self.steps.iter().enumerate() {
            let hashes = step.rows().map(|rows| self.identities(shape, rows)).transpose()?;
            for (row, hash) in hashes.into_iter().flatten().enumerate() {
                all.entry(hash).or_default().push((index, row));
            }
        }
        Ok(self.rows.get_or_init(|| all))
    }

    fn covers(&self, range: &RangeDelete, place: i64, reject: &Tracking) -> bool {
        let Tracking { key, sent_hash, .. } = reject;
        range.spared.as_ref().is_none_or(|keys| sent_hash.is_some_and(|hash| keys.lacks(hash)))
            && (range.times.is_empty() || range.times.iter().any(|times| times.contains(place)))
            && range.terms.iter().all(|(name, values)| {
                values.contains(&self.ids.get(name).and_then(|id| key.get(id)).cloned())
            })
    }

    fn keys(&self, shape: &TableShape, rows: &RecordBatch) -> Result<Vec<Key>> {
        let rows = project(rows, |name| shape.key.contains(name))?;
        let names = names(&rows);
        let key = |values: Vec<Option<String>>| {
            names
                .iter()
                .zip(values)
                .filter_map(|(name, value)| Some((*self.ids.get(name)?, value?)))
                .collect()
        };
        Ok(texts_of(&rows)?.into_iter().map(key).collect())
    }

    fn identities(&self, shape: &TableShape, rows: &RecordBatch) -> Result<Vec<i64>> {
        let mut hashes = Vec::with_capacity(rows.num_rows());
        for part in parts(rows, PLACES_MAX) {
            hashes.extend(self.keys(shape, &part)?.iter().map(identity));
        }
        Ok(hashes)
    }

    fn places(&self, shape: &TableShape, rows: &RecordBatch) -> Result<Vec<i64>> {
        if shape.time().is_some() { times(shape, rows) } else { self.identities(shape, rows) }
    }
}

fn columns(place: i64, tracking: Option<Tracking>) -> (Option<i64>, String) {
    tracking
        .map_or((None, OUTDATED.to_owned()), |it| (Some(place), serde_json::json!(it).to_string()))
}

// FORMAT: docs/formats/feeds.md, v1
fn identity(key: &Key) -> i64 {
    hash_bytes(serde_json::json!(key).to_string().as_bytes()).cast_signed()
}
