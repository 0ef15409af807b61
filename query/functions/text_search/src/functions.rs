//! The functions and operators of full-text search.
//!
//! Their names are PostgreSQL's behind `__ts_`. The analyzer resolves a call by PostgreSQL's
//! signatures, and passes the name of the configuration as the first argument.

use std::collections::HashSet;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::Float32Type;
use expressions::overloads::Make::{Bool, Double, Integer, Text, Texts};
use expressions::overloads::{Function, Row, function};
use model::sqlstate::{ARRAY_SUBSCRIPT_ERROR, NULL_VALUE_NOT_ALLOWED};
use values::error::{Error, Result};
use values::json::{self, Json, Style};
use values::pg_type::{
    CHAR_ARRAY, FLOAT4_ARRAY, INT8, JSON, JSONB, TEXT, TEXT_ARRAY, TSQUERY, TSVECTOR,
};
use values::spatial::invalid;
use values::text_search::{Join, Node, Occurrence, Query, Vector, weight_of};

use crate::configuration::{Configuration, term, web_search};
use crate::headline::Headline;
use crate::matching::matches_vector;
use crate::rank::Ranking;

const TEXTS: &[i32] = &[TEXT; 2];
const QUERIES: &[i32] = &[TSQUERY; 2];
const RANKED: &[i32] = &[TSVECTOR, TSQUERY, INT8];
const WEIGHTED: &[i32] = &[FLOAT4_ARRAY, TSVECTOR, TSQUERY, INT8];
const NEXT: Join = Join::Phrase(1);
const USUAL_WEIGHTS: [f32; 4] = [0.1, 0.2, 0.4, 1.0];
/// The parts of JSON that can be chosen for a vector.
const JSON_KINDS: [&str; 5] = ["string", "numeric", "boolean", "key", "all"];

#[rustfmt::skip]
pub(crate) static ALL: &[Function] = &[
    function(&["__ts_to_tsvector", "__ts_json_to_tsvector"], &[TEXT, JSON, JSONB], Text(TSVECTOR, of_json)).optional("filter"),
    function(&["__ts_to_tsvector", "__ts_jsonb_to_tsvector"], &[TEXT, JSONB, JSONB], Text(TSVECTOR, of_json)).optional("filter"),
    function(&["__ts_to_tsvector"], TEXTS, Text(TSVECTOR, |row| language(row)?.vector(&[row.text(1)])?.stored().map(Some))),
    function(&["__ts_to_tsquery"], TEXTS, Text(TSQUERY, |row| normalized(row, query(row, 1)?.0, NEXT))),
    function(&["__ts_plainto_tsquery"], TEXTS, Text(TSQUERY, |row| normalized(row, Some(term(row.text(1))), Join::And))),
    function(&["__ts_phraseto_tsquery"], TEXTS, Text(TSQUERY, |row| normalized(row, Some(term(row.text(1))), NEXT))),
    function(&["__ts_websearch_to_tsquery"], TEXTS, Text(TSQUERY, |row| normalized(row, web_search(row.text(1))?, NEXT))),
    function(&["__ts_@@", "__ts_@@@"], &[TSVECTOR, TSQUERY], Bool(|row| Ok(Some(matches_vector(&query(row, 1)?, &vector(row, 0)?))))),
    function(&["__ts_@@", "__ts_@@@"], &[TSQUERY, TSVECTOR], Bool(|row| Ok(Some(matches_vector(&query(row, 0)?, &vector(row, 1)?))))),
    function(&["__ts_ts_rank"], RANKED, Double(|row| ranking(row, 0)?.by_frequency().map(Some))).optional("normalization"),
    function(&["__ts_ts_rank"], WEIGHTED, Double(|row| ranking(row, 1)?.by_frequency().map(Some))).optional("normalization"),
    function(&["__ts_ts_rank_cd"], RANKED, Double(|row| ranking(row, 0)?.by_covers().map(Some))).optional("normalization"),
    function(&["__ts_ts_rank_cd"], WEIGHTED, Double(|row| ranking(row, 1)?.by_covers().map(Some))).optional("normalization"),
    function(&["__ts_ts_headline"], &[TEXT, JSON, TSQUERY, TEXT], Text(JSON, |row| json_headline(row, Style::Compact))).optional("options"),
    function(&["__ts_ts_headline"], &[TEXT, JSONB, TSQUERY, TEXT], Text(JSONB, |row| json_headline(row, Style::Spaced))).optional("options"),
    function(&["__ts_ts_headline"], &[TEXT, TEXT, TSQUERY, TEXT], Text(TEXT, |row| headline(row)?.of(row.text(1)).map(Some))).optional("options"),

    function(&["__ts_||"], &[TSVECTOR; 2], Text(TSVECTOR, concatenated)),
    function(&["__ts_length"], &[TSVECTOR], Integer(|row| Ok(Some(vector(row, 0)?.0.len() as i32)))),
    function(&["__ts_strip"], &[TSVECTOR], Text(TSVECTOR, |row| of_lexemes(vector(row, 0)?.0.into_keys().map(Some).collect()))),
    function(&["__ts_setweight"], &[TSVECTOR, TEXT, TEXT_ARRAY], Text(TSVECTOR, with_weight)).optional("lexemes"),
    function(&["__ts_ts_filter"], &[TSVECTOR, CHAR_ARRAY], Text(TSVECTOR, filtered)),
    function(&["__ts_ts_delete"], &[TSVECTOR, TEXT], Text(TSVECTOR, |row| edited(row, |own, _| own != row.text(1)))),
    function(&["__ts_ts_delete"], &[TSVECTOR, TEXT_ARRAY], Text(TSVECTOR, |row| {
        let unwanted = lexemes(row, 1);
        edited(row, |own, _| !unwanted.contains(own))
    })),
    function(&["__ts_tsvector_to_array"], &[TSVECTOR], Texts(|row| Ok(Some(vector(row, 0)?.0.into_keys().map(Some).collect())))),
    function(&["__ts_array_to_tsvector"], &[TEXT_ARRAY], Text(TSVECTOR, |row| of_lexemes(row.texts(0)))),

    function(&["__ts_&&"], QUERIES, Text(TSQUERY, |row| joined(row, Join::And))),
    function(&["__ts_||"], QUERIES, Text(TSQUERY, |row| joined(row, Join::Or))),
    function(&["__ts_tsquery_phrase", "__ts_<->"], &[TSQUERY, TSQUERY, INT8], Text(TSQUERY, |row| {
        joined(row, Join::phrase(row.integer_or(2, 1))?)
    })).optional("distance"),
    function(&["__ts_tsquery_not"], &[TSQUERY], Text(TSQUERY, |row| {
        Query(query(row, 0)?.0.map(|root| Node::Not(root.into()))).stored().map(Some)
    })),
    function(&["__ts_@>"], QUERIES, Bool(|row| Ok(Some(contains(&query(row, 0)?, &query(row, 1)?))))),
    function(&["__ts_<@"], QUERIES, Bool(|row| Ok(Some(contains(&query(row, 1)?, &query(row, 0)?))))),
    function(&["__ts_numnode"], &[TSQUERY], Integer(|row| Ok(Some(query(row, 0)?.nodes().count() as i32)))),
];

/// Refuses a configuration of full-text search that is not built.
pub fn check_configuration(name: &str) -> Result<()> {
    Configuration::named(name).map(drop)
}

fn language(row: &Row<'_>) -> Result<Configuration> {
    Configuration::named(row.text(0))
}

fn vector(row: &Row<'_>, at: usize) -> Result<Vector> {
    Vector::parse(row.text(at))
}

fn query(row: &Row<'_>, at: usize) -> Result<Query> {
    Query::parse(row.text(at))
}

fn lexemes(row: &Row<'_>, at: usize) -> HashSet<String> {
    row.texts(at).into_iter().flatten().collect()
}

fn required<T>(element: Option<T>, what: &str) -> Result<T> {
    element.ok_or_else(|| {
        Error::new(NULL_VALUE_NOT_ALLOWED, format!("{what} array may not contain nulls"))
    })
}

fn weight(letter: &str) -> Result<u8> {
    let unknown =
        || invalid(format!("unrecognized weight: \"{letter}\"")).hint("write A, B, C or D");
    letter.chars().next().and_then(weight_of).ok_or_else(unknown)
}

fn normalized(row: &Row<'_>, written: Option<Node>, between: Join) -> Result<Option<String>> {
    language(row)?.query(written, between)?.stored().map(Some)
}

fn joined(row: &Row<'_>, join: Join) -> Result<Option<String>> {
    Query(join.of(query(row, 0)?.0, query(row, 1)?.0)).stored().map(Some)
}

fn contains(all: &Query, some: &Query) -> bool {
    let known: HashSet<_> = all.terms().map(|term| &term.lexeme).collect();
    some.terms().all(|term| known.contains(&term.lexeme))
}

fn of_lexemes(all: Vec<Option<String>>) -> Result<Option<String>> {
    let mut vector = Vector::default();
    for lexeme in all {
        vector.add(required(lexeme, "lexeme")?, []);
    }
    if vector.0.contains_key("") {
        return Err(invalid("lexeme array may not contain empty strings"));
    }
    vector.stored().map(Some)
}

/// Changes the lexemes of the first argument, and keeps those for which `edit` returns true.
fn edited(
    row: &Row<'_>,
    edit: impl FnMut(&String, &mut Vec<Occurrence>) -> bool,
) -> Result<Option<String>> {
    let mut vector = vector(row, 0)?;
    vector.0.retain(edit);
    vector.stored().map(Some)
}

fn with_weight(row: &Row<'_>) -> Result<Option<String>> {
    let (weight, chosen) = (weight(row.text(1))?, row.has(2).then(|| lexemes(row, 2)));
    edited(row, |lexeme, all| {
        if chosen.as_ref().is_none_or(|chosen| chosen.contains(lexeme)) {
            all.iter_mut().for_each(|one| one.weight = weight);
        }
        true
    })
}

fn filtered(row: &Row<'_>) -> Result<Option<String>> {
    let weights = row.texts(1).into_iter().map(|letter| weight(&required(letter, "weight")?));
    let weights = weights.collect::<Result<HashSet<_>>>()?;
    edited(row, |_, all| {
        all.retain(|one| weights.contains(&one.weight));
        !all.is_empty()
    })
}

fn concatenated(row: &Row<'_>) -> Result<Option<String>> {
    let mut both = vector(row, 0)?;
    let last = both.0.values().flatten().map(|one| one.position).max().unwrap_or(0);
    for (lexeme, all) in vector(row, 1)?.0 {
        both.add(
            lexeme,
            all.iter().map(|one| Occurrence::new((last + one.position).into(), one.weight)),
        );
    }
    both.stored().map(Some)
}

/// Reads the arguments of a rank whose vector is at `at`, after any weights.
fn ranking(row: &Row<'_>, at: usize) -> Result<Ranking> {
    let mut weights = USUAL_WEIGHTS;
    if at > 0 {
        let given = row.list(0);
        if given.len() < weights.len() {
            return Err(Error::new(
                ARRAY_SUBSCRIPT_ERROR,
                "a rank needs the weights of D, C, B and A",
            ));
        }
        for (weight, given) in weights.iter_mut().zip(given.as_primitive::<Float32Type>()) {
            match required(given, "weight")? {
                given @ 0.0..=1.0 => *weight = given,
                given if given > 1.0 => return Err(invalid("a weight must be at most 1")),
                _ => {}
            }
        }
    }
    let normalization = row.integer_or(at + 2, 0);
    Ok(Ranking { weights, vector: vector(row, at)?, query: query(row, at + 1)?, normalization })
}

fn headline(row: &Row<'_>) -> Result<Headline> {
    Headline::new(language(row)?, query(row, 2)?, if row.has(3) { row.text(3) } else { "" })
}

fn json_headline(row: &Row<'_>, style: Style) -> Result<Option<String>> {
    let (headline, mut document) = (headline(row)?, json::parse(row.text(1))?.value);
    let mut pending = vec![&mut document];
    while let Some(value) = pending.pop() {
        match value {
            Json::Text(text) => *text = headline.of(text)?.into(),
            Json::Array(all) => pending.extend(all.iter_mut().map(|part| &mut part.value)),
            Json::Object(all) => pending.extend(all.iter_mut().map(|(_, part)| &mut part.value)),
            _ => {}
        }
    }
    Ok(Some(json::written(&document, style)))
}

fn of_json(row: &Row<'_>) -> Result<Option<String>> {
    let filter = match json::parse(if row.has(2) { row.text(2) } else { "\"string\"" })?.value {
        Json::Array(all) => all,
        one => vec![one.into()],
    };
    let kinds = filter.iter().map(|part| {
        let is_named =
            |kind: &&str| matches!(&part.value, Json::Text(own) if own.eq_ignore_ascii_case(kind));
        JSON_KINDS.into_iter().find(is_named).ok_or_else(|| {
            invalid("wrong flag in flag array").hint(format!("there are {}", JSON_KINDS.join(", ")))
        })
    });
    let kinds = kinds.collect::<Result<HashSet<_>>>()?;
    let (document, mut texts) = (json::parse(row.text(1))?.value, Vec::new());
    visit_json(&document, &mut |kind, text| {
        texts.extend((kinds.contains(kind) || kinds.contains("all")).then_some(text));
    });
    language(row)?.vector(&texts)?.stored().map(Some)
}

/// Calls `visit` with the kind and the string of each key and value, in their order.
fn visit_json<'a>(value: &'a Json<'a>, visit: &mut dyn FnMut(&str, &'a str)) {
    match value {
        Json::Text(text) => visit("string", text),
        Json::Number(digits) => visit("numeric", digits),
        Json::Bool(holds) => visit("boolean", if *holds { "true" } else { "false" }),
        Json::Array(all) => all.iter().for_each(|part| visit_json(&part.value, visit)),
        Json::Object(all) => {
            for (key, part) in all {
                visit("key", key);
                visit_json(&part.value, visit);
            }
        }
        Json::Null | Json::DateTime(_) => {}
    }
}
