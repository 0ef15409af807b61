//! The functions of Prometheus' templates that write a number for people.

const LARGE: [&str; 8] = ["k", "M", "G", "T", "P", "E", "Z", "Y"];
const BINARY: [&str; 8] = ["ki", "Mi", "Gi", "Ti", "Pi", "Ei", "Zi", "Yi"];
const SMALL: [&str; 8] = ["m", "u", "n", "p", "f", "a", "z", "y"];
/// The significant digits of all functions but `printf`.
const DIGITS: usize = 4;

/// Returns the function of a name.
pub(crate) fn function(name: &str) -> Option<fn(f64) -> String> {
    Some(match name {
        "humanize" => humanize,
        "humanize1024" => |value| scaled_down(value, 1024.0, BINARY),
        "humanizeDuration" => duration,
        "humanizePercentage" => |value| significant(value * 100.0, DIGITS) + "%",
        _ => return None,
    })
}

/// Writes a number as Go's `%.Nf` does.
pub(crate) fn fixed(value: f64, decimals: usize) -> String {
    match value {
        f64::INFINITY => "+Inf".to_owned(),
        f64::NEG_INFINITY => "-Inf".to_owned(),
        _ => format!("{value:.decimals$}"),
    }
}

/// Writes a number as Go's `%.Ng` does.
pub(crate) fn significant(value: f64, digits: usize) -> String {
    let decimals = digits.saturating_sub(1);
    let text = format!("{value:.decimals$e}");
    let Some((mantissa, Ok(exponent))) =
        text.split_once('e').map(|(mantissa, exponent)| (mantissa, exponent.parse::<isize>()))
    else {
        return fixed(value, 0);
    };
    let trimmed = |text: &str| match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text.to_owned(),
    };
    match decimals.checked_add_signed(-exponent).filter(|_| exponent >= -4) {
        Some(decimals) => trimmed(&fixed(value, decimals)),
        None => format!("{}e{exponent:+03}", trimmed(mantissa)),
    }
}

fn humanize(mut value: f64) -> String {
    if value == 0.0 || value.abs() >= 1.0 || value.is_nan() {
        return scaled_down(value, 1000.0, LARGE);
    }
    let mut prefix = "";
    for next in SMALL {
        if value.abs() < 1.0 {
            (value, prefix) = (value * 1000.0, next);
        }
    }
    significant(value, DIGITS) + prefix
}

fn scaled_down(mut value: f64, step: f64, prefixes: [&str; 8]) -> String {
    let mut prefix = "";
    for next in prefixes {
        if value.is_finite() && value.abs() >= step {
            (value, prefix) = (value / step, next);
        }
    }
    significant(value, DIGITS) + prefix
}

fn duration(value: f64) -> String {
    if !value.is_finite() {
        return fixed(value, 0);
    }
    let (sign, all) = (if value < 0.0 { "-" } else { "" }, value.abs() as u64);
    match (all / 86_400, all / 3_600 % 24, all / 60 % 60, all % 60) {
        (0, 0, 0, _) => humanize(value) + "s",
        (0, 0, minutes, seconds) => format!("{sign}{minutes}m {seconds}s"),
        (0, hours, minutes, seconds) => format!("{sign}{hours}h {minutes}m {seconds}s"),
        (days, hours, minutes, seconds) => format!("{sign}{days}d {hours}h {minutes}m {seconds}s"),
    }
}
