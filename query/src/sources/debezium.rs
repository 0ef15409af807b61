//! Applies Debezium's change events in JSON, with or without their schema.
//!
//! Debezium may repeat events, so a new or changed row replaces the one with its key. Events keep their order;
//! only consecutive upserts of different keys share a statement.

mod types;

use std::collections::HashSet;
use std::sync::Arc;

use connectors::Message;
use intake::messages::{Object, Value, json_objects};
use model::ordinary::{ColumnDefault, OrdinaryColumn};
use model::sqlstate;
use session::Session;
use sql::fragment::Fragment;
use statements::execute::execute;
use statements::output::Output;
use statements::sources::options::{BrokerOptions, Target};
use statements::sources::run::SourceRun;
use values::error::{Error, Result};

use self::types::Types;
use super::rows::{Row, RowMaker, text_of};

/// The most values of one statement.
const VALUES_MAX: usize = 4_096;

struct Event {
    operation: String,
    table: Option<String>,
    before: Option<Object>,
    after: Option<Object>,
}

/// The changes of one table.
struct Changes<'a> {
    session: &'a Arc<Session>,
    options: &'a BrokerOptions,
    target: Target,
    key: Vec<usize>,
    /// Rows with the same columns that are not written yet, and their keys.
    upserts: Vec<Row>,
    keys: HashSet<Row>,
}

/// Adds the changes of messages to the open transaction.
pub(super) async fn hold(
    run: &SourceRun,
    options: &BrokerOptions,
    messages: &[Message],
) -> Result<()> {
    let (session, mut types, mut open) = (&run.session, Types::default(), None::<Changes<'_>>);
    for message in messages {
        let Some(event) = Event::read(&message.payload, &mut types)? else { continue };
        let table = run
            .source
            .table
            .as_ref()
            .or(event.table.as_ref())
            .ok_or_else(|| lacks("source.table"))?;
        if let Some(mut other) = open.take_if(|open| open.target.table.name != *table) {
            other.flush().await?;
        }
        let changes = match &mut open {
            Some(changes) => changes,
            None => {
                let target = Target::find(session, &session.database_name(), table).await?;
                open.insert(Changes {
                    session,
                    options,
                    key: target.key()?,
                    target,
                    upserts: Vec::new(),
                    keys: HashSet::new(),
                })
            }
        };
        changes.apply(event, &types, &message.topic).await?;
    }
    match open {
        Some(mut last) => last.flush().await,
        None => Ok(()),
    }
}

impl Event {
    /// Returns `None` for the tombstone that follows a delete.
    fn read(message: &[u8], types: &mut Types) -> Result<Option<Self>> {
        if matches!(message.trim_ascii(), b"" | b"null") {
            return Ok(None);
        }
        let mut event = only_object(message)?;
        types.follow(take(&mut event, "schema"))?;
        if event.iter().any(|(key, _)| key == "payload") {
            let Some(payload) = take_object(&mut event, "payload")? else { return Ok(None) };
            event = payload;
        }
        Ok(Some(Self {
            operation: take(&mut event, "op").ok_or_else(|| lacks("op"))?,
            table: take_object(&mut event, "source")?
                .and_then(|mut source| take(&mut source, "table")),
            before: take_object(&mut event, "before")?,
            after: take_object(&mut event, "after")?,
        }))
    }
}

impl Changes<'_> {
    async fn apply(&mut self, event: Event, types: &Types, topic: &str) -> Result<()> {
        let is_partial =
            event.after.iter().flatten().any(|(name, value)| types.is_unavailable(name, value));
        let row = |object| -> Result<Row> {
            let mut row = self.maker().row(types.decode(object, self.maker())?, topic)?;
            row.retain(|column, _| {
                self.key.contains(column)
                    || self.target.definition(*column).and_then(OrdinaryColumn::generated).is_none()
            });
            Ok(row)
        };
        let (before, after) =
            (event.before.map(row).transpose()?, event.after.map(row).transpose()?);
        match (event.operation.as_str(), before, after) {
            ("u", before, Some(after)) if is_partial => {
                self.update(before.as_ref().unwrap_or(&after), &after).await
            }
            _ if is_partial => Err(lacks("all values of a new row")),
            ("c" | "r" | "u", before, Some(after)) => {
                let key = self.key_of(&after)?;
                // The key here need not be that of the origin.
                if let Some(old) =
                    before.and_then(|row| self.key_of(&row).ok()).filter(|old| *old != key)
                {
                    self.delete(&old).await?;
                }
                if let Some(same) = self.same_identities(&after) {
                    self.flush().await?;
                    let parts = [&self.target.name, &self.condition(&after)?, &same];
                    self.run(Fragment::fill("DELETE FROM {0} WHERE {1} AND NOT ({2})", &parts))
                        .await?;
                }
                self.upsert(key, after).await
            }
            ("d", Some(before), _) => self.delete(&before).await,
            ("t", ..) => {
                self.flush().await?;
                self.run(self.target.name.clause("DELETE FROM {0}")).await.map(drop)
            }
            _ => Err(lacks("a known op with its row")),
        }
    }

    async fn upsert(&mut self, key: Row, row: Row) -> Result<()> {
        let has_other_columns =
            self.upserts.first().is_some_and(|first| !first.keys().eq(row.keys()));
        if has_other_columns
            || self.keys.contains(&key)
            || self.upserts.len() * row.len() >= VALUES_MAX
        {
            self.flush().await?;
        }
        self.keys.insert(key);
        self.upserts.push(row);
        Ok(())
    }

    /// Changes a row of which the event leaves out large values that have stayed the same.
    async fn update(&mut self, before: &Row, after: &Row) -> Result<()> {
        self.flush().await?;
        let is_new = |(column, value): &(&usize, &Option<String>)| {
            if self.key.contains(column) {
                before.get(column) != Some(value)
            } else {
                !self.is_fixed(**column)
            }
        };
        let assignments: Vec<_> =
            after.iter().filter(is_new).map(|(column, value)| self.pair(*column, value)).collect();
        if assignments.is_empty() {
            return Ok(());
        }
        let condition = Fragment::join(
            " AND ",
            [self.condition(before)?].into_iter().chain(self.same_identities(after)),
        );
        let parts = [&self.target.name, &Fragment::join(", ", assignments), &condition];
        match self.run(Fragment::fill("UPDATE {0} SET {1} WHERE {2}", &parts)).await? {
            0 => Err(lacks("the unchanged values of a row that is not here")),
            _ => Ok(()),
        }
    }

    async fn delete(&mut self, row: &Row) -> Result<()> {
        self.flush().await?;
        let sql = Fragment::fill(
            "DELETE FROM {0} WHERE {1}",
            &[&self.target.name, &self.condition(row)?],
        );
        self.run(sql).await.map(drop)
    }

    async fn flush(&mut self) -> Result<()> {
        let Some(sql) = self.upsert_statement() else { return Ok(()) };
        self.upserts.clear();
        self.keys.clear();
        self.run(sql).await.map(drop)
    }

    fn upsert_statement(&self) -> Option<Fragment> {
        let (maker, columns) =
            (self.maker(), self.upserts.first()?.keys().copied().collect::<Vec<_>>());
        let rows = self
            .upserts
            .iter()
            .map(|row| Fragment::join(", ", row.values().map(literal)).clause("({0})"));
        let others =
            columns.iter().filter(|column| !self.key.contains(column) && !self.is_fixed(**column));
        let has_others = others.clone().next().is_some();
        let assignments =
            Fragment::join(", ", others.map(|it| maker.names(&[*it]).clause("{0} = excluded.{0}")));
        let template = match self.target.table.definition() {
            None => "INSERT INTO {0} ({1}) VALUES {2}",
            Some(_) if !has_others => {
                "INSERT INTO {0} ({1}) OVERRIDING SYSTEM VALUE VALUES {2} ON CONFLICT ({3}) DO NOTHING"
            }
            Some(_) => {
                "INSERT INTO {0} ({1}) OVERRIDING SYSTEM VALUE VALUES {2} ON CONFLICT ({3}) DO UPDATE SET {4}"
            }
        };
        let parts = [
            &self.target.name,
            &maker.names(&columns),
            &Fragment::join(", ", rows),
            &maker.names(&self.key),
            &assignments,
        ];
        Some(Fragment::fill(template, &parts))
    }

    fn key_of(&self, row: &Row) -> Result<Row> {
        let value = |column: &usize| {
            let field = self.target.columns.field(*column);
            let value = row.get(column).filter(|value| value.is_some() || field.is_nullable());
            let value = value.ok_or_else(|| lacks(&format!("\"{}\" of the key", field.name())))?;
            let stored = value
                .as_deref()
                .map(|text| self.target.stored_text(*column, text, &self.session.zone()));
            Ok((*column, stored.transpose()?))
        };
        self.key.iter().map(value).collect()
    }

    fn condition(&self, row: &Row) -> Result<Fragment> {
        let test = |(column, value): (usize, Option<String>)| match value {
            Some(_) => self.pair(column, &value),
            None => self.maker().names(&[column]).clause("{0} IS NULL"),
        };
        Ok(Fragment::join(" AND ", self.key_of(row)?.into_iter().map(test)))
    }

    /// Returns whether a column is an identity outside of the key that no UPDATE may set.
    fn is_fixed(&self, column: usize) -> bool {
        let default = self.target.definition(column).and_then(|it| it.default.as_ref());
        !self.key.contains(&column)
            && matches!(default, Some(ColumnDefault::Identity { is_always: true, .. }))
    }

    /// Returns the condition that such columns have the values of a row, if there are any.
    fn same_identities(&self, row: &Row) -> Option<Fragment> {
        let fixed = row.iter().filter(|(column, _)| self.is_fixed(**column));
        let tests: Vec<_> = fixed.map(|(column, value)| self.pair(*column, value)).collect();
        (!tests.is_empty()).then(|| Fragment::join(" AND ", tests))
    }

    fn pair(&self, column: usize, value: &Option<String>) -> Fragment {
        Fragment::fill("{0} = {1}", &[&self.maker().names(&[column]), &literal(value)])
    }

    fn maker(&self) -> RowMaker<'_> {
        RowMaker { target: &self.target, options: self.options }
    }

    /// Returns the number of changed rows.
    async fn run(&self, sql: Fragment) -> Result<u64> {
        match execute(self.session, &sql.statement()?, &[]).await? {
            Output::Affected(_, count) => Ok(count),
            _ => Err(Error::internal("a change counts its rows")),
        }
    }
}

fn literal(value: &Option<String>) -> Fragment {
    value.as_deref().map_or(Fragment::sql("NULL"), Fragment::text)
}

fn take(object: &mut Object, key: &str) -> Option<String> {
    let (_, value) = object.iter_mut().find(|(own, _)| own == key)?;
    text_of(std::mem::replace(value, Value::Null))
}

fn take_object(object: &mut Object, key: &str) -> Result<Option<Object>> {
    take(object, key).map(|json| only_object(json.as_bytes())).transpose()
}

fn only_object(json: &[u8]) -> Result<Object> {
    let mut objects = json_objects(json)?;
    objects
        .next()
        .transpose()?
        .filter(|_| objects.next().is_none())
        .ok_or_else(|| lacks("exactly one object"))
}

fn lacks(what: &str) -> Error {
    Error::new(sqlstate::DATA_EXCEPTION, format!("a change event of Debezium needs {what}"))
}
