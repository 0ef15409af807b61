//! `ctid`: the id of a row in the 48 bits of PostgreSQL's `tid`. It stays the same through updates.
//!
//! A block number has the remainder of the id's session above the high bits of its counter.
//! Invariant: no two rows of a table show the same address. A scan fails instead.

use std::collections::HashMap;
use std::sync::Arc;

use cluster::KeyRange;
use datafusion::arrow::array::{ArrayRef, StringArray};
use datafusion::arrow::datatypes::Schema;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use execution::table::key_filter::KeyFilter;
use sql::ast::CTID;
use values::error::{Error, Result};
use values::pg_type::{TID, pg_field};
use values::tid::Tid;

use crate::access::{Access, Cursor};
use crate::key::row_key;
use crate::read::OrdinaryRows;
use crate::read::lookup::ROWS_MAX;
use crate::row::{RowId, StoredRow};

/// A prime, so that the round numbers by which restores raise sessions give other remainders.
const SESSIONS: u64 = 16_381;
const BLOCKS_OF_SESSION: u64 = 1 << 18;
/// Offsets begin at 1.
const ROWS_OF_BLOCK: u64 = u16::MAX as u64;

impl OrdinaryRows {
    /// Adds the column that queries call `ctid`, unless the table has one of that name.
    #[must_use]
    pub fn with_ctid(self) -> Self {
        if self.definition().column("ctid").is_some() {
            return self;
        }
        let fields: Vec<_> = self
            .schema
            .fields()
            .iter()
            .cloned()
            .chain([Arc::new(pg_field(CTID, TID, true))])
            .collect();
        Self { schema: Arc::new(Schema::new(fields)), ..self }
    }

    pub(super) fn is_ctid(&self, position: usize) -> bool {
        position >= self.definition().columns.len() && self.schema.field(position).name() == CTID
    }

    /// Checks that addresses are unique. Returns the rows that a filter lists by address, if one does.
    pub(super) async fn addressed(
        &self,
        access: &Access,
        filters: &[Expr],
        keys: &[KeyFilter],
    ) -> Result<Option<Vec<RowId>>> {
        let (access, all) = (access.unchecked(), self.all_rows());
        let first = session_at(access.cursor(&all)).await?.unwrap_or(0);
        let last = session_at(access.cursor(&all).backward()).await?.unwrap_or(0);
        let (mut sessions, mut next) =
            (HashMap::new(), (last - first >= SESSIONS).then_some(first));
        while let Some(session) = next {
            if sessions.insert(session % SESSIONS, session).is_some() {
                return Err(no_addresses());
            }
            let start = row_key(self.table.id, self.definition().rows, RowId::of(session + 1, 0));
            next = session_at(access.cursor(&KeyRange { start, ..all.clone() })).await?;
        }
        let id = |Tid { block, offset }: Tid| {
            let (rest, block) =
                (u64::from(block) / BLOCKS_OF_SESSION, u64::from(block) % BLOCKS_OF_SESSION);
            let session = sessions
                .get(&rest)
                .copied()
                .unwrap_or(first + (rest + SESSIONS - first % SESSIONS) % SESSIONS);
            RowId::of(session, block * ROWS_OF_BLOCK + u64::from(offset.saturating_sub(1)))
        };
        let keys: Vec<Expr> = keys.iter().flat_map(|keys| keys.narrowest(ROWS_MAX)).collect();
        Ok(filters.iter().chain(&keys).find_map(listed).map(|tids| {
            let mut ids: Vec<RowId> = tids.into_iter().map(id).collect();
            ids.sort_unstable();
            ids.dedup();
            ids
        }))
    }
}

pub(super) fn column(rows: &[StoredRow]) -> Result<ArrayRef> {
    let address = |row: &StoredRow| {
        let (session, count) = row.id.parts();
        if count / ROWS_OF_BLOCK >= BLOCKS_OF_SESSION {
            return Err(no_addresses());
        }
        let block = (session % SESSIONS * BLOCKS_OF_SESSION + count / ROWS_OF_BLOCK) as u32;
        Ok(Some(Tid { block, offset: (count % ROWS_OF_BLOCK + 1) as u16 }.sortable()))
    };
    Ok(Arc::new(rows.iter().map(address).collect::<Result<StringArray>>()?))
}

fn no_addresses() -> Error {
    Error::new("54000", "the ids of this table's rows do not fit into ctid")
        .hint("use a primary key")
}

/// Returns the session of the first row that a cursor meets.
async fn session_at(mut cursor: Cursor) -> Result<Option<u64>> {
    let mut count = 1;
    while let Some(page) = cursor.next_entries(count).await? {
        if let Some(entry) = page.into_iter().next() {
            return Ok(Some(StoredRow::of_entry(entry)?.id.parts().0));
        }
        // The transaction has deleted these.
        count = count.saturating_mul(8);
    }
    Ok(None)
}

/// Reads `=`, IN, and OR of such filters.
fn listed(filter: &Expr) -> Option<Vec<Tid>> {
    let is_ctid = |expr: &Expr| expr.try_as_col().is_some_and(|column| column.name == CTID);
    let value = |expr: &Expr| Tid::parse(expr.as_literal()?.try_as_str()??).ok();
    match filter {
        Expr::InList(list) if !list.negated && is_ctid(&list.expr) => {
            list.list.iter().map(value).collect()
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) if is_ctid(left) => {
            Some(vec![value(right)?])
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
            Some([listed(left)?, listed(right)?].concat())
        }
        _ => None,
    }
}
