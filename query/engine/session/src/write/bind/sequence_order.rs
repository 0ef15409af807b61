//! Finds the writes in which a client could tell the order of the calls of sequence functions.
//!
//! PostgreSQL computes the values, the defaults and RETURNING of one row after another. The writer
//! does so only for these statements, because whole columns are much faster.

use std::sync::Arc;

use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem};
use model::TableId;
use sql::ast::of_query;
use sql::visit::called_functions;
use values::error::Result;
use writer::Table;
use writer::bound::{
    BoundAssignments, BoundDefault, BoundInsert, BoundValue, InsertSource, InsertTargets,
    SequenceUse, Subplan,
};

use super::Binder;
use super::assignments::{Assignments, has_set};
use super::projection::item_value;
use super::subplans::{Opening, SessionLink, SourceQuery};

/// A query that computes no row before it is asked for it.
struct OnDemand {
    session: SessionLink,
    query: Arc<dyn Subplan>,
}

impl Subplan for OnDemand {
    fn open<'a>(&'a self, inputs: &'a [RecordBatch], params: &'a [ScalarValue]) -> Opening<'a> {
        Box::pin(async move {
            let session = self.session.get()?;
            session.transaction.lock().is_on_demand = true;
            let rows = self.query.open(inputs, params).await;
            session.transaction.lock().is_on_demand = false;
            rows
        })
    }
}

impl Binder<'_> {
    /// Returns the sequences that RETURNING reads; `None` stands for any.
    pub(super) fn sequences_read(&self, returning: Option<&[SelectItem]>) -> Vec<Option<TableId>> {
        let values: Vec<&Expr> = returning.into_iter().flatten().filter_map(item_value).collect();
        self.find_sequence_use(&values).read
    }

    /// Returns the sequences that are read once a row is made: by BEFORE triggers and by RETURNING.
    fn sequences_read_later(
        &self,
        table: &Table<'_>,
        returning: Option<&[SelectItem]>,
    ) -> Vec<Option<TableId>> {
        let mut read = self.sequences_read(returning);
        read.extend(self.may_read_sequences(&table.before_functions()).then_some(None));
        read
    }

    /// Returns whether an INSERT of several rows shows the order of its values, defaults and RETURNING.
    pub(super) fn shows_order(
        &self,
        table: &Table<'_>,
        values: &SequenceUse,
        defaults: &SequenceUse,
        returning: Option<&[SelectItem]>,
    ) -> bool {
        let returned = self.sequences_read_later(table, returning);
        let shares_default = may_meet(&values.read, &defaults.advanced)
            || may_meet(&values.advanced, &defaults.advanced);
        may_meet(&defaults.read, &values.advanced)
            || may_meet(&returned, &values.advanced)
            || may_meet(&returned, &defaults.advanced)
            || shares_default
    }

    /// Binds the query of an INSERT whose defaults are bound.
    pub(super) fn bind_query_source(
        &self,
        table: &Table<'_>,
        statement: &ast::Insert,
        query: &ast::Query,
        targets: InsertTargets,
        defaults: Vec<BoundDefault>,
    ) -> BoundInsert {
        let list = query.body.as_select().map(|select| &select.projection);
        let list = list.filter(|list| list.iter().all(|item| item_value(item).is_some()));
        let given =
            &targets.columns[..list.map_or(usize::MAX, Vec::len).min(targets.columns.len())];
        let omitted = defaults.iter().enumerate().filter(|(at, _)| !given.contains(at));
        let (omitted, called) = (omitted.map(|(_, default)| default), called_functions(query));
        let sees_writes = self.insert_sees_writes(table, statement, called, omitted.clone(), false);
        let (values, omitted) = (self.find_sequence_use(&[query]), use_of(omitted));
        let is_row_by_row =
            self.shows_order(table, &values, &omitted, statement.returning.as_deref());
        let is_on_demand =
            sees_writes || (is_row_by_row && (values.reads_current || !values.advanced.is_empty()));
        // No default of a series table numbers its rows.
        let keeps_order = is_on_demand || !table.schema.is_plain_series();
        let (session, query) = (self.link(), of_query(Box::new(query.clone())));
        let mut subplan: Arc<dyn Subplan> = Arc::new(SourceQuery { session, query, keeps_order });
        if is_on_demand {
            subplan = Arc::new(OnDemand { session: self.link(), query: subplan });
        }
        let may_omit_more = list.is_none() && !targets.are_listed;
        let is_reader =
            |default: &BoundDefault| self.session.may_see_writes(table.schema, default.functions());
        let may_see_writes = sees_writes || (may_omit_more && defaults.iter().any(is_reader));
        let is_streamed = table.schema.is_series()
            && table.unique_indexes().next().is_none()
            && table.definition.triggers.is_empty()
            && statement.returning.is_none()
            && !is_row_by_row
            && !may_see_writes;
        let source = InsertSource::Query { subplan, targets, is_streamed, is_row_by_row };
        BoundInsert { source, defaults, on_conflict: None, writes_row_by_row: sees_writes }
    }

    /// Has the list of a SET computed row by row, if RETURNING reads a sequence that it advances.
    pub(super) fn order_for_returning(
        &self,
        table: &Table<'_>,
        assignments: &Assignments,
        returning: Option<&[SelectItem]>,
        bound: &mut BoundAssignments,
    ) -> Result<()> {
        let returned = self.sequences_read_later(table, returning);
        let values: Vec<&Expr> = assignments.0.iter().map(|(_, value)| value).collect();
        if returned.is_empty() || values.iter().copied().any(has_set) {
            return Ok(());
        }
        let mut advanced = self.find_sequence_use(&values).advanced;
        for (at, _) in bound.values.iter().filter(|one| matches!(one.1, BoundValue::Default)) {
            let default = self.bind_default(&table.definition.columns[*at])?;
            advanced.extend(use_of([&default]).advanced);
        }
        if may_meet(&returned, &advanced) {
            bound.is_row_by_row = true;
            bound.values.sort_by_key(|(at, _)| *at);
        }
        Ok(())
    }
}

/// Returns how some defaults use sequences.
pub(super) fn use_of<'a>(defaults: impl IntoIterator<Item = &'a BoundDefault>) -> SequenceUse {
    let mut all = SequenceUse::default();
    for default in defaults {
        match default {
            BoundDefault::Value(_) => {}
            BoundDefault::Sequence(id) => all.advanced.push(Some(*id)),
            BoundDefault::Expression { sequences, .. } => {
                all.advanced.extend(&sequences.advanced);
                all.read.extend(&sequences.read);
                all.reads_current |= sequences.reads_current;
            }
        }
    }
    all
}

/// Returns whether two lists may have a sequence in common.
pub(super) fn may_meet(some: &[Option<TableId>], others: &[Option<TableId>]) -> bool {
    let may_be_same = |one: &Option<TableId>, other: &Option<TableId>| {
        one.is_none() || other.is_none() || one == other
    };
    some.iter().any(|one| others.iter().any(|other| may_be_same(one, other)))
}
