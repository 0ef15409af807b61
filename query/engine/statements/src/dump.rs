//! The catalog as the statements that make it: SHOW DDL and SHOW CREATE TABLE.
//!
//! Run in their order, in the tenants that `\change_tenant` names, they make tenants, users, roles, databases,
//! tables, sequences and views as they are here. Passwords are told as their verifiers.

use std::fmt::Write;
use std::str::FromStr;

use datafusion::arrow::datatypes::DataType;
use meta::{Catalog, Database, Dependent, GrantObject, PlacementPolicy, Tenant, Used, User, View};
use model::time::{Span, exact_span};
use model::{Dialect, TableSchema, UserId};
use session::owners::OWNER_SETTING;
use table_definitions::written::dump::{
    Numbers, statements, statements_of_snapshot, statements_of_table,
};
use table_definitions::written::series;
use values::error::{Error, Result};
use values::quoting;

use crate::ddl::{api_tokens, comments, enums};
use crate::external::sql_type_of;
use catalog::external::{ExternalParts, external_parts};
use catalog::pg_catalog::routines::functions;
use catalog::uses::{self, in_order};
use runtime::access::{Need, Object, has_lost_owner};
use session::Session;
use session::planning::files::CLAUSES;
use session::state::notice::Notice;

/// Returns the statements that make some tenants, or all, and the users of the installation.
pub(crate) async fn ddl_lines(session: &Session, tenants: &[String]) -> Result<Vec<Vec<String>>> {
    session.check(Need::Administer)?;
    let catalog = session.catalog();
    if let Some(unknown) = tenants.iter().find(|name| catalog.tenant(name).is_none()) {
        return Err(Error::new("3D000", format!("tenant \"{unknown}\" does not exist")));
    }
    leave_instances_out(session, tenants)?;
    let users = || catalog.users().filter(|user| is_dumped(&catalog, user));
    let mut lines: Vec<String> = users().map(|user| user_line(user)).collect();
    lines.extend(users().flat_map(|user| api_tokens::dump_lines(user)));
    lines.extend(catalog.policies().map(|policy| policy_line(policy)));
    let wanted = |tenant: &&Tenant| tenants.is_empty() || tenants.contains(&tenant.name);
    let all: Vec<&Tenant> = catalog.tenants().map(AsRef::as_ref).collect();
    let all =
        all.into_iter().filter(|tenant| tenant.drop_at.is_none() && tenant.postgres.is_none());
    let dumped: Vec<&Tenant> = all.filter(wanted).collect();
    for &tenant in &dumped {
        let relations = catalog.databases(tenant.id).flat_map(|one| catalog.relations(one.id));
        let sequences: Vec<_> = relations.filter(|one| one.sequence().is_some()).collect();
        let (mut numbers, database) = (Numbers::new(), session.database());
        for one in sequences {
            numbers.insert(one.id, database.sequences().state(database.cluster(), one).await?);
        }
        tenant_lines(&catalog, tenant, &numbers, &mut lines);
    }
    // These come last, so that they do not change how the statements before them are read.
    lines.extend(users().filter_map(|user| dialect_line("USER", &user.name, user.dialect)));
    lines.extend(dumped.iter().filter_map(|one| dialect_line("TENANT", &one.name, one.dialect)));
    Ok(lines.into_iter().map(|line| vec![line]).collect())
}

/// Refuses a tenant in PostgreSQL mode that is named. If none is named, it warns of each.
fn leave_instances_out(session: &Session, named: &[String]) -> Result<()> {
    const REMEDY: &str = "use pg_dumpall or BACKUP ALL for it";
    for tenant in session.catalog().tenants().filter(|one| one.postgres.is_some()) {
        let what = format!("\"{}\", which is in PostgreSQL mode,", tenant.name);
        if named.contains(&tenant.name) {
            return Err(Error::unsupported(format!("SHOW DDL of {what}")).hint(REMEDY));
        }
        if named.is_empty() {
            session.notice(Notice::warning(
                model::sqlstate::WARNING,
                format!("{what} is left out: {REMEDY}"),
            ));
        }
    }
    Ok(())
}

/// Returns whether a user is not left to `pg_dumpall`.
fn is_dumped(catalog: &Catalog, user: &User) -> bool {
    let mut roles = catalog.tenants().filter_map(|one| one.postgres.as_ref()?.roles.get(&user.id));
    let is_outside = user.admin
        || roles.all(|role| role.creator.is_none())
        || catalog.tenants().any(|one| one.members.contains_key(&user.id));
    // These options of PostgreSQL mode would be lost, which would let the user in.
    is_outside
        && !user.no_login
        && user.valid_until_us.is_none()
        && user.verifier.as_deref() != Some("")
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

fn user_line(user: &User) -> String {
    let mut line = format!("CREATE USER IF NOT EXISTS {} WITH", quoting::name(&user.name));
    if let Some(verifier) = &user.verifier {
        put(&mut line, format_args!(" hash_password = {},", quoting::text(verifier)));
    }
    if let Some(key) = &user.rsa_public_key {
        put(&mut line, format_args!(" rsa_public_key = {},", quoting::text(key)));
    }
    if user.replication {
        line.push_str(" replication = true,");
    }
    if !user.login.is_password() {
        put(&mut line, format_args!(" login = {},", quoting::text(user.login.name())));
    }
    put(&mut line, format_args!(" granted_admin = {},", user.admin));
    put(&mut line, format_args!(" must_change_password = {},", user.must_change_password));
    put(&mut line, format_args!(" comment = {}", quoting::text(&user.comment)));
    line
}

/// Returns the statement that gives a user or a tenant its default dialect, if it has one.
fn dialect_line(kind: &str, name: &str, dialect: Option<Dialect>) -> Option<String> {
    let (name, value) = (quoting::name(name), quoting::text(dialect?.name()));
    Some(format!("ALTER {kind} {name} SET {} = {value}", Dialect::SETTING))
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

fn tenant_lines(catalog: &Catalog, tenant: &Tenant, numbers: &Numbers, lines: &mut Vec<String>) {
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
    lines.push(format!("CREATE TENANT IF NOT EXISTS {name}"));
    lines.push(format!("ALTER TENANT {name} SET {}", options.join(", ")));
    lines.push(change_tenant(&tenant.name));
    for (role, custom) in &tenant.roles {
        let inherits = custom.inherits.name();
        lines.push(format!("CREATE ROLE IF NOT EXISTS {} INHERIT {inherits}", quoting::name(role)));
    }
    // Extensions decide what the names in definitions mean.
    lines.extend(
        tenant
            .extensions
            .iter()
            .map(|name| format!("CREATE EXTENSION IF NOT EXISTS {}", quoting::name(name))),
    );
    object_lines(catalog, tenant, numbers, lines);
    lines.extend(
        tenant.has_timescale.then(|| "CREATE EXTENSION IF NOT EXISTS timescaledb".to_owned()),
    );
    lines.extend(catalog.databases(tenant.id).flat_map(|one| comments::statements(catalog, one)));
    privilege_lines(catalog, tenant, lines);
    // They begin to run at once, so their owners need their privileges first.
    for (owner, line) in schedule_lines(catalog, tenant) {
        lines.extend(owned_by(catalog, Some(owner), vec![line]));
    }
}

/// Adds the databases and their objects, each after those that it uses.
fn object_lines(catalog: &Catalog, tenant: &Tenant, numbers: &Numbers, lines: &mut Vec<String>) {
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
    let needs = |id| {
        let tables = catalog.relations(id).filter(|one| catalog.snapshot(one.id).is_none());
        let relations = tables.flat_map(|one| used(one.id));
        relations.filter_map(|one| Some(catalog.relation_name(one.relation()?)?.0)).collect()
    };
    let is_dumped = |id: &_| catalog.database_by_id(*id).is_some_and(|one| one.drop_at.is_none());
    for id in
        in_order(databases().map(|one| one.id).collect(), &needs).into_iter().filter(is_dumped)
    {
        // The first table with a retention policy creates the schedule of all.
        let kind = meta::ScheduleKind::Retention;
        let retention = catalog.schedule(tenant.id, Some(id), kind, catalog::timescale::RETENTION);
        let owner = retention.map(|schedule| schedule.definition.owner);
        lines.extend(owned_by(catalog, owner, statements(catalog, id, numbers)));
    }
    let mut views: Vec<_> =
        databases().flat_map(|it| catalog.views_and_snapshots(it.id)).map(|it| it.id).collect();
    views.sort_unstable();
    let views = in_order(views, &|id| used(id).filter_map(Used::relation).collect());
    for view in
        views.iter().filter_map(|id| catalog.view_by_id(*id)).filter(|it| is_dumped(&it.database))
    {
        lines.extend(owned_by(catalog, view.owner, Vec::from_iter(view_line(catalog, view))));
        lines.extend(statements_of_snapshot(catalog, view.id));
    }
}

fn privilege_lines(catalog: &Catalog, tenant: &Tenant, lines: &mut Vec<String>) {
    // A grant would make whoever restores the owner of such a view, and lend that user's privileges.
    let is_orphan = |object| {
        matches!(object, GrantObject::Table(id)
        if catalog.view_by_id(id).is_some_and(|view| has_lost_owner(catalog, view)))
    };
    for (role, custom) in &tenant.roles {
        let grants = custom.grants.iter().filter(|grant| !is_orphan(grant.object));
        lines.extend(grants.filter_map(|grant| {
            let object = object_name(catalog, grant.object)?;
            Some(format!("GRANT {} ON {object} TO ROLE {}", grant.level.sql(), quoting::name(role)))
        }));
    }
    let name = quoting::name(&tenant.name);
    for (user, role) in &tenant.members {
        if let Some(user) = catalog.user_by_id(*user) {
            let (user, role) = (quoting::name(&user.name), quoting::name(role.name()));
            lines.push(format!("ALTER TENANT {name} ADD USER {user} AS {role}"));
        }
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

/// Returns statements so that what they create belongs to a user. What the first user owns goes to
/// whoever restores, who is an administrator too.
fn owned_by(catalog: &Catalog, owner: Option<UserId>, mut lines: Vec<String>) -> Vec<String> {
    let owner = owner.and_then(|id| catalog.user_by_id(id));
    if let Some(owner) = owner.filter(|owner| owner.name != meta::FIRST_USER) {
        lines.insert(0, format!("SET {OWNER_SETTING} = {}", quoting::text(&owner.name)));
        lines.push(format!("RESET {OWNER_SETTING}"));
    }
    lines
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

fn object_name(catalog: &Catalog, object: GrantObject) -> Option<String> {
    Some(match object {
        GrantObject::Database(id) => {
            format!("DATABASE {}", quoting::name(&catalog.database_by_id(id)?.name))
        }
        GrantObject::Table(id) => {
            let (database, name) = catalog.relation_name(id)?;
            let database = catalog.database_by_id(database)?;
            format!("TABLE {}.{}", quoting::name(&database.name), quoting::name(name))
        }
    })
}

fn database_lines(catalog: &Catalog, database: &Database, lines: &mut Vec<String>) {
    let (name, options) = (quoting::name(&database.name), &database.options);
    let duration = exact_span(Span::Ns(options.vnode_duration_ns));
    let mut created = format!(
        "CREATE DATABASE IF NOT EXISTS {name} WITH TTL {} SHARD {} VNODE_DURATION {} REPLICA {} \
         PRECISION '{}' STRICT_WRITE '{}'",
        quoting::text(&exact_span(options.ttl)),
        options.shards,
        quoting::text(&duration),
        options.replicas,
        options.precision.sql(),
        options.strict_write,
    );
    if let Some(bytes) = options.max_memcache_bytes {
        put(&mut created, format_args!(" MAX_MEMCACHE_SIZE '{bytes}'"));
    }
    if let Some(count) = options.memcache_partitions {
        put(&mut created, format_args!(" MEMCACHE_PARTITIONS {count}"));
    }
    if let Some(bytes) = options.wal_max_file_bytes {
        put(&mut created, format_args!(" WAL_MAX_FILE_SIZE '{bytes}'"));
    }
    if let Some(count) = options.max_cache_readers {
        put(&mut created, format_args!(" MAX_CACHE_READERS {count}"));
    }
    if let Some(policy) = options.placement.and_then(|id| catalog.policy_by_id(id)) {
        put(&mut created, format_args!(" PLACEMENT_POLICY {}", quoting::name(&policy.name)));
    }
    let mut rollups = Vec::new();
    if options.windows_off {
        rollups.push("WINDOWS 'off'".to_owned());
    }
    if !options.downsample.is_off() {
        rollups.push(format!("DOWNSAMPLE '{}'", options.downsample));
    }
    rollups.iter().for_each(|option| put(&mut created, format_args!(" {option}")));
    lines.push(created);
    if database.name == meta::FIRST_DATABASE {
        // It came with its tenant.
        let changes = [
            format!("TTL {}", quoting::text(&exact_span(options.ttl))),
            format!("SHARD {}", options.shards),
            format!("VNODE_DURATION {}", quoting::text(&duration)),
            format!("REPLICA {}", options.replicas),
            format!("STRICT_WRITE '{}'", options.strict_write),
        ];
        // DOWNSAMPLE comes before the TTL, or buckets could expire in between.
        let changes = rollups.into_iter().chain(changes);
        lines.extend(changes.map(|change| format!("ALTER DATABASE {name} SET {change}")));
    }
    lines.extend(later_options(options).map(|set| format!("ALTER DATABASE {name} SET {set}")));
    lines.extend(crate::cold::definitions(database));
    let meta::Retention { name: own, is_dropped, default, .. } = &database.retention;
    let policies = [
        own.as_deref().map(|own| format!("RETENTION_POLICY {}", quoting::name(own))),
        default.as_deref().map(|one| format!("DEFAULT_RETENTION_POLICY {}", quoting::name(one))),
        is_dropped.then(|| "RETENTION_POLICY NULL".to_owned()),
    ];
    lines.extend(policies.iter().flatten().map(|set| format!("ALTER DATABASE {name} SET {set}")));
    for table in catalog.tables(database.id).filter(|table| table.hypertable().is_none()) {
        let definition =
            series::declared_definition(table).unwrap_or_else(|| series::definition(table));
        lines.push(table_line(&name, table, &definition));
    }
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

fn table_line(database: &str, table: &TableSchema, definition: &str) -> String {
    format!("CREATE TABLE IF NOT EXISTS {database}.{} {definition}", quoting::name(&table.name))
}

fn view_line(catalog: &Catalog, view: &View) -> Option<String> {
    let database = catalog.database_by_id(view.database)?;
    let name = format!("{}.{}", quoting::name(&database.name), quoting::name(&view.name));
    if view.external {
        return external_line(&name, view);
    }
    let columns: Vec<String> = view.columns.iter().map(|(name, _)| quoting::name(name)).collect();
    let (columns, query) = (columns.join(", "), sql::view_sources::definition(catalog, view));
    if view.materialized.is_some() {
        let with = catalog::views::continuous_clause(catalog, view)
            .map(|options| format!(" WITH {options}"));
        let head = format!("CREATE MATERIALIZED VIEW IF NOT EXISTS {name} ({columns})");
        return Some(format!("{head}{} AS {query}", with.unwrap_or_default()));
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
