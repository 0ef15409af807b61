//! The columns of `JOIN … USING` in the source of a MERGE. Its clauses see the relations of the source
//! side by side, where the bare name of such a column would be ambiguous.

use std::collections::HashMap;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, Expr, JoinConstraint, JoinOperator, TableFactor};
use values::error::Result;

use crate::ast::{name_of, parts};
use crate::fragment::Fragment;
use crate::parser::fold;

/// Writes out what such names mean, outside of subqueries. One that the changed table has too stays
/// ambiguous for matched rows.
///
/// # Errors
/// A name that cannot be read.
pub fn spell_shared_columns(
    merge: &mut ast::Merge,
    is_of_target: impl Fn(&str) -> bool,
) -> Result<()> {
    let TableFactor::NestedJoin { table_with_joins, alias: None } = &merge.source else {
        return Ok(());
    };
    let shared = shared_columns(table_with_joins)?;
    for clause in &mut merge.clauses {
        let mut values = HashMap::new();
        for (name, value) in &shared {
            if clause.clause_kind != ast::MergeClauseKind::Matched || !is_of_target(name) {
                values.insert(name.as_str(), crate::written::read_expression(&value.to_string())?);
            }
        }
        let walked = crate::visit::visit_mut(clause, &mut BareNames { values, queries: 0 });
        debug_assert!(walked.is_continue(), "nothing stops the walk");
    }
    Ok(())
}

fn shared_columns(from: &ast::TableWithJoins) -> Result<HashMap<String, Fragment>> {
    use JoinOperator::{FullOuter, Inner, Join, Left, LeftOuter, Right, RightOuter};
    let mut shared = HashMap::new();
    for (at, join) in from.joins.iter().enumerate() {
        let (Join(on) | Inner(on) | Left(on) | LeftOuter(on) | Right(on) | RightOuter(on)
        | FullOuter(on)) = &join.join_operator
        else {
            continue;
        };
        let JoinConstraint::Using(names) = on else { continue };
        for name in names {
            let name = parts(name)?.concat();
            let of = |relation| Some(Fragment::dotted([&fold(&name_of(relation)?), &name]));
            let left = if at == 0 { of(&from.relation) } else { shared.remove(&name) };
            let right = of(&join.relation);
            let value = match join.join_operator {
                Left(_) | LeftOuter(_) => left,
                FullOuter(_) => left
                    .zip(right)
                    .map(|(left, right)| Fragment::fill("coalesce({0}, {1})", &[&left, &right])),
                _ => right,
            };
            shared.extend(value.map(|value| (name, value)));
        }
    }
    Ok(shared)
}

struct BareNames<'a> {
    values: HashMap<&'a str, Expr>,
    /// How many queries are around the place that the walk is at.
    queries: usize,
}

impl ast::VisitorMut for BareNames<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<()> {
        self.queries += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<()> {
        self.queries -= 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<()> {
        if let (Expr::Identifier(name), 0) = (&*expression, self.queries)
            && let Some(value) = self.values.get(fold(name).as_str())
        {
            *expression = value.clone();
        }
        ControlFlow::Continue(())
    }
}
