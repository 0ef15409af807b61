//! Logical rules: where an expression means something else in PostgreSQL than in DataFusion, it is written so that it means the same.

pub mod array_orders;
pub mod checked_arithmetic;
pub mod correlated_keys;
mod effects;
pub mod empty_sorts;
pub mod float_matches;
pub mod guarded;
pub mod lateral_joins;
pub mod levels;
pub mod nested_firsts;
pub mod newer_zones;
pub mod null_lists;
pub mod null_safe_joins;
pub mod opaque_casts;
pub mod ordered_inputs;
pub mod random_once;
pub mod simplify;
pub mod text_casts;
pub mod timestamps;
pub mod walk;

use datafusion::config::ConfigOptions;

/// Stands among the options of a query whose session has turned `cnosdb.optimizer` off.
#[derive(Clone, Copy, Debug)]
pub struct Unoptimized;

values::session_option!(Unoptimized, "unoptimized");

impl Unoptimized {
    /// Returns whether a query gets only the rules that it needs to run.
    pub fn is_in(options: &ConfigOptions) -> bool {
        options.extensions.get::<Self>().is_some()
    }
}
