//! From SQL text to a typed plan, without a server.
//!
//! A case in `cases/` is a comment, a query, a line `----` and its outcome. Empty lines separate cases.
//! With `CNOSDB_REWRITE_PLANS=1` the test writes the outcomes instead of comparing them.

#![cfg(test)]

mod catalog;
mod stored_types;

use std::io::Write;
use std::{env, fs};

use analyzer::Analyzed;
use datafusion::arrow::datatypes::FieldRef;
use typing::{SqlType, TypeModifier};

use crate::catalog::Tables;

const SEPARATOR: &str = "\n----";

#[test]
fn queries_have_their_recorded_plans() {
    let (tables, mut differences) = (Tables::usual(), Vec::new());
    let files: Vec<_> = fs::read_dir("tests/typed_plans/cases").unwrap().collect();
    assert!(!files.is_empty());
    for path in files.into_iter().map(|file| file.unwrap().path()) {
        let recorded = fs::read_to_string(&path).unwrap();
        let recorded: Vec<&str> = recorded.trim_end().split("\n\n").collect();
        let found: Vec<String> = recorded.iter().map(|case| completed(&tables, case)).collect();
        if env::var_os("CNOSDB_REWRITE_PLANS").is_some() {
            writeln!(fs::File::create(&path).unwrap(), "{}", found.join("\n\n")).unwrap();
            continue;
        }
        for (recorded, found) in recorded.iter().zip(&found).filter(|(old, new)| *old != new) {
            differences.push(format!("{}:\n{recorded}\n\nis now\n\n{found}", path.display()));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}

/// Returns a case with its present outcome.
fn completed(tables: &Tables, case: &str) -> String {
    let query = case.split(SEPARATOR).next().unwrap();
    let outcome = match tables.analyze(query) {
        Ok(analyzed) => written(&analyzed),
        Err(error) => format!("error {}: {}", error.sqlstate, error.message),
    };
    format!("{query}{SEPARATOR}\n{outcome}")
}

fn written(analyzed: &Analyzed) -> String {
    let mut lines: Vec<String> = analyzed.columns.fields().iter().map(column).collect();
    for (number, parameter) in (1..).zip(&analyzed.parameters) {
        let form = parameter.form.as_ref().map_or("any form".to_owned(), ToString::to_string);
        let told =
            parameter.told.as_ref().map(values::pg_type::type_oid).map(values::pg_type::name);
        let told = told.map(|name| format!(" {name}")).unwrap_or_default();
        lines.push(format!("${number}{told} in {form}"));
    }
    // The definition of an enum has control characters between its labels.
    let plan = analyzed.plan.display_indent().to_string().replace('\u{1f}', "|");
    lines.extend(plan.lines().map(|line| line.trim_end().replace(char::is_control, "")));
    lines.join("\n")
}

fn column(field: &FieldRef) -> String {
    let ty = SqlType::of_field(field);
    let name = ty.name();
    let modifier = match ty.modifier {
        TypeModifier::None => String::new(),
        TypeModifier::Bits(length) => format!("({length})"),
        TypeModifier::Shape(shape) => format!("({shape})"),
        TypeModifier::Length(most) | TypeModifier::SecondDigits(most) => format!("({most})"),
        TypeModifier::Digits(precision, scale) => format!("({precision},{scale})"),
    };
    let form = if ty.is_free() { "the free form".to_owned() } else { ty.form.to_string() };
    format!("\"{}\" {name}{modifier} in {form}", field.name())
}
