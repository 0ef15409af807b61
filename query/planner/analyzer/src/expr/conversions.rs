//! Makes a value one of another type. Callers decide whether that may happen without a written cast.

use bigdecimal::RoundingMode;
use values::moment::{is_wide, narrow_form};
use values::numeric::arrays::{can_cast, has_free};

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, cast};
use expressions::functions::objects::{self, TextOfObject};
use expressions::functions::{enums, json};
use sql::normalize::is_moving;
use typing::{BPCHAR, Detail, ENUM, SqlType};
use values::error::Result;
use values::named::reads_otherwise;
use values::pg_type as pg;

use super::literals::{decimal, double};
use super::numerics::{free_cast, freed};
use crate::analyzer::Analyzer;
use crate::errors::no_cast;
use crate::typed::{Origin, Typed};

/// Gives an expression another Arrow form. A literal stays one where that loses nothing: functions and storage look
/// for literals.
pub(crate) fn plain_cast(value: Typed, form: &DataType) -> Expr {
    if value.ty.form == *form {
        return value.expr;
    }
    if has_free(&value.ty.form) || has_free(form) {
        return free_cast(value, form);
    }
    let from = &value.ty.form;
    let is_exact =
        (from.is_integer() && form.is_numeric()) || (from.is_string() && form.is_string());
    let folded = match value.expr.as_literal() {
        Some(literal) if literal.is_null() => ScalarValue::try_new_null(form).ok(),
        Some(literal) if is_exact => literal.cast_to(form).ok(),
        _ => None,
    };
    folded.map_or_else(|| cast(value.expr, form.clone()), |folded| Expr::Literal(folded, None))
}

/// Returns the decimal that holds all values of a form that is cast to `numeric` without digits.
fn numeric_form(from: &DataType, usual: &DataType) -> DataType {
    match from {
        DataType::Decimal128(..) => from.clone(),
        DataType::Int8 | DataType::Int16 | DataType::Int32 => DataType::Decimal128(10, 0),
        whole if whole.is_integer() => DataType::Decimal128(20, 0),
        _ => usual.clone(),
    }
}

/// Returns the form of an array with the dimensions of one type and the elements of another.
pub(super) fn with_elements(array: &SqlType, element: &DataType) -> DataType {
    (0..array.dimensions()).fold(element.clone(), |form, _| DataType::new_list(form, true))
}

impl Analyzer<'_> {
    /// Gives a value a type, or one of its kind: a quoted `numeric` keeps its digits, an array its dimensions.
    pub(crate) fn convert(&mut self, value: Typed, to: &SqlType) -> Result<Typed> {
        let from = &value.ty;
        let detail = match from.detail {
            Detail::Width(_) if to.base == BPCHAR && from.is_array() == to.is_array() => {
                from.detail
            }
            _ if from.is_from_zero() && to.is_array() => Detail::FromZero,
            _ => Detail::None,
        };
        let becomes_name = to.oid() == pg::NAME && from.base != pg::NAME;
        let value = match (from.is_array(), to.is_array()) {
            (true, false) => self.padded(value)?,
            _ if self.has_blanks(from) && to.base != BPCHAR => self.trimmed(value)?,
            _ => value,
        };
        let value = self.convert_form(value, &to.unmodified().with_detail(detail))?;
        if becomes_name { self.as_name(value) } else { Ok(value) }
    }

    fn convert_form(&mut self, value: Typed, to: &SqlType) -> Result<Typed> {
        let value = if is_wide(&to.form) { self.far_literal(value)? } else { value };
        let value = self.infer(value, to);
        if let (Origin::Quoted(start), Some(text)) = (&value.origin, value.text()) {
            self.report_literal(&value, to);
            let read = self.input(text, to)?;
            if to.is_array() {
                self.note_array_reading(&value, &to.element());
            } else if let Some(start) = start.filter(|_| !self.is_in_template()) {
                let is_time = matches!(to.form, DataType::Timestamp(..) | DataType::Date32);
                let time = read.expr.as_literal().filter(|_| is_time).cloned();
                self.readings.push(crate::Reading { start, text: text.to_owned(), time });
            }
            return Ok(read);
        }
        if value.is_null() && value.ty.is_unknown() {
            return Typed::null_of(to.clone());
        }
        if let Some(number) = self.convert_fraction(&value, to)? {
            return Ok(number);
        }
        if to.fields.is_some() && value.ty.oid() == typing::RECORD && !to.is_array() {
            return self.convert_record(value, to, &[]);
        }
        if to.fields.is_some() && value.ty.form.is_string() && !to.is_array() {
            return self.record_input(value, to, &[]);
        }
        if value.ty.form.is_string()
            && to.is_array()
            && self.converts_each(&self.usual(pg::TEXT), &to.element())
        {
            let texts = self.convert(value, &self.usual(pg::TEXT).array())?;
            return self.convert_array(texts, to);
        }
        if value.ty.is_array() && to.is_array() {
            return self.convert_array(value, to);
        }
        if (value.ty.oid() != to.oid() || value.ty.labels != to.labels)
            && let Some(converted) = self.by_function(&value, to)?
        {
            return Ok(converted.with_type(to.clone()));
        }
        if !(can_cast(&value.ty.form, &to.form) || value.ty.form.is_string() && to.is_array()) {
            return Err(no_cast(&value.ty, to));
        }
        let mut value = value;
        // As a number, a timestamp counts nanoseconds in either form.
        if is_wide(&value.ty.form) && to.form.is_numeric() {
            let narrow = narrow_form(&value.ty.form);
            value = Typed::of_form(plain_cast(value, &narrow), narrow);
        }
        // Arrow would round the binary fraction of a float, and read fewer texts.
        if to.form.is_decimal() && (value.ty.form.is_floating() || value.ty.form.is_string()) {
            value = freed(value);
        }
        let keeps_origin =
            value.ty.form == to.form || (value.is_constant() && to.form.is_numeric());
        let rescales = value.ty.form != to.form
            && !matches!(to.form, DataType::Decimal128(_, 0))
            && !to.form.is_integer();
        let origin =
            if keeps_origin && !rescales { value.origin.clone() } else { Origin::Computed };
        Ok(Typed { expr: plain_cast(value, &to.form), ty: to.clone(), origin })
    }

    /// Converts a fraction that is written out by its digits, which its form may have rounded.
    fn convert_fraction(&mut self, value: &Typed, to: &SqlType) -> Result<Option<Typed>> {
        let (Origin::Number(number), false) = (&value.origin, value.ty.form.is_integer()) else {
            return Ok(None);
        };
        let scale = match to.form {
            DataType::Float64 => {
                return Ok(Some(Typed {
                    expr: Typed::literal(double(number)).expr,
                    ty: to.clone(),
                    origin: value.origin.clone(),
                }));
            }
            DataType::Decimal256(..) if value.is_constant() => {
                return self.input(&number.to_plain_string(), to).map(Some);
            }
            DataType::Decimal128(_, scale) => Some(scale),
            ref whole => whole.is_integer().then_some(0),
        };
        let rounded = scale.and_then(|scale| {
            decimal(&number.with_scale_round(scale.into(), RoundingMode::HalfUp))
        });
        Ok(rounded
            .and_then(|rounded| rounded.cast_to(&to.form).ok())
            .map(|rounded| Typed::literal(rounded).with_type(to.clone())))
    }

    /// Makes a value one of another type where Arrow's cast would give another result.
    fn by_function(&mut self, value: &Typed, to: &SqlType) -> Result<Option<Typed>> {
        // A time of day arrives as a text, and a cast of that would read the clock again.
        if value.is_parameter()
            && matches!(to.oid(), pg::TIME | pg::TIMETZ)
            && let Some(text) = value.text().filter(|text| is_moving(text))
        {
            self.is_specific = true;
            return self.input(text, to).map(Some);
        }
        if let Some(converted) = self.convert_extension(value, to)? {
            return Ok(Some(converted));
        }
        if let Some(converted) = self.convert_address(value, to)? {
            return Ok(Some(converted));
        }
        if let Some(checked) = self.checked(value, to)? {
            return Ok(Some(checked));
        }
        let (from, all) = (&value.ty, || value.clone());
        Ok(Some(match (from.oid(), to.form == DataType::Utf8) {
            (oid, true) if reads_otherwise(oid) => {
                Typed::new(TextOfObject::function(oid).call(vec![all().expr]), to.clone())
            }
            (_, true) if super::rows::has_records(from) => {
                Typed::new(plain_cast(self.record_text(all()), &to.form), to.clone())
            }
            // Arrow writes three, six or nine digits of a second.
            (pg::TIME, true) if !self.is_in_template() => {
                self.expand(r"regexp_replace($1::text, '(\.\d*[1-9])0+$', '\1')", vec![all()])?
            }
            (pg::CHAR, false) if to.oid() == pg::INT4 => {
                self.implementation("ascii", vec![all()])?
            }
            (pg::INT4, true) if to.oid() == pg::CHAR => {
                self.expand("CASE $1 WHEN 0 THEN '' ELSE chr(nullif($1, 0)) END", vec![all()])?
            }
            (pg::TEXT | pg::VARCHAR | BPCHAR, true) if to.oid() == pg::CHAR => match value.text() {
                Some(text) => self.input(text, to)?,
                None => self.expand("left($1, 1)::text", vec![all()])?,
            },
            // PostgreSQL has no such cast, but PL/pgSQL assigns 20150717 to a date by its text.
            (pg::INT4 | pg::INT8, false) if to.oid() == pg::DATE => {
                let digits = self.text_of(all())?;
                self.convert(digits, to)?
            }
            (pg::INTERVAL, false) if to.oid() == pg::TIME => {
                self.expand("time '00:00' + $1", vec![all()])?
            }
            (pg::JSONB, false) if to.form.is_integer() => self.convert(freed(all()), to)?,
            (pg::TIME, false) if to.oid() == pg::INTERVAL => self.since_midnight(all()),
            _ => return Ok(None),
        }))
    }

    /// Calls the function that checks or spells the values of a type, if the type has one.
    fn checked(&mut self, value: &Typed, to: &SqlType) -> Result<Option<Typed>> {
        let name = match to.oid() {
            pg::UUID => "__uuid",
            pg::TID => "__tid",
            pg::JSON => json::CHECKED,
            pg::JSONB => json::BINARY,
            ENUM if to.labels.is_some() => enums::CAST,
            _ if to.is_object() => {
                let Some(read) = objects::reads(to.base) else { return Ok(None) };
                return self
                    .scalar(&read, vec![value.clone()])
                    .map(Some)
                    .map_err(|_| no_cast(&value.ty, to));
            }
            _ => return Ok(None),
        };
        let mut arguments = vec![self.text_of(value.clone())?];
        arguments.extend(to.labels.as_deref().map(Typed::literal));
        self.implementation(name, arguments).map(Some)
    }

    pub(crate) fn text_of(&mut self, value: Typed) -> Result<Typed> {
        self.convert(value, &self.usual(pg::TEXT))
    }

    /// Returns the type that a value gets where a signature declares an OID, if that has values here. A value that has
    /// the declared type keeps its form, and one beside such a value gets that.
    pub(crate) fn declared_type(
        &self,
        oid: i32,
        value: &Typed,
        beside: &[&SqlType],
    ) -> Option<SqlType> {
        // A parameter keeps its own digits, whatever it stands beside.
        if oid == pg::NUMERIC && value.is_parameter() && value.ty.is_unknown() {
            return self.supported(oid);
        }
        let known = || std::iter::once(&value.ty).chain(beside.iter().copied());
        let same = known().find(|ty| ty.oid() == oid).cloned();
        if let Some(same) = same.filter(|same| {
            value.ty.is_unknown() || same.base != pg::NUMERIC || value.ty.oid() == oid
        }) {
            return Some(SqlType { is_sum: false, ..same });
        }
        let mut usual = self.supported(oid)?;
        // A literal needs only its own digits, so that more results keep the fixed form.
        if let (pg::NUMERIC, Origin::Number(number)) = (oid, &value.origin)
            && let Some(own) = decimal(number)
        {
            return Some(SqlType::of_form(own.data_type()));
        }
        let like = known().map(SqlType::element).find(|element| element.base == usual.base);
        match like {
            Some(like) if value.ty.is_unknown() || usual.base == ENUM => {
                (usual.form, usual.labels) = (with_elements(&usual, &like.form), like.labels);
            }
            _ if usual.base == pg::NUMERIC => {
                usual.form = with_elements(
                    &usual,
                    &numeric_form(&value.ty.element().form, &usual.element().form),
                );
            }
            _ => {}
        }
        Some(usual)
    }

    /// Gives a value the type that a signature declares, unless that has no values here.
    pub(crate) fn as_declared(
        &mut self,
        value: Typed,
        oid: i32,
        beside: &[&SqlType],
    ) -> Result<Typed> {
        match self.declared_type(oid, &value, beside) {
            Some(ty) if value.ty.oid() != oid => {
                let ty = self.wide_enough(ty, &value);
                self.convert(value, &ty)
            }
            _ => Ok(value),
        }
    }
}
