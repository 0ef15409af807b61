//! Large fleets: a limit or a bad value costs nothing around it: the scripts of `tests/fleets`.
