//! ALTER TABLE … ADD PRIMARY KEY: copies the rows into a new table whose key columns are tags, and swaps the tables.
//!
//! Invariant: no row is lost. The swap is one transaction. It is made only if the copy has as many rows as were read, and
//! COMMIT fails if others have changed these meanwhile. A write to the old table after the swap fails (`cluster::replaced`).

use std::sync::Arc;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::Int64Type;
use expressions::error::{Error, Result};
use expressions::value::quoting;
use futures::{StreamExt, TryStreamExt};
use meta::{AlterTable, Command, GrantChange, GrantObject, MetaClient, NewColumn, TenantChange};
use model::{Codec, Column, ColumnKind, TableSchema, ValueType};
use sql::parser::parse_one;
use sql::statement::Statement;

use crate::access::{Need, Object};
use crate::planning;
use crate::session::Session;
use crate::session::transaction::checks::ReadingLeaders;
use crate::statements::transaction;
use crate::write::coalesce::coalesce_batches;
use crate::write::insert::convert;
use crate::write::points::{Target, WriteContext, store};

/// Drops the copy after an error or a cancel.
struct Unfinished {
    meta: MetaClient,
    copy: Option<Arc<TableSchema>>,
}

impl Session {
    pub(super) async fn add_primary_key(
        self: &Arc<Self>,
        (database, table): (Arc<meta::Database>, &TableSchema),
        key: &[String],
    ) -> Result<()> {
        self.check(Need::Define(Object::database(database.id)))?;
        let columns = keyed_columns(table, key)?;
        if !self.database().cluster().has_transactions().await {
            return Err(Error::unsupported(
                "ADD PRIMARY KEY while some nodes run an older version",
            )
            .hint("upgrade all nodes"));
        }
        let name = format!("__add_primary_key_{}", table.id);
        // A crash may have left one.
        let mut commands = self
            .catalog()
            .table(database.id, &name)
            .map(|left| drop_unchanged(left))
            .unwrap_or_default();
        commands.push(Command::CreateTable {
            database: database.id,
            name: name.clone(),
            columns,
            keyless: false,
        });
        self.submit_all(commands).await?;
        let (_, copy) = self.user_table(&[database.name.clone(), name])?;
        // Outside of a transaction the copy exists at once and its rows are not held, so they may be any number.
        let is_alone = !self.is_in_block();
        let mut unfinished = Unfinished {
            meta: self.database().meta().clone(),
            copy: is_alone.then(|| Arc::clone(&copy)),
        };
        let context =
            WriteContext { consistency: cluster::Consistency::Quorum, ..WriteContext::of(self) };
        let target = Target::new(database, copy, &[], context)?;
        self.begin_implicit();
        self.start_holding().await?;
        let read = self.copy_rows(table, &target).await?;
        let kept = self.count_rows(&target).await?;
        if kept != read {
            let message = format!(
                "could not create unique index \"{}_pkey\": {read} rows have {kept} different keys",
                table.name
            );
            return Err(Error::new("23505", message)
                .hint("GROUP BY the key HAVING count(*) > 1 finds the duplicates"));
        }
        self.submit_all(self.swap(table, &target.table)).await?;
        if is_alone {
            transaction::control(self, &Statement::Commit).await?;
        }
        unfinished.copy = None;
        Ok(())
    }

    /// Returns how many rows were read.
    async fn copy_rows(self: &Arc<Self>, from: &TableSchema, to: &Target) -> Result<i64> {
        let names: Vec<String> =
            from.columns.iter().map(|column| quoting::name(&column.name)).collect();
        let all = select(&names.join(", "), &to.database, from)?;
        let mut rows = coalesce_batches(planning::checked::noted(self, (&all, &[]), true).await?);
        let mut count = 0;
        while let Some(batch) = rows.next().await {
            let batch = batch?;
            count += batch.num_rows() as i64;
            let arrays = batch
                .columns()
                .iter()
                .zip(&to.columns)
                .map(|(array, column)| convert(array, column, to));
            // No clock: rows beyond the TTL are kept as long as their bucket is.
            let points = to.points(&arrays.collect::<Result<Vec<_>>>()?, i64::MIN)?;
            store(self.database(), to, points).await?;
        }
        Ok(count)
    }

    async fn count_rows(self: &Arc<Self>, of: &Target) -> Result<i64> {
        let _leaders = ReadingLeaders::begin(self);
        let mut rows =
            planning::query(self, &select("count(*)", &of.database, &of.table)?, &[]).await?;
        let batch = rows.try_next().await?.ok_or_else(|| Error::internal("a count has a row"))?;
        Ok(batch.column(0).as_primitive::<Int64Type>().value(0))
    }

    /// Returns the commands that give the copy the name and the grants of the table.
    fn swap(&self, table: &TableSchema, copy: &TableSchema) -> Vec<Command> {
        let mut commands = drop_unchanged(table);
        commands.push(Command::ExpectTable { table: copy.id, version: copy.version });
        commands.push(Command::AlterTable {
            table: copy.id,
            change: AlterTable::Rename(table.name.clone()),
        });
        let (catalog, tenant) = (self.catalog(), self.identity().tenant);
        for (name, role) in
            catalog.tenant_by_id(tenant).into_iter().flat_map(|tenant| &tenant.roles)
        {
            for grant in
                role.grants.iter().filter(|grant| grant.object == GrantObject::Table(table.id))
            {
                let grant = GrantChange {
                    object: GrantObject::Table(copy.id),
                    level: grant.level,
                    revoke: false,
                };
                commands.push(Command::AlterTenant {
                    tenant,
                    change: TenantChange::Grant(name.clone(), grant),
                });
            }
        }
        commands
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        let Some(copy) = self.copy.take() else { return };
        let meta = self.meta.clone();
        tokio::spawn(async move {
            // The swap changes the version: if it was committed after all, this is refused.
            if let Err(error) = meta.submit(&Command::All(drop_unchanged(&copy))).await {
                tracing::warn!(%error, table = copy.name, "the copy made by ADD PRIMARY KEY was not dropped");
            }
        });
    }
}

fn drop_unchanged(table: &TableSchema) -> Vec<Command> {
    vec![
        Command::ExpectTable { table: table.id, version: table.version },
        Command::DropTable { table: table.id },
    ]
}

fn select(list: &str, database: &meta::Database, table: &TableSchema) -> Result<Statement> {
    let text = format!(
        "SELECT {list} FROM {}.{}",
        quoting::name(&database.name),
        quoting::name(&table.name)
    );
    parse_one(&text)?.ok_or_else(|| Error::internal("a query was made"))
}

/// Returns the columns of a table in their order, with those of the key as tags.
fn keyed_columns(table: &TableSchema, key: &[String]) -> Result<Vec<NewColumn>> {
    if !table.keyless {
        return Err(Error::new(
            "42P16",
            format!("multiple primary keys for table \"{}\" are not allowed", table.name),
        ));
    }
    for name in key {
        let missing =
            || Error::new("42703", format!("column \"{name}\" named in key does not exist"));
        let column = table.column(name).ok_or_else(missing)?;
        if !matches!(column.kind, ColumnKind::Time | ColumnKind::Field(ValueType::Str))
            || column.shape.is_some()
        {
            let message = format!("key column \"{name}\" must be a STRING, as tags are");
            return Err(Error::new("42804", message).hint(format!("declare {name} as TEXT")));
        }
    }
    if !key.iter().any(|name| name == "time") {
        return Err(
            Error::unsupported("a primary key without \"time\"").hint("add time to the key")
        );
    }
    if table.fields().all(|(field, _)| key.contains(&field.name)) {
        return Err(Error::unsupported("a primary key of all columns")
            .hint("a table needs one field: add a column"));
    }
    let columns = table.columns.iter().cloned().map(
        |Column { name, kind, not_null, codec, shape, default, .. }| {
            let is_tag = kind != ColumnKind::Time && key.contains(&name);
            let (kind, codec) =
                if is_tag { (ColumnKind::Tag, Codec::Default) } else { (kind, codec) };
            NewColumn { name, kind, not_null, codec, shape, default }
        },
    );
    Ok(columns.collect())
}
