//! The privileges that a part of a statement borrows.

use catalog::settings::role::Loan;
use model::TableId;
use runtime::access::postgres::is_altered_by_others;
use sql::access_marks::RestrictedWrite;

use crate::state::Session;

/// While it lives, a session has other privileges.
#[must_use]
pub struct Borrowing<'a> {
    session: &'a Session,
    before: Loan,
}

impl Drop for Borrowing<'_> {
    fn drop(&mut self) {
        self.session.system.set_loan(self.before);
    }
}

impl Session {
    pub fn borrow_privileges(&self, loan: Loan) -> Borrowing<'_> {
        let before = self.system.loan();
        self.system.set_loan(loan);
        Borrowing { session: self, before }
    }

    /// Does [`Self::open_table`] for a partitioned table, whose new rows must belong to one partition.
    pub fn open_partition(&self, table: TableId, partition: TableId) -> Borrowing<'_> {
        self.borrow_privileges(self.system.loan().with_partition(table, partition))
    }

    /// Does [`Self::open_table`], and runs the table's defaults, checks and BEFORE triggers as its
    /// owner, unless others could have written these.
    pub fn open_as_owner(&self, table: TableId) -> Borrowing<'_> {
        let loan = self.system.loan();
        let is_trusted = !is_altered_by_others(&self.catalog(), table);
        let table_owner = is_trusted.then(|| self.owner_of(table)).or(loan.table_owner);
        self.borrow_privileges(Loan {
            target: Some(table),
            table_owner,
            view: None,
            restricted: None,
            ..loan
        })
    }

    /// Lets the session see all rows of its own tables, also under FORCE ROW LEVEL SECURITY. Without
    /// that, a change of a table would copy, check or expire only some rows.
    pub fn begin_maintenance(&self) -> Borrowing<'_> {
        self.borrow_privileges(Loan { is_maintaining: true, ..self.system.loan() })
    }

    /// Undoes [`Self::begin_maintenance`] for a query that its user has written.
    pub(crate) fn pause_maintenance(&self) -> Borrowing<'_> {
        self.borrow_privileges(Loan { is_maintaining: false, ..self.system.loan() })
    }

    /// Returns the restrictions of the running write, if that changes a table.
    pub fn restricted_write(&self, table: TableId) -> Option<RestrictedWrite> {
        self.system.loan().restricted.filter(|write| write.table == table)
    }

    /// Lets the session read and write a table. No expression of the user may then see its rows.
    pub fn open_table(&self, table: TableId) -> Borrowing<'_> {
        self.borrow_privileges(self.system.loan().with_table(table))
    }
}
