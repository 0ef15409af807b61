//! Functions that PostgreSQL gets from extensions, which it installs in the schema `public`.
//!
//! Those that are defined here are not in the registry, so a user's function of the same name goes first.

use values::error::Result;
use values::pg_type as pg;

use crate::analyzer::Analyzer;
use crate::typed::Typed;

/// The functions of TimescaleDB, pgcrypto and uuid-ossp that exist here.
const FUNCTIONS: &str = "first histogram hypertable_size interpolate last locf time_bucket time_bucket_gapfill \
    digest gen_random_uuid hmac uuid_generate_v3 uuid_generate_v4 uuid_generate_v5";

const CONSTANTS: [(&str, &str); 5] = [
    ("uuid_nil", "00000000-0000-0000-0000-000000000000"),
    ("uuid_ns_dns", "6ba7b810-9dad-11d1-80b4-00c04fd430c8"),
    ("uuid_ns_url", "6ba7b811-9dad-11d1-80b4-00c04fd430c8"),
    ("uuid_ns_oid", "6ba7b812-9dad-11d1-80b4-00c04fd430c8"),
    ("uuid_ns_x500", "6ba7b814-9dad-11d1-80b4-00c04fd430c8"),
];

/// The bytes that are hashed for the UUID of a name in a namespace.
const QUALIFIED_NAME: &str =
    "decode(replace($1::uuid::text, '-', ''), 'hex') || convert_to($2::text, 'UTF8')";

pub(super) fn has_function(name: &str) -> bool {
    FUNCTIONS.split(' ').any(|known| known == name)
        || CONSTANTS.iter().any(|(known, _)| *known == name)
}

impl Analyzer<'_> {
    /// Computes a function of pgcrypto or uuid-ossp; `None` for any other.
    pub(super) fn of_extension(
        &mut self,
        name: &str,
        arguments: &[Typed],
    ) -> Result<Option<Typed>> {
        Ok(Some(match (name, arguments) {
            ("digest", [data, algorithm]) => {
                self.is_specific |= algorithm.is_parameter();
                if !algorithm.text().is_some_and(|text| text.eq_ignore_ascii_case("sha1")) {
                    return Ok(None);
                }
                let data = self.hashed_bytes(data, arguments)?;
                self.implementation("__sha1", vec![data])?
            }
            ("hmac", [data, key, algorithm]) => {
                let (data, key) =
                    (self.hashed_bytes(data, arguments)?, self.hashed_bytes(key, arguments)?);
                self.implementation("__hmac", vec![data, key, algorithm.clone()])?
            }
            ("uuid_generate_v3", [_, _]) => {
                let bytes = self.expand(QUALIFIED_NAME, arguments.to_vec())?;
                self.expand("__uuid_of_hash(digest($1, 'md5'), 3)::uuid", vec![bytes])?
            }
            ("uuid_generate_v5", [_, _]) => {
                let bytes = self.expand(QUALIFIED_NAME, arguments.to_vec())?;
                self.expand("__uuid_of_hash(__sha1($1), 5)::uuid", vec![bytes])?
            }
            (_, []) if let Some((_, uuid)) = CONSTANTS.iter().find(|(known, _)| *known == name) => {
                self.cast_as(Typed::quoted(uuid), self.usual(pg::UUID))?
            }
            _ => return Ok(None),
        }))
    }

    /// Returns the bytes of a string. An untyped one is read as a `bytea` only beside a `bytea`.
    fn hashed_bytes(&mut self, value: &Typed, beside: &[Typed]) -> Result<Typed> {
        if value.ty.is_unknown() && beside.iter().any(|one| one.ty.is(pg::BYTEA)) {
            return self.convert(value.clone(), &self.usual(pg::BYTEA));
        }
        match value.ty.form.is_string() {
            true => self.expand("convert_to($1::text, 'UTF8')", vec![value.clone()]),
            false => Ok(value.clone()),
        }
    }
}
