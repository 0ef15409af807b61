//! What a rename means for the alerts, sources, subscriptions, rules and jobs that name a relation.
//!
//! An alert in SQL gets the notes of a view, and a source the former names of its columns. Both prefer
//! whatever takes an old name, because programs swap tables and columns. The others cause a warning,
//! and are a problem while nothing has the old name. A job that needs that name fails by itself.

// FORMAT: docs/formats/alerts.md, v2; docs/formats/sources.md, v2

use std::collections::BTreeMap;
use std::sync::Arc;

use meta::{
    Catalog, Command, Database, Dependent, JobWork, MissedName, Part, Schedule, ScheduleDefinition,
    ScheduleKind, View,
};
use model::{DatabaseId, TableId};
use serde_json::{Value, json};
use sql::marks::{marked_like, unmarked};
use sql::view_sources::{definition, reading};

use super::dashboards::Renames;
use super::{Consequences, SourceChange};
use crate::state::routines::mentions;

/// The option of a source that maps the former names of columns to the present ones, as JSON.
pub const FORMER_NAMES: &str = "former_names";
/// The member of an alert's text with its notes.
const NOTES: &str = "renamed";

/// Returns the query of an alert with the present names, if any has changed.
pub fn renamed_query(catalog: &Catalog, alert: &ScheduleDefinition) -> Option<String> {
    let text: Value = serde_json::from_str(&alert.text).ok()?;
    let view = as_view(alert, &text).filter(|view| !view.renamed.is_empty())?;
    Some(marked_like(text["condition"]["sql"].as_str()?, &definition(catalog, &view)))
}

impl Consequences {
    pub(super) fn follow_in_schedules(
        &mut self,
        catalog: &Catalog,
        database: &Database,
        relation: TableId,
        changes: &[SourceChange<'_>],
    ) {
        self.warn_of_dropped_columns(catalog, relation, changes);
        let mut renames = changes.to_vec();
        renames.retain(|change| {
            matches!(change, SourceChange::Rename(_) | SourceChange::RenameColumn(..))
        });
        let Some((_, name)) = catalog.relation_name(relation).filter(|_| !renames.is_empty())
        else {
            return;
        };
        let names = renames.iter().filter_map(|rename| old_and_new(name, *rename)).collect();
        self.renames = Some(Renames { database: database.name.clone(), names });
        for schedule in catalog.schedules_of(database.tenant) {
            let before: Value = serde_json::from_str(&schedule.definition.text).unwrap_or_default();
            let (mut text, mut new) = (before.clone(), schedule.definition.clone());
            if let Some(mut view) = as_view(&schedule.definition, &text) {
                for note in reading(catalog, &view, (&database.name, name)) {
                    let note = self.follow(catalog, relation, &view, note, &renames);
                    view.renamed
                        .retain(|one| (&one.database, &one.old) != (&note.database, &note.old));
                    view.renamed
                        .extend((note.old != note.new || !note.columns.is_empty()).then_some(note));
                }
                if !view.renamed.is_empty() || text.get(NOTES).is_some() {
                    text[NOTES] = json!(view.renamed);
                }
            } else {
                let is_beside = schedule.definition.database == Some(database.id);
                for rename in &renames {
                    let Some((old, to)) = old_and_new(name, *rename) else { continue };
                    let is_missed = match new.kind {
                        ScheduleKind::Source | ScheduleKind::Subscription if is_beside => {
                            !follow_by_name(new.kind, &mut text, &old, &to)
                        }
                        _ => seems_to_use(catalog, schedule, relation, &old),
                    };
                    if !is_missed {
                        continue;
                    }
                    let what = describe(catalog, schedule);
                    self.warnings.push(format!(
                        "{what} keeps the old name, and does not follow to \"{to}\""
                    ));
                    if schedule.job.is_none() && !new.missed.contains(&old) {
                        new.missed.push(old);
                    }
                }
            }
            if text != before {
                new.text = text.to_string();
            }
            if new != schedule.definition {
                self.schedules.push((Arc::clone(schedule), new));
            }
        }
    }

    /// No record has the columns of a source, because only its messages name them.
    fn warn_of_dropped_columns(
        &mut self,
        catalog: &Catalog,
        relation: TableId,
        changes: &[SourceChange<'_>],
    ) {
        let Some((database, table)) = catalog.relation_name(relation) else { return };
        for change in changes {
            let SourceChange::DropColumn(column) = change else { continue };
            for source in catalog.sources().filter(|one| one.definition.database == Some(database))
            {
                if serde_json::from_str::<Value>(&source.definition.text)
                    .is_ok_and(|text| text["table"] == table)
                {
                    let source = describe(catalog, source);
                    self.warnings.push(format!("{source} may reject the messages that have \"{column}\": its option names can skip that key"));
                }
            }
        }
    }

    /// Returns the commands that give schedules their new definitions. Their new ids keep a source from
    /// committing the rejects that it has made under the old text.
    pub(super) fn replace_schedules(&mut self) -> Vec<Command> {
        let mut commands = Vec::new();
        for (old, definition) in std::mem::take(&mut self.schedules) {
            commands.push(Command::DropSchedule { schedule: old.id });
            commands.push(Command::CreateSchedule { definition, now: old.progress.passed });
        }
        commands
    }
}

/// Returns the query of an alert in SQL as a view. Without its mark, it goes by names.
fn as_view(schedule: &ScheduleDefinition, text: &Value) -> Option<View> {
    let query =
        text["condition"]["sql"].as_str().filter(|_| schedule.kind == ScheduleKind::Alert)?;
    Some(View {
        database: schedule.database?,
        name: schedule.name.clone(),
        definition: unmarked(query).to_owned(),
        renamed: serde_json::from_value(text[NOTES].clone()).unwrap_or_default(),
        ..View::default()
    })
}

/// Returns the name that a change of a relation takes away, and the one that it gives.
fn old_and_new(table: &str, change: SourceChange<'_>) -> Option<(MissedName, String)> {
    let (column, to) = match change {
        SourceChange::Rename(to) => (None, to),
        SourceChange::RenameColumn(from, to) => (Some(from.to_owned()), to),
        SourceChange::DropColumn(_) | SourceChange::AddColumn(_) => return None,
    };
    Some((MissedName { table: table.to_owned(), column }, to.to_owned()))
}

/// Adapts the text of a source or a subscription of a table's database. Returns false if it has
/// the old name, and cannot follow.
fn follow_by_name(kind: ScheduleKind, text: &mut Value, old: &MissedName, to: &str) -> bool {
    match &old.column {
        _ if text["table"] != old.table.as_str() => true,
        None => false,
        Some(from) if kind == ScheduleKind::Source => {
            let option = &mut text["options"][FORMER_NAMES];
            let mut names: BTreeMap<String, String> = option
                .as_str()
                .and_then(|names| serde_json::from_str(names).ok())
                .unwrap_or_default();
            names.values_mut().filter(|name| *name == from).for_each(|name| to.clone_into(name));
            names.insert(from.clone(), to.to_owned());
            names.remove(to);
            *option = json!(names).to_string().into();
            true
        }
        Some(from) => !mentions(&json!([text["columns"], text["filter"]]).to_string(), from),
    }
}

/// Returns whether a schedule in PromQL or InfluxQL, or the routine of a job, seems to have an old
/// name. No record has what these use.
fn seems_to_use(
    catalog: &Catalog,
    schedule: &Schedule,
    relation: TableId,
    old: &MissedName,
) -> bool {
    use ScheduleKind::{Alert, ContinuousQuery, Job, Rule};
    let Some(home) = schedule.definition.database else { return false };
    let is_beside = catalog.relation_name(relation).is_some_and(|(database, _)| database == home);
    let (table, column, text) = (&*old.table, old.column.as_deref(), &schedule.definition.text);
    let has_column = |text: &str| column.is_none_or(|column| mentions(text, column));
    let has_metric = |field: &str| mentions(text, &format!("{table}_{field}"));
    match schedule.definition.kind {
        Alert | ContinuousQuery | Rule if is_beside => {
            let Some(series) = catalog.table_by_id(relation).filter(|one| one.is_series()) else {
                return false;
            };
            let mut fields = series.fields();
            let has_table = mentions(text, table)
                || (text.contains(table) && fields.any(|(one, _)| has_metric(&one.name)));
            (has_table && has_column(text)) || column.is_some_and(has_metric)
        }
        Job => routine_bodies(catalog, schedule, home)
            .into_iter()
            .any(|body| mentions(body, table) && has_column(body)),
        _ => false,
    }
}

/// Returns the bodies of the routines that have the name which a job calls.
fn routine_bodies<'a>(catalog: &'a Catalog, job: &Schedule, home: DatabaseId) -> Vec<&'a str> {
    let Some(JobWork::Routine(name)) = job.job.as_ref().map(|job| &job.work) else {
        return Vec::new();
    };
    let routines = catalog.database_by_id(home).into_iter().flat_map(|one| &one.routines);
    routines.filter(|one| one.name == *name).map(|one| one.body.as_str()).collect()
}

fn describe(catalog: &Catalog, schedule: &Schedule) -> String {
    catalog.describe_part(Dependent::Schedule(schedule.id), &Part::Whole).unwrap_or_default()
}
