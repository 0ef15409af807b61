//! What a function of SQL is: an implementation under another name, an expression in SQL, or a few lines of code.

use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::{Expr, cast};
use expressions::functions::arrays::WITHOUT;
use expressions::functions::postgres::DATE_BY_PATTERN;
use expressions::functions::postgres::quoted_ident;
use expressions::functions::texts::ESCAPED;
use expressions::numeric::{FloatOperation, Kernel};
use expressions::rules::levels::deepest_path;
use expressions::rules::timestamps::INSTANT_OF;
use expressions::walk::Walk;
use model::sqlstate::WRONG_OBJECT_TYPE;
use model::user_type::UserType;
use typing::SqlType;
use values::bytes::ByteaOutput;
use values::error::{Error, Result};
use values::pg_type as pg;

use super::Clauses;
use super::implementations::unfit;
use super::postgresql::check_constants;
use crate::analyzer::Analyzer;
use crate::errors::refuse;
use crate::expr::casts::is_half;
use crate::expr::numerics::{free_call, freed};
use crate::expr::records::populates;
use crate::expr::{Choice, has_document_order};
use crate::typed::Typed;

/// How many calls of `coalesce` within each other may double their arguments.
const COPYING_COALESCES_MAX: usize = 4;

/// A function with so many arguments, and the name of its implementation.
const RENAMED: [(&str, usize, &str); 20] = [
    ("array_remove", 2, WITHOUT),
    ("array_replace", 3, "array_replace_all"),
    ("ceiling", 1, "ceil"),
    ("clock_timestamp", 0, "statement_timestamp"),
    ("delta", 2, "gauge_delta"),
    ("every", 1, "bool_and"),
    ("exact_count", 0, "count"),
    ("exact_count", 1, "count"),
    ("gen_random_uuid", 0, "uuid"),
    ("uuid_generate_v4", 0, "uuid"),
    ("log", 1, "log10"),
    ("position", 2, "strpos"),
    ("rate", 2, "counter_rate"),
    ("sign", 1, "signum"),
    ("substring", 2, "substr"),
    ("substring", 3, "substr"),
    ("to_date", 2, DATE_BY_PATTERN),
    ("to_timestamp", 1, INSTANT_OF),
    ("transaction_timestamp", 0, "now"),
    ("variance", 1, "var_samp"),
];

/// A function with so many arguments, as an expression of them (`templates`).
const EXPRESSIONS: [(&str, usize, &str); 21] = [
    ("array_dims", 1, "CASE WHEN own.cardinality($1) > 0 THEN concat('[1:', array_to_string(own.array_dims($1), '][1:'), ']') END"),
    ("array_length", 1, "own.array_length($1)::integer"),
    ("array_length", 2, "nullif(own.array_length($1, CASE WHEN own.array_length($1) > 0 THEN $2::bigint END), 0)::integer"),
    ("array_ndims", 1, "CASE WHEN own.cardinality($1) > 0 THEN own.array_ndims($1)::integer END"),
    ("array_position", 2, "own.array_position($1, $2)::integer"),
    ("array_position", 3, "own.array_position($1, $2, CASE WHEN $3 < 1 THEN 1 WHEN $3 > own.cardinality($1) THEN own.cardinality($1)::bigint + 1 ELSE $3 END)::integer"),
    ("array_positions", 2, "own.array_positions($1, $2)::integer[]"),
    ("cardinality", 1, "own.cardinality($1)::integer"),
    ("current_timestamp", 1, "now()"),
    ("date", 1, "$1::date"),
    ("isfinite", 1, "$1 = $1"),
    ("localtime", 0, "now()::timestamp::time"),
    ("localtime", 1, "now()::timestamp::time"),
    ("localtimestamp", 0, "now()::timestamp"),
    ("localtimestamp", 1, "now()::timestamp"),
    ("make_timestamptz", 6, "make_timestamp($1, $2, $3, $4, $5, $6)::timestamptz"),
    // Here `+02` is east of Greenwich; for `timezone` it is west.
    ("make_timestamptz", 7, "timezone((CASE WHEN $7 ~ '^[-+]' THEN translate($7, '+-', '-+') ELSE $7 END)::text, make_timestamp($1, $2, $3, $4, $5, $6))"),
    ("to_timestamp", 2, "__wall_by_pattern($1, $2)::timestamptz"),
    ("pg_current_wal_lsn", 0, "(SELECT lsn::pg_lsn FROM pg_catalog.pg_current_wal_lsn)"),
    ("pg_wal_lsn_diff", 2, "(('x' || lpad(split_part($1::text, '/', 1), 8, '0') || lpad(split_part($1::text, '/', 2), 8, '0'))::bit(64)::bigint
        - ('x' || lpad(split_part($2::text, '/', 1), 8, '0') || lpad(split_part($2::text, '/', 2), 8, '0'))::bit(64)::bigint)::numeric"),
    ("aclexplode", 1, "named_struct('grantor', split_part(unnest(__privileges(array_to_string($1, ','))), ' ', 1)::integer,
        'grantee', split_part(unnest(__privileges(array_to_string($1, ','))), ' ', 2)::integer,
        'privilege_type', split_part(unnest(__privileges(array_to_string($1, ','))), ' ', 3),
        'is_grantable', split_part(unnest(__privileges(array_to_string($1, ','))), ' ', 4)::boolean)"),
];

/// Functions whose result has the values of their first argument, or of its elements.
const PASSING_ON: [&str; 9] = [
    "abs",
    "array_append",
    "array_cat",
    "array_concat",
    "array_element",
    "array_replace_all",
    "array_slice",
    "array_sort",
    WITHOUT,
];

/// The largest array of several dimensions that `array_fill` makes.
const FILLED_BYTES_MAX: usize = 8 << 20;

/// Returns the name of the implementation of a function.
pub(super) fn renamed(name: &str, count: usize) -> &str {
    RENAMED.iter().find(|known| (known.0, known.1) == (name, count)).map_or(name, |(.., own)| own)
}

fn may_be_copied(argument: &Expr) -> bool {
    let is_coalesce = |part: &Expr| {
        matches!(part, Expr::ScalarFunction(call) if call.name() == "coalesce").into()
    };
    !argument.is_volatile() && deepest_path(argument, is_coalesce) < COPYING_COALESCES_MAX
}

impl Analyzer<'_> {
    /// Computes a function of arguments that have their types.
    pub(super) fn defined(
        &mut self,
        mut written: &str,
        mut arguments: Vec<Typed>,
        clauses: &Clauses,
    ) -> Result<Typed> {
        if written.starts_with("jsonb_path_") {
            self.add_path_options(written, &mut arguments)?;
            written = written.strip_suffix("_tz").unwrap_or(written);
        }
        let name = renamed(written, arguments.len());
        if !self.is_in_template() {
            check_constants(name, &arguments)?;
            self.read_strictly(name, &mut arguments)?;
        }
        if !clauses.within_group.is_empty() && super::derived::HYPOTHETICAL.contains(&name) {
            return self.hypothetical(name, &arguments, clauses);
        }
        if clauses.window.is_some() || self.is_aggregate(written, arguments.len()) {
            if matches!(name, "max" | "min" | "mode" | "percentile_disc")
                && let [others @ .., address] = arguments.as_slice()
                && address.ty.is_ip()
            {
                return self.chosen_address(name, others, address, clauses);
            }
            let value = self.aggregate(name, arguments, clauses)?;
            return if name == "array_agg" { self.rectangular(value) } else { Ok(value) };
        }
        if self.state.window_functions().contains_key(name)
            && !self.state.scalar_functions().contains_key(name)
        {
            return Err(match clauses.within_group.is_empty() {
                true => Error::new(
                    WRONG_OBJECT_TYPE,
                    format!("window function {name} requires an OVER clause"),
                ),
                false => Error::unsupported(format!("{name} with WITHIN GROUP")),
            });
        }
        let wide = self.of_wide_time(written, &arguments)?;
        let value = match wide
            .map_or_else(|| self.special(written, &arguments), |value| Ok(Some(value)))?
        {
            Some(value) => value,
            None => self.plain(name, arguments)?,
        };
        let written_clauses = [
            (clauses.has_star, format!("{name}(*)")),
            (clauses.is_distinct, "DISTINCT".to_owned()),
            (!clauses.order.is_empty(), "ORDER BY".to_owned()),
            (!clauses.within_group.is_empty(), "WITHIN GROUP".to_owned()),
            (clauses.filter.is_some(), "FILTER".to_owned()),
            (clauses.nulls.is_some(), "IGNORE NULLS or RESPECT NULLS".to_owned()),
        ];
        match written_clauses.into_iter().find(|(is_there, _)| *is_there) {
            Some((_, clause)) => Err(Error::new(
                WRONG_OBJECT_TYPE,
                format!("{clause} specified, but {name} is not an aggregate function"),
            )),
            None => Ok(value),
        }
    }

    fn plain(&mut self, name: &str, mut arguments: Vec<Typed>) -> Result<Typed> {
        if let Some(value) = self.address_call(name, &arguments)? {
            return Ok(value);
        }
        if let Some(value) = self.of_extension(name, &arguments)? {
            return Ok(value);
        }
        if let Some(value) = self.of_numerics(name, &arguments)? {
            return Ok(value);
        }
        if name.starts_with("array_") || name == WITHOUT {
            arguments = self.with_one_time_form(arguments)?;
        }
        if let ("array_to_string" | "quote_literal" | "quote_nullable", Some(first)) =
            (name, arguments.first_mut())
        {
            *first = self.with_object_texts(first.clone())?;
        }
        self.with_escaped_bytes(name, &mut arguments)?;
        self.with_address_elements(name, &mut arguments)?;
        self.with_sought_keys(name, &mut arguments)?;
        self.empty_if_null(name, &mut arguments)?;
        let is_text =
            |arguments: &[Typed]| arguments.first().is_some_and(|first| first.ty.base == pg::TEXT);
        let was_text = is_text(&arguments);
        self.with_own_scales(name, &mut arguments);
        if matches!(name, "array_replace_all" | WITHOUT) && !was_text && is_text(&arguments) {
            return self.implementation(name, arguments).map(freed);
        }
        // The result has the form of the argument, and the ceiling of 9.5 needs one more digit.
        if let ("ceil" | "floor", [number]) = (name, arguments.as_mut_slice())
            && let DataType::Decimal128(digits @ ..38, scale) = number.ty.form
        {
            let wider = SqlType::of_form(DataType::Decimal128(digits + 1, scale));
            *number = self.convert(number.clone(), &wider)?;
        }
        if !self.is_in_template()
            && let Some(value) = self.as_postgresql(name, &arguments)?
        {
            return Ok(value);
        }
        if let Some((.., text)) =
            EXPRESSIONS.iter().find(|known| (known.0, known.1) == (name, arguments.len()))
        {
            return self.expand(text, arguments);
        }
        let like =
            arguments.first().filter(|_| PASSING_ON.contains(&name)).map(|first| first.ty.clone());
        let arguments = self.with_documents(name, arguments)?;
        let value = self.implementation(name, arguments)?;
        Ok(like.iter().fold(value, Self::inherit))
    }

    /// Applies `bytea_output` for the functions that write their arguments themselves.
    fn with_escaped_bytes(&mut self, name: &str, arguments: &mut [Typed]) -> Result<()> {
        if self.zone.bytea_output() == ByteaOutput::Escape
            && matches!(name, "format" | "quote_literal" | "quote_nullable")
        {
            for bytes in arguments.iter_mut().filter(|one| one.ty.base == pg::BYTEA) {
                *bytes = self.text_of(bytes.clone())?;
            }
        }
        Ok(())
    }

    /// Computes the functions that look at their arguments; `None` for any other.
    fn special(&mut self, name: &str, arguments: &[Typed]) -> Result<Option<Typed>> {
        if let Some(value) = self.derived(name, arguments)? {
            return Ok(Some(value));
        }
        let all = || arguments.to_vec();
        let value = match (name, arguments) {
            ("coalesce" | "greatest" | "least" | "nullif" | "nvl" | "ifnull", [_, ..]) => {
                self.chosen(name, all())?
            }
            (_, [base, document]) if populates(name) => {
                self.populated_record(name, [base, document])?
            }
            ("row", _) => self.row(all())?,
            ("make_array", [_, ..]) => self.array(all())?,
            ("make_map", _) => self.map_of(arguments)?,
            ("map", _)
                if arguments.len() != 2 || !arguments.iter().all(|one| one.ty.is_array()) =>
            {
                self.map_of(arguments)?
            }
            ("mod", [left, right]) => self.operator(left.clone(), "%", right.clone())?,
            ("pg_typeof", [value]) => self.type_of(value)?,
            ("substring", [text, pattern]) if pattern.ty.form.is_string() => {
                let both = vec![text.clone(), self.strict_pattern(pattern.clone())?];
                self.expand("(regexp_match($1, $2))[1]", both)?
            }
            ("array_fill", [value, lengths]) => self.filled(value, lengths)?,
            ("array_fill", [value, lengths, bounds]) => {
                let ones = Self::items(bounds).filter(|all| {
                    all.iter()
                        .all(|one| one.expr.as_literal().is_some_and(|own| own.to_string() == "1"))
                });
                let fits = ones.map(|all| all.len()) == Self::items(lengths).map(|all| all.len());
                refuse(&[(!fits, "an array whose lower bound is not 1")])?;
                self.filled(value, lengths)?
            }
            ("encode" | "decode", [value, format]) => return self.coded(name, value, format),
            ("round", [number]) if number.ty.base != pg::NUMERIC && is_half(&number.expr) => {
                let double = cast(number.expr.clone(), number.ty.form.clone());
                self.implementation(name, vec![Typed::new(double, number.ty.clone())])?
            }
            _ => {
                return self
                    .of_time(name, arguments)?
                    .map_or_else(|| self.set_returning(name, arguments), |value| Ok(Some(value)));
            }
        };
        Ok(Some(value))
    }

    /// Computes an aggregate that chooses among addresses by their order.
    fn chosen_address(
        &mut self,
        name: &str,
        others: &[Typed],
        address: &Typed,
        clauses: &Clauses,
    ) -> Result<Typed> {
        let (key, mut clauses) = (self.address_key(address.clone())?, clauses.clone());
        if let Some(order) = clauses.within_group.last_mut() {
            order.value = key.clone();
        }
        let chosen = self.aggregate(name, [others, &[key]].concat(), &clauses)?;
        self.address_of_key(chosen, &address.ty)
    }

    /// `array_fill`.
    fn filled(&mut self, value: &Typed, lengths: &Typed) -> Result<Typed> {
        let mut lengths = Self::items(lengths).ok_or_else(|| unfit("array_fill"))?;
        // The size of nested arrays is bounded here: `array_repeat` measures only one dimension.
        if lengths.len() != 1 {
            let length = |one: &Typed| {
                usize::try_from(
                    i64::try_from(one.expr.as_literal()?.cast_to(&DataType::Int64).ok()?).ok()?,
                )
                .ok()
            };
            match lengths.iter().try_fold(usize::from(!lengths.is_empty()), |all, one| {
                all.checked_mul(length(one)?)
            }) {
                Some(0) => lengths = vec![Typed::literal(0_i64)],
                Some(count)
                    if lengths.len() <= values::array::DIMENSIONS_MAX
                        && value.is_constant()
                        && !value.ty.form.is_nested()
                        && count.saturating_mul(
                            value.expr.as_literal().map_or(0, |one| one.size()),
                        ) <= FILLED_BYTES_MAX =>
                {
                    self.is_specific = true
                }
                _ => return Err(unfit("array_fill")),
            }
        }
        let repeat = |inner, length| self.implementation("array_repeat", vec![inner, length]);
        Ok(Self::inherit(lengths.into_iter().try_rfold(value.clone(), repeat)?, &value.ty))
    }

    /// Computes `encode` and `decode` for the formats that their implementations lack or write otherwise.
    fn coded(&mut self, name: &str, value: &Typed, format: &Typed) -> Result<Option<Typed>> {
        let value = value.clone();
        let coded = match (name, format.text()) {
            ("encode", Some("escape")) => self.implementation(ESCAPED, vec![value])?,
            ("encode", Some("base64")) => {
                let line = self.implementation(name, vec![value, Typed::literal("base64pad")])?;
                let wrapped = r"regexp_replace($1, '[^=]{76}', '\&' || chr(10), 'g')";
                self.expand(wrapped, vec![line])?
            }
            ("decode", Some("escape")) => self.convert(value, &self.usual(pg::BYTEA))?,
            ("decode", Some("base64")) if value.ty.form.is_string() => {
                let line = self.expand("translate($1, chr(10) || chr(13), '')", vec![value])?;
                self.implementation(name, vec![line, format.clone()])?
            }
            _ => return Ok(None),
        };
        Ok(Some(coded))
    }

    /// `coalesce` and the other functions that return one of their arguments.
    fn chosen(&mut self, name: &str, arguments: Vec<Typed>) -> Result<Typed> {
        if let ("nullif", [value, other]) = (name, arguments.as_slice())
            && let Some(value) = self.null_if_mixed(value, other)?
        {
            return Ok(value);
        }
        if matches!(name, "greatest" | "least")
            && arguments.iter().any(|argument| argument.ty.is_log_position())
        {
            // Only a column of the catalog is sent as a `pg_lsn`.
            let listed = arguments
                .iter()
                .map(|one| one.ty.base)
                .find(|base| *base == values::pg_type::PG_LSN);
            let keyed = arguments.into_iter().map(|argument| self.keyed_position(argument));
            let keyed = keyed.collect::<Result<_>>()?;
            let best = self.implementation(name, keyed)?;
            let mut best = self.position_of_keyed(best)?;
            best.ty.base = listed.unwrap_or(best.ty.base);
            return Ok(best);
        }
        let first = arguments[0].ty.clone();
        let construct = name.to_uppercase();
        let (arguments, ty) = self.unify(arguments, Choice::List(&construct))?;
        if ty.labels.is_some() && !ty.is_array() && matches!(name, "greatest" | "least") {
            let rank = |argument| Ok(Typed::of_form(self.sort_key(argument)?, DataType::Int32));
            let ranks = arguments.into_iter().map(rank).collect::<Result<_>>()?;
            let best = self.implementation(name, ranks)?;
            return self.label_at(best, &ty);
        }
        if ty.is_ip() && matches!(name, "greatest" | "least") {
            let keys =
                arguments.into_iter().map(|one| self.address_key(one)).collect::<Result<_>>()?;
            return self.address_of_key(self.implementation(name, keys)?, &ty);
        }
        if ty.is_free()
            && (matches!(name, "greatest" | "least") || (name, arguments.len()) == ("nullif", 2))
        {
            return free_call(name, arguments);
        }
        if !self.is_in_template()
            && ty.form.is_floating()
            && let Some(choice) = FloatOperation::choice(name, arguments.len())
        {
            let values = arguments.into_iter().map(|argument| argument.expr).collect();
            return Ok(Typed::new(Kernel::Float(choice).call(values), ty));
        }
        if let Some(value) = self.chosen_by_key(name, &arguments)? {
            return Ok(value);
        }
        let arguments =
            if name == "coalesce" { self.tested_once(arguments, &ty)? } else { arguments };
        let value = self.implementation(name, arguments)?;
        if name == "nullif" {
            // It has the type that `=` gives its left operand.
            let resolved = typing::resolve_operator("=", &[first.oid(), ty.oid()]);
            if let Some(left) = resolved.ok().filter(|_| !ty.is_array()) {
                return self.as_declared(value.with_type(ty), left.arguments[0], &[]);
            }
        }
        Ok(if value.ty.form == ty.form { value.with_type(ty) } else { value })
    }

    /// `nullif` of two types, whose common type would round the value or does not exist.
    fn null_if_mixed(&mut self, value: &Typed, other: &Typed) -> Result<Option<Typed>> {
        let oids = [value.ty.oid(), other.ty.oid()];
        let is_mixed = oids[0] != oids[1]
            && !oids.contains(&typing::UNKNOWN)
            && (oids.contains(&pg::FLOAT4) || oids.contains(&pg::TIME));
        let Some(Ok(equals)) = is_mixed.then(|| typing::resolve_operator("=", &oids)) else {
            return Ok(None);
        };
        let value = self.as_declared(value.clone(), equals.arguments[0], &[])?;
        self.expand("CASE WHEN $1 = $2 THEN NULL ELSE $1 END", vec![value, other.clone()]).map(Some)
    }

    /// Computes `greatest`, `least` and `nullif` of intervals, documents and records, which are compared by keys.
    fn chosen_by_key(&mut self, name: &str, arguments: &[Typed]) -> Result<Option<Typed>> {
        let first = &arguments[0];
        if !(first.ty.oid() == pg::INTERVAL
            || has_document_order(first)
            || self.has_blanks(&first.ty)
            || self.has_nested_keys(&first.ty))
        {
            return Ok(None);
        }
        let text = match name {
            "greatest" => "CASE WHEN $3 IS NULL OR $4 > $3 THEN $2 ELSE $1 END",
            "least" => "CASE WHEN $3 IS NULL OR $4 < $3 THEN $2 ELSE $1 END",
            "nullif" if arguments.len() == 2 => "CASE WHEN $3 = $4 THEN NULL ELSE $1 END",
            _ => return Ok(None),
        };
        let choose = |best: Typed, next: &Typed| {
            let all = vec![
                best.clone(),
                next.clone(),
                self.equality_key(best)?,
                self.equality_key(next.clone())?,
            ];
            self.expand(text, all)
        };
        arguments[1..].iter().try_fold(first.clone(), choose).map(Some)
    }

    /// Joins an argument of `coalesce` that must not be copied with those behind it. As a CASE,
    /// `coalesce` would compute it once to test it, and again for the result.
    fn tested_once(&mut self, mut arguments: Vec<Typed>, ty: &SqlType) -> Result<Vec<Typed>> {
        // The optimizer would compute constants that are never reached, and fail on them.
        let is_known = |argument: &Typed| {
            matches!(argument.expr, Expr::Literal(..))
                && !argument.is_null()
                && !argument.is_parameter()
        };
        if let Some(at) = arguments.iter().position(is_known) {
            let is_constant = |one: &Typed| {
                one.expr
                    .exists(|part| {
                        Ok(!matches!(
                            part,
                            Expr::Literal(..)
                                | Expr::Cast(_)
                                | Expr::BinaryExpr(_)
                                | Expr::ScalarFunction(_)
                        ))
                    })
                    .is_ok_and(|has_other| !has_other)
            };
            if arguments[at..].iter().all(is_constant) {
                arguments.truncate(at + 1);
            }
        }
        let is_plain =
            |argument: &Typed| argument.is_constant() || argument.expr.try_as_col().is_some();
        let last = arguments.iter().rposition(|argument| !is_plain(argument));
        // A rule of its own computes asynchronous calls once, and only where they are reached.
        let waits = |part: &Expr| {
            Ok(matches!(part, Expr::ScalarFunction(call) if call.func.as_async().is_some()))
        };
        let first =
            arguments.iter().position(|argument| is_null_by_chance(&argument.expr)).filter(|at| {
                !arguments[*at..].iter().any(|one| one.expr.exists(waits).unwrap_or(true))
            });
        if let Some(at) = first.or(last).filter(|at| {
            at + 1 < arguments.len() && !may_be_copied(&arguments[*at].expr) && !ty.form.is_nested()
        }) {
            let rest = self.array(arguments.split_off(at))?;
            arguments.push(
                self.expand("(array_remove($1, NULL))[1]", vec![rest])?.with_type(ty.clone()),
            );
        }
        Ok(arguments)
    }

    /// Returns the value of an enum that has a place among its labels.
    pub(super) fn label_at(&mut self, rank: Typed, ty: &SqlType) -> Result<Typed> {
        let labels = values::enums::labels(ty.labels.as_deref().unwrap_or_default())
            .map(Typed::literal)
            .collect();
        let labels = self.array(labels)?;
        Ok(self.expand("$1[$2 + 1]", vec![labels, rank])?.with_type(ty.clone()))
    }

    /// `make_map(key, value, …)`.
    fn map_of(&mut self, arguments: &[Typed]) -> Result<Typed> {
        if !arguments.len().is_multiple_of(2) {
            return Err(unfit("map"));
        }
        let each_second = |first: usize| {
            self.implementation(
                "make_array",
                arguments.iter().skip(first).step_by(2).cloned().collect(),
            )
        };
        let both = vec![each_second(0)?, each_second(1)?];
        self.implementation("map", both)
    }

    /// `pg_typeof`: a domain, or else the type that a client would be told.
    fn type_of(&mut self, value: &Typed) -> Result<Typed> {
        let name = match &value.ty.domain {
            Some(domain) => {
                let path = domain.database.iter().chain([&domain.name]);
                let name = Vec::from_iter(path.map(|part| quoted_ident(part))).join(".");
                let name = name + if value.ty.is_array_of_domain() { "[]" } else { "" };
                self.convert(Typed::literal(name), &self.usual(pg::REGTYPE))?
            }
            None => self.base_type_of(value)?,
        };
        // The value stays in the plan, for it may be an aggregate.
        self.expand("CASE WHEN $1 IS NULL THEN $2 ELSE $2 END", vec![value.clone(), name])
    }

    fn base_type_of(&mut self, value: &Typed) -> Result<Typed> {
        let composite = self.composite_of(&value.ty);
        let bare = composite.as_ref().map_or(value.ty.element().name(), |own| own.name.clone());
        let name = quoted_ident(&bare) + if value.ty.is_array() { "[]" } else { "" };
        let (regtype, labels) = (self.usual(pg::REGTYPE), value.ty.labels.as_deref());
        let is_own = |found: UserType| match &composite {
            Some(own) => own.body == found.body,
            None => labels == Some(&values::enums::definition(&found)),
        };
        Ok(if composite.is_none() && labels.is_none() {
            Typed::literal(value.ty.oid()).with_type(regtype)
        } else if self.catalog.user_type(&[bare]).is_some_and(is_own) {
            self.convert(Typed::literal(name), &regtype)?
        } else {
            // Its name would not find a type of another database.
            Typed::literal(name)
        })
    }
}

/// Returns whether an expression may be NULL when it is computed once, and a value the next time.
fn is_null_by_chance(expr: &Expr) -> bool {
    match expr {
        Expr::ScalarFunction(call) if call.args.is_empty() => false,
        Expr::Cast(cast) => is_null_by_chance(&cast.expr),
        Expr::Case(case) => {
            case.expr.as_deref().is_some_and(Expr::is_volatile)
                || case
                    .when_then_expr
                    .iter()
                    .any(|(test, result)| test.is_volatile() || is_null_by_chance(result))
                || case.else_expr.as_deref().is_some_and(is_null_by_chance)
        }
        other => other.is_volatile(),
    }
}
