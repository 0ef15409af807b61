//! Tests of several members of an object, in one pass over its text and without a tree of it.

use super::{Json, Reader, contains, holds, parse};
use crate::error::Result;

/// Returns whether the text of a document [`contains`] a value.
///
/// # Errors
/// As [`parse`].
pub fn text_contains(text: &str, part: &Json<'_>) -> Result<bool> {
    let Json::Object(fields) = part else { return Ok(contains(&parse(text)?.value, part)) };
    let mut members = vec![None; fields.len()];
    let is_object = for_each_member(text, |name, value| {
        let wanted = fields.iter().zip(&mut members).filter(|((key, _), _)| key == name);
        // Of equal keys the last counts.
        wanted.for_each(|(_, member)| *member = Some(value));
    })?;
    for ((_, wanted), member) in fields.iter().zip(members) {
        let Some(member) = member else { return Ok(false) };
        if !holds(&parse(member)?.value, &wanted.value) {
            return Ok(false);
        }
    }
    Ok(is_object)
}

/// Calls `on_key` with what the operator `?` finds: the keys of an object, the strings of an array, or a string.
///
/// # Errors
/// As [`parse`].
pub fn for_each_key(text: &str, mut on_key: impl FnMut(&str)) -> Result<()> {
    if for_each_member(text, |name, _| on_key(name))? {
        return Ok(());
    }
    let elements = match parse(text)?.value {
        Json::Array(elements) => elements,
        scalar => vec![scalar.into()],
    };
    for element in elements {
        if let Json::Text(string) = element.value {
            on_key(&string);
        }
    }
    Ok(())
}

/// Checks a document, and visits the keys and the texts of its members. Returns whether it is an object.
fn for_each_member<'a>(text: &'a str, mut visit: impl FnMut(&str, &'a str)) -> Result<bool> {
    let mut reader = Reader { text, at: 0, values: 0 };
    let is_object = reader.begin_value(0)? == Some(b'{');
    if is_object {
        reader.object(|reader, name| reader.skip(1).map(|value| visit(&name, value)))?;
    } else {
        reader.skip(0)?;
    }
    reader.end().map(|()| is_object)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_contains_what_its_tree_does() {
        let texts = [
            "{}",
            "[]",
            "1",
            r#""a""#,
            r#"["a", {"a": 1}]"#,
            r#"{"a": 1}"#,
            r#"{"\u0061": 1.0, "b": [1, 2]}"#,
            r#"{"a": 1, "a": 2}"#,
            r#"{"a": [1]}"#,
            r#"{"b": [2], "a": 10e-1}"#,
            r#"{"a": {"a": 1}}"#,
            r#"{"a": null}"#,
        ];
        for (whole, part) in texts.iter().flat_map(|whole| texts.map(|part| (whole, part))) {
            let wanted = parse(part).unwrap().value;
            let expected = contains(&parse(whole).unwrap().value, &wanted);
            assert_eq!(text_contains(whole, &wanted).unwrap(), expected, "{whole} @> {part}");
        }
        let empty = Json::Object(Vec::new());
        assert_eq!(text_contains(r#"{"a": 1,}"#, &empty).unwrap_err().sqlstate, "22P02");
    }
}
