//! The order of `first` and `last`.
//!
//! CnosDB's own calls went by their first argument, unless the types or a hypertable said otherwise.
//! A call is spelled out as `last_value(v ORDER BY time)` where today's plan has another aggregate,
//! because that decides among rows with the same key, and names the sealed states.

use datafusion::arrow::datatypes::DataType;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, Function, FunctionArgumentClause, FunctionArguments, Ident,
};
use sql::parser::fold;

use crate::tree::{called_of_extension, enclosed, fill, operands, operands_mut};
use crate::{OldRules, Rewriter};

impl Rewriter<'_> {
    pub(crate) fn of_first_or_last(&mut self, node: &Expr) -> Option<Expr> {
        let name = called_of_extension(node).filter(|name| name == "first" || name == "last")?;
        let (Expr::Function(call), Ok(arguments)) = (node, <[Expr; 2]>::try_from(operands(node)))
        else {
            return None;
        };
        let forms = arguments.each_ref().map(|argument| self.type_of(argument).form);
        let key_at = usize::from(self.was_ordered_by_second(&arguments[0], &forms));
        let (value, key) = (&arguments[1 - key_at], &arguments[key_at]);
        let is_of_series = self.scope.enclosing_select().reads_series_table;
        let is_key_first = |a: usize| is_of_series && is_time(&forms[a]) && !is_time(&forms[1 - a]);
        // Today's `first(value, key)` would take this value for the key.
        let is_misread = is_key_first(1 - key_at);
        let was_reversed = name == "last" && self.facts.rules == OldRules::Timescale;
        let has_other_aggregate = match was_reversed {
            true => is_of_series && self.facts.keeps_states,
            false => name == "last" && !is_of_series,
        };
        match call.over {
            None if was_reversed && (is_misread || has_other_aggregate) => {
                spelled_out(call, "first_value($1 ORDER BY $2 DESC)", [value, key])
            }
            None if is_misread || has_other_aggregate => {
                spelled_out(call, &format!("{name}_value($1 ORDER BY $2)"), [value, key])
            }
            Some(_) if is_misread => {
                let boxed = with_arguments(node, [&fill("ARRAY[$1]", &[value]), key]);
                Some(fill("($1)[1]", &[&boxed]))
            }
            _ if key_at == 1 || is_key_first(0) => None,
            _ => Some(with_arguments(node, [value, key])),
        }
    }

    fn was_ordered_by_second(&self, first: &Expr, [a, b]: &[DataType; 2]) -> bool {
        let reads_hypertable = self.scope.enclosing_select().reads_hypertable;
        let is_only_date = *b == DataType::Date32 && *a != DataType::Date32;
        match (is_time(a), is_time(b)) {
            _ if self.facts.rules == OldRules::Timescale => true,
            (true, false) => false,
            (false, is_second) if is_second || is_only_date => {
                reads_hypertable || !is_column_time(first)
            }
            _ => reads_hypertable,
        }
    }
}

fn is_time(form: &DataType) -> bool {
    matches!(form, DataType::Timestamp(..))
}

fn is_column_time(value: &Expr) -> bool {
    let is_called_time = |name: &Ident| fold(name) == "time";
    match sql::ast::bare(value) {
        Expr::Identifier(name) => is_called_time(name),
        Expr::CompoundIdentifier(parts) => parts.last().is_some_and(is_called_time),
        _ => false,
    }
}

fn with_arguments(call: &Expr, arguments: [&Expr; 2]) -> Expr {
    let mut call = call.clone();
    for (place, argument) in operands_mut(&mut call).into_iter().zip(arguments) {
        place.clone_from(argument);
    }
    call
}

/// Returns the call of a template with the clauses of an old one. It leaves out the rows without a key.
fn spelled_out(old: &Function, template: &str, [value, key]: [&Expr; 2]) -> Option<Expr> {
    let Expr::Function(mut new) = fill(template, &[value, key]) else { return None };
    let (FunctionArguments::List(list), FunctionArguments::List(old_list)) =
        (&mut new.args, &old.args)
    else {
        return None;
    };
    list.duplicate_treatment = old_list.duplicate_treatment;
    for clause in &old_list.clauses {
        match (clause, list.clauses.first_mut()) {
            (FunctionArgumentClause::OrderBy(more), Some(FunctionArgumentClause::OrderBy(all))) => {
                all.extend(more.iter().cloned());
            }
            (other, _) => list.clauses.push(other.clone()),
        }
    }
    let has_key = Box::new(fill("$1 IS NOT NULL", &[key]));
    new.filter = Some(match old.filter.as_deref().cloned().map(enclosed).map(Box::new) {
        Some(left) => Box::new(Expr::BinaryOp { left, op: BinaryOperator::And, right: has_key }),
        None => has_key,
    });
    new.null_treatment = old.null_treatment;
    Some(Expr::Function(new))
}
