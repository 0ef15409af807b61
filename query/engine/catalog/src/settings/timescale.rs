//! TimescaleDB's settings. All but one tune its planner or its storage, and are only checked.

use model::sqlstate::INVALID_PARAMETER_VALUE;
use sql::statement::timescale::chunk_length;
use values::error::{Error, Result};

use super::Settings;
use super::texts::switch;

const PREFIX: &str = "timescaledb.";
/// The length of the chunks of new hypertables whose time is no integer.
const CHUNK_INTERVAL: &str = "default_chunk_time_interval";
/// The defaults of the usual settings that begin with `enable_`.
const SWITCHES: [(&str, &str); 2] = [
    (
        "on",
        "bulk_decompression chunk_append chunkwise_aggregation columnarscan constraint_aware_append \
        constraint_exclusion deprecation_warnings dml_decompression now_constify optimizations \
        ordered_append parallel_chunk_append runtime_exclusion skipscan tiered_reads vectorized_aggregation",
    ),
    (
        "off",
        "cagg_window_functions chunk_skipping direct_compress_copy direct_compress_insert \
        job_execution_logging merge_on_cagg_refresh",
    ),
];

impl Settings {
    /// Returns the length of chunks that the session has set for new hypertables.
    pub fn default_chunk_ns(&self) -> Option<i64> {
        length_of(&self.own(&format!("{PREFIX}{CHUNK_INTERVAL}"))?).ok()
    }

    /// Checks the value of a setting with a dot, and returns it as SHOW writes it.
    pub(super) fn checked_own(&self, key: &str, value: &str) -> Result<String> {
        if super::trigrams::default(key).is_some() {
            return super::trigrams::checked(key, value);
        }
        let invalid = |kind: &str| {
            Error::new(
                INVALID_PARAMETER_VALUE,
                format!("parameter \"{key}\" requires {kind} value"),
            )
        };
        match key.strip_prefix(PREFIX) {
            Some(CHUNK_INTERVAL) if !value.is_empty() => length_of(value).map(|_| value.to_owned()),
            Some(name) if name == "restoring" || name.starts_with("enable_") => {
                switch(value).map(str::to_owned).ok_or_else(|| invalid("a Boolean"))
            }
            Some(name) if name.starts_with("max_") && value.trim().parse::<u32>().is_err() => {
                Err(invalid("an integer"))
            }
            Some("compression_batch_size_limit")
                if !matches!(value.trim().parse(), Ok(1..=i16::MAX)) =>
            {
                Err(invalid("a positive smallint"))
            }
            _ => Ok(value.to_owned()),
        }
    }

    /// Returns the value of a setting that programs read before they set it.
    pub(super) fn timescale_default(&self, name: &str) -> Option<&'static str> {
        match name.strip_prefix(PREFIX)? {
            // The policies of both editions are here.
            "license" => Some("timescale"),
            CHUNK_INTERVAL => Some(""),
            "restoring" => Some("off"),
            name => {
                let name = name.strip_prefix("enable_")?;
                let found = SWITCHES.iter().find(|(_, all)| all.split(' ').any(|one| one == name));
                found.map(|(default, _)| *default)
            }
        }
    }
}

/// A number alone counts seconds here, as in any interval.
fn length_of(text: &str) -> Result<i64> {
    match text.trim().parse::<i64>() {
        Ok(seconds) => chunk_length(&format!("{seconds} seconds")),
        Err(_) => chunk_length(text),
    }
}
