//! Reads what changes the catalog: CREATE, ALTER, DROP.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use meta::{Downsample, Precision};
use model::size::parse_bytes;
use model::time::{Span, parse_span};
use values::error::{Error, nearest};

use crate::fragment::Fragment;
use crate::parser::ordinary::{indexes, sequences};
use crate::parser::{
    Failure, Parsed, count, enums, expect, external, literal_string, name, object_name,
    removed_setting, skip, tables, take, take_all, temporary, tenants, word,
};
use crate::statement::Statement;
use crate::statement::definition::{
    AlterDatabaseOption, Definition, DropSpelling, TenantAction, TenantOptions, UserOptions,
};
use crate::statement::ordinary::{Ddl, ObjectKind};

pub(super) fn if_not_exists(p: &mut Parser<'_>) -> bool {
    take_all(p, &["IF", "NOT", "EXISTS"])
}

pub(super) fn if_exists(p: &mut Parser<'_>) -> bool {
    take_all(p, &["IF", "EXISTS"])
}

pub(super) fn definition(definition: Definition) -> Parsed<Statement> {
    Ok(Statement::Definition(Box::new(definition)))
}

pub(super) fn ordinary(ddl: Ddl) -> Parsed<Statement> {
    definition(Definition::Ordinary(ddl))
}

/// Takes the value `auto`, with or without quotes.
fn take_auto(p: &mut Parser<'_>) -> bool {
    match &p.peek_token_ref().token {
        Token::SingleQuotedString(text) if text.eq_ignore_ascii_case("auto") => {
            p.advance_token();
            true
        }
        _ => take(p, "AUTO"),
    }
}

/// Takes CASCADE or RESTRICT, if one comes next. Returns whether it was CASCADE.
pub(super) fn cascade(p: &mut Parser<'_>) -> bool {
    !take(p, "RESTRICT") && take(p, "CASCADE")
}

pub(super) fn create(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    let what = word(p, 0);
    p.advance_token();
    match what.as_str() {
        "TENANT" => {
            let if_not_exists = if_not_exists(p);
            let name = name(p)?;
            let options =
                if take(p, "WITH") { tenants::options(p)? } else { TenantOptions::default() };
            definition(Definition::CreateTenant { name, if_not_exists, options })
        }
        "DATABASE" => {
            let if_not_exists = if_not_exists(p);
            let name = name(p)?;
            let options = database_options(p)?;
            definition(Definition::CreateDatabase { name, if_not_exists, options })
        }
        "TABLE" => tables::create(p),
        "UNLOGGED" if take(p, "TABLE") => tables::create(p),
        "INDEX" => indexes::create(p, false),
        "UNIQUE" if take(p, "INDEX") => indexes::create(p, true),
        "EXTENSION" => super::timescale::create_extension(p),
        "SEQUENCE" => sequences::create(p),
        "UNLOGGED" if take(p, "SEQUENCE") => sequences::create(p),
        "TYPE" => enums::create(p),
        "DOMAIN" => enums::create_domain(p),

        "EXTERNAL" => external::create(p),
        "VIEW" | "RECURSIVE" => {
            p.prev_token();
            create_view(p, false)
        }
        "OR" if take_all(p, &["REPLACE", "TEMP"]) || take_all(p, &["REPLACE", "TEMPORARY"]) => {
            temporary::create(p, true)
        }
        "OR" if ["VIEW", "RECURSIVE"].contains(&word(p, 1).as_str()) && take(p, "REPLACE") => {
            create_view(p, true)
        }
        "TEMP" | "TEMPORARY" => temporary::create(p, false),
        "LOCAL" | "GLOBAL" if take(p, "TEMP") || take(p, "TEMPORARY") => {
            temporary::create(p, false)
        }
        other => Err(Error::unsupported(format!("CREATE {other}")).into()),
    }
}

pub(super) fn user_option(p: &mut Parser<'_>, options: &mut UserOptions) -> Parsed<()> {
    if removed_setting::take_name(p) {
        return removed_setting::value(p).map(|value| options.removed_setting = value);
    }
    let option = word(p, 0);
    p.advance_token();
    let has_value = p.consume_token(&Token::Eq)
        || matches!(p.peek_token_ref().token, Token::SingleQuotedString(_));
    match option.as_str() {
        "PASSWORD" => options.password = Some(literal_string(p)?),
        "HASH_PASSWORD" => options.verifier = Some(literal_string(p)?),
        "RSA_PUBLIC_KEY" => options.rsa_public_key = Some(literal_string(p)?),
        "MUST_CHANGE_PASSWORD" => options.must_change_password = Some(boolean(p)?),
        "LOGIN" if has_value => options.login = Some(super::api_tokens::login_method(p)?),
        "COMMENT" => options.comment = Some(literal_string(p)?),
        "REPLICATION" => options.replication = Some(!has_value || boolean(p)?),
        "NOREPLICATION" => options.replication = Some(false),
        "GRANTED_ADMIN" => options.admin = Some(boolean(p)?),
        other => return Err(Error::unsupported(format!("user option {other}")).into()),
    }
    Ok(())
}

pub(super) fn boolean(p: &mut Parser<'_>) -> Parsed<bool> {
    let found = p.next_token();
    match found.token.to_string().to_ascii_lowercase().trim_matches('\'') {
        "true" => Ok(true),
        "false" => Ok(false),
        _ => Err(p.expected::<()>("true or false", found).into()),
    }
}

pub(super) fn database_options(p: &mut Parser<'_>) -> Parsed<Vec<AlterDatabaseOption>> {
    let mut options = Vec::new();
    if take(p, "WITH") {
        let is_list = p.consume_token(&Token::LParen);
        while !matches!(p.peek_token_ref().token, Token::EOF | Token::SemiColon | Token::RParen) {
            options.push(database_option(p)?);
            skip(p, &Token::Comma);
        }
        if is_list {
            p.expect_token(&Token::RParen)?;
        }
        if options.is_empty() {
            return Err(Error::syntax("syntax error: WITH without options").into());
        }
    }
    Ok(options)
}

pub(super) const DATABASE_OPTIONS: [&str; 19] = [
    "TTL",
    "SHARD",
    "VNODE_DURATION",
    "REPLICA",
    "PRECISION",
    "STRICT_WRITE",
    "RETENTION_POLICY",
    "DEFAULT_RETENTION_POLICY",
    "MAX_MEMCACHE_SIZE",
    "MEMCACHE_PARTITIONS",
    "WAL_MAX_FILE_SIZE",
    "MAX_CACHE_READERS",
    "PLACEMENT_POLICY",
    "WINDOWS",
    "DOWNSAMPLE",
    "COLD_AFTER",
    "COLD_STORE",
    "MAX_SIZE",
    "MAX_FUTURE",
];

pub(super) fn database_option(p: &mut Parser<'_>) -> Parsed<AlterDatabaseOption> {
    let found = p.next_token();
    let option = found.token.to_string().to_ascii_uppercase();
    skip(p, &Token::Eq);
    let invalid = |message: String| Failure::Own(Error::new("22023", message));
    match option.as_str() {
        "TTL" => Ok(AlterDatabaseOption::Ttl(span(p)?)),
        "VNODE_DURATION" => match span(p)? {
            Span::Ns(ns) => Ok(AlterDatabaseOption::VnodeDuration(ns)),
            Span::Infinite => Err(invalid("VNODE_DURATION must be finite".to_owned())),
        },
        "SHARD" if take_auto(p) => Ok(AlterDatabaseOption::AutoShards),
        "SHARD" => Ok(AlterDatabaseOption::Shard(count(p, "SHARD")?)),
        "REPLICA" if take_auto(p) => Ok(AlterDatabaseOption::Replica(None)),
        "REPLICA" => Ok(AlterDatabaseOption::Replica(Some(count(p, "REPLICA")?))),
        "PRECISION" => {
            let text = literal_string(p)?;
            let precision = match text.to_ascii_lowercase().as_str() {
                "ms" => Precision::Ms,
                "us" => Precision::Us,
                "ns" => Precision::Ns,
                _ => return Err(invalid(format!("PRECISION \"{text}\" is none of ms, us, ns"))),
            };
            Ok(AlterDatabaseOption::Precision(precision))
        }
        "STRICT_WRITE" => Ok(AlterDatabaseOption::StrictWrite(boolean(p)?)),
        "MAX_MEMCACHE_SIZE" => Ok(AlterDatabaseOption::MaxMemcacheSize(bytes(p, &option)?)),
        "WAL_MAX_FILE_SIZE" => Ok(AlterDatabaseOption::WalMaxFileSize(bytes(p, &option)?)),
        "MEMCACHE_PARTITIONS" => match count(p, "MEMCACHE_PARTITIONS")? {
            count @ 1..=PARTITIONS_MAX => Ok(AlterDatabaseOption::MemcachePartitions(count)),
            _ => Err(invalid(format!("MEMCACHE_PARTITIONS is above {PARTITIONS_MAX}"))),
        },
        "MAX_CACHE_READERS" => {
            Ok(AlterDatabaseOption::MaxCacheReaders(count(p, "MAX_CACHE_READERS")?))
        }
        "PLACEMENT_POLICY" => {
            let policy = if take(p, "NULL") { String::new() } else { name(p)? };
            Ok(AlterDatabaseOption::Placement(policy))
        }
        "RETENTION_POLICY" => {
            let policy = if take(p, "NULL") { None } else { Some(name(p)?) };
            Ok(AlterDatabaseOption::RetentionPolicy(policy))
        }
        "DEFAULT_RETENTION_POLICY" => Ok(AlterDatabaseOption::DefaultRetentionPolicy(name(p)?)),
        "WINDOWS" => windows(p),
        "DOWNSAMPLE" => {
            let steps = Downsample::parse(&literal_string(p)?).map_err(invalid)?;
            Ok(AlterDatabaseOption::Downsample(steps))
        }
        "WAL_SYNC" => boolean(p).map(AlterDatabaseOption::WalSync),
        "COLD_AFTER" | "COOLING_DURATION" => span_or_off(p).map(AlterDatabaseOption::ColdAfter),
        "MAX_SIZE" if take_off(p) => Ok(AlterDatabaseOption::MaxSize(None)),
        "MAX_SIZE" => Ok(AlterDatabaseOption::MaxSize(Some(bytes(p, &option)?))),
        "MAX_FUTURE" => span_or_off(p).map(AlterDatabaseOption::MaxFuture),
        "COLD_STORE" => Ok(AlterDatabaseOption::ColdStore(literal_string(p)?)),
        other => {
            let error = Error::syntax(format!("unknown database option {other}"));
            Err(match nearest(other, DATABASE_OPTIONS.into_iter()) {
                Some(near) => error.hint(format!("perhaps you meant {near}")),
                None => error.hint(format!("options are {}", DATABASE_OPTIONS.join(", "))),
            }
            .into())
        }
    }
}

fn take_off(p: &mut Parser<'_>) -> bool {
    let is_off =
        p.peek_token_ref().token.to_string().trim_matches('\'').eq_ignore_ascii_case("off");
    if is_off {
        p.advance_token();
    }
    is_off
}

fn span_or_off(p: &mut Parser<'_>) -> Parsed<Option<i64>> {
    if take_off(p) {
        return Ok(None);
    }
    Ok(match span(p)? {
        Span::Ns(ns) => Some(ns),
        Span::Infinite => None,
    })
}

fn windows(p: &mut Parser<'_>) -> Parsed<AlterDatabaseOption> {
    match p.next_token().token.to_string().to_ascii_lowercase().trim_matches('\'') {
        "on" => Ok(AlterDatabaseOption::Windows(true)),
        "off" => Ok(AlterDatabaseOption::Windows(false)),
        other => {
            Err(Error::new("22023", format!("WINDOWS \"{other}\" is neither on nor off")).into())
        }
    }
}

/// Memory or log of a vnode below this would make a file of every few rows.
const FLUSH_BYTES_MIN: u64 = 1 << 20;
/// A flush writes so many files at most, each by a thread.
const PARTITIONS_MAX: u32 = 64;

/// Reads a size of at least 1 MiB.
fn bytes(p: &mut Parser<'_>, option: &str) -> Parsed<u64> {
    let found = p.next_token();
    let text = match &found.token {
        Token::SingleQuotedString(text) | Token::Number(text, _) => text.clone(),
        _ => return Err(p.expected::<()>("a size as in '128MiB'", found).into()),
    };
    let bytes = parse_bytes(&text).map_err(|message| Error::new("22023", message))?;
    if bytes < FLUSH_BYTES_MIN {
        return Err(Error::new("22023", format!("{option} \"{text}\" is below 1 MiB")).into());
    }
    Ok(bytes)
}

pub(super) fn span(p: &mut Parser<'_>) -> Parsed<Span> {
    let found = p.next_token();
    let text = match &found.token {
        Token::SingleQuotedString(text) | Token::Number(text, _) => text.clone(),
        Token::Word(word) => word.value.clone(),
        _ => return Err(p.expected::<()>("a duration", found).into()),
    };
    parse_span(&text).map_err(|message| Error::new("22023", message).into())
}

/// Reads `[RECURSIVE] VIEW name [(column, …)] [WITH (option, …)] AS query [WITH CHECK OPTION]`.
pub(super) fn create_view(p: &mut Parser<'_>, replace: bool) -> Parsed<Statement> {
    let is_recursive = take(p, "RECURSIVE");
    expect(p, "VIEW")?;
    let name = object_name(p)?;
    let columns = if p.peek_token_ref().token == Token::LParen { names(p)? } else { Vec::new() };
    let options = take(p, "WITH").then(|| super::postgres::policies::view_options(p));
    let mut security = options.transpose()?.unwrap_or_default();
    expect(p, "AS")?;
    let mark = crate::marks::named_ahead(p);
    let owner = crate::dump_notes::Note::Owner.ahead(p);
    let mut query = tables::query(p)?;
    security.check = super::postgres::policies::check_option(p).or(security.check);
    if is_recursive {
        let parts = [&Fragment::names(name.last()), &Fragment::names(&columns)];
        let outer =
            Fragment::fill("WITH RECURSIVE {0} ({1}) AS (SELECT 1) SELECT {1} FROM {0}", &parts)
                .query()?;
        let inner = std::mem::replace(&mut query, outer);
        if let Some(with) = &mut query.with {
            with.cte_tables[0].query = inner;
        }
    }
    definition(Definition::CreateView { name, columns, replace, mark, owner, security, query })
}

pub(super) fn names(p: &mut Parser<'_>) -> Parsed<Vec<String>> {
    p.expect_token(&Token::LParen)?;
    let mut names = vec![name(p)?];
    while p.consume_token(&Token::Comma) {
        names.push(name(p)?);
    }
    p.expect_token(&Token::RParen)?;
    Ok(names)
}

pub(super) fn alter(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    let what = word(p, 0);
    p.advance_token();
    match what.as_str() {
        "TENANT" => {
            let name = name(p)?;
            let action = alter_tenant(p)?;
            definition(Definition::AlterTenant { name, action })
        }
        "DATABASE" | "SCHEMA" => {
            let name = name(p)?;
            if take_all(p, &["RENAME", "TO"]) {
                let tag = if what == "SCHEMA" { "ALTER SCHEMA" } else { "ALTER DATABASE" };
                return definition(Definition::RenameDatabase { name, to: self::name(p)?, tag });
            }
            expect(p, "SET")?;
            let has_brackets = p.consume_token(&Token::LParen);
            let option = database_option(p)?;
            if has_brackets {
                p.expect_token(&Token::RParen)?;
            }
            definition(Definition::AlterDatabase { name, option })
        }
        "TABLE" | "VIEW" => tables::alter(p),
        "INDEX" => indexes::alter(p),
        "DOMAIN" | "TYPE" => enums::alter(p),
        "SEQUENCE" => sequences::alter(p),
        other => Err(Error::unsupported(format!("ALTER {other}")).into()),
    }
}

fn alter_tenant(p: &mut Parser<'_>) -> Parsed<TenantAction> {
    let replaces_roles = take_all(p, &["SET", "USER"]);
    if replaces_roles || take_all(p, &["ADD", "USER"]) {
        let user = name(p)?;
        expect(p, "AS")?;
        return Ok(TenantAction::AddUser { user, role: name(p)?, replaces_roles });
    }
    if take_all(p, &["REMOVE", "USER"]) {
        return Ok(TenantAction::RemoveUser(name(p)?));
    }
    if take_all(p, &["UNSET", "COMMENT"]) {
        let comment = Some(String::new());
        return Ok(TenantAction::Set(TenantOptions { comment, ..TenantOptions::default() }));
    }
    if take_all(p, &["UNSET", "DROP_AFTER"]) {
        return Ok(TenantAction::UnsetDropAfter);
    }
    if take_all(p, &["UNSET", "OBJECT_CONFIG"]) || take_all(p, &["UNSET", "_LIMITER"]) {
        return Ok(TenantAction::UnsetLimits);
    }
    if tenants::is_limit(&word(p, 1).to_lowercase()) && take(p, "UNSET") {
        return Ok(TenantAction::UnsetLimit(name(p)?));
    }
    if take(p, "SET") {
        return Ok(TenantAction::Set(tenants::options(p)?));
    }
    if (take(p, "UNSET") || take(p, "RESET")) && removed_setting::take_name(p) {
        return Ok(TenantAction::Set(TenantOptions::default()));
    }
    let found = p.peek_token();
    Err(p
        .expected::<()>("SET or UNSET of an option, ADD USER, SET USER or REMOVE USER", found)
        .into())
}

/// Reads how long what is dropped can be brought back.
fn after(p: &mut Parser<'_>) -> Parsed<Option<i64>> {
    if !take(p, "AFTER") {
        return Ok(None);
    }
    match span(p)? {
        Span::Ns(ns) => Ok(Some(ns)),
        Span::Infinite => Err(Error::new("22023", "AFTER needs a finite duration").into()),
    }
}

/// Reads `RECOVER DATABASE|TENANT [IF EXISTS] name`.
pub(super) fn recover(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    let is_tenant = take(p, "TENANT");
    if !is_tenant && !take(p, "DATABASE") {
        expect(p, "SCHEMA")?;
    }
    let if_exists = if_exists(p);
    let name = name(p)?;
    definition(if is_tenant {
        Definition::RecoverTenant { name, if_exists }
    } else {
        Definition::RecoverDatabase { name, if_exists }
    })
}

pub(super) fn drop_object(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    let what = word(p, 0);
    p.advance_token();
    if what == "INDEX" {
        take(p, "CONCURRENTLY");
    }
    let if_exists = if_exists(p);
    let dropped = match what.as_str() {
        "TENANT" => {
            let (name, cascades_first, after) = (name(p)?, cascade(p), after(p)?);
            let cascade = cascades_first || cascade(p);
            Definition::DropTenant { name, if_exists, cascade, after }
        }
        "DOMAIN" | "TYPE" => return enums::drop_types(p, if_exists),
        "DATABASE" | "SCHEMA" => {
            let (name, after) = (name(p)?, after(p)?);
            let spelling = match word(p, 0).as_str() {
                "CASCADE" => DropSpelling::Cascade,
                "RESTRICT" => DropSpelling::Restrict,
                _ if what == "SCHEMA" => DropSpelling::Schema,
                _ => DropSpelling::Database,
            };
            Definition::DropDatabase { name, if_exists, spelling, after }
        }
        "TABLE" | "VIEW" | "INDEX" | "SEQUENCE" => {
            let mut names = vec![object_name(p)?];
            while p.consume_token(&Token::Comma) {
                names.push(object_name(p)?);
            }
            let cascade = cascade(p);
            let kind = match what.as_str() {
                "VIEW" => return definition(Definition::DropView { names, if_exists, cascade }),
                "TABLE" => return definition(Definition::DropTable { names, if_exists, cascade }),
                "INDEX" => ObjectKind::Index,
                _ => ObjectKind::Sequence,
            };
            return ordinary(Ddl::Drop { kind, names, if_exists, cascade });
        }
        other => return Err(Error::unsupported(format!("DROP {other}")).into()),
    };
    cascade(p);
    definition(dropped)
}
