//! Regular expressions in Go's syntax, which InfluxQL and PromQL use, compiled by the crate `regex`.
//!
//! | module      | holds                                                            |
//! |-------------|------------------------------------------------------------------|
//! | `translate` | rewrites what Go and `regex` read differently                    |
//! | `compile`   | limits, anchors, and errors in Go's words                        |
//! | `literals`  | recognizes lists of plain texts, which an index can look up      |
//! | `pattern`   | an unanchored expression together with its text                  |
//!
//! Some expressions that Go refuses, such as `a**`, are accepted. Octal escapes and `\p{^Greek}` are not.

mod compile;
mod literals;
mod pattern;
mod translate;

pub use compile::anchored;
pub use literals::alternatives;
pub use pattern::Pattern;
pub use regex::Regex;
