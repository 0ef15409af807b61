//! Reads statements: what is ours by its first words, the rest by DataFusion's parser.
//! Invariant: statements are measured before they are parsed, as a deep tree cannot even be dropped.

mod api_tokens;
mod backups;
mod branches;
mod channels;
mod copy;
mod definition;
pub mod elements;
mod enums;
mod explain;
pub mod external;
mod feeds;
mod fetch_first;
mod files;
pub mod from_items;
pub mod group_by;
mod habits;
mod hypertables;
pub mod insert;
mod inserted_parts;
pub mod latest_on;
pub mod lexical;
pub mod limits;
mod materialized;
pub mod merge;
mod nodes;
mod ordinary;
mod postgres;
mod prepared;
mod qualified;
mod removed_setting;
mod rewrites;
mod routines;
mod schedules;
mod series;
mod set_schema;
mod settings;
mod sources;
pub(crate) mod spellings;
mod tables;
mod temporary;
pub mod tenants;
pub mod timescale;
pub mod tolerance;
mod transactions;
pub mod traversals;
mod upkeep;
pub(crate) mod with_change;

use datafusion::sql::parser::{DFParser, DFParserBuilder, Statement as DfStatement};
use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};
use values::error::{Error, Result};

use crate::dialect::DIALECT;
use crate::statement::{Compacted, Savepoint, Show, Statement};

pub use with_change::is_copied;

/// The schema of PostgreSQL's own tables, types and functions.
pub const PG_CATALOG: &str = "pg_catalog";
/// The tag of what drops the session's tables.
pub const DISCARD_TEMP: &str = "DISCARD TEMP";
/// Nesting the parser follows.
pub(crate) const RECURSION_MAX: usize = 200;

/// Reads all statements of a text.
///
/// # Errors
/// 42601 with its position, 54000 and 54001 for what is too large.
pub fn parse(text: &str) -> Result<Vec<Statement>> {
    parse_tokens(tokens(text)?, text)
}

/// Reads all statements of some tokens. Errors point into `text`.
pub fn parse_tokens(tokens: Vec<TokenWithSpan>, text: &str) -> Result<Vec<Statement>> {
    let tokens = rewrites::rewritten(tokens, text)?;
    let parser = DFParserBuilder::new(tokens).with_dialect(&DIALECT);
    let mut parser = parser.with_recursion_limit(RECURSION_MAX).build().map_err(Error::from)?;
    let mut statements = Vec::new();
    loop {
        while parser.parser.consume_token(&Token::SemiColon) {}
        if parser.parser.peek_token_ref().token == Token::EOF {
            break;
        }
        let of_roles = postgres::statement(&mut parser.parser, text).transpose();
        let statement = of_roles.unwrap_or_else(|| statement(&mut parser));
        let statement = statement.map_err(|failure| failure.into_error(text))?;
        from_items::check_target(&statement)?;
        statements.push(statement);
        let next = parser.parser.peek_token();
        if !matches!(next.token, Token::SemiColon | Token::EOF) {
            let error = parser.parser.expected::<()>("end of statement", next);
            return Err(Failure::from(error).into_error(text));
        }
    }
    prepared::add_text(&mut statements, text);
    Ok(statements)
}

/// Reads a text that must hold at most one statement.
pub fn parse_one(text: &str) -> Result<Option<Statement>> {
    at_most_one(parse(text)?)
}

/// Returns the statement of a text that must not hold several.
pub fn at_most_one(mut statements: Vec<Statement>) -> Result<Option<Statement>> {
    if statements.len() > 1 {
        let message = "cannot insert multiple commands into a prepared statement";
        return Err(Error::syntax(message));
    }
    Ok(statements.pop())
}

/// Splits a text into tokens.
pub fn tokens(text: &str) -> Result<Vec<TokenWithSpan>> {
    if text.len() > limits::INSERT_BYTES_MAX {
        return Err(Error::new("54000", "statement is longer than 64 MiB"));
    }
    let first = text.trim_start().get(..6).unwrap_or_default();
    if text.len() > limits::SQL_BYTES_MAX && !first.eq_ignore_ascii_case("insert") {
        return Err(Error::new("54000", "statement is longer than 1 MiB"));
    }
    limits::check_room(text)?;
    let tokens = Tokenizer::new(&DIALECT, text).tokenize_with_location();
    tokens.map_err(|error| Error::parser(&ParserError::from(error), text))
}

/// A failure of the parser, or an error of our own that needs no position.
enum Failure {
    Parser(ParserError),
    Own(Error),
}

type Parsed<T> = std::result::Result<T, Failure>;

impl Failure {
    fn into_error(self, text: &str) -> Error {
        match self {
            // The dialect ends the parser in this way if the statement has to stop.
            Self::Parser(error) => values::token::check()
                .err()
                .unwrap_or_else(|| habits::explained(Error::parser(&error, text), text)),
            Self::Own(error) => error,
        }
    }
}

impl From<ParserError> for Failure {
    fn from(error: ParserError) -> Self {
        Self::Parser(error)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Own(error)
    }
}

impl<T> From<std::result::Result<T, ParserError>> for Failure {
    fn from(result: std::result::Result<T, ParserError>) -> Self {
        match result {
            Ok(_) => Self::Own(Error::internal("a parser's error was expected")),
            Err(error) => Self::Parser(error),
        }
    }
}

impl From<datafusion::error::DataFusionError> for Failure {
    fn from(error: datafusion::error::DataFusionError) -> Self {
        match error {
            datafusion::error::DataFusionError::SQL(error, _) => Self::Parser(*error),
            other => Self::Own(other.into()),
        }
    }
}

/// Returns the word at `n`, in upper case, if a word stands there without quotes.
fn word(parser: &Parser<'_>, n: usize) -> String {
    match &parser.peek_nth_token_ref(n).token {
        Token::Word(word) if word.quote_style.is_none() => word.value.to_ascii_uppercase(),
        _ => String::new(),
    }
}

/// Returns the tokens up to the end of the statement, without blanks.
fn rest<'p>(p: &'p Parser<'_>) -> impl Iterator<Item = &'p Token> {
    let tokens = (p.index()..).map(|at| &p.token_at(at).token);
    let tokens = tokens.take_while(|token| !matches!(token, Token::EOF | Token::SemiColon));
    tokens.filter(|token| !matches!(token, Token::Whitespace(_)))
}

/// Returns whether an ALTER ends with two words and a name.
fn ends_with_name_after(p: &Parser<'_>, [first, second]: [&str; 2]) -> bool {
    let count = rest(p).count();
    // In `RENAME [COLUMN] owner TO name`, the first word is a name.
    count > 5
        && word(p, count - 3) == first
        && word(p, count - 2) == second
        && !["RENAME", "COLUMN", "CONSTRAINT"].contains(&word(p, count - 4).as_str())
}

/// Takes the next word if it is `wanted`.
fn take(parser: &mut Parser<'_>, wanted: &str) -> bool {
    let found = word(parser, 0) == wanted;
    if found {
        parser.advance_token();
    }
    found
}

/// Reads, and goes back to where it began if that fails.
fn attempt<T>(p: &mut Parser<'_>, read: impl FnOnce(&mut Parser<'_>) -> Parsed<T>) -> Parsed<T> {
    let start = p.index();
    read(p).inspect_err(|_| go_to(p, start))
}

fn go_to(p: &mut Parser<'_>, index: usize) {
    // `prev_token` panics if only blanks and comments lie before it.
    let can_go_back = |p: &Parser<'_>| {
        (0..p.index()).rev().any(|at| !matches!(p.token_at(at).token, Token::Whitespace(_)))
    };
    while p.index() > index && can_go_back(p) {
        p.prev_token();
    }
    while p.index() < index {
        p.next_token_no_skip();
    }
}

/// Passes over a token that may be left out.
fn skip(parser: &mut Parser<'_>, token: &Token) {
    if parser.peek_token_ref().token == *token {
        parser.advance_token();
    }
}

fn expect(parser: &mut Parser<'_>, wanted: &str) -> Parsed<()> {
    if take(parser, wanted) {
        return Ok(());
    }
    let found = parser.peek_token();
    Err(parser.expected::<()>(wanted, found).into())
}

fn take_all(parser: &mut Parser<'_>, wanted: &[&str]) -> bool {
    let found = wanted.iter().enumerate().all(|(n, wanted)| word(parser, n) == *wanted);
    if found {
        wanted.iter().for_each(|_| parser.advance_token());
    }
    found
}

/// Reads a name; without quotes it folds to lower case.
fn name(parser: &mut Parser<'_>) -> Parsed<String> {
    Ok(fold(&parser.parse_identifier()?))
}

/// Reads a string in any kind of quotes. The parser's own function lacks `$$…$$`.
fn literal_string(parser: &mut Parser<'_>) -> std::result::Result<String, ParserError> {
    let Token::DollarQuotedString(string) = &parser.peek_token_ref().token else {
        return parser.parse_literal_string();
    };
    let text = string.value.clone();
    parser.advance_token();
    Ok(text)
}

/// Returns a name as it is after folding: lower case, unless it stands in quotes.
pub fn fold(ident: &ast::Ident) -> String {
    match ident.quote_style {
        Some(_) => ident.value.clone(),
        None => ident.value.to_lowercase(),
    }
}

/// Reads a whole number above zero.
fn count(p: &mut Parser<'_>, option: &str) -> Parsed<u32> {
    let found = p.next_token();
    let text = match &found.token {
        Token::Number(text, _) | Token::SingleQuotedString(text) => text.clone(),
        _ => return Err(p.expected::<()>("a whole number", found).into()),
    };
    let number = text.parse::<u32>().ok().filter(|number| *number > 0);
    let message = || format!("{option} must be a whole number above zero, not {text}");
    number.ok_or_else(|| Error::new("22023", message()).into())
}

fn object_name(parser: &mut Parser<'_>) -> Parsed<Vec<String>> {
    let mut parts = vec![name(parser)?];
    while parser.consume_token(&Token::Period) {
        parts.push(name(parser)?);
    }
    Ok(parts)
}

fn statement(parser: &mut DFParser<'_>) -> Parsed<Statement> {
    let p = &mut parser.parser;
    let (first, second) = (word(p, 0), word(p, 1));
    match (first.as_str(), second.as_str()) {
        ("ALTER", _) if ends_with_name_after(p, ["SET", "SCHEMA"]) => set_schema::statement(p),
        ("DO" | "CREATE" | "ALTER" | "DROP", _) if routines::is_next(p) => routines::statement(p),
        _ if feeds::is_next(p, &first, &second) => feeds::statement(p),
        _ if materialized::is_next(p, &first, &second) => materialized::statement(p),
        ("CREATE" | "ALTER" | "DROP", "PLACEMENT" | "PLACEMENT_POLICY") => nodes::policy(p),
        ("CREATE" | "DROP", "TOKEN") => api_tokens::statement(p),
        ("DROP", "EXTENSION") => timescale::drop_extension(p),
        ("CREATE" | "ALTER" | "DROP" | "TRY", "SOURCE" | "SUBSCRIPTION") => sources::statement(p),
        ("CREATE", _) if schedules::creates(p, "RULE") => schedules::create_rule(p),
        ("CREATE", _) if schedules::creates(p, "ALERT") => schedules::create_alert(p),
        ("DROP", "RULE" | "ALERT" | "SCHEDULE") => schedules::drop(p, &second),
        ("BACKUP" | "RESTORE" | "VERIFY", _) => backups::statement(p),
        ("SHOW", "RESTORE") if word(p, 2) == "POINTS" => backups::statement(p),
        ("SELECT", "PG_PROMOTE") if nodes::is_call(p) => nodes::promote_call(p),
        ("SHOW", "BACKUPS") | ("DROP", "BACKUP") => backups::statement(p),
        ("CREATE", _) => definition::create(p),
        ("ALTER", "NODE" | "SYSTEM") => nodes::alter(p),
        ("REMOVE", _) => nodes::remove(p),
        ("MOVE" | "COPY" | "DROP", "VNODE") => nodes::vnode(p),
        ("COPY", "INTO") => files::copy_into(p),
        ("COPY", _) => copy::copy(p),
        ("REPLICA", _) => nodes::replica(p),
        ("CHECKSUM", _) => nodes::checksum(p),
        ("TRUNCATE", "SHARDS") => nodes::truncate_shards(p),
        ("ALTER", _) => definition::alter(p),
        ("DROP", _) => definition::drop_object(p),
        ("RECOVER", _) => definition::recover(p),
        ("SHOW", _) => show(p),
        ("DESCRIBE" | "DESC", _) => describe(p),
        ("USE", _) => {
            p.advance_token();
            Ok(Statement::Use(name(p)?))
        }
        ("INSERT", _) => insert(p),
        ("COMMENT", _) => upkeep::comment(p),
        ("VACUUM" | "ANALYZE" | "ANALYSE", _) => upkeep::maintain(p),
        ("REINDEX", _) => ordinary::indexes::reindex(p),
        ("LOCK", _) => tables::lock(p),
        ("COMPACT", _) => compact(p),
        ("KILL", "JOB") => nodes::kill_job(p),
        ("KILL", _) => kill(p),
        ("EXECUTE", _) => prepared::execute(p),
        ("DECLARE", _) => prepared::declare(p),
        ("FETCH" | "MOVE", _) => prepared::fetch(p, first == "MOVE"),
        ("CLOSE", _) => prepared::close(p),
        ("DEALLOCATE", _) => prepared::deallocate(p),
        ("RESET", _) => settings::reset(p),
        ("SET", "SCHEMA") if word(p, 2).is_empty() => settings::schema(p),
        ("SET", "CONSTRAINTS") => set_constraints(p),
        ("UNLISTEN" | "LISTEN" | "NOTIFY", _) => channels::channel(p, &first),
        ("PREPARE", "TRANSACTION") | ("COMMIT" | "ROLLBACK", "PREPARED")
            if matches!(p.peek_nth_token_ref(2).token, Token::SingleQuotedString(_)) =>
        {
            transactions::two_phase(p)
        }
        ("ABORT", _) => Ok(transactions::abort(p)),
        ("BEGIN" | "START", _) => transactions::begin(p),
        ("SET", _) if transactions::is_set(p) => transactions::set(p),
        ("EXPLAIN", _) => explain::statement(parser),
        ("SELECT" | "VALUES" | "WITH" | "", _) => query(parser.parse_statement()?),
        _ => standard(p.parse_statement()?),
    }
}

/// Reads `SET CONSTRAINTS ALL | name, … DEFERRED | IMMEDIATE`.
fn set_constraints(p: &mut Parser<'_>) -> Parsed<Statement> {
    take_all(p, &["SET", "CONSTRAINTS"]);
    let mut names = Vec::new();
    let mut has_more = !take(p, "ALL");
    while has_more {
        names.push(object_name(p)?);
        has_more = p.consume_token(&Token::Comma);
    }
    let is_deferred = take(p, "DEFERRED");
    if !is_deferred {
        expect(p, "IMMEDIATE")?;
    }
    Ok(Statement::SetConstraints { names, is_deferred })
}

fn query(statement: DfStatement) -> Parsed<Statement> {
    if let Some(explain) = prepared::explained(&statement)? {
        return Ok(Statement::Explain(Box::new(explain)));
    }
    let inner = match &statement {
        DfStatement::Explain(explain) => explain.statement.as_ref(),
        other => other,
    };
    match inner {
        DfStatement::Statement(sql) => match sql.as_ref() {
            ast::Statement::Query(query) => match with_change::change(query)? {
                Some(change) => Ok(change),
                None => tables::into_table(statement),
            },
            _ => {
                Err(Error::unsupported("EXPLAIN of a statement that is no query and no write")
                    .into())
            }
        },
        _ => Err(Error::unsupported("EXPLAIN of a statement that is no query and no write").into()),
    }
}

fn standard(statement: ast::Statement) -> Parsed<Statement> {
    use ast::Statement as Sql;
    Ok(match statement {
        Sql::Query(query) => {
            with_change::change(&query)?.unwrap_or_else(|| crate::ast::of_query(query))
        }
        Sql::Insert(insert) => Statement::Insert(inserted_parts::with_whole_columns(insert)?),
        Sql::Delete(delete) => Statement::Delete(delete.into()),
        Sql::Update(update) => Statement::Update(update.into()),
        Sql::Call(call) => routines::call(call)?,
        Sql::Merge(_) => merge::statement(statement),
        Sql::Truncate(truncate) => Statement::Truncate(Box::new(truncate)),
        Sql::Prepare { name, data_types, statement } => {
            let statement = Box::new(prepared::prepared(*statement)?);
            Statement::Prepare(fold(&name), data_types, statement, "".into())
        }
        Sql::Set(set) => settings::setting(set)?,
        Sql::Commit { chain: true, .. } => Statement::Chain(Box::new(Statement::Commit)),
        Sql::Rollback { chain: true, savepoint: None } => {
            Statement::Chain(Box::new(Statement::Rollback))
        }
        Sql::Commit { .. } => Statement::Commit,
        Sql::Rollback { savepoint: None, .. } => Statement::Rollback,
        Sql::Rollback { savepoint: Some(name), .. } => {
            Statement::Savepoint(Savepoint::BackTo(fold(&name)))
        }
        Sql::Savepoint { name } => Statement::Savepoint(Savepoint::Set(fold(&name))),
        Sql::ReleaseSavepoint { name } => Statement::Savepoint(Savepoint::Release(fold(&name))),
        Sql::Discard { object_type } => match object_type {
            ast::DiscardObject::ALL => Statement::DiscardAll,
            ast::DiscardObject::PLANS => Statement::Discard("DISCARD PLANS"),
            ast::DiscardObject::SEQUENCES => Statement::Discard("DISCARD SEQUENCES"),
            ast::DiscardObject::TEMP => Statement::Discard(DISCARD_TEMP),
        },
        other => {
            let text = other.to_string();
            let first = text.split_whitespace().take(2).collect::<Vec<_>>().join(" ");
            return Err(Error::unsupported(first).into());
        }
    })
}

/// Reads `COMPACT DATABASE name` or `COMPACT VNODE id, ...`.
fn compact(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    if take(p, "DATABASE") || take(p, "SCHEMA") {
        return Ok(Statement::Compact(Compacted::Database(name(p)?)));
    }
    expect(p, "VNODE")?;
    let mut vnodes = Vec::new();
    loop {
        vnodes.push(u64::from(count(p, "VNODE")?));
        if !p.consume_token(&Token::Comma) {
            return Ok(Statement::Compact(Compacted::Vnodes(vnodes)));
        }
    }
}

fn insert(p: &mut Parser<'_>) -> Parsed<Statement> {
    let token = p.next_token();
    // `INTO` may be left out; the parser calls that another dialect's `INSERT TABLE`.
    match p.parse_insert(token)? {
        ast::Statement::Insert(insert) => {
            Ok(Statement::Insert(inserted_parts::with_whole_columns(insert)?))
        }
        other => Err(Error::unsupported(other).into()),
    }
}

/// Reads `KILL [QUERY] id [ON NODE id]`.
fn kill(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    take(p, "QUERY");
    let id = u64::from(count(p, "KILL")?);
    let node = if take_all(p, &["ON", "NODE"]) { Some(count(p, "NODE")?) } else { None };
    Ok(Statement::Kill(id, node.map(u64::from)))
}

fn show(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    let what = word(p, 0);
    p.advance_token();
    let shown = match what.as_str() {
        "DDL" => {
            let mut tenants = Vec::new();
            if take_all(p, &["FOR", "TENANT"]) {
                tenants.push(name(p)?);
                while p.consume_token(&Token::Comma) {
                    tenants.push(name(p)?);
                }
            }
            Show::Ddl(tenants)
        }
        "DATABASES" | "SCHEMAS" => Show::Databases,
        "TABLES" => Show::Tables(shown_database(p)?),
        "FULL" if take(p, "TABLES") => Show::FullTables(shown_database(p)?),
        "SERIES" => series::series(p)?,
        "TAG" | "FIELD" => series::keys(p, &what)?,
        "SOURCES" | "SUBSCRIPTIONS" if p.peek_token_ref().token != Token::Period => Show::Sources,
        "ALERTS" if p.peek_token_ref().token != Token::Period => Show::Alerts,
        "READERS" if p.peek_token_ref().token != Token::Period => Show::Readers,
        "SCHEDULES" => Show::Schedules,
        "TOKENS" if p.peek_token_ref().token != Token::Period => Show::Tokens(api_tokens::user(p)?),
        "QUERIES" => Show::Queries,
        "TENANTS" => Show::Tenants,
        "COLD" if take(p, "STORAGE") => Show::ColdStorage,
        "COMPACTIONS" => Show::Compactions,
        "NODES" | "DATANODES" => Show::Nodes,
        "REPLICAS" => Show::Replicas,
        "VNODES" | "VNODE" => Show::Vnodes,
        "USERS" => Show::Users,
        "JOBS" => Show::Jobs,
        "PLACEMENT" if take(p, "POLICIES") || take(p, "POLICYS") => Show::Policies,
        "PLACEMENT_POLICIES" | "PLACEMENT_POLICYS" => Show::Policies,
        "CREATE" if take(p, "TABLE") => Show::CreateTable(object_name(p)?),
        "ALL" if take(p, "QUERIES") => Show::AllQueries,
        "ALL" => Show::Settings,
        "TIME" if take(p, "ZONE") => Show::Setting("timezone".to_owned()),
        "TRANSACTION" if take_all(p, &["ISOLATION", "LEVEL"]) => {
            Show::Setting("transaction_isolation".to_owned())
        }
        "" => {
            p.prev_token();
            Show::Setting(name(p)?)
        }
        other => {
            let mut setting = other.to_lowercase();
            while p.consume_token(&Token::Period) {
                setting = format!("{setting}.{}", name(p)?);
            }
            Show::Setting(setting)
        }
    };
    Ok(Statement::Show(shown))
}

fn shown_database(p: &mut Parser<'_>) -> Parsed<Option<String>> {
    let is_named = ["ON", "FROM", "IN"].iter().any(|keyword| take(p, keyword));
    Ok(if is_named { Some(name(p)?) } else { None })
}

fn describe(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    if take(p, "DATABASE") || take(p, "SCHEMA") {
        return Ok(Statement::Show(Show::Database(name(p)?)));
    }
    take(p, "TABLE");
    Ok(Statement::Show(Show::Table(object_name(p)?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::statement::{AlterDatabaseOption, Definition};

    fn one(text: &str) -> Statement {
        parse_one(text).unwrap().unwrap()
    }

    #[test]
    fn options_stand_with_blanks_or_commas_with_or_without_equals() {
        let texts = [
            "CREATE DATABASE d WITH TTL '30d' SHARD 4 VNODE_DURATION '1d' REPLICA 1 PRECISION 'ms'",
            "create database D with ttl = '30d', shard = 4, vnode_duration = 1, replica 1, precision='ms';",
        ];
        for text in texts {
            let Statement::Definition(definition) = one(text) else { panic!("{text}") };
            let Definition::Database(readings) = *definition else { panic!("{text}") };
            let Ok(Definition::CreateDatabase { name, options, .. }) = readings.as_schema else {
                panic!("{text}")
            };
            assert_eq!(name, "d");
            assert_eq!(options.len(), 5, "{text}");
            assert_eq!(options[1], AlterDatabaseOption::Shard(4));
        }
    }

    #[test]
    fn several_statements_and_empty_ones_are_split() {
        assert_eq!(parse(";; SELECT 1;\nSHOW TABLES; ;").unwrap().len(), 2);
        assert!(parse(" -- nothing\n").unwrap().is_empty());
        assert_eq!(parse("SELECT 1 SELECT 2").unwrap_err().sqlstate, "42601");
    }

    #[test]
    fn what_would_overflow_the_stack_is_refused() {
        let chain = format!("SELECT 1{}", "+1".repeat(5_000));
        let deep = format!("SELECT {}1{}", "(".repeat(1_000), ")".repeat(1_000));
        let union = "SELECT 1".to_owned() + &" UNION ALL SELECT 1".repeat(5_000);
        let list = "SELECT 1 FROM (VALUES (1)) a".to_owned() + &", (VALUES (1)) b".repeat(5_000);
        let others = ["|1", " OR true", "->0", "[0]", " NOTNULL", ", 1 UNION SELECT 1"]
            .map(|link| format!("SELECT 1{}", link.repeat(30_000)));
        for text in [chain, deep, union, list].into_iter().chain(others) {
            assert_eq!(parse(&text).unwrap_err().sqlstate, "54001");
        }
        assert_eq!(parse(&" ".repeat(2 << 20)).unwrap_err().sqlstate, "54000");
    }

    #[test]
    fn errors_say_where() {
        let error = parse("SELECT *\nFORM t").unwrap_err();
        assert_eq!(error.sqlstate, "42601");
        assert!(parse("CREATE DATABASE d WITH TLT '1d'").unwrap_err().hint.is_some());
        let error = parse("DROP TABLE 5").unwrap_err();
        assert_eq!(error.position, Some(12), "{error}");
    }

    #[test]
    fn keywords_that_are_not_ours_are_left_to_the_parser() {
        assert!(matches!(one("INSERT t (a) VALUES (1)"), Statement::Insert(_)));
        assert!(matches!(one("COPY t FROM STDIN"), Statement::Copy(_)));
        assert!(
            matches!(one("BEGIN"), Statement::Begin("BEGIN", modes) if modes == Default::default())
        );
        let set = one("SET TIME ZONE 'UTC'");
        assert!(
            matches!(set, Statement::Set(name, Some(value)) if name == "timezone" && value == "UTC")
        );
    }
}
