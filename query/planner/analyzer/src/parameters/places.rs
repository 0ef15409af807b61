//! The places in which the parameters of a statement stand, in the order of its text.
//!
//! A cast declares the type of its parameter, and LIMIT declares `bigint`. These declarations are
//! read here, so that a statement with thousands of casts needs no analysis for them. Every other
//! fact about a place comes from the analysis, in `survey`.

use std::collections::HashMap;
use std::ops::ControlFlow;

use datafusion::arrow::datatypes::DataType;
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, Expr};
use datafusion::sql::sqlparser::tokenizer::Location;
use sql::ast::{bare, element_type};
use sql::visit::{SyntaxNode, visit};
use values::export::{array_of, type_named};
use values::parameter::placeholder;
use values::pg_type as pg;
use values::types::short_name;
use values::wire_type::WireType;

/// The type that one place demands of a parameter. It holds in all its places, also in earlier ones.
#[derive(Clone, Copy, Debug)]
pub struct Demand {
    pub(super) oid: i32,
    /// Whether clients are told `int4`, but the value is read in 64 bits.
    pub(super) is_wide: bool,
    /// How many places come before it. Of several demands, the first counts.
    pub(super) rank: usize,
    /// Whether the type that the analyzer infers by PostgreSQL's rules may overrule it.
    pub is_weak: bool,
}

/// One occurrence of a parameter.
#[derive(Debug, Default)]
pub struct Place {
    /// The position of the parameter: 0 for `$1`.
    pub parameter: usize,
    /// Whether the value is only compared here, or tested for NULL.
    pub is_compared: bool,
    /// Whether it may be compared with a `citext`.
    pub is_beside_citext: bool,
    pub(super) demand: Option<Demand>,
    /// The rank of its select list, if it is an operand of a whole item.
    pub(super) list_rank: Option<usize>,
    /// Whether the survey has yet to reach it.
    pub(super) is_pending: bool,
    /// Whether it is an operand of a computation, unlike one that is compared or stands alone.
    is_computed_with: bool,
}

/// All places of a statement.
#[derive(Debug, Default)]
pub struct Places {
    pub(super) all: Vec<Place>,
    indexes: HashMap<PlaceKey, usize>,
}

/// The position of a parameter, and where it is written. Copies of a tree keep both.
type PlaceKey = (usize, Location);

impl Demand {
    pub(super) fn new(oid: i32, rank: usize) -> Self {
        Self { oid, rank, is_wide: false, is_weak: false }
    }

    /// Returns the OID that clients are told for its parameter, which is read as `form`.
    pub fn described_oid(self, form: &DataType) -> Option<i32> {
        let ty = WireType::built_in(self.oid)?;
        let is_hidden_by_form = WireType::of_form(&ty.declared_form()?).oid != self.oid
            || ty.element().oid == pg::NUMERIC
            || (self.oid == pg::INT4 && !self.is_weak && *form == DataType::Int64);
        Some(if is_hidden_by_form { self.oid } else { WireType::of_form(form).oid })
    }

    /// Returns the physical type that its parameter is read as.
    pub fn form(self) -> Option<DataType> {
        WireType::built_in(if self.is_wide { pg::INT8 } else { self.oid })?.declared_form()
    }
}

impl Places {
    /// Finds the places within a node, with the types that are declared there.
    pub fn find(node: &impl SyntaxNode) -> Self {
        let mut finder = PlaceFinder::default();
        let walked = visit(node, &mut finder);
        debug_assert!(walked.is_continue());
        finder.places
    }

    /// Returns them in the order of the text.
    pub fn all(&self) -> &[Place] {
        &self.all
    }

    /// Returns the place that an expression is.
    pub fn get(&self, tree: &Expr) -> Option<&Place> {
        self.index_of(tree).map(|index| &self.all[index])
    }

    /// Returns the highest number of a parameter.
    pub fn parameters_count(&self) -> usize {
        self.all.iter().map(|place| place.parameter + 1).max().unwrap_or(0)
    }

    /// Asks the survey for all places of the parameters at some positions.
    pub fn request(&mut self, is_wanted: impl Fn(usize) -> bool) {
        self.all.iter_mut().for_each(|place| place.is_pending = is_wanted(place.parameter));
    }

    /// Asks the survey for the places that may still demand a type of an undeclared parameter.
    pub fn request_demands(&mut self, declared: &[Option<DataType>]) {
        let demands = self.demands();
        for (index, place) in self.all.iter_mut().enumerate() {
            let rank = place.list_rank.unwrap_or(index);
            place.is_pending = place.is_computed_with
                && declared.get(place.parameter).is_none_or(Option::is_none)
                && demands[place.parameter].is_none_or(|demand| rank <= demand.rank);
        }
    }

    /// Returns the position of the parameter of each place that the survey has yet to reach.
    pub fn pending(&self) -> impl Iterator<Item = usize> {
        self.all.iter().filter(|place| place.is_pending).map(|place| place.parameter)
    }

    /// Returns the demand that counts for each parameter.
    pub fn demands(&self) -> Vec<Option<Demand>> {
        let mut chosen: Vec<Option<Demand>> = vec![None; self.parameters_count()];
        let mut first_places = vec![None; chosen.len()];
        for (index, place) in self.all.iter().enumerate() {
            let first_place = *first_places[place.parameter].get_or_insert(index);
            let Some(mut demand) = place.demand else { continue };
            // Arithmetic leaves the type to an earlier place.
            let is_arithmetic = demand.is_wide;
            if is_arithmetic {
                demand.rank = place.list_rank.unwrap_or(demand.rank);
                demand.is_wide = place.list_rank.is_none();
                if first_place < demand.rank {
                    continue;
                }
            }
            // An earlier place may keep the fraction or the time of day that these types lack.
            let is_coarse = matches!(demand.oid, pg::INT2 | pg::INT4 | pg::INT8 | pg::DATE);
            demand.is_weak |= first_place < demand.rank && is_coarse;
            // LIMIT and a select list come before the first place within them.
            if chosen[place.parameter].is_none_or(|earlier| demand.rank <= earlier.rank) {
                chosen[place.parameter] = Some(demand);
            }
        }
        chosen
    }

    pub(super) fn index_of(&self, tree: &Expr) -> Option<usize> {
        self.indexes.get(&key_of(tree)?).copied()
    }
}

/// Returns the physical type of each parameter: the declared one, or else the demanded one.
pub fn declared_or_demanded(
    declared: &[Option<DataType>],
    demands: &[Option<Demand>],
) -> Vec<Option<DataType>> {
    let form =
        |at: usize| declared.get(at).cloned().flatten().or_else(|| (*demands.get(at)?)?.form());
    (0..demands.len().max(declared.len())).map(form).collect()
}

/// Returns whether an expression compares its operands.
pub(super) fn is_comparison(tree: &Expr) -> bool {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    matches!(
        tree,
        Expr::BinaryOp { op: Eq | NotEq | Lt | LtEq | Gt | GtEq, .. }
            | Expr::Between { .. }
            | Expr::InList { .. }
            | Expr::InSubquery { .. }
            | Expr::AnyOp { .. }
            | Expr::AllOp { .. }
            | Expr::IsDistinctFrom(..)
            | Expr::IsNotDistinctFrom(..)
            | Expr::IsNull(_)
            | Expr::IsNotNull(_)
    )
}

#[derive(Default)]
struct PlaceFinder {
    places: Places,
    /// What a cast, a LIMIT or a select list says of a place that the walk has not reached yet.
    ahead: HashMap<PlaceKey, Place>,
    /// For each node around the current one, whether it computes with its operands.
    computes: Vec<bool>,
}

impl PlaceFinder {
    fn declare(&mut self, operand: &Expr, oid: impl FnOnce() -> Option<i32>) {
        if let Some(key) = key_of(bare(operand)) {
            let rank = self.places.all.len();
            self.ahead.entry(key).or_default().demand = oid().map(|oid| Demand::new(oid, rank));
        }
    }

    fn leave(&mut self) -> ControlFlow<()> {
        self.computes.pop();
        ControlFlow::Continue(())
    }
}

impl ast::Visitor for PlaceFinder {
    type Break = ();

    fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
        let mut counts = Vec::from_iter(query.fetch.iter().flat_map(|fetch| &fetch.quantity));
        if let Some(ast::LimitClause::LimitOffset { limit, offset, limit_by: _ }) =
            &query.limit_clause
        {
            counts.extend(limit.iter().chain(offset.iter().map(|offset| &offset.value)));
        }
        counts.into_iter().for_each(|count| self.declare(count, || Some(pg::INT8)));
        self.computes.push(false);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &ast::Query) -> ControlFlow<()> {
        self.leave()
    }

    fn pre_visit_select(&mut self, select: &ast::Select) -> ControlFlow<()> {
        for item in &select.projection {
            if let ast::SelectItem::UnnamedExpr(expr)
            | ast::SelectItem::ExprWithAlias { expr, alias: _ } = item
                && let Expr::BinaryOp { left, right, .. } = expr
            {
                for key in key_of(left).into_iter().chain(key_of(right)) {
                    self.ahead.entry(key).or_default().list_rank = Some(self.places.all.len());
                }
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, _: &ast::TableFactor) -> ControlFlow<()> {
        self.computes.push(true);
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, _: &ast::TableFactor) -> ControlFlow<()> {
        self.leave()
    }

    fn pre_visit_expr(&mut self, tree: &Expr) -> ControlFlow<()> {
        let is_computed_with = self.computes.last() == Some(&true);
        if let Some(key) = key_of(tree).filter(|key| !self.places.indexes.contains_key(key)) {
            let place = self.ahead.remove(&key).unwrap_or_default();
            self.places.indexes.insert(key, self.places.all.len());
            self.places.all.push(Place { parameter: key.0, is_computed_with, ..place });
        }
        if let Expr::Cast { expr, data_type, array: false, .. } = tree {
            self.declare(expr, || type_oid(data_type));
        }
        self.computes.push(match tree {
            Expr::Nested(_) => is_computed_with,
            Expr::Cast { .. } => false,
            other => !is_comparison(other),
        });
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _: &Expr) -> ControlFlow<()> {
        self.leave()
    }
}

fn key_of(tree: &Expr) -> Option<PlaceKey> {
    let Expr::Value(ast::ValueWithSpan { value: ast::Value::Placeholder(name), span }) = tree
    else {
        return None;
    };
    Some((placeholder(name)? - 1, span.start))
}

/// Returns the OID of the type of a cast, if that decides how a parameter is read.
fn type_oid(data_type: &ast::DataType) -> Option<i32> {
    let short = |data_type: &ast::DataType| {
        let written = data_type.to_string().to_lowercase();
        let bare = written.split('(').next().unwrap_or_default().trim().to_owned();
        // What stands behind the digits of a type says which it is: `timestamp(3) with time zone`.
        let rest =
            written.rsplit(')').next().filter(|rest| written.contains(')') && !rest.is_empty());
        let whole = format!("{bare}{}", rest.unwrap_or_default());
        type_named(short_name(&whole)).filter(|oid| ![pg::BPCHAR, pg::NAME].contains(oid))
    };
    let oid = match data_type {
        ast::DataType::Array(element) => array_of(short(element_type(element)?)?)?,
        scalar => short(scalar)?,
    };
    WireType::built_in(oid)?.declared_form().map(|_| oid)
}
