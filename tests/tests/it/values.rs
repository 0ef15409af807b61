//! Values keep their digits and types on every way in and out: the scripts of `tests/values`.
