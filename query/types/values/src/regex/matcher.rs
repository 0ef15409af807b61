//! Finds the matches of a pattern: with the library, which takes linear time, wherever that gives the right ones.

use std::cell::Cell;
use std::ops::Range;

use model::sqlstate::FEATURE_NOT_SUPPORTED;
use regex::Regex;

use super::search::Search;
use super::tree::Tree;
use super::{Options, compiled, translated};
use crate::error::Result;

/// The steps that a matcher may save up, and those that each byte of a text earns it.
const STEPS_MAX: usize = 50_000_000;
const STEPS_PER_BYTE: usize = 2_000;

/// The bytes of a match, then those of each of its groups.
pub type Groups = Vec<Option<Range<usize>>>;

/// A compiled regular expression.
pub struct Matcher {
    engine: Engine,
    steps_left: Cell<usize>,
}

enum Engine {
    Library(Regex),
    /// The library finds where a match begins, and the tree the ends that may differ.
    Both(Regex, Tree),
    /// For back references and look-around.
    Tree(Tree),
}

impl Matcher {
    /// Compiles a pattern.
    ///
    /// # Errors
    /// 2201B for an invalid pattern, 22023 for an unknown flag.
    pub fn new(pattern: &str, flags: &str) -> Result<Self> {
        let (options, body) = Options::read(pattern, flags)?;
        let engine = match translated(pattern, flags) {
            Err(error) if error.sqlstate == FEATURE_NOT_SUPPORTED => {
                Engine::Tree(Tree::parse(body, &options)?)
            }
            text => {
                let library = compiled(&text?)?;
                let may_differ =
                    options.is_strict && !options.is_literal && body.contains(['|', '?', '(']);
                match may_differ.then(|| Tree::parse(body, &options)) {
                    Some(Ok(tree)) if tree.is_ambiguous => Engine::Both(library, tree),
                    _ => Engine::Library(library),
                }
            }
        };
        Ok(Self { engine, steps_left: Cell::new(STEPS_MAX) })
    }

    /// Returns whether a text has a match.
    pub fn is_match(&self, text: &str) -> Result<bool> {
        match &self.engine {
            Engine::Library(library) | Engine::Both(library, _) => Ok(library.is_match(text)),
            Engine::Tree(_) => Ok(!self.matches(text, 0, 1)?.is_empty()),
        }
    }

    /// Returns the first matches from a byte on.
    ///
    /// # Errors
    /// 54000 if they take too many steps.
    pub fn matches(&self, text: &str, mut at: usize, count_max: usize) -> Result<Vec<Groups>> {
        let steps_left = &self.steps_left;
        steps_left.set(STEPS_MAX.min(steps_left.get() + (text.len() + 1) * STEPS_PER_BYTE));
        let search = |tree| Search { tree, text, steps_left };
        let starts =
            if let Engine::Tree(tree) = &self.engine { search(tree).starts()? } else { Vec::new() };
        let mut found = Vec::new();
        while found.len() < count_max && at <= text.len() {
            let next: Option<Groups> = match &self.engine {
                Engine::Library(library) => first_match(library, text, at),
                Engine::Both(library, tree) if tree.divides_alike => {
                    let Some(groups) = first_match(library, text, at) else { break };
                    match &groups[0] {
                        Some(whole) if !search(tree).is_longest(whole)? => {
                            search(tree).within(whole.start..text.len())?
                        }
                        _ => Some(groups),
                    }
                }
                Engine::Both(library, tree) => {
                    let Some(first) = library.find_at(text, at) else { break };
                    let limit =
                        if tree.root.is_lazy() == Some(true) { first.end() } else { text.len() };
                    search(tree).within(first.start()..limit)?
                }
                Engine::Tree(tree) => {
                    search(tree).first(&starts[starts.partition_point(|start| *start < at)..])?
                }
            };
            let Some(whole) = next.as_ref().and_then(|groups| groups[0].clone()) else { break };
            let letter = text[whole.end..].chars().next().map_or(1, char::len_utf8);
            at = if whole.is_empty() { whole.end + letter } else { whole.end };
            found.extend(next);
        }
        Ok(found)
    }
}

fn first_match(library: &Regex, text: &str, at: usize) -> Option<Groups> {
    if library.captures_len() == 1 {
        return library.find_at(text, at).map(|whole| vec![Some(whole.range())]);
    }
    library.captures_at(text, at).map(|all| all.iter().map(|group| Some(group?.range())).collect())
}
