//! The subquery of `SET (a, b) = (SELECT …)`, whose columns must all come from one of its runs.
//!
//! It becomes a scalar subquery of one record. A projection above the select list takes that apart.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast;
use expressions::functions::checkpoint;
use expressions::functions::maybe_null::scalar_value;
use values::error::{Error, Result};

use super::records::only_if;
use super::subqueries::subquery;
use crate::analyzer::Analyzer;
use crate::query::{Output, Rows, project};
use crate::typed::Typed;

impl Analyzer<'_> {
    /// Analyzes what follows [`sql::assignments::ASSIGNED_ROW`].
    pub(super) fn assigned_row(&mut self, tree: &ast::Expr) -> Result<Typed> {
        let ast::Expr::Subquery(query) = tree else {
            return Err(Error::syntax("a subquery is expected"));
        };
        let rows = self.inner_query(query)?;
        let fields = rows.columns.iter().zip(rows.values());
        let arguments =
            fields.flat_map(|(column, value)| [Typed::literal(column.name.as_str()), value]);
        let Typed { expr, mut ty, origin: _ } =
            self.implementation("named_struct", arguments.collect())?;
        let types: Arc<[_]> = rows.columns.iter().map(|column| column.ty.clone()).collect();
        self.assigned_rows.push(Arc::clone(&types));
        ty.fields = Some(types);
        Ok(Typed::new(scalar_value(subquery(project(rows.plan, [("row", expr)])?)), ty))
    }

    /// Replaces each such record among the columns of an answer by its fields.
    pub(crate) fn spread_assigned_rows(&self, rows: Rows) -> Result<Rows> {
        if self.assigned_rows.is_empty() {
            return Ok(rows);
        }
        let (mut columns, mut exprs) = (Vec::new(), Vec::new());
        for (value, column) in rows.values().into_iter().zip(rows.columns) {
            let types = value.ty.fields.as_ref();
            if !self
                .assigned_rows
                .iter()
                .any(|row| types.is_some_and(|types| Arc::ptr_eq(row, types)))
            {
                columns.push(column);
                exprs.push(value.expr);
                continue;
            }
            // The checkpoint keeps the optimizer from moving the reads of fields into copies of the subquery.
            let record = Typed::new(checkpoint::around(value.expr.clone()), value.ty.clone());
            for (name, ty) in value.ty.record_fields().unwrap_or_default() {
                let field = self.implementation(
                    "get_field",
                    vec![record.clone(), Typed::literal(name.as_str())],
                )?;
                exprs.push(only_if(value.expr.clone().is_not_null(), field).expr);
                columns.push(Output::new(format!("{}{name}", column.name), ty));
            }
        }
        let plan =
            project(rows.plan, columns.iter().map(|column| column.name.as_str()).zip(exprs))?;
        Ok(Rows { plan, columns })
    }
}
