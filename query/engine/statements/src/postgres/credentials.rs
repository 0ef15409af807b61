//! The options of a role that hold in all its tenants, such as its password.

use meta::{User, UserChange};
use runtime::access::public_key::PublicKey;
use runtime::access::scram::{Verifier, make_verifier};
use sql::statement::UserOptions;
use values::error::{Error, Result};

/// Returns the changes that some options make to a user.
pub(super) fn changes(user: &User, options: &UserOptions) -> Result<Vec<UserChange>> {
    let verifier = verifier_of(options)?;
    let has_changed_password = verifier.is_some() && user.must_change_password;
    let all = [
        verifier.map(|verifier| UserChange::Verifier(Some(verifier))),
        public_key_of(options)?.map(UserChange::RsaPublicKey),
        has_changed_password.then_some(UserChange::MustChangePassword(false)),
        options.comment.clone().map(UserChange::Comment),
        options.admin.map(UserChange::Admin),
        options.must_change_password.map(UserChange::MustChangePassword),
        options.replication.map(UserChange::Replication),
        options.login.map(UserChange::Login),
    ];
    Ok(all.into_iter().flatten().collect())
}

/// Returns the verifier of a new password, or the one that is given.
fn verifier_of(options: &UserOptions) -> Result<Option<String>> {
    match (&options.password, &options.verifier) {
        (Some(_), Some(_)) => Err(Error::syntax("password and hash_password exclude each other")),
        (Some(password), None) if is_md5(password) => {
            Err(Error::unsupported("a password as an MD5 hash")
                .hint("give the password, or a SCRAM-SHA-256 verifier"))
        }
        (Some(password), None) => make_verifier(password).map(Some),
        (None, Some(verifier)) => match Verifier::parse(verifier) {
            Some(_) => Ok(Some(verifier.clone())),
            None => Err(Error::new("22023", "hash_password is no SCRAM-SHA-256 verifier")),
        },
        (None, None) => Ok(None),
    }
}

/// Returns the public key that is set, `Some(None)` where it is taken away.
fn public_key_of(options: &UserOptions) -> Result<Option<Option<String>>> {
    let Some(key) = &options.rsa_public_key else { return Ok(None) };
    if key.is_empty() {
        return Ok(Some(None));
    }
    PublicKey::parse(key)?;
    Ok(Some(Some(key.clone())))
}

fn is_md5(password: &str) -> bool {
    let hash = password.strip_prefix("md5").unwrap_or_default();
    hash.len() == 32 && hash.bytes().all(|byte| byte.is_ascii_hexdigit())
}
