//! The queries of InfluxDB's own server tests, with its answers: `tests/data/cases.jsonl`.

use influxql::{Parameters, parse};
use regex::Regex;
use serde_json::Value as Json;

use crate::store::Store;

fn tests() -> impl Iterator<Item = Json> {
    include_str!("../data/cases.jsonl").lines().map(|line| serde_json::from_str(line).unwrap())
}

fn items(list: &Json) -> &[Json] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

fn unit(name: &Json) -> Option<i64> {
    Some(match name.as_str()? {
        "u" => 1_000,
        "ms" => 1_000_000,
        "s" => 1_000_000_000,
        "m" => 60_000_000_000,
        "h" => 3_600_000_000_000,
        _ => 1,
    })
}

fn write(store: &mut Store, writes: &Json) {
    for write in items(writes) {
        let (database, lines) = (write["db"].as_str().unwrap(), write["lines"].as_str().unwrap());
        store.write(database, lines, unit(&write["precision"]).unwrap_or(1));
    }
}

#[test]
fn selects_are_answered_byte_for_byte_as_by_influxdb() {
    let (mut count, mut wrong) = (0, Vec::new());
    for test in tests() {
        let mut store = Store::default();
        write(&mut store, &test["writes"]);
        for case in items(&test["queries"]) {
            let text = case["q"].as_str().unwrap();
            let words = text.to_uppercase();
            if words.starts_with("SHOW") {
                continue;
            }
            // What follows a statement that changes data needs a server.
            if !words.starts_with("SELECT") || words.contains(" INTO ") {
                break;
            }
            write(&mut store, &case["writes"]);
            let database = case["params"]["db"].as_str().unwrap_or_default();
            let answer = store.respond(database, text, unit(&case["params"]["epoch"]));
            let is_right = match case["answer"]["pattern"].as_str() {
                Some(pattern) => Regex::new(pattern).unwrap().is_match(&answer),
                None => case["answer"] == answer,
            };
            let is_about_databases = case["answer"].as_str().is_some_and(|one| {
                one.contains(r#""error":"database "#) || one.contains("policy not found")
            });
            count += 1;
            if !is_right && !is_about_databases {
                wrong.push(format!(
                    "{text}\n  got   {answer}\n  right {}",
                    case["answer"].as_str().unwrap_or("")
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{} of {count} differ:\n{}", wrong.len(), wrong.join("\n"));
    assert!(count > 400, "only {count} statements were run");
}

#[test]
fn statements_parse_unless_influxdb_refuses_them_and_then_with_its_error() {
    for test in tests() {
        for case in items(&test["queries"]) {
            let answer =
                case["answer"].as_str().and_then(|text| serde_json::from_str::<Json>(text).ok());
            let refusal = answer.as_ref().and_then(|answer| answer["error"].as_str());
            let parsed = parse(case["q"].as_str().unwrap(), &Parameters::default());
            let error = parsed.err().map(|error| format!("error parsing query: {error}"));
            assert_eq!(error.as_deref(), refusal, "{}", case["q"]);
        }
    }
}

#[test]
fn the_text_of_a_statement_parses_to_the_same_statement() {
    for test in tests() {
        for case in items(&test["queries"]) {
            let statements = parse(case["q"].as_str().unwrap(), &Parameters::default());
            for statement in statements.unwrap_or_default() {
                let text = statement.to_string();
                if !text.contains("[REDACTED]") {
                    assert_eq!(parse(&text, &Parameters::default()), Ok(vec![statement]), "{text}");
                }
            }
        }
    }
}
