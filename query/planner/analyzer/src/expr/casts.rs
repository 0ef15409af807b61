//! Written casts: a conversion, and then what the modifier of the type asks for.

use datafusion::arrow::compute::can_cast_types;
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, cast, try_cast};
use datafusion::sql::sqlparser::ast;
use model::sqlstate::UNDEFINED_OBJECT;
use sql::ast::parts;
use typing::SqlType;
use values::error::{Error, Result};
use values::pg_type as pg;

use super::conversions::with_elements;
use super::literals::decimal;
use super::type_names::{Modifier, Target};
use crate::analyzer::Analyzer;
use crate::errors::no_cast;
use crate::typed::{Origin, Typed};

/// The collations that compare texts by their bytes, as all comparisons do.
const COLLATIONS: [&str; 4] = ["C", "POSIX", "default", "ucs_basic"];

/// Returns whether an expression is a literal that rounds otherwise as a double than as a `numeric`, for which the rules
/// take it.
pub(crate) fn is_half(expr: &Expr) -> bool {
    match expr.as_literal() {
        Some(ScalarValue::Float64(Some(number))) => number.fract().abs() == 0.5,
        Some(ScalarValue::Float32(Some(number))) => number.fract().abs() == 0.5,
        _ => false,
    }
}

impl Analyzer<'_> {
    pub(super) fn written_cast(
        &mut self,
        kind: &ast::CastKind,
        tree: &ast::Expr,
        written: &ast::DataType,
    ) -> Result<Typed> {
        let is_null = matches!(tree, ast::Expr::Value(own) if own.value == ast::Value::Null);
        if (is_null || super::rows::is_row(tree))
            && written.to_string().eq_ignore_ascii_case("record")
        {
            return self.expr(tree);
        }
        if let Some(value) = self.written_cast_to_domain(kind, tree, written)? {
            return Ok(value);
        }
        let target = self.target(written)?;
        let is_try = match kind {
            ast::CastKind::Cast | ast::CastKind::DoubleColon => false,
            ast::CastKind::TryCast | ast::CastKind::SafeCast => true,
        };
        let mut value = self.operand_of_cast(tree, &target)?;
        self.refuse_numeric_time(&value.ty, &target.ty)?;
        if let Some((_, result)) = super::user_types::split_mark(&value.expr) {
            value.expr = result.clone();
        }
        let is_untyped = matches!(value.expr, Expr::Literal(..) | Expr::Placeholder(_));
        if self.parameters.keeps_casts && !is_untyped && value.ty.fields.is_none() {
            value.expr = try_cast(value.expr, value.ty.form.clone());
        }
        if !is_try
            || target.ty.form == DataType::Utf8
            || value.ty.is_array()
            || target.ty.is_object()
        {
            return self.cast_to(value, &target);
        }
        if value.is_quoted() {
            return self.cast_to(value, &target).or_else(|_| Typed::null_of(target.ty));
        }
        if value.ty.is_free() {
            value = self.text_of(value)?;
        }
        if target.ty.is_free() {
            return Err(
                Error::unsupported("TRY_CAST to this numeric").hint("declare at most 38 digits")
            );
        }
        if !can_cast_types(&value.ty.form, &target.ty.form) {
            return Err(no_cast(&value.ty, &target.ty));
        }
        Ok(Typed::new(try_cast(value.expr, target.ty.form.clone()), target.ty))
    }

    /// Refuses a cast of a `numeric` to a timestamp, as PostgreSQL does. Stored SQL keeps the cast,
    /// which counts nanoseconds.
    fn refuse_numeric_time(&self, from: &SqlType, to: &SqlType) -> Result<()> {
        // An unsigned integer has that type too.
        let is_numeric = from.base == pg::NUMERIC && !from.element().form.is_integer();
        if is_numeric && matches!(to.base, pg::TIMESTAMP | pg::TIMESTAMPTZ) && !self.may_be_stored()
        {
            return Err(no_cast(from, to).hint("write to_timestamp(…) for seconds since 1970"));
        }
        Ok(())
    }

    /// Returns `None` if the type is no domain.
    fn written_cast_to_domain(
        &mut self,
        kind: &ast::CastKind,
        tree: &ast::Expr,
        written: &ast::DataType,
    ) -> Result<Option<Typed>> {
        // A cast to the base type would drop the mark of a function's result.
        if matches!(super::bare(tree), ast::Expr::Function(_))
            && matches!(kind, ast::CastKind::Cast | ast::CastKind::DoubleColon)
            && self
                .user_type_named(written)
                .is_some_and(|own| own.domain().is_some_and(|(column, _)| column.not_null))
        {
            let value = self.expr(tree)?;
            return self.cast(value, written).map(Some);
        }
        self.cast_to_domain(written, &|own, base| own.written_cast(kind, tree, base))
    }

    /// Analyzes what is cast. The elements of `ARRAY[…]` are cast each, so they need no common type.
    fn operand_of_cast(&mut self, tree: &ast::Expr, target: &Target) -> Result<Typed> {
        let (ast::Expr::Array(ast::Array { elem, named: _ }), true) =
            (super::bare(tree), target.ty.is_array())
        else {
            return self.expr(tree);
        };
        let element = Target { ty: target.ty.element(), modifier: target.modifier };
        let mut items = Vec::new();
        for tree in elem {
            let item = self.operand_of_cast(tree, target)?;
            let to = if item.ty.is_array() { target } else { &element };
            items.push(self.cast_to(item, to)?);
        }
        if items.is_empty() { self.array_of(items, element.ty) } else { self.array(items) }
    }

    /// `type 'text'`.
    pub(super) fn typed_string(&mut self, text: Typed, written: &ast::DataType) -> Result<Typed> {
        let mut target = self.target(written)?;
        // Only a cast gives `char` and `bit` the length 1.
        if let ast::DataType::Char(None)
        | ast::DataType::Character(None)
        | ast::DataType::Bit(None) = written
        {
            target.modifier = Modifier::None;
        }
        self.cast_to(text, &target)
    }

    pub(crate) fn cast(&mut self, value: Typed, written: &ast::DataType) -> Result<Typed> {
        if let Some(value) = self.result_to_domain(&value, written)? {
            return Ok(value);
        }
        if let Some(value) =
            self.cast_to_domain(written, &|own, base| own.cast(own.as_operand(&value), base))?
        {
            return Ok(value);
        }
        let target = self.target(written)?;
        self.cast_to(value, &target)
    }

    /// Casts as `int4(x)` does.
    pub(crate) fn cast_as(&mut self, value: Typed, ty: SqlType) -> Result<Typed> {
        self.cast_to(value, &Target { ty, modifier: Modifier::None })
    }

    fn cast_to(&mut self, value: Typed, target: &Target) -> Result<Typed> {
        self.report_literal(&value, &target.ty);
        let mut cast = match target.ty.is_array() {
            true => self.cast_to_array(value, target)?,
            false => self.cast_to_scalar(value, target)?,
        };
        (cast.ty.modifier, cast.ty.domain) = (target.declared(), None);
        if cast.is_quoted() {
            cast.origin = Origin::Computed;
        }
        Ok(cast)
    }

    fn cast_to_array(&mut self, value: Typed, target: &Target) -> Result<Typed> {
        let element = Target { ty: target.ty.element(), modifier: target.modifier };
        if target.ty.is_vector() {
            return self.cast_to_vector(value, &target.ty);
        }
        if target.ty.has_vectors() && !value.ty.is_array() {
            return Err(Error::unsupported("this cast to vectors").hint("write ARRAY[…]"));
        }
        if let Some(text) =
            value.text().filter(|_| value.ty.form.is_string() && !value.is_parameter())
        {
            self.note_array_reading(&value, &element.ty);
            let (quoted, lengths) = self.array_text(text)?;
            let elements =
                quoted.into_iter().map(|one| self.cast_to(one, &element)).collect::<Result<_>>()?;
            return self.shaped(elements, &lengths, &element.ty);
        }
        if !value.ty.is_array() && !value.ty.form.is_string() && !value.ty.is_unknown() {
            return Err(no_cast(&value.ty, &target.ty));
        }
        // The elements of `ARRAY[…]` were cast already.
        if !self.declared_fields(&target.ty).is_empty()
            && value.ty.fields != target.ty.fields
            && !value.is_null()
        {
            let texts = self.usual(pg::TEXT).array();
            let array = if value.ty.is_array() { value } else { self.convert(value, &texts)? };
            return self.each_element(array, &|own, one| own.cast_to(one, &element));
        }
        // `int[][]` is the type `int[]`: a text has its own dimensions.
        let mut ty =
            if value.ty.form.is_string() { element.ty.clone().array() } else { target.ty.clone() };
        if target.modifier == Modifier::None && ty.base == pg::NUMERIC {
            ty.form = with_elements(&ty, &self.free_numeric(&value).form);
        }
        let ty = self.wide_enough(ty, &value);
        let array = self.convert(value, &ty)?;
        if matches!(target.modifier, Modifier::None | Modifier::Digits) || array.is_null() {
            return Ok(array);
        }
        self.each_element(array, &|own, one| own.cast_to(one, &element))
    }

    /// Returns the type of a cast to `numeric` without digits.
    fn free_numeric(&mut self, value: &Typed) -> SqlType {
        let (from, usual) = (value.ty.element(), self.usual(pg::NUMERIC));
        match (&value.origin, &from.form) {
            _ if from.is_free() => from,
            (Origin::Number(number), _) if value.is_constant() => {
                decimal(number).map_or(usual, |own| SqlType::of_form(own.data_type()))
            }
            (_, DataType::Decimal128(_, 11..)) => SqlType::of_form(from.form),
            _ => {
                let of_element = Typed::new(Expr::default(), from);
                self.declared_type(pg::NUMERIC, &of_element, &[]).unwrap_or(usual)
            }
        }
    }

    fn cast_to_scalar(&mut self, mut value: Typed, target: &Target) -> Result<Typed> {
        if let Some(record) = self.cast_to_record(&value, &target.ty)? {
            return Ok(record);
        }
        let mut ty = self.wide_enough(target.ty.clone(), &value);
        let is_column = matches!(value.expr, Expr::Column(_));
        match (&ty.form, target.modifier) {
            (_, Modifier::Bits(length)) => return self.cast_to_bits(value, &ty, length),
            (form, Modifier::None) if form.is_decimal() || ty.is_free() => {
                ty = self.free_numeric(&value)
            }
            (DataType::Timestamp(_, zone), _) if value.ty.form.is_signed_integer() => {
                let seconds = DataType::Timestamp(TimeUnit::Second, zone.clone());
                value = Typed::of_form(
                    cast(super::plain_cast(value, &DataType::Int64), seconds.clone()),
                    seconds,
                );
            }
            _ => {}
        }
        if matches!(target.modifier, Modifier::Interval(..)) && value.ty.form.is_string() {
            self.need_value(&value);
        }
        if let (Modifier::Interval(fields, digits), Some(text)) = (target.modifier, value.text()) {
            return self.interval_with_fields(text, fields, digits);
        }
        let mut value = self.convert(value, &ty)?;
        let is_double = ty.form.is_floating()
            && (matches!(value.origin, Origin::Number(_)) || is_half(&value.expr));
        if is_double || (is_column && !ty.form.is_nested() && matches!(value.expr, Expr::Column(_)))
        {
            // It is no longer an exact literal, or that column of its table.
            value = Typed::new(cast(value.expr, ty.form.clone()), value.ty);
        }
        match target.modifier {
            Modifier::None | Modifier::Bits(_) => self.padded(value),
            Modifier::LogPosition => {
                Ok(value.with_type(ty.with_detail(typing::Detail::LogPosition)))
            }
            Modifier::Shape(shape) => self.fit_shape(value, shape),
            Modifier::Path => self.implementation("__jsonpath", vec![value]),
            Modifier::Digits => self.convert(value, &ty),
            Modifier::FreeDigits(precision, scale) => super::numerics::free_call(
                "fit",
                vec![value, Typed::literal(precision), Typed::literal(scale)],
            ),
            Modifier::Length(most) => self.cut(value, u32::try_from(most).unwrap_or(u32::MAX), ty),
            Modifier::Precision(digits) => self.round_seconds(value, digits),
            Modifier::Interval(fields, digits) => self.cut_to_fields(value, fields, digits),
        }
    }

    /// Rounds a time or a timestamp to some digits of a second.
    pub(crate) fn round_seconds(&mut self, value: Typed, digits: u64) -> Result<Typed> {
        let Some(dropped @ 1..) = 9_u32.checked_sub(u32::try_from(digits).unwrap_or(u32::MAX))
        else {
            return Ok(value);
        };
        if value.ty.is(pg::TIMETZ) {
            return self.round_time_tz(value, digits);
        }
        if matches!(value.ty.form, DataType::Timestamp(..)) {
            return self.time_call(
                expressions::wide_times::Kernel::Round,
                vec![value.expr, Typed::literal(digits.cast_signed()).expr],
                value.ty.form,
            );
        }
        let ty = value.ty.clone();
        let ns = Typed::of_form(cast(value.expr, DataType::Int64), DataType::Int64);
        let unit = Typed::literal(ScalarValue::from(10_i64.pow(dropped)));
        let rounded =
            self.expand("$1 + $2 / 2 - (($1 + $2 / 2) % $2 + $2) % $2", vec![ns, unit])?;
        Ok(Typed::new(cast(rounded.expr, ty.form.clone()), ty))
    }

    pub(super) fn collate(
        &mut self,
        tree: &ast::Expr,
        collation: &ast::ObjectName,
    ) -> Result<Typed> {
        let name = parts(collation)?.pop().unwrap_or_default();
        if !COLLATIONS.iter().any(|known| known.eq_ignore_ascii_case(&name)) {
            let error = Error::new(
                UNDEFINED_OBJECT,
                format!("collation \"{name}\" for encoding \"UTF8\" does not exist"),
            );
            return Err(error.hint("texts are compared by their bytes, as with COLLATE \"C\""));
        }
        self.expr(tree)
    }
}
