//! The entry of the analyzer: the plan of a statement and the columns of its answer.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::common::ScalarValue;
use datafusion::common::ToDFSchema;
use datafusion::common::display::{PlanType, ToStringifiedPlan};
use datafusion::common::format::{ExplainFormat, ExplainStatementOptions};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Analyze, Explain, LogicalPlan};
use datafusion::sql::parser::{ExplainStatement, Statement};
use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::tokenizer::Location;
use model::sqlstate::UNDEFINED_COLUMN;
use typing::{Detail, Dialect, Reach, SqlType, with_field_types};
use values::error::{Error, Result};
use values::named::is_named;
use values::pg_type::{INT4, pg_metadata, with_modifier};

use crate::analyzer::Analyzer;
use crate::catalog::Catalog;
use crate::errors::refuse;
use crate::parameters::{Parameter, Parameters};
use crate::query::{Rows, project};
use crate::typed::Typed;

/// Marks a column that is computed in 64 bits and sent to clients as `integer`.
const NARROW: &str = "answer.narrow";

/// A statement, ready for the optimizer.
pub struct Analyzed {
    pub plan: LogicalPlan,
    /// The names and types of its columns for clients. Those of the plan are its own affair.
    pub columns: SchemaRef,
    /// The parameters, if they stayed placeholders.
    pub parameters: Vec<Parameter>,
    /// Whether the plan serves only these values of the parameters, or the enum types as they are now.
    pub is_specific: bool,
    /// Whether it depends on the users' functions as they are now.
    pub names_routines: bool,
    /// Kept only in the dialect `postgresql`.
    pub readings: Vec<Reading>,
    /// What is probably a mistake in it, but was accepted by a released version.
    pub warning: Option<String>,
}

/// A quoted literal that was given a type.
pub struct Reading {
    pub start: Location,
    pub text: String,
    /// Its value, if the type is a timestamp or a date.
    pub time: Option<ScalarValue>,
}

/// Analyzes a query, or EXPLAIN of one. `state` has the functions and the settings.
///
/// # Errors
/// What is wrong with its names, types or clauses, with a place in its text.
pub fn analyze(
    statement: &Statement,
    (state, catalog): (&SessionState, &dyn Catalog),
    dialect: Dialect,
    parameters: Parameters<'_>,
) -> Result<Analyzed> {
    let begin = || Analyzer::new(state, catalog, dialect, parameters.into());
    let mut analyzer = begin();
    let (mut plan, mut columns) = match analyzer.statement(statement) {
        // `time` may mean the column `Time` of a file. No query that is valid as written changes its meaning.
        Err(error) if error.sqlstate == UNDEFINED_COLUMN && analyzer.reads_files => {
            analyzer = begin();
            analyzer.folds_files = true;
            analyzer.statement(statement)?
        }
        other => other?,
    };
    if !analyzer.marked.is_empty() || !analyzer.queries_read_again.is_empty() {
        let first = std::mem::replace(&mut analyzer, begin());
        (analyzer.marked, analyzer.folds_files) = (first.marked, first.folds_files);
        analyzer.shared_queries = first.queries_read_again;
        (plan, columns) = analyzer.statement(statement)?;
    }
    Ok(Analyzed {
        plan,
        columns,
        parameters: analyzer.parameters.types,
        is_specific: analyzer.is_specific || analyzer.has_folded_stable.get(),
        names_routines: analyzer.names_routines,
        readings: analyzer.readings,
        warning: analyzer.warning,
    })
}

/// Returns the form in which a client gets a column, if that is not the one in which it is computed. Tables and files
/// that are made of a query keep the latter.
pub fn answer_form(column: &Field) -> Option<DataType> {
    fn narrowed(form: &DataType) -> Option<DataType> {
        match form {
            DataType::Int64 => Some(DataType::Int32),
            DataType::List(item) => Some(DataType::new_list(narrowed(item.data_type())?, true)),
            _ => None,
        }
    }
    narrowed(column.data_type()).filter(|_| column.metadata().contains_key(NARROW))
}

fn begins_with_select(mut body: &ast::SetExpr) -> bool {
    while let ast::SetExpr::SetOperation { left, op: _, set_quantifier: _, right: _ } = body {
        body = left;
    }
    matches!(body, ast::SetExpr::Select(_))
}

impl Analyzer<'_> {
    fn statement(&mut self, statement: &Statement) -> Result<(LogicalPlan, SchemaRef)> {
        let Statement::Explain(ExplainStatement { options, statement }) = statement else {
            return self.answer(statement);
        };
        Ok((
            explain(self.answer(statement)?.0, options, self.state)?,
            LogicalPlan::explain_schema(),
        ))
    }

    fn answer(&mut self, statement: &Statement) -> Result<(LogicalPlan, SchemaRef)> {
        let query = match statement {
            Statement::Statement(statement) => statement.as_ref(),
            _ => return Err(Error::unsupported("this statement in the place of a query")),
        };
        let ast::Statement::Query(query) = query else {
            return Err(Error::unsupported("EXPLAIN of a statement that is no query"));
        };
        let rows = self.query(query);
        self.restrictions.check_uses()?;
        let rows = rows?;
        let mut rows = self.spread_assigned_rows(rows)?;
        // Released versions tell only of stored types in VALUES and in a query within parentheses.
        if !begins_with_select(&query.body) {
            let written = rows.columns.iter_mut().filter(|column| column.ty.reach < Reach::Stored);
            written.for_each(|column| column.ty.reach = Reach::Nowhere);
        }
        let types: Vec<_> = rows.columns.iter().map(|column| column.ty.clone()).collect();
        let Rows { plan, columns } = self.as_answered(rows)?;
        let field = |name: &str, ty: &SqlType| {
            let mut field = ty.field(name, self.context.dialect);
            if self.is_postgresql() {
                field = with_modifier(field, ty.modifier);
            }
            if is_named(&ty.form) {
                field.set_metadata(pg_metadata(typing::RECORD));
            }
            if !self.is_postgresql() && ty.base == INT4 && ty.reach == Reach::Outermost {
                field.metadata_mut().insert(NARROW.to_owned(), String::new());
            }
            field
        };
        let fields = columns.iter().zip(&types).map(|(column, ty)| {
            let composite = self.composite_field(&column.name, ty);
            let composite = composite.filter(|own| *own.data_type() == column.ty.form);
            composite.unwrap_or_else(|| {
                with_field_types(self.with_row_type(field(&column.name, &column.ty), ty), ty)
            })
        });
        let columns = Arc::new(Schema::new(Vec::from_iter(fields)));
        Ok((self.restrictions.with_barriers(plan)?, columns))
    }

    /// A summary of the Toolkit keeps its type, because a table may be made of the answer.
    fn is_answered_as_record(&self, ty: &SqlType) -> bool {
        self.is_written_as_record(ty) && toolkit::summary_kind(&ty.element().form).is_none()
    }

    /// Writes the records of an answer, and its arrays of `char(n)`, as PostgreSQL does.
    fn as_answered(&mut self, mut rows: Rows) -> Result<Rows> {
        let lacks_blanks = |ty: &SqlType| ty.is_array() && matches!(ty.detail, Detail::Width(_));
        if !rows
            .columns
            .iter()
            .any(|column| self.is_answered_as_record(&column.ty) || lacks_blanks(&column.ty))
        {
            return Ok(rows);
        }
        let mut exprs = Vec::new();
        for (value, column) in rows.values().into_iter().zip(&mut rows.columns) {
            let Typed { expr, ty, origin: _ } = match self.is_answered_as_record(&value.ty) {
                true => self.answered_records(value)?,
                false if lacks_blanks(&value.ty) => self.padded(value)?,
                false => value,
            };
            column.ty = SqlType { modifier: column.ty.modifier, ..ty };
            exprs.push(expr);
        }
        let names = rows.columns.iter().map(|column| column.name.as_str());
        let plan = project(rows.plan, names.zip(exprs))?;
        Ok(Rows { plan, columns: rows.columns })
    }
}

fn explain(
    plan: LogicalPlan,
    options: &ExplainStatementOptions,
    state: &SessionState,
) -> Result<LogicalPlan> {
    let ExplainStatementOptions {
        analyze,
        verbose,
        format,
        analyze_level,
        analyze_categories,
        show_statistics,
    } = options.clone();
    let is_drawn = matches!(format, Some(ExplainFormat::Tree | ExplainFormat::Graphviz));
    refuse(&[
        (verbose && format.is_some(), "EXPLAIN VERBOSE with FORMAT"),
        (!analyze && analyze_level.is_some(), "EXPLAIN LEVEL without ANALYZE"),
        (!analyze && analyze_categories.is_some(), "EXPLAIN METRICS without ANALYZE"),
        (analyze && is_drawn, "EXPLAIN ANALYZE in this format"),
    ])?;
    let (plan, schema) = (Arc::new(plan), LogicalPlan::explain_schema().to_dfschema_ref()?);
    let format = format.unwrap_or_else(|| match verbose || analyze {
        true => ExplainFormat::Indent,
        false => state.config_options().explain.format.clone(),
    });
    if analyze {
        return Ok(LogicalPlan::Analyze(Analyze {
            verbose,
            format,
            input: plan,
            schema,
            analyze_level,
            analyze_categories,
        }));
    }
    Ok(LogicalPlan::Explain(Explain {
        verbose,
        explain_format: format,
        stringified_plans: vec![plan.to_stringified(PlanType::InitialLogicalPlan)],
        plan,
        schema,
        logical_optimization_succeeded: false,
        show_statistics,
    }))
}

/// Computes arithmetic on numbers that are written out, without a plan. `None` if it takes one.
pub fn literal_value(
    tree: &ast::Expr,
    (state, catalog): (&SessionState, &dyn Catalog),
    dialect: Dialect,
) -> Option<ScalarValue> {
    let mut analyzer = Analyzer::new(state, catalog, dialect, Parameters::Values(&[]).into());
    analyzer.context.levels.push(crate::scope::Level::empty(crate::scope::Clause::Function));
    analyzer.expr(tree).ok()?.expr.as_literal().cloned()
}
