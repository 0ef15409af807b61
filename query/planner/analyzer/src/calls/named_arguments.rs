//! Arguments that are written with their names: `make_interval(days => 2)`.

use expressions::gap_fill::{INTERPOLATE, LOCF, TIME_BUCKET_GAPFILL};
use model::sqlstate::UNDEFINED_FUNCTION;
use values::error::{Error, Result};

use super::Arguments;
use crate::analyzer::Analyzer;
use crate::typed::Typed;

const OF_PATHS: &str = "target, path, vars = '{}', silent = false";

/// Functions whose implementations do not name their arguments: the names, and what stands for one that is left out.
const DECLARED: [(&str, &str); 13] = [
    (INTERPOLATE, "value, prev = NULL, next = NULL, lookback = NULL, max_gap = NULL"),
    (
        LOCF,
        "value, prev = NULL, treat_null_as_missing = NULL, lookback = NULL, max_gap = NULL, backward = NULL",
    ),
    ("jsonb_insert", "jsonb_in, path, replacement, insert_after = false"),
    ("jsonb_path_exists", OF_PATHS),
    ("jsonb_path_match", OF_PATHS),
    ("jsonb_path_query", OF_PATHS),
    ("jsonb_path_query_array", OF_PATHS),
    ("jsonb_path_query_first", OF_PATHS),
    ("jsonb_set", "jsonb_in, path, replacement, create_if_missing = true"),
    (
        "jsonb_set_lax",
        "jsonb_in, path, replacement, create_if_missing = true, null_value_treatment = 'use_json_null'",
    ),
    ("make_interval", "years = 0, months = 0, weeks = 0, days = 0, hours = 0, mins = 0, secs = 0"),
    (
        "time_bucket",
        "bucket_width = NULL, ts = NULL, timezone = NULL, origin = NULL, offset = NULL",
    ),
    (
        TIME_BUCKET_GAPFILL,
        "bucket_width = NULL, ts = NULL, timezone = NULL, start = NULL, finish = NULL",
    ),
];

/// Returns the name of each argument of a function of [`DECLARED`], and its default.
fn declared(called: &str) -> Option<Vec<(String, Option<&'static str>)>> {
    let (_, list) = DECLARED.iter().find(|(name, _)| *name == called.trim_end_matches("_tz"))?;
    Some(parameters(list))
}

/// Reads a list such as `value, prev = NULL`.
fn parameters(list: &'static str) -> Vec<(String, Option<&'static str>)> {
    let argument = |text: &'static str| match text.split_once(" = ") {
        Some((name, default)) => (name.to_owned(), Some(default)),
        None => (text.to_owned(), None),
    };
    list.split(", ").map(argument).collect()
}

impl Analyzer<'_> {
    /// Puts the arguments with names behind the others, into their places.
    pub(super) fn in_their_places(
        &mut self,
        called: &str,
        values: Vec<Typed>,
        named: Vec<(String, Typed)>,
    ) -> Result<Vec<Typed>> {
        let mut known = declared(called).unwrap_or_else(|| {
            self.argument_names(called).into_iter().map(|name| (name, None)).collect()
        });
        let lacks_zone = called == TIME_BUCKET_GAPFILL
            && values.len() <= 2
            && named.iter().all(|(name, _)| name != "timezone");
        // Its default would be taken for a zone that is given as NULL.
        known.retain(|(name, _)| !(lacks_zone && name == "timezone"));
        self.placed(called, &known, Arguments { values, named })
    }

    /// Returns the arguments in the order of a list such as `value, prev = NULL`, with its defaults.
    pub(super) fn by_parameters(
        &mut self,
        called: &str,
        list: &'static str,
        given: &Arguments,
    ) -> Result<Vec<Typed>> {
        self.placed(called, &parameters(list), given.clone())
    }

    fn placed(
        &mut self,
        called: &str,
        known: &[(String, Option<&'static str>)],
        given: Arguments,
    ) -> Result<Vec<Typed>> {
        let Arguments { values, named } = given;
        let undefined = |what: &str, name: &str| {
            Error::new(UNDEFINED_FUNCTION, format!("function {called} {what} argument \"{name}\""))
        };
        let mut places: Vec<Option<Typed>> = values.into_iter().map(Some).collect();
        for (name, value) in named {
            let at = known.iter().position(|(known, _)| *known == name);
            let at = at.ok_or_else(|| undefined("has no", &name))?;
            places.resize(places.len().max(at + 1), None);
            if places[at].replace(value).is_some() {
                return Err(Error::syntax(format!("argument \"{name}\" is given more than once")));
            }
        }
        if known.last().is_some_and(|(_, default)| default.is_some()) {
            places.resize(places.len().max(known.len()), None);
        }
        let or_default = |(at, place): (usize, Option<Typed>)| match place {
            Some(value) => Ok(value),
            None => match &known[at] {
                (_, Some(default)) => self.expand(default, Vec::new()),
                (name, None) => Err(undefined("needs its", name)),
            },
        };
        places.into_iter().enumerate().map(or_default).collect()
    }
}
