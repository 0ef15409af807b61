//! Chooses the kind of table that CREATE TABLE makes, by the rule of docs/design/table-kinds.md.
//!
//! The first row that applies decides.
//!
//! | the statement has                                           | it makes          |
//! |-------------------------------------------------------------|-------------------|
//! | `USING heap`, `USING series` or `tsdb.hypertable`           | what it says      |
//! | `TAGS` or `CODEC`                                           | a series table    |
//! | a timestamp column `time`, and no unique key that omits it  | a hypertable      |
//! | anything else                                               | an ordinary table |

use model::ordinary::ColumnType;
use model::{Column, ColumnKind};
use sql::statement::ordinary::{
    Constraint, CreateTable, Ddl, HypertableOptions, NewColumn, NewTable, Rule, Spelling,
    TableAction, TableKind,
};
use values::error::{Error, Result};

use super::series_columns::{apply_key, not_of_series, second_key, series_column, widening};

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
    /// What gives it its checks and its retention.
    pub actions: Vec<TableAction>,
    pub notices: Vec<String>,
}

/// The kind of a table whose definition neither names a kind nor has tags or codecs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlainTable {
    /// A hypertable if its columns and keys allow that.
    HypertableIfTimed,
    /// As in a tenant with separate databases, and after `SET default_table_access_method = heap`.
    Ordinary,
}

/// Returns what a statement creates.
///
/// # Errors
/// Columns, constraints or options that the chosen kind of table cannot have.
pub fn choose(create: &CreateTable, plain: PlainTable) -> Result<Storage> {
    let table = &create.table;
    if create.has_stray_options {
        let message = "the options of a hypertable need the option tsdb.hypertable";
        return Err(Error::new(model::sqlstate::INVALID_PARAMETER_VALUE, message));
    }
    let has_own_words = table.columns.iter().any(|column| column.spelling != Spelling::Neutral);
    let is_series = create.kind.map_or(has_own_words, |kind| kind == TableKind::Series);
    if is_series && create.hypertable.is_none() {
        return series_of(create).map(Storage::Series);
    }
    table.columns.iter().try_for_each(refuse_series_type)?;
    let is_implied =
        create.kind.is_none() && plain == PlainTable::HypertableIfTimed && is_timed(table);
    let options = match (&create.hypertable, &create.retention) {
        (Some(options), _) => options.clone(),
        (None, retention) if is_implied => {
            let HypertableOptions { time, is_implied, .. } = HypertableOptions::implied();
            HypertableOptions { time, is_implied, ..retention.clone().unwrap_or_default() }
        }
        (None, Some(_)) => {
            return Err(super::not_hypertable(&table.name.join("."))
                .hint("write TAGS(…), USING series or the option tsdb.hypertable"));
        }
        (None, None) => return Ok(Storage::Defined(Ddl::CreateTable(table.clone()))),
    };
    Ok(Storage::Defined(Ddl::CreateHypertable(table.clone(), options)))
}

/// Returns whether a table has a timestamp `time`, and no unique key that omits it.
fn is_timed(table: &NewTable) -> bool {
    let is_time = |column: &NewColumn| {
        column.name == "time"
            && matches!(
                column.column_type.narrow(),
                ColumnType::Timestamp | ColumnType::TimestampTz
            )
    };
    let mut keys = table.constraints.iter().filter_map(|one| one.rule.key());
    table.columns.iter().any(is_time) && keys.all(|key| key.iter().any(|name| name == "time"))
}

/// Refuses a type that only series tables have.
fn refuse_series_type(column: &NewColumn) -> Result<()> {
    match column.refusal() {
        Some(refusal) if column.spelling == Spelling::Neutral && series_column(column).is_ok() => {
            Err(refusal.hint("only series tables have this type: add TAGS(…) or USING series"))
        }
        _ => Ok(()),
    }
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
            Rule::Exclusion(_) => {
                return Err(
                    not_of_series("EXCLUDE").hint("write an ordinary table, with USING heap")
                );
            }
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
    Ok(NewSeries { columns, keyless, key_name, actions, notices })
}

#[cfg(test)]
mod tests {
    use sql::fragment::Fragment;
    use sql::statement::{Definition, Statement};

    use super::*;
    use crate::define::old_dumps::as_dumped;

    fn parsed(sql: &'static str) -> CreateTable {
        let statement = Fragment::sql(sql).clause("CREATE TABLE {0}").statement().unwrap();
        let Statement::Definition(definition) = statement else { panic!("{sql}") };
        let Definition::CreateTable(create) = *definition else { panic!("{sql}") };
        *create
    }

    fn kind(create: &CreateTable, plain: PlainTable) -> String {
        match choose(create, plain) {
            Ok(Storage::Series(new)) if new.keyless => "keyless".to_owned(),
            Ok(Storage::Series(_)) => "series".to_owned(),
            Ok(Storage::Defined(Ddl::CreateHypertable(..))) => "hypertable".to_owned(),
            Ok(Storage::Defined(_)) => "ordinary".to_owned(),
            Err(error) => error.hint.unwrap_or_default(),
        }
    }

    #[test]
    fn the_first_row_that_applies_decides() {
        let cases = [
            ("t (time timestamptz, v int) USING heap", "ordinary", "ordinary"),
            ("t (time timestamptz, v int) USING series", "keyless", "keyless"),
            ("t (v int) USING series", "series", "series"),
            ("t (at timestamptz, v int) WITH (tsdb.hypertable)", "hypertable", "hypertable"),
            ("t (v DOUBLE, TAGS(host))", "series", "series"),
            ("t (v DOUBLE CODEC(gorilla))", "series", "series"),
            ("t (time timestamp, v DOUBLE, s STRING)", "hypertable", "ordinary"),
            ("t (time timestamptz, id int, PRIMARY KEY (id, time))", "hypertable", "ordinary"),
            ("t (time timestamptz, id int UNIQUE)", "ordinary", "ordinary"),
            ("t (time bigint, v int)", "ordinary", "ordinary"),
            ("t (v DOUBLE, s STRING)", "ordinary", "ordinary"),
        ];
        for (sql, by_default, with_heap) in cases {
            assert_eq!(kind(&parsed(sql), PlainTable::HypertableIfTimed), by_default, "{sql}");
            assert_eq!(kind(&parsed(sql), PlainTable::Ordinary), with_heap, "{sql}");
        }
    }

    #[test]
    fn the_hint_for_a_type_of_series_tables_names_their_kind() {
        for sql in ["t (v BIGINT UNSIGNED)", "t (time timestamptz, at GEOMETRY(POINT, 0))"] {
            assert!(kind(&parsed(sql), PlainTable::HypertableIfTimed).contains("USING series"));
        }
    }

    #[test]
    fn an_old_dump_gives_the_kinds_that_were_dumped() {
        let cases = [
            ("IF NOT EXISTS d.t (a BIGINT, b STRING)", "series"),
            ("IF NOT EXISTS d.t (time TIMESTAMP, n BIGINT)", "keyless"),
            ("IF NOT EXISTS d.t (a bigint) USING heap", "ordinary"),
            ("d.t (a bigint, b text) USING auto", "series"),
            ("d.t (a bigint, b text)", "ordinary"),
            ("d.t (time timestamp with time zone NOT NULL, k text)", "keyless"),
            ("d.t (time timestamp with time zone, k text) WITH (fillfactor = 100)", "ordinary"),
        ];
        for (sql, wanted) in cases {
            assert_eq!(
                kind(&as_dumped(parsed(sql)), PlainTable::HypertableIfTimed),
                wanted,
                "{sql}"
            );
        }
    }
}
