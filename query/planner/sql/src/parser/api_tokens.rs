//! Reads CREATE TOKEN, DROP TOKEN, and a user's option `login`.

use datafusion::sql::sqlparser::parser::Parser;
use meta::LoginMethod;
use model::sqlstate::INVALID_PARAMETER_VALUE;
use values::error::Error;

use crate::parser::definition::{definition, if_exists, if_not_exists};
use crate::parser::{Parsed, literal_string, name, take, take_all};
use crate::statement::definition::NewToken;
use crate::statement::{Definition, Statement};

pub(super) fn statement(p: &mut Parser<'_>) -> Parsed<Statement> {
    if take_all(p, &["DROP", "TOKEN"]) {
        let (if_exists, name, user) = (if_exists(p), name(p)?, user(p)?);
        return definition(Definition::DropToken { name, user, if_exists });
    }
    take_all(p, &["CREATE", "TOKEN"]);
    let (if_not_exists, name, user) = (if_not_exists(p), name(p)?, user(p)?);
    let (valid_until, hash) = (clause(p, &["VALID", "UNTIL"])?, clause(p, &["HASH"])?);
    definition(Definition::CreateToken(NewToken { name, user, if_not_exists, valid_until, hash }))
}

pub(super) fn login_method(p: &mut Parser<'_>) -> Parsed<LoginMethod> {
    let given = literal_string(p)?;
    let known = LoginMethod::ALL.into_iter().find(|one| one.name().eq_ignore_ascii_case(&given));
    let message = "login must be 'password', 'token' or 'certificate'";
    known.ok_or_else(|| Error::new(INVALID_PARAMETER_VALUE, message).into())
}

/// Reads `[FOR user]`.
pub(super) fn user(p: &mut Parser<'_>) -> Parsed<Option<String>> {
    (take(p, "FOR") && !take(p, "CURRENT_USER")).then(|| name(p)).transpose()
}

fn clause(p: &mut Parser<'_>, words: &[&str]) -> Parsed<Option<String>> {
    Ok(take_all(p, words).then(|| literal_string(p)).transpose()?)
}
