//! The passes over a query before it is planned, in their order.

use datafusion::sql::parser::{ExplainStatement, Statement as DfStatement};
use values::error::Result;

use crate::column_names::name_columns;
use crate::parser::catalog_queries;
use crate::scope::TableColumns;
use crate::{desugar, nesting, resolve};

/// Writes a query in words that DataFusion plans.
///
/// # Errors
/// Spellings that are used in a wrong way, and what is nested too deeply.
pub fn rewrite_query(query: DfStatement, tables: TableColumns<'_>) -> Result<DfStatement> {
    Ok(match query {
        DfStatement::Statement(mut statement) => {
            desugar::named_windows::inline(&mut statement)?;
            catalog_queries::rewrite(&mut statement)?;
            name_columns(&mut statement);
            resolve::rewrite(&mut statement, tables)?;
            desugar::rewrite(&mut statement)?;
            nesting::check(&mut statement)?;
            DfStatement::Statement(statement)
        }
        DfStatement::Explain(explain) => {
            let statement = Box::new(rewrite_query(*explain.statement, tables)?);
            DfStatement::Explain(ExplainStatement { statement, ..explain })
        }
        other => other,
    })
}
