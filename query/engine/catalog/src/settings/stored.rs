//! The settings that are stored with a role, a database or a function.

use model::sqlstate::INVALID_PARAMETER_VALUE;
use sql::statement::Modes;
use values::error::{Error, Result};

use super::definition::is_retired;
use super::role::ROLE;
use super::{Replaced, SESSION_USER, Settings, key};

/// The version of PostgreSQL that the sessions of a role or a database are told.
const REPORTED_VERSION: &str = "cnosdb.server_version";

/// The values that a function's own settings have replaced.
#[derive(Debug)]
pub struct OuterSettings(Replaced);

impl Settings {
    /// Checks a setting that is to be stored, and returns it as it is spelled then.
    pub fn storable(&self, name: &str, value: Option<&str>) -> Result<(String, Option<String>)> {
        let (key, known) = key(name)?;
        if key == SESSION_USER || Modes::SETTINGS.iter().any(|mode| mode.0 == key) {
            return Err(Error::unsupported(format!("a stored value of \"{key}\"")));
        }
        let mut value = value.map(str::to_owned);
        match (known, &mut value) {
            (None, Some(value)) if key == REPORTED_VERSION => drop(version_number(value)?),
            (Some(known), Some(value)) if key != ROLE => {
                known.check_changes()?;
                self.checked(&known, value)?;
                if key == super::SEARCH_PATH {
                    *value = crate::search_path::shown(value);
                }
            }
            _ => {}
        }
        Ok((key.into_owned(), value))
    }

    /// Gives a new session a stored setting of its role or its database.
    pub fn set_stored(&mut self, name: &str, value: &str) -> Result<()> {
        if is_retired(name) {
            return Ok(());
        }
        if name == REPORTED_VERSION {
            self.facts.insert("server_version_num".into(), version_number(value)?.to_string());
            let version = format!("{value} (CnosDB {})", env!("CARGO_PKG_VERSION"));
            self.facts.insert("server_version".into(), version);
        }
        self.set_initial(name, value)
    }

    /// Changes the settings of a function, until [`Self::leave_function`].
    pub fn enter_function(&mut self, settings: &[(String, String)]) -> Result<OuterSettings> {
        let mut outer = Replaced::new();
        for (name, value) in settings.iter().filter(|(name, _)| !is_retired(name)) {
            outer
                .entry(name.clone().into())
                .or_insert_with(|| self.changed.get(name.as_str()).cloned());
            if let Err(error) = self.change(name, Some(value)) {
                self.put_back(outer);
                return Err(error);
            }
        }
        Ok(OuterSettings(outer))
    }

    pub fn leave_function(&mut self, outer: OuterSettings) {
        self.put_back(outer.0);
    }
}

fn version_number(text: &str) -> Result<u32> {
    let number = text.split_once('.').and_then(|(major, minor)| {
        let major = major.parse::<u8>().ok().filter(|major| *major >= 10)?;
        Some(u32::from(major) * 10_000 + u32::from(minor.parse::<u8>().ok()?))
    });
    number.ok_or_else(|| {
        let message = format!("invalid value for parameter \"{REPORTED_VERSION}\": \"{text}\"");
        Error::new(INVALID_PARAMETER_VALUE, message).hint("give a version as in '16.7'")
    })
}
