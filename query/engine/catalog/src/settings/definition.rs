//! One setting: what it may be, and what it is by default.

use values::error::{Error, Result, nearest};
use values::zone_rules;

use super::SERVER_VERSION;
use super::rows::ROWS;

/// The settings whose changes clients are told of, as PostgreSQL 15 does.
const REPORTED: [&str; 13] = [
    "application_name",
    "client_encoding",
    "DateStyle",
    "default_transaction_read_only",
    "in_hot_standby",
    "integer_datetimes",
    "IntervalStyle",
    "is_superuser",
    "server_encoding",
    "server_version",
    "session_authorization",
    "standard_conforming_strings",
    "TimeZone",
];

/// Settings that only dumps and their restores set. `pg_settings` does not list them.
const UNLISTED: [&str; 2] =
    ["cnosdb.old_dump|enum||user|||always,on,off|off|", "default_with_oids|bool||user||||off|"];

/// Settings that do nothing and accept only their default, each with the upgrade step for programs
/// that send another value.
const RETIRED: [(&str, &str); 2] = [
    (
        "cnosdb.dialect",
        "remove the setting, and see CHANGELOG.md for the casts that keep the old results",
    ),
    (
        "cnosdb.strict_transactions",
        "all sessions wait for locks: remove this setting, and set lock_timeout to limit waits",
    ),
];

/// A setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Definition {
    /// Its name, as `SHOW ALL` writes it.
    pub name: &'static str,
    /// `bool`, `integer`, `real`, `string` or `enum`.
    pub kind: &'static str,
    /// What its number counts.
    pub unit: &'static str,
    /// When it may be changed, in PostgreSQL's words: `user` is at any time.
    pub context: &'static str,
    /// The least value of a number.
    pub min: &'static str,
    /// The greatest value of a number.
    pub max: &'static str,
    /// What a value of an `enum` may be, with commas between.
    pub(crate) choices: &'static str,
    /// Its value where nothing else is set.
    pub default: &'static str,
    /// What it is about.
    pub category: &'static str,
}

fn lower(name: &str) -> impl Iterator<Item = u8> {
    name.bytes().map(|byte| byte.to_ascii_lowercase())
}

impl Definition {
    fn of(row: &'static str) -> Self {
        let mut parts = row.split('|');
        let mut part = || parts.next().unwrap_or_default();
        let (name, kind, unit) = (part(), part(), part());
        let (context, min, max) = (part(), part(), part());
        let (choices, default, category) = (part(), part(), part());
        let default = match default {
            "@version" => SERVER_VERSION,
            "@zones" => zone_rules::release(),
            other => other,
        };
        Self { name, kind, unit, context, min, max, choices, default, category }
    }

    /// Finds a setting by its name in any case.
    pub fn find(name: &str) -> Option<Self> {
        let of_row = |row: &str| lower(row).take_while(|byte| *byte != b'|').cmp(lower(name));
        let listed = ROWS.binary_search_by(|row| of_row(row)).ok().map(|at| ROWS[at]);
        listed.or_else(|| UNLISTED.into_iter().find(|row| of_row(row).is_eq())).map(Self::of)
    }

    /// Returns all settings in the order of their names.
    pub fn all() -> impl Iterator<Item = Self> {
        ROWS.into_iter().map(Self::of)
    }

    /// Returns the settings whose changes clients are told of.
    pub fn reported() -> impl Iterator<Item = Self> {
        REPORTED.into_iter().filter_map(Self::find)
    }

    /// Refuses to change what is a fact, or what only a start of the server could change.
    pub(crate) fn check_changes(&self) -> Result<()> {
        let when = match self.context {
            "internal" => "",
            "postmaster" => " without restarting the server",
            "sighup" => " now",
            _ => return Ok(()),
        };
        let message = format!("parameter \"{}\" cannot be changed{when}", self.name);
        Err(Error::new("55P02", message))
    }
}

/// Returns the upgrade step of a setting that does nothing any more.
pub(super) fn upgrade_step(name: &str) -> Option<&'static str> {
    RETIRED.iter().find(|(retired, _)| retired.eq_ignore_ascii_case(name)).map(|(_, step)| *step)
}

/// Returns whether a setting does nothing any more. Its stored values are ignored.
pub fn is_retired(name: &str) -> bool {
    upgrade_step(name).is_some()
}

/// Makes the error of a name that no setting has.
pub(crate) fn unrecognized(name: &str) -> Error {
    // Tools such as pg_activity go on after this refusal, which PostgreSQL gives most users.
    if name.eq_ignore_ascii_case("data_directory") {
        let message = "permission denied to examine \"data_directory\"";
        return Error::new(model::sqlstate::INSUFFICIENT_PRIVILEGE, message)
            .hint("each node has its own, which clients are not told");
    }
    let error = Error::new("42704", format!("unrecognized configuration parameter \"{name}\""));
    match nearest(&name.to_ascii_lowercase(), Definition::all().map(|known| known.name)) {
        Some(near) => error.hint(format!("perhaps you meant \"{near}\"")),
        None => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_is_found_by_its_name_in_any_case() {
        for known in Definition::all() {
            assert_eq!(Definition::find(&known.name.to_ascii_uppercase()), Some(known));
        }
        assert_eq!(Definition::find("work_me"), None);
        assert_eq!(Definition::reported().count(), REPORTED.len());
    }
}
