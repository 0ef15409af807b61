//! The stop words and the stems of English, by Porter's second algorithm as in Snowball 2.
//!
//! Stored vectors and indexes hold these stems, so they must never change.

/// In ascending order.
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

/// Whole words.
#[rustfmt::skip]
const IRREGULAR: Replacements = &[
    ("skis", "ski"), ("skies", "sky"), ("dying", "die"), ("lying", "lie"), ("tying", "tie"),
    ("idly", "idl"), ("gently", "gentl"), ("ugly", "ugli"), ("early", "earli"), ("only", "onli"),
    ("singly", "singl"), ("sky", "sky"), ("news", "news"), ("howe", "howe"), ("atlas", "atlas"),
    ("cosmos", "cosmos"), ("bias", "bias"), ("andes", "andes"),
];

/// The suffixes of step 2.
#[rustfmt::skip]
const OUTER: Replacements = &[
    ("tional", "tion"), ("enci", "ence"), ("anci", "ance"), ("abli", "able"), ("entli", "ent"),
    ("izer", "ize"), ("ization", "ize"), ("ational", "ate"), ("ation", "ate"), ("ator", "ate"),
    ("alism", "al"), ("aliti", "al"), ("alli", "al"), ("fulness", "ful"), ("ousli", "ous"),
    ("ousness", "ous"), ("iveness", "ive"), ("iviti", "ive"), ("biliti", "ble"), ("bli", "ble"),
    ("ogi", "og"), ("fulli", "ful"), ("lessli", "less"), ("li", ""),
];

/// The suffixes of step 3.
#[rustfmt::skip]
const MIDDLE: Replacements = &[
    ("tional", "tion"), ("ational", "ate"), ("alize", "al"), ("icate", "ic"), ("iciti", "ic"),
    ("ical", "ic"), ("ful", ""), ("ness", ""), ("ative", ""),
];

/// The suffixes of step 4.
#[rustfmt::skip]
const INNER: Replacements = &[
    ("al", ""), ("ance", ""), ("ence", ""), ("er", ""), ("ic", ""), ("able", ""), ("ible", ""),
    ("ant", ""), ("ement", ""), ("ment", ""), ("ent", ""), ("ism", ""), ("ate", ""), ("iti", ""),
    ("ous", ""), ("ive", ""), ("ize", ""), ("ion", ""),
];

/// These only seem to be forms of verbs.
const UNINFLECTED: [&str; 8] =
    ["inning", "outing", "canning", "herring", "earring", "proceed", "exceed", "succeed"];
/// A `y` that is a consonant is held as `Y`.
const VOWELS: [char; 6] = ['a', 'e', 'i', 'o', 'u', 'y'];
/// PostgreSQL leaves a longer word as it is.
const STEMMED_BYTES_MAX: usize = 1_000;

type Replacements = &'static [(&'static str, &'static str)];

/// Returns the stem of a word in lower case; `None` for a stop word.
pub(super) fn stem(written: &str) -> Option<String> {
    if STOP_WORDS.binary_search(&written).is_ok() {
        return None;
    }
    if let Some((_, stem)) = IRREGULAR.iter().find(|(own, _)| *own == written) {
        return Some((*stem).to_owned());
    }
    if written.chars().count() < 3 || written.len() > STEMMED_BYTES_MAX {
        return Some(written.to_owned());
    }
    let mut word = String::with_capacity(written.len());
    for c in written.chars() {
        word.push(if c == 'y' && (word.is_empty() || word.ends_with(VOWELS)) { 'Y' } else { c });
    }
    let prefix = ["gener", "commun", "arsen"].into_iter().find(|own| word.starts_with(own));
    let first = prefix.map_or_else(|| after_syllable(&word, 0), str::len);
    let second = after_syllable(&word, first);
    drop_plural(&mut word);
    if !UNINFLECTED.contains(&word.as_str()) {
        drop_inflection(&mut word, first);
        drop_suffixes(&mut word, [first, second]);
    }
    Some(word.replace('Y', "y"))
}

/// Returns the end of the first consonant after a vowel, where Porter's regions begin.
fn after_syllable(word: &str, start: usize) -> usize {
    let from_vowel = word[start..].trim_start_matches(|c| !VOWELS.contains(&c));
    let mut rest = from_vowel.trim_start_matches(VOWELS).chars();
    rest.next();
    word.len() - rest.as_str().len()
}

fn ends_short(word: &str) -> bool {
    let mut vowels = word.chars().rev().map(|c| VOWELS.contains(&c));
    match [vowels.next(), vowels.next(), vowels.next()] {
        [Some(false), Some(true), Some(false)] => !word.ends_with(['w', 'x', 'Y']),
        last => last == [Some(false), Some(true), None],
    }
}

fn drop_plural(word: &mut String) {
    let dropped = if word.ends_with("sses") {
        2
    } else if word.ends_with("ied") || word.ends_with("ies") {
        1 + usize::from(word.chars().count() > 4)
    } else {
        let stem = word.strip_suffix('s').filter(|stem| !stem.ends_with(['u', 's']));
        stem.is_some_and(|stem| stem.chars().rev().skip(1).any(|c| VOWELS.contains(&c))).into()
    };
    word.truncate(word.len() - dropped);
}

fn drop_inflection(word: &mut String, region: usize) {
    let bare = word.strip_suffix("ly").unwrap_or(word);
    if let Some(stem) = bare.strip_suffix("eed") {
        if stem.len() >= region {
            word.truncate(stem.len() + "ee".len());
        }
    } else if let Some(stem) = bare.strip_suffix("ed").or(bare.strip_suffix("ing"))
        && stem.contains(VOWELS)
    {
        word.truncate(stem.len());
        if matches!(word.as_bytes(), [.., one, other] if one == other && b"bdfgmnprt".contains(one))
        {
            word.pop();
        } else if ["at", "bl", "iz"].iter().any(|end| word.ends_with(end))
            || (word.len() == region && ends_short(word))
        {
            word.push('e');
        }
    }
    if let Some(stem) = word.strip_suffix(['y', 'Y'])
        && !stem.ends_with(VOWELS)
        && stem.chars().count() > 1
    {
        word.replace_range(stem.len().., "i");
    }
}

fn drop_suffixes(word: &mut String, [first, second]: [usize; 2]) {
    for (suffixes, region) in [(OUTER, first), (MIDDLE, first), (INNER, second)] {
        let found = suffixes.iter().filter(|(suffix, _)| word.ends_with(suffix));
        let Some(&(suffix, new)) = found.max_by_key(|(suffix, _)| suffix.len()) else { continue };
        let stem = &word[..word.len() - suffix.len()];
        let fits = match suffix {
            "ogi" => stem.ends_with('l'),
            "li" => stem.ends_with(|c| "cdeghkmnrt".contains(c)),
            "ative" => stem.len() >= second,
            "ion" => stem.ends_with(['s', 't']),
            _ => true,
        };
        if fits && stem.len() >= region {
            word.replace_range(stem.len().., new);
        }
    }
    let is_silent = match word.strip_suffix('e') {
        Some(stem) => stem.len() >= second || (stem.len() >= first && !ends_short(stem)),
        None => word.ends_with("ll") && word.len() > second,
    };
    word.truncate(word.len() - usize::from(is_silent));
}
