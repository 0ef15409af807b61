//! Runs PromQL over the series tables of a database. The language itself is the crate `promql`.
//!
//! | module           | holds                                                      |
//! |------------------|------------------------------------------------------------|
//! | `metrics`        | which tables and fields a selector means, and the rights   |
//! | `scans`          | opens the scans of those tables                            |
//! | `history`        | window states of downsampled times, as samples             |
//! | `cursor`         | the rows of a scan, series by series                       |
//! | `reading`        | evaluates a query over its scans, on several threads       |
//! | `listing`        | series, label names and label values, without samples      |
//! | `table_function` | `promql()` in SQL                                          |

mod cursor;
mod history;
mod listing;
mod metrics;
mod reading;
mod scans;
mod table_function;

use std::sync::Arc;

use cluster::ReadFrom;
use datafusion::execution::memory_pool::MemoryPool;
use execution::table::context::ScanNotices;
use meta::Catalog;
use runtime::access::Identity;
use runtime::database::QueryRuntime;
use values::error::Error;

pub use listing::Listed;
pub use reading::Evaluated;
pub use table_function::register;

/// What one request may read, and within which limits.
#[derive(Clone, Debug)]
pub struct Scope {
    pub instance: Arc<QueryRuntime>,
    pub catalog: Arc<Catalog>,
    pub identity: Identity,
    pub database_name: String,
    pub from: ReadFrom,
    /// The tenant's memory.
    pub pool: Arc<dyn MemoryPool>,
    /// What lists leave out.
    pub notices: ScanNotices,
}

/// Gives an error of the language its SQLSTATE.
pub fn error(error: promql::Error) -> Error {
    let sqlstate = match error {
        promql::Error::Invalid(_) => "42601",
        promql::Error::Execution(_) => "22000",
        promql::Error::Limit(_) => "54000",
        promql::Error::Stopped => "57014",
    };
    Error::new(sqlstate, error.to_string())
}
