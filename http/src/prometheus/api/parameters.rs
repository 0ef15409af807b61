//! The parameters of a request to Prometheus' API: times, durations, limits and escaped names.

use axum::http::header::CONTENT_TYPE;
use chrono::DateTime;
use query::promql::parse_duration;

use crate::call::AuthenticatedRequest;
use crate::failure::Failure;

/// The most bytes of a form.
const FORM_BYTES_MAX: usize = 4 << 20;
/// What Prometheus' client for Go sends for "no start" and "no end".
const TIME_MIN: &str = "-292273086-05-16T16:47:06Z";
const TIME_MAX: &str = "292277025-08-18T07:12:54.999999999Z";

/// Names and values, those of the body first.
pub(super) struct Parameters(Vec<(String, String)>);

pub(super) fn invalid(name: &str, problem: impl std::fmt::Display) -> Failure {
    Failure::bad_request(format!("invalid parameter \"{name}\": {problem}"))
}

impl Parameters {
    pub(super) fn new(url: Option<&str>, call: &AuthenticatedRequest) -> Result<Self, Failure> {
        let content_type = call.headers.get(CONTENT_TYPE).and_then(|text| text.to_str().ok());
        let media_type = content_type.unwrap_or_default().split(';').next().unwrap_or_default();
        let is_form = media_type.trim().eq_ignore_ascii_case("application/x-www-form-urlencoded");
        if !is_form && !call.body.is_empty() {
            return Err(Failure::bad_request("the body must be application/x-www-form-urlencoded"));
        }
        if call.body.len() > FORM_BYTES_MAX {
            return Err(Failure::bad_request(format!(
                "the form has more than {FORM_BYTES_MAX} bytes"
            )));
        }
        let pairs = |bytes| url::form_urlencoded::parse(bytes).into_owned();
        let form: Vec<_> = pairs(&call.body).collect();
        // The session is opened before the body is read.
        if let Some((name, _)) = form.iter().find(|(name, _)| name == "db" || name == "tenant") {
            return Err(invalid(name, "it must be in the URL, not in the body"));
        }
        Ok(Self(form.into_iter().chain(pairs(url.unwrap_or_default().as_bytes())).collect()))
    }

    pub(super) fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(own, _)| own == name).map(|(_, value)| value.as_str())
    }

    /// Returns the first value, unless it is empty.
    pub(super) fn get(&self, name: &'static str) -> Option<&str> {
        self.all(name).next().filter(|value| !value.is_empty())
    }

    /// Reads seconds since 1970, or a time as in RFC 3339.
    pub(super) fn time_ms(&self, name: &'static str) -> Result<Option<i64>, Failure> {
        self.parsed(name, "timestamp", |text| match text {
            TIME_MIN => Some(i64::MIN),
            TIME_MAX => Some(i64::MAX),
            _ => seconds_as_ms(text)
                .or_else(|| Some(DateTime::parse_from_rfc3339(text).ok()?.timestamp_millis())),
        })
    }

    /// Reads seconds, or a duration such as `1m30s`.
    pub(super) fn duration_ms(&self, name: &'static str) -> Result<Option<i64>, Failure> {
        self.parsed(name, "duration", |text| seconds_as_ms(text).or_else(|| parse_duration(text)))
    }

    /// Returns the most items to answer with. Zero means all.
    pub(super) fn limit(&self) -> Result<usize, Failure> {
        let limit = self.parsed("limit", "limit", |text| text.parse::<usize>().ok())?;
        Ok(limit.filter(|limit| *limit > 0).unwrap_or(usize::MAX))
    }

    fn parsed<T>(
        &self,
        name: &'static str,
        what: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>, Failure> {
        let problem = |text| invalid(name, format!("cannot parse {text:?} to a valid {what}"));
        self.get(name).map(|text| parse(text).ok_or_else(|| problem(text))).transpose()
    }
}

fn seconds_as_ms(text: &str) -> Option<i64> {
    let seconds = text.parse::<f64>().ok().filter(|seconds| seconds.is_finite())?;
    Some((seconds * 1e3).round() as i64)
}

/// Reads a name such as `U__service_2e_name`, which is how clients put any label into a path.
pub(super) fn unescaped_name(escaped: &str) -> Option<String> {
    let (mut name, mut rest) = (String::new(), escaped.strip_prefix("U__")?);
    while let Some((plain, after)) = rest.split_once('_') {
        let code;
        (code, rest) = after.split_once('_')?;
        name += plain;
        name.push(match code {
            "" => '_',
            _ => char::from_u32(u32::from_str_radix(code, 16).ok()?)?,
        });
    }
    Some(name + rest)
}
