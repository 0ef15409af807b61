//! The package `strings`. As in Go, indexes count bytes, but `strlen` and `substring` characters.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::arguments::{Arguments, Builtin, builtin};
use crate::error::{Result, invalid};
use crate::value::{Text, Value};

pub(super) const FUNCTIONS: &[Builtin] = &[
    builtin("toUpper", "v", |call| recase(call, upper)),
    builtin("toTitle", "v", |call| recase(call, title_case)),
    builtin("toLower", "v", |call| recase(call, lower)),
    builtin("title", "v", title),
    builtin("trimSpace", "v", |call| Ok(call.text("v")?.trim().into())),
    builtin("trim", "v cutset", |call| {
        with(call, |text, set| text.trim_matches(any_of(set)).into())
    }),
    builtin("trimLeft", "v cutset", |call| {
        with(call, |text, set| text.trim_start_matches(any_of(set)).into())
    }),
    builtin("trimRight", "v cutset", |call| {
        with(call, |text, set| text.trim_end_matches(any_of(set)).into())
    }),
    builtin("trimPrefix", "v prefix", |call| {
        with(call, |text, part| text.strip_prefix(part).unwrap_or(text).into())
    }),
    builtin("trimSuffix", "v suffix", |call| {
        with(call, |text, part| text.strip_suffix(part).unwrap_or(text).into())
    }),
    builtin("hasPrefix", "v prefix", |call| {
        with(call, |text, part| Value::Bool(text.starts_with(part)))
    }),
    builtin("hasSuffix", "v suffix", |call| {
        with(call, |text, part| Value::Bool(text.ends_with(part)))
    }),
    builtin("containsStr", "v substr", |call| {
        with(call, |text, part| Value::Bool(text.contains(part)))
    }),
    builtin("containsAny", "v chars", |call| {
        with(call, |text, set| Value::Bool(text.contains(any_of(set))))
    }),
    builtin("equalFold", "v t", |call| {
        with(call, |a, b| {
            Value::Bool(a.chars().map(upper).map(lower).eq(b.chars().map(upper).map(lower)))
        })
    }),
    builtin("compare", "v t", |call| with(call, |a, b| Value::Int(a.cmp(b) as i64))),
    builtin("countStr", "v substr", |call| {
        with(call, |text, part| Value::Int(text.matches(part).count() as i64))
    }),
    builtin("index", "v substr", |call| with(call, |text, part| index(text.find(part)))),
    builtin("indexAny", "v chars", |call| with(call, |text, set| index(text.find(any_of(set))))),
    builtin("lastIndex", "v substr", |call| with(call, |text, part| index(text.rfind(part)))),
    builtin("lastIndexAny", "v chars", |call| {
        with(call, |text, set| index(text.rfind(any_of(set))))
    }),
    builtin("isDigit", "v", |call| classify(call, char::is_numeric)),
    builtin("isLetter", "v", |call| classify(call, char::is_alphabetic)),
    builtin("isLower", "v", |call| classify(call, char::is_lowercase)),
    builtin("isUpper", "v", |call| classify(call, char::is_uppercase)),
    builtin("strlen", "v", |call| Ok(Value::Int(call.text("v")?.chars().count() as i64))),
    builtin("substring", "v start end", |call| {
        let [start, end] =
            [call.get::<i64>("start")?, call.get("end")?].map(|index| index.max(0) as usize);
        Ok(call.text("v")?.chars().take(end).skip(start).collect::<String>().into())
    }),
    builtin("repeat", "v i", |call| {
        let (text, count) = (call.text("v")?, call.get("i")?);
        call.ctx.afford(count, 2 * text.len())?;
        Ok(text.repeat(count).into())
    }),
    builtin("replace", "v t u i", replace),
    builtin("replaceAll", "v t u", replace),
    builtin("split", "v t", split),
    builtin("splitN", "v t i", split),
    builtin("splitAfter", "v t", split),
    builtin("splitAfterN", "v t i", split),
    builtin("joinStr", "arr v", |call| {
        let (parts, separator): (Vec<Text>, _) = (call.get("arr")?, call.text("v")?);
        call.ctx.afford(2, parts.iter().map(|part| part.len() + separator.len()).sum())?;
        Ok(parts.join(&*separator).into())
    }),
];

/// Returns the parts of a text between some cuts; at most `i`, of which the last is the rest.
pub(super) fn list(
    call: &Arguments<'_>,
    text: &str,
    cuts: &mut dyn Iterator<Item = Range<usize>>,
) -> Result<Value> {
    let (mut parts, mut start, count) = (Vec::new(), 0, count(call)?);
    for cut in
        cuts.take(count.saturating_sub(1)).chain((count > 0).then_some(text.len()..text.len()))
    {
        parts.push(call.ctx.admit(text[start..cut.start].into())?);
        start = cut.end;
    }
    Ok(Value::array(parts))
}

/// Reads `i`, if the function has it. A negative number is no limit.
fn count(call: &Arguments<'_>) -> Result<usize> {
    let count: i64 = if call.builtin.parameters.ends_with(" i") { call.get("i")? } else { -1 };
    Ok(count.try_into().unwrap_or(usize::MAX))
}

/// Calls a function with `v` and the other parameter.
fn with(call: &Arguments<'_>, compute: fn(&str, &str) -> Value) -> Result<Value> {
    Ok(compute(&call.text("v")?, &call.text(call.builtin.parameters.trim_start_matches("v "))?))
}

fn any_of(characters: &str) -> impl Fn(char) -> bool {
    let mut set = BTreeSet::new();
    set.extend(characters.chars());
    move |character| set.contains(&character)
}

fn index(found: Option<usize>) -> Value {
    Value::Int(found.map_or(-1, |index| index as i64))
}

/// Go changes one character into one, so `ß` stays.
fn upper(character: char) -> char {
    let mut upper = character.to_uppercase();
    upper.next().filter(|_| upper.len() == 0).unwrap_or(character)
}

/// Only the first half of a digraph is a capital in a title.
fn title_case(character: char) -> char {
    match upper(character) {
        'Ǆ' => 'ǅ',
        'Ǉ' => 'ǈ',
        'Ǌ' => 'ǋ',
        'Ǳ' => 'ǲ',
        other => other,
    }
}

fn lower(character: char) -> char {
    character.to_lowercase().next().unwrap_or(character)
}

fn recase(call: &Arguments<'_>, change: impl FnMut(char) -> char) -> Result<Value> {
    Ok(call.text("v")?.chars().map(change).collect::<String>().into())
}

fn title(call: &Arguments<'_>) -> Result<Value> {
    let mut begins_word = true;
    recase(call, |character| {
        let separates = character.is_whitespace()
            || (character.is_ascii() && !character.is_alphanumeric() && character != '_');
        if std::mem::replace(&mut begins_word, separates) {
            title_case(character)
        } else {
            character
        }
    })
}

fn classify(call: &Arguments<'_>, is_of_class: fn(char) -> bool) -> Result<Value> {
    call.text("v")?
        .parse()
        .map(|character| Value::Bool(is_of_class(character)))
        .or_else(|_| invalid("v must be exactly one character"))
}

fn replace(call: &Arguments<'_>) -> Result<Value> {
    let (text, old, new, count) = (call.text("v")?, call.text("t")?, call.text("u")?, count(call)?);
    call.ctx.afford(text.matches(&*old).take(count).count(), 2 * new.len())?;
    Ok(text.replacen(&*old, &new, count).into())
}

fn split(call: &Arguments<'_>) -> Result<Value> {
    let (text, separator) = (call.text("v")?, call.text("t")?);
    if text.is_empty() && separator.is_empty() {
        return Ok(Value::strings([]));
    }
    let kept = if call.builtin.name.contains("After") { separator.len() } else { 0 };
    let starts = text
        .match_indices(&*separator)
        .map(|(start, _)| start)
        .filter(|start| start + separator.len() > 0 && *start < text.len());
    list(call, &text, &mut starts.map(|start| start + kept..start + separator.len()))
}
