//! CREATE TOKEN, DROP TOKEN and SHOW TOKENS.
//!
//! Only administrators create tokens, so that a token that expires cannot be traded for one that
//! does not. Invariant: a secret appears only in the row that CREATE TOKEN returns.

use catalog::descriptions::time_text;
use meta::{ApiToken, Catalog, Command, LoginMethod, User, UserChange};
use model::sqlstate;
use runtime::access::{Need, api_token};
use session::Session;
use session::state::notice::Notice;
use sql::statement::definition::{Definition, NewToken};
use values::error::{Error, Result};
use values::quoting;
use values::time_zone::parse_zoned_timestamp;

use crate::ddl::{missing, skip, submit};
use crate::nodes::text_rows;
use crate::output::Output;

/// The column of CREATE TOKEN.
pub(crate) const CREATED: [&str; 1] = ["token"];
/// The columns of SHOW TOKENS.
pub(crate) const SHOWN: [&str; 5] = ["token_name", "user_name", "created", "valid_until", "state"];

const CREATE_TAG: &str = "CREATE TOKEN";
const DROP_TAG: &str = "DROP TOKEN";

pub(super) async fn define(session: &Session, definition: &Definition) -> Result<Output> {
    match definition {
        Definition::CreateToken(new) => create_token(session, new).await,
        Definition::DropToken { name, user, if_exists } => {
            drop_token(session, name, user.as_deref(), *if_exists).await
        }
        _ => Err(Error::internal("a token was expected")),
    }
}

async fn create_token(session: &Session, new: &NewToken) -> Result<Output> {
    session.check(Need::Administer)?;
    let catalog = session.catalog();
    let user = owner(session, &catalog, new.user.as_deref())?;
    let mut secrets = Vec::new();
    if user.token(&new.name).is_none() {
        let hash = match &new.hash {
            Some(hash) if api_token::is_hash(hash) => hash.to_ascii_lowercase(),
            Some(_) => {
                let message = "HASH must be the token's SHA-256, as 64 hexadecimal digits";
                return Err(Error::new(sqlstate::INVALID_PARAMETER_VALUE, message));
            }
            None => {
                let secret = api_token::generate()?;
                secrets.push(vec![secret.clone()]);
                api_token::hash(&secret)
            }
        };
        let (created_ns, valid_until_ns) = (session.now_ns(), valid_until_ns(session, new)?);
        let token = ApiToken { name: new.name.clone(), hash, created_ns, valid_until_ns };
        let change = UserChange::AddToken(token);
        session.submit_all(vec![Command::AlterUser { user: user.id, change }]).await?;
        warn_of_login_method(session, user);
    } else if new.if_not_exists {
        skip(session, "token", &new.name, "already exists", CREATE_TAG);
    } else {
        let message = format!("user \"{}\" already has a token \"{}\"", user.name, new.name);
        return Err(Error::new(sqlstate::DUPLICATE_OBJECT, message));
    }
    if new.hash.is_some() { Ok(Output::Done(CREATE_TAG)) } else { text_rows(&CREATED, &secrets) }
}

async fn drop_token(
    session: &Session,
    name: &str,
    user: Option<&str>,
    if_exists: bool,
) -> Result<Output> {
    let catalog = session.catalog();
    let user = owner(session, &catalog, user)?;
    if user.token(name).is_some() {
        let change = UserChange::DropToken(name.to_owned());
        return submit(session, Command::AlterUser { user: user.id, change }, DROP_TAG).await;
    }
    if if_exists {
        let because = format!("does not exist for user \"{}\"", user.name);
        return Ok(skip(session, "token", name, &because, DROP_TAG));
    }
    let message = format!("user \"{}\" has no token \"{name}\"", user.name);
    Err(Error::new(sqlstate::UNDEFINED_OBJECT, message).hint("FOR names the token's user"))
}

/// Lists the tokens of a user. Without a name, an administrator sees those of all users.
pub(crate) fn token_lines(session: &Session, user: Option<&str>) -> Result<Vec<Vec<String>>> {
    let (catalog, now_ns) = (session.catalog(), session.now_ns());
    let own = owner(session, &catalog, user)?;
    let shows_all = user.is_none() && session.check(Need::Administer).is_ok();
    let mut lines = Vec::new();
    for user in catalog.users().filter(|user| shows_all || user.id == own.id) {
        lines.extend(user.tokens.iter().map(|token| {
            vec![
                token.name.clone(),
                user.name.clone(),
                time_text(token.created_ns),
                token.valid_until_ns.map_or_else(|| "infinity".to_owned(), time_text),
                if token.is_expired(now_ns) { "expired" } else { "valid" }.to_owned(),
            ]
        }));
    }
    Ok(lines)
}

/// Returns the statements that create the tokens of a user again.
pub(crate) fn dump_lines(user: &User) -> impl Iterator<Item = String> {
    user.tokens.iter().map(|token| {
        let (name, user) = (quoting::name(&token.name), quoting::name(&user.name));
        let end = token.valid_until_ns.map(|ns| format!(" VALID UNTIL '{}+00'", time_text(ns)));
        let (end, hash) = (end.unwrap_or_default(), quoting::text(&token.hash));
        format!("CREATE TOKEN IF NOT EXISTS {name} FOR {user}{end} HASH {hash}")
    })
}

/// Returns the named user, or the session's. Only administrators may name another one.
fn owner<'a>(session: &Session, catalog: &'a Catalog, name: Option<&str>) -> Result<&'a User> {
    if session.system.loan().definer.is_some() {
        return Err(runtime::access::postgres::denied("for tokens in a SECURITY DEFINER function"));
    }
    let own = session.system.identity.user;
    let user = name.map_or_else(|| catalog.user_by_id(own), |name| catalog.user(name));
    if user.is_none_or(|user| user.id != own) {
        session.check(Need::Administer)?;
    }
    user.map(AsRef::as_ref).ok_or_else(|| missing("user", name.unwrap_or_default()))
}

fn valid_until_ns(session: &Session, new: &NewToken) -> Result<Option<i64>> {
    let given = new.valid_until.as_deref().filter(|text| !text.eq_ignore_ascii_case("infinity"));
    let Some(text) = given else { return Ok(None) };
    let now_ns = session.now_ns();
    let Some(end_ns) = parse_zoned_timestamp(text, &session.zone(), now_ns) else {
        let message = format!("VALID UNTIL {} is not a timestamp", quoting::text(text));
        let hint = "write a time before the year 2262, such as '2030-01-31 12:00', or 'infinity'";
        return Err(Error::new(sqlstate::INVALID_DATETIME_FORMAT, message).hint(hint));
    };
    // A dump may hold tokens that have expired.
    if end_ns <= now_ns && new.hash.is_none() {
        let message = format!("VALID UNTIL {} is in the past", quoting::text(text));
        return Err(Error::new(sqlstate::INVALID_PARAMETER_VALUE, message));
    }
    Ok(Some(end_ns))
}

fn warn_of_login_method(session: &Session, user: &User) {
    let caveat = match user.login {
        LoginMethod::Certificate => "has login = 'certificate', so its tokens are refused",
        LoginMethod::Password if user.verifier.is_none() && user.rsa_public_key.is_none() => {
            "has no password, so programs on the server's machine need no token"
        }
        LoginMethod::Password | LoginMethod::Token => return,
    };
    session.notice(Notice::warning(sqlstate::WARNING, format!("user \"{}\" {caveat}", user.name)));
}
