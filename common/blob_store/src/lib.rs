//! Objects outside of the database: files on this machine's disk below one folder, in S3, Google Cloud Storage or Azure.
//!
//! | module           | holds                                                 |
//! |------------------|-------------------------------------------------------|
//! | `location`       | where objects are, and who may use which place        |
//! | `connection`     | the options by which a cloud is reached               |
//! | `s3`, `clouds`   | the stores of S3; of Google Cloud Storage and Azure   |
//! | `cloud_store`    | listings without folder markers                       |
//! | `keys`           | keys with an empty segment, such as `in//z.csv`       |
//! | `transport`      | HTTP requests, repeated while a store is busy or away |
//! | `filtered_store` | a store without the files others keep for themselves  |
//! | `upload`         | bytes to an object that nobody sees until it is whole |
//! | `durable`        | whole objects that survive a power cut                |
//! | `encryption`     | the keys of an encrypted store                        |
//! | `error`          | what can be wrong with all of that                    |
//!
//! Invariant: no file is opened and no host is called but those the node's configuration names, and no
//! credentials of the node are used but those of a named store.

mod cloud_store;
mod clouds;
mod connection;
mod durable;
pub mod encryption;
mod error;
mod filtered_store;
mod keys;
mod location;
mod s3;
mod transport;
mod upload;

pub use error::{Cause, Error, Result};
pub use filtered_store::FilteredStore;
pub use keys::key_of;
pub use location::{ConnectionReader, FilesConfig, Location, NamedStore, locate};
pub use upload::{SendError, Sent, send};
