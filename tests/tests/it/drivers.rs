//! Current drivers and frameworks of Java and Go, and what tools ask: the scripts of `tests/drivers`.

use crate::clients::unittest;

#[test]
fn pgjdbc_hikari_hibernate_and_flyway_get_the_answers_of_postgresql() {
    unittest("drivers/programs.py", &["Java"]);
}

#[test]
fn pgx_and_gorm_get_the_answers_of_postgresql() {
    unittest("drivers/programs.py", &["Go"]);
}

#[test]
fn plans_trigrams_cursors_and_the_statements_of_tools_are_as_in_postgresql() {
    unittest("drivers/tool_statements.py", &[]);
}
