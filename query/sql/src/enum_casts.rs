//! Casts to enum types become calls that carry the definition of the type: the planner has no catalog of types.

use std::ops::ControlFlow;

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::{DataType, Expr, VisitorMut};
use expressions::functions::enums::CAST;
use model::ordinary::EnumType;
use values::enums::definition;

use crate::ast::{cast_to, parts};
use crate::desugar::{function, text};
use crate::visit::visit_mut;

/// Finds a type by its dotted name.
pub type Find<'a> = dyn Fn(&[String]) -> Option<EnumType> + 'a;

struct Casts<'a>(&'a Find<'a>);

/// Rewrites the casts of a query.
pub fn rewrite(query: &mut DfStatement, find: &Find<'_>) {
    match query {
        DfStatement::Explain(explain) => rewrite(&mut explain.statement, find),
        DfStatement::Statement(query) => {
            let walked = visit_mut(query.as_mut(), &mut Casts(find));
            debug_assert!(walked.is_continue(), "nothing stops the walk");
        }
        _ => {}
    }
}

impl VisitorMut for Casts<'_> {
    type Break = ();

    fn post_visit_expr(&mut self, cast: &mut Expr) -> ControlFlow<()> {
        if let Expr::Cast { expr, data_type: DataType::Custom(name, _), .. } = cast
            && let Some(own) = parts(name).ok().and_then(|name| self.0(&name))
        {
            let label = cast_to(expr.as_ref().clone(), DataType::Text);
            *cast = function(CAST, vec![label, text(&definition(&own))]);
        }
        ControlFlow::Continue(())
    }
}
