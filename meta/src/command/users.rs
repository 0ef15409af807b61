//! The arguments of the commands about users.

use serde::{Deserialize, Serialize};

use crate::catalog::{ApiToken, LoginMethod, StoredDialect};

/// A user to be made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewUser {
    /// Its name.
    pub name: String,
    /// Its SCRAM verifier.
    pub verifier: Option<String>,
    /// Whether it may do everything.
    pub admin: bool,
    /// What people say of it.
    pub comment: String,
    /// Whether it may do nothing before it has another password.
    #[serde(default)]
    pub must_change_password: bool,
    /// Its public key, in PEM.
    #[serde(default)]
    pub rsa_public_key: Option<String>,
    /// How it logs in.
    #[serde(default, skip_serializing_if = "LoginMethod::is_password")]
    pub login: LoginMethod,
    /// Whether it may use replication slots.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replication: bool,
    /// `NOLOGIN`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_login: bool,
}

/// A change of a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UserChange {
    /// Another name.
    Rename(String),
    /// Another verifier.
    Verifier(Option<String>),
    /// Admin or not.
    Admin(bool),
    /// Another comment.
    Comment(String),
    /// Whether it may do nothing before it has another password.
    MustChangePassword(bool),
    /// Another public key, in PEM, or none.
    RsaPublicKey(Option<String>),
    /// Only older releases propose it.
    Dialect(Option<StoredDialect>),
    /// Another login method.
    Login(LoginMethod),
    /// One API token more.
    AddToken(ApiToken),
    /// One API token less, by its name.
    DropToken(String),
    /// Whether it may use replication slots.
    Replication(bool),
    /// `NOLOGIN`.
    NoLogin(bool),
    /// When its password expires, in microseconds since the epoch.
    ValidUntil(Option<i64>),
}
