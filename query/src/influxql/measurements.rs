//! The tables that a statement's measurements are, and the tags of their series.
//!
//! Tags are read by a query for the newest row of each series, so its cost follows the number of series and
//! not that of rows. A tag that a series lacks is the empty text.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use datafusion::arrow::array::{Array, AsArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use futures::StreamExt;
use influxql::{Condition, Expr, Measurement, Operator, TimeRange, Value, Variable, format_time};
use model::time::MINUTE_NS;
use model::{Column, TableSchema, ValueType};
use runtime::access::{Need, Object};
use session::{Session, planning};
use sql::fragment::Fragment;
use sql::statement::Statement;
use values::error::{Error, Result};

use super::select::tables::{key_of, needs_cast_to_text};
use super::{Defaults, invalid, policies, select};
use statements::series::HISTORY_WINDOW;

/// The variable that stands for the name of the measurement.
pub(super) const NAME: &str = "_name";
/// The most values of one IN list.
pub(super) const LIST_VALUES_MAX: usize = 1_000;
/// The most memory for the distinct texts that one statement collects.
const COLLECTED_BYTES_MAX: usize = 256 << 20;
/// What a set needs for each text, beside its bytes.
const ENTRY_BYTES: usize = 64;
/// The edge of the TTL moves on while a statement runs, so the query for downsampled times reaches this far beyond it.
const TTL_MARGIN_NS: i64 = MINUTE_NS;

/// The part of a measurement that one retention policy holds.
pub(crate) struct Table {
    pub database: Arc<meta::Database>,
    pub schema: Arc<TableSchema>,
    /// Whether the statement names it, and not only a pattern that matches it.
    is_named: bool,
}

/// Measurements by name, each with its tables.
pub(super) type Measurements = BTreeMap<String, Vec<Table>>;

/// In which retention policies a statement looks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Policies {
    /// In all of the database, as InfluxDB's index does.
    All,
    /// In the one that a source names, or the default.
    Named,
}

/// Counts the memory of what a statement collects.
#[derive(Default)]
pub(super) struct Budget {
    bytes: usize,
}

/// Finds the measurements of FROM; no sources mean all.
pub(super) fn find(
    session: &Session,
    sources: &[Measurement],
    defaults: &Defaults,
    looked_in: Policies,
) -> Result<Measurements> {
    let (catalog, mut found) = (session.catalog(), Measurements::new());
    let everything = [Measurement::default()];
    for source in if sources.is_empty() { &everything } else { sources } {
        let mut source = source.clone();
        defaults.qualify(session, &mut source)?;
        let holders = if looked_in == Policies::All {
            let all = catalog.retention_policies(&*policies::database(session, &source.database)?);
            all.into_iter().map(|policy| Arc::clone(policy.database)).collect()
        } else {
            vec![policies::resolve(session, &source.database, Some(&source.policy))?]
        };
        let is_named = !sources.is_empty() && source.pattern.is_none();
        for database in holders {
            let schemas: Vec<_> = if is_named {
                Vec::from_iter(session::partitions::measurement(
                    &catalog,
                    database.id,
                    &source.name,
                )?)
            } else {
                let all = catalog.measurements(database.id);
                all.filter(|table| sources.is_empty() || source.matches(&table.name)).collect()
            };
            for schema in schemas {
                values::declared::check_instants(schema, "InfluxQL")?;
                let tables = found.entry(schema.name.clone()).or_default();
                if tables.iter().all(|table| table.schema.id != schema.id) {
                    tables.push(Table { is_named, ..Table::new(&database, schema) });
                }
            }
        }
    }
    Ok(found)
}

/// Leaves out the tables that the session may not read, unless the statement names them: that is an error.
pub(super) fn readable(session: &Session, mut found: Measurements) -> Result<Measurements> {
    for tables in found.values_mut() {
        for table in tables.iter().filter(|table| table.is_named) {
            session.check(Need::Read(table.object()))?;
        }
        tables.retain(|table| session.check(Need::Read(table.object())).is_ok());
    }
    found.retain(|_, tables| !tables.is_empty());
    Ok(found)
}

/// Reads a WHERE clause that may compare times and tags.
pub(super) fn condition(session: &Session, clause: Option<&Expr>) -> Result<Condition> {
    let split = influxql::split_condition(clause, session.now_ns(), None).map_err(select::error)?;
    let is_other = |expr: &Expr| {
        use Operator::{And, Equal, Matches, NotEqual, NotMatches, Or};
        match expr {
            Expr::Binary(_, And | Or | Equal | NotEqual | Matches | NotMatches, _) => false,
            other => matches!(other, Expr::Binary(..) | Expr::Call(_)),
        }
    };
    if split.rest.as_ref().is_some_and(|rest| rest.contains(is_other)) {
        return Err(invalid("invalid tag comparison operator"));
    }
    Ok(split)
}

/// Returns whether a WHERE clause names the time.
pub(super) fn names_time(clause: Option<&Expr>) -> bool {
    variables(clause).iter().any(|variable| variable.name.eq_ignore_ascii_case("time"))
}

/// Refuses the time in the WHERE clause of a statement.
pub(super) fn refuse_time(statement: &str, clause: Option<&Expr>) -> Result<()> {
    if names_time(clause) {
        return Err(invalid(format!("{statement} doesn't support time in WHERE clause")));
    }
    Ok(())
}

/// Returns the variables of a WHERE clause.
pub(super) fn variables(clause: Option<&Expr>) -> BTreeSet<&Variable> {
    let mut found = BTreeSet::new();
    if let Some(clause) = clause {
        clause.walk(&mut |expr| {
            if let Expr::Variable(variable) = expr {
                found.insert(variable);
            }
        });
    }
    found
}

/// Returns the conditions of SQL for a range of times.
pub(super) fn time_terms(column: &str, times: TimeRange) -> Vec<Fragment> {
    let bounds = [
        ("{0} >= {1}", times.min, TimeRange::ALL.min),
        ("{0} <= {1}", times.max, TimeRange::ALL.max),
    ];
    let bounds = bounds.into_iter().filter(|(_, time, open)| time != open);
    let term = |(bound, time, _)| {
        Fragment::fill(bound, &[&Fragment::name(column), &Fragment::text(&format_time(time, None))])
    };
    bounds.map(term).collect()
}

/// Returns the condition of SQL that a tag has one of some values.
pub(super) fn one_of(tag: &Column, values: &[impl AsRef<str>]) -> Fragment {
    let name = Fragment::name(&tag.name);
    // A tag of another type than text is never empty.
    let texts = values.iter().map(AsRef::as_ref);
    let texts = texts.filter(|value| !value.is_empty() || tag.declared.is_none());
    let texts: Vec<_> = texts.map(Fragment::text).collect();
    let listed = (!texts.is_empty())
        .then(|| Fragment::fill("{0} IN ({1})", &[&name, &Fragment::join(", ", texts)]));
    let has_empty = values.iter().any(|value| value.as_ref().is_empty());
    let terms = listed.into_iter().chain(has_empty.then(|| name.clause("{0} IS NULL")));
    Fragment::join(" OR ", terms).clause("({0})")
}

/// Returns the WHERE clause of some terms; nothing if there are none.
pub(super) fn where_clause(terms: Vec<Fragment>) -> Fragment {
    Fragment::join(" AND ", terms).clause("WHERE {0}")
}

impl Table {
    pub(crate) fn new(database: &Arc<meta::Database>, schema: &Arc<TableSchema>) -> Self {
        Self { database: Arc::clone(database), schema: Arc::clone(schema), is_named: false }
    }

    pub(crate) fn object(&self) -> Object {
        Object::table(self.database.id, self.schema.id)
    }

    /// Returns its name in SQL.
    pub(super) fn quoted(&self) -> Fragment {
        Fragment::dotted([&self.database.name, &self.schema.name])
    }

    /// Returns the keys of its tags as senders write them, sorted.
    pub(super) fn tag_keys(&self) -> Vec<&str> {
        let keys: BTreeSet<_> = self.schema.tags().map(|tag| key_of(&self.schema, tag)).collect();
        keys.into_iter().collect()
    }

    /// Returns the keys of its fields as senders write them, and their types.
    pub(super) fn fields(&self) -> impl Iterator<Item = (&str, ValueType)> {
        self.schema
            .measured_fields()
            .map(|(field, value_type)| (key_of(&self.schema, field), value_type))
    }

    pub(crate) fn tag(&self, key: &str) -> Option<&Column> {
        self.schema.tags().find(|tag| key_of(&self.schema, tag) == key)
    }

    /// Calls `visit` with the values of `keys` in the series that have rows which meet a condition. The same
    /// values may come more than once.
    pub(super) async fn read_tags(
        &self,
        session: &Arc<Session>,
        keys: &[&str],
        condition: &Condition,
        visit: &mut (dyn FnMut(&[&str]) -> Result<()> + Send),
    ) -> Result<()> {
        if condition.times.min > condition.times.max {
            return Ok(());
        }
        let tested = variables(condition.rest.as_ref());
        let wanted = keys.iter().copied().chain(tested.iter().map(|one| one.name.as_str()));
        let read: BTreeMap<_, _> = wanted.filter_map(|key| Some((key, self.tag(key)?))).collect();
        let place = |key: &str| read.keys().position(|other| *other == key);
        let places: Vec<_> = keys.iter().map(|key| place(key)).collect();
        let mut answers = Vec::new();
        for query in self.newest_rows(session, read.values().copied(), condition)? {
            answers.push(planning::query(session, &query, &[]).await?);
        }
        let mut batches = futures::stream::iter(answers).flatten();
        while let Some(batch) = batches.next().await {
            let batch = batch?;
            let (times, tags) = batch.columns().split_at(1);
            let tags = tags.iter().map(|tag| cast(tag, &DataType::Utf8));
            let tags = tags.collect::<std::result::Result<Vec<_>, _>>()?;
            let tags: Vec<_> = tags.iter().map(AsArray::as_string::<i32>).collect();
            let mut values = Vec::with_capacity(keys.len());
            for row in (0..batch.num_rows()).filter(|row| times[0].is_valid(*row)) {
                let text = |place: Option<usize>| {
                    let tag = place.map(|place| tags[place]).filter(|tag| tag.is_valid(row));
                    tag.map_or("", |tag| tag.value(row))
                };
                let value_of = |variable: &Variable| match place(&variable.name) {
                    None if variable.name == NAME => Value::from(self.schema.name.as_str()),
                    place => Value::from(text(place)),
                };
                if condition.rest.as_ref().is_none_or(|rest| rest.holds(&value_of)) {
                    values.clear();
                    values.extend(places.iter().map(|place| text(*place)));
                    visit(&values)?;
                }
            }
        }
        Ok(())
    }

    /// Returns the queries for the last time and the values of some tags, in series that may meet a condition.
    /// Downsampled times get one of their own: it must group by windows, and so reads more than the newest rows.
    fn newest_rows<'a>(
        &self,
        session: &Session,
        tags: impl Iterator<Item = &'a Column>,
        condition: &Condition,
    ) -> Result<Vec<Statement>> {
        let tags = Fragment::names(tags.map(|tag| &tag.name));
        let columns = tags.clause(", {0}");
        let query = |times: TimeRange, groups: Fragment| {
            let mut terms = time_terms("time", times);
            if let Some(rest) = &condition.rest {
                self.add_index_terms(rest, &mut terms);
            }
            let parts = [
                &columns,
                &planning::measurement::source(&self.database.name, &self.schema),
                &where_clause(terms),
                &groups,
            ];
            Fragment::fill("SELECT max(time){0} FROM {1} {2} {3}", &parts).statement()
        };
        let (TimeRange { min, max }, of_rows) = (condition.times, tags.clause("GROUP BY {0}"));
        let Some(last) = session.last_downsampled_time(&self.schema, model::TimeRange { min, max })
        else {
            return Ok(vec![query(condition.times, of_rows)?]);
        };
        let last = last.saturating_add(TTL_MARGIN_NS).min(max);
        let of_states =
            Fragment::fill("GROUP BY {0}{1}", &[&Fragment::sql(HISTORY_WINDOW), &columns]);
        let newer = (last < max).then(|| query(TimeRange { min: last + 1, max }, of_rows));
        newer.into_iter().chain([query(TimeRange { min, max: last }, of_states)]).collect()
    }

    /// Adds the parts of a condition that list the values of a tag: the index answers those.
    fn add_index_terms(&self, condition: &Expr, terms: &mut Vec<Fragment>) {
        let (left, operator, right) = match condition {
            Expr::Paren(inner) => return self.add_index_terms(inner, terms),
            Expr::Binary(left, operator, right) => (&**left, *operator, &**right),
            _ => return,
        };
        let (key, values) = match (left, operator, right) {
            (_, Operator::And, _) => {
                self.add_index_terms(left, terms);
                return self.add_index_terms(right, terms);
            }
            (Expr::Variable(key), Operator::Equal, Expr::String(value)) => {
                (key, Some(vec![value.clone()]))
            }
            (Expr::Variable(key), Operator::Matches, Expr::Regex(pattern)) => {
                (key, pattern.alternatives().filter(|values| values.len() <= LIST_VALUES_MAX))
            }
            _ => return,
        };
        // SQL would refuse a text that is not of a tag's declared type.
        let tag = self.tag(&key.name).filter(|tag| !needs_cast_to_text(tag));
        terms.extend(tag.zip(values).map(|(tag, values)| one_of(tag, &values)));
    }
}

impl Budget {
    /// Adds a text to a set, unless the set has it.
    pub(super) fn insert(&mut self, set: &mut BTreeSet<String>, text: &str) -> Result<()> {
        if set.contains(text) {
            return Ok(());
        }
        self.bytes += text.len() + ENTRY_BYTES;
        if self.bytes > COLLECTED_BYTES_MAX {
            let message =
                format!("the series of this statement exceed {COLLECTED_BYTES_MAX} bytes");
            return Err(Error::new("54000", message).hint("narrow it with FROM or WHERE"));
        }
        set.insert(text.to_owned());
        Ok(())
    }
}
