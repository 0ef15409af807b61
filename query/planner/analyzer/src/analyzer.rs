//! The state of one analysis, and its limits.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::SessionState;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, Volatility};
use expressions::rules::simplify::simplified;
use expressions::walk::Walk;
use model::sqlstate::STATEMENT_TOO_COMPLEX;
use model::user_type::UserType;
use typing::SqlType;
use values::error::{Error, Result};
use values::time_zone::Zone;

use crate::catalog::{Catalog, Mention, Resolved};
use crate::parameters::Found;
use crate::parameters::survey::Survey;
use crate::query::with::NamedQuery;
use crate::scope::{Level, Named, Sources};
use crate::typed::Typed;

/// The most nodes that a plan may have beyond those of the statement's own text: from views, from
/// WITH queries that are read more than once, and from operands that are repeated.
const GAINED_NODES_MAX: usize = 1 << 20;
/// What a query counts, for the operators that it becomes.
pub(crate) const QUERY_NODES: usize = 64;
/// What a node of a repeated operand counts, because one expression is slower to plan than many.
const COPY_NODES: usize = 4;

/// What takes twice the time with each level, in the analyzer or in the optimizer.
#[derive(Clone, Copy)]
pub(crate) enum Nested {
    Subqueries,
    Coalesces,
    RowComparisons,
    Views,
}

impl Nested {
    fn limit(self) -> (usize, &'static str) {
        match self {
            Self::Subqueries => (16, "subqueries are nested"),
            Self::Coalesces => (12, "calls of coalesce are nested"),
            Self::RowComparisons => (8, "comparisons of rows are nested"),
            Self::Views => (16, "views read views"),
        }
    }
}

/// What a view does not share with the query that reads it.
#[derive(Default)]
pub(crate) struct Context {
    /// Whether this is a materialized view, or is read by one.
    pub(crate) is_materialized: bool,
    /// The queries around the present place, the innermost last.
    pub(crate) levels: Vec<Level>,
    /// What WITH names, the innermost last.
    pub(crate) with: Vec<NamedQuery>,
    /// What `$1` and so on stand for within a template.
    pub(crate) arguments: Option<Vec<Typed>>,
    /// Whether this is a stored expression of a table.
    pub(crate) is_stored: bool,
    /// Whether `*` has the order of version 0.1.0 after USING.
    pub(crate) has_early_wildcards: bool,
    /// Whose rights tables are read with, if not those of the session.
    pub(crate) reader: Option<model::UserId>,
    /// Whether a locking clause applies to the view, and so to the tables in its FROM.
    pub(crate) is_locked: bool,
    /// The functions that the view is bound to.
    pub(crate) routines: Vec<model::routine::Routine>,
}

pub(crate) struct Analyzer<'a> {
    pub(crate) state: &'a SessionState,
    pub(crate) catalog: &'a dyn Catalog,
    pub(crate) zone: Zone,
    pub(crate) parameters: Found<'a>,
    /// Present if the analysis only looks at the places of parameters.
    pub(crate) survey: Option<Box<Survey>>,
    /// Present while an old stored text is rewritten.
    pub(crate) upgrade: Option<Box<crate::upgrade::Pass>>,
    pub(crate) context: Context,
    /// How many relations the statement reads so far.
    pub(crate) relations: usize,
    /// How many recursive terms have been analyzed a second time.
    pub(crate) repeated_terms: usize,
    /// Whether the plan would be another for other values of the parameters, or after a change of an enum type.
    pub(crate) is_specific: bool,
    /// Whether the result of a stable function, such as `now()`, may have become a part of the plan.
    pub(crate) has_folded_stable: Cell<bool>,
    /// Whether a call has the name of a user's function.
    pub(crate) names_routines: bool,
    /// The aliases of shared WITH queries that a write has copied, by their names.
    pub(crate) copies: HashMap<String, String>,
    /// The names of the WITH queries that are read and whose copies may differ, and of those that are read again.
    pub(crate) read_queries: HashSet<String>,
    pub(crate) queries_read_again: HashSet<String>,
    /// What a first analysis has found to be read again.
    pub(crate) shared_queries: HashSet<String>,
    /// Whether it has met a table whose columns are named by files.
    pub(crate) reads_files: bool,
    /// The kinds of table that the present FROM clause reads so far.
    pub(crate) sources: Sources,
    /// Whether a hypertable or a table with a column `time` is read.
    pub(crate) reads_series: bool,
    /// Whether a series table, a file or a system table is read. Their strings stand for other types too.
    pub(crate) has_loose_strings: bool,
    /// Whether the columns of files have their names in lower case.
    pub(crate) folds_files: bool,
    /// The keys of GROUP BY that are compared by a function of their values.
    pub(crate) keyed_types: HashMap<Expr, SqlType>,
    /// The items of FROM that need a mark. The first analysis finds them, and a second one adds it.
    pub(crate) marked: HashSet<String>,
    /// The records that are read from the texts in columns of composite types.
    pub(crate) stored_records: HashMap<datafusion::common::Column, Typed>,
    /// The composite types that the statement names or reads, each with the type of its records.
    pub(crate) composites: RefCell<Vec<(UserType, SqlType)>>,
    /// The fields of the rows of tables, each with the OID that clients are told.
    pub(crate) row_types: RefCell<Vec<(Arc<[SqlType]>, i32)>>,
    /// The fields of the records that stand for several columns of SET.
    pub(crate) assigned_rows: Vec<Arc<[SqlType]>>,
    pub(crate) declared_fields: RefCell<crate::expr::declared_fields::DeclaredFields>,
    pub(crate) readings: Vec<crate::Reading>,
    /// The forms of the calls of `time_bucket_gapfill` that fill nothing.
    pub(crate) unfilled_forms: HashSet<DataType>,
    /// Whether the statement so far has a call of `drop_chunks`.
    pub(crate) drops_chunks: bool,
    /// The plans of the views that it has read so far.
    pub(crate) view_plans: Vec<datafusion::logical_expr::LogicalPlan>,
    pub(crate) warning: Option<String>,
    pub(crate) restrictions: crate::from::restricted::Restrictions,
    names: UniqueNames,
    depths: [usize; 4],
    /// How many nodes the plan has so far, with views and WITH queries written out.
    pub(crate) nodes: usize,
    /// How many nodes the statement's own text has so far.
    pub(crate) own_nodes: usize,
    /// The levels of the highest operand so far of the present expression.
    pub(crate) height: usize,
}

/// Hands out names that differ from each other.
#[derive(Default)]
pub(crate) struct UniqueNames {
    taken: HashSet<String>,
    renamed: usize,
}

impl UniqueNames {
    /// Takes a name, and returns whether it was free.
    pub(crate) fn take(&mut self, name: &str) -> bool {
        self.taken.insert(name.to_owned())
    }

    /// Takes a name, with a number behind it if it is not free or `is_reserved`.
    pub(crate) fn like(&mut self, wanted: &str, is_reserved: impl Fn(&str) -> bool) -> String {
        let mut name = wanted.to_owned();
        while is_reserved(&name) || !self.take(&name) {
            self.renamed += 1;
            name = format!("{wanted}_{}", self.renamed);
        }
        name
    }
}

impl<'a> Analyzer<'a> {
    pub(crate) fn new(
        state: &'a SessionState,
        catalog: &'a dyn Catalog,
        parameters: Found<'a>,
    ) -> Self {
        let now = state.execution_props().query_execution_start_time;
        Self {
            state,
            catalog,
            zone: Zone::of_query(state.config_options())
                .with_now(now.and_then(|now| now.timestamp_nanos_opt())),
            parameters,
            survey: None,
            upgrade: None,
            context: Context::default(),
            relations: 0,
            repeated_terms: 0,
            is_specific: false,
            has_folded_stable: Cell::new(false),
            names_routines: false,
            copies: HashMap::new(),
            read_queries: HashSet::new(),
            queries_read_again: HashSet::new(),
            shared_queries: HashSet::new(),
            reads_files: false,
            sources: Sources::default(),
            reads_series: false,
            has_loose_strings: false,
            folds_files: false,
            keyed_types: HashMap::new(),
            marked: HashSet::new(),
            stored_records: Default::default(),
            composites: Default::default(),
            row_types: Default::default(),
            assigned_rows: Vec::new(),
            declared_fields: Default::default(),
            readings: Vec::new(),
            unfilled_forms: HashSet::new(),
            drops_chunks: false,
            view_plans: Vec::new(),
            warning: None,
            restrictions: Default::default(),
            names: UniqueNames::default(),
            depths: [0; 4],
            nodes: 0,
            own_nodes: 0,
            height: 0,
        }
    }

    /// Returns whether the present place is in a template, which has the plain rules of `templates`.
    pub(crate) fn is_in_template(&self) -> bool {
        self.context.arguments.is_some()
    }

    /// Returns whether the present place is in the statement, and not in a view or a template.
    pub(crate) fn is_in_own_text(&self) -> bool {
        !self.is_in_template() && self.depths[Nested::Views as usize] == 0
    }

    /// Returns whether the present place may be in a text that an old release has accepted and stored.
    pub(crate) fn may_be_stored(&self) -> bool {
        !self.is_in_own_text()
            || self.context.is_stored
            || self.upgrade.is_some()
            || self.catalog.may_be_stored()
    }

    pub(crate) fn report(&self, resolved: &Resolved<'_>) {
        if self.is_in_own_text() {
            self.catalog.report(resolved);
        }
    }

    /// Reports a column, and returns it.
    pub(crate) fn mention<'n>(&self, named: &'n Named, mention: Mention) -> &'n Named {
        self.restrictions.note_use(&named.column);
        self.report(&Resolved::Column { column: &named.column, name: &named.name, mention });
        named
    }

    /// Returns a name that no other relation or generated column of the statement has. An outer reference therefore
    /// means one level alone.
    pub(crate) fn unique_name(&mut self, wanted: &str) -> String {
        self.names.like(wanted, |_| false)
    }

    /// Returns one of PostgreSQL's types in its usual form; `None` if it has no values here.
    pub(crate) fn supported(&self, oid: i32) -> Option<SqlType> {
        let free = || SqlType::of_form(values::numeric::arrays::free_form());
        match oid {
            values::pg_type::NUMERIC => Some(free()),
            values::pg_type::NUMERIC_ARRAY => Some(free().array()),
            values::pg_type::XID8 | values::pg_type::REFCURSOR => {
                Some(SqlType::new(oid, values::pg_type::arrow_type(oid)))
            }
            _ => SqlType::of_oid(oid, self.zone.arrow()),
        }
    }

    /// Returns a type that is known to have values here.
    pub(crate) fn usual(&self, oid: i32) -> SqlType {
        self.supported(oid).unwrap_or_else(|| SqlType::new(oid, values::pg_type::arrow_type(oid)))
    }

    /// Analyzes something one level deeper.
    pub(crate) fn nested<T>(
        &mut self,
        what: Nested,
        analyze: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let (most, words) = what.limit();
        if self.depths[what as usize] == most {
            return Err(Error::new(
                STATEMENT_TOO_COMPLEX,
                format!("{words} more than {most} deep"),
            ));
        }
        self.depths[what as usize] += 1;
        let analyzed = analyze(self);
        self.depths[what as usize] -= 1;
        analyzed
    }

    /// Analyzes something that sees nothing of the present query. Its text is not the statement's.
    pub(crate) fn apart<T>(
        &mut self,
        context: Context,
        analyze: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let around = std::mem::replace(&mut self.context, context);
        let analyzed = analyze(self);
        self.context = around;
        analyzed.map_err(Error::without_place)
    }

    /// Counts nodes that are being analyzed, and fails if the statement has to stop.
    pub(crate) fn count_nodes(&mut self, count: usize) -> Result<()> {
        values::token::check()?;
        if self.depths[Nested::Views as usize] == 0 {
            self.own_nodes += count;
        }
        self.repeat_nodes(count)
    }

    /// Counts nodes that the plan gets once more.
    pub(crate) fn repeat_nodes(&mut self, count: usize) -> Result<()> {
        self.nodes += count;
        if self.nodes > self.own_nodes + GAINED_NODES_MAX {
            let message =
                "the plan is too large, because views, WITH queries or operands repeat too often";
            let hint = "compute a repeated operand in a subquery, and keep the rows of a repeated query in a temporary table";
            return Err(Error::new(STATEMENT_TOO_COMPLEX, message).hint(hint));
        }
        Ok(())
    }

    /// Returns a value for one more use in the same expression.
    pub(crate) fn copy(&mut self, value: &Typed) -> Result<Typed> {
        let mut count = 0;
        value.expr.apply(|_| {
            count += COPY_NODES;
            Ok(TreeNodeRecursion::Continue)
        })?;
        self.repeat_nodes(count)?;
        Ok(value.clone())
    }

    /// Computes an expression; `None` if it needs rows or parameters.
    pub(crate) fn constant(&self, expr: &Expr) -> Result<Option<ScalarValue>> {
        let value = self.peek(expr)?;
        let is_stable = |part: &Expr| {
            Ok(
                matches!(part, Expr::ScalarFunction(call) if call.func.signature().volatility == Volatility::Stable),
            )
        };
        if value.is_some() && expr.exists(is_stable)? {
            self.has_folded_stable.set(true);
        }
        Ok(value)
    }

    /// Does [`Self::constant`] for a caller that only chooses a physical type by the value.
    pub(crate) fn peek(&self, expr: &Expr) -> Result<Option<ScalarValue>> {
        if let Expr::Literal(value, _) = expr {
            return Ok(Some(value.clone()));
        }
        if expr.any_column_refs() || expr.contains_outer() {
            return Ok(None);
        }
        let context = SimplifyContext::builder()
            .with_config_options(Arc::clone(self.state.config_options()))
            .with_query_execution_start_time(
                self.state.execution_props().query_execution_start_time,
            );
        Ok(simplified(expr.clone(), context.build())?.as_literal().cloned())
    }
}
