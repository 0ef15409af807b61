//! The settings that a session has changed, as texts and as the typed values that each statement reads.
//!
//! Invariant: the typed values follow the texts, because only `Changed::put` changes either.

use std::borrow::Cow;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use cluster::Consistency;
use intake::encoding::Encoding;
use model::calendar::DateOrder;
use sql::statement::Modes;
use values::bytes::ByteaOutput;
use values::interval_style::IntervalStyle;
use values::time_zone::Zone;

use super::{BYTEA_OUTPUT, DATE_STYLE, INTERVAL_STYLE, REPLICATION_ROLE, TIME_ZONE, Values};

/// How long a statement may take where nothing is set.
const STATEMENT_TIMEOUT: Duration = Duration::from_hours(1);
const DEADLOCK_TIMEOUT: Duration = Duration::from_secs(1);

/// The texts by name, with numbers in the unit of their setting. A copy shares them, because each transaction
/// saves one.
#[derive(Clone, Debug, Default)]
pub(super) struct Changed {
    texts: Arc<Values>,
    for_binding: BindingSettings,
    typed: Arc<Typed>,
}

/// The changed settings that the meaning of a statement may depend on. Copies are compared by their address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BindingSettings(Arc<Values>);

/// The values of settings. `None` stands for the default.
#[derive(Clone, Debug, Default)]
pub(super) struct Typed {
    pub(super) zone: Zone,
    pub(super) date_order: Option<DateOrder>,
    pub(super) interval_style: Option<IntervalStyle>,
    pub(super) bytea_output: Option<ByteaOutput>,
    pub(super) client_encoding: Encoding,
    pub(super) consistency: Consistency,
    pub(super) is_replica: bool,
    pub(super) sends_nanoseconds: bool,
    pub(super) staleness: Option<Duration>,
    pub(super) slow_after: Option<Duration>,
    pub(super) lock_timeout: Option<Duration>,
    pub(super) idle_session_timeout: Option<Duration>,
    pub(super) idle_transaction_timeout: Option<Duration>,
    statement_timeout: Option<Duration>,
    deadlock_timeout: Option<Duration>,
}

impl Deref for Changed {
    type Target = Values;

    fn deref(&self) -> &Values {
        &self.texts
    }
}

impl PartialEq for Changed {
    fn eq(&self, other: &Self) -> bool {
        self.texts == other.texts
    }
}

impl Changed {
    pub(super) fn typed(&self) -> &Typed {
        &self.typed
    }

    pub(super) fn for_binding(&self) -> &BindingSettings {
        &self.for_binding
    }

    /// Gives a setting a text that was checked; `None` gives it its default.
    pub(super) fn put(&mut self, name: Cow<'static, str>, text: Option<String>) {
        if self.texts.get(&name) == text.as_ref() {
            return;
        }
        Arc::make_mut(&mut self.typed).assign(&name, text.as_deref());
        if affects_binding(&name) {
            put_into(&mut self.for_binding.0, name.clone(), text.clone());
        }
        put_into(&mut self.texts, name, text);
    }
}

fn put_into(all: &mut Arc<Values>, name: Cow<'static, str>, text: Option<String>) {
    let all = Arc::make_mut(all);
    match text {
        Some(text) => all.insert(name, text),
        None => all.remove(&name),
    };
}

/// An application's own settings and the modes of a transaction do not, and they change often.
fn affects_binding(name: &str) -> bool {
    match name.split_once('.') {
        Some((prefix, _)) => matches!(prefix, "cnosdb" | "timescaledb"),
        None => Modes::SETTINGS.iter().all(|mode| mode.0 != name),
    }
}

impl Typed {
    pub(super) fn statement_timeout(&self) -> Duration {
        self.statement_timeout.unwrap_or(STATEMENT_TIMEOUT)
    }

    pub(super) fn deadlock_timeout(&self) -> Duration {
        self.deadlock_timeout.unwrap_or(DEADLOCK_TIMEOUT)
    }

    fn assign(&mut self, name: &str, text: Option<&str>) {
        let duration = || text?.parse().ok().map(Duration::from_millis);
        match name {
            TIME_ZONE => self.zone = text.and_then(Zone::named).unwrap_or_default(),
            DATE_STYLE => {
                self.date_order = text.and_then(|text| DateOrder::named(text.rsplit(' ').next()?));
            }
            INTERVAL_STYLE => self.interval_style = text.and_then(IntervalStyle::named),
            BYTEA_OUTPUT => {
                self.bytea_output = (text == Some("escape")).then_some(ByteaOutput::Escape);
            }
            "client_encoding" => {
                self.client_encoding = text.and_then(Encoding::named).unwrap_or_default();
            }
            "consistency" => {
                self.consistency = match text {
                    Some("any") => Consistency::Any,
                    Some("one") => Consistency::One,
                    Some("all") => Consistency::All,
                    _ => Consistency::Quorum,
                };
            }
            REPLICATION_ROLE => self.is_replica = text == Some("replica"),
            "timestamp_precision" => self.sends_nanoseconds = text == Some("9"),
            "max_staleness" => self.staleness = duration(),
            "log_min_duration_statement" => self.slow_after = duration(),
            "lock_timeout" => self.lock_timeout = duration(),
            "idle_session_timeout" => self.idle_session_timeout = duration(),
            "idle_in_transaction_session_timeout" => self.idle_transaction_timeout = duration(),
            "statement_timeout" => self.statement_timeout = duration(),
            "deadlock_timeout" => self.deadlock_timeout = duration(),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Settings;
    use crate::settings::definition::Definition;

    #[test]
    fn a_new_session_has_the_defaults_that_it_shows() {
        let mut changed = Changed::default();
        let unset = (changed.typed.statement_timeout(), changed.typed.deadlock_timeout());
        for known in Definition::all() {
            changed.put(known.name.into(), Some(known.default.to_owned()));
        }
        let typed = changed.typed();
        assert_eq!((typed.statement_timeout(), typed.deadlock_timeout()), unset);
        assert_eq!(typed.consistency, Typed::default().consistency);
        assert_eq!(typed.client_encoding, Typed::default().client_encoding);
    }

    #[test]
    fn typed_values_follow_each_way_back_to_an_earlier_text() {
        let seconds = |settings: &Settings| settings.lock_timeout().map(|time| time.as_secs());
        let mut settings = Settings::default();
        settings.set_initial("lock_timeout", "1s").unwrap();
        let saved = settings.save();
        settings.set("lock_timeout", Some("2s")).unwrap();
        settings.begin_block();
        settings.set_local("lock_timeout", Some("0")).unwrap();
        assert_eq!(seconds(&settings), None);
        settings.end_block();
        assert_eq!(seconds(&settings), Some(2));
        settings.restore(&saved);
        assert_eq!(seconds(&settings), Some(1));
        settings.set("lock_timeout", Some("3s")).unwrap();
        settings.set("TimeZone", Some("Asia/Tokyo")).unwrap();
        settings.reset();
        assert_eq!((seconds(&settings), settings.zone().name()), (Some(1), "UTC"));
    }

    #[test]
    fn statements_stay_bound_across_the_settings_of_an_application() {
        let mut settings = Settings::default();
        let first = settings.for_binding().clone();
        settings.set("myapp.user", Some("ann")).unwrap();
        assert_eq!(settings.for_binding(), &first);
        settings.set("TimeZone", Some("Asia/Tokyo")).unwrap();
        assert_ne!(settings.for_binding(), &first);
        settings.set("TimeZone", None).unwrap();
        assert_eq!(settings.for_binding(), &first);
    }
}
