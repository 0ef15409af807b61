//! Loads the stored windows of a continuous aggregate into `_history_VIEW`. The server then keeps
//! those that the rows no longer give (docs/design/materialized-views.md).

use model::hypertable::history_name;

use super::Restore;
use super::syntax::Name;
use super::tables::Column;
use crate::output::print_line;
use crate::quoting;

impl Restore<'_> {
    /// Returns the table that it has loaded, unless the aggregate has no windows.
    pub(super) async fn load_history(
        &mut self,
        view: &Name,
        stored: &Name,
    ) -> Result<Option<Name>, String> {
        let (catalog, dump) = (self.catalog, self.dump);
        if dump.rows_of(stored).next().is_none() && !self.compressed.contains_key(stored) {
            return Ok(None);
        }
        let defined = catalog.hypertables.get(stored).zip(dump.tables.get(stored));
        let (hypertable, items) = defined.ok_or("the dump does not define their table")?;
        let options = hypertable.options().ok_or("its time is no timestamp, date or integer")?;
        let mut columns = items.iter().filter_map(|item| Column::of(item));
        if columns.any(|one| one.name.starts_with("\"agg_") && one.type_name == "bytea") {
            return Err("they are partial states; call cagg_migrate and dump again".to_owned());
        }
        let history = Name { relation: history_name(&view.relation), ..view.clone() };
        self.create_as(&history, items, &format!("WITH ({options}, tsdb.stored_until = '')"))
            .await?;
        match self.load(stored, &history).await {
            Ok(_) => Ok(Some(history)),
            Err(error) => self.client.run(&format!("DROP TABLE {history}")).await.and(Err(error)),
        }
    }

    pub(super) async fn attach_history(&mut self, view: &Name) -> Result<(), String> {
        self.client.notices();
        self.client.run(&format!("ALTER MATERIALIZED VIEW {view} ATTACH HISTORY")).await?;
        for notice in self.client.notices() {
            match notice.strip_prefix("WARNING:  ") {
                Some(warning) => self.warn(warning, "compare it with the old server"),
                None => {
                    let notice = notice.trim_start_matches("NOTICE:  ");
                    let rest = notice.strip_prefix(&quoting::name(&view.relation));
                    let rest = rest.map_or(notice, |rest| rest.trim_start_matches([':', ' ']));
                    print_line(format_args!("{view}: {rest}"));
                }
            }
        }
        Ok(())
    }
}
