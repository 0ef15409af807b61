//! Counts what the process allocates, and for which statement, whether or not an operator reserves it.
//!
//! | module      | holds                                                            |
//! |-------------|------------------------------------------------------------------|
//! | `allocator` | the allocator that counts, around jemalloc                       |
//! | `accounts`  | the bytes of the process and of each account                     |
//! | `overflow`  | the ceiling, and the files that hold large blocks which exceed it |
//! | `stacks`    | the release of what deep recursion has left in a stack           |
//! | `cpu_clock` | the processor time of a thread                                   |
//!
//! Nothing here stops a statement: `runtime::database::watchdog` does, by these figures. The state is
//! global because the allocator is. Every program that links this crate gets it.

mod accounts;
mod allocator;
mod cpu_clock;
mod overflow;
mod stacks;

pub use accounts::{Account, AccountId, allocated_bytes, charge_to, measure};
pub use cpu_clock::thread_cpu_time;
pub use overflow::{Ceiling, ceiling_bytes, has_room_for, release_overflow_pages, set_ceiling};
pub use stacks::release_unused_stack;
