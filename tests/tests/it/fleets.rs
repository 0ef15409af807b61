//! Large fleets: a limit or a bad value costs nothing around it: the scripts of `tests/fleets`.

use crate::clients::unittest;

#[test]
fn all_agents_of_a_fleet_write() {
    unittest("fleets/fleet_agents.py", &[]);
}

#[test]
fn large_outages_fire_and_tenants_have_many_rules() {
    unittest("fleets/fleet_alerts.py", &[]);
}

#[test]
fn a_bad_metric_or_another_type_costs_no_other_messages() {
    unittest("fleets/fleet_brokers.py", &[]);
}
