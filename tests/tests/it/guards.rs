//! No statement ends or stalls the server: the scripts of tests/clients that use `guard_kit.py`.

use tests::binary;

use crate::clients::python;

fn check(script: &str, names: &[&str]) {
    let binary = binary("cnosdb").display().to_string();
    let arguments: Vec<_> =
        [binary].into_iter().chain(names.iter().map(ToString::to_string)).collect();
    assert!(python(script, &arguments).ends_with("ok\n"));
}

#[test]
fn every_nesting_form_of_every_parser_gets_an_answer_or_an_error_in_time() {
    check("nesting.py", &[]);
}

#[test]
fn every_function_answers_or_refuses_its_largest_arguments_in_time() {
    check("largest_arguments.py", &[]);
}

#[test]
fn the_process_stays_below_its_ceiling_of_memory() {
    check("guards.py", &["below_the_ceiling"]);
}

#[test]
fn long_work_stops_in_time_and_lets_others_run() {
    check("guards.py", &["long_work", "views_that_multiply", "rows_of_a_copy"]);
}

#[test]
fn long_numerics_patterns_and_names_of_types_are_refused() {
    check("guards.py", &["libraries_cannot_bear"]);
}

#[test]
fn no_tenant_takes_all_statements_sessions_or_threads() {
    check("guards.py", &["do_counts", "sessions_are_kept", "flux_of_one_tenant"]);
}

#[test]
fn idle_connections_share_the_system_tables() {
    check("guards.py", &["idle_connections"]);
}

#[test]
fn a_misspelled_label_gives_an_error_each_time() {
    check("guards.py", &["misspelled_label"]);
}

#[test]
fn prepared_statements_work_when_their_trees_do_not_fit() {
    check("guards.py", &["trees_do_not_fit"]);
}
