//! Functions of regular expressions, which are PostgreSQL's: `regexp_match`, `regexp_replace` and the like.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanBuilder, Int32Builder, ListBuilder, StringBuilder,
};
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::common::{HashMap, Result};
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

use crate::functions::{no_such_call, scalar_if};
use values::error::{self, Error};
use values::regex::{Groups, Matcher};

/// Returns all matches, of which `regexp_matches` makes rows.
pub const ALL_MATCHES: &str = "__regexp_all_matches";
/// The most parts one text is split into, and the most matches.
const PARTS_MAX: usize = 100_000;
/// The most compiled patterns that are kept for the rows of a batch.
const PATTERNS_MAX: usize = 256;
/// The longest text that is made.
const TEXT_BYTES_MAX: usize = 64 << 20;

pub(super) fn scalar() -> Vec<Arc<ScalarUDF>> {
    let make = |kind| {
        let signature = Signature::user_defined(Volatility::Immutable);
        Arc::new(ScalarUDF::from(Matches { kind, signature }))
    };
    let all = [
        Kind::Match,
        Kind::All,
        Kind::Like,
        Kind::Count,
        Kind::Place,
        Kind::Substring,
        Kind::Replace,
        Kind::Split,
    ];
    all.map(make).to_vec()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Kind {
    /// The groups of the first match, or the match where there are none.
    Match,
    /// The same of all matches with the flag `g`, else of the first.
    All,
    Like,
    Count,
    Place,
    Substring,
    Replace,
    /// What stands between matches.
    Split,
}

/// What an argument behind text and pattern is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Replacement,
    Flags,
    /// The letter, from 1, at which the search begins.
    Start,
    /// Which match is meant, from 1.
    Nth,
    /// 1 for the place behind a match.
    End,
    /// Which group is meant; 0 is the match.
    Group,
}

impl Kind {
    /// Returns what the arguments behind text and pattern are; the fourth of `regexp_replace` may be flags or a number.
    fn roles(self, fourth_is_number: bool) -> &'static [Role] {
        use Role::{End, Flags, Group, Nth, Replacement, Start};
        match self {
            Self::Match | Self::All | Self::Like | Self::Split => &[Flags],
            Self::Count => &[Start, Flags],
            Self::Place => &[Start, Nth, End, Flags, Group],
            Self::Substring => &[Start, Nth, Flags, Group],
            Self::Replace if fourth_is_number => &[Replacement, Start, Nth, Flags],
            Self::Replace => &[Replacement, Flags],
        }
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Matches {
    kind: Kind,
    signature: Signature,
}

impl ScalarUDFImpl for Matches {
    fn name(&self) -> &'static str {
        match self.kind {
            Kind::Match => "regexp_match",
            Kind::All => ALL_MATCHES,
            Kind::Like => "regexp_like",
            Kind::Count => "regexp_count",
            Kind::Place => "regexp_instr",
            Kind::Substring => "regexp_substr",
            Kind::Replace => "regexp_replace",
            Kind::Split => "regexp_split_to_array",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, found: &[DataType]) -> Result<Vec<DataType>> {
        let roles = self.kind.roles(found.get(3).is_some_and(DataType::is_integer));
        let least = if self.kind == Kind::Replace { 3 } else { 2 };
        if !(least..=roles.len() + 2).contains(&found.len()) {
            return no_such_call(self.name(), found, "(text, pattern, …)");
        }
        let behind = roles.iter().zip(&found[2..]).map(|(role, _)| match role {
            Role::Replacement | Role::Flags => DataType::Utf8,
            _ => DataType::Int64,
        });
        Ok([DataType::Utf8, DataType::Utf8].into_iter().chain(behind).collect())
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        let texts = || DataType::new_list(DataType::Utf8, true);
        Ok(match self.kind {
            Kind::Match | Kind::Split => texts(),
            Kind::All => DataType::new_list(texts(), true),
            Kind::Like => DataType::Boolean,
            Kind::Count | Kind::Place => DataType::Int32,
            Kind::Substring | Kind::Replace => DataType::Utf8,
        })
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let fourth_is_number = arrays.get(3).is_some_and(|array| array.data_type().is_integer());
        let roles = self.kind.roles(fourth_is_number);
        let mut made = Made::new(self.kind);
        let mut known = HashMap::new();
        for row in 0..arrays[0].len() {
            if arrays.iter().any(|array| array.is_null(row)) {
                made.append_null();
                continue;
            }
            let call = Call { arrays: &arrays, roles, row };
            let flags = call.text(Role::Flags).unwrap_or_default();
            let key = (arrays[1].as_string::<i32>().value(row), flags);
            if let Some(regex) = known.get(&key) {
                made.append(&call, regex)?;
                continue;
            }
            let regex = Matcher::new(key.0, flags)?;
            made.append(&call, &regex)?;
            if known.len() == PATTERNS_MAX {
                known.clear();
            }
            known.insert(key, regex);
        }
        scalar_if(&args.args, made.finish())
    }
}

/// The arguments in one row, none of them NULL.
struct Call<'a> {
    arrays: &'a [ArrayRef],
    roles: &'static [Role],
    row: usize,
}

impl<'a> Call<'a> {
    fn array(&self, role: Role) -> Option<&'a ArrayRef> {
        let at = self.roles.iter().position(|one| *one == role)?;
        self.arrays.get(at + 2)
    }

    fn subject(&self) -> &'a str {
        self.arrays[0].as_string::<i32>().value(self.row)
    }

    fn text(&self, role: Role) -> Option<&'a str> {
        self.array(role).map(|array| array.as_string::<i32>().value(self.row))
    }

    fn number(&self, role: Role, usual: usize, least: usize) -> error::Result<usize> {
        let Some(array) = self.array(role) else { return Ok(usual) };
        let number = array.as_primitive::<Int64Type>().value(self.row);
        let found = usize::try_from(number).ok().filter(|found| *found >= least);
        found.ok_or_else(|| {
            let name = match role {
                Role::Start => "start",
                Role::Nth => "n",
                Role::End => "endoption",
                _ => "subexpr",
            };
            Error::new("22023", format!("invalid value for parameter \"{name}\": {number}"))
        })
    }

    /// Returns the matches from where the search begins, at most so many.
    fn matches(&self, regex: &Matcher, most: usize) -> error::Result<Vec<Groups>> {
        let text = self.subject();
        let start = self.number(Role::Start, 1, 1)?;
        let Some(at) = byte_of(text, start - 1) else { return Ok(Vec::new()) };
        let found = regex.matches(text, at, most.min(PARTS_MAX + 1))?;
        if found.len() > PARTS_MAX {
            return Err(Error::new("54000", format!("a text with more than {PARTS_MAX} matches")));
        }
        Ok(found)
    }

    /// Returns the match that is meant.
    fn nth(&self, regex: &Matcher) -> error::Result<Option<Groups>> {
        let nth = self.number(Role::Nth, 1, 1)?;
        Ok(self.matches(regex, nth)?.into_iter().nth(nth - 1))
    }
}

/// Returns where a letter begins, the first being 0; the end of a text is one more.
fn byte_of(text: &str, letters: usize) -> Option<usize> {
    text.char_indices().map(|(at, _)| at).chain([text.len()]).nth(letters)
}

/// The results of a batch.
enum Made {
    Texts(StringBuilder, usize),
    Groups(ListBuilder<StringBuilder>),
    Parts(ListBuilder<StringBuilder>),
    Nested(ListBuilder<ListBuilder<StringBuilder>>),
    Numbers(Int32Builder),
    Bools(BooleanBuilder),
}

impl Made {
    fn new(kind: Kind) -> Self {
        match kind {
            Kind::Match => Self::Groups(ListBuilder::new(StringBuilder::new())),
            Kind::Split => Self::Parts(ListBuilder::new(StringBuilder::new())),
            Kind::All => Self::Nested(ListBuilder::new(ListBuilder::new(StringBuilder::new()))),
            Kind::Like => Self::Bools(BooleanBuilder::new()),
            Kind::Count | Kind::Place => Self::Numbers(Int32Builder::new()),
            Kind::Substring | Kind::Replace => Self::Texts(StringBuilder::new(), 0),
        }
    }

    fn append_null(&mut self) {
        match self {
            Self::Texts(made, _) => made.append_null(),
            Self::Groups(made) | Self::Parts(made) => made.append_null(),
            Self::Nested(made) => made.append_null(),
            Self::Numbers(made) => made.append_null(),
            Self::Bools(made) => made.append_null(),
        }
    }

    fn finish(self) -> ArrayRef {
        match self {
            Self::Texts(mut made, _) => Arc::new(made.finish()),
            Self::Groups(mut made) | Self::Parts(mut made) => Arc::new(made.finish()),
            Self::Nested(mut made) => Arc::new(made.finish()),
            Self::Numbers(mut made) => Arc::new(made.finish()),
            Self::Bools(mut made) => Arc::new(made.finish()),
        }
    }

    fn append(&mut self, call: &Call<'_>, regex: &Matcher) -> error::Result<()> {
        values::token::check()?;
        let is_global = || call.text(Role::Flags).is_some_and(|flags| flags.contains('g'));
        match self {
            Self::Bools(made) => made.append_value(regex.is_match(call.subject())?),
            Self::Numbers(made) if call.roles.contains(&Role::Nth) => {
                made.append_value(place(call, regex)?);
            }
            Self::Numbers(made) => {
                made.append_value(call.matches(regex, usize::MAX)?.len() as i32);
            }
            Self::Texts(made, all) if call.array(Role::Replacement).is_some() => {
                let text = replaced(call, regex, is_global())?;
                *all += text.len();
                super::size_limits::check_batch(*all, text.len())?;
                made.append_value(text);
            }
            Self::Texts(made, _) => {
                let found = call.nth(regex)?;
                let group = call.number(Role::Group, 0, 0)?;
                made.append_option(found.and_then(|found| part(call.subject(), &found, group)));
            }
            Self::Nested(made) => {
                let most = if is_global() { usize::MAX } else { 1 };
                for captures in call.matches(regex, most)? {
                    made.values().append_value(groups(call.subject(), &captures));
                }
                made.append(true);
            }
            Self::Groups(made) => {
                let found = call.nth(regex)?;
                made.append_option(found.map(|captures| groups(call.subject(), &captures)));
            }
            Self::Parts(made) => {
                made.append_value(split(regex, call.subject())?.into_iter().map(Some));
            }
        }
        Ok(())
    }
}

fn too_long() -> Error {
    Error::new("54000", "requested length too large")
}

/// Returns the groups of a match, or the match where there are none.
fn groups<'a>(text: &'a str, captures: &Groups) -> Vec<Option<&'a str>> {
    (usize::from(captures.len() > 1)..captures.len()).map(|at| part(text, captures, at)).collect()
}

fn part<'a>(text: &'a str, captures: &Groups, group: usize) -> Option<&'a str> {
    Some(&text[captures.get(group)?.clone()?])
}

/// Returns the letter, from 1, at which a match begins, or the one behind it; 0 where there is none.
fn place(call: &Call<'_>, regex: &Matcher) -> error::Result<i32> {
    let end = call.number(Role::End, 0, 0)?;
    if end > 1 {
        let message = format!("invalid value for parameter \"endoption\": {end}");
        return Err(Error::new("22023", message));
    }
    let group = call.number(Role::Group, 0, 0)?;
    let found = call.nth(regex)?.and_then(|captures| captures.get(group)?.clone());
    Ok(found.map_or(0, |found| {
        let byte = if end == 1 { found.end } else { found.start };
        call.subject()[..byte].chars().count() as i32 + 1
    }))
}

fn replaced(call: &Call<'_>, regex: &Matcher, is_global: bool) -> error::Result<String> {
    let (text, with) = (call.subject(), call.text(Role::Replacement).unwrap_or_default());
    let has_nth = call.array(Role::Nth).is_some();
    // The first, or that which is meant; 0 are all.
    let nth = if has_nth { call.number(Role::Nth, 1, 0)? } else { usize::from(!is_global) };
    let found = call.matches(regex, if nth == 0 { usize::MAX } else { nth })?;
    let meant = if nth == 0 { &found[..] } else { found.get(nth - 1..).unwrap_or_default() };
    let (mut made, mut from) = (String::with_capacity(text.len()), 0);
    for captures in meant {
        let Some(whole) = &captures[0] else { continue };
        made.push_str(&text[from..whole.start]);
        put_replacement(with, |group| part(text, captures, group), &mut made);
        from = whole.end;
        if made.len() > TEXT_BYTES_MAX {
            return Err(too_long());
        }
    }
    made.push_str(&text[from..]);
    Ok(made)
}

/// Writes a replacement: `\1` to `\9` are groups, `\&` is the match, `\\` a backslash.
fn put_replacement<'a>(with: &str, group: impl Fn(usize) -> Option<&'a str>, out: &mut String) {
    let mut rest = with.chars();
    while let Some(c) = rest.next() {
        if c != '\\' {
            out.push(c);
            continue;
        }
        match rest.next() {
            Some(digit @ '1'..='9') => out.extend(group(digit as usize - '0' as usize)),
            Some('&') => out.extend(group(0)),
            Some('\\') | None => out.push('\\'),
            Some(other) => {
                out.push('\\');
                out.push(other);
            }
        }
    }
}

/// Splits where a pattern matches. A match of nothing counts between two letters only, not at an end of the
/// text or right behind a match, as PostgreSQL has it.
fn split<'a>(regex: &Matcher, text: &'a str) -> error::Result<Vec<&'a str>> {
    let (mut parts, mut from) = (Vec::new(), 0);
    // At most each second match is passed over.
    let all = regex.matches(text, 0, 2 * PARTS_MAX + 4)?;
    for found in all.iter().filter_map(|groups| groups[0].as_ref()) {
        let of_nothing = found.is_empty();
        if of_nothing && (found.start == from || found.start == text.len()) {
            continue;
        }
        parts.push(&text[from..found.start]);
        from = found.end;
        if parts.len() > PARTS_MAX {
            return Err(Error::new("54000", format!("a text of more than {PARTS_MAX} parts")));
        }
    }
    parts.push(&text[from..]);
    Ok(parts)
}
