//! Lets a query name the column `"Time"` of an external table as `time`: such names come from files, not from SQL.
//!
//! This is only tried for a query that fails as written, so no valid query changes its meaning.

use std::sync::Arc;

use datafusion::common::{DataFusionError, ScalarValue};
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast;
use meta::View;
use sql::ast::quoted;
use sql::relations::each_table;

use crate::state::Session;

impl Session {
    /// Plans a query again, with the columns of external tables in lower case, if a column was not found.
    pub(super) async fn plan_in_lower_case(
        &self,
        state: &SessionState,
        error: &DataFusionError,
        query: &DfStatement,
        params: Option<&[ScalarValue]>,
    ) -> Option<LogicalPlan> {
        if !matches!(error.find_root(), DataFusionError::SchemaError(..)) {
            return None;
        }
        let (mut query, _) = self.rewritten(state, query, params).ok()?;
        if !self.lower_external_names(&mut query) {
            return None;
        }
        state.statement_to_plan(query).await.ok()
    }

    /// Returns whether a name was changed.
    fn lower_external_names(&self, query: &mut DfStatement) -> bool {
        let statement = match query {
            DfStatement::Statement(statement) => statement,
            DfStatement::Explain(explain) => {
                return self.lower_external_names(&mut explain.statement);
            }
            _ => return false,
        };
        let mut is_changed = false;
        let visited = each_table(statement.as_mut(), |name, factor| {
            if let ast::TableFactor::Table { alias, .. } = factor
                && alias.as_ref().is_none_or(|alias| alias.columns.is_empty())
                && let Some((_, table)) = self.external(name)
                && table.columns.iter().any(|(name, _)| *name != name.to_ascii_lowercase())
            {
                let names =
                    table.columns.iter().map(|(name, _)| quoted(&name.to_ascii_lowercase()));
                let columns =
                    names.map(|name| ast::TableAliasColumnDef { name, data_type: None }).collect();
                let name = alias.take().map_or_else(|| quoted(&table.name), |alias| alias.name);
                *alias = Some(ast::TableAlias { explicit: true, name, columns, at: None });
                is_changed = true;
            }
            Ok(())
        });
        visited.is_ok() && is_changed
    }

    /// Returns the external table that a dotted name means, and its database.
    pub fn external(&self, name: &[String]) -> Option<(Arc<meta::Database>, Arc<View>)> {
        let (database, table) = self.split_table(name).ok()?;
        let catalog = self.catalog();
        let database = catalog.database(self.identity().tenant, &database)?;
        let view = catalog.view(database.id, table).filter(|view| view.external)?;
        Some((Arc::clone(database), Arc::clone(view)))
    }
}
