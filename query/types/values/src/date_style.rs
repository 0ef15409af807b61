//! The session's `DateStyle` among the options of its queries, where analyzer rules find it.

pub use model::calendar::DateOrder;

/// The order in which a session reads day, month and year.
#[derive(Clone, Copy, Debug)]
pub struct DateStyle(pub DateOrder);

crate::session_option!(DateStyle, "date_style");
