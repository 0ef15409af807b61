//! Finds which schedules read the results of which, by the names of the tables that they read and write.
//!
//! Where a pattern leaves doubt, a schedule counts as a reader: it then only waits longer than it must.
//! A selector that says nothing about names makes no dependency: it would wait for every schedule of its database.

use std::collections::{BTreeMap, BTreeSet};

use influxql::{Measurement, Parameters, Statement};
use meta::{Catalog, ScheduleDefinition, ScheduleKind};
use model::{DatabaseId, ScheduleId, TenantId};
use promql::{Matcher, NAME, Options, Query, Steps, Test};
use statements::alerts::{Alert, Condition, RecordingRule};

/// Some tables of a database.
struct Tables {
    database: DatabaseId,
    names: Names,
}

enum Names {
    /// The table of a rule.
    Rule(String),
    /// A name or a pattern of InfluxQL.
    Measurement(Measurement),
    /// The tables of the metrics whose names pass all matchers.
    Metrics(Vec<Matcher>),
}

/// What a schedule reads and writes.
#[derive(Default)]
struct Footprint {
    reads: Vec<Tables>,
    writes: Vec<Tables>,
}

/// Returns, for each schedule that runs, those whose results it reads.
pub(super) fn of(catalog: &Catalog) -> BTreeMap<ScheduleId, Vec<ScheduleId>> {
    let mut tenants = BTreeMap::<TenantId, Vec<_>>::new();
    for one in catalog.active_schedules() {
        let footprint = Footprint::of(catalog, &one.definition);
        tenants.entry(one.definition.tenant).or_default().push((one.id, footprint));
    }
    tenants.values().flat_map(|all| within_tenant(all)).collect()
}

fn within_tenant(all: &[(ScheduleId, Footprint)]) -> Vec<(ScheduleId, Vec<ScheduleId>)> {
    // Comparing all pairs of 10,000 rules takes seconds, so rules are looked up by their metric.
    let (mut rules, mut other_writers) = (BTreeMap::<&str, Vec<usize>>::new(), BTreeSet::new());
    for (index, (_, writer)) in all.iter().enumerate() {
        for written in &writer.writes {
            if let Names::Rule(metric) = &written.names {
                rules.entry(metric).or_default().push(index);
            } else {
                other_writers.insert(index);
            }
        }
    }
    let inputs = |reader: &Footprint| {
        let mut candidates = other_writers.clone();
        for read in &reader.reads {
            match read.names.listed_metrics() {
                Some(names) => candidates
                    .extend(names.iter().filter_map(|name| rules.get(name.as_str())).flatten()),
                None => candidates.extend(rules.values().flatten()),
            }
        }
        let writers = candidates.into_iter().map(|index| &all[index]);
        writers.filter(|(_, writer)| reader.reads_from(writer)).map(|(id, _)| *id).collect()
    };
    all.iter().map(|(id, reader)| (*id, inputs(reader))).collect()
}

impl Footprint {
    /// A definition that cannot be parsed touches nothing: its runs fail.
    fn of(catalog: &Catalog, definition: &ScheduleDefinition) -> Self {
        let found = match definition.kind {
            ScheduleKind::Rule => Self::of_rule(definition),
            ScheduleKind::Alert => Self::of_alert(definition),
            ScheduleKind::ContinuousQuery => Self::of_continuous_query(catalog, definition),
            ScheduleKind::Backup
            | ScheduleKind::Iceberg
            | ScheduleKind::Retention
            | ScheduleKind::Refresh
            | ScheduleKind::Job
            | ScheduleKind::Source
            | ScheduleKind::Subscription => None,
        };
        found.unwrap_or_default()
    }

    fn of_rule(rule: &ScheduleDefinition) -> Option<Self> {
        let database = rule.database?;
        let recording = RecordingRule::decode(&rule.text);
        let names = Names::Rule(recording.metric(&rule.name).to_owned());
        let writes = vec![Tables { database, names }];
        Some(Self { writes, ..Self::of_promql(database, &recording.expression)? })
    }

    fn of_alert(alert: &ScheduleDefinition) -> Option<Self> {
        match Alert::decode(&alert.text).ok()?.condition {
            Condition::Promql(expression) => Self::of_promql(alert.database?, &expression),
            // It reads the present, not the time at which its run was due.
            Condition::Sql(_) => None,
        }
    }

    fn of_promql(database: DatabaseId, expression: &str) -> Option<Self> {
        let query = Query::new(expression, Steps::instant(0), Options::default()).ok()?;
        let reads = query.selections().iter().filter_map(|selection| {
            let on_name = selection.matchers.iter().filter(|matcher| matcher.name == NAME);
            let on_name: Vec<Matcher> = on_name.cloned().collect();
            (!on_name.is_empty()).then_some(Tables { database, names: Names::Metrics(on_name) })
        });
        Some(Self { reads: reads.collect(), writes: Vec::new() })
    }

    fn of_continuous_query(catalog: &Catalog, definition: &ScheduleDefinition) -> Option<Self> {
        let parsed = influxql::parse(&definition.text, &Parameters::default()).ok()?.pop()?;
        let Statement::CreateContinuousQuery(query) = parsed else { return None };
        let tables = |place: &Measurement, names: &Measurement| {
            let database = catalog.database(definition.tenant, &place.database)?;
            let database = catalog.retention_policy(database, Some(&place.policy))?.id;
            Some(Tables { database, names: Names::Measurement(names.clone()) })
        };
        let (sources, target) = (query.select.measurements(), query.select.target.as_ref()?);
        // `INTO :MEASUREMENT` writes tables with the names of those that it reads.
        let written = if target.name.is_empty() { sources.clone() } else { vec![target] };
        Some(Self {
            reads: sources.iter().filter_map(|source| tables(source, source)).collect(),
            writes: written.iter().filter_map(|names| tables(target, names)).collect(),
        })
    }

    fn reads_from(&self, writer: &Self) -> bool {
        self.reads.iter().any(|read| {
            let mut beside =
                writer.writes.iter().filter(|written| written.database == read.database);
            beside.any(|written| read.names.may_include(&written.names))
        })
    }
}

impl Names {
    /// Returns the only metrics that can pass, if a matcher lists them.
    fn listed_metrics(&self) -> Option<&[String]> {
        let Self::Metrics(matchers) = self else { return None };
        matchers.iter().find_map(|matcher| match &matcher.test {
            Test::OneOf(names) if !matcher.is_negated => Some(names.as_slice()),
            _ => None,
        })
    }

    fn may_include(&self, written: &Self) -> bool {
        match (self, written) {
            (Self::Measurement(read), Self::Rule(table)) => read.matches(table),
            (Self::Metrics(read), Self::Rule(table)) => read.iter().all(|one| one.matches(table)),
            (Self::Measurement(read), Self::Measurement(written)) => match written.pattern {
                None => read.matches(&written.name),
                Some(_) => read.pattern.is_some() || written.matches(&read.name),
            },
            (Self::Metrics(read), Self::Measurement(written)) => {
                written.pattern.is_some() || read.iter().all(|one| may_name(one, &written.name))
            }
            (Self::Rule(_), _) | (_, Self::Metrics(_)) => false,
        }
    }
}

/// Returns whether a matcher may pass a metric of a table: that is called `table` or `table_field`.
fn may_name(matcher: &Matcher, table: &str) -> bool {
    let (Test::OneOf(metrics), false) = (&matcher.test, matcher.is_negated) else { return true };
    let mut rests = metrics.iter().filter_map(|metric| metric.strip_prefix(table));
    rests.any(|rest| rest.is_empty() || rest.starts_with('_'))
}
