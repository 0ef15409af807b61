//! Aggregates, over groups or over a window.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment};
use datafusion::logical_expr::{Case, Expr, Operator, lit};
use expressions::functions::array_search::order_key;
use expressions::functions::frame_ends::{FIRST_OF_FRAME, LAST_OF_FRAME};
use expressions::functions::keys::ByKey;
use expressions::functions::percentiles::{CONTINUOUS, DISCRETE};
use expressions::rules::checked_arithmetic::length_of;
use expressions::walk::Walk;
use model::sqlstate::{
    FEATURE_NOT_SUPPORTED, GROUPING_ERROR, INVALID_COLUMN_REFERENCE, WRONG_OBJECT_TYPE,
};
use typing::SqlType;
use values::error::{Error, Result};
use values::pg_type as pg;

use super::definitions::renamed;
use super::implementations::{fit, refusal, unfit};
use super::windows::LENGTH;
use super::{Clauses, documents};
use crate::analyzer::Analyzer;
use crate::errors::refuse;
use crate::expr::has_document_order;
use crate::expr::keys::by_key;
use crate::query::order::SortKey;
use crate::typed::Typed;

/// Those whose result has the values of their first argument.
const PASSING_ON: [&str; 11] = [
    "any_value",
    "array_agg",
    "first_value",
    "lag",
    "last_value",
    "lead",
    "max",
    "min",
    "mode",
    "nth_value",
    "sample",
];

/// Those of DataFusion that take their values by WITHIN GROUP too.
const ORDERED_SETS: [&str; 4] = [
    "approx_percentile_cont",
    "approx_percentile_cont_with_weight",
    "percentile_cont",
    "quantile_cont",
];

/// Returns clauses that keep only the rows in which a value is not NULL.
pub(super) fn without_nulls(clauses: &Clauses, value: &Typed) -> Clauses {
    let known = value.expr.clone().is_not_null();
    let filter = Some(clauses.filter.clone().map_or(known.clone(), |filter| filter.and(known)));
    Clauses { filter, within_group: Vec::new(), ..clauses.clone() }
}

/// Returns what `count` needs of its arguments.
fn counted(arguments: Vec<Typed>, clauses: &Clauses) -> Vec<Typed> {
    let is_row = |row: &Typed| matches!(&row.expr, Expr::ScalarFunction(call) if call.name() == "named_struct");
    match arguments.as_slice() {
        [] => vec![Typed::literal(1_i64)],
        // Counting a row needs none of its columns, unless an outer join may have found none.
        [row] if !clauses.is_distinct && is_row(row) && !row.expr.is_volatile() => {
            vec![Typed::literal(1_i64)]
        }
        _ => arguments,
    }
}

/// Refuses what may not stand within an aggregate.
fn check_within(call: &Expr) -> Result<()> {
    call.apply_children(&mut |argument| {
        argument.apply(|part| {
            let (sqlstate, message) = match part {
                Expr::AggregateFunction(_) => {
                    (GROUPING_ERROR, "aggregate function calls cannot be nested")
                }
                Expr::WindowFunction(_) => (
                    GROUPING_ERROR,
                    "aggregate function calls cannot contain window function calls",
                ),
                Expr::Unnest(_) => (
                    FEATURE_NOT_SUPPORTED,
                    "aggregate function calls cannot contain set-returning function calls",
                ),
                _ => return Ok(TreeNodeRecursion::Continue),
            };
            Err(Error::new(sqlstate, message).into())
        })
    })?;
    Ok(())
}

impl Analyzer<'_> {
    /// Returns whether a call without OVER is one of an aggregate.
    pub(super) fn is_aggregate(&self, written: &str, count: usize) -> bool {
        let name = renamed(written, count);
        let is_defined = name == "percentile_disc"
            || (name, count) == ("histogram", 4)
            || crate::expr::multiranges::AGGREGATES.contains(&name)
            || documents::AGGREGATES.iter().any(|(known, ..)| *known == name);
        is_defined
            || (self.state.aggregate_functions().contains_key(name)
                && !self.state.scalar_functions().contains_key(name))
    }

    pub(crate) fn aggregate(
        &mut self,
        name: &str,
        mut arguments: Vec<Typed>,
        clauses: &Clauses,
    ) -> Result<Typed> {
        if !clauses.within_group.is_empty()
            || (ORDERED_SETS.contains(&name) && !clauses.order.is_empty())
        {
            return self.ordered_set(name, arguments, clauses);
        }
        if clauses.has_star && !arguments.is_empty() {
            return Err(unfit(name));
        }
        if let Some(value) = self.numeric_aggregate(name, &arguments, clauses)? {
            return Ok(value);
        }
        let is_window = clauses.window.is_some();
        match (name, arguments.as_slice()) {
            ("count", _) => arguments = counted(arguments, clauses),
            ("bool_and" | "bool_or", [value]) if is_window && value.ty.oid() == pg::BOOL => {
                return self.truth_of_frame(name, arguments, clauses);
            }
            ("ntile", [count]) if count.is_null() => return self.null_tile(clauses),
            ("first" | "last", [_, _]) => return self.first_or_last(name, arguments, clauses),
            ("histogram", [_, _, _, _]) => return self.histogram(arguments, clauses),
            ("min" | "max", [value]) if value.ty.labels.is_some() && !value.ty.is_array() => {
                let rank = Typed::of_form(self.sort_key(value.clone())?, DataType::Int32);
                let best = self.aggregate(name, vec![rank], clauses)?;
                return self.label_at(best, &value.ty);
            }
            ("min" | "max", [value]) if value.ty.is_log_position() => {
                let keyed = self.keyed_position(value.clone())?;
                let best = self.aggregate(name, vec![keyed], clauses)?;
                return self.position_of_keyed(best);
            }
            ("min" | "max", [value]) if value.ty.is_array() && !is_window => {
                return self.outermost_array(name, value, clauses);
            }
            ("string_agg", [value, _]) if value.ty.oid() == pg::BYTEA && !clauses.is_distinct => {
                return self.joined_bytes(arguments, clauses);
            }
            ("string_agg", [value, delimiter])
                if delimiter.ty.form.is_string()
                    && (delimiter.expr.any_column_refs() || delimiter.expr.contains_outer())
                    && !(clauses.is_distinct && is_window) =>
            {
                return self.joined_by_rows([value, delimiter], clauses);
            }
            ("array_agg", [_]) | ("string_agg", [_, _]) if clauses.is_distinct && !is_window => {
                return self.distinct_values(arguments, clauses);
            }
            // Two calls of `string_agg` could not have different orders.
            ("string_agg", [value, delimiter])
                if !is_window
                    && !clauses.order.is_empty()
                    && value.ty.form == DataType::Utf8
                    && delimiter.text().is_some() =>
            {
                return self.joined_in_order([value, delimiter], clauses);
            }

            ("min" | "max", [value])
                if is_window && matches!(value.ty.form, DataType::Interval(_)) =>
            {
                return self.outermost_span(name, value, clauses);
            }
            ("sum", [value]) if value.ty.form == DataType::Int64 => {
                arguments[0] = self.as_declared(value.clone(), pg::NUMERIC, &[])?;
            }
            _ if documents::AGGREGATES.iter().any(|(known, ..)| *known == name) => {
                return self.document_aggregate(name, arguments, clauses);
            }
            _ => {}
        }
        self.checked_aggregate(name, arguments, clauses)
    }

    /// `ntile(NULL)`. Its window still sorts the rows.
    fn null_tile(&mut self, clauses: &Clauses) -> Result<Typed> {
        let one = self.aggregate("ntile", vec![Typed::literal(1_i64)], clauses)?;
        self.expand("nullif($1, 1)", vec![one])
    }

    fn histogram(&mut self, arguments: Vec<Typed>, clauses: &Clauses) -> Result<Typed> {
        let mut numbers = Vec::new();
        for (one, oid) in arguments.into_iter().zip([pg::FLOAT8, pg::FLOAT8, pg::FLOAT8, pg::INT4])
        {
            if !one.ty.is_number() && !one.ty.is_unknown() {
                return Err(unfit("histogram").hint("write histogram(value, min, max, buckets)"));
            }
            numbers.push(self.convert(one, &self.usual(oid))?);
        }
        self.library_aggregate("__histogram", numbers, clauses)
    }

    /// `string_agg` with an order, by way of an array.
    fn joined_in_order(
        &mut self,
        [value, delimiter]: [&Typed; 2],
        clauses: &Clauses,
    ) -> Result<Typed> {
        let texts =
            self.over_groups("array_agg", vec![value.clone()], &without_nulls(clauses, value))?;
        self.implementation("array_to_string", vec![texts, delimiter.clone()])
    }

    /// `string_agg` whose delimiter differs from row to row. Each value but the first has that of its row before it.
    fn joined_by_rows(
        &mut self,
        [value, delimiter]: [&Typed; 2],
        clauses: &Clauses,
    ) -> Result<Typed> {
        let (both, mut known) =
            (vec![delimiter.clone(), value.clone()], without_nulls(clauses, value));
        let pairs = if clauses.is_distinct {
            // The value before each pair only sorts them.
            let triple = self.expand("ARRAY[$2::text, $1::text, $2::text]", both)?;
            for key in known.order.iter_mut().filter(|key| key.value.expr == value.expr) {
                key.value = triple.clone();
            }
            let triples = self.distinct_values(vec![triple], &known)?;
            self.expand("($1)[1:][2:3]", vec![triples])?
        } else {
            let pair = self.expand("ARRAY[$1::text, $2::text]", both)?;
            self.library_aggregate("array_agg", vec![pair], &known)?
        };
        self.expand("own.array_to_string(own.array_pop_front(own.flatten($1)), '')", vec![pairs])
    }

    /// `string_agg` of `bytea`, by way of hexadecimal digits.
    fn joined_bytes(&mut self, arguments: Vec<Typed>, clauses: &Clauses) -> Result<Typed> {
        let mut digits = Vec::new();
        for bytes in arguments {
            let hex = self.expand("encode($1, 'hex')::text", vec![bytes])?;
            digits.push(self.constant(&hex.expr)?.map_or(hex, Typed::literal));
        }
        let joined = self.aggregate("string_agg", digits, clauses)?;
        self.expand("decode($1::text, 'hex')", vec![joined])
    }

    /// `bool_and` or `bool_or` over a window. Unlike them, `min` and `max` let rows leave a frame.
    fn truth_of_frame(
        &mut self,
        name: &str,
        arguments: Vec<Typed>,
        clauses: &Clauses,
    ) -> Result<Typed> {
        let number = self.expand("$1::integer", arguments)?;
        let extreme =
            self.aggregate(if name == "bool_and" { "min" } else { "max" }, vec![number], clauses)?;
        self.expand("$1 = 1", vec![extreme])
    }

    /// `min` or `max` of arrays.
    pub(crate) fn outermost_array(
        &mut self,
        name: &str,
        array: &Typed,
        clauses: &Clauses,
    ) -> Result<Typed> {
        let value = match self.has_nested_keys(&array.ty) {
            true => array.clone(),
            false => Typed::of_form(order_key(array.expr.clone()), DataType::Binary),
        };
        let order = vec![SortKey { value, is_ascending: name == "min", has_nulls_first: false }];
        self.aggregate(
            "first_value",
            vec![array.clone()],
            &Clauses { order, is_distinct: false, ..clauses.clone() },
        )
    }

    /// `min` or `max` of intervals over a window: that of pairs which begin with the length.
    fn outermost_span(&mut self, name: &str, span: &Typed, clauses: &Clauses) -> Result<Typed> {
        let length = Typed::of_form(length_of(span.expr.clone()), LENGTH);
        let pair = self.expand(
            "CASE WHEN $2 IS NOT NULL THEN struct($1, $2) END",
            vec![length, span.clone()],
        )?;
        let best = self.library_aggregate(name, vec![pair], clauses)?;
        self.field(best, "c1")
    }

    /// Keeps an argument that may fail from being computed of the rows that FILTER leaves out.
    fn guarded(&mut self, argument: Typed, filter: Option<&Expr>) -> Result<Typed> {
        let scope = &self.level()?.scope;
        let is_text = |expr: &Expr| match expr {
            Expr::Column(column) => {
                scope.find(column).is_some_and(|(_, named)| named.ty.form.is_string())
            }
            other => matches!(other, Expr::ScalarFunction(_)),
        };
        let may_fail = argument.expr.exists(|part| match part {
            Expr::BinaryExpr(both) => Ok(matches!(both.op, Operator::Divide | Operator::Modulo)),
            Expr::Cast(cast) => Ok(is_text(&cast.expr)),
            Expr::ScalarFunction(call) => Ok(call.name().starts_with("__numeric_")),
            _ => Ok(false),
        })?;
        let Some(filter) = filter.filter(|filter| may_fail && !filter.is_volatile()) else {
            return Ok(argument);
        };
        let branch = vec![(Box::new(filter.clone()), Box::new(argument.expr))];
        Ok(Typed::new(Expr::Case(Case::new(Some(Box::new(lit(true))), branch, None)), argument.ty))
    }

    /// Calls the aggregate of that name, and says of its result what its form does not.
    pub(super) fn library_aggregate(
        &mut self,
        name: &str,
        mut arguments: Vec<Typed>,
        clauses: &Clauses,
    ) -> Result<Typed> {
        let first = arguments.first().map(|first| first.ty.clone());
        if clauses.filter.is_some()
            && arguments.first().is_some_and(|first| first.expr.any_column_refs())
        {
            arguments[0] = self.guarded(arguments[0].clone(), clauses.filter.as_ref())?;
        }
        let mut value = match &clauses.window {
            Some(window) => self.window_function(name, arguments, clauses, window)?,
            None => self.over_groups(name, arguments, clauses)?,
        };
        let Some(first) = first else { return Ok(value) };
        if PASSING_ON.contains(&name) {
            value = Self::inherit(value, &first);
        }
        Ok(value)
    }

    fn over_groups(
        &mut self,
        name: &str,
        arguments: Vec<Typed>,
        clauses: &Clauses,
    ) -> Result<Typed> {
        let function =
            Arc::clone(self.state.aggregate_functions().get(name).ok_or_else(|| unfit(name))?);
        refuse(&[
            (
                clauses.nulls.is_some() && !function.supports_null_handling_clause(),
                &format!("IGNORE NULLS or RESPECT NULLS of {name}"),
            ),
            // DataFusion would ignore it.
            (
                clauses.is_distinct && name.starts_with("approx_percentile_cont"),
                "DISTINCT in an approximate percentile",
            ),
        ])?;
        let (mut arguments, fields) = match name {
            // Its arguments are keys as they are.
            "grouping" => {
                (arguments.into_iter().map(|argument| argument.expr).collect(), Vec::new())
            }
            _ => fit(function.as_ref(), arguments)?,
        };
        if let ([_, second], [_, field]) = (arguments.as_mut_slice(), fields.as_slice())
            && clauses.is_distinct
            && field.data_type().is_floating()
            && second.any_column_refs()
        {
            // DataFusion takes two equal arguments for one, and then fails to plan the call.
            *second = expressions::rules::checked_arithmetic::unsigned_zero(second.clone());
        }
        let ty = match name {
            "grouping" => SqlType::of_form(DataType::Int32),
            _ => SqlType::of_field(
                function.return_field(&fields).map_err(|error| refusal(name, error))?.as_ref(),
            ),
        };
        let order = self.sorts(
            clauses
                .order
                .iter()
                .filter(|key| !key.value.is_constant() || ORDERED_SETS.contains(&name))
                .cloned(),
        )?;
        let filter = clauses.filter.clone().map(Box::new);
        let call = Expr::AggregateFunction(AggregateFunction::new_udf(
            function,
            arguments,
            clauses.is_distinct,
            filter,
            order,
            clauses.nulls,
        ));
        check_within(&call)?;
        let value = self.at_its_level(Typed::new(call, ty))?;
        let clause = self.level()?.clause;
        if matches!(value.expr, Expr::AggregateFunction(_)) && !clause.allows_aggregates() {
            return Err(Error::new(
                GROUPING_ERROR,
                format!("aggregate functions are not allowed in {}", clause.name()),
            ));
        }
        Ok(value)
    }

    /// TimescaleDB's `last(value, key)`. Over a series table it may be `last(time, value)`, if only
    /// the first argument is a timestamp. Rows whose key is NULL do not count.
    fn first_or_last(
        &mut self,
        name: &str,
        mut arguments: Vec<Typed>,
        clauses: &Clauses,
    ) -> Result<Typed> {
        let is_time = |at: usize| matches!(arguments[at].ty.form, DataType::Timestamp(..));
        let is_of_series = self.own_sources().has_series_table;
        let is_key_first = is_of_series && is_time(0) && !is_time(1);
        let key = arguments.remove(usize::from(!is_key_first));
        if clauses.window.is_some() {
            let value = arguments.remove(0);
            let clauses = match clauses.nulls {
                Some(NullTreatment::IgnoreNulls) => {
                    Clauses { nulls: None, ..without_nulls(clauses, &value) }
                }
                _ => clauses.clone(),
            };
            return self.end_of_frame(name, key, value, &clauses);
        }
        let mut clauses = without_nulls(clauses, &key);
        // Of rows with the same key, TimescaleDB's `last` also takes the one that it reads first.
        // Series have no such order, so their window states and statistics may answer any call.
        let is_reversed = name == "last" && !is_of_series;
        let key = SortKey { value: key, is_ascending: !is_reversed, has_nulls_first: is_reversed };
        clauses.order.insert(0, key);
        let name = if is_reversed { "first" } else { name };
        let mut value = self.aggregate(&format!("{name}_value"), arguments, &clauses)?;
        if let (false, Expr::AggregateFunction(call)) = (is_of_series, &mut value.expr)
            && call.func.name() == "first_value"
        {
            call.func = expressions::functions::first_read();
        }
        Ok(value)
    }

    /// `first` or `last` over a window.
    fn end_of_frame(
        &mut self,
        name: &str,
        key: Typed,
        value: Typed,
        clauses: &Clauses,
    ) -> Result<Typed> {
        if self.has_nested_keys(&key.ty) || has_document_order(&key) {
            let error = Error::unsupported(format!("{name} over a window by a {}", key.ty.name()));
            return Err(error.hint(format!("write {name}_value(value) OVER (… ORDER BY key)")));
        }
        let (ty, key) = (value.ty.clone(), self.typed_sort_key(key)?);
        let key = match key.ty.form {
            DataType::Interval(_) => Typed::of_form(length_of(key.expr), LENGTH),
            // -0 ties with 0, and each NaN is the greatest number.
            DataType::Float32 | DataType::Float64 => {
                self.implementation("unsigned_zero", vec![key])?
            }
            _ => key,
        };
        let function = if name == "first" { FIRST_OF_FRAME } else { LAST_OF_FRAME };
        let key = self.guarded(key, clauses.filter.as_ref())?;
        Ok(Self::inherit(self.library_aggregate(function, vec![value, key], clauses)?, &ty))
    }

    /// `array_agg(DISTINCT x)` and `string_agg(DISTINCT x, d)`, whose values PostgreSQL gives in order.
    fn distinct_values(&mut self, mut arguments: Vec<Typed>, clauses: &Clauses) -> Result<Typed> {
        let value = arguments.remove(0);
        let is_value = |key: &SortKey| {
            key.value.expr == value.expr
                || matches!(&value.expr, Expr::Cast(cast) if *cast.expr == key.value.expr)
        };
        if !clauses.order.iter().all(is_value) {
            let message =
                "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list";
            return Err(Error::new(INVALID_COLUMN_REFERENCE, message));
        }
        let (is_ascending, has_nulls_first) = clauses
            .order
            .first()
            .map_or((true, false), |key| (key.is_ascending, key.has_nulls_first));
        let mut unordered =
            if arguments.is_empty() { clauses.clone() } else { without_nulls(clauses, &value) };
        unordered.order.clear();
        let like = value.ty.clone();
        if arguments.is_empty() && (self.has_element_keys(&like) || like.is_array()) {
            let all = self.library_aggregate(
                "array_agg",
                vec![value],
                &Clauses { is_distinct: false, ..unordered },
            )?;
            return Ok(Typed::new(
                by_key(
                    ByKey::Distinct,
                    vec![all.expr, lit(is_ascending), lit(has_nulls_first)],
                    &like,
                ),
                all.ty,
            ));
        }
        let array = self.over_groups("array_agg", vec![value], &unordered)?;
        let order = [
            if is_ascending { "ASC" } else { "DESC" },
            if has_nulls_first { "NULLS FIRST" } else { "NULLS LAST" },
        ];
        let sorted = self.implementation(
            "array_sort",
            std::iter::once(array).chain(order.map(Typed::literal)).collect(),
        )?;
        let mut sorted = Self::inherit(sorted, &like);
        if like.is_free() {
            sorted.expr = expressions::numeric::Kernel::Unique.call(vec![sorted.expr]);
        }
        match arguments.pop() {
            Some(delimiter) => self.implementation("array_to_string", vec![sorted, delimiter]),
            None => Ok(sorted),
        }
    }

    pub(super) fn percentile(
        &mut self,
        name: &str,
        share: &Typed,
        key: SortKey,
        clauses: &Clauses,
    ) -> Result<Typed> {
        let (like, known) = (key.value.ty.clone(), without_nulls(clauses, &key.value));
        let values = self.over_groups("array_agg", vec![key.value], &known)?;
        let function = if name == "percentile_cont" { CONTINUOUS } else { DISCRETE };
        let share = if share.ty.form.is_string() {
            self.convert(share.clone(), &self.usual(pg::FLOAT8))?
        } else {
            Self::unfreed(share.clone())
        };
        let value = self.implementation(
            function,
            vec![values.clone(), share, Typed::boolean(lit(!key.is_ascending))],
        )?;
        let value = self.one_aggregate(name, &values, value)?;
        self.with_one_nan(Self::inherit(value, &like))
    }

    /// An aggregate with WITHIN GROUP, whose value is the last argument.
    fn ordered_set(
        &mut self,
        name: &str,
        mut arguments: Vec<Typed>,
        clauses: &Clauses,
    ) -> Result<Typed> {
        refuse(&[
            (clauses.window.is_some(), "OVER with WITHIN GROUP"),
            (
                clauses.within_group.len() + clauses.order.len() != 1,
                "more than one key of an ordered-set aggregate",
            ),
        ])?;
        let key = clauses
            .within_group
            .first()
            .or(clauses.order.first())
            .cloned()
            .ok_or_else(|| unfit(name))?;
        let is_inline = clauses.within_group.is_empty();
        let value = if is_inline {
            key.value.clone()
        } else {
            arguments.pop().ok_or_else(|| unfit(name))?
        };
        let plain = Clauses { within_group: Vec::new(), order: Vec::new(), ..clauses.clone() };
        match (name, arguments.as_slice()) {
            ("mode", [])
                if value.ty.oid() == pg::INTERVAL
                    || self.has_element_keys(&value.ty)
                    || value.ty.is_free()
                    || !key.is_ascending =>
            {
                self.most_frequent(&key, &plain)
            }
            ("mode", []) => self.aggregate(name, vec![value], &plain),
            ("percentile_disc", [share])
                if self.has_element_keys(&value.ty)
                    && !matches!(value.ty.oid(), pg::INTERVAL | pg::BPCHAR) =>
            {
                self.keyed_percentile(share, key, &plain)
            }
            ("percentile_cont" | "percentile_disc", [share]) if !is_inline => {
                self.percentile(name, share, SortKey { value, ..key }, &plain)
            }
            _ if ORDERED_SETS.contains(&name) => {
                let direct = arguments.split_off(usize::from(is_inline && arguments.len() > 1));
                self.over_groups(
                    name,
                    std::iter::once(value).chain(direct).collect(),
                    &Clauses { order: vec![key], ..plain },
                )
            }
            _ => Err(Error::new(
                WRONG_OBJECT_TYPE,
                format!("{name} is not an ordered-set aggregate, so it cannot have WITHIN GROUP"),
            )),
        }
    }
}
