//! The settings that an index stores, so that all writers compute the same keys.

use model::ordinary::KeySettings;

use crate::settings::{
    BYTEA_OUTPUT, DATE_STYLE, INTERVAL_STYLE, SavedSettings, Settings, TIME_ZONE,
};

impl Settings {
    /// Returns what an index stores that is created now.
    pub fn for_keys(&self) -> KeySettings {
        let (zone, style) = (self.zone(), self.changed.get(INTERVAL_STYLE).cloned());
        KeySettings {
            time_zone: zone.arrow().to_owned(),
            date_order: zone.date_order().name().to_owned(),
            interval_style: style.unwrap_or_else(|| KeySettings::default().interval_style),
        }
    }

    /// Takes on the settings of an index, until what is returned is restored.
    #[must_use]
    pub fn impose(&mut self, settings: &KeySettings) -> SavedSettings {
        let saved = self.save();
        self.note_told();
        for (name, text) in [
            (TIME_ZONE, settings.time_zone.clone()),
            (DATE_STYLE, format!("ISO, {}", settings.date_order)),
            (INTERVAL_STYLE, settings.interval_style.clone()),
            (BYTEA_OUTPUT, "hex".to_owned()),
        ] {
            self.changed.put(name.into(), Some(text));
        }
        saved
    }
}
