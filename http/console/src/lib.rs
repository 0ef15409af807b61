//! The files of the web console, which `build.rs` bundles from the TypeScript in `web`.
//!
//! The crate has no dependencies and only `server` names it, so a change of the console compiles little.
//! docs/internals/console.md describes the sources.

/// The names and contents of the files. There are none if the build could not run npm.
pub static FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/files.rs"));
