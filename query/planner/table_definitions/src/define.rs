//! Turns DDL into new definitions and the catalog commands that store them. It reads no rows and changes nothing.
//!
//! | module        | holds                                                       |
//! |---------------|-------------------------------------------------------------|
//! | `draft`       | the catalog with a statement's changes so far               |
//! | `tables`      | CREATE TABLE, DROP TABLE, TRUNCATE                          |
//! | `hypertables` | hypertables, their settings and their layout                |
//! | `storage`     | which kind of table CREATE TABLE makes                      |
//! | `implied`     | hypertables that no statement has asked for                 |
//! | `old_dumps`   | the kinds of table in dumps that name none                  |
//! | `series`      | ALTER TABLE of plain series tables                          |
//! | `series_columns` | their types and tags                                     |
//! | `declared_series` | the option `series`, which names a device               |
//! | `like`        | CREATE TABLE with LIKE                                      |
//! | `columns`     | columns and their defaults                                  |
//! | `constraints` | keys, checks, foreign keys and indexes                      |
//! | `key_rules`   | what the expressions of an index are computed with; REINDEX |
//! | `triggers`    | triggers                                                    |
//! | `sequences`   | sequences and identities                                    |
//! | `expressions` | what defaults, checks and indexes may contain               |
//! | `times`       | which expressions depend on the writer's clock or zone      |
//! | `conversions` | which types can be assigned and compared; types of a query  |
//! | `using`       | the expressions that convert the rows of a table            |
//! | `names`       | the names that PostgreSQL gives to unnamed objects          |
//! | `snapshots`   | which statements may change a snapshot                      |
//!
//! Invariant: a statement also redefines what it starts to depend on, so concurrent DDL cannot leave a dangling id.

mod columns;
mod constraints;
mod conversions;
mod declared_series;
mod draft;
mod exclusions;
mod expressions;
mod hypertables;
pub mod implied;
mod key_rules;
mod like;
mod names;
pub mod old_dumps;
mod sequences;
mod series;
mod series_columns;
mod snapshots;
pub mod storage;
mod tables;
mod times;
mod triggers;
mod user_types;
mod using;

use std::sync::Arc;

use datafusion::execution::SessionState;
use datafusion::sql::sqlparser::ast;
use meta::{AlterTable, Catalog, Command};
use model::ordinary::Relation;
use model::{ColumnId, DatabaseId, TableId, TableSchema};
use sql::marks::Mark;
use sql::statement::ordinary::{ColumnAction, Ddl, HypertableOptions, ObjectKind, TableAction};
use values::error::{Error, Result};

pub use conversions::{column_of_query, keeps_fields, temporary_type};
use draft::Draft;
pub use draft::has_dependents;
pub use expressions::Probe;
use expressions::names_column;
pub use hypertables::{indexed_tag, interval_of, not_hypertable};
pub use like::{like_checks, like_ordinary, like_series};
pub use series::{Additions, bare_additions, key_name};
pub use user_types::{check_one_dimension, check_series_fields};
pub use using::UsingClauses;

/// Where ids begin while they are only counted.
pub const UNRESERVED: TableId = TableId(0xF000_0000);

/// Returns the database of a dotted name, and its last part.
pub type Resolve<'a> = dyn Fn(&[String]) -> Result<(DatabaseId, String)> + 'a;

/// What gives names their meaning, and who may change what.
pub struct Scope<'a> {
    pub catalog: &'a Catalog,
    /// Has the functions.
    pub state: &'a SessionState,
    /// The rules of an expression or a `numeric` without a mark. They are old in an old dump.
    pub unmarked: Mark,
    /// The settings of the session, which a new index keeps.
    pub settings: &'a model::ordinary::KeySettings,
    /// The length of chunks that the session has set for new hypertables.
    pub default_chunk_ns: Option<i64>,
    /// Whether the session restores a dump.
    pub is_restoring: bool,
    /// Gives a refusal of the catalog its SQLSTATE.
    pub refusal: fn(meta::Error) -> Error,
    pub resolve: &'a Resolve<'a>,
    pub resolve_function: &'a Resolve<'a>,
    /// Finds the database of a user's type, and refuses one that the user may not use.
    pub resolve_type: &'a ResolveType<'a>,
    /// Gives the users' functions of a default their schemas.
    pub bind: &'a dyn Fn(&mut ast::Expr) -> Result<()>,
    /// Returns whether a call tries a user's function before a built-in one of its name.
    pub prefers_routine: &'a dyn Fn(&[String]) -> bool,
    /// Refuses a change of a relation, or a new one in a database.
    pub allow: &'a dyn Fn(DatabaseId, Option<TableId>) -> Result<()>,
    /// Refuses a table that the user's foreign keys may not refer to, or one of some of its columns.
    pub allow_reference: &'a AllowReference<'a>,
}

/// What a statement does.
#[derive(Debug, Default)]
pub struct Plan {
    /// How many ids it takes.
    pub ids_count: u32,
    /// Queries that show whether new expressions are valid. They need the catalog as it is after all steps.
    pub probes: Vec<Probe>,
    pub steps: Vec<Step>,
    /// Commands that show the probes a series table as its copy will be.
    only_previewed: Vec<Command>,
    /// New sequences that do not begin at their start, each with its first number.
    pub restarts: Vec<(TableId, i64)>,
    pub notices: Vec<String>,
}

/// The change of one relation.
#[derive(Debug, Default)]
pub struct Step {
    pub old: Option<Arc<TableSchema>>,
    pub new: Option<TableSchema>,
    /// What becomes of stored data; `None` if the catalog alone changes.
    pub rows: Option<RowsChange>,
    /// Whether values only get new texts, as in all tables with their type. Their references still hold then.
    pub keeps_references: bool,
    pub commands: Vec<Command>,
}

/// What becomes of the rows of a table.
#[derive(Clone, Debug)]
pub enum RowsChange {
    /// They stay; some columns get the values of expressions over the old row.
    Keep(Vec<(ColumnId, ast::Expr)>),
    Truncate,
}

impl Plan {
    /// Returns the commands for a preview of the catalog after all steps.
    pub fn commands(&self) -> Vec<Command> {
        let of_steps = self.steps.iter().flat_map(|step| &step.commands);
        of_steps.chain(&self.only_previewed).cloned().collect()
    }
}

/// Makes the commands of a step store another definition than the planned one.
pub fn define_as(commands: &mut [Command], table: &TableSchema) {
    for command in commands {
        if let (Command::AlterTable { change: AlterTable::Define(relation), .. }, Some(chosen)) =
            (command, &table.relation)
        {
            relation.clone_from(chosen);
        }
    }
}

/// Adapts commands to a reservation of spaces that has come before them, and has raised the version of their table.
pub fn follow_reservation(commands: &mut [Command], id: TableId, next_space: u32) {
    for command in commands {
        match command {
            Command::ExpectTable { table, version } if *table == id => *version += 1,
            Command::AlterTable { table, change: AlterTable::Define(relation) } if *table == id => {
                if let Relation::Table(table) = relation.as_mut() {
                    table.next_space = table.next_space.max(next_space);
                }
            }
            _ => {}
        }
    }
}

/// Plans a statement. New objects get ids from `first_id` on.
///
/// # Errors
/// What PostgreSQL says of the statement without looking at rows.
pub fn plan(scope: &Scope<'_>, ddl: &Ddl, first_id: TableId) -> Result<Plan> {
    match (plan_as_written(scope, ddl, first_id), ddl) {
        (Err(error), Ddl::CreateHypertable(table, options))
            if *options == HypertableOptions::implied() && implied::may_suit_ordinary(&error) =>
        {
            plan_as_written(scope, &Ddl::CreateTable(table.clone()), first_id)
        }
        (planned, _) => planned,
    }
}

fn plan_as_written(scope: &Scope<'_>, ddl: &Ddl, first_id: TableId) -> Result<Plan> {
    let mut draft = Draft::new(scope, first_id);
    match ddl {
        Ddl::CreateTable(table) => draft.create_table(table).map(drop)?,
        Ddl::CreateHypertable(table, options) => draft.create_hypertable(table, options)?,
        Ddl::MakeHypertable { name, options } => draft.make_hypertable(name, options)?,
        Ddl::AlterTable { name, action } => alter_table(&mut draft, name, action)?,
        Ddl::CreateIndex(index) => draft.create_index(index)?,
        Ddl::Reindex { kind, name, cause } => draft.reindex(*kind, name, *cause)?,
        Ddl::RenameIndex { name, if_exists, to } => draft.rename_index(name, *if_exists, to)?,
        Ddl::CreateSequence { name, if_not_exists, options } => {
            draft.create_sequence(name, *if_not_exists, options)?;
        }
        Ddl::AlterSequence { name, if_exists, options } => {
            if let Some(id) = draft.find_allowed(ObjectKind::Sequence, name, *if_exists)? {
                draft.alter_sequence(id, options)?;
            }
        }
        Ddl::RenameSequence { name, if_exists, to } => {
            if let Some(id) = draft.find_allowed(ObjectKind::Sequence, name, *if_exists)? {
                draft.rename(id, to)?;
            }
        }
        Ddl::Drop { kind, names, if_exists, cascade } => {
            draft.drop_objects(*kind, names, (*if_exists, *cascade))?;
        }
        Ddl::Truncate { names, restarts, cascade } => {
            draft.truncate(names, (*restarts, *cascade))?
        }
    }
    let plan = draft.finish()?;
    snapshots::check(scope.catalog, ddl, &plan).map(|()| plan)
}

fn alter_table(draft: &mut Draft<'_>, name: &[String], action: &TableAction) -> Result<()> {
    if let TableAction::Rename(to) = action
        && let Some(sequence) = draft.find_allowed(ObjectKind::Sequence, name, false).ok().flatten()
    {
        return draft.rename(sequence, to);
    }
    let table = draft.find(ObjectKind::Table, name)?.clone();
    (draft.scope.allow)(table.database, Some(table.id))?;
    if let TableAction::ReplicaIdentity(index) = action {
        return draft.note_replica_identity(&table, index.as_deref());
    }
    match table.is_plain_series() {
        true => draft.alter_series(&table, action),
        false => alter_definition(draft, table.id, action),
    }
}

fn alter_definition(draft: &mut Draft<'_>, id: TableId, action: &TableAction) -> Result<()> {
    match action {
        TableAction::AddColumn { column, if_not_exists: true, .. }
            if draft.table(id)?.definition.column(&column.name).is_some() =>
        {
            draft.notice(format!("column \"{}\" already exists, skipping", column.name));
            Ok(())
        }
        TableAction::AddColumn { column, constraints, .. } => {
            draft.add_column(id, column)?;
            draft.add_constraints(id, constraints)
        }
        TableAction::DropColumn { name, if_exists, cascade } => {
            draft.drop_column(id, name, (*if_exists, *cascade))
        }
        TableAction::AlterColumn(column, action) => draft.alter_column(id, column, action),
        TableAction::AddConstraint(constraint) => draft.add_constraint(id, constraint),
        TableAction::ValidateConstraint(name) => draft.validate_constraint(id, name),
        TableAction::DropConstraint { name, if_exists, cascade } => {
            draft.drop_constraint(id, name, (*if_exists, *cascade))
        }
        TableAction::RenameColumn(from, to) => draft.rename_column(id, from, to),
        TableAction::RenameConstraint(from, to) => draft.rename_constraint(id, from, to),
        TableAction::Rename(to) => draft.rename(id, to),
        TableAction::Options(options) => draft.set_options(id, options),
        TableAction::Trigger(action) => draft.change_triggers(id, action),
        TableAction::AlterConstraint(name, timing) => draft.set_timing(id, name, *timing),
        TableAction::AdoptIndex { name, index, is_primary } => {
            draft.adopt_index(id, index, name.as_deref(), *is_primary)
        }
        TableAction::Owner | TableAction::Storage | TableAction::ReplicaIdentity(_) => Ok(()),
    }
}

/// Returns the statements that the actions of an ALTER TABLE stand for, in PostgreSQL's order: drops come first, and
/// constraints follow the columns that they need.
///
/// # Errors
/// 0A000 if USING would read a column that an earlier action has converted.
pub fn alterations(
    table: &TableSchema,
    name: &[String],
    actions: &[TableAction],
) -> Result<Vec<Ddl>> {
    use sql::statement::ordinary::ColumnAction::{Default, DropIdentity, NotNull, Type};
    let mut converted: Vec<&String> = Vec::new();
    for action in actions {
        let TableAction::AlterColumn(column, Type(change)) = action else { continue };
        let text = change.using.as_deref().map(sql::written::written_expression).transpose()?;
        let is_read = |name: &&&String| text.as_ref().is_some_and(|text| names_column(text, name));
        if let Some(name) = converted.iter().find(is_read) {
            let what =
                format!("USING with column \"{name}\", whose type the statement changes too,");
            return Err(Error::unsupported(what).hint("change one type a statement"));
        }
        converted.push(column);
    }
    let is_as_written = table.is_plain_series()
        && converted.is_empty()
        && !actions.iter().any(|action| matches!(action, TableAction::AddConstraint(_)));
    let (written, mut actions) = (actions, actions.to_vec());
    actions.sort_by_key(|action| match action {
        _ if is_as_written => rank_in_series(table, written, action),
        TableAction::DropColumn { .. }
        | TableAction::DropConstraint { .. }
        | TableAction::AlterColumn(_, Default(None) | NotNull(false) | DropIdentity { .. }) => 0,
        TableAction::AlterColumn(_, Type(..)) => 1,
        TableAction::AddColumn { .. } => 2,
        TableAction::AlterColumn(_, NotNull(true)) => 3,
        TableAction::AddConstraint(constraint) if constraint.rule.key().is_some() => 4,
        TableAction::Rename(_) => 6,
        _ => 5,
    });
    Ok(actions.into_iter().map(|action| Ddl::AlterTable { name: name.to_vec(), action }).collect())
}

/// Returns whether an action adds a column that asks nothing of the rows.
fn adds_bare_column(action: &TableAction) -> bool {
    matches!(action, TableAction::AddColumn { column, constraints, .. }
        if column.default.is_none() && !column.not_null && constraints.is_empty())
}

/// Orders the actions on the columns of a series table: as written, after those that need its rows.
fn rank_in_series(table: &TableSchema, all: &[TableAction], action: &TableAction) -> u8 {
    match action {
        TableAction::DropColumn { name, if_exists, .. } => {
            let adds_it = |other: &TableAction| matches!(other, TableAction::AddColumn { column, .. } if column.name == *name);
            let is_first = table.column(name).map_or(*if_exists, |_| all.iter().any(adds_it));
            if is_first { 0 } else { 2 }
        }
        TableAction::AddColumn { or_tag: None, .. } if !adds_bare_column(action) => 1,
        TableAction::AlterColumn(name, ColumnAction::NotNull(true))
            if table.column(name).is_some() =>
        {
            1
        }
        TableAction::Rename(_) => 3,
        _ => 2,
    }
}

/// See [`Scope::resolve_type`].
pub type ResolveType<'a> = dyn Fn(&[String]) -> Result<Option<DatabaseId>> + 'a;

/// See [`Scope::allow_reference`].
pub type AllowReference<'a> = dyn Fn(DatabaseId, TableId, &[String]) -> Result<()> + 'a;
