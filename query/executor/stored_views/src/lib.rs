//! Materialized views: their stored results, and the states of their expired rows. See docs/internals/views.md.
//!
//! | module        | holds                                                              |
//! |---------------|--------------------------------------------------------------------|
//! | `aggregation` | the part of a view's plan that is stored                           |
//! | `additive`    | which views of views can take a backfill into dropped windows      |
//! | `copies`      | the aggregation of a view on top of one of `consumption`           |
//! | `history`     | a lower view with final rows, as the source of that part           |
//! | `window`      | the group key that rounds the time                                 |
//! | `zone_column` | such a key in a zone from a column                                 |
//! | `ranges`      | sets of windows                                                    |
//! | `definition`  | what stored results depend on, and why some cannot be stored       |
//! | `block`       | rows as bytes                                                      |
//! | `store`       | the keys of the stored results; `store/write` replaces windows     |
//! | `sides`       | the ordinary tables that a view reads, compared by their content   |
//! | `changes`     | which windows have changed since they were stored                  |
//! | `rows`        | the table that takes the place of the aggregation                  |
//! | `scan`        | its operator: stored windows, then computed ones                   |
//! | `refresh`     | stores the changed windows                                         |
//! | `sealed`      | the states of expired rows, and the plan that merges them          |
//! | `node`        | what the sessions of a node share                                  |

mod additive;
mod aggregation;
pub mod block;
mod changes;
mod copies;
mod definition;
mod history;
mod node;
mod ranges;
mod refresh;
mod rows;
mod scan;
pub mod sealed;
mod sides;
mod store;
pub mod window;
mod zone_column;

pub use aggregation::Aggregation;
pub use definition::Definition;
pub use node::NodeViews;
pub use refresh::Refresh;
pub use rows::ViewRows;
pub use scan::changed::{ChangedWindows, WindowPlans};
pub use scan::{Reading, ViewScanExec, reads_little};
pub use store::{Status, Store};
