//! DDL of ordinary tables, indexes and sequences: `ordinary::define` plans it, and this applies the plan.
//!
//! Invariant: a statement's rows, fences and catalog commands are in one transaction.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast;
use execution::storage_error::storage_error;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use meta::{Command, Reply};
use model::{DatabaseId, TableId};
use ordinary::define::{Plan, RowsChange, Scope, Step, UNRESERVED, plan, undecided};
use sql::ast::parts;
use sql::statement::Statement;
use sql::statement::ordinary::{Ddl, ObjectKind};
use values::error::{Error, Result};

use crate::planning;
use crate::session::Session;
use crate::session::notice::Notice;
use crate::statements::output::Output;
use crate::write::change;
use crate::write::ordinary::{Rows, atomically, redefine};
use instance::access::{Need, Object};
use instance::catalog::deferred::catalog_conflict;

impl Session {
    pub(super) fn is_ordinary(&self, name: &[String]) -> bool {
        self.relation_named(name).is_some_and(|relation| !relation.is_series())
    }

    pub(super) async fn has_ordinary_tables(&self) -> Result<bool> {
        self.database().cluster().has_ordinary_tables().await.map_err(storage_error)
    }

    /// Runs `work` in one transaction. `name` is one of the objects that it changes.
    pub(crate) async fn in_transaction<'a, T: Send + 'a>(
        self: &'a Arc<Self>,
        name: &[String],
        work: impl Fn() -> BoxFuture<'a, Result<T>> + Send + Sync + 'a,
    ) -> Result<T> {
        // If it is missing, `work` says so, or skips it after IF EXISTS.
        let database = self.user_database(&self.split_table(name)?.0).map(|one| one.id);
        if !self.has_ordinary_tables().await? {
            let what = "an ordinary table, index or sequence while some nodes run an older version";
            return Err(Error::unsupported(what).hint("upgrade all nodes"));
        }
        atomically(self, database.unwrap_or_default(), work).await
    }

    pub(super) async fn define_ordinary(self: &Arc<Self>, ddl: &Ddl) -> Result<Output> {
        let work = || -> BoxFuture<'_, _> {
            Box::pin(async move {
                if let Some((name, with_time)) = undecided::table_decided_by(ddl)
                    && let Some(table) = self.relation_named(name)
                    && (undecided::lacks_time(&table) || (with_time && table.undecided().is_some()))
                {
                    self.check(Need::Define(Object::table(table.database, table.id)))?;
                    self.decide(name, &table).await?;
                }
                self.apply_ddl(ddl).await
            })
        };
        self.in_transaction(ddl.first_name(), work).await?;
        Ok(Output::Done(ddl.tag()))
    }

    /// Runs a DROP TABLE that names an ordinary table.
    pub(super) async fn drop_with_ordinary(
        self: &Arc<Self>,
        names: &[Vec<String>],
        (if_exists, cascade): (bool, bool),
    ) -> Result<Output> {
        let work = || -> BoxFuture<'_, _> {
            Box::pin(async move {
                let (names, others): (Vec<_>, Vec<_>) =
                    names.iter().cloned().partition(|name| self.is_ordinary(name));
                let kind = ObjectKind::Table;
                self.apply_ddl(&Ddl::Drop { kind, names, if_exists, cascade }).await?;
                self.drop_tables(&others, if_exists).await
            })
        };
        let first = names.iter().find(|name| self.is_ordinary(name));
        self.in_transaction(first.map_or(&[], Vec::as_slice), work).await
    }

    /// Runs a TRUNCATE of tables of either kind.
    pub(crate) async fn truncate_tables(self: &Arc<Self>, truncate: &ast::Truncate) -> Result<()> {
        let (mut names, mut others) = (Vec::new(), truncate.clone());
        others.table_names.retain(|table| {
            let name = parts(&table.name).ok().filter(|name| self.is_ordinary(name));
            name.map(|name| names.push(name)).is_none()
        });
        let has_others = !others.table_names.is_empty();
        let others = &Statement::Truncate(Box::new(others));
        if names.is_empty() {
            return change::change(self, others, &[]).await.map(drop);
        }
        let restarts = truncate.identity == Some(ast::TruncateIdentityOption::Restart);
        let cascade = truncate.cascade == Some(ast::CascadeOption::Cascade);
        let ddl = &Ddl::Truncate { names, restarts, cascade };
        let work = || -> BoxFuture<'_, _> {
            Box::pin(async move {
                if has_others {
                    change::change(self, others, &[]).await?;
                }
                self.apply_ddl(ddl).await
            })
        };
        self.in_transaction(ddl.first_name(), work).await
    }

    /// Applies a statement in the open transaction.
    pub(crate) fn apply_ddl<'a>(self: &'a Arc<Self>, ddl: &'a Ddl) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let catalog = self.catalog();
            let mut planned = self.plan_ddl(&catalog, ddl, UNRESERVED)?;
            if planned.ids_count > 0 {
                let first = self.reserve_ids(planned.ids_count).await?;
                planned = self.plan_ddl(&catalog, ddl, first)?;
            }
            self.run_probes(&planned).await?;
            for step in planned.steps {
                self.apply_step(step, &planned.restarts).await?;
            }
            planned.notices.into_iter().for_each(|text| self.notice(Notice::plain(text)));
            Ok(())
        })
    }

    fn plan_ddl(&self, catalog: &meta::Catalog, ddl: &Ddl, first_id: TableId) -> Result<Plan> {
        let resolve = |name: &[String]| -> Result<(DatabaseId, String)> {
            let is_new = matches!(ddl, Ddl::CreateTable(_) | Ddl::CreateSequence { .. })
                && name == ddl.first_name();
            if !is_new && self.temporary.named(name).is_some() {
                let what = "an index, a sequence or a foreign key of a temporary table";
                return Err(Error::unsupported(what).hint("create the table without TEMP"));
            }
            let (database, name) = self.split_table(name)?;
            Ok((self.user_database(&database)?.id, name.to_owned()))
        };
        let need = if matches!(ddl, Ddl::Truncate { .. }) { Need::Write } else { Need::Define };
        let allow = |database, table| self.check(need(Object { database, table }));
        let state = &self.state()?;
        plan(&Scope { catalog, state, resolve: &resolve, allow: &allow }, ddl, first_id)
    }

    pub(super) async fn reserve_ids(&self, count: u32) -> Result<TableId> {
        let reply = self.database().meta().submit(&Command::ReserveIds { count }).await;
        match reply.map_err(storage_error)? {
            Reply::Table(first) => Ok(first),
            _ => Err(Error::internal("the catalog reserved no ids")),
        }
    }

    async fn run_probes(self: &Arc<Self>, planned: &Plan) -> Result<()> {
        if planned.probes.is_empty() {
            return Ok(());
        }
        let _preview = self.preview(planned.commands()).map_err(as_conflict)?;
        for probe in &planned.probes {
            let columns = Box::pin(self.columns_of_statement(probe.query.clone())).await?;
            probe.accept(columns.field(0))?;
            if probe.is_run {
                planning::query(self, &probe.query, &[]).await?.try_next().await?;
            }
        }
        Ok(())
    }

    pub(super) async fn apply_step(
        self: &Arc<Self>,
        Step { old, new, rows, commands }: Step,
        restarts: &[(TableId, i64)],
    ) -> Result<()> {
        if let Some(rows) = rows {
            let rows = match rows {
                RowsChange::Keep(using) => Rows::Keep(using),
                RowsChange::Truncate => Rows::Truncate,
            };
            redefine(self, old.as_deref(), new.as_ref(), rows).await?;
        }
        self.submit_all(commands).await.map_err(as_conflict)?;
        let Some(new) = new else { return Ok(()) };
        for (_, first) in restarts.iter().filter(|(id, _)| *id == new.id) {
            let database = self.database();
            database.sequences().set(database.cluster(), &new, *first, false).await?;
        }
        Ok(())
    }
}

/// The catalog refuses a plan as "in use" if another session has changed a relation since the plan was made.
fn as_conflict(error: Error) -> Error {
    if error.sqlstate == "55006" { catalog_conflict(error) } else { error }
}
