//! SQL transactions on three whole nodes, with the simulated disks, network and clock of `cluster`.
//!
//! `CNOSDB_SQL_SEEDS` sets how many seeds are tried, `CNOSDB_SIM_FIRST` the first of them. The series
//! table must stay small. A large scan waits for tasks on a blocking thread, and may need a
//! stream from another node; the simulation can do neither.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::print_stdout,
    clippy::disallowed_methods,
    reason = "tests stop where they do not get what they want"
)]
#![allow(dead_code, clippy::too_many_lines, reason = "the shared modules also serve other tests")]

mod bank;
#[path = "../../../cluster/tests/sim/entropy.rs"]
mod entropy;
#[path = "../../../cluster/tests/sim/bank/nodes.rs"]
mod nodes;
#[path = "../../../cluster/tests/sim/rows.rs"]
mod rows;
#[path = "../../../cluster/tests/sim/bank/runs.rs"]
mod runs;
mod sessions;
#[path = "../../../cluster/tests/sim/trace.rs"]
mod trace;
#[path = "../../../cluster/tests/sim/wire.rs"]
mod wire;

const SEEDS_OF_CLUSTER: u64 = 4;

fn number(variable: &str, otherwise: u64) -> u64 {
    std::env::var(variable).map_or(otherwise, |text| text.parse().unwrap())
}

#[test]
fn sql_transactions_stay_whole_and_lose_no_update_under_faults() {
    runs::on_all_cores(number("CNOSDB_SQL_SEEDS", 8), SEEDS_OF_CLUSTER, |seeds| {
        runs::simulate(seeds.start, bank::run(seeds))
    });
}

#[test]
fn the_same_seed_gives_the_same_trace_of_sql_transactions() {
    runs::assert_repeats("sql_transactions_stay_whole_and_lose_no_update_under_faults", 1..3);
}
