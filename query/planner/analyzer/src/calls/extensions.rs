//! Functions that PostgreSQL gets from extensions, which it installs in the schema `public`.
//!
//! Those that are defined here are not in the registry, so a user's function of the same name goes first.

use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::cast;
use typing::SqlType;
use values::error::Result;
use values::moment::wide_form;
use values::pg_type as pg;

use super::implementations::unfit;
use crate::analyzer::Analyzer;
use crate::typed::Typed;

/// The functions of TimescaleDB, pgcrypto, pg_trgm and uuid-ossp that exist here.
const FUNCTIONS: &str = "first histogram hypertable_size interpolate last locf time_bucket time_bucket_gapfill \
    generate_uuidv7 to_uuidv7 to_uuidv7_boundary uuid_timestamp uuid_timestamp_micros uuid_version \
    digest gen_random_uuid hmac uuid_generate_v3 uuid_generate_v4 uuid_generate_v5 \
    crypt gen_random_bytes gen_salt uuid_generate_v1 uuid_generate_v1mc skeys svals each \
    set_limit show_limit";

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
    /// Computes a function of pgcrypto, pg_trgm or uuid-ossp, or one of UUIDs of version 7; `None` for any other.
    pub(super) fn of_extension(
        &mut self,
        name: &str,
        arguments: &[Typed],
    ) -> Result<Option<Typed>> {
        Ok(Some(match (name, arguments) {
            ("digest", [data, algorithm]) => {
                self.need_value(algorithm);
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
            // The UUID makes these volatile.
            ("gen_random_bytes", [_]) => {
                self.expand("__random_bytes($1::bigint, uuid()::text)", arguments.to_vec())?
            }
            ("gen_salt", [_]) => self.expand("gen_salt($1, 6)", arguments.to_vec())?,
            ("gen_salt", [_, _]) => {
                self.expand("__salt($1::text, $2::bigint, uuid()::text)", arguments.to_vec())?
            }
            ("crypt", [_, _]) => self.expand("__crypt($1::text, $2::text)", arguments.to_vec())?,
            ("uuid_generate_v1" | "uuid_generate_v1mc", []) => {
                self.expand("__uuid_of_clock(uuid()::text)::uuid", Vec::new())?
            }
            ("uuid_generate_v3", [_, _]) => {
                let bytes = self.expand(QUALIFIED_NAME, arguments.to_vec())?;
                self.expand("__uuid_of_hash(digest($1, 'md5'), 3)::uuid", vec![bytes])?
            }
            ("uuid_generate_v5", [_, _]) => {
                let bytes = self.expand(QUALIFIED_NAME, arguments.to_vec())?;
                self.expand("__uuid_of_hash(__sha1($1), 5)::uuid", vec![bytes])?
            }
            ("show_limit", []) => {
                self.expand("current_setting('pg_trgm.similarity_threshold')::real", Vec::new())?
            }
            ("set_limit", [_]) => self.expand(
                "set_config('pg_trgm.similarity_threshold', $1::real::text, false)::real",
                arguments.to_vec(),
            )?,
            ("generate_uuidv7", []) => self.expand("to_uuidv7(clock_timestamp())", Vec::new())?,
            ("to_uuidv7", [time]) => self.uuid_of_time(name, time, "gen_random_uuid()")?,
            ("to_uuidv7_boundary", [time]) => self.uuid_of_time(name, time, "uuid_nil()")?,
            ("uuid_timestamp", [uuid]) => self.time_of_uuid("__uuid_millisecond", uuid)?,
            ("uuid_timestamp_micros", [uuid]) => self.time_of_uuid("__uuid_microsecond", uuid)?,
            ("uuid_version", [uuid]) => {
                let uuid = self.convert(uuid.clone(), &self.usual(pg::UUID))?;
                self.implementation("__uuid_version", vec![uuid])?
            }
            (_, []) if let Some((_, uuid)) = CONSTANTS.iter().find(|(known, _)| *known == name) => {
                self.cast_as(Typed::quoted(uuid), self.usual(pg::UUID))?
            }
            _ => return Ok(None),
        }))
    }

    /// Makes a UUID of version 7 whose last bits are those of another.
    fn uuid_of_time(&mut self, name: &str, time: &Typed, other: &str) -> Result<Typed> {
        if !time.ty.is_unknown() && !time.ty.form.is_temporal() {
            return Err(unfit(name));
        }
        let wide = SqlType::of_form(wide_form(&self.usual(pg::TIMESTAMPTZ).form));
        let time_us = cast(self.convert(time.clone(), &wide)?.expr, DataType::Int64);
        let both = vec![Typed::of_form(time_us, DataType::Int64), self.expand(other, Vec::new())?];
        let text = self.implementation("__uuid_of_time", both)?;
        self.cast_as(text, self.usual(pg::UUID))
    }

    /// Returns the time that a function reads from a UUID as microseconds.
    pub(super) fn time_of_uuid(&mut self, function: &str, uuid: &Typed) -> Result<Typed> {
        let uuid = self.convert(uuid.clone(), &self.usual(pg::UUID))?;
        let form = wide_form(&self.usual(pg::TIMESTAMPTZ).form);
        Ok(Typed::of_form(
            cast(self.implementation(function, vec![uuid])?.expr, form.clone()),
            form,
        ))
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
