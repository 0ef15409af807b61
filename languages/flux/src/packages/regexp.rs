//! The package `regexp`. Expressions have Go's syntax, and indexes count bytes.

use go_regex::Pattern;

use super::strings::list;
use crate::arguments::{Arguments, Builtin, builtin};
use crate::error::{Result, over_limit};
use crate::value::Value;

pub(super) const FUNCTIONS: &[Builtin] = &[
    builtin("compile", "v", |call| call.ctx.pattern(call.get("v")?).map(Value::Regex)),
    builtin("getString", "r", |call| Ok(pattern(call)?.as_str().into())),
    builtin("matchRegexpString", "r v", |call| {
        Ok(Value::Bool(pattern(call)?.is_match(&call.text("v")?)))
    }),
    builtin("findString", "r v", |call| {
        Ok(pattern(call)?
            .regex()
            .or_else(over_limit)?
            .find(&call.text("v")?)
            .map_or("", |found| found.as_str())
            .into())
    }),
    builtin("findStringIndex", "r v", |call| {
        let ends = pattern(call)?
            .regex()
            .or_else(over_limit)?
            .find(&call.text("v")?)
            .map(|found| [found.start(), found.end()]);
        Ok(Value::array(ends.into_iter().flatten().map(|index| Value::Int(index as i64)).collect()))
    }),
    builtin("quoteMeta", "v", |call| {
        let escape = |character| {
            r"\.+*?()|[]{}^$".contains(character).then_some('\\').into_iter().chain([character])
        };
        Ok(call.text("v")?.chars().flat_map(escape).collect::<String>().into())
    }),
    builtin("replaceAllString", "r v t", replace),
    builtin("splitRegexp", "r v i", split),
];

fn pattern(call: &Arguments<'_>) -> Result<Pattern> {
    call.get("r")
}

fn replace(call: &Arguments<'_>) -> Result<Value> {
    let (text, template, memory) = (call.text("v")?, call.text("t")?, call.ctx.meter.reservation());
    let (mut result, mut end, references) = (String::new(), 0, template.matches('$').count());
    for captures in pattern(call)?.regex().or_else(over_limit)?.captures_iter(&text) {
        let whole = captures.get_match();
        memory.grow(template.len().saturating_add(references.saturating_mul(whole.len())))?;
        result.push_str(&text[end..whole.start()]);
        captures.expand(&template, &mut result);
        end = whole.end();
    }
    Ok((result + &text[end..]).into())
}

fn split(call: &Arguments<'_>) -> Result<Value> {
    let (pattern, text) = (pattern(call)?, call.text("v")?);
    let cuts = pattern
        .regex()
        .or_else(over_limit)?
        .find_iter(&text)
        .filter(|found| found.end() > 0 && found.start() < text.len());
    list(call, &text, &mut cuts.map(|found| found.range()))
}
