//! The dimensions that calls describe. Those beside the time are only recorded and listed.

use std::sync::Arc;

use futures::future::BoxFuture;
use model::ordinary::{ColumnType, OrdinaryColumn, OrdinaryTable};
use model::routine::{Routine, Volatility};
use model::sqlstate;
use session::Session;
use session::state::notice::Notice;
use session::timescale::arguments::Arguments;
use sql::statement::ordinary::{Ddl, HypertableOptions, TableAction};
use sql::statement::routines::is_polymorphic;
use table_definitions::define::{interval_of, not_hypertable};
use table_definitions::listed_options::{Dimension, Division};
use values::error::{Error, Result};

use super::calls::{Row, single, truth};
use super::tables::{names_of, series_table};
use crate::ddl::ordinary::{apply_ddl, in_transaction};

/// Separates the parts of a dimension, as TimescaleDB writes it: kind, column, length and function.
const SEPARATOR: &str = "//";
/// Stands for a part that is not given.
const ABSENT: &str = "-";
/// TimescaleDB's functions for partitioning.
const OWN_FUNCTIONS: [&str; 2] = ["get_partition_for_key", "get_partition_hash"];

/// A dimension as a call gives it.
pub(super) struct Description<'a> {
    pub(super) is_hash: bool,
    pub(super) column: &'a str,
    /// The number of partitions, or the interval.
    pub(super) size: Option<&'a str>,
    pub(super) function: Option<&'a str>,
}

impl<'a> Description<'a> {
    /// Reads a result of [`describe`].
    pub(super) fn parse(text: &'a str) -> Self {
        let (kind, rest) = text.split_once(SEPARATOR).unwrap_or_default();
        let mut parts = rest.rsplitn(3, SEPARATOR);
        let mut given = || parts.next().filter(|part| *part != ABSENT);
        let (function, size) = (given(), given());
        Self { is_hash: kind != "range", column: given().unwrap_or(ABSENT), size, function }
    }

    fn of_call(column: &'a str, arguments: &'a Arguments) -> Self {
        let count = arguments.text("number_partitions");
        let size = count.xor(arguments.text("chunk_time_interval"));
        Self {
            is_hash: count.is_some(),
            column,
            size,
            function: arguments.text("partitioning_func"),
        }
    }

    /// Checks the function, although nothing calls it. Built-in ones are taken on trust.
    fn check_function(&self, session: &Session, table: &OrdinaryTable) -> Result<()> {
        // A `regproc` arrives as the OID that its cast has found.
        let Some(text) = self.function.filter(|text| text.parse::<u32>().is_err()) else {
            return Ok(());
        };
        let name = sql::parser::timescale::table_name(text)?;
        let found = session.routines_named(&name);
        let column = self.column_in(table)?.column_type.narrow();
        // A length or a precision is no part of the type of an argument. A user's type has several spellings.
        let takes_column = |input: &str| {
            is_polymorphic(input)
                || matches!(column, ColumnType::Enum(_))
                || input.split('(').next() == column.sql().split('(').next()
        };
        let fits = |one: &Routine| {
            one.volatility == Volatility::Immutable
                && one.inputs().count() == 1
                && one.inputs().all(|input| takes_column(&input.type_name))
                && !one.returns_set
                && (!self.is_hash || one.returns == ColumnType::I32.sql())
        };
        let is_own = |name: &String| {
            OWN_FUNCTIONS.contains(&name.as_str())
                || analyzer::is_built_in(session.database().template(), name)
        };
        if found.is_empty() && !name.last().is_some_and(is_own) {
            let message = format!("function \"{text}\" does not exist");
            return Err(Error::new(sqlstate::UNDEFINED_FUNCTION, message)
                .hint("create it, or leave it out"));
        }
        if found.is_empty() || found.iter().any(|(_, one)| fits(one)) {
            return Ok(());
        }
        Err(invalid(format!("invalid partitioning function \"{text}\""))
            .hint("it must be IMMUTABLE, take the column's type or anyelement, and for a hash return an integer"))
    }

    fn column_in<'t>(&self, table: &'t OrdinaryTable) -> Result<&'t OrdinaryColumn> {
        table.column(self.column).map(|(_, column)| column).ok_or_else(|| {
            let message = format!("column \"{}\" does not exist", self.column);
            Error::new(sqlstate::UNDEFINED_COLUMN, message)
        })
    }

    fn dimension_of(&self, table: &OrdinaryTable) -> Result<Dimension> {
        let column = self.column_in(table)?;
        let size = self.size.ok_or_else(|| {
            invalid("a dimension needs either a number of partitions or an interval")
        })?;
        let division = match size.trim().parse::<i16>() {
            _ if !self.is_hash => Division::Range(interval_of(column, size)?),
            Ok(count @ 1..) => Division::Hash(count.into()),
            _ => return Err(invalid("invalid number of partitions: must be between 1 and 32767")),
        };
        Ok(Dimension { column: column.id, division })
    }
}

/// Runs `by_range` or `by_hash`.
pub(super) fn describe(kind: &str, arguments: &Arguments) -> Result<Vec<Row>> {
    let size = arguments.text("chunk_time_interval").or(arguments.text("number_partitions"));
    if size.is_some_and(|size| size.trim().parse::<i64>().is_err()) {
        arguments.interval("chunk_time_interval")?;
    }
    let function = arguments.text("partition_func").unwrap_or(ABSENT);
    let parts = [kind, arguments.required("column_name")?, size.unwrap_or(ABSENT), function];
    Ok(single(parts.join(SEPARATOR)))
}

/// Returns the second dimension of a call of `create_hypertable`.
pub(super) fn second(
    session: &Session,
    table: &OrdinaryTable,
    arguments: &Arguments,
) -> Result<Option<Dimension>> {
    let Some(column) = arguments.text("partitioning_column") else { return Ok(None) };
    let size = arguments.text("number_partitions");
    let new = Description { is_hash: true, size, ..Description::of_call(column, arguments) };
    new.check_function(session, table)?;
    new.dimension_of(table).map(Some)
}

/// Runs `add_dimension`.
pub(super) async fn add(session: &Arc<Session>, arguments: &Arguments) -> Result<Vec<Row>> {
    let new = &match arguments.text("dimension") {
        Some(text) => Description::parse(text),
        None => Description::of_call(arguments.required("column_name")?, arguments),
    };
    let work = || -> BoxFuture<'_, _> {
        Box::pin(async move {
            let table = series_table(session, arguments)?;
            let own = table.hypertable().ok_or_else(|| not_hypertable(&table.name))?;
            new.check_function(session, &own.definition)?;
            let (mut all, id) = (Dimension::all_of(own), new.column_in(&own.definition)?.id);
            let mut columns = [own.time].into_iter().chain(all.iter().map(|one| one.column));
            let known = columns.position(|one| one == id);
            let message = format!("column \"{}\" is already a dimension", new.column);
            if known.is_none() {
                all.push(new.dimension_of(&own.definition)?);
                store(session, arguments, &all).await?;
            } else if arguments.is_set("if_not_exists") {
                session.notice(Notice::plain(format!("{message}, skipping")));
            } else {
                let error = Error::new(sqlstate::DUPLICATE_OBJECT, message);
                return Err(error.hint("add if_not_exists => true"));
            }
            let mut row = names_of(session, &table);
            row.extend([
                ("dimension_id", (known.unwrap_or(all.len()) + 1).to_string()),
                ("column_name", new.column.to_owned()),
                ("created", truth(known.is_none())),
            ]);
            Ok(vec![row])
        })
    };
    in_transaction(session, &arguments.name()?, work).await
}

/// Sets the partitions or the interval of a dimension. An unknown one is no error, because dumps
/// and moves leave dimensions out.
pub(super) async fn resize(session: &Arc<Session>, arguments: &Arguments) -> Result<Vec<Row>> {
    let work = || -> BoxFuture<'_, _> {
        Box::pin(async move {
            let table = series_table(session, arguments)?;
            let own = table.hypertable().ok_or_else(|| not_hypertable(&table.name))?;
            let mut all = Dimension::all_of(own);
            let is_hash = |one: &Dimension| matches!(one.division, Division::Hash(_));
            let hashed = all.iter().filter(|one| is_hash(one)).map(|one| one.column);
            let hashed = own.names(&Vec::from_iter(hashed));
            let column = match (arguments.text("dimension_name"), &hashed[..]) {
                (Some(name), _) | (None, &[name]) => name,
                (None, []) => table.time_name(),
                (None, _) => {
                    let message = format!("\"{}\" has several space dimensions", table.name);
                    return Err(invalid(message).hint("give dimension_name"));
                }
            };
            let new = Description::of_call(column, arguments).dimension_of(&own.definition)?;
            if let Some(old) = all.iter_mut().find(|one| one.column == new.column) {
                if is_hash(old) != is_hash(&new) {
                    return Err(invalid(format!("dimension \"{column}\" is of another kind"))
                        .hint("by_hash has a number of partitions, and by_range an interval"));
                }
                *old = new;
            }
            store(session, arguments, &all).await.map(|()| single(""))
        })
    };
    in_transaction(session, &arguments.name()?, work).await
}

async fn store(session: &Arc<Session>, arguments: &Arguments, all: &[Dimension]) -> Result<()> {
    let options = HypertableOptions { others: vec![Dimension::option(all)], ..Default::default() };
    let ddl = Ddl::AlterTable { name: arguments.name()?, action: TableAction::Options(options) };
    apply_ddl(session, &ddl).await?;
    session.notice(Notice::plain(
        "a dimension beside the time changes nothing: SHARD of the schema spreads the series",
    ));
    Ok(())
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(sqlstate::INVALID_PARAMETER_VALUE, message)
}
