//! Operators and functions of ranges. Their implementations take and give elements as digits.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, Operator, cast};
use expressions::time_operations::{Operation, operation};
use model::extension_type::{ExtensionType, RangeKind};
use typing::{SqlType, common_type};
use values::error::Result;
use values::extension_types::oid;
use values::moment::{Moment, wide_form};
use values::numeric::arrays::free_form;
use values::pg_type as pg;
use values::range::{Element, Range, element_oid};

use crate::analyzer::Analyzer;
use crate::typed::Typed;

/// Returns whether a value is a range whose string tells equality, so that an index finds it.
pub(super) fn has_one_spelling(value: &Typed) -> bool {
    kind_of(value).is_some_and(|kind| kind != RangeKind::Numeric)
        && (value.expr.try_as_col().is_some() || !value.expr.any_column_refs())
}

pub(super) fn kind_of(value: &Typed) -> Option<RangeKind> {
    match value.ty.extension_type()? {
        ExtensionType::Range(kind) if !value.ty.is_array() => Some(kind),
        _ => None,
    }
}

/// Returns a value as the string that holds it.
pub(super) fn untyped(value: &Typed) -> Typed {
    Typed::of_form(value.expr.clone(), value.ty.form.clone())
}

fn uncast(expr: &Expr) -> Option<&Expr> {
    operation(expr).and_then(|(how, operand)| matches!(how, Operation::Cast(_)).then_some(operand))
}

impl Analyzer<'_> {
    /// Computes a function of ranges; `None` for any other.
    pub(super) fn range_call(&mut self, name: &str, arguments: &[Typed]) -> Result<Option<Typed>> {
        if let (Some(ExtensionType::Range(kind)), 2 | 3) =
            (ExtensionType::named(name), arguments.len())
        {
            return self.range_of(kind, arguments);
        }
        let Some(kind) = arguments.iter().find_map(kind_of) else { return Ok(None) };
        match (name, arguments) {
            ("lower" | "upper", [_]) => {
                let digits = self.of_ranges(name, kind, arguments)?;
                digits.map(|digits| self.element_of_digits(digits, kind)).transpose()
            }
            ("isempty" | "lower_inc" | "upper_inc" | "lower_inf" | "upper_inf", [_]) => {
                self.of_ranges(name, kind, arguments)
            }
            ("range_merge", [left, right]) => self.range_operator(left, "merge", right),
            _ => Ok(None),
        }
    }

    /// Computes an operator of ranges; `None` for any other.
    pub(super) fn range_operator(
        &mut self,
        left: &Typed,
        symbol: &str,
        right: &Typed,
    ) -> Result<Option<Typed>> {
        let Some(kind) = kind_of(left).or(kind_of(right)).filter(|_| symbol != "||") else {
            return Ok(None);
        };
        let ty = self.usual(oid(ExtensionType::Range(kind)));
        let is_range = |one: &Typed| one.ty.is_unknown() || one.ty.is(ty.base);
        match (is_range(left), symbol, is_range(right)) {
            (_, "<@", _) => self.range_operator(right, "@>", left),
            (true, "@>", false) if self.is_element(right, kind) => {
                self.has_element(left, right, kind)
            }
            (true, _, true) => {
                let both = [self.convert(left.clone(), &ty)?, self.convert(right.clone(), &ty)?];
                let value = self.of_ranges(symbol, kind, &both)?;
                Ok(value
                    .map(|value| if value.ty.is(pg::BOOL) { value } else { value.with_type(ty) }))
            }
            _ => Ok(None),
        }
    }

    /// Returns comparisons with the bounds of a range, if an expression is `range @> element` of
    /// times or integers. They take each range for half-open, which changes no length of time.
    pub(crate) fn containment_by_bounds(&mut self, expr: &Expr) -> Result<Option<Expr>> {
        const WITHIN: &str = "NOT isempty($1) AND (lower($1) IS NULL OR $2 >= lower($1)) \
            AND (upper($1) IS NULL OR $2 < upper($1))";
        let Expr::ScalarFunction(call) = expr else { return Ok(None) };
        let [Expr::Literal(ScalarValue::Int64(Some(type_oid)), _), range, digits] = &call.args[..]
        else {
            return Ok(None);
        };
        if !call.name().contains("__range_has_") {
            return Ok(None);
        }
        let range = Typed::new(range.clone(), self.usual(*type_oid as i32));
        let Some(kind) = kind_of(&range).filter(|kind| *kind != RangeKind::Numeric) else {
            return Ok(None);
        };
        let ty = self.element_type(kind);
        let element = match uncast(digits) {
            Some(count) if ty.form.is_temporal() => uncast(count),
            integer => integer,
        };
        let Some(element) = element else { return Ok(None) };
        Ok(Some(self.expand(WITHIN, vec![range, Typed::new(element.clone(), ty)])?.expr))
    }

    fn range_of(&mut self, kind: RangeKind, arguments: &[Typed]) -> Result<Option<Typed>> {
        let mut texts = Vec::new();
        for bound in &arguments[..2] {
            if !self.is_element(bound, kind) {
                return Ok(None);
            }
            let digits = self.digits_of_element(bound, kind)?;
            texts.push(self.expand("concat($1)::text", vec![digits])?);
        }
        let flags =
            self.text_of(arguments.get(2).cloned().unwrap_or_else(|| Typed::literal("[)")))?;
        texts.push(self.expand("concat($1)::text", vec![flags])?);
        let ty = self.usual(oid(ExtensionType::Range(kind)));
        Ok(self.of_ranges("of", kind, &texts)?.map(|range| range.with_type(ty)))
    }

    fn has_element(
        &mut self,
        range: &Typed,
        element: &Typed,
        kind: RangeKind,
    ) -> Result<Option<Typed>> {
        if let Some(bounded) = self.within_bounds(range, element, kind)? {
            return Ok(Some(Typed::boolean(bounded)));
        }
        let digits = self.digits_of_element(element, kind)?;
        self.of_ranges("has", kind, &[range.clone(), digits])
    }

    /// Compares a column of timestamps with the bounds of a constant range, by which storage skips rows.
    fn within_bounds(
        &mut self,
        range: &Typed,
        time: &Typed,
        kind: RangeKind,
    ) -> Result<Option<Expr>> {
        let is_stored_time = time.expr.try_as_col().is_some()
            && time.ty.is(element_oid(kind))
            && matches!(time.ty.form, DataType::Timestamp(..));
        let known = is_stored_time.then(|| self.constant(&range.expr).ok()).flatten().flatten();
        let Some(text) = known.as_ref().and_then(|known| known.try_as_str()?) else {
            return Ok(None);
        };
        // It may have been computed of the statement's time.
        self.is_specific = true;
        let (range, mut terms) = (Range::of_stored(text, kind)?, Vec::new());
        for (side, operators) in
            [[Operator::Gt, Operator::GtEq], [Operator::Lt, Operator::LtEq]].iter().enumerate()
        {
            let Some((Element::Count(count), is_included)) = range.bound(side) else { continue };
            let Ok(bound) =
                Moment::of_count(*count, &wide_form(&time.ty.form)).scalar(&time.ty.form)
            else {
                return Ok(None);
            };
            terms.push(self.compare(
                time.clone(),
                operators[usize::from(is_included)],
                Typed::literal(bound),
            )?);
        }
        Ok(terms.into_iter().reduce(Expr::and))
    }

    fn of_ranges(
        &mut self,
        name: &str,
        kind: RangeKind,
        values: &[Typed],
    ) -> Result<Option<Typed>> {
        let mut arguments = vec![Typed::literal(oid(ExtensionType::Range(kind)))];
        arguments.extend(values.iter().map(untyped));
        self.extension_call(&format!("__range_{name}"), &arguments)
    }

    /// Drivers give numbers wider types than PostgreSQL does.
    pub(super) fn is_element(&self, value: &Typed, kind: RangeKind) -> bool {
        let wanted = element_oid(kind);
        let is_number = match kind {
            RangeKind::Int4 => value.ty.form.is_integer(),
            RangeKind::Numeric => value.ty.is_number(),
            _ => false,
        };
        common_type(&[wanted, value.ty.oid()]) == Ok(wanted) || (is_number && value.is_parameter())
    }

    fn element_type(&self, kind: RangeKind) -> SqlType {
        SqlType::of_form(match kind {
            RangeKind::Numeric => free_form(),
            _ => wide_form(&self.usual(element_oid(kind)).form),
        })
    }

    pub(super) fn digits_of_element(&mut self, value: &Typed, kind: RangeKind) -> Result<Typed> {
        let ty = self.element_type(kind);
        let value = self.infer(value.clone(), &self.usual(element_oid(kind)));
        let mut value = self.convert_exactly(value, &ty)?;
        if ty.form.is_temporal() {
            value = Typed::of_form(cast(value.expr, DataType::Int64), DataType::Int64);
        }
        self.text_of(value)
    }

    fn element_of_digits(&mut self, digits: Typed, kind: RangeKind) -> Result<Typed> {
        let ty = self.element_type(kind);
        if !ty.form.is_temporal() {
            return self.convert(digits, &ty);
        }
        let count = cast(
            digits.expr,
            if kind == RangeKind::Date { DataType::Int32 } else { DataType::Int64 },
        );
        Ok(Typed::new(cast(count, ty.form.clone()), ty))
    }
}
