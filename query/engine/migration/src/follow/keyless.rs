//! Deletes rows of a table without a key, many in one statement.
//!
//! `=` is missing for some types, and takes different values of others as equal: 1.0 and 1.00, 0 and -0,
//! a day and 24 hours. So rows are compared by their *spelling*: the text that this server gives them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::TableSchema;
use model::ordinary::ColumnType;
use sql::fragment::Fragment;
use values::error::{Error, Result};

use crate::copy::needs_copy;
use crate::follow::changes::literal;
use crate::target::{Row, Target};

/// The most values of one statement, unless one row has more.
const VALUES_MAX: usize = 4_000;
/// The most columns whose lists of values narrow the search.
const LISTS_MAX: usize = 16;

/// The columns of a table that the publisher sends.
pub(super) struct WholeRows {
    table: Fragment,
    columns: Vec<Column>,
}

struct Column {
    name: Fragment,
    column_type: ColumnType,
}

/// Returns how often each row is deleted, beyond the times that it is inserted. Removes those inserts.
pub(super) fn net_deletes(deleted: Vec<Row>, inserted: &mut Vec<Row>) -> Vec<(Row, usize)> {
    let mut counts = BTreeMap::<Row, usize>::new();
    for row in deleted {
        *counts.entry(row).or_default() += 1;
    }
    inserted.retain(|row| match counts.get_mut(row) {
        Some(count) if *count > 0 => {
            *count -= 1;
            false
        }
        _ => true,
    });
    counts.into_iter().filter(|(_, count)| *count > 0).collect()
}

impl WholeRows {
    pub(super) fn new(table: &TableSchema, names: &[String]) -> Result<Self> {
        let mut columns = Vec::new();
        for name in names {
            let (_, found) =
                table.definition().and_then(|own| own.column(name)).ok_or_else(|| {
                    needs_copy(&table.name, &format!("column \"{name}\" is missing here"))
                })?;
            let column_type = found.column_type.clone();
            columns.push(Column { name: Fragment::name(name), column_type });
        }
        Ok(Self { table: Fragment::name(&table.name), columns })
    }

    /// Returns how many rows [`Self::delete`] takes at once.
    pub(super) fn rows_max(&self) -> usize {
        (VALUES_MAX / (self.columns.len() + 1)).max(1)
    }

    /// Deletes all that equals any of some rows, of which `counts` were to go. Returns the place of
    /// each distinct row, with how many too many have gone; `None` if there were too few.
    pub(super) async fn delete(
        &self,
        target: &Arc<dyn Target>,
        rows: &[Row],
        counts: Vec<usize>,
    ) -> Result<Vec<(usize, Option<usize>)>> {
        // A type here may be coarser than there, so that several rows have one spelling.
        let mut wanted = BTreeMap::<String, (usize, usize)>::new();
        for (at, spelling) in self.spellings(target, rows).await? {
            wanted.entry(spelling).or_insert((at, 0)).1 += counts[at];
        }
        let spelling = spelling_of(self.columns.iter().map(|column| column.name.clone()));
        let list = Fragment::join(", ", wanted.keys().map(|one| Fragment::text(one)));
        let mut conditions = self.lists(rows);
        conditions.push(Fragment::fill("{0} IN ({1})", &[&spelling, &list]));
        let parts = [&self.table, &Fragment::join(" AND ", conditions), &spelling];
        let deleted = target.run("DELETE FROM {0} WHERE {1} RETURNING {2}", &parts).await?;
        let mut found = BTreeMap::<String, usize>::new();
        for spelling in deleted.into_iter().flatten().flatten() {
            *found.entry(spelling).or_default() += 1;
        }
        let left = |(spelling, (at, count)): (String, (usize, usize))| {
            (at, found.get(&spelling).and_then(|all| all.checked_sub(count)))
        };
        Ok(wanted.into_iter().map(left).collect())
    }

    /// Returns the spelling of each row, with its place.
    async fn spellings(
        &self,
        target: &Arc<dyn Target>,
        rows: &[Row],
    ) -> Result<Vec<(usize, String)>> {
        let names: Vec<_> = (0..self.columns.len()).map(|at| format!("c{at}")).collect();
        let typed = self.columns.iter().zip(&names).map(|(column, name)| {
            let parts = [&Fragment::name(name), &Fragment::column_type(&column.column_type)];
            Fragment::fill("CAST({0} AS {1})", &parts)
        });
        let spelling = spelling_of(typed);
        let values = rows.iter().zip(0_u32..).map(|(row, at)| {
            let values = [Fragment::integer(at)].into_iter().chain(row.iter().map(literal));
            Fragment::join(", ", values).clause("({0})")
        });
        let parts = [&spelling, &Fragment::join(", ", values), &Fragment::names(&names)];
        let query = "SELECT place::text, {0} FROM (VALUES {1}) sent (place, {2})";
        let read = |row: Row| {
            let [at, spelling] = <[Option<String>; 2]>::try_from(row).ok()?;
            Some((at?.parse::<usize>().ok().filter(|at| *at < rows.len())?, spelling?))
        };
        let all: Option<Vec<_>> = target.run(query, &parts).await?.into_iter().map(read).collect();
        all.ok_or_else(|| Error::internal("a row has a spelling"))
    }

    /// Returns conditions that some rows meet, and that an index, a tag or a range of times can use.
    fn lists(&self, rows: &[Row]) -> Vec<Fragment> {
        let list = |(at, column): (usize, &Column)| {
            let values: BTreeSet<_> = rows.iter().map(|row| &row[at]).collect();
            let is_usable = column.is_searched() && !values.contains(&None);
            let values =
                is_usable.then(|| Fragment::join(", ", values.into_iter().map(literal)))?;
            Some(Fragment::fill("{0} IN ({1})", &[&column.name, &values]))
        };
        self.columns.iter().enumerate().filter_map(list).take(LISTS_MAX).collect()
    }
}

impl Column {
    fn is_searched(&self) -> bool {
        use ColumnType::{Date, Text, Timestamp, TimestampTz, Uuid, Varchar};
        self.column_type.is_integer()
            || matches!(
                self.column_type.narrow(),
                Text | Varchar(_) | Uuid | Date | Timestamp | TimestampTz
            )
    }
}

fn spelling_of(values: impl Iterator<Item = Fragment>) -> Fragment {
    Fragment::join(", ", values.map(|value| value.clause("CAST({0} AS text)")))
        .clause("ARRAY[{0}]::text")
}
