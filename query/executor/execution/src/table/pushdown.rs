//! What storage answers of a filter: a range of times, a choice of series, and tests of values.

use std::sync::Arc;

use cluster::{SeriesFilter, TagTest, ValueTest};
use datafusion::arrow::datatypes::DataType;
use datafusion::catalog::Session;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::{Cast, InList};
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::FilterExec;
use expressions::walk::Walk;
use model::time::DAY_NS;
use model::{ColumnId, ColumnKind, DeclaredType, TimeRange};

use crate::apply::parameters::reads_parameters;
use crate::lazy_conditions::lazy_filter;
use crate::scan::TskvScanExec;
use crate::table::key_filter::KeyCondition;
use crate::table::{ReadTable, declared, lookups, tag_tests, value_tests};

/// With more keys on the other side of a join, all series are read.
const JOIN_KEYS_MAX: usize = 10_000;

/// What of a filter storage answers by itself: exactly, but for values, of which it may give more.
#[derive(Clone, Debug, Default)]
pub(super) struct PushedFilter {
    pub times: Option<TimeRange>,
    pub tags: SeriesFilter,
    pub values: Vec<ValueTest>,
    pub lookup: Option<cluster::Lookup>,
    /// Whether it keeps more rows than the filter.
    pub is_loose: bool,
}

impl PushedFilter {
    fn term(column: ColumnId, values: Vec<Option<String>>) -> Self {
        let terms = vec![(column, values)];
        Self { tags: SeriesFilter { terms, ..SeriesFilter::default() }, ..Self::default() }
    }

    fn tests(column: ColumnId, tests: Vec<TagTest>) -> Self {
        let tests = tests.into_iter().map(|test| (column, test)).collect();
        Self { tags: SeriesFilter { tests, ..SeriesFilter::default() }, ..Self::default() }
    }
}

impl ReadTable {
    /// Returns whether a filter still has a form that storage answers. Rules may rewrite it after it was pushed down.
    pub(super) fn is_still_pushed(&self, filter: &Expr) -> bool {
        let has_slots = filter.exists(|part| Ok(matches!(part, Expr::Placeholder(_))));
        has_slots.unwrap_or(true) || reads_parameters(filter) || self.push(filter).is_some()
    }

    pub(super) fn finds_keys(&self, condition: &KeyCondition) -> bool {
        condition.sample().is_some_and(|sample| self.push(&sample).is_some())
    }

    /// Returns what storage answers of the keys of joins, by each condition alone.
    pub(super) fn push_keys(&self) -> Vec<PushedFilter> {
        let mut pushed = Vec::new();
        for filter in self.key_filters.iter().flat_map(|filter| filter.apart()) {
            let is_listed = |one: &KeyCondition| {
                one.is_column_equality() && !self.is_of_time(&one.operand) && self.finds_keys(one)
            };
            let list = filter.conditions().iter().all(is_listed);
            let list = list.then(|| self.push(&filter.exact(JOIN_KEYS_MAX)?)).flatten();
            if list.as_ref().is_none_or(|list| list.values.is_empty() && list.tags.terms.is_empty())
            {
                pushed.extend(filter.bounds().iter().filter_map(|end| self.push(end)));
            }
            pushed.extend(list);
        }
        pushed
    }

    /// Returns whether an expression reads the time column.
    pub(super) fn is_of_time(&self, expr: &Expr) -> bool {
        expr.column_refs().iter().any(|column| column.name == self.table.time_name())
    }

    pub(super) fn push(&self, filter: &Expr) -> Option<PushedFilter> {
        let pushed = self.push_plain(filter).or_else(|| self.push_derived(filter));
        match lookups::lookup(&self.table, &self.schema, filter) {
            None => pushed,
            lookup => Some(PushedFilter { lookup, ..pushed.unwrap_or_default() }),
        }
    }

    /// Returns what storage answers of a comparison of a column with constants.
    pub(super) fn push_plain(&self, filter: &Expr) -> Option<PushedFilter> {
        match filter {
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
                match (left.as_ref(), right.as_ref()) {
                    (compared, Expr::Literal(literal, _)) => {
                        self.push_comparison(compared, *op, literal)
                    }
                    (Expr::Literal(literal, _), compared) => {
                        self.push_comparison(compared, op.swap()?, literal)
                    }
                    _ => None,
                }
            }
            Expr::InList(InList { expr, list, negated }) => {
                let tag = self.table.column(expr.try_as_col()?.name())?;
                let values = list.iter().map(|value| match value {
                    Expr::Literal(literal, _) => declared::spelling(tag, literal),
                    _ => None,
                });
                let (tag, values) = (self.tag(expr)?, values.collect::<Option<Vec<String>>>()?);
                Some(if *negated {
                    PushedFilter::tests(tag, vec![TagTest::NoneOf(values)])
                } else {
                    PushedFilter::term(tag, values.into_iter().map(Some).collect())
                })
            }
            Expr::Like(like) => {
                let Expr::Literal(pattern, _) = like.pattern.as_ref() else { return None };
                let tests = tag_tests::like(like, &text(pattern)?)?;
                Some(PushedFilter::tests(self.tag(&like.expr)?, tests))
            }
            Expr::IsNull(expr) => Some(PushedFilter::term(self.tag(expr)?, vec![None])),
            Expr::IsNotNull(expr) => {
                Some(PushedFilter::tests(self.tag(expr)?, vec![TagTest::NoneOf(Vec::new())]))
            }
            _ => None,
        }
    }

    /// Returns what storage answers of `compared op literal`.
    pub(super) fn push_comparison(
        &self,
        compared: &Expr,
        op: Operator,
        literal: &ScalarValue,
    ) -> Option<PushedFilter> {
        let (compared, cast) = match compared {
            Expr::Cast(Cast { expr, field }) => (expr.as_ref(), Some(field.data_type())),
            other => (other, None),
        };
        let Expr::Column(column) = compared else { return None };
        let shown = self.schema.field_with_name(column.name()).ok()?.data_type();
        let column = self.table.column(column.name())?;
        match (column.kind, cast) {
            (ColumnKind::Time, None) => {
                let times = Some(range(op, stored_time(shown, literal)?)?);
                Some(PushedFilter { times, ..PushedFilter::default() })
            }
            (ColumnKind::Time, Some(DataType::Int64)) if shown.is_integer() => {
                self.push_comparison(compared, op, literal)
            }
            (ColumnKind::Tag, None) if op == Operator::Eq => Some(PushedFilter::term(
                column.id,
                vec![Some(declared::spelling(column, literal)?)],
            )),

            (ColumnKind::Tag, None)
                if column.declared == Some(DeclaredType::Integer) && op != Operator::NotEq =>
            {
                let number = declared::spelling(column, literal)?.parse().ok()?;
                Some(PushedFilter::tests(
                    column.id,
                    vec![tag_tests::compared_as_integer(op, number)?],
                ))
            }
            (ColumnKind::Tag, None) => {
                let test = tag_tests::compared(op, declared::spelling(column, literal)?)?;
                Some(PushedFilter::tests(column.id, vec![test]))
            }
            (ColumnKind::Field(field), _) => {
                let (comparison, number) = match cast {
                    None if column.exact_type.is_some() => {
                        let stored = declared::stored_constant(column, shown, literal)?;
                        value_tests::compared(field, op, &stored)?
                    }
                    None => value_tests::compared(field, op, literal)?,
                    // A `real` is stored as this double.
                    Some(DataType::Float64) if *shown == DataType::Float32 => {
                        value_tests::compared(field, op, literal)?
                    }
                    // Only the casts of an integer to a wider number keep its order and cannot fail.
                    Some(_) if !shown.is_integer() => return None,
                    Some(DataType::Int64) => value_tests::compared(field, op, literal)?,
                    Some(cast) => value_tests::compared_after_cast((field, cast), op, literal)?,
                };
                let values = vec![ValueTest { column: column.id, comparison, number }];
                Some(PushedFilter { values, ..PushedFilter::default() })
            }
            (ColumnKind::Time | ColumnKind::Tag, Some(_)) => None,
        }
    }

    /// Returns the tag that an expression is.
    fn tag(&self, expr: &Expr) -> Option<ColumnId> {
        let Expr::Column(column) = expr else { return None };
        let column = self.table.column(column.name())?;
        (column.kind == ColumnKind::Tag).then_some(column.id)
    }
}

fn text(literal: &ScalarValue) -> Option<String> {
    literal.try_as_str().flatten().map(str::to_owned)
}

/// Returns a literal as a time column of this type stores it.
fn stored_time(column: &DataType, literal: &ScalarValue) -> Option<i64> {
    match (column, literal) {
        // A zone only says how the literal was written: the number is an instant in UTC.
        (DataType::Timestamp(_, own), ScalarValue::TimestampNanosecond(at, zone)) => {
            at.filter(|_| own.is_some() == zone.is_some())
        }
        (DataType::Date32, ScalarValue::Date32(days)) => i64::from((*days)?).checked_mul(DAY_NS),
        _ if column.is_integer() && literal.data_type().is_integer() => {
            literal.cast_to(&DataType::Int64).ok()?.try_into().ok()
        }
        _ => None,
    }
}

/// Returns the times for which `time op at` holds.
pub(crate) fn range(op: Operator, at: i64) -> Option<TimeRange> {
    let all = TimeRange::ALL;
    let none = TimeRange { min: i64::MAX, max: i64::MIN };
    Some(match op {
        Operator::Eq => TimeRange { min: at, max: at },
        Operator::Lt => at.checked_sub(1).map_or(none, |max| TimeRange { max, ..all }),
        Operator::LtEq => TimeRange { max: at, ..all },
        Operator::Gt => at.checked_add(1).map_or(none, |min| TimeRange { min, ..all }),
        Operator::GtEq => TimeRange { min: at, ..all },
        _ => return None,
    })
}

/// Applies the filters that storage no longer answers to the rows of a scan.
pub(super) fn filtered(
    scan: TskvScanExec,
    filters: Vec<Expr>,
    state: &dyn Session,
) -> Result<Arc<dyn ExecutionPlan>> {
    let Some(filter) = conjunction(filters) else { return Ok(Arc::new(scan)) };
    let schema = DFSchema::try_from(scan.schema())?;
    let filter = lazy_filter(unnormalize_col(filter), &schema)?.is_true();
    Ok(Arc::new(FilterExec::try_new(state.create_physical_expr(filter, &schema)?, Arc::new(scan))?))
}
