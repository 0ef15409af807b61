//! Plans kept for queries that differ in their constants alone: planning takes longer than most queries.
//!
//! `sql::normalize` takes the constants out of a query, `execution::plan_template` has what stands for them in a plan and
//! how they come in again, `database::plans` holds the plans.
//!
//! The second time a kind of query comes it is planned with slots in the stead of its constants; from then on
//! its tables are opened with the constants of each query, and the slots are filled. Invariant: a kept plan
//! is used where planning anew would make the same one, or not at all: who asks is the same, with the same
//! names and zone; each table is the very same and may be read; and its scan has the layout that the plan was
//! made for. Whatever does not fit, or fails, is planned as ever.

mod reuse;

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};

use analyzer::{Analyzed, Parameter, Parameters, SlotCheck};
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::common::{ScalarValue, TableReference};
use datafusion::execution::{SessionState, TaskContext};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::sql::parser::Statement as DfStatement;
use execution::plan_template;
use execution::table::BoundValues;
use execution::table::context::ScanContext;
use futures::future::BoxFuture;
use ordinary_tables::STORED_SCHEMA;
use ordinary_tables::read::{Selection, compared_subqueries, join_keys};
use parking_lot::Mutex;
use sql::normalize::{Constant, NormalizedQuery, is_moving, normalize};
use values::error::Result;
use values::types::sql_type;

use self::reuse::Reuse;
use crate::planning::Ready;
use crate::planning::relations::Relations;
use crate::planning::{files, origins, views};
use crate::state::Session;
use runtime::access::{Need, Object, check};
use runtime::database::plans::{
    CacheEntry, CachedPlan, CachedQuery, Description, NamedTable, PlanScans, QueryKind,
};

/// A longer text is not kept.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// Returns whether the tables of a kept query are what they were, and may still be read.
fn holds(kept: &CachedQuery, session: &Session) -> bool {
    let catalog = session.catalog();
    let identity = session.identity();
    if let Some(planned) = &kept.catalog
        && !(std::ptr::eq(planned.as_ptr(), Arc::as_ptr(&catalog)) && session.temporary.is_empty())
    {
        return false;
    }
    kept.tables.iter().all(|NamedTable { database, table }| {
        let found = catalog.database(identity.tenant, &database.name);
        let same_database = found.is_some_and(|found| Arc::ptr_eq(found, database));
        let found = catalog.relation(database.id, &table.name);
        let need = Need::Read(Object::table(database.id, table.id));
        !session.temporary.contains(&table.name)
            && same_database
            && found.is_some_and(|found| Arc::ptr_eq(found, table))
            && check(&catalog, identity, need).is_ok()
            && catalog::uses::check_sources(&catalog, identity, table).is_ok()
    })
}

/// What a query names.
#[derive(Default)]
struct Sources {
    tables: Vec<NamedTable>,
    /// The catalog, if any part of it may change what a name means, as for a view.
    catalog: Option<Weak<meta::Catalog>>,
}

/// A query to be planned: of which kind it is, and what it has of its own.
struct CacheLookup<'a> {
    kind: Arc<QueryKind>,
    query: DfStatement,
    /// How many parameters it has, whether their values are known or not.
    parameters: usize,
    params: &'a [ScalarValue],
    constants: Vec<Constant>,
    /// What `now()` stands for.
    now_ns: i64,
    /// `None` if the query is only described.
    scans: Option<Arc<ScanContext>>,
}

impl CacheLookup<'_> {
    /// Returns the lookup of a query with its constants in their places, if they stay what they are.
    fn verbatim(&self, query: &DfStatement) -> Option<Self> {
        let moves = |constant: &Constant| match constant {
            Constant::Text(text) => is_moving(text),
            other => *other == Constant::Now,
        };
        if self.constants.is_empty() || self.constants.iter().any(moves) {
            return None;
        }
        let text = sql::written::query_text(query).filter(|text| text.len() <= TEXT_BYTES_MAX)?;
        let kind = Arc::new(QueryKind { text, ..QueryKind::clone(&self.kind) });
        Some(Self {
            kind,
            query: query.clone(),
            constants: Vec::new(),
            scans: self.scans.clone(),
            ..*self
        })
    }

    /// Returns parameters and constants as values of their types; `None` where one is not exactly that, or
    /// NULL.
    fn values(&self, types: &[Parameter], session: &Session) -> Option<Vec<ScalarValue>> {
        let (zone, now_ns) = (session.zone(), self.now_ns);
        let (of_params, of_constants) = types.split_at_checked(self.parameters)?;
        if self.params.len() != self.parameters {
            return None;
        }
        let params = self.params.iter().zip(of_params);
        let params = params.map(|(param, slot)| {
            (param.data_type() == *slot.form.as_ref()?).then(|| param.clone())
        });
        let constants = self.constants.iter().zip(of_constants);
        let constants =
            constants.map(|(constant, slot)| constant.value(slot.form.as_ref()?, &zone, now_ns));
        // What is compared with NULL is not asked of storage, and never holds.
        let values: Vec<ScalarValue> = params.chain(constants).collect::<Option<_>>()?;
        let fit =
            !values.iter().any(ScalarValue::is_null) && self.are_admitted(types, &values, session);
        fit.then_some(values)
    }

    /// Returns whether a new plan would read the texts among the parameters and constants as these values.
    fn are_admitted(&self, types: &[Parameter], values: &[ScalarValue], session: &Session) -> bool {
        let of_params = self.params.iter().map(|param| param.try_as_str().flatten());
        let of_constants = self.constants.iter().map(|constant| match constant {
            Constant::Text(text) => Some(text.as_str()),
            Constant::Number(_) | Constant::Now => None,
        });
        let state = session.database().template();
        let relations = Relations::new(session, state.catalog_list().as_ref());
        let mut check = None;
        of_params.chain(of_constants).zip(types).zip(values).all(|((text, slot), value)| {
            let Some(text) = text.filter(|_| slot.needs_check()) else { return true };
            let check = check.get_or_insert_with(|| {
                let zone = session.zone();
                // Both must read `now` as the same time.
                let now_ns = zone.now_ns().unwrap_or(self.now_ns);
                SlotCheck::new((state, &relations), session.dialect(), zone.with_now(Some(now_ns)))
            });
            check.admits(slot, text, value)
        })
    }
}

/// A query that was planned with slots, and its plan for the constants it came with.
type Planned = (CachedQuery, Arc<dyn ExecutionPlan>);

/// Makes the plan with slots of an analyzed query, and fills it with these values.
async fn template_of(
    plan: &LogicalPlan,
    state: &SessionState,
    Sources { tables, catalog }: Sources,
    (types, bound): (Vec<Parameter>, &BoundValues),
    columns: SchemaRef,
) -> Result<Option<Planned>> {
    let (mut plan, constants) = (state.optimize(plan)?, bound.known().unwrap_or_default());
    let found = compared_subqueries::find(state, &plan)?;
    if !found.is_empty() && !compared_subqueries::can_be_parameters(&plan)? {
        return Ok(None);
    }
    let (mut subqueries, mut values, mut parameters) = (Vec::new(), Vec::new(), Vec::new());
    for subquery in found {
        let query = compared_subqueries::value_query(subquery)?;
        let field = Arc::clone(&query.schema().fields()[0]);
        let Some((kept, filled)) = cached_and_filled(query, state, constants).await? else {
            return Ok(None);
        };
        let value = compared_subqueries::read_value(filled, state.task_ctx()).await?;
        let Some(value) = value.filter(|value| !value.is_null()) else { return Ok(None) };
        subqueries.push(kept);
        values.push(value);
        let name = format!("${}", constants.len() + values.len());
        parameters
            .push((subquery, Expr::Placeholder(Placeholder::new_with_field(name, Some(field)))));
    }
    let values = bound.extend(&values);
    if !parameters.is_empty() {
        plan = compared_subqueries::replace(state, &plan, &parameters)?;
    }
    let Some((mut kept, filled)) = cached_and_filled(plan, state, values).await? else {
        return Ok(None);
    };
    kept.subqueries = subqueries;
    let plans = Mutex::new(vec![Arc::new(kept)]);
    let kept = CachedQuery { tables, catalog, types, columns, described: OnceLock::new(), plans };
    Ok(Some((kept, filled)))
}

/// Returns the plan with slots of an optimized query, and the same filled with these values.
async fn cached_and_filled(
    plan: LogicalPlan,
    state: &SessionState,
    values: &[ScalarValue],
) -> Result<Option<(CachedPlan, Arc<dyn ExecutionPlan>)>> {
    let narrowed = join_keys::of_optimized(state, plan, Some(values)).await?;
    let Some(kept) = CachedPlan::of(&narrowed) else { return Ok(None) };
    Ok(Some((kept, PlanScans::of(&narrowed.plan).fill(&narrowed.plan, values)?)))
}

/// Returns what is known of a kind of query whose plan is kept, or else what `describe` finds out. Where the
/// text does not tell all that a client declared of the parameters, nothing is known.
pub async fn description(
    session: &Session,
    query: &DfStatement,
    declared: &[Option<DataType>],
    describe: impl Future<Output = Result<Description>>,
) -> Result<Description> {
    let in_text = |declared: &DataType| sql_type(declared).is_some() && !declared.is_decimal();
    let are_in_text = declared.iter().flatten().all(in_text);
    let asked = session.asked(query, &[]);
    let asked = asked.filter(|asked| are_in_text && declared.len() <= asked.parameters);
    let Some(CacheEntry::Cached(kept)) = asked.and_then(|asked| session.known(&asked.kind)) else {
        return describe.await;
    };
    if let Some(described) = kept.described.get() {
        return Ok(described.clone());
    }
    let described = describe.await?;
    Ok(kept.described.get_or_init(|| described).clone())
}

impl Session {
    /// Returns a plan that was kept, for the constants of a query; `None` where it has to be planned.
    pub(crate) async fn kept_plan(
        &self,
        query: &DfStatement,
        params: &[ScalarValue],
        scans: &Arc<ScanContext>,
    ) -> Option<Ready> {
        let mut asked =
            CacheLookup { scans: Some(Arc::clone(scans)), ..self.asked(query, params)? };
        let cache = self.database().plans();
        let mut known = self.known(&asked.kind);
        if let Some(CacheEntry::Seen(times)) = known
            && !times.is_power_of_two()
            && let Some(verbatim) = asked.verbatim(query)
        {
            // No plan with slots could be kept. A dashboard repeats its constants too.
            cache.put(&asked.kind, CacheEntry::Seen(times.saturating_add(1)));
            known = self.known(&verbatim.kind);
            asked = verbatim;
        }
        if let Some(CacheEntry::Cached(kept)) = &known
            && let Some(values) = asked.values(&kept.types, self)
            && let Some(plan) = Reuse::new(self, &asked.kind, &values, scans)?.fill(kept).await
        {
            cache.hits.fetch_add(1, Ordering::Relaxed);
            return Some((plan, Arc::clone(&kept.columns)));
        }
        cache.misses.fetch_add(1, Ordering::Relaxed);
        scans.notices.take();
        // Another layout is worth another plan; other types of constants are not.
        if let Some(CacheEntry::Cached(kept)) = &known {
            asked.values(&kept.types, self)?;
        }
        self.plan_newly(&asked.kind, known, Box::pin(self.plan_with_slots(&asked))).await
    }

    /// Returns what is known of a kind of query. An outdated plan still shows that the query
    /// repeats, so its next plan is cached at once.
    fn known(&self, kind: &QueryKind) -> Option<CacheEntry> {
        let known = self.database().plans().get(kind)?;
        let holds = match &known {
            CacheEntry::Cached(kept) => holds(kept, self),
            CacheEntry::Seen(_) => true,
        };
        Some(if holds { known } else { CacheEntry::Seen(1) })
    }

    /// Returns what a kept plan runs in.
    pub(crate) fn context_to_run(&self) -> Arc<TaskContext> {
        // The functions of a plan are in it: none is looked up by its name.
        Arc::new(TaskContext::new(
            None,
            self.database().template().session_id().to_owned(),
            self.config(),
            HashMap::new(),
            HashMap::new(),
            HashMap::new(),
            HashMap::new(),
            self.runtime(),
        ))
    }

    fn asked<'a>(&self, query: &DfStatement, params: &'a [ScalarValue]) -> Option<CacheLookup<'a>> {
        let is_array = |param: &ScalarValue| matches!(param.data_type(), DataType::List(_));
        let is_dump = self.transaction.lock().dump_catalog.is_some();
        // The key of a plan does not tell whose privileges a view has lent.
        let is_lent = self.system.loan().view.is_some();
        if is_dump || is_lent || params.iter().any(is_array) || !self.settings.lock().caches_plans()
        {
            return None;
        }
        let taken = normalize(query)?;
        if params.len() > taken.parameters {
            return None;
        }
        let text = sql::written::query_text(&taken.query)?;
        let zone = self.zone();
        let keeps_order = self.transaction.lock().keeps_order;
        let user = self.settings.lock().session_user().to_owned();
        let catalog = self.catalog();
        let kind = QueryKind {
            keeps_order,
            identity: self.identity(),
            user,
            tenant: self.tenant_name(),
            extensions: catalog.tenant_by_id(self.identity().tenant)?.extensions.clone(),
            search_path: self.system.search_path().named().to_vec(),
            zone: zone.name().to_owned(),
            date_order: zone.date_order().name(),
            interval_style: zone.interval_style(),
            bytea_output: zone.bytea_output(),
            dialect: self.dialect().name(),
            text,
            parameters: taken.parameters,
        };
        let NormalizedQuery { query, parameters, constants } = taken;
        let (kind, now_ns) = (Arc::new(kind), self.now_ns() / 1_000 * 1_000);
        let asked = CacheLookup { kind, query, parameters, params, constants, now_ns, scans: None };
        (asked.kind.text.len() <= TEXT_BYTES_MAX).then_some(asked)
    }

    /// Plans a query with slots, where that is worth a try, and keeps its plan where that can be. What cannot
    /// be kept now may be another time: it is tried the second, third, fifth, ninth … time.
    async fn plan_newly(
        &self,
        kind: &Arc<QueryKind>,
        known: Option<CacheEntry>,
        planning: BoxFuture<'_, Result<Option<Planned>>>,
    ) -> Option<Ready> {
        let cache = self.database().plans();
        let (times, kept) = match known {
            None => (0, None),
            Some(CacheEntry::Seen(times)) => (times, None),
            Some(CacheEntry::Cached(kept)) if kept.has_room() => (1, Some(kept)),
            Some(CacheEntry::Cached(_)) => return None,
        };
        let planned = match times.is_power_of_two() {
            true => planning.await.ok().flatten(),
            false => None,
        };
        let plan =
            planned.as_ref().map(|(kept, plan)| (Arc::clone(plan), Arc::clone(&kept.columns)));
        let planned = planned.map(|(kept, _)| kept);
        match (planned, kept) {
            (None, None) => cache.put(kind, CacheEntry::Seen(times.saturating_add(1))),
            (None, Some(_)) => {}
            (Some(planned), None) => cache.put(kind, CacheEntry::Cached(Arc::new(planned))),
            (Some(planned), Some(kept)) => {
                kept.add(planned);
                cache.put(kind, CacheEntry::Cached(kept));
            }
        }
        plan
    }

    /// Returns whether a plan is kept for queries of this kind.
    pub(super) fn has_kept_plan(&self, query: &DfStatement, params: &[ScalarValue]) -> bool {
        let is_kept = |asked: &CacheLookup<'_>| {
            matches!(self.known(&asked.kind), Some(CacheEntry::Cached(_)))
        };
        self.asked(query, params).is_some_and(|asked| {
            is_kept(&asked) || asked.verbatim(query).is_some_and(|verbatim| is_kept(&verbatim))
        })
    }

    /// Plans a query with slots. `None` where its plan cannot be kept: what it computes is not the same at all
    /// times, or has nodes with a state of their own; or its constants, or the rows as they are now, tell too
    /// much.
    async fn plan_with_slots(&self, asked: &CacheLookup<'_>) -> Result<Option<Planned>> {
        let bound = BoundValues::default();
        let mut state = self.state_to_run(&bound)?;
        if let Some(scans) = &asked.scans {
            state.config_mut().set_extension(Arc::clone(scans));
        }
        let Some(sources) = self.sources(&state, &asked.query)? else {
            return Ok(None);
        };
        // Scans of ordinary tables lock their rows when they are planned.
        let may_lock = sources.catalog.is_some()
            || sources.tables.iter().any(|named| named.table.ordinary().is_some());
        if may_lock && !self.row_scans().are_unchecked() {
            return Ok(None);
        }
        let mut sent: Vec<_> = asked.params.iter().map(|param| Some(param.data_type())).collect();
        sent.resize(asked.parameters + asked.constants.len(), None);
        let Analyzed { plan, columns, parameters: types, is_specific, .. } =
            self.analyze(&state, &asked.query, self.dialect(), Parameters::Types(&sent)).await?;
        if is_specific || !plan_template::is_immutable(&plan)? {
            return Ok(None);
        }
        let Some(values) = asked.values(&types, self) else { return Ok(None) };
        bound.set(values);
        let columns = origins::with_modifiers(self, &plan, &columns);
        template_of(&plan, &state, sources, (types, &bound), columns).await
    }

    /// Finds what a query names; `None` if one is a file, or no table or view of the tenant.
    fn sources(&self, state: &SessionState, query: &DfStatement) -> Result<Option<Sources>> {
        if files::reads_files(query) {
            return Ok(None);
        }
        let catalog = self.catalog();
        let find = |reference: &TableReference| {
            if reference.schema() == Some(STORED_SCHEMA) {
                let (id, Selection::All) = Selection::parse(reference.table())? else {
                    return None;
                };
                let table = Arc::clone(catalog.table_by_id(id).filter(|_| !id.is_temporary())?);
                return Some(NamedTable {
                    database: Arc::clone(catalog.database_by_id(table.database)?),
                    table,
                });
            }
            let is_own = reference.catalog().is_none_or(|name| name == self.tenant_name());
            let schema = self.locate(&reference.to_vec()).ok()?.0;
            let found = catalog.database(self.identity().tenant, &schema).filter(|_| is_own)?;
            let (database, table) =
                (Arc::clone(found), catalog.relation(found.id, reference.table())?);
            let is_hidden = self.temporary.contains(&table.name);
            let is_kept =
                table.ordinary().is_some() || catalog.table(found.id, &table.name).is_some();
            (is_kept && !is_hidden && !table.is_partition())
                .then(|| NamedTable { database, table: Arc::clone(table) })
        };
        let mut sources = Sources::default();
        for reference in state.resolve_table_references(query)? {
            match (find(&reference), self.view_named(&reference.to_vec())) {
                (Some(table), None) => {
                    // A new table earlier in the search path would hide it.
                    if reference.schema().is_none() && table.database.name != self.database_name() {
                        sources.catalog = Some(Arc::downgrade(&catalog));
                    }
                    sources.tables.push(table);
                }
                (_, Some(view)) if self.temporary.is_empty() && views::is_still(self, &view)? => {
                    sources.catalog = Some(Arc::downgrade(&catalog))
                }
                _ => return Ok(None),
            }
        }
        Ok(Some(sources))
    }
}
