//! The options of a hypertable that are only checked and listed: `orderby`, and further dimensions.
//!
//! Migrations read them to tell what is left to do. They change neither the order of rows nor chunks.

use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Token;
use model::ColumnId;
use model::extension_type::ExtensionType;
use model::hypertable::Hypertable;
use model::ordinary::ColumnType;
use sql::parser::fold;
use sql::statement::ordinary::HypertableOptions;
use values::error::{Error, Result};

/// The names of the option `orderby`.
pub(crate) const ORDER_BY: [&str; 2] = ["orderby", "compress_orderby"];
/// The names of the option that enables compression.
pub const COMPRESS: [&str; 3] = ["compress", "columnstore", "enable_columnstore"];
/// The option that has the dimensions beside the time. No statement names it.
// FORMAT: docs/formats/meta.md, version 6
pub(crate) const DIMENSIONS: &str = "dimensions";

/// A column of `orderby`.
pub struct OrderKey {
    /// Its name.
    pub column: String,
    /// Whether the greatest value comes first.
    pub is_descending: bool,
    /// Whether NULL comes first.
    pub has_nulls_first: bool,
}

/// A dimension beside the time.
#[derive(Clone, Copy)]
pub struct Dimension {
    /// Its column in the definition.
    pub column: ColumnId,
    /// How TimescaleDB would divide it.
    pub division: Division,
}

/// How a dimension is divided.
#[derive(Clone, Copy)]
pub enum Division {
    /// Into so many partitions.
    Hash(i64),
    /// Into intervals of so many nanoseconds, or of so many integers.
    Range(i64),
}

impl OrderKey {
    /// Returns the keys that were set. As in TimescaleDB they end with the time, unless an option names it.
    pub fn all_of(table: &Hypertable) -> Vec<Self> {
        let mut keys = written_keys(table).unwrap_or_default();
        let column = table.names(&[table.time]).concat();
        let has_time = keys.iter().any(|key| key.column == column)
            || table.segment_by.iter().flatten().any(|id| *id == table.time);
        if !keys.is_empty() && !has_time {
            keys.push(Self { column, is_descending: true, has_nulls_first: true });
        }
        keys
    }

    /// Writes a list of keys, without the words that are defaults.
    pub fn written(keys: &[Self], quote: fn(&str) -> String) -> String {
        let written = |key: &Self| {
            quote(&key.column)
                + match (key.is_descending, key.has_nulls_first) {
                    (false, false) => "",
                    (false, true) => " NULLS FIRST",
                    (true, false) => " DESC NULLS LAST",
                    (true, true) => " DESC",
                }
        };
        keys.iter().map(written).collect::<Vec<_>>().join(",")
    }
}

impl Dimension {
    /// Returns those of a table.
    pub fn all_of(table: &Hypertable) -> Vec<Self> {
        let read = |text: &str| {
            let (column, division) = text.split_once(' ')?;
            let division = match division.split_once(' ')? {
                ("hash", count) => Division::Hash(count.parse().ok()?),
                (_, length) => Division::Range(length.parse().ok()?),
            };
            Some(Self { column: table.column(ColumnId(column.parse().ok()?))?.id, division })
        };
        let list = table.options.get(DIMENSIONS);
        list.iter().flat_map(|list| list.split(',')).filter_map(read).collect()
    }

    /// Returns the option that stores some dimensions, with its value.
    pub fn option(all: &[Self]) -> (String, Option<String>) {
        let written = |one: &Self| match one.division {
            Division::Hash(count) => format!("{} hash {count}", one.column.0),
            Division::Range(length) => format!("{} range {length}", one.column.0),
        };
        (DIMENSIONS.to_owned(), Some(all.iter().map(written).collect::<Vec<_>>().join(",")))
    }
}

/// Refuses the `orderby` and `segmentby` of a statement unless they name columns, and each only once.
pub(crate) fn check_order(table: &Hypertable, set: &HypertableOptions) -> Result<()> {
    let has_order = set.others.iter().any(|(name, _)| ORDER_BY.contains(&name.as_str()));
    let keys = if has_order { written_keys(table)? } else { Vec::new() };
    let is_set = |(name, list): &(String, Option<String>)| {
        ORDER_BY.contains(&name.as_str()) && list.is_some()
    };
    // A dump has an empty list once its columns were dropped.
    if keys.is_empty() && set.time.is_none() && set.others.iter().any(is_set) {
        return Err(Error::syntax("orderby names no column").hint("name one, or RESET the option"));
    }
    let mut columns = keys.iter().filter_map(|key| table.definition.column(&key.column));
    if let Some((_, column)) = columns.find(|(_, one)| {
        matches!(one.column_type, ColumnType::Json | ColumnType::Extension(ExtensionType::Point))
    }) {
        let message =
            format!("column \"{}\" of type {} has no order", column.name, column.column_type.sql());
        return Err(Error::new(model::sqlstate::UNDEFINED_FUNCTION, message)
            .hint("leave it out of orderby"));
    }
    // A dump, which names the time, has the options of several statements in one.
    let segments = set.segment_by.iter().flatten().flatten().filter(|_| set.time.is_none());
    let names: Vec<_> = segments.chain(keys.iter().map(|key| &key.column)).collect();
    check_names(&names, &|name| table.definition.column(name).is_some())
}

/// Refuses RESET of only the option that enables compression, which `segmentby` would keep enabled.
pub(crate) fn check_resets(set: &HypertableOptions) -> Result<()> {
    let reset = set
        .others
        .iter()
        .find(|(name, value)| COMPRESS.contains(&name.as_str()) && value.is_none());
    let is_alone = set.segment_by.is_none() && set.others.len() == 1;
    reset.filter(|_| is_alone).map_or(Ok(()), |(name, _)| {
        Err(Error::unsupported(format!("RESET of the option {name}")).hint("set it to false"))
    })
}

/// Checks `orderby` and `segmentby` of a continuous aggregate. By default it is ordered by its `window`.
///
/// # Errors
/// 42601 unless they name its columns, and each only once.
pub fn check_view_order(
    view: &meta::View,
    window: Option<&str>,
    options: &[(String, String)],
) -> Result<()> {
    let columns_of = |kind: &str| -> Result<Vec<String>> {
        let found = options.iter().find(|(name, _)| name.contains(kind));
        Ok(keys_of(found.map_or("", |(_, list)| list))?.into_iter().map(|key| key.column).collect())
    };
    let (segments, mut order) = (columns_of("segment")?, columns_of("order")?);
    if order.is_empty() {
        order.extend(window.map(str::to_owned));
    }
    let exists = |name: &str| view.columns.iter().any(|(own, _)| own == name);
    check_names(&Vec::from_iter(segments.iter().chain(&order)), &exists)
}

fn check_names(names: &[&String], exists: &dyn Fn(&str) -> bool) -> Result<()> {
    for (at, name) in names.iter().enumerate() {
        let fault = match exists(name) {
            false => "does not exist",
            true if names[..at].contains(name) => "would segment or order twice",
            true => continue,
        };
        return Err(Error::syntax(format!("column \"{name}\" {fault}"))
            .hint("segmentby and orderby take different columns of the table"));
    }
    Ok(())
}

/// Refuses to drop the column of a dimension.
pub(crate) fn check_dimensions_stay(
    name: &str,
    table: &Hypertable,
    old: &Hypertable,
) -> Result<()> {
    let columns = Dimension::all_of(old).into_iter().map(|one| one.column);
    let dropped: Vec<_> = columns.filter(|id| table.column(*id).is_none()).collect();
    old.names(&dropped).first().map_or(Ok(()), |column| {
        let message =
            format!("cannot drop column \"{column}\", which is a dimension of \"{name}\"");
        Err(Error::new(model::sqlstate::INVALID_TABLE_DEFINITION, message)
            .hint("copy the other columns into a new hypertable"))
    })
}

/// Makes `orderby` follow the columns that a statement has renamed or dropped.
pub(crate) fn follow_columns(table: &mut Hypertable, old: &Hypertable) {
    let is_kept = |name: &&str| {
        table.options.get(*name).is_some_and(|list| old.options.get(*name) == Some(list))
    };
    let (Some(option), Ok(keys)) = (ORDER_BY.into_iter().find(is_kept), written_keys(old)) else {
        return;
    };
    if keys.iter().all(|key| table.definition.column(&key.column).is_some()) {
        return;
    }
    let renamed = |key: OrderKey| {
        let (_, column) = old.definition.column(&key.column)?;
        Some(OrderKey { column: table.column(column.id)?.name.clone(), ..key })
    };
    let keys: Vec<_> = keys.into_iter().filter_map(renamed).collect();
    table.options.insert(option.to_owned(), OrderKey::written(&keys, values::quoting::name));
}

fn written_keys(table: &Hypertable) -> Result<Vec<OrderKey>> {
    let list = ORDER_BY.iter().find_map(|name| table.options.get(*name)).map_or("", String::as_str);
    keys_of(list)
}

fn keys_of(list: &str) -> Result<Vec<OrderKey>> {
    parse_keys(list).map_err(|_| {
        Error::syntax(format!("unable to parse ordering option \"{list}\""))
            .hint("write each key as: column [ASC | DESC] [NULLS FIRST | NULLS LAST]")
    })
}

fn parse_keys(list: &str) -> std::result::Result<Vec<OrderKey>, ParserError> {
    let (mut p, mut keys) = (Parser::new(&PostgreSqlDialect {}).try_with_sql(list)?, Vec::new());
    while p.peek_token_ref().token != Token::EOF {
        if !keys.is_empty() {
            p.expect_token(&Token::Comma)?;
        }
        let column = fold(&p.parse_identifier()?);
        let is_descending = p.parse_asc_desc() == Some(false);
        let has_nulls_first = match p.parse_keyword(Keyword::NULLS) {
            true => p.expect_one_of_keywords(&[Keyword::FIRST, Keyword::LAST])? == Keyword::FIRST,
            false => is_descending,
        };
        keys.push(OrderKey { column, is_descending, has_nulls_first });
    }
    Ok(keys)
}
