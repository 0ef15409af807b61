//! The stop words and the stems of English, by Porter's second algorithm as in Snowball 2.
//!
//! Stored vectors and indexes hold these stems, so they must never change.

use rust_stemmers::{Algorithm, Stemmer};

/// PostgreSQL's, in ascending order.
#[rustfmt::skip]
const STOP_WORDS: &[&str] = &[
    "a", "about", "above", "after", "again", "against", "all", "am", "an", "and", "any", "are",
    "as", "at", "be", "because", "been", "before", "being", "below", "between", "both", "but", "by",
    "can", "did", "do", "does", "doing", "don", "down", "during", "each", "few", "for", "from",
    "further", "had", "has", "have", "having", "he", "her", "here", "hers", "herself", "him",
    "himself", "his", "how", "i", "if", "in", "into", "is", "it", "its", "itself", "just", "me",
    "more", "most", "my", "myself", "no", "nor", "not", "now", "of", "off", "on", "once", "only",
    "or", "other", "our", "ours", "ourselves", "out", "over", "own", "s", "same", "she", "should",
    "so", "some", "such", "t", "than", "that", "the", "their", "theirs", "them", "themselves",
    "then", "there", "these", "they", "this", "those", "through", "to", "too", "under", "until",
    "up", "very", "was", "we", "were", "what", "when", "where", "which", "while", "who", "whom",
    "why", "will", "with", "you", "your", "yours", "yourself", "yourselves",
];

/// PostgreSQL leaves a longer word as it is.
const STEMMED_BYTES_MAX: usize = 1_000;

/// Returns the stem of a word in lower case; `None` for a stop word.
pub(crate) fn stem(word: &str) -> Option<String> {
    if word.len() > STEMMED_BYTES_MAX {
        return Some(word.to_owned());
    }
    let is_kept = STOP_WORDS.binary_search(&word).is_err();
    is_kept.then(|| Stemmer::create(Algorithm::English).stem(word).into_owned())
}
