//! Many vnodes, tenants and large values within the memory budget: the scripts of `tests/scale`.

#[test]
fn inputs_that_repeat_a_long_value_stay_within_the_memory_budget() {
    crate::clients::unittest("scale/long_values.py", &[]);
}

#[test]
fn more_vnodes_than_fit_into_memory_are_written_read_and_dropped() {
    crate::clients::unittest("scale/many_vnodes.py", &[]);
}

#[test]
fn deletes_from_a_sparse_table_do_not_inflate_its_rows() {
    crate::clients::unittest("scale/sparse_deletes.py", &[]);
}

#[test]
fn queries_of_an_aged_database_read_only_what_they_need() {
    crate::clients::unittest("scale/aged_storage.py", &[]);
}
