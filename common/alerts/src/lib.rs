//! Alerts: how the results of a query become pending, firing and resolved instances, and what receivers are told.
//!
//! Invariant: `alerts` runs no query and reads no clock. Only `receivers` does IO.
//!
//! | module      | holds                                                       |
//! |-------------|-------------------------------------------------------------|
//! | `alert`     | the definition, as the catalog stores it                    |
//! | `recording` | that of a recording rule                                    |
//! | `template`  | Go's templates, for labels and annotations                  |
//! | `results`   | the results of a run, as many as fit                        |
//! | `state`     | the instances of an alert, from one run to the next         |
//! | `cache`     | the latest states, on the node that runs schedules          |
//! | `messages`  | the JSON for Alertmanager and for webhooks                  |
//! | `receivers` | their settings, and the requests to them                    |
//!
//! Change `alert`, `recording` or `state`: also touch docs/formats/alerts.md and `tests/fixtures`.

mod alert;
mod cache;
mod messages;
mod receivers;
mod recording;
mod results;
mod state;
mod template;

pub use alert::{ALERT_NAME, ALERT_STATE, Alert, AlertOptions, Condition, Labels};
pub use cache::StateCache;
pub use messages::{Origin, rfc3339};
pub use receivers::{Receiver, ReceiverConfig, ReceiverKind, Receivers};
pub use recording::RecordingRule;
pub use results::{INSTANCES_MAX, Results};
pub use state::{Instance, Phase, State, Tick};
pub use template::Lookups;

/// Why an alert cannot be defined, evaluated or sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A definition, a setting or a stored state is invalid.
    #[error("{0}")]
    Invalid(String),
    /// Two results have these labels.
    #[error("two results of the alert have the labels {0}: select columns that tell them apart")]
    Duplicate(String),
    /// Not even one result fits.
    #[error("the labels and annotations of the alert are too long: shorten them")]
    Limit,
    /// So many results have no instance, while the others have.
    #[error("{0} results of the alert are beyond its limits and were left out: aggregate them")]
    LeftOut(usize),
    /// There are more results than the definition allows.
    #[error("exceeded the limit of {0} results")]
    OwnLimit(u32),
    /// A receiver did not take a message.
    #[error("{0}")]
    Undelivered(String),
}
