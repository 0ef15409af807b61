//! The type `ltree`, a path such as `plant.hall.pump`, and its patterns, the type `lquery`.
//!
//! The dot sorts before every character of a label, so paths sort as their strings do.

use std::ops::RangeInclusive;

use model::sqlstate::PROGRAM_LIMIT_EXCEEDED;

use crate::error::{Error, Result};
use crate::token;

/// Both as in PostgreSQL.
const LABELS_MAX: usize = 65_535;
const LABEL_CHARACTERS_MAX: usize = 255;

/// An `lquery`.
pub struct Pattern<'a>(Vec<Level<'a>>);

/// The part of a pattern between two dots. `*` is the negation of no choices.
struct Level<'a> {
    is_negated: bool,
    choices: Vec<Choice<'a>>,
    repeats: RangeInclusive<usize>,
}

/// A label with its flags: `@` ignores case, `*` matches a prefix and `%` matches words.
struct Choice<'a> {
    label: &'a str,
    flags: &'a str,
}

/// Returns the labels of a path.
pub fn labels(path: &str) -> Vec<&str> {
    path.split_terminator('.').collect()
}

/// Refuses a string that is no path.
pub fn check(path: &str) -> Result<()> {
    check_length(path)?;
    if path.is_empty() || path.split('.').all(is_label) {
        return Ok(());
    }
    Err(Error::syntax(format!("ltree syntax error in \"{path:.60}\""))
        .hint(format!("a label has 1 to {LABEL_CHARACTERS_MAX} letters, digits or underscores")))
}

impl<'a> Pattern<'a> {
    pub fn parse(text: &'a str) -> Result<Self> {
        check_length(text)?;
        let levels = text.split('.').map(Level::parse).collect::<Option<_>>();
        levels
            .map(Self)
            .ok_or_else(|| Error::syntax(format!("lquery syntax error in \"{text:.60}\"")))
    }

    pub fn matches(&self, path: &str) -> Result<bool> {
        let labels = labels(path);
        // The numbers of labels that the levels so far can match, in order.
        let mut ends = vec![0];
        for level in &self.0 {
            let mut run_end = 0;
            for start in std::mem::take(&mut ends) {
                run_end = start.max(run_end);
                let limit = labels.len().min(start + level.repeats.end());
                while run_end < limit && token::check().map(|()| level.matches(labels[run_end]))? {
                    run_end += 1;
                }
                let unseen: usize = ends.last().map_or(0, |last| last + 1);
                ends.extend(unseen.max(start + level.repeats.start())..=run_end);
            }
            token::check()?;
        }
        Ok(ends.last() == Some(&labels.len()))
    }
}

impl<'a> Level<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let (names, repeats) = match text.split_once('{') {
            Some((names, rest)) => (names, repeats(rest.strip_suffix('}')?)?),
            None => (text, if text == "*" { 0..=LABELS_MAX } else { 1..=1 }),
        };
        let choice = |text: &'a str| {
            let (label, flags) = text.split_at(text.trim_end_matches(['@', '*', '%']).len());
            is_label(label).then_some(Choice { label, flags })
        };
        let listed = names.strip_prefix('!').unwrap_or(names).split('|').filter(|_| names != "*");
        let choices = listed.map(choice).collect::<Option<_>>()?;
        Some(Self { is_negated: names.starts_with(['!', '*']), choices, repeats })
    }

    fn matches(&self, label: &str) -> bool {
        self.choices.iter().any(|choice| choice.matches(label)) != self.is_negated
    }
}

impl Choice<'_> {
    fn matches(&self, label: &str) -> bool {
        let has = |flag| self.flags.contains(flag);
        let same = |found: &str, own: &str| found == own || (has('*') && found.starts_with(own));
        let fits = |found: &str, own: &str| {
            same(found, own) || (has('@') && same(&found.to_lowercase(), &own.to_lowercase()))
        };
        if !has('%') {
            return fits(label, self.label);
        }
        let mut words = self.label.split('_').filter(|word| !word.is_empty());
        words.all(|own| label.split('_').any(|found| fits(found, own)))
    }
}

/// Reads `n`, `n,`, `,m` or `n,m`.
fn repeats(text: &str) -> Option<RangeInclusive<usize>> {
    let (least, most) = text.split_once(',').unwrap_or((text, text));
    let number = |text: &str, usual| if text.is_empty() { Some(usual) } else { text.parse().ok() };
    let (least, most) = (number(least, 0)?, number(most, LABELS_MAX)?);
    (!text.is_empty() && least <= most && most <= LABELS_MAX).then_some(least..=most)
}

fn is_label(text: &str) -> bool {
    (1..=LABEL_CHARACTERS_MAX).contains(&text.chars().count())
        && text.chars().all(|one| one.is_alphanumeric() || one == '_')
}

fn check_length(text: &str) -> Result<()> {
    if text.split(['.', '|']).count() > LABELS_MAX {
        let message = format!("a path or its pattern has more than {LABELS_MAX} labels");
        return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}
