//! Compiles expressions within limits, and words errors as Go does.

use regex::{Regex, RegexBuilder};

use crate::translate::translate;

/// The size of one compiled regular expression.
const COMPILED_BYTES_MAX: usize = 2 << 20;
/// The Unicode classes of one expression. Each takes kilobytes before the size is checked.
const CLASSES_MAX: usize = 100;

/// Compiles an expression that may match anywhere in a text.
pub(crate) fn unanchored(text: &str) -> Result<Regex, String> {
    check_classes(text)?;
    build(&translate(text), text)
}

/// Compiles an expression that must match a whole text, or says what is wrong with it. A dot matches line breaks too.
pub fn anchored(text: &str) -> Result<Regex, String> {
    check_classes(text)?;
    let translated = translate(text);
    // The parentheses of the anchors would complete `a)(b`, and a final backslash would escape one of them.
    if translated.contains(')') || translated.ends_with('\\') {
        build(&translated, text)?;
    }
    build(&format!("^(?s:{translated})$"), text)
}

fn check_classes(text: &str) -> Result<(), String> {
    if text.matches(r"\p").chain(text.matches(r"\P")).count() > CLASSES_MAX {
        return Err("error parsing regexp: expression too large".to_owned());
    }
    Ok(())
}

fn build(translated: &str, text: &str) -> Result<Regex, String> {
    let built = RegexBuilder::new(translated).size_limit(COMPILED_BYTES_MAX).build();
    built.map_err(|error| format!("error parsing regexp: {}", describe(&error, text)))
}

/// Words the common mistakes as Go does.
fn describe(error: &regex::Error, text: &str) -> String {
    let message = error.to_string();
    let reason = message.rsplit("error: ").next().unwrap_or_default();
    match reason {
        "unclosed group" => format!("missing closing ): `{text}`"),
        "unopened group" => format!("unexpected ): `{text}`"),
        "unclosed character class" => {
            format!("missing closing ]: `{}`", &text[text.rfind('[').unwrap_or(0)..])
        }
        "repetition operator missing expression" => {
            let operator = text.chars().find(|char| "*+?".contains(*char)).unwrap_or('{');
            format!("missing argument to repetition operator: `{operator}`")
        }
        _ => format!("{reason}: `{text}`"),
    }
}
