//! The binary from outside: clients, kill -9, start and stop.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::print_stdout,
    clippy::disallowed_methods,
    clippy::too_many_lines,
    reason = "tests say what they want, and stop where they do not get it"
)]

mod access;
mod agents;
mod backups;
mod bank;
mod brokers;
mod cancel;
mod cli;
mod clients;
mod clocks;
mod cluster;
mod conventions;
mod coordination;
mod damaged_catalog;
mod damaged_log;
mod definitions;
mod dialect;
mod drivers;
mod early_views;
mod files;
mod fleets;
mod flips;
mod flux;
mod full_disk;
mod grpc;
mod guarantees;
mod guards;
mod health;
mod hostile;
mod http;
mod influxql;
mod influxql_select;
mod inserts;
mod job_queue;
mod kept_plans;
mod kill9;
mod life_cycle;
mod linear;
mod locks;
mod manual;
mod memory;
mod meters;
mod moving;
mod nodes;
mod power_cut;
mod primary_key;
mod privileges;
mod prometheus;
mod promql;
mod random_queries;
mod reads;
mod released;
mod rewrites;
mod rollups;
mod scale;
mod schedules;
mod secrets;
mod stages;
mod start;
mod tenants;
mod transactions;
mod values;
mod weather;
mod writers;
