//! Makes undecided tables ordinary, and sends ALTER TABLE to the kind of table that it names.
//!
//! Invariant: no row is lost. COMMIT fails if the series table has got rows since it was read, and a write that reaches
//! it afterwards fails (`cluster::replaced`).

use std::sync::Arc;

use datafusion::common::ScalarValue;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use meta::Command;
use model::TableSchema;
use ordinary::define::{alterations, undecided};
use sql::parser::parse_one;
use sql::statement::Statement;
use sql::statement::definition::AlterTableAction;
use sql::statement::ordinary::TableAction;
use values::error::{Error, Result};
use values::quoting::{self, dotted};

use super::primary_key::swap;
use crate::planning;
use crate::session::Session;
use crate::session::notice::Notice;
use crate::session::transaction::checks::ReadingLeaders;
use crate::session::transaction::definitions::Preview;
use crate::statements::output::Output;
use crate::statements::{copy, output};
use crate::write::insert;
use instance::access::{Need, Object};

impl Session {
    /// Returns the undecided table that a statement writes without `time`, and its name.
    pub(crate) fn undecided_target(
        &self,
        statement: &Statement,
    ) -> Option<(Vec<String>, Arc<TableSchema>)> {
        let name = undecided::written_without_time(statement)?;
        let table = self.relation_named(&name).filter(|table| undecided::lacks_time(table))?;
        Some((name, table))
    }

    /// Shows the table of an INSERT as the INSERT will leave it.
    pub(crate) fn preview_decision(&self, statement: &Statement) -> Result<Option<Preview<'_>>> {
        let step = self.undecided_target(statement).and_then(|(_, one)| undecided::decision(&one));
        step.map(|step| self.preview(step.commands)).transpose()
    }

    /// Runs an INSERT or a COPY in one transaction with the change that makes its table ordinary.
    pub(crate) fn write_undecided<'a>(
        self: &'a Arc<Self>,
        name: &'a [String],
        statement: &'a Statement,
        params: &'a [ScalarValue],
    ) -> BoxFuture<'a, Result<Output>> {
        let work = move || -> BoxFuture<'a, _> {
            Box::pin(async move {
                if let Some((_, table)) = self.undecided_target(statement) {
                    self.check(Need::Write(Object::table(table.database, table.id)))?;
                    self.decide(name, &table).await?;
                }
                let inserted = match statement {
                    Statement::Copy(asked) => return copy::copy(self, asked, params).await,
                    Statement::Insert(asked) if !self.is_ordinary(name) => {
                        insert::insert(self, asked, params).await?
                    }
                    _ => crate::write::ordinary::change(self, statement, params).await?,
                };
                Ok(output::changed("INSERT", inserted))
            })
        };
        Box::pin(async move {
            if matches!(statement, Statement::Copy(_)) {
                // Its rows come later: the transaction must outlast this call.
                self.begin_implicit();
                self.start_holding().await?;
            }
            self.in_transaction(name, work).await
        })
    }

    /// Makes an undecided table ordinary in the open transaction, unless it has rows. Returns whether it did.
    pub(super) async fn decide(
        self: &Arc<Self>,
        name: &[String],
        table: &TableSchema,
    ) -> Result<bool> {
        let Some(step) = undecided::decision(table) else { return Ok(false) };
        let any = statement(&format!("SELECT 1 FROM {} LIMIT 1", dotted(name)))?;
        if self.count_checked(table, &any).await? > 0 {
            return Ok(false);
        }
        self.apply_step(step, &[]).await.map(|()| true)
    }

    /// Counts the rows of a query of a series table. COMMIT fails if they are others by then.
    async fn count_checked(
        self: &Arc<Self>,
        table: &TableSchema,
        query: &Statement,
    ) -> Result<usize> {
        let _leaders = ReadingLeaders::begin(self);
        let rows = match self.database().catalog().table_by_id(table.id) {
            Some(_) => Box::pin(planning::checked::noted(self, (query, &[]), true)).await?,
            // This transaction has created it, so nobody else can write to it.
            None => planning::query(self, query, &[]).await?,
        };
        Ok(rows.try_fold(0, |count, batch| async move { Ok(count + batch.num_rows()) }).await?)
    }

    /// Replaces an undecided table by an ordinary one with its rows, in the open transaction.
    async fn decide_with_rows(
        self: &Arc<Self>,
        name: &[String],
        table: &TableSchema,
    ) -> Result<()> {
        self.check(Need::Define(Object::database(table.database)))?;
        let mut step =
            undecided::decision(table).ok_or_else(|| Error::internal("it is decided"))?;
        let copy = step.new.as_mut().ok_or_else(|| Error::internal("a table was planned"))?;
        (copy.id, copy.version) = (self.reserve_ids(1).await?, 1);
        copy.name = format!("__ordinary_{}", copy.id);
        let copy = copy.clone();
        step.commands = Vec::from_iter(copy.relation.clone().map(|relation| {
            let (id, database, name) = (copy.id, copy.database, copy.name.clone());
            Command::CreateRelation { id, database, name, relation }
        }));
        let columns = table.columns.iter().map(|column| quoting::name(&column.name));
        let columns = columns.collect::<Vec<_>>().join(", ");
        let all = format!("SELECT {columns} FROM {}", dotted(name));
        self.count_checked(table, &statement(&all)?).await?;
        let finer = format!("{all} WHERE time <> date_trunc('microseconds', time) LIMIT 1");
        if self.count_checked(table, &statement(&finer)?).await? > 0 {
            let what =
                format!("a key without \"time\" for \"{}\", which has nanoseconds,", table.name);
            return Err(Error::unsupported(what).hint("add time to the key"));
        }
        self.notice(Notice::plain(format!(
            "\"{}\" becomes an ordinary table: its values get the types that CREATE TABLE declared",
            table.name
        )));
        self.apply_step(step, &[]).await?;
        let into = dotted(&[self.split_table(name)?.0, copy.name.clone()]);
        let insert = statement(&format!("INSERT INTO {into} ({columns}) {all}"))?;
        let _leaders = ReadingLeaders::begin(self);
        crate::write::ordinary::change(self, &insert, &[]).await?;
        self.submit_all(swap(table, &copy)).await
    }

    /// Runs ALTER TABLE, which was read for either kind of table.
    pub(super) async fn alter_any_table(
        self: &Arc<Self>,
        (name, if_exists): (&[String], bool),
        series: &Result<Vec<AlterTableAction>>,
        actions: &Result<Vec<TableAction>>,
    ) -> Result<Output> {
        let decides = &|table: &TableSchema| {
            let mut actions = actions.iter().flatten();
            actions.any(|action| undecided::is_decided_by(table, action, series.is_ok()))
        };
        let work = || -> BoxFuture<'_, _> {
            Box::pin(async move {
                if let Some(table) = self.relation_named(name).filter(|table| decides(table)) {
                    self.check(Need::Define(Object::table(table.database, table.id)))?;
                    if !self.decide(name, &table).await? {
                        if !undecided::keeps_rows(&table, actions.as_deref().unwrap_or_default()) {
                            return Ok(false);
                        }
                        self.decide_with_rows(name, &table).await?;
                    }
                }
                for ddl in alterations(name, actions.as_ref().map_err(Error::clone)?)? {
                    self.apply_ddl(&ddl).await?;
                }
                Ok(true)
            })
        };
        let table = self.relation_named(name);
        if table.is_some_and(|table| !table.is_series() || decides(&table))
            && self.in_transaction(name, work).await?
        {
            return Ok(Output::Done("ALTER TABLE"));
        }
        self.alter_table((name, if_exists), series).await
    }
}

fn statement(text: &str) -> Result<Statement> {
    parse_one(text)?.ok_or_else(|| Error::internal("a statement was made"))
}
