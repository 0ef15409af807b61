//! Rules for plans: ours, and what stands in the place of DataFusion's where those make wrong plans.

pub mod cached_totals;
pub mod constants_last;
pub mod early_rows;
pub mod empty_strings;
pub mod false_orders;
pub mod far_pages;
pub mod filters_first;
pub mod first_tag_order;
pub mod generated_order;
pub mod guarded;
pub mod join_order;
pub mod json_prefilters;
pub mod keyed_recursion;
pub mod late_fields;
pub mod limited_locks;
pub mod ordered_unions;
pub mod requirements;
pub mod retained_batches;
pub mod sequence_order;
pub mod series_partitions;
pub mod slot_estimates;
pub mod sorts_and_exchanges;
pub mod summed_numerics;
pub mod top_groups;
pub mod top_rows_first;
pub mod unordered_scans;
