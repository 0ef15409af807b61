//! Types and functions of PostgreSQL as it writes them, and types as people write them.

use std::borrow::Cow;

use typing::TypeModifier;
use values::error::{Error, Result};
use values::pg_type as pg;
use values::types::short_name;

use crate::pg_catalog::exported::{Exported, FunctionRow, PG_CATALOG_OID, TypeRow};

/// Writes a type of PostgreSQL's own with its modifier; `None` where it is none of them. Without a modifier there is a
/// difference between -1 and NULL, as `format_type` has it.
pub fn written(exported: &Exported, oid: i32, modifier: Option<i32>) -> Option<String> {
    let found = exported.type_by_oid(oid)?;
    if found.is_array {
        return Some(format!("{}[]", written(exported, found.element, modifier)?));
    }
    if modifier == Some(-1) && oid == pg::BPCHAR {
        return Some("bpchar".to_owned());
    }
    let name = pg::standard_name(oid).map_or_else(|| qualified(exported, found), Cow::Borrowed);
    let given = modifier.unwrap_or(-1);
    Some(match TypeModifier::of_number(oid, given) {
        TypeModifier::Length(length) => format!("{name}({length})"),
        TypeModifier::Digits(precision, scale) => format!("{name}({precision},{scale})"),
        TypeModifier::Shape(shape) => format!("{name}({shape})"),
        // They follow the first word.
        TypeModifier::SecondDigits(digits) => name.replacen(' ', &format!("({digits}) "), 1),
        TypeModifier::Bits(length) => format!("{name}({length})"),
        // Without quotes it would have one bit.
        TypeModifier::None if modifier.is_some() && oid == pg::BIT => "\"bit\"".to_owned(),
        TypeModifier::None => name.into_owned(),
    })
}

fn qualified<'a>(exported: &Exported, found: &'a TypeRow) -> Cow<'a, str> {
    if found.schema == PG_CATALOG_OID {
        return Cow::Borrowed(&found.name);
    }
    let schema =
        if found.schema == exported.information_schema { "information_schema." } else { "" };
    Cow::Owned(format!("{schema}{}", found.name))
}

/// Finds a type of PostgreSQL's own as people write it: `int`, `character varying(9)`, `timestamp(3) with time zone[]`.
pub fn find(exported: &Exported, text: &str) -> Option<i32> {
    let text = text.trim();
    if text.ends_with("[]") {
        // One type serves all numbers of dimensions.
        let is_bracket = |c: char| c.is_whitespace() || matches!(c, '[' | ']');
        let element = find(exported, text.trim_end_matches(is_bracket))?;
        let array = |row: &&TypeRow| row.is_array && row.element == element;
        return exported.types().iter().find(array).map(|row| row.oid);
    }
    let name = match text.strip_prefix('"').and_then(|text| text.strip_suffix('"')) {
        Some(quoted) => quoted.to_owned(),
        None => without_modifier(&text.to_lowercase()),
    };
    let name = if text.starts_with('"') { name.as_str() } else { short_name(&name) };
    let (schema, name) = match name.split_once('.') {
        Some(("information_schema", name)) => (exported.information_schema, name),
        Some(("pg_catalog", name)) => (PG_CATALOG_OID, name),
        Some(_) => return None,
        None => (PG_CATALOG_OID, name),
    };
    let is_it = |row: &&TypeRow| row.name == name && row.schema == schema;
    exported.types().iter().find(is_it).map(|row| row.oid)
}

/// Takes the modifier in parentheses away, wherever it stands, and spaces that say nothing.
fn without_modifier(text: &str) -> String {
    let (before, after) = match (text.find('('), text.find(')')) {
        (Some(open), Some(close)) if open < close => (&text[..open], &text[close + 1..]),
        _ => (text, ""),
    };
    let words: Vec<&str> = before.split_whitespace().chain(after.split_whitespace()).collect();
    words.join(" ")
}

/// An argument of a function: how it is given or returned, its name, its type and its default.
struct Argument<'a> {
    mode: &'a str,
    name: &'a str,
    type_oid: i32,
    default: Option<&'a str>,
}

fn arguments(function: &FunctionRow) -> Vec<Argument<'_>> {
    let all = match function.all_arguments.as_slice() {
        [] => &function.arguments,
        all => all,
    };
    let defaults = function.defaults.as_deref().map(parts).unwrap_or_default();
    let mode = |at: usize| function.modes.get(at).map_or("i", String::as_str);
    let is_given = |at: usize| matches!(mode(at), "i" | "b" | "v");
    let given = (0..all.len()).filter(|at| is_given(*at)).count();
    let mut seen = 0;
    let argument = |(at, type_oid): (usize, &i32)| {
        let mut default = None;
        if is_given(at) {
            let of_defaults = (seen + defaults.len()).checked_sub(given);
            default = of_defaults.and_then(|at| defaults.get(at).copied());
            seen += 1;
        }
        let name = function.names.get(at).map_or("", String::as_str);
        Argument { mode: mode(at), name, type_oid: *type_oid, default }
    };
    all.iter().enumerate().map(argument).collect()
}

/// Splits a list of expressions at its commas.
fn parts(list: &str) -> Vec<&str> {
    let (mut parts, mut start, mut depth, mut quoted) = (Vec::new(), 0, 0, false);
    for (at, c) in list.char_indices() {
        match c {
            '\'' => quoted = !quoted,
            '(' | '[' if !quoted => depth += 1,
            ')' | ']' if !quoted => depth -= 1,
            ',' if !quoted && depth == 0 => {
                parts.push(list[start..at].trim());
                start = at + 1;
            }
            _ => {}
        }
    }
    parts.push(list[start..].trim());
    parts
}

/// Writes the arguments of a function, as `pg_get_function_arguments` does, or, without defaults, as
/// `pg_get_function_identity_arguments`.
pub fn function_arguments(exported: &Exported, function: &FunctionRow, defaults: bool) -> String {
    let shown = arguments(function).into_iter().filter(|one| one.mode != "t");
    let shown = shown.filter(|one| defaults || one.mode != "o");
    let write = |one: Argument<'_>| {
        let mode = match one.mode {
            "o" => "OUT ",
            "b" => "INOUT ",
            "v" => "VARIADIC ",
            _ => "",
        };
        let space = if one.name.is_empty() { "" } else { " " };
        let type_name = written(exported, one.type_oid, None).unwrap_or_default();
        let default = one.default.filter(|_| defaults);
        let default = default.map(|default| format!(" DEFAULT {default}")).unwrap_or_default();
        format!("{mode}{}{space}{type_name}{default}", one.name)
    };
    shown.map(write).collect::<Vec<_>>().join(", ")
}

/// Writes what a function returns, as `pg_get_function_result` does.
pub fn function_result(exported: &Exported, function: &FunctionRow) -> String {
    let columns = arguments(function).into_iter().filter(|one| one.mode == "t");
    let column = |one: Argument<'_>| {
        format!("{} {}", one.name, written(exported, one.type_oid, None).unwrap_or_default())
    };
    let columns: Vec<String> = columns.map(column).collect();
    if !columns.is_empty() {
        return format!("TABLE({})", columns.join(", "));
    }
    let set = if function.returns_set { "SETOF " } else { "" };
    format!("{set}{}", written(exported, function.returns, None).unwrap_or_default())
}

/// Writes the statement that would make a function, as `pg_get_functiondef` does.
pub fn function_definition(exported: &Exported, function: &FunctionRow) -> Result<String> {
    let wanted = function.oid.to_string();
    // Language, kind, definer's rights, leakproof, strict, volatility, parallel, source.
    let mut rows = exported.fields("pg_proc", [0, 4, 9, 10, 11, 12, 14, 15, 25]);
    let missing = || Error::internal("a function has a row");
    let row = rows.find(|[oid, ..]| *oid == wanted).ok_or_else(missing)?;
    let [_, language, kind, definer, leakproof, strict, volatility, parallel, source] = row;
    if kind == "a" {
        let message = format!("\"{}\" is an aggregate function", function.name);
        return Err(Error::new("42809", message));
    }
    let mut languages = exported.fields("pg_language", [0, 1]);
    let language = languages.find(|[oid, _]| *oid == language).map(|[_, name]| name);
    let traits = [
        (kind == "w", "WINDOW"),
        (volatility == "i", "IMMUTABLE"),
        (volatility == "s", "STABLE"),
        (parallel == "s", "PARALLEL SAFE"),
        (parallel == "r", "PARALLEL RESTRICTED"),
        (strict == "t", "STRICT"),
        (definer == "t", "SECURITY DEFINER"),
        (leakproof == "t", "LEAKPROOF"),
    ];
    let traits: Vec<&str> = traits.into_iter().filter(|one| one.0).map(|one| one.1).collect();
    let traits = if traits.is_empty() { String::new() } else { format!(" {}\n", traits.join(" ")) };
    Ok(format!(
        "CREATE OR REPLACE FUNCTION pg_catalog.{}({})\n RETURNS {}\n LANGUAGE {}\n{traits}AS $function${source}$function$\n",
        function.name,
        function_arguments(exported, function, true),
        function_result(exported, function),
        language.unwrap_or_default(),
    ))
}
