//! The joins of an old text whose first word is an alias today.
//!
//! Releases up to 0.5.0 read `t ANTI JOIN u` as `t LEFT ANTI JOIN u`, and ignored the word in
//! `t GLOBAL JOIN u`. They took these words for aliases only behind AS or in quotes.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::JoinOperator::{Anti, Join, LeftAnti, LeftSemi, Semi};
use datafusion::sql::sqlparser::ast::{
    Query, Select, TableAlias, TableFactor, TableWithJoins, VisitorMut,
};
use datafusion::sql::sqlparser::keywords::Keyword as K;

use crate::visit::visit_mut;

/// Returns whether two words may be such a beginning of a join.
pub(super) fn begins_join(word: K, next: K) -> bool {
    match word {
        K::ANTI | K::SEMI => next == K::JOIN,
        K::GLOBAL => {
            matches!(next, K::CROSS | K::FULL | K::INNER | K::JOIN | K::LEFT | K::RIGHT)
                || matches!(next, K::ANTI | K::ASOF | K::NATURAL | K::SEMI)
        }
        _ => false,
    }
}

/// Gives the joins of an old query their meaning back.
pub fn restore_joins(query: &mut Query) {
    let walked = visit_mut(query, &mut OldJoins);
    debug_assert!(walked.is_continue(), "nothing stops the walk");
}

struct OldJoins;

impl VisitorMut for OldJoins {
    type Break = ();

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        select.from.iter_mut().for_each(restore);
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::NestedJoin { table_with_joins, .. } = factor {
            restore(table_with_joins);
        }
        ControlFlow::Continue(())
    }
}

fn restore(from: &mut TableWithJoins) {
    let mut left = &mut from.relation;
    for join in &mut from.joins {
        match (take_join_word(left).as_deref(), &join.join_operator) {
            (Some("anti"), Join(on)) | (Some(_), Anti(on)) => {
                join.join_operator = LeftAnti(on.clone());
            }
            (Some("semi"), Join(on)) | (Some(_), Semi(on)) => {
                join.join_operator = LeftSemi(on.clone());
            }
            _ => {}
        }
        left = &mut join.relation;
    }
}

/// Removes an alias that was the first word of a join, and returns it in lower case.
fn take_join_word(factor: &mut TableFactor) -> Option<String> {
    let (TableFactor::Table { alias, .. }
    | TableFactor::Derived { alias, .. }
    | TableFactor::Function { alias, .. }
    | TableFactor::NestedJoin { alias, .. }
    | TableFactor::Pivot { alias, .. }
    | TableFactor::UNNEST { alias, .. }
    | TableFactor::Unpivot { alias, .. }) = factor
    else {
        return None;
    };
    let word = |alias: &TableAlias| alias.name.value.to_ascii_lowercase();
    let is_join_word = |alias: &mut TableAlias| {
        !alias.explicit
            && alias.name.quote_style.is_none()
            && matches!(word(alias).as_str(), "anti" | "global" | "semi")
    };
    alias.take_if(is_join_word).as_ref().map(word)
}
