//! Lets a query name the column `"Time"` of an external table or a file as `time`: such names come from files, not from SQL.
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

use crate::planning::columns_and_key;
use crate::planning::files::FILES;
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
        if !self.lower_external_names(state, &mut query) {
            return None;
        }
        state.statement_to_plan(query).await.ok()
    }

    /// Returns whether a name was changed.
    fn lower_external_names(&self, state: &SessionState, query: &mut DfStatement) -> bool {
        let statement = match query {
            DfStatement::Statement(statement) => statement,
            DfStatement::Explain(explain) => {
                return self.lower_external_names(state, &mut explain.statement);
            }
            _ => return false,
        };
        let mut is_changed = false;
        let visited = each_table(statement.as_mut(), |name, factor| {
            if let ast::TableFactor::Table { name: written, alias, .. } = factor
                && alias.as_ref().is_none_or(|alias| alias.columns.is_empty())
                && let Some(table) = name.last()
                && let Some(names) = self.names_from_files(state, name, written)
                && names.iter().any(|name| *name != name.to_ascii_lowercase())
            {
                let names = names.iter().map(|name| quoted(&name.to_ascii_lowercase()));
                let columns =
                    names.map(|name| ast::TableAliasColumnDef { name, data_type: None }).collect();
                let name = alias.take().map_or_else(|| quoted(table), |alias| alias.name);
                *alias = Some(ast::TableAlias { explicit: true, name, columns, at: None });
                is_changed = true;
            }
            Ok(())
        });
        visited.is_ok() && is_changed
    }

    /// Returns the columns of a table, if their names come from files.
    fn names_from_files(
        &self,
        state: &SessionState,
        name: &[String],
        written: &ast::ObjectName,
    ) -> Option<Vec<String>> {
        if matches!(name, [catalog, _, _] if catalog == FILES) {
            let (columns, _) = columns_and_key(state, written)?;
            return Some(columns.fields().iter().map(|field| field.name().clone()).collect());
        }
        let (_, table) = self.external(name)?;
        Some(table.columns.iter().map(|(name, _)| name.clone()).collect())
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
