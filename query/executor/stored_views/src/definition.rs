//! What the stored results of a view depend on, and why some views can have none.
//!
//! Invariant: two queries whose definitions have the same fingerprint compute the same results of the same rows.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};

use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Operator, TableScan, Volatility};
use execution::table::TskvTable;
use expressions::registry::{self, Role, Settings};
use expressions::walk::{Walk, WalkPlan};
use model::TableSchema;
use model::ordinary::KeyRules;
use model::routine::{self, Routine};
use ordinary_tables::read::OrdinaryRows;
use twox_hash::XxHash3_128;
use values::time_zone::Zone;

use crate::aggregation::{Aggregation, scans, source_id};
use crate::rows::ViewRows;
use crate::sides::Side;

/// Tells whether a user's function may read a table, whatever it declares.
type ReadsTables<'a> = &'a dyn Fn(&Routine) -> bool;

/// All that the results of an aggregation depend on.
#[derive(Clone, Debug)]
pub struct Definition {
    pub(crate) fingerprint: u128,
    /// Whether the zone of the session is part of it.
    pub follows_zone: bool,
    /// The series table at the bottom, below any other views.
    pub(crate) table: TskvTable,
    /// Those of the views below come first.
    pub(crate) sides: Vec<Side>,
}

/// What the expressions of a plan use.
#[derive(Default)]
struct Survey {
    hashed: Vec<u8>,
    columns: BTreeSet<String>,
    routines: Vec<String>,
    /// A function whose results change by themselves.
    varying: Option<String>,
    follows_zone: bool,
    follows_styles: bool,
    follows_bytea_output: bool,
}

impl Hasher for Survey {
    fn finish(&self) -> u64 {
        XxHash3_128::oneshot(&self.hashed) as u64
    }

    fn write(&mut self, bytes: &[u8]) {
        self.hashed.extend_from_slice(bytes);
    }
}

impl Definition {
    /// Takes the queries of a view and of the views that it reads, the functions of its tenant, and the table of
    /// its sealed states.
    ///
    /// # Errors
    /// The reason why its results cannot be stored.
    pub fn of(
        aggregation: &Aggregation,
        queries: &[&str],
        (routines, reads_tables): (Vec<&Routine>, ReadsTables<'_>),
        sealed: Option<OrdinaryRows>,
        zone: &Zone,
    ) -> Result<Self, String> {
        let (plan, mut survey) =
            (LogicalPlan::Aggregate(aggregation.node.clone()), Survey::default());
        (env!("CARGO_PKG_VERSION"), KeyRules::VERSION, queries).hash(&mut survey);
        let scans =
            survey.add_plan(&plan).and_then(|()| scans(&plan)).map_err(|it| it.to_string())?;
        survey.add_routines(routines, reads_tables);
        if let Some(name) = survey.varying {
            return Err(format!("it calls {name}(), which is not IMMUTABLE or reads tables"));
        }
        aggregation.store_window().ok_or(Self::NO_WINDOW)?;
        survey.follows_zone.then(|| zone.arrow()).hash(&mut survey);
        let styles = (zone.date_order().name(), zone.interval_style());
        survey.follows_styles.then_some(styles).hash(&mut survey);
        if survey.follows_bytea_output {
            zone.bytea_output().hash(&mut survey);
        }
        if aggregation.history.is_some() {
            return Err("it reads a view that has a history of final rows".to_owned());
        }
        if scans.iter().filter_map(source_id).count() > 1 {
            return Err("it reads more than one series table or materialized view".to_owned());
        }
        let (table, mut sides) = survey.add_source(&aggregation.source)?;
        for scan in scans.iter().filter(|scan| source_id(scan).is_none()) {
            let rows = ordinary(scan).ok_or_else(|| {
                format!("it reads \"{}\", whose changes are not recorded", scan.table_name.table())
            })?;
            let columns = survey.add_table(rows.table(), scan);
            sides.push(Side::joined(rows, columns, scan, aggregation));
        }
        sealed.as_ref().map(|rows| rows.table().id).hash(&mut survey);
        sides.extend(sealed.map(Side::sealed));
        Ok(Self {
            fingerprint: XxHash3_128::oneshot(&survey.hashed),
            follows_zone: survey.follows_zone,
            table,
            sides,
        })
    }

    /// The reason for a view without an aggregation by time.
    pub const NO_WINDOW: &str = "it does not group the rows of a series table or of a materialized view by a window \
        of their time, such as time_bucket or date_trunc, without ROLLUP, gap filling or overlap";
}

/// Returns whether the results of an aggregation may depend on the zone of the session.
pub(crate) fn follows_zone(aggregation: &Aggregation) -> bool {
    let mut survey = Survey::default();
    survey.add_plan(&LogicalPlan::Aggregate(aggregation.node.clone())).is_err()
        || survey.follows_zone
}

fn ordinary(scan: &TableScan) -> Option<OrdinaryRows> {
    source_as_provider(&scan.source).ok()?.downcast_ref().cloned()
}

impl Survey {
    fn add_source(&mut self, source: &TableScan) -> Result<(TskvTable, Vec<Side>), String> {
        if let Some(table) = TskvTable::of_scan(source) {
            self.add_table(table.definition(), source);
            return Ok((table, Vec::new()));
        }
        let lower = ViewRows::of_scan(source).and_then(|lower| lower.definition.clone().ok());
        let Definition { fingerprint, follows_zone, table, sides } = lower.ok_or_else(|| {
            format!("it reads \"{}\", which stores nothing", source.table_name.table())
        })?;
        fingerprint.hash(self);
        self.follows_zone |= follows_zone;
        Ok((table, sides.into_iter().map(Side::seen_from_above).collect()))
    }

    /// Returns the places of the columns that may be read.
    fn add_table(&mut self, table: &TableSchema, scan: &TableScan) -> Vec<usize> {
        let fields = scan.projected_schema.fields();
        let mut read: Vec<_> = (0..fields.len()).collect();
        read.retain(|at| self.columns.contains(fields[*at].name()));
        table.id.hash(self);
        for field in read.iter().map(|at| &fields[*at]) {
            table.column(field.name()).map(|column| column.id).hash(self);
            self.add_field(field);
        }
        read
    }

    fn add_field(&mut self, field: &Field) {
        (field.name(), BTreeMap::from_iter(field.metadata())).hash(self);
        match field.data_type() {
            DataType::Timestamp(unit, zone) => (unit, zone.is_some()).hash(self),
            other => other.hash(self),
        }
    }

    /// Adds the users' functions that are called, and those that their bodies name.
    fn add_routines(&mut self, mut unread: Vec<&Routine>, reads_tables: ReadsTables<'_>) {
        let mut open: Vec<_> =
            unread.extract_if(.., |one| self.routines.contains(&one.name)).collect();
        if let Some(one) = open.iter().find(|one| one.volatility != routine::Volatility::Immutable)
        {
            self.varying = Some(one.name.clone());
        }
        while let Some(routine) = open.pop() {
            format!("{routine:?}").hash(self);
            let body = routine.body.to_lowercase();
            let has_any = |words: &[&str]| words.iter().any(|word| body.contains(word));
            if reads_tables(routine)
                || has_any(&["now(", "current_", "_user", "clock_timestamp", "random("])
            {
                self.varying = Some(routine.name.clone());
            }
            if has_any(&["time", "date", "interval"]) {
                (self.follows_zone, self.follows_styles) = (true, true);
            }
            self.follows_bytea_output |=
                has_any(&["bytea", "convert_to", "decode", "digest", "sha"]);
            open.extend(unread.extract_if(.., |one| body.contains(&one.name.to_lowercase())));
        }
    }

    fn add_plan(&mut self, plan: &LogicalPlan) -> Result<()> {
        plan.inspect_with_subqueries(&mut |node| {
            let schema = std::cell::LazyCell::new(|| merge_schema(&node.inputs()));
            node.apply_expressions(|expr| {
                expr.apply(|part| {
                    self.add_expr(part);
                    if !matches!(part, Expr::Column(_) | Expr::Alias(_) | Expr::Literal(..)) {
                        self.add_settings(part, &schema)?;
                    }
                    Ok(TreeNodeRecursion::Continue)
                })
            })
        })
        .map(drop)
    }

    fn add_expr(&mut self, expr: &Expr) {
        let (name, signature) = match expr {
            Expr::Column(column) | Expr::OuterReferenceColumn(_, column) => {
                self.columns.insert(column.name.clone());
                return;
            }
            Expr::Literal(value, _) => return value.hash(self),
            Expr::ScalarFunction(call) => (call.name(), call.func.signature()),
            Expr::AggregateFunction(call) => (call.func.name(), call.func.signature()),
            _ => return,
        };
        name.hash(self);
        if let Expr::ScalarFunction(call) = expr
            && let Some(routine) = registry::routine_name(&call.func)
        {
            self.routines.push(routine.to_owned());
        } else if signature.volatility != Volatility::Immutable
            && !registry::has_role(expr, Role::AsofMatch)
        {
            self.varying = Some(name.trim_start_matches('_').to_owned());
        }
    }

    /// Notes whether one operation may ask for the zone of the session, or for how it writes times.
    fn add_settings(&mut self, expr: &Expr, schema: &DFSchema) -> Result<()> {
        let mut forms = vec![expr.get_type(schema)?];
        let is_plain = match expr {
            Expr::BinaryExpr(both) => {
                !matches!(both.op, Operator::Plus | Operator::Minus | Operator::StringConcat)
            }
            Expr::Cast(cast) => {
                let is_instant = |form: &DataType| matches!(form, DataType::Timestamp(_, Some(_)));
                (is_instant(&forms[0]) && is_instant(&cast.expr.get_type(schema)?))
                    || (matches!(forms[0], DataType::Interval(_))
                        && cast.expr.as_literal().is_some())
            }
            Expr::ScalarFunction(call) => match registry::scalar(&call.func).settings {
                Settings::Ignored => true,
                Settings::ReadWithArgument(at) => call
                    .args
                    .get(at)
                    .is_none_or(|argument| argument.as_literal().is_some_and(ScalarValue::is_null)),
                Settings::MayBeRead => false,
            },
            Expr::AggregateFunction(call) => registry::aggregate(&call.func).ignores_settings,
            Expr::TryCast(_) | Expr::WindowFunction(_) => false,
            _ => true,
        };
        if is_plain {
            return Ok(());
        }
        expr.apply_children(&mut |operand| {
            // A unit or a pattern is no time as text.
            let form = operand.get_type(schema)?;
            let is_word = matches!((expr, operand), (Expr::ScalarFunction(_), Expr::Literal(..)));
            forms.extend(Some(form).filter(|form| !(is_word && form.is_string())));
            Ok(TreeNodeRecursion::Continue)
        })?;
        let has = |test| forms.iter().any(|form| holds(form, test));
        self.follows_zone |= has(|form| matches!(form, DataType::Timestamp(_, Some(_))));
        self.follows_bytea_output |=
            has(|form| *form == DataType::Binary) && has(DataType::is_string);
        self.follows_styles |= has(DataType::is_temporal) && has(DataType::is_string);
        Ok(())
    }
}

/// Returns whether a type, or one within it, passes a test.
fn holds(form: &DataType, test: fn(&DataType) -> bool) -> bool {
    match form {
        DataType::List(item) => holds(item.data_type(), test),
        DataType::Struct(fields) => fields.iter().any(|field| holds(field.data_type(), test)),
        _ => test(form),
    }
}
