//! Chooses the kind of table that CREATE TABLE makes, by the rules of docs/design/data-model.md.

use model::ordinary::ColumnType;
use model::{Column, ColumnKind};
use sql::statement::ordinary::{
    Constraint, CreateTable, Ddl, HypertableOptions, NewColumn, NewTable, Rule, Spelling,
    TableAction, TableKind,
};
use values::error::{Error, Result};

use super::series_columns::{
    apply_key, asks_for_series, is_plain, is_plain_key, not_of_series, second_key, series_column,
    widening,
};

/// What makes a new table.
#[derive(Debug)]
pub enum Storage {
    Series(NewSeries),
    /// The statement of an ordinary table or a hypertable.
    Defined(Ddl),
}

/// A new series table.
#[derive(Debug, Default)]
pub struct NewSeries {
    /// In their order, without ids. `time` comes first if it is not among them.
    pub columns: Vec<Column>,
    pub keyless: bool,
    pub key_name: Option<String>,
    /// The columns that it has if it becomes an ordinary table or a hypertable.
    pub declared: Option<NewTable>,
    /// What gives it its checks and its retention.
    pub actions: Vec<TableAction>,
    pub notices: Vec<String>,
}

/// How the kind of a table is chosen if its definition does not say it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KindRule {
    ByColumns,
    /// The same, but a dump lists `time` for each series table.
    OfDump,
    /// As in PostgreSQL mode.
    Ordinary,
}

/// Returns what a statement creates.
///
/// # Errors
/// Columns, constraints or options that the chosen kind of table cannot have.
pub fn choose(create: &CreateTable, rule: KindRule) -> Result<Storage> {
    let table = &create.table;
    let hypertable = |options| Ok(Storage::Defined(Ddl::CreateHypertable(table.clone(), options)));
    let ordinary = || match create.retention {
        Some(_) => Err(super::not_hypertable(&table.name.join("."))),
        None => Ok(Storage::Defined(Ddl::CreateTable(table.clone()))),
    };
    if let Some(options) = &create.hypertable {
        return hypertable(options.clone());
    }
    // Released versions ignore them.
    if create.has_stray_options && rule == KindRule::Ordinary {
        let message = "the options of a hypertable need the option tsdb.hypertable";
        return Err(Error::new(model::sqlstate::INVALID_PARAMETER_VALUE, message));
    }
    let series = series_of(create);
    match create.kind {
        Some(TableKind::Ordinary) => return ordinary(),
        Some(TableKind::Series) => return series.map(Storage::Series),
        None if table.columns.iter().any(asks_for_series) => return series.map(Storage::Series),
        None => {}
    }
    if let Some(refusal) = table.columns.iter().find_map(NewColumn::refusal) {
        return series.map(Storage::Series).map_err(|_| refusal);
    }
    if rule == KindRule::Ordinary || table.columns.is_empty() {
        return ordinary();
    }
    let is_neutral = table.constraints.iter().all(is_plain_key)
        && table.columns.iter().all(|column| column.spelling == Spelling::Neutral);
    let has_only = |fits: fn(&Column) -> bool| {
        is_neutral && series.as_ref().is_ok_and(|series| series.columns.iter().all(fits))
    };
    let kind = kind_of(table, has_only(is_plain));
    let is_dumped_heap =
        rule == KindRule::OfDump && !create.is_auto && table.name.len() > 1 && !has_time(table);
    if kind.map_or(is_dumped_heap, |kind| kind == TableKind::Ordinary) {
        return ordinary();
    }
    if has_time(table) && !has_only(|column| column.exact_type.is_none()) {
        let HypertableOptions { time, is_implied, .. } = HypertableOptions::implied();
        return hypertable(HypertableOptions {
            time,
            is_implied,
            ..create.retention.clone().unwrap_or_default()
        });
    }
    // A table with a key is decided, but `create_hypertable` needs the types that were declared.
    let declared = (kind.is_none() || has_time(table)).then(|| table.clone());
    Ok(Storage::Series(NewSeries { declared, ..series.map_err(suggest_ordinary)? }))
}

fn series_of(create: &CreateTable) -> Result<NewSeries> {
    let table = &create.table;
    let mut columns = table.columns.iter().map(series_column).collect::<Result<Vec<_>>>()?;
    let has = |kind| columns.iter().any(|column| column.kind == kind);
    let (has_time, has_tags) = (has(ColumnKind::Time), has(ColumnKind::Tag));
    let (mut key, mut actions) = (None::<&Constraint>, Vec::new());
    for constraint in &table.constraints {
        match &constraint.rule {
            Rule::Check(_) => {
                let check = Constraint { is_unvalidated: false, ..constraint.clone() };
                actions.push(TableAction::AddConstraint(check));
            }
            Rule::PrimaryKey(_) if key.is_some() => return Err(second_key(&table.name.join("."))),
            Rule::PrimaryKey(names) if constraint.is_of_column && *names != ["time"] => {
                let name = names.concat();
                return Err(Error::unsupported(format!("column \"{name}\" as PRIMARY KEY"))
                    .hint(format!("write PRIMARY KEY (time, {name}) after the columns")));
            }
            Rule::PrimaryKey(names) => {
                apply_key(&mut columns, names)?;
                key = Some(constraint);
            }
            Rule::Exclusion(_) => return Err(not_of_series("EXCLUDE").hint("add USING heap")),
            Rule::Unique(_) | Rule::ForeignKey(_) => {
                return Err(not_of_series("UNIQUE or REFERENCES"));
            }
        }
    }
    actions.extend(create.retention.clone().map(TableAction::Options));
    let fields = table.columns.iter().zip(&columns).filter(|(_, own)| own.kind != ColumnKind::Tag);
    let notices = fields.filter_map(|(new, _)| widening(new)).collect();
    // Columns stay in PostgreSQL's order only if they are written in its way.
    if has_tags || !has_time {
        columns.sort_by_key(|column| {
            (column.kind != ColumnKind::Time, column.kind != ColumnKind::Tag)
        });
    }
    if columns.first().is_some_and(|first| first.kind == ColumnKind::Time) {
        columns.retain(|column| column.kind != ColumnKind::Time || column.default.is_some());
    }
    let (keyless, key_name) =
        (has_time && !has_tags && key.is_none(), key.and_then(|key| key.name.clone()));
    Ok(NewSeries { columns, keyless, key_name, declared: None, actions, notices })
}

fn has_time(table: &NewTable) -> bool {
    table.columns.iter().any(|column| {
        column.name == "time"
            && matches!(column.column_type, ColumnType::Timestamp | ColumnType::TimestampTz)
    })
}

/// Returns the kind of a table that is valid as an ordinary one; `None` if it is undecided.
fn kind_of(table: &NewTable, is_valid_series: bool) -> Option<TableKind> {
    use ColumnType::{Timestamp, TimestampTz};
    // `create_hypertable` may follow.
    if table.columns.iter().any(|column| column.name == "time" && column.column_type.is_integer()) {
        return Some(TableKind::Ordinary);
    }
    let mut keys = table.constraints.iter().filter_map(|one| one.rule.key()).peekable();
    if keys.peek().is_some() {
        let all_have_time = keys.all(|key| key.iter().any(|column| column == "time"));
        return Some(if all_have_time { TableKind::Series } else { TableKind::Ordinary });
    }
    let is_bare = |column: &NewColumn| column.default.is_none() && !column.not_null;
    match table.columns.iter().find(|column| column.name == "time").map(|time| &time.column_type) {
        // A dump adds the key later, and it may lack `time`.
        Some(Timestamp | TimestampTz) => None,
        Some(_) => Some(TableKind::Ordinary),
        None if is_valid_series && table.columns.iter().all(is_bare) => None,
        None => Some(TableKind::Ordinary),
    }
}

fn suggest_ordinary(error: Error) -> Error {
    const HINT: &str = "add USING heap after the columns for an ordinary table";
    let hint = error.hint.as_ref().map_or(HINT.to_owned(), |hint| format!("{hint}; or {HINT}"));
    error.hint(hint)
}
