//! Runs the tests that take too long for `make test-all`. `docs/contribute/long-runs.md` says what each covers.

use std::path::Path;
use std::time::Instant;

/// Each is a Rust test with its variables, or a script of `tests` with its arguments.
const RUNS: &[&str] = &[
    "no_crash_loses CNOSDB_CRASH_SEEDS=200",
    "states_equal_those CNOSDB_WINDOW_SEEDS=500",
    "closed_replicas_answer CNOSDB_WINDOW_SEEDS=500",
    "kill_9_loses CNOSDB_KILL_CYCLES=200",
    "no_seed_breaks CNOSDB_SIM_SEEDS=5000",
    "no_fault_splits CNOSDB_BANK_SEEDS=10000",
    "every_snapshot_is_a_prefix CNOSDB_ORDER_SEEDS=2000",
    "sql_transactions_stay CNOSDB_SQL_SEEDS=2000",
    "groups_serve_while CNOSDB_LASTING_SEEDS=2000",
    "two_healthy_nodes CNOSDB_LASTING_SEEDS=2000",
    "every_cut_has_whole CNOSDB_CUT_SEEDS=2000",
    "clients/recovery.py",
    "clients/switches.py",
    "money_is_conserved CNOSDB_BANK_KILLS=30",
    "feeds_reach CNOSDB_FEED_KILLS=100 CNOSDB_FEED_CUTS=12000",
    "the_subscribers_of CNOSDB_FEED_KILLS=100 CNOSDB_SUBSCRIBER=18",
    "definitions_are_seen CNOSDB_DDL_ROUNDS=1000",
    "a_large_write_crosses CNOSDB_LARGE_WRITE_MIB=60",
    "locks_stall_nobody CNOSDB_STALL_SLACK_SECONDS=0",
    "killed_nodes_lose CNOSDB_NODE_KILLS=60",
    "every_history_of_registers CNOSDB_HISTORIES=200",
    "expressions_of_dashboards CNOSDB_PROMQL_EVERY=1",
    "power_cuts_lose CNOSDB_POWER_CUTS=100",
    "a_flipped_bit_anywhere CNOSDB_FLIPS=5000",
    "a_server_with_a_flipped_bit CNOSDB_SERVER_FLIPS=100",
    "policies_columns_and_views CNOSDB_POLICY_ROUNDS=300",
    "random_queries_answer CNOSDB_RANDOM_QUERIES=2000",
    "random_queries_whose CNOSDB_RANDOM_QUERIES=400",
    "aggregates_out_of_statistics CNOSDB_RANDOM_QUERIES=400",
    "::hypertables_ CNOSDB_HYPERTABLE_ROUNDS=40",
    "rows_go_to_s3 CNOSDB_STORE_ROWS=200000",
    "queries_from_states_equal CNOSDB_STATE_QUERIES=100000",
    "a_follower_that_pauses CNOSDB_PAUSES=50",
    "random_transactions_are CNOSDB_SCRIPT_STATEMENTS=50000",
    "random_statements_are CNOSDB_COMPARED_STATEMENTS=100000",
    "recorded_statements_keep CNOSDB_RECORD_SAMPLE=1000000",
    "random_selects_are CNOSDB_INFLUXQL_SELECTS=10000",
    "random_flux_equals CNOSDB_FLUX_QUERIES=2000",
    "transfers_survive CNOSDB_SLOW_LINK_SECONDS=35",
    "hostile_bodies CNOSDB_HOSTILE_BODIES=10000",
    "backups_under_writers CNOSDB_BACKUPS=20",
    "a_leader_hands_over CNOSDB_HAND_OVER_PAUSE_SECONDS=0.25",
    "equal_nodes_found CNOSDB_WHOLE_REPLACEMENT=1",
    "queries_of_cold_rows CNOSDB_STATE_QUERIES=30000",
    "sources_store CNOSDB_SOURCE_KILLS=100",
    "sources_read CNOSDB_SOURCE_KILLS=30",
    "brokers/apache_kafka.py Kills",
    "sources_store CNOSDB_PULSAR=apache",
    "clients/debezium_source.py",
    "clients/cold_azure.py",
    "no_fault_loses_a_row CNOSDB_COLD_SEEDS=2000",
    "in_a_store CNOSDB_MINIO=ROOT/target/minio CNOSDB_COLD_STEPS=200",
    "clients/healing.py Shrinking Founding",
    "clients/hypertable_kills.py Retention Constraints",
    "clients/regions.py Distance",
    "a_database_keeps_its_size CNOSDB_SIZE_MIB=200",
    "health/long_runs.py Overload",
    "the_scripts_of_native",
    "clients/native_histograms.py Nodes",
    "clients/alerts.py Nodes BesidePrometheus",
    "clients/random_shapes.py 10000",
    "clients/random_shapes.py 1000 --nodes=3 --rounds=3",
    "clients/random_shapes.py 500 --rows=10000",
    "plans/long_expressions.py 16000",
    "locks/row_locks.py AllOnThreeNodes",
    "locks/snapshots.py ThreeNodes",
    "locks/migrations.py Flyway",
    "writers_and_locking_queries CNOSDB_LOCK_STEPS=1000 CNOSDB_LOCK_ROUNDS=25",
    "plans/access_paths.py 2000",
    "plans/access_paths.py 200 --nodes=3",
    "plans/late_fields.py 3000",
    "plans/late_fields.py 300 --nodes=3",
    "meters/spoiled.py 300",
    "meters/spoiled.py 30 --nodes=3",
    "clients/random_plans.py 200000",
    "clients/random_plans.py 2000 --nodes=3",
    "clients/random_plans.py 1000 --pool=8 --rows=10000",
    "clients/random_shapes.py 500 --pool=3 --rows=3000",
    "plans/small_pool.py ManyGroups ManySorts",
    "plans/small_pool.py --nodes=3 Joins Groups Sorts",
    "clients/life_of_data.py 200",
    "clients/life_of_data.py 30 --nodes=3",
    "life_cycle/windows.py --nodes=3",
    "life_cycle/readers.py --nodes=3",
    "life_cycle/last_copies.py --nodes=3",
    "life_cycle/late_reads.py --nodes=3",
    "clients/random_buckets.py --nodes=3",
    "clients/random_grants.py 40",
    "clients/applications.py",
    "clients/random_views.py 600",
    "clients/random_views.py 60 --nodes=3",
    "clients/random_timelines.py 200",
    "clients/random_timelines.py 40 --nodes=3",
    "clients/random_signals.py --nodes=3",
    "clients/across_schemas.py --nodes=3",
    "clients/write_cases.py 3",
    "batches_of_drivers CNOSDB_BATCH_ROUNDS=200",
    "batches_of_drivers CNOSDB_WRITE_NODES=3",
    "writes/batches.py LeaderKills",
    "one_writer_wins_each_key CNOSDB_WRITE_NODES=3",
    "writes/racing_keys.py LeaderKills",
    "clients/further_types.py 3",
    "no_write_is_lost_to CNOSDB_REWRITES=20",
    "clients/nesting.py long",
    "clients/largest_arguments.py long",
    "clients/random_dumps.py 12 1",
    "clients/catalog_texts.py 2000",
    "windows_bars_and CNOSDB_OPERATOR_ROUNDS=1000",
    "clients/series_operators.py Nodes",
    "clients/range_joins.py Nodes",
    "conditions_reach CNOSDB_CONDITION_ROUNDS=2000",
    "the_newest_rows_of_keys CNOSDB_SEEK_ROUNDS=10",
    "scans_of_declared_types CNOSDB_SCAN_ROUNDS=10",
    "short_numerics_and CNOSDB_OPERATOR_ROUNDS=1000",
    "formulas_cached_columns CNOSDB_SHORTCUT_ROUNDS=200",
    "caches_and_commit_groups CNOSDB_SHORTCUT_ROUNDS=100",
    "replicas_move_side CNOSDB_MOVED_SETS=48",
    "clients/scale.py Throttle RandomShuffles",
    "clients/moving_in.py",
    "clients/frameworks.py",
    "kubernetes/chart.py",
];

/// Runs that need the binary of a release.
struct Release {
    version: &'static str,
    /// The variable that has the binary's path.
    variable: &'static str,
    runs: &'static [&'static str],
}

const RELEASES: &[Release] = &[
    Release {
        version: "0.5.0",
        variable: "CNOSDB_LAST_BINARY",
        runs: &[
            "clients/guarantees.py RollingUpgrade",
            "clients/upgraded_readers.py",
            "health/cluster_defaults.py Upgrade",
            "health/long_runs.py Upgrade",
            "health/mixed_releases.py",
            "locks/row_locks.py Upgrade",
            "locks/table_locks.py Upgrade",
            "privileges/levels.py Upgrade",
            "rewrites/table_identity.py Upgrade",
        ],
    },
    Release {
        version: "0.4.0",
        variable: "CNOSDB_OLD_BINARY",
        runs: &["health/older_releases.py", "tenants/roles.py Upgrade"],
    },
];

/// Does the runs that contain one of the names, or all. Returns whether all of them passed.
pub(crate) fn run(names: &[String]) -> bool {
    let of_releases = RELEASES.iter().flat_map(|release| release.runs);
    let all: Vec<&str> = RUNS.iter().chain(of_releases).copied().collect();
    if let Some(name) = names.iter().find(|name| !all.iter().any(|line| line.contains(*name))) {
        eprintln!("No long run has {name:?} in its name. There are:\n{}", all.join("\n"));
        return false;
    }
    let is_chosen = |line: &&&str| names.is_empty() || names.iter().any(|it| line.contains(it));
    let mut has_binaries = true;
    for Release { version, variable, runs } in RELEASES {
        let is_there = std::env::var_os(variable).is_some_and(|path| Path::new(&path).is_file());
        if !is_there && let Some(line) = runs.iter().find(is_chosen) {
            eprintln!("Set {variable} to the path of the binary of {version}: {line:?} needs it.");
            has_binaries = false;
        }
    }
    if !has_binaries || !crate::build_tests() {
        return false;
    }
    let timed = |line: &&'static str| {
        let began = Instant::now();
        (run_one(line), began.elapsed().as_secs(), *line)
    };
    let outcomes: Vec<_> = all.iter().filter(is_chosen).map(timed).collect();
    for (has_passed, seconds, line) in &outcomes {
        println!("{:6} {seconds:5} s  {line}", if *has_passed { "ok" } else { "FAILED" });
    }
    outcomes.iter().all(|(has_passed, ..)| *has_passed)
}

fn run_one(line: &str) -> bool {
    let mut words = line.split(' ');
    let name = words.next().unwrap_or_default();
    if name.contains('/') {
        return crate::script(&format!("tests/{name}"), &Vec::from_iter(words));
    }
    // Tests run in the directories of their crates.
    let root = std::env::current_dir().unwrap_or_default().display().to_string();
    let words: Vec<_> = words.map(|word| word.replace("ROOT", &root)).collect();
    let variables: Vec<_> = words.iter().filter_map(|word| word.split_once('=')).collect();
    let test =
        ["test", "--workspace", "--test", "*", name, "--", "--nocapture", "--include-ignored"];
    crate::run("cargo", &test, &variables)
}
