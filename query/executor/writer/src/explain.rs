//! Describes a bound write for EXPLAIN. The caller adds the plan of its source.

use meta::Privileges;
use values::error::Result;
use values::quoting;

use crate::Table;
use crate::bound::{
    BoundAction, BoundAssignments, BoundChange, BoundInsert, BoundValue, BoundWrite, InsertSource,
    MergeAction, Projection, Returning,
};

/// What stands for an expression that a query computes.
const SUBPLAN: &str = "(subplan)";

/// The node of a write in a plan.
pub struct Explanation {
    /// `Insert`, `Update`, `Delete` or `Merge`.
    pub operation: &'static str,
    /// Its properties, each with a label.
    pub details: Vec<(&'static str, String)>,
}

impl BoundWrite {
    /// Describes what a run does.
    ///
    /// # Errors
    /// A target that is no table.
    pub fn explain(&self) -> Result<Explanation> {
        let table = self.target.table()?;
        let mut node = match &self.action {
            BoundAction::Insert(insert) => explain_insert(&table, insert),
            BoundAction::Change(change) => explain_change(&table, change),
            BoundAction::Merge(merge) => {
                let clauses = merge.clauses.iter().map(|clause| {
                    let action = match &clause.action {
                        MergeAction::Nothing => "DO NOTHING".to_owned(),
                        MergeAction::Delete => "DELETE".to_owned(),
                        MergeAction::Update(values) => {
                            format!("UPDATE {}", show_assignments(&table, values))
                        }
                        MergeAction::Insert(values) => {
                            format!("INSERT {}", show_assignments(&table, values))
                        }
                    };
                    let condition = clause
                        .condition
                        .as_ref()
                        .map(|test| format!(" if {}", show_projection(test)));
                    let label = if clause.is_matched { "When Matched" } else { "When Not Matched" };
                    (label, action + &condition.unwrap_or_default())
                });
                Explanation { operation: "Merge", details: clauses.collect() }
            }
        };
        if self.privileges != Privileges::DELETE {
            node.add_list("Checks", table.definition.checks.iter().map(|check| &check.name));
            node.add_list(
                "Foreign Keys",
                table.definition.foreign_keys.iter().map(|key| &key.name),
            );
        }
        match &self.returning {
            Some(Returning::Columns { schema, .. }) => {
                node.add_list("Returning", schema.fields().iter().map(|field| field.name()))
            }
            Some(Returning::Computed { projection, .. }) => {
                node.details.push(("Returning", show_projection(projection)))
            }
            None => {}
        }
        Ok(node)
    }
}

impl Explanation {
    fn add_list<'a>(&mut self, label: &'static str, names: impl Iterator<Item = &'a String>) {
        let names: Vec<&str> = names.map(String::as_str).collect();
        self.details.extend((!names.is_empty()).then(|| (label, names.join(", "))));
    }
}

fn explain_insert(table: &Table<'_>, insert: &BoundInsert) -> Explanation {
    let mut node = Explanation { operation: "Insert", details: Vec::new() };
    let rows = match &insert.source {
        InsertSource::Values(values) => {
            let order = if values.row_order.is_some() { ", row by row" } else { "" };
            format!("{} of VALUES{order}", values.rows_count)
        }
        InsertSource::Query { is_streamed: true, .. } => "streamed from a query".to_owned(),
        InsertSource::Query { .. } => "of a query".to_owned(),
        InsertSource::Arrays(_) => "of arrays".to_owned(),
    };
    node.details.push(("Rows", rows));
    node.details.extend(insert.writes_row_by_row.then(row_by_row));
    if let Some(conflict) = &insert.on_conflict {
        let resolution = if conflict.update.is_some() { "UPDATE" } else { "NOTHING" };
        node.details.push(("Conflict Resolution", resolution.to_owned()));
        node.add_list(
            "Conflict Arbiter Indexes",
            conflict.arbiters.iter().map(|at| &table.definition.indexes[*at].name),
        );
        node.details.extend(
            conflict.condition.as_ref().map(|test| ("Conflict Filter", show_projection(test))),
        );
        node.details.extend(
            conflict.update.as_ref().map(|update| ("Set", show_assignments(table, update))),
        );
    }
    node
}

fn explain_change(table: &Table<'_>, change: &BoundChange) -> Explanation {
    let mut node = Explanation { operation: "Delete", details: Vec::new() };
    if let Some(assignments) = &change.assignments {
        node.operation = "Update";
        node.details.push(("Set", show_assignments(table, assignments)));
    }
    node.details.extend(change.writes_row_by_row.then(row_by_row));
    if let Some(key) = &change.key {
        let index = &table.definition.indexes[key.index].name;
        node.details
            .push(("Key Lookup", format!("{index} ({})", show_values(table, &key.values, None))));
    }
    node
}

fn row_by_row() -> (&'static str, String) {
    ("Writes", "row by row".to_owned())
}

fn show_assignments(table: &Table<'_>, assignments: &BoundAssignments) -> String {
    show_values(table, &assignments.values, assignments.computed.as_ref())
}

fn show_values(
    table: &Table<'_>,
    values: &[(usize, BoundValue)],
    computed: Option<&Projection>,
) -> String {
    let show = |(at, value): &(usize, BoundValue)| {
        let value = match value {
            BoundValue::Null => "NULL".to_owned(),
            BoundValue::Default => "DEFAULT".to_owned(),
            BoundValue::Now => "now()".to_owned(),
            BoundValue::Text(text) => quoting::text(text),
            BoundValue::Number(digits) => digits.clone(),
            BoundValue::Boolean(value) => value.to_string(),
            BoundValue::Parameter(position) => format!("${}", position + 1),
            BoundValue::Column { relation, name, .. } => format!("{relation}.{name}"),
            BoundValue::Computed(position) => {
                match computed.map(|projection| &projection.expressions) {
                    Some(Some(expressions)) => expressions[*position].to_string(),
                    Some(None) => SUBPLAN.to_owned(),
                    None => format!("(source column {})", position + 1),
                }
            }
        };
        format!("{} = {value}", table.definition.columns[*at].name)
    };
    values.iter().map(show).collect::<Vec<_>>().join(", ")
}

fn show_projection(projection: &Projection) -> String {
    let Some(expressions) = &projection.expressions else { return SUBPLAN.to_owned() };
    expressions.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
