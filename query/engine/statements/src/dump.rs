//! The catalog as the statements that make it: SHOW DDL and SHOW CREATE TABLE.
//!
//! Run in their order, in the tenants that `\change_tenant` names, they make tenants, users, roles, databases,
//! tables, sequences and views as they are here. Passwords are told as their verifiers.

mod grants;
mod instances;
mod users;

use std::fmt::Write;
use std::str::FromStr;

use datafusion::arrow::datatypes::DataType;
use meta::{Catalog, Database, Dependent, PlacementPolicy, Tenant, Used, View};
use model::time::{Span, exact_span};
use model::{TableSchema, UserId};
use session::owners::OWNER_SETTING;
use table_definitions::written::dump::{
    Numbers, statements, statements_of_snapshot, statements_of_table,
};
use table_definitions::written::series;
use values::error::{Error, Result};
use values::quoting;

use self::instances::DumpedInstance;
use self::users::DumpedUsers;
use crate::ddl::{comments, enums};
use crate::external::sql_type_of;
use catalog::external::{ExternalParts, external_parts};
use catalog::pg_catalog::routines::functions;
use catalog::uses::{self, in_order};
use runtime::access::{Need, Object};
use session::Session;
use session::planning::files::CLAUSES;

/// The first line. `cnosdb-cli` takes a dump without it for one of 0.5.0 or earlier.
// FORMAT: docs/formats/stored_sql.md
const HEADER: &str = concat!("/* DDL of CnosDB ", env!("CARGO_PKG_VERSION"), " */");

/// Returns the statements that make some tenants with their members, or all tenants and users.
pub(crate) async fn ddl_lines(session: &Session, named: &[String]) -> Result<Vec<Vec<String>>> {
    session.check(Need::Administer)?;
    let (catalog, runtime) = (session.catalog(), session.database());
    if let Some(unknown) = named.iter().find(|name| catalog.tenant(name).is_none()) {
        return Err(Error::new("3D000", format!("tenant \"{unknown}\" does not exist")));
    }
    let mut tenants: Vec<&Tenant> = catalog.tenants().map(AsRef::as_ref).collect();
    tenants.retain(|one| one.drop_at.is_none() && (named.is_empty() || named.contains(&one.name)));
    tenants.retain(|one| !named.is_empty() || !catalog.is_unused_postgres(one));
    let databases = tenants.iter().flat_map(|tenant| catalog.databases(tenant.id));
    let relations = databases.flat_map(|one| catalog.relations(one.id));
    let sequences: Vec<_> = relations.filter(|one| one.sequence().is_some()).collect();
    let mut numbers = Numbers::new();
    for one in sequences {
        numbers.insert(one.id, runtime.sequences().state(runtime.cluster(), one).await?);
    }
    let users = DumpedUsers::new(&catalog, &tenants, named.is_empty());
    let lines = all_lines(&catalog, &tenants, &users, &numbers);
    Ok(lines.into_iter().map(|line| vec![line]).collect())
}

fn all_lines(
    catalog: &Catalog,
    tenants: &[&Tenant],
    users: &DumpedUsers<'_>,
    numbers: &Numbers,
) -> Vec<String> {
    let instances = DumpedInstance::all(catalog, tenants, users);
    // With separate databases, a new user would enter the tenant of the session.
    let enter_first = || change_tenant(meta::FIRST_TENANT);
    let mut lines = vec![HEADER.to_owned()];
    lines.push(enter_first());
    lines.extend(users.creations());
    let policies =
        catalog.policies().filter(|one| users.is_whole() || follows_policy(catalog, tenants, one));
    lines.extend(policies.map(|policy| policy_line(policy)));
    instances.iter().for_each(|instance| instance.creation_lines(&mut lines));
    lines.push(enter_first());
    lines.extend(users.credentials());
    instances.iter().for_each(|instance| instance.role_lines(&mut lines));
    for tenant in tenants {
        lines.push(enter_first());
        tenant_lines(catalog, tenant, users, numbers, &mut lines);
    }
    // These come last, so that they do not change how the statements before them are read.
    instances.iter().for_each(|instance| instance.setting_lines(&mut lines));
    lines.push(enter_first());
    // Of several changes of the tenant in a row, only the last counts.
    lines.dedup_by(|next, last| {
        let is_needless = next.starts_with('\\') && last.starts_with('\\');
        if is_needless {
            std::mem::swap(next, last);
        }
        is_needless
    });
    let mut entered = String::new();
    lines.retain(|line| {
        !line.starts_with('\\') || std::mem::replace(&mut entered, line.clone()) != *line
    });
    lines
}

/// Returns whether a database of some tenants has a placement policy, or would get it.
fn follows_policy(catalog: &Catalog, tenants: &[&Tenant], policy: &PlacementPolicy) -> bool {
    let defaults = tenants.iter().filter_map(|one| one.postgres.as_ref()?.schema_options.as_ref());
    let databases = tenants.iter().flat_map(|one| catalog.databases(one.id));
    databases.map(|one| &one.options).chain(defaults).any(|one| one.placement == Some(policy.id))
}

/// Returns the statements that make one table or view.
pub(crate) fn create_table_lines(session: &Session, name: &[String]) -> Result<Vec<Vec<String>>> {
    session.check(Need::See)?;
    let (catalog, (database, own)) = (session.catalog(), session.locate(name)?);
    let database = session.schema(&database)?;
    let relation = catalog.relation(database.id, own);
    if relation.is_some_and(|one| one.is_partition() || one.partitioning().is_some()) {
        return Err(Error::unsupported(format!(
            "SHOW CREATE TABLE for the partitioning of \"{own}\""
        ))
        .hint("use pg_dump"));
    }
    let mut lines = Vec::new();
    if let Some(view) = catalog.view(database.id, own).or(catalog.snapshot_named(database.id, own))
    {
        if view.external {
            // Its location is not among what all members see.
            session.check(Need::Read(Object::database(database.id)))?;
        }
        lines.extend(view_line(&catalog, view));
        lines.extend(statements_of_snapshot(&catalog, view.id));
    } else if let Some(table) = relation.filter(|one| one.ordinary().is_some()) {
        lines = statements_of_table(&catalog, table);
    } else {
        lines = statements_of_table(&catalog, &session.user_table(name)?.1);
    }
    lines.extend(
        relation.iter().flat_map(|one| catalog::pg_catalog::policies::statements(&catalog, one.id)),
    );
    Ok(lines.into_iter().map(|line| vec![line]).collect())
}

fn policy_line(policy: &PlacementPolicy) -> String {
    let (name, terms) = (quoting::name(&policy.name), &policy.terms);
    let mut line =
        format!("CREATE PLACEMENT POLICY IF NOT EXISTS {name} WITH rule {}", terms.rule.sql());
    for (option, names) in [("dc", &terms.data_centers), ("rack", &terms.racks)] {
        if !names.is_empty() {
            put(&mut line, format_args!(" {option} {}", quoting::text(&names.join(","))));
        }
    }
    if let Some(leader) = &terms.leader {
        put(&mut line, format_args!(" leader {}", quoting::text(leader)));
    }
    line
}

/// Writes to a text, which cannot fail.
fn put(line: &mut String, what: std::fmt::Arguments<'_>) {
    line.write_fmt(what).expect("a text takes what is written");
}

fn tenant_lines(
    catalog: &Catalog,
    tenant: &Tenant,
    users: &DumpedUsers<'_>,
    numbers: &Numbers,
    lines: &mut Vec<String>,
) {
    let name = quoting::name(&tenant.name);
    let mut options = vec![format!("comment = {}", quoting::text(&tenant.comment))];
    if let Some(ns) = tenant.drop_after_ns {
        options.push(format!("drop_after = {}", quoting::text(&exact_span(Span::Ns(ns)))));
    }
    let limits = tenant.limits.named();
    let limits = limits.filter_map(|(name, most)| Some(format!("{name} = {}", most?)));
    let limits: Vec<String> = limits.collect();
    if !limits.is_empty() {
        options.push(format!("object_config {}", limits.join(" ")));
    }
    for (group, rate) in &tenant.rates {
        let parts = rate.named().map(|(name, value)| format!("{name} = {value}"));
        options.push(format!("{} {}", group.name(), parts.join(" ")));
    }
    lines.push(format!("ALTER TENANT {name} SET {}", options.join(", ")));
    lines.push(change_tenant(&tenant.name));
    // They own something or have a grant, and are members only while that is restored.
    let former = users.former_members(tenant);
    lines
        .extend(former.iter().map(|user| format!("ALTER TENANT {name} ADD USER {user} AS member")));
    // Later, a schema may have the name of its tenant.
    lines.extend(grants::lines_of_tenant(catalog, tenant, users));
    // Extensions decide what the names in definitions mean.
    lines.extend(
        tenant
            .extensions
            .iter()
            .map(|name| format!("CREATE EXTENSION IF NOT EXISTS {}", quoting::name(name))),
    );
    if catalog.database(tenant.id, meta::FIRST_DATABASE).is_none() {
        lines.push(format!("DROP SCHEMA IF EXISTS {}", meta::FIRST_DATABASE));
    }
    object_lines(catalog, tenant, numbers, lines);
    lines.extend(
        tenant.has_timescale.then(|| "CREATE EXTENSION IF NOT EXISTS timescaledb".to_owned()),
    );
    lines.extend(catalog.databases(tenant.id).flat_map(|one| comments::statements(catalog, one)));
    lines.extend(grants::lines(catalog, tenant, users));
    // Their owners need their privileges first.
    for (owner, line) in schedule_lines(catalog, tenant) {
        lines.extend(owned_by(users, owner, line));
    }
    lines.extend(former.iter().map(|user| format!("ALTER TENANT {name} REMOVE USER {user}")));
}

/// Adds the databases and their objects, each after those that it uses.
fn object_lines(catalog: &Catalog, tenant: &Tenant, numbers: &Numbers, lines: &mut Vec<String>) {
    lines.push("SET check_function_bodies = off".to_owned());
    let databases = || catalog.databases(tenant.id);
    let used =
        |id| uses::of(catalog, Dependent::Relation(id)).objects.clone().into_iter().map(|it| it.1);
    for database in databases() {
        database_lines(catalog, database, lines);
        lines.extend(enums::statements(catalog, database));
    }
    lines.extend(
        databases()
            .flat_map(|one| functions(one))
            .flat_map(|one| [one.statement()].into_iter().chain(one.comment_statement())),
    );
    lines.push("RESET check_function_bodies".to_owned());
    let needs = |id| {
        let tables = catalog.relations(id).filter(|one| catalog.snapshot(one.id).is_none());
        let relations = tables.flat_map(|one| used(one.id));
        relations.filter_map(|one| Some(catalog.relation_name(one.relation()?)?.0)).collect()
    };
    let is_dumped = |id: &_| catalog.database_by_id(*id).is_some_and(|one| one.drop_at.is_none());
    for id in
        in_order(databases().map(|one| one.id).collect(), &needs).into_iter().filter(is_dumped)
    {
        lines.extend(statements(catalog, id, numbers));
    }
    lines.extend(instances::partition_lines(catalog, tenant));
    let mut views: Vec<_> =
        databases().flat_map(|it| catalog.views_and_snapshots(it.id)).map(|it| it.id).collect();
    views.sort_unstable();
    let views = in_order(views, &|id| used(id).filter_map(Used::relation).collect());
    for view in
        views.iter().filter_map(|id| catalog.view_by_id(*id)).filter(|it| is_dumped(&it.database))
    {
        lines.extend(view_line(catalog, view));
        lines.extend(statements_of_snapshot(catalog, view.id));
    }
}

/// Returns the statements that make rules, alerts, sources, publications and subscriptions, with their owners.
fn schedule_lines(catalog: &Catalog, tenant: &Tenant) -> Vec<(UserId, String)> {
    use meta::ScheduleKind::{Alert, Rule, Source};
    let mut lines = Vec::new();
    for kind in [Rule, Alert, Source] {
        let all = catalog.active_schedules().map(|schedule| &schedule.definition);
        for one in all.filter(|one| one.tenant == tenant.id && one.kind == kind) {
            let line = match kind {
                Rule => crate::schedules::rule_statement(catalog, one),
                Alert => crate::alerts::create::statement(catalog, one),
                _ => crate::sources::listing::statement(catalog, one),
            };
            lines.extend(line.map(|line| (one.owner, line)));
        }
    }
    lines.extend(feeds::listing::statements(catalog, tenant));
    lines.extend(crate::timescale::dump::statements(catalog, tenant.id));
    lines
}

/// Returns a statement so that what it creates belongs to a user. What the first user owns goes to
/// whoever restores, who is an administrator too.
fn owned_by(users: &DumpedUsers<'_>, owner: UserId, line: String) -> Vec<String> {
    let Some(owner) = users.heir(owner) else { return vec![line] };
    let set = format!("SET {OWNER_SETTING} = {}", quoting::text(&owner.name));
    vec![set, line, format!("RESET {OWNER_SETTING}")]
}

/// Returns the command of `cnosdb-cli` that enters a tenant. A name that would not be read as it is
/// becomes a JSON string, which has no line break.
fn change_tenant(name: &str) -> String {
    let is_plain = name == name.trim()
        && !name.starts_with('"')
        && !name.ends_with(';')
        && !name.contains(char::is_control);
    if is_plain {
        return format!("\\change_tenant {name}");
    }
    format!("\\change_tenant {}", serde_json::Value::from(name))
}

fn database_lines(catalog: &Catalog, database: &Database, lines: &mut Vec<String>) {
    let (name, options) = (quoting::name(&database.name), &database.options);
    let duration = exact_span(Span::Ns(options.vnode_duration_ns));
    let kind = catalog.database_terms(database.tenant).keyword;
    lines.push(format!(
        "CREATE {kind} IF NOT EXISTS {name} WITH {}",
        database_options(catalog, options)
    ));
    if database.name == meta::FIRST_DATABASE {
        // It came with its tenant.
        let changes = [
            format!("TTL {}", quoting::text(&exact_span(options.ttl))),
            format!("SHARD {}", options.shards),
            format!("VNODE_DURATION {}", quoting::text(&duration)),
        ];
        let strict_write = format!("STRICT_WRITE '{}'", options.strict_write);
        let changes =
            changes.into_iter().chain(replica_option(catalog, options)).chain([strict_write]);
        // DOWNSAMPLE comes before the TTL, or buckets could expire in between.
        let changes = rollup_options(options).into_iter().chain(changes);
        lines.extend(changes.map(|change| format!("ALTER {kind} {name} SET {change}")));
    }
    lines.extend(later_options(options).map(|set| format!("ALTER {kind} {name} SET {set}")));
    lines.extend(crate::cold::definitions(kind, database));
    let meta::Retention { name: own, is_dropped, default, .. } = &database.retention;
    let policies = [
        own.as_deref().map(|own| format!("RETENTION_POLICY {}", quoting::name(own))),
        default.as_deref().map(|one| format!("DEFAULT_RETENTION_POLICY {}", quoting::name(one))),
        is_dropped.then(|| "RETENTION_POLICY NULL".to_owned()),
    ];
    lines.extend(policies.iter().flatten().map(|set| format!("ALTER {kind} {name} SET {set}")));
    for table in catalog.tables(database.id).filter(|table| table.hypertable().is_none()) {
        lines.push(table_line(&name, table));
    }
}

/// Returns the options of CREATE DATABASE.
fn database_options(catalog: &Catalog, options: &meta::DatabaseOptions) -> String {
    let duration = exact_span(Span::Ns(options.vnode_duration_ns));
    let mut clause = format!(
        "TTL {} SHARD {} VNODE_DURATION {}{} \
         PRECISION '{}' STRICT_WRITE '{}'",
        quoting::text(&exact_span(options.ttl)),
        options.shards,
        quoting::text(&duration),
        replica_option(catalog, options).map(|one| format!(" {one}")).unwrap_or_default(),
        options.precision.sql(),
        options.strict_write,
    );
    if let Some(bytes) = options.max_memcache_bytes {
        put(&mut clause, format_args!(" MAX_MEMCACHE_SIZE '{bytes}'"));
    }
    if let Some(count) = options.memcache_partitions {
        put(&mut clause, format_args!(" MEMCACHE_PARTITIONS {count}"));
    }
    if let Some(bytes) = options.wal_max_file_bytes {
        put(&mut clause, format_args!(" WAL_MAX_FILE_SIZE '{bytes}'"));
    }
    if let Some(count) = options.max_cache_readers {
        put(&mut clause, format_args!(" MAX_CACHE_READERS {count}"));
    }
    if let Some(policy) = options.placement.and_then(|id| catalog.policy_by_id(id)) {
        put(&mut clause, format_args!(" PLACEMENT_POLICY {}", quoting::name(&policy.name)));
    }
    rollup_options(options).iter().for_each(|option| put(&mut clause, format_args!(" {option}")));
    clause
}

/// Returns nothing for a database that follows the cluster, so that it also follows the next one.
fn replica_option(catalog: &Catalog, options: &meta::DatabaseOptions) -> Option<String> {
    let is_fixed = !catalog.follows_cluster(options) || options.wal_sync_off;
    is_fixed.then(|| format!("REPLICA {}", options.replicas))
}

fn rollup_options(options: &meta::DatabaseOptions) -> Vec<String> {
    let downsample = &options.downsample;
    let all = [
        options.windows_off.then(|| "WINDOWS 'off'".to_owned()),
        (!downsample.is_off()).then(|| format!("DOWNSAMPLE '{downsample}'")),
    ];
    all.into_iter().flatten().collect()
}

/// Returns the options that are set by ALTER DATABASE, because the first database exists already.
fn later_options(options: &meta::DatabaseOptions) -> impl Iterator<Item = String> {
    let future = options.max_future_ns.map(|ns| quoting::text(&exact_span(Span::Ns(ns))));
    let all = [
        options.auto_shards.then(|| "SHARD 'auto'".to_owned()),
        options.wal_sync_off.then(|| "WAL_SYNC 'false'".to_owned()),
        options.max_size_bytes.map(|bytes| format!("MAX_SIZE '{bytes}'")),
        future.map(|span| format!("MAX_FUTURE {span}")),
    ];
    all.into_iter().flatten()
}

fn table_line(database: &str, table: &TableSchema) -> String {
    let (name, definition) = (quoting::name(&table.name), series::definition(table));
    format!("CREATE TABLE IF NOT EXISTS {database}.{name} {definition}")
}

fn view_line(catalog: &Catalog, view: &View) -> Option<String> {
    let database = catalog.database_by_id(view.database)?;
    let name = format!("{}.{}", quoting::name(&database.name), quoting::name(&view.name));
    if view.external {
        return external_line(&name, view);
    }
    let columns: Vec<String> = view.columns.iter().map(|(name, _)| quoting::name(name)).collect();
    let columns = columns.join(", ");
    let query = catalog::views::shown_query(&sql::view_sources::definition(catalog, view));
    if let Some(options) = catalog::views::continuous_clause(catalog, view) {
        let head = format!("CREATE MATERIALIZED VIEW IF NOT EXISTS {name} ({columns})");
        return Some(format!("{head} WITH {options} AS {query}"));
    }
    if let Some(options) = catalog::views::snapshot_clause(catalog, view) {
        let head = format!("CREATE MATERIALIZED VIEW IF NOT EXISTS {name} ({columns})");
        return Some(format!("{head} WITH {options} AS {query} WITH NO DATA"));
    }
    let options = catalog.view_security(view.id).listed().join(", ");
    let with = if options.is_empty() { options } else { format!(" WITH ({options})") };
    Some(format!("CREATE OR REPLACE VIEW {name} ({columns}){with} AS {query}"))
}

fn external_line(name: &str, view: &View) -> Option<String> {
    let ExternalParts { url, format, partitions, mut options } = external_parts(view).ok()?;
    options.extend(format.iter().filter(|(name, _)| !CLAUSES.contains(&name.as_str())).cloned());
    let option = |wanted: &str| {
        format.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.clone())
    };
    let columns = view.columns.iter().map(|(column, of)| {
        let of = DataType::from_str(of).ok().and_then(|of| sql_type_of(&of));
        of.map(|of| format!("{} {of}", quoting::name(column)))
    });
    let mut line = format!("CREATE EXTERNAL TABLE IF NOT EXISTS {name}");
    // Columns of types that SQL cannot name are found in the files again.
    if let Some(columns) = columns.collect::<Option<Vec<_>>>() {
        put(&mut line, format_args!(" ({})", columns.join(", ")));
    }
    put(&mut line, format_args!(" STORED AS {}", option("type")?.to_uppercase()));
    if option("with_header").as_deref() == Some("true") {
        line.push_str(" WITH HEADER ROW");
    }
    if let Some(delimiter) = option("delimiter") {
        put(&mut line, format_args!(" DELIMITER {}", quoting::text(&delimiter)));
    }
    if let Some(compression) = option("file_compression_type") {
        put(&mut line, format_args!(" COMPRESSION TYPE {compression}"));
    }
    if !partitions.is_empty() {
        let partitions: Vec<String> = partitions.iter().map(|name| quoting::name(name)).collect();
        put(&mut line, format_args!(" PARTITIONED BY ({})", partitions.join(", ")));
    }
    if !options.is_empty() {
        let options: Vec<String> = options
            .iter()
            .map(|(name, value)| format!("{} {}", quoting::text(name), quoting::text(value)))
            .collect();
        put(&mut line, format_args!(" OPTIONS ({})", options.join(", ")));
    }
    put(&mut line, format_args!(" LOCATION {}", quoting::text(&url)));
    Some(line)
}
