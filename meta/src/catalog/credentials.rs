//! How users log in, and their API tokens. A token is part of its user's row, so it follows a
//! rename and ends with the user.

use serde::{Deserialize, Serialize};

use super::{Catalog, User};

/// What a user must show to log in.
// FORMAT: docs/formats/meta.md, v1
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LoginMethod {
    /// Its password; over HTTP also its key or an API token.
    #[default]
    Password,
    /// An API token, or a token of the OIDC issuer.
    Token,
    /// A client certificate with its name.
    Certificate,
}

impl LoginMethod {
    /// All methods.
    pub const ALL: [Self; 3] = [Self::Password, Self::Token, Self::Certificate];

    /// Returns its name in SQL.
    pub fn name(self) -> &'static str {
        match self {
            Self::Password => "password",
            Self::Token => "token",
            Self::Certificate => "certificate",
        }
    }

    /// Returns whether this is the default.
    pub fn is_password(&self) -> bool {
        *self == Self::Password
    }
}

/// An API token, without its secret.
// FORMAT: docs/formats/meta.md, v1
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiToken {
    /// Its name, unique among the tokens of its user.
    pub name: String,
    /// The SHA-256 of its secret in lower-case hexadecimal, unique in the cluster.
    pub hash: String,
    /// When it was created.
    pub created_ns: i64,
    /// When it expires, if ever.
    pub valid_until_ns: Option<i64>,
}

impl ApiToken {
    /// Returns whether it has expired.
    pub fn is_expired(&self, now_ns: i64) -> bool {
        self.valid_until_ns.is_some_and(|end_ns| end_ns <= now_ns)
    }
}

impl User {
    /// Returns one of its tokens by name.
    pub fn token(&self, name: &str) -> Option<&ApiToken> {
        self.tokens.iter().find(|token| token.name == name)
    }
}

impl Catalog {
    /// Returns the token with a hash, and its user.
    pub fn token_by_hash(&self, hash: &str) -> Option<(&User, &ApiToken)> {
        let user = self.users.get(self.token_users.get(hash)?)?;
        Some((user, user.tokens.iter().find(|token| token.hash == hash)?))
    }

    pub(super) fn unindex_tokens(&mut self, old: &User) {
        for token in &old.tokens {
            // Changes made together come in order of id: another user may have the hash already.
            if self.token_users.get(&token.hash) == Some(&old.id) {
                self.token_users.remove(&token.hash);
            }
        }
    }
}
