//! Expressions mean what they mean in Go. The matches below are the answers of InfluxDB 1.6, built with Go.

#![allow(clippy::unwrap_used, reason = "tests stop where they do not get what they want")]

use go_regex::{Pattern, alternatives, anchored};

/// An expression, a text that it matches as a whole, and one that it does not.
const CASES: &[(&str, &str, &str)] = &[
    (r"\d\w", "1a", "٣é"),
    (r"\D\W\S", "٣é\u{a0}", "1a "),
    (r"\s", " ", "\u{a0}"),
    (r"a\b.", "aé", "ab"),
    (r"a\B.", "ab", "aé"),
    (r".\B-", "é-", "a-"),
    (r"a|b.", "bc", "ab"),
    (r"a{2}", "aa", "a{2}"),
    (r"a{2,}b{0,10}", "aaab", "ab"),
    (r"{a,b}", "{a,b}", "a"),
    (r"a{,2}", "a{,2}", "aa"),
    (r"a{1,2,3}", "a{1,2,3}", "aa"),
    (r"a{01}", "a{01}", "a"),
    (r"\Qa.b\E.", "a.bc", "axbc"),
    (r"\<[[:alpha:]\d]\>", "<7>", "7"),
    (r"[[:^xdigit:]]", "g", "f"),
    (r"[[:]+", "[:", "]"),
    (r"[[a&&~~]+", "[&a~", "b"),
    (r"[]a]+", "]a", "b"),
    (r"[^]a]", "b", "]"),
    (r"[]-a]", "_", "-"),
    (r"[\w-]+", "a-1", "."),
    (r"[\w-.]+", "a-.", ","),
    (r"[\pL-1]+", "é-1", "2"),
    (r"[+--]", ",", "."),
    (r"[--0]", ".", ","),
    (r"[a-c-e]+", "b-e", "d"),
    (r"[\x41-\x43-z]+", "B-z", "D"),
    (r"\p{Greek}\PL\x{e9}", "α1é", "a1é"),
    (r"(?i)é[a-c]", "ÉB", "eb"),
];

#[test]
fn both_forms_match_what_go_matches() {
    for (text, matching, other) in CASES {
        let (pattern, whole) =
            (Pattern::new(&format!("^(?:{text})$")).unwrap(), anchored(text).unwrap());
        assert!(pattern.is_match(matching) && !pattern.is_match(other), "{text}");
        assert!(whole.is_match(matching) && !whole.is_match(other), "{text}");
    }
}

#[test]
fn a_pattern_matches_anywhere_but_not_within_a_character() {
    assert!(Pattern::new("b").unwrap().is_match("abc"));
    let no_boundary = Pattern::new(r"\B").unwrap();
    assert!(no_boundary.is_match("é") && !no_boundary.is_match("aéa"));
}

#[test]
fn a_dot_matches_a_line_break_only_when_anchored() {
    assert!(anchored("a.b").unwrap().is_match("a\nb"));
    assert!(!Pattern::new("a.b").unwrap().is_match("a\nb"));
}

#[test]
fn groups_keep_their_numbers_and_names() {
    let captures = anchored(r"\b(\w)\B(?P<rest>.*)").unwrap().captures("abc").unwrap();
    assert_eq!((&captures[1], &captures[2], &captures["rest"]), ("a", "bc", "bc"));
}

#[test]
fn common_mistakes_are_worded_as_in_go() {
    for (text, reason) in [
        ("(a", "missing closing ): `(a`"),
        ("a)(b", "unexpected ): `a)(b`"),
        ("a[b", "missing closing ]: `[b`"),
        ("*a", "missing argument to repetition operator: `*`"),
    ] {
        let expected = format!("error parsing regexp: {reason}");
        assert_eq!(Pattern::new(text).unwrap_err(), expected);
        assert_eq!(anchored(text).unwrap_err(), expected);
    }
}

#[test]
fn expressions_that_end_too_early_are_refused() {
    for text in
        [r"a\", "[", "[^", "[]", "[a-", r"[a\", "[[:alpha:]", r"\p", r"\p{L", r"\x4", r"\xé"]
    {
        assert!(Pattern::new(text).is_err() && anchored(text).is_err(), "{text}");
    }
}

#[test]
fn expressions_that_are_too_large_are_refused() {
    let classes = |count: usize| format!("[{}]", r"\pL".repeat(count));
    assert!(Pattern::new(&classes(100)).is_ok() && anchored(&classes(100)).is_ok());
    for text in [classes(101).as_str(), "(a{1000}){1000}"] {
        assert!(Pattern::new(text).is_err() && anchored(text).is_err(), "{text}");
    }
}

#[test]
fn a_list_of_values_needs_no_regular_expression() {
    let listed = |text| alternatives(text).map(|all| all.join(" "));
    assert_eq!(listed(r"(b\.1|a|a)").as_deref(), Some("a b.1"));
    assert_eq!(listed("a|").as_deref(), Some(" a"));
    assert_eq!(["a.|b", "(a)|(b)", r"\d"].map(listed), [None, None, None]);
}

#[test]
fn a_pattern_is_a_list_only_if_all_its_values_are_anchored() {
    let listed = |text| Pattern::new(text).unwrap().alternatives().map(|all| all.join(" "));
    assert_eq!(listed(r"^(a\.b|c\-d)$").as_deref(), Some("a.b c-d"));
    assert_eq!(listed(r"^a\|b$").as_deref(), Some("a|b"));
    assert_eq!(["^a|b$", "^(a)|(b)$", r"^a\$", "a"].map(listed), [None, None, None, None]);
}
