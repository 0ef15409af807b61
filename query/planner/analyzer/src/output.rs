//! The entry of the analyzer: the plan of a statement and the columns of its answer.

use std::sync::Arc;

use datafusion::arrow::datatypes::{Schema, SchemaRef};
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
use typing::{Detail, SqlType, with_field_types};
use values::error::{Error, Result};
use values::named::is_named;
use values::pg_type::{pg_metadata, with_modifier};

use crate::analyzer::Analyzer;
use crate::catalog::Catalog;
use crate::errors::refuse;
use crate::expr::rows::has_records;
use crate::parameters::{Parameter, Parameters};
use crate::query::{Rows, project};
use crate::typed::Typed;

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
    /// Its quoted literals that were given a type.
    pub readings: Vec<Reading>,
    /// A warning about a likely mistake in it.
    pub warning: Option<String>,
}

/// A quoted literal that was given a type.
pub struct Reading {
    pub start: Location,
    pub text: String,
    /// Its value, if the type is a timestamp or a date, or an array of these.
    pub time: Option<ScalarValue>,
}

/// Analyzes a query, or EXPLAIN of one. `state` has the functions and the settings.
///
/// # Errors
/// What is wrong with its names, types or clauses, with a place in its text.
pub fn analyze(
    statement: &Statement,
    (state, catalog): (&SessionState, &dyn Catalog),
    parameters: Parameters<'_>,
) -> Result<Analyzed> {
    let begin = || Analyzer::new(state, catalog, parameters.into());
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
        let rows = self.spread_assigned_rows(rows)?;
        let types: Vec<_> = rows.columns.iter().map(|column| column.ty.clone()).collect();
        let Rows { plan, columns } = self.as_answered(rows)?;
        let field = |name: &str, ty: &SqlType| {
            let mut field = with_modifier(ty.field(name), ty.modifier);
            if is_named(&ty.form) {
                field.set_metadata(pg_metadata(typing::RECORD));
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
    fn is_answered_as_record(ty: &SqlType) -> bool {
        has_records(ty) && toolkit::summary_kind(&ty.element().form).is_none()
    }

    /// Writes the records of an answer, and its arrays of `char(n)`, as PostgreSQL does.
    fn as_answered(&mut self, mut rows: Rows) -> Result<Rows> {
        let lacks_blanks = |ty: &SqlType| ty.is_array() && matches!(ty.detail, Detail::Width(_));
        if !rows
            .columns
            .iter()
            .any(|column| Self::is_answered_as_record(&column.ty) || lacks_blanks(&column.ty))
        {
            return Ok(rows);
        }
        let mut exprs = Vec::new();
        for (value, column) in rows.values().into_iter().zip(&mut rows.columns) {
            let Typed { expr, ty, origin: _ } = match Self::is_answered_as_record(&value.ty) {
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

/// Returns the value of a literal, without a plan. `None` if it takes one.
pub fn literal_value(
    tree: &ast::Expr,
    (state, catalog): (&SessionState, &dyn Catalog),
) -> Option<ScalarValue> {
    let mut analyzer = Analyzer::new(state, catalog, Parameters::Values(&[]).into());
    analyzer.context.levels.push(crate::scope::Level::empty(crate::scope::Clause::Function));
    analyzer.expr(tree).ok()?.expr.as_literal().cloned()
}
