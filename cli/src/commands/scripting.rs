//! psql's commands for scripts: variables, conditions, and statements that a query writes.

use std::io::Write;

use super::Shell;
use crate::input::Piece;
use crate::output::{Output, print_error};
use crate::script::{Branch, Script};
use crate::variables::boolean;

impl Shell {
    pub(super) async fn scripting(
        &mut self,
        name: &str,
        rest: &str,
        script: &mut Script,
    ) -> Result<(), String> {
        if matches!(name, "if" | "elif" | "else" | "endif") {
            return self.branch(name, rest, script);
        }
        // The key is not expanded, because that could run a command.
        if name == "unrestrict" {
            let lifted = self.restriction.take_if(|key| key == rest.trim());
            return lifted.map(drop).ok_or_else(|| "\\unrestrict: wrong key".to_owned());
        }
        let arguments = self.variables.arguments(rest)?;
        match (name, Vec::from_iter(arguments.iter().map(String::as_str)).as_slice()) {
            ("set", []) => Output::default().write(&self.variables.listing())?,
            ("set", [name, parts @ ..]) => self.variables.set(name, Some(&parts.concat()))?,
            ("unset", [name]) => self.variables.set(name, None)?,
            ("getenv", [name, variable]) => {
                if let Ok(value) = std::env::var(variable) {
                    self.variables.set(name, Some(&value))?;
                }
            }
            ("gset", prefix @ ([] | [_])) => self.store_row(&prefix.concat()).await?,
            ("gexec", []) => self.run_values(script).await?,
            ("qecho", ["-n", words @ ..]) => self.output.write(&words.join(" "))?,
            ("qecho", words) => self.output.write(&format!("{}\n", words.join(" ")))?,
            ("warn", ["-n", words @ ..]) => {
                write!(std::io::stderr(), "{}", words.join(" "))
                    .map_err(|error| error.to_string())?;
            }
            ("warn", words) => print_error(words.join(" ")),
            ("restrict", [key]) => self.restriction = Some((*key).to_owned()),
            ("pset", [option, value @ ..]) => self.pset(option, value.first().copied())?,
            ("t", value) => self.pset("tuples_only", value.first().copied())?,
            ("f", value) => self.pset("fieldsep", value.first().copied())?,
            ("a", []) => self.toggle_alignment()?,
            _ => return Err(format!("\\{name}: wrong number of arguments; try \\?")),
        }
        Ok(())
    }

    /// Opens, continues or closes a block. A condition that does not matter is not evaluated.
    fn branch(&self, name: &str, condition: &str, script: &mut Script) -> Result<(), String> {
        let before = match (name, script.blocks.last().copied()) {
            ("if", _) if script.is_skipping() => Branch::Done,
            ("if", _) => Branch::Waiting,
            (_, None) => return Err(format!("\\{name}: no matching \\if")),
            ("elif" | "else", Some((_, true))) => {
                return Err(format!("\\{name}: cannot occur after \\else"));
            }
            (_, Some((branch, _))) => {
                script.blocks.pop();
                branch
            }
        };
        // As in psql, a bad condition is reported and counts as false.
        let holds = || {
            let words = self.variables.arguments(condition);
            words
                .and_then(|words| boolean("\\if expression", &words.join(" ")))
                .map_err(print_error)
                == Ok(true)
        };
        let next = match before {
            _ if name == "endif" => return Ok(()),
            Branch::Waiting if name == "else" || holds() => Branch::Running,
            Branch::Waiting => Branch::Waiting,
            Branch::Running | Branch::Done => Branch::Done,
        };
        script.blocks.push((next, name == "else"));
        Ok(())
    }

    /// `\gset`: a NULL unsets its variable.
    async fn store_row(&mut self, prefix: &str) -> Result<(), String> {
        let Some((columns, rows)) = self.fetch(&self.last()?).await? else { return Ok(()) };
        let [row] = rows.as_slice() else {
            return Err(format!("\\gset needs one row, but the query returned {}", rows.len()));
        };
        let mut cells = columns.iter().zip(row);
        cells.try_for_each(|(name, value)| {
            self.variables.set(&format!("{prefix}{name}"), value.as_deref())
        })
    }

    /// `\gexec`: the values are SQL alone, without commands or variables.
    async fn run_values(&mut self, script: &mut Script) -> Result<(), String> {
        let (query, losses) = (self.last()?, self.recovery.losses);
        let (_, rows) = self.fetch(&query).await?.unwrap_or_default();
        for statement in rows.into_iter().flatten().flatten() {
            if !self.run(Piece::Statement(statement), script).await && self.stops_at_failure(losses)
            {
                return Err("\\gexec: stopped".to_owned());
            }
        }
        self.last = query;
        Ok(())
    }
}
