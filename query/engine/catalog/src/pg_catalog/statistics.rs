//! The views of what this node has counted since its start: statements, transactions, scans and rows.

use std::sync::Arc;

use cluster::census::Activity;
use meta::{Catalog, Tenant};
use model::TableId;
use runtime::access::{Identity, may_watch};
use runtime::database::statistics::statements::StatementTotals;
use values::pg_type::{BOOL, FLOAT8, INT8, OID, TEXT, TIMESTAMPTZ};

use super::SystemCatalog;
use super::objects::{RelationKind, object_id, tenant_oid, user_oid};
use super::rows::{Cell, Rows, SystemColumn, SystemTable};
use super::server::instant;

/// The view of statements. In PostgreSQL it belongs to an extension, so it hides no user's table.
pub const STATEMENTS: &str = "pg_stat_statements";
/// The columns of `pg_stat_bgwriter` before `stats_reset`.
const BGWRITER_COUNTERS: usize = 10;
/// The columns of version 1.10 of that extension, then ours. Those without a counterpart here are 0.
const STATEMENT_COLUMNS: [(&str, i32); 21] = [
    ("userid dbid", OID),
    ("toplevel", BOOL),
    ("queryid", INT8),
    ("query", TEXT),
    ("plans", INT8),
    ("total_plan_time min_plan_time max_plan_time mean_plan_time stddev_plan_time", FLOAT8),
    ("calls", INT8),
    ("total_exec_time min_exec_time max_exec_time mean_exec_time stddev_exec_time", FLOAT8),
    (
        "rows shared_blks_hit shared_blks_read shared_blks_dirtied shared_blks_written \
      local_blks_hit local_blks_read local_blks_dirtied local_blks_written \
      temp_blks_read temp_blks_written",
        INT8,
    ),
    ("blk_read_time blk_write_time temp_blk_read_time temp_blk_write_time", FLOAT8),
    ("wal_records wal_fpi wal_bytes jit_functions", INT8),
    ("jit_generation_time", FLOAT8),
    ("jit_inlining_count", INT8),
    ("jit_inlining_time", FLOAT8),
    ("jit_optimization_count", INT8),
    ("jit_optimization_time", FLOAT8),
    ("jit_emission_count", INT8),
    ("jit_emission_time", FLOAT8),
    ("language user_name database", TEXT),
    ("errors", INT8),
    ("last_call", TIMESTAMPTZ),
];
const TABLE_COUNTERS: [(&str, Activity); 5] = [
    ("seq_scan", Activity::FullScans),
    ("idx_scan", Activity::IndexScans),
    ("n_tup_ins", Activity::Inserted),
    ("n_tup_upd", Activity::Updated),
    ("n_tup_del", Activity::Deleted),
];
/// Counters of work that is never done here.
const TABLE_ZEROS: [&str; 5] =
    ["n_tup_hot_upd", "vacuum_count", "autovacuum_count", "analyze_count", "autoanalyze_count"];

impl SystemCatalog {
    /// Returns what counts some rows of series tables, to be called once they are stored.
    pub fn insert_counter(self: &Arc<Self>, all: &[model::Points]) -> impl FnOnce() + use<> {
        let catalog = self.lasting_catalog();
        let count_of =
            |points: &model::Points| (catalog.object_id(points.table), points.rows() as u64);
        let counts = Vec::from_iter(all.iter().map(count_of));
        let system = Arc::clone(self);
        move || {
            for (table, count) in counts {
                system.count_rows(table, Activity::Inserted, count);
            }
        }
    }

    /// Counts rows that the session has written to the table with an object id.
    pub fn count_rows(&self, object_id: TableId, activity: Activity, count: u64) {
        self.statistics.rows.add(activity, count);
        self.database.cluster().activity.add(object_id, activity, count);
    }
}

pub(super) fn statements_table() -> SystemTable {
    let columns = STATEMENT_COLUMNS.into_iter().flat_map(|(names, type_oid)| {
        names.split(' ').map(move |name| SystemColumn {
            name: name.to_owned(),
            type_oid,
            not_null: true,
        })
    });
    SystemTable::new(STATEMENTS, columns.collect())
}

/// Adds the rows of one of these views. Returns whether it is one of them.
pub(super) fn add(rows: &mut Rows<'_>, name: &str, system: &SystemCatalog) -> bool {
    match name {
        STATEMENTS => statements(rows, system),
        "pg_stat_database" => databases(rows, system),
        // There is no such process, but monitors expect its one row.
        "pg_stat_bgwriter" => {
            let counts = std::iter::repeat_n(Cell::from("0"), BGWRITER_COUNTERS);
            rows.add_all(counts.chain([instant(system.database.started_ns()).into()]));
        }
        _ => match name.split_once("_all_").or_else(|| name.split_once("_user_")) {
            Some((family, of @ ("tables" | "indexes"))) => relations(rows, family, of, system),
            _ => return false,
        },
    }
    true
}

/// Returns the databases of the session's instance.
pub(crate) fn tenants<'a>(catalog: &'a Catalog, system: &SystemCatalog) -> Vec<&'a Tenant> {
    let instance = catalog.instance(system.identity.tenant);
    instance.into_iter().flat_map(meta::Instance::databases).map(|one| &**one).collect()
}

fn statements(rows: &mut Rows<'_>, system: &SystemCatalog) {
    let (catalog, watcher) = (system.catalog(), system.acting());
    for tenant in tenants(&catalog, system) {
        let is_shown = |one: &&StatementTotals| {
            may_watch(&catalog, watcher, Identity::of(one.user, tenant.id))
        };
        for one in system
            .database
            .statistics()
            .of(&catalog, tenant.id)
            .statements
            .all()
            .iter()
            .filter(is_shown)
        {
            rows.add([
                ("userid", user_oid(one.user).into()),
                ("dbid", tenant_oid(tenant.id).into()),
                ("toplevel", true.into()),
                ("queryid", one.id.into()),
                ("query", (&one.text).into()),
                ("calls", one.calls.into()),
                ("total_exec_time", one.total_ms.into()),
                ("min_exec_time", one.min_ms.into()),
                ("max_exec_time", one.max_ms.into()),
                ("mean_exec_time", one.mean_ms().into()),
                ("stddev_exec_time", one.deviation_ms().into()),
                ("rows", one.rows.into()),
                ("language", one.language.name().into()),
                ("user_name", catalog.user_by_id(one.user).map(|user| &user.name).into()),
                ("database", (&one.database).into()),
                ("errors", one.errors.into()),
                ("last_call", instant(one.last_ns).into()),
            ]);
        }
    }
}

fn databases(rows: &mut Rows<'_>, system: &SystemCatalog) {
    let (catalog, backends) = (system.catalog(), system.database.backends().all());
    for one in tenants(&catalog, system) {
        let connected = backends.iter().filter(|backend| backend.who.tenant == one.id).count();
        let counts = system.database.statistics().of(&catalog, one.id).counts();
        let own = [
            ("datid", tenant_oid(one.id).into()),
            ("datname", system.shown_name(one).into()),
            ("numbackends", connected.into()),
            ("stats_reset", instant(system.database.started_ns()).into()),
        ];
        rows.add(own.into_iter().chain(counts.map(|(column, count)| (column, count.into()))));
    }
}

/// The families `pg_statio` and `pg_stat_xact` have only names, and so has a table with hidden rows.
fn relations(rows: &mut Rows<'_>, family: &str, of: &str, system: &SystemCatalog) {
    let (activity, catalog) = (&system.database.cluster().activity, system.catalog());
    let count = |oid, counted| Cell::from(activity.get(object_id(oid), counted));
    for one in system.objects().relations.iter().filter(|one| one.kind == RelationKind::Table) {
        let is_counted =
            family == "pg_stat" && !one.is_temporary() && !one.hides_statistics(system, &catalog);
        let names = [
            ("relid", one.oid.into()),
            ("schemaname", (&one.schema_name).into()),
            ("relname", (&one.name).into()),
        ];
        if of == "tables" {
            let counts = TABLE_COUNTERS.map(|(column, counted)| (column, count(one.oid, counted)));
            let counts = counts.into_iter().chain(TABLE_ZEROS.map(|column| (column, "0".into())));
            rows.add(names.into_iter().chain(counts.filter(|_| is_counted)));
            continue;
        }
        for index in &one.parts.indexes {
            let own = [("indexrelid", index.oid.into()), ("indexrelname", (&index.name).into())];
            let scans = (is_counted && one.parts.is_ordinary)
                .then(|| ("idx_scan", count(index.oid, Activity::IndexScans)));
            rows.add(names.clone().into_iter().chain(own).chain(scans));
        }
    }
}
