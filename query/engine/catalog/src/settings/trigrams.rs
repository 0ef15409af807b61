//! The thresholds of the operators of `pg_trgm`.

use model::sqlstate::INVALID_PARAMETER_VALUE;
use values::error::{Error, Result};

const DEFAULTS: [(&str, &str); 3] = [
    ("pg_trgm.similarity_threshold", "0.3"),
    ("pg_trgm.strict_word_similarity_threshold", "0.5"),
    ("pg_trgm.word_similarity_threshold", "0.6"),
];

/// Returns the default of a threshold; `None` for any other setting.
pub(super) fn default(name: &str) -> Option<&'static str> {
    DEFAULTS.iter().find(|(own, _)| own.eq_ignore_ascii_case(name)).map(|(_, value)| *value)
}

/// Checks a threshold, and returns it as SHOW writes it.
pub(super) fn checked(name: &str, value: &str) -> Result<String> {
    let threshold = value.trim().parse::<f64>().ok().filter(|number| (0.0..=1.0).contains(number));
    threshold.map(|number| number.to_string()).ok_or_else(|| {
        let message = format!("invalid value for parameter \"{name}\": \"{value}\"");
        Error::new(INVALID_PARAMETER_VALUE, message).hint("use a number from 0 to 1")
    })
}
