//! Prepares each expression and statement of a body when it first runs, because a body may create
//! the tables that it uses.
//!
//! `c * 1.8 + 32` becomes `SELECT CAST($1 AS float8) * 1.8 + 32`, with the position of `c` as the
//! source of `$1`. That statement keeps its plan as a client's does. It is prepared again if a
//! record changes its fields, or if a variable that it reads changes its type or becomes NULL.

use std::sync::{Arc, Mutex, PoisonError};

use datafusion::common::ScalarValue;
use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::{self, Expr};
use runtime::database::session_memory::Lease;
use session::Session;
use session::state::routines::with_lease;
use sql::ast::{cast_to, select_values};
use sql::statement::Statement;
use sql::statement::routines::RoutineStatement;
use sql::tree::Tree;
use values::error::Result;

use crate::variables::{Content, Value, VariableInput, Variables};

/// The most prepared forms of one expression or statement.
const VARIANTS_MAX: usize = 8;

/// A statement whose variables have become parameters.
pub(crate) struct PreparedStep {
    pub statement: Statement,
    /// The type that an expression is converted to.
    result_type: Option<ast::DataType>,
    inputs: Vec<VariableInput>,
    /// One entry for each variable in scope; `None` for a scalar.
    records: Vec<Option<RecordShape>>,
}

/// The properties of a record that decide how names and `*` are resolved.
struct RecordShape {
    field_names: Vec<String>,
    is_null: bool,
}

/// The prepared forms of one tree, the oldest first.
#[derive(Default)]
struct Variants(Mutex<Vec<(Arc<PreparedStep>, Lease)>>);

/// The query that converts a value of one type to another.
pub(crate) struct Conversion {
    from: Option<ast::DataType>,
    to: ast::DataType,
    is_null: bool,
    pub statement: Statement,
}

impl PreparedStep {
    /// Returns the query of an expression, as a value of a type if one is given.
    pub(crate) fn from_expression(
        session: &Session,
        tree: &Tree<Expr>,
        ty: Option<&ast::DataType>,
        variables: &Variables,
    ) -> Result<Arc<Self>> {
        tree.derived(|_| Variants::default()).get_or_bind(session, variables, ty, || {
            let mut expression = Expr::clone(tree);
            let inputs = variables.bind(&mut expression, false)?;
            Ok((select_as(expression, ty), inputs))
        })
    }

    pub(crate) fn from_statement(
        session: &Session,
        tree: &Tree<Statement>,
        variables: &Variables,
    ) -> Result<Arc<Self>> {
        tree.derived(|_| Variants::default()).get_or_bind(session, variables, None, || {
            let mut statement = Statement::clone(tree);
            let inputs = match &mut statement {
                Statement::Query(query) => match query.as_mut() {
                    DfStatement::Statement(query) => variables.bind(query.as_mut(), false)?,
                    _ => Vec::new(),
                },
                Statement::Insert(insert) => variables.bind(insert.as_mut(), true)?,
                Statement::Compound(query) => variables.bind(query.as_mut(), true)?,
                Statement::Update(update) => variables.bind(update.as_mut(), true)?,
                Statement::Delete(delete) => variables.bind(delete.as_mut(), true)?,
                Statement::Routine(own) => match own.as_mut() {
                    RoutineStatement::Call { query, .. } => variables.bind(query, false)?,
                    _ => Vec::new(),
                },
                _ => Vec::new(),
            };
            Ok((statement, inputs))
        })
    }

    /// Returns the present values of its parameters.
    pub(crate) fn parameters(&self, variables: &Variables) -> Result<Vec<ScalarValue>> {
        let values = self.inputs.iter().filter_map(|input| variables.value_at(input.position));
        values.filter_map(|value| value.parameter().transpose()).collect()
    }

    fn fits(&self, variables: &Variables, ty: Option<&ast::DataType>) -> bool {
        let has_type = |input: &VariableInput| {
            variables
                .value_at(input.position)
                .is_some_and(|value| value.ty == input.ty && value.is_null() == input.is_null)
        };
        let has_shape = |(content, shape): (&Content, &Option<RecordShape>)| match (content, shape)
        {
            (Content::Record { fields, is_null, .. }, Some(shape)) => {
                *is_null == shape.is_null
                    && fields.iter().map(|(name, _)| name).eq(&shape.field_names)
            }
            other => matches!(other, (Content::Scalar(_), None)),
        };
        self.result_type.as_ref() == ty
            && self.records.len() == variables.all.len()
            && self.inputs.iter().all(has_type)
            && variables
                .all
                .iter()
                .map(|variable| &variable.content)
                .zip(&self.records)
                .all(has_shape)
    }
}

impl Variants {
    fn get_or_bind(
        &self,
        session: &Session,
        variables: &Variables,
        ty: Option<&ast::DataType>,
        bind: impl FnOnce() -> Result<(Statement, Vec<VariableInput>)>,
    ) -> Result<Arc<PreparedStep>> {
        let mut variants = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((step, _)) = variants.iter().rfind(|(step, _)| step.fits(variables, ty)) {
            return Ok(Arc::clone(step));
        }
        let (step, memory) = with_lease(session, || {
            let (statement, inputs) = bind()?;
            let records = variables.all.iter().map(|variable| record_shape(&variable.content));
            Ok(Arc::new(PreparedStep {
                statement,
                result_type: ty.cloned(),
                inputs,
                records: records.collect(),
            }))
        })?;
        if variants.len() == VARIANTS_MAX {
            variants.remove(0);
        }
        variants.extend(memory.map(|memory| (Arc::clone(&step), memory)));
        Ok(step)
    }
}

impl Conversion {
    pub(crate) fn prepare(
        session: &Session,
        value: &Value,
        to: &ast::DataType,
    ) -> Result<Arc<Self>> {
        let is_null = value.is_null();
        let key = (&value.ty, to, is_null);
        session.routines.compiled.get_or_compile(
            session,
            key,
            |known: &Self| (&known.from, &known.to, known.is_null) == key,
            || {
                let statement = select_as(value.placeholder(1), Some(to));
                Ok(Self { from: value.ty.clone(), to: to.clone(), is_null, statement })
            },
        )
    }
}

/// Returns the most characters that a type of strings holds.
pub(crate) fn length_of(ty: &ast::DataType) -> Option<u64> {
    use ast::DataType::{Char, Character, CharacterVarying, Varchar};
    let (Char(length) | Character(length) | CharacterVarying(length) | Varchar(length)) = ty else {
        return None;
    };
    match length {
        Some(ast::CharacterLength::IntegerLength { length, .. }) => Some(*length),
        _ => None,
    }
}

/// Returns whether two spellings name one type, so that a value needs no conversion.
pub(crate) fn are_synonyms(one: &ast::DataType, other: &ast::DataType) -> bool {
    use ast::DataType::{BigInt, Bool, Boolean, DoublePrecision, Float8, Int, Int4, Int8, Integer};
    matches!(
        (one, other),
        (Int(None) | Int4(None) | Integer(None), Int(None) | Int4(None) | Integer(None))
            | (BigInt(None) | Int8(None), BigInt(None) | Int8(None))
            | (DoublePrecision | Float8, DoublePrecision | Float8)
            | (Bool | Boolean, Bool | Boolean)
    )
}

fn select_as(expression: Expr, ty: Option<&ast::DataType>) -> Statement {
    // A cast would cut a string that an assignment refuses.
    let cast = ty.map(|ty| if length_of(ty).is_some() { ast::DataType::Text } else { ty.clone() });
    select_values(&[cast.into_iter().fold(Expr::Nested(Box::new(expression)), cast_to)])
}

fn record_shape(content: &Content) -> Option<RecordShape> {
    let Content::Record { fields, is_null, .. } = content else { return None };
    Some(RecordShape {
        field_names: fields.iter().map(|(name, _)| name.clone()).collect(),
        is_null: *is_null,
    })
}
