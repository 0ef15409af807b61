//! Finds the writes that call a volatile function which may read their table.
//!
//! In PostgreSQL, each call sees the rows that its statement has written so far. So these store each
//! row before they compute the next. A subquery of SET, ON CONFLICT or RETURNING does not count,
//! because it may run only once.

use datafusion::sql::sqlparser::ast;
use sql::assignments::is_default;
use sql::visit::directly_called_functions;
use values::error::Result;
use writer::Table;
use writer::bound::BoundDefault;

use super::Binder;
use super::assignments::has_set;
use super::change::Change;
use super::returning::can_be_carried;

impl Binder<'_> {
    /// Returns whether an INSERT has such a call. `called` are the functions of its source.
    pub(super) fn insert_sees_writes<'d>(
        &self,
        table: &Table<'_>,
        statement: &ast::Insert,
        mut called: Vec<String>,
        defaults: impl IntoIterator<Item = &'d BoundDefault>,
        has_one_row: bool,
    ) -> bool {
        // A series table resolves the conflicts of all rows together, and only its values call users' functions.
        if table.schema.is_plain_series() {
            let has_rows_apart = !has_one_row && statement.on.is_none();
            return has_rows_apart && self.session.may_see_writes(table.schema, &called);
        }
        called.extend(defaults.into_iter().flat_map(BoundDefault::functions).cloned());
        called.extend(directly_called_functions(&statement.on));
        // Only RETURNING comes after the write of the first row.
        if has_one_row {
            called.clear();
        }
        called.extend(directly_called_functions(&statement.returning));
        self.session.may_see_writes(table.schema, &called)
    }

    /// Returns whether an UPDATE or DELETE has such a call, and its values can be computed apart from
    /// the query of its rows.
    pub(super) fn change_sees_writes(
        &self,
        table: &Table<'_>,
        change: &Change<'_>,
    ) -> Result<bool> {
        let returned = change.returning.into_iter().flatten();
        let mut called: Vec<String> = returned.flat_map(directly_called_functions).collect();
        for (at, value) in change.assigned() {
            if is_default(value) {
                called.extend_from_slice(
                    self.bind_default(&table.definition.columns[*at])?.functions(),
                );
            }
            called.extend(directly_called_functions(value));
        }
        Ok(self.session.may_see_writes(table.schema, &called)
            && change.others.iter().all(can_be_carried)
            && !change.assigned().iter().any(|(_, value)| has_set(value)))
    }
}
