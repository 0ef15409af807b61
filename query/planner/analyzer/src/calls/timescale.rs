//! Calls of TimescaleDB's management functions, which run as users' functions do.

use datafusion::logical_expr::{Expr, lit};
use datafusion::sql::sqlparser::ast;
use model::routine::{Argument, Language, Mode, RECORD, Routine, VOID, Volatility};
use sql::timescale_functions::{Declared, Function};
use values::error::{Error, Result};

use super::name_and_value;
use crate::analyzer::Analyzer;
use crate::catalog::Callable;

const LISTS_DROPPED: &str = "show_chunks also lists the chunks that its own statement drops: call it in the next statement to see what is left";

/// Where a function is called.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    Expression,
    From,
    Call,
}

impl Analyzer<'_> {
    /// Returns the function and its call. That gives rows, unless it is one value in an expression.
    pub(super) fn timescale_call(
        &mut self,
        declared: &Declared,
        list: &[ast::FunctionArg],
        place: Place,
    ) -> Result<Option<(Callable, Expr)>> {
        // The reader of a view would lend it the privileges.
        if declared.function.has_effects() && !self.is_in_own_text() {
            return Err(Error::unsupported(format!("{} in a view or a default", declared.name))
                .hint("call it in a statement or a procedure"));
        }
        self.is_specific = true;
        self.drops_chunks |= declared.function == Function::DropChunks;
        if self.drops_chunks && declared.function == Function::ShowChunks {
            self.warning = Some(LISTS_DROPPED.to_owned());
        }
        let (mut written, mut values) = (Vec::new(), vec![lit(self.unique_name("?call"))]);
        for argument in list {
            let (name, tree) = name_and_value(argument)?;
            let tree = tree.map_err(|_| Error::unsupported("a row as an argument"))?;
            let value = self.expr(without_regclass(tree))?;
            values.push(self.cast(value, &ast::DataType::Text)?.expr);
            written.push(name);
        }
        let routine = Self::routine_of(declared, &declared.names_of(&written)?, place);
        let as_rows =
            place != Place::Expression || routine.returns_set || routine.returns == RECORD;
        Ok(self.catalog.provided(routine, as_rows).map(|callable| {
            let call = callable.function.call(values);
            (callable, call)
        }))
    }

    /// Describes the function with the inputs of one call.
    fn routine_of(declared: &Declared, inputs: &[&str], place: Place) -> Routine {
        let argument = |mode, name: &str, type_name: &str| Argument {
            name: name.to_owned(),
            mode,
            type_name: type_name.to_owned(),
            default: None,
        };
        let mut arguments: Vec<_> =
            inputs.iter().map(|name| argument(Mode::In, name, "text")).collect();
        let returns = match declared.columns().as_slice() {
            _ if place == Place::Call => VOID,
            [(_, only)] => *only,
            columns => {
                arguments.extend(columns.iter().map(|(name, ty)| argument(Mode::Out, name, ty)));
                RECORD
            }
        };
        Routine {
            name: declared.name.to_owned(),
            number: declared.number(),
            arguments,
            returns: returns.to_owned(),
            returns_set: declared.returns_set(),
            language: Language::Sql,
            volatility: Volatility::Volatile,
            is_strict: false,
            body: String::new(),
            is_procedure: false,
            is_variadic: false,
            is_security_definer: false,
            settings: Vec::new(),
            comment: None,
        }
    }
}

/// The functions look names up themselves, and that of a chunk is no relation's.
fn without_regclass(value: &ast::Expr) -> &ast::Expr {
    match value {
        ast::Expr::Cast {
            expr,
            data_type: ast::DataType::Regclass,
            kind: _,
            array: _,
            format: _,
        } => expr,
        other => other,
    }
}
