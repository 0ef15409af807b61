//! Plans what a copy brings besides tables: continuous aggregates with their windows, retention
//! policies and the functions that these need. `everything` also brings the other functions, views,
//! triggers and jobs.
//!
//! All schemas share one database here, so definitions are read with a search path that has them all.

use model::hypertable::history_name;
use serde::Deserialize;
use values::error::Result;
use values::quoting::{name, text};

use crate::options::Options;
use crate::plan::{Aggregate, Object, Plan, Step, Table, name_list};
use crate::postgres::catalog::definition_of;
use crate::postgres::client::{Client, malformed};
use crate::postgres::definitions::{Relation, Translation};
use crate::postgres::roles::{self, Securable};
use crate::postgres::{oid_array, timescale};

/// Most installations have the extension in `public`, whose functions CnosDB knows by that name.
const EXTENSION_SCHEMA: &str =
    "SELECT nspname FROM pg_extension JOIN pg_namespace n ON n.oid = extnamespace
    WHERE extname = 'timescaledb' AND nspname <> 'public'";

/// The functions and views that come along.
#[derive(Default)]
pub(super) struct Selection<'a> {
    pub(super) functions: Vec<&'a Relation>,
    views: Vec<&'a Relation>,
    aggregates: Vec<(&'a Relation, &'a timescale::Aggregate)>,
    /// The aggregates of copied tables that nobody has asked for.
    /// The names of the functions that tell a hypertable's present as an integer.
    clocks: Vec<&'a String>,
    search_path: Vec<String>,
}

#[derive(Deserialize)]
struct Trigger {
    oid: u32,
    name: String,
    is_enabled: bool,
}

impl<'a> Selection<'a> {
    /// Chooses among all objects of the database, for a copy of some tables.
    pub(super) async fn choose(
        client: &mut Client,
        options: &Options,
        timescale: &'a timescale::Catalog,
        objects: &'a [Relation],
        tables: &[Relation],
    ) -> Result<Self> {
        let mut chosen = Self::default();
        let mut sources: Vec<_> = tables.iter().map(|table| table.oid).collect();
        for aggregate in &timescale.aggregates {
            let view = objects.iter().find(|one| one.kind == 'v' && one.oid == aggregate.oid);
            if let Some(view) = view.filter(|_| sources.contains(&aggregate.source_oid)) {
                sources.push(aggregate.stored_oid);
                chosen.aggregates.push((view, aggregate));
            }
        }
        let queries: Vec<_> = chosen.aggregates.iter().map(|(_, one)| one.query_oid).collect();
        let called = called_by(client, &queries).await?;
        let clocks =
            tables.iter().filter_map(|one| timescale.hypertable(one.oid)?.integer_now.as_ref());
        let clocks: Vec<_> = clocks.collect();
        for one in objects {
            let is_asked_for = options.everything && options.selects(&one.schema, &one.name);
            let is_aggregate = timescale.aggregates.iter().any(|other| other.oid == one.oid);
            match one.kind {
                'F' | 'P'
                    if is_asked_for || called.contains(&one.oid) || clocks.contains(&&one.name) =>
                {
                    chosen.functions.push(one);
                }
                'v' | 'm' if is_asked_for && !is_aggregate => chosen.views.push(one),
                _ => {}
            }
        }
        let all = tables.iter().chain(chosen.relations());
        let mut schemas: Vec<_> = all.map(|one| one.schema.clone()).collect();
        schemas.sort();
        schemas.dedup();
        schemas.extend(client.value(EXTENSION_SCHEMA).await?);
        Ok(Self { clocks, search_path: schemas, ..chosen })
    }

    /// Returns whether it plans an object, or warns of it.
    pub(super) fn contains(&self, object: &Relation) -> bool {
        let mut all = self.relations();
        all.any(|one| (one.kind, one.oid) == (object.kind, object.oid))
    }

    fn relations(&self) -> impl Iterator<Item = &'a Relation> {
        let aggregates = self.aggregates.iter().map(|(view, _)| *view);
        self.functions.iter().chain(&self.views).copied().chain(aggregates)
    }

    /// Plans the functions. Returns them as `GRANT` names them.
    pub(super) async fn plan_functions(
        &self,
        client: &mut Client,
        options: &Options,
        plan: &mut Plan,
    ) -> Result<Vec<Securable>> {
        let oids: Vec<_> = self.functions.iter().map(|one| one.oid).collect();
        let definitions = self.texts(client, "pg_get_functiondef(o)", &oids).await?;
        let signatures = self.texts(client, "pg_get_function_identity_arguments(o)", &oids).await?;
        let mut securables = Vec::new();
        for ((function, definition), arguments) in
            self.functions.iter().zip(definitions).zip(signatures)
        {
            let kind = if function.kind == 'P' { "PROCEDURE" } else { "FUNCTION" };
            let theirs = format!("CREATE OR REPLACE {kind} {}", function.qualified);
            let rest = definition.strip_prefix(&theirs).ok_or_else(malformed)?;
            let verb = if options.everything { "CREATE OR REPLACE" } else { "CREATE" };
            let own = name(&function.name);
            let subject = format!("function {}", function.qualified);
            let mut step = Step::optional(subject, format!("{verb} {kind} {own}{rest}"));
            let securable = Securable::new(kind, function.oid, format!("{own}({arguments})"));
            if function.is_definer {
                // It must never run with the privileges of the user who copies it.
                step.statements.push(securable.owner_statement(&function.owner));
            } else if options.everything {
                plan.first_steps.push(step.clone());
            }
            plan.objects.push(Object {
                step,
                is_early: self.clocks.contains(&&function.name),
                aggregate: None,
            });
            securables.push(securable);
        }
        Ok(securables)
    }

    /// Plans the continuous aggregates, each with a table for its stored windows.
    pub(super) async fn plan_aggregates(
        &self,
        client: &mut Client,
        timescale: &timescale::Catalog,
        translation: &mut Translation<'_>,
        plan: &mut Plan,
    ) -> Result<()> {
        let oids: Vec<_> = self.aggregates.iter().map(|(_, one)| one.query_oid).collect();
        let queries = self.texts(client, "pg_get_viewdef(o)", &oids).await?;
        for ((view, aggregate), query) in self.aggregates.iter().zip(queries) {
            let table = translation.table(view, &definition_of(client, view).await?);
            let columns: Vec<_> = table.columns.iter().map(|column| column.name.clone()).collect();
            let (own, columns) = (name(&view.name), name_list(&columns));
            let create = format!(
                "CREATE MATERIALIZED VIEW {own} ({columns}) WITH (timescaledb.continuous, keep_pruned) AS{query}"
            );
            let step = Step::optional(format!("continuous aggregate {}", view.qualified), create);
            let mut history = Table {
                oid: aggregate.stored_oid,
                name: history_name(&view.name),
                query: format!("SELECT {columns} FROM {}", view.qualified),
                is_history: true,
                steps: Vec::new(),
                notices: Vec::new(),
                ..table
            };
            timescale
                .hypertable(aggregate.stored_oid)
                .ok_or_else(malformed)?
                .describe(&mut history);
            let obstacle = match (aggregate.is_readable, &history.time) {
                (false, _) => Some("the user may not read it"),
                (true, None) => Some("it has no column with their time"),
                (true, Some(_)) => None,
            };
            plan.notices
                .extend(obstacle.map(|reason| format!("{own} lacks its stored windows: {reason}")));
            let policy = timescale.retention(&[view.oid, aggregate.stored_oid], &view.name);
            let policy =
                policy.and_then(|step| step.map_err(|notice| plan.notices.push(notice)).ok());
            let history = obstacle.is_none().then_some(history);
            let aggregate = Some(Aggregate { name: view.name.clone(), history, policy });
            plan.objects.push(Object { step, is_early: false, aggregate });
        }
        Ok(())
    }

    /// Plans the other views, the triggers, the jobs and the roles.
    pub(super) async fn plan_rest(
        &self,
        client: &mut Client,
        options: &Options,
        timescale: &timescale::Catalog,
        mut securables: Vec<Securable>,
        plan: &mut Plan,
    ) -> Result<()> {
        let oids: Vec<_> = self.views.iter().map(|one| one.oid).collect();
        let queries = self.texts(client, "pg_get_viewdef(o)", &oids).await?;
        let kind_of = |view: &Relation| if view.kind == 'm' { "MATERIALIZED VIEW" } else { "VIEW" };
        for (view, query) in self.views.iter().zip(queries) {
            let (kind, own) = (kind_of(view), name(&view.name));
            let with =
                view.options.as_ref().map(|all| format!(" WITH ({all})")).unwrap_or_default();
            let subject = format!("{} {}", kind.to_lowercase(), view.qualified);
            let step = Step::optional(subject, format!("CREATE {kind} {own}{with} AS{query}"));
            plan.objects.push(Object { step, is_early: false, aggregate: None });
            securables.push(Securable::new(kind, view.oid, own));
        }
        for (view, _) in &self.aggregates {
            securables.push(Securable::new("MATERIALIZED VIEW", view.oid, name(&view.name)));
        }
        let (jobs, others): (Vec<_>, Vec<_>) =
            timescale.jobs.iter().filter(|job| !job.is_internal()).partition(|job| {
                let runs = |one: &&Relation| {
                    (&one.schema, &one.name) == (&job.proc_schema, &job.proc_name)
                };
                options.everything && self.functions.iter().any(runs)
            });
        for job in others.iter().filter(|job| options.selects(&job.proc_schema, &job.proc_name)) {
            plan.notices.push(format!("job \"{}\" is left out", job.application_name));
        }
        if !options.everything {
            return Ok(());
        }
        self.plan_triggers(client, plan).await?;
        let job_owners = jobs.iter().filter_map(|job| job.role.clone()).collect();
        roles::plan(client, &securables, job_owners, plan).await?;
        for (at, job) in jobs.iter().enumerate() {
            let mut step = Step::optional(format!("job \"{}\"", job.application_name), job.call());
            if let Some(role) = &job.role {
                step.statements.insert(0, format!("SET LOCAL ROLE {}", name(role)));
            }
            let earlier_count =
                jobs[..at].iter().filter(|one| one.proc_name == job.proc_name).count();
            step.done_if = Some(format!(
                "SELECT 1 FROM timescaledb_information.jobs WHERE proc_name = {} AND proc_schema = current_schema() OFFSET {earlier_count}",
                text(&job.proc_name)
            ));
            plan.last_steps.push(step);
        }
        Ok(())
    }

    async fn plan_triggers(&self, client: &mut Client, plan: &mut Plan) -> Result<()> {
        let tables = plan.tables.iter().map(|table| table.oid);
        let oids: Vec<_> = tables.chain(self.views.iter().map(|view| view.oid)).collect();
        let query = format!(
            "SELECT oid::bigint, format('\"%s\" of %s', tgname, tgrelid::regclass) AS name, tgenabled IN ('O', 'A') AS is_enabled
             FROM pg_trigger WHERE tgrelid = ANY ({}) AND NOT tgisinternal
               AND tgname NOT IN ('ts_insert_blocker', 'ts_cagg_invalidation_trigger') ORDER BY 2",
            oid_array(&oids)
        );
        let triggers: Vec<Trigger> = client.records(&query).await?;
        let oids: Vec<_> = triggers.iter().map(|trigger| trigger.oid).collect();
        let definitions = self.texts(client, "pg_get_triggerdef(o, true)", &oids).await?;
        for (Trigger { name, is_enabled, .. }, definition) in triggers.into_iter().zip(definitions)
        {
            if is_enabled {
                plan.last_steps.push(Step::optional(format!("trigger {name}"), definition));
            } else {
                plan.notices.push(format!("trigger {name} is left out: it is disabled"));
            }
        }
        Ok(())
    }

    /// Calls a built-in function for each OID `o`. With this path, users' functions could stand in
    /// for any name that lacks its schema.
    async fn texts(&self, client: &mut Client, call: &str, oids: &[u32]) -> Result<Vec<String>> {
        if oids.is_empty() {
            return Ok(Vec::new());
        }
        let query = format!(
            "SET search_path = {}; SELECT pg_catalog.{call} FROM pg_catalog.unnest({}) o; SET search_path = ''",
            name_list(&self.search_path),
            oid_array(oids)
        );
        let rows = client.query(&query).await?;
        rows.into_iter().flatten().map(|value| value.ok_or_else(malformed)).collect()
    }
}

/// Returns the users' functions that some views call.
async fn called_by(client: &mut Client, views: &[u32]) -> Result<Vec<u32>> {
    let query = format!(
        "SELECT refobjid FROM pg_rewrite r JOIN pg_depend ON (classid, objid) = (r.tableoid, r.oid)
         WHERE ev_class = ANY ({}) AND refclassid = 'pg_proc'::regclass",
        oid_array(views)
    );
    let rows = client.query(&query).await?;
    Ok(rows.iter().flatten().flatten().filter_map(|oid| oid.parse().ok()).collect())
}
