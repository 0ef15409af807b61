//! The messages of pgoutput, version 1, each in its XLogData and CopyData. Values are text.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use catalog::pg_catalog::enums::column_oid;
use catalog::pg_catalog::objects::table_oid;
use model::TableId;
use model::time::{EPOCH_2000_NS, MICROSECOND_NS};
use runtime::database::slots::Lsn;
use values::error::Result;
use values::pg_type;
use values::sql_type::SqlType;
use values::text::{TypedColumn, typed_column};
use values::time_zone::Zone;

use super::keys::with_storable_keys;
use crate::change::{RowOperation, Rows, Table};

/// The most tables that are remembered as described.
const RELATIONS_MAX: usize = 16_384;

/// What is sent as one transaction.
#[derive(Clone, Copy, Default)]
pub(super) struct Transaction {
    /// Its last cut.
    pub(super) cut: u64,
    pub(super) time_ns: i64,
    /// Whether it has earlier cuts too.
    pub(super) is_detached: bool,
}

#[derive(Default)]
pub(super) struct Encoder {
    pub(super) out: BytesMut,
    transaction: Transaction,
    /// Whether its BEGIN is written. A transaction without changes has none.
    has_begun: bool,
    last_offset: u64,
    /// What the client knows of each table, by object id: it has one definition for each OID.
    relations: HashMap<TableId, Arc<model::TableSchema>>,
    /// The column lists of the tables that have one.
    lists: HashMap<TableId, Vec<String>>,
}

/// The columns of a batch that are sent, each with whether it identifies a row. `None` is unchanged.
type Tuples = [(Option<TypedColumn>, bool)];

/// Returns a keepalive message. All transactions up to the LSN are sent.
pub(super) fn keepalive(lsn: Lsn, now_ns: i64, wants_reply: bool) -> Bytes {
    let mut out = BytesMut::from(&b"d\0\0\0\x16k"[..]);
    out.put_u64(lsn.0);
    out.put_i64(pg_time(now_ns));
    out.put_u8(wants_reply.into());
    out.freeze()
}

impl Encoder {
    pub(super) fn begin(&mut self, transaction: Transaction) {
        (self.transaction, self.has_begun, self.last_offset) = (transaction, false, 1);
    }

    pub(super) fn commit(&mut self) {
        if self.has_begun {
            let end = Lsn::after(self.transaction.cut);
            let start = self.open(end, b'C');
            self.out.put_u8(0);
            self.out.put_u64(self.lsn(u64::MAX).0);
            self.out.put_u64(end.0);
            self.out.put_i64(pg_time(self.transaction.time_ns));
            self.close(start);
        }
    }

    /// Writes a NoticeResponse, which the subscriber logs.
    pub(super) fn warning(&mut self, message: &str) {
        let (code, message) = (model::sqlstate::WARNING, message.replace('\0', ""));
        let fields = format!("SWARNING\0VWARNING\0C{code}\0M{message}\0\0");
        self.out.put_u8(b'N');
        self.out.put_u32((size_of::<u32>() + fields.len()) as u32);
        self.out.put_slice(fields.as_bytes());
    }

    /// Chooses the columns of a table from now on. An empty list means all.
    pub(super) fn list_columns(&mut self, table: &Table, columns: Vec<String>) {
        let id = table.schema.id;
        if self.lists.remove(&id).unwrap_or_default() != columns {
            self.relations.remove(&table.schema.object_id());
        }
        if !columns.is_empty() {
            self.lists.insert(id, columns);
        }
    }

    /// Empties tables by one message, which their foreign keys need.
    pub(super) fn truncate(&mut self, tables: &[Arc<Table>]) {
        if tables.is_empty() {
            return;
        }
        tables.iter().for_each(|table| self.describe(table));
        let start = self.open_change(0, b'T');
        self.out.put_u32(tables.len() as u32);
        self.out.put_u8(0);
        tables.iter().for_each(|table| self.out.put_i32(table_oid(&table.schema)));
        self.close(start);
    }

    /// Writes rows. PostgreSQL stops at an INSERT of a row that it has, but skips a DELETE of one
    /// that it lacks. So a row that may exist is deleted first.
    pub(super) fn rows(&mut self, table: &Table, first_seq: u64, rows: &Rows) -> Result<()> {
        let (batch, mut tuples) = (with_storable_keys(&table.shape, &rows.batch)?, Vec::new());
        let is_whole = batch.num_columns() == table.shape.columns.len();
        for at in self.sent_columns(table) {
            let values = if is_whole {
                Some(batch.column(at))
            } else {
                batch.column_by_name(&table.shape.columns[at].name)
            };
            tuples.push((
                values.map(|values| typed_column(values, &Zone::default())).transpose()?,
                is_identity(table, at),
            ));
        }
        let wanted = table.wanted;
        for (row, &is_new) in rows.is_new.iter().enumerate() {
            let (deletes, write) = match rows.operation {
                // The row is gone here, so its other fields are unknown.
                RowOperation::Upsert if !is_whole => (false, wanted.updates.then_some(b'U')),
                RowOperation::Delete if wanted.deletes_rows => (true, None),
                RowOperation::MoveOut if wanted.updates => (true, None),
                RowOperation::Update if wanted.updates => (false, Some(b'U')),
                RowOperation::MoveIn if wanted.updates => (!is_new, Some(b'I')),
                RowOperation::Insert if wanted.inserts => (!is_new, Some(b'I')),
                RowOperation::Upsert if wanted.inserts || (wanted.updates && !is_new) => {
                    (!is_new, Some(b'I'))
                }
                RowOperation::Copy => (!is_new, Some(b'I')),
                _ => continue,
            };
            self.describe(table);
            // Two LSNs for each row, because a repeated cut may know less of which rows are new.
            let offset = 2 * (first_seq + row as u64 + 1);
            if deletes {
                self.tuple(table, offset, b'D', &tuples, row)?;
            }
            write.map_or(Ok(()), |kind| self.tuple(table, offset + 1, kind, &tuples, row))?;
        }
        Ok(())
    }

    fn tuple(
        &mut self,
        table: &Table,
        offset: u64,
        kind: u8,
        tuples: &Tuples,
        row: usize,
    ) -> Result<()> {
        let start = self.open_change(offset, kind);
        let out = &mut self.out;
        out.put_i32(table_oid(&table.schema));
        out.put_u8(match kind {
            b'D' if table.shape.is_keyless => b'O',
            b'D' => b'K',
            _ => b'N',
        });
        out.put_u16(tuples.len() as u16);
        for (column, is_identity) in tuples {
            let Some(column) = column else {
                out.put_u8(b'u');
                continue;
            };
            if column.is_null(row) || (kind == b'D' && !is_identity) {
                out.put_u8(b'n');
                continue;
            }
            out.put_slice(b"t\0\0\0\0");
            let at = out.len();
            column.put_text(row, out)?;
            let len = (out.len() - at) as u32;
            out[at - size_of::<u32>()..at].copy_from_slice(&len.to_be_bytes());
        }
        self.close(start);
        Ok(())
    }

    /// Writes BEGIN and the table's columns, unless the client has them.
    fn describe(&mut self, table: &Table) {
        if !std::mem::replace(&mut self.has_begun, true) {
            let start = self.open(self.lsn(1), b'B');
            self.out.put_u64(self.lsn(u64::MAX).0);
            self.out.put_i64(pg_time(self.transaction.time_ns));
            // The lowest ids are reserved.
            self.out.put_u32((self.transaction.cut % (1 << 31)) as u32 + 3);
            self.close(start);
        }
        if self.relations.get(&table.schema.object_id()) == Some(&table.schema) {
            return;
        }
        if self.relations.len() >= RELATIONS_MAX {
            self.relations.clear();
        }
        self.relations.insert(table.schema.object_id(), Arc::clone(&table.schema));
        let (start, columns) = (self.open(Lsn(0), b'R'), self.sent_columns(table));
        self.out.put_i32(table_oid(&table.schema));
        self.put_name(&table.database);
        self.put_name(&table.shape.name);
        self.out.put_u8(if table.shape.is_keyless { b'f' } else { b'd' });
        self.out.put_u16(columns.len() as u16);
        for at in columns {
            let column = &table.shape.columns[at];
            self.out.put_u8(is_identity(table, at).into());
            self.put_name(&column.name);
            let own = table
                .schema
                .definition()
                .map(|it| &it.columns[at].column_type)
                .filter(|own| own.enum_type().is_some_and(|own| own.database.is_none()))
                .and_then(|own| column_oid(table.schema.database, own));
            self.out.put_i32(own.unwrap_or_else(|| pg_type::type_oid(&column.field())));
            let defined =
                table.schema.definition().map(|it| SqlType::of_definition(&it.columns[at]));
            let ty = defined.or_else(|| column.exact_type.as_ref().map(SqlType::of_stored));
            self.out.put_i32(ty.map_or(-1, |ty| ty.modifier.number()));
        }
        self.close(start);
    }

    fn put_name(&mut self, name: &str) {
        self.out.put_slice(name.as_bytes());
        self.out.put_u8(0);
    }

    fn lsn(&self, offset: u64) -> Lsn {
        let lsn = Lsn::within(self.transaction.cut, offset);
        if self.transaction.is_detached { lsn.detached() } else { lsn }
    }

    fn open_change(&mut self, offset: u64, kind: u8) -> usize {
        self.last_offset = offset.max(self.last_offset + 1);
        self.open(self.lsn(self.last_offset), kind)
    }

    /// Begins a message. Returns where its length belongs.
    fn open(&mut self, lsn: Lsn, kind: u8) -> usize {
        let start = self.out.len() + 1;
        self.out.put_slice(b"d\0\0\0\0w");
        self.out.put_u64(lsn.0);
        self.out.put_u64(lsn.0);
        self.out.put_i64(pg_time(self.transaction.time_ns));
        self.out.put_u8(kind);
        start
    }

    fn close(&mut self, start: usize) {
        let len = (self.out.len() - start) as u32;
        self.out[start..start + size_of::<u32>()].copy_from_slice(&len.to_be_bytes());
    }

    /// Leaves out generated columns, as PostgreSQL 15 does.
    fn sent_columns(&self, table: &Table) -> Vec<usize> {
        let list = self.lists.get(&table.schema.id);
        let is_sent = |at: &usize| {
            table.schema.definition().is_none_or(|it| it.columns[*at].generated().is_none())
                && list.is_none_or(|list| list.contains(&table.shape.columns[*at].name))
        };
        (0..table.shape.columns.len()).filter(is_sent).collect()
    }
}

fn is_identity(table: &Table, at: usize) -> bool {
    table.shape.is_keyless || table.shape.key.contains(&table.shape.columns[at].name)
}

fn pg_time(ns: i64) -> i64 {
    ns.saturating_sub(EPOCH_2000_NS) / MICROSECOND_NS
}
