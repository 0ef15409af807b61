//! The session's `DateStyle` among the options of its queries, where analyzer rules find it.

use std::any::Any;

use datafusion::common::config::{ConfigEntry, ConfigExtension, ExtensionOptions};
pub use intake::times::DateOrder;

use crate::error::Error;

/// The order in which a session reads day, month and year.
#[derive(Clone, Copy, Debug)]
pub struct DateStyle(pub DateOrder);

impl ConfigExtension for DateStyle {
    const PREFIX: &'static str = "date_style";
}

impl ExtensionOptions for DateStyle {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn as_any_mut(&mut self) -> &mut dyn Any {
        self
    }

    fn cloned(&self) -> Box<dyn ExtensionOptions> {
        Box::new(*self)
    }

    fn set(&mut self, key: &str, _: &str) -> datafusion::common::Result<()> {
        Err(Error::new("42704", format!("unrecognized configuration parameter \"{key}\"")).into())
    }

    fn entries(&self) -> Vec<ConfigEntry> {
        Vec::new()
    }
}
