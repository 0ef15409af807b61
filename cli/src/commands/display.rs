//! The commands that change how answers are shown.

use clap::ValueEnum;

use super::Shell;
use crate::render::Format;
use crate::variables::boolean;

impl Shell {
    pub(super) fn switch(&mut self, name: &str, value: &str) -> Result<(), String> {
        let (subject, switch) = match name {
            "x" => ("Expanded display", &mut self.style.is_expanded),
            "timing" => ("Timing", &mut self.timing),
            "pager" => ("Pager", &mut self.output.has_pager),
            _ => {
                let found = Format::from_str(value, true);
                self.style.format =
                    found.map_err(|_| "usage: \\format table|csv|tsv|json|nd-json")?;
                return Ok(());
            }
        };
        let state = turn(switch, name, Some(value).filter(|value| !value.is_empty()))?;
        self.inform(format_args!("{subject} is {state}."));
        Ok(())
    }

    pub(super) fn toggle_alignment(&mut self) -> Result<(), String> {
        self.pset(
            "format",
            Some(if self.style.format == Format::Table { "unaligned" } else { "aligned" }),
        )
    }

    pub(super) fn pset(&mut self, option: &str, value: Option<&str>) -> Result<(), String> {
        if let Some(message) = self.set_style(option, value)? {
            self.inform(message);
        }
        Ok(())
    }

    /// Sets one of psql's options of printing, and returns what psql says to that.
    pub(crate) fn set_style(
        &mut self,
        option: &str,
        value: Option<&str>,
    ) -> Result<Option<String>, String> {
        let style = &mut self.style;
        let turn = |switch| turn(switch, option, value);
        let message = match (option, value) {
            ("format", Some(name)) => {
                style.format = match name {
                    "aligned" | "wrapped" => Format::Table,
                    "unaligned" => Format::Unaligned,
                    "csv" => Format::PsqlCsv,
                    _ => return Err("\\pset format takes aligned, unaligned or csv".to_owned()),
                };
                format!("Output format is {name}.")
            }
            ("null", Some(text)) => {
                format!("Null display is \"{}\".", style.null.insert(text.to_owned()))
            }
            ("fieldsep", Some(text)) => {
                text.clone_into(&mut style.separator);
                format!("Field separator is \"{text}\".")
            }
            ("expanded" | "x", _) => {
                format!("Expanded display is {}.", turn(&mut style.is_expanded)?)
            }
            ("pager", _) => format!("Pager usage is {}.", turn(&mut self.output.has_pager)?),
            ("tuples_only" | "t", _) => format!("Tuples only is {}.", turn(&mut style.is_bare)?),
            ("footer", _) => format!("Default footer is {}.", turn(&mut style.has_footer)?),
            _ => {
                let usage = "format, null or fieldsep with a value, or expanded, footer, pager or tuples_only";
                return Err(format!("\\pset takes {usage}"));
            }
        };
        let is_silent = value.is_some() && matches!(option, "tuples_only" | "t" | "footer");
        Ok((!is_silent).then_some(message))
    }
}

/// Sets a switch, or toggles it without a value. Returns its state as a word.
fn turn(switch: &mut bool, name: &str, value: Option<&str>) -> Result<&'static str, String> {
    *switch = match value {
        None => !*switch,
        // Wide tables are wrapped instead.
        Some("auto") => false,
        Some(value) => boolean(name, value)?,
    };
    Ok(if *switch { "on" } else { "off" })
}
