//! `/query` of InfluxDB 1, as far as writers need it: they list databases and create their own.

use axum::extract::RawQuery;
use axum::http::StatusCode;
use axum::response::Response;
use query::quoting;
use serde_json::json;

use crate::call::Call;
use crate::failure::Failure;
use crate::form::json_response;
use crate::sql::{rows, texts};

#[derive(Debug, PartialEq, Eq)]
enum Statement {
    Show,
    Create(String),
}

/// Answers GET, which changes nothing.
pub(crate) async fn show(RawQuery(url): RawQuery, call: Call) -> Result<Response, Failure> {
    match statement(url, &call)? {
        Statement::Show => list(&call).await,
        Statement::Create(_) => Err(Failure::bad_request("CREATE DATABASE needs the method POST")),
    }
}

/// Answers POST.
pub(crate) async fn change(RawQuery(url): RawQuery, call: Call) -> Result<Response, Failure> {
    let Statement::Create(name) = statement(url, &call)? else { return list(&call).await };
    let sql = format!("CREATE DATABASE IF NOT EXISTS {}", quoting::name(&name));
    rows(&call.session, &sql, &mut |_| Ok(())).await?;
    Ok(json_response(&json!({ "results": [{ "statement_id": 0 }] })))
}

async fn list(call: &Call) -> Result<Response, Failure> {
    let names = texts::<1>(&call.session, "SHOW DATABASES").await?;
    let series = json!({ "name": "databases", "columns": ["name"], "values": names });
    Ok(json_response(&json!({ "results": [{ "statement_id": 0, "series": [series] }] })))
}

/// Reads the parameter `q` of the URL or of a form.
fn statement(url: Option<String>, call: &Call) -> Result<Statement, Failure> {
    let url = url.unwrap_or_default();
    let mut pairs = [url.as_bytes(), &call.body].into_iter().flat_map(url::form_urlencoded::parse);
    let text = pairs.find_map(|(name, value)| (name == "q").then_some(value));
    let text = text.ok_or_else(|| Failure::bad_request("missing required parameter \"q\""))?;
    parse(&text).ok_or_else(|| {
        let message = "of InfluxQL only SHOW DATABASES and CREATE DATABASE name are supported: send SQL to /api/v1/sql";
        Failure::new(StatusCode::BAD_REQUEST, "0A000", message)
    })
}

fn parse(text: &str) -> Option<Statement> {
    let text = text.trim().trim_end_matches(';').trim_end();
    if let Some(what) = after_word(text, "show") {
        return what.eq_ignore_ascii_case("databases").then_some(Statement::Show);
    }
    identifier(after_word(after_word(text, "create")?, "database")?).map(Statement::Create)
}

fn after_word<'a>(text: &'a str, word: &str) -> Option<&'a str> {
    let (first, rest) = text.split_once(char::is_whitespace)?;
    first.eq_ignore_ascii_case(word).then(|| rest.trim_start())
}

/// Reads a name, which keeps its capitals with or without quotes. InfluxQL's escapes are also JSON's.
fn identifier(text: &str) -> Option<String> {
    let is_plain = text.chars().all(|letter| letter.is_alphanumeric() || letter == '_');
    if is_plain { Some(text.to_owned()) } else { serde_json::from_str(text).ok() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_statements_are_read_and_nothing_behind_them_is_ignored() {
        let create = |name: &str| Some(Statement::Create(name.to_owned()));
        assert_eq!(parse("show  DATABASES;"), Some(Statement::Show));
        assert_eq!(parse("CREATE DATABASE Plant"), create("Plant"));
        assert_eq!(parse(r#"create database "a \"b\"""#), create("a \"b\""));
        for other in
            ["CREATE DATABASE \"a\" WITH DURATION 1d", "CREATE DATABASE a; SHOW DATABASES", ""]
        {
            assert_eq!(parse(other), None, "{other}");
        }
    }
}
