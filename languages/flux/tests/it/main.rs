//! Scripts that need no stored rows. Those that do are in `tests/clients/flux_*.py`.

mod answers;
mod harness;
mod language;
mod limits;
mod packages;
mod tables;
