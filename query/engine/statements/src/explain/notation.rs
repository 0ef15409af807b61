//! Writes the document of a plan in JSON, YAML or XML, laid out as PostgreSQL does.

use serde_json::{Map, Value};
use sql::statement::Notation;

/// Writes a list of plans.
pub(super) fn write(document: &Value, notation: Notation) -> String {
    let mut lines = Vec::new();
    match notation {
        Notation::Json => json(&mut lines, "", document),
        Notation::Yaml => yaml(&mut lines, document),
        Notation::Xml => {
            lines.push(r#"<explain xmlns="http://www.postgresql.org/2009/explain">"#.to_owned());
            let plans = document.as_array().into_iter().flatten();
            nested(&mut lines, |lines| plans.for_each(|plan| xml(lines, "Query", plan)));
            lines.push("</explain>".to_owned());
        }
    }
    lines.join("\n")
}

/// Returns the entries of an object in the order of reading: what it is first, and its inputs last.
fn entries(object: &Map<String, Value>) -> Vec<(&String, &Value)> {
    let mut all = Vec::from_iter(object);
    all.sort_by_key(|(key, _)| match key.as_str() {
        "Plan" | "Node Type" => 0,
        "Plans" => 2,
        _ => 1,
    });
    all
}

/// Indents the lines that a function adds.
fn nested(lines: &mut Vec<String>, add: impl FnOnce(&mut Vec<String>)) {
    let first = lines.len();
    add(lines);
    lines[first..].iter_mut().for_each(|line| line.insert_str(0, "  "));
}

fn has_parts(value: &Value) -> bool {
    value.as_array().is_some_and(|items| !items.is_empty())
        || value.as_object().is_some_and(|object| !object.is_empty())
}

fn json(lines: &mut Vec<String>, label: &str, value: &Value) {
    let label_of = |key: &str| format!("{}: ", Value::from(key));
    let (parts, [open, close]): (Vec<(String, &Value)>, _) = match value {
        Value::Array(items) if has_parts(value) => {
            (items.iter().map(|item| (String::new(), item)).collect(), ["[", "]"])
        }
        Value::Object(object) if has_parts(value) => {
            let labelled = entries(object).into_iter().map(|(key, part)| (label_of(key), part));
            (labelled.collect(), ["{", "}"])
        }
        _ => return lines.push(format!("{label}{value}")),
    };
    lines.push(format!("{label}{open}"));
    nested(lines, |lines| {
        for (at, (label, part)) in parts.iter().enumerate() {
            if let Some(last) = lines.last_mut().filter(|_| at > 0) {
                last.push(',');
            }
            json(lines, label, part);
        }
    });
    lines.push(close.to_owned());
}

/// YAML reads the scalars of JSON as they are.
fn yaml(lines: &mut Vec<String>, value: &Value) {
    match value {
        Value::Array(items) if has_parts(value) => {
            for item in items {
                let first = lines.len();
                nested(lines, |lines| yaml(lines, item));
                lines[first].replace_range(..1, "-");
            }
        }
        Value::Object(object) if has_parts(value) => {
            for (key, part) in entries(object) {
                if has_parts(part) {
                    lines.push(format!("{key}:"));
                    nested(lines, |lines| yaml(lines, part));
                } else {
                    lines.push(format!("{key}: {part}"));
                }
            }
        }
        _ => lines.push(value.to_string()),
    }
}

fn xml(lines: &mut Vec<String>, key: &str, value: &Value) {
    let tag = key.replace(|c: char| !c.is_ascii_alphanumeric() && c != '_', "-");
    let parts: Vec<(&str, &Value)> = match value {
        Value::Array(items) => {
            items.iter().map(|item| (if key == "Plans" { "Plan" } else { "Item" }, item)).collect()
        }
        Value::Object(object) => {
            entries(object).into_iter().map(|(key, part)| (key.as_str(), part)).collect()
        }
        Value::String(text) => return lines.push(format!("<{tag}>{}</{tag}>", escaped(text))),
        _ => return lines.push(format!("<{tag}>{value}</{tag}>")),
    };
    lines.push(format!("<{tag}>"));
    nested(lines, |lines| parts.into_iter().for_each(|(key, part)| xml(lines, key, part)));
    lines.push(format!("</{tag}>"));
}

/// XML cannot hold most control characters, even as references.
fn escaped(text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    text.replace(|c: char| c.is_ascii_control() && !"\t\n\r".contains(c), "\u{FFFD}")
}
