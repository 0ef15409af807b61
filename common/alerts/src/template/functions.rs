//! The functions of Go's templates, and those that Prometheus adds.

use std::cmp::Ordering::{Equal, Less};

use model::time::SECOND_NS;

use super::value::Value;
use super::{Expansion, Fallible, check_length, numbers, printf, strings};

#[rustfmt::skip]
pub(super) const NAMES: &[&str] = &[
    // Go
    "and", "or", "not", "eq", "ne", "lt", "le", "gt", "ge", "len", "index", "slice", "print",
    "printf", "println", "html", "urlquery",
    // Prometheus
    "query", "first", "label", "value", "strvalue", "sortByLabel", "humanize", "humanize1024",
    "humanizeDuration", "humanizePercentage", "humanizeTimestamp", "parseDuration", "now", "title",
    "toUpper", "toLower", "stripPort", "stripDomain", "match", "reReplaceAll", "graphLink",
    "tableLink", "urlQueryEscape", "safeHtml", "externalURL", "pathPrefix",
];

/// A search may try each byte of its pattern on each of its text. So many tries count as a byte.
const SEARCH_SPEEDUP: usize = 16;

/// Calls a function. `and` and `or` get here only if no argument before the last decides them.
pub(super) fn call(run: &mut Expansion<'_>, name: &str, arguments: &[Value]) -> Fallible<Value> {
    use Value::{Bool, Integer, Labels, List, String as Text};
    Ok(match (name, arguments) {
        ("and" | "or", [.., last]) => last.clone(),
        ("not", [value]) => Bool(!value.is_true()),
        ("eq", [one, others @ ..]) if !others.is_empty() => Bool(equals_any(one, others)?),
        ("ne", [one, other]) => Bool(one.compare(other)? != Some(Equal)),
        ("lt" | "ge", [one, other]) => Bool((one.compare(other)? == Some(Less)) == (name == "lt")),
        ("le" | "gt", [one, other]) => {
            Bool(matches!(one.compare(other)?, Some(Less | Equal)) == (name == "le"))
        }
        ("len", [Text(text)]) => Integer(text.len() as i64),
        ("len", [Labels(all)]) => Integer(all.len() as i64),
        ("len", [List(all)]) => Integer(all.len() as i64),
        ("index", [labels @ Labels(_), Text(key)]) => labels.field(key)?,
        ("index", [List(all), Integer(at)]) => usize::try_from(*at)
            .ok()
            .and_then(|at| all.get(at))
            .ok_or("index out of range")?
            .clone(),
        ("slice", [whole, Integer(start)]) => slice(whole, *start, None)?,
        ("slice", [whole, Integer(start), Integer(end)]) => slice(whole, *start, Some(*end))?,
        ("print", _) => printf::print(arguments)?.into(),
        ("println", _) => printf::println(arguments)?.into(),
        ("printf", [Text(format), rest @ ..]) => printf::printf(format, rest)?.into(),
        ("html", _) => strings::html_escape(&printf::print(arguments)?).into(),
        ("urlquery", _) => strings::query_escape(&printf::print(arguments)?).into(),
        ("query", [Text(query)]) => run.query(query)?,
        ("first", [List(all)]) => all.first().ok_or("the result has no elements")?.clone(),
        ("label", [Text(label), sample]) => sample.field("Labels")?.field(label)?,
        ("value", [sample]) => sample.field("Value")?,
        ("strvalue", [sample]) => sample.field("Labels")?.field("__value__")?,
        ("sortByLabel", [Text(label), List(all)]) => sort_by_label(run, label, all)?,
        ("humanize", [value]) => numbers::humanize(value.number()?).into(),
        ("humanize1024", [value]) => numbers::humanize_1024(value.number()?).into(),
        ("humanizeDuration", [value]) => numbers::duration(value.number()?).into(),
        ("humanizePercentage", [value]) => numbers::percentage(value.number()?).into(),
        ("humanizeTimestamp", [value]) => numbers::timestamp(value.number()?)?.into(),
        ("parseDuration", [Text(text)]) => Value::Float(numbers::parse_duration(text)?),
        ("now", []) => Value::Float(run.time_ns as f64 / SECOND_NS as f64),
        ("title", [Text(text)]) => strings::title(text).into(),
        ("toUpper", [Text(text)]) => strings::upper(text).into(),
        ("toLower", [Text(text)]) => strings::lower(text).into(),
        ("stripPort", [Text(address)]) => strings::strip_port(address).into(),
        ("stripDomain", [Text(address)]) => strings::strip_domain(address).into(),
        ("match", [Text(pattern), Text(text)]) => {
            check_length(text.len())?;
            run.spend_bytes(search_bytes(pattern, text))?;
            Bool(run.regex(pattern)?.is_match(text))
        }
        ("reReplaceAll", [Text(pattern), Text(replacement), Text(text)]) => {
            replace_all(run, pattern, replacement, text)?.into()
        }
        ("graphLink" | "tableLink", [Text(query)]) => {
            let (query, tab) = (strings::query_escape(query), u8::from(name == "tableLink"));
            format!("/graph?g0.expr={query}&g0.tab={tab}").into()
        }
        ("urlQueryEscape", [Text(text)]) => strings::query_escape(text).into(),
        ("safeHtml", [text @ Text(_)]) => text.clone(),
        ("externalURL", []) => run.alert.options.external_url.as_str().into(),
        ("pathPrefix", []) => strings::url_path(&run.alert.options.external_url).into(),
        _ => {
            let types: Vec<_> = arguments.iter().map(Value::type_name).collect();
            return Err(format!("it does not take the arguments ({})", types.join(", ")));
        }
    })
}

fn equals_any(one: &Value, others: &[Value]) -> Fallible<bool> {
    for other in others {
        if one.compare(other)? == Some(Equal) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn slice(whole: &Value, start: i64, end: Option<i64>) -> Fallible<Value> {
    let index = |at: i64| usize::try_from(at).unwrap_or(usize::MAX);
    let range = |length: usize| index(start)..end.map_or(length, index);
    let part = match whole {
        Value::String(text) => {
            let bytes = text.as_bytes().get(range(text.len()));
            bytes.map(|it| Value::from(String::from_utf8_lossy(it).into_owned()))
        }
        Value::List(all) => all.get(range(all.len())).map(|it| Value::List(it.into())),
        _ => return Err(format!("can't slice {}", whole.type_name())),
    };
    part.ok_or_else(|| "index out of range".to_owned())
}

fn sort_by_label(run: &mut Expansion<'_>, label: &str, samples: &[Value]) -> Fallible<Value> {
    let mut keyed = Vec::new();
    for sample in samples {
        let key = sample.field("Labels")?.field(label)?.text()?;
        run.spend_bytes(key.len())?;
        keyed.push((key, sample.clone()));
    }
    keyed.sort_by(|one, other| one.0.cmp(&other.0));
    Ok(Value::List(keyed.into_iter().map(|(_, sample)| sample).collect()))
}

fn search_bytes(pattern: &str, text: &str) -> usize {
    pattern.len().max(1).saturating_mul(text.len()) / SEARCH_SPEEDUP
}

fn replace_all(
    run: &mut Expansion<'_>,
    pattern: &str,
    replacement: &str,
    text: &str,
) -> Fallible<String> {
    check_length(text.len())?;
    let (regex, reference_count) = (run.regex(pattern)?, replacement.matches('$').count());
    run.spend_bytes(search_bytes(pattern, text))?;
    let (mut replaced, mut copied) = (String::new(), 0);
    for captures in regex.captures_iter(text) {
        let Some(found) = captures.get(0) else { continue };
        let added_bytes_max = replacement.len() + reference_count * found.len();
        run.spend_bytes(added_bytes_max + search_bytes(pattern, text))?;
        replaced.push_str(&text[copied..found.start()]);
        captures.expand(replacement, &mut replaced);
        check_length(replaced.len())?;
        copied = found.end();
    }
    Ok(replaced + &text[copied..])
}
