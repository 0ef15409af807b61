//! Tells whether a session restores a dump of 0.5.0 or earlier, whose unmarked definitions have the
//! old rules.
//!
//! `cnosdb-cli` reads the dump's header and sets `cnosdb.old_dump`. psql sends no header, so the
//! server goes by the settings with which the dump begins: an old one sets the search path to
//! `public`, where PostgreSQL's dumps and our newer ones make it empty.
// FORMAT: docs/formats/stored_sql.md

use values::error::Result;

use super::{SEARCH_PATH, Settings};
use crate::search_path;

/// `on` does not hold in a tenant with separate databases, but `always` does. `off` overrules the sign.
const OLD_DUMP: &str = "cnosdb.old_dump";
/// `pg_dump` turns it off, right after it has set the search path.
const CHECK_BODIES: &str = "check_function_bodies";

/// How much of the beginning of an old `pg_dump` a session has sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum OldDumpSign {
    #[default]
    Absent,
    /// `set_config` has made the search path `public`.
    PathSet,
    /// `check_function_bodies` was set after that.
    Complete,
}

impl OldDumpSign {
    /// Notes that a client has changed a setting.
    pub(super) fn note_setting(&mut self, name: &str) {
        if name.eq_ignore_ascii_case(CHECK_BODIES) {
            *self = if *self == Self::PathSet { Self::Complete } else { Self::Absent };
        }
    }
}

impl Settings {
    /// Changes a setting for the session, as the function `set_config` does.
    pub(crate) fn set_config(&mut self, name: &str, value: Option<&str>) -> Result<()> {
        self.set(name, value)?;
        if name.eq_ignore_ascii_case(SEARCH_PATH) {
            self.old_dump_sign = match value {
                Some(search_path::DEFAULT) => OldDumpSign::PathSet,
                _ => OldDumpSign::Absent,
            };
        }
        Ok(())
    }

    /// Returns whether the session restores a dump whose unmarked definitions have the old rules.
    pub fn restores_old_dump(&self) -> bool {
        let value = |name: &str| self.changed.get(name).map(String::as_str);
        if value(CHECK_BODIES) != Some("off") && value("cnosdb.restoring") != Some("on") {
            return false;
        }
        let is_old = match value(OLD_DUMP) {
            Some("always") => return true,
            Some(set) => set == "on",
            // Scripts that people write set the first two as well, but hardly these.
            None => {
                self.old_dump_sign == OldDumpSign::Complete
                    && value("xmloption").is_some()
                    && value("row_security") == Some("off")
            }
        };
        // Old releases had PostgreSQL's rules in a tenant with separate databases.
        is_old && !self.system.upgrade().is_some_and(|system| system.has_separate_databases)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin_dump(settings: &mut Settings, path: &str) {
        settings.set_config(SEARCH_PATH, Some(path)).unwrap();
        let others = [(CHECK_BODIES, "false"), ("xmloption", "content"), ("row_security", "off")];
        for (name, value) in others {
            settings.set(name, Some(value)).unwrap();
        }
    }

    #[test]
    fn only_a_dump_that_begins_with_the_path_public_is_old() {
        let mut settings = Settings::default();
        begin_dump(&mut settings, "public");
        assert!(settings.restores_old_dump());
        begin_dump(&mut settings, "");
        assert!(!settings.restores_old_dump());
        // Migrations set the path again after the dump that they begin with.
        settings.set_config(SEARCH_PATH, Some("public")).unwrap();
        assert!(!settings.restores_old_dump());
        settings.set(CHECK_BODIES, Some("false")).unwrap();
        settings.reset();
        settings.set(CHECK_BODIES, Some("false")).unwrap();
        assert!(!settings.restores_old_dump());
    }

    #[test]
    fn the_setting_overrules_the_sign_and_holds_only_in_a_restore() {
        let mut settings = Settings::default();
        settings.set(OLD_DUMP, Some("on")).unwrap();
        assert!(!settings.restores_old_dump());
        begin_dump(&mut settings, "");
        assert!(settings.restores_old_dump());
        settings.set(OLD_DUMP, Some("off")).unwrap();
        begin_dump(&mut settings, "public");
        assert!(!settings.restores_old_dump());
    }
}
