//! An analysis that finds out what each place does with its parameter, and makes no plan.
//!
//! 1. The queries of a statement are analyzed with untyped parameters. An expression that fails
//!    stands for NULL, because a later place may demand the type with which it is valid, as in
//!    `$1 - interval '1 h' < time AND date_trunc('day', $1) < time`.
//! 2. After each expression, its operands' types decide what it demands (`demands`), and whether
//!    it compares a parameter, passes it on or computes with it.
//! 3. Expressions that were not reached, as behind a FROM that failed, are analyzed without tables.

use std::collections::HashMap;
use std::ops::ControlFlow;

use datafusion::execution::SessionState;
use datafusion::sql::sqlparser::ast::{self, DataType, Expr, TableFactor};
use expressions::functions::CHOOSING;
use sql::statement::Statement;
use sql::visit::{visit, visit_expressions};
use typing::SqlType;
use values::error::Result;
use values::pg_type as pg;

use super::Parameters;
use super::places::{Places, is_comparison};
use crate::analyzer::Analyzer;
use crate::calls::function_name;
use crate::catalog::Catalog;
use crate::expr::citext::compares_strings;
use crate::scope::{Clause, Level};
use crate::typed::Typed;

/// The state of a survey.
#[derive(Default)]
pub(crate) struct Survey {
    pub(super) places: Places,
    /// The OID of the type of each analyzed expression, by the address of its tree.
    types: HashMap<usize, i32>,
    operands: Operands,
}

/// The operands so far of the current expression.
#[derive(Default)]
struct Operands {
    /// The places whose values they may be or contain.
    places: Vec<usize>,
    has_citext: bool,
    /// Whether one has failed, so that its type is not known.
    has_failed: bool,
}

/// Completes the requested places of a statement, whose expressions stand in `queries`.
///
/// # Errors
/// Only those of a statement that has to stop.
pub fn survey(
    places: Places,
    statement: &Statement,
    queries: &[Statement],
    (state, catalog): (&SessionState, &dyn Catalog),
) -> Result<Places> {
    let mut analyzer = Analyzer::new(state, catalog, Parameters::Types(&[]).into());
    analyzer.survey = Some(Box::new(Survey { places, ..Survey::default() }));
    for query in queries.iter().filter_map(sql::locking::tree) {
        // The description of the statement reports its errors.
        drop(analyzer.query(query));
        analyzer.context.with.clear();
    }
    analyzer.context.levels = vec![Level::empty(Clause::List)];
    if analyzer.survey.as_ref().is_some_and(|survey| survey.places.pending().next().is_some()) {
        let walked = visit(statement, &mut Remainder(&mut analyzer));
        debug_assert!(walked.is_continue());
    }
    values::token::check()?;
    Ok(analyzer.survey.unwrap_or_default().places)
}

impl Analyzer<'_> {
    /// Analyzes an expression of a survey, and goes on after its error.
    pub(crate) fn surveyed(
        &mut self,
        tree: &Expr,
        analyze: impl FnOnce(&mut Self) -> Result<Typed>,
    ) -> Typed {
        let siblings = self.survey.as_mut().map(|survey| std::mem::take(&mut survey.operands));
        let with_count = self.context.with.len();
        let value = analyze(self).ok();
        self.context.with.truncate(with_count);
        if let Some((survey, siblings)) = self.survey.as_mut().zip(siblings) {
            let operands = std::mem::replace(&mut survey.operands, siblings);
            survey.note(tree, value.as_ref().map(|value| &value.ty), operands);
        }
        value.unwrap_or_else(Typed::null)
    }

    /// Notes what a function in FROM demands, once its arguments are analyzed.
    pub(crate) fn survey_call(&mut self, name: &ast::ObjectName, list: &[ast::FunctionArg]) {
        if self.is_in_own_text()
            && let Some(survey) = &mut self.survey
        {
            survey.demand_of_arguments(name, list);
        }
    }
}

impl Survey {
    /// Returns the OID of the type that the analysis has given an operand.
    pub(super) fn type_of(&self, tree: &Expr) -> Option<i32> {
        self.types.get(&std::ptr::from_ref(tree).addr()).copied()
    }

    /// Does step 2 for an expression, whose type is `None` if it has failed.
    fn note(&mut self, tree: &Expr, ty: Option<&SqlType>, operands: Operands) {
        self.types
            .insert(std::ptr::from_ref(tree).addr(), ty.map_or(typing::UNKNOWN, SqlType::oid));
        self.demand_of_operands(tree);
        let compares = is_comparison(tree);
        let meets_citext = (operands.has_citext || operands.has_failed)
            && match tree {
                Expr::Function(call) => {
                    function_name(&call.name).is_ok_and(|name| compares_strings(&name))
                }
                Expr::Case { operand, .. } => operand.is_some(),
                _ => compares,
            };
        // The places of a subquery are among its operands, whatever that does with them.
        let may_read_query =
            matches!(tree, Expr::InSubquery { .. } | Expr::AnyOp { .. } | Expr::AllOp { .. });
        for index in &operands.places {
            let place = &mut self.places.all[*index];
            place.is_compared |= compares && !may_read_query;
            place.is_beside_citext |= meets_citext;
        }
        if let Some(index) = self.places.index_of(tree) {
            self.places.all[index].is_pending = false;
            self.operands.places.push(index);
        } else if passes_on(tree) {
            self.operands.places.extend(operands.places);
            self.operands.has_failed |= operands.has_failed;
        }
        self.operands.has_failed |= ty.is_none();
        self.operands.has_citext |= ty.is_some_and(has_citext);
    }

    /// Counts the columns of a subquery among the operands of the expression around it.
    pub(crate) fn note_columns<'t>(&mut self, mut types: impl Iterator<Item = &'t SqlType>) {
        self.operands.has_citext |= types.any(has_citext);
    }
}

fn has_citext(ty: &SqlType) -> bool {
    ty.base == pg::CITEXT
        || ty.fields.as_deref().is_some_and(|fields| fields.iter().any(has_citext))
}

/// Returns whether the value of an expression is one of its operands, or is made of them.
fn passes_on(tree: &Expr) -> bool {
    match tree {
        Expr::Function(call) => sql::ast::call(call)
            .is_some_and(|(name, _)| name == "row" || CHOOSING.contains(&name.as_str())),
        Expr::Cast { data_type, .. } => matches!(data_type, DataType::Timestamp(..)),
        other => matches!(other, Expr::Nested(_) | Expr::Tuple(_) | Expr::Array(_)),
    }
}

/// Does step 3.
struct Remainder<'s, 'a>(&'s mut Analyzer<'a>);

impl ast::Visitor for Remainder<'_, '_> {
    type Break = ();

    fn pre_visit_expr(&mut self, tree: &Expr) -> ControlFlow<()> {
        let Some(survey) = &self.0.survey else { return ControlFlow::Continue(()) };
        let pending = visit_expressions(tree, |part| match survey.places.get(part) {
            Some(place) if place.is_pending => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        });
        if pending.is_break() {
            drop(self.0.expr(tree));
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { name, args: Some(list), .. } = factor {
            drop(self.0.exprs(list.args.iter().filter_map(sql::ast::plain)));
            self.0.survey_call(name, &list.args);
        }
        ControlFlow::Continue(())
    }
}
