//! `tsvector`: the lexemes of a document, each with the positions at which it occurs.

use std::collections::BTreeMap;
use std::ops::Bound;

use model::sqlstate::PROGRAM_LIMIT_EXCEEDED;

use super::{Scanner, Term, WEIGHTS, check_lexeme, is_space, quoted, take_bytes, take_lexeme};
use crate::error::{Error, Result};

/// Later words all get this position.
pub const POSITION_MAX: u16 = (1 << POSITION_BITS) - 1;
const POSITION_BITS: u16 = 14;
/// Further occurrences of a lexeme are dropped.
const OCCURRENCES_MAX: usize = 256;
/// The most bytes of all lexemes, as in PostgreSQL.
const BYTES_MAX: usize = (1 << 20) - 1;

/// The occurrences of each lexeme, by ascending positions. A stripped lexeme has none.
#[derive(Debug, Default)]
pub struct Vector(pub BTreeMap<String, Vec<Occurrence>>);

/// A word of a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Occurrence {
    /// Counts words from 1.
    pub position: u16,
    /// From 0 for D to 3 for A.
    pub weight: u8,
}

impl Occurrence {
    /// Makes one at a position, or else at the last that there is.
    pub fn new(position: usize, weight: u8) -> Self {
        Self { position: position.min(POSITION_MAX.into()) as u16, weight }
    }
}

impl Vector {
    /// Reads `fat:2,4A 'black cat'`.
    pub fn parse(text: &str) -> Result<Self> {
        let mut scanner = Scanner { type_name: "tsvector", text, rest: text };
        let mut vector = Self::default();
        while scanner.has_more() {
            let (lexeme, mut all) = (scanner.lexeme(&[])?, Vec::new());
            while scanner.take(if all.is_empty() { ':' } else { ',' }) {
                let position = scanner.number()? as usize;
                let weight =
                    if scanner.take('*') { super::weight_of('A') } else { scanner.weight() };
                all.push(Occurrence::new(position, weight.unwrap_or(0)));
                if position == 0 || scanner.next_if(|c| c != ',' && !is_space(c)).is_some() {
                    return Err(scanner.invalid());
                }
            }
            vector.add(lexeme, all);
        }
        Ok(vector)
    }

    /// Adds occurrences of a lexeme. Of two at one position, the greater weight stays.
    pub fn add(&mut self, lexeme: String, occurrences: impl IntoIterator<Item = Occurrence>) {
        let all = self.0.entry(lexeme).or_default();
        for new in occurrences {
            match all.binary_search_by_key(&new.position, |one| one.position) {
                Ok(at) => all[at] = all[at].max(new),
                Err(at) => all.insert(at, new),
            }
            all.truncate(OCCURRENCES_MAX);
        }
    }

    /// Returns the lexemes that a term names, whatever their weights are.
    pub fn find<'a>(&'a self, term: &'a Term) -> impl Iterator<Item = (&'a str, &'a [Occurrence])> {
        let from = self.0.range::<str, _>((Bound::Included(&*term.lexeme), Bound::Unbounded));
        from.map(|(lexeme, all)| (&**lexeme, &**all)).take_while(|(lexeme, _)| term.names(lexeme))
    }

    /// Returns its string.
    ///
    /// # Errors
    /// 54000 if it is too large.
    pub fn stored(&self) -> Result<String> {
        if self.0.keys().map(String::len).sum::<usize>() > BYTES_MAX {
            let message = format!("the lexemes of a tsvector have more than {BYTES_MAX} bytes");
            return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message));
        }
        let mut text = String::new();
        for (lexeme, all) in &self.0 {
            check_lexeme(lexeme)?;
            text.extend((!text.is_empty()).then_some(' '));
            text += &quoted(lexeme);
            for (at, one) in all.iter().enumerate() {
                text.push(if at == 0 { ':' } else { ',' });
                text += &one.position.to_string();
                text.extend((one.weight > 0).then(|| WEIGHTS[usize::from(one.weight)]));
            }
        }
        Ok(text)
    }

    pub(crate) fn to_binary(&self) -> Vec<u8> {
        let mut bytes = (self.0.len() as u32).to_be_bytes().to_vec();
        for (lexeme, all) in &self.0 {
            bytes.extend(lexeme.bytes().chain([0]).chain((all.len() as u16).to_be_bytes()));
            for one in all {
                bytes.extend((u16::from(one.weight) << POSITION_BITS | one.position).to_be_bytes());
            }
        }
        bytes
    }

    pub(crate) fn from_binary(mut rest: &[u8]) -> Option<Self> {
        let mut vector = Self::default();
        for _ in 0..u32::from_be_bytes(take_bytes(&mut rest)?) {
            let lexeme = take_lexeme(&mut rest)?;
            let all = (0..u16::from_be_bytes(take_bytes(&mut rest)?)).map(|_| {
                let both = u16::from_be_bytes(take_bytes(&mut rest)?);
                Some(Occurrence {
                    position: both & POSITION_MAX,
                    weight: (both >> POSITION_BITS) as u8,
                })
            });
            vector.add(lexeme, all.collect::<Option<Vec<_>>>()?);
        }
        rest.is_empty().then_some(vector)
    }
}
