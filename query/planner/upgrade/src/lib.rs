//! Rewrites the SQL that releases up to 0.5.0 stored, so that it keeps its meaning.
//!
//! Their default rules were not PostgreSQL's: `0.1` was a double, and `a[-1]` the last element.
//! A closed list of rules says the same in today's SQL:
//!
//! ```text
//! SELECT avg(n), n * 0.1, extract(hour FROM t) / 12
//! SELECT avg(n::float8), n * 0.1::float8, date_part('hour', t)::integer / 12
//! ```
//!
//! An expression is rewritten from its leaves up, and the present analyzer gives the types of its
//! operands through [`Scope`]. Whatever no rule covers gets PostgreSQL's meaning, or its error.
//! Invariant: a text is rewritten once, because a rule may apply to its own result.
//!
//! | module        | rewrites                                                 |
//! |---------------|----------------------------------------------------------|
//! | `aggregates`  | sums, means and variances                                |
//! | `buckets`     | `time_bucket` and gap filling                            |
//! | `containers`  | arrays and JSON                                          |
//! | `early_views` | what only versions 0.1.0 and 0.2.0 read in another way   |
//! | `first_last`  | the order of `first` and `last`                          |
//! | `fractions`   | literals with a point                                    |
//! | `mixed_types` | operands that PostgreSQL refuses to mix                  |
//! | `numbers`     | arithmetic, and functions and casts of numbers           |
//! | `queries`     | select lists, `ORDER BY` and set operations              |
//! | `spellings`   | `current_time`, `@@` and `N'…'`                          |
//! | `strings`     | `char(n)`, `bytea` and regular expressions               |
//! | `times`       | parts and casts of times, and frames of times            |
//! | `windows`     | named windows                                            |
//! | `tree`        | nothing: it reads and builds the trees for the others    |

mod aggregates;
mod buckets;
mod containers;
pub mod early_views;
mod first_last;
mod fractions;
mod mixed_types;
mod numbers;
pub mod queries;
mod spellings;
mod strings;
mod times;
mod tree;
mod windows;

use std::ops::ControlFlow;

use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{Expr, Query, VisitorMut};
use values::sql_type::SqlType;

pub use aggregates::is_marked_sum;
pub use windows::write_out_windows;

/// The place of an expression in its query.
pub trait Scope {
    /// Returns the type of a rewritten expression; `None` if it is not valid.
    fn type_of(&mut self, expression: &Expr) -> Option<SqlType>;

    /// Returns the value of a rewritten expression, if that is constant.
    fn value_of(&mut self, expression: &Expr) -> Option<ScalarValue>;

    /// Describes the `SELECT` that the expression belongs to.
    fn enclosing_select(&self) -> Select;

    /// Rewrites a subquery.
    fn upgrade_subquery(&mut self, query: &mut Query);
}

/// The facts of one `SELECT` that decide the meaning of its calls.
#[derive(Clone, Copy, Debug)]
pub struct Select {
    pub reads_series_table: bool,
    pub reads_hypertable: bool,
    /// Whether it fills gaps by another function than `time_bucket_gapfill`.
    pub has_own_windows: bool,
}

/// The rules by which an old release has read a text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OldRules {
    /// The default ones, to which all modules apply.
    #[default]
    Cnosdb,
    /// PostgreSQL's, with CnosDB's own `time_bucket`, gap filling, `first` and `last`.
    Postgresql,
    /// PostgreSQL's and TimescaleDB's, also for series tables and for all gap filling.
    Timescale,
}

/// Facts of the whole text that some rules need.
#[derive(Clone, Copy, Debug, Default)]
pub struct Facts {
    pub rules: OldRules,
    /// Whether it reads `generate_series`, whose integers had 64 bits.
    pub has_series: bool,
    /// Whether it is a view whose aggregates must stay the same calls, because their states are stored.
    pub keeps_states: bool,
    /// The types of the second arguments of `first` and `last` that give no order, as in early versions.
    pub unordered_types: &'static [i32],
}

/// Rewrites an expression.
pub fn expression(tree: &mut Expr, scope: &mut dyn Scope, facts: Facts) {
    let mut rewriter = Rewriter { scope, facts, subquery_depth: 0 };
    let walked = sql::visit::visit_mut(tree, &mut rewriter);
    debug_assert!(walked.is_continue(), "nothing stops the walk");
}

/// Applies the rules to each node of an expression. They are its methods, in the modules.
struct Rewriter<'a> {
    scope: &'a mut dyn Scope,
    facts: Facts,
    subquery_depth: usize,
}

impl Rewriter<'_> {
    /// Returns the type of a rewritten operand, which is unknown if that is not valid.
    fn type_of(&mut self, operand: &Expr) -> SqlType {
        self.scope.type_of(operand).unwrap_or_else(|| SqlType::of(values::sql_type::UNKNOWN))
    }

    fn is_valid(&mut self, expression: &Expr) -> bool {
        self.scope.type_of(expression).is_some()
    }

    fn of_early_order(&mut self, node: &Expr) -> Option<Expr> {
        let types = self.facts.unordered_types;
        early_views::ordered_by_first(node, |value| {
            !types.is_empty() && types.contains(&self.type_of(value).oid())
        })
    }

    /// Rewrites a node whose operands are rewritten.
    fn rewrite(&mut self, node: &mut Expr) {
        if self.facts.rules != OldRules::Cnosdb {
            let rules = [Self::of_first_or_last, Self::of_buckets, Self::of_spellings];
            if let Some(new) = rules.into_iter().find_map(|rule| rule(self, node)) {
                *node = new;
            }
            return;
        }
        // These rules change the operands.
        self.fractions_to_doubles(node);
        self.trim_padding(node);
        self.frame_in_months(node);
        strings::keep_precedence(node);
        // The first of these that applies replaces the node.
        let rules = [
            Self::of_early_order,
            Self::of_first_or_last,
            Self::of_buckets,
            Self::of_spellings,
            Self::of_aggregates,
            Self::of_times,
            Self::of_numbers,
            Self::of_strings,
            Self::of_containers,
            Self::of_mixed_types,
        ];
        if let Some(new) = rules.into_iter().find_map(|rule| rule(self, node)) {
            *node = new;
        }
    }
}

impl VisitorMut for Rewriter<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if self.subquery_depth == 0 {
            self.scope.upgrade_subquery(query);
        }
        self.subquery_depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.subquery_depth -= 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, node: &mut Expr) -> ControlFlow<()> {
        if self.subquery_depth == 0 {
            self.rewrite(node);
        }
        ControlFlow::Continue(())
    }
}
