//! Comparisons: the operands get one form, in which Arrow compares them as PostgreSQL does.
//!
//! Where there is a choice the constant is cast, never the column: storage and indexes look for plain columns.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::binary::comparison_coercion;
use datafusion::logical_expr::{Between, Expr, Operator, binary_expr, lit};
use datafusion::sql::sqlparser::ast;
use expressions::functions::array_search::order_key;
use expressions::functions::{enums, json};
use expressions::rules::checked_arithmetic::length_of;
use typing::{SqlType, needs_written_cast};
use values::error::{Error, Result};
use values::pg_type as pg;

use super::extension_types::{check_equality, check_order};
use super::keys::key_of;
use super::literals::{decimal, double};
use super::rows::{has_records, is_row, row_operands};
use super::{balanced, negated_if, plain_cast};
use crate::analyzer::Analyzer;
use crate::errors::{Located, no_operator};
use crate::typed::{Origin, Typed};

/// What a `pg_lsn` is sorted by.
const LOG_POSITION_KEY: &str = "upper(lpad(split_part($1::text, '/', 1), 8, '0') \
    || lpad(split_part($1::text, '/', 2), 8, '0'))::text";

/// Returns the comparison that a symbol is.
pub(super) fn comparison(symbol: &str) -> Option<Operator> {
    Some(match symbol {
        "=" => Operator::Eq,
        "<>" => Operator::NotEq,
        "<" => Operator::Lt,
        "<=" => Operator::LtEq,
        ">" => Operator::Gt,
        ">=" => Operator::GtEq,
        _ => return None,
    })
}

/// Returns whether a value is compared as a document, and not as its text.
pub(crate) fn has_document_order(value: &Typed) -> bool {
    value.ty.oid() == pg::JSONB
}

/// Returns the form in which some values are compared.
fn compared_form(values: &[Typed]) -> Option<DataType> {
    let forms = || values.iter().map(|value| &value.ty.form).filter(|form| !form.is_null());
    let Some(first) = forms().next() else { return Some(DataType::Boolean) };
    if forms().all(|form| form == first) {
        return Some(first.clone());
    }
    if forms().all(DataType::is_numeric) && forms().any(DataType::is_floating) {
        let fits_real = |value: &Typed| match &value.origin {
            Origin::Number(number) => f64::from(double(number) as f32) == double(number),
            _ => matches!(value.ty.form, DataType::Float32 | DataType::Null),
        };
        let has_real = forms().any(|form| *form == DataType::Float32);
        return Some(if has_real && values.iter().all(fits_real) {
            DataType::Float32
        } else {
            DataType::Float64
        });
    }
    let instants = values.iter().filter(|value| {
        matches!(value.ty.form, DataType::Timestamp(TimeUnit::Nanosecond, Some(_)))
    });
    if let Some(instant) = instants.min_by_key(|value| !value.expr.any_column_refs())
        && forms().all(|form| matches!(form, DataType::Timestamp(..) | DataType::Date32))
    {
        return Some(instant.ty.form.clone());
    }
    forms().try_fold(first.clone(), |all, form| comparison_coercion(&all, form))
}

impl Analyzer<'_> {
    /// Returns the type that an untyped value gets beside some others.
    fn type_beside(&self, values: &[Typed]) -> SqlType {
        let known = || values.iter().filter(|value| !value.ty.is_unknown());
        let Some(first) = known().next() else { return self.usual(pg::TEXT) };
        let oids: Vec<i32> = known().map(|value| value.ty.oid()).collect();
        let common = typing::common_type(&oids)
            .ok()
            .and_then(|oid| known().find(|value| value.ty.oid() == oid));
        match &common.unwrap_or(first).ty {
            network if network.is(pg::CIDR) && !super::addresses::are_networks(values) => {
                self.usual(pg::INET)
            }
            named if named.is_object() && named.base != pg::XID => self.usual(pg::OID),
            other => other.clone(),
        }
    }

    fn type_operand(&mut self, value: Typed, beside: &SqlType) -> Result<Typed> {
        match (&value.origin, &beside.form) {
            // Storage can look up a bare slot. `SlotCheck` checks its label.
            (Origin::Parameter(_), _)
                if beside.labels.is_some() && !beside.is_array() && value.text().is_none() =>
            {
                Ok(self.infer(value, beside))
            }
            // A document may be compared with any text.
            (Origin::Quoted(_) | Origin::Parameter(_), _)
                if beside.is_json() && value.ty.is_unknown() =>
            {
                self.is_specific |= value.is_parameter();
                let value = self.infer(value, beside);
                Ok(value.text().and_then(|text| self.input(text, beside).ok()).unwrap_or(value))
            }
            (Origin::Number(number), DataType::Decimal128(..)) if value.ty.form.is_floating() => {
                Ok(decimal(number).map_or(value, Typed::literal))
            }
            _ if value.ty.is_unknown() => self.convert(value, beside),
            // An array of `char` arrives as one of texts, with its padding.
            (Origin::Parameter(_), _)
                if matches!(beside.detail, typing::Detail::Width(_))
                    && value.ty.oid() == pg::TEXT_ARRAY =>
            {
                self.each_element(value, &|own, element| own.trimmed(element))
            }
            // Drivers declare their strings as text.
            _ if beside.oid() == pg::UUID
                && value.is_constant()
                && value.ty.form == DataType::Utf8 =>
            {
                self.convert(value, beside)
            }
            _ => Ok(value),
        }
    }

    /// Refuses to compare the first value with one that needs a cast, as PostgreSQL does. Parameters
    /// are exempt, because drivers declare the strings of any type as `text`.
    fn check_comparable(&self, values: &[Typed], symbol: &str) -> Result<()> {
        let [first, others @ ..] = values else { return Ok(()) };
        // A cast of a parameter that is NULL gives a plain constant.
        let is_exempt = |value: &Typed| value.is_parameter() || value.is_null();
        let is_refused = |other: &&Typed| {
            (needs_written_cast(&first.ty, &other.ty) || needs_written_cast(&other.ty, &first.ty))
                && !is_exempt(first)
                && !is_exempt(other)
        };
        match others.iter().find(is_refused) {
            Some(other) if !self.has_loose_strings && !self.may_be_stored() => {
                Err(no_operator(Some(&first.ty), symbol, &other.ty))
            }
            _ => Ok(()),
        }
    }

    /// Returns what some values are compared by, under an operator: all in one form.
    pub(crate) fn comparable(&mut self, mut values: Vec<Typed>, symbol: &str) -> Result<Vec<Expr>> {
        self.check_comparable(&values, symbol)?;
        let is_equality = matches!(symbol, "=" | "<>");
        super::wide_times::refine_coarse_times(&mut values);
        let mut beside = self.type_beside(&values);
        if let Some(exact) = values.iter().find(|value| {
            matches!(value.ty.form, DataType::Decimal128(..)) && beside.base == pg::NUMERIC
        }) {
            beside.form = exact.ty.form.clone();
        }
        let mismatch = |values: &[Typed]| {
            let other = values
                .iter()
                .find(|other| comparison_coercion(&values[0].ty.form, &other.ty.form).is_none());
            no_operator(Some(&values[0].ty), symbol, &other.unwrap_or(&values[values.len() - 1]).ty)
        };
        let mut values = values
            .into_iter()
            .map(|value| self.type_operand(value, &beside))
            .collect::<Result<Vec<_>>>()?;
        if let Some(labelled) = values
            .iter()
            .map(|value| value.ty.clone())
            .find(|ty| ty.labels.is_some() && !ty.is_array())
            && !is_equality
            && values.iter().all(|value| value.ty.base != pg::UUID)
        {
            if values.iter().any(|value| !value.ty.form.is_string()) {
                return Err(mismatch(&values));
            }
            return values
                .into_iter()
                .map(|value| self.sort_key(value.with_type(labelled.clone())))
                .collect();
        }
        if values.iter().any(|value| value.ty.oid() == pg::DATE)
            && values.iter().any(|value| value.ty.is_number())
        {
            return Err(mismatch(&values));
        }
        values = self.compared_values(values, is_equality)?;
        let form = compared_form(&values).ok_or_else(|| mismatch(&values))?;
        let common = SqlType::of_form(form);
        for value in &mut values {
            if value.ty.form != common.form
                && matches!(value.origin, Origin::Number(_))
                && common.form.is_floating()
            {
                *value = self.convert(value.clone(), &common)?;
            }
        }
        let element = common.element().form;
        let has_keys = is_equality
            && common.is_array()
            && (element.is_floating() || matches!(element, DataType::Interval(_)));
        let compared = values.into_iter().map(|value| plain_cast(value, &common.form));
        Ok(if has_keys { compared.map(order_key).collect() } else { compared.collect() })
    }

    /// Replaces values whose forms do not compare as their types do.
    fn compared_values(&mut self, values: Vec<Typed>, is_equality: bool) -> Result<Vec<Typed>> {
        let values = self.with_addresses(values)?;
        let values = self.with_extension_type(values)?;
        if is_equality {
            check_equality(values.iter().map(|value| &value.ty))?;
        } else {
            check_order(&values)?;
        }
        if !is_equality && values.iter().all(|value| value.ty.is_ip()) {
            return values.into_iter().map(|value| self.address_key(value)).collect();
        }
        if values.iter().all(|value| value.ty.is(pg::CITEXT)) {
            return values.into_iter().map(|value| self.lower_case(value)).collect();
        }
        if is_equality && values.iter().all(super::ranges::has_one_spelling) {
            return Ok(values);
        }
        let values = self.with_tids(values)?;
        if values.iter().any(|value| self.has_nested_keys(&value.ty))
            && values.iter().all(|value| {
                (self.has_nested_keys(&value.ty) || value.ty.is(typing::RECORD))
                    && value.ty.dimensions() == values[0].ty.dimensions()
            })
        {
            let (values, _) = self.unify(values, super::Choice::List("compared"))?;
            return Ok(values.into_iter().map(key_of).collect());
        }
        let values = if values[0].ty.is_array() {
            self.with_one_time_form(values)?
        } else {
            self.compared_times(values)?
        };
        if values.iter().any(|value| value.ty.oid() == pg::INTERVAL) {
            let span = |value: Typed| {
                if value.ty.oid() == pg::TIME { self.since_midnight(value) } else { value }
            };
            return Ok(values.into_iter().map(span).collect());
        }
        if values.iter().any(|value| value.ty.oid() == pg::BPCHAR) {
            return self.without_blanks(values);
        }
        if values.iter().any(|value| value.ty.is_log_position()) {
            return values
                .into_iter()
                .map(|value| self.expand(LOG_POSITION_KEY, vec![value]))
                .collect();
        }
        // Only numbers have several texts. Without them, an index can find the document.
        let is_plain = |value: &Typed| {
            value.text().is_some_and(|text| !text.contains(|c: char| c.is_ascii_digit()))
        };
        if values.iter().all(has_document_order)
            && !(is_equality && values[1..].iter().all(is_plain))
        {
            return values
                .into_iter()
                .map(|value| self.implementation(json::ORDER_KEY, vec![value]))
                .collect();
        }
        self.numeric_keys(values)
    }

    /// Prepares values of which one is a `char`. Its last blanks do not count, nor do those of a
    /// `varchar` beside it. A parameter that a client declares as either is a `text` here.
    fn without_blanks(&self, values: Vec<Typed>) -> Result<Vec<Typed>> {
        let has_blanks = |value: &Typed| {
            self.has_blanks(&value.ty)
                || value.ty.oid() == pg::VARCHAR
                || (value.ty.oid() == pg::TEXT && value.is_parameter())
        };
        values
            .into_iter()
            .map(|value| if has_blanks(&value) { self.trimmed(value) } else { Ok(value) })
            .collect()
    }

    /// Reads quoted literals as the type of the first value, because PostgreSQL compares it with each by itself.
    pub(super) fn type_by_first(&mut self, values: &mut [Typed]) -> Result<()> {
        if !values[0].ty.is_unknown() {
            let beside = self.type_beside(&values[..1]);
            for value in values.iter_mut().filter(|value| value.is_quoted()) {
                *value = self.type_operand(value.clone(), &beside)?;
            }
        }
        Ok(())
    }

    /// IN of values of several types. As in PostgreSQL, the constants get one type, and each other item its own.
    fn among_mixed(&mut self, value: &Typed, list: Vec<Typed>) -> Result<Expr> {
        let (mut apart, constants): (Vec<_>, Vec<_>) =
            list.into_iter().partition(|item| item.expr.any_column_refs());
        let oids: Vec<i32> =
            std::iter::once(value).chain(&constants).map(|one| one.ty.oid()).collect();
        let mut terms = Vec::new();
        match typing::common_type(&oids) {
            Ok(common) if constants.len() > 1 && !value.ty.is_array() => {
                let typed = constants
                    .into_iter()
                    .map(|item| self.as_declared(item, common, &[&value.ty]))
                    .collect::<Result<_>>()?;
                terms.push(self.among(value.clone(), typed, false)?.expr);
            }
            _ => apart.extend(constants),
        }
        for item in apart {
            let value = self.copy(value)?;
            terms.push(self.compare(value, Operator::Eq, item)?);
        }
        Ok(balanced(terms, Expr::or).unwrap_or_else(|| lit(false)))
    }

    /// PostgreSQL reads an untyped literal anew for each value that it is compared with.
    fn is_read_twice(value: &Typed) -> bool {
        value.ty.is_unknown() && !value.is_parameter()
    }

    /// Returns whether some values would be read or rounded otherwise if all got one type.
    fn are_mixed(values: &[Typed]) -> bool {
        let mut known =
            values.iter().filter(|value| !value.ty.is_unknown()).map(|value| value.ty.oid());
        known.next().is_some_and(|first| known.any(|other| other != first))
            && values.iter().any(|value| value.ty.is_unknown() || value.ty.form.is_floating())
            && !values.iter().any(|value| value.is_parameter() || value.ty.is_object())
    }

    /// Does [`Self::comparable`] where no later rule compares intervals by their lengths.
    pub(super) fn by_length(&mut self, values: Vec<Typed>, symbol: &str) -> Result<Vec<Expr>> {
        let are_spans = values.iter().any(|value| matches!(value.ty.form, DataType::Interval(_)));
        let compared = self.comparable(values, symbol)?;
        Ok(if are_spans { compared.into_iter().map(length_of).collect() } else { compared })
    }

    /// Returns a value whose bytes are equal where the given ones are equal.
    pub(crate) fn equality_key(&self, value: Typed) -> Result<Typed> {
        check_equality([&value.ty])?;
        match value.ty.form {
            DataType::Interval(_) => {
                Ok(Typed::of_form(length_of(value.expr), DataType::Decimal128(38, 0)))
            }
            _ if has_document_order(&value) => self.implementation(json::ORDER_KEY, vec![value]),
            _ if self.has_nested_keys(&value.ty) => Ok(key_of(value)),
            _ if self.has_blanks(&value.ty) => self.trimmed(value),
            _ => Ok(super::numerics::keyed(value)),
        }
    }

    /// Returns a `pg_lsn` behind its key, so that the least or greatest text has the least or greatest position.
    pub(crate) fn keyed_position(&mut self, position: Typed) -> Result<Typed> {
        let key = self.expand(LOG_POSITION_KEY, vec![position.clone()])?;
        self.expand("$1 || $2::text", vec![key, position])
    }

    /// Undoes [`Self::keyed_position`].
    pub(crate) fn position_of_keyed(&mut self, keyed: Typed) -> Result<Typed> {
        self.expand("substr($1, 17)::pg_lsn", vec![keyed])
    }

    /// Returns what a value is sorted by. That of an enum is the place of its label.
    pub(crate) fn sort_key(&mut self, value: Typed) -> Result<Expr> {
        Ok(self.typed_sort_key(value)?.expr)
    }

    pub(crate) fn typed_sort_key(&mut self, value: Typed) -> Result<Typed> {
        check_equality([&value.ty])?;
        match value.ty.labels.clone().filter(|_| !value.ty.is_array()) {
            Some(definition) => {
                self.implementation(enums::RANK, vec![value, Typed::literal(&*definition)])
            }
            None if has_document_order(&value) => self.implementation(json::ORDER_KEY, vec![value]),
            None if value.ty.is_ip() => self.address_key(value),
            None if self.has_nested_keys(&value.ty) => Ok(key_of(value)),
            None if self.has_blanks(&value.ty) => self.trimmed(value),
            None if value.ty.is_log_position() => self.expand(LOG_POSITION_KEY, vec![value]),
            // Their elements count before their shapes.
            None if value.ty.dimensions() > 1 => {
                let elements = super::numerics::keyed(value);
                Ok(Typed::of_form(order_key(elements.expr), DataType::Binary))
            }
            None => Ok(super::numerics::keyed(value)),
        }
    }

    pub(crate) fn compare(&mut self, left: Typed, op: Operator, right: Typed) -> Result<Expr> {
        let symbol = match op {
            Operator::NotEq => "<>".to_owned(),
            Operator::IsDistinctFrom | Operator::IsNotDistinctFrom => "=".to_owned(),
            other => other.to_string(),
        };
        let both = <[Expr; 2]>::try_from(match op {
            Operator::IsDistinctFrom | Operator::IsNotDistinctFrom => {
                self.by_length(vec![left, right], &symbol)?
            }
            _ => self.comparable(vec![left, right], &symbol)?,
        });
        let [left, right] = both.map_err(|_| Error::internal("a comparison has two operands"))?;
        Ok(binary_expr(left, op, right))
    }

    pub(super) fn distinct(
        &mut self,
        left: &ast::Expr,
        right: &ast::Expr,
        negated: bool,
    ) -> Result<Typed> {
        let op = if negated { Operator::IsNotDistinctFrom } else { Operator::IsDistinctFrom };
        if is_row(left) && is_row(right) {
            return self.compare_written_rows(left, op, right);
        }
        let (first, second) = (self.expr(left)?, self.expr(right)?);
        self.compare(first, op, second).map(Typed::boolean).after(left)
    }

    pub(super) fn between(
        &mut self,
        tree: &ast::Expr,
        negated: bool,
        low: &ast::Expr,
        high: &ast::Expr,
    ) -> Result<Typed> {
        if [tree, low, high].into_iter().all(is_row) {
            let from = self.compare_written_rows(tree, Operator::GtEq, low)?;
            return Ok(negated_if(
                negated,
                from.expr.and(self.compare_written_rows(tree, Operator::LtEq, high)?.expr),
            ));
        }
        let values = self.exprs([tree, low, high])?;
        if let ([value, low, high], true) =
            (values.as_slice(), Self::are_mixed(&values) || Self::is_read_twice(&values[0]))
        {
            let copy = self.copy(value)?;
            let from = self.compare(copy, Operator::GtEq, low.clone()).after(tree)?;
            let to = self.compare(value.clone(), Operator::LtEq, high.clone()).after(tree)?;
            return Ok(negated_if(negated, from.and(to)));
        }
        let all = <[Expr; 3]>::try_from(self.comparable(values, ">=").after(tree)?);
        let [value, low, high] =
            all.map_err(|_| Error::internal("BETWEEN has three operands"))?.map(Box::new);
        Ok(Typed::boolean(Expr::Between(Between::new(value, negated, low, high))))
    }

    pub(super) fn in_list(
        &mut self,
        tree: &ast::Expr,
        list: &[ast::Expr],
        negated: bool,
    ) -> Result<Typed> {
        if is_row(tree) && list.iter().all(is_row) {
            return self.row_in_list(tree, list, negated);
        }
        let mut values = self.exprs(std::iter::once(tree).chain(list))?;
        // PostgreSQL makes an array of several items, and compares a single one as a `text`.
        if values[0].ty.is(pg::VARCHAR) && list.len() > 1 {
            values.iter().for_each(|value| self.describe_as(value, pg::VARCHAR));
        }
        if Self::are_mixed(&values)
            || (Self::is_read_twice(&values[0]) && !values.iter().any(Typed::is_parameter))
        {
            return Ok(negated_if(
                negated,
                self.among_mixed(&values.remove(0), values).after(tree)?,
            ));
        }
        self.among(values.remove(0), values, negated).after(tree)
    }

    /// Looks for a value among others.
    pub(super) fn among(&mut self, value: Typed, list: Vec<Typed>, negated: bool) -> Result<Typed> {
        if list.is_empty() {
            return Ok(Typed::boolean(lit(negated)));
        }
        let mut compared = self.comparable(std::iter::once(value).chain(list).collect(), "=")?;
        Ok(Typed::boolean(compared.remove(0).in_list(compared, negated)))
    }

    /// `IS NULL` and `IS NOT NULL`, which of a row ask whether all its fields are.
    pub(super) fn null_test(
        &mut self,
        tree: &ast::Expr,
        test: fn(Box<Expr>) -> Expr,
    ) -> Result<Typed> {
        let fields = match row_operands(tree) {
            Some(fields) => self.row_fields(&fields)?,
            None => {
                let value = self.expr(tree)?;
                if has_records(&value.ty) && !value.ty.is_array() {
                    self.fields_of(&value)?
                } else {
                    vec![value]
                }
            }
        };
        let tests = fields.into_iter().map(|field| test(Box::new(field.expr))).collect();
        Ok(Typed::boolean(
            balanced(tests, Expr::and).unwrap_or_else(|| lit(ScalarValue::Boolean(Some(true)))),
        ))
    }
}
