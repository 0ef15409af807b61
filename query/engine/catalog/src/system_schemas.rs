//! `usage_schema` and `cluster_schema`: what a tenant uses of this node, and what the installation holds.
//!
//! A tenant sees its own usage; who is an administrator sees all of it in the first tenant. The
//! installation's tenants, users, disks and metrics are for administrators alone.

mod daily;
mod disk;
mod history;
mod tables;

use std::collections::HashMap;
use std::sync::Arc;

use cluster::census::vnode_sizes;
use datafusion::arrow::array::{ArrayRef, StringArray, TimestampNanosecondArray, UInt64Array};
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::{MemTable, SchemaProvider, TableProvider};
use datafusion::common::Result;
use futures::future::BoxFuture;
use model::schema::{TIME_ZONE, time_type};
use model::time::span_in_words;

use super::SessionCatalogs;
use super::information_schema::texts;
use crate::descriptions::time_text;
use runtime::access::{Need, check};
use runtime::database::problems;
use runtime::database::usage::{COUNTED, Counted, UsageKey};

pub(crate) const USAGE_SCHEMA: &str = "usage_schema";
pub(crate) const CLUSTER_SCHEMA: &str = "cluster_schema";

/// Tables of what vnodes take.
const VNODES: [&str; 2] = ["vnode_disk_storage", "vnode_cache_size"];
/// The other tables of `usage_schema` that are no counters.
const LISTINGS: [&str; 3] = ["tables", "sql_history", "daily"];
const CLUSTER: [&str; 7] =
    ["tenants", "users", "sql_history", "hand_off", "problems", "disk_usage", "metrics_history"];

/// The schema of what is used.
#[derive(Debug)]
pub(super) struct UsageSchema(pub(super) SessionCatalogs);

/// The schema of the installation.
#[derive(Debug)]
pub(super) struct ClusterSchema(pub(super) SessionCatalogs);

/// A number of now, and what it is of.
struct Reading {
    labels: Vec<String>,
    value: u64,
}

impl SchemaProvider for UsageSchema {
    fn table_names(&self) -> Vec<String> {
        let counters = COUNTED.into_iter().map(Counted::name);
        counters.chain(VNODES).chain(LISTINGS).map(str::to_owned).collect()
    }

    execution::table_by!(find_table);

    fn table_exist(&self, name: &str) -> bool {
        VNODES.contains(&name)
            || LISTINGS.contains(&name)
            || COUNTED.into_iter().any(|counted| counted.name() == name)
    }
}

impl UsageSchema {
    /// Returns whether who asks may see what a tenant uses.
    fn sees(&self, tenant: model::TenantId) -> bool {
        tenant == self.0.identity.tenant || self.sees_all()
    }

    fn sees_all(&self) -> bool {
        let catalog = self.0.system.catalog();
        let own = self.0.identity.tenant;
        let in_first = catalog.tenant_by_id(own).is_some_and(|own| own.name == meta::FIRST_TENANT);
        in_first && check(&catalog, self.0.identity, Need::Administer).is_ok()
    }

    fn counters(&self, counted: Counted) -> Vec<Reading> {
        let catalog = self.0.system.catalog();
        let node = self.0.database.cluster().node().to_string();
        let all = self.0.database.usage().all();
        let of_kind = |key: &UsageKey| key.route.is_some() == counted.by_route();
        let seen = all.into_iter().filter(|(key, _)| of_kind(key) && self.sees(key.tenant));
        seen.filter_map(|(key, counters)| {
            let database = key.database.and_then(|id| catalog.database_by_id(id));
            let database = database.map(|one| one.name.clone()).unwrap_or_default();
            let tenant = catalog.tenant_by_id(key.tenant)?.name.clone();
            let user = catalog.user_by_id(key.user).map(|one| one.name.clone()).unwrap_or_default();
            let route = key.route.as_deref().unwrap_or_default().to_owned();
            let labels = vec![database, node.clone(), tenant, user, route];
            Some(Reading { labels, value: counters.get(counted) })
        })
        .collect()
    }

    async fn vnodes(&self, name: &str) -> Vec<Reading> {
        let catalog = self.0.system.catalog();
        let node = self.0.database.cluster().node().to_string();
        let seen: Vec<_> =
            catalog.all_databases().filter(|one| self.sees(one.tenant)).map(|one| one.id).collect();
        let sizes = vnode_sizes(self.0.database.cluster(), &seen).await;
        let open = self.0.database.cluster().files_here().await;
        let in_memory: HashMap<_, _> =
            open.iter().map(|one| (one.vnode, one.size.memcache_bytes)).collect();
        let readings = sizes.into_iter().filter_map(|(vnode, size)| {
            let database = catalog.database_by_id(catalog.replica_set_of(vnode)?.0.database)?;
            let tenant = catalog.tenant_by_id(database.tenant)?;
            let value = match name {
                "vnode_cache_size" => in_memory.get(&vnode).map_or(0, |bytes| *bytes as u64),
                _ => size.disk_bytes(),
            };
            let labels = [&database.name, &node, &tenant.name, &vnode.to_string()];
            Some(Reading { labels: labels.map(Clone::clone).to_vec(), value })
        });
        readings.collect()
    }

    /// Makes a table of readings: time, what they are of, value.
    fn batch(&self, labels: &[&str], readings: Vec<Reading>) -> Result<RecordBatch> {
        let mut fields = vec![Field::new("time", time_type(), false)];
        fields.extend(labels.iter().map(|name| Field::new(*name, DataType::Utf8, true)));
        fields.push(Field::new("value", DataType::UInt64, false));
        let times = vec![self.0.database.now_ns(); readings.len()];
        let times = TimestampNanosecondArray::from(times).with_timezone(TIME_ZONE);
        let mut columns: Vec<ArrayRef> = vec![Arc::new(times)];
        for at in 0..labels.len() {
            let texts = readings.iter().map(|reading| &reading.labels[at]);
            columns.push(Arc::new(StringArray::from_iter_values(texts)));
        }
        let values = readings.iter().map(|reading| reading.value);
        columns.push(Arc::new(UInt64Array::from_iter_values(values)));
        Ok(RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?)
    }

    fn find_table<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<Arc<dyn TableProvider>>>> {
        Box::pin(async move {
            let batch = if let Some(counted) = COUNTED.into_iter().find(|one| one.name() == name) {
                let labels = ["database", "node_id", "tenant", "user", "api"];
                let shown = if counted.by_route() { labels.len() } else { labels.len() - 1 };
                self.batch(&labels[..shown], self.counters(counted))?
            } else if VNODES.contains(&name) {
                let readings = self.vnodes(name).await;
                self.batch(&["database", "node_id", "tenant", "vnode_id"], readings)?
            } else if name == "tables" {
                tables::overview(&self.0).await?
            } else if name == "daily" {
                let only = (!self.sees_all()).then_some(self.0.identity.tenant);
                daily::usage(&self.0.database, only).await?
            } else if name == "sql_history" {
                history::own_statements(&self.0)?
            } else {
                return Ok(None);
            };
            let table = MemTable::try_new(batch.schema(), vec![vec![batch]])?;
            Ok(Some(Arc::new(table) as Arc<dyn TableProvider>))
        })
    }
}

impl SchemaProvider for ClusterSchema {
    fn table_names(&self) -> Vec<String> {
        CLUSTER.map(str::to_owned).to_vec()
    }

    execution::table_by!(find_table);

    fn table_exist(&self, name: &str) -> bool {
        CLUSTER.contains(&name)
    }
}

impl ClusterSchema {
    fn tenants(&self) -> Result<RecordBatch> {
        let catalog = self.0.system.catalog();
        let rows = catalog.tenants().map(|tenant| {
            let after = tenant.drop_after_ns.map(|ns| span_in_words(model::time::Span::Ns(ns)));
            let limits: serde_json::Map<String, serde_json::Value> = tenant
                .limits
                .named()
                .map(|(name, limit)| (name.to_owned(), limit.into()))
                .collect();
            let rates: serde_json::Map<String, serde_json::Value> = tenant
                .rates
                .iter()
                .map(|(group, rate)| {
                    let parts = rate.named().map(|(name, value)| (name.to_owned(), value.into()));
                    (
                        group.name().to_owned(),
                        serde_json::Value::Object(parts.into_iter().collect()),
                    )
                })
                .collect();
            let mut options = serde_json::json!({
                "comment": tenant.comment,
                "drop_after": after,
                "object_config": limits,
            });
            if !rates.is_empty() {
                options["request_config"] = rates.into();
            }
            let state = if tenant.drop_at.is_some() { "dropped" } else { "ready" };
            vec![tenant.name.clone(), options.to_string(), state.to_owned()]
        });
        texts(&["tenant_name", "tenant_options", "state"], &rows.collect::<Vec<_>>())
    }

    async fn hand_off(&self) -> Result<RecordBatch> {
        let catalog = self.0.system.catalog();
        let waiting = self.0.database.cluster().handed_off().await;
        let rows = waiting.into_iter().map(|one| {
            let bucket = catalog.replica_set(one.replica_set).map(|(bucket, _)| bucket.database);
            let database = bucket.and_then(|id| catalog.database_by_id(id));
            vec![
                one.node.to_string(),
                one.replica_set.to_string(),
                database.map(|database| database.name.clone()).unwrap_or_default(),
                one.writes.to_string(),
                one.bytes.to_string(),
                time_text(one.oldest_ns),
            ]
        });
        let columns = ["node_id", "replica_id", "database", "writes", "bytes", "oldest"];
        texts(&columns, &rows.collect::<Vec<_>>())
    }

    fn users(&self) -> Result<RecordBatch> {
        let catalog = self.0.system.catalog();
        let rows = catalog.users().map(|user| {
            let mut options = serde_json::json!({
                "comment": user.comment,
                "hash_password": user.verifier.as_ref().map(|_| "*****"),
                "rsa_public_key": user.rsa_public_key,
                "must_change_password": user.must_change_password,
                "granted_admin": user.admin,
            });
            if !user.login.is_password() {
                options["login"] = user.login.name().into();
            }
            vec![user.name.clone(), user.admin.to_string(), options.to_string()]
        });
        texts(&["user_name", "is_admin", "user_options"], &rows.collect::<Vec<_>>())
    }

    fn find_table<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<Arc<dyn TableProvider>>>> {
        Box::pin(async move {
            if !self.table_exist(name) {
                return Ok(None);
            }
            let catalog = self.0.system.catalog();
            check(&catalog, self.0.identity, Need::Administer)?;
            let batch = match name {
                "tenants" => self.tenants(),
                "users" => self.users(),
                "problems" => texts(&problems::COLUMNS, &problems::lines(&self.0.database).await),
                "hand_off" => self.hand_off().await,
                "disk_usage" => Ok(disk::usage(&self.0.database).await?),
                "metrics_history" => return history::metrics(&self.0.database).await.map(Some),
                _ => Ok(history::statements(&self.0.database.running().slow.all())?),
            }?;
            let table = MemTable::try_new(batch.schema(), vec![vec![batch]])?;
            Ok(Some(Arc::new(table) as Arc<dyn TableProvider>))
        })
    }
}
