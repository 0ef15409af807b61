//! Chooses tests by the command line.
//!
//! Each test belongs to exactly one of three parts, so `core`, `extended` and `slow` run all tests once.

use std::io::{Error, Result};

/// The beginnings of the names of the core tests. They need no program that the build does not.
const CORE: [&str; 7] = [
    "tskv",
    "meta",
    "replication",
    "cluster",
    "sqllogictest simple",
    "sqllogictest extended",
    "tests weather::",
];

/// The file with the names of the slow tests. It is read at run time, so that a change compiles nothing.
pub(super) const SLOW_LIST: &str = "tests/slow.txt";

/// The part of the suite that runs.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Part {
    #[default]
    All,
    /// The tests of `make test`.
    Core,
    /// The tests that [`SLOW_LIST`] names.
    Slow,
    /// All other tests.
    Extended,
    /// The SQL cases, for which no other test program is built.
    Sql,
}

/// The tests that the command line asks for.
#[derive(Default)]
pub(super) struct Selection {
    pub(super) part: Part,
    /// A test runs if its name contains one of these, or if there are none.
    pub(super) filters: Vec<String>,
    /// An ignored test runs only if its name begins with one of these.
    pub(super) ignored_prefixes: Vec<String>,
    /// The names of the slow tests.
    slow: Vec<String>,
}

impl Selection {
    pub(super) fn parse(arguments: &[String], slow_list: &str) -> Result<Self> {
        let part = match arguments.first().map(String::as_str) {
            Some("core") => Part::Core,
            Some("extended") => Part::Extended,
            Some("slow") => Part::Slow,
            Some("sql") => Part::Sql,
            _ => Part::All,
        };
        let slow = slow_list.lines().filter(|line| !(line.is_empty() || line.starts_with('#')));
        let mut selection =
            Self { part, slow: slow.map(str::to_owned).collect(), ..Self::default() };
        for argument in &arguments[usize::from(part != Part::All)..] {
            if let Some(prefix) = argument.strip_prefix("--with-ignored=") {
                selection.ignored_prefixes.push(prefix.to_owned());
            } else if argument.starts_with('-') {
                return Err(Error::other(format!(
                    "{argument} is no option: see docs/contribute/testing.md"
                )));
            } else {
                // The path of a case file is given from the root, and its name begins at `cases`.
                let name = argument.rsplit("sqllogictest/").next().unwrap_or(argument);
                selection.filters.push(name.to_owned());
            }
        }
        Ok(selection)
    }

    /// Returns whether the job runs. Its name begins with the directory of its crate.
    pub(super) fn matches(&self, name: &str) -> bool {
        let is_core = CORE.iter().any(|prefix| name.starts_with(prefix));
        let is_slow = !is_core && self.slow.iter().any(|slow| name.starts_with(slow));
        let is_in_part = match self.part {
            Part::All => true,
            Part::Core => is_core,
            Part::Slow => is_slow,
            Part::Extended => !is_core && !is_slow,
            Part::Sql => name.starts_with("sqllogictest"),
        };
        is_in_part
            && (self.filters.is_empty() || self.filters.iter().any(|filter| name.contains(filter)))
    }

    /// Returns the strings that must each occur in the name of a selected job, so that a renamed
    /// or misspelled test is not left out in silence.
    pub(super) fn required_names(&self) -> Vec<&str> {
        if !self.filters.is_empty() {
            self.filters.iter().map(String::as_str).collect()
        } else if self.part == Part::Core {
            CORE.to_vec()
        } else if self.part == Part::Slow {
            self.slow.iter().map(String::as_str).collect()
        } else {
            self.ignored_prefixes.iter().map(String::as_str).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(arguments: &str) -> Vec<&'static str> {
        let arguments: Vec<_> = arguments.split_whitespace().map(str::to_owned).collect();
        let selection = Selection::parse(&arguments, "# A comment\n\ntests cold::\n").unwrap();
        let names = [
            "tskv/wal torn",
            "tests weather::kill",
            "tests cluster::kill",
            "pg types",
            "tests cold::a",
        ];
        names.into_iter().filter(|name| selection.matches(name)).collect()
    }

    #[test]
    fn the_parts_together_have_each_test_once() {
        assert_eq!(selected("core"), ["tskv/wal torn", "tests weather::kill"]);
        assert_eq!(selected("slow"), ["tests cold::a"]);
        assert_eq!(["core", "extended", "slow"].map(selected).concat(), selected(""));
    }

    #[test]
    fn a_name_chooses_within_the_part() {
        assert_eq!(selected("kill"), ["tests weather::kill", "tests cluster::kill"]);
        assert_eq!(selected("core kill"), ["tests weather::kill"]);
    }
}
