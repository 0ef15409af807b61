//! Totals of meters from readings as they really come: the scripts of `tests/meters`.

use crate::clients::unittest;

#[test]
fn bad_readings_states_and_ordinary_forms_give_right_totals() {
    unittest("meters/cases.py", &["Series", "Hypertable"]);
}

#[test]
fn what_names_a_device_outlasts_crashes_dumps_and_backups() {
    unittest("meters/cases.py", &["Lasting"]);
}

#[test]
fn a_spoiled_counter_has_its_true_totals_with_a_largest_rate() {
    unittest("meters/spoiled.py", &[]);
}
