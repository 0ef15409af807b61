//! SHOW and DESCRIBE: what there is, as small tables of text.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use execution::storage_error::storage_error;
use model::ColumnKind;
use sql::statement::{Compacted, Show};
use table_definitions::written::dump::described;
use values::error::{Error, Result};

use crate::alerts;
use crate::ddl::api_tokens;
use crate::dump;
use crate::output::Output;
use crate::policies;
use crate::running::{all_query_columns, all_query_lines, query_lines};
use crate::schedules;
use crate::sealing::ttl::seal_now;
use crate::series;
use crate::{jobs, nodes, sources};
use catalog::descriptions::{self, OPTIONS, option_values};
use catalog::settings::definition::Definition;
use catalog::settings::texts;
use runtime::access::Need;
use runtime::database::running;
use session::Session;
use session::state::notice::Notice;
use table_definitions::written::series::{constraints, type_name};

/// Programs read the row of DESCRIBE DATABASE by position, so it gets no further columns.
const DESCRIBED_OPTIONS: usize = 13;

/// Returns the columns of what is shown.
pub(crate) fn schema(shown: &Show) -> SchemaRef {
    let names: &[&str] = match shown {
        Show::Ddl(_) | Show::CreateTable(_) => &["ddl"],
        Show::Databases => &["database_name"],
        Show::Tables(_) => &["table_name"],
        Show::FullTables(_) => &["table_name", "table_kind"],
        Show::Tenants => &["tenant_name", "comment"],
        Show::Users => &["user_name", "is_admin", "comment"],
        Show::Database(_) => &OPTIONS[..DESCRIBED_OPTIONS],
        Show::Table(_) => &["column_name", "data_type", "column_type", "compression_codec"],
        Show::Compactions => &[
            "vnode_id",
            "database_name",
            "state",
            "files",
            "file_bytes",
            "tombstones",
            "flushed_bytes",
            "compacted_bytes",
            "compactions",
            "write_amplification",
        ],
        Show::Tokens(_) => &api_tokens::SHOWN,
        Show::Sources => &sources::listing::COLUMNS,
        Show::Subscriptions(_) => &feeds::listing::COLUMNS,
        Show::Slot(call) => call.columns(),
        Show::Alerts => &alerts::COLUMNS,
        Show::Readers => &crate::backups::log::READER_COLUMNS,
        Show::Schedules => &schedules::COLUMNS,
        Show::Queries => &running::COLUMNS,
        Show::AllQueries => &all_query_columns(),
        Show::Series(_) => &["key"],
        Show::TagValues(..) => &["key", "value"],
        Show::TagKeys(..) => &["table_name", "key"],
        Show::FieldKeys(..) => &["table_name", "key", "data_type"],
        Show::Nodes => &nodes::NODES,
        Show::Replicas => &nodes::REPLICAS,
        Show::Vnodes => &nodes::VNODES,
        Show::ColdStorage => &crate::cold::COLUMNS,
        Show::Jobs => &jobs::COLUMNS,
        Show::Policies => &descriptions::POLICY_COLUMNS,
        Show::Setting(name) => &[Definition::find(name).map_or(name.as_str(), |known| known.name)],
        Show::Settings => &["name", "setting", "description"],
    };
    text_schema(names)
}

/// Returns a schema of text columns.
pub(crate) fn text_schema(names: &[&str]) -> SchemaRef {
    let fields: Vec<Field> =
        names.iter().map(|name| Field::new(*name, DataType::Utf8, true)).collect();
    Arc::new(Schema::new(fields))
}

/// Runs a COMPACT: flushes what is in memory and makes one sorted run of each vnode.
pub(crate) async fn compact(session: &Session, what: &Compacted) -> Result<Output> {
    let cluster = session.database().cluster();
    match what {
        Compacted::Database(name) => {
            let database = session.user_database(name)?.id;
            session.check(Need::own_schema(database))?;
            let is_sealed = seal_now(session, database).await;
            cluster.compact(database, None).await.map_err(storage_error)?;
            if is_sealed {
                // The views forget the rows of the buckets that have just gone.
                seal_now(session, database).await;
            }
            session.database().cold().settle(database).await.map_err(storage_error)?;
        }
        Compacted::Vnodes(vnodes) => {
            let catalog = session.catalog();
            for vnode in vnodes {
                let database = catalog.databases(session.identity().tenant).find(|database| {
                    let buckets = catalog.database_buckets(database.id);
                    let mut places = buckets
                        .iter()
                        .flat_map(|bucket| &bucket.replica_sets)
                        .flat_map(|set| &set.vnodes);
                    places.any(|place| place.id.0 == *vnode)
                });
                let missing = || Error::new("42704", format!("vnode {vnode} does not exist"));
                let database = database.ok_or_else(missing)?.id;
                session.check(Need::own_schema(database))?;
                cluster
                    .compact(database, Some(model::VnodeId(*vnode)))
                    .await
                    .map_err(storage_error)?;
            }
        }
    }
    Ok(Output::Done("COMPACT"))
}

/// Shows what was asked for.
pub(crate) async fn show(session: &Arc<Session>, shown: &Show) -> Result<Output> {
    let lines = match shown {
        Show::Series(series) => return series::show_series(session, series).await,
        Show::TagValues(series, keys) => {
            return series::show_tag_values(session, series, keys).await;
        }
        Show::TagKeys(..) | Show::FieldKeys(..) => series::key_lines(session, shown)?,
        Show::Ddl(tenants) => dump::ddl_lines(session, tenants).await?,
        Show::Tokens(user) => api_tokens::token_lines(session, user.as_deref())?,
        Show::Sources => Box::pin(sources::listing::lines(session)).await?,
        Show::Subscriptions(database) => feeds::listing::lines(session, database).await?,
        Show::Slot(call) => vec![feeds::slots::call(session, call).await?],
        Show::Alerts => alerts::alert_lines(session).await?,
        Show::Readers => Box::pin(crate::backups::log::reader_lines(session)).await?,
        Show::Schedules => schedules::schedule_lines(session)?,
        Show::CreateTable(name) => dump::create_table_lines(session, name)?,
        Show::Queries => query_lines(session)?,
        Show::AllQueries => all_query_lines(session).await?,
        Show::Compactions => compaction_lines(session).await?,
        Show::Nodes => nodes::node_lines(session).await?,
        Show::Replicas => nodes::replica_lines(session).await?,
        Show::Vnodes => nodes::vnode_lines(session).await?,
        Show::ColdStorage => crate::cold::lines(session).await?,
        Show::Jobs => jobs::job_lines(session)?,
        Show::Policies => policies::policy_lines(session)?,
        other => lines(session, other)?,
    };
    let schema = schema(shown);
    let names: Vec<&str> = schema.fields().iter().map(|field| field.name().as_str()).collect();
    nodes::text_rows(&names, &lines)
}

fn lines(session: &Session, shown: &Show) -> Result<Vec<Vec<String>>> {
    let catalog = session.catalog();
    Ok(match shown {
        Show::Ddl(_)
        | Show::Compactions
        | Show::Nodes
        | Show::Replicas
        | Show::Vnodes
        | Show::ColdStorage
        | Show::Jobs
        | Show::Policies
        | Show::Queries
        | Show::AllQueries
        | Show::CreateTable(_)
        | Show::Readers
        | Show::Schedules
        | Show::Alerts
        | Show::Sources
        | Show::Subscriptions(_)
        | Show::Slot(_)
        | Show::Tokens(_)
        | Show::Series(_)
        | Show::TagValues(..)
        | Show::TagKeys(..)
        | Show::FieldKeys(..) => Vec::new(),
        Show::Setting(name) => vec![vec![session.setting(name)?]],
        Show::Settings => {
            let all = session.settings.lock().all().into_iter();
            all.map(|(known, value)| {
                vec![known.name.to_owned(), texts::shown(&known, &value), known.category.to_owned()]
            })
            .collect()
        }
        Show::Databases => {
            session.check(Need::See)?;
            let databases = catalog.databases(session.identity().tenant);
            databases.map(|database| vec![database.name.clone()]).collect()
        }
        Show::Tables(on) | Show::FullTables(on) => {
            session.check(Need::See)?;
            let name = on.clone().unwrap_or_else(|| session.database_name());
            let database = session.user_database(&name)?.id;
            let tables = catalog.relations(database).filter(|one| one.sequence().is_none());
            let lines =
                tables.map(|table| [&table.name, descriptions::table_kind(&catalog, table)]);
            let width = schema(shown).fields().len();
            lines.map(|line| line.into_iter().take(width).map(str::to_owned).collect()).collect()
        }
        Show::Tenants => {
            session.check(Need::Administer)?;
            let line =
                |tenant: &Arc<meta::Tenant>| vec![tenant.name.clone(), tenant.comment.clone()];
            let there = catalog.tenants().filter(|tenant| tenant.drop_at.is_none());
            there.map(line).collect()
        }
        Show::Users => user_lines(session)?,
        Show::Database(name) => {
            session.check(Need::See)?;
            let (catalog, database) = (session.catalog(), session.user_database(name)?);
            let mut options = option_values(&catalog, &database);
            options.truncate(DESCRIBED_OPTIONS);
            vec![options]
        }
        Show::Table(name) => {
            session.check(Need::See)?;
            column_lines(session, name)?
        }
    })
}

fn user_lines(session: &Session) -> Result<Vec<Vec<String>>> {
    session.check(Need::Administer)?;
    let line = |user: &Arc<meta::User>| {
        vec![user.name.clone(), user.admin.to_string(), user.comment.clone()]
    };
    Ok(session.catalog().users().map(line).collect())
}

fn column_lines(session: &Session, name: &[String]) -> Result<Vec<Vec<String>>> {
    let (catalog, (database, own)) = (session.catalog(), session.locate(name)?);
    let found = catalog.relation(session.schema(&database)?.id, own);
    if let Some(table) = found.and_then(|found| found.ordinary()) {
        let lines = described(&catalog, table).into_iter();
        return Ok(lines.map(|line| line.into_iter().chain([String::new()]).collect()).collect());
    }
    let (_, table) = session.user_table(name)?;
    if table.keyless {
        let message = format!("table \"{}\" has no key: each row is kept", table.name);
        session.notice(Notice::plain(message));
    }
    Ok(table.columns.iter().map(describe_column).collect())
}

/// Lists the vnodes of the tenant that are open.
async fn compaction_lines(session: &Session) -> Result<Vec<Vec<String>>> {
    session.check(Need::See)?;
    let catalog = session.catalog();
    let files = session.database().cluster().vnode_files().await;
    let lines = files.into_iter().filter_map(|one| {
        let database = catalog.database_by_id(one.database)?;
        let own = database.tenant == session.identity().tenant;
        let written = one.flushed_bytes + one.compacted_bytes;
        let amplification = written as f64 / one.flushed_bytes.max(1) as f64;
        own.then(|| {
            vec![
                one.vnode.to_string(),
                database.name.clone(),
                one.state.clone(),
                one.size.files.to_string(),
                one.size.file_bytes.to_string(),
                one.size.tombstones.to_string(),
                one.flushed_bytes.to_string(),
                one.compacted_bytes.to_string(),
                one.compactions.to_string(),
                format!("{amplification:.2}"),
            ]
        })
    });
    Ok(lines.collect())
}

fn describe_column(column: &model::Column) -> Vec<String> {
    let kind = match column.kind {
        ColumnKind::Time => "TIME",
        ColumnKind::Tag => "TAG",
        ColumnKind::Field(_) => "FIELD",
    };
    // That a tag refuses NULL is told by SHOW DDL and information_schema.columns.
    let constraints = match column.kind {
        ColumnKind::Tag if column.default.is_none() => String::new(),
        _ => constraints(column),
    };
    let data_type = format!("{}{constraints}", type_name(column));
    [&column.name, &data_type, kind, &column.codec.to_string()].map(str::to_owned).to_vec()
}
