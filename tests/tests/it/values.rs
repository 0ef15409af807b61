//! Values keep their digits and types on every way in and out: the scripts of `tests/values`.

use crate::clients::unittest;

#[test]
fn extreme_values_survive_every_route_of_the_default_tenant() {
    unittest("values/value_routes.py", &["Series", "Ordinary", "Temporary"]);
}

#[test]
fn extreme_values_survive_every_route_of_postgres_mode() {
    unittest("values/value_routes.py", &["OrdinaryInMode"]);
}

#[test]
fn parameters_portals_and_errors_are_those_of_postgresql() {
    unittest("values/wire_protocol.py", &[]);
}

#[test]
fn rows_of_a_repeated_time_belong_to_one_meter() {
    unittest("values/repeated_times.py", &[]);
}

#[test]
fn assignments_and_parameters_have_the_casts_of_postgresql() {
    unittest("values/casts.py", &[]);
}

#[test]
fn multiranges_and_tables_without_columns_survive_backups_and_dumps() {
    unittest("values/rare_columns.py", &[]);
}

#[test]
fn bit_strings_arrays_of_arrays_and_equal_nulls_survive_backups_dumps_and_copy() {
    unittest("values/further_columns.py", &[]);
}
