//! Binds the values that go into a column without a computation: literals, parameters, `now()` and
//! most defaults.

use std::convert::Infallible;
use std::ops::ControlFlow;
use std::sync::Arc;

use catalog::pg_catalog::objects::storage_id;
use datafusion::arrow::datatypes::DataType;
use datafusion::sql::sqlparser::ast::{self, Expr};
use expressions::registry::{self, Role, SEQUENCE_READERS};
use model::TableId;
use model::extension_type::ExtensionType::{Bit, VarBit};
use model::ordinary::{ColumnDefault, ColumnType, OrdinaryColumn};
use model::sqlstate::UNDEFINED_PARAMETER;
use sql::assignments::is_default;
use sql::ast::{bare, element_type, literal_text, parts};
use sql::visit::{SyntaxNode, called_functions, visit_expressions};
use sql::written::read_expression;
use values::column_types::arrow_type;
use values::error::{Error, Result};
use values::named::ObjectNames;
use values::parameter::placeholder;
use values::pg_type::REGCLASS;
use values::types::short_name;
use writer::bound::{BoundDefault, BoundValue, SequenceUse};
use writer::{Table, bare_name, is_text};

use super::Binder;
use super::subplans::DefaultQuery;

impl Binder<'_> {
    /// Binds a value for a column. Returns `None` if it has to be computed.
    pub(super) fn bind_constant(
        &self,
        expression: &Expr,
        column: &OrdinaryColumn,
    ) -> Result<Option<BoundValue>> {
        if let Some(text) = literal_text(expression) {
            return Ok(Some(BoundValue::Text(text.to_owned())));
        }
        Ok(match expression {
            Expr::Nested(inner) => self.bind_constant(inner, column)?,
            Expr::Value(value) => match &value.value {
                ast::Value::Null => Some(BoundValue::Null),
                ast::Value::Boolean(value) => Some(BoundValue::Boolean(*value)),
                ast::Value::Number(digits, _) => Some(BoundValue::Number(digits.clone())),
                ast::Value::Placeholder(name) => {
                    let number =
                        placeholder(name).filter(|number| *number <= self.parameter_types.len());
                    let missing =
                        || Error::new(UNDEFINED_PARAMETER, format!("there is no parameter {name}"));
                    Some(BoundValue::Parameter(number.ok_or_else(missing)? - 1))
                }
                _ => None,
            },
            Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr } => match expr.as_ref() {
                Expr::Value(ast::ValueWithSpan {
                    value: ast::Value::Number(digits, _), ..
                }) => Some(BoundValue::Number(format!("-{digits}"))),
                _ => None,
            },
            Expr::Cast { expr, data_type, .. } if is_own_type(data_type, &column.column_type) => {
                self.bind_constant(expr, column)?
                    .filter(|value| self.has_assignment_cast(value, &column.column_type))
            }
            _ if is_default(expression) => Some(BoundValue::Default),
            _ => is_now(expression).then_some(BoundValue::Now),
        })
    }

    /// Does [`Self::bind_constant`] for a cell of VALUES. Most columns of a series table read constants
    /// by rules of their own, so they keep the casts that might give another value.
    pub(super) fn bind_inserted_constant(
        &self,
        expression: &Expr,
        table: &Table<'_>,
        at: usize,
    ) -> Result<Option<BoundValue>> {
        let column = &table.definition.columns[at];
        if let Some(text) = timestamp_text(expression).filter(|_| table.schema.is_plain_series()) {
            return Ok(Some(BoundValue::Text(text.to_owned())));
        }
        let Some(stored) = table.cast_column(at) else {
            return self.bind_constant(expression, column);
        };
        let is_cast = matches!(bare(expression), Expr::Cast { .. });
        let reads_strings_alike = stored.declared.is_none()
            && matches!(
                column.column_type,
                ColumnType::TimestampTz | ColumnType::F64 | ColumnType::Text
            );
        let is_unchanged = |value: &BoundValue| match value {
            BoundValue::Text(_) => reads_strings_alike,
            BoundValue::Parameter(position) => match &self.parameter_types[*position] {
                DataType::Utf8 => reads_strings_alike,
                given => *given == arrow_type(&column.column_type),
            },
            other => !matches!(other, BoundValue::Number(_)),
        };
        Ok(self.bind_constant(expression, column)?.filter(|value| !is_cast || is_unchanged(value)))
    }

    /// Binds the default of a column.
    pub(crate) fn bind_default(&self, column: &OrdinaryColumn) -> Result<BoundDefault> {
        self.bind_default_by(column, |expression| self.bind_constant(expression, column))
    }

    /// Does [`Self::bind_default`] for new rows, by the rules of their table.
    pub(crate) fn bind_inserted_default(
        &self,
        table: &Table<'_>,
        at: usize,
    ) -> Result<BoundDefault> {
        let column = &table.definition.columns[at];
        self.bind_default_by(column, |value| self.bind_inserted_constant(value, table, at))
    }

    /// Does [`Self::bind_default`] with another way to bind a constant.
    fn bind_default_by(
        &self,
        column: &OrdinaryColumn,
        bind_constant: impl FnOnce(&Expr) -> Result<Option<BoundValue>>,
    ) -> Result<BoundDefault> {
        let text = match &column.default {
            None | Some(ColumnDefault::Generated(_)) => return Ok(BoundDefault::NULL),
            Some(ColumnDefault::Serial(sequence) | ColumnDefault::Identity { sequence, .. }) => {
                return Ok(BoundDefault::Sequence(*sequence));
            }
            Some(ColumnDefault::Expression(text)) => text,
        };
        let expression = read_expression(text)?;
        Ok(match bind_constant(&expression)? {
            None | Some(BoundValue::Default | BoundValue::Parameter(_)) => {
                BoundDefault::Expression {
                    text: text.clone(),
                    subplan: Arc::new(DefaultQuery { session: self.link(), text: text.clone() }),
                    sequences: self.find_sequence_use(&[&expression]),
                    functions: called_functions(&expression),
                }
            }
            Some(constant) => BoundDefault::Value(constant),
        })
    }

    /// Finds the calls of sequence functions, also the reads within users' volatile functions.
    pub(super) fn find_sequence_use<Node: SyntaxNode>(&self, expressions: &[&Node]) -> SequenceUse {
        let (mut sequences, mut functions) = (SequenceUse::default(), Vec::new());
        for expression in expressions {
            let ControlFlow::<Infallible>::Continue(()) = visit_expressions(*expression, |part| {
                if let Expr::Function(call) = part {
                    let name = parts(&call.name).unwrap_or_default().pop().unwrap_or_default();
                    match registry::scalar_named(&name).role {
                        Some(Role::SequenceAdvancer) => {
                            sequences.advanced.push(self.find_sequence(call))
                        }
                        Some(Role::SequenceReader) => sequences.read.push(self.find_sequence(call)),
                        _ => functions.push(name),
                    }
                }
                ControlFlow::Continue(())
            });
        }
        sequences.read.extend(self.may_read_sequences(&functions).then_some(None));
        sequences.reads_current = !sequences.read.is_empty();
        sequences
    }

    /// Returns whether one of some users' functions may read the current number of a sequence.
    pub(super) fn may_read_sequences(&self, functions: &[String]) -> bool {
        SEQUENCE_READERS.iter().any(|reader| self.session.may_read(functions, reader))
    }

    /// Returns the sequence that a call names by a literal.
    fn find_sequence(&self, call: &ast::Function) -> Option<TableId> {
        let mut argument = *sql::ast::call(call)?.1.first()?;
        while let Expr::Cast { expr, .. } = argument {
            argument = expr;
        }
        let oid = self.session.names().oid(REGCLASS, literal_text(argument)?).ok()??;
        Some(storage_id(&self.session.catalog(), oid))
    }

    /// Returns whether a cast of a value to a column's type does what its assignment does.
    fn has_assignment_cast(&self, value: &BoundValue, to: &ColumnType) -> bool {
        match value {
            BoundValue::Null | BoundValue::Text(_) => true,
            BoundValue::Number(_) => *to != ColumnType::Bool,
            BoundValue::Boolean(_) => *to == ColumnType::Bool,
            BoundValue::Now => *to == ColumnType::TimestampTz,
            BoundValue::Parameter(position) => {
                match (&self.parameter_types[*position], arrow_type(to)) {
                    (DataType::Null | DataType::Utf8, _) => true,
                    (given, wanted) => {
                        *given == wanted || (given.is_numeric() && wanted.is_numeric())
                    }
                }
            }
            BoundValue::Default | BoundValue::Column { .. } | BoundValue::Computed(_) => false,
        }
    }
}

/// Returns whether a cast does nothing that the assignment to a column would not do.
pub(super) fn is_own_type(cast: &ast::DataType, column_type: &ColumnType) -> bool {
    if let (ast::DataType::Array(cast), ColumnType::Array(element)) = (cast, column_type) {
        return element_type(cast).is_some_and(|cast| is_own_type(cast, element));
    }
    // The cast takes an integer, and cuts or fills a bit string. The assignment does neither.
    if matches!(column_type, ColumnType::Extension(Bit(_) | VarBit(_))) {
        return false;
    }
    let written = cast.to_string().to_lowercase();
    match short_name(&written) {
        "text" | "varchar" => is_text(column_type),
        // Without a length it is character(1).
        "bpchar" => false,
        cast => cast == short_name(&bare_name(column_type)),
    }
}

pub(super) fn is_subquery(expression: &Expr) -> ControlFlow<()> {
    match expression {
        Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    }
}

/// Returns the text of `TIMESTAMP '…'`, which a series table reads as it does a string.
fn timestamp_text(expression: &Expr) -> Option<&str> {
    let Expr::TypedString(typed) = bare(expression) else { return None };
    match (&typed.data_type, &typed.value.value) {
        (ast::DataType::Timestamp(..), ast::Value::SingleQuotedString(text)) => Some(text),
        _ => None,
    }
}

/// Returns whether an expression is `now()`.
fn is_now(expression: &Expr) -> bool {
    let Expr::Function(function) = expression else { return false };
    let name = function.name.to_string().to_ascii_lowercase();
    ["now", "current_timestamp", "transaction_timestamp"].contains(&name.as_str())
        && match &function.args {
            ast::FunctionArguments::None => true,
            ast::FunctionArguments::List(list) => list.args.is_empty(),
            ast::FunctionArguments::Subquery(_) => false,
        }
}
