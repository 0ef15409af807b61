//! Functions of PostgreSQL that are written with others, by the types of their arguments.

use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, cast};
use values::error::{Error, Result};
use values::pg_type as pg;
use values::time_zone::{Zone, abbreviated};

use super::Clauses;
use super::implementations::unfit;
use crate::analyzer::Analyzer;
use crate::scope::Clause;
use crate::typed::Typed;

/// The functions behind operators that take strings for documents too. JDBC programs call those of
/// `?`, which is their placeholder.
const OPERATORS: [(&str, &str); 10] = [
    ("jsonb_concat", "||"),
    ("jsonb_contained", "<@"),
    ("jsonb_contains", "@>"),
    ("jsonb_delete", "-"),
    ("jsonb_delete_path", "#-"),
    ("jsonb_exists", "?"),
    ("jsonb_exists_all", "?&"),
    ("jsonb_exists_any", "?|"),
    ("jsonb_object_field", "->"),
    ("jsonb_object_field_text", "->>"),
];

/// The aggregates that tell where a further row would stand.
pub(super) const HYPOTHETICAL: [&str; 4] = ["cume_dist", "dense_rank", "percent_rank", "rank"];

/// `to_timestamp` with a pattern that may read an offset.
const WITH_OFFSET: &str = "coalesce(timezone('UTC', __wall_by_pattern($1, $2)) - __offset_by_pattern($1, $2) * interval '1 minute',
    __wall_by_pattern($1, $2)::timestamptz)";

/// `pg_size_pretty` of a `numeric`. The divisor is half a petabyte.
const SIZE_PRETTY: &str = "CASE WHEN abs($1) < 10240 THEN $1::text || ' bytes'
    WHEN abs($1) > 1000000000000000000 THEN div(div($1::cnosdb_numeric, 562949953421312) + sign($1::cnosdb_numeric), 2)::text || ' PB'
    ELSE pg_size_pretty(trunc($1::cnosdb_numeric % 2000000000000000000)::bigint) END";

impl Analyzer<'_> {
    /// Computes such a function; `None` for any other.
    pub(super) fn derived(&mut self, name: &str, arguments: &[Typed]) -> Result<Option<Typed>> {
        if let (Some((_, symbol)), [left, right]) =
            (OPERATORS.iter().find(|(known, _)| *known == name), arguments)
        {
            return self.operator(left.clone(), symbol, right.clone()).map(Some);
        }
        let types: Vec<i32> = arguments.iter().map(|one| one.ty.oid()).collect();
        let text = match (name, types.as_slice()) {
            ("enum_first" | "enum_last" | "enum_range", _) => {
                return self.of_enum(name, arguments).map(Some);
            }

            _ if let Some(text) = self.of_bytea(name, &types) => text,
            ("substring", [_, pg::TEXT, pg::TEXT]) => {
                "(regexp_match($1, __regex_of_part($2, $3)))[1]"
            }
            ("timezone", [pg::INTERVAL, pg::TIMESTAMPTZ]) => "timezone('UTC', $2) + $1",
            ("timezone", [pg::INTERVAL, pg::TIMESTAMP]) => "timezone('UTC', $2 - $1)",
            ("timezone", [_, _]) => return self.at_abbreviation(&arguments[0], &arguments[1]),
            ("oidvectortypes", [pg::OIDVECTOR]) => "__type_names(array_to_string($1, ' '))",
            ("numeric_inc", [pg::NUMERIC]) => "$1::cnosdb_numeric + 1",
            ("booland_statefunc", [pg::BOOL, pg::BOOL]) => "$1::integer + $2::integer = 2",
            ("boolor_statefunc", [pg::BOOL, pg::BOOL]) => "$1::integer + $2::integer > 0",
            ("timestamp", [pg::DATE, pg::TIME]) => "$1 + $2",
            ("date_bin", [pg::INTERVAL, _, _])
                if [0, 2].iter().any(|at| arguments[*at].expr.any_column_refs()) =>
            {
                return self.bin_by_row(arguments).map(Some);
            }
            ("timestamptz", [pg::DATE, pg::TIME | pg::TIMETZ]) => "($1 + $2)::timestamptz",
            ("to_timestamp", [_, _])
                if arguments[1]
                    .text()
                    .is_none_or(|pattern| pattern.to_uppercase().contains("TZ")) =>
            {
                WITH_OFFSET
            }
            ("clock_timestamp", []) if self.reads_clock() => "__clock_timestamp()::timestamptz",
            ("current_time", []) => "now()::timetz",
            ("timeofday", []) => {
                "to_char(__clock_timestamp()::timestamptz, 'Dy Mon DD HH24:MI:SS.US YYYY TZ')"
            }
            ("hashint2", [pg::INT2]) | ("hashint4", [pg::INT2 | pg::INT4]) => "hashint8($1::int8)",
            // PostgreSQL hashes the microseconds since 2000, and the extremes of a bigint for infinities.
            ("timestamp_hash", [pg::TIMESTAMP]) => {
                "hashint8(CASE WHEN isfinite($1) THEN ((extract(epoch FROM $1)::numeric - 946684800) * 1000000)::int8 \
                 WHEN $1 > '2000-01-01' THEN 9223372036854775807 WHEN $1 < '2000-01-01' THEN -9223372036854775807 - 1 END)"
            }
            ("pg_sleep_for", [pg::INTERVAL]) => "pg_sleep(extract(epoch FROM $1))",
            ("pg_sleep_until", [pg::TIMESTAMPTZ]) => {
                "pg_sleep(extract(epoch FROM $1 - __clock_timestamp()))"
            }
            ("pg_size_pretty", [pg::NUMERIC]) => SIZE_PRETTY,
            ("array_to_json" | "row_to_json", [_, pg::BOOL]) => {
                let both =
                    vec![self.function(name, vec![arguments[0].clone()])?, arguments[1].clone()];
                return self
                    .expand("CASE $2 WHEN true THEN __json_lines($1) WHEN false THEN $1 END", both)
                    .map(Some);
            }
            ("to_number", [_, _]) => "__number_by_pattern($1, $2)",
            ("trim_array", [_, _]) => {
                "array_slice($1, 1, __kept_elements(coalesce(array_length($1, 1), 0 * cardinality($1)), $2))"
            }
            _ => return Ok(None),
        };
        self.expand(text, arguments.to_vec()).map(Some)
    }

    /// Returns whether `clock_timestamp()` advances. As a bound of a series table's time it must
    /// stand still, for storage, downsampled rows and gap filling.
    fn reads_clock(&self) -> bool {
        let is_in_where =
            self.context.levels.last().is_some_and(|level| level.clause == Clause::Where);
        !(is_in_where && self.reads_series)
    }

    /// Returns the definition of a function of `bytea`.
    fn of_bytea(&self, name: &str, types: &[i32]) -> Option<&'static str> {
        Some(match (name, types) {
            ("substr" | "substring", [pg::BYTEA, _]) => "__bytes_part($1, $2)",
            ("substr" | "substring", [pg::BYTEA, _, _]) => "__bytes_part($1, $2, $3)",
            ("length" | "octet_length", [pg::BYTEA]) => "__bytes_length($1)",
            ("bit_length", [pg::BYTEA]) => "__bytes_length($1) * 8",
            ("int2send", [pg::INT2]) => "decode(lpad(to_hex($1::bigint & 65535), 4, '0'), 'hex')",
            ("int4send", [pg::INT4]) => "substr(int8send($1::bigint), 5)",
            ("int8send", [pg::INT8]) => "decode(lpad(to_hex($1), 16, '0'), 'hex')",
            ("float4send", [pg::FLOAT4]) => "__float_bytes($1, 4)",
            ("float8send", [pg::FLOAT8]) => "__float_bytes($1, 8)",
            ("uuid_send", [pg::UUID]) => "decode(replace($1::text, '-', ''), 'hex')",
            ("btrim", [pg::BYTEA, pg::BYTEA]) => "__bytes_trim($1, $2, true, true)",
            ("ltrim", [pg::BYTEA, pg::BYTEA]) => "__bytes_trim($1, $2, true, false)",
            ("rtrim", [pg::BYTEA, pg::BYTEA]) => "__bytes_trim($1, $2, false, true)",
            ("strpos" | "position", [pg::BYTEA, pg::BYTEA]) => {
                "strpos(__bytes_as_letters($1), __bytes_as_letters($2))"
            }
            _ => return None,
        })
    }

    /// `date_bin` with a stride or an origin of each row.
    fn bin_by_row(&mut self, arguments: &[Typed]) -> Result<Typed> {
        let time = &arguments[1].ty;
        let ty =
            self.usual(if time.base == pg::TIMESTAMP { pg::TIMESTAMP } else { pg::TIMESTAMPTZ });
        let all = vec![
            self.convert(arguments[0].clone(), &self.usual(pg::INTERVAL))?,
            self.convert(arguments[1].clone(), &ty)?,
            self.convert(arguments[2].clone(), &ty)?,
        ];
        let ns = self.expand("__bin_start($1, $2::bigint, $3::bigint)", all)?;
        Ok(Typed::new(cast(ns.expr, ty.form.clone()), ty))
    }

    /// `AT TIME ZONE 'PST'`. In a template, `CET` is the zone with its summer time.
    fn at_abbreviation(&mut self, zone: &Typed, time: &Typed) -> Result<Option<Typed>> {
        let name = zone.text().filter(|name| {
            !zone.is_parameter() && (!self.is_in_template() || Zone::named(name).is_none())
        });
        let Some(east) = name.and_then(abbreviated).filter(|east| east.starts_with(['+', '-']))
        else {
            return Ok(None);
        };
        let west = east
            .strip_prefix('+')
            .map_or_else(|| east.replace('-', "+"), |hours| format!("-{hours}"));
        self.implementation("timezone", vec![Typed::literal(west), time.clone()]).map(Some)
    }

    fn of_enum(&mut self, name: &str, arguments: &[Typed]) -> Result<Typed> {
        let ty = arguments
            .iter()
            .map(|one| &one.ty)
            .find(|ty| ty.labels.is_some() && !ty.is_array())
            .ok_or_else(|| unfit(name))?;
        let labels: Vec<Typed> = values::enums::labels(ty.labels.as_deref().unwrap_or_default())
            .map(|label| Typed::literal(label).with_type(ty.clone()))
            .collect();
        let empty = || Error::new("55000", format!("enum {} contains no values", ty.name()));
        match (name, arguments) {
            ("enum_first", [_]) => labels.first().cloned().ok_or_else(empty),
            ("enum_last", [_]) => labels.last().cloned().ok_or_else(empty),
            ("enum_range", [_]) => self.array(labels),
            ("enum_range", [from, to]) => {
                let all = vec![
                    self.array(labels)?,
                    self.text_of(from.clone())?,
                    self.text_of(to.clone())?,
                ];
                self.expand("$1[coalesce(array_position($1, $2), 1) : coalesce(array_position($1, $3), cardinality($1))]", all)
            }
            _ => Err(unfit(name)),
        }
    }

    /// `rank(x) WITHIN GROUP (ORDER BY k)` and its like count the rows before `x`.
    pub(super) fn hypothetical(
        &mut self,
        name: &str,
        arguments: &[Typed],
        clauses: &Clauses,
    ) -> Result<Typed> {
        let ([value, _], [key], None) =
            (arguments, clauses.within_group.as_slice(), &clauses.window)
        else {
            return Err(Error::unsupported(format!(
                "{name} WITHIN GROUP with several keys, or with OVER"
            )));
        };
        if value.expr.any_column_refs() {
            return Err(Error::unsupported(format!(
                "a column as the argument of {name} WITHIN GROUP"
            )));
        }
        let (order, nulls) =
            (if key.is_ascending { "<" } else { ">" }, if key.has_nulls_first { ">" } else { "<" });
        let ties = if name == "cume_dist" { "=" } else { "" };
        let text =
            format!("coalesce($2 {order}{ties} $1, ($2 IS NULL) {nulls}{ties} ($1 IS NULL))");
        let is_before = self.expand(&text, arguments.to_vec())?.expr;
        let all = Clauses { filter: clauses.filter.clone(), ..Clauses::default() };
        let before = Clauses {
            filter: Some(all.filter.clone().into_iter().fold(is_before, Expr::and)),
            ..Clauses::default()
        };
        let (one, key) = (Typed::literal(ScalarValue::Int64(Some(1))), &key.value);
        let mut count = |value: &Typed, clauses: &Clauses| {
            self.aggregate("count", vec![value.clone()], clauses)
        };
        let counts = vec![
            count(&one, &before)?,
            count(&one, &all)?,
            count(key, &before)?,
            count(key, &Clauses { is_distinct: true, ..before })?,
        ];
        let text = match name {
            "rank" => "$1 + 1",
            "dense_rank" => "$4 + least($1 - $3, 1) + 1",
            "percent_rank" => "$1::float8 / greatest($2, 1)",
            _ => "($1 + 1)::float8 / ($2 + 1)",
        };
        self.expand(text, counts)
    }
}
