//! The expressions of a definition (CHECK, DEFAULT, index keys and conditions), ready to be evaluated over rows.
//!
//! Planning takes longer than writing a row, so a session keeps those whose meaning does not change between statements.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, BooleanArray};
use datafusion::arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::execution::SessionState;
use datafusion::logical_expr::ColumnarValue;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, LogicalPlan, Volatility};
use datafusion::physical_plan::PhysicalExpr;
use execution::lazy_conditions::lazy_value;
use expressions::rules::float_matches::with_float_matches;
use expressions::rules::simplify::simplified;
use expressions::walk::Walk;
use model::ordinary::{Index, KeySettings};
use parking_lot::Mutex;
use sql::marks::is_old;
use table_definitions::define::RowsChange;
use typing::{SqlType, source_type};
use values::bytes::ByteaOutput;
use values::error::{Error, Result};
use values::interval_style::IntervalStyle;

use crate::batch::Parameters;
use crate::bound::Subplan;
use crate::expression::ExpressionCache;
use crate::table::RecentTables;
use crate::{Context, Table, TypedArray, batch_of, with_zone};

/// The most expressions that a session keeps.
const KEPT_MAX: usize = 256;
/// Volatile functions that depend on neither the statement nor the session.
pub const RANDOM: [&str; 3] = ["random", "uuid", "gen_random_uuid"];

/// The expressions that a session keeps.
#[derive(Debug, Default)]
pub struct Compiled {
    of_tables: Mutex<HashMap<Meaning, Option<Planned>>>,
    pub of_statements: ExpressionCache,
    pub targets: RecentTables,
}

/// An expression of a table's definition, which the session analyzes.
#[derive(Clone, Copy)]
pub enum TableExpression<'a> {
    /// A stored text.
    Stored(&'a str),
    /// `to_jsonb` of a stored text.
    AsJson(&'a str),
    /// The USING at a position, of a change of types.
    Conversion(&'a RowsChange, usize),
}

/// Such an expression, as the only column of an analyzed query.
pub struct AnalyzedExpression {
    /// The functions and the settings that it was analyzed with.
    pub state: SessionState,
    pub plan: LogicalPlan,
    /// That column, with its SQL type.
    pub columns: SchemaRef,
}

/// All that decides what an expression computes.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Meaning {
    text: String,
    columns: SchemaRef,
    styles: Styles,
    /// The zone, the order of dates and the style of intervals of the session.
    session: (String, &'static str, IntervalStyle),
    bytea_output: ByteaOutput,
}

/// Whose settings an expression follows.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Styles {
    /// Those of the writer.
    Session,
    /// The default styles of dates, intervals and bytes, so that all writers compute the same values.
    Default,
    /// Those of an index, with its zone.
    Stored(KeySettings),
}

impl Styles {
    /// Returns those of a generated column, or of an index that stores none.
    fn of_text(text: &str) -> Self {
        // The stored values and keys of an old text were computed in the styles of their writer.
        if is_old(text) { Self::Session } else { Self::Default }
    }
}

/// An expression, and whether later statements can use it.
#[derive(Clone, Debug)]
pub(super) struct Planned {
    pub(super) expression: Arc<dyn PhysicalExpr>,
    /// `None` if its physical type tells it.
    ty: Option<Arc<SqlType>>,
    is_reusable: bool,
}

impl Planned {
    /// Computes it over some rows.
    pub(super) fn evaluate(&self, rows: &RecordBatch) -> Result<TypedArray> {
        let values = evaluated(&self.expression, rows)?;
        Ok(TypedArray { values, ty: self.ty.as_deref().cloned() })
    }
}

impl Compiled {
    fn get(&self, meaning: &Meaning) -> Option<Option<Planned>> {
        self.of_tables.lock().get(meaning).cloned()
    }

    fn keep(&self, meaning: Meaning, expression: Option<Planned>) {
        let mut kept = self.of_tables.lock();
        if kept.len() >= KEPT_MAX {
            kept.clear();
        }
        kept.insert(meaning, expression);
    }
}

impl Context<'_> {
    /// Returns the expression of a generated column, for rows [`Self::in_zone`].
    pub(super) async fn expression(&self, table: &Table<'_>, text: &str) -> Result<Planned> {
        self.compile(table, text, Styles::of_text(text)).await
    }

    /// Returns a key or the predicate of an index, and rows as it reads them.
    pub(super) async fn part_of_index(
        &self,
        (table, index): (&Table<'_>, &Index),
        text: &str,
        rows: &RecordBatch,
    ) -> Result<(Arc<dyn PhysicalExpr>, RecordBatch)> {
        let styles = match (&index.key_rules, Styles::of_text(text)) {
            (None, styles) => styles,
            (Some(rules), Styles::Session) => Styles::Stored(rules.settings.clone()),
            (Some(_), _) => Styles::Stored(KeySettings::default()),
        };
        let rows = self.in_zone_of(&styles, rows)?;
        Ok((self.compile(table, text, styles).await?.expression, rows))
    }

    fn in_zone_of(&self, styles: &Styles, rows: &RecordBatch) -> Result<RecordBatch> {
        match styles {
            Styles::Stored(settings) => with_zone(rows, &settings.time_zone),
            Styles::Session | Styles::Default => self.in_zone(rows),
        }
    }

    pub(super) async fn compile(
        &self,
        table: &Table<'_>,
        text: &str,
        styles: Styles,
    ) -> Result<Planned> {
        let meaning = self.meaning(text, Arc::clone(&table.columns), styles.clone());
        if let Some(Some(kept)) = self.compiled.get(&meaning) {
            return Ok(kept);
        }
        let planned = self.plan_over(table, TableExpression::Stored(text), styles).await?;
        if planned.is_reusable {
            self.compiled.keep(meaning, Some(planned.clone()));
        }
        Ok(planned)
    }

    /// Returns whether all checks of a table are cached, and so can be evaluated twice without any
    /// effect. A session's first write of the table fills the cache.
    pub(super) fn has_compiled_checks(&self, table: &Table<'_>) -> bool {
        table.definition.checks.iter().all(|check| {
            let columns = Arc::clone(&table.columns);
            let meaning = self.meaning(&check.condition, columns, Styles::Session);
            matches!(self.compiled.get(&meaning), Some(Some(_)))
        })
    }

    /// Evaluates the condition of a check.
    pub(super) async fn condition(
        &self,
        table: &Table<'_>,
        text: &str,
        rows: &RecordBatch,
    ) -> Result<BooleanArray> {
        let condition = match self.compile(table, text, Styles::Session).await {
            // Only a query can call a user's function.
            Err(error) if error.sqlstate == model::sqlstate::FEATURE_NOT_SUPPORTED => {
                let condition = self.host.bind_check(table, text)?;
                return Box::pin(self.test(
                    &condition,
                    std::slice::from_ref(rows),
                    Parameters::NONE,
                ))
                .await;
            }
            compiled => compiled?.expression,
        };
        truth_values(&evaluated(&condition, &self.in_zone(rows)?)?)
    }

    /// Plans an expression over the columns of a table.
    pub(super) async fn plan_over(
        &self,
        table: &Table<'_>,
        expression: TableExpression<'_>,
        styles: Styles,
    ) -> Result<Planned> {
        let relation = (
            table.name(),
            self.in_zone_of(&styles, &RecordBatch::new_empty(Arc::clone(&table.columns)))?,
        );
        self.plan(Some(relation), expression, styles).await?.ok_or_else(|| {
            Error::unsupported(
                "a subquery, aggregate or sequence in an expression of a table's definition",
            )
        })
    }

    /// Evaluates an expression without columns for so many rows.
    pub(super) async fn repeat(
        &self,
        text: &str,
        subplan: &dyn Subplan,
        count: usize,
    ) -> Result<TypedArray> {
        let nothing = Arc::new(Schema::empty());
        let meaning = self.meaning(text, Arc::clone(&nothing), Styles::Session);
        let mut kept = self.compiled.get(&meaning);
        if kept.is_none() {
            let planned = self.plan(None, TableExpression::Stored(text), Styles::Session).await?;
            let reusable = planned.filter(|planned| planned.is_reusable);
            self.compiled.keep(meaning, reusable.clone());
            kept = Some(reusable);
        }
        let rows = batch_of(nothing, Vec::new(), count)?;
        match kept.flatten() {
            Some(expression) => expression.evaluate(&rows),
            None => Ok(TypedArray::from_column(&self.collect(subplan, &[rows], &[]).await?, 0)),
        }
    }

    fn meaning(&self, text: &str, columns: SchemaRef, styles: Styles) -> Meaning {
        let zone = &self.clock.zone;
        let session = (zone.name().to_owned(), zone.date_order().name(), zone.interval_style());
        Meaning {
            text: text.to_owned(),
            columns,
            styles,
            session,
            bytea_output: zone.bytea_output(),
        }
    }

    /// Returns `None` if only a query can compute the expression.
    pub(super) async fn plan(
        &self,
        relation: Option<(&str, RecordBatch)>,
        expression: TableExpression<'_>,
        styles: Styles,
    ) -> Result<Option<Planned>> {
        let AnalyzedExpression { state, plan, columns } =
            self.host.plan(relation, expression, styles).await?;
        let plan = state.analyzer().execute_and_check(plan, state.config_options(), |_, _| {})?;
        let LogicalPlan::Projection(projection) = plan else { return Ok(None) };
        let input = match projection.input.as_ref() {
            // The analyzer pads a bare `char(n)[]` above a projection of that column.
            LogicalPlan::Projection(inner) if matches!(inner.expr[..], [Expr::Column(_)]) => {
                inner.input.as_ref()
            }
            other => other,
        };
        let (LogicalPlan::SubqueryAlias(_) | LogicalPlan::EmptyRelation(_), [expression]) =
            (input, projection.expr.as_slice())
        else {
            return Ok(None);
        };
        let needs_query = expression.exists(|part| {
            Ok(match part {
                Expr::ScalarFunction(call) => call.func.as_async().is_some(),
                other => {
                    matches!(other, Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_))
                }
            })
        })?;
        if needs_query {
            return Ok(None);
        }
        let varies = expression.exists(|part| {
            Ok(matches!(part, Expr::ScalarFunction(call)
                if call.func.signature().volatility != Volatility::Immutable && !RANDOM.contains(&call.name())))
        })?;
        let schema = input.schema();
        let simplifying = SimplifyContext::builder()
            .with_schema(Arc::clone(schema))
            .with_config_options(Arc::clone(state.config_options()))
            .with_query_execution_start_time(state.execution_props().query_execution_start_time);
        let simplified = simplified(expression.clone().unalias(), simplifying.build())?;
        let guarded = lazy_value(with_float_matches(simplified, schema)?, schema)?;
        let expression = state.create_physical_expr(guarded, schema)?;
        let ty = columns.fields().first().and_then(|column| source_type(column)).map(Arc::new);
        Ok(Some(Planned { expression, ty, is_reusable: !varies }))
    }
}

pub(super) fn evaluated(
    expression: &Arc<dyn PhysicalExpr>,
    rows: &RecordBatch,
) -> Result<ArrayRef> {
    let values = expression.evaluate(rows)?;
    if let ColumnarValue::Scalar(value) = &values {
        values::token::check_room(value.size().saturating_mul(rows.num_rows()))?;
    }
    Ok(values.into_array(rows.num_rows())?)
}

pub(super) fn truth_values(values: &ArrayRef) -> Result<BooleanArray> {
    match values.data_type() {
        DataType::Boolean => Ok(values.as_boolean().clone()),
        DataType::Null => Ok(BooleanArray::new_null(values.len())),
        other => {
            let name = values::types::pg_name(other);
            Err(Error::new("42804", format!("a condition must be type boolean, not type {name}")))
        }
    }
}
