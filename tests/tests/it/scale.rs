//! Many vnodes, tenants and large values within the memory budget: the scripts of `tests/scale`.
