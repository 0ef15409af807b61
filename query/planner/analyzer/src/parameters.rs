//! `$1`: its value, or the type that its place gives it.

pub(crate) mod casts;
mod demands;
pub(crate) mod places;
pub(crate) mod survey;

use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::execution::SessionState;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::Placeholder;
use model::sqlstate::UNDEFINED_PARAMETER;
use typing::{SqlType, UNKNOWN};
use values::error::{Error, Result};
use values::named::is_reg;
use values::parameter::placeholder;
use values::pg_type as pg;
use values::time_zone::Zone;
use values::types::with_element_type;

use crate::analyzer::Analyzer;
use crate::catalog::Catalog;
use crate::scope::Clause;
use crate::typed::{Origin, Typed};

/// The functions whose implementation is chosen by the value of a string.
const WITH_OPTIONS: &str = "date_trunc date_part extract date_bin time_bucket timezone to_char tz";

/// What is known of the parameters of a statement. One that is a text is read as the type of its place, as a quoted
/// literal is.
#[derive(Clone, Copy, Debug)]
pub enum Parameters<'a> {
    /// They become literals.
    Values(&'a [ScalarValue]),
    /// They stay placeholders. Those without a type get that of their first place.
    Types(&'a [Option<DataType>]),
    /// The same, for a plan that shows where values lose their domains: it keeps casts that change nothing else.
    TypesWithCasts(&'a [Option<DataType>]),
    /// They are the inputs of a cached plan.
    Inputs(&'a [Input]),
}

/// All that a cached plan knows of one parameter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Input {
    /// Its physical type; `None` if its place decides.
    pub form: Option<DataType>,
    /// Its value, if the plan serves only this one.
    pub value: Option<ScalarValue>,
    /// The numbers of further parameters that hold the elements of this array. Some may repeat.
    pub elements: Range<usize>,
}

/// The type of a parameter that stayed a placeholder.
#[derive(Clone, Debug, Default)]
pub struct Parameter {
    /// `None` if nothing tells it.
    pub form: Option<DataType>,
    /// A column of its type, where clients are told another than that of the form.
    pub told: Option<Field>,
    /// Whether its type cannot matter to the rest of the statement: it stands once, in WHERE or LIMIT.
    pub is_local: Option<bool>,
    /// Whether its value decides how the statement is analyzed, as the unit of `date_trunc` does.
    pub needs_value: bool,
    /// The types that a text in its places is read as.
    read_as: Vec<SqlType>,
}

/// Tells whether the text of a constant or a parameter may fill its slot in a cached plan.
pub struct SlotCheck<'a>(Analyzer<'a>);

impl<'a> SlotCheck<'a> {
    /// Makes the check for a session's zone.
    pub fn new((state, catalog): (&'a SessionState, &'a dyn Catalog), zone: Zone) -> Self {
        let mut analyzer = Analyzer::new(state, catalog, Parameters::Values(&[]).into());
        analyzer.zone = zone;
        Self(analyzer)
    }

    /// Returns whether a new plan would accept the text in each place of a parameter, and read it as `value`.
    pub fn admits(&mut self, parameter: &Parameter, text: &str, value: &ScalarValue) -> bool {
        parameter.read_as.iter().all(|ty| {
            let Ok(read) = self.0.input(text, ty) else { return false };
            // The plan itself converts a value of another form, and spells UUIDs, addresses and documents.
            let is_converted = ty.base == pg::UUID || pg::is_always_told(ty.base) || ty.is_json();
            let literal = read.expr.as_literal().filter(|_| !is_converted);
            literal.is_none_or(|read| read == value || read.data_type() != value.data_type())
        })
    }
}

impl Parameter {
    /// Returns whether some texts are no values of it, or other values than they seem.
    pub fn needs_check(&self) -> bool {
        !self.read_as.is_empty()
    }
}

/// The parameters, as far as the analysis has found them.
pub(crate) struct Found<'a> {
    values: Option<&'a [ScalarValue]>,
    inputs: &'a [Input],
    pub(crate) types: Vec<Parameter>,
    pub(crate) keeps_casts: bool,
}

impl<'a> From<Parameters<'a>> for Found<'a> {
    fn from(parameters: Parameters<'a>) -> Self {
        let keeps_casts = matches!(parameters, Parameters::TypesWithCasts(_));
        let mut found = Self { values: None, inputs: &[], types: Vec::new(), keeps_casts };
        let of_form =
            |form: &Option<DataType>| Parameter { form: form.clone(), ..Parameter::default() };
        match parameters {
            Parameters::Values(values) => found.values = Some(values),
            Parameters::Types(types) | Parameters::TypesWithCasts(types) => {
                found.types = types.iter().map(of_form).collect();
            }
            Parameters::Inputs(inputs) => {
                found.inputs = inputs;
                found.types = inputs.iter().map(|input| of_form(&input.form)).collect();
            }
        }
        found
    }
}

fn typed(number: usize, expr: Expr, form: DataType) -> Typed {
    let ty =
        if form == DataType::Utf8 { SqlType::new(UNKNOWN, form) } else { SqlType::of_form(form) };
    Typed { expr, ty, origin: Origin::Parameter(number) }
}

fn slot(number: usize, form: DataType) -> Typed {
    let field = Arc::new(Field::new("", form.clone(), true));
    typed(
        number,
        Expr::Placeholder(Placeholder::new_with_field(format!("${number}"), Some(field))),
        form,
    )
}

impl Analyzer<'_> {
    pub(crate) fn parameter(&mut self, name: &str) -> Result<Typed> {
        let missing = || Error::new(UNDEFINED_PARAMETER, format!("there is no parameter {name}"));
        let number = placeholder(name).ok_or_else(missing)?;
        if self.is_in_template() {
            return self.template_argument(number);
        }
        if let Some(values) = self.parameters.values {
            let value = values.get(number - 1).ok_or_else(missing)?;
            return Ok(typed(number, Expr::Literal(value.clone(), None), value.data_type()));
        }
        if let Some(Input { value: Some(value), .. }) = self.parameters.inputs.get(number - 1) {
            return Ok(typed(number, Expr::Literal(value.clone(), None), value.data_type()));
        }
        let types = &mut self.parameters.types;
        types.resize(types.len().max(number), Parameter::default());
        let only_chooses = self
            .context
            .levels
            .last()
            .is_some_and(|level| matches!(level.clause, Clause::Where | Clause::Limit));
        types[number - 1].is_local = Some(only_chooses && types[number - 1].is_local.is_none());
        Ok(slot(number, types[number - 1].form.clone().unwrap_or(DataType::Utf8)))
    }

    /// Notes that the plan depends on the value of an operand, if that is a parameter.
    pub(crate) fn need_value(&mut self, operand: &Typed) {
        let number = match (&operand.expr, &operand.origin) {
            (Expr::Placeholder(parameter), _) => placeholder(&parameter.id),
            (_, Origin::Parameter(number)) if operand.is_slot() => Some(*number),
            _ => None,
        };
        if let Some(parameter) = number.and_then(|number| self.parameters.types.get_mut(number - 1))
        {
            (parameter.needs_value, self.is_specific) = (true, true);
        }
    }

    /// Does [`Self::need_value`] for the arguments that tell a function its unit, zone or format.
    pub(crate) fn need_options(&mut self, function: &str, arguments: &[Typed]) {
        // The scale of the result is a part of its physical type.
        if let ("round" | "trunc", [number, scale]) = (function, arguments)
            && number.ty.form.is_decimal()
        {
            self.need_value(scale);
        }
        if let ("encode" | "decode" | "to_timestamp" | "make_timestamptz", [_, .., format])
        | ("regexp_match" | "regexp_like" | "regexp_split_to_array", [_, _, format]) =
            (function, arguments)
            && format.ty.form.is_string()
        {
            self.need_value(format);
        }
        if WITH_OPTIONS.split(' ').any(|name| name == function) {
            let strings = arguments.iter().filter(|argument| argument.ty.form.is_string());
            strings.for_each(|option| self.need_value(option));
        }
    }

    /// Returns a slot for each element of an array parameter that is compared with values of a type.
    pub(crate) fn element_slots(&self, array: &Typed, beside: &SqlType) -> Option<Vec<Typed>> {
        let Expr::Placeholder(parameter) = &array.expr else { return None };
        let numbers = self.parameters.inputs.get(placeholder(&parameter.id)? - 1)?.elements.clone();
        let element = array.ty.item()?;
        let is_comparable =
            element.form == beside.form || (element.form.is_integer() && beside.form.is_integer());
        let element_slot = |number| {
            let slot = slot(number, element.form.clone());
            // The texts of a parameter are read as the type of their place.
            if element.base == pg::TEXT && array.is_parameter() {
                slot
            } else {
                slot.with_type(element.clone())
            }
        };
        (is_comparable && !numbers.is_empty()).then(|| numbers.map(element_slot).collect())
    }

    /// Returns [`Parameter::told`] for a parameter that gets a type from its place.
    fn described_field(&self, ty: &SqlType) -> Option<Field> {
        if ty.fields.is_some() {
            let text = Field::new("", DataType::Utf8, true);
            return self.composite_field("", ty).or_else(|| Some(self.with_row_type(text, ty)));
        }
        // A `varchar` is compared as a `text`, and the value of a `regclass` is a name.
        let is_string = matches!(ty.base, pg::TEXT | pg::VARCHAR) || is_reg(ty.base);
        (!is_string).then(|| ty.field(""))
    }

    /// Describes a parameter that has no type yet by the type that PostgreSQL
    /// gives its place. It is still read as that place wants it here, such as a subscript in 64 bits.
    pub(crate) fn describe_as(&mut self, value: &Typed, oid: i32) {
        if let Origin::Parameter(number) = value.origin
            && let Some(found @ Parameter { form: None, told: None, .. }) =
                self.parameters.types.get_mut(number - 1)
        {
            found.told = Some(pg::pg_field("", oid, true));
        }
    }

    /// Gives a parameter that has no type yet the type of its place. Any other value stays as it is.
    pub(crate) fn infer(&mut self, value: Typed, wanted: &SqlType) -> Typed {
        let Origin::Parameter(number) = value.origin else { return value };
        let is_untyped =
            self.parameters.types.get(number - 1).is_some_and(|known| known.form.is_none());
        let told = is_untyped.then(|| self.described_field(wanted)).flatten();
        let Some(found) = self.parameters.types.get_mut(number - 1) else { return value };
        let is_text = wanted.is_unknown() || matches!(wanted.oid(), pg::TEXT | pg::VARCHAR);
        if !is_text && !found.read_as.contains(wanted) {
            found.read_as.push(wanted.clone());
        }
        if found.form.is_none() && !wanted.is_unknown() {
            // The value of a `regclass` is a name, and that of a record its text.
            let is_name = is_reg(wanted.oid()) || wanted.fields.is_some();
            found.form = Some(match is_name {
                true => DataType::Utf8,
                false if is_reg(wanted.base) => DataType::new_list(DataType::Utf8, true),
                // Beside a `timestamp(0)`, a parameter keeps its fraction of a second.
                false
                    if let DataType::Timestamp(TimeUnit::Second | TimeUnit::Millisecond, zone) =
                        wanted.element().form =>
                {
                    with_element_type(
                        &wanted.form,
                        DataType::Timestamp(TimeUnit::Microsecond, zone),
                    )
                }
                false => wanted.form.clone(),
            });
            found.told = found.told.take().or(told);
        }
        match (&found.form, &value.expr) {
            (Some(form), Expr::Placeholder(_)) if value.ty.is_unknown() => {
                slot(number, form.clone())
            }
            _ => value,
        }
    }
}
