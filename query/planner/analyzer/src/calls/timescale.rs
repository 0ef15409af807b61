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
        let is_postgres_mode = self.catalog.is_postgres_mode();
        // The reader of a view would lend it the privileges.
        if declared.function.has_effects(is_postgres_mode) && !self.is_in_own_text() {
            return Err(Error::unsupported(format!("{} in a view or a default", declared.name))
                .hint("call it in a statement or a procedure"));
        }
        self.is_specific = true;
        self.drops_chunks |= declared.function == Function::DropChunks;
        if is_postgres_mode && self.drops_chunks && declared.function == Function::ShowChunks {
            self.warning = Some(LISTS_DROPPED.to_owned());
        }
        let (mut written, mut values) = (Vec::new(), vec![lit(self.unique_name("?call"))]);
        let needs_all = is_postgres_mode
            || list.iter().enumerate().any(|(at, argument)| {
                name_and_value(argument)
                    .is_ok_and(|(name, _)| declared.needs_all_with(at, name.as_deref()))
            });
        for (at, argument) in list.iter().enumerate() {
            let (name, tree) = name_and_value(argument)?;
            let tree = tree.map_err(|_| Error::unsupported("a row as an argument"))?;
            let value = self.expr(without_regclass(tree));
            let value = value.and_then(|value| self.cast(value, &ast::DataType::Text));
            // It was analyzed all the same, because it may have parameters.
            if !needs_all && declared.has_ignored(at, name.as_deref()) {
                continue;
            }
            values.push(value?.expr);
            written.push(name);
        }
        let routine = self.routine_of(declared, &declared.names_of(&written)?, place);
        let as_rows =
            place != Place::Expression || routine.returns_set || routine.returns == RECORD;
        Ok(self.catalog.provided(routine, as_rows).map(|callable| {
            let call = callable.function.call(values);
            (callable, call)
        }))
    }

    /// Describes the function with the inputs of one call.
    fn routine_of(&self, declared: &Declared, inputs: &[&str], place: Place) -> Routine {
        let argument = |mode, name: &str, type_name: &str| Argument {
            name: name.to_owned(),
            mode,
            type_name: type_name.to_owned(),
            default: None,
        };
        let mut arguments: Vec<_> =
            inputs.iter().map(|name| argument(Mode::In, name, "text")).collect();
        let is_postgres_mode = self.catalog.is_postgres_mode();
        // Outside of PostgreSQL mode, these give the text of a record.
        let gives_text =
            matches!(declared.function, Function::CreateHypertable | Function::NeedlessForTable)
                || declared.name == "hypertable_detailed_size";
        let has_records = is_postgres_mode || !gives_text;
        let returns = match declared.columns(is_postgres_mode).as_slice() {
            _ if place == Place::Call => VOID,
            [(_, only)] => *only,
            _ if place == Place::Expression && !has_records => "text",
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
            returns_set: declared.returns_set(is_postgres_mode),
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
