//! Keeps the stored windows of a continuous aggregate that its table no longer has the rows for.
//!
//! They become the view's history (docs/hypertables.md). A history is final, so it gets no more than
//! it must: the windows up to the last one without rows, and the next one if it has lost some.

use super::Restore;
use super::syntax::Name;
use super::tables::Column;
use super::timescale::Hypertable;
use crate::output::print_line;
use crate::quoting;

/// An aggregate beside all its stored windows.
struct Windows<'a> {
    view: &'a Name,
    history: Name,
    /// The column with the start of a window, as SQL.
    start: String,
    columns: Vec<Column<'a>>,
}

impl Restore<'_> {
    pub(super) async fn restore_history(
        &mut self,
        view: &Name,
        stored: &Name,
    ) -> Result<(), String> {
        if self.dump.rows_of(stored).next().is_none() {
            return Ok(());
        }
        let (catalog, dump) = (self.catalog, self.dump);
        let defined = catalog.hypertables.get(stored).zip(dump.tables.get(stored));
        let (hypertable, items) = defined.ok_or("the dump does not define their table")?;
        let options = hypertable.options().ok_or("its time is no timestamp or date")?;
        let columns: Vec<_> = items.iter().filter_map(|item| Column::of(item)).collect();
        if columns.iter().any(|one| one.name.starts_with("\"agg_") && one.type_name == "bytea") {
            return Err("they are partial states; call cagg_migrate and dump again".to_owned());
        }
        let history = Name { relation: format!("_history_{}", view.relation), ..view.clone() };
        let windows = Windows { view, history, start: quoting::name(&hypertable.time), columns };
        let (Windows { history, start, .. }, items) = (&windows, items.join(", "));
        let create =
            format!("CREATE TABLE {history} ({items}) WITH ({options}, tsdb.stored_until = '')");
        self.client.run(&create).await?;
        let until = async {
            self.load(stored, history).await?;
            let Some(last) = self.last_needed(&windows).await? else { return Ok(None) };
            self.literal(&just_after(hypertable, &last)).await
        };
        let until = until.await;
        let Ok(Some(until)) = until else {
            return self.client.run(&format!("DROP TABLE {history}")).await.and(until).map(drop);
        };
        self.client.run(&format!("DELETE FROM {history} WHERE {start} >= {until}")).await?;
        self.client
            .run(&format!("ALTER TABLE {history} SET (tsdb.stored_until = {until})"))
            .await?;
        print_line(format_args!("{view}: keeps its stored windows before {until}"));
        Ok(())
    }

    /// Returns the start of the last window that the view cannot compute.
    async fn last_needed(&mut self, windows: &Windows<'_>) -> Result<Option<String>, String> {
        let Windows { view, history, start, columns } = windows;
        let empty = format!("SELECT {start} FROM {history} EXCEPT SELECT {start} FROM {view}");
        let empty = self.literal(&format!("SELECT max({start}) FROM ({empty}) w")).await?;
        let later =
            empty.as_ref().map(|last| format!("WHERE {start} > {last}")).unwrap_or_default();
        let next = format!("SELECT min({start}) FROM {view} {later}");
        let Some(next) = self.literal(&next).await? else { return Ok(empty) };
        let values = columns.iter().map(compared).collect::<Vec<_>>().join(", ");
        let rows = |of: &Name| format!("SELECT {values} FROM {of} WHERE {start} = {next}");
        let differing =
            self.client.rows(&format!("{} EXCEPT {} LIMIT 1", rows(history), rows(view))).await?;
        if differing.is_empty() {
            return Ok(empty);
        }
        if self.literal(&format!("SELECT max({start}) FROM {view}")).await?.as_ref() != Some(&next)
        {
            return Ok(Some(next));
        }
        let reason = "it may still get rows, so it is computed from those that are left";
        self.warn(&format!("the window {next} of {view} differs from the stored one"), reason);
        Ok(empty)
    }

    /// Returns the one value of a query as SQL, unless it is NULL.
    async fn literal(&self, query: &str) -> Result<Option<String>, String> {
        let mut values = self.client.rows(query).await?.into_iter().flatten();
        Ok(values.next().flatten().map(|value| quoting::text(&value)))
    }
}

/// Returns a column without the digits that depend on the order of a sum.
fn compared(column: &Column<'_>) -> String {
    let name = &column.name;
    match column.type_name {
        "double precision" | "numeric" => format!("{name}::real"),
        "json" => format!("{name}::text"),
        _ => name.clone(),
    }
}

/// Returns the query of the next time after one, as `stored_until` has it.
fn just_after(table: &Hypertable, time: &str) -> String {
    if !table.time_type.starts_with("timestamp") {
        return format!("SELECT {time}::date + 1");
    }
    let zone = if table.time_type.ends_with("with time zone") { "+00" } else { "" };
    let next = format!("{time}::timestamptz + INTERVAL '1 microsecond'");
    format!("SELECT to_char({next}, 'YYYY-MM-DD HH24:MI:SS.US') || '{zone}'")
}
