//! The templates of labels and annotations. Of Go's template language they know `{{ $labels.name }}` and `{{ $value }}`.
//!
//! Invariant: what is filled in is never read as a template again.

use crate::Error;
use crate::alert::Labels;

pub(crate) struct Template<'a>(Vec<Part<'a>>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Part<'a> {
    Text(&'a str),
    Label(&'a str),
    Value,
}

impl<'a> Template<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self, Error> {
        let unknown = || {
            let known = "{{ $labels.name }} and {{ $value }}";
            Error::Invalid(format!("the template \"{text:.200}\" may contain only {known}"))
        };
        let is_name = |name: &str| {
            !name.is_empty() && !name.contains(|it: char| it.is_whitespace() || it == '|')
        };
        let (mut parts, mut rest) = (Vec::new(), text);
        while let Some((before, after)) = rest.split_once("{{") {
            let (action, after) = after.split_once("}}").ok_or_else(unknown)?;
            let part = match action.trim().strip_prefix("$labels.") {
                Some(name) if is_name(name) => Part::Label(name),
                None if action.trim() == "$value" => Part::Value,
                _ => return Err(unknown()),
            };
            parts.extend([Part::Text(before), part]);
            rest = after;
        }
        parts.push(Part::Text(rest));
        Ok(Self(parts))
    }

    pub(crate) fn has_value(&self) -> bool {
        self.0.contains(&Part::Value)
    }

    pub(crate) fn label_names(self) -> impl Iterator<Item = &'a str> {
        self.0
            .into_iter()
            .filter_map(|it| if let Part::Label(name) = it { Some(name) } else { None })
    }

    /// Fills it in, and takes the length of the result from the bytes that are left. A missing label is empty.
    pub(crate) fn fill(
        &self,
        labels: &Labels,
        value: &str,
        bytes_left: &mut usize,
    ) -> Result<String, Error> {
        let texts = self.0.iter().map(|part| match *part {
            Part::Text(text) => text,
            Part::Label(name) => labels.get(name).map_or("", String::as_str),
            Part::Value => value,
        });
        let bytes = texts.clone().map(str::len).sum();
        *bytes_left = bytes_left.checked_sub(bytes).ok_or(Error::Limit)?;
        Ok(texts.collect())
    }
}
