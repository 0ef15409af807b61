//! COPY, both ways: its options, and what is copied.

use std::sync::Arc;

use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast;
use intake::decoder::{CopyRules, Decoder, Format};
use intake::encoding::Encoding;
use intake::options::Options as Reading;
use model::Column;
use sql::statement::{Copy, CopyOption, Statement};
use values::error::{Error, Result};
use writer::CopiedRows;

use crate::output::Output;
use crate::{table_locks, transaction};
use model::calendar::Calendar;
use runtime::access::row_security::{check_columns, policies_apply};
use runtime::access::{Need, Object};
use session::Session;
use session::planning;
use session::state::loans::Borrowing;
use session::state::notice::Remarks;
use session::write::bind::bind_copy_filter;
use session::write::copy::{CopyFormat, CopyIn, CopyOut, Destination, SeriesCopy};
use session::write::defaults::Defaults;
use session::write::ordinary::load::OrdinaryCopy;
use session::write::ordinary::table_named;
use session::write::points::{Target, WriteContext};

/// Refuses the options that ordinary tables lack: they read values as PostgreSQL does.
pub(crate) fn refuse_value_options(reading: &Reading) -> Result<()> {
    if reading.is_about_values() {
        let what = "an option about numbers, times or bad rows in COPY into an ordinary table";
        return Err(Error::unsupported(what)
            .hint("use COPY INTO with tidy = true, or INSERT … SELECT from an external table"));
    }
    Ok(())
}

/// Begins a COPY.
pub(crate) async fn copy(
    session: &Arc<Session>,
    copy: &Copy,
    params: &[ScalarValue],
) -> Result<Output> {
    let Copy { source, to, options, filter } = copy;
    if let (ast::CopySource::Table { table_name, columns }, false, None) = (source, to, filter)
        && options.iter().any(|(name, _)| name == "file")
    {
        let columns = columns.iter().map(sql::parser::fold).collect();
        return crate::upload::wire::begin(session, sql::ast::parts(table_name)?, columns, options);
    }
    let options = Options::read(options)?;
    options.check_direction(*to)?;
    if *to {
        let encoding = options.encoding.unwrap_or_else(|| session.client_encoding());
        session.check(Need::See)?;
        let rows = planning::answer(session, &query_of(session, source), params).await?;
        // What an export leaves out is easily taken for saved.
        session.warn_of_incomplete();
        let schema = rows.schema();
        let names: Vec<&str> = schema.fields().iter().map(|one| one.name().as_str()).collect();
        let quoted = options.force_quote.places(&names, "FORCE_QUOTE")?;
        return Ok(Output::CopyOut(CopyOut { format: options.format()?, rows, quoted, encoding }));
    }
    let ast::CopySource::Table { table_name, columns } = source else {
        return Err(Error::syntax("COPY of a query can only go TO STDOUT"));
    };
    let name = sql::ast::parts(table_name)?;
    let names: Vec<String> = columns.iter().map(sql::parser::fold).collect();
    let locks = table_locks::lock_loaded(session, &name).await?;
    let _columns = open_columns(session, &name, &names)?;
    let skips_expired = session.setting("cnosdb.skip_expired")? == "on";
    if let Some(table) = table_named(session, &name) {
        let mut options = options;
        refuse_value_options(&options.reading)?;
        // A row of NULLs is a row.
        options.reading.auto_detect.get_or_insert(false);
        let (columns, calendar) =
            (CopiedRows::columns(&table, &names)?, session.zone().calendar(session.now_ns(), 1));
        let decoder = options.decoder(session, columns, calendar)?;
        let mut copy = OrdinaryCopy::new(session, table, decoder)?;
        if let Some(condition) = filter {
            let condition = bind_copy_filter(session, copy.rows.load().table(), condition)?;
            copy.set_filter(condition);
        }
        if skips_expired {
            copy.skip_expired();
        }
        return Ok(Output::CopyIn(Box::new(CopyIn(Destination::Ordinary(Box::new(copy)), locks))));
    }
    let (database, table) = session.user_table(&name)?;
    transaction::begin_load(session)?;
    let locks = session.keep_until_commit(locks);
    let target = Target::new(database, table, &names, WriteContext::of(session))?;
    session.check(Need::insert(target.object()))?;
    let defaults = Defaults::of(session, &target.table).await?;
    let target = target.with_defaults(defaults)?;
    let mut decoder = options.decoder(session, target.columns.to_vec(), target.calendar())?;
    decoder.read_binary_with(target.columns.iter().map(writer::series_binary_reader).collect());
    check_unfiltered(copy)?;
    let mut rows = SeriesCopy::new(Arc::clone(session), target, decoder);
    if skips_expired {
        rows.skip_expired();
    }
    rows.tell(Remarks::new(session));
    rows.count_in(session.begin_copy(("COPY FROM", "PIPE"), 0));
    Ok(Output::CopyIn(Box::new(CopyIn(Destination::Series(Box::new(rows)), locks))))
}

/// Refuses a table whose policies apply, as PostgreSQL does. Opens one to a role that may insert
/// the listed columns.
fn open_columns<'a>(
    session: &'a Session,
    name: &[String],
    columns: &[String],
) -> Result<Option<Borrowing<'a>>> {
    let (catalog, who) = (session.catalog(), session.identity());
    let Some(table) = session.relation_named(name).filter(|one| catalog.has_restrictions(one.id))
    else {
        return Ok(None);
    };
    session
        .check(Need::Columns(Object::table(table.database, table.id), meta::Privileges::INSERT))?;
    let all: Vec<String> = catalog.column_names(table.id).into_iter().map(str::to_owned).collect();
    let columns = if columns.is_empty() { &all[..] } else { columns };
    check_columns(&catalog, who, table.id, meta::Privileges::INSERT, columns)?;
    if policies_apply(&catalog, who, table.id) {
        return Err(Error::unsupported("COPY FROM with row-level security").hint("use INSERT"));
    }
    Ok(Some(session.open_table(table.id)))
}

/// Refuses WHERE for a plain series table, whose rows are checked while they are read.
fn check_unfiltered(copy: &Copy) -> Result<()> {
    if copy.filter.is_some() {
        return Err(Error::unsupported("COPY … WHERE into a series table that is no hypertable")
            .hint("copy into a temporary table, and use INSERT … SELECT"));
    }
    Ok(())
}

fn query_of(session: &Session, source: &ast::CopySource) -> Statement {
    let (table_name, columns) = match source {
        ast::CopySource::Query(query) => return sql::ast::of_query(query.clone()),
        ast::CopySource::Table { table_name, columns } => (table_name, columns),
    };
    let item =
        |name: &ast::Ident| ast::SelectItem::UnnamedExpr(ast::Expr::Identifier(name.clone()));
    let mut items: Vec<_> = columns.iter().map(item).collect();
    // COPY FROM takes no generated columns.
    let table = sql::ast::parts(table_name).ok().and_then(|name| session.relation_named(&name));
    if let Some(table) =
        table.as_ref().and_then(|table| table.definition()).filter(|_| items.is_empty())
    {
        let stored = table.columns.iter().filter(|column| column.generated().is_none());
        items.extend(stored.map(|column| item(&sql::ast::quoted(&column.name))));
    }
    if items.is_empty() {
        items.push(ast::SelectItem::Wildcard(ast::WildcardAdditionalOptions::default()));
    }
    sql::ast::select_from(sql::ast::table(table_name.clone()), None, items)
}

/// What the first line is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Header {
    #[default]
    Absent,
    Present,
    /// It must name the columns as they are.
    Matches,
}

/// Columns that an option names.
#[derive(Default)]
enum Columns {
    #[default]
    Nowhere,
    Everywhere,
    Named(Vec<String>),
}

impl Columns {
    /// Returns for each column whether it is meant; nothing where none is.
    fn places(&self, columns: &[&str], option: &str) -> Result<Vec<bool>> {
        let named = match self {
            Self::Nowhere => return Ok(Vec::new()),
            Self::Everywhere => return Ok(vec![true; columns.len()]),
            Self::Named(named) => named,
        };
        if let Some(unknown) = named.iter().find(|name| !columns.contains(&name.as_str())) {
            let message = format!("{option} column \"{unknown}\" not referenced by COPY");
            return Err(Error::new("42P10", message));
        }
        Ok(columns.iter().map(|column| named.iter().any(|name| name == column)).collect())
    }
}

#[derive(Default)]
struct Options {
    format: Option<String>,
    delimiter: Option<String>,
    null: Option<String>,
    header: Header,
    quote: Option<String>,
    escape: Option<String>,
    force_quote: Columns,
    force_null: Columns,
    force_not_null: Columns,
    encoding: Option<Encoding>,
    /// Options that COPY FROM shares with files, and the name of one that was given.
    reading: Reading,
    reading_name: Option<String>,
}

impl Options {
    fn read(options: &[(String, CopyOption)]) -> Result<Self> {
        let mut read = Self::default();
        for (at, (name, value)) in options.iter().enumerate() {
            if options[..at].iter().any(|(other, _)| other == name) {
                return Err(Error::syntax("conflicting or redundant options"));
            }
            read.take(name, value)?;
        }
        Ok(read)
    }

    fn take(&mut self, name: &str, value: &CopyOption) -> Result<()> {
        let text = || match value {
            CopyOption::Value(text) => Ok(Some(text.clone())),
            _ => Err(Error::syntax(format!("{name} requires a parameter"))),
        };
        let columns = || match value {
            CopyOption::AllColumns => Ok(Columns::Everywhere),
            CopyOption::Columns(names) => Ok(Columns::Named(names.clone())),
            _ => {
                let message =
                    format!("argument to option \"{name}\" must be a list of column names");
                Err(Error::new("22023", message))
            }
        };
        match name {
            "format" => self.format = text()?.map(|format| format.to_lowercase()),
            "delimiter" => self.delimiter = text()?,
            "null" => self.null = text()?,
            "quote" => self.quote = text()?,
            "escape" => self.escape = text()?,
            "header" => self.header = header(value)?,
            // All rows are stored for good as they come.
            "freeze" => {}
            "force_quote" => self.force_quote = columns()?,
            "force_null" => self.force_null = columns()?,
            "force_not_null" => self.force_not_null = columns()?,
            "encoding" => {
                let known = text()?.and_then(|name| Encoding::spelt(&name));
                let message = "argument to option \"encoding\" must be a valid encoding name";
                self.encoding = Some(known.ok_or_else(|| Error::new("22023", message))?);
            }
            "skip" | "comment" | "decimal_separator" | "thousands" | "dateformat"
            | "timestampformat" | "precision" | "on_error" | "reject_limit" | "auto_detect"
            | "trim" => {
                let value = if matches!(value, CopyOption::Given) { None } else { text()? };
                self.reading.set(name, value.as_deref().unwrap_or("true"))?;
                self.reading_name = Some(name.to_owned());
            }
            _ => return Err(Error::syntax(format!("option \"{name}\" not recognized"))),
        }
        Ok(())
    }

    /// Refuses options that mean something in the other direction alone.
    fn check_direction(&self, to: bool) -> Result<()> {
        let given = |columns: &Columns| !matches!(columns, Columns::Nowhere);
        let is_csv = self.format.as_deref() == Some("csv");
        for (option, columns, is_of_to) in [
            ("quote", &self.force_quote, true),
            ("not null", &self.force_not_null, false),
            ("null", &self.force_null, false),
        ] {
            if given(columns) && (!is_csv || to != is_of_to) {
                let only = match (is_csv, is_of_to) {
                    (false, _) => "in CSV mode",
                    (true, true) => "using COPY TO",
                    (true, false) => "using COPY FROM",
                };
                return Err(Error::new(
                    "0A000",
                    format!("COPY force {option} available only {only}"),
                ));
            }
        }
        if let Some(name) = &self.reading_name
            && (to || self.format.as_deref() == Some("binary"))
        {
            let message = format!("COPY {name} available only using COPY FROM in text or CSV mode");
            return Err(Error::new("0A000", message));
        }
        if self.reading.trim.is_some() && !is_csv {
            return Err(Error::new("0A000", "COPY trim available only in CSV mode"));
        }
        if to && self.header == Header::Matches {
            return Err(Error::new("22023", "cannot use \"match\" with HEADER in COPY TO"));
        }
        Ok(())
    }

    fn decoder(
        self,
        session: &Session,
        columns: Vec<Column>,
        calendar: Calendar,
    ) -> Result<Decoder> {
        let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
        let rules = CopyRules {
            matches_header: self.header == Header::Matches,
            null_in_quotes: self.force_null.places(&names, "FORCE_NULL")?,
            never_null: self.force_not_null.places(&names, "FORCE_NOT_NULL")?,
        };
        let encoding = self.encoding.unwrap_or_else(|| session.client_encoding());
        let (format, mut reading) = self.into_reading()?;
        reading.encoding = encoding;
        session.complete_options(&mut reading);
        Ok(Decoder::of_client(format, reading, rules, columns, calendar))
    }

    fn into_reading(mut self) -> Result<(Format, Reading)> {
        let mut reading = std::mem::take(&mut self.reading);
        reading.check()?;
        let (format, delimiter, null, header) = match self.format()? {
            CopyFormat::Binary => return Ok((Format::Binary, reading)),
            CopyFormat::Text { delimiter, null, header } => (Format::Text, delimiter, null, header),
            CopyFormat::Csv { delimiter, null, header, quote, escape } => {
                (reading.quote, reading.escape) = (Some(quote), Some(escape));
                (Format::Csv, delimiter, null, header)
            }
        };
        (reading.delimiter, reading.null, reading.header) =
            (Some(delimiter), Some(null), Some(header));
        Ok((format, reading))
    }

    fn format(self) -> Result<CopyFormat> {
        let byte = |what: &str, found: Option<String>, default: u8| match found
            .as_deref()
            .map(str::as_bytes)
        {
            None => Ok(default),
            Some(b"\\t") => Ok(b'\t'),
            Some([byte]) if byte.is_ascii() && !matches!(byte, b'\n' | b'\r') => Ok(*byte),
            Some(_) => {
                Err(Error::new("22023", format!("COPY {what} must be a single one-byte character")))
            }
        };
        let (delimiter, header) = (self.delimiter, self.header != Header::Absent);
        match self.format.as_deref() {
            None | Some("text") => {
                if self.quote.is_some() || self.escape.is_some() {
                    return Err(Error::new("0A000", "COPY QUOTE and ESCAPE need the csv format"));
                }
                Ok(CopyFormat::Text {
                    delimiter: byte("DELIMITER", delimiter, b'\t')?,
                    null: self.null.unwrap_or_else(|| "\\N".to_owned()),
                    header,
                })
            }
            Some("csv") => {
                let quote = byte("QUOTE", self.quote, b'"')?;
                Ok(CopyFormat::Csv {
                    delimiter: byte("DELIMITER", delimiter, b',')?,
                    null: self.null.unwrap_or_default(),
                    header,
                    quote,
                    escape: byte("ESCAPE", self.escape, quote)?,
                })
            }
            Some("binary") => {
                if delimiter.is_some() || self.null.is_some() || header {
                    return Err(Error::syntax("COPY BINARY takes no DELIMITER, NULL or HEADER"));
                }
                Ok(CopyFormat::Binary)
            }
            Some(other) => {
                Err(Error::new("22023", format!("COPY format \"{other}\" not recognized")))
            }
        }
    }
}

fn header(value: &CopyOption) -> Result<Header> {
    let word = match value {
        CopyOption::Given => return Ok(Header::Present),
        CopyOption::Value(word) => word.to_lowercase(),
        _ => String::new(),
    };
    match word.as_str() {
        "match" => Ok(Header::Matches),
        "true" | "on" | "1" => Ok(Header::Present),
        "false" | "off" | "0" => Ok(Header::Absent),
        _ => Err(Error::syntax("header requires a Boolean value or \"match\"")),
    }
}
