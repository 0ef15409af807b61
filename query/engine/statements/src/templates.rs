//! Runs the repeated texts of the simple protocol as prepared statements.
//!
//! `UPDATE t SET n = n + 5 WHERE id = 7` becomes the template `… n + $1 WHERE id = $2`. A later text of
//! the same shape only supplies its literals, and is neither parsed nor bound.
//!
//! Invariant: a literal becomes a parameter only where both mean the same: in statements of ordinary
//! tables, an integer beside an integer, a string beside a string, and a string that is assigned.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use futures::future::BoxFuture;
use model::ordinary::OrdinaryTable;
use session::Session;
use session::state::recent_statements::{Lookup, TEXT_BYTES_MAX};
use sql::normalize::{Constant, LiftedConstant, lift_constants};
use sql::shape::Shape;
use sql::statement::Statement;
use sql::visit::any_relation;
use values::error::Result;
use values::pg_type as pg;

use crate::parsing::parse;
use crate::prepare::prepare_parsed;
use crate::running::show_parameters;

/// The statements of a text. Only a single one has parameters.
pub struct Script {
    pub statements: Vec<Statement>,
    pub params: Vec<ScalarValue>,
}

struct Template {
    statement: Statement,
    parameters: Vec<TemplateParameter>,
    /// The position and the value of each literal that has stayed in the statement.
    fixed: Vec<(usize, String)>,
}

struct TemplateParameter {
    /// The position of its literal among those of the text.
    literal: usize,
    is_negated: bool,
    form: DataType,
}

/// Reads the statements of a text, or finds its template.
///
/// # Errors
/// As [`parse`].
pub fn read_script<'a>(session: &'a Arc<Session>, text: &'a str) -> BoxFuture<'a, Result<Script>> {
    Box::pin(async move {
        let shape = Some(text).filter(|text| text.len() <= TEXT_BYTES_MAX).and_then(Shape::split);
        let lookup =
            shape.map(|shape| (session.kept.recent.find::<Template>(session, &shape.key), shape));
        if let Some((Lookup::Hit(template), shape)) = &lookup
            && let Some(params) = template.bind(shape)
        {
            return Ok(Script { statements: vec![template.statement.clone()], params });
        }
        let notices_count = session.notices_count();
        let statements = parse(session, text)?;
        if let (Some((Lookup::Repeated(vacancy), shape)), [statement]) = (lookup, &statements[..])
            && session.notices_count() == notices_count
            && let Some((template, size_bytes)) =
                Box::pin(Template::prepare(session, statement, &shape)).await
        {
            vacancy.fill(session, Arc::new(template), size_bytes);
        }
        Ok(Script { statements, params: Vec::new() })
    })
}

impl Template {
    /// Returns the template of a statement and its size. Errors are left to the statement's run.
    async fn prepare(
        session: &Arc<Session>,
        written: &Statement,
        shape: &Shape<'_>,
    ) -> Option<(Self, usize)> {
        let is_other = |name: &[String]| {
            // Only a literal is checked against the labels of an enum.
            let has_enum = |table: &OrdinaryTable| {
                table.columns.iter().any(|column| column.column_type.enum_type().is_some())
            };
            session.relation_named(name).is_none_or(|table| table.ordinary().is_none_or(has_enum))
        };
        if written.is_explain() || any_relation(written, &is_other) {
            return None;
        }
        let mut statement = written.clone();
        let constants = lift_constants(&mut statement)?;
        let prepared = prepare_parsed(session, statement.clone(), &[]).await.ok()?;
        let mut oids = prepared.parameter_oids();
        let parameters =
            constants.iter().map(|lifted| TemplateParameter::new(lifted, oids.next()?, shape));
        let parameters: Vec<_> = parameters.collect::<Option<_>>()?;
        let fixed = (0..shape.literals.len())
            .filter(|at| parameters.iter().all(|parameter| parameter.literal != *at))
            .map(|at| (at, shape.literals[at].value.to_owned()))
            .collect();
        show_parameters(session, &statement, written)?;
        Some((Self { statement, parameters, fixed }, prepared.size_bytes()))
    }

    /// Returns the parameters that a text of its shape gives; `None` if a literal does not fit.
    fn bind(&self, shape: &Shape<'_>) -> Option<Vec<ScalarValue>> {
        let literal = |at: usize| shape.literals.get(at).map(|literal| literal.value);
        if self.fixed.iter().any(|(at, value)| literal(*at) != Some(value)) {
            return None;
        }
        self.parameters
            .iter()
            .map(|parameter| parameter.value(literal(parameter.literal)?))
            .collect()
    }
}

impl TemplateParameter {
    /// Returns `None` unless a constant is one literal, and means the same as a parameter of a type.
    fn new(lifted: &LiftedConstant, oid: i32, shape: &Shape<'_>) -> Option<Self> {
        let literal = shape.literals.iter().position(|literal| literal.start() == lifted.start)?;
        let (value, is_negated, form) = match (&lifted.constant, oid) {
            (Constant::Number(number), pg::INT2 | pg::INT4 | pg::INT8) => {
                (number.trim_start_matches('-'), number.starts_with('-'), pg::arrow_type(oid))
            }
            (Constant::Text(text), _)
                if lifted.is_assigned || matches!(oid, pg::TEXT | pg::VARCHAR | pg::UUID) =>
            {
                (text.as_str(), false, DataType::Utf8)
            }
            _ => return None,
        };
        (shape.literals[literal].value == value).then_some(Self { literal, is_negated, form })
    }

    fn value(&self, literal: &str) -> Option<ScalarValue> {
        let number = || {
            literal.parse::<i64>().ok().map(|number| if self.is_negated { -number } else { number })
        };
        Some(match self.form {
            DataType::Int16 => i16::try_from(number()?).ok()?.into(),
            DataType::Int32 => i32::try_from(number()?).ok()?.into(),
            DataType::Int64 => number()?.into(),
            _ => literal.into(),
        })
    }
}
