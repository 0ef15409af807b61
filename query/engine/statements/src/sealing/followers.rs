//! Takes the sealed states of views along when a column gets a new type, or a view a new query.
//!
//! Invariant: a change that they cannot follow fails.

use std::sync::Arc;

use futures::future::BoxFuture;
use meta::View;
use model::{TableId, TableSchema, sqlstate};
use session::Session;
use session::planning::views::stored_until;
use session::state::notice::Notice;
use session::write::aggregates::Aggregate;
use stored_views::ViewRows;
use stored_views::sealed::Change;
use table_definitions::define::{RowsChange, Step};
use values::error::{Error, Result};

/// The plans that some views had before a change.
#[derive(Default)]
pub(crate) struct Followers(Vec<(Arc<ViewRows>, Change)>);

impl Followers {
    /// Returns those of a step that is about to change a table.
    pub(crate) async fn of_step(session: &Session, step: &Step) -> Result<Self> {
        let Some((old, new)) = step.old.as_deref().zip(step.new.as_ref()) else {
            return Ok(Self::default());
        };
        let has_using = matches!(&step.rows, Some(RowsChange::Keep(using)) if !using.is_empty());
        let has_same_tags = old.tags().map(|tag| tag.id).eq(new.tags().map(|tag| tag.id));
        let has_same_series = has_same_tags && series_ids(old) == series_ids(new);
        if !has_using && !has_new_type(old, new) && has_same_series {
            return Ok(Self::default());
        }
        let all = Self::of(session, old.id).await?;
        for (rows, _) in all.0.iter().filter(|_| has_using && !step.keeps_references) {
            let message = format!(
                "the sealed windows of materialized view \"{}\" keep their values: USING reaches only rows",
                rows.view.name
            );
            session.notice(Notice::plain(message));
        }
        Ok(all)
    }

    /// Returns whether a table or a view has any.
    pub(crate) fn exist(session: &Session, changed: TableId) -> bool {
        !following(session, changed).is_empty()
    }

    /// Returns those of a table or a view that is about to change.
    pub(crate) async fn of(session: &Session, changed: TableId) -> Result<Self> {
        let mut all = Vec::new();
        for view in &following(session, changed) {
            let change = if view.id == changed { Change::Query } else { Change::Types };
            match Aggregate::open(session, view).await {
                Ok(found) => all.extend(found.map(|one| (Arc::clone(one.sealed.rows()), change))),
                Err(error) if error.is_transient() || error.sqlstate == sqlstate::INSUFFICIENT_PRIVILEGE => return Err(error),
                // The change may repair it. Its layout is checked whenever it is read.
                Err(_) if change == Change::Types => {}
                Err(error) => return Err(error.hint("a view with sealed windows must work before it is changed: add a dropped column again")),
            }
        }
        Ok(Self(all))
    }

    /// Adapts their states, once the open transaction has made the change.
    pub(crate) fn follow(self, session: &Arc<Session>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            for (old, change) in self.0 {
                let new = Aggregate::sealing(session, &old.view, None).await;
                // Readers would get this error, but here it is the change that is refused.
                let new = new.map_err(|mut error| {
                    if error.sqlstate == sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE {
                        error.sqlstate = sqlstate::FEATURE_NOT_SUPPORTED;
                    }
                    error
                })?;
                super::write(session, &new, new.sealed.take_over(old, change).await?).await?;
            }
            Ok(())
        })
    }
}

fn following(session: &Session, changed: TableId) -> Vec<Arc<View>> {
    let catalog = session.catalog();
    let has_history = |view: &View| {
        catalog.history_of(view).is_some_and(|history| stored_until(history).is_some())
    };
    let mut views = session.outliving_views(changed);
    views.retain(|view| {
        catalog.sealed_of(view).is_some() || (view.id == changed && has_history(view))
    });
    views
}

/// Refuses to move the labels of an enum while a view has sealed their places.
pub(crate) async fn check_new_order(session: &Session, enum_name: &str) -> Result<()> {
    let catalog = session.catalog();
    let mut views = Vec::from_iter(catalog.views_of_tenant(session.identity().tenant));
    views.retain(|view| catalog.sealed_of(view).is_some());
    for view in views {
        // The owner of a type need not be allowed to read the views.
        let reader = Session::of_administrator(session.database(), view.database)?;
        if let Some(found) = Aggregate::open(&reader, view).await?
            && found.sealed.has_ranks_of(enum_name)?
        {
            let message = format!(
                "materialized view \"{}\" has sealed the order of \"{enum_name}\"",
                view.name
            );
            return Err(Error::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
                .hint("add the label at the end"));
        }
    }
    Ok(())
}

/// Returns the columns that a table declares as the name of its series, whatever their names.
fn series_ids(table: &TableSchema) -> Option<Vec<model::ColumnId>> {
    let names = table.declared_series()?;
    Some(names.iter().filter_map(|name| Some(table.column(name)?.id)).collect())
}

fn has_new_type(old: &TableSchema, new: &TableSchema) -> bool {
    let columns = |table: &TableSchema| match table.definition() {
        Some(own) => own.columns.clone(),
        None => table.columns.iter().map(model::Column::as_defined).collect(),
    };
    columns(old)
        .iter()
        .zip(columns(new))
        .any(|(old, new)| old.name == new.name && old.column_type != new.column_type)
}
