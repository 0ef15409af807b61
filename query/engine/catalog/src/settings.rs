//! Settings of a session: SET, SHOW, RESET. An unknown name is an error, never stored in silence; an application's own
//! has a dot in it.

pub mod changed;
pub mod definition;
mod dumps;
mod memory;
pub mod role;
mod rows;
pub mod stored;
mod stored_with_indexes;
pub mod texts;
mod timescale;
mod trigrams;

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Weak;
use std::time::Duration;

use cluster::{Consistency, ReadFrom};
use execution::table::context::StoredRows;
use intake::encoding::Encoding;
use intake::options::Options;
use sql::statement::{ISOLATION, ISOLATION_DEFAULT, Modes, READ_ONLY, READ_ONLY_DEFAULT};
use values::bytes::ByteaOutput;
use values::error::{Error, Result};
use values::interval_style::IntervalStyle;
use values::time_zone::{Zone, offset_hours};

use model::calendar::DateOrder;
use parking_lot::Mutex;

use crate::pg_catalog::ShownSettings;
use crate::search_path::{self, SearchPath};
use crate::settings::changed::{BindingSettings, Changed};
use crate::settings::definition::{Definition, unrecognized};
use crate::settings::role::ROLE;
use crate::settings::texts::{checked, shown, switch};

/// From how many rows on other nodes work on what they read, rather than send it.
pub const STAGE_ROWS: &str = "min_remote_stage_rows";
/// From how many such rows query nodes share aggregates and joins.
pub const SHUFFLE_ROWS: &str = "min_shuffle_rows";
const BYTEA_OUTPUT: &str = "bytea_output";
const INTERVAL_STYLE: &str = "IntervalStyle";
/// The order of day and month in dates that are read.
const DATE_STYLE: &str = "DateStyle";
/// Which replicas are read.
const READ_FROM: &str = "read_from";
/// The zone that instants are read and written in.
const TIME_ZONE: &str = "TimeZone";
/// Where names without a database are looked up.
const SEARCH_PATH: &str = "search_path";
/// Who the session belongs to.
const SESSION_USER: &str = "session_authorization";
/// At `replica`, writes fire no triggers and heed no foreign keys.
const REPLICATION_ROLE: &str = "session_replication_role";
/// The most settings of an application's own.
const OWN_MAX: usize = 256;

/// The version of PostgreSQL whose protocol and SQL are spoken, then ours.
pub const SERVER_VERSION: &str = concat!("15.0 (CnosDB ", env!("CARGO_PKG_VERSION"), ")");

/// The settings of a session.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    changed: Changed,
    /// What is so because of who connected.
    facts: Values,
    /// What clients were told last; `None` where nothing changed since.
    told: Option<Values>,
    /// `None` outside of a transaction.
    block: Option<Block>,
    /// The time of the statement outside of a block, if a parameter such as `now` was read by it.
    pub statement_now_ns: Option<i64>,
    /// Whether `now()` is the start of the statement within a block too: so it is while a series table is written.
    pub ignores_begin: bool,
    /// Whether REFRESH runs the stored query of a view.
    pub is_refreshing: bool,
    /// Whether rows are read where they are led, whatever is set: so it is while rows are changed.
    pub reads_leaders: bool,
    /// Which rows count. Expired ones do while a table is copied.
    pub stored_rows: StoredRows,
    /// The stamp of the original, while a copy gets those of its rows that are not dropped.
    pub copy_stamp: Option<meta::Stamp>,
    /// Whether the session only reads, whatever its statements set.
    pub stays_read_only: bool,
    /// Whether the functions are refused that reach other sessions: locks, notifications and signals.
    pub is_isolated: bool,
    /// Whether the cluster refused writes when the last statement began.
    is_hot_standby: bool,
    /// The search path that the session began with.
    initial_path: Option<String>,
    /// What the client set when it connected. RESET returns to it.
    initial: Values,
    /// The values that a local `set_config` replaced outside of a block.
    statement_local: Replaced,
    /// The users that names meant when the session was allowed to become them.
    role_ids: BTreeMap<String, model::UserId>,
    system: Weak<crate::SystemCatalog>,
    memory: memory::Counted,
    old_dump_sign: dumps::OldDumpSign,
    parsed_path: RefCell<search_path::ParsedPath>,
}

type Values = BTreeMap<Cow<'static, str>, String>;
type Replaced = BTreeMap<Cow<'static, str>, Option<String>>;

/// Settings that end with a transaction.
#[derive(Clone, Debug, Default)]
struct Block {
    /// When BEGIN ran.
    began_ns: Option<i64>,
    /// The values that SET LOCAL replaced.
    local: Replaced,
}

/// The settings at one moment, which a rollback returns to.
#[derive(Clone, Debug)]
pub struct SavedSettings {
    changed: Changed,
    block: Option<Block>,
}

/// Finds what a name means: a setting, or one of an application's own.
fn key(name: &str) -> Result<(Cow<'static, str>, Option<Definition>)> {
    if let Some(known) = Definition::find(name) {
        return Ok((known.name.into(), Some(known)));
    }
    let is_word = |word: &str| {
        let letter = |c: char| c.is_alphabetic() || c == '_';
        word.starts_with(letter)
            && word.chars().all(|c| letter(c) || c.is_ascii_digit() || c == '$')
    };
    match name.contains('.') {
        true if name.split('.').all(is_word) => Ok((name.to_lowercase().into(), None)),
        true => {
            let message = format!("invalid configuration parameter name \"{name}\"");
            Err(Error::new("42602", message).hint("words with a dot between, as in myapp.user"))
        }
        false => Err(unrecognized(name)),
    }
}

/// Reads a time as a limit, of which zero means none.
fn as_limit(time: Duration) -> Option<Duration> {
    (!time.is_zero()).then_some(time)
}

impl ShownSettings for Mutex<Settings> {
    fn refuses_effects(&self) -> bool {
        let settings = self.lock();
        settings.stays_read_only || settings.is_isolated
    }

    fn is_dumping(&self) -> bool {
        self.lock().changed.get("synchronize_seqscans").is_some_and(|value| value == "off")
    }

    fn zone(&self) -> Zone {
        self.lock().zone()
    }

    fn shown(&self) -> Vec<(String, String)> {
        let all = self.lock().all();
        all.into_iter().map(|(known, value)| (known.name.to_owned(), value)).collect()
    }

    fn initial(&self, name: &str) -> Option<String> {
        self.lock().initial.get(name).cloned()
    }

    fn search_path(&self) -> SearchPath {
        self.lock().search_path()
    }
}

impl Settings {
    /// Makes the settings of a user who connects.
    pub fn of(user: &str, is_admin: bool) -> Self {
        let admin = if is_admin { "on" } else { "off" };
        let facts = [(SESSION_USER, user), (role::IS_SUPERUSER, admin)];
        let facts = facts.map(|(name, value)| (name.into(), value.to_owned()));
        Self { facts: Values::from(facts), ..Self::default() }
    }

    /// Lets `in_hot_standby` and `transaction_read_only` follow the role of the cluster.
    pub fn set_hot_standby(&mut self, is_on: bool) {
        if self.is_hot_standby != is_on {
            self.note_told();
            self.is_hot_standby = is_on;
        }
    }

    /// Changes a setting; `None` gives it the value that the session began with.
    pub fn set(&mut self, name: &str, value: Option<&str>) -> Result<()> {
        self.change(name, value)?;
        self.old_dump_sign.note_setting(name);
        // It outlasts an earlier SET LOCAL.
        if let Some(block) = &mut self.block {
            block.local.remove(&key(name)?.0);
        }
        Ok(())
    }

    /// Changes a setting as a client does when it connects, so that RESET returns to the value.
    pub fn set_initial(&mut self, name: &str, value: &str) -> Result<()> {
        self.change(name, Some(value))?;
        let (key, _) = key(name)?;
        // The modes of a transaction end with it.
        let is_mode = Modes::SETTINGS.iter().any(|mode| mode.0 == key);
        match self.changed.get(&key).filter(|_| !is_mode) {
            Some(value) => drop(self.initial.insert(key, value.clone())),
            None => drop(self.initial.remove(&key)),
        }
        Ok(())
    }

    /// Returns the value that RESET gives a setting, unless that is its default.
    fn reset_value(&self, key: &str) -> Option<String> {
        let path = || self.initial_path.as_ref().filter(|_| key == SEARCH_PATH);
        self.initial.get(key).or_else(path).cloned()
    }

    fn change(&mut self, name: &str, value: Option<&str>) -> Result<()> {
        let (key, known) = key(name)?;
        self.reserve(name.len() + value.map_or(0, str::len))?;
        self.note_told();
        let Some(known) = known else {
            if self.changed.len() >= OWN_MAX && !self.changed.contains_key(&key) {
                return Err(Error::new("53400", format!("more than {OWN_MAX} settings are set")));
            }
            // As in PostgreSQL one that was set once is empty afterwards, not unknown.
            let value = value.map(|value| self.checked_own(&key, value)).transpose()?;
            let value = value.or_else(|| self.reset_value(&key));
            self.changed.put(key, Some(value.unwrap_or_default()));
            return Ok(());
        };
        known.check_changes()?;
        let checked = match value {
            _ if [SESSION_USER, ROLE].contains(&known.name) => {
                self.checked_role(known.name, value)?
            }
            Some(value) => self.checked(&known, value)?,
            None => self.reset_value(&key),
        };
        if key == REPLICATION_ROLE && value.is_some() && checked.as_deref() == Some("replica") {
            self.check_is_superuser(REPLICATION_ROLE)?;
        }
        if key == SESSION_USER && !self.role_ids.is_empty() {
            self.changed.put(ROLE.into(), None);
        }
        self.changed.put(key, checked);
        self.publish_role();
        Ok(())
    }

    /// Returns whether writes fire no triggers and heed no foreign keys.
    pub fn is_replica(&self) -> bool {
        self.changed.typed().is_replica
    }

    /// Checks a value of a setting; `None` is its default.
    fn checked(&self, known: &Definition, value: &str) -> Result<Option<String>> {
        if known.name == SEARCH_PATH {
            search_path::check(value)?;
            return Ok(Some(value.to_owned()));
        }
        if known.name == DATE_STYLE && value.trim().eq_ignore_ascii_case("ISO") {
            // Drivers send this. It says nothing about day and month.
            return Ok(self.changed.get(DATE_STYLE).cloned());
        }
        // A number counts hours ahead of UTC, but `+02:00` is a zone of POSIX, which is behind it.
        if known.name == TIME_ZONE
            && let Some(hours) =
                value.parse::<f64>().ok().or_else(|| offset_hours(value).map(|west| -west))
            && let Some(zone) = Zone::named(&hours.to_string())
        {
            return Ok(Some(zone.posix_name()));
        }
        // JDBC knows a zone such as `gmt-3` only in upper case, in which PostgreSQL reports it.
        let has_offset = value.contains(|c: char| c.is_ascii_digit()) && !value.contains('/');
        if known.name == TIME_ZONE && has_offset {
            return checked(known, &value.to_ascii_uppercase()).map(Some);
        }

        checked(known, value).map(Some)
    }

    /// Starts a transaction. Its modes follow the defaults until [`Self::fix_modes`].
    pub fn begin_block(&mut self) {
        self.block = Some(Block::default());
    }

    /// Notes the time of BEGIN, at which `now()` stays.
    pub fn note_begin(&mut self, now_ns: i64) {
        if let Some(block) = &mut self.block {
            block.began_ns = Some(now_ns / 1_000 * 1_000);
        }
    }

    /// Fixes the modes of a transaction at BEGIN: those given, else the defaults.
    pub fn fix_modes(&mut self, modes: Modes) {
        for ((name, _), given) in Modes::SETTINGS.into_iter().zip(modes.values()) {
            let value = given.map_or_else(|| self.get(name).unwrap_or_default(), str::to_owned);
            self.changed.put(name.into(), Some(value));
        }
    }

    pub fn save(&self) -> SavedSettings {
        SavedSettings { changed: self.changed.clone(), block: self.block.clone() }
    }

    pub fn restore(&mut self, saved: &SavedSettings) {
        if self.changed != saved.changed {
            self.note_told();
            self.changed.clone_from(&saved.changed);
            self.publish_role();
        }
        self.block.clone_from(&saved.block);
    }

    /// Ends a READ ONLY that was set since a savepoint, as its RELEASE does.
    pub fn restore_access(&mut self, saved: &SavedSettings) {
        if let Some(value) = saved.changed.get(READ_ONLY) {
            self.changed.put(READ_ONLY.into(), Some(value.clone()));
        }
    }

    /// Changes a setting until the block ends, or else the statement.
    pub fn set_local(&mut self, name: &str, value: Option<&str>) -> Result<()> {
        let (key, _) = key(name)?;
        let before = self.changed.get(&key).cloned();
        if key == READ_ONLY && self.is_read_only() && self.block.is_some() {
            let again = value.is_some_and(|value| switch(value) == Some("on"));
            if !again {
                let message =
                    "cannot set transaction read-write mode inside a read-only transaction";
                return Err(Error::new("25001", message));
            }
        }
        self.change(name, value)?;
        let local = self.block.as_mut().map_or(&mut self.statement_local, |block| &mut block.local);
        local.entry(key).or_insert(before);
        Ok(())
    }

    /// Ends a transaction, and with it its modes and what SET LOCAL changed.
    pub fn end_block(&mut self) {
        let Some(Block { local, began_ns: _ }) = self.block.take() else { return };
        self.put_back(local);
        for (name, _) in Modes::SETTINGS {
            self.changed.put(name.into(), None);
        }
    }

    /// Ends what was set for one statement.
    pub fn end_statement(&mut self) {
        let local = std::mem::take(&mut self.statement_local);
        self.put_back(local);
        self.release();
    }

    fn put_back(&mut self, local: Replaced) {
        if local.is_empty() {
            return;
        }
        self.note_told();
        for (name, value) in local {
            self.changed.put(name, value);
        }
        self.publish_role();
    }

    /// Notes what clients know, as something is about to change.
    fn note_told(&mut self) {
        if self.told.is_none() {
            self.told = Some(self.reported_values());
        }
    }

    fn reported_values(&self) -> Values {
        let reported = Definition::reported();
        reported.map(|known| (known.name.into(), self.value(&known).to_owned())).collect()
    }

    /// Returns the settings that changed since the last call and that clients follow.
    pub fn take_reports(&mut self) -> Vec<(String, String)> {
        let Some(told) = self.told.take() else { return Vec::new() };
        let mut now = self.reported();
        now.retain(|(name, value)| told.get(name.as_str()) != Some(value));
        now
    }

    /// Returns what every client is told when it connects.
    pub fn reported(&self) -> Vec<(String, String)> {
        let reported = self.reported_values().into_iter();
        reported.map(|(name, value)| (name.into_owned(), value)).collect()
    }

    /// Returns the zone that instants are read and written in.
    pub fn zone(&self) -> Zone {
        let began_ns = self.block.as_ref().and_then(|block| block.began_ns);
        let zone = self.changed.typed().zone.clone().with_date_order(self.date_order());
        zone.with_now(began_ns.filter(|_| !self.ignores_begin).or(self.statement_now_ns))
            .with_interval_style(self.interval_style().unwrap_or_default())
            .with_bytea_output(self.bytea_output().unwrap_or_default())
    }

    /// Returns the style of bytes, unless it is the default.
    pub(crate) fn bytea_output(&self) -> Option<ByteaOutput> {
        self.changed.typed().bytea_output
    }

    /// Returns the style of intervals, if the session has set one.
    pub fn interval_style(&self) -> Option<IntervalStyle> {
        self.changed.typed().interval_style
    }

    /// Returns the order of day, month and year, if the session has set one.
    pub fn date_order(&self) -> Option<DateOrder> {
        self.changed.typed().date_order
    }

    /// Returns the value of a setting in its own unit.
    fn value<'a>(&'a self, known: &'a Definition) -> &'a str {
        if self.is_hot_standby && [READ_ONLY, "in_hot_standby"].contains(&known.name) {
            return "on";
        }
        if known.name == role::IS_SUPERUSER
            && let Some(value) = self.superuser_of_role()
        {
            return value;
        }
        let set = |name: &str| self.changed.get(name).or_else(|| self.facts.get(name));
        let inherited = Modes::SETTINGS.iter().find(|mode| mode.0 == known.name).map(|mode| mode.1);
        let found = set(known.name).or_else(|| set(inherited?));
        found.map_or(known.default, String::as_str)
    }

    /// Returns the value of a setting so that [`Self::set`] reads it back.
    fn written(&self, known: &Definition) -> String {
        match known.name {
            SEARCH_PATH => search_path::shown(self.value(known)),
            _ => self.value(known).to_owned(),
        }
    }

    /// Returns whether nothing may be changed now.
    pub fn is_read_only(&self) -> bool {
        let set = self.changed.get(READ_ONLY).or_else(|| self.changed.get(READ_ONLY_DEFAULT));
        self.stays_read_only || set.is_some_and(|value| value == "on")
    }

    /// Returns whether the isolation level is REPEATABLE READ or SERIALIZABLE.
    pub fn is_serializable(&self) -> bool {
        let set = self.changed.get(ISOLATION).or_else(|| self.changed.get(ISOLATION_DEFAULT));
        set.is_some_and(|level| matches!(level.as_str(), "repeatable read" | "serializable"))
    }

    /// Returns the value of a setting, as SHOW writes it.
    ///
    /// # Errors
    /// 42704 for a name that no setting has.
    pub fn get(&self, name: &str) -> Result<String> {
        match Definition::find(name) {
            Some(known) => Ok(shown(&known, &self.written(&known))),
            // RESET leaves an empty text.
            None => {
                match (self.own(name), self.timescale_default(name).or(trigrams::default(name))) {
                    (Some(own), default) if !own.is_empty() || default.is_none() => Ok(own),
                    (_, default) => default.map(str::to_owned).ok_or_else(|| unrecognized(name)),
                }
            }
        }
    }

    /// Returns a setting that is not among the known ones, if it was set.
    pub fn own(&self, name: &str) -> Option<String> {
        self.changed.get(name.to_lowercase().as_str()).cloned()
    }

    /// Returns all settings with their values, in the order of their names.
    pub fn all(&self) -> Vec<(Definition, String)> {
        Definition::all().map(|known| (known, self.written(&known))).collect()
    }

    /// Gives all settings but the role the values that the session began with.
    pub fn reset(&mut self) {
        self.note_told();
        // A transaction keeps its modes.
        let in_block = self.block.is_some();
        let stays = |name: &str| {
            [ROLE, SESSION_USER].contains(&name)
                || (in_block && Modes::SETTINGS.iter().any(|mode| mode.0 == name))
        };
        let names = self.changed.keys().chain(self.initial.keys()).cloned();
        let names: Vec<_> = names.chain([SEARCH_PATH.into()]).filter(|name| !stays(name)).collect();
        for name in names {
            let value = self.reset_value(&name);
            self.changed.put(name, value);
        }
    }

    /// Makes the present search path the one that RESET returns to.
    pub fn keep_initial_path(&mut self) {
        self.initial_path = Some(self.path_text().to_owned());
    }

    /// Returns the first name of the search path, whether or not it exists.
    pub fn first_database(&self) -> String {
        search_path::first_name(self.path_text())
    }

    fn search_path(&self) -> SearchPath {
        self.parsed_path.borrow_mut().get(self.path_text(), &self.current_user())
    }

    fn path_text(&self) -> &str {
        self.changed.get(SEARCH_PATH).map_or(search_path::DEFAULT, String::as_str)
    }

    /// Returns whether a new table is an ordinary one unless its statement names a kind. The setting
    /// also shows `heap` by default, which does not count.
    pub fn defaults_to_heap(&self) -> bool {
        self.changed.get("default_table_access_method").is_some_and(|method| method == "heap")
    }

    /// Fills in the options of reading that a statement leaves to the settings.
    pub fn complete_options(&self, options: &mut Options) {
        options.date_order = options.date_order.or(self.date_order());
        let detects = self.changed.get("auto_detect").map(|value| value == "on");
        options.auto_detect = options.auto_detect.or(detects);
    }

    /// Returns whether queries get all rules, or only those that they need to run.
    pub fn optimizes(&self) -> bool {
        self.changed.get("cnosdb.optimizer").is_none_or(|value| value == "on")
    }

    /// Returns the changed settings that the meaning of a statement may depend on.
    pub fn for_binding(&self) -> &BindingSettings {
        self.changed.for_binding()
    }

    /// Returns whether queries may use cached plans.
    pub fn caches_plans(&self) -> bool {
        let mode = self.changed.get("plan_cache_mode");
        self.optimizes() && mode.is_none_or(|mode| mode != "force_custom_plan")
    }

    /// Returns what writes wait for.
    pub fn consistency(&self) -> Consistency {
        self.changed.typed().consistency
    }

    /// Returns which replicas are read.
    pub fn read_from(&self) -> ReadFrom {
        match self.changed.get(READ_FROM).map(String::as_str) {
            _ if self.reads_leaders => return ReadFrom::Leader,
            Some("any") => {}
            Some("unconfirmed") => return ReadFrom::UNCONFIRMED,
            _ => return ReadFrom::Leader,
        }
        ReadFrom::Any { stale: self.changed.typed().staleness.unwrap_or_default() }
    }

    /// Returns how long a statement may take; `None` is for ever.
    pub fn statement_timeout(&self) -> Option<Duration> {
        as_limit(self.changed.typed().statement_timeout())
    }

    /// Returns the duration from which the session wants its statements in the history.
    pub fn slow_after(&self) -> Duration {
        self.changed.typed().slow_after.unwrap_or(Duration::MAX)
    }

    /// Returns how long a statement may wait for a lock; `None` is for ever.
    pub fn lock_timeout(&self) -> Option<Duration> {
        as_limit(self.changed.typed().lock_timeout?)
    }

    /// Returns how long a statement waits for a table before it may be the victim of a deadlock.
    pub fn deadlock_timeout(&self) -> Duration {
        self.changed.typed().deadlock_timeout()
    }

    /// Returns how long a client may be silent, within a block of statements or outside; `None` is for ever.
    pub fn idle_timeout(&self) -> Option<Duration> {
        let typed = self.changed.typed();
        as_limit(match self.block {
            Some(_) => typed.idle_transaction_timeout?,
            None => typed.idle_session_timeout?,
        })
    }

    /// Returns whether clients are sent nine digits of a second, not six.
    pub fn sends_nanoseconds(&self) -> bool {
        self.changed.typed().sends_nanoseconds
    }

    /// Returns the encoding that the client reads and writes.
    pub fn client_encoding(&self) -> Encoding {
        self.changed.typed().client_encoding
    }

    /// Returns whether a block of statements is open.
    pub fn is_in_block(&self) -> bool {
        self.block.is_some()
    }

    /// Returns whether the client wants to hear of what is no error, of such a severity.
    pub fn hears_of(&self, severity: &str) -> bool {
        match self.changed.get("client_min_messages").map(String::as_str) {
            Some("error") => false,
            Some("warning") => severity == "WARNING",
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_names_and_facts_cannot_be_set() {
        let mut settings = Settings::default();
        let mut refused = |name, value| settings.set(name, Some(value)).unwrap_err().sqlstate;
        assert_eq!(refused("serch_path", "x"), "42704");
        assert_eq!(refused("server_version", "9"), "55P02");
        assert_eq!(refused("shared_buffers", "1GB"), "55P02");
        assert_eq!(refused("my.1st", "x"), "42602");
        assert_eq!(refused("role", "somebody"), "42501");
        assert_eq!(settings.get("my.own").unwrap_err().sqlstate, "42704");
    }

    #[test]
    fn limits_are_what_was_set_or_usual() {
        let mut settings = Settings::default();
        assert_eq!(settings.statement_timeout(), Some(Duration::from_hours(1)));
        settings.set("statement_timeout", Some("2s")).unwrap();
        assert_eq!(settings.statement_timeout(), Some(Duration::from_secs(2)));
        settings.set("statement_timeout", Some("0")).unwrap();
        assert_eq!(settings.statement_timeout(), None);
        assert_eq!(settings.idle_timeout(), None);
    }

    #[test]
    fn clients_are_told_of_what_changed_for_them() {
        let mut settings = Settings::of("ann", false);
        assert!(settings.reported().contains(&("session_authorization".into(), "ann".into())));
        settings.set("search_path", Some("\"weather\", public")).unwrap();
        assert_eq!(settings.first_database(), "weather");
        settings.set("TimeZone", Some("Etc/UTC")).unwrap();
        assert_eq!(settings.take_reports(), []);
        settings.set("timezone", Some("Asia/Tokyo")).unwrap();
        settings.set("application_name", Some("one")).unwrap();
        let told = settings.take_reports();
        assert_eq!(
            told,
            [("TimeZone".into(), "Asia/Tokyo".into()), ("application_name".into(), "one".into())]
        );
        settings.reset();
        assert_eq!(settings.take_reports().len(), 2);
    }

    #[test]
    fn only_a_set_access_method_asks_for_ordinary_tables() {
        let mut settings = Settings::default();
        assert!(!settings.defaults_to_heap());
        settings.set("default_table_access_method", Some("heap")).unwrap();
        assert!(settings.defaults_to_heap());
        settings.reset();
        assert!(!settings.defaults_to_heap());
    }

    #[test]
    fn an_application_keeps_what_it_likes() {
        let mut settings = Settings::default();
        settings.set("MyApp.User", Some("ann")).unwrap();
        assert_eq!(settings.get("myapp.user").unwrap(), "ann");
        settings.set("myapp.user", None).unwrap();
        assert_eq!(settings.get("myapp.user").unwrap(), "");
    }
}
