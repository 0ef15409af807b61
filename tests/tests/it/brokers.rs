//! Sources and subscriptions beside Apache Kafka: the scripts of `tests/brokers`.

use crate::clients::unittest;

#[test]
fn kafkas_logins_transactions_groups_and_changing_topics_are_followed() {
    unittest("brokers/apache_kafka.py", &["OneBroker"]);
}

#[test]
fn kafkas_leaders_may_move_and_a_cut_log_is_noticed() {
    unittest("brokers/apache_kafka.py", &["ThreeBrokers"]);
}
