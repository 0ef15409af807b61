//! What a cluster promises about definitions, snapshots, slow links and stalls (`guarantees.py`),
//! about healing itself (`healing.py`), encryption (`encryption.py`), regions (`regions.py`),
//! logins (`logins.py`), capacity (`scale.py`), hypertables (`hypertables.py`), views (`views.py`)
//! and changes of large tables (`schema_changes.py`, `schema_jobs.py`).

use tests::binary;

use crate::clients::python;

fn run(classes: &[&str]) {
    run_script("guarantees.py", classes);
}

pub(crate) fn run_script(script: &str, classes: &[&str]) {
    let mut arguments = vec![binary("cnosdb").display().to_string()];
    arguments.extend(classes.iter().map(|class| (*class).to_owned()));
    let said = python(script, &arguments);
    println!("{said}");
    assert!(said.ends_with("ok\n"));
}

#[test]
fn definitions_are_seen_on_every_node_once_they_are_acknowledged() {
    run(&["Definitions", "RandomDefinitions"]);
}

#[test]
fn a_node_without_the_catalog_refuses_statements() {
    run(&["WithoutCatalog"]);
}

#[test]
fn a_statement_reads_a_vnode_at_one_moment() {
    run(&["Snapshots"]);
}

#[test]
fn a_large_write_crosses_a_slow_link() {
    run(&["SlowLinks"]);
}

#[test]
fn locks_stall_nobody_for_long() {
    run(&["Stalls", "RowLocks"]);
}

#[test]
fn equal_nodes_found_one_cluster_and_replace_lost_directories() {
    run_script("healing.py", &["Replacement"]);
}

#[test]
fn nodes_retire_rejoin_and_leave() {
    run_script("healing.py", &["Leaving"]);
}

#[test]
fn hypertables_answer_as_postgresql_does() {
    run_script("hypertables.py", &["BesidePostgres"]);
}

#[test]
fn the_functions_of_timescaledb_work_on_hypertables() {
    run_script("hypertables.py", &["Functions"]);
}

#[test]
fn postgresql_mode_refuses_what_timescaledb_refuses() {
    run_script("timescale_interface.py", &["Interface"]);
}

#[test]
fn jobs_run_once_and_as_their_owners() {
    run_script("timescale_jobs.py", &["InPostgresMode", "InEveryTenant", "ThreeNodes"]);
}

#[test]
fn an_integer_time_is_never_taken_for_an_instant() {
    run_script("integer_times.py", &["Local", "Subscription"]);
}

#[test]
fn continuous_aggregates_outlive_the_chunks_of_their_hypertable() {
    run_script("hypertables.py", &["Aggregates"]);
}

#[test]
fn numerics_have_the_digits_of_postgresql() {
    run_script("numerics.py", &[]);
}

#[test]
fn each_place_holds_what_a_model_of_the_life_of_data_says() {
    run_script("life_of_data.py", &["2"]);
}

#[test]
fn random_views_equal_their_query_over_all_rows_ever_kept() {
    run_script("random_views.py", &["1", "2", "--events=9"]);
}

#[test]
fn the_windows_of_consumption_and_weighted_aggregates_equal_a_plain_reference() {
    run_script("random_timelines.py", &["--queries=8"]);
}

#[test]
fn consumption_warns_of_mixed_series_and_fits_the_other_features() {
    run_script("consumption.py", &[]);
}

#[test]
fn runs_scores_lookbacks_and_pivots_agree_with_their_judges() {
    run_script("random_signals.py", &[]);
}

#[test]
fn foreign_keys_across_schemas_behave_as_in_postgresql() {
    run_script("across_schemas.py", &[]);
}

#[test]
fn a_view_notices_rows_that_a_node_has_lost() {
    run_script("view_positions.py", &[]);
}

#[test]
fn writes_have_the_effect_of_postgresql_on_every_kind_of_table() {
    run_script("write_cases.py", &[]);
}

#[test]
fn merges_and_changes_within_with_respect_privileges_and_other_writers() {
    run_script("statements.py", &[]);
}

#[test]
fn search_paths_cursors_drops_and_writes_to_views_have_postgresqls_effect() {
    run_script("effects.py", &[]);
}

#[test]
fn what_uses_an_object_follows_its_new_name_or_refuses_it() {
    run_script("uses.py", &[]);
}

#[test]
fn snapshots_change_only_at_a_refresh_and_named_views_reach_other_systems() {
    run_script("snapshots.py", &[]);
}

#[test]
fn the_expressions_of_tables_keep_their_meaning() {
    run_script("stored_expressions.py", &[]);
}

#[test]
fn all_writers_compute_the_same_keys_and_an_upgrade_rebuilds_older_ones() {
    run_script("index_rules.py", &[]);
}

#[test]
fn locks_logs_dumps_and_schedules_lend_no_privileges() {
    run_script("lent_privileges.py", &[]);
}

#[test]
fn operators_see_true_sizes_and_their_own_statements() {
    run_script("operators.py", &[]);
}

#[test]
fn postgresql_mode_has_its_databases_roles_snapshots_and_dumps() {
    run_script("postgres_mode.py", &[]);
}

#[test]
fn partitions_match_postgresql_and_keep_their_rows() {
    run_script("partitions.py", &[]);
}

#[test]
fn random_grants_allow_what_they_allow_on_postgresql() {
    run_script("random_grants.py", &[]);
}

#[test]
fn random_schemas_survive_both_dumps() {
    run_script("random_dumps.py", &["2", "1"]);
    run_script("random_dumps.py", &["2", "2"]);
}

#[test]
fn views_follow_renames_and_can_be_granted() {
    run_script("views.py", &[]);
}

#[test]
fn hypertables_keep_their_rows_and_constraints_under_writers() {
    run_script("hypertables.py", &["Writers"]);
}

#[test]
fn defaults_and_rewrites_answer_as_postgresql_does() {
    run_script("schema_changes.py", &["Defaults", "Rewrites"]);
}

#[test]
fn a_dump_of_timescaledb_is_restored_as_it_is() {
    run_script("timescale_dump.py", &["Restores"]);
}

#[test]
fn a_move_from_timescaledb_keeps_rows_and_aggregates() {
    run_script("timescale_move.py", &["Chunks", "Aggregates"]);
}

#[test]
fn functions_triggers_and_do_answer_as_postgresql_does() {
    run_script("routines.py", &["Routines", "Nodes"]);
}

#[test]
fn far_times_and_records_reach_drivers_and_other_nodes() {
    run_script("wide_values.py", &["Drivers", "Nodes"]);
}

#[test]
fn short_numerics_and_greedy_patterns_answer_as_postgresql_does() {
    run_script("kernels.py", &[]);
}

#[test]
fn buckets_and_filled_gaps_answer_as_timescaledb_does() {
    run_script("random_buckets.py", &[]);
}

#[test]
fn views_store_results_and_compute_only_changed_windows() {
    run_script("stored_views.py", &[]);
}

#[test]
fn range_joins_answer_as_postgresql_does() {
    run_script("range_joins.py", &["Ranges"]);
}

#[test]
fn joins_that_hand_down_their_keys_answer_as_postgresql_does() {
    run_script("build_keys.py", &["Keys"]);
}

#[test]
fn windows_bars_and_ranks_answer_as_postgresql_does() {
    run_script("series_operators.py", &["Operators"]);
}

#[test]
fn large_tables_change_beside_writers_and_survive_a_kill() {
    run_script("schema_changes.py", &["Writers"]);
}

#[test]
fn alter_table_has_the_effect_of_postgresql_on_every_kind_of_table() {
    run_script("alter_cases.py", &[]);
}

#[test]
fn checks_and_triggers_of_series_hold_on_every_way_in() {
    run_script("table_rules.py", &[]);
}

#[test]
fn no_write_is_lost_to_a_rewrite_of_its_table() {
    run_script("rewritten_tables.py", &["Nodes"]);
}

#[test]
fn a_change_of_a_table_that_is_ended_early_leaves_the_old_one() {
    run_script("schema_jobs.py", &[]);
}

#[test]
fn formulas_cached_columns_and_cached_plans_change_no_answer() {
    run_script("shortcuts.py", &["Formulas", "Reads", "ListedKeys"]);
}

#[test]
fn conditions_reach_the_scan_however_they_are_written() {
    run_script("conditions.py", &["Conditions"]);
}

#[test]
fn scans_of_declared_types_and_short_series_change_no_answer() {
    run_script("typed_scans.py", &["OneNode", "ThreeNodes"]);
}

#[test]
fn the_newest_rows_of_keys_are_found_without_reading_the_others() {
    run_script("seeks.py", &["OneNode", "ThreeNodes"]);
}

#[test]
fn caches_and_commit_groups_hold_on_three_nodes() {
    run_script("shortcuts.py", &["ThreeNodes"]);
}

#[test]
fn nodes_find_each_other_at_new_addresses() {
    run_script("healing.py", &["Addresses"]);
}

#[test]
fn traffic_between_nodes_is_encrypted_and_its_secrets_rotate() {
    run_script("encryption.py", &[]);
}

#[test]
fn leads_and_reads_stay_in_the_preferred_region() {
    run_script("regions.py", &["Preferences"]);
}

#[test]
fn tokens_and_certificates_let_in_only_their_users() {
    run_script("logins.py", &[]);
}

#[test]
fn replicas_move_side_by_side() {
    run_script("scale.py", &["Moves"]);
}

#[test]
fn query_nodes_share_aggregates_and_joins() {
    run_script("scale.py", &["Shuffles"]);
}

#[test]
fn shards_grow_with_their_series() {
    run_script("scale.py", &["AutoShards"]);
}

#[test]
fn sources_store_each_message_of_a_broker() {
    let is_long = std::env::var_os("CNOSDB_SOURCE_KILLS").is_some();
    run_script("sources.py", if is_long { &[] } else { &["OneNode"] });
}

#[test]
fn sources_read_the_formats_of_devices() {
    run_script("source_formats.py", &["Formats"]);
}

#[test]
fn connections_take_usual_certificates_websockets_and_proxies() {
    run_script("source_links.py", &[]);
}

#[test]
fn feeds_reach_the_destinations_of_subscriptions() {
    let is_long = std::env::var_os("CNOSDB_FEED_KILLS").is_some();
    run_script("subscriptions.py", if is_long { &[] } else { &["Quick", "Rewrites"] });
}

#[test]
fn feeds_reach_the_subscribers_of_publications() {
    let is_long = std::env::var_os("CNOSDB_FEED_KILLS").is_some();
    run_script("publications.py", if is_long { &[] } else { &["Quick"] });
}

#[test]
fn publications_send_only_their_rows_and_columns() {
    run_script("publication_filters.py", &[]);
}

#[test]
fn rejects_are_reported_and_can_be_applied_later() {
    run_script("problems.py", &[]);
}

#[test]
fn space_comes_back_after_deletes_and_drops() {
    run_script("space.py", &["OneNode", "ThreeNodes"]);
}

#[test]
fn cold_rows_are_encrypted_in_a_store_with_a_key() {
    run_script("cold_encrypted.py", &[]);
}

/// Runs some tests of a script on moto, or all of them in the long run on MinIO.
fn run_on_store(script: &str, quick: &[&str]) {
    run_script(script, if std::env::var_os("CNOSDB_MINIO").is_some() { &[] } else { quick });
}

#[test]
fn cold_rows_in_a_store_answer_as_those_on_disk() {
    run_on_store("cold.py", &["OneNode"]);
}

#[test]
fn expiry_loses_nothing_that_windows_and_copies_must_keep() {
    let is_long = std::env::var_os("CNOSDB_FEED_KILLS").is_some();
    run_script("expiry.py", if is_long { &[] } else { &["Local", "Absent", "Edge", "Subscriber"] });
}

#[test]
fn materialized_views_outlive_their_rows() {
    let is_long = std::env::var_os("CNOSDB_FEED_KILLS").is_some();
    run_script("sealed_views.py", if is_long { &[] } else { &["Local", "Standby"] });
}

#[test]
fn other_engines_read_the_iceberg_copies_in_a_store() {
    run_on_store(
        "lake.py",
        &["-kchanged", "-ktypes", "-kcatalog", "-kstored", "-krefused", "-kkeep_their_columns"],
    );
}

#[test]
fn databases_of_postgresql_and_mariadb_are_copied() {
    run_script("moving_in.py", &["Copies", "FromMariadb"]);
}

#[test]
fn a_subscription_follows_postgresql() {
    run_script("moving_in.py", &["Subscriptions"]);
}
