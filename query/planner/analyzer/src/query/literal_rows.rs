//! VALUES.

use std::sync::Arc;

use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Union, Values};
use datafusion::sql::sqlparser::ast;
use expressions::walk::Walk;
use values::error::{Error, Result};

use super::{Output, Rows, project};
use crate::analyzer::Analyzer;
use crate::errors::{Located, refuse};
use crate::expr::Choice;
use crate::scope::{Clause, Level};
use crate::typed::Typed;

/// Returns whether only a query can compute an expression.
pub(crate) fn needs_query(expr: &Expr) -> bool {
    let is_it = |part: &Expr| match part {
        Expr::ScalarFunction(call) => call.func.as_async().is_some(),
        other => matches!(
            other,
            Expr::ScalarSubquery(_)
                | Expr::Exists(_)
                | Expr::InSubquery(_)
                | Expr::SetComparison(_)
        ),
    };
    expr.exists(|part| Ok(is_it(part))).unwrap_or(true)
}

impl Analyzer<'_> {
    pub(super) fn values(&mut self, written: &ast::Values) -> Result<Rows> {
        let ast::Values { explicit_row: _, value_keyword, rows } = written;
        refuse(&[(*value_keyword, "VALUE in the place of VALUES")])?;
        let width = rows.first().map_or(0, |row| row.content.len());
        if let Some(row) = rows.iter().find(|row| row.content.len() != width || width == 0) {
            return Err(Error::syntax("VALUES lists must all be the same length"))
                .at_location(|| row.opening_token.0.span.start, false);
        }
        let (mut cells, mut columns) = (vec![Vec::with_capacity(width); rows.len()], Vec::new());
        for at in 0..width {
            let trees = rows.iter().map(|row| &row.content[at]);
            let (values, _) = self.within(Level::empty(Clause::Values), |own| own.exprs(trees))?;
            let (values, ty): (Vec<Typed>, _) =
                self.unify(values, Choice::List("VALUES")).at(&rows[rows.len() - 1].content[at])?;
            cells.iter_mut().zip(values).for_each(|(row, value)| row.push(value.expr));
            columns.push(Output::new(format!("column{}", at + 1), ty));
        }
        let fields: Vec<Field> = columns
            .iter()
            .map(|column| Field::new(&column.name, column.ty.form.clone(), true))
            .collect();
        let schema = Arc::new(DFSchema::try_from(Schema::new(fields))?);
        if !cells.iter().flatten().any(needs_query) {
            return Ok(Rows {
                plan: LogicalPlan::Values(Values { schema, values: cells }),
                columns,
            });
        }
        let row = |cells: Vec<Expr>| {
            let names = columns.iter().map(|column| column.name.as_str());
            project(LogicalPlanBuilder::empty(true).build()?, names.zip(cells)).map(Arc::new)
        };
        let mut inputs = cells.into_iter().map(row).collect::<Result<Vec<_>>>()?;
        let plan = if inputs.len() == 1 {
            Arc::unwrap_or_clone(inputs.remove(0))
        } else {
            LogicalPlan::Union(Union { inputs, schema })
        };
        Ok(Rows { plan, columns })
    }
}
