//! The forms that rows are given in, as HTTP names them.

use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderName};
use axum::response::{IntoResponse, Response};
use query::{RowFormat, TextForm, TextStyle};

/// The forms with their media types; of those that a wildcard covers, the first is chosen.
const FORMS: [(RowFormat, &[&str]); 7] = [
    (RowFormat::Text(TextStyle::CSV), &["text/csv", "application/csv"]),
    (RowFormat::Text(TextStyle::JSON), &["application/json"]),
    (
        RowFormat::Text(TextStyle::TSV),
        &["text/tab-separated-values", "text/tsv", "application/tsv"],
    ),
    (
        RowFormat::Text(TextStyle::NDJSON),
        &["application/x-ndjson", "application/nd-json", "application/ndjson"],
    ),
    (RowFormat::Table, &["text/plain", "text/table", "application/table"]),
    (RowFormat::Arrow, &["application/vnd.apache.arrow.stream"]),
    (RowFormat::Parquet, &["application/vnd.apache.parquet"]),
];

/// Returns the items of a header such as `Accept`, in lower case, with their weights in thousandths.
pub(crate) fn weighted(headers: &HeaderMap, name: HeaderName) -> Vec<(String, u16)> {
    let lines = headers.get_all(name).into_iter().filter_map(|line| line.to_str().ok());
    let item = |text: &str| {
        let text = text.to_ascii_lowercase();
        let mut parts = text.split(';').map(str::trim);
        let name = parts.next().filter(|name| !name.is_empty())?;
        let weight = parts.find_map(|part| part.strip_prefix("q=")).unwrap_or("1");
        Some((name.to_owned(), (weight.trim().parse().unwrap_or(0.0_f32) * 1_000.0).round() as u16))
    };
    lines.flat_map(|line| line.split(',')).filter_map(item).collect()
}

/// Chooses the form of the highest weight, and of those the one named first; `None` where none is accepted.
pub(crate) fn accepted(headers: &HeaderMap) -> Option<RowFormat> {
    let ranges = weighted(headers, ACCEPT);
    if ranges.is_empty() {
        return Some(RowFormat::Text(TextStyle::CSV));
    }
    let rank = |(format, names): (RowFormat, &[&str])| {
        let find = |fits: &dyn Fn(&str) -> bool| ranges.iter().position(|(range, _)| fits(range));
        // The most specific range decides (RFC 9110, 12.5.1).
        let at = find(&|range| names.contains(&range))
            .or_else(|| find(&|range| range.strip_suffix("/*") == names[0].split('/').next()))
            .or_else(|| find(&|range| range == "*/*"))?;
        let weight = ranges[at].1;
        (weight > 0).then_some(((std::cmp::Reverse(weight), at), format))
    };
    FORMS.into_iter().filter_map(rank).min_by_key(|(rank, _)| *rank).map(|(_, format)| format)
}

pub(crate) fn json_response(body: &serde_json::Value) -> Response {
    ([(CONTENT_TYPE, "application/json")], body.to_string()).into_response()
}

/// Returns the name of a form.
pub(crate) fn content_type(format: RowFormat) -> &'static str {
    match format {
        RowFormat::Text(style) => match style.form {
            TextForm::Lines { separator: '\t', .. } => "text/tab-separated-values; charset=utf-8",
            TextForm::Lines { .. } => "text/csv; charset=utf-8; header=present",
            TextForm::Json => "application/json",
            TextForm::NdJson => "application/x-ndjson",
        },
        RowFormat::Table => "text/plain; charset=utf-8",
        RowFormat::Arrow => "application/vnd.apache.arrow.stream",
        RowFormat::Parquet => "application/vnd.apache.parquet",
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn the_known_form_of_the_highest_weight_is_chosen() {
        let chosen = |text: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(ACCEPT, HeaderValue::from_static(text));
            accepted(&headers)
        };
        let csv = Some(RowFormat::Text(TextStyle::CSV));
        assert_eq!(accepted(&HeaderMap::new()), csv);
        assert_eq!(
            chosen("image/png, application/json;q=0.9"),
            Some(RowFormat::Text(TextStyle::JSON))
        );
        assert_eq!(chosen("*/*"), csv);
        assert_eq!(chosen("application/json; Q=0.5, Text/CSV"), csv);
        assert_eq!(chosen("text/csv;q=0, */*"), Some(RowFormat::Text(TextStyle::JSON)));
        assert_eq!(chosen("text/csv;q=0"), None);
        assert_eq!(chosen("application/vnd.apache.parquet"), Some(RowFormat::Parquet));
        assert_eq!(chosen("image/png"), None);
    }
}
