//! Objects outside of the database: files on this machine's disk below one folder, in S3, Google Cloud Storage or Azure.
//!
//! | module           | holds                                                 |
//! |------------------|-------------------------------------------------------|
//! | `location`       | where objects are, and who may use which place        |
//! | `clouds`         | the stores of the clouds, by the options of a user    |
//! | `filtered_store` | a store without the files others keep for themselves  |
//! | `upload`         | bytes to an object that nobody sees until it is whole |
//! | `error`          | what can be wrong with all of that                    |
//!
//! Invariant: no file is opened and no host is called but those the node's configuration names, and no
//! credentials of the node are used but those of a named store.

mod clouds;
mod error;
mod filtered_store;
mod location;
mod upload;

pub use error::{Cause, Error, Result};
pub use filtered_store::FilteredStore;
pub use location::{FilesConfig, Location, NamedStore, locate};
pub use upload::{SendError, Sent, send};
