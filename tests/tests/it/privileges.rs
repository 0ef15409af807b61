//! Privileges, dumps and the history of views: the scripts of `tests/privileges`.
