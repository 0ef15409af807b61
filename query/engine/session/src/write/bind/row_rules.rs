//! Binds the conditions that policies and the CHECK OPTION of views put on the rows of a write.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{self, Expr};
use meta::{CheckOption, Privileges};
use model::UserId;
use model::sqlstate::INSUFFICIENT_PRIVILEGE;
use runtime::access::Identity;
use runtime::access::row_security::policies_apply;
use sql::access_marks::{AccessMark, RestrictedWrite};
use sql::ast::quoted;
use sql::simple_view;
use values::error::Result;
use writer::Table;
use writer::bound::Projection;
use writer::row_rules::{RowRule, RowRules};

use super::Binder;
use crate::planning::restrictions::{PolicyCondition, Rows, conditions, writer_of};
use crate::planning::view_owners::reader_of;
use crate::state::Session;

const WITH_CHECK_OPTION_VIOLATION: &str = "44000";
/// What errors call a row, and the condition that it fails.
const NEW_ROW: [&str; 2] = ["new row", ""];
const CONFLICTING_ROW: [&str; 2] = ["new row", " (USING expression)"];
const MERGED_ROW: [&str; 2] = ["target row", " (USING expression)"];

/// Binds the rules of one table.
pub(super) struct RuleBinder<'a> {
    binder: Binder<'a>,
    table: &'a Table<'a>,
    write: RestrictedWrite,
    /// Whose policies apply, if any do.
    who: Option<Identity>,
}

impl<'a> RuleBinder<'a> {
    pub(super) fn new(
        session: &'a Arc<Session>,
        table: &'a Table<'a>,
        write: RestrictedWrite,
    ) -> Self {
        let who = Some(writer_of(session, write.user, write.view));
        let who = who.filter(|who| policies_apply(&session.catalog(), *who, write.table));
        Self { binder: Binder::new(session, &[]), table, write, who }
    }

    /// Binds those of an INSERT or UPDATE with some verbs. Returns `None` if there are none.
    pub(super) fn bind_write(&self, verbs: Privileges) -> Result<Option<RowRules>> {
        let mut rules = RowRules::default();
        if !verbs.intersects(Privileges::INSERT | Privileges::UPDATE) {
            return Ok(None);
        }
        // A new row of series takes the place of a stored one with its key.
        let inserts = verbs.contains(Privileges::INSERT);
        let updates = verbs.contains(Privileges::UPDATE) || self.table.schema.is_series();
        if inserts {
            rules.inserted = self.with_select(Privileges::INSERT, Rows::New, NEW_ROW)?;
        }
        if updates {
            rules.updated = self.with_select(Privileges::UPDATE, Rows::New, NEW_ROW)?;
        }
        if inserts && updates {
            rules.overwritten =
                self.with_select(Privileges::UPDATE, Rows::Stored, CONFLICTING_ROW)?;
        }
        rules.of_views = self.bind_views()?;
        Ok((self.who.is_some() || !rules.of_views.is_empty()).then_some(rules))
    }

    /// Binds those of a MERGE, whose join has applied the policies for SELECT.
    pub(super) fn bind_merge(&self) -> Result<Option<RowRules>> {
        let rules = RowRules {
            inserted: self.of_policies(Privileges::INSERT, Rows::New, NEW_ROW)?,
            updated: self.with_select(Privileges::UPDATE, Rows::New, NEW_ROW)?,
            overwritten: self.of_policies(Privileges::UPDATE, Rows::Stored, MERGED_ROW)?,
            deleted: self.of_policies(Privileges::DELETE, Rows::Stored, MERGED_ROW)?,
            of_views: Vec::new(),
        };
        Ok(self.who.map(|_| rules))
    }

    /// A statement that reads its rows must be able to see them too.
    fn with_select(
        &self,
        command: Privileges,
        rows: Rows,
        words: [&str; 2],
    ) -> Result<Vec<RowRule>> {
        let mut rules = self.of_policies(command, rows, words)?;
        if self.write.reads_rows {
            rules.extend(self.of_policies(Privileges::SELECT, Rows::Stored, words)?);
        }
        Ok(rules)
    }

    fn of_policies(
        &self,
        command: Privileges,
        rows: Rows,
        [row, clause]: [&str; 2],
    ) -> Result<Vec<RowRule>> {
        let (Some(who), table) = (self.who, self.table.name()) else { return Ok(Vec::new()) };
        let bind = |PolicyCondition { policy, condition }| {
            let policy = policy.map(|name| format!(" \"{name}\"")).unwrap_or_default();
            Ok(RowRule {
                condition: self.bind_condition(table, condition, who.user)?,
                sqlstate: INSUFFICIENT_PRIVILEGE,
                message: format!(
                    "{row} violates row-level security policy{policy}{clause} for table \"{table}\""
                ),
            })
        };
        conditions(self.binder.session, who, self.write.table, command, rows)?
            .into_iter()
            .map(bind)
            .collect()
    }

    /// Returns the conditions of the views that have a CHECK OPTION or lie below a cascaded one.
    fn bind_views(&self) -> Result<Vec<RowRule>> {
        let (catalog, own) = (self.binder.session.catalog(), self.binder.session.identity());
        let view = self.write.view.and_then(|id| catalog.view_by_id(id));
        let Some(simple) = view.and_then(|view| catalog::views::simple(&catalog, view)) else {
            return Ok(Vec::new());
        };
        let (mut rules, mut is_cascaded) = (Vec::new(), false);
        for layer in simple.layers().iter().rev() {
            let option = catalog.view_security(layer.view).check;
            if let Some(condition) =
                layer.condition.clone().filter(|_| is_cascaded || option.is_some())
            {
                let name = catalog.relation_name(layer.view).map_or("", |(_, name)| name);
                let reader = reader_of(&catalog, own, layer.view);
                rules.push(RowRule {
                    condition: self.bind_condition(simple_view::TABLE, condition, reader)?,
                    sqlstate: WITH_CHECK_OPTION_VIOLATION,
                    message: format!("new row violates check option for view \"{name}\""),
                });
            }
            is_cascaded |= option == Some(CheckOption::Cascaded);
        }
        rules.reverse();
        Ok(rules)
    }

    fn bind_condition(
        &self,
        alias: &str,
        mut condition: Expr,
        reader: UserId,
    ) -> Result<Projection> {
        AccessMark::ReadBy(reader).put_all(&mut condition)?;
        let truth = sql::ast::cast_to(Expr::Nested(Box::new(condition)), ast::DataType::Boolean);
        let rows = (quoted(alias), Arc::clone(&self.table.columns));
        Ok(self.binder.bind_projection(&[rows], &[&truth]))
    }
}
