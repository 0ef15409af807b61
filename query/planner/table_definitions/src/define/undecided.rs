//! Undecided tables: series tables that become ordinary when a statement needs what only those have.
//!
//! A table that declares `time` is undecided only for what a dump sends after its bare columns: a sequence, or a key
//! without `time`.

use datafusion::sql::sqlparser::ast;
use meta::{AlterTable, Command};
use model::ordinary::{ColumnDefault, OrdinaryTable, Relation};
use model::{Column, ColumnId, Dialect, TableSchema};
use sql::ast::parts;
use sql::dialect_marks::{read_marked, split_dialect, stored_text};
use sql::parser::fold;
use sql::statement::Statement;
use sql::statement::ordinary::{
    ColumnAction, Ddl, NewDefault, NewTable, Rule, Spelling, TableAction,
};
use sql::statement::routines::TriggerAction;
use sql::written::read_expression;
use values::error::Result;

use super::columns::bare_column;
use super::expressions::sequence_of;
use super::series_columns::{is_plain, is_plain_key, series_column};
use super::tables::empty_table;
use super::{RowsChange, Step};

const TIME: &str = "time";

/// Returns the definition that is kept with an undecided table. It has no constraints but NOT NULL.
///
/// # Errors
/// A default that cannot be read.
pub fn definition(new: &NewTable, dialect: Dialect) -> Result<OrdinaryTable> {
    let mut table = OrdinaryTable { epoch: 1, ..empty_table() };
    for column in &new.columns {
        let mut bare = bare_column(ColumnId(table.next_column), column);
        if let Some(NewDefault::Expression(text)) = &column.default {
            let default = read_marked(text)?;
            let (named, default) = split_dialect(&default);
            bare.default =
                Some(ColumnDefault::Expression(stored_text(default, named.unwrap_or(dialect))?));
        }
        table.next_column += 1;
        table.columns.push(bare);
    }
    Ok(table)
}

/// Returns the command that stores the declared columns of a series table, if it has any.
pub fn marking(table: &TableSchema) -> Option<Command> {
    let (database, name) = (table.database, table.name.clone());
    Some(Command::MarkUndecided { database, name, table: Box::new(table.declared()?.clone()) })
}

/// Returns the step that makes an undecided table without rows ordinary. It keeps its id, and so its grants.
pub fn decision(table: &TableSchema) -> Option<Step> {
    let relation = Box::new(Relation::Table(table.undecided()?.clone()));
    let new = TableSchema {
        version: table.version + 1,
        columns: Vec::new(),
        keyless: false,
        relation: Some(relation.clone()),
        ..table.clone()
    };
    let commands = vec![
        Command::ExpectTable { table: table.id, version: table.version },
        Command::AlterTable { table: table.id, change: AlterTable::Define(relation) },
    ];
    Some(Step { old: None, new: Some(new), rows: Some(RowsChange::Keep(Vec::new())), commands })
}

/// Returns whether a table is undecided and declares no `time`.
pub fn lacks_time(table: &TableSchema) -> bool {
    table.undecided().is_some_and(|table| table.column(TIME).is_none())
}

/// What ALTER TABLE makes of an undecided table before it changes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewKind {
    HypertableIfEmpty,
    OrdinaryIfEmpty,
    /// Also with rows, because it gets a key without `time`.
    Ordinary,
}

/// Returns the kind that the actions of an ALTER TABLE give a table, if it is another.
pub fn kind_after(table: &TableSchema, actions: &[TableAction]) -> Option<NewKind> {
    table.undecided().filter(|_| !actions.iter().any(is_only_of_series))?;
    // A date or a UUID suggests an ordinary table, although series can have one.
    let is_usual = actions.iter().all(|action| suits_series(action, is_plain));
    let mut deciding = actions.iter().filter(|one| is_decided_by(table, one, is_usual)).peekable();
    if deciding.peek().is_some() {
        let has_key =
            !lacks_time(table) && deciding.any(|one| matches!(one, TableAction::AddConstraint(_)));
        return Some(if has_key { NewKind::Ordinary } else { NewKind::OrdinaryIfEmpty });
    }
    let needs_more = !actions.iter().all(|action| suits_series(action, |_| true));
    (needs_more && actions.iter().any(needs_hypertable)).then_some(NewKind::HypertableIfEmpty)
}

fn is_only_of_series(action: &TableAction) -> bool {
    match action {
        TableAction::AddColumn { column, .. } => column.refusal().is_some(),
        TableAction::AlterColumn(_, ColumnAction::Type(to)) => to.written.refusal.is_some(),
        other => matches!(other, TableAction::AlterColumn(_, ColumnAction::Codec(_))),
    }
}

/// Returns whether an action suggests no other kind than series, given which new columns do not.
fn suits_series(action: &TableAction, suits: fn(&Column) -> bool) -> bool {
    match action {
        TableAction::AddColumn { column, constraints, or_tag: None, .. } => {
            constraints.is_empty()
                && column.spelling == Spelling::Neutral
                && series_column(column).is_ok_and(|column| suits(&column))
        }
        TableAction::AddConstraint(constraint) => is_plain_key(constraint),
        TableAction::AlterColumn(_, ColumnAction::Type(_)) | TableAction::Options(_) => false,
        other => !matches!(other, TableAction::Trigger(TriggerAction::Create { .. })),
    }
}

/// Returns whether an action of ALTER TABLE makes an undecided table ordinary.
fn is_decided_by(table: &TableSchema, action: &TableAction, series_can: bool) -> bool {
    let takes_numbers = |text| read_expression(text).is_ok_and(|one| sequence_of(&one).is_some());
    match action {
        TableAction::AddConstraint(constraint) => match constraint.rule.key() {
            Some(key) => key.iter().all(|column| column != TIME),
            None => lacks_time(table),
        },
        TableAction::AlterColumn(column, _) if column == TIME => false,
        TableAction::AlterColumn(_, ColumnAction::AddIdentity { .. }) => true,
        TableAction::AlterColumn(_, ColumnAction::Default(Some(text))) => {
            lacks_time(table) || takes_numbers(text)
        }
        TableAction::AlterColumn(_, ColumnAction::Type(..))
        | TableAction::Trigger(TriggerAction::Create { .. }) => lacks_time(table),
        TableAction::AddColumn { column, .. } => {
            lacks_time(table) && !series_can && column.name != TIME
        }
        _ => false,
    }
}

/// Returns whether an action of ALTER TABLE is one that hypertables take.
fn needs_hypertable(action: &TableAction) -> bool {
    match action {
        TableAction::AddConstraint(constraint) => !matches!(constraint.rule, Rule::PrimaryKey(_)),
        TableAction::AddColumn { .. } | TableAction::AlterColumn(_, ColumnAction::Type(..)) => true,
        other => matches!(other, TableAction::Trigger(TriggerAction::Create { .. })),
    }
}

/// Returns the table that a statement makes ordinary if it is undecided, and whether it does so even if that declares `time`.
pub fn table_decided_by(ddl: &Ddl) -> Option<(&[String], bool)> {
    match ddl {
        Ddl::CreateIndex(index) => Some((&index.table, false)),
        Ddl::CreateSequence { options, .. } | Ddl::AlterSequence { options, .. } => {
            options.owner.as_ref()?.as_ref().map(|(table, _)| (table.as_slice(), true))
        }
        _ => None,
    }
}

/// Returns the table of an INSERT or a COPY that names columns, but not `time`.
pub fn written_without_time(statement: &Statement) -> Option<Vec<String>> {
    fn lack_time(mut columns: impl ExactSizeIterator<Item = String>) -> bool {
        columns.len() > 0 && columns.all(|column| column != TIME)
    }
    match statement {
        Statement::Insert(insert) => {
            let ast::TableObject::TableName(name) = &insert.table else { return None };
            let last = |column| parts(column).unwrap_or_default().pop().unwrap_or_default();
            lack_time(insert.columns.iter().map(last)).then(|| parts(name).ok())?
        }
        Statement::Copy(copy) if !copy.to => {
            let ast::CopySource::Table { table_name, columns } = &copy.source else { return None };
            lack_time(columns.iter().map(fold)).then(|| parts(table_name).ok())?
        }
        _ => None,
    }
}
