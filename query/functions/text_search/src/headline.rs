//! `ts_headline`: chooses the excerpts of a document that PostgreSQL 15 does, and marks the words of a query.
//!
//! A *cover* is a shortest run of tokens that matches the query.

use std::cmp::Reverse;
use std::ops::Range;

use expressions::functions::size_limits::check_batch;
use model::sqlstate::{INVALID_TEXT_REPRESENTATION, PROGRAM_LIMIT_EXCEEDED};
use values::error::{Error, Result};
use values::spatial::invalid;
use values::text_search::{Occurrence, Query, Term};
use values::token;

use crate::configuration::Configuration;
use crate::matching::matches;
use crate::tokens::{self, Kind, Token, span};

/// The most entries of a document, which take about 100 MB.
const ENTRIES_MAX: usize = 2_000_000;

/// The arguments of a call, without its document.
pub(crate) struct Headline {
    configuration: Configuration,
    query: Query,
    words_min: usize,
    words_max: usize,
    short_word_bytes: usize,
    fragments_max: usize,
    shows_all: bool,
    start_mark: String,
    stop_mark: String,
    delimiter: String,
}

/// A token, once for each term that names it.
struct Entry<'a> {
    token: Token<'a>,
    position: u16,
    term: Option<&'a Term>,
    is_repeat: bool,
}

struct Document<'a> {
    options: &'a Headline,
    entries: Vec<Entry<'a>>,
    /// How many words stand before each entry, and before the end.
    words_before: Vec<usize>,
}

impl Headline {
    pub(crate) fn new(configuration: Configuration, query: Query, options: &str) -> Result<Self> {
        let mut own = Self {
            configuration,
            query,
            words_min: 15,
            words_max: 35,
            short_word_bytes: 3,
            fragments_max: 0,
            shows_all: false,
            start_mark: "<b>".to_owned(),
            stop_mark: "</b>".to_owned(),
            delimiter: " ... ".to_owned(),
        };
        let malformed = || Error::syntax(format!("invalid parameter list format: \"{options}\""));
        let mut rest = options;
        while !rest.chars().all(is_separator) {
            let (name, after) = rest.split_once('=').ok_or_else(malformed)?;
            let (value, after) = option_value(after.trim_start()).ok_or_else(malformed)?;
            own.set(name.trim_matches(is_separator).trim_matches('"'), value)?;
            rest = after;
        }
        if !own.shows_all && !(1..own.words_max).contains(&own.words_min) {
            return Err(invalid("MinWords must be positive, and less than MaxWords"));
        }
        Ok(own)
    }

    pub(crate) fn of(&self, text: &str) -> Result<String> {
        let document = Document::new(self, text)?;
        let mut excerpts = match self.fragments_max {
            0 if self.shows_all => Vec::from_iter(Some(0..document.entries.len())),
            0 => Vec::from_iter(document.best_excerpt()?),
            _ => document.best_fragments()?,
        };
        if excerpts.is_empty() {
            excerpts.push(0..document.after_words(0, self.words_min));
        }
        excerpts.sort_by_key(|excerpt| excerpt.start);
        let (mut shown, mut end) = (String::new(), 0);
        for excerpt in excerpts {
            let start = excerpt.start.max(end);
            if end > 0 && document.entries[end..start].iter().any(|entry| !entry.is_repeat) {
                shown += &self.delimiter;
            }
            end = excerpt.end.max(start);
            for entry in document.entries[start..end].iter().filter(|entry| !entry.is_repeat) {
                match entry.token.kind {
                    Kind::Hyphenated | Kind::Url => {}
                    Kind::Tag if !self.shows_all => shown.push(' '),
                    _ if entry.term.is_none() => shown += entry.token.text,
                    _ => shown.extend([&*self.start_mark, entry.token.text, &*self.stop_mark]),
                }
                check_batch(shown.len(), shown.len())?;
            }
        }
        Ok(shown)
    }

    fn set(&mut self, name: &str, value: String) -> Result<()> {
        let count = || match value.trim().parse::<i32>() {
            Ok(count) => {
                usize::try_from(count).map_err(|_| invalid(format!("{name} must not be negative")))
            }
            Err(_) => {
                Err(Error::new(INVALID_TEXT_REPRESENTATION, format!("{name} must be an integer")))
            }
        };
        match name.to_lowercase().as_str() {
            "minwords" => self.words_min = count()?,
            "maxwords" => self.words_max = count()?,
            "shortword" => self.short_word_bytes = count()?,
            "maxfragments" => self.fragments_max = count()?,
            "highlightall" => {
                self.shows_all =
                    ["1", "on", "t", "true", "y", "yes"].contains(&&*value.to_lowercase())
            }
            "startsel" => self.start_mark = value,
            "stopsel" => self.stop_mark = value,
            "fragmentdelimiter" => self.delimiter = value,
            _ => return Err(invalid(format!("unrecognized headline parameter: \"{name}\""))),
        }
        Ok(())
    }
}

impl<'a> Document<'a> {
    fn new(options: &'a Headline, text: &'a str) -> Result<Self> {
        let (mut entries, mut count) = (Vec::new(), 0);
        let terms: Vec<_> = options.query.terms().collect();
        tokens::split(text, |token| {
            if entries.len() > ENTRIES_MAX {
                return;
            }
            let lexeme = options.configuration.lexeme(token, &mut count).unwrap_or_default();
            let position = Occurrence::new(count, 0).position;
            let mut own = terms.iter().copied().filter(|term| term.names(&lexeme));
            entries.push(Entry { token, position, term: own.next(), is_repeat: false });
            entries.extend(own.map(|term| Entry {
                token,
                position,
                term: Some(term),
                is_repeat: true,
            }));
        })?;
        if entries.len() > ENTRIES_MAX {
            let message = format!("ts_headline reads at most {ENTRIES_MAX} tokens and matches");
            return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message)
                .hint("shorten the document or the query"));
        }
        let mut words_before = vec![0];
        for (at, entry) in entries.iter().enumerate() {
            let is_word = matches!(
                entry.token.kind,
                Kind::Word | Kind::Address | Kind::Number | Kind::Markup
            );
            words_before.push(words_before[at] + usize::from(is_word));
        }
        Ok(Self { options, entries, words_before })
    }

    fn words(&self, run: Range<usize>) -> usize {
        self.words_before[run.end] - self.words_before[run.start]
    }

    /// Returns the end of the shortest run from `start` that has so many words, or that of the document.
    fn after_words(&self, start: usize, count: usize) -> usize {
        let wanted = self.words_before[start] + count;
        self.words_before.partition_point(|own| *own < wanted).clamp(start, self.entries.len())
    }

    fn is_hit(&self, at: usize) -> bool {
        self.entries[at].term.is_some() && !self.entries[at].is_repeat
    }

    fn hits(&self, run: Range<usize>) -> usize {
        run.filter(|at| self.is_hit(*at)).count()
    }

    /// Returns whether an excerpt may begin or end with an entry.
    fn is_edge(&self, at: usize) -> bool {
        let Token { kind, text } = self.entries[at].token;
        self.is_hit(at)
            || (matches!(kind, Kind::Word | Kind::Address)
                && text.len() > self.options.short_word_bytes)
    }

    fn covers(&self) -> Result<Vec<Range<usize>>> {
        let Headline { words_max, fragments_max, ref query, .. } = *self.options;
        let length_max = (words_max * 10).max(100).saturating_mul(fragments_max.max(1));
        let named: Vec<_> =
            self.entries.iter().enumerate().filter(|(_, one)| one.term.is_some()).collect();
        let mut covers = Vec::new();
        for (first, &(start, _)) in named.iter().enumerate() {
            for last in (first..named.len()).take_while(|last| named[*last].0 - start < length_max)
            {
                token::check()?;
                let positions = |term: &Term| {
                    let run = named[first..=last].iter().map(|(_, entry)| entry);
                    let own = run.filter(|one| one.term.is_some_and(|own| std::ptr::eq(own, term)));
                    Some(own.map(|one| one.position.into()).collect())
                };
                if matches(query, &positions) {
                    covers.push(start..named[last].0 + 1);
                    break;
                }
            }
        }
        Ok(covers)
    }

    fn best_excerpt(&self) -> Result<Option<Range<usize>>> {
        let mut rated = Vec::new();
        for cover in self.covers()? {
            token::check()?;
            let (run, hits) = self.excerpt(&cover);
            rated.push(((run.end >= cover.end, hits, self.is_edge(run.end - 1)), run));
        }
        Ok(rated.into_iter().min_by_key(|(rating, _)| Reverse(*rating)).map(|(_, run)| run))
    }

    /// Cuts or extends a cover to the wanted length, and counts its hits.
    fn excerpt(&self, cover: &Range<usize>) -> (Range<usize>, usize) {
        let Headline { words_min, words_max, .. } = *self.options;
        let (mut start, mut end) = (cover.start, self.after_words(cover.start, words_max));
        if self.words(cover.clone()) >= words_max {
            // PostgreSQL begins to drop with the entry after the cut.
            let from = (end + 1).min(cover.end);
            let stays =
                |at: &usize| self.is_edge(at - 1) || self.words(*at..from) >= words_max - words_min;
            let kept = (start + 1..=from).rfind(stays).unwrap_or(start + 1);
            return (start..kept.min(end), self.hits(start..end));
        }
        let is_enough = |run, edge| self.words(run) >= words_min && self.is_edge(edge);
        end = (cover.end..end).find(|end| is_enough(start..*end, end - 1)).unwrap_or(end);
        if self.words(start..end) < words_min {
            let fits = |at: &usize| self.words(*at..end) >= words_max || is_enough(*at..end, *at);
            start = (0..start).rfind(fits).unwrap_or(0);
        }
        (start..end, self.hits(start..end))
    }

    fn best_fragments(&self) -> Result<Vec<Range<usize>>> {
        let mut pieces = Vec::new();
        for mut cover in self.covers()? {
            while !cover.is_empty() {
                token::check()?;
                let start = cover.clone().find(|at| self.is_hit(*at)).unwrap_or(cover.end - 1);
                let cut = self.after_words(start, self.options.words_max).min(cover.end);
                let (mut end, mut words) = (cover.end, self.words(start..cut));
                if cut + 1 < end {
                    end = (start..=cut).rfind(|at| self.is_hit(*at)).unwrap_or(start) + 1;
                    words = words.saturating_sub(self.words(end..cut + 1));
                }
                pieces.push((self.hits(start..cut), words, start..end));
                cover.start = end;
            }
        }
        pieces.sort_by_key(|(hits, words, _)| (Reverse(*hits), *words));
        let mut chosen: Vec<Range<usize>> = Vec::new();
        for (_, words, piece) in pieces {
            token::check()?;
            let is_apart =
                |other: &Range<usize>| other.end <= piece.start || piece.end <= other.start;
            if chosen.len() < self.options.fragments_max && chosen.iter().all(is_apart) {
                chosen.push(self.widened(
                    piece,
                    self.options.words_max.saturating_sub(words),
                    &chosen,
                ));
            }
        }
        Ok(chosen)
    }

    /// Adds at most `room` words around a fragment, up to the others.
    fn widened(&self, own: Range<usize>, room: usize, others: &[Range<usize>]) -> Range<usize> {
        let is_free = |at: &usize| {
            self.entries[*at].is_repeat || !others.iter().any(|other| other.contains(at))
        };
        let before = (0..own.start)
            .rev()
            .take_while(|at| is_free(at) && self.words(at + 1..own.start) < room / 2);
        let start = before.filter(|at| self.is_edge(*at)).last().unwrap_or(own.start);
        let after = own.end..self.after_words(own.end, room - self.words(start..own.start));
        let last = after.take_while(is_free).filter(|at| self.is_edge(*at)).last();
        start..last.map_or(own.end, |last| last + 1)
    }
}

fn is_separator(c: char) -> bool {
    c == ',' || c.is_whitespace()
}

/// Splits off the value of an option, which may be in quotes.
fn option_value(text: &str) -> Option<(String, &str)> {
    let quote = text.chars().next()?;
    let Some(mut rest) = text.strip_prefix(['"', '\'']) else {
        let first = quote.len_utf8();
        let (value, rest) = text.split_at(first + span(&text[first..], |c| !is_separator(c)));
        return Some((value.to_owned(), rest));
    };
    let mut value = String::new();
    loop {
        let (part, after) = rest.split_once(quote)?;
        value += part;
        let Some(after_double) = after.strip_prefix(quote) else { return Some((value, after)) };
        value.push(quote);
        rest = after_double;
    }
}
