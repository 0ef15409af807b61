//! Finds the places at which a stored text depends on the labels or the fields of users' types.

use std::collections::HashMap;

use analyzer::Resolved;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::tokenizer::Location;
use sql::visit::change_expressions;
use values::error::Result;

use super::uses::analyze_stored;
use crate::state::Session;

/// How often a query is analyzed to find the copies of a repeated subquery or key.
const PASSES_MAX: usize = 100;

/// The users' types, by the places in a text that depend on them.
#[derive(Clone, Debug, Default)]
pub struct TypeUses {
    /// The quoted literals, each with the [definition](values::enums::definition) of its type, and
    /// with whether it is an array.
    pub literals: HashMap<Location, (String, bool)>,
    /// The names of fields, each with that of its composite type.
    pub fields: HashMap<Location, String>,
    /// The number of columns of the query.
    pub columns_count: usize,
}

impl TypeUses {
    /// Analyzes a query. That reads no rows, and needs no privileges.
    ///
    /// # Errors
    /// Those of the analyzer.
    pub async fn of(session: &Session, mut query: ast::Query) -> Result<Self> {
        let mut all = Self::of_one_pass(session, query.clone()).await?;
        // The analyzer reads only the first of several equal subqueries or keys.
        let mut found = all.clone();
        for _ in 0..PASSES_MAX {
            if found.literals.is_empty() && found.fields.is_empty() {
                break;
            }
            change_expressions(&mut query, &mut |part| found.set_apart(part));
            let Ok(next) = Self::of_one_pass(session, query.clone()).await else { break };
            found = next;
            found.literals.retain(|start, ty| all.literals.insert(*start, ty.clone()).is_none());
            found.fields.retain(|start, ty| all.fields.insert(*start, ty.clone()).is_none());
        }
        Ok(all)
    }

    /// Writes one of its places differently, with the same meaning, so that it equals no copy.
    fn set_apart(&self, part: &mut ast::Expr) {
        let names = match part {
            ast::Expr::Value(value) if self.literals.contains_key(&value.span.start) => {
                *part = ast::Expr::Nested(Box::new(part.clone()));
                return;
            }
            ast::Expr::Identifier(name) => std::slice::from_mut(name),
            ast::Expr::CompoundIdentifier(names) => names,
            _ => return,
        };
        for name in names.iter_mut().filter(|name| self.fields.contains_key(&name.span.start)) {
            (name.value, name.quote_style) = (sql::parser::fold(name), Some('"'));
        }
    }

    async fn of_one_pass(session: &Session, query: ast::Query) -> Result<Self> {
        let statement = Statement::Statement(Box::new(ast::Statement::Query(Box::new(query))));
        let (analyzed, report) = analyze_stored(session, &statement).await?;
        Ok(Self { columns_count: analyzed.columns.fields().len(), ..report.types })
    }

    pub(super) fn add(&mut self, resolved: &Resolved<'_>) {
        if let Resolved::Literal { start, definition, is_array } = *resolved {
            self.literals.insert(start, (definition.to_owned(), is_array));
        } else if let Resolved::Field { name, type_name } = *resolved {
            self.fields.insert(name.span.start, type_name.to_owned());
        }
    }
}
