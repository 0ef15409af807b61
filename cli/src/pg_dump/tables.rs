//! Creates the tables of a dump. If the server refuses one as it is written, it is asked about each
//! column and constraint, so that this client needs no list of what the server supports.

use super::Restore;
use super::syntax::{Name, find, identifier};
use crate::quoting;

const GENERATED: &str = " GENERATED ALWAYS AS (";
const NOT_NULL: &str = " NOT NULL";

/// A column of CREATE TABLE.
pub(super) struct Column<'a> {
    /// As SQL.
    pub(super) name: String,
    pub(super) type_name: &'a str,
    clauses: &'a str,
}

impl<'a> Column<'a> {
    /// Returns `None` for a constraint.
    pub(super) fn of(item: &'a str) -> Option<Self> {
        let (name, rest) = identifier(item).filter(|_| !item.starts_with("CONSTRAINT "))?;
        let end = find(rest, &[" DEFAULT ", NOT_NULL, " COLLATE ", " CONSTRAINT ", GENERATED]);
        let (type_name, clauses) = rest.split_at(end.unwrap_or(rest.len()));
        Some(Self { name: quoting::name(&name), type_name: type_name.trim(), clauses })
    }

    /// Returns definitions that hold its values too, the closest first.
    fn substitutes(&self) -> [String; 3] {
        let Self { name, type_name, clauses } = self;
        let not_null = find(clauses, &[NOT_NULL]).map_or("", |_| NOT_NULL);
        let wide = if type_name.starts_with("numeric") { "numeric" } else { "text" };
        let array = if type_name.ends_with("[]") { "[]" } else { "" };
        [
            format!("{name} {type_name}{not_null}"),
            format!("{name} {wide}{array}{clauses}"),
            format!("{name} {wide}{array}{not_null}"),
        ]
    }
}

impl Restore<'_> {
    pub(super) async fn create_table(&mut self, table: &Name) -> Result<(), String> {
        let hypertable = self.catalog.hypertables.get(table);
        let items = &self.dump.tables[table];
        let reason = match hypertable.map(|one| (one.options(), one)) {
            Some((_, one)) if one.has_integer_time() && !self.catalog.everything => {
                Some(format!("its time is a {}; --everything keeps it a hypertable", one.time_type))
            }
            Some((Some(options), one)) => {
                match self.create_as(table, items, &format!("WITH ({options})")).await {
                    // A database with a TTL takes no integer times.
                    Err(error) if one.has_integer_time() => Some(error),
                    created => return created,
                }
            }
            Some((None, one)) => Some(format!("its time is a {}", one.time_type)),
            None => None,
        };
        self.create_as(table, items, "USING heap").await?;
        if let Some(reason) = reason {
            self.warn(&format!("{table} becomes an ordinary table"), &reason);
        }
        Ok(())
    }

    /// Creates a table of a kind, with as much of its definition as the server takes.
    pub(super) async fn create_as(
        &mut self,
        table: &Name,
        items: &[String],
        kind: &str,
    ) -> Result<(), String> {
        let mut items = items.to_vec();
        let create =
            |items: &[String]| format!("CREATE TABLE {table} ({}) {kind}", items.join(", "));
        if self.client.run(&create(&items)).await.is_ok() {
            return Ok(());
        }
        let reduced = async {
            self.reduce(table, &mut items).await?;
            self.client.run(&create(&items)).await.map(drop)
        };
        reduced.await.map_err(|error| format!("{table}: {error}"))
    }

    /// Replaces the columns that the server refuses, and removes such constraints.
    async fn reduce(&mut self, table: &Name, items: &mut Vec<String>) -> Result<(), String> {
        let (mut columns, mut dependent) = (Vec::new(), Vec::new());
        for item in items.iter_mut() {
            let Some(column) = Column::of(item).filter(|_| !is_generated(item)) else {
                dependent.push(item.clone());
                continue;
            };
            if let Err(error) = self.probe(table, item).await {
                let substitute =
                    self.substitute(table, &column).await.ok_or_else(|| error.clone())?;
                self.warn(&format!("in {table}, {item} becomes {substitute}"), &error);
                *item = substitute;
            }
            columns.push(item.clone());
        }
        for item in dependent {
            match self.probe(table, &format!("{}, {item}", columns.join(", "))).await {
                Ok(()) => columns.push(item),
                Err(error) => {
                    self.warn(&format!("left out of {table}: {item}"), &error);
                    items.retain(|other| *other != item);
                }
            }
        }
        Ok(())
    }

    async fn substitute(&self, table: &Name, column: &Column<'_>) -> Option<String> {
        for substitute in column.substitutes() {
            if self.probe(table, &substitute).await.is_ok() {
                return Some(substitute);
            }
        }
        None
    }

    /// Returns what the server says to a table, and creates none.
    async fn probe(&self, table: &Name, items: &str) -> Result<(), String> {
        self.client.run("BEGIN").await?;
        let created = self.client.run(&format!("CREATE TABLE {table} ({items}) USING heap")).await;
        self.client.run("ROLLBACK").await.and(created).map(drop)
    }
}

pub(super) fn is_generated(item: &str) -> bool {
    find(item, &[GENERATED]).is_some()
}
