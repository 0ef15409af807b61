//! Functions that PostgreSQL gets from extensions, which it installs in the schema `public`.

/// The functions of TimescaleDB, pgcrypto and uuid-ossp that exist here.
const FUNCTIONS: &str = "first histogram hypertable_size interpolate last locf time_bucket time_bucket_gapfill \
    digest gen_random_uuid uuid_generate_v4";

pub(super) fn has_function(name: &str) -> bool {
    FUNCTIONS.split(' ').any(|known| known == name)
}
