//! The DELETE of a materialized view, which removes expired windows from its sealed states and its history.
//!
//! Invariant: it changes no row of the view's table, and so no window that these rows give.

use std::sync::Arc;

use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{self, FromTable};
use futures::future::BoxFuture;
use meta::View;
use model::{TableSchema, sqlstate};
use runtime::access::Need;
use session::Session;
use session::planning::views::stored_until;
use session::state::notice::Notice;
use session::write::aggregates::Aggregate;
use session::write::ordinary::atomically;
use sql::ast::{name_of, parts, quoted, select_from_all, table_as};
use sql::statement::Statement;
use values::error::{Error, Result};

use crate::output::Output;

/// A DELETE of a view that has expired windows.
pub(crate) struct ViewDelete<'a> {
    view: Arc<View>,
    delete: &'a ast::Delete,
    target: &'a ast::TableWithJoins,
}

impl<'a> ViewDelete<'a> {
    /// Returns `None` for any other statement.
    pub(crate) fn try_from(session: &Session, statement: &'a Statement) -> Result<Option<Self>> {
        let Statement::Delete(delete) = statement else { return Ok(None) };
        let catalog = session.catalog();
        let view = sql::ast::target_name(statement)
            .and_then(|name| session.view_named(&parts(name).ok()?));
        let view =
            view.filter(|view| catalog.sealed_of(view).or(catalog.history_of(view)).is_some());
        let Some(view) = view else { return Ok(None) };
        session.check(Need::own_view(&view))?;
        let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = &delete.from;
        let is_plain =
            delete.using.is_none() && delete.returning.is_none() && delete.limit.is_none();
        match from.as_slice() {
            [target] if is_plain && target.joins.is_empty() => {
                Ok(Some(Self { view, delete, target }))
            }
            _ => Err(Error::unsupported(
                "a clause other than WHERE in a DELETE of a materialized view",
            )),
        }
    }

    /// Returns the query that tells for each row of the view whether it is meant.
    pub(crate) fn query(&self) -> Statement {
        let all = || ast::Expr::value(ast::Value::Boolean(true));
        let condition =
            ast::Expr::Nested(Box::new(self.delete.selection.clone().unwrap_or_else(all)));
        let item = ast::SelectItem::UnnamedExpr(ast::Expr::IsTrue(Box::new(condition)));
        select_from_all(vec![self.target.clone()], None, vec![item])
    }

    pub(crate) async fn run(
        &self,
        session: &Arc<Session>,
        params: &[ScalarValue],
    ) -> Result<Output> {
        let work = || -> BoxFuture<'_, _> {
            Box::pin(async move {
                let sealed_count = self.delete_sealed(session, params).await?;
                Ok(sealed_count + self.delete_history(session, params).await?)
            })
        };
        session.leave_snapshot();
        let count = atomically(session, self.view.database, work).await?;
        session.notice(Notice::plain(format!(
            "only expired windows of \"{}\" are deleted: it still shows the rows of its table",
            self.view.name
        )));
        Ok(Output::Affected("DELETE", count))
    }

    async fn delete_sealed(&self, session: &Arc<Session>, params: &[ScalarValue]) -> Result<u64> {
        if session.catalog().sealed_of(&self.view).is_none() {
            return Ok(0);
        }
        let Some(aggregate) = Aggregate::open(session, &self.view).await? else { return Ok(0) };
        let (edit, count) = aggregate.delete_groups(session, &self.query(), params).await?;
        super::write(session, &aggregate, edit).await.map(|()| count)
    }

    async fn delete_history(&self, session: &Arc<Session>, params: &[ScalarValue]) -> Result<u64> {
        let catalog = session.catalog();
        let history = catalog.history_of(&self.view).filter(|table| stored_until(table).is_some());
        let Some((database, history)) = catalog.database_by_id(self.view.database).zip(history)
        else {
            return Ok(0);
        };
        let alias = name_of(&self.target.relation).unwrap_or_else(|| quoted(&self.view.name));
        let relation = table_as(vec![quoted(&database.name), quoted(&history.name)].into(), alias);
        let from =
            FromTable::WithFromKeyword(vec![ast::TableWithJoins { relation, joins: Vec::new() }]);
        let delete = Statement::Delete(ast::Delete { from, ..self.delete.clone() }.into());
        Ok(session::write::run(session, &delete, params).await?.count)
    }
}

/// Warns the writer of a history that its view has sealed windows too.
pub(crate) fn warn_of_sealed_windows(session: &Session, written: &TableSchema) {
    if written.hypertable().is_some_and(|table| table.options.contains_key(View::STORED_UNTIL))
        && let catalog = session.catalog()
        && let Some(view) = catalog.view_kept_in(written)
        && catalog.sealed_of(view).is_some()
    {
        let message = format!(
            "a change of \"{}\" does not reach the sealed windows of its view: DELETE FROM \"{}\" does",
            written.name, view.name
        );
        session.notice_once(Notice::warning(sqlstate::WARNING, message));
    }
}
