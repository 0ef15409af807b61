//! What the audit log is told of a statement: its words, without passwords and keys.

use migration::Endpoint;
use sql::statement::backups::Promotion;
use sql::statement::definition::CommentedOn;
use sql::statement::definition::{
    AlertQuery, AlterDatabaseOption, Definition, MaterializedView, NewAlert, TenantAction,
};
use sql::statement::{CopyIntoWhat, NodeStatement, Statement};
use values::error::Result;
use values::quoting::{self, dotted};

use crate::secrets::without_secrets;
use runtime::database::audit::TEXT_BYTES_MAX;
use session::Session;

/// Returns what is told of a statement; `None` of one that is not told.
fn told(statement: &Statement) -> Option<String> {
    let text = match statement {
        Statement::Definition(definition) => defined(definition),
        Statement::Backup(statement) if !statement.action.only_reads() => statement.to_string(),
        Statement::Nodes(statement) => of_nodes(statement),
        Statement::CopyInto(copy) => match &copy.what {
            CopyIntoWhat::Table { table, .. } => {
                format!("COPY INTO {} FROM {}", dotted(table), quoted_url(&copy.url))
            }
            CopyIntoWhat::Database(name) => {
                format!("COPY INTO DATABASE {} FROM {}", quoting::name(name), quoted_url(&copy.url))
            }
            CopyIntoWhat::Location(_) | CopyIntoWhat::Lines { .. } | CopyIntoWhat::Iceberg(_) => {
                format!("COPY INTO {}", quoted_url(&copy.url))
            }
        },
        Statement::CreateTableAs(table) => {
            format!("CREATE TABLE {} AS {}", dotted(&table.name), table.query)
        }
        Statement::Timescale(statement) => statement.text().to_owned(),
        Statement::Routine(statement) => statement.summary(),
        Statement::Truncate(truncate) => truncate.to_string(),
        Statement::Kill(id, None) => format!("KILL QUERY {id}"),
        Statement::Kill(id, Some(node)) => format!("KILL QUERY {id} ON NODE {node}"),
        _ => return None,
    };
    let mut text = without_secrets(text);
    if text.len() > TEXT_BYTES_MAX {
        text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
    }
    Some(text)
}

fn listed(names: &[Vec<String>]) -> String {
    names.iter().map(|name| dotted(name)).collect::<Vec<_>>().join(", ")
}

fn defined(definition: &Definition) -> String {
    let name = quoting::name;
    match definition {
        Definition::CreateTenant { name: tenant, .. } => format!("CREATE TENANT {}", name(tenant)),
        Definition::AlterTenant { name: tenant, action } => {
            let change = match action {
                TenantAction::Set(_) => "SET options".to_owned(),
                TenantAction::UnsetLimits => "UNSET OBJECT_CONFIG".to_owned(),
                TenantAction::UnsetLimit(limit) => format!("UNSET {}", name(limit)),
                TenantAction::UnsetDropAfter => "UNSET DROP_AFTER".to_owned(),
                TenantAction::AddUser { user, role, replaces_roles } => {
                    let verb = if *replaces_roles { "SET" } else { "ADD" };
                    format!("{verb} USER {} AS {}", name(user), name(role))
                }
                TenantAction::RemoveUser(user) => format!("REMOVE USER {}", name(user)),
            };
            format!("ALTER TENANT {} {change}", name(tenant))
        }
        Definition::DropTenant { name: tenant, .. } => format!("DROP TENANT {}", name(tenant)),
        Definition::RecoverTenant { name: tenant, .. } => {
            format!("RECOVER TENANT {}", name(tenant))
        }
        Definition::CreateToken(new) => {
            let end = new.valid_until.as_deref().map(quoting::text);
            let end = end.map(|end| format!(" VALID UNTIL {end}")).unwrap_or_default();
            format!("CREATE TOKEN {}{end}", of_token(&new.name, new.user.as_deref()))
        }
        Definition::DropToken { name: token, user, .. } => {
            format!("DROP TOKEN {}", of_token(token, user.as_deref()))
        }
        Definition::Postgres(own) => own.summary.clone(),
        Definition::Database(both) => {
            both.as_schema.as_ref().or(both.as_separate.as_ref()).map(defined).unwrap_or_default()
        }
        other => of_data(other),
    }
}

fn of_comment(on: &CommentedOn) -> String {
    let object = match on {
        CommentedOn::Database(of) | CommentedOn::Extension(of) => quoting::name(of),
        CommentedOn::Index(of) | CommentedOn::Relation(of, _) => dotted(of),
        CommentedOn::Function(signature) => dotted(&signature.name),
    };
    format!("COMMENT ON {object}")
}

/// Writes definitions of databases and what is in them.
fn of_data(definition: &Definition) -> String {
    let name = quoting::name;
    match definition {
        Definition::CreateDatabase { name: of, .. } => format!("CREATE DATABASE {}", name(of)),
        Definition::AlterDatabase { name: of, option } => {
            format!("ALTER DATABASE {} SET {}", name(of), option_name(option))
        }
        Definition::DropDatabase { name: of, .. } => format!("DROP DATABASE {}", name(of)),
        Definition::RecoverDatabase { name: of, .. } => format!("RECOVER DATABASE {}", name(of)),
        Definition::CreateTable(create) => format!("CREATE TABLE {}", dotted(&create.table.name)),
        Definition::CreateTableLike { name: table, .. } => {
            format!("CREATE TABLE {}", dotted(table))
        }
        Definition::CreateExternal(new) => {
            let url = quoting::text(&new.url);
            format!("CREATE EXTERNAL TABLE {} LOCATION {url}", dotted(&new.name))
        }
        Definition::CreateView { name: view, query, .. } => {
            format!("CREATE VIEW {} AS {query}", dotted(view))
        }
        Definition::CreateRule(rule) => {
            let expression = quoting::text(&rule.expression);
            format!("CREATE RULE {} AS PROMQL {expression}", dotted(&rule.name))
        }
        Definition::CreateAlert(alert) => of_alert(alert),
        Definition::ApplyRejects(apply) => format!("APPLY REJECTS ON {}", apply.database),
        Definition::Feed(feed) => format!("{} {}", feed.tag(), feed.subject()),
        Definition::Source(source) => format!("{} {}", source.tag(), dotted(&source.name)),
        Definition::DropAlert { name: alert, .. } => format!("DROP ALERT {}", dotted(alert)),
        Definition::DropRule { name: rule, .. } => format!("DROP RULE {}", dotted(rule)),
        Definition::DropSchedule { name: of, .. } => format!("DROP SCHEDULE {}", name(of)),
        Definition::Materialized(view) => of_materialized(view),
        Definition::DropView { names, .. } => format!("DROP VIEW {}", listed(names)),
        Definition::DropTable { names, .. } => format!("DROP TABLE {}", listed(names)),
        Definition::AlterTable { name: table, actions, .. } => {
            let changes: Vec<String> = actions.iter().map(ToString::to_string).collect();
            format!("ALTER TABLE {} {}", dotted(table), changes.join(", "))
        }
        Definition::Ordinary(ddl) => ddl.to_string(),
        Definition::RenameDatabase { name: of, to, tag } => {
            format!("{tag} {} RENAME TO {}", name(of), name(to))
        }
        Definition::SetSchema(it) => {
            format!("{} {} SET SCHEMA {}", it.tag(), dotted(&it.name), name(&it.schema))
        }
        Definition::Enum { names, action } => format!("{} {}", action.tag(), listed(names)),
        Definition::Comment { on, .. } => of_comment(on),
        _ => "a definition".to_owned(),
    }
}

fn of_alert(alert: &NewAlert) -> String {
    let receivers: Vec<_> = alert.receivers.iter().map(|name| quoting::name(name)).collect();
    let notify = if receivers.is_empty() { "" } else { " NOTIFY " };
    let query = match &alert.query {
        AlertQuery::Promql(expression) => format!("PROMQL {}", quoting::text(expression)),
        AlertQuery::Sql { query, .. } => query.to_string(),
    };
    format!("CREATE ALERT {}{notify}{} AS {query}", dotted(&alert.name), receivers.join(", "))
}

fn of_materialized(view: &MaterializedView) -> String {
    let object = match view {
        MaterializedView::Create { name, query, .. } => format!("{} AS {query}", dotted(name)),
        MaterializedView::Alter { name, .. } | MaterializedView::Refresh { name, .. } => {
            dotted(name)
        }
        MaterializedView::AttachHistory { name } => format!("{} ATTACH HISTORY", dotted(name)),
        MaterializedView::Drop { names, .. } => listed(names),
    };
    format!("{} {object}", view.tag())
}

fn option_name(option: &AlterDatabaseOption) -> &'static str {
    match option {
        AlterDatabaseOption::Ttl(_) => "TTL",
        AlterDatabaseOption::Shard(_) | AlterDatabaseOption::AutoShards => "SHARD",
        AlterDatabaseOption::VnodeDuration(_) => "VNODE_DURATION",
        AlterDatabaseOption::Replica(_) => "REPLICA",
        AlterDatabaseOption::Precision(_) => "PRECISION",
        AlterDatabaseOption::StrictWrite(_) => "STRICT_WRITE",
        AlterDatabaseOption::MaxMemcacheSize(_) => "MAX_MEMCACHE_SIZE",
        AlterDatabaseOption::MemcachePartitions(_) => "MEMCACHE_PARTITIONS",
        AlterDatabaseOption::WalMaxFileSize(_) => "WAL_MAX_FILE_SIZE",
        AlterDatabaseOption::MaxCacheReaders(_) => "MAX_CACHE_READERS",
        AlterDatabaseOption::Placement(_) => "PLACEMENT_POLICY",
        AlterDatabaseOption::RetentionPolicy(_) => "RETENTION_POLICY",
        AlterDatabaseOption::DefaultRetentionPolicy(_) => "DEFAULT_RETENTION_POLICY",
        AlterDatabaseOption::Windows(_) => "WINDOWS",
        AlterDatabaseOption::Downsample(_) => "DOWNSAMPLE",
        AlterDatabaseOption::ColdAfter(_) => "COLD_AFTER",
        AlterDatabaseOption::ColdStore(_) => "COLD_STORE",
        AlterDatabaseOption::WalSync(_) => "WAL_SYNC",
        AlterDatabaseOption::MaxSize(_) => "MAX_SIZE",
        AlterDatabaseOption::MaxFuture(_) => "MAX_FUTURE",
    }
}

fn of_token(name: &str, user: Option<&str>) -> String {
    format!("{} FOR {}", quoting::name(name), user.map_or("CURRENT_USER".into(), quoting::name))
}

/// The URL of a database is refused if it has a password, but refusals are logged too.
fn quoted_url(url: &str) -> String {
    if Endpoint::is_url(url) { quoting::text(&Endpoint::redacted(url)) } else { quoting::text(url) }
}

fn of_nodes(statement: &NodeStatement) -> String {
    let name = quoting::name;
    match statement {
        NodeStatement::State(node, state) => format!("ALTER NODE {node} to {}", state.name()),
        NodeStatement::Address(node, address) => {
            format!("ALTER NODE {node} ADDRESS {}", quoting::text(address))
        }
        NodeStatement::Retire { node, .. } => format!("ALTER NODE {node} RETIRE"),
        NodeStatement::Remove(node) => format!("REMOVE NODE {node}"),
        NodeStatement::Move(vnode, node) => format!("MOVE VNODE {vnode} TO NODE {node}"),
        NodeStatement::Copy(vnode, node) => format!("COPY VNODE {vnode} TO NODE {node}"),
        NodeStatement::Drop(vnode) => format!("DROP VNODE {vnode}"),
        NodeStatement::Add(set, node) => format!("REPLICA ADD REPLICA_ID {set} NODE_ID {node}"),
        NodeStatement::RemoveReplica(set, node) => {
            format!("REPLICA REMOVE REPLICA_ID {set} NODE_ID {node}")
        }
        NodeStatement::Promote(set, node) => {
            format!("REPLICA PROMOTE REPLICA_ID {set} NODE_ID {node}")
        }
        NodeStatement::Checksum(set) => format!("CHECKSUM GROUP {set}"),
        NodeStatement::Destroy(set) => format!("REPLICA DESTROY REPLICA_ID {set}"),
        NodeStatement::Repair(set) => format!("REPLICA REPAIR REPLICA_ID {set}"),
        NodeStatement::TruncateShards(None) => "TRUNCATE SHARDS".to_owned(),
        NodeStatement::TruncateShards(Some(of)) => {
            format!("TRUNCATE SHARDS OF DATABASE {}", name(of))
        }
        NodeStatement::Grow(None) => "REPLICA GROW".to_owned(),
        NodeStatement::Grow(Some(of)) => format!("REPLICA GROW OF DATABASE {}", name(of)),
        NodeStatement::DemoteCluster => "ALTER SYSTEM DEMOTE".to_owned(),
        NodeStatement::PromoteCluster(Promotion::Forced) => "ALTER SYSTEM PROMOTE FORCE".to_owned(),
        NodeStatement::PromoteCluster(_) => "ALTER SYSTEM PROMOTE".to_owned(),
        NodeStatement::ResumeCluster => "ALTER SYSTEM RESUME".to_owned(),
        NodeStatement::ConfirmClock => "ALTER SYSTEM CONFIRM CLOCK".to_owned(),
        NodeStatement::KillJob(job) => format!("KILL JOB {}", quoting::text(job)),
        NodeStatement::CreatePolicy { name: of, .. } => {
            format!("CREATE PLACEMENT POLICY {}", name(of))
        }
        NodeStatement::AlterPolicy { name: of, .. } => {
            format!("ALTER PLACEMENT POLICY {}", name(of))
        }
        NodeStatement::DropPolicy { name: of, .. } => format!("DROP PLACEMENT POLICY {}", name(of)),
    }
}

/// Notes a statement that changed what there is, or was to.
pub(crate) fn audit<T>(session: &Session, statement: &Statement, outcome: &Result<T>) {
    if let Some(what) = told(statement) {
        session.audit_event(&what, outcome.as_ref().err().map_or("ok", |error| error.sqlstate));
    }
}
