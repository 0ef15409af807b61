//! The functions of tables, by family. Each module lists its functions with their parameters.

pub(crate) mod aggregate;
mod arithmetic;
pub(crate) mod averages;
pub(crate) mod changes;
pub(crate) mod columns;
pub(crate) mod distribution;
pub(crate) mod extract;
pub(crate) mod join;
pub(crate) mod pivot;
pub(crate) mod regroup;
pub(crate) mod rows;
pub(crate) mod select;
mod simplex;
pub(crate) mod storage;
pub(crate) mod window;
