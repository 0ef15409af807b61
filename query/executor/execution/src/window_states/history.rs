//! What a table keeps of the rows that have outlived the TTL, and what a query is told if it cannot use that.
//!
//! Only aggregations by windows of time read history. Whether one fits is known after its scans are opened, so the
//! logical plan marks the scans that may be such; all others do not wake old buckets.

use std::sync::Arc;

use cluster::state_rows::StateSource;
use cluster::{Scan, ScanPart, ScanRequest};
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::logical_expr::expr::{AggregateFunction, InList};
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, lit};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use expressions::functions::keys::FIRST_OF_EQUAL;
use expressions::registry::{self, PartialState};
use expressions::walk::{Walk, WalkPlan};
use meta::{Catalog, Retained, StateLayers, States};
use model::time::{DAY_NS, Span, exact_span};
use model::windows::{WindowSet, window_of};
use model::{TableId, TableSchema, TimeRange};
use parking_lot::Mutex;

use crate::table::TskvTable;
use crate::window_states::grain::gcd;

/// What a scan has to tell its user; a rule may change it until the plan is complete.
pub(crate) type ScanNotice = Arc<Mutex<Option<String>>>;

/// Times past the TTL during which the same states are kept.
#[derive(Debug)]
pub struct Band {
    /// Those times.
    pub times: TimeRange,
    states: Vec<States>,
}

/// The part of a scan that has only window states, or has rows that only they may be made of.
#[derive(Clone, Debug)]
pub struct History {
    table: String,
    /// The times of the query's filters.
    asked: TimeRange,
    /// Whether the scans of its bands were opened.
    pub(crate) is_open: bool,
    /// The first time at which its scan of rows may have late ones, which lie in the bands too.
    pub(crate) late_from_ns: Option<i64>,
    parts: Vec<Part>,
    /// The longest steps that would do are named to the user.
    states: Vec<States>,
    /// The layers of its state rows, each with the times that are read.
    state_rows: Vec<(StateLayers, TimeRange)>,
    notice: ScanNotice,
}

#[derive(Clone, Debug)]
struct Part {
    scan: Scan,
    /// The times of its bucket.
    times: TimeRange,
    /// The times that are read of it.
    read: TimeRange,
    /// What the settings keep at its age; `None` within the TTL.
    wanted: Option<Vec<States>>,
    /// What the bucket has; `None` while it has rows.
    kept: Option<Vec<States>>,
}

/// Returns the bands of a table that overlap `expired` and have buckets, newest first.
pub fn bands(catalog: &Catalog, table: &TableSchema, expired: TimeRange, now: i64) -> Vec<Band> {
    let mut retained = catalog.retained(table.database);
    retained.retain(|one| one.states.are_of(table.id));
    retained.sort_by_key(|one| one.keep);
    // Bands meet where the windows of all steps do, so that none is counted twice.
    let unit_ns = retained
        .iter()
        .map(|one| one.states.step_ns())
        .fold(1, |unit, step| unit / gcd(unit, step) * step);
    let (mut bands, mut rest) = (Vec::new(), expired);
    for (at, one) in retained.iter().enumerate() {
        let oldest = one.oldest(now, unit_ns);
        let times = rest.intersect(&TimeRange { min: oldest, max: i64::MAX });
        if !times.is_empty() && !catalog.buckets(table.database, times).is_empty() {
            let states = retained[at..].iter().map(|Retained { states, .. }| states.clone());
            bands.push(Band { times, states: states.collect() });
        }
        let Some(before) = oldest.checked_sub(1) else { break };
        rest.max = rest.max.min(before);
    }
    bands
}

/// Returns the layers of a table's state rows, each with those of some times that it still keeps.
/// The ledger is that of `database`, which may have the notes of an open transaction.
pub fn state_rows(
    catalog: &Catalog,
    database: &meta::Database,
    table: &TableSchema,
    times: TimeRange,
    now: i64,
) -> Vec<(StateLayers, TimeRange)> {
    if !database.expired.has_state_rows(table.id) {
        return Vec::new();
    }
    let kept = TimeRange { min: times.min.max(catalog.history_start(table, now)), ..times };
    let all = database.expired.state_rows(table.id, kept).into_iter();
    all.map(|(layers, stored)| (layers, stored.intersect(&kept))).collect()
}

/// Returns the last of some times at which a table has only states, or `None` if there is no such time.
pub fn last_time(
    catalog: &Catalog,
    table: &TableSchema,
    times: TimeRange,
    now: i64,
) -> Option<i64> {
    let database = catalog.database_by_id(table.database)?;
    let last = database.visible_from(table.id, now).checked_sub(1);
    let expired = last.map_or(TimeRange::EMPTY, |max| TimeRange { min: i64::MIN, max });
    let expired = expired.intersect(&times);
    let newest =
        (!expired.is_empty()).then(|| bands(catalog, table, expired, now)).into_iter().flatten();
    let thin = catalog.buckets(table.database, times).into_iter().filter(|bucket| {
        let kept = bucket.thin.as_ref().map(States::all_of).unwrap_or_default();
        kept.iter().any(|states| states.are_of(table.id))
    });
    newest
        .map(|band| band.times.max)
        .chain(thin.map(|bucket| bucket.times.max.min(times.max)))
        .chain(state_rows(catalog, database, table, times, now).iter().map(|(_, read)| read.max))
        .max()
}

/// Returns what the downsampled bucket of a part has; `None` if it has rows.
pub fn kept_in(catalog: &Catalog, table: &TableSchema, part: &ScanPart) -> Option<Vec<States>> {
    let mut kept =
        States::all_of(catalog.bucket_of(table.database, part.times.min)?.thin.as_ref()?);
    kept.retain(|states| states.are_of(table.id));
    Some(kept)
}

impl History {
    /// Begins with the bands of a scan and its downsampled buckets within the TTL, which a raised TTL leaves.
    /// Returns `None` if there are neither, and no [`state_rows`].
    pub fn new(
        catalog: &Catalog,
        (table, asked): (&TableSchema, TimeRange),
        bands: &[Band],
        thin: Vec<ScanPart>,
        state_rows: Vec<(StateLayers, TimeRange)>,
    ) -> Option<Self> {
        let mut history = Self {
            table: table.name.clone(),
            asked,
            is_open: false,
            late_from_ns: None,
            parts: Vec::new(),
            states: bands.iter().flat_map(|band| band.states.clone()).collect(),
            state_rows,
            notice: ScanNotice::default(),
        };
        history
            .states
            .extend(history.state_rows.iter().flat_map(|(layers, _)| layers.states(table.id)));
        history.add(catalog, table, None, thin);
        history
            .states
            .extend(history.parts.iter().flat_map(|part| part.kept.iter().flatten().cloned()));
        if history.states.is_empty() {
            return None;
        }
        *history.notice.lock() = Some(history.left_out("its older times", &history.states));
        Some(history)
    }

    /// Adds the scans of its state rows.
    ///
    /// # Errors
    /// What the cluster says.
    pub async fn open_state_rows(
        &mut self,
        source: StateSource<'_>,
        request: &ScanRequest,
    ) -> cluster::Result<()> {
        for (layers, read) in &self.state_rows {
            let request = ScanRequest { times: *read, ..request.clone() };
            for ScanPart { times, scan } in
                Box::pin(source.open_state_rows(&request, layers)).await?
            {
                let days = window_of(read.min, DAY_NS).hull(&window_of(read.max, DAY_NS));
                let (times, kept) = (times.intersect(&days), Some(layers.states(request.table)));
                self.parts.push(Part { scan, times, read: times, wanted: None, kept });
            }
        }
        Ok(())
    }

    /// Adds the scans of a band.
    pub fn add(
        &mut self,
        catalog: &Catalog,
        table: &TableSchema,
        band: Option<&Band>,
        parts: Vec<ScanPart>,
    ) {
        for part in parts.into_iter().filter(|part| part.scan.counts().series > 0) {
            let (kept, wanted) =
                (kept_in(catalog, table, &part), band.map(|band| band.states.clone()));
            let read = band.map_or(part.times, |band| band.times.intersect(&part.times));
            self.parts.push(Part { scan: part.scan, times: part.times, read, wanted, kept });
        }
    }

    pub(crate) fn notice(&self) -> ScanNotice {
        Arc::clone(&self.notice)
    }

    /// Returns the times of its buckets.
    pub(crate) fn times(&self) -> TimeRange {
        let all = self.parts.iter().fold(TimeRange::EMPTY, |all, part| all.hull(&part.times));
        all.intersect(&self.asked)
    }

    /// Returns each scan with its times, and with the shortest step in which it has the tags and fields of a set.
    pub fn in_finest_steps(self, table: TableId, set: &WindowSet) -> Vec<(ScanPart, Option<i64>)> {
        let finest = |part: &Part| {
            let steps = part.kept.iter().chain(&part.wanted).flatten().map(States::step_ns);
            let has = |step_ns: &i64| {
                let need = States::Set(table, WindowSet { step_ns: *step_ns, ..set.clone() });
                covers(part.wanted.as_deref(), &need) && covers(part.kept.as_deref(), &need)
            };
            steps.filter(has).min()
        };
        let with_step = |part: Part| {
            let step_ns = finest(&part);
            (ScanPart { times: part.read, scan: part.scan }, step_ns)
        };
        self.parts.into_iter().map(with_step).collect()
    }

    /// Returns the scans that can give the states a query needs, and notes what is to be said of the others.
    pub(crate) fn take_for(&self, need: &States) -> Vec<Scan> {
        let is_whole = |part: &Part| covers(part.kept.as_deref(), need);
        let has_some_fields = |part: &Part| {
            part.wanted.is_some()
                && part.kept.iter().flatten().any(|one| lacks_only_fields(one, need))
        };
        let (usable, others): (Vec<&Part>, Vec<&Part>) = self.parts.iter().partition(|part| {
            covers(part.wanted.as_deref(), need) && (is_whole(part) || has_some_fields(part))
        });
        // States take the place of all late rows, or else the query reads rows alone.
        let has_late_rows =
            |from: i64| usable.iter().any(|one| one.wanted.is_some() && one.read.min <= from);
        if !self.late_from_ns.is_none_or(has_late_rows) {
            *self.notice.lock() = Some(self.left_out("its older times", &self.states));
            return Vec::new();
        }
        let lacking = others.iter().filter_map(|part| part.kept.as_ref().or(part.wanted.as_ref()));
        let lacking: Vec<States> = lacking.flatten().cloned().collect();
        let which = if usable.is_empty() { "its older times" } else { "its oldest times" };
        *self.notice.lock() = match lacking.is_empty() {
            true if !usable.iter().all(|part| is_whole(part)) => Some(format!(
                "table \"{}\" is downsampled, and its oldest times have no values of the fields that a materialized view got later",
                self.table
            )),
            true => usable.iter().find_map(|part| self.rounded(part, need)),
            false => Some(self.left_out(which, &lacking)),
        };
        usable.into_iter().map(|part| part.scan.clone()).collect()
    }

    /// Says so if a bound of the query's times lies within a window of a downsampled bucket.
    fn rounded(&self, part: &Part, need: &States) -> Option<String> {
        let fitting = part.kept.as_ref()?.iter().filter(|states| states.cover(need));
        let step_ns = fitting.map(States::step_ns).min()?;
        let cuts =
            |bound: i64| part.times.min < bound && bound <= part.times.max && bound % step_ns != 0;
        (cuts(self.asked.min) || cuts(self.asked.max.saturating_add(1))).then(|| {
            format!(
                "table \"{}\" is downsampled: a window of {} counts whole if it starts within the time range, and else not at all",
                self.table,
                exact_span(Span::Ns(step_ns))
            )
        })
    }

    fn left_out(&self, which: &str, states: &[States]) -> String {
        let steps = states.iter().filter(|one| matches!(one, States::Step(_)));
        let advice = match steps.map(States::step_ns).max() {
            Some(step_ns) => format!(
                "group by a multiple of {} and by tags, with count, sum, avg, min, max, first or last of fields, and filter only by time and tags",
                exact_span(Span::Ns(step_ns))
            ),
            None => "query a materialized view that keeps them".to_owned(),
        };
        format!(
            "table \"{}\" is downsampled, and this statement leaves out {which}: to include them, {advice}",
            self.table
        )
    }
}

/// Returns whether some states can give others. `None` stands for rows, which give all.
fn covers(states: Option<&[States]>, need: &States) -> bool {
    states.is_none_or(|all| all.iter().any(|one| one.cover(need)))
}

/// Returns whether states give all that is needed of some fields, and have nothing of the others.
fn lacks_only_fields(states: &States, need: &States) -> bool {
    let (Some(part), States::Set(_, set)) = (states.part_of(need), need) else { return false };
    let is_there = |id| part.fields.iter().any(|field| field.0 == id);
    set.sketches.iter().all(|sketch| !is_there(sketch.0) || part.sketches.contains(sketch))
}

/// Marks the scans below an aggregation that groups by something made of the time.
pub(crate) fn mark_windowed(plan: LogicalPlan) -> Result<LogicalPlan> {
    plan.rewrite_up_with_subqueries(&mut |node| {
        let LogicalPlan::Aggregate(aggregate) = &node else { return Ok(Transformed::no(node)) };
        let has_columns = aggregate.group_expr.iter().any(Expr::any_column_refs);
        if !has_columns {
            return Ok(Transformed::no(node));
        }
        node.map_children(|input| input.transform_down(mark_scan))
    })
    .data()
}

/// Applies the rule that drops unused columns, but keeps the aggregates that downsampled times may lack if a query
/// reads no aggregate.
///
/// Its aggregates decide whether an aggregation reads history. So a view with `stddev` would have more rows for
/// `count(*)` than for `SELECT *`. While the rule runs, a filter above such an aggregation reads them. A query that
/// reads some aggregates gets all the times that have those.
#[derive(Debug)]
pub struct KeepAggregates(pub Arc<dyn OptimizerRule + Send + Sync>);

/// What tells that filter from those of the query: a text of SQL has no NUL.
const KEEPS_AGGREGATES: &str = "\0aggregates";

impl OptimizerRule for KeepAggregates {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        if !reads_table(&plan, &TskvTable::is_downsampled)? {
            return self.0.rewrite(plan, config);
        }
        let dropped = self.0.rewrite(plan.clone(), config)?;
        let bare = bare_groupings(&dropped.data)?;
        if bare.len() <= bare_groupings(&plan)?.len() {
            return Ok(dropped);
        }
        let plan = plan.rewrite_up_with_subqueries(&mut |node| read_aggregates(node, &bare))?;
        let plan = self.0.rewrite(plan.data, config)?;
        let plan = plan.data.rewrite_up_with_subqueries(&mut |node| match node {
            LogicalPlan::Filter(Filter {
                predicate: Expr::InList(InList { expr, .. }),
                input,
                ..
            }) if *expr == lit(KEEPS_AGGREGATES) => {
                Ok(Transformed::yes(Arc::unwrap_or_clone(input)))
            }
            other => Ok(Transformed::no(other)),
        });
        plan.data().map(Transformed::yes)
    }
}

/// Returns the keys of each aggregation without an aggregate.
fn bare_groupings(plan: &LogicalPlan) -> Result<Vec<Vec<Expr>>> {
    let is_key =
        |call: &Expr| matches!(call, Expr::Alias(own) if own.name.starts_with(FIRST_OF_EQUAL));
    let mut all = Vec::new();
    plan.inspect_with_subqueries(&mut |node| {
        if let LogicalPlan::Aggregate(groups) = node
            && groups.aggr_expr.iter().all(is_key)
        {
            all.push(groups.group_expr.clone());
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(all)
}

/// Keys tell an aggregation from the others, because each relation of a statement has its own name.
fn read_aggregates(node: LogicalPlan, bare: &[Vec<Expr>]) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Aggregate(groups) = &node else { return Ok(Transformed::no(node)) };
    let becomes_bare = bare.iter().flatten().any(|key| groups.group_expr.contains(key));
    if !becomes_bare || !reads_table(&node, &TskvTable::is_downsampled)? {
        return Ok(Transformed::no(node));
    }
    let mut columns = Vec::new();
    for (call, column) in
        groups.aggr_expr.iter().rev().zip(node.schema().columns().into_iter().rev())
    {
        if !is_in_all_states(call, &groups.input)? {
            columns.push(Expr::Column(column));
        }
    }
    let filter = Filter::try_new(lit(KEEPS_AGGREGATES).in_list(columns, false), Arc::new(node))?;
    Ok(Transformed::yes(LogicalPlan::Filter(filter)))
}

/// Returns whether an aggregate surely has a value at all downsampled times.
fn is_in_all_states(call: &Expr, input: &LogicalPlan) -> Result<bool> {
    use PartialState::{Count, Extreme, Mean, Sum};
    let Expr::AggregateFunction(AggregateFunction { func, params }) = call.clone().unalias() else {
        return Ok(false);
    };
    let state = registry::aggregate(&func).state;
    let is_plain = matches!(state, Count | Sum | Mean | Extreme(_))
        && !params.distinct
        && params.filter.is_none();
    let argument = match params.args.as_slice() {
        [Expr::Literal(..)] if is_plain => return Ok(state == Count),
        [Expr::Cast(cast)] if cast.field.data_type().is_floating() => cast.expr.as_ref(),
        [argument] => argument,
        _ => return Ok(false),
    };
    let Some(column) = argument.try_as_col().filter(|_| is_plain) else { return Ok(false) };
    let is_computed = input.exists(|node| {
        let is_alias =
            |item: &Expr| matches!(item, Expr::Alias(alias) if alias.name == column.name);
        Ok(matches!(node, LogicalPlan::Projection(list) if list.expr.iter().any(is_alias)))
    })?;
    Ok(!is_computed && reads_table(input, &|table| table.outlives_rows(&column.name))?)
}

/// Returns whether a plan reads a table that has history.
pub(crate) fn may_have_history(plan: &LogicalPlan) -> Result<bool> {
    reads_table(plan, &TskvTable::may_have_history)
}

pub(crate) fn reads_table(plan: &LogicalPlan, test: &dyn Fn(&TskvTable) -> bool) -> Result<bool> {
    let mut found = false;
    plan.inspect_with_subqueries(&mut |node| {
        if let LogicalPlan::TableScan(scan) = node
            && let Ok(provider) = source_as_provider(&scan.source)
        {
            found |= provider.downcast_ref::<TskvTable>().is_some_and(test);
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

fn mark_scan(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let mut scan = match node {
        LogicalPlan::TableScan(scan) => scan,
        LogicalPlan::Filter(_)
        | LogicalPlan::Projection(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Join(_) => {
            return Ok(Transformed::no(node));
        }
        other => return Ok(Transformed::new(other, false, TreeNodeRecursion::Jump)),
    };
    let provider = source_as_provider(&scan.source).ok();
    let table = provider.as_ref().and_then(|provider| provider.downcast_ref::<TskvTable>());
    let read = &scan.projected_schema;
    if let Some(table) = table.filter(|one| read.has_column_with_unqualified_name(one.time_name()))
    {
        scan.source = provider_as_source(Arc::new(table.with_history()));
    }
    Ok(Transformed::yes(LogicalPlan::TableScan(scan)))
}
